//! Finds out whether an address is an agent's own, a proxy's or a load balancer's.

use std::collections::BTreeSet;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, UdpSocket};
use std::time::Duration;

use console_ui::messages::connection::{ConnectionError, Identity, Route};
use futures_util::future::BoxFuture;
use futures_util::stream::FuturesUnordered;
use futures_util::{FutureExt, StreamExt};
use rand::RngExt;
use rand::rngs::SmallRng;
use serde_json::Value;
use shared_api::address;
use shared_client::{BALANCER_ATTEMPTS_MAX, Client};
use shared_cluster::debug_config::DebugConfig;
use tokio::time::{sleep, timeout};

use crate::base::agent_self::parse_identity;
use crate::base::request_error::{classify, explain_denial, is_temporary};
use crate::base::settings::REQUEST_TIMEOUT;

/// The number of new connections that test whether an address is a load balancer. If all reach the same node, later
/// polls can still find the balancer.
const SAMPLES: usize = 6;
/// The timeout of one sample. A balancer may hold a connection for seconds while it tries an agent that is down.
const SAMPLE_TIMEOUT: Duration = Duration::from_secs(2);
/// Once an address is recognised as a balancer, the remaining samples are awaited only this long.
const LATE_SAMPLE: Duration = Duration::from_millis(500);
/// The search for a node behind a balancer is given up when the same other node has answered this many times in a row.
const REPEATS_MAX: usize = 10;
/// The longest random pause between two attempts. Without it, callers that run in step would get the same agent of a
/// round-robin balancer each time.
const JITTER_MS_MAX: u64 = 20;

/// One response of `/v1/agent/self`.
#[derive(Debug)]
pub struct Sample {
    pub(crate) identity: Identity,
    pub(crate) response: Value,
    pub(crate) config: DebugConfig,
    /// The address that was connected to, if that was by TCP.
    pub(crate) peer: Option<SocketAddr>,
}

pub fn sample(client: &Client, limit: Duration) -> BoxFuture<'_, Result<Sample, ConnectionError>> {
    async move {
        let answer = client.get("/v1/agent/self").within(limit).send().await;
        let answer = answer.map_err(|error| explain_denial(client, classify(&error)))?;
        // Prefer the IP address in the URL to the connection's peer, which with `HTTP_PROXY` is only the proxy.
        let literal = address::host(client.address()).parse().ok().map(|ip| SocketAddr::new(ip, client.port()));
        let peer = if address::is_ssh(client.address()) { None } else { literal.or(answer.peer_address()) };
        let response: Value = answer.json().await.map_err(|error| classify(&error))?;
        let identity = parse_identity(&response)
            .ok_or_else(|| ConnectionError::NotAnAgent("/v1/agent/self has no datacenter".to_owned()))?;
        Ok(Sample { identity, config: DebugConfig::of(&response), response, peer })
    }
    .boxed()
}

/// The route of the client's address, and the first agent that answered.
pub(crate) async fn find(client: &Client) -> Result<(Route, Sample), ConnectionError> {
    let first = sample(client, REQUEST_TIMEOUT).await?;
    let mut nodes = BTreeSet::from([first.identity.node.clone()]);
    if !is_one_agent(client, &first) {
        let others = (0..SAMPLES).map(|_| async {
            client.reconnect();
            sample(client, REQUEST_TIMEOUT).await
        });
        let mut others: FuturesUnordered<_> = others.collect();
        let sample_timeout = |found: usize| if found > 1 { LATE_SAMPLE } else { REQUEST_TIMEOUT };
        while let Ok(Some(other)) = timeout(sample_timeout(nodes.len()), others.next()).await {
            nodes.extend(other.ok().map(|other| other.identity.node));
        }
    }
    let route = match nodes.len() {
        1 if is_own_listener(client, &first) => Route::Direct,
        1 => Route::Proxy,
        _ => Route::Balancer(nodes),
    };
    Ok((route, first))
}

/// Whether the agents at this address route a request to the node that it names. The test names `node`, which must be
/// one of those agents.
pub(crate) async fn takes_node_names(client: &Client, node: &str) -> Result<bool, ConnectionError> {
    let named = client.for_balanced_node(node);
    match named.get("/v1/agent/self").within(REQUEST_TIMEOUT).json::<Value>().await {
        Ok(response) => Ok(parse_identity(&response).is_some_and(|found| found.node == node)),
        Err(error) if error.failure().is_some() || error.status().is_some_and(is_temporary) => Err(classify(&error)),
        Err(_) => Ok(false),
    }
}

