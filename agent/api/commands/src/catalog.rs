//! The commands `catalog datacenters`, `catalog nodes` and `catalog services`.

use std::collections::BTreeMap;

use serde::Deserialize;
use shared_api::catalog::{Node, ServiceNode};
use shared_client::Request;
use shared_go::flags::{Flag, Kind};

use super::members::pairs;
use super::{Call, Command, Entry, Group, Output, Target, argument, failure, table};

pub(super) const GROUP: Group = Group {
    path: "catalog",
    synopsis: "Queries the catalog",
    arguments: "[options]",
    description: "  Queries the catalog of nodes and services.\n\n  \
            All datacenters:\n\n      $ {program} catalog datacenters\n\n  \
            All nodes:\n\n      $ {program} catalog nodes\n\n  \
            All services:\n\n      $ {program} catalog services",
    commands: &[Entry::Command(&DATACENTERS), Entry::Command(&NODES), Entry::Command(&SERVICES)],
};

const DATACENTERS: Command = Command {
    path: "catalog datacenters",
    synopsis: "Lists all known datacenters",
    arguments: "[options]",
    description: "  Lists all known datacenters, the nearest first.",
    flags: &[],
    target: Target::Servers,
    run: |call| Box::pin(async move { Output::from_result(datacenters(call).await) }),
};

const NODE_META: Flag =
    Flag::new("node-meta", Kind::Pairs, "Only nodes with this metadata. Can be repeated.").value("key=value");

const NODES: Command = Command {
    path: "catalog nodes",
    synopsis: "Lists the nodes of a datacenter",
    arguments: "[options]",
    description: "  Lists the nodes of a datacenter. The default is that of the agent.\n\n  \
            The nodes with a service:\n\n      $ {program} catalog nodes -service=web\n\n  \
            The nodes with certain metadata:\n\n      $ {program} catalog nodes -node-meta=\"rack=a1\"",
    flags: &[
        Flag::new("detailed", Kind::Bool, "Show full IDs, tagged addresses and metadata."),
        Flag::new("filter", Kind::String, "Filter expression for nodes, or @FILE, or - for standard input."),
        Flag::new("near", Kind::String, "Sort by round-trip time from this node. _agent is that of the agent."),
        NODE_META,
        Flag::new("service", Kind::String, "Only nodes with this service.").value("name"),
    ],
    target: Target::Servers,
    run: |call| Box::pin(async move { Output::from_result(nodes(call).await) }),
};

const SERVICES: Command = Command {
    path: "catalog services",
    synopsis: "Lists the services of a datacenter",
    arguments: "[options]",
    description: "  Lists the services of a datacenter. The default is that of the agent.\n\n  \
            All services with their tags:\n\n      $ {program} catalog services -tags\n\n  \
            The services of a node:\n\n      $ {program} catalog services -node=one",
    flags: &[
        Flag::new("node", Kind::String, "Only services of this node.").value("id or name"),
        NODE_META,
        Flag::new("tags", Kind::Bool, "Show the tags of each service."),
    ],
    target: Target::Servers,
    run: |call| Box::pin(async move { Output::from_result(services(call).await) }),
};

/// The part of `/v1/catalog/node/…` that `catalog services -node` prints.
#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct NodeServices {
    services: BTreeMap<String, NodeService>,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct NodeService {
    service: String,
    #[serde(default)]
    tags: Option<Vec<String>>,
}

async fn datacenters(call: &Call) -> Result<Output, Output> {
    call.no_arguments()?;
    let client = call.client()?;
    let names: Vec<String> =
        client.get("/v1/catalog/datacenters").json().await.map_err(failure("Error listing datacenters"))?;
    Ok(Output::success(names.iter().map(|name| format!("{name}\n")).collect::<String>()))
}

/// Adds the filters of `-node-meta`. The API uses `key:value` instead of `key=value`.
fn with_meta<'a>(mut request: Request<'a>, call: &Call) -> Request<'a> {
    for pair in call.flags.list("node-meta") {
        request = request.query("node-meta", pair.replacen('=', ":", 1));
    }
    request
}

