//! Golden bytes: every command and snapshot that an earlier version wrote can still be read.
//!
//! The translation goes by names, so these tests also hold the names of the tagged encoding.

use std::time::Duration;

use shared_api::prepared_query::{QueryFailover, QueryTemplate, ServiceQuery};
use shared_api::session::ServiceCheck;
use uuid::Uuid;

use super::super::command::{
    AutopilotCommand, AutopilotFields, Deregistration, LockFields, PreparedQueryCommand, PreparedQueryFields,
    RestoreCommand, SessionBehavior, SessionCommand, SessionFields, TxnOp, TxnRead,
};
use super::super::{LoadError, query};
use super::*;

pub(super) fn unhex(text: &str) -> Vec<u8> {
    hex::decode(text.replace(char::is_whitespace, "")).expect("hexadecimal")
}

/// `golden` is the command in the log of release 5711484.
#[track_caller]
pub(super) fn check_golden(command: Command, golden: &str) {
    #[derive(Debug, PartialEq, serde::Deserialize)]
    struct Proposal {
        at_micros: i64,
        command: Command,
    }
    let stored = unhex(&format!("02{golden}"));
    let tagged = agent_legacy::log::upgrade(agent_legacy::log::Record::Proposal, &stored).expect("translated");
    assert_eq!(agent_codec::decode::<Proposal>(&tagged).expect("decodes"), Proposal { at_micros: 1, command });
}

/// `golden` is the snapshot that release 5711484 writes.
#[track_caller]
pub(super) fn check_snapshot(expected: &Store, golden: &str) {
    let loaded = Store::load(&*unhex(golden)).expect("loads");
    assert_eq!((&loaded, loaded.digest()), (expected, expected.digest()));
}

fn full_registration() -> Registration {
    let text = |s: &str| s.to_owned();
    let mut service = service("w", "web", &["t"]);
    service.address = text("a");
    service.tagged_addresses = [(text("lan"), (text("b"), 80))].into();
    service.meta = [(text("k"), text("v"))].into();
    service.port = 8080;
    service.weights = (10, 1);
    service.options.enable_tag_override = true;
    let mut check = check("c", "w", CheckStatus::Warning);
    (check.notes, check.output, check.kind) = (text("n"), text("o"), text("ttl"));
    let mut registration = node("n", "1");
    registration.node.id = text("id");
    registration.node.datacenter = text("dc1");
    registration.node.tagged_addresses = [(text("lan"), text("1"))].into();
    registration.node.meta = [(text("m"), text("x"))].into();
    Registration { skip_node_update: true, service: Some(service), checks: vec![check], ..registration }
}

#[test]
fn the_definition_of_a_check_follows_its_kind_in_the_positional_format() {
    let fields =
        CheckFields { kind: "tcp".to_owned(), definition: "{}".to_owned(), ..check("c", "", CheckStatus::Critical) };
    let command = Command::Txn(vec![TxnOp::Check { node: String::new(), check: Box::new(fields), index: None }]);
    check_golden(command, &"05010400 01630163020000000674637000 7b7d 00".replace(' ', ""));
}

#[test]
fn commands_of_the_first_format_decode() {
    let kv = Command::Kv;
    let key = || "k".to_owned();
    check_golden(
        full_registration().into(),
        "00016e02696401310364633101036c616e013101016d017801010177037765620101740161\
         01036c616e01625001016b0176903f0a0101010163016301016e016f01770374746c",
    );
    check_golden(Command::Deregister(Deregistration::Node { node: key() }), "0100016b");
    check_golden(
        Command::Deregister(Deregistration::Service { node: key(), service_id: "s".to_owned() }),
        "0101016b0173",
    );
    check_golden(Command::Deregister(Deregistration::Check { node: key(), check_id: "c".to_owned() }), "0102016b0163");
    check_golden(kv(KvCommand::Set { key: key(), value: vec![1, 2].into(), flags: 300 }), "0200016b020102ac02");
    check_golden(kv(KvCommand::Cas { key: key(), value: vec![1].into(), flags: 0, index: 7 }), "0201016b01010007");
    check_golden(kv(KvCommand::Delete { key: key() }), "0202016b");
    check_golden(kv(KvCommand::DeleteCas { key: key(), index: 7 }), "0203016b07");
    check_golden(kv(KvCommand::DeleteTree { prefix: key() }), "0204016b");
}

fn autopilot_fields() -> AutopilotFields {
    AutopilotFields {
        cleanup_dead_servers: true,
        last_contact_threshold: Duration::from_millis(200),
        max_trailing_logs: 250,
        min_quorum: 3,
        server_stabilization_time: Duration::from_secs(10),
        redundancy_zone_tag: "z".to_owned(),
        disable_upgrade_migration: false,
        upgrade_version_tag: "v".to_owned(),
    }
}

