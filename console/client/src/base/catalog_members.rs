//! The members of another datacenter as its catalog has them, since `?dc=` does not apply to the gossip pool.
//!
//! The catalog lacks gossip ports, protocol versions and members that have left.

use std::collections::{BTreeMap, HashMap};
use std::time::Duration;

use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use serde_json::Value;
use shared_api::agent::AgentMember;
use shared_api::catalog::Node;
use shared_client::{Client, Error};
use shared_lists::health::SERF_HEALTH;

use super::member_status::{ALIVE, FAILED};

pub fn read(client: &Client, limit: Duration) -> BoxFuture<'_, Result<Vec<AgentMember>, Error>> {
    async move {
        let get = |path| client.get(path).query("stale", "").within(limit);
        let (nodes, checks, servers) = tokio::try_join!(
            get("/v1/catalog/nodes").json::<Vec<Node>>(),
            get("/v1/health/state/any").query("filter", format!("CheckID == {SERF_HEALTH:?}")).json::<Vec<Value>>(),
            get("/v1/catalog/service/consul").json::<Vec<Value>>(),
        )?;
        let checks = by_node(&checks);
        let servers = by_node(&servers);
        let member = |node: Node| {
            // An external node has no `serfHealth` check, and is left out because it is no gossip member.
            let is_alive = checks.get(node.node.as_str())?["Status"] == "passing";
            Some(AgentMember {
                tags: tags(&node, servers.get(node.node.as_str()).copied()),
                name: node.node,
                addr: node.address,
                status: if is_alive { ALIVE } else { FAILED },
                port: 0,
                protocol_min: 0,
                protocol_max: 0,
                protocol_cur: 0,
                delegate_min: 0,
                delegate_max: 0,
                delegate_cur: 0,
            })
        };
        Ok(nodes.into_iter().filter_map(member).collect())
    }
    .boxed()
}

fn by_node(rows: &[Value]) -> HashMap<&str, &Value> {
    rows.iter().filter_map(|row| Some((row["Node"].as_str()?, row))).collect()
}

/// Reconstructs the gossip tags of a node from the catalog. `server` is the node's instance of the service `consul`.
fn tags(node: &Node, server: Option<&Value>) -> BTreeMap<String, String> {
    let role = if server.is_some() { "consul" } else { "node" };
    let mut tags = vec![("role", role.to_owned()), ("id", node.id.clone()), ("dc", node.datacenter.clone())];
    tags.extend(server.map(|server| ("port", server["ServicePort"].to_string())));
    tags.into_iter().map(|(name, value)| (name.to_owned(), value)).collect()
}
