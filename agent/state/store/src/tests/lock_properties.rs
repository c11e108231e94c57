//! Commands of sessions, locks, transactions and prepared queries for random logs, and the properties of locks.

use std::collections::BTreeMap;
use std::time::Duration;

use proptest::prelude::*;
use shared_api::prepared_query::QueryTemplate;
use uuid::Uuid;

use super::super::command::{
    Deregistration, LockFields, PreparedQueryCommand, PreparedQueryFields, SessionBehavior, SessionCommand,
    SessionFields, TxnOp, TxnRead,
};
use super::super::notice::SessionNotice;
use super::*;

pub(super) const IDS: [Uuid; 3] = [Uuid::from_u128(1), Uuid::from_u128(2), Uuid::from_u128(3)];
const KEYS: [&str; 3] = ["a", "a/b", "b"];

fn id() -> impl Strategy<Value = Uuid> + Clone {
    prop::sample::select(IDS.to_vec())
}

fn key() -> impl Strategy<Value = String> + Clone {
    prop::sample::select(KEYS.to_vec()).prop_map(str::to_owned)
}

fn session_command() -> impl Strategy<Value = SessionCommand> {
    let checks = prop::sample::select(vec![None, Some("serfHealth"), Some("c1")]);
    let fields = (id(), prop::sample::select(vec!["a", "b"]), checks, any::<bool>(), 0u64..4);
    let create = fields.prop_map(|(id, node, check, deletes, delay)| {
        SessionCommand::Create(Box::new(SessionFields {
            id,
            node: node.to_owned(),
            node_checks: check.map(|check| vec![check.to_owned()]),
            behavior: if deletes { SessionBehavior::Delete } else { SessionBehavior::Release },
            lock_delay: Duration::from_millis(delay * 2),
            ..SessionFields::default()
        }))
    });
    let destroy = id().prop_map(|id| SessionCommand::Destroy { id });
    let expire = id().prop_map(|id| SessionCommand::Expire { ids: vec![id] });
    prop_oneof![4 => create, 1 => destroy, 1 => expire]
}

fn lock_command() -> impl Strategy<Value = KvCommand> {
    let fields = (key(), id(), 0u8..2)
        .prop_map(|(key, session, value)| Box::new(LockFields { key, session, value: vec![value].into(), flags: 0 }));
    let unlock = fields.clone().prop_map(KvCommand::Unlock);
    prop_oneof![3 => fields.prop_map(KvCommand::Lock), 1 => unlock, 1 => key().prop_map(|key| KvCommand::Delete { key })]
}

fn txn() -> impl Strategy<Value = Command> {
    let read = prop_oneof![
        key().prop_map(|key| TxnRead::Get { key }),
        (key(), id()).prop_map(|(key, session)| TxnRead::CheckSession { key, session: session.to_string() }),
        key().prop_map(|key| TxnRead::CheckNotExists { key }),
    ];
    let deregister = prop::sample::select(vec!["a", "b"])
        .prop_map(|node| TxnOp::Deregister { what: Deregistration::Node { node: node.to_owned() }, index: None });
    let op = prop_oneof![4 => lock_command().prop_map(TxnOp::Kv), 1 => read.prop_map(TxnOp::Read), 1 => deregister];
    prop::collection::vec(op, 0..4).prop_map(Command::Txn)
}

fn prepared_query_command() -> impl Strategy<Value = PreparedQueryCommand> {
    let session = prop::option::weighted(0.3, id());
    let fields = (id(), prop::sample::select(vec!["", "a", "AB"]), session, any::<bool>()).prop_map(
        |(id, name, session, is_template)| {
            let kind = if is_template { "name_prefix_match".to_owned() } else { String::new() };
            let template = QueryTemplate { kind, ..QueryTemplate::default() };
            Box::new(PreparedQueryFields { id, name: name.to_owned(), session, template, ..Default::default() })
        },
    );
    prop_oneof![
        3 => fields.clone().prop_map(PreparedQueryCommand::Create),
        1 => fields.prop_map(PreparedQueryCommand::Update),
        1 => id().prop_map(|id| PreparedQueryCommand::Delete { id }),
    ]
}

