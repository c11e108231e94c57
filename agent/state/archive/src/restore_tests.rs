//! A genuine archive is restored into the state, and the state saved as an archive with the same records.

use std::collections::BTreeMap;

use agent_state_file::{Record, StateReader, kind};
use agent_store::command::{self, AclCommand, Command, KvCommand, Outcome, RestoreCommand};
use agent_store::{PieceWriter, Store, Topic};
use shared_api::acl::Token;
use shared_api::catalog::Registration;
use shared_api::coordinate::{Coordinate, CoordinateEntry};
use shared_api::encoding::Time;
use shared_api::registration::UNREGISTERED_META;
use shared_snapshot::{Metadata, read, write};
use shared_time::WallTime;
use uuid::Uuid;

use super::tests::{GENUINE, STATE_BYTES_MAX, records};
use super::{Contents, Export, adoption, convert};

struct Server {
    store: Store,
    index: u64,
}

impl Server {
    fn apply(&mut self, command: Command) -> Outcome {
        self.index += 1;
        self.store.apply(self.index, WallTime::from_micros(self.index.cast_signed()), command).0
    }

    fn restore(&mut self, archive: &[u8]) -> Contents {
        let id = Uuid::from_u128(self.index.into());
        let convert_all = |known: &Contents, pieces: &mut Vec<bytes::Bytes>| {
            read(archive, STATE_BYTES_MAX, |input| {
                convert(input, known, |piece| {
                    pieces.push(piece);
                    Ok(())
                })
            })
        };
        let (metadata, known) = convert_all(&Contents::default(), &mut Vec::new()).expect("valid");
        metadata.check_restorable(known.size).expect("restorable");
        let mut pieces = Vec::new();
        convert_all(&known, &mut pieces).expect("valid");
        let begin = RestoreCommand::BeginFormat { id, format: command::FORMAT_MIN };
        assert_eq!(self.apply(Command::Restore(begin)), Outcome::Done);
        let mut checksum = crc32fast::Hasher::new();
        for (number, records) in (0..).zip(&pieces) {
            checksum.update(records);
            let piece = RestoreCommand::Piece { id, number, records: records.clone() };
            assert_eq!(self.apply(Command::Restore(piece)), Outcome::Done);
        }
        let pieces = u32::try_from(pieces.len()).expect("few");
        let checksum = checksum.finalize();
        let commit = RestoreCommand::Commit { id, pieces, checksum, last_index: known.last_index };
        assert_eq!(self.apply(Command::Restore(commit)), Outcome::Done);
        known
    }

    fn save(&self) -> Vec<u8> {
        let export = Export::new(&self.store);
        let at = WallTime::from_micros(0);
        let metadata = Metadata::new(1, export.last_index(), at, Vec::new());
        let mut archive = Vec::new();
        write(&mut archive, metadata, at, |out| export.write(out)).expect("memory");
        archive
    }
}

fn restored() -> (Server, Contents) {
    let mut server = Server { store: Store::default(), index: 5 };
    let contents = server.restore(GENUINE);
    (server, contents)
}

/// Returns the part of a record that the tests compare, without the fields that Consul leaves out and without maps
/// whose order is random. `None` for a record that is not compared.
fn comparable(record: &Record) -> Option<String> {
    match record {
        Record::Registration(registration) => {
            let Registration { service, check, .. } = &**registration;
            let mut text =
                format!("{} {:?} {:?}", registration.node, registration.node_meta, registration.tagged_addresses);
            if let Some(service) = service {
                let proxy = &service.proxy.0;
                text += &format!(" {} {:?} {:?} {} {proxy}", service.id, service.tags, service.meta, service.port);
            }
            if let Some(check) = check {
                let definition = &check.definition.0;
                text += &format!(" {} {} {} {definition}", check.check_id, check.status, check.service_name);
            }
            Some(text)
        }
        // Do not compare the creation time, which Consul has in nanoseconds, nor the token type of the old ACL API and
        // the hash that includes it.
        Record::AclToken(token) => {
            let token =
                Token { create_time: Time::default(), hash: String::new(), kind: String::new(), ..(**token).clone() };
            Some(serde_json::json!(token).to_string())
        }
        Record::Tombstone(_) | Record::TableIndex(_) | Record::Other(29, _) => None,
        other => Some(format!("{other:?}")),
    }
}

