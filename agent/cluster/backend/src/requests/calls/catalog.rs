//! Reads of the catalog: nodes and services.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;

use agent_filter::{Filter, NODE, NODE_INFO, SERVICE_NODE};
use agent_rpc::msgpack::StructWriter;
use agent_store::query::{Joined, Node, NodeHealth, NodeMeta, NodeServices, Service};
use agent_store::{Store, Topic, fold_name};
use serde::{Deserialize, Serialize};
use shared_acl::{ReadFilter, Resource};
use shared_api::catalog as api;

use super::{AskConsul, Attempt, ConsulMethod, FilterHint, Read, retained};
use crate::requests::calls::translation;
use crate::requests::consul::{ReplyError, Server, reply};
use crate::requests::permission::{Permission, reads_instance, reads_node, reads_service};
use crate::requests::{Error, ReadOptions, Reply};

/// The nodes that have all of this metadata.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct ListNodes {
    pub node_meta: NodeMeta,
    #[serde(default, skip_serializing_if = "FilterHint::is_empty")]
    pub filter: FilterHint,
}

impl Read for ListNodes {
    type Reply = Vec<Arc<Node>>;
    const METHOD: &'static str = "Catalog.ListNodes";
    const IS_SCAN: bool = true;

    fn weight(&self, store: &Store) -> usize {
        store.weight_on_nodes(&Topic::Nodes, &self.node_meta)
    }

    fn translate(reply: &mut Self::Reply) {
        reply.iter_mut().for_each(translation::node);
    }

    fn permission(&self) -> Permission<'_> {
        Permission::Rows(&[Resource::Node])
    }

    fn topic(&self) -> Topic {
        Topic::Nodes
    }

    fn run(&self, store: &Store) -> Self::Reply {
        self.filter.apply(store.nodes(&self.node_meta), &NODE, |filter, node| filter.matches(node))
    }

    fn filter(&self, store: &Store, token: &ReadFilter<'_>) -> Result<Self::Reply, Error> {
        let readable = retained(store.nodes(&self.node_meta), |node| reads_node(token, &node.fields.name));
        Ok(self.filter.apply(readable, &NODE, |filter, node| filter.matches(node)))
    }
}

impl ConsulMethod for ListNodes {
    fn arguments(&self, out: StructWriter) -> StructWriter {
        with_node_meta(out, &self.node_meta)
    }

    fn decode(&self, body: &[u8], _: &str) -> Result<Reply<Self::Reply>, ReplyError> {
        let nodes = reply::field::<Vec<api::Node>>(body, "Nodes")?;
        Ok(nodes.map(|nodes| nodes.into_iter().map(|node: api::Node| Arc::new(node.into())).collect()))
    }
}

/// The names of the services on the nodes with this metadata, each with the union of its instances' tags.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct ListServices {
    pub node_meta: NodeMeta,
}

impl Read for ListServices {
    type Reply = BTreeMap<String, Vec<String>>;
    const METHOD: &'static str = "Catalog.ListServices";
    const IS_SCAN: bool = true;

    fn weight(&self, store: &Store) -> usize {
        store.weight_on_nodes(&Topic::Services, &self.node_meta)
    }

    fn permission(&self) -> Permission<'_> {
        Permission::Rows(&[Resource::Service])
    }

    fn topic(&self) -> Topic {
        with_nodes(Topic::Services, &self.node_meta)
    }

    fn run(&self, store: &Store) -> Self::Reply {
        store.service_names(&self.node_meta)
    }

    fn filter(&self, store: &Store, token: &ReadFilter<'_>) -> Result<Self::Reply, Error> {
        Ok(self.run(store).into_iter().filter(|(name, _)| reads_service(token, name)).collect())
    }

    fn is_readable(&self, services: &Self::Reply, token: &ReadFilter<'_>) -> bool {
        services.keys().all(|name| reads_service(token, name))
    }
}

impl ConsulMethod for ListServices {
    fn arguments(&self, out: StructWriter) -> StructWriter {
        with_node_meta(out, &self.node_meta)
    }

    fn decode(&self, body: &[u8], _: &str) -> Result<Reply<Self::Reply>, ReplyError> {
        let services = reply::field::<BTreeMap<String, Option<Vec<String>>>>(body, "Services")?;
        Ok(services.map(|all| all.into_iter().map(|(name, tags)| (name, tags.unwrap_or_default())).collect()))
    }
}

/// Like [`ListServices`], but considers only the instances that match a filter expression. An invalid expression
/// matches no instance.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct MatchingServices {
    pub node_meta: NodeMeta,
    pub filter: String,
}

