//! PURE: the permissions for writes and for the requests of operators. Those of reads are in their calls.
//!
//! A server asks before it executes a request, whoever forwarded it. Each `match` is exhaustive, so that a new command
//! or request does not compile until it is decided here.

use agent_acl::{Access, Authorizer, Resource, Scope};
use agent_store::command::{
    AclCommand, Command, Deregistration, KvCommand, NodeFields, Outcome, PreparedQueryCommand, Registration,
    SessionCommand, TxnOp,
};
use agent_store::query::NodeHealth;
use agent_store::{SERF_HEALTH, Store, is_same_name};
use uuid::Uuid;

use super::calls::txn::{denied_operations, may_read};
use super::wire::Request;

/// Whether a request may be executed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Decision {
    Allowed,
    Denied,
    /// The permissions depend on something that does not exist.
    Refused(String),
    /// Nothing is written, and this is the outcome.
    Outcome(Outcome),
}

impl From<bool> for Decision {
    fn from(is_allowed: bool) -> Self {
        if is_allowed { Self::Allowed } else { Self::Denied }
    }
}

/// Whether anybody may ask, even with a token that does not exist.
pub(super) fn is_public(request: &Request) -> bool {
    match request {
        // Consul: anybody may know the addresses of the servers.
        Request::RaftPeers { .. } => true,
        // Works only while nobody has a token that could permit it.
        Request::Write(_) => is_bootstrap(request),
        _ => false,
    }
}

pub(super) fn is_bootstrap(request: &Request) -> bool {
    matches!(request, Request::Write(Command::Acl(command)) if matches!(**command, AclCommand::Bootstrap { .. }))
}

/// Decides about every request but reads.
pub(super) fn decide(request: &Request, view: &Store, token: &Authorizer) -> Decision {
    match request {
        Request::Write(command) => command_decision(command, view, token),
        // Public.
        Request::RaftPeers { .. } => Decision::Allowed,
        Request::Operate(_) | Request::RemovePeer(_) => token.allows_scope(Scope::Operator, Access::Write).into(),
        Request::Health => token.allows_scope(Scope::Operator, Access::Read).into(),
        Request::RenewSession(id) => may_change_session(view, *id, token).into(),
        // The archive has the secrets of all tokens.
        Request::OpenSnapshot { .. } | Request::ReadSnapshot { .. } => {
            token.allows_scope(Scope::Acl, Access::Write).into()
        }
        // The server takes the token off and turns a read into its call before it asks.
        Request::Read { .. } | Request::Call { .. } | Request::WithToken { .. } | Request::ExecuteQuery { .. } => {
            Decision::Denied
        }
    }
}

fn command_decision(command: &Command, view: &Store, token: &Authorizer) -> Decision {
    match command {
        Command::Register(registration) => register_decision(registration, view, token),
        Command::Deregister(what) => deregister_decision(what, view, token),
        Command::Kv(command) => may_write_keys(command, token).into(),
        Command::Autopilot(_) => token.allows_scope(Scope::Operator, Access::Write).into(),
        Command::Session(SessionCommand::Create(session)) => {
            writes_on_node(Resource::Session, &session.node, view, token).into()
        }
        Command::Session(SessionCommand::Destroy { id }) => may_change_session(view, *id, token).into(),
        // Only the leader proposes it, for itself.
        Command::Session(SessionCommand::Expire { .. }) => Decision::Denied,
        Command::Txn(operations) => {
            let errors =
                denied_operations(operations.iter().map(|operation| may_operate(operation, operations, view, token)));
            if errors.is_empty() { Decision::Allowed } else { Decision::Outcome(Outcome::Txn(Box::new(Err(errors)))) }
        }
        Command::PreparedQuery(command) => may_change_query(command, view, token).into(),
        Command::Restore(_) => token.allows_scope(Scope::Acl, Access::Write).into(),
        Command::Acl(command) => match &**command {
            // Works only while there is no token that could permit it.
            AclCommand::Bootstrap { .. } => Decision::Allowed,
            // Only the leader proposes these, for itself.
            AclCommand::ExpireTokens { .. } | AclCommand::AddBuiltin(_) | AclCommand::Adopt(_) => Decision::Denied,
            AclCommand::CreateToken(_)
            | AclCommand::UpdateToken(_)
            | AclCommand::DeleteToken { .. }
            | AclCommand::CreatePolicy(_)
            | AclCommand::UpdatePolicy(_)
            | AclCommand::DeletePolicy { .. }
            | AclCommand::CreateRole(_)
            | AclCommand::UpdateRole(_)
            | AclCommand::DeleteRole { .. } => token.allows_scope(Scope::Acl, Access::Write).into(),
        },
    }
}

