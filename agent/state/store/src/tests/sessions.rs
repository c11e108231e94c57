//! Sessions and locks as Consul 1.8.7 has them.

use std::time::Duration;

use uuid::Uuid;

use super::super::command::{Deregistration, LockFields, SessionBehavior, SessionCommand, SessionFields};
use super::*;

fn id(number: u128) -> Uuid {
    Uuid::from_u128(number)
}

/// A session on node `n`, without a lock delay.
fn session(number: u128) -> SessionFields {
    SessionFields {
        id: id(number),
        node: "n".to_owned(),
        node_checks: Some(vec!["serfHealth".to_owned()]),
        ..SessionFields::default()
    }
}

fn create(fields: SessionFields) -> Command {
    Command::Session(SessionCommand::Create(Box::new(fields)))
}

fn destroy(number: u128) -> Command {
    Command::Session(SessionCommand::Destroy { id: id(number) })
}

fn fields(key: &str, value: &str, session: u128) -> Box<LockFields> {
    Box::new(LockFields { key: key.to_owned(), value: value.to_owned().into(), flags: 0, session: id(session) })
}

fn lock(key: &str, value: &str, session: u128) -> Command {
    Command::Kv(KvCommand::Lock(fields(key, value, session)))
}

fn unlock(key: &str, value: &str, session: u128) -> Command {
    Command::Kv(KvCommand::Unlock(fields(key, value, session)))
}

/// Registers node `n` with its gossip check.
fn health(status: CheckStatus) -> Command {
    Registration { checks: vec![check("serfHealth", "", status)], ..node("n", "1") }.into()
}

/// A store at index 10, with node `n` and the sessions 1 and 2.
fn with_sessions() -> Replica {
    let mut replica = Replica::at(10);
    for command in [health(CheckStatus::Passing), create(session(1)), create(session(2))] {
        assert_eq!(replica.apply(command).0, Outcome::Done);
    }
    replica
}

/// The lock index, the session and the value of a key; `none` when it does not exist.
fn state(replica: &Replica, key: &str) -> String {
    let entry = replica.store.kv_entry(key);
    entry.map_or_else(
        || "none".to_owned(),
        |entry| {
            let session = entry.session.map_or(0, |id| id.as_u128());
            format!("{} {session} {}", entry.lock_index, String::from_utf8_lossy(&entry.value))
        },
    )
}

fn sessions(replica: &Replica) -> Vec<u128> {
    let found = replica.store.sessions();
    found.iter().map(|session| session.fields.id.as_u128()).collect()
}

#[test]
fn the_lock_index_grows_with_each_new_holder_and_a_plain_write_resets_it() {
    let mut replica = with_sessions();
    for (command, outcome, expected) in [
        (lock("k", "a", 1), Outcome::Cas(true), "1 1 a"),
        (lock("k", "b", 1), Outcome::Cas(true), "1 1 b"),
        (lock("k", "c", 2), Outcome::Cas(false), "1 1 b"),
        (unlock("k", "d", 2), Outcome::Cas(false), "1 1 b"),
        (unlock("k", "e", 1), Outcome::Cas(true), "1 0 e"),
        (unlock("k", "f", 1), Outcome::Cas(false), "1 0 e"),
        (lock("k", "g", 2), Outcome::Cas(true), "2 2 g"),
        (set("k", "g"), Outcome::Done, "0 2 g"),
        (lock("k", "g", 2), Outcome::Cas(true), "0 2 g"),
        (delete("k"), Outcome::Done, "none"),
        (lock("k", "h", 1), Outcome::Cas(true), "1 1 h"),
    ] {
        assert_eq!(replica.apply(command.clone()).0, outcome, "{command:?}");
        assert_eq!(state(&replica, "k"), expected, "{command:?}");
    }
    assert_eq!(sessions(&replica), [1, 2], "a deleted key does not end its session");
}

