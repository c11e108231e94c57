//! Writes with an ID, which apply once however often they are in the log.

use proptest::prelude::*;
use uuid::Uuid;

use super::*;
use crate::command::{LockFields, RestoreCommand, SessionCommand, SessionFields, TxnOp, TxnRead, WriteId};
use crate::write_results::{DETAIL_AGE_MAX, DETAIL_BYTES_MAX, SAVED_DETAIL_BYTES_MAX, WRITERS_MAX};

fn once(writer: u64, number: u64, command: Command) -> Command {
    command.with_id(WriteId { writer, number })
}

fn create(key: &str) -> KvCommand {
    KvCommand::Cas { key: key.to_owned(), value: "new".into(), flags: 0, index: 0 }
}

/// A transaction whose outcome has the value of the key `read`.
fn create_and_read(key: &str) -> Command {
    Command::Txn(vec![TxnOp::Kv(create(key)), TxnOp::Read(TxnRead::Get { key: "read".to_owned() })])
}

fn reload(store: &Store) -> Store {
    let mut bytes = Vec::new();
    store.dump(&mut bytes).expect("dumped");
    Store::load(&*bytes).expect("loaded")
}

/// Commands whose second execution would have another effect or outcome.
fn command() -> impl Strategy<Value = Command> {
    let id = Uuid::from_u128(1);
    let lock = Box::new(LockFields { key: "a".to_owned(), session: id, ..LockFields::default() });
    let session = Box::new(SessionFields { id, node: "n".to_owned(), ..SessionFields::default() });
    prop::sample::select(vec![
        set("a", "1"),
        set("read", "2"),
        delete("a"),
        Command::Kv(create("a")),
        Command::Kv(KvCommand::Lock(lock.clone())),
        Command::Kv(KvCommand::Unlock(lock)),
        create_and_read("a"),
        node("n", "1").into(),
        Command::Session(SessionCommand::Create(session)),
        Command::Session(SessionCommand::Destroy { id }),
    ])
}

proptest! {
    /// After each write, an earlier one arrives again, at a server that may have loaded a snapshot.
    #[test]
    fn a_repetition_changes_nothing_and_has_the_first_outcome(
        steps in prop::collection::vec((0..3_u64, command(), any::<prop::sample::Index>(), any::<bool>()), 1..40),
    ) {
        let mut replica = Replica::at(2);
        let mut written = Vec::new();
        for (number, (writer, command, earlier, reloads)) in (1..).zip(steps) {
            let without_id = replica.clone().apply(command.clone()).0;
            let command = once(writer, number, command);
            prop_assert_eq!(&replica.apply(command.clone()).0, &without_id);
            written.push((writer, command, without_id));
            if reloads {
                replica.store = reload(&replica.store);
            }

            let position = earlier.index(written.len());
            let (writer, command, first) = &written[position];
            let is_superseded = written[position + 1..].iter().any(|(later, ..)| later == writer);
            let mut idle = replica.clone();
            idle.apply(Command::Txn(Vec::new()));
            let (outcome, _) = replica.apply(command.clone());
            prop_assert_eq!(&outcome, if is_superseded { &Outcome::Superseded } else { first });
            prop_assert_eq!(&replica.store, &idle.store);
        }
    }
}

#[test]
fn a_write_from_before_a_restore_is_not_executed_again_after_it() {
    let mut replica = Replica::at(2);
    let write = once(1, 1, Command::Kv(create("a")));
    replica.apply(write.clone());
    let id = Uuid::from_u128(9);
    replica.apply(Command::Restore(RestoreCommand::Begin { id }));
    replica.apply(Command::Restore(RestoreCommand::Commit { id, pieces: 0, checksum: 0, last_index: 500 }));
    assert_eq!(replica.apply(write).0, Outcome::Cas(true));
    assert_eq!(replica.apply(Command::Kv(create("a"))).0, Outcome::Cas(true), "the key is still missing");
}

