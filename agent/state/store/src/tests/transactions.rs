//! Transactions as Consul 1.8.7 executes them.

use uuid::Uuid;

use super::super::command::{
    Deregistration, LockFields, SessionCommand, SessionFields, TxnOp, TxnOutcome, TxnRead, TxnResult,
};
use super::*;

const SESSION: Uuid = Uuid::from_u128(1);

fn text(text: &str) -> String {
    text.to_owned()
}

fn kv(command: Command) -> TxnOp {
    match command {
        Command::Kv(command) => TxnOp::Kv(command),
        other => panic!("not of a key: {other:?}"),
    }
}

fn get(key: &str) -> TxnOp {
    TxnOp::Read(TxnRead::Get { key: text(key) })
}

fn lock_fields(key: &str, session: Uuid) -> Box<LockFields> {
    Box::new(LockFields { key: text(key), session, ..LockFields::default() })
}

fn cas(key: &str, index: u64) -> TxnOp {
    TxnOp::Kv(KvCommand::Cas { key: text(key), value: b"c"[..].into(), flags: 0, index })
}

/// A store at index 10: node `n` with service `web` and check `c`, session 1, and keys `a` at 12 and `held` at 13.
fn replica() -> Replica {
    let mut replica = Replica::at(10);
    let checks = vec![check("c", "web", CheckStatus::Passing)];
    replica.register(Registration { service: Some(service("web", "web", &[])), checks, ..node("n", "1") });
    let session = SessionFields { id: SESSION, node: text("n"), ..SessionFields::default() };
    replica.apply(Command::Session(SessionCommand::Create(Box::new(session))));
    replica.apply(set("a", "1"));
    replica.apply(Command::Kv(KvCommand::Lock(lock_fields("held", SESSION))));
    replica
}

fn summary(outcome: &TxnOutcome) -> Vec<String> {
    let result = |result: &TxnResult| match result {
        TxnResult::Kv(entry) => {
            let value = String::from_utf8_lossy(&entry.value);
            format!("{} {value:?} {} {}", entry.key, entry.lock_index, entry.modify_index)
        }
        TxnResult::Node(node) => format!("node {} {}", node.fields.name, node.modify_index),
        TxnResult::Service(service) => format!("service {} {}", service.fields.id, service.modify_index),
        TxnResult::Check(check) => format!("check {} {}", check.fields.id, check.modify_index),
    };
    match outcome {
        Ok(results) => results.iter().map(result).collect(),
        Err(errors) => errors.iter().map(|error| format!("{}: {}", error.op, error.what)).collect(),
    }
}

/// Executes the operations as the command with index 14.
#[track_caller]
fn check_txn(ops: Vec<TxnOp>, expected: &[&str]) -> Replica {
    let mut replica = replica();
    let before = replica.clone();
    let (outcome, changes) = replica.apply(Command::Txn(ops.clone()));
    let Outcome::Txn(outcome) = outcome else { panic!("not the outcome of a transaction: {outcome:?}") };
    assert_eq!(summary(&outcome), expected, "{ops:?}");
    if outcome.is_err() {
        assert!(changes.is_empty() && changes.notices.is_empty(), "{changes:?}");
        assert_eq!(replica.store.kv, before.store.kv);
        assert_eq!(replica.store.catalog, before.store.catalog);
    }
    replica
}

#[test]
fn operations_see_the_effects_of_earlier_ones() {
    check_txn(
        vec![kv(set("x", "1")), get("x"), cas("x", 14), get("x")],
        &["x \"\" 0 14", "x \"1\" 0 14", "x \"\" 0 14", "x \"c\" 0 14"],
    );
    check_txn(vec![kv(delete("a")), TxnOp::Read(TxnRead::CheckNotExists { key: text("a") })], &[]);
    // An equal write changes nothing and keeps the index.
    check_txn(
        vec![kv(set("a", "1")), TxnOp::Read(TxnRead::GetTree { prefix: text("") })],
        &["a \"\" 0 12", "a \"1\" 0 12", "held \"\" 1 13"],
    );
}

