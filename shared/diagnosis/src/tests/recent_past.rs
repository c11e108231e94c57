//! The rules about the last minutes: failures that are over, and deleted records.

use serde_json::{Value, json};
use shared_api::changes::{Action, Change, Kind, Object};
use shared_api::kv_history::Author;
use shared_events::{Event, Origin};

use super::*;

const INTERRUPTION: &str = "recent-interruption";
const DELETION: &str = "recent-deletion";

/// Gives web-1 these events, each with its age in minutes and its body as the stream has it.
fn happened(events: Vec<(i64, Value)>) -> impl FnOnce(&mut Cluster) {
    let event = |((minutes, body), seq): ((i64, Value), u64)| Event {
        id: "a-1".parse().expect("an ID"),
        origin: Origin { node: "web-1".into(), boot: String::new(), seq },
        time: at(-minutes * MINUTE_US),
        node: "web-1".into(),
        body: serde_json::from_value(body).expect("an event"),
    };
    let events: Vec<Event> = events.into_iter().zip(1..).map(event).collect();
    // A second agent has the same events.
    move |it| it.survey.interruptions = interruptions(&[events.clone(), events].concat())
}

/// Plants a fault, and then a restore of a snapshot one minute ago.
fn restored_after(plant: impl FnOnce(&mut Cluster)) -> impl FnOnce(&mut Cluster) {
    move |it| {
        plant(it);
        it.survey.recent.as_mut().expect("changes").since = at(-MINUTE_US);
    }
}

fn status(from: &str, to: &str) -> Value {
    json!({"Kind": "check", "Type": "status-changed", "From": from, "Status": to, "CheckID": "ping", "Name": "",
        "Output": "GET http://a/?key=k timeout\nmore", "Notes": "", "CheckType": "http", "ServiceID": "api-1", "Service": "api", "Registrar": "file"})
}

#[test]
fn a_check_was_interrupted_if_it_passed_before_and_after() {
    let outage = |end: i64| vec![(end + 2, status("passing", "critical")), (end, status("critical", "passing"))];
    let expected = [(Advice, "api: 3m ago: the check ping on web-1 did not pass for 2m: GET http://a/ timeout =>")];
    check(INTERRUPTION, happened(outage(3)), &expected);
    check(INTERRUPTION, happened([outage(9), outage(3)].concat()), &[(Advice, "2 times, last 3m ago")]);
    check(INTERRUPTION, happened(outage(20)), &[]);
    check(INTERRUPTION, happened(outage(3)[..1].into()), &[]);
    check(INTERRUPTION, happened(outage(3)[1..].into()), &[]);
}

#[test]
fn a_session_that_nobody_destroyed_is_named_by_its_locks() {
    let lock = json!({"Kind": "lock", "Type": "invalidated", "Key": "db/leader", "SessionID": "s", "Session": "pg",
        "Deleted": false, "DelayMs": 0});
    let end = |cause: &str| {
        (
            3,
            json!({"Kind": "session", "Type": "ended", "SessionID": "s", "Session": "pg", "Cause": cause, "Check": "ping"}),
        )
    };
    let lost = [(Advice, "db/leader: 3m ago: the session pg of web-1 was invalidated: the check ping became critical")];
    check(INTERRUPTION, happened(vec![(3, lock.clone()), end("check-critical")]), &lost);
    check(INTERRUPTION, happened(vec![end("expired")]), &[(Advice, "pg: 3m ago")]);
    check(INTERRUPTION, happened(vec![(3, lock), end("destroyed")]), &[]);
}

#[test]
fn a_reload_and_the_deletion_of_a_held_key_are_interruptions() {
    let reload = json!({"Kind": "agent", "Type": "reloaded"});
    check(INTERRUPTION, happened(vec![(3, reload)]), &[(Advice, "web-1: 3m ago: it has reloaded")]);
    let released = |is_deleted: bool| {
        let event = json!({"Kind": "lock", "Type": "released", "Key": "db/leader", "SessionID": "s", "Session": "pg",
            "Deleted": is_deleted});
        happened(vec![(3, event)])
    };
    check(INTERRUPTION, released(true), &[(Advice, "db/leader: 3m ago: the key was deleted while the session pg")]);
    check(INTERRUPTION, released(false), &[]);
}

#[test]
fn a_member_that_is_back_was_interrupted() {
    let event = |kind: &str, field: &str, value: &str| {
        let mut event = json!(member("web-1", 4));
        event["Kind"] = "member".into();
        event["Type"] = kind.into();
        event[field] = value.into();
        happened(vec![(3, event)])
    };
    check(INTERRUPTION, event("rejoined", "StatusBefore", "failed"), &[(Advice, "web-1: 3m ago: it had failed")]);
    check(INTERRUPTION, event("updated", "AddressBefore", "10.0.0.9:8301"), &[(Advice, "from 10.0.0.9:8301")]);
    check(INTERRUPTION, event("updated", "From", "web-1"), &[]);
}

#[test]
fn each_member_that_is_back_has_its_own_cause_and_counts_once() {
    let seen_by = |witness: &'static str| {
        let returns = [("srv-3", "failed", 3), ("web-1", "left", 2)];
        returns.into_iter().zip(1..).map(move |((name, before, minutes), seq)| {
            let mut body = json!(member(name, 4));
            body["Kind"] = "member".into();
            body["Type"] = "rejoined".into();
            body["StatusBefore"] = before.into();
            Event {
                id: "a-1".parse().expect("an ID"),
                origin: Origin { node: witness.into(), boot: witness.into(), seq },
                time: at(-minutes * MINUTE_US),
                node: name.into(),
                body: serde_json::from_value(body).expect("an event"),
            }
        })
    };
    let events: Vec<Event> = ["srv-1", "srv-2"].into_iter().flat_map(seen_by).collect();
    let expected = "2 times, last 2m ago: web-1: it had left, and is back; srv-3: it had failed, and is back";
    check(INTERRUPTION, |it| it.survey.interruptions = interruptions(&events), &[(Advice, expected)]);
}

