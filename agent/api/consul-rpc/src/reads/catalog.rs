//! Reads of nodes and services.

use std::collections::BTreeMap;
use std::fmt::Debug;

use agent_backend::calls::catalog::{
    AtAddress, CatalogNode, ListNodes, ListServices, MatchingServices, NodeDump, NodeInfo, ServiceNodes, has_tags,
};
use agent_backend::calls::health::ConnectHealth;
use agent_filter::{NODE, NODE_INFO, SERVICE, SERVICE_NODE};
use agent_store::query::{Joined, NodeServices};
use serde::Deserialize;
use shared_acl::{Access, Resource};
use shared_api::catalog as api;

use crate::Context;
use crate::incoming::{Answered, Incoming, Meta, MethodError, RowFilter};

pub(crate) async fn list_nodes(_: &Context, incoming: Incoming) -> Answered {
    let filter = incoming.filter(&NODE)?;
    let (meta, mut nodes) =
        incoming.read(ListNodes { node_meta: incoming.args.node_meta(), ..Default::default() }).await?;
    incoming.sort(&mut nodes, |node| &node.fields.name).await;
    Ok(meta.with("Nodes", &Vec::from_iter(filter.select(&nodes).map(|node| api::Node::from(&**node)))))
}

pub(crate) async fn list_services(_: &Context, incoming: Incoming) -> Answered {
    let node_meta = incoming.args.node_meta();
    let (meta, services) = if incoming.filter(&SERVICE_NODE)?.is_empty() {
        incoming.read(ListServices { node_meta }).await?
    } else {
        incoming.read(MatchingServices { node_meta, filter: incoming.args.filter.clone() }).await?
    };
    Ok(meta.with("Services", &services))
}

pub(crate) async fn service_nodes(_: &Context, mut incoming: Incoming) -> Answered {
    let args: ServiceArgs = incoming.take_arguments()?;
    let service = args.service_name.clone();
    let tags = args.tags();
    // Consul: a reverse DNS lookup sends a service address and no service name, when no node has that address.
    let address = service.is_empty().then(|| args.service_address.parse()).transpose();
    let address = address.map_err(|_| MethodError::MissingService)?;
    let filter = incoming.filter(&SERVICE_NODE)?;
    let (meta, mut found) = match address {
        Some(address) => {
            let (meta, found) = incoming.read(AtAddress { address }).await?;
            (meta, found.and_then(|mut found| Some((found.node, found.services.pop()?))).into_iter().collect())
        }
        None if args.connect => {
            let (meta, found) = incoming.read(ConnectHealth { service, node_meta: incoming.args.node_meta() }).await?;
            (meta, found.into_iter().map(|it| (it.node, it.service)).collect())
        }
        None => {
            let call = ServiceNodes { service, tag: tags.first().cloned(), node_meta: incoming.args.node_meta() };
            incoming.read(call).await?
        }
    };
    found.retain(|(_, service)| !args.ingress && has_tags(&tags, &service.fields.tags));
    if address.is_none() && !args.service_address.is_empty() {
        found.retain(|(_, service)| service.fields.address == args.service_address);
    }
    found.retain(|(node, service)| filter.matches(&Joined(node, service)));
    incoming.sort(&mut found, |(node, _)| &node.fields.name).await;
    let found = found.iter().map(|(node, service)| api::ServiceNode::join((&**node).into(), (&**service).into()));
    Ok(meta.with("ServiceNodes", &Vec::from_iter(found)))
}

pub(crate) async fn node_info(_: &Context, mut incoming: Incoming) -> Answered {
    let call: NodeInfo = incoming.take_arguments()?;
    let (meta, node) = incoming.read(call).await?;
    Ok(meta.with("Dump", &node.iter().map(api::NodeInfo::from).collect::<Vec<_>>()))
}

pub(crate) async fn node_dump(_: &Context, incoming: Incoming) -> Answered {
    let filter = incoming.filter(&NODE_INFO)?;
    let (meta, nodes) = incoming.read(NodeDump).await?;
    Ok(meta.with("Dump", &Vec::from_iter(filter.select(&nodes).map(api::NodeInfo::from))))
}

/// Consul: the `MaxStaleDuration` with which anti-entropy reads its node, in nanoseconds.
const SYNC_STALE_NS: i64 = 2_000_000_000;

/// Answers `Catalog.NodeServices`, which has the services by ID.
pub(crate) async fn node_services(_: &Context, mut incoming: Incoming) -> Answered {
    let filter = incoming.filter(&SERVICE)?;
    let (meta, found) = read_node(&mut incoming).await?;
    let found = found.map(|found| {
        let services = selected_services(&found, &filter).unwrap_or_default().into_iter();
        let services: BTreeMap<_, _> = services.map(|service| (service.id.clone(), service)).collect();
        api::NodeServices { node: Some(api::Node::from(&*found.node)), services: Some(services) }
    });
    Ok(meta.with("NodeServices", &found))
}

/// Answers `Catalog.NodeServiceList`, which has the services as a list.
pub(crate) async fn node_service_list(_: &Context, mut incoming: Incoming) -> Answered {
    let filter = incoming.filter(&SERVICE)?;
    let (meta, mut found) = read_node(&mut incoming).await?;
    // A Consul client's anti-entropy gets the same node record as Quorate's own anti-entropy, so that the client
    // registers a restored node again.
    if incoming.args.max_stale_duration == SYNC_STALE_NS
        && let Some(found) = found.as_mut()
        && let Some(info) = incoming.read_as_agent(NodeInfo { node: found.node.fields.name.clone() }).await?
    {
        found.node = info.node;
    }
    let node = found.as_ref().map(|found| api::Node::from(&*found.node));
    let services = found.and_then(|found| selected_services(&found, &filter));
    Ok(meta.with("NodeServices", &api::NodeServices { node, services }))
}

async fn read_node(incoming: &mut Incoming) -> Result<(Meta, Option<NodeServices>), MethodError> {
    let call: CatalogNode = incoming.take_arguments()?;
    let (mut meta, found) = incoming.read(call.clone()).await?;
    // Like Consul, report index 1 for a missing node. A node that is only hidden from the token keeps its real index,
    // so that a blocking query on it waits.
    if found.is_none() && incoming.require(Resource::Node, &call.node, Access::Read).await.is_ok() {
        meta.index = 1;
    }
    Ok((meta, found))
}

/// Returns the node's services that pass the filter. Consul: a node without services has nil, but a list emptied by the
/// filter stays a list.
fn selected_services(found: &NodeServices, filter: &RowFilter) -> Option<Vec<api::NodeService>> {
    let is_nil = found.services.is_empty() && filter.is_empty();
    (!is_nil).then(|| filter.select(&found.services).map(|service| api::NodeService::from(&**service)).collect())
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
    /// Asks only for ingress gateways. Quorate has none, so the result is empty.
    pub(super) ingress: bool,
    /// 1 excludes critical instances, and 2 keeps only passing ones. Clients from Consul 1.19 on leave this filtering
    /// to the server.
    pub(super) health_filter_type: u8,
}

impl ServiceArgs {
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
