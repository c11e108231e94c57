//! The indexes of prefixes after tombstones were dropped.

use std::collections::BTreeMap;

use proptest::prelude::*;
use uuid::Uuid;

use super::*;
use crate::command::AssignClusterId;

const KEYS: [&str; 9] = ["a", "a/b", "a/b/c", "a/bd", "a/e", "b/a", "é", "éa", "ê"];
const PREFIXES: [&str; 12] = ["", "a", "a/", "a/b", "a/b/", "a/b/c", "a/bd", "a/e", "b", "é", "éa", "ê"];

fn replica() -> Replica {
    let mut replica = Replica::at(2);
    replica.apply(Command::AssignClusterId(AssignClusterId(Uuid::from_u128(1))));
    replica
}

/// Applies a command that changes no key, so much later that the tombstones expire.
fn pass_an_hour(replica: &mut Replica) {
    replica.index += 1;
    let later = WallTime::from_micros(replica.store.time().micros() + 3_600_000_000);
    replica.store.apply(replica.index, later, delete("none"));
    assert_eq!(replica.store.kv.tombstone_count(), 0);
}

fn reloaded(store: &Store) -> Store {
    let mut snapshot = Vec::new();
    store.dump(&mut snapshot).unwrap();
    Store::load(&*snapshot).unwrap()
}

fn index(store: &Store, prefix: &str) -> u64 {
    store.index_of(&Topic::KvPrefix(prefix.to_owned()))
}

#[test]
fn an_untouched_folder_keeps_its_index_and_ever_new_keys_leave_one_mark() {
    let mut replica = replica();
    replica.apply(set("quiet/a", ""));
    let written = replica.index;
    for number in 0..100 {
        let key = format!("busy/{number}");
        replica.apply(set(&key, ""));
        replica.apply(delete(&key));
        pass_an_hour(&mut replica);
        assert_eq!([index(&replica.store, "quiet/"), index(&replica.store, "")], [written, replica.index - 1]);
    }
    assert_eq!(replica.store.kv.past_deletions.mark_count(), 1);
}

#[test]
fn a_state_that_was_loaded_without_marks_has_the_same_digest_and_loses_no_deletion() {
    let mut replica = replica();
    for command in [set("quiet/a", ""), set("busy/a", ""), set("busy/b", ""), delete("busy/b")] {
        replica.apply(command);
    }
    let deleted = replica.index;
    pass_an_hour(&mut replica);
    let mut earlier = replica.store.clone();
    let (table_index, dropped_index) = earlier.kv.indexes();
    earlier.kv.load_indexes(table_index, dropped_index, None);
    assert_eq!(earlier.digest(), replica.store.digest());
    assert_eq!(["quiet/", "busy/"].map(|prefix| index(&earlier, prefix)), [deleted; 2]);
}

#[derive(Clone, Debug)]
enum Step {
    Set(&'static str),
    Delete(&'static str),
    PassAnHour,
    Reload,
}

fn step() -> impl Strategy<Value = Step> {
    let key = || prop::sample::select(&KEYS[..]);
    prop_oneof![
        3 => key().prop_map(Step::Set),
        3 => key().prop_map(Step::Delete),
        2 => Just(Step::PassAnHour),
        1 => Just(Step::Reload),
    ]
}

proptest! {
    #[test]
    fn a_prefix_with_keys_has_the_index_of_its_last_change(steps in prop::collection::vec(step(), 0..60)) {
        let mut replica = replica();
        let mut changed_at = BTreeMap::new();
        for step in steps {
            match step {
                Step::Set(key) | Step::Delete(key) => {
                    let command = if matches!(step, Step::Set(_)) { set(key, "") } else { delete(key) };
                    if !replica.apply(command).1.is_empty() {
                        changed_at.insert(key, replica.index);
                    }
                }
                Step::PassAnHour => pass_an_hour(&mut replica),
                Step::Reload => replica.store = reloaded(&replica.store),
            }
            for prefix in PREFIXES {
                let changes = changed_at.iter().filter(|(key, _)| key.starts_with(prefix));
                let last_change = changes.map(|(_, index)| *index).max().unwrap_or(0);
                if replica.store.kv_entries(prefix).is_empty() {
                    prop_assert!(index(&replica.store, prefix) >= last_change, "{prefix:?}");
                } else {
                    prop_assert_eq!(index(&replica.store, prefix), last_change, "{:?}", prefix);
                }
            }
        }
        replica.apply(delete_tree(""));
        pass_an_hour(&mut replica);
        prop_assert!(replica.store.kv.past_deletions.mark_count() <= 1);
    }
}
