//! Carries calls of Consul's RPC to one server.

use std::net::SocketAddr;
use std::time::Duration;

use agent_rpc::msgpack::EMPTY;
use agent_rpc::{ByteStream, Calls, ConsulAnswer, DialError};
use futures_util::future::BoxFuture;
use tokio::time::sleep;

use crate::requests::NETWORK_TIME_MAX;
use crate::requests::consul::Transport;

pub(crate) struct ConsulTransport<'a> {
    pub(crate) connections: &'a agent_rpc::Pool,
    pub(crate) address: SocketAddr,
    pub(crate) calls: Calls,
    /// The time limit of each call.
    pub(crate) within: Duration,
}

impl ConsulTransport<'_> {
    /// Pings the server from the time `after` on, until a ping times out.
    pub(crate) async fn until_silent(&self, after: Duration) -> agent_rpc::Error {
        sleep(after).await;
        loop {
            match self.call("Status.Ping", EMPTY.to_vec()).await {
                Err(silence @ agent_rpc::Error::TimedOut(_)) => return silence,
                _ => sleep(NETWORK_TIME_MAX).await,
            }
        }
    }
}

impl Transport for ConsulTransport<'_> {
    fn address(&self) -> SocketAddr {
        self.address
    }

    fn call<'a>(
        &'a self,
        method: &'a str,
        arguments: Vec<u8>,
    ) -> BoxFuture<'a, Result<ConsulAnswer, agent_rpc::Error>> {
        self.connections.call_consul((self.address, self.calls), method, arguments, self.within)
    }

    fn open_snapshot<'a>(&'a self, request: &'a [u8]) -> BoxFuture<'a, Result<Box<dyn ByteStream>, DialError>> {
        self.connections.open_consul_snapshot(self.address, request)
    }
}
