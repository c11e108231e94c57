//! PURE: removes from answers what a token may not read.

use std::sync::Arc;

use agent_acl::{Access, Authorizer, Resource, Scope};
use agent_store::Store;
use agent_store::command::{Command, Deregistration, KvCommand, Outcome, Secret, SessionCommand, TxnResult};
use agent_store::list::{ListOf, ListQuery};
use agent_store::query::{AclQuery, Answer, Check, PreparedQuery, Query, Service};
use shared_time::WallTime;

/// Removes from an answer what the token may not read.
pub(super) fn filter(answer: Answer, token: &Authorizer) -> Answer {
    match answer {
        answer @ (Answer::Nodes(_)
        | Answer::Node(_)
        | Answer::Services(_)
        | Answer::ServiceNodes(_)
        | Answer::Checks(_)
        | Answer::Health(_)
        | Answer::NodeHealth(_)) => filter_catalog(answer, token),
        Answer::KvPair(entry) => {
            Answer::KvPair(entry.filter(|entry| token.allows(Resource::Key, &entry.key, Access::Read)))
        }
        Answer::KvPairs(mut entries) => {
            entries.retain(|entry| token.allows(Resource::Key, &entry.key, Access::Read));
            Answer::KvPairs(entries)
        }
        Answer::KvKeys(mut keys) => {
            keys.retain(|key| token.allows(Resource::Key, key, Access::Read));
            Answer::KvKeys(keys)
        }
        Answer::Autopilot(entry) => {
            Answer::Autopilot(entry.filter(|_| token.allows_scope(Scope::Operator, Access::Read)))
        }
        Answer::Sessions(mut sessions) => {
            sessions.retain(|session| token.allows(Resource::Session, &session.fields.node, Access::Read));
            Answer::Sessions(sessions)
        }
        Answer::Txn(outcome) => Answer::Txn(outcome.map(|mut results| {
            results.retain(|result| reads_result(result, token));
            results
        })),
        // [`authorization`](super::authorization) decides which of them.
        Answer::PreparedQueries(queries) => Answer::PreparedQueries(queries.into_iter().map(without_token).collect()),
        // [`visible_state`] has nothing else, and [`authorization`](super::authorization) decides about the others.
        answer @ (Answer::List(_) | Answer::AclIdentity(_) | Answer::AclPolicies(_) | Answer::AclRoles(_)) => answer,
        Answer::AclTokens(mut tokens) => {
            if !token.allows_scope(Scope::Acl, Access::Write) {
                tokens.iter_mut().for_each(|row| Arc::make_mut(&mut row.token).fields.secret = Secret::HIDDEN.into());
            }
            Answer::AclTokens(tokens)
        }
    }
}

fn filter_catalog(answer: Answer, token: &Authorizer) -> Answer {
    let reads_node = |name: &str| token.allows(Resource::Node, name, Access::Read);
    let reads_service = |name: &str| token.allows(Resource::Service, name, Access::Read);
    // Checks of the node belong to no service.
    let reads_check = |check: &Arc<Check>| check.service_name.is_empty() || reads_service(&check.service_name);
    let is_readable = |service: &Arc<Service>| reads_service(&service.fields.name);
    match answer {
        Answer::Nodes(mut nodes) => {
            nodes.retain(|node| reads_node(&node.fields.name));
            Answer::Nodes(nodes)
        }
        Answer::Node(found) => {
            Answer::Node(found.filter(|found| reads_node(&found.node.fields.name)).map(|mut found| {
                // Consul: asks for the service's ID here. The name counts too, so that an ID opens no other service.
                found.services.retain(|service| is_readable(service) && reads_service(&service.fields.id));
                found
            }))
        }
        Answer::Services(mut services) => {
            services.retain(|name, _| reads_service(name));
            Answer::Services(services)
        }
        Answer::ServiceNodes(mut instances) => {
            instances.retain(|(node, service)| reads_node(&node.fields.name) && is_readable(service));
            Answer::ServiceNodes(instances)
        }
        Answer::Checks(mut checks) => {
            checks.retain(|check| reads_node(&check.node) && reads_check(check));
            Answer::Checks(checks)
        }
        Answer::Health(mut instances) => {
            instances.retain(|instance| reads_node(&instance.node.fields.name) && is_readable(&instance.service));
            Answer::Health(instances)
        }
        Answer::NodeHealth(mut nodes) => {
            nodes.retain(|node| reads_node(&node.node.fields.name));
            for node in &mut nodes {
                node.services.retain(is_readable);
                node.checks.retain(reads_check);
            }
            Answer::NodeHealth(nodes)
        }
        other => other,
    }
}

