//! The RPC methods for the catalog, keys, sessions, prepared queries and gossip, other than plain reads of the state.

use std::net::IpAddr;

use agent_backend::calls::catalog::{NodeDump, NodeInfo};
use agent_backend::calls::session::SessionGet;
use agent_backend::operations::session::RenewSession;
use agent_backend::{ReadOptions, id};
use agent_definitions::{catalog, txn};
use agent_filter::INSTANCE;
use agent_gossip::is_valid_coordinate;
use agent_prepared_query::{Executed, Execution, PreparedQueries};
use agent_rpc::msgpack::{EMPTY, Json, encode};
use agent_store::command::{Command, PreparedQueryCommand, SessionCommand, TxnOp, TxnRead};
use agent_store::query::{InstanceHealth, NodeHealth, Session};
use agent_user_events::payload::serf_name;
use bytes::Bytes;
use serde::Deserialize;
use shared_acl::{Access, ReadFilter, Resource};
use shared_api::coordinate::Coordinate;
use shared_api::encoding::ByteString;
use shared_api::health::ServiceEntry;
use shared_api::kv::KvPair;
use shared_api::prepared_query::{PreparedQuery as ConsulQuery, QueryDns};
use shared_api::session::Session as ConsulSession;
use shared_go::unmarshal::Fields;
use uuid::Uuid;

use super::Context;
use super::reads::session::named_session;
use super::request::{apply, edit, write};
use super::transaction::key_fields;
use crate::incoming::{Answered, Incoming, Meta, MethodError, Source};

pub(super) async fn nothing(_: &Context, _: Incoming) -> Answered {
    Ok(EMPTY.to_vec())
}

pub(super) async fn datacenters(context: &Context, _: Incoming) -> Answered {
    Ok(encode(&context.backend.datacenters().await?))
}

pub(super) async fn register(context: &Context, mut incoming: Incoming) -> Answered {
    let Json(definition) = incoming.take_arguments()?;
    let registration = catalog::registration(&Fields::from(definition), &context.datacenter);
    write(&incoming.backend, registration.map_err(MethodError::rejected)?.into()).await?;
    Ok(EMPTY.to_vec())
}

pub(super) async fn deregister(_: &Context, mut incoming: Incoming) -> Answered {
    let Json(definition) = incoming.take_arguments()?;
    let what = catalog::deregistration(&Fields::from(definition)).map_err(MethodError::rejected)?;
    write(&incoming.backend, Command::Deregister(what)).await?;
    Ok(EMPTY.to_vec())
}

/// The instances of all services, or of one kind.
pub(super) async fn service_dump(_: &Context, mut incoming: Incoming) -> Answered {
    #[derive(Default, Deserialize)]
    #[serde(rename_all = "PascalCase", default)]
    struct Arguments {
        service_kind: String,
        use_service_kind: bool,
    }
    let Arguments { service_kind, use_service_kind } = incoming.take_arguments()?;
    let filter = incoming.filter(&INSTANCE)?;
    let (meta, nodes) = incoming.read(NodeDump).await?;
    let is_wanted = |found: &InstanceHealth| !use_service_kind || found.service.fields.kind == service_kind;
    let found = nodes.iter().flat_map(NodeHealth::instances).filter(is_wanted).filter(|found| filter.matches(found));
    Ok(meta.with("Nodes", &Vec::from_iter(found.map(|found| ServiceEntry::from(&found)))))
}

#[derive(Debug, Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
struct KeyWrite {
    op: String,
    dir_ent: KvPair<ByteString>,
}

pub(super) async fn write_key(_: &Context, mut incoming: Incoming) -> Answered {
    let KeyWrite { op, dir_ent } = incoming.take_arguments()?;
    let (fields, value) = key_fields(&op, dir_ent)?;
    let has_session = fields["Session"] != "";
    match txn::parse_kv(&Fields::from(fields), &op, value).map_err(MethodError::rejected)? {
        TxnOp::Kv(command) => {
            // Consul: the reply is meaningful only for a check-and-set or a lock operation; other writes reply false.
            Ok(encode(&apply(&incoming.backend, command).await?.unwrap_or(false)))
        }
        // An unlock with a malformed session ID fails without an error, since no such session can hold the key.
        TxnOp::Read(TxnRead::Invalid(_)) if op == "unlock" && has_session => Ok(encode(&false)),
        TxnOp::Read(TxnRead::Invalid(reason)) => Err(MethodError::Rejected(reason)),
        _ => Err(MethodError::Rejected(format!("Invalid KVS operation {op:?}"))),
    }
}

#[derive(Debug, Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
struct SessionWrite {
    op: String,
    session: ConsulSession,
}