#[test]
fn an_old_detailed_outcome_is_dropped_but_its_write_stays_known() {
    let mut replica = Replica::at(2);
    replica.apply(set("read", "secret"));
    let writes = [once(1, 1, create_and_read("a")), once(2, 1, Command::Kv(create("b")))];
    let outcomes = writes.clone().map(|write| replica.apply(write).0);
    assert_eq!(writes.clone().map(|write| replica.apply(write).0), outcomes);
    replica.index += DETAIL_AGE_MAX.unsigned_abs() / 1_000;
    replica.apply(delete("read"));
    assert_eq!(writes.map(|write| replica.apply(write).0), [Outcome::Forgotten, Outcome::Cas(true)]);
}

#[test]
fn detailed_outcomes_keep_to_their_size_and_the_newest_stay() {
    let mut replica = Replica::at(2);
    replica.apply(set("read", &"v".repeat(DETAIL_BYTES_MAX / 3)));
    let write = |writer: u64| once(writer, 1, create_and_read(&writer.to_string()));
    for writer in 0..4 {
        replica.apply(write(writer));
    }
    assert!(replica.store.write_results.bytes() <= DETAIL_BYTES_MAX);
    let is_kept = [0, 1, 2, 3].map(|writer| matches!(replica.apply(write(writer)).0, Outcome::Txn(txn) if txn.is_ok()));
    assert_eq!(is_kept, [false, false, true, true]);
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(16))]
    #[test]
    fn outcomes_add_little_to_a_snapshot_and_those_left_out_change_no_state(
        value_bytes in prop::collection::vec(prop_oneof![0..100_usize, 0..2 * SAVED_DETAIL_BYTES_MAX], 1..40),
    ) {
        let mut replica = Replica::at(2);
        let mut written = Vec::new();
        for (writer, bytes) in (0..).zip(value_bytes.into_iter().chain([1])) {
            replica.apply(set("read", &"v".repeat(bytes)));
            let write = once(writer, 1, create_and_read(&writer.to_string()));
            written.push((write.clone(), replica.apply(write).0));
        }
        let mut snapshot = Vec::new();
        replica.store.dump(&mut snapshot).expect("dumped");
        prop_assert!(snapshot.len() < SAVED_DETAIL_BYTES_MAX + (16 << 10), "{} bytes", snapshot.len());

        let mut loaded = replica.clone();
        loaded.store = reload(&replica.store);
        for (age, (write, first)) in written.into_iter().rev().enumerate() {
            prop_assert!(replica.apply(write.clone()).0 == first);
            let outcome = loaded.apply(write).0;
            prop_assert!(outcome == first || (age > 0 && outcome == Outcome::Forgotten));
        }
        prop_assert_eq!(loaded.store.digest(), replica.store.digest());
    }
}

#[test]
fn only_the_writers_that_were_idle_the_longest_are_forgotten() {
    let mut replica = Replica::at(2);
    let count = WRITERS_MAX as u64;
    for writer in (0..=count).rev() {
        replica.apply(once(writer, 1, delete("a")));
    }
    let is_known = |writer| replica.store.has_executed(WriteId { writer, number: 1 });
    assert_eq!([0, count * 3 / 4, count * 3 / 4 + 1, count].map(is_known), [true, true, false, false]);
}

#[test]
fn a_digest_covers_the_writers_but_not_the_texts_of_their_outcomes() {
    let digest = |writer, text: &str| {
        let mut replica = Replica::at(2);
        replica.apply(once(writer, 1, Command::Txn(vec![TxnOp::Read(TxnRead::Invalid(text.to_owned()))])));
        replica.store.digest()
    };
    assert_eq!(digest(1, "a text"), digest(1, "a better text"));
    assert_eq!(digest(1, "").differing_tables(&digest(2, "")), ["writers"]);
}

#[test]
fn a_write_with_an_id_has_these_bytes() {
    let write = once(5, 6, delete("k"));
    let bytes = b"\x81\xa4Once\x92\x92\x05\x06\x81\xa2Kv\x81\xa6Delete\x81\xa3key\xa1k";
    assert_eq!((write.format(), &agent_codec::encode(&write)[..]), (7, &bytes[..]));
}
