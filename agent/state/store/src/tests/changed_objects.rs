//! The objects that a command reports as changed.

use uuid::Uuid;

use super::*;
use crate::command::{AclCommand, AclTokenDraft, Deregistration, TxnOp, TxnRead};

#[track_caller]
fn reports(replica: &mut Replica, command: impl Into<Command>, expected: &[&str]) {
    let objects = replica.apply(command.into()).1.objects;
    assert!(objects.iter().all(|change| change.index == replica.index && change.time == replica.store.time()));
    let lines: Vec<_> =
        objects.iter().map(|it| format!("{:?} {:?} {}", it.action, it.object.kind, it.object.id)).collect();
    assert_eq!(lines, expected);
}

#[test]
fn registrations_are_changes_and_results_of_checks_are_not() {
    let replica = &mut Replica::default();
    let web = |tag, status| Registration {
        service: Some(service("w", "web", &[tag])),
        checks: vec![check("c", "w", status), check("serfHealth", "", status)],
        ..node("n", "10.0.0.1")
    };
    reports(replica, web("a", CheckStatus::Passing), &["Created Node n", "Created Service w", "Created Check c"]);
    reports(replica, web("a", CheckStatus::Critical), &[]);
    reports(replica, web("b", CheckStatus::Critical), &["Updated Service w"]);
    reports(replica, node("n", "10.0.0.2"), &["Updated Node n"]);
    let leaves = Command::Deregister(Deregistration::Node { node: "N".to_owned() });
    reports(replica, leaves, &["Deleted Check c", "Deleted Service w", "Deleted Node n"]);
}

#[test]
fn only_writes_that_take_effect_are_changes() {
    let replica = &mut Replica::default();
    reports(replica, set("a/b", "1"), &["Written Key a/b"]);
    reports(replica, set("a/b", "1"), &[]);
    let deletion = TxnOp::Kv(KvCommand::DeleteTree { prefix: "a/".to_owned() });
    let failure = TxnOp::Read(TxnRead::Get { key: "missing".to_owned() });
    reports(replica, Command::Txn(vec![deletion.clone(), failure]), &[]);
    reports(replica, Command::Txn(vec![deletion]), &["Deleted Key a/b"]);
}

#[test]
fn each_of_many_tokens_is_reported_alone() {
    let replica = &mut Replica::default();
    let accessors = (0..600).map(|number| Uuid::from_u128((1 << 100) + number * 7_919 % 600));
    for accessor in accessors.clone() {
        let secret = Uuid::from_u128(!accessor.as_u128()).to_string();
        let mut draft = AclTokenDraft { accessor, secret: secret.as_str().into(), ..AclTokenDraft::default() };
        reports(replica, AclCommand::CreateToken(draft.clone()), &[&format!("Created Token {accessor}")]);
        draft.grants.description = "renamed".to_owned();
        reports(replica, AclCommand::UpdateToken(draft), &[&format!("Updated Token {accessor}")]);
    }
    for accessor in accessors {
        reports(replica, AclCommand::DeleteToken { accessor }, &[&format!("Deleted Token {accessor}")]);
    }
}