/// Removes from the results of a transaction what the token may not read.
pub(super) fn outcome(outcome: Outcome, token: &Authorizer) -> Outcome {
    match outcome {
        Outcome::Txn(txn) => Outcome::Txn(Box::new(txn.map(|mut results| {
            results.retain(|result| reads_result(result, token));
            results
        }))),
        outcome => outcome,
    }
}

fn reads_result(result: &TxnResult, token: &Authorizer) -> bool {
    match result {
        TxnResult::Kv(entry) => token.allows(Resource::Key, &entry.key, Access::Read),
        TxnResult::Node(node) => token.allows(Resource::Node, &node.fields.name, Access::Read),
        TxnResult::Service(service) => token.allows(Resource::Service, &service.fields.name, Access::Read),
        TxnResult::Check(check) if check.service_name.is_empty() => {
            token.allows(Resource::Node, &check.node, Access::Read)
        }
        TxnResult::Check(check) => token.allows(Resource::Service, &check.service_name, Access::Read),
    }
}

/// The query without its secret, which only those may see who may change access control.
fn without_token(mut query: Arc<PreparedQuery>) -> Arc<PreparedQuery> {
    if !query.fields.token.is_empty() {
        Secret::HIDDEN.clone_into(&mut Arc::make_mut(&mut query).fields.token);
    }
    query
}

/// Removes the queries that the token may not list: those without a name are known only to their creators.
pub(super) fn listed_queries(answer: Answer, token: &Authorizer) -> Answer {
    let Answer::PreparedQueries(mut queries) = filter(answer, token) else {
        return Answer::PreparedQueries(Vec::new());
    };
    queries.retain(|query| may_read_query(query, token) && query.fields.acl_name().is_some());
    Answer::PreparedQueries(queries)
}

pub(super) fn may_read_query(query: &PreparedQuery, token: &Authorizer) -> bool {
    query.fields.acl_name().is_none_or(|name| token.allows(Resource::Query, name, Access::Read))
}

/// The keys that the token may read, each cut after the first `separator` behind the prefix.
pub(super) fn folders(answer: Answer, prefix: &str, separator: &str, token: &Authorizer) -> Answer {
    let Answer::KvPairs(entries) = filter(answer, token) else { return Answer::KvKeys(Vec::new()) };
    let mut keys: Vec<String> = Vec::new();
    for entry in entries {
        let rest = entry.key.get(prefix.len()..).unwrap_or_default();
        let cut = rest.find(separator).filter(|_| !separator.is_empty()).map(|at| prefix.len() + at + separator.len());
        let key = &entry.key[..cut.unwrap_or(entry.key.len())];
        if keys.last().is_none_or(|last| last != key) {
            keys.push(key.to_owned());
        }
    }
    Answer::KvKeys(keys)
}

/// The part of the state that a list is made of and that the token may read. Pages are counted and ordered inside the
/// state, so that their rows cannot be filtered later.
pub(super) fn visible_state(view: &Store, of: &ListOf, token: &Authorizer) -> Store {
    let mut visible = view.clone();
    let mut remove = |command| {
        visible.apply(0, WallTime::from_micros(0), command);
    };
    if let ListOf::Keys { prefix } = of {
        let Answer::KvPairs(entries) = view.query(&Query::KvList { prefix: prefix.clone() }).1 else { return visible };
        for entry in entries.iter().filter(|entry| !token.allows(Resource::Key, &entry.key, Access::Read)) {
            remove(Command::Kv(KvCommand::Delete { key: entry.key.clone() }));
        }
        return visible;
    }
    if matches!(of, ListOf::Sessions | ListOf::Locks) {
        let Answer::Sessions(sessions) = view.query(&Query::Sessions).1 else { return visible };
        for session in sessions.iter().map(|session| &session.fields) {
            if !token.allows(Resource::Session, &session.node, Access::Read) {
                remove(Command::Session(SessionCommand::Destroy { id: session.id }));
            }
        }
        let Answer::KvPairs(entries) = view.query(&Query::KvList { prefix: String::new() }).1 else { return visible };
        let locked = entries.iter().filter(|entry| entry.session.is_some());
        for entry in locked.filter(|entry| !token.allows(Resource::Key, &entry.key, Access::Read)) {
            remove(Command::Kv(KvCommand::Delete { key: entry.key.clone() }));
        }
        return visible;
    }
    let Answer::NodeHealth(nodes) = view.query(&Query::NodeHealth { node: None }).1 else { return visible };
    for found in nodes {
        let node = &found.node.fields.name;
        if !token.allows(Resource::Node, node, Access::Read) {
            remove(Command::Deregister(Deregistration::Node { node: node.clone() }));
            continue;
        }
        for service in found.services.iter().map(|service| &service.fields) {
            if !token.allows(Resource::Service, &service.name, Access::Read) {
                let (node, service_id) = (node.clone(), service.id.clone());
                remove(Command::Deregister(Deregistration::Service { node, service_id }));
            }
        }
    }
    visible.copy_registrations(view);
    visible
}

