//! PURE: commands as calls, and their outcomes.

use agent_archive::{from_autopilot, record};
use agent_rpc::msgpack::{decode, encode};
use agent_store::command::{
    AutopilotCommand, Command, Deregistration, KvCommand, Outcome, PreparedQueryCommand, Registration, SessionCommand,
};
use agent_store::query::{AutopilotEntry, PreparedQuery, Session};
use shared_api::prepared_query::PreparedQuery as ConsulQuery;
use shared_api::session::Session as ConsulSession;
use uuid::Uuid;

use super::records::{key_operation, to_check, to_service};
use super::{Caller, MethodCall, ReplyError, access_control, transaction, unsupported};
use crate::Error;
use crate::calls::ConsulMethod;
use crate::calls::session::SessionGet;

pub(super) fn call(caller: Caller<'_>, command: &Command) -> Result<MethodCall, Error> {
    let out = caller.arguments();
    let (method, out) = match command {
        Command::Register(registration) => {
            let arguments = encode(&to_registration(caller, registration));
            return Ok(MethodCall { method: "Catalog.Register", arguments });
        }
        Command::Deregister(what) => {
            let out = match what {
                Deregistration::Node { node } => out.field("Node", node),
                Deregistration::Service { node, service_id } => out.field("Node", node).field("ServiceID", service_id),
                Deregistration::Check { node, check_id } => out.field("Node", node).field("CheckID", check_id),
            };
            ("Catalog.Deregister", out)
        }
        Command::Kv(command) => {
            let (op, entry) = key_operation(command);
            ("KVS.Apply", out.field("Op", op).field("DirEnt", &entry))
        }
        Command::Autopilot(command) => {
            let (fields, index) = match &**command {
                AutopilotCommand::Set { fields } => (fields, None),
                AutopilotCommand::Cas { fields, index } => (fields, Some(*index)),
            };
            let modify_index = index.unwrap_or(0);
            let config = from_autopilot(&AutopilotEntry { fields: fields.clone(), create_index: 0, modify_index });
            ("Operator.AutopilotSetConfiguration", out.field("Config", &config).field("CAS", &index.is_some()))
        }
        Command::Session(SessionCommand::Create(fields)) => {
            let session = ConsulSession::from(&Session { fields: (**fields).clone(), ..Session::default() });
            // The server chooses the ID.
            let session = ConsulSession { id: String::new(), ..session };
            ("Session.Apply", out.field("Op", "create").field("Session", &session))
        }
        Command::Session(SessionCommand::Destroy { id }) => {
            let session = ConsulSession { id: id.to_string(), ..ConsulSession::default() };
            ("Session.Apply", out.field("Op", "destroy").field("Session", &session))
        }
        Command::PreparedQuery(command) => {
            let (op, query) = prepared_query(command);
            ("PreparedQuery.Apply", out.field("Op", op).field("Query", &query))
        }
        Command::Txn(operations) => ("Txn.Apply", out.field("Ops", &transaction::operations(operations))),
        Command::Acl(command) => access_control::change(out, command)?,
        Command::Session(SessionCommand::Expire { .. }) => return Err(unsupported("the end of an expired session")),
        Command::Restore(_) => return Err(unsupported("restoring a snapshot through a client")),
    };
    Ok(MethodCall::new(method, out))
}

/// Starts the TTL of a session again.
pub(super) fn renewal(caller: Caller<'_>, id: Uuid) -> MethodCall {
    MethodCall::new("Session.Renew", SessionGet { id }.arguments(caller.arguments()))
}

fn to_registration(caller: Caller<'_>, registration: &Registration) -> record::Registration {
    let Registration { node, skip_node_update, service, checks } = registration;
    record::Registration {
        address: node.address.clone(),
        checks: Some(checks.iter().map(|check| to_check(&node.name, check)).collect()),
        datacenter: caller.datacenter.to_owned(),
        id: node.id.clone(),
        node: node.name.clone(),
        node_meta: Some(node.meta.clone()),
        service: service.as_ref().map(to_service),
        skip_node_update: *skip_node_update,
        tagged_addresses: Some(node.tagged_addresses.clone()),
        token: caller.token.to_owned(),
        ..record::Registration::default()
    }
}

fn prepared_query(command: &PreparedQueryCommand) -> (&'static str, ConsulQuery) {
    let (op, fields) = match command {
        PreparedQueryCommand::Create(fields) => ("create", fields),
        PreparedQueryCommand::Update(fields) => ("update", fields),
        PreparedQueryCommand::Delete { id } => {
            return ("delete", ConsulQuery { id: id.to_string(), ..ConsulQuery::default() });
        }
    };
    let mut query = ConsulQuery::from(&PreparedQuery { fields: (**fields).clone(), create_index: 0, modify_index: 0 });
    if op == "create" {
        // The server chooses the ID.
        query.id.clear();
    }
    (op, query)
}

/// The outcome that a server answered. An error: the answer is not understood.
pub(super) fn outcome(command: &Command, document: &[u8]) -> Result<Outcome, ReplyError> {
    match command {
        Command::Kv(KvCommand::Set { .. } | KvCommand::Delete { .. } | KvCommand::DeleteTree { .. }) => {
            Ok(Outcome::Done)
        }
        Command::Kv(_) => Ok(Outcome::Cas(decode(document)?)),
        Command::Autopilot(command) if matches!(**command, AutopilotCommand::Cas { .. }) => {
            Ok(Outcome::Cas(decode(document)?))
        }
        Command::Session(SessionCommand::Create(_)) | Command::PreparedQuery(PreparedQueryCommand::Create(_)) => {
            let id: String = decode(document)?;
            Uuid::try_parse(&id).map(Outcome::Created).map_err(|_| ReplyError::Id(id))
        }
        Command::Txn(_) => Ok(Outcome::Txn(Box::new(transaction::decode_reply(document)?.answer))),
        Command::Acl(command) => access_control::outcome(command, document),
        _ => Ok(Outcome::Done),
    }
}

/// The outcome that stands behind an error, if our servers have no error for it.
pub(super) fn outcome_of_error(command: &Command, error: &Error) -> Option<Outcome> {
    let Error::Refused(text) = error.origin() else { return None };
    match command {
        // Consul, with access control: what does not exist cannot be deregistered.
        Command::Deregister(_) if text.starts_with("Unknown service") || text.starts_with("Unknown check") => {
            Some(Outcome::Done)
        }
        Command::Acl(command) => access_control::outcome_of_error(command, text),
        _ => None,
    }
}
