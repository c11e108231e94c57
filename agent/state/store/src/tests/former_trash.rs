//! The trash of format 8, against a model that keeps a copy of what each recursive delete has removed.

use proptest::prelude::*;
use shared_api::kv_history::{Limits, RestorePlan, View};
use uuid::Uuid;

use super::history::{State, enable, selection, write};
use super::*;
use crate::PieceWriter;
use crate::command::{RestoreCommand, TRASH_FORMAT, TxnOp, TxnRead};
use crate::history::{HistoryCommand, HistoryError, Point, RestoreTarget, Sources, Tick};
use crate::kv::TREE_TOMBSTONES_MAX;

const ROOMY: u64 = 1 << 30;
const HOUR: i64 = 3_600_000_000;

pub(super) fn limit(bytes: u64) -> Command {
    HistoryCommand::LimitTrash { bytes }.into()
}

fn target(name: &str, index: Option<u64>) -> RestoreTarget {
    RestoreTarget { keys: selection(name), point: index.map(Point::Index) }
}

impl Replica {
    fn preview(&self, name: &str, index: Option<u64>) -> Result<RestorePlan, HistoryError> {
        self.store.preview_restore(&target(name, index), Sources::UndoLogsAndTrash)
    }

    fn undelete(&mut self, name: &str, index: Option<u64>, preview_index: Option<u64>) -> Outcome {
        let sources = Sources::UndoLogsAndTrash;
        self.apply(HistoryCommand::Restore { target: target(name, index), preview_index, sources }.into()).0
    }

    fn snapshot(&self) -> Vec<u8> {
        let mut file = Vec::new();
        self.store.dump(&mut file).expect("memory");
        file
    }

    pub(super) fn has_in_snapshot(&self, text: &str) -> bool {
        String::from_utf8_lossy(&self.snapshot()).contains(text)
    }
}

/// The size of a deletion, as that format counts it.
fn size(prefix: &str, keys: &State) -> u64 {
    (1_024 + prefix.len() + keys.iter().map(|(key, (value, _))| 200 + key.len() + value.len()).sum::<usize>()) as u64
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(128))]

    #[test]
    fn the_newest_deletions_that_fit_come_back_as_in_the_model(
        transactions in prop::collection::vec((prop::collection::vec(write(), 1..4), prop::bool::weighted(0.1)), 1..40),
        room in 5_100..20_000_u64,
    ) {
        let mut replica = Replica::after([limit(room)]);
        let mut kept: Vec<(u64, u64, State)> = Vec::new();
        for (writes, fails) in transactions {
            let mut model = replica.clone();
            for write in writes.iter().filter(|_| !fails) {
                let mut removed = model.state();
                model.apply(Command::Kv(write.clone()));
                removed.retain(|key, _| model.store.kv.entry(key).is_none());
                if let KvCommand::DeleteTree { prefix } = write && !removed.is_empty() {
                    kept.push((replica.index + 1, size(prefix, &removed), removed));
                }
                while kept.iter().map(|(_, bytes, _)| bytes).sum::<u64>() > room {
                    kept.remove(0);
                }
            }
            let failure = fails.then(|| TxnOp::Read(TxnRead::Get { key: "missing".into() }));
            replica.apply(Command::Txn(writes.into_iter().map(TxnOp::Kv).chain(failure).collect()));
        }
        prop_assert_eq!(&Store::load(&*replica.snapshot()).expect("a snapshot"), &replica.store);
        let listed = replica.history("", View::Versions).versions.into_iter().rev().map(|it| (it.index, it.key));
        let expected = kept.iter().flat_map(|(index, _, keys)| keys.keys().map(|key| (*index, key.clone())));
        prop_assert_eq!(listed.collect::<Vec<_>>(), expected.collect::<Vec<_>>());

        for name in ["", "a/b/", "a/1"] {
            let selected = kept.iter().flat_map(|(index, _, keys)| keys.iter().map(move |entry| (*index, entry)));
            let selected: Vec<_> = selected.filter(|(_, (key, _))| key.starts_with(name)).collect();
            for point in (1..=replica.index).map(Some).chain([None]) {
                let after = point.or(selected.last().map(|(index, _)| index - 1)).unwrap_or(u64::MAX);
                let undone: Vec<_> = selected.iter().filter(|(index, _)| *index > after).collect();
                let mut expected = replica.state();
                for (_, (key, content)) in &undone {
                    expected.entry(String::clone(key)).or_insert_with(|| (*content).clone());
                }
                let mut copy = replica.clone();
                let outcome = copy.undelete(name, point, None);
                prop_assert_eq!(matches!(outcome, Outcome::Refused(_)), undone.is_empty());
                prop_assert_eq!(copy.state(), expected);
            }
        }
    }
}

#[test]
fn nothing_is_kept_and_no_format_is_raised_before_the_leader_starts_the_trash() {
    let tick = Tick { wall: WallTime::from_micros(HOUR), elapsed: HOUR, has_time_jumped: false };
    let replica = Replica::after([set("a/1", "secret"), delete_tree("a/"), HistoryCommand::Tick(tick).into()]);
    assert!(
        !replica.has_in_snapshot("secret") && !replica.has_in_snapshot("Trash") && !replica.has_in_snapshot("History")
    );
    let restore =
        |index, sources| HistoryCommand::Restore { target: target("a/", index), preview_index: None, sources };
    assert!(Command::from(restore(Some(1), Sources::UndoLogs)).format() < TRASH_FORMAT);
    for command in [
        limit(1),
        HistoryCommand::SwitchTrash { is_on: false }.into(),
        restore(None, Sources::UndoLogs).into(),
        restore(Some(1), Sources::UndoLogsAndTrash).into(),
    ] {
        assert_eq!(command.format(), TRASH_FORMAT);
    }
}

