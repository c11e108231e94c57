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

use agent_runtime::limits::DNS_QUERIES;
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
    let mut for_catalog = FuturesUnordered::new();
    let mut for_recursors = FuturesUnordered::new();
    loop {
        tokio::select! {
            () = token.cancelled() => return,
            Some(()) = for_catalog.next() => {}
            Some(()) = for_recursors.next() => {}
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
                let name = request.name.clone();
                let responder = &responder;
                let socket = &socket;
                let mut response = Box::pin(async move {
                    let bytes = responder.respond(&request, ends.peer, Transport::Udp).await;
                    let _ = socket.reply(&bytes, &ends).await;
                });
                // Most responses are ready at the first poll, since a server reads its own state.
                let is_done = poll_fn(|cx| Poll::Ready(response.as_mut().poll(cx).is_ready())).await;
                if is_done {
                    continue;
                }
                let in_flight = if responder.zone.is_outside(&name) { &for_recursors } else { &for_catalog };
                if in_flight.len() < DNS_QUERIES.max() {
                    in_flight.push(response);
                } else {
                    DNS_QUERIES.reached();
                    responder.counters.count(&responder.counters.udp_dropped, "quorate.dns.udp_dropped");
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use agent_backend::{AccessControl, Backend, Options, ServerPool};
    use agent_prepared_query::PreparedQueries;
    use hickory_proto::rr::RecordType;
    use tokio::net::UdpSocket;
    use tokio::task::yield_now;
    use tokio::time::timeout;

    use super::*;
    use crate::domain::Name;
    use crate::request::Request;
    use crate::upstream::encode_query;

    const PATIENCE: Duration = Duration::from_secs(120);

    /// Serves DNS on a client whose queries for the catalog all wait for a first server.
    async fn serve_without_servers(recursor: SocketAddr, tasks: &Tasks) -> (Handle, SocketAddr) {
        let servers = ServerPool::empty(tasks);
        servers.expect_first(PATIENCE);
        let backend = Backend::client(servers, Options::default(), AccessControl::off(tasks));
        let context = Context {
            prepared_queries: PreparedQueries { backend: backend.clone(), lan: None, node_name: "one".to_owned() },
            backend,
            cache: agent_cache::AgentCache::new(usize::MAX, false),
            settings: agent_config::Dns { recursor_timeout: PATIENCE, ..Default::default() },
            recursors: vec![recursor],
            datacenter: "dc1".to_owned(),
        };
        let sockets = Sockets::bind("127.0.0.1:0".parse().unwrap()).await.unwrap();
        let address = sockets.local_addr();
        (serve(sockets, context, tasks), address)
    }

    #[tokio::test]
    async fn a_connection_beyond_the_limit_is_closed_and_reported() {
        let tasks = Tasks::new();
        let (handle, address) = serve_without_servers(([127, 0, 0, 1], 1).into(), &tasks).await;
        handle.responder.connections.forget_permits(usize::MAX);
        let connection = tokio::net::TcpStream::connect(address).await.unwrap();
        assert_eq!(connection.peek(&mut [0]).await.unwrap(), 0);
        assert_eq!(handle.counters().tcp_dropped(), 1);
        assert!(agent_runtime::conditions::current().iter().any(|it| it.subject == "dns-connections"));
        assert!(tasks.end(PATIENCE).await);
    }

    #[tokio::test]
    async fn queries_that_wait_for_the_catalog_leave_room_for_many_outside_the_domain() {
        const OUTSIDE: usize = 600;
        let tasks = Tasks::new();
        let recursor = UdpSocket::bind("127.0.0.1:0").await.unwrap();
        let client = UdpSocket::bind("127.0.0.1:0").await.unwrap();
        let (handle, address) = serve_without_servers(recursor.local_addr().unwrap(), &tasks).await;
        let ask = async |name: &str| {
            let before = handle.counters().questions();
            let request = Request::internal(Name::from_parts(&[name]).unwrap(), RecordType::A);
            client.send_to(&encode_query(&request, 1), address).await.unwrap();
            while handle.counters().questions() == before {
                yield_now().await;
            }
        };
        let scenario = async {
            for _ in 0..=DNS_QUERIES.max() {
                ask("web.service.consul").await;
            }
            let mut packet = [0; 512];
            let mut held = Vec::new();
            for number in 0..OUTSIDE {
                ask(&format!("{number}.example.com")).await;
                while let Ok((length, from)) = recursor.try_recv_from(&mut packet) {
                    held.push((packet[..length].to_vec(), from));
                }
            }
            for _ in 0..OUTSIDE {
                if held.is_empty() {
                    let (length, from) = recursor.recv_from(&mut packet).await.unwrap();
                    held.push((packet[..length].to_vec(), from));
                }
                let (mut response, to) = held.pop().unwrap();
                response[2] |= 0x80;
                recursor.send_to(&response, to).await.unwrap();
                client.recv(&mut packet).await.unwrap();
                assert_eq!(packet[3] & 0x0f, 0, "the code is NOERROR");
            }
        };
        timeout(PATIENCE, scenario).await.expect("all queries outside the domain are answered");
        assert_eq!((handle.counters().udp_dropped(), handle.counters().recursor_dropped()), (1, 0));
        assert!(tasks.end(PATIENCE).await);
    }
}