/// Asks a balancer until this node answers.
pub(crate) async fn sample_node(balancer: &Client, node: &str) -> Result<Sample, ConnectionError> {
    let mut rng: SmallRng = rand::make_rng();
    let attempts = async {
        let mut others = Vec::new();
        for _ in 0..BALANCER_ATTEMPTS_MAX {
            match sample(balancer, SAMPLE_TIMEOUT).await {
                Ok(found) if found.identity.node == node => return Some(found),
                Ok(found) if is_one_agent(balancer, &found) => return None,
                Ok(found) => others.push(found.identity.node),
                Err(error) if error == ConnectionError::Refused || error.needs_token() => return None,
                Err(_) => balancer.reconnect(),
            }
            match others.iter().rev().take_while(|other| Some(*other) == others.last()).count() {
                0 | 1 => {}
                REPEATS_MAX.. => return None,
                // The same node keeps answering, so the balancer distributes connections, not requests. Open a new
                // connection.
                _ => balancer.reconnect(),
            }
            sleep(Duration::from_millis(rng.random_range(0..JITTER_MS_MAX))).await;
        }
        None
    };
    let found = timeout(REQUEST_TIMEOUT, attempts).await.ok().flatten();
    found.ok_or_else(|| ConnectionError::Unreachable("the balancer does not lead to this node".to_owned()))
}

impl Sample {
    /// Whether the HTTP API listens at this address of the agent's host, on any port.
    pub(crate) fn listens_at(&self, ip: IpAddr) -> bool {
        self.config.http.tcp_listeners().any(|listener| listener.ip() == ip || listener.ip().is_unspecified())
    }

    /// Whether a connection to `peer` ends at this agent's own listener. `is_here` says that the agent runs on the same
    /// host as the console.
    fn owns(&self, peer: SocketAddr, is_here: bool) -> bool {
        let is_advertised = [self.identity.address.parse().ok(), self.config.advertised_wan].contains(&Some(peer.ip()));
        let is_bound = self.config.http.tcp_listeners().any(|listener| listener == peer);
        let has_wildcard =
            self.config.http.tcp_listeners().any(|it| it.port() == peer.port() && it.ip().is_unspecified());
        if peer.ip().is_loopback() {
            is_here && (is_bound || has_wildcard)
        } else {
            is_bound || (has_wildcard && is_advertised)
        }
    }
}

/// Whether the address certainly leads to a single agent. It may not if it is a name with several addresses, or if the
/// host of an ssh tunnel runs a balancer at the agents' port.
fn is_one_agent(client: &Client, sample: &Sample) -> bool {
    let is_one_socket = sample.peer.is_some() && client.host().parse::<IpAddr>().is_ok();
    is_one_socket && is_own_listener(client, sample)
}

fn is_own_listener(client: &Client, sample: &Sample) -> bool {
    if let Some(path) = client.base().strip_prefix("unix://") {
        let Ok(socket) = std::fs::canonicalize(path) else { return false };
        return sample.config.http.sockets.iter().any(|own| std::fs::canonicalize(own).is_ok_and(|own| own == socket));
    }
    if address::is_ssh(client.address()) {
        return sample.owns((Ipv4Addr::LOCALHOST, client.port()).into(), true);
    }
    let is_here =
        [sample.identity.address.parse().ok(), sample.config.bind_address].into_iter().flatten().any(is_local);
    sample.peer.is_some_and(|peer| sample.owns(peer, is_here))
}

/// Whether this machine has the address. Connecting a UDP socket only looks up the route, and sends nothing.
fn is_local(ip: IpAddr) -> bool {
    let any: IpAddr = if ip.is_ipv4() { Ipv4Addr::UNSPECIFIED.into() } else { Ipv6Addr::UNSPECIFIED.into() };
    let source = || {
        let socket = UdpSocket::bind((any, 0))?;
        socket.connect((ip, 1))?;
        socket.local_addr()
    };
    ip.is_loopback() || source().is_ok_and(|source| source.ip() == ip)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn an_address_is_the_agents_own_only_if_it_listens_there() {
        for (listener, peer, is_here, expected) in [
            ("0.0.0.0:8500", "10.0.0.1:8500", false, true),
            ("10.9.9.9:8500", "10.9.9.9:8500", false, true),
            ("127.0.0.1:8500", "127.0.0.1:8500", true, true),
            ("[::]:8500", "127.0.0.1:8500", true, true),
            // The address of a balancer is not taken for the agent's own: on another host, on another port, or in front
            // of an agent that listens on loopback.
            ("0.0.0.0:8500", "10.0.0.9:8500", false, false),
            ("0.0.0.0:8500", "10.0.0.1:80", true, false),
            ("127.0.0.1:8500", "10.0.0.1:8500", true, false),
            // A tunnel on the agent's usual port is not taken for the agent either.
            ("127.0.0.1:8500", "127.0.0.1:8500", false, false),
        ] {
            let sample = Sample {
                identity: Identity { address: "10.0.0.1".to_owned(), ..Identity::default() },
                response: Value::Null,
                config: DebugConfig::of(&json!({"DebugConfig": {"HTTPAddrs": [format!("tcp://{listener}")]}})),
                peer: None,
            };
            assert_eq!(sample.owns(peer.parse().expect(peer), is_here), expected, "{listener} at {peer}");
        }
    }
}
