//! Carries calls of Consul's RPC to one server.

use std::net::SocketAddr;
use std::time::Duration;

use agent_rpc::{ByteStream, Calls, ConsulAnswer, DialError};
use futures_util::future::BoxFuture;

use crate::requests::consul::Transport;

pub(crate) struct ConsulTransport<'a> {
    pub(crate) connections: &'a agent_rpc::Pool,
    pub(crate) address: SocketAddr,
    pub(crate) calls: Calls,
    /// The time limit of each call.
    pub(crate) within: Duration,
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