#[test]
fn later_commands_and_records_decode() {
    check_golden(AutopilotCommand::Set { fields: autopilot_fields() }.into(), "030001008084af5ffa01030a00017a000176");
    check_golden(
        AutopilotCommand::Cas { fields: autopilot_fields(), index: 7 }.into(),
        "030101008084af5ffa01030a00017a00017607",
    );
    let mut replica = Replica::at(2);
    replica.apply(AutopilotCommand::Set { fields: autopilot_fields() }.into());
    let golden = "515254535441544501000300000000a01f0a000000010000000000000000000300000006000013000000\
                  0a01008084af5ffa01030a00017a0001760202020000000904";
    check_snapshot(&replica.store, golden);
}

const ID: &str = "1000000000000000000000000000000007";

fn session() -> SessionFields {
    SessionFields {
        id: Uuid::from_u128(7),
        name: "s".to_owned(),
        node: "n".to_owned(),
        lock_delay: Duration::from_secs(15),
        behavior: SessionBehavior::Delete,
        ttl: "10s".to_owned(),
        node_checks: Some(vec!["c".to_owned()]),
        service_checks: Some(vec![ServiceCheck { id: "d".to_owned(), namespace: "e".to_owned() }]),
        checks: None,
    }
}

fn prepared_query() -> PreparedQueryFields {
    let text = |s: &str| s.to_owned();
    PreparedQueryFields {
        id: Uuid::from_u128(7),
        name: text("q"),
        session: Some(Uuid::from_u128(7)),
        token: text("t"),
        template: QueryTemplate { kind: text("k"), regexp: text("r"), remove_empty_tags: true },
        service: ServiceQuery {
            service: text("s"),
            failover: QueryFailover { nearest_n: 3, datacenters: Some(vec![text("d")]), targets: Vec::new() },
            only_passing: true,
            ignore_check_ids: Some(vec![text("c")]),
            near: text("n"),
            tags: Some(vec![text("a")]),
            node_meta: Some([(text("m"), text("v"))].into()),
            service_meta: None,
            connect: true,
            ..ServiceQuery::default()
        },
        dns_ttl: text("10s"),
    }
}

#[test]
fn commands_of_the_second_format_decode() {
    let id = Uuid::from_u128(7);
    let lock = || Box::new(LockFields { key: "k".to_owned(), value: vec![1].into(), flags: 2, session: id });
    check_golden(Command::Kv(KvCommand::Lock(lock())), &format!("0205016b010102{ID}"));
    check_golden(Command::Kv(KvCommand::Unlock(lock())), &format!("0206016b010102{ID}"));
    check_golden(
        Command::Session(SessionCommand::Create(Box::new(session()))),
        &format!("0400{ID}0173016e0f00010331307301010163010101640165 00").replace(' ', ""),
    );
    check_golden(Command::Session(SessionCommand::Destroy { id }), &format!("0401{ID}"));
    check_golden(Command::Session(SessionCommand::Expire { ids: vec![id] }), &format!("040201{ID}"));
    let text = || "k".to_owned();
    let ops = vec![
        TxnOp::Read(TxnRead::Invalid(text())),
        TxnOp::Read(TxnRead::Get { key: text() }),
        TxnOp::Read(TxnRead::GetTree { prefix: text() }),
        TxnOp::Read(TxnRead::CheckIndex { key: text(), index: 1 }),
        TxnOp::Read(TxnRead::CheckSession { key: text(), session: text() }),
        TxnOp::Read(TxnRead::CheckNotExists { key: text() }),
        TxnOp::Read(TxnRead::Node { id: text(), name: text() }),
        TxnOp::Read(TxnRead::Service { node: text(), id: text() }),
        TxnOp::Read(TxnRead::Check { node: text(), id: text() }),
        TxnOp::Kv(KvCommand::Delete { key: text() }),
        TxnOp::Node { node: Box::default(), index: Some(1) },
        TxnOp::Service { node: text(), service: Box::default(), index: None },
        TxnOp::Check { node: text(), check: Box::default(), index: None },
        TxnOp::Deregister { what: Deregistration::Node { node: text() }, index: None },
    ];
    check_golden(
        Command::Txn(ops),
        "050e0000016b0001016b0002016b0003016b010004016b016b0005016b0006016b016b0007016b016b0008016b016b0102016b0200\
         0000000000010103016b000000000000000000000004016b00000200000000000500016b00",
    );
    let query = prepared_query();
    check_golden(
        Command::PreparedQuery(PreparedQueryCommand::Create(Box::new(query.clone()))),
        &format!(
            "0600{ID}01710110000000000000000000000000000000070174016b017201017306010101640101010163016e010101610101016d\
             0176000103313073"
        ),
    );
    check_golden(Command::PreparedQuery(PreparedQueryCommand::Delete { id }), &format!("0602{ID}"));
    let restore = |command: RestoreCommand, golden: &str| check_golden(Command::Restore(command), golden);
    restore(RestoreCommand::Begin { id }, &format!("0700{ID}"));
    restore(RestoreCommand::Piece { id, number: 300, records: vec![1].into() }, &format!("0701{ID}ac020101"));
    restore(RestoreCommand::Commit { id, pieces: 1, checksum: 2, last_index: 300 }, &format!("0702{ID}0102ac02"));
    restore(RestoreCommand::Abort { id }, &format!("0703{ID}"));
}

