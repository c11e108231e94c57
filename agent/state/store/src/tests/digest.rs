//! The digests by which servers compare their states.

use uuid::Uuid;

use super::formats::unhex;
use super::*;
use crate::command::RestoreCommand;
use crate::query::KvEntry;
use crate::{Digest, PieceWriter};

fn digest_after(commands: impl IntoIterator<Item = Command>) -> Digest {
    let mut replica = Replica::at(2);
    for command in commands {
        assert_eq!(replica.apply(command).0, Outcome::Done);
    }
    replica.store.digest()
}

#[track_caller]
fn check_tables(command: impl Fn(&str) -> Command, expected: &[&str]) {
    assert_eq!(digest_after([command("1")]), digest_after([command("1")]));
    assert_eq!(digest_after([command("1")]).differing_tables(&digest_after([command("2")])), expected);
}

#[test]
fn a_difference_names_only_its_table() {
    check_tables(|value| set("k", value), &["kv"]);
    check_tables(|address| node("n", address).into(), &["nodes"]);
    let tagged = |tag: &str| Registration { service: Some(service("s", "s", &[tag])), ..node("n", "1") };
    check_tables(|tag| tagged(tag).into(), &["services"]);
    let checked = |id: &str| Registration { checks: vec![check(id, "", CheckStatus::Passing)], ..node("n", "1") };
    check_tables(|id| checked(id).into(), &["checks"]);
}

#[test]
fn a_table_that_only_one_state_has_differs() {
    let with = digest_after([set("k", "1")]);
    let without = digest_after([delete("k")]);
    assert_eq!([with.differing_tables(&without), without.differing_tables(&with)], [["indexes", "kv"]; 2]);
}

#[test]
fn an_unfinished_restore_is_a_table_of_its_own() {
    let restoring = |key: &str| {
        let id = Uuid::from_u128(9);
        let mut pieces = PieceWriter::default();
        pieces.key(&KvEntry { key: key.to_owned(), ..KvEntry::default() });
        let steps = [RestoreCommand::Begin { id }, RestoreCommand::Piece { id, number: 0, records: pieces.take() }];
        digest_after(steps.map(Command::Restore))
    };
    assert_eq!(restoring("a").differing_tables(&restoring("b")), ["restore"]);
}

#[test]
fn a_state_keeps_its_digest_from_release_to_release() {
    let store = Store::load(&*unhex(include_str!("snapshot.hex"))).expect("loads");
    let golden = unhex(include_str!("digest.hex"));
    assert_eq!(hex::encode(agent_codec::encode(&store.digest())), hex::encode(golden), "raise VERSION in digest.rs");
}

#[test]
fn a_digest_of_another_version_is_not_comparable() {
    let other: Digest = serde_json::from_str(r#"{"version": 0, "tables": {}, "bytes": 0}"#).expect("a digest");
    assert!(!other.is_comparable() && Store::default().digest().is_comparable());
}
