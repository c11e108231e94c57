//! The requests of a self-test, and the reports of conditions. They bypass the routing, so that a failure is not logged
//! and moves no server in the rotation.

use std::net::SocketAddr;
use std::time::Duration;

use agent_rpc::{Service, Unsent};
use agent_runtime::clock;
use agent_store::command::CLUSTER_ID_FORMAT;
use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use shared_events::consul_server::ConsulServer;
use tokio::time::timeout;

use crate::Backend;
use crate::requests::calls::catalog::NodeInfo;
use crate::requests::wire::{Envelope, Request};
use crate::requests::{Error, ReadOptions};
use crate::routing::exchange::Exchange;
use crate::routing::reading::Reading;
use crate::routing::route::Origin;

impl Backend {
    /// Sends a request that needs neither token nor leader over a new connection. Any response is a success.
    pub fn probe_server<'a>(
        &'a self,
        server: &'a ConsulServer<'_>,
        address: SocketAddr,
        limit: Duration,
    ) -> BoxFuture<'a, Result<(), agent_rpc::Error>> {
        if server.tags.is_quorate {
            return self.call_unpooled(server, address, Request::RaftPeers { stale: true }, limit).boxed();
        }
        within(limit, address, self.servers.connections().ping_consul_unpooled(address)).boxed()
    }

    /// Sends a request to a Quorate server over a connection that is closed afterwards, and drops the response.
    pub(crate) async fn call_unpooled(
        &self,
        server: &ConsulServer<'_>,
        address: SocketAddr,
        request: Request,
        limit: Duration,
    ) -> Result<(), agent_rpc::Error> {
        let connections = self.servers.connections();
        let call = async move {
            let never_sent = |why| agent_rpc::Error::NeverSent { address, reason: Unsent::Dial(why) };
            let connection = connections.open_unpooled(address).await.map_err(never_sent)?;
            let cluster = if server.tags.state_format >= CLUSTER_ID_FORMAT { connections.cluster_id() } else { None };
            let payload =
                Envelope { from_server: true, cluster, from_console: false, from_cache: false, request }.encode();
            connection.call(Service::Backend, payload, clock::now() + limit).await.map(drop)
        };
        within(limit, address, call).await
    }

    /// Whether the servers answer within `limit` that the agent's own token does not exist.
    pub fn is_agent_token_unknown(&self, limit: Duration) -> BoxFuture<'_, bool> {
        async move {
            let failure = timeout(limit, self.with_agent_token().try_token()).await.ok().and_then(Result::err);
            failure.is_some_and(|error| matches!(error.origin(), Error::AclNotFound(_)))
        }
        .boxed()
    }

    /// Checks that the servers accept the token. A client makes a real read of its node, since its token cache keeps a
    /// deleted token for a while.
    async fn try_token(&self) -> Result<(), Error> {
        if self.is_server() {
            return self.authorizer().await.map(drop);
        }
        let server = self.servers.first().ok_or(Error::NoServers)?;
        let call = NodeInfo { node: self.access.node_name().to_owned() };
        let mut reading = Reading::new(&call, ReadOptions::STALE);
        let request = if server.is_quorate { reading.request(server.format) } else { None };
        let credentials = Some(self.credentials());
        let sending =
            self.servers.send(server.address, Origin::Client, request, &mut reading, credentials, &self.options);
        sending.await.map_err(|failure| failure.error().clone())
    }
}

async fn within(
    limit: Duration,
    address: SocketAddr,
    call: impl Future<Output = Result<(), agent_rpc::Error>>,
) -> Result<(), agent_rpc::Error> {
    timeout(limit, call).await.unwrap_or(Err(agent_rpc::Error::TimedOut(address)))
}
