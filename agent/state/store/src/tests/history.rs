//! The history of keys, against a model that keeps every state.

use std::collections::BTreeMap;

use bytes::Bytes;
use proptest::prelude::*;
use shared_api::kv_history::{History, Limits, View};
use uuid::Uuid;

use super::*;
use crate::command::{LockFields, SessionBehavior, SessionCommand, SessionFields, TxnOp, TxnRead};
use crate::history::{HistoryCommand, HistoryError, HistoryQuery, Point, RestoreTarget, Selection, Sources, Tick};

const KEYS: [&str; 5] = ["a/1", "a/2", "a/b/1", "a/b/2", "z"];

pub(super) type State = BTreeMap<String, (Bytes, u64)>;

pub(super) fn enable(prefix: &str, limits: Limits) -> Command {
    HistoryCommand::Enable { prefix: prefix.to_owned(), limits }.into()
}

pub(super) fn selection(name: &str) -> Selection {
    if name.ends_with('/') || name.is_empty() { Selection::Prefix(name.into()) } else { Selection::Key(name.into()) }
}

impl Replica {
    pub(super) fn after(commands: impl IntoIterator<Item = Command>) -> Self {
        let mut replica = Self::default();
        commands.into_iter().for_each(|command| drop(replica.apply(command)));
        replica
    }

    pub(super) fn state(&self) -> State {
        self.store.kv_entries("").iter().map(|it| (it.key.clone(), (it.value.clone(), it.flags))).collect()
    }

    pub(super) fn history(&self, name: &str, view: View) -> History {
        let query = HistoryQuery { keys: selection(name), view, offset: 0, limit: 1_000 };
        self.store.kv_history(&query, Sources::UndoLogsAndTrash, &|_| true)
    }

    pub(super) fn rows(&self, name: &str, view: View) -> Vec<String> {
        let versions = self.history(name, view).versions;
        versions
            .iter()
            .map(|it| format!("{} {} {}={}", it.index, it.operation, it.key, it.value.escape_ascii()))
            .collect()
    }

    pub(super) fn restore_to(&mut self, name: &str, point: Point, preview_index: Option<u64>) -> Outcome {
        let target = RestoreTarget { keys: selection(name), point: Some(point) };
        self.apply(HistoryCommand::Restore { target, preview_index, sources: Sources::UndoLogs }.into()).0
    }

    #[track_caller]
    fn check_refusal(&self, name: &str, index: u64, preview_index: Option<u64>, expected: &HistoryError) {
        let mut copy = self.clone();
        assert_eq!(copy.restore_to(name, Point::Index(index), preview_index), Outcome::refused(expected));
        assert_eq!(copy.state(), self.state());
    }
}

pub(super) fn write() -> impl Strategy<Value = KvCommand> {
    let key = || prop::sample::select(&KEYS[..]).prop_map(str::to_owned);
    prop_oneof![
        4 => (key(), 0..3_usize, 0..2_u64).prop_map(|(key, length, flags)| {
            KvCommand::Set { key, value: vec![1; length * 300].into(), flags }
        }),
        1 => key().prop_map(|key| KvCommand::Delete { key }),
        1 => prop::sample::select(&["", "a/", "a/b"][..]).prop_map(|it| KvCommand::DeleteTree { prefix: it.into() }),
    ]
}

/// The changes of one write to the model, in order.
fn apply_to_model(state: &mut State, write: &KvCommand) -> Vec<(String, Option<(Bytes, u64)>)> {
    let before = state.clone();
    match write {
        KvCommand::Set { key, value, flags } => drop(state.insert(key.clone(), (value.clone(), *flags))),
        KvCommand::Delete { key } => drop(state.remove(key)),
        KvCommand::DeleteTree { prefix } => state.retain(|key, _| !key.starts_with(prefix)),
        other => panic!("{other:?} is not generated"),
    }
    let changed = KEYS.into_iter().filter(|key| before.get(*key) != state.get(*key));
    changed.map(|key| (key.to_owned(), state.get(key).cloned())).collect()
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(64))]

    #[test]
    fn versions_and_restores_are_those_of_the_model(
        transactions in prop::collection::vec((prop::collection::vec(write(), 1..4), prop::bool::weighted(0.1)), 1..25),
        versions in 1..40_u64,
        bytes in 1_000..30_000_u64,
    ) {
        let mut replica = Replica::after([set("a/1", "old"), enable("a/", Limits { versions, bytes, ..Limits::DEFAULT })]);
        let mut state = replica.state();
        let mut states = vec![(1, state.clone()), (2, state.clone())];
        let mut changes = Vec::new();
        for (writes, fails) in transactions {
            let failure = fails.then(|| TxnOp::Read(TxnRead::Get { key: "missing".into() }));
            replica.apply(Command::Txn(writes.iter().cloned().map(TxnOp::Kv).chain(failure).collect()));
            let made: Vec<_> = if fails { Vec::new() } else { writes.iter().flat_map(|it| apply_to_model(&mut state, it)).collect() };
            if !made.is_empty() {
                states.push((replica.index, state.clone()));
            }
            changes.extend(made.into_iter().filter(|(key, _)| key != "z").map(|change| (replica.index, change)));
        }
        let history = replica.history("", View::Versions);
        let listed = history.versions.into_iter().rev();
        let listed: Vec<_> = listed.map(|it| (it.index, (it.key, (!it.deleted).then_some((it.value, it.flags))))).collect();
        let (dropped, kept) = changes.split_at(changes.len() - listed.len());
        prop_assert_eq!(&listed, kept);
        let status = &history.prefixes[0];
        prop_assert!(status.versions <= versions && status.bytes <= bytes);
        prop_assert!(dropped.is_empty() || status.versions == versions || status.bytes + 1_100 > bytes);

        let mut file = Vec::new();
        replica.store.dump(&mut file).expect("memory");
        prop_assert_eq!(&Store::load(&*file).expect("a snapshot"), &replica.store);

        let reach = dropped.last().map_or(2, |(index, _)| *index);
        for (index, then) in states {
            let time = Point::Time(WallTime::from_micros(index.cast_signed() * 1_000 + 999));
            for (name, point) in [("a/", Point::Index(index)), ("a/b/", time), ("a/1", Point::Index(index))] {
                let mut copy = replica.clone();
                let mut expected = state.clone();
                if matches!(copy.restore_to(name, point, None), Outcome::Refused(_)) {
                    prop_assert!(index < reach);
                } else {
                    expected.retain(|key, _| !key.starts_with(name));
                    expected.extend(then.clone().into_iter().filter(|(key, _)| key.starts_with(name)));
                }
                prop_assert_eq!(copy.state(), expected);
            }
        }
    }
}

