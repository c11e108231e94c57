//! Answers a call. Reads of the state are in `question` and `answer`; here is everything else.

use std::net::IpAddr;
use std::sync::Arc;

use agent_acl::{Access, Resource};
use agent_archive::catalog_rows::Instance;
use agent_archive::{from_prepared_query, from_session, record, to_prepared_query, to_session};
use agent_backend::{Backend, Consistency, ReadOptions};
use agent_filter::Filter;
use agent_http::server_methods as shared_with_http;
use agent_prepared_query::{Executed, Execution, PreparedQueries};
use agent_rpc::document::{EMPTY, Json, decode, encode};
use agent_store::command::{Command, Outcome, PreparedQueryCommand, SessionCommand, TxnOp, TxnRead};
use agent_store::query::{Answer, Check, Query};
use agent_user_events::payload::serf_name;
use bytes::Bytes;
use futures_util::FutureExt;
use serde::{Deserialize, Serialize};
use shared_api::coordinate::Coordinate;
use uuid::Uuid;

use super::answer::{Meta, Selection, render};
use super::question::{Question, Source, schema};
use super::request::{require, text, write, wrong_answer};
use super::transaction::{self, key_fields};
use super::{Context, access_control, operator};

/// Consul's text for the service mesh. There is none here.
const NO_MESH: &str = "Connect must be enabled in order to use this endpoint";
/// Methods of the service mesh, and that of `auto_encrypt`.
const MESH: [&str; 9] = [
    "AutoEncrypt.",
    "Catalog.GatewayServices",
    "Catalog.ServiceList",
    "ConfigEntry.",
    "ConnectCA.",
    "DiscoveryChain.",
    "FederationState.",
    "Intention.",
    "Internal.GatewayServiceDump",
];

/// Answers a call. The error has the text that clients look for.
pub async fn call(context: &Context, method: &str, arguments: Bytes) -> Result<Vec<u8>, String> {
    let question: Question = decode(&arguments)?;
    match method {
        // These belong to no datacenter.
        "Status.Ping" => return Ok(EMPTY.to_vec()),
        "Catalog.ListDatacenters" => {
            return Ok(encode(&shared_with_http::datacenters(&context.datacenter, context.wan.as_ref())));
        }
        "Coordinate.ListDatacenters" => {
            let pool = context.wan.as_ref().unwrap_or(&context.lan);
            return Ok(encode(&shared_with_http::server_coordinates(pool).await));
        }
        _ if question.datacenter != context.datacenter => return Err("No path to datacenter".to_owned()),
        _ => {}
    }
    let backend = context.backend.with_sent_token(question.token.as_str());
    if let Some(query) = question.query(method) {
        // Many of these wait for minutes.
        drop(arguments);
        return read(context, &backend, method, &question, query?).await;
    }
    call_other(context, &backend, method, &question, &arguments).boxed().await
}

