//! The assertions of invariants fail on damaged states, and large states are checked rarely.

use std::sync::Arc;

use uuid::Uuid;

use super::*;
use crate::record::{KvEntry, PreparedQuery, PreparedQueryFields, Session};

fn with_instance() -> Replica {
    let mut replica = Replica::at(2);
    replica.register(Registration { service: Some(service("web", "web", &[])), ..node("n", "10.0.0.1") });
    replica
}

#[test]
#[cfg(debug_assertions)]
#[should_panic(expected = "the index of services lacks")]
fn the_next_command_finds_an_instance_that_its_service_lacks() {
    let mut replica = with_instance();
    replica.store.catalog.services.clear();
    replica.apply(set("a", "v"));
}

#[test]
#[should_panic(expected = "the indexes and counts of the catalog differ")]
fn a_wrong_count_breaks_an_invariant() {
    let mut replica = with_instance();
    replica.store.catalog.derived.instances += 1;
    replica.store.assert_invariants();
}

#[test]
#[should_panic(expected = "the kept tags of \"web\" are outdated")]
fn tags_that_outlast_a_change_break_an_invariant() {
    let mut replica = with_instance();
    replica.store.assert_invariants();
    let outdated = replica.store.catalog.services["web"].tags.clone();
    replica.register(Registration { service: Some(service("web", "web", &["new"])), ..node("n", "10.0.0.1") });
    Arc::make_mut(&mut replica.store.catalog.services["web"]).tags = outdated;
    replica.store.assert_invariants();
}

#[test]
#[should_panic(expected = "without a notification")]
fn an_index_that_moves_silently_breaks_an_invariant() {
    let before = Store::default().indexes_of_tables();
    with_instance().store.assert_indexes_follow(before, 2, &Changes::default());
}

#[test]
#[should_panic(expected = "is notified at 9")]
fn an_index_below_that_of_its_change_breaks_an_invariant() {
    let store = with_instance().store;
    store.assert_indexes_follow(store.indexes_of_tables(), 9, &Changes::everything());
}

#[test]
#[should_panic(expected = "has no session")]
fn a_lock_without_a_session_breaks_an_invariant() {
    let mut store = Store::default();
    store.kv.insert(KvEntry { session: Some(Uuid::from_u128(1)), ..KvEntry::default() });
    store.assert_invariants();
}

#[test]
#[should_panic(expected = "counts as deleted")]
fn a_deleted_key_that_exists_breaks_an_invariant() {
    let mut replica = Replica::at(2);
    replica.apply(set("a", "v"));
    replica.apply(delete("a"));
    replica.store.kv.insert(KvEntry { key: "a".to_owned(), ..KvEntry::default() });
    replica.store.assert_invariants();
}

#[test]
#[should_panic(expected = "the indexes of sessions differ")]
fn a_session_on_two_nodes_breaks_an_invariant() {
    let mut store = Store::default();
    for node in ["one", "two"] {
        let fields = crate::command::SessionFields { node: node.to_owned(), ..Default::default() };
        store.sessions.insert(Arc::new(Session { fields, create_index: 1, modify_index: 1 }));
    }
    store.assert_invariants();
}

#[test]
#[should_panic(expected = "the index of query names is wrong")]
fn a_query_with_two_names_breaks_an_invariant() {
    let mut store = Store::default();
    for name in ["one", "two"] {
        let fields = PreparedQueryFields { name: name.to_owned(), ..PreparedQueryFields::default() };
        store.prepared_queries.insert(Arc::new(PreparedQuery { fields, ..PreparedQuery::default() }));
    }
    store.assert_invariants();
}

#[test]
fn a_small_state_is_checked_after_each_command_and_a_large_one_rarely() {
    let checks = |replica: &Replica| (1..=1_024).filter(|index| replica.store.is_check_due(*index)).count();
    let mut replica = with_instance();
    assert_eq!(checks(&replica), 1_024);
    for number in 0..700 {
        replica.register(node(&format!("n{number}"), "10.0.0.1"));
    }
    assert_eq!(checks(&replica), 4);
}
