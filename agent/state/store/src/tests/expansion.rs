//! The limits on what a request expands to.

use super::*;
use crate::TooLarge;
use crate::command::{TxnOp, TxnRead};

#[test]
fn a_transaction_reads_any_amount_once_and_little_repeatedly() {
    let mut replica = Replica::at(1);
    let value = "v".repeat(5 << 20);
    for key in ["a/1", "a/2", "b/1"] {
        replica.apply(set(key, &value));
    }
    let check = |prefixes: &[&str], expected| {
        let reads: Vec<_> = prefixes.iter().map(|prefix| TxnRead::GetTree { prefix: (*prefix).to_owned() }).collect();
        assert_eq!(replica.store.check_reads(&reads), expected, "{prefixes:?}");
        let command = Command::Txn(reads.into_iter().map(TxnOp::Read).collect());
        assert_eq!(replica.store.check_command(&command), expected, "{prefixes:?}");
    };
    check(&["a/", "b/"], Ok(()));
    check(&["b/", "b/1"], Ok(()));
    check(&["a/", "a"], Err(TooLarge::Results));
    check(&["b/", "b/", "b/"], Err(TooLarge::Results));
    let write = TxnOp::Kv(KvCommand::Set { key: "new".to_owned(), value: value.into(), flags: 0 });
    let or_empty = TxnOp::Read(TxnRead::GetOrEmpty { key: "b/1".to_owned() });
    assert_eq!(replica.store.check_command(&Command::Txn(vec![or_empty; 3])), Err(TooLarge::Results));
    let get = || TxnOp::Read(TxnRead::Get { key: "new".to_owned() });
    assert_eq!(replica.store.check_command(&Command::Txn(vec![write, get(), get(), get()])), Err(TooLarge::Results));
}

#[test]
fn the_copies_of_a_service_in_its_checks_are_limited() {
    let mut replica = Replica::at(1);
    let checks = |count: usize| (0..count).map(|at| check(&at.to_string(), "w", CheckStatus::Passing)).collect();
    let registration = |service, count| Registration { service, checks: checks(count), ..node("n", "a") };
    let small = service("w", "web", &["t"]);
    let large = service("w", "other", &["t"; 10_000]);
    let result = |replica: &Replica, service, count| replica.store.check_command(&registration(service, count).into());
    assert_eq!(result(&replica, Some(small.clone()), 5_000), Ok(()));
    assert_eq!(result(&replica, Some(large.clone()), 10), Ok(()));
    assert_eq!(result(&replica, Some(large.clone()), 100), Err(TooLarge::Checks));
    replica.register(registration(Some(small), 100));
    assert_eq!(result(&replica, Some(large.clone()), 0), Err(TooLarge::Checks), "a rename changes the checks");
    replica.register(registration(Some(ServiceFields { name: "web".to_owned(), ..large }), 0));
    assert_eq!(result(&replica, None, 100), Err(TooLarge::Checks), "the stored service counts");
}