async fn call_other(
    context: &Context,
    backend: &Backend,
    method: &str,
    question: &Question,
    arguments: &[u8],
) -> Result<Vec<u8>, String> {
    if let Some(of_access_control) = method.strip_prefix("ACL.") {
        return access_control::call(context, backend, of_access_control, question, arguments).await;
    }
    if let Some(of_operator) = method.strip_prefix("Operator.") {
        return operator::call(backend, of_operator, question, arguments).await;
    }
    match method {
        "Status.Leader" => Ok(encode(&backend.raft_peers(Consistency::Stale).await.map_err(text)?.leader)),
        "Status.Peers" => {
            let raft = backend.raft_peers(Consistency::Stale).await.map_err(text)?;
            Ok(encode(&raft.peers.into_iter().map(|peer| peer.address).collect::<Vec<_>>()))
        }
        "Catalog.Register" => {
            let Json(definition) = decode(arguments)?;
            write(backend, shared_with_http::registration(definition, &context.datacenter)?).await?;
            Ok(EMPTY.to_vec())
        }
        "Catalog.Deregister" => {
            let Json(definition) = decode(arguments)?;
            write(backend, shared_with_http::deregistration(definition)?).await?;
            Ok(EMPTY.to_vec())
        }
        "Coordinate.Update" => update_coordinate(context, backend, question, arguments).await,
        "Coordinate.ListNodes" | "Coordinate.Node" => coordinates(context, backend, method, question).await,
        "KVS.Apply" => write_key(backend, arguments).await,
        "Session.Apply" => write_session(backend, arguments).await,
        "Session.Renew" => {
            let id = shared_with_http::id(&question.session_id, "session")?;
            let session = backend.renew_session(id).await.map_err(text)?;
            let index = session.as_ref().map_or(1, |session| session.modify_index);
            let sessions = session.map(|session| [from_session(&session)]);
            Ok(Meta { index, known_leader: true, last_contact_ms: 0 }.write().field("Sessions", &sessions).finish())
        }
        "Txn.Apply" => transaction::apply(context, backend, arguments).await,
        "Txn.Read" => transaction::read(context, backend, question, arguments).await,
        "PreparedQuery.Apply" => write_prepared_query(backend, arguments).await,
        "PreparedQuery.Execute" | "PreparedQuery.Explain" => {
            execute(context, backend, method, question, arguments).await
        }
        "Internal.EventFire" => fire_event(context, backend, arguments).await,
        "ConfigEntry.ResolveServiceConfig" => Ok(resolve_service_config(backend, question).await),
        _ if MESH.iter().any(|of_mesh| method.starts_with(of_mesh)) => Err(NO_MESH.to_owned()),
        _ => Err(format!("rpc: can't find method {method}")),
    }
}

async fn read(
    context: &Context,
    backend: &Backend,
    method: &str,
    question: &Question,
    query: Query,
) -> Result<Vec<u8>, String> {
    let mut selection = Selection::default();
    if let Some(schema) = schema(method).filter(|_| !question.filter.is_empty()) {
        let filter = Filter::compile(&question.filter, schema);
        let failed = |error| format!("Failed to create boolean expression evaluator: {error}");
        selection.filter = Some(filter.map_err(failed)?);
    }
    let mut reply = backend.read(query, question.options()).boxed().await.map_err(text)?;
    let mut meta = Meta::new(&reply);
    let options = ReadOptions { consistency: Consistency::Stale, ..ReadOptions::default() };
    match &mut reply.answer {
        // The node as our own anti-entropy reads it, so that a restored one is registered again.
        Answer::Node(Some(found)) if question.is_sync(method) => {
            let node = Query::NodeHealth { node: Some(question.node.clone()) };
            if let Answer::NodeHealth(mut nodes) = context.backend.read(node, options).await.map_err(text)?.answer
                && let Some(for_agent) = nodes.pop()
            {
                found.node = for_agent.node;
            }
        }
        // From index 1 on, a blocking query waits until the node exists. One that the token may not read keeps its index.
        Answer::Node(None) if require(backend, Resource::Node, &question.node, Access::Read).await.is_ok() => {
            meta.index = 1;
        }
        // Only the services know whether their tags are absent or empty.
        Answer::Checks(checks) if method == "Health.NodeChecks" && checks.iter().any(is_untagged) => {
            let node = Query::Node { node: question.node.clone() };
            if let Answer::Node(Some(found)) = context.backend.read(node, options).await.map_err(text)?.answer {
                selection.services = found.services;
            }
        }
        _ => {}
    }
    if !question.source.node.is_empty() {
        selection.near = context.lan.distances_from(&question.source.node).await;
    }
    if method == "PreparedQuery.Get" && matches!(&reply.answer, Answer::PreparedQueries(found) if found.is_empty()) {
        return Err(agent_prepared_query::Error::NotFound.to_string());
    }
    render(method, question, &selection, meta, reply.answer).ok_or_else(wrong_answer)
}

/// Whether the check is of a service without tags.
fn is_untagged(check: &Arc<Check>) -> bool {
    check.service_tags.is_empty() && !check.fields.service_id.is_empty()
}

#[derive(Debug, Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
struct KeyWrite {
    op: String,
    dir_ent: record::KeyEntry,
}