#[test]
fn an_archive_of_consul_is_restored_and_saved_with_the_same_records() {
    let (server, contents) = restored();
    assert_eq!((contents.unused.access_control, contents.unused.service_mesh, contents.unused.keys), (0, 2, 1));
    let sorted = |archive: &[u8]| {
        let mut all: Vec<_> = records(archive).expect("valid").1.iter().filter_map(comparable).collect();
        all.sort();
        all
    };
    let before = sorted(GENUINE);
    let after = sorted(&server.save());
    assert_eq!(before, after);
}

#[test]
fn the_restored_state_answers_and_a_snapshot_of_it_is_equal() {
    let (server, _) = restored();
    let keys = server.store.kv_entries("");
    let keys: BTreeMap<_, _> = keys.iter().map(|entry| (&*entry.key, entry)).collect();
    assert_eq!(keys.keys().copied().collect::<Vec<_>>(), ["a", "empty", "lock"]);
    let sessions = server.store.sessions();
    assert_eq!(keys["lock"].session, Some(sessions[0].fields.id));
    let queries = server.store.prepared_queries();
    assert_eq!(queries.len(), 2);
    let mut dump = Vec::new();
    server.store.dump(&mut dump).expect("memory");
    assert_eq!(Store::load(&*dump).expect("valid"), server.store);
}

#[test]
fn a_restored_node_is_unregistered_until_its_agent_writes_it() {
    let unregistered = |store: &Store| {
        let meta = [(UNREGISTERED_META.to_owned(), String::new())].into();
        (store.index_of(&Topic::Nodes), store.nodes(&meta))
    };
    let for_agent = |store: &Store, name: &str| store.node_for_agent(name).expect("a node").node;
    let (mut server, _) = restored();
    let (index, all) = unregistered(&server.store);
    let node = all.iter().find(|node| for_agent(&server.store, &node.fields.name) != **node).expect("an agent");
    let register =
        |skip_node_update| command::Registration { node: node.fields.clone(), skip_node_update, ..Default::default() };
    server.apply(register(true).into());
    assert_eq!(unregistered(&server.store), (index, all.clone()), "a write as the leader's");
    server.apply(register(false).into());
    let (later, rest) = unregistered(&server.store);
    assert!(later > index && rest.len() == all.len() - 1 && !rest.contains(node));
    assert_eq!(for_agent(&server.store, &node.fields.name), *node);
    assert_eq!(server.store.nodes(&BTreeMap::new()), all);
    server.restore(GENUINE);
    assert_eq!(unregistered(&server.store).1, rest, "a restore into a running cluster");
}

#[test]
fn later_writes_have_higher_indexes_than_the_archive() {
    let (mut server, contents) = restored();
    assert!(contents.last_index > server.index, "the archive comes from a longer log");
    let key = Topic::KvKey("a".to_owned());
    let restored_at = server.store.index_of(&key);
    assert!(restored_at > contents.last_index, "a waiting query sees the restore");
    server.apply(Command::Kv(KvCommand::Set { key: "a".to_owned(), value: "new".into(), flags: 0 }));
    let index = server.store.index_of(&key);
    assert!(index > restored_at);
    assert_eq!(server.store.kv_entry("a").map(|entry| entry.modify_index), Some(index));
    // Restoring an archive with lower indexes does not lower the indexes of the state.
    server.restore(GENUINE);
    assert!(server.store.index_of(&key) > index);
}