fn may_write_keys(command: &KvCommand, token: &Authorizer) -> bool {
    match command {
        KvCommand::Set { key, .. }
        | KvCommand::Cas { key, .. }
        | KvCommand::Delete { key }
        | KvCommand::DeleteCas { key, .. } => token.allows(Resource::Key, key, Access::Write),
        KvCommand::Lock(fields) | KvCommand::Unlock(fields) => token.allows(Resource::Key, &fields.key, Access::Write),
        KvCommand::DeleteTree { prefix } => token.allows_all_below(Resource::Key, prefix, Access::Write),
    }
}

/// Finds the service as the store does: without regard to case.
fn name_of_service<'a>(node: Option<&'a NodeHealth>, id: &str) -> Option<&'a str> {
    let service = node?.services.iter().find(|service| is_same_name(&service.fields.id, id))?;
    Some(&service.fields.name)
}

/// Whether the token may write a resource of the node, under the given name and under the stored one: the store finds
/// nodes without regard to case, and rules do not.
fn writes_on_node(resource: Resource, name: &str, view: &Store, token: &Authorizer) -> bool {
    let may_write = |name: &str| token.allows(resource, name, Access::Write);
    may_write(name) && view.node_name(name).is_none_or(may_write)
}

/// A node replaces the one that has its ID.
fn may_put_node(node: &NodeFields, view: &Store, token: &Authorizer) -> bool {
    let may_write = |name: &str| writes_on_node(Resource::Node, name, view, token);
    may_write(&node.name) && view.node_name_by_id(&node.id).is_none_or(may_write)
}

/// Whether a check may take this ID: the token could deregister the check that has it. Gossip's check belongs to the
/// node before it exists.
fn may_replace_check(node: &str, id: &str, view: &Store, token: &Authorizer) -> bool {
    let is_own = |service: &str| !service.is_empty() && token.allows(Resource::Service, service, Access::Write);
    let is_free = !is_same_name(id, SERF_HEALTH) && view.service_of_check(node, id).is_none_or(is_own);
    is_free || writes_on_node(Resource::Node, node, view, token)
}

/// Consul: a registration needs the permissions for what it changes, so that services can be registered together with their
/// node by a token that may not change the node.
fn register_decision(registration: &Registration, view: &Store, token: &Authorizer) -> Decision {
    let Registration { node: fields, skip_node_update, service, checks } = registration;
    let found = view.node_health(&fields.name);
    let writes_service = |name: &str| token.allows(Resource::Service, name, Access::Write);
    let writes_node = || writes_on_node(Resource::Node, &fields.name, view, token);
    let is_node_changed = match &found {
        Some(found) => !skip_node_update && found.node.fields != *fields,
        None => true,
    };
    if is_node_changed && !may_put_node(fields, view, token) {
        return Decision::Denied;
    }
    if let Some(service) = service {
        let replaced = name_of_service(found.as_ref(), &service.id);
        let writes_destination = service.destination().as_deref().is_none_or(writes_service);
        if !writes_service(&service.name) || !replaced.is_none_or(writes_service) || !writes_destination {
            return Decision::Denied;
        }
    }
    for check in checks {
        let is_allowed = match (&*check.service_id, service) {
            ("", _) => writes_node(),
            (id, Some(service)) if is_same_name(&service.id, id) => writes_service(&service.name),
            (id, _) => match name_of_service(found.as_ref(), id) {
                Some(service) => writes_service(service),
                None => return Decision::Refused(format!("Unknown service '{id}' for check '{}'", check.id)),
            },
        };
        if !is_allowed || !may_replace_check(&fields.name, &check.id, view, token) {
            return Decision::Denied;
        }
    }
    Decision::Allowed
}