#[test]
fn a_deleted_tree_is_one_write_and_comes_back_with_keys_from_before_the_history() {
    let mut replica =
        Replica::after([set("a/1", "x"), enable("a/", Limits::DEFAULT), set("a/2", "y"), delete_tree("")]);
    assert_eq!(replica.rows("a/1", View::Versions), ["4 delete-tree a/1=", "1 earlier a/1=x"]);
    assert_eq!(replica.rows("a/", View::Deleted), ["4 delete-tree a/2=", "4 delete-tree a/1="]);
    assert_eq!(replica.history("a/", View::Writes).versions.iter().map(|it| it.keys).collect::<Vec<_>>(), [2, 1]);
    replica.restore_to("a/1", Point::Index(1), None);
    assert_eq!(replica.rows("a/", View::Deleted), ["4 delete-tree a/2="]);
    replica.restore_to("a/", Point::Index(3), Some(5));
    assert_eq!(replica.rows("a/", View::Versions)[..2], ["6 restore a/2=y", "5 restore a/1=x"]);
}

#[test]
fn a_restore_is_refused_as_a_whole() {
    let id = Uuid::from_u128(1);
    let session = SessionFields { id, node: "n".into(), behavior: SessionBehavior::Delete, ..SessionFields::default() };
    let lock = LockFields { key: "a/2".into(), session: id, ..LockFields::default() };
    let mut replica = Replica::after([
        node("n", "10.0.0.1").into(),
        Command::Session(SessionCommand::Create(Box::new(session))),
        enable("a/", Limits::DEFAULT),
        set("a/1", "secret"),
        set("a/1", "x"),
        Command::Kv(KvCommand::Lock(Box::new(lock))),
    ]);
    replica.check_refusal("a/", 4, None, &HistoryError::Locked("a/2".into()));
    replica.check_refusal("a/1", 3, Some(4), &HistoryError::Changed("a/1".into()));
    replica.check_refusal("a/", 2, None, &HistoryError::OutOfReach { index: 3, time: WallTime::from_micros(3_000) });
    replica.check_refusal("a/", 70, None, &HistoryError::FutureIndex(6));
    replica.check_refusal("", 4, None, &HistoryError::NotEnabled(String::new()));
    replica.apply(Command::Session(SessionCommand::Destroy { id }));
    assert_eq!(replica.rows("a/2", View::Versions), ["7 session-end a/2=", "6 lock a/2="]);
    replica.apply(HistoryCommand::Purge(selection("a/1")).into());
    replica.check_refusal("a/", 4, None, &HistoryError::Purged("a/1".into()));
}

#[test]
fn overlapping_prefixes_list_a_version_once_and_are_purged_together() {
    let mut replica = Replica::after([
        enable("a/b/", Limits::DEFAULT),
        set("a/b/1", "secret"),
        enable("a/", Limits::DEFAULT),
        set("a/1", "x"),
        set("a/b/1", "y"),
    ]);
    assert_eq!(replica.rows("", View::Versions), ["5 set a/b/1=y", "4 set a/1=x", "2 set a/b/1=secret"]);
    replica.apply(HistoryCommand::Purge(selection("")).into());
    assert!(replica.history("a/b/1", View::Versions).versions[1].purged);
    assert!(!format!("{:?}", replica.store).contains("b\"secret"));
}

#[test]
fn versions_expire_by_the_time_of_the_log() {
    let limits = Limits { age: 10_000_000, ..Limits::DEFAULT };
    let mut replica = Replica::after([enable("", limits), set("k", "1"), set("k", "2")]);
    let tick = |wall| Tick { wall: WallTime::from_micros(wall), elapsed: 0, has_time_jumped: false };
    assert_eq!([11_999, 12_000].map(|wall| replica.store.expires_versions(tick(wall))), [false, true]);
    replica.index = 11;
    replica.apply(HistoryCommand::Expire.into());
    assert_eq!(replica.rows("k", View::Versions), ["3 set k=2", "2 earlier k=1"]);
}