pub(super) fn command() -> impl Strategy<Value = Command> {
    prop_oneof![
        3 => session_command().prop_map(Command::Session),
        4 => lock_command().prop_map(Command::Kv),
        1 => txn(),
        1 => prepared_query_command().prop_map(Command::PreparedQuery),
    ]
}

/// A random log of this file's commands, with registrations that let sessions begin and end.
fn log() -> impl Strategy<Value = Vec<Command>> {
    let status = prop::sample::select(vec![CheckStatus::Passing, CheckStatus::Passing, CheckStatus::Critical]);
    let health = (prop::sample::select(vec!["a", "b"]), status).prop_map(|(name, status)| {
        let checks = vec![check("serfHealth", "", status), check("c1", "", CheckStatus::Passing)];
        Command::from(Registration { checks, ..node(name, "1") })
    });
    let write = key().prop_map(|key| set(&key, "written"));
    prop::collection::vec(prop_oneof![2 => health, 8 => command(), 1 => write], 0..60)
}

/// The lock index and the holder of each key.
fn locks(replica: &Replica) -> BTreeMap<String, (u64, Option<Uuid>)> {
    let entries = replica.store.kv_entries("");
    entries.iter().map(|entry| (entry.key.clone(), (entry.lock_index, entry.session))).collect()
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 300, ..ProptestConfig::default() })]

    #[test]
    fn a_lock_has_one_living_holder_and_its_index_grows_with_each(log in log()) {
        let mut replica = Replica::at(2);
        // For each key with a lock-delay, the time in milliseconds until which it cannot be locked.
        let mut delayed = BTreeMap::new();
        for command in log {
            let before = locks(&replica);
            let (outcome, changes) = replica.apply(command.clone());
            let after = locks(&replica);
            let now = replica.index;
            for (key, (lock_index, holder)) in &after {
                let Some(holder) = holder else { continue };
                prop_assert!(replica.store.sessions.get(holder).is_some(), "{} is held by a dead session", key);
                let (old_index, old_holder) = before.get(key).copied().unwrap_or_default();
                if old_holder == Some(*holder) || matches!(command, Command::Txn(_)) {
                    continue;
                }
                prop_assert_eq!(old_holder, None, "{:?} took {} from its holder", &command, key);
                prop_assert_eq!(*lock_index, old_index + 1);
                prop_assert!(delayed.get(key).is_none_or(|until| *until <= now), "{} was locked too early", key);
            }
            if let (Command::Kv(KvCommand::Lock(fields)), Outcome::LockDelayed { .. }) = (&command, &outcome) {
                prop_assert!(delayed.get(&fields.key).is_some_and(|until| *until > now));
            }
            for notice in &changes.notices {
                if let SessionNotice::Invalidated { key, delay, .. } = notice {
                    delayed.insert(key.clone(), now + u64::try_from(delay.as_millis()).expect("small"));
                }
            }
            let held: usize = after.values().filter(|(_, holder)| holder.is_some()).count();
            prop_assert_eq!(replica.store.kv.held.len(), held);
        }
    }

    #[test]
    fn notices_give_the_holder_of_every_lock(log in log()) {
        let mut replica = Replica::at(2);
        let mut holders = BTreeMap::new();
        let mut sessions = std::collections::BTreeSet::new();
        for command in log {
            let (_, changes) = replica.apply(command.clone());
            for notice in changes.notices {
                match notice {
                    SessionNotice::Created(session) => prop_assert!(sessions.insert(session.fields.id)),
                    SessionNotice::Ended { session, .. } => prop_assert!(sessions.remove(&session.fields.id)),
                    SessionNotice::Locked { key, session } => {
                        prop_assert_eq!(holders.insert(key, session.fields.id), None);
                    }
                    SessionNotice::Unlocked { key, session, .. } | SessionNotice::Invalidated { key, session, .. } => {
                        prop_assert_eq!(holders.remove(&key), Some(session.fields.id));
                    }
                }
            }
            let locks = locks(&replica).into_iter().filter_map(|(key, (_, holder))| Some((key, holder?)));
            prop_assert_eq!(&holders, &locks.collect(), "after {:?}", command);
            prop_assert!(replica.store.sessions.all().map(|session| &session.fields.id).eq(&sessions));
        }
    }
}