impl MatchingServices {
    fn names<'a>(&self, instances: impl Iterator<Item = Joined<'a>>) -> BTreeMap<String, Vec<String>> {
        let mut names: BTreeMap<String, Vec<String>> = BTreeMap::new();
        let Ok(filter) = Filter::compile(&self.filter, &SERVICE_NODE) else { return names };
        for Joined(_, service) in instances.filter(|instance| filter.matches(instance)) {
            names.entry(service.fields.name.clone()).or_default().extend(service.fields.tags.iter().cloned());
        }
        for tags in names.values_mut() {
            tags.sort_unstable();
            tags.dedup();
        }
        names
    }
}

impl Read for MatchingServices {
    type Reply = BTreeMap<String, Vec<String>>;
    const METHOD: &'static str = "Quorate.MatchingServices";
    const IS_SCAN: bool = true;

    fn permission(&self) -> Permission<'_> {
        Permission::CATALOG
    }

    fn topic(&self) -> Topic {
        Topic::Catalog
    }

    fn run(&self, store: &Store) -> Self::Reply {
        self.names(store.instances(&self.node_meta))
    }

    /// The token must be able to read the nodes too, since the filter expression could reveal a node's data.
    fn filter(&self, store: &Store, token: &ReadFilter<'_>) -> Result<Self::Reply, Error> {
        let instances = store.instances(&self.node_meta);
        Ok(self.names(instances.filter(|Joined(node, service)| reads_instance(token, node, service))))
    }
}

impl AskConsul for MatchingServices {
    /// Consul: servers before 1.14 ignore a filter in `Catalog.ListServices`.
    async fn ask_consul(&self, server: &Server<'_>, options: ReadOptions) -> Attempt<Self> {
        let has_meta =
            |of: &&NodeHealth| self.node_meta.iter().all(|(key, value)| of.node.fields.meta.get(key) == Some(value));
        Ok(server.read(&NodeDump, options).await?.map(|nodes| {
            let nodes = nodes.iter().filter(has_meta);
            self.names(nodes.flat_map(|of| of.services.iter().map(|service| Joined(&of.node, service))))
        }))
    }
}

/// A node with its services.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct CatalogNode {
    /// The name of the node, or else its whole ID.
    pub node: String,
}

impl Read for CatalogNode {
    type Reply = Option<NodeServices>;
    const METHOD: &'static str = "Catalog.NodeServices";

    fn translate(reply: &mut Self::Reply) {
        if let Some(found) = reply {
            translation::node(&mut found.node);
            found.services.iter_mut().for_each(translation::service);
        }
    }

    fn permission(&self) -> Permission<'_> {
        Permission::CATALOG
    }

    fn topic(&self) -> Topic {
        // A read by ID watches the whole catalog, because an ID can pass to a node of any name.
        let may_be_id = uuid::Uuid::try_parse(&self.node).is_ok();
        if may_be_id { Topic::Catalog } else { Topic::Node(fold_name(&self.node)) }
    }

    fn index(&self, store: &Store) -> u64 {
        match store.node_name(&self.node) {
            Some(name) => store.index_of(&Topic::Node(fold_name(name))),
            None => store.index_of(&self.topic()),
        }
    }

    fn run(&self, store: &Store) -> Self::Reply {
        store.node_services(&self.node).or_else(|| store.node_services(store.node_name_by_id(&self.node)?))
    }

    fn filter(&self, store: &Store, token: &ReadFilter<'_>) -> Result<Self::Reply, Error> {
        Ok(readable_services(self.run(store), token))
    }

    fn is_readable(&self, found: &Self::Reply, token: &ReadFilter<'_>) -> bool {
        found.as_ref().is_none_or(|NodeServices { node, services }| {
            reads_node(token, &node.fields.name) && services.iter().all(|it| reads_service(token, &it.fields.name))
        })
    }

    /// A caller may hold index 1 for a node that does not exist, so such a blocking query waits until it does.
    fn has_changed(&self, store: &Store, index: u64) -> bool {
        self.index(store) > index && (index != 1 || self.run(store).is_some())
    }
}

impl AskConsul for CatalogNode {
    /// Calls `Catalog.NodeServiceList`, because in `Catalog.NodeServices` Consul matches the ACL rules for services
    /// against their IDs instead of their names.
    async fn ask_consul(&self, server: &Server<'_>, options: ReadOptions) -> Attempt<Self> {
        let arguments = self.list_arguments(server.caller.read_arguments(options));
        server.ask(Self::LIST_METHOD, arguments, Self::decode_list).await
    }
}

impl CatalogNode {
    pub const LIST_METHOD: &'static str = "Catalog.NodeServiceList";

    pub(crate) fn list_arguments(&self, out: StructWriter) -> StructWriter {
        out.field("Node", &self.node)
    }

