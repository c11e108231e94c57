//! Accepts the connections of a listener, up to a limit, and serves them in one task.

use std::net::SocketAddr;
use std::time::Duration;

use agent_runtime::limits::DNS_CONNECTIONS;
use agent_runtime::sockets;
use futures_util::stream::FuturesUnordered;
use futures_util::{FutureExt, StreamExt};
use tokio::net::{TcpListener, TcpStream};
use tokio_util::sync::CancellationToken;

use super::responder::Responder;

/// How long a connection may wait for the next message, or for the rest of one.
pub(super) const IDLE_TIMEOUT: Duration = Duration::from_secs(8);
pub(super) const WRITE_TIMEOUT: Duration = Duration::from_secs(2);

/// Passes each connection to `serve`. Drops all of them when `token` is cancelled.
pub(super) async fn serve_connections<F: Future<Output = ()>>(
    responder: &Responder,
    listener: TcpListener,
    token: CancellationToken,
    serve: impl Fn(TcpStream, SocketAddr) -> F,
) {
    let mut connections = FuturesUnordered::new();
    loop {
        tokio::select! {
            () = token.cancelled() => return,
            Some(()) = connections.next() => {}
            (stream, client) = sockets::accept(&listener) => {
                let Ok(permit) = responder.connections.try_acquire() else {
                    DNS_CONNECTIONS.reached();
                    responder.counters.count(&responder.counters.tcp_dropped, "quorate.dns.tcp_dropped");
                    continue;
                };
                connections.push(serve(stream, client).map(move |()| drop(permit)));
            }
        }
    }
}