pub(super) async fn write_session(_: &Context, mut incoming: Incoming) -> Answered {
    let SessionWrite { op, mut session } = incoming.take_arguments()?;
    match &*op {
        "create" => {
            if session.node.is_empty() {
                return Err(MethodError::rejected("Must provide Node"));
            }
            if !matches!(&*session.behavior, "" | "release" | "delete") {
                return Err(MethodError::Rejected(format!("Invalid Behavior setting '{}'", session.behavior)));
            }
            session.id = Uuid::new_v4().to_string();
            let id = session.id.clone();
            let fields = Session::try_from(session).map_err(MethodError::rejected)?.fields;
            apply(&incoming.backend, SessionCommand::Create(Box::new(fields))).await?;
            Ok(encode(&id))
        }
        "destroy" => {
            let id = id::session(&session.id);
            apply(&incoming.backend, SessionCommand::Destroy { id }).await?;
            Ok(encode(""))
        }
        _ => Err(MethodError::Rejected(format!("Invalid session operation {op:?}"))),
    }
}

pub(super) async fn renew_session(_: &Context, mut incoming: Incoming) -> Answered {
    let SessionGet { id } = named_session(&mut incoming)?;
    let session = incoming.backend.perform(RenewSession(id)).await?;
    let index = session.as_ref().map_or(1, |session| session.modify_index);
    let sessions = session.map(|session| [ConsulSession::from(&*session)]);
    Ok(Meta::at(index).with("Sessions", &sessions))
}

#[derive(Debug, Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
struct PreparedQueryWrite {
    op: String,
    query: ConsulQuery,
}

pub(super) async fn write_prepared_query(_: &Context, mut incoming: Incoming) -> Answered {
    let PreparedQueryWrite { op, mut query } = incoming.take_arguments()?;
    if query.service.needs_peering() {
        return Err(MethodError::Peering);
    }
    if op == "create" {
        if !query.id.is_empty() {
            return Err(MethodError::rejected("ID must be empty when creating a new prepared query"));
        }
        query.id = Uuid::new_v4().to_string();
    }
    let id = query.id.clone();
    let failed = |error| MethodError::Rejected(format!("Prepared Query lookup failed: {error}"));
    let uuid = id::parse(&id, "prepared query").map_err(failed)?;
    let command = match &*op {
        "delete" => PreparedQueryCommand::Delete { id: uuid },
        "create" | "update" => {
            let fields = agent_prepared_query::define(&incoming.backend, uuid, query).await?;
            let fields = Box::new(fields.map_err(MethodError::rejected)?);
            if op == "create" { PreparedQueryCommand::Create(fields) } else { PreparedQueryCommand::Update(fields) }
        }
        _ => return Err(MethodError::Rejected(format!("Unknown prepared query operation: {op}"))),
    };
    edit(&incoming, command).await?;
    Ok(encode(&id))
}

#[derive(Debug, Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
struct QueryExecution {
    #[serde(rename = "QueryIDOrName")]
    id_or_name: String,
    /// The most instances to return; 0 or less means no limit.
    limit: i64,
    /// Asks only for instances in the service mesh. Quorate has no mesh, so the result is empty.
    connect: bool,
    /// The prepared query that the other datacenter has failed over to this one.
    query: ConsulQuery,
    /// The agent that received the request to execute the query.
    agent: Source,
}

fn queries(context: &Context, incoming: &Incoming, agent: Source) -> PreparedQueries {
    PreparedQueries { backend: incoming.backend.clone(), lan: Some(context.lan.clone()), node_name: agent.node }
}

fn failed(error: agent_prepared_query::Error) -> MethodError {
    match error {
        agent_prepared_query::Error::Backend(error) => error.into(),
        error => MethodError::rejected(error),
    }
}

fn meta(of: &Executed) -> Meta {
    Meta {
        known_leader: of.known_leader,
        last_contact_ms: of.last_contact_ms,
        is_filtered: of.is_filtered,
        ..Meta::at(0)
    }
}

pub(super) async fn explain(context: &Context, mut incoming: Incoming) -> Answered {
    let QueryExecution { id_or_name, agent, .. } = incoming.take_arguments()?;
    let options = incoming.args.without_blocking();
    let resolved = queries(context, &incoming, agent).resolve(&id_or_name, options).await.map_err(failed)?;
    incoming.require(Resource::Query, &resolved.query.fields.name, Access::Read).await?;
    Ok(meta(&resolved).with("Query", &ConsulQuery::from(&resolved.query)))
}

pub(super) async fn execute(context: &Context, mut incoming: Incoming) -> Answered {
    let QueryExecution { id_or_name, limit, connect, agent, .. } = incoming.take_arguments()?;
    let source = &incoming.args.source;
    let options = incoming.args.without_blocking();
    let client = source.ip.parse().unwrap_or(IpAddr::from([0, 0, 0, 0]));
    let execution = Execution { id_or_name: &id_or_name, near: &source.node, client, options };
    let executed = queries(context, &incoming, agent).execute(execution).await.map_err(failed)?;
    Ok(encode_executed(&executed, limit, connect))
}

