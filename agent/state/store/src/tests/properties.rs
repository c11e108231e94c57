//! Properties that hold for every log.

use bytes::Bytes;
use proptest::prelude::*;

use super::super::command::{AutopilotCommand, AutopilotFields, Deregistration};
use super::reads::*;
use super::*;
use crate::fold_name;

const NAMES: [&str; 4] = ["a", "A", "b", "c"];
const SERVICES: [&str; 3] = ["web", "Web", "db"];
const IDS: [&str; 3] = ["s1", "S1", "s2"];
const NODE_IDS: [&str; 3] = ["", "40e4a748-2192-161a-0510-9bf59fe950b5", "50e4a748-2192-161a-0510-9bf59fe950b5"];
/// Addresses for random commands. The first two are one address in two notations.
const ADDRESSES: [&str; 4] = ["10.0.0.1", "::ffff:10.0.0.1", "10.0.0.2", "name"];
const AT: [[u8; 4]; 2] = [[10, 0, 0, 1], [10, 0, 0, 2]];
const CHECKS: [&str; 3] = ["serfHealth", "c1", "c2"];
const KEYS: [&str; 8] = ["", "a", "a/", "a/b", "a/b/c", "b", "é", "éa"];

fn one_of(from: &'static [&'static str]) -> impl Strategy<Value = String> {
    prop::sample::select(from).prop_map(str::to_owned)
}

fn status() -> impl Strategy<Value = CheckStatus> {
    prop::sample::select(vec![CheckStatus::Passing, CheckStatus::Warning, CheckStatus::Critical])
}

fn kv_command() -> impl Strategy<Value = Command> {
    let key = || one_of(&KEYS);
    let value = || prop::collection::vec(0u8..2, 0..2).prop_map(Bytes::from);
    prop_oneof![
        4 => (key(), value(), 0u64..2).prop_map(|(key, value, flags)| KvCommand::Set { key, value, flags }),
        1 => (key(), value(), 0u64..9)
            .prop_map(|(key, value, index)| KvCommand::Cas { key, value, flags: 0, index }),
        2 => key().prop_map(|key| KvCommand::Delete { key }),
        1 => (key(), 0u64..9).prop_map(|(key, index)| KvCommand::DeleteCas { key, index }),
        1 => key().prop_map(|prefix| KvCommand::DeleteTree { prefix }),
    ]
    .prop_map(Command::Kv)
}

fn registration() -> impl Strategy<Value = Registration> {
    let fields = (one_of(&NAMES), one_of(&NODE_IDS), one_of(&ADDRESSES));
    let instance =
        (one_of(&IDS), one_of(&SERVICES), prop::sample::subsequence(vec!["x", "y"], 0..=2), one_of(&ADDRESSES));
    let of_check = (one_of(&CHECKS), one_of(&["", "", "s1", "s2"]), status());
    (fields, any::<bool>(), prop::option::of(instance), prop::collection::vec(of_check, 0..3)).prop_map(
        |((name, id, address), skip, s, checks)| {
            let mut registration = node(&name, &address);
            registration.node.id = id;
            Registration {
                skip_node_update: skip,
                service: s.map(|(id, name, tags, address)| ServiceFields { address, ..service(&id, &name, &tags) }),
                checks: checks.into_iter().map(|(id, of, status)| check(&id, &of, status)).collect(),
                ..registration
            }
        },
    )
}

fn deregistration() -> impl Strategy<Value = Deregistration> {
    let name = || one_of(&NAMES);
    prop_oneof![
        name().prop_map(|node| Deregistration::Node { node }),
        (name(), one_of(&IDS)).prop_map(|(node, service_id)| Deregistration::Service { node, service_id }),
        (name(), one_of(&CHECKS)).prop_map(|(node, check_id)| Deregistration::Check { node, check_id }),
    ]
}

fn autopilot_command() -> impl Strategy<Value = Command> {
    let fields = |quorum| AutopilotFields { min_quorum: quorum, ..AutopilotFields::default() };
    prop_oneof![
        (0u64..3).prop_map(move |quorum| AutopilotCommand::Set { fields: fields(quorum) }),
        (0u64..3, 0u64..9).prop_map(move |(quorum, index)| AutopilotCommand::Cas { fields: fields(quorum), index }),
    ]
    .prop_map(Command::from)
}