#[track_caller]
fn check_service(edit: impl FnOnce(&mut ServiceFields), golden: &str) {
    let mut fields = service("i", "s", &[]);
    edit(&mut fields);
    let command = Command::Txn(vec![TxnOp::Service { node: String::new(), service: Box::new(fields), index: None }]);
    check_golden(command, &format!("05010300{golden}00"));
}

#[test]
fn later_fields_of_a_service_are_a_tagged_address_in_the_positional_format() {
    let at = || ("a".to_owned(), 1);
    check_service(|_| {}, "016901730000000000010100");
    check_service(|s| s.has_empty_tags = true, "016901730000010100020000010000010100");
    check_service(
        |s| {
            (s.kind, s.proxy, s.connect) = ("k\0".to_owned(), "{}".to_owned(), "[]".to_owned());
            s.has_empty_meta = true;
            s.tagged_addresses = [("lan".to_owned(), at())].into();
        },
        "016901730000020100087b7d005b5d006b0002036c616e0161010000010100",
    );
    // Tagged addresses whose names resemble the reserved name `"\0"`, which holds the later fields, survive the
    // translation unchanged.
    check_service(
        |s| s.tagged_addresses = ["", "\0", "\0\0", "\0a"].map(|n| (n.to_owned(), at())).into(),
        "0169017300000400016101020000016101030000000161010200610161010000010100",
    );
}

/// A store with one record of each kind of the second format.
fn second() -> Store {
    let mut replica = Replica::at(2);
    let checks = vec![check("c", "", CheckStatus::Passing), check("d", "", CheckStatus::Passing)];
    replica.register(Registration { checks, ..node("n", "1") });
    let other = SessionFields { id: Uuid::from_u128(8), behavior: SessionBehavior::Release, ..session() };
    replica.apply(Command::Session(SessionCommand::Create(Box::new(session()))));
    replica.apply(Command::Session(SessionCommand::Create(Box::new(other))));
    for (key, session) in [("a", 7), ("b", 8)] {
        let session = Uuid::from_u128(session);
        let fields = LockFields { key: key.to_owned(), session, ..LockFields::default() };
        assert_eq!(replica.apply(Command::Kv(KvCommand::Lock(Box::new(fields)))).0, Outcome::Cas(true));
    }
    replica.apply(Command::PreparedQuery(PreparedQueryCommand::Create(Box::new(prepared_query()))));
    replica.apply(Command::Session(SessionCommand::Destroy { id: Uuid::from_u128(8) }));
    replica.store
}

const SECOND_SNAPSHOT: &str = "\
    515254535441544502000300000000807d0a000000010200020202000000000e00000002016e000131000000020202020210 \
    00000005016e016301630000000000000002021000000005016e016401640000000000000002020300000006080008000000 \
    0701610000010505080000000701620000010608020000000b082a0000000c10000000000000000000000000000000070173 \
    016e0f00010331307301010163010101640165000303140000000d0161100000000000000000000000000000000707000000 \
    0e01628084a80e020000000f074d000000101000000000000000000000000000000007017101100000000000000000000000 \
    00000000070174016b017201017306010101640101010163016e010101610101016d0176000103313073070702000000090e";

#[test]
fn a_snapshot_of_the_second_format_loads() {
    check_snapshot(&second(), SECOND_SNAPSHOT);
    assert_eq!(second().format(), 2);
}

/// A store with one record of each kind of the first format.
fn small() -> Store {
    let mut replica = Replica::at(2);
    replica.apply(full_registration().into());
    replica.apply(set("a", "1"));
    replica.apply(set("b", "2"));
    replica.apply(delete("a"));
    replica.store
}

const SNAPSHOT: &str = "\
    515254535441544501000300000000904e0a000000010202020200020000001d00000002016e02696401310364633101036c \
    616e013101016d017802020202022200000003016e017703776562010174016101036c616e01625001016b0176903f0a0101 \
    02021b00000005016e0163016301016e016f01770374746c0377656201017402020800000004037765620202020300000006 \
    0500090000000701620132000004040600000008016105904e020000000909";

