//! The access path of one connection: whether its address leads to one agent, a proxy or a load balancer, and so to
//! which node the responses are attributed.

use std::collections::BTreeSet;

use console_ui::messages::connection::{ConnectionError, Identity, Route};
use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use shared_api::address;
use shared_client::Client;

use super::route::{self, Sample};
use crate::base::settings::REQUEST_TIMEOUT;

/// The most names of nodes behind a load balancer that are carried over from earlier connections.
const NODES_MAX: usize = 64;

#[derive(Clone, Debug)]
pub struct AccessPath {
    /// The HTTP client for this connection. Behind a load balancer in front of Quorate agents, the client puts the same
    /// node name into every request, so that only that node's agent answers.
    pub client: Client,
    pub route: Route,
    /// The identity under which the address is shown if no single agent of the displayed datacenter answers there: with
    /// a load balancer in front of HashiCorp's agents, and with `?dc=`. Such an address is treated like a client that
    /// asks any server, and has neither log nor metrics.
    pub intermediary: Option<Identity>,
}

impl AccessPath {
    pub fn of_one_agent(client: Client) -> Self {
        Self { client, route: Route::Direct, intermediary: None }
    }

    /// Finds out what the client's address leads to. `known` has the nodes that answered there on earlier connections,
    /// if the address was a load balancer.
    pub fn find<'a>(client: &'a Client, known: &'a BTreeSet<String>) -> BoxFuture<'a, Result<Self, ConnectionError>> {
        async move {
            if let Some(datacenter) = address::datacenter(client.address()) {
                return Ok(Self::of_datacenter(client, datacenter).await);
            }
            if let Some(node) = address::node(client.address()) {
                let is_balancer = matches!(route::find(&client.gateway()).await?, (Route::Balancer(_), _));
                let client = if is_balancer { client.for_balanced_node(node) } else { client.clone() };
                return Ok(Self { client, route: Route::Proxy, intermediary: None });
            }
            let (route, first) = route::find(client).await?;
            let mut nodes = match route {
                Route::Balancer(nodes) => nodes,
                Route::Proxy if !known.is_empty() => BTreeSet::from([first.identity.node.clone()]),
                route => return Ok(Self { route, ..Self::of_one_agent(client.clone()) }),
            };
            nodes.extend(known.iter().take(NODES_MAX).cloned());
            let route = Route::Balancer(nodes);
            let Identity { node, datacenter, version, .. } = first.identity;
            if route::takes_node_names(client, &node).await? {
                return Ok(Self { client: client.for_balanced_node(&node), route, intermediary: None });
            }
            let intermediary = Identity { node: name(client), datacenter, version, ..Identity::default() };
            Ok(Self { client: client.clone(), route, intermediary: Some(intermediary) })
        }
        .boxed()
    }

    async fn of_datacenter(client: &Client, datacenter: &str) -> Self {
        let mut intermediary =
            Identity { node: name(client), datacenter: datacenter.to_owned(), ..Identity::default() };
        let gateway = client.gateway();
        if let Ok(Sample { identity, .. }) = route::sample(&gateway, REQUEST_TIMEOUT).await {
            intermediary.node = format!("{}.{}", identity.node, identity.datacenter);
            intermediary.has_quorate_gateway = route::takes_node_names(&gateway, &identity.node).await == Ok(true);
        }
        Self { client: client.clone(), route: Route::Proxy, intermediary: Some(intermediary) }
    }
}

fn name(client: &Client) -> String {
    shared_go::addr::host_port(client.host(), client.port())
}
