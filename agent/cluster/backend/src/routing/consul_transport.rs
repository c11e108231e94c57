//! Carries calls of Consul's RPC to one server.

use std::net::SocketAddr;
use std::time::Duration;

use agent_rpc::msgpack::StructWriter;
use agent_rpc::{ByteStream, ConsulAnswer, DialError};
use futures_util::future::BoxFuture;
use tokio::time::timeout;

use crate::requests::consul::Transport;

pub(crate) struct ConsulTransport<'a> {
    pub(crate) connections: &'a agent_rpc::Pool,
    pub(crate) address: SocketAddr,
    /// The time limit of each call.
    pub(crate) within: Duration,
}

impl ConsulTransport<'_> {
    /// Whether the server answers a ping in time.
    pub(crate) async fn responds(self) -> bool {
        let ping = self.call("Status.Ping", StructWriter::default().finish());
        timeout(self.within, ping).await.is_ok_and(|answer| answer.is_ok())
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
        self.connections.call_consul(self.address, method, arguments, self.within)
    }

    fn open_snapshot<'a>(&'a self, request: &'a [u8]) -> BoxFuture<'a, Result<Box<dyn ByteStream>, DialError>> {
        self.connections.open_consul_snapshot(self.address, request)
    }
}