#[test]
fn a_lock_needs_an_existing_session() {
    let mut replica = with_sessions();
    let text = "invalid session \"00000000-0000-0000-0000-000000000009\"".to_owned();
    assert_eq!(replica.apply(lock("k", "a", 9)).0, Outcome::Refused(text));
    assert_eq!(replica.apply(unlock("k", "a", 9)).0, Outcome::Cas(false));
}

#[track_caller]
fn check_refused(edit: impl FnOnce(&mut SessionFields), expected: &str) {
    let mut replica = with_sessions();
    let checks = vec![check("disk", "", CheckStatus::Critical)];
    replica.register(Registration { checks, ..node("n", "1") });
    let before = replica.store.clone();
    let mut fields = session(3);
    edit(&mut fields);
    let (outcome, changes) = replica.apply(create(fields));
    assert_eq!(outcome, Outcome::Refused(expected.to_owned()));
    assert!(changes.is_empty() && replica.store.sessions == before.sessions);
}

#[test]
fn a_session_without_its_node_or_a_healthy_check_is_refused() {
    check_refused(|s| s.node = "other".to_owned(), "Missing node registration");
    check_refused(|s| s.checks = Some(vec!["nope".to_owned()]), "Missing check 'nope' registration");
    check_refused(|s| s.node_checks = Some(vec!["disk".to_owned()]), "Check 'disk' is in critical state");
}

/// Creates four sessions that each lock a key, applies `end`, and asserts that exactly the sessions in `ended` have
/// ended. Session 2 deletes its key when it ends; the others release theirs.
#[track_caller]
fn check_ended(end: Command, ended: &[u128]) {
    let mut replica = Replica::at(10);
    let checks = vec![check("serfHealth", "", CheckStatus::Passing), check("web", "web", CheckStatus::Passing)];
    replica.register(Registration { service: Some(service("web", "web", &[])), checks, ..node("N", "1") });
    let deletes = SessionFields { behavior: SessionBehavior::Delete, ..session(2) };
    let independent = SessionFields { node_checks: None, ..session(3) };
    let of_service = SessionFields { node_checks: Some(vec!["WEB".to_owned()]), ..session(4) };
    for fields in [session(1), deletes, independent, of_service] {
        assert_eq!(replica.apply(create(fields)).0, Outcome::Done);
    }
    for number in 1..=4 {
        replica.apply(lock(&format!("k{number}"), "", number));
    }
    let (_, changes) = replica.apply(end.clone());
    let left: Vec<u128> = (1..=4).filter(|number| !ended.contains(number)).collect();
    assert_eq!(sessions(&replica), left, "{end:?}");
    for number in 1..=4 {
        let expected = match (ended.contains(&number), number) {
            (true, 2) => "none".to_owned(),
            (true, _) => "1 0 ".to_owned(),
            (false, _) => format!("1 {number} "),
        };
        assert_eq!(state(&replica, &format!("k{number}")), expected, "k{number} after {end:?}");
        let key = super::super::Topic::KvKey(format!("k{number}"));
        assert_eq!(changes.topics.contains(&key), ended.contains(&number), "{changes:?}");
    }
}

#[test]
fn a_session_ends_with_its_check_its_service_and_its_node() {
    let node = || "n".to_owned();
    let status = |id: &str, of: &str, status| {
        Command::from(Registration { checks: vec![check(id, of, status)], ..super::node("n", "1") })
    };
    check_ended(destroy(1), &[1]);
    check_ended(destroy(9), &[]);
    check_ended(Command::Session(SessionCommand::Expire { ids: vec![id(2), id(9), id(3)] }), &[2, 3]);
    check_ended(status("serfHealth", "", CheckStatus::Warning), &[]);
    check_ended(status("serfHealth", "", CheckStatus::Critical), &[1, 2]);
    check_ended(status("web", "web", CheckStatus::Critical), &[4]);
    check_ended(Command::Deregister(Deregistration::Check { node: node(), check_id: "web".to_owned() }), &[4]);
    check_ended(Command::Deregister(Deregistration::Service { node: node(), service_id: "web".to_owned() }), &[4]);
    check_ended(Command::Deregister(Deregistration::Node { node: node() }), &[1, 2, 3, 4]);
}

