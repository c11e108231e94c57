//! Reads of the catalog: nodes and services.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;

use agent_filter::{Filter, NODE, NODE_INFO, SERVICE, SERVICE_NODE};
use agent_rpc::msgpack::StructWriter;
use agent_store::query::{Node, NodeHealth, NodeMeta, NodeServices, Service};
use agent_store::{Store, Topic, fold_name};
use serde::{Deserialize, Serialize};
use shared_acl::{Access, ReadFilter, Resource};
use shared_api::catalog as api;

use super::health::ConnectHealth;
use super::{Attempt, Composed, ConsulMethod, Read, calls, retained};
use crate::acl::permission::{Permission, reads_node, reads_service};
use crate::consul::{ReplyError, Server, reply};
use crate::incoming::{Answered, Incoming, Meta, MethodError, RowFilter};
use crate::routing::translation;
use crate::{Error, ReadOptions, Reply};

calls!(methods: [ListNodes, ListServices, ServiceNodes, NodeInfo, NodeDump], composed: [AtAddress, CatalogNode, MatchingServices]);

/// Consul: the `MaxStaleDuration` with which anti-entropy reads its node, in nanoseconds.
const SYNC_STALE_NS: i64 = 2_000_000_000;

/// The nodes that have all of this metadata.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct ListNodes {
    pub node_meta: NodeMeta,
}

impl Read for ListNodes {
    type Reply = Vec<Arc<Node>>;
    const METHOD: &'static str = "Catalog.ListNodes";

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
        store.nodes(&self.node_meta)
    }

    fn filter(&self, store: &Store, token: &ReadFilter<'_>) -> Result<Self::Reply, Error> {
        Ok(retained(self.run(store), |node| reads_node(token, &node.fields.name)))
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

    async fn serve(incoming: Incoming) -> Answered {
        let filter = incoming.filter(&NODE)?;
        let (meta, mut nodes) = incoming.read(Self { node_meta: incoming.args.node_meta() }).await?;
        incoming.sort(&mut nodes, |node| &node.fields.name).await;
        Ok(meta.with("Nodes", &filter.select(nodes.iter().map(|node| api::Node::from(&**node)))))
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
}

impl ConsulMethod for ListServices {
    fn arguments(&self, out: StructWriter) -> StructWriter {
        with_node_meta(out, &self.node_meta)
    }

    fn decode(&self, body: &[u8], _: &str) -> Result<Reply<Self::Reply>, ReplyError> {
        let services = reply::field::<BTreeMap<String, Option<Vec<String>>>>(body, "Services")?;
        Ok(services.map(|all| all.into_iter().map(|(name, tags)| (name, tags.unwrap_or_default())).collect()))
    }

    async fn serve(incoming: Incoming) -> Answered {
        let node_meta = incoming.args.node_meta();
        let (meta, services) = match incoming.filter(&SERVICE_NODE)?.is_empty() {
            true => incoming.read(Self { node_meta }).await?,
            false => incoming.read(MatchingServices { node_meta, filter: incoming.args.filter.clone() }).await?,
        };
        Ok(meta.with("Services", &services))
    }
}

/// Like [`ListServices`], of the instances that match a filter expression. An invalid one matches none.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct MatchingServices {
    pub node_meta: NodeMeta,
    pub filter: String,
}

impl MatchingServices {
    fn names(&self, nodes: &[NodeHealth]) -> BTreeMap<String, Vec<String>> {
        let mut names: BTreeMap<String, Vec<String>> = BTreeMap::new();
        let Ok(filter) = Filter::compile(&self.filter, &SERVICE_NODE) else { return names };
        let has_meta =
            |of: &&NodeHealth| self.node_meta.iter().all(|(key, value)| of.node.fields.meta.get(key) == Some(value));
        for (node, service) in
            nodes.iter().filter(has_meta).flat_map(|of| of.services.iter().map(move |it| (&of.node, it)))
        {
            if filter.matches(&serde_json::json!(api::ServiceNode::join((&**node).into(), (&**service).into()))) {
                let tags = names.entry(service.fields.name.clone()).or_default();
                tags.extend(service.fields.tags.iter().cloned());
            }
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

    fn permission(&self) -> Permission<'_> {
        Permission::CATALOG
    }

    fn topic(&self) -> Topic {
        Topic::Catalog
    }

    fn run(&self, store: &Store) -> Self::Reply {
        self.names(&store.node_dump())
    }

    /// The expression can tell of a node, so that must be readable too.
    fn filter(&self, store: &Store, token: &ReadFilter<'_>) -> Result<Self::Reply, Error> {
        Ok(self.names(&NodeDump.filter(store, token)?))
    }
}

impl Composed for MatchingServices {
    /// Consul: servers before 1.14 ignore a filter in `Catalog.ListServices`.
    async fn compose(&self, server: &Server<'_>, options: ReadOptions) -> Attempt<Self> {
        Ok(server.read(&NodeDump, options).await?.map(|nodes| self.names(&nodes)))
    }
}

/// A node with its services.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct CatalogNode {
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
        Topic::Node(fold_name(&self.node))
    }

    fn run(&self, store: &Store) -> Self::Reply {
        store.node_services(&self.node)
    }

    fn filter(&self, store: &Store, token: &ReadFilter<'_>) -> Result<Self::Reply, Error> {
        Ok(readable_services(self.run(store), token))
    }

    /// Consul: the reply for a node that does not exist has index 1. A query that waits from there on waits until the
    /// node exists.
    fn has_changed(&self, store: &Store, index: u64) -> bool {
        self.index(store) > index && (index != 1 || store.node_name(&self.node).is_some())
    }
}

