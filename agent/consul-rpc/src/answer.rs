//! The answers to reads, in the records of Consul's servers.
//!
//! Clients compare what they registered with what comes back, and register it again if it differs. So absent lists and
//! maps stay apart from empty ones.

use std::collections::BTreeMap;
use std::sync::Arc;

use agent_archive::catalog_rows::{Instance, Node, NodeInfo, NodeServices, ServiceNode, check};
use agent_archive::{from_key, from_prepared_query, from_service, from_session, record};
use agent_backend::Reply;
use agent_filter::Filter;
use agent_gossip::Distances;
use agent_http::server_methods::has_tags;
use agent_rpc::document::StructWriter;
use agent_store::query::{Answer, Check, InstanceHealth, NodeHealth, NodeServices as StoredNodeServices, Service};
use serde::Serialize;

use super::question::Question;

/// Consul's `QueryMeta`.
#[derive(Clone, Copy, Debug)]
pub(super) struct Meta {
    /// 0 for what cannot be waited on. A client would repeat a blocking query with 0 at once.
    pub(super) index: u64,
    pub(super) known_leader: bool,
    pub(super) last_contact_ms: u64,
}

impl Meta {
    pub(super) fn new<T>(reply: &Reply<T>) -> Self {
        Self { index: reply.index.max(1), known_leader: reply.known_leader, last_contact_ms: reply.last_contact_ms }
    }

    /// Begins an answer.
    pub(super) fn write(self) -> StructWriter {
        StructWriter::default()
            .field("Index", &self.index)
            .field("KnownLeader", &self.known_leader)
            .field("LastContact", &self.last_contact_ms.saturating_mul(1_000_000))
            .field("ConsistencyLevel", "")
    }
}

/// Selects and orders the rows of an answer.
#[derive(Default)]
pub(super) struct Selection {
    pub(super) filter: Option<Filter>,
    pub(super) near: Option<Distances>,
    /// The services of the node whose checks are listed.
    pub(super) services: Vec<Arc<Service>>,
}

impl Selection {
    fn sort<T>(&self, rows: &mut [T], node: impl Fn(&T) -> &str) {
        if let Some(near) = &self.near {
            near.sort(rows, node);
        }
    }

    fn select<R: Serialize>(&self, rows: impl Iterator<Item = R>) -> Vec<R> {
        match &self.filter {
            None => rows.collect(),
            Some(filter) => {
                rows.filter(|row| serde_json::to_value(row).is_ok_and(|row| filter.matches(&row))).collect()
            }
        }
    }

    /// The services of a node. None for none, unless they were filtered.
    fn services(&self, found: &StoredNodeServices) -> Option<Vec<record::Service>> {
        let is_null = found.services.is_empty() && self.filter.is_none();
        (!is_null).then(|| self.select(found.services.iter().map(|service| from_service(service))))
    }
}

/// The answer to a read. None if the state answered another query.
pub(super) fn render(
    method: &str,
    question: &Question,
    selection: &Selection,
    meta: Meta,
    answer: Answer,
) -> Option<Vec<u8>> {
    let out = meta.write();
    let out = match answer {
        Answer::Nodes(mut nodes) => {
            selection.sort(&mut nodes, |node| &node.fields.name);
            out.field("Nodes", &selection.select(nodes.iter().map(|node| Node::new(node))))
        }
        Answer::Node(found) => render_node(method, question, selection, out, found),
        Answer::Services(services) => out.field("Services", &services),
        Answer::ServiceNodes(mut found) => {
            let tags = question.tags();
            found.retain(|(_, service)| !question.wants_mesh() && has_tags(&tags, &service.fields.tags));
            selection.sort(&mut found, |(node, _)| &node.fields.name);
            let rows = found.iter().map(|(node, service)| ServiceNode::new(node, service));
            out.field("ServiceNodes", &selection.select(rows))
        }
        Answer::Checks(mut checks) => {
            if method == "Health.ChecksInState" && question.state != "any" {
                checks.retain(|check| check.fields.status.as_str() == question.state);
            }
            selection.sort(&mut checks, |check| &check.node);
            let rows = checks.iter().map(|stored| check(stored, &selection.services));
            out.field("HealthChecks", &selection.select(rows))
        }
        Answer::Health(mut found) => {
            let tags = question.tags();
            found.retain(|found| !question.wants_mesh() && has_tags(&tags, &found.service.fields.tags));
            selection.sort(&mut found, |found| &found.node.fields.name);
            out.field("Nodes", &selection.select(found.iter().map(Instance::new)))
        }
        Answer::NodeHealth(nodes) if method == "Internal.ServiceDump" => {
            out.field("Nodes", &selection.select(nodes.iter().flat_map(instances).map(|found| Instance::new(&found))))
        }
        Answer::NodeHealth(nodes) => out.field("Dump", &nodes.iter().map(NodeInfo::new).collect::<Vec<_>>()),
        Answer::KvPair(entry) => out.field("Entries", &entry.map(|entry| [from_key(&entry)])),
        Answer::KvPairs(entries) => {
            out.field("Entries", &none_if_empty(entries.iter().map(|entry| from_key(entry)).collect()))
        }
        Answer::KvKeys(keys) => out.field("Keys", &none_if_empty(keys)),
        Answer::Sessions(sessions) => {
            out.field("Sessions", &sessions.iter().map(|session| from_session(session)).collect::<Vec<_>>())
        }
        Answer::PreparedQueries(queries) => {
            out.field("Queries", &queries.iter().map(|query| from_prepared_query(query)).collect::<Vec<_>>())
        }
        _ => return None,
    };
    Some(out.finish())
}

fn none_if_empty<T>(rows: Vec<T>) -> Option<Vec<T>> {
    (!rows.is_empty()).then_some(rows)
}

fn render_node(
    method: &str,
    question: &Question,
    selection: &Selection,
    out: StructWriter,
    found: Option<StoredNodeServices>,
) -> StructWriter {
    match (method, found) {
        // By the address of a service.
        ("Catalog.ServiceNodes", found) => {
            let found = found.filter(|_| !question.wants_mesh());
            let rows =
                found.iter().flat_map(|of| of.services.iter().map(|service| ServiceNode::new(&of.node, service)));
            out.field("ServiceNodes", &selection.select(rows))
        }
        ("Catalog.NodeServiceList", Some(found)) => {
            let services = selection.services(&found);
            out.field("NodeServices", &NodeServices { node: Some(Node::new(&found.node)), services })
        }
        ("Catalog.NodeServiceList", None) => {
            out.field("NodeServices", &NodeServices::<Vec<record::Service>> { node: None, services: None })
        }
        (_, Some(found)) => {
            let services = selection.services(&found).unwrap_or_default().into_iter();
            let services: BTreeMap<_, _> = services.map(|service| (service.id.clone(), service)).collect();
            out.field("NodeServices", &NodeServices { node: Some(Node::new(&found.node)), services: Some(services) })
        }
        (_, None) => out.field("NodeServices", &None::<()>),
    }
}

/// The instances on a node, each with its own checks and those of the node.
fn instances(of: &NodeHealth) -> impl Iterator<Item = InstanceHealth> + '_ {
    of.services.iter().map(|service| {
        let counts =
            |check: &&Arc<Check>| check.fields.service_id.is_empty() || check.fields.service_id == service.fields.id;
        InstanceHealth {
            node: Arc::clone(&of.node),
            service: Arc::clone(service),
            checks: of.checks.iter().filter(counts).cloned().collect(),
        }
    })
}