    pub(crate) fn decode_list(body: &[u8]) -> Result<Reply<Option<NodeServices>>, ReplyError> {
        type Found = api::NodeServices<Vec<api::NodeService>>;
        reply::field::<Option<Found>>(body, "NodeServices")?.try_map(|found| {
            let Some(Found { node: Some(node), services }) = found else { return Ok(None) };
            let node = Arc::new(Node::from(node));
            let services =
                services.into_iter().flatten().map(|service| Service::from_consul(service, &node.fields.name));
            let services = services.map(|service| service.map(Arc::new).map_err(ReplyError::Record));
            Ok(Some(NodeServices { services: services.collect::<Result<_, _>>()?, node }))
        })
    }
}

fn readable_services(found: Option<NodeServices>, token: &ReadFilter<'_>) -> Option<NodeServices> {
    let mut found = found.filter(|found| reads_node(token, &found.node.fields.name))?;
    found.services.retain(|service| reads_service(token, &service.fields.name));
    Some(found)
}

/// The instances of a service that have the tag, with their nodes.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct ServiceNodes {
    pub service: String,
    pub tag: Option<String>,
    pub node_meta: NodeMeta,
}

impl Read for ServiceNodes {
    type Reply = Vec<(Arc<Node>, Arc<Service>)>;
    const METHOD: &'static str = "Catalog.ServiceNodes";

    fn translate(reply: &mut Self::Reply) {
        for (node, service) in reply {
            translation::node(node);
            translation::service(service);
        }
    }

    fn permission(&self) -> Permission<'_> {
        Permission::CATALOG
    }

    fn topic(&self) -> Topic {
        Topic::ServiceNodes(fold_name(&self.service))
    }

    fn run(&self, store: &Store) -> Self::Reply {
        store.service_nodes(&self.service, self.tag.as_deref(), &self.node_meta)
    }

    fn filter(&self, store: &Store, token: &ReadFilter<'_>) -> Result<Self::Reply, Error> {
        Ok(retained(self.run(store), |(node, service)| reads_instance(token, node, service)))
    }

    fn is_readable(&self, instances: &Self::Reply, token: &ReadFilter<'_>) -> bool {
        instances.iter().all(|(node, service)| reads_instance(token, node, service))
    }
}

impl ConsulMethod for ServiceNodes {
    fn arguments(&self, out: StructWriter) -> StructWriter {
        service_arguments(with_node_meta(out, &self.node_meta), &self.service, self.tag.as_deref())
    }

    fn decode(&self, body: &[u8], _: &str) -> Result<Reply<Self::Reply>, ReplyError> {
        decode_service_nodes(body)
    }
}

fn decode_service_nodes(body: &[u8]) -> Result<Reply<<ServiceNodes as Read>::Reply>, ReplyError> {
    reply::rows(body, "ServiceNodes", |row: api::ServiceNode| {
        let (node, service) = row.split();
        let service = Service::from_consul(service, &node.node)?;
        Ok((Arc::new(node.into()), Arc::new(service)))
    })
}

/// Finds the first node with this address, and returns it without services. If there is none, finds the first service
/// with the address, and returns its node with only that service.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct AtAddress {
    pub address: IpAddr,
}

impl Read for AtAddress {
    type Reply = Option<NodeServices>;
    const METHOD: &'static str = "Quorate.AtAddress";

    fn permission(&self) -> Permission<'_> {
        Permission::CATALOG
    }

    fn topic(&self) -> Topic {
        Topic::Catalog
    }

    fn run(&self, store: &Store) -> Self::Reply {
        store.at_address(self.address)
    }

    fn filter(&self, store: &Store, token: &ReadFilter<'_>) -> Result<Self::Reply, Error> {
        Ok(readable_services(self.run(store), token))
    }
}

impl AskConsul for AtAddress {
    async fn ask_consul(&self, server: &Server<'_>, options: ReadOptions) -> Attempt<Self> {
        let nodes = server.read(&ListNodes::default(), options).await?;
        let found = nodes.map(|nodes| nodes.into_iter().find(|node| node.ip() == Some(self.address)));
        if found.answer.is_some() {
            return Ok(found.map(|node| Some(NodeServices { node: node?, services: Vec::new() })));
        }
        let arguments = server.caller.read_arguments(options).field("ServiceAddress", &self.address.to_string());
        let found = server.ask(ServiceNodes::METHOD, arguments, decode_service_nodes).await?;
        let alone = |(node, service)| NodeServices { node, services: vec![service] };
        Ok(found.map(|found| found.into_iter().next().map(alone)))
    }
}

/// Reads a node with its services and checks, for anti-entropy. The node lacks the metadata of its agent until that
/// agent has registered it with these servers.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct NodeInfo {
    pub node: String,
}

impl Read for NodeInfo {
    type Reply = Option<NodeHealth>;
    const METHOD: &'static str = "Internal.NodeInfo";