#[test]
fn a_tree_beyond_the_limits_of_its_history_is_listed_once_and_comes_back_from_the_trash() {
    let keys = TREE_TOMBSTONES_MAX + 1;
    let writes = (0..keys).map(|number| set(&format!("a/{number}"), "v"));
    let mut replica = Replica::after(
        [limit(ROOMY), enable("a/", Limits { versions: 10, ..Limits::DEFAULT })].into_iter().chain(writes),
    );
    let before = replica.state();
    let index = replica.index;
    replica.apply(delete_tree(""));
    let writes = replica.history("", View::Writes).versions;
    assert_eq!(writes.iter().map(|it| (it.keys, it.in_trash)).collect::<Vec<_>>(), [(keys, true)]);
    let without_trash = replica.store.preview_restore(&target("a/", Some(index)), Sources::UndoLogs);
    assert!(matches!(without_trash, Err(HistoryError::OutOfReach { .. })));
    replica.undelete("a/", Some(index), None);
    assert!(replica.state() == before);
}

#[test]
fn a_key_lists_the_value_of_each_deletion_and_the_current_one() {
    let mut commands = vec![limit(ROOMY), set("a/1", "x"), delete_tree("a/")];
    commands.extend([set("a/1", "y"), delete_tree(""), set("a/1", "z")]);
    let expected =
        ["6 earlier a/1=z", "5 delete-tree a/1=", "4 earlier a/1=y", "3 delete-tree a/1=", "2 earlier a/1=x"];
    assert_eq!(Replica::after(commands).rows("a/1", View::Versions), expected);
}

#[test]
fn a_deletion_that_exceeds_the_trash_says_so_and_spares_the_earlier_ones() {
    let large = "v".repeat(5_000);
    let replica =
        Replica::after([limit(5_000), set("a/1", "x"), delete_tree("a/"), set("b/1", &large), delete_tree("")]);
    assert_eq!(replica.preview("b/", None), Err(HistoryError::TooLargeForTrash(5)));
    assert_eq!(replica.preview("a/", Some(2)).map(|plan| plan.created), Ok(1));
    assert_eq!(replica.preview("", Some(2)), Err(HistoryError::TooLargeForTrash(5)));
    assert!(!replica.has_in_snapshot(&large));
}

#[test]
fn a_preview_is_outdated_only_by_writes_that_change_its_plan() {
    let mut commands = vec![limit(ROOMY), set("a/1", "x"), set("a/2", "x"), delete_tree("a/")];
    commands.push(set("a/2", "again"));
    let replica = Replica::after(commands);
    let plan = replica.preview("a/", None).expect("a plan");
    assert_eq!((plan.created, plan.existing, plan.from_trash), (1, 1, true));
    for (command, changed) in [
        (set("a/2", "busy"), None),
        (set("a/3", "new"), None),
        (set("a/1", "raced"), Some("a/1")),
        (delete("a/2"), Some("a/2")),
        (delete_tree("a/2"), Some("a/")),
    ] {
        let mut copy = replica.clone();
        copy.apply(command);
        let outcome = copy.undelete("a/", None, Some(plan.preview_index));
        match changed {
            Some(key) => assert_eq!(outcome, Outcome::refused(&HistoryError::Changed(key.into()))),
            None => assert!(matches!(outcome, Outcome::KeysRestored(plan) if plan.created == 1)),
        }
    }
}

#[test]
fn a_purge_a_switch_a_lower_limit_and_a_day_each_erase_a_secret() {
    let replica = Replica::after([limit(ROOMY), set("a/1", "secret"), set("a/2", "x"), delete_tree("a/")]);
    let tick = |hours, elapsed| {
        HistoryCommand::Tick(Tick {
            wall: WallTime::from_micros(hours * HOUR + 4_000),
            elapsed,
            has_time_jumped: false,
        })
    };
    for (command, remaining) in [
        (tick(23, 23 * HOUR), 2),
        (tick(1_000, HOUR), 2),
        (tick(24, 24 * HOUR), 0),
        (HistoryCommand::Purge(selection("a/")), 0),
        (HistoryCommand::Purge(selection("a/1")), 1),
        (HistoryCommand::SwitchTrash { is_on: true }, 2),
        (HistoryCommand::SwitchTrash { is_on: false }, 0),
        (HistoryCommand::LimitTrash { bytes: 1_000 }, 0),
    ] {
        let mut copy = replica.clone();
        assert_eq!(copy.apply(command.clone().into()).0, Outcome::Done);
        assert_eq!(copy.has_in_snapshot("secret"), remaining == 2, "{command:?}");
        assert_eq!(copy.preview("a/", None).map_or(0, |plan| plan.created), remaining, "{command:?}");
    }
}

#[test]
fn the_restore_of_an_archive_leaves_the_trash_and_its_switch() {
    let id = Uuid::from_u128(1);
    let steps = [
        RestoreCommand::Begin { id },
        RestoreCommand::Piece { id, number: 0, records: PieceWriter::default().take() },
        RestoreCommand::Commit { id, pieces: 1, checksum: 0, last_index: 100 },
    ];
    for is_on in [true, false] {
        let start = [limit(ROOMY), HistoryCommand::SwitchTrash { is_on }.into(), set("a/1", "x"), delete_tree("a/")];
        let end = [set("b/1", "x"), delete_tree("b/")];
        let replica = Replica::after(start.into_iter().chain(steps.clone().map(Command::Restore)).chain(end));
        assert!(replica.store.restore_index() > 100);
        assert_eq!(replica.history("", View::Deleted).total, if is_on { 2 } else { 0 });
    }
}
