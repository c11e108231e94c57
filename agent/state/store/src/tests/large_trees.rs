//! The deletion of a large tree as one range, against the deletion of each key that earlier formats do.

use shared_api::kv_history::{Limits, Prefix};
use uuid::Uuid;

use super::history::enable;
use super::*;
use crate::command::{AssignClusterId, LockFields, SessionCommand, SessionFields};
use crate::history::{HistoryCommand, HistoryRecord, Point, RestoreTarget, Selection, Sources};
use crate::kv::TREE_TOMBSTONES_MAX;

const KEYS: usize = TREE_TOMBSTONES_MAX + 1;
const WATCHED: [&str; 7] = ["", "a", "b", "b/", "b/1/", "b/gone", "c"];

/// A store with the tree `b/`, which has tombstones and a lock, and with keys on both sides of it.
fn replica(deletes_ranges: bool, histories: &[(&str, Limits)]) -> Replica {
    let id = Uuid::from_u128(1);
    let session = SessionFields { id, node: "n".to_owned(), node_checks: Some(Vec::new()), ..SessionFields::default() };
    let lock = |key: &str| {
        Command::Kv(KvCommand::Lock(Box::new(LockFields { key: key.into(), value: "v".into(), flags: 0, session: id })))
    };
    // The other replica gets a command without effect, so that both count the same indexes.
    let format = if deletes_ranges { Command::AssignClusterId(AssignClusterId(id)) } else { delete("none") };
    let mut commands = vec![format, node("n", "10.0.0.1").into()];
    commands.extend([
        Command::Session(SessionCommand::Create(Box::new(session))),
        set("b/gone", "v"),
        delete("b/gone"),
    ]);
    commands.extend([set("b/1/1", "set again below"), delete("b/1/1")]);
    commands.extend((1..KEYS).map(|number| set(&format!("b/{}/{number}", number % 3), "v")));
    commands.extend(histories.iter().map(|(prefix, limits)| enable(prefix, *limits)));
    commands.extend([set("a", "v"), set("b", "v"), set("b0", "v"), lock("b/lock"), lock("c")]);
    Replica::after(commands)
}

fn history(replica: &Replica) -> (Vec<Prefix>, Vec<HistoryRecord>) {
    let changes = replica.store.history_records().filter(|record| !matches!(record, HistoryRecord::Head(_)));
    (replica.store.history_prefixes().collect(), changes.collect())
}

#[test]
fn a_range_deletion_leaves_the_keys_locks_and_histories_of_a_deletion_of_each_key() {
    let versions = |versions: usize| Limits { versions: versions as u64, ..Limits::DEFAULT };
    let few_bytes = Limits { bytes: 10_000, ..Limits::DEFAULT };
    for histories in [
        &[][..],
        &[("", Limits::DEFAULT), ("b/1/", versions(10)), ("c", Limits::DEFAULT)],
        &[("b", versions(KEYS)), ("b/", versions(KEYS - 1)), ("b/2", few_bytes)],
    ] {
        let [by_range, by_key] = [true, false].map(|deletes_ranges| {
            let mut replica = replica(deletes_ranges, histories);
            let changes = replica.apply(delete_tree("b/")).1;
            assert_eq!(changes.objects.len(), if deletes_ranges { 1 } else { KEYS });
            (replica.state(), history(&replica), replica.store.kv.held.clone(), changes.notices)
        });
        assert!(by_range.0.keys().eq(["a", "b", "b0", "c"]));
        assert_eq!(by_range.3.len(), 1);
        assert!(by_range == by_key, "{histories:?}");
    }
}

#[test]
fn a_range_deletion_raises_the_index_of_each_prefix_in_it_and_survives_a_snapshot() {
    let mut replica = replica(true, &[]);
    let changes = replica.apply(delete_tree("b/")).1;
    assert!(changes.topics.iter().eq([&Topic::KvPrefix("b/".to_owned())]));
    assert_eq!(changes.objects[0].object.id, "b/");
    for prefix in WATCHED {
        assert_eq!(replica.store.index_of(&Topic::KvPrefix(prefix.to_owned())), replica.index, "{prefix:?}");
    }
    let mut snapshot = Vec::new();
    replica.store.dump(&mut snapshot).unwrap();
    assert!(Store::load(&*snapshot).unwrap() == replica.store);
}

#[test]
fn a_tree_within_the_limit_leaves_the_indexes_of_other_prefixes() {
    let mut replica = replica(true, &[]);
    let other = Topic::KvPrefix("a".to_owned());
    let before = replica.store.index_of(&other);
    replica.apply(delete("b/lock"));
    assert_eq!(replica.apply(delete_tree("b/")).1.objects.len(), TREE_TOMBSTONES_MAX);
    assert_eq!(replica.store.index_of(&other), before);
}

#[test]
fn a_range_deletion_is_restored_from_the_history_as_one_change() {
    let mut replica = replica(true, &[("b/", Limits::DEFAULT)]);
    let before = replica.state();
    let point = Some(Point::Index(replica.index));
    replica.apply(delete_tree("b/"));
    let target = RestoreTarget { keys: Selection::Prefix("b/".to_owned()), point };
    let changes =
        replica.apply(HistoryCommand::Restore { target, preview_index: None, sources: Sources::UndoLogs }.into()).1;
    assert!(replica.state() == before);
    assert!(changes.topics.iter().eq([&Topic::KvPrefix("b/".to_owned()), &Topic::KvHistory]));
    assert_eq!(changes.objects.len(), 1);
}
