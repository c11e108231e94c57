//! PURE: queries of the state as calls, and their answers.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;

use agent_archive::catalog_rows::{Instance, Node, NodeInfo, NodeServices, ServiceNode};
use agent_archive::{record, to_autopilot, to_check, to_key, to_prepared_query, to_service, to_session};
use agent_rpc::document::{StructWriter, decode};
use agent_store::command::CheckStatus;
use agent_store::query::{Answer, InstanceHealth, NodeServices as StoredNodeServices, Query};
use serde::Deserialize;

use super::reply::{Reply, list};
use super::{Call, Caller, access_control, transaction, unsupported};
use crate::query_execution::{ExecutedQuery, QueryExecution};
use crate::wire::Response;
use crate::{Error, ReadOptions};

pub(super) fn call(caller: Caller<'_>, query: &Query, options: ReadOptions) -> Result<Call, Error> {
    select(caller.question(options), query)
}

/// Adds what a query asks for.
fn select(out: StructWriter, query: &Query) -> Result<Call, Error> {
    let instances = |out: StructWriter, service: &str, tag: &Option<String>| {
        let out = out.field("ServiceName", service);
        match tag {
            Some(tag) => out.field("ServiceTags", &[tag]).field("TagFilter", &true),
            None => out,
        }
    };
    let (method, out) = match query {
        Query::Nodes => ("Catalog.ListNodes", out),
        Query::Node { node } => ("Catalog.NodeServices", out.field("Node", node)),
        Query::Services => ("Catalog.ListServices", out),
        Query::ServiceNodes { service, tag } => ("Catalog.ServiceNodes", instances(out, service, tag)),
        Query::NodeChecks { node } => ("Health.NodeChecks", out.field("Node", node)),
        Query::ServiceChecks { service } => ("Health.ServiceChecks", out.field("ServiceName", service)),
        Query::StateChecks { state } => {
            ("Health.ChecksInState", out.field("State", state.map_or("any", CheckStatus::as_str)))
        }
        Query::ServiceHealth { service, tag, .. } => ("Health.ServiceNodes", instances(out, service, tag)),
        Query::NodeHealth { node: Some(node) } => ("Internal.NodeInfo", out.field("Node", node)),
        Query::NodeHealth { node: None } => ("Internal.NodeDump", out),
        Query::KvGet { key } => ("KVS.Get", out.field("Key", key)),
        Query::KvList { prefix } => ("KVS.List", out.field("Key", prefix)),
        // Consul spells it so.
        Query::KvKeys { prefix, separator } => {
            ("KVS.ListKeys", out.field("Prefix", prefix).field("Seperator", separator))
        }
        Query::Autopilot => ("Operator.AutopilotGetConfiguration", out),
        Query::OnNodes { meta, of } => return select(out.field("NodeMetaFilters", meta), of),
        Query::Sessions => ("Session.List", out),
        Query::Session { id } => {
            let id = id.to_string();
            ("Session.Get", out.field("SessionID", &id).field("Session", &id))
        }
        Query::NodeSessions { node } => ("Session.NodeSessions", out.field("Node", node)),
        Query::Txn(reads) => ("Txn.Read", out.field("Ops", &transaction::reads(reads))),
        Query::PreparedQueries => ("PreparedQuery.List", out),
        Query::PreparedQuery { id } => ("PreparedQuery.Get", out.field("QueryID", &id.to_string())),
        Query::ResolvePreparedQuery { id_or_name } => ("PreparedQuery.Explain", out.field("QueryIDOrName", id_or_name)),
        Query::Acl(query) => access_control::select(out, query)?,
        // These need several calls.
        Query::AtAddress { .. } | Query::AclIdentity { .. } | Query::List(_) => return Err(unsupported("this query")),
    };
    Ok(Call::new(method, out))
}

/// Asks for the services with an address of their own.
pub(super) fn services_at(caller: Caller<'_>, address: IpAddr, options: ReadOptions) -> Call {
    Call::new("Catalog.ServiceNodes", caller.question(options).field("ServiceAddress", &address.to_string()))
}

