//! The ledger of the trash, and the deletions that the store hands over.

use proptest::prelude::*;
use uuid::Uuid;

use super::former_trash::limit;
use super::history::{State, selection, write};
use super::*;
use crate::PieceWriter;
use crate::command::{RestoreCommand, TxnOp, TxnRead};
use crate::history::{DeletedKey, Deletion, Extent, HistoryCommand, HistoryError, Tick, Undelete};

const HOUR: i64 = 3_600_000_000;

fn started(commands: impl IntoIterator<Item = Command>) -> Replica {
    Replica::after([HistoryCommand::StartLedger.into()].into_iter().chain(commands))
}

fn planned(plan: u64, keys: &[&str]) -> Command {
    let deletions = keys.iter().map(|key| TxnOp::Kv(KvCommand::Delete { key: (*key).to_owned() }));
    Command::Txn(deletions.chain([TxnOp::Plan(plan)]).collect())
}

fn contents(deletion: &Deletion) -> State {
    deletion.keys().expect("keys").map(|it| (it.key, (it.value, it.flags))).collect()
}

impl Replica {
    fn extent(&self) -> Extent {
        self.store.trash_ledger().expect("a ledger").extent
    }

    fn purges(&self) -> Vec<&str> {
        self.store.trash_ledger().expect("a ledger").purges_after(0).iter().map(|purge| purge.keys.name()).collect()
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(128))]

    #[test]
    fn each_deleted_tree_is_handed_over_whole_and_numbered_without_gaps(
        transactions in prop::collection::vec((prop::collection::vec(write(), 1..4), prop::bool::weighted(0.1)), 1..40),
    ) {
        let mut replica = started([]);
        let mut expected = Vec::new();
        let mut handed = Vec::new();
        for (writes, fails) in transactions {
            let mut model = replica.clone();
            for write in writes.iter().filter(|_| !fails) {
                let mut removed = model.state();
                model.apply(Command::Kv(write.clone()));
                removed.retain(|key, _| model.store.kv.entry(key).is_none());
                if matches!(write, KvCommand::DeleteTree { .. }) && !removed.is_empty() {
                    expected.push((expected.len() as u64 + 1, replica.index + 1, removed));
                }
            }
            let failure = fails.then(|| TxnOp::Read(TxnRead::Get { key: "missing".into() }));
            let (_, changes) = replica.apply(Command::Txn(writes.into_iter().map(TxnOp::Kv).chain(failure).collect()));
            handed.extend(changes.deletions.iter().map(|it| (it.head.number, it.head.origin.at.index, contents(it))));
        }
        prop_assert_eq!(replica.extent().count, expected.len() as u64);
        prop_assert_eq!(handed, expected);
        let mut file = Vec::new();
        replica.store.dump(&mut file).expect("memory");
        prop_assert_eq!(&Store::load(&*file).expect("a snapshot"), &replica.store);
    }
}

#[test]
fn the_state_has_no_deleted_value() {
    assert!(!started([set("a/1", "secret"), delete_tree("a/")]).has_in_snapshot("secret"));
}

#[test]
fn the_start_of_the_ledger_hands_over_the_former_trash() {
    let large = "v".repeat(5_000);
    let mut replica =
        Replica::after([limit(5_000), set("a/1", "secret"), delete_tree("a/"), set("b/1", &large), delete_tree("b/")]);
    let (_, changes) = replica.apply(HistoryCommand::StartLedger.into());
    let handed = changes.deletions.iter().map(|it| (it.head.number, it.head.at.index, it.keys().map(Iterator::count)));
    assert_eq!(Vec::from_iter(handed), [(1, 3, Some(1)), (2, 5, None)]);
    assert!(!replica.has_in_snapshot("secret"));
    assert!(replica.apply(HistoryCommand::StartLedger.into()).1.deletions.is_empty());

    let off = HistoryCommand::SwitchTrash { is_on: false };
    assert!(Replica::after([limit(5_000), off.into(), HistoryCommand::StartLedger.into()]).extent().is_off);
}

