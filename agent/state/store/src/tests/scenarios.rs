//! Scenarios with the answers and indexes that Consul 1.8.7 gave, except where a comment says otherwise.

use super::super::command::{AutopilotCommand, AutopilotFields, Deregistration, Outcome};
use super::reads::*;
use super::*;

/// Checks the index of an answer and the number of its rows.
#[track_caller]
fn check_answer(replica: &Replica, read: &Read, index: u64, len: usize) {
    let (seen, rows) = read.of(&replica.store);
    assert_eq!((seen, rows.count()), (index, len), "{read:?}: {rows:?}");
}

#[test]
fn a_table_that_was_never_written_has_index_1() {
    let replica = Replica::default();
    for query in [kv_get("a"), kv_list(""), kv_keys("a", "/"), nodes(), services()] {
        check_answer(&replica, &query, 1, 0);
    }
    check_answer(&replica, &checks_in(None), 1, 0);
    check_answer(&replica, &service_health("x", None, false), 1, 0);
}

#[test]
fn a_key_has_its_own_index_and_an_absent_key_the_tables() {
    let mut replica = Replica::at(13);
    replica.apply(set("a/x", "1"));
    check_answer(&replica, &kv_get("a/x"), 13, 1);
    check_answer(&replica, &kv_get("a"), 13, 0);
    check_answer(&replica, &kv_list("a"), 13, 1);
    check_answer(&replica, &kv_list("b"), 13, 0);
    replica.apply(set("a/y", "1"));
    check_answer(&replica, &kv_get("a/x"), 13, 1);
    check_answer(&replica, &kv_get("zz"), 14, 0);
    check_answer(&replica, &kv_list("a/x"), 13, 1);
    check_answer(&replica, &kv_list("b"), 14, 0);
    // The write at index 15 is equal and changes nothing. The write at index 16 has new flags, which is a change.
    replica.apply(set("a/y", "1"));
    check_answer(&replica, &kv_get("a/y"), 14, 1);
    check_answer(&replica, &kv_get("zz"), 14, 0);
    replica.apply(Command::Kv(KvCommand::Set { key: "a/y".into(), value: b"1"[..].into(), flags: 3 }));
    let entry = replica.store.kv_entry("a/y").expect("the key is there");
    assert_eq!((entry.create_index, entry.modify_index, entry.flags), (14, 16, 3));
}

#[test]
fn a_deleted_key_raises_the_index_of_its_prefixes() {
    let mut replica = Replica::at(13);
    replica.apply(set("a/x", "1"));
    replica.apply(set("a/y", "1"));
    replica.index = 26;
    replica.apply(delete("a/y"));
    check_answer(&replica, &kv_list("a"), 27, 1);
    check_answer(&replica, &kv_get("a/y"), 27, 0);
    check_answer(&replica, &kv_get("a/x"), 13, 1);
    check_answer(&replica, &kv_list("a/x"), 13, 1);
    check_answer(&replica, &kv_list("a/y"), 27, 0);
    check_answer(&replica, &kv_keys("a/", "/"), 27, 1);
    let (outcome, changes) = replica.apply(delete("not there"));
    assert_eq!(outcome, Outcome::Done);
    assert!(changes.is_empty());
    check_answer(&replica, &kv_get("zz"), 27, 0);
}

#[test]
fn a_deleted_tree_raises_the_index_of_every_prefix_in_it() {
    let mut replica = Replica::at(16);
    for key in ["a/x", "c/d/e", "c/f", "c"] {
        replica.apply(set(key, "1"));
    }
    replica.index = 28;
    replica.apply(delete_tree("c"));
    for prefix in ["c", "c/d", "c/d/e", "c/d/e/f", "cc"] {
        check_answer(&replica, &kv_list(prefix), 29, 0);
    }
    check_answer(&replica, &kv_list(""), 29, 1);
    check_answer(&replica, &kv_list("a"), 16, 1);
    assert!(replica.apply(delete_tree("not there")).1.is_empty());
    check_answer(&replica, &kv_get("zz"), 29, 0);
    replica.apply(delete_tree(""));
    check_answer(&replica, &kv_list(""), 31, 0);
    replica.apply(set("a/x", "1"));
    check_answer(&replica, &kv_list("a"), 32, 1);
    // Consul returns index 27 here, that of the last deletion under the prefix. This store returns the table's index
    // for a prefix that it no longer knows.
    check_answer(&replica, &kv_list("a/y"), 32, 0);
}