/// The answer to a query. An error: it is not understood.
pub(super) fn response(query: &Query, document: &[u8], datacenter: &str) -> Result<Response, String> {
    match query {
        Query::Nodes => list(document, |node: Node| Ok(node.into_stored()), Answer::Nodes),
        Query::Node { .. } => Reply::<Option<NodeServices<BTreeMap<String, record::Service>>>>::decode(document)?
            .response(|found| found.map_or(Ok(None), node_services).map(Answer::Node)),
        Query::Services => Reply::<BTreeMap<String, Option<Vec<String>>>>::decode(document)?.response(|services| {
            let services = services.into_iter().map(|(name, tags)| (name, tags.unwrap_or_default()));
            Ok(Answer::Services(services.collect()))
        }),
        Query::ServiceNodes { .. } => list(document, ServiceNode::into_stored, Answer::ServiceNodes),
        Query::NodeChecks { .. } | Query::ServiceChecks { .. } | Query::StateChecks { .. } => {
            let convert = |check: record::Check| {
                let node = check.node.clone();
                Ok(Arc::new(to_check(check, &node)))
            };
            list(document, convert, Answer::Checks)
        }
        Query::ServiceHealth { passing_only, .. } => {
            let is_wanted = |found: &InstanceHealth| {
                !passing_only || found.checks.iter().all(|check| check.fields.status == CheckStatus::Passing)
            };
            let to_answer = |found: Vec<InstanceHealth>| Answer::Health(found.into_iter().filter(is_wanted).collect());
            list(document, Instance::into_stored, to_answer)
        }
        Query::NodeHealth { .. } => list(document, |node: NodeInfo| node.into_stored(datacenter), Answer::NodeHealth),
        Query::KvGet { .. } => {
            list(document, to_key, |found| Answer::KvPair(found.into_iter().flatten().next().map(Arc::new)))
        }
        Query::KvList { .. } => {
            // Keys whose names are not UTF-8 are not shown.
            list(document, to_key, |found| Answer::KvPairs(found.into_iter().flatten().map(Arc::new).collect()))
        }
        Query::KvKeys { .. } => {
            let convert = |key: record::Key| Ok(String::from_utf8(key.0.into()).ok());
            list(document, convert, |keys| Answer::KvKeys(keys.into_iter().flatten().collect()))
        }
        Query::Autopilot => {
            let entry = to_autopilot(decode(document)?);
            let index = entry.modify_index.max(1);
            let answer = Answer::Autopilot(Some(Arc::new(entry)));
            Ok(Response::Read { index, answer, known_leader: true, last_contact_ms: 0 })
        }
        Query::OnNodes { of, .. } => response(of, document, datacenter),
        Query::Sessions | Query::Session { .. } | Query::NodeSessions { .. } => {
            list(document, |session| to_session(session).map(Arc::new), Answer::Sessions)
        }
        Query::Txn(_) => transaction::response(document),
        Query::PreparedQueries | Query::PreparedQuery { .. } => {
            list(document, |query| to_prepared_query(query).map(Arc::new), Answer::PreparedQueries)
        }
        Query::ResolvePreparedQuery { .. } => Reply::<record::PreparedQuery>::decode(document)?
            .response(|query| Ok(Answer::PreparedQueries(vec![Arc::new(to_prepared_query(query)?)]))),
        Query::Acl(query) => access_control::response(query, document),
        Query::List(_) | Query::AtAddress { .. } | Query::AclIdentity { .. } => Err("an unexpected answer".to_owned()),
    }
}

fn node_services(found: NodeServices<BTreeMap<String, record::Service>>) -> Result<Option<StoredNodeServices>, String> {
    let Some(node) = found.node.map(Node::into_stored) else { return Ok(None) };
    let services = found.services.into_iter().flatten();
    let services = services.map(|(_, service)| to_service(service, &node.fields.name).map(Arc::new));
    Ok(Some(StoredNodeServices { services: services.collect::<Result<_, _>>()?, node }))
}

/// The first service of a list, alone on its node.
pub(super) fn first_service(document: &[u8]) -> Result<Response, String> {
    Reply::<Vec<ServiceNode>>::decode(document)?.response(|found| {
        let first = found.into_iter().next().map(ServiceNode::into_stored).transpose()?;
        Ok(Answer::Node(first.map(|(node, service)| StoredNodeServices { node, services: vec![service] })))
    })
}

/// The answer to the renewal of a session.
pub(super) fn session(document: &[u8]) -> Result<Response, String> {
    let found = Reply::<Vec<record::Session>>::decode(document)?.rows().into_iter().flatten().next();
    Ok(Response::Session(found.map(|session| to_session(session).map(Arc::new)).transpose()?))
}

/// Has the server execute a prepared query.
pub(super) fn execution(caller: Caller<'_>, query: &QueryExecution, options: ReadOptions) -> Call {
    let QueryExecution { id_or_name, near, client, agent } = query;
    let client = client.to_string();
    let source = BTreeMap::from([("Datacenter", caller.datacenter), ("Node", &**near), ("Ip", &*client)]);
    let agent = BTreeMap::from([("Datacenter", caller.datacenter), ("Node", &**agent)]);
    let out = caller.question(options).field("QueryIDOrName", id_or_name);
    Call::new("PreparedQuery.Execute", out.field("Source", &source).field("Agent", &agent))
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Executed {
    service: String,
    #[serde(rename = "DNS")]
    dns: record::QueryDns,
    nodes: Option<Vec<Instance>>,
    #[serde(default)]
    known_leader: bool,
    /// Nanoseconds.
    #[serde(default)]
    last_contact: i64,
}

pub(super) fn executed(document: &[u8]) -> Result<Response, String> {
    let Executed { service, dns, nodes, known_leader, last_contact } = decode(document)?;
    let instances = nodes.into_iter().flatten().map(Instance::into_stored).collect::<Result<_, _>>()?;
    let last_contact_ms = u64::try_from(last_contact).unwrap_or(0) / 1_000_000;
    let executed = ExecutedQuery { service, dns_ttl: dns.ttl, instances, known_leader, last_contact_ms };
    Ok(Response::Executed(Some(Box::new(executed))))
}

pub(super) fn is_missing_query(error: &Error) -> bool {
    matches!(error.origin(), Error::Refused(text) if text == "Query not found")
}

/// Consul answers some queries for what does not exist with an error, and our servers with nothing.
pub(super) fn response_to_absent(query: &Query, error: &Error) -> Option<Response> {
    let Error::Refused(text) = error.origin() else { return None };
    let answer = match query {
        Query::PreparedQuery { .. } | Query::ResolvePreparedQuery { .. } if is_missing_query(error) => {
            Answer::PreparedQueries(Vec::new())
        }
        Query::Autopilot if text == "autopilot config not initialized yet" => Answer::Autopilot(None),
        _ => return None,
    };
    Some(Response::Read { index: 1, answer, known_leader: true, last_contact_ms: 0 })
}