fn log() -> impl Strategy<Value = Vec<Command>> {
    let command = prop_oneof![
        3 => kv_command(),
        4 => registration().prop_map(Command::from),
        2 => deregistration().prop_map(Command::Deregister),
        1 => autopilot_command(),
        4 => lock_properties::command(),
        4 => acl::command(),
    ];
    prop::collection::vec(command, 0..40)
}

/// Every read over the names that the random commands use.
fn reads() -> Vec<Read> {
    let mut reads = vec![nodes(), services(), Read::new(Topic::Catalog, Store::node_dump), autopilot()];
    reads.extend(
        [None, Some(CheckStatus::Passing), Some(CheckStatus::Warning), Some(CheckStatus::Critical)].map(checks_in),
    );
    for name in NAMES {
        reads.push(Read::new(Topic::Node(fold_name(name)), move |store| store.node_services(name)));
        reads.push(node_checks(name));
        reads.push(Read::new(Topic::Sessions, move |store| store.node_sessions(name)));
        reads.push(Read::new(Topic::NodeHealth(fold_name(name)), move |store| store.node_for_agent(name)));
    }
    for service in SERVICES {
        reads.push(service_checks(service));
        for tag in [None, Some("x")] {
            reads.push(service_nodes(service, tag));
            reads.extend([false, true].map(|passing_only| service_health(service, tag, passing_only)));
        }
    }
    reads.push(Read::new(Topic::Sessions, Store::sessions));
    reads.push(Read::new(Topic::PreparedQueries, Store::prepared_queries));
    for id in lock_properties::IDS {
        reads.push(Read::new(Topic::Session(id), move |store| store.session(id)));
        reads.push(Read::new(Topic::PreparedQueries, move |store| store.prepared_query(id)));
    }
    let resolve = |name| Read::new(Topic::PreparedQueries, move |store| store.resolve_prepared_query(name));
    reads.extend(["", "a", "ab"].map(resolve));
    reads.extend(AT.map(|address| Read::new(Topic::Catalog, move |store| store.at_address(address.into()))));
    // A read that is restricted by metadata has the topic `Catalog`. The metadata is empty here, so that every node is
    // included.
    reads.push(Read::new(Topic::Catalog, |store| store.service_names(ANY_NODE)));
    reads.push(Read::new(Topic::Catalog, |store| store.checks_in_state(None, ANY_NODE)));
    reads.extend(acl::reads());
    for key in KEYS {
        reads.extend([kv_get(key), kv_list(key), kv_keys(key, "/")]);
    }
    reads
}

/// Whether a watch of the read's topic is notified.
fn notifies(changes: &Changes, read: &Read) -> bool {
    match &read.topic {
        Topic::KvPrefix(prefix) => {
            changes.topics.iter().any(|topic| matches!(topic, Topic::KvKey(key) if key.starts_with(prefix)))
        }
        topic => changes.topics.contains(topic),
    }
}