#[test]
fn a_process_has_restarted_if_its_node_is_older() {
    let started = |minutes: i64, created: Option<i64>| {
        let creation = |minutes: i64| Change::new(Object::node("web-1"), Action::Created, 1, at(-minutes * MINUTE_US));
        move |it: &mut Cluster| {
            it.tag(3, "impl", "quorate/0.4.0");
            it.agent(3).process.started = Some(at(-minutes * MINUTE_US));
            it.survey.recent = recent(created.map(creation));
        }
    };
    check(INTERRUPTION, started(3, None), &[(Advice, "web-1: 3m ago: its process has restarted")]);
    check(INTERRUPTION, started(3, Some(9)), &[(Advice, "restarted")]);
    check(INTERRUPTION, started(3, Some(3)), &[]);
    check(INTERRUPTION, started(20, None), &[]);
    check(INTERRUPTION, restored_after(started(3, None)), &[]);
}

#[test]
fn a_restart_is_one_finding_with_its_election_and_its_errors() {
    let mut cluster = healthy();
    cluster.survey.recent = recent([]);
    for (agent, minutes) in [(0, 2), (1, 1)] {
        cluster.tag(agent, "impl", "quorate/0.4.0");
        cluster.agent(agent).process.started = Some(at(-minutes * MINUTE_US));
    }
    cluster.elect(1, "leader srv-2 died");
    cluster.log_at(at(-9 * MINUTE_US), Level::Error, "agent: unrelated");
    cluster.log_at(at(-2 * MINUTE_US), Level::Error, "agent.server.raft: failed to heartbeat");
    let found = cluster.merged();
    let subjects =
        found.iter().filter(|it| it.id != Rule::VersionSkew).map(|it| (it.subject.as_str(), it.effects.len()));
    assert_eq!(subjects.collect::<Vec<_>>(), [("srv-1, srv-2", 2), ("unrelated", 0)]);
}

#[test]
fn a_lost_leader_is_an_interruption_and_a_transfer_is_none() {
    let elected = |cause: &'static str| move |it: &mut Cluster| it.elect(1, cause);
    check(INTERRUPTION, elected("leader srv-2 died"), &[(Advice, "srv-1 has won an election: leader srv-2 died")]);
    check(INTERRUPTION, elected(TRANSFER), &[]);
}

/// Plants these changes three minutes ago, in this order, in a catalog with the service `db`.
fn changed(changes: Vec<(Object, Action, u64)>) -> impl FnOnce(&mut Cluster) {
    let change = |(object, action, index)| Change::new(object, action, index, at(-3 * MINUTE_US));
    move |it| {
        it.survey.recent = recent(changes.into_iter().map(change));
        it.survey.services = Some([("db".to_owned(), Instances::default())].into());
    }
}

#[test]
fn a_deletion_in_the_catalog_counts_if_nothing_has_taken_its_place() {
    let of = |kind, service: &str, action| (Object::on_node(kind, "web-1", "one", service), action, 1);
    let gone = |kind, service| of(kind, service, Action::Deleted);
    let last = [(Advice, "api: an instance was deregistered 3m ago, and the catalog shows no other; on web-1")];
    check(DELETION, changed(vec![gone(Kind::Check, "api"), gone(Kind::Service, "api")]), &last);
    check(DELETION, changed(vec![gone(Kind::Check, "db"), gone(Kind::Service, "db")]), &[]);
    check(DELETION, changed(vec![gone(Kind::Service, "DB")]), &[]);
    check(DELETION, restored_after(changed(vec![gone(Kind::Service, "api")])), &[]);
    check(DELETION, changed(vec![gone(Kind::Check, "db")]), &[(Advice, "one: the check was deregistered")]);
    check(DELETION, changed(vec![gone(Kind::Check, "db"), of(Kind::Check, "db", Action::Created)]), &[]);
    check(DELETION, changed(vec![(Object::node("old"), Action::Deleted, 1)]), &[(Advice, "old: the node was")]);
}

#[test]
fn a_token_counts_if_another_one_has_deleted_it() {
    let deleted_by = |author: Option<&str>| {
        let author = author.map(|accessor| Author { accessor_id: accessor.into(), ..Author::default() }.into());
        let token = Object::of_acl(Kind::Token, "own".into(), "deployer");
        let change = Change { author, ..Change::new(token, Action::Deleted, 1, at(-MINUTE_US)) };
        move |it: &mut Cluster| it.survey.recent = recent([change])
    };
    check(DELETION, deleted_by(Some("another")), &[(Advice, "deployer: the token was deleted")]);
    check(DELETION, deleted_by(Some("own")), &[]);
    check(DELETION, deleted_by(None), &[]);
}

#[test]
fn keys_count_if_one_request_has_deleted_several() {
    let gone = |key: &str, index| (Object::key(key), Action::Deleted, index);
    check(DELETION, changed(vec![gone("a/1", 1), gone("a/2", 2)]), &[]);
    check(DELETION, changed(vec![gone("a/1", 1), gone("a/2", 1)]), &[(Advice, "a/: one request deleted")]);
    check(DELETION, changed(vec![gone("a/", 1)]), &[(Advice, "a/: one request")]);
}