/// The question without the members that the token may not read. The agent that asks adds them.
pub(super) fn visible_members(mut list: ListQuery, token: &Authorizer) -> ListQuery {
    if let ListOf::Nodes { members, .. } = &mut list.of {
        members.retain(|member| token.allows(Resource::Node, &member.name, Access::Read));
    }
    list
}

/// Drops tokens whose time is over. The leader removes them a little later.
pub(super) fn drop_expired(query: &Query, answer: &mut Answer, now: WallTime) {
    let is_valid = |expires_at: Option<i64>| expires_at.is_none_or(|at| at > now.micros());
    match answer {
        Answer::AclIdentity(found) if !found.as_ref().is_some_and(|token| is_valid(token.expires_at)) => *found = None,
        Answer::AclTokens(tokens) if !matches!(query, Query::Acl(AclQuery::ExpiringTokens { .. })) => {
            tokens.retain(|row| is_valid(row.token.fields.expires_at));
        }
        _ => {}
    }
}

#[cfg(test)]
mod tests {
    use agent_store::query::{AclIdentity, AclToken, AclTokenFields, AclTokenRow};

    use super::*;

    #[test]
    fn expired_tokens_do_not_exist_but_for_the_leader_who_removes_them() {
        let tokens = |times: &[Option<i64>]| {
            let row = |expires_at: &Option<i64>| {
                let fields = AclTokenFields { expires_at: *expires_at, ..AclTokenFields::default() };
                AclTokenRow { token: Arc::new(AclToken { fields, ..AclToken::default() }), ..AclTokenRow::default() }
            };
            Answer::AclTokens(times.iter().map(row).collect())
        };
        let check = |query: AclQuery, expected: &[Option<i64>]| {
            let mut answer = tokens(&[None, Some(9), Some(10), Some(11)]);
            drop_expired(&Query::Acl(query), &mut answer, WallTime::from_micros(10));
            assert_eq!(answer, tokens(expected));
        };
        check(AclQuery::Tokens { policy: None, role: None }, &[None, Some(11)]);
        check(AclQuery::ExpiringTokens { until: 10 }, &[None, Some(9), Some(10), Some(11)]);
        let query = Query::AclIdentity { secret: "s".into(), datacenter: String::new() };
        for (expires_at, is_valid) in [(None, true), (Some(10), false), (Some(11), true)] {
            let identity = AclIdentity { expires_at, ..AclIdentity::default() };
            let mut answer = Answer::AclIdentity(Some(Arc::new(identity)));
            drop_expired(&query, &mut answer, WallTime::from_micros(10));
            assert_eq!(matches!(answer, Answer::AclIdentity(Some(_))), is_valid, "{expires_at:?}");
        }
    }

    #[test]
    fn a_client_stays_registered_in_the_states_that_lists_are_made_of() {
        use agent_acl::{DefaultPolicy, Rules};
        use agent_store::command::{NodeFields, Registration, ServiceFields};
        use agent_store::restore::PieceWriter;
        use shared_api::registration::{AGENT_METADATA, UNREGISTERED_META};

        let meta = |name: &str| [(name.to_owned(), String::new())].into();
        let node = NodeFields { name: "n".to_owned(), meta: meta(AGENT_METADATA), ..NodeFields::default() };
        let service = Some(ServiceFields { id: "db".to_owned(), name: "db".to_owned(), ..ServiceFields::default() });
        let mut whole = Store::default();
        whole.apply(5, WallTime::from_micros(0), Registration { node, service, ..Registration::default() }.into());
        let token =
            Authorizer::new([&Rules::parse(r#"node "n" { policy = "read" }"#).expect("rules")], DefaultPolicy::Deny);
        let visible = visible_state(&whole, &ListOf::Node { node: "n".to_owned() }, &token);
        let mut answered = PieceWriter::default();
        answered.node(&visible.node_health("n").expect("visible").node);
        for state in [visible, Store::of(answered).expect("a state")] {
            let unregistered = Query::OnNodes { meta: meta(UNREGISTERED_META), of: Box::new(Query::Nodes) };
            assert_eq!(state.query(&unregistered).1, Answer::Nodes(Vec::new()));
        }
    }
}