#[track_caller]
fn check_keys(prefix: &str, separator: &str, index: u64, expected: &[&str]) {
    let mut replica = Replica::at(13);
    for key in ["a/x", "a/y", "a/y/", "c/d/e", "c/f", "c"] {
        replica.apply(set(key, "1"));
    }
    let seen = replica.store.index_of(&Topic::KvPrefix(prefix.to_owned()));
    let keys = replica.store.kv_keys(prefix, separator);
    assert_eq!((seen, keys.iter().map(String::as_str).collect::<Vec<_>>()), (index, expected.to_vec()));
}

#[test]
fn keys_are_cut_after_the_first_separator_behind_the_prefix() {
    check_keys("", "/", 18, &["a/", "c", "c/"]);
    check_keys("c", "/", 18, &["c", "c/"]);
    check_keys("c/", "/", 17, &["c/d/", "c/f"]);
    check_keys("c/d", "/", 16, &["c/d/"]);
    check_keys("", "d/", 18, &["a/x", "a/y", "a/y/", "c", "c/d/", "c/f"]);
    check_keys("c", "", 18, &["c", "c/d/e", "c/f"]);
    check_keys("a/y", "/", 15, &["a/y", "a/y/"]);
    check_keys("nope", "/", 18, &[]);
}

#[test]
fn check_and_set_conditions_are_consuls() {
    let cas =
        |key: &str, index| Command::Kv(KvCommand::Cas { key: key.into(), value: b"1"[..].into(), flags: 0, index });
    let delete_cas = |key: &str, index| Command::Kv(KvCommand::DeleteCas { key: key.into(), index });
    let mut replica = Replica::at(20);
    for (command, held) in [
        (cas("k", 0), true),
        (cas("k", 0), false),
        (cas("k", 1), false),
        (cas("none", 5), false),
        (delete_cas("k", 0), false),
        (delete_cas("k", 1), false),
        (delete_cas("none", 5), true),
        (delete_cas("none", 0), true),
    ] {
        assert_eq!(replica.apply(command.clone()).0, Outcome::Cas(held), "{command:?}");
        check_answer(&replica, &kv_get("k"), 20, 1);
        check_answer(&replica, &kv_get("zz"), 20, 0);
    }
    assert_eq!(replica.apply(delete_cas("k", 20)).0, Outcome::Cas(true));
    check_answer(&replica, &kv_get("k"), 28, 0);
}

#[test]
fn tombstones_expire_and_no_index_goes_back() {
    let mut replica = Replica::at(2);
    replica.apply(set("a/x", "1"));
    replica.apply(set("a/y", "1"));
    replica.apply(delete("a/y"));
    check_answer(&replica, &kv_list("a"), 4, 1);
    let minutes = |n: i64| WallTime::from_micros(n * 60_000_000);
    replica.store.apply(5, minutes(14), set("b", "1"));
    assert_eq!(replica.store.kv.tombstones().count(), 1);
    // An entry with an earlier time than its predecessor does not turn back time.
    replica.store.apply(6, minutes(20), set("b", "2"));
    replica.store.apply(7, minutes(3), set("b", "3"));
    assert_eq!(replica.store.kv.tombstones().count(), 0);
    check_answer(&replica, &kv_list("a"), 4, 1);
    check_answer(&replica, &kv_list("b"), 7, 1);
}

#[test]
fn the_number_of_tombstones_is_limited() {
    let mut replica = Replica::at(2);
    let keys = 140_000;
    for key in 0..keys {
        replica.apply(set(&format!("t/{key}"), ""));
    }
    replica.apply(delete_tree("t/"));
    assert!(replica.store.kv.tombstones().count() < keys);
    check_answer(&replica, &kv_list("t/"), replica.index, 0);
    replica.apply(set("other", ""));
    check_answer(&replica, &kv_list("t/1399"), replica.index - 1, 0);
}

fn web_queries() -> [Read; 5] {
    [
        service_nodes("web", None),
        service_health("web", None, false),
        service_health("web", None, true),
        service_checks("web"),
        services(),
    ]
}

#[track_caller]
fn check_web(replica: &Replica, expected: [(u64, usize); 5]) {
    for (query, (index, len)) in web_queries().iter().zip(expected) {
        check_answer(replica, query, index, len);
    }
}