async fn nodes(call: &Call) -> Result<Output, Output> {
    call.no_arguments()?;
    let client = call.client()?;
    let some = |name: &str| Some(call.flags.text(name)).filter(|text| !text.is_empty()).map(str::to_owned);
    let filter =
        some("filter").map(|text| argument::load_text(&text, "Could not process filter argument")).transpose()?;
    let ask = |path: &str| {
        let request = call.scoped(with_meta(client.get(path), call));
        request.query_some("near", some("near")).query_some("filter", filter.as_ref())
    };
    let nodes = match some("service") {
        None => ask("/v1/catalog/nodes").json::<Vec<Node>>().await.map_err(failure("Error listing nodes"))?,
        Some(service) => {
            let request = ask(&format!("/v1/catalog/service/{service}"));
            let instances: Vec<ServiceNode> =
                request.json().await.map_err(failure("Error listing nodes for service"))?;
            instances.into_iter().map(node_of_instance).collect()
        }
    };
    if nodes.is_empty() {
        return Err(Output::notice("No nodes match the given query - try expanding your search."));
    }
    Ok(Output::success(if call.flags.is_on("detailed") { detailed(&nodes) } else { summary(&nodes) }))
}

/// Converts a service instance to its node. Like Consul, a node with several instances is listed several times.
fn node_of_instance(one: ServiceNode) -> Node {
    Node {
        id: one.id,
        node: one.node,
        address: one.address,
        datacenter: one.datacenter,
        tagged_addresses: one.tagged_addresses,
        meta: one.node_meta,
        locality: None,
        create_index: one.create_index,
        modify_index: one.modify_index,
    }
}

fn summary(nodes: &[Node]) -> String {
    let mut rows = vec![table::row(["Node", "ID", "Address", "DC"])];
    for node in nodes {
        let id: String = node.id.chars().take(8).collect();
        rows.push(table::row([&node.node, &id, &node.address, &node.datacenter]));
    }
    table::columns(&rows)
}

fn detailed(nodes: &[Node]) -> String {
    let mut rows = vec![table::row(["Node", "ID", "Address", "DC", "TaggedAddresses", "Meta"])];
    for node in nodes {
        let map =
            |map: &Option<BTreeMap<String, String>>| map.as_ref().map_or_else(String::new, |map| pairs(map, ", "));
        let tagged = map(&node.tagged_addresses);
        let meta = map(&node.meta);
        rows.push(table::row([&node.node, &node.id, &node.address, &node.datacenter, &tagged, &meta]));
    }
    table::columns(&rows)
}

async fn services(call: &Call) -> Result<Output, Output> {
    call.no_arguments()?;
    let client = call.client()?;
    let mut found: BTreeMap<String, Vec<String>> = BTreeMap::new();
    match call.flags.text("node") {
        "" => {
            let request = call.scoped(with_meta(client.get("/v1/catalog/services"), call));
            let all: BTreeMap<String, Vec<String>> = request.json().await.map_err(failure("Error listing services"))?;
            found.extend(all);
        }
        node => {
            let request = call.scoped(with_meta(client.get(&format!("/v1/catalog/node/{node}")), call));
            let context = "Error listing services for node";
            let of_node: Option<NodeServices> = request.json().await.map_err(failure(context))?;
            for service in of_node.into_iter().flat_map(|of_node| of_node.services.into_values()) {
                found.entry(service.service).or_default().extend(service.tags.unwrap_or_default());
            }
        }
    }
    if found.is_empty() {
        return Err(Output::notice("No services match the given query - try expanding your search."));
    }
    if !call.flags.is_on("tags") {
        return Ok(Output::success(found.keys().map(|name| format!("{name}\n")).collect::<String>()));
    }
    // Consul pads with at least six spaces, except at the end of a line.
    let width = found.keys().map(|name| name.chars().count()).max().unwrap_or(0) + 6;
    let mut text = String::new();
    for (name, mut tags) in found {
        tags.sort();
        text += &format!("{name:width$}{}\n", tags.join(","));
    }
    Ok(Output::success(text.trim_end().to_owned() + "\n"))
}
