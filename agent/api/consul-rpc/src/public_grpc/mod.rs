//! The listeners of `ports.grpc` and `ports.grpc_tls`.
//!
//! Programs without a local agent, such as the ACL job and the catalog sync of HashiCorp's Helm chart, log in and
//! choose a server here, and then use its HTTP API.

pub(crate) mod acl;
pub(crate) mod discovery;

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use agent_rpc::{ByteStream, ConsulConnection, ConsulProtocol};
use agent_runtime::connection_limit::ConnectionLimit;
use agent_runtime::sockets;
use agent_runtime::tasks::Tasks;
use agent_tls::{Purpose, handshake};
use tokio::net::{TcpListener, TcpStream};
use tokio::time::timeout;

use crate::Context;
use crate::connection::ReadError;
use crate::grpc::{self, Api};

/// The most concurrent calls from one address. A program keeps one call open, and several programs may share an
/// address.
const CALLS_PER_ADDRESS_MAX: usize = 512;

pub struct Options {
    pub has_tls: bool,
    pub handshake_timeout: Duration,
    pub keepalive: Keepalive,
    pub connections: ConnectionLimit,
}

/// HTTP/2 pings, which end the connections of clients that have vanished.
#[derive(Clone, Copy)]
pub struct Keepalive {
    pub interval: Duration,
    pub timeout: Duration,
}

/// Serves the listener until the tasks end.
pub fn serve(listener: TcpListener, options: Options, context: Context, tasks: &Tasks) {
    let calls = ConnectionLimit::new(CALLS_PER_ADDRESS_MAX);
    let port = Arc::new(Port { options, context: Arc::new(context), calls, tasks: tasks.clone() });
    let end = tasks.token();
    tasks.spawn("grpc", async move {
        while let Some((stream, peer)) = end.run_until_cancelled(sockets::accept(&listener)).await {
            let Some(permit) = port.options.connections.try_acquire(peer.ip()) else {
                ReadError::TooLarge.count();
                continue;
            };
            let connection = end.clone().run_until_cancelled_owned(Arc::clone(&port).serve(stream, peer));
            port.tasks.spawn("grpc connection", async move {
                connection.await;
                drop(permit);
            });
        }
    });
}

struct Port {
    options: Options,
    context: Arc<Context>,
    calls: ConnectionLimit,
    tasks: Tasks,
}

impl Port {
    async fn serve(self: Arc<Self>, stream: TcpStream, peer: SocketAddr) {
        let _ = stream.set_nodelay(true);
        let stream: Box<dyn ByteStream> = if self.options.has_tls {
            let accepted = handshake::accept(&self.context.certificates, Purpose::Grpc, stream, peer);
            let Ok(Some(stream)) = timeout(self.options.handshake_timeout, accepted).await else { return };
            Box::new(stream)
        } else {
            Box::new(stream)
        };
        let connection = ConsulConnection { protocol: ConsulProtocol::Grpc, stream, peer };
        grpc::serve(connection, Api::Public(self.options.keepalive), &self.context, &self.calls, &self.tasks).await;
    }
}
