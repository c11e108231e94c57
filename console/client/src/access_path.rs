//! Decides to whom the responses at an address are attributed, for one connection.

use std::collections::BTreeSet;

use console_ui::connection::{ConnectionError, Identity, Route};
use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use shared_api::address;
use shared_client::Client;

use crate::agent_session::REQUEST_TIMEOUT;
use crate::route::{self, Sample};

/// Nodes that are remembered of a balancer.
const NODES_MAX: usize = 64;

#[derive(Clone, Debug)]
pub struct AccessPath {
    /// Behind a balancer before Quorate's agents, it names one node.
    pub client: Client,
    pub route: Route,
    /// Set if no single agent of the displayed datacenter answers: behind a balancer before HashiCorp's agents, and
    /// with `?dc=`. Such an address counts as a client that asks any server, and has neither log nor metrics.
    pub intermediary: Option<Identity>,
}

impl AccessPath {
    pub fn of_one_agent(client: Client) -> Self {
        Self { client, route: Route::Direct, intermediary: None }
    }

    /// `known` are the nodes that have answered at this address before, if it was a balancer.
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