fn deregister_decision(what: &Deregistration, view: &Store, token: &Authorizer) -> Decision {
    let name = match what {
        Deregistration::Node { node } | Deregistration::Service { node, .. } | Deregistration::Check { node, .. } => {
            node
        }
    };
    if writes_on_node(Resource::Node, name, view, token) {
        return Decision::Allowed;
    }
    let found = view.node_health(name);
    let service = match what {
        Deregistration::Node { .. } => "",
        Deregistration::Service { service_id, .. } => match name_of_service(found.as_ref(), service_id) {
            Some(service) => service,
            None => return Decision::Refused(format!("Unknown service '{service_id}'")),
        },
        Deregistration::Check { check_id, .. } => {
            let checks = found.as_ref().map(|node| &*node.checks).unwrap_or_default();
            match checks.iter().find(|check| is_same_name(&check.fields.id, check_id)) {
                Some(check) => &check.service_name,
                None => return Decision::Refused(format!("Unknown check '{check_id}'")),
            }
        }
    };
    (!service.is_empty() && token.allows(Resource::Service, service, Access::Write)).into()
}

/// A session that does not exist is not changed.
fn may_change_session(view: &Store, id: Uuid, token: &Authorizer) -> bool {
    view.session(id).is_none_or(|session| token.allows(Resource::Session, &session.fields.node, Access::Write))
}

fn may_change_query(command: &PreparedQueryCommand, view: &Store, token: &Authorizer) -> bool {
    let may_write = |name: Option<&str>| name.is_none_or(|name| token.allows(Resource::Query, name, Access::Write));
    let may_change = |id: Uuid| view.prepared_query(id).is_none_or(|query| may_write(query.fields.acl_name()));
    match command {
        PreparedQueryCommand::Create(query) => may_write(query.acl_name()),
        PreparedQueryCommand::Update(query) => may_write(query.acl_name()) && may_change(query.id),
        PreparedQueryCommand::Delete { id } => may_change(*id),
    }
}

/// Whether one of the operations registers this service. That one needs the permissions for it.
fn registers(operations: &[TxnOp], name: &str, id: &str) -> bool {
    operations.iter().any(|operation| match operation {
        TxnOp::Service { node, service, .. } => is_same_name(node, name) && is_same_name(&service.id, id),
        _ => false,
    })
}

fn may_operate(operation: &TxnOp, all: &[TxnOp], view: &Store, token: &Authorizer) -> bool {
    let writes_service = |name: &str| token.allows(Resource::Service, name, Access::Write);
    match operation {
        TxnOp::Read(read) => may_read(read, token),
        TxnOp::Kv(command) => may_write_keys(command, token),
        TxnOp::Node { node, .. } => may_put_node(node, view, token),
        TxnOp::Service { node: name, service, .. } => {
            let found = view.node_health(name);
            let replaced = name_of_service(found.as_ref(), &service.id);
            let writes_destination = service.destination().as_deref().is_none_or(writes_service);
            writes_service(&service.name) && replaced.is_none_or(writes_service) && writes_destination
        }
        TxnOp::Check { node, check, .. } if !may_replace_check(node, &check.id, view, token) => false,
        TxnOp::Check { node: name, check, .. } => match &*check.service_id {
            "" => writes_on_node(Resource::Node, name, view, token),
            // The store refuses a check of an unknown service, unless an earlier operation registers it.
            id => match name_of_service(view.node_health(name).as_ref(), id) {
                Some(service) => writes_service(service),
                None => registers(all, name, id) || writes_on_node(Resource::Node, name, view, token),
            },
        },
        TxnOp::Deregister { what, .. } => deregister_decision(what, view, token) == Decision::Allowed,
    }
}