#[test]
fn a_restore_takes_effect_whole_or_not_at_all() {
    let mut server = Server { store: Store::default(), index: 5 };
    server.apply(Command::Kv(KvCommand::Set { key: "own".to_owned(), value: "x".into(), flags: 0 }));
    let before = (server.store.kv_index(), server.store.kv_entries(""));
    let first = Uuid::from_u128(1);
    let second = Uuid::from_u128(2);
    let restore = |command| Command::Restore(command);
    let commit = |id, pieces| restore(RestoreCommand::Commit { id, pieces, checksum: 0, last_index: 9 });
    let piece = |id, number| restore(RestoreCommand::Piece { id, number, records: bytes::Bytes::new() });
    let refused = |outcome: Outcome| assert!(matches!(outcome, Outcome::Refused(_)), "{outcome:?}");
    refused(server.apply(piece(first, 0)));
    server.apply(restore(RestoreCommand::Begin { id: first }));
    assert_eq!(server.apply(piece(first, 0)), Outcome::Done);
    assert_eq!(server.apply(piece(first, 0)), Outcome::Done, "a repeated piece is ignored");
    refused(server.apply(piece(first, 5)));
    refused(server.apply(commit(first, 1)));
    server.apply(restore(RestoreCommand::Begin { id: first }));
    let garbage = RestoreCommand::Piece { id: first, number: 0, records: vec![9; 9].into() };
    refused(server.apply(restore(garbage)));
    server.apply(restore(RestoreCommand::Begin { id: first }));
    server.apply(restore(RestoreCommand::Begin { id: second }));
    refused(server.apply(piece(first, 0)));
    refused(server.apply(commit(second, 1)));
    assert_eq!((server.store.kv_index(), server.store.kv_entries("")), before);
    server.apply(restore(RestoreCommand::Begin { id: second }));
    assert_eq!(server.apply(commit(second, 0)), Outcome::Done);
    assert_eq!(server.apply(commit(second, 0)), Outcome::Done, "a repeated commit changes nothing");
    assert_eq!(server.store.kv_entries(""), []);
}

/// Returns a server that has restored the archive's ACL records as versions without ACLs did: as unused records.
fn restored_by_an_earlier_version() -> Server {
    let mut pieces = PieceWriter::default();
    let collected = read(GENUINE, STATE_BYTES_MAX, |input| {
        let mut reader = StateReader::new(input)?;
        while let Some(record) = reader.next_record()? {
            let kind = match &record {
                Record::AclToken(_) => kind::ACL_TOKEN,
                Record::AclPolicy(_) => kind::ACL_POLICY,
                Record::AclRole(_) => kind::ACL_ROLE,
                Record::TableIndex(index) if index.key.starts_with("acl-") => kind::TABLE_INDEX,
                Record::Other(kind, _) => *kind,
                _ => continue,
            };
            pieces.unused(kind, &bytes::Bytes::copy_from_slice(reader.value()));
        }
        Ok::<_, agent_state_file::StateError>(())
    });
    collected.expect("valid");
    let id = Uuid::from_u128(9);
    let records = pieces.take();
    let checksum = crc32fast::hash(&records);
    let mut server = Server { store: Store::default(), index: 5 };
    for command in [
        RestoreCommand::Begin { id },
        RestoreCommand::Piece { id, number: 0, records },
        RestoreCommand::Commit { id, pieces: 1, checksum, last_index: 26 },
    ] {
        assert_eq!(server.apply(Command::Restore(command)), Outcome::Done);
    }
    server
}

#[test]
fn access_control_that_an_earlier_version_restored_takes_effect_once() {
    let mut server = restored_by_an_earlier_version();
    let tokens = |server: &Server| server.store.acl_tokens(None, None);
    assert_eq!(tokens(&server), []);
    let unused = server.store.unused_records().count();
    let adopted = adoption(&server.store).expect("access control");
    assert_eq!((adopted.tokens.len(), adopted.policies.len(), adopted.roles.len()), (3, 2, 1));
    let command = || Command::from(AclCommand::Adopt(adopted.clone()));
    server.apply(command());
    assert_eq!(tokens(&server), tokens(&restored().0), "as after a restore by this version");
    assert_eq!(server.store.acl_bootstrap_index(), 5);
    assert_eq!(server.store.unused_records().count(), unused - 10);
    assert_eq!(adoption(&server.store), None);
    // Applying the command again changes nothing, since two leaders may propose it.
    let before = (server.store.acl_index(), server.store.acl_policies());
    server.apply(command());
    assert_eq!((server.store.acl_index(), server.store.acl_policies()), before);
}

