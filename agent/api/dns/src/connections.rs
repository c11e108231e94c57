//! Accepts the connections of a listener, up to a limit, and serves them in one task.

use std::net::SocketAddr;
use std::time::Duration;

use agent_runtime::conditions::{self, REFUSAL_TIME};
use agent_runtime::sockets;
use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use shared_api::conditions::Kind;
use tokio::net::{TcpListener, TcpStream};
use tokio_util::sync::CancellationToken;

use super::responder::Responder;

/// The connections of one listener may take this part of the file descriptors. Further ones are closed at once.
const DESCRIPTORS_PART: usize = 4;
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
    let connections_max = sockets::descriptors_max() / DESCRIPTORS_PART;
    let mut connections = FuturesUnordered::new();
    loop {
        tokio::select! {
            () = token.cancelled() => return,
            Some(()) = connections.next() => {}
            (stream, client) = sockets::accept(&listener) => {
                if connections.len() >= connections_max {
                    let evidence = || format!("DNS refuses more than {connections_max} connections, its share of them");
                    conditions::hold(Kind::Descriptors, "DNS", REFUSAL_TIME, evidence);
                    responder.counters.count(&responder.counters.tcp_dropped, "quorate.dns.tcp_dropped");
                    continue;
                }
                connections.push(serve(stream, client));
            }
        }
    }
}
