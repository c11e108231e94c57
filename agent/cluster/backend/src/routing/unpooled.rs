//! Calls on a connection of their own, for self-tests and the reports of conditions. They bypass the loop, so that a
//! failure is not logged and moves no server in the rotation.

use std::net::SocketAddr;
use std::time::Duration;

use agent_rpc::{Service, Unsent};
use agent_runtime::clock;
use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use shared_events::consul_server::ConsulServer;
use tokio::time::timeout;

use crate::requests::wire::{Envelope, Request};
use crate::routing::server_pool::ServerPool;

impl ServerPool {
    /// Sends a request to a Quorate server over a connection that is closed afterwards, and drops the response.
    pub(crate) async fn call_unpooled(
        &self,
        address: SocketAddr,
        request: Request,
        limit: Duration,
    ) -> Result<(), agent_rpc::Error> {
        let connections = self.connections();
        let call = async move {
            let never_sent = |why| agent_rpc::Error::NeverSent { address, reason: Unsent::Dial(why) };
            let connection = connections.open_unpooled(address).await.map_err(never_sent)?;
            let cluster = connections.cluster_id();
            let payload =
                Envelope { from_server: true, cluster, from_console: false, from_cache: false, request }.encode();
            connection.call(Service::Backend, payload, clock::now() + limit).await.map(drop)
        };
        within(limit, address, call).await
    }

    /// Sends a request that needs neither token nor leader. Any response is a success.
    pub(crate) fn probe<'a>(
        &'a self,
        server: &'a ConsulServer<'_>,
        address: SocketAddr,
        limit: Duration,
    ) -> BoxFuture<'a, Result<(), agent_rpc::Error>> {
        if server.tags.is_quorate {
            return self.call_unpooled(address, Request::RaftPeers { stale: true }, limit).boxed();
        }
        within(limit, address, self.connections().ping_consul_unpooled(address)).boxed()
    }
}

async fn within(
    limit: Duration,
    address: SocketAddr,
    call: impl Future<Output = Result<(), agent_rpc::Error>>,
) -> Result<(), agent_rpc::Error> {
    timeout(limit, call).await.unwrap_or(Err(agent_rpc::Error::TimedOut(address)))
}