#[test]
fn a_key_cannot_be_locked_for_the_lock_delay_after_its_session_ended() {
    let mut replica = with_sessions();
    replica.apply(create(SessionFields { lock_delay: Duration::from_millis(3), ..session(3) }));
    replica.apply(lock("held", "", 3));
    replica.apply(lock("released", "", 3));
    replica.apply(unlock("released", "", 3));
    replica.apply(destroy(3));
    let until = i64::try_from(replica.index).expect("small") * 1000 + 3000;
    // Each command is a millisecond later than the previous one, so the lock-delay of 3 ms is over at the third.
    assert_eq!(replica.apply(lock("released", "", 1)).0, Outcome::Cas(true));
    assert_eq!(replica.apply(lock("held", "", 1)).0, Outcome::LockDelayed { until });
    assert_eq!(replica.apply(lock("held", "", 1)).0, Outcome::Cas(true));
    assert_eq!(replica.store.kv.delays.iter().count(), 0);
}

/// Registers a critical check `lease` that follows the sessions without a name.
fn lease() -> Command {
    let kind = CheckFields::SESSION_KIND.to_owned();
    let lease = CheckFields { kind, follows_session: true, ..check("lease", "", CheckStatus::Critical) };
    Registration { checks: vec![lease], ..node("n", "1") }.into()
}

fn leased(number: u128) -> Command {
    create(SessionFields { node_checks: Some(vec!["lease".to_owned()]), ..session(number) })
}

#[test]
fn an_expired_session_fails_its_check_which_ends_any_number_of_others() {
    let mut replica = Replica::at(10);
    replica.apply(lease());
    for number in 1..=5_000 {
        assert_eq!(replica.apply(leased(number)).0, Outcome::Done);
    }
    let (_, changes) = replica.apply(Command::Session(SessionCommand::Expire { ids: vec![id(1)] }));
    assert!(changes.topics.contains(&Topic::Checks(Some(CheckStatus::Critical))));
    assert_eq!(replica.store.sessions(), []);
}

#[test]
fn a_session_check_of_an_earlier_format_is_an_ordinary_check() {
    assert_eq!(lease().format(), 5);
    let kind = CheckFields::SESSION_KIND.to_owned();
    let ordinary = CheckFields { kind, ..check("lease", "", CheckStatus::Critical) };
    let command = Command::from(Registration { checks: vec![ordinary], ..node("n", "1") });
    assert_eq!(command.format(), 1);
    let mut replica = with_sessions();
    replica.apply(command);
    replica.apply(create(session(3)));
    assert_eq!(replica.apply(leased(4)).0, Outcome::Refused("Check 'lease' is in critical state".to_owned()));
}

#[test]
fn replicas_stay_equal_when_one_command_ends_many_sessions() {
    let mut before = Replica::at(10);
    before.apply(health(CheckStatus::Passing));
    // The output of this check names the session that has ended last.
    before.apply(lease());
    for number in 1..=50 {
        assert_eq!(before.apply(create(session(number))).0, Outcome::Done);
        assert_eq!(before.apply(lock(&format!("k{number}"), "", number)).0, Outcome::Cas(true));
    }
    for end in [
        Command::Session(SessionCommand::Expire { ids: (1..=50).map(id).collect() }),
        health(CheckStatus::Critical),
        Command::Deregister(Deregistration::Node { node: "n".to_owned() }),
    ] {
        let apply = || {
            let mut replica = before.clone();
            let (_, changes) = replica.apply(end.clone());
            assert_eq!(replica.store.sessions(), []);
            (replica.store, changes.notices)
        };
        assert!(apply() == apply(), "two replicas differ after {end:?}");
    }
}