#[test]
fn the_acl_bootstrap_outlasts_an_archive_without_one_also_if_the_commit_is_repeated() {
    let id = Uuid::from_u128(9);
    let sent = RestoreCommand::Commit { id, pieces: 0, checksum: 0, last_index: 1 };
    for attempts in 1..=2 {
        let (mut server, _) = restored();
        server.apply(Command::Restore(RestoreCommand::Begin { id }));
        let mut commit = sent.clone();
        for _ in 0..attempts {
            commit = sent.clone();
            let piece = server.store.keep_acl_bootstrap(&mut commit).expect("a piece");
            assert_eq!(server.apply(Command::Restore(piece)), Outcome::Done);
        }
        assert_eq!(server.apply(Command::Restore(commit)), Outcome::Done);
        assert_eq!(server.store.acl_tokens(None, None), []);
        assert_eq!(server.store.acl_bootstrap_index(), 5);
    }
}

#[test]
fn localities_session_checks_and_failover_targets_are_restored() {
    let mut server = Server { store: Store::default(), index: 5 };
    let node = command::NodeFields { name: "n".into(), locality: Some(Box::default()), ..Default::default() };
    let check = command::CheckFields { id: "c".into(), kind: "session".into(), ..Default::default() };
    server.apply(command::Registration { node, checks: vec![check], ..Default::default() }.into());
    let mut query = command::PreparedQueryFields::default();
    query.service.failover.targets.push(Default::default());
    server.apply(Command::PreparedQuery(command::PreparedQueryCommand::Create(Box::new(query))));
    let archive = server.save();
    server.restore(&archive);
    let found = server.store.node_health("n").expect("the node");
    assert!(found.node.fields.locality.is_some());
    assert!(found.checks[0].fields.follows_session);
    assert_eq!(server.store.prepared_queries().len(), 1);
}

#[test]
fn any_status_and_the_coordinates_of_external_nodes_are_restored() {
    let mut server = Server { store: Store::default(), index: 5 };
    let coord = Coordinate { vec: [0.1; 8], error: 1.5, adjustment: 0.0, height: 0.001 };
    let entry = |node: &str| CoordinateEntry { node: node.into(), segment: String::new(), coord };
    for (name, check_id) in [("ext", "c"), ("member", agent_store::SERF_HEALTH)] {
        let node = command::NodeFields { name: name.into(), ..Default::default() };
        let (status, other_status) = command::CheckStatus::of_catalog("unknown");
        let check = command::CheckFields { id: check_id.into(), status, other_status, ..Default::default() };
        server.apply(command::Registration { node, checks: vec![check], ..Default::default() }.into());
        server.apply(entry(name).into());
    }
    let archive = server.save();
    server.restore(&archive);
    assert_eq!(server.store.node_checks("ext")[0].fields.status_text(), "unknown");
    assert_eq!(server.store.coordinates(), [entry("ext")]);
}

#[test]
fn the_empty_maps_of_a_node_are_restored() {
    let mut server = Server { store: Store::default(), index: 5 };
    let empty_maps = command::EmptyMaps::of(None, Some(&Default::default()));
    let node = command::NodeFields { name: "n".into(), empty_maps, ..Default::default() };
    server.apply(command::Registration { node, ..Default::default() }.into());
    let archive = server.save();
    server.restore(&archive);
    assert_eq!(server.store.node_health("n").expect("the node").node.fields.empty_maps, empty_maps);
}