#[test]
fn a_service_has_its_own_indexes() {
    let mut replica = Replica::at(10);
    let only = |r: Registration| Command::from(r);
    replica.apply(only(Registration { service: Some(service("consul", "consul", &[])), ..node("n1", "1") }));
    // Consul: an unknown service has the index of the catalog.
    check_web(&replica, [(10, 0), (10, 0), (10, 0), (1, 0), (10, 1)]);
    let web = Registration { service: Some(service("web", "web", &["a", "b"])), ..node("n2", "2") };
    replica.apply(only(web.clone()));
    check_web(&replica, [(11, 1), (11, 1), (11, 1), (1, 0), (11, 2)]);
    // An equal registration changes nothing, as in Consul.
    assert!(replica.apply(only(web)).1.is_empty());
    // Index 13 adds a check of the instance. Unlike this store, Consul also raises the index of the catalog's answer.
    let critical = Registration { checks: vec![check("c1", "web", CheckStatus::Critical)], ..node("n2", "2") };
    replica.apply(only(critical.clone()));
    check_web(&replica, [(11, 1), (13, 1), (13, 0), (13, 1), (11, 2)]);
    assert!(replica.apply(only(critical)).1.is_empty());
    // Index 15 adds a check of the node.
    replica.apply(only(Registration { checks: vec![check("n", "", CheckStatus::Passing)], ..node("n2", "2") }));
    check_web(&replica, [(11, 1), (15, 1), (15, 0), (13, 1), (11, 2)]);
    // 16: the node's address changes.
    replica.apply(only(node("n2", "3")));
    check_web(&replica, [(16, 1), (16, 1), (16, 0), (13, 1), (11, 2)]);
    // 17: another node does not matter.
    replica.apply(only(node("n3", "3")));
    check_web(&replica, [(16, 1), (16, 1), (16, 0), (13, 1), (11, 2)]);
    check_answer(&replica, &service_nodes("consul", None), 10, 1);
    check_answer(&replica, &nodes(), 17, 3);
    // 18: the last instance is removed with its check.
    let gone = Deregistration::Service { node: "N2".into(), service_id: "WEB".into() };
    replica.apply(Command::Deregister(gone));
    check_web(&replica, [(18, 0), (18, 0), (18, 0), (18, 0), (18, 1)]);
    check_answer(&replica, &node_checks("n2"), 18, 1);
    replica.apply(Command::Deregister(Deregistration::Node { node: "n2".into() }));
    check_answer(&replica, &node_checks("n2"), 19, 0);
    check_answer(&replica, &checks_in(Some(CheckStatus::Passing)), 19, 0);
    check_answer(&replica, &checks_in(Some(CheckStatus::Critical)), 18, 0);
    check_answer(&replica, &checks_in(Some(CheckStatus::Warning)), 1, 0);
}

#[test]
fn tags_are_matched_without_regard_to_case_and_listed_once() {
    let mut replica = Replica::default();
    for (id, tags) in [("w1", &["z", "b"][..]), ("w2", &["b", "Y"])] {
        replica.register(Registration { service: Some(service(id, "Web", tags)), ..node("n", "1") });
    }
    let tagged = |tag| service_nodes("wEB", Some(tag));
    check_answer(&replica, &tagged("y"), 2, 1);
    check_answer(&replica, &tagged("B"), 2, 2);
    check_answer(&replica, &tagged("q"), 2, 0);
    let names = replica.store.service_names(ANY_NODE);
    assert_eq!(names["Web"], ["z", "b", "Y"]);
}

const ID_1: &str = "40e4a748-2192-161a-0510-9bf59fe950b5";
const ID_2: &str = "50e4a748-2192-161a-0510-9bf59fe950b5";

fn with_id(name: &str, id: &str) -> Registration {
    let mut registration = node(name, "1");
    registration.node.id = id.to_owned();
    registration
}

#[track_caller]
fn check_nodes(replica: &Replica, expected: &[(&str, &str, u64, u64)]) {
    let nodes = replica.store.nodes(ANY_NODE);
    let nodes: Vec<_> =
        nodes.iter().map(|n| (&*n.fields.name, &*n.fields.id, n.create_index, n.modify_index)).collect();
    assert_eq!(nodes, expected);
}

#[test]
fn a_node_is_identified_by_its_id() {
    let mut replica = Replica::at(44);
    replica.register(with_id("n8", ID_1));
    replica.register(with_id("n7", &ID_1.to_uppercase()));
    check_nodes(&replica, &[("n7", &ID_1.to_uppercase(), 44, 45)]);
    replica.register(with_id("n8", ID_2));
    replica.register(with_id("n7", ID_2));
    check_nodes(&replica, &[("n7", ID_2, 46, 47)]);
    replica.register(with_id("fresh", ID_1));
    check_nodes(&replica, &[("fresh", ID_1, 48, 48), ("n7", ID_2, 46, 47)]);
}

