//! The requests of a self-test. They bypass the routing, so that a failure is not logged and moves no server in the
//! rotation.

use std::net::SocketAddr;
use std::time::Duration;

use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use shared_events::consul_server::ConsulServer;
use tokio::time::timeout;

use crate::backend::Backend;
use crate::requests::calls::catalog::NodeInfo;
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
        self.servers().probe(server, address, limit)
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
        let server = self.servers().first().ok_or(Error::NoServers)?;
        let call = NodeInfo { node: self.access().node_name().to_owned() };
        let mut reading = Reading::new(&call, ReadOptions::STALE);
        let request = if server.is_quorate { reading.request() } else { None };
        let credentials = Some(self.router.credentials());
        let sending = self.servers().send(
            server.address,
            Origin::Client,
            request,
            &mut reading,
            credentials,
            &self.router.options,
        );
        sending.await.map_err(|failure| failure.error().clone())
    }
}