async fn write_key(backend: &Backend, arguments: &[u8]) -> Result<Vec<u8>, String> {
    let KeyWrite { op, dir_ent } = decode(arguments)?;
    let (fields, value) = key_fields(&op, dir_ent)?;
    let has_session = fields["Session"] != "";
    match shared_with_http::key_operation(&op, fields, value)? {
        TxnOp::Kv(command) => {
            // Consul: only the outcome of a condition or a lock counts.
            Ok(encode(&matches!(write(backend, Command::Kv(command)).await?, Outcome::Cas(true))))
        }
        // No session with such an ID holds the key.
        TxnOp::Read(TxnRead::Invalid(_)) if op == "unlock" && has_session => Ok(encode(&false)),
        TxnOp::Read(TxnRead::Invalid(reason)) => Err(reason),
        _ => Err(format!("Invalid KVS operation {op:?}")),
    }
}

#[derive(Debug, Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
struct SessionWrite {
    op: String,
    session: record::Session,
}

async fn write_session(backend: &Backend, arguments: &[u8]) -> Result<Vec<u8>, String> {
    let SessionWrite { op, mut session } = decode(arguments)?;
    match &*op {
        "create" => {
            if session.node.is_empty() {
                return Err("Must provide Node".to_owned());
            }
            if !matches!(&*session.behavior, "" | "release" | "delete") {
                return Err(format!("Invalid Behavior setting '{}'", session.behavior));
            }
            session.id = Uuid::new_v4().to_string();
            let id = session.id.clone();
            write(backend, Command::Session(SessionCommand::Create(Box::new(to_session(session)?.fields)))).await?;
            Ok(encode(&id))
        }
        "destroy" => {
            let id = shared_with_http::id(&session.id, "session")?;
            write(backend, Command::Session(SessionCommand::Destroy { id })).await?;
            Ok(encode(""))
        }
        _ => Err(format!("Invalid session operation {op:?}")),
    }
}

#[derive(Debug, Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
struct PreparedQueryWrite {
    op: String,
    query: record::PreparedQuery,
}

async fn write_prepared_query(backend: &Backend, arguments: &[u8]) -> Result<Vec<u8>, String> {
    let PreparedQueryWrite { op, mut query } = decode(arguments)?;
    if op == "create" {
        if !query.id.is_empty() {
            return Err("ID must be empty when creating a new prepared query".to_owned());
        }
        query.id = Uuid::new_v4().to_string();
    }
    let id = query.id.clone();
    let uuid = shared_with_http::id(&id, "prepared query");
    let uuid = uuid.map_err(|error| format!("Prepared Query lookup failed: {error}"))?;
    let command = match &*op {
        "delete" => PreparedQueryCommand::Delete { id: uuid },
        "create" | "update" => {
            let session = std::mem::take(&mut query.session);
            let mut fields = Box::new(to_prepared_query(query)?.fields);
            // A session that cannot exist, until the query itself is found to be valid.
            fields.session = (!session.is_empty()).then(Uuid::nil);
            agent_prepared_query::authorize_template(backend, &fields).await.map_err(text)?;
            agent_prepared_query::validate(&fields)?;
            if !session.is_empty() {
                let invalid = |_| format!("invalid session: index error: {}", shared_with_http::id_fault(&session));
                fields.session = Some(shared_with_http::id(&session, "session").map_err(invalid)?);
            }
            if op == "create" { PreparedQueryCommand::Create(fields) } else { PreparedQueryCommand::Update(fields) }
        }
        _ => return Err(format!("Unknown prepared query operation: {op}")),
    };
    write(backend, Command::PreparedQuery(command)).await?;
    Ok(encode(&id))
}

#[derive(Debug, Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
struct QueryExecution {
    #[serde(rename = "QueryIDOrName")]
    id_or_name: String,
    /// 0 and less: no limit.
    limit: i64,
    /// The agent that asks.
    agent: Source,
}

#[derive(Serialize)]
struct Dns<'a> {
    #[serde(rename = "TTL")]
    ttl: &'a str,
}