impl Composed for CatalogNode {
    /// Consul: `Catalog.NodeServices` applies the rules for services to their IDs, and only the list to their names.
    async fn compose(&self, server: &Server<'_>, options: ReadOptions) -> Attempt<Self> {
        let arguments = server.caller.read_arguments(options).field("Node", &self.node);
        server.ask(Self::LIST_METHOD, arguments, Self::decode_list).await
    }
}

impl CatalogNode {
    pub const LIST_METHOD: &'static str = "Catalog.NodeServiceList";

    fn decode_list(body: &[u8]) -> Result<Reply<Option<NodeServices>>, ReplyError> {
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

    /// Answers `Catalog.NodeServices`, which has the services by ID.
    pub async fn serve_map(mut incoming: Incoming) -> Answered {
        let filter = incoming.filter(&SERVICE)?;
        let (meta, found) = Self::read(&mut incoming).await?;
        let found = found.map(|found| {
            let services = selected_services(&found, &filter).unwrap_or_default().into_iter();
            let services: BTreeMap<_, _> = services.map(|service| (service.id.clone(), service)).collect();
            api::NodeServices { node: Some(api::Node::from(&*found.node)), services: Some(services) }
        });
        Ok(meta.with("NodeServices", &found))
    }

    /// Answers `Catalog.NodeServiceList`, which has the services as a list.
    pub async fn serve_list(mut incoming: Incoming) -> Answered {
        let filter = incoming.filter(&SERVICE)?;
        let (meta, mut found) = Self::read(&mut incoming).await?;
        // Anti-entropy gets the node as our own does, so that it registers a restored one again.
        if let Some(found) = found.as_mut().filter(|_| incoming.args.max_stale_duration == SYNC_STALE_NS)
            && let Some(info) = incoming.read_as_agent(NodeInfo { node: found.node.fields.name.clone() }).await?
        {
            found.node = info.node;
        }
        let node = found.as_ref().map(|found| api::Node::from(&*found.node));
        let services = found.and_then(|found| selected_services(&found, &filter));
        Ok(meta.with("NodeServices", &api::NodeServices { node, services }))
    }

    async fn read(incoming: &mut Incoming) -> Result<(Meta, Option<NodeServices>), MethodError> {
        let call: Self = incoming.take_arguments()?;
        let (mut meta, found) = incoming.read(call.clone()).await?;
        // A node that the token may not read keeps its index, so that a blocking query waits.
        if found.is_none() && incoming.require(Resource::Node, &call.node, Access::Read).await.is_ok() {
            meta.index = 1;
        }
        Ok((meta, found))
    }
}

/// Consul: a node without services has nil, unless they were filtered.
fn selected_services(found: &NodeServices, filter: &RowFilter) -> Option<Vec<api::NodeService>> {
    let is_nil = found.services.is_empty() && filter.is_empty();
    (!is_nil).then(|| filter.select(found.services.iter().map(|service| api::NodeService::from(&**service))))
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
        Ok(retained(self.run(store), |(node, service)| {
            reads_node(token, &node.fields.name) && reads_service(token, &service.fields.name)
        }))
    }
}

impl ConsulMethod for ServiceNodes {
    fn arguments(&self, out: StructWriter) -> StructWriter {
        ServiceArgs::write(with_node_meta(out, &self.node_meta), &self.service, self.tag.as_deref())
    }

    fn decode(&self, body: &[u8], _: &str) -> Result<Reply<Self::Reply>, ReplyError> {
        decode_service_nodes(body)
    }

    async fn serve(mut incoming: Incoming) -> Answered {
        let args: ServiceArgs = incoming.take_arguments()?;
        let (service, tags) = (args.service_name.clone(), args.tags());
        // Consul: a reverse lookup over DNS asks so, when no node has the address.
        let address = service.is_empty().then(|| args.service_address.parse()).transpose();
        let address = address.map_err(|_| MethodError::MissingService)?;
        let filter = incoming.filter(&SERVICE_NODE)?;
        let (meta, mut found) = match address {
            Some(address) => {
                let (meta, found) = incoming.read(AtAddress { address }).await?;
                (meta, found.and_then(|mut found| Some((found.node, found.services.pop()?))).into_iter().collect())
            }
            None if args.connect => {
                let (meta, found) =
                    incoming.read(ConnectHealth { service, node_meta: incoming.args.node_meta() }).await?;
                (meta, found.into_iter().map(|it| (it.node, it.service)).collect())
            }
            None => {
                let call = Self { service, tag: tags.first().cloned(), node_meta: incoming.args.node_meta() };
                incoming.read(call).await?
            }
        };
        found.retain(|(_, service)| !args.ingress && has_tags(&tags, &service.fields.tags));
        if address.is_none() && !args.service_address.is_empty() {
            found.retain(|(_, service)| service.fields.address == args.service_address);
        }
        incoming.sort(&mut found, |(node, _)| &node.fields.name).await;
        let found = found.iter().map(|(node, service)| api::ServiceNode::join((&**node).into(), (&**service).into()));
        Ok(meta.with("ServiceNodes", &filter.select(found)))
    }
}

