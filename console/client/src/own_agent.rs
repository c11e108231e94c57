//! Makes sure that the right agent gets a change that acts on the receiving agent itself: leave, join, maintenance,
//! deregistration.
//!
//! A Quorate agent refuses a request for another node. HashiCorp's do not, so they get it only at their own address.

use console_ui::change_request::proxy_refusal;
use console_ui::connection::{ConnectionError, Identity, Route};
use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use shared_api::address;
use shared_client::{Client, Settings};
use shared_i18n::t;

use crate::request_error::classify;
use crate::route;

/// Why a request might not arrive at the wanted agent.
#[derive(Debug)]
pub enum Uncertain {
    OtherAgent(Box<Identity>),
    Proxy,
    Unreachable(ConnectionError),
}

impl Uncertain {
    pub fn text(&self, address: &str, node: &str) -> String {
        match self {
            Self::OtherAgent(_) => t!("{address} is not the agent of {node}", address, node),
            Self::Proxy => format!("{address}: {}", proxy_refusal(node)),
            Self::Unreachable(error) => format!("{address} {}", error.text()),
        }
    }
}

/// Returns a client whose requests below `/v1/agent` reach either the agent of `node` or no agent at all, and the
/// identity of that agent.
pub(crate) fn reach<'a>(settings: &'a Settings, node: &'a str) -> BoxFuture<'a, Result<(Client, Identity), Uncertain>> {
    async move {
        let unusable = |error| Uncertain::Unreachable(classify(&error));
        let mut client = Client::new(settings).map_err(unusable)?;
        if address::node(&settings.address).is_some() {
            // An agent relays only reads, so the change must go to the address itself, without a node name.
            client = client.gateway();
        }
        let (route, first) = route::find(&client).await.map_err(Uncertain::Unreachable)?;
        let is_balancer = matches!(route, Route::Balancer(_));
        if !is_balancer && first.identity.node != node {
            return Err(Uncertain::OtherAgent(Box::new(first.identity)));
        }
        if route::takes_node_names(&client, &first.identity.node).await.map_err(Uncertain::Unreachable)? {
            let own = if is_balancer { route::sample_node(&client, node).await } else { Ok(first) };
            return Ok((client.for_balanced_node(node), own.map_err(Uncertain::Unreachable)?.identity));
        }
        if route != Route::Direct {
            return Err(Uncertain::Proxy);
        }
        // Pin the client to the IP address that has answered, because the next lookup of a name may give another host.
        Ok((Client::pinned(settings, first.peer).map_err(unusable)?.gateway(), first.identity))
    }
    .boxed()
}

/// Fails unless the address is the listener of the agent of `node`, with no proxy before it.
pub fn check_direct<'a>(settings: &'a Settings, node: &'a str) -> BoxFuture<'a, Result<(), Uncertain>> {
    async move {
        let client = Client::new(settings).map_err(|error| Uncertain::Unreachable(classify(&error)))?;
        let (route, first) = route::find(&client.gateway()).await.map_err(Uncertain::Unreachable)?;
        if route != Route::Direct {
            return Err(Uncertain::Proxy);
        }
        if first.identity.node == node { Ok(()) } else { Err(Uncertain::OtherAgent(Box::new(first.identity))) }
    }
    .boxed()
}