#[test]
fn the_name_of_a_live_node_cannot_be_taken_over() {
    let mut replica = Replica::at(13);
    let alive = |registration, status| Registration { checks: vec![check("serfHealth", "", status)], ..registration };
    replica.register(alive(with_id("n1", ID_1), CheckStatus::Passing));
    let refused = replica.register(with_id("N1", ID_2));
    let text = format!(
        "failed inserting node: Error while renaming Node ID: {ID_2:?}: Node name N1 is reserved by node {ID_1} with name n1 (1)"
    );
    assert_eq!(refused, Outcome::Refused(text));
    check_nodes(&replica, &[("n1", ID_1, 13, 13)]);
    // As in Consul, a registration without a node ID clears the node's ID.
    assert_eq!(replica.register(with_id("N1", "")), Outcome::Done);
    check_nodes(&replica, &[("N1", "", 13, 15)]);
    assert_eq!(replica.register(with_id("n1", ID_2)), Outcome::Done);
    replica.register(alive(with_id("n1", ID_2), CheckStatus::Critical));
    assert_eq!(replica.register(with_id("n1", ID_1)), Outcome::Done);
    check_nodes(&replica, &[("n1", ID_1, 13, 18)]);
}

#[test]
fn a_rename_to_the_name_of_a_live_node_is_refused() {
    let mut replica = Replica::default();
    replica.register(with_id("y", ID_1));
    replica.register(Registration { checks: vec![check("serfHealth", "", CheckStatus::Warning)], ..node("y2", "1") });
    let text = format!(
        "failed inserting node: Error while renaming Node ID: {ID_1:?} (1): Node name y2 is reserved by node  with name y2 (1)"
    );
    assert_eq!(replica.register(with_id("y2", ID_1)), Outcome::Refused(text));
}

#[test]
fn a_refused_registration_changes_nothing() {
    let mut replica = Replica::default();
    replica.register(node("n2", "1"));
    let before = replica.store.clone();
    let registration = Registration {
        service: Some(service("w", "web", &[])),
        checks: vec![check("a", "w", CheckStatus::Passing), check("q", "gone", CheckStatus::Warning)],
        ..node("n2", "2")
    };
    let (outcome, changes) = replica.store.apply(9, WallTime::from_micros(0), registration.into());
    let text = "failed inserting check: Missing service registration on node \"n2\"";
    assert_eq!(outcome, Outcome::Refused(text.to_owned()));
    assert!(changes.is_empty());
    assert_eq!(replica.store, before);
}

#[test]
fn skipping_the_node_update_still_creates_a_missing_node() {
    let mut replica = Replica::at(33);
    replica.register(node("n2", "1"));
    replica.register(Registration { skip_node_update: true, ..node("n2", "9") });
    replica.register(Registration { skip_node_update: true, ..node("n9", "1") });
    check_nodes(&replica, &[("n2", "", 33, 33), ("n9", "", 35, 35)]);
}

#[test]
fn a_renamed_service_has_no_instances_under_its_old_name() {
    let mut replica = Replica::default();
    replica.register(Registration { service: Some(service("id", "old", &[])), ..node("n", "1") });
    replica.register(Registration { service: Some(service("id", "new", &[])), ..node("n", "1") });
    check_answer(&replica, &service_nodes("old", None), 2, 0);
    check_answer(&replica, &service_nodes("new", None), 2, 1);
    check_answer(&replica, &services(), 2, 1);
}

#[test]
fn the_autopilot_configuration_keeps_its_create_index() {
    let fields = |quorum| AutopilotFields { min_quorum: quorum, ..AutopilotFields::default() };
    let mut replica = Replica::at(4);
    check_answer(&replica, &autopilot(), 1, 0);
    let cas = |quorum, index| AutopilotCommand::Cas { fields: fields(quorum), index }.into();
    assert_eq!(replica.apply(cas(1, 9)).0, Outcome::Cas(false));
    assert_eq!(replica.apply(cas(1, 0)).0, Outcome::Cas(true), "5: there was no configuration");
    assert_eq!(replica.apply(cas(2, 0)).0, Outcome::Cas(false));
    assert_eq!(replica.apply(cas(2, 5)).0, Outcome::Cas(true));
    for index in [8, 9] {
        assert_eq!(replica.apply(AutopilotCommand::Set { fields: fields(2) }.into()).0, Outcome::Done);
        check_answer(&replica, &autopilot(), index, 1);
    }
    let entry = replica.store.autopilot().expect("a configuration");
    assert_eq!((entry.create_index, entry.modify_index, entry.fields.min_quorum), (5, 9, 2));
}