fn decode_service_nodes(body: &[u8]) -> Result<Reply<<ServiceNodes as Read>::Reply>, ReplyError> {
    reply::rows(body, "ServiceNodes", |row: api::ServiceNode| {
        let (node, service) = row.split();
        let service = Service::from_consul(service, &node.node)?;
        Ok((Arc::new(node.into()), Arc::new(service)))
    })
}

/// The first node with this address, without services. Or else the first service with it, alone on its node.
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

impl Composed for AtAddress {
    async fn compose(&self, server: &Server<'_>, options: ReadOptions) -> Attempt<Self> {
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

/// A node with its services and checks, for anti-entropy: it lacks the metadata of its agent until that has registered
/// it with these servers.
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

    async fn serve(mut incoming: Incoming) -> Answered {
        let call: Self = incoming.take_arguments()?;
        let (meta, node) = incoming.read(call).await?;
        Ok(meta.with("Dump", &node.iter().map(api::NodeInfo::from).collect::<Vec<_>>()))
    }
}

/// All nodes with their services and checks.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct NodeDump;

impl Read for NodeDump {
    type Reply = Vec<NodeHealth>;
    const METHOD: &'static str = "Internal.NodeDump";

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

    async fn serve(incoming: Incoming) -> Answered {
        let filter = incoming.filter(&NODE_INFO)?;
        let (meta, nodes) = incoming.read(Self).await?;
        Ok(meta.with("Dump", &filter.select(nodes.iter().map(api::NodeInfo::from))))
    }
}

fn readable_node(mut found: NodeHealth, token: &ReadFilter<'_>) -> Option<NodeHealth> {
    found.services.retain(|service| reads_service(token, &service.fields.name));
    found.checks.retain(|check| check.service_name.is_empty() || reads_service(token, &check.service_name));
    reads_node(token, &found.node.fields.name).then_some(found)
}

/// The arguments of Consul's methods that list the instances of a service.
#[derive(Debug, Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub(super) struct ServiceArgs {
    pub(super) service_name: String,
    service_tag: String,
    service_tags: Option<Vec<String>>,
    /// The tags count only if this is set.
    pub(super) tag_filter: bool,
    service_address: String,
    pub(super) connect: bool,
    /// Only ingress gateways are wanted, and there are none.
    pub(super) ingress: bool,
    /// 1: no critical instances; 2: only passing ones. Clients from Consul 1.19 on do not filter themselves.
    pub(super) health_filter_type: u8,
}

impl ServiceArgs {
    pub(super) fn write(out: StructWriter, service: &str, tag: Option<&str>) -> StructWriter {
        let out = out.field("ServiceName", service);
        match tag {
            Some(tag) => out.field("ServiceTags", &[tag]).field("TagFilter", &true),
            None => out,
        }
    }

    /// The tags that an instance must have, in lower case.
    pub(super) fn tags(&self) -> Vec<String> {
        match &self.service_tags {
            _ if !self.tag_filter => Vec::new(),
            Some(tags) if !tags.is_empty() => tags.iter().map(|tag| tag.to_lowercase()).collect(),
            _ if self.service_tag.is_empty() => Vec::new(),
            _ => vec![self.service_tag.to_lowercase()],
        }
    }
}

/// Whether an instance has all of the wanted tags, which are in lower case.
pub fn has_tags(wanted: &[String], has: &[String]) -> bool {
    wanted.iter().all(|wanted| has.iter().any(|tag| tag.to_lowercase() == *wanted))
}

pub(super) fn with_node_meta(out: StructWriter, node_meta: &NodeMeta) -> StructWriter {
    if node_meta.is_empty() { out } else { out.field("NodeMetaFilters", node_meta) }
}

/// Widens a topic that changes of nodes do not touch, if their metadata decides which rows are included.
pub(super) fn with_nodes(topic: Topic, node_meta: &NodeMeta) -> Topic {
    if node_meta.is_empty() { topic } else { Topic::Catalog }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tags_count_only_with_the_filter() {
        let tags = |tags: Option<&str>, tag: &str, tag_filter| {
            let service_tags = tags.map(|tag| vec![tag.to_owned()]);
            ServiceArgs { service_tags, service_tag: tag.to_owned(), tag_filter, ..ServiceArgs::default() }.tags()
        };
        assert_eq!(tags(Some(""), "", false), Vec::<String>::new());
        assert_eq!(tags(Some("Main"), "", true), ["main"]);
        assert_eq!(tags(None, "A", true), ["a"]);
    }
}