fn snapshot(store: &Store) -> Vec<u8> {
    let mut bytes = Vec::new();
    store.dump(&mut bytes).expect("memory takes all");
    bytes
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 300, ..ProptestConfig::default() })]

    #[test]
    fn a_changed_answer_notifies_its_watches(log in log()) {
        let mut replica = Replica::at(2);
        let queries = reads();
        for command in log {
            let before: Vec<_> = queries.iter().map(|query| query.of(&replica.store)).collect();
            let (_, changes) = replica.apply(command.clone());
            for (query, (old_index, old)) in queries.iter().zip(before) {
                let (index, answer) = query.of(&replica.store);
                prop_assert!(index >= old_index, "{query:?} goes back from {old_index} to {index} by {command:?}");
                if !answer.equals(&*old) {
                    prop_assert_eq!(index, replica.index, "{:?} changed by {:?}", query, command);
                    prop_assert!(notifies(&changes, query), "{query:?} not notified by {command:?}: {changes:?}");
                }
                if notifies(&changes, query) {
                    prop_assert_eq!(index, replica.index, "{:?} notified by {:?} without a change", query, command);
                } else if answer.count() > 0 || matches!(query.topic, Topic::Nodes | Topic::Services) {
                    prop_assert_eq!(index, old_index, "{:?} moved by {:?}", query, command);
                }
                if changes.is_empty() {
                    prop_assert_eq!(index, old_index, "{:?} moved by {:?}", query, command);
                }
            }
        }
    }

    #[test]
    fn a_repeated_command_changes_nothing(log in log()) {
        let mut replica = Replica::at(2);
        for command in log {
            let (outcome, _) = replica.apply(command.clone());
            // Autopilot writes raise the index even when they change nothing. A lock may be delayed only the first
            // time. A transaction may undo its own effects.
            let may_change = matches!(
                command,
                Command::Kv(KvCommand::Cas { .. } | KvCommand::Lock(_)) | Command::Autopilot(_) | Command::Txn(_)
            );
            if may_change {
                continue;
            }
            if let Command::Register(registration) = &command
                && registration.checks.len() > 1
            {
                // Skip a registration with several checks: two checks with one ID would replace each other at every
                // repetition.
                continue;
            }
            let (again, changes) = replica.apply(command.clone());
            prop_assert!(changes.is_empty(), "{command:?} changed {changes:?}");
            // Sessions, prepared queries and ACL entries can be created or deleted only once, so repeating such a
            // command may have another outcome.
            let is_once = matches!(command, Command::Session(_) | Command::PreparedQuery(_) | Command::Acl(_));
            if !is_once && !matches!(outcome, Outcome::Cas(_)) {
                prop_assert_eq!(outcome, again);
            }
        }
    }

    #[test]
    fn a_restored_store_equals_the_original_and_applies_commands_equally(log in log(), more in log()) {
        let mut replica = Replica::at(2);
        for command in log {
            replica.apply(command);
        }
        let bytes = snapshot(&replica.store);
        let restored = Store::load(&*bytes).expect("a valid snapshot");
        prop_assert_eq!(&restored, &replica.store);
        prop_assert_eq!(restored.digest(), replica.store.digest());
        let mut other = Replica { store: restored, index: replica.index };
        for command in more {
            prop_assert_eq!(replica.apply(command.clone()), other.apply(command));
        }
        prop_assert_eq!(snapshot(&replica.store), snapshot(&other.store));
        for read in reads() {
            let (index, rows) = read.of(&replica.store);
            let (other_index, other_rows) = read.of(&other.store);
            prop_assert!(index == other_index && rows.equals(&*other_rows), "{read:?}: {rows:?}, {other_rows:?}");
        }
    }

    #[test]
    fn a_reverse_lookup_returns_the_first_node_or_service_with_the_address(log in log()) {
        let mut replica = Replica::at(2);
        for command in log {
            replica.apply(command);
            let all = replica.store.node_dump();
            for address in AT.map(std::net::IpAddr::from) {
                let node = all.iter().find(|row| row.node.ip() == Some(address)).map(|row| (&row.node, None));
                let services = all.iter().flat_map(|row| row.services.iter().map(|service| (&row.node, Some(service))));
                let mut services = services.filter(|(_, service)| service.and_then(|s| s.ip()) == Some(address));
                let expected = node.or_else(|| services.next());
                let found = replica.store.at_address(address);
                prop_assert_eq!(found.as_ref().map(|found| (&found.node, found.services.first())), expected);
            }
        }
    }

    #[test]
    fn replicas_of_one_log_are_equal_and_views_do_not_change(log in log(), at in 0usize..40) {
        let mut one = Replica::at(2);
        let mut two = Replica::at(2);
        let mut view = None;
        for (position, command) in log.into_iter().enumerate() {
            if position == at {
                view = Some((one.store.clone(), snapshot(&one.store)));
            }
            prop_assert_eq!(one.apply(command.clone()), two.apply(command));
        }
        prop_assert_eq!(&one.store, &two.store);
        prop_assert_eq!(snapshot(&one.store), snapshot(&two.store));
        if let Some((view, bytes)) = view {
            prop_assert_eq!(snapshot(&view), bytes);
        }
    }

    #[test]
    fn a_damaged_snapshot_does_not_panic(log in log(), at in any::<prop::sample::Index>(), flip in 1u8..) {
        let mut replica = Replica::at(2);
        for command in log {
            replica.apply(command);
        }
        let mut bytes = snapshot(&replica.store);
        let at = at.index(bytes.len());
        prop_assert!(Store::load(&bytes[..at]).is_err());
        bytes[at] ^= flip;
        // A changed bit may still decode. The checksum of the file detects it.
        let _ = Store::load(&*bytes);
    }
}