#[test]
fn a_snapshot_of_the_first_format_loads() {
    check_snapshot(&small(), SNAPSHOT);
}

#[track_caller]
fn check_refused(edit: impl FnOnce(&mut Vec<u8>), expected: &str) {
    let mut bytes = Vec::new();
    small().dump(&mut bytes).expect("memory takes all");
    edit(&mut bytes);
    let error: LoadError = Store::load(&*bytes).expect_err("refused");
    assert_eq!(error.to_string(), expected);
}

#[test]
fn an_invalid_snapshot_is_refused_with_the_reason() {
    check_refused(|b| b[0] = b'x', "the state snapshot is damaged: unknown file header");
    check_refused(|b| b[8] = 99, "the state snapshot has format 99, which this version does not read");
    check_refused(|b| b.truncate(40), "read the state snapshot");
    check_refused(|b| b[13] = 0xff, "the state snapshot is damaged: record 0 has a length of 4278190089 bytes");
}

#[test]
fn a_damaged_positional_snapshot_is_refused() {
    let whole = unhex(SECOND_SNAPSHOT);
    for length in 0..whole.len() {
        assert!(Store::load(&whole[..length]).is_err(), "{length} bytes");
    }
    let other_key = SECOND_SNAPSHOT.replace("0d016110", "0d017a10");
    let error = Store::load(&*unhex(&other_key)).expect_err("refused").to_string();
    assert!(error.ends_with("a lock of an unknown key"), "{error}");
}

#[test]
fn tagged_commands_and_snapshots_have_these_bytes() {
    let set = Command::Kv(KvCommand::Set { key: "k".to_owned(), value: vec![1].into(), flags: 2 });
    assert_eq!(agent_codec::encode(&set), b"\x81\xa2Kv\x81\xa3Set\x83\xa3key\xa1k\xa5value\xc4\x01\x01\xa5flags\x02");
    let golden = unhex(include_str!("snapshot.hex"));
    let mut bytes = Vec::new();
    second().dump(&mut bytes).expect("memory takes all");
    assert_eq!(hex::encode(bytes), hex::encode(&golden));
    assert_eq!(Store::load(&*golden).expect("loads"), second());
}

/// The positional piece of [`restoring`]: a key, and its lock.
const PIECE: &str = "080000000701610000000000140000000d01611000000000000000000000000000000009";

const RESTORING_SNAPSHOT: &str = "\
    51525453544154450200040000000090c8020a000000010200020202000000000e00000002016e0001310000000202020202 \
    1000000005016e016301630000000000000002021000000005016e0164016400000000000000020203000000060800080000 \
    000701610000010505080000000701620000010608020000000b082a0000000c100000000000000000000000000000000701 \
    73016e0f00010331307301010163010101640165000303140000000d01611000000000000000000000000000000007070000 \
    000e01628084a80e020000000f074d0000001010000000000000000000000000000000070171011000000000000000000000 \
    0000000000070174016b017201017306010101640101010163016e010101610101016d017600010331307307071b00000013 \
    10000000000000000000000000000000090185d8dec60790c8020200000000000a0000000100000000000000000003000000 \
    060000080000000701610000000000020000000b00140000000d01611000000000000000000000000000000009020000000f \
    00020000000916";

/// A store in the middle of a restore. The restore contains a key that the store has too, but locked by another
/// session.
fn restoring(is_tagged: bool) -> Store {
    let id = Uuid::from_u128(9);
    let mut replica = Replica::at(20);
    replica.store = second();
    let mut pieces = crate::PieceWriter::default();
    pieces.key(&query::KvEntry { key: "a".to_owned(), session: Some(id), ..Default::default() });
    let records = if is_tagged { pieces.take() } else { unhex(PIECE).into() };
    for step in [RestoreCommand::Begin { id }, RestoreCommand::Piece { id, number: 0, records }] {
        assert_eq!(replica.apply(Command::Restore(step)).0, Outcome::Done);
    }
    replica.store
}

#[test]
fn a_restore_with_positional_pieces_is_replayed_and_loads() {
    let old = restoring(false);
    let new = restoring(true);
    let keys = |store: &Store| store.staged.as_ref().expect("staged").store.kv.clone();
    assert_eq!((old.format(), new.format(), keys(&old)), (2, 4, keys(&new)));
    check_snapshot(&old, RESTORING_SNAPSHOT);
}

#[test]
fn a_registration_needs_the_format_of_its_latest_field() {
    let mut registration = node("n", "1");
    registration.node.locality = Some(Box::default());
    assert_eq!(Command::from(registration.clone()).format(), 5);
    registration.node.locality = None;
    registration.checks.push(CheckFields { timing: Some(Box::default()), ..CheckFields::default() });
    assert_eq!(Command::from(registration).format(), 4);
}
