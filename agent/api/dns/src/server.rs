//! The sockets of the DNS interface: receives queries over UDP and sends the responses.
//!
//! Each UDP socket has a task, which also owns the queries in flight on it. Each TCP listener has one for its
//! connections. The accept loop of hickory-server is not used, since it has no limit on them, and neither is its UDP
//! loop, which takes half as much CPU time again for a query.

use std::future::{Future, poll_fn};
use std::io;
use std::net::SocketAddr;
use std::num::NonZero;
use std::sync::Arc;
use std::task::Poll;

use agent_runtime::sockets::{self, Datagrams};
use agent_runtime::tasks::Tasks;
use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use tokio::net::TcpListener;
use tokio_util::sync::CancellationToken;

use super::handle::Handle;
use super::responder::{Context, Responder};
use super::tcp::serve_tcp;
use super::wire::{self, Transport};

/// The most queries of one UDP socket that wait for a read of the catalog. Further ones are dropped, as by a full
/// socket buffer.
const UDP_IN_FLIGHT_MAX: usize = 1024;
/// The most UDP sockets on one address. Each holds a buffer of 64 KiB, and more are not worth the memory.
const UDP_SOCKETS_MAX: usize = 8;

/// Bound sockets, all of them on one address.
pub struct Sockets {
    address: SocketAddr,
    udp: Vec<Datagrams>,
    tcp: TcpListener,
}

impl Sockets {
    /// Binds one TCP listener, and a UDP socket for each core. With port 0, the UDP sockets use the port that the TCP
    /// listener got. The listener is bound first and exclusively, so that a second agent fails before it can share the
    /// UDP port. An error says whether `tcp` or `udp` failed.
    pub async fn bind(address: SocketAddr) -> Result<Self, (&'static str, io::Error)> {
        let tcp = sockets::listen(address).map_err(|error| ("tcp", error))?;
        let port = tcp.local_addr().map_err(|error| ("tcp", error))?.port();
        let address = SocketAddr::new(address.ip(), port);
        let cores = std::thread::available_parallelism().map_or(1, NonZero::get);
        let udp = (0..cores.min(UDP_SOCKETS_MAX)).map(|_| Datagrams::bind_shared(address)).collect::<io::Result<_>>();
        let udp = udp.map_err(|error| ("udp", error))?;
        Ok(Self { address, udp, tcp })
    }

    /// The address given to [`Self::bind`], with the port that was taken.
    pub fn local_addr(&self) -> SocketAddr {
        self.address
    }
}

/// Starts the tasks that answer queries; they end with `tasks`.
pub fn serve(sockets: Sockets, context: Context, tasks: &Tasks) -> Handle {
    let handle = Handle::new(context);
    let responder = &handle.responder;
    let Sockets { address, udp, tcp } = sockets;
    tracing::info!(target: "agent", %address, network = "udp", "Started DNS server");
    for socket in udp {
        tasks.spawn("dns udp", serve_udp(Arc::clone(responder), socket, tasks.token()));
    }
    tracing::info!(target: "agent", %address, network = "tcp", "Started DNS server");
    tasks.spawn("dns tcp", serve_tcp(Arc::clone(responder), tcp, tasks.token()));
    handle
}

async fn serve_udp(responder: Arc<Responder>, socket: Datagrams, token: CancellationToken) {
    // Queries are small, but no rule forbids a client to send a large one.
    let mut buffer = vec![0; wire::TCP_SIZE_MAX];
    let mut in_flight = FuturesUnordered::new();
    loop {
        tokio::select! {
            () = token.cancelled() => return,
            Some(()) = in_flight.next() => {}
            received = socket.receive(&mut buffer) => {
                // An error of `recv` concerns an earlier response (port unreachable), and is no reason to stop.
                let Ok((length, ends)) = received else { continue };
                let request = match responder.parse(&buffer[..length]) {
                    Ok(request) => request,
                    Err(rejection) => {
                        // Errors of sending are ignored, here and below, because they only mean that the client cannot
                        // be reached.
                        if let Some(bytes) = rejection {
                            let _ = socket.reply(&bytes, &ends).await;
                        }
                        continue;
                    }
                };
                let responder = &responder;
                let socket = &socket;
                let mut response = Box::pin(async move {
                    let bytes = responder.respond(&request, ends.peer, Transport::Udp).await;
                    let _ = socket.reply(&bytes, &ends).await;
                });
                // Most responses are ready at the first poll, since a server reads its own state.
                let is_done = poll_fn(|cx| Poll::Ready(response.as_mut().poll(cx).is_ready())).await;
                if !is_done && in_flight.len() < UDP_IN_FLIGHT_MAX {
                    in_flight.push(response);
                } else if !is_done {
                    responder.counters.count(&responder.counters.udp_dropped, "quorate.dns.udp_dropped");
                }
            }
        }
    }
}