    fn permission(&self) -> Permission<'_> {
        Permission::CATALOG
    }

    fn topic(&self) -> Topic {
        Topic::NodeHealth(fold_name(&self.node))
    }

    fn run(&self, store: &Store) -> Self::Reply {
        store.node_for_agent(&self.node)
    }

    fn filter(&self, store: &Store, token: &ReadFilter<'_>) -> Result<Self::Reply, Error> {
        Ok(self.run(store).and_then(|node| readable_node(node, token)))
    }
}

impl ConsulMethod for NodeInfo {
    fn arguments(&self, out: StructWriter) -> StructWriter {
        out.field("Node", &self.node)
    }

    fn decode(&self, body: &[u8], datacenter: &str) -> Result<Reply<Self::Reply>, ReplyError> {
        Ok(NodeDump.decode(body, datacenter)?.map(|nodes| nodes.into_iter().next()))
    }
}

/// All nodes with their services and checks.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct NodeDump;

impl Read for NodeDump {
    type Reply = Vec<NodeHealth>;
    const METHOD: &'static str = "Internal.NodeDump";
    const IS_SCAN: bool = true;

    fn permission(&self) -> Permission<'_> {
        Permission::CATALOG
    }

    fn topic(&self) -> Topic {
        Topic::Catalog
    }

    fn run(&self, store: &Store) -> Self::Reply {
        store.node_dump()
    }

    fn filter(&self, store: &Store, token: &ReadFilter<'_>) -> Result<Self::Reply, Error> {
        Ok(self.run(store).into_iter().filter_map(|node| readable_node(node, token)).collect())
    }
}

impl ConsulMethod for NodeDump {
    fn arguments(&self, out: StructWriter) -> StructWriter {
        out
    }

    fn decode(&self, body: &[u8], datacenter: &str) -> Result<Reply<Self::Reply>, ReplyError> {
        reply::rows(body, "Dump", |mut info: api::NodeInfo| {
            datacenter.clone_into(&mut info.node.datacenter);
            info.try_into()
        })
    }
}

/// Like [`NodeDump`], for a caller that wants only some nodes. Servers of 0.7.0 refuse it.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct MatchingNodes {
    pub filter: FilterHint,
}

impl MatchingNodes {
    fn matching(&self, nodes: Vec<NodeHealth>) -> Vec<NodeHealth> {
        self.filter.apply(nodes, &NODE_INFO, |filter, node| filter.matches(node))
    }
}

impl Read for MatchingNodes {
    type Reply = Vec<NodeHealth>;
    const METHOD: &'static str = "Quorate.MatchingNodes";
    const IS_SCAN: bool = true;

    fn permission(&self) -> Permission<'_> {
        Permission::CATALOG
    }

    fn topic(&self) -> Topic {
        Topic::Catalog
    }

    fn run(&self, store: &Store) -> Self::Reply {
        self.matching(NodeDump.run(store))
    }

    fn filter(&self, store: &Store, token: &ReadFilter<'_>) -> Result<Self::Reply, Error> {
        Ok(self.matching(NodeDump.filter(store, token)?))
    }
}

impl AskConsul for MatchingNodes {
    async fn ask_consul(&self, server: &Server<'_>, options: ReadOptions) -> Attempt<Self> {
        server.read(&NodeDump, options).await
    }
}

fn readable_node(mut found: NodeHealth, token: &ReadFilter<'_>) -> Option<NodeHealth> {
    found.services.retain(|service| reads_service(token, &service.fields.name));
    found.checks.retain(|check| check.service_name.is_empty() || reads_service(token, &check.service_name));
    reads_node(token, &found.node.fields.name).then_some(found)
}

/// Whether an instance has all of the wanted tags, which are in lower case.
pub fn has_tags(wanted: &[String], has: &[String]) -> bool {
    wanted.iter().all(|wanted| has.iter().any(|tag| tag.to_lowercase() == *wanted))
}

pub(super) fn with_node_meta(out: StructWriter, node_meta: &NodeMeta) -> StructWriter {
    if node_meta.is_empty() { out } else { out.field("NodeMetaFilters", node_meta) }
}

/// Returns the topic that a blocking query watches: `topic`, or the whole catalog if the query filters by node
/// metadata, since a change of a node then changes the result too.
pub(super) fn with_nodes(topic: Topic, node_meta: &NodeMeta) -> Topic {
    if node_meta.is_empty() { topic } else { Topic::Catalog }
}

pub(super) fn service_arguments(out: StructWriter, service: &str, tag: Option<&str>) -> StructWriter {
    let out = out.field("ServiceName", service);
    match tag {
        Some(tag) => out.field("ServiceTags", &[tag]).field("TagFilter", &true),
        None => out,
    }
}
