//! Server discovery by gRPC: the features of this server, and the stream of the servers that are ready.

use std::time::Duration;

use agent_backend::Backend;
use agent_gossip::Gossip;
use prost::Message;
use shared_events::consul_server::ConsulServer;
use tokio::time::sleep;

use super::acl::authenticate;
use crate::grpc::Status;

/// The numbers of the features that a server can announce, as in Consul's protobuf enum.
const WATCH_SERVERS: i32 = 1;
const EDGE_CERTIFICATE_MANAGEMENT: i32 = 2;
const ENVOY_BOOTSTRAP_CONFIGURATION: i32 = 3;
const FIPS: i32 = 4;

/// How often the list of servers and the token are checked. Watching the members instead would wake the stream for
/// every client in the pool.
const POLL_INTERVAL: Duration = Duration::from_secs(1);

#[derive(Clone, PartialEq, Message)]
pub(crate) struct Features {
    #[prost(message, repeated, tag = "1")]
    pub(crate) features: Vec<Feature>,
}

#[derive(Clone, PartialEq, Message)]
pub(crate) struct Feature {
    #[prost(int32, tag = "1")]
    pub(crate) name: i32,
    #[prost(bool, tag = "2")]
    pub(crate) is_supported: bool,
}

#[derive(Clone, PartialEq, Message)]
pub(crate) struct WatchRequest {
    #[prost(bool, tag = "1")]
    pub(crate) wan: bool,
}

#[derive(Clone, PartialEq, Message)]
pub(crate) struct Servers {
    #[prost(message, repeated, tag = "1")]
    pub(crate) servers: Vec<Server>,
}

/// A server in the discovery stream. `address` is a host without a port.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct Server {
    #[prost(string, tag = "1")]
    pub(crate) id: String,
    #[prost(string, tag = "2")]
    pub(crate) address: String,
    #[prost(string, tag = "3")]
    pub(crate) version: String,
}

pub(crate) async fn features(backend: &Backend) -> Result<Features, Status> {
    authenticate(backend).await?;
    let names = [WATCH_SERVERS, EDGE_CERTIFICATE_MANAGEMENT, ENVOY_BOOTSTRAP_CONFIGURATION, FIPS];
    Ok(Features { features: names.map(|name| Feature { name, is_supported: name == WATCH_SERVERS }).into() })
}

pub(crate) struct ServerWatch {
    /// The backend, set to the client's token.
    backend: Backend,
    lan: Gossip,
    request: WatchRequest,
    sent: Vec<Server>,
}

impl ServerWatch {
    pub(crate) fn new(backend: Backend, lan: Gossip, request: WatchRequest) -> Self {
        Self { backend, lan, request, sent: Vec::new() }
    }

    /// Waits until the servers differ from the last result, or the token is gone.
    pub(crate) async fn next(&mut self) -> Result<Servers, Status> {
        loop {
            authenticate(&self.backend).await?;
            let mut servers = self.ready();
            if servers != self.sent {
                self.sent.clone_from(&servers);
                // Consul: a random order spreads the clients.
                servers.sort_by_cached_key(|_| uuid::Uuid::new_v4());
                return Ok(Servers { servers });
            }
            sleep(POLL_INTERVAL).await;
        }
    }

    /// Returns the servers that are voters and alive. Non-voters are left out, because they may not have replicated the
    /// state yet.
    fn ready(&self) -> Vec<Server> {
        let voters = self.backend.status().peers;
        let members = self.lan.members().borrow().clone();
        let is_ready = |server: &ConsulServer<'_>| server.is_alive() && voters.contains(&server.rpc_address());
        let describe = |ConsulServer { member, tags }: ConsulServer<'_>| Server {
            id: tags.id.to_owned(),
            address: self.requested_wan_address(&member.name).unwrap_or_else(|| member.address.clone()),
            version: tags.version.to_owned(),
        };
        members.iter().filter_map(ConsulServer::from_member).filter(is_ready).map(describe).collect()
    }

    fn requested_wan_address(&self, node: &str) -> Option<String> {
        if !self.request.wan {
            return None;
        }
        let server = self.backend.local_server()?;
        agent_backend::wan_address(&server.store().node_health(node)?.node).map(str::to_owned)
    }
}