#[test]
fn the_transactions_of_a_plan_have_one_origin_and_the_last_covers_the_folder_that_it_empties() {
    let mut replica = started(["app/a/1", "app/a/2", "app/z/1", "b/1"].map(|key| set(key, "x")));
    let commands = [planned(7, &["app/a/1"]), planned(8, &["b/1", "absent"]), planned(7, &["app/a/2", "app/z/1"])];
    let heads = commands.map(|command| replica.apply(command).1.deletions.remove(0).head);
    let told = heads.each_ref().map(|head| (head.origin.number, head.prefix.as_str(), head.is_partial, head.keys));
    assert_eq!(told, [(1, "app/a/", true, 1), (2, "b/", false, 1), (1, "app/", false, 2)]);
}

#[test]
fn a_purge_stays_in_the_ledger_until_its_deletions_have_expired() {
    let purge = |name| Command::from(HistoryCommand::Purge(selection(name)));
    let tick = |hours, elapsed| {
        let wall = WallTime::from_micros(hours * HOUR + 10_000);
        Command::from(HistoryCommand::Tick(Tick { wall, elapsed, has_time_jumped: false }))
    };
    let replica = started([set("a/1", "x"), delete_tree("a/"), purge("a/1"), purge("z"), purge("z")]);
    for (command, purges, is_empty) in [
        (tick(23, 23 * HOUR), &["a/1", "z"][..], false),
        (tick(1_000, HOUR), &["a/1", "z"], false),
        (tick(24, 24 * HOUR), &[], true),
        (purge("a/"), &["z", "a/"], false),
        (HistoryCommand::SwitchTrash { is_on: false }.into(), &[], true),
    ] {
        let mut copy = replica.clone();
        assert_eq!(copy.apply(command.clone()).0, Outcome::Done);
        assert_eq!((&copy.purges()[..], copy.extent().is_empty()), (purges, is_empty), "{command:?}");
    }
}

#[test]
fn an_archive_can_turn_the_trash_off_and_leaves_it_alone_otherwise() {
    let id = Uuid::from_u128(1);
    for (was_off, archive_is_off) in [(false, false), (false, true), (true, false)] {
        let mut piece = PieceWriter::default();
        if archive_is_off {
            piece.trash_off();
        }
        let records = piece.take();
        let checksum = crc32fast::hash(&records);
        let steps = [
            RestoreCommand::Begin { id },
            RestoreCommand::Piece { id, number: 0, records },
            RestoreCommand::Commit { id, pieces: 1, checksum, last_index: 100 },
        ];
        let start = [HistoryCommand::SwitchTrash { is_on: !was_off }.into(), set("a/1", "x"), delete_tree("a/")];
        let replica = started(start.into_iter().chain(steps.map(Command::Restore)));
        assert!(replica.store.restore_index() > 100);
        let extent = replica.extent();
        assert_eq!((extent.is_off, extent.count, extent.is_empty()), (was_off || archive_is_off, 1, false));
    }
}

#[test]
fn an_undelete_creates_the_staged_and_the_remaining_keys_that_are_selected_and_missing() {
    let id = Uuid::from_u128(1);
    let key =
        |key: &str, value: &'static str| DeletedKey { key: key.into(), value: value.into(), ..Default::default() };
    let mut piece = PieceWriter::default();
    [key("a/1", "newer"), key("a/2", "x"), key("a/3", "x"), key("z", "x")]
        .into_iter()
        .for_each(|it| piece.key(&it.into()));
    let steps = [RestoreCommand::BeginKeys { id }, RestoreCommand::Piece { id, number: 0, records: piece.take() }];
    let mut replica = started([set("a/3", "again")].into_iter().chain(steps.map(Command::Restore)));
    let undelete = |preview_index| {
        let rest = vec![key("a/1", "older")];
        Command::from(HistoryCommand::Undelete(Undelete {
            keys: selection("a/"),
            staged: Some(id),
            rest,
            preview_index,
        }))
    };
    assert_eq!(replica.clone().apply(undelete(Some(1))).0, Outcome::refused(&HistoryError::Changed("a/3".into())));
    let (outcome, _) = replica.apply(undelete(Some(2)));
    assert!(matches!(outcome, Outcome::KeysRestored(plan) if (plan.created, plan.existing) == (2, 1)));
    let values = replica.state().into_iter().map(|(key, (value, _))| format!("{key}={}", value.escape_ascii()));
    assert_eq!(Vec::from_iter(values), ["a/1=older", "a/2=x", "a/3=again"]);
    assert_eq!(replica.apply(undelete(None)).0, Outcome::refused(&HistoryError::Displaced));
}