#[test]
fn a_failed_operation_undoes_the_others_and_every_error_is_returned() {
    let other = Uuid::from_u128(2);
    let read = TxnOp::Read;
    let ops = vec![
        kv(set("x", "1")),
        get("none"),
        cas("a", 0),
        TxnOp::Kv(KvCommand::DeleteCas { key: text("a"), index: 1 }),
        TxnOp::Kv(KvCommand::Lock(lock_fields("a", other))),
        TxnOp::Kv(KvCommand::Unlock(lock_fields("held", other))),
        read(TxnRead::CheckIndex { key: text("a"), index: 1 }),
        read(TxnRead::CheckIndex { key: text("none"), index: 1 }),
        read(TxnRead::CheckSession { key: text("a"), session: text("x") }),
        read(TxnRead::CheckSession { key: text("none"), session: text("x") }),
        read(TxnRead::CheckNotExists { key: text("a") }),
        read(TxnRead::Invalid(text("missing session"))),
    ];
    check_txn(
        ops,
        &[
            "1: key \"none\" doesn't exist",
            "2: failed to set key \"a\", index is stale",
            "3: failed to delete key \"a\", index is stale",
            "4: invalid session \"00000000-0000-0000-0000-000000000002\"",
            "5: failed to unlock key \"held\", lock isn't held, or is held by another session",
            "6: failed index check for key \"a\", current modify index 12 != 1",
            "7: failed to check index, key \"none\" doesn't exist",
            "8: failed session check for key \"a\", current session \"\" != \"x\"",
            "9: failed to check session, key \"none\" doesn't exist",
            "10: key \"a\" exists",
            "11: missing session",
        ],
    );
}

#[test]
fn nodes_services_and_checks_are_changed_together_with_keys() {
    let of_node = |node: &str, index| TxnOp::Node { node: Box::new(super::node(node, "2").node), index };
    let of_service =
        |node: &str, index| TxnOp::Service { node: text(node), service: Box::new(service("db", "db", &[])), index };
    let of_check = |of: &str, index| TxnOp::Check {
        node: text("new"),
        check: Box::new(check("c", of, CheckStatus::Passing)),
        index,
    };
    let ops = vec![of_node("new", Some(0)), of_service("new", None), of_check("db", Some(0)), kv(set("x", ""))];
    check_txn(ops, &["node new 14", "service db 14", "check c 14", "x \"\" 0 14"]);
    check_txn(
        vec![of_service("new", None), of_node("new", None), of_check("db", None), of_node("n", Some(9))],
        &[
            "0: Missing node registration",
            "2: Missing service registration",
            "3: failed to set node \"n\", index is stale",
        ],
    );
    let node = || text("n");
    let remove = |what, index| TxnOp::Deregister { what, index };
    let service = || Deregistration::Service { node: node(), service_id: text("web") };
    check_txn(
        vec![remove(service(), Some(9)), remove(Deregistration::Node { node: text("no") }, Some(0))],
        &[
            "0: failed to delete service \"web\" on node \"n\", index is stale",
            "1: failed to delete node \"no\", index is stale",
        ],
    );
    let replica =
        check_txn(vec![remove(service(), Some(10)), remove(Deregistration::Node { node: node() }, None)], &[]);
    // The session ended with its node, within the transaction.
    let held = replica.store.kv_entry("held").expect("the key was kept");
    assert_eq!((held.session, held.modify_index), (None, 14));
}

#[test]
fn a_delayed_lock_is_refused_before_anything_else_is_tried() {
    let mut replica = replica();
    let id = Uuid::from_u128(3);
    let lock_delay = std::time::Duration::from_secs(1);
    let session = SessionFields { id, lock_delay, node: text("n"), ..SessionFields::default() };
    replica.apply(Command::Session(SessionCommand::Create(Box::new(session))));
    replica.apply(Command::Kv(KvCommand::Lock(lock_fields("delayed", id))));
    replica.apply(Command::Session(SessionCommand::Destroy { id }));
    let ops = vec![get("none"), TxnOp::Kv(KvCommand::Lock(lock_fields("delayed", SESSION)))];
    let (Outcome::Txn(outcome), _) = replica.apply(Command::Txn(ops)) else { panic!("not a transaction") };
    assert_eq!(summary(&outcome), ["1: failed to lock key \"delayed\" due to lock delay"]);
}

#[test]
fn a_transaction_without_changes_is_a_query() {
    let replica = replica();
    let reads = vec![
        TxnRead::Get { key: text("held") },
        TxnRead::Node { id: String::new(), name: text("N") },
        TxnRead::Service { node: text("n"), id: text("web") },
        TxnRead::Check { node: text("n"), id: text("c") },
    ];
    let outcome = replica.store.read_txn(&reads);
    assert_eq!(summary(&outcome), ["held \"\" 1 13", "node n 10", "service web 10", "check c 10"]);
    let reads = vec![
        TxnRead::Node { id: String::new(), name: text("x") },
        TxnRead::Service { node: text("n"), id: text("x") },
        TxnRead::Check { node: text("x"), id: text("c") },
    ];
    let outcome = replica.store.read_txn(&reads);
    assert_eq!(
        summary(&outcome),
        [
            "0: node \"x\" doesn't exist",
            "1: service \"x\" on node \"n\" doesn't exist",
            "2: check \"c\" on node \"x\" doesn't exist",
        ]
    );
}