/// Executes a prepared query that another datacenter sends here as its failover.
pub(super) async fn execute_remote(context: &Context, mut incoming: Incoming) -> Answered {
    let QueryExecution { query, limit, connect, agent, .. } = incoming.take_arguments()?;
    let executed = queries(context, &incoming, agent).execute_given(query, incoming.args.without_blocking()).await;
    Ok(encode_executed(&executed.map_err(failed)?, limit, connect))
}

fn encode_executed(executed: &Executed, limit: i64, connect: bool) -> Vec<u8> {
    let limit = usize::try_from(limit).ok().filter(|limit| *limit > 0).unwrap_or(usize::MAX);
    let limit = if connect { 0 } else { limit };
    let nodes: Vec<_> = executed.instances.iter().take(limit).map(ServiceEntry::from).collect();
    let fields = &executed.query.fields;
    let answer = meta(executed).write().field("Service", &fields.service.service).field("Nodes", &nodes);
    let answer = answer.field("DNS", &QueryDns { ttl: fields.dns_ttl.clone() });
    answer.field("Datacenter", &executed.datacenter).field("Failovers", &executed.failovers).finish()
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct CoordinateUpdate {
    #[serde(default)]
    node: String,
    coord: Coordinate,
    #[serde(default)]
    segment: String,
}

pub(super) async fn update_coordinate(context: &Context, mut incoming: Incoming) -> Answered {
    let CoordinateUpdate { node, coord, segment } = incoming.take_arguments()?;
    incoming.require(Resource::Node, &node, Access::Write).await?;
    if !is_valid_coordinate(&coord) {
        return Err(MethodError::rejected("invalid coordinate"));
    }
    // A coordinate for a network segment is ignored without an error. Consul stores it.
    if segment.is_empty() {
        incoming.backend.set_coordinate(&context.lan, &node, coord).await?;
    }
    Ok(EMPTY.to_vec())
}

pub(super) async fn server_coordinates(context: &Context, _: Incoming) -> Answered {
    Ok(encode(&context.backend.server_coordinates().await?))
}

pub(super) async fn node_coordinates(context: &Context, mut incoming: Incoming) -> Answered {
    let NodeInfo { node } = incoming.take_arguments()?;
    coordinates(context, incoming, Some(node)).await
}

/// The coordinates of one node, or of all.
pub(super) async fn coordinates(context: &Context, incoming: Incoming, node: Option<String>) -> Answered {
    let coordinates = context.backend.node_coordinates(&context.lan, node.as_deref(), incoming.args.options()).await;
    let index = coordinates.index();
    let mut entries = coordinates.entries;
    let token = incoming.backend.authorizer().await?;
    let token = ReadFilter::new(&token);
    entries.retain(|entry| token.reads(Resource::Node, &entry.node));
    let known_leader = coordinates.known_leader;
    Ok(Meta { known_leader, is_filtered: token.is_filtered(), ..Meta::at(index) }.with("Coordinates", &entries))
}

#[derive(Debug, Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
struct UserEvent {
    name: String,
    /// The payload of the user event, already encoded for gossip.
    payload: Bytes,
}

pub(super) async fn fire_event(context: &Context, mut incoming: Incoming) -> Answered {
    let UserEvent { name, payload } = incoming.take_arguments()?;
    incoming.require(Resource::Event, &name, Access::Write).await?;
    let fired = context.lan.fire(serf_name(&name), payload.into()).await;
    fired.map_err(|error| MethodError::rejected(agent_user_events::Error::from(error)))?;
    Ok(Meta::at(0).write().finish())
}

/// Answers with empty central settings for a service, since Quorate stores none. Without an answer, clients would not
/// register proxies.
pub(super) async fn resolve_service_config(_: &Context, incoming: Incoming) -> Answered {
    let settings = read_empty_table(&incoming).await.write();
    let settings = settings.field("ProxyConfig", &None::<()>).field("UpstreamIDConfigs", &None::<()>);
    // Consul: the reply is one string that holds the encoded settings.
    Ok(encode(&Bytes::from(settings.finish())))
}

pub(super) async fn list_config_entries(_: &Context, mut incoming: Incoming) -> Answered {
    #[derive(Default, Deserialize)]
    #[serde(rename_all = "PascalCase", default)]
    struct Arguments {
        kind: String,
    }
    let Arguments { kind } = incoming.take_arguments()?;
    incoming.backend.authorizer().await?;
    let list = read_empty_table(&incoming).await.write().field("Kind", &kind).finish();
    // Consul: the reply is one string that holds the number of entries, their kind, and the list.
    Ok(encode(&Bytes::from([encode(&0), encode(&kind), list].concat())))
}

/// Returns the metadata of a table that is always empty. A blocking query waits for its whole time, since nothing can
/// change.
async fn read_empty_table(incoming: &Incoming) -> Meta {
    let ReadOptions { min_index, wait, .. } = incoming.args.options();
    if min_index > 0 {
        tokio::time::sleep(incoming.backend.options().wait(wait)).await;
    }
    Meta::at(1)
}