async fn execute(
    context: &Context,
    backend: &Backend,
    method: &str,
    question: &Question,
    arguments: &[u8],
) -> Result<Vec<u8>, String> {
    let QueryExecution { id_or_name, limit, agent } = decode(arguments)?;
    let failed = |error| match error {
        agent_prepared_query::Error::Backend(error) => text(error),
        error => error.to_string(),
    };
    let queries = PreparedQueries { backend: backend.clone(), lan: Some(context.lan.clone()), node_name: agent.node };
    let options = ReadOptions { min_index: 0, ..question.options() };
    let meta = |of: &Executed| Meta { index: 0, known_leader: of.known_leader, last_contact_ms: of.last_contact_ms };
    if method == "PreparedQuery.Explain" {
        let resolved = queries.resolve(&id_or_name, options).await.map_err(failed)?;
        require(backend, Resource::Query, &resolved.query.fields.name, Access::Read).await?;
        return Ok(meta(&resolved).write().field("Query", &from_prepared_query(&resolved.query)).finish());
    }
    let client = question.source.ip.parse().unwrap_or(IpAddr::from([0, 0, 0, 0]));
    let execution = Execution { id_or_name: &id_or_name, near: &question.source.node, client, options };
    let executed = queries.execute(execution).await.map_err(failed)?;
    let limit = usize::try_from(limit).ok().filter(|limit| *limit > 0).unwrap_or(usize::MAX);
    let limit = if question.wants_mesh() { 0 } else { limit };
    let nodes: Vec<_> = executed.instances.iter().take(limit).map(Instance::new).collect();
    let fields = &executed.query.fields;
    let answer = meta(&executed).write().field("Service", &fields.service.service).field("Nodes", &nodes);
    let answer = answer.field("DNS", &Dns { ttl: &fields.dns_ttl });
    Ok(answer.field("Datacenter", &context.datacenter).field("Failovers", &0).finish())
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct CoordinateUpdate {
    coord: Coordinate,
    #[serde(default)]
    segment: String,
}

async fn update_coordinate(
    context: &Context,
    backend: &Backend,
    question: &Question,
    arguments: &[u8],
) -> Result<Vec<u8>, String> {
    let CoordinateUpdate { coord, segment } = decode(arguments)?;
    require(backend, Resource::Node, &question.node, Access::Write).await?;
    // Consul: updates for an unknown segment are ignored without an error.
    let node = if segment.is_empty() { question.node.clone() } else { String::new() };
    if context.lan.set_coordinate(node, coord).await {
        Ok(EMPTY.to_vec())
    } else {
        Err("invalid coordinate".to_owned())
    }
}

async fn coordinates(
    context: &Context,
    backend: &Backend,
    method: &str,
    question: &Question,
) -> Result<Vec<u8>, String> {
    if question.min_query_index > 0 {
        context.lan.coordinates_after(question.min_query_index, backend.options().wait(question.wait())).await;
    }
    let (index, mut entries) = shared_with_http::coordinates(&context.lan, &context.backend).await;
    let token = backend.authorizer().await.map_err(text)?;
    if method == "Coordinate.Node" {
        entries.retain(|entry| entry.node == question.node);
    }
    entries.retain(|entry| token.allows(Resource::Node, &entry.node, Access::Read));
    let known_leader = !context.backend.status().leader.is_empty();
    Ok(Meta { index: index.max(1), known_leader, last_contact_ms: 0 }.write().field("Coordinates", &entries).finish())
}

#[derive(Debug, Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
struct UserEvent {
    name: String,
    /// As it is sent by gossip.
    payload: Bytes,
}

async fn fire_event(context: &Context, backend: &Backend, arguments: &[u8]) -> Result<Vec<u8>, String> {
    let UserEvent { name, payload } = decode(arguments)?;
    require(backend, Resource::Event, &name, Access::Write).await?;
    let fired = context.lan.fire(serf_name(&name), payload.into()).await;
    fired.map_err(|error| agent_user_events::Error::from(error).to_string())?;
    Ok(Meta { index: 0, known_leader: true, last_contact_ms: 0 }.write().finish())
}

/// The central settings of a service, of which there are none. Without an answer, clients would not register proxies.
async fn resolve_service_config(backend: &Backend, question: &Question) -> Vec<u8> {
    if question.min_query_index > 0 {
        tokio::time::sleep(backend.options().wait(question.wait())).await;
    }
    let settings = Meta { index: 1, known_leader: true, last_contact_ms: 0 }.write();
    let settings = settings.field("ProxyConfig", &None::<()>).field("UpstreamIDConfigs", &None::<()>);
    // Consul: a string that has the document.
    encode(&Bytes::from(settings.finish()))
}
