//! The server end: accepts connections, runs the handler of each request and sends its response.
//!
//! Connections and requests are limited in total, per address and per connection. Those over a limit are refused and
//! counted.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use agent_runtime::arrival;
use agent_runtime::clock;
use agent_runtime::conditions::{self, EXPLAINED, REFUSAL_TIME};
use agent_runtime::connection_limit::{ConnectionLimit, ConnectionPermit};
use agent_runtime::limits::RPC_CALLS;
use agent_runtime::sockets::Listeners;
use agent_runtime::tasks::Tasks;
use agent_tls::{Certificates, Purpose, handshake};
use bytes::Bytes;
use futures_util::{FutureExt, StreamExt};
use parking_lot::{Mutex, MutexGuard};
use shared_api::conditions::Kind;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::sync::{Notify, OwnedSemaphorePermit, Semaphore, oneshot};
use tokio::time::timeout;
use tokio_util::codec::FramedRead;

use super::connection::{Calls, set_socket_options};
use super::outbox::{Outbox, write_frames};
use super::stream::{self, Halves, ReadHalf, Stream};
use super::wire::{self, Codec, Frame, PROTOCOL, REPLY_BYTES_MAX, WelcomeError, WireError};
use super::{
    Call, ConsulConnection, ConsulHandler, ConsulProtocol, FRAME_BYTES_MAX, Handler, HandlerResult, Handlers, Limits,
    PeerClock, Priority, Refusal, RefusalCode, Service, Stamp,
};

/// The most connections in the handshake. Further ones wait for as long as a handshake may take, since all clients may
/// start together.
const HANDSHAKES_MAX: usize = 128;
/// The most connections of one address that are in the handshake or wait for it.
const HANDSHAKES_PER_ADDRESS_MAX: usize = 16;
/// The most connections of a server. Each of HashiCorp's clients has two, and all clients may use the same server.
const CONNECTIONS_MAX: usize = 65_536;
/// One address may have as many requests in progress as this many connections hold.
const FULL_CONNECTIONS_PER_ADDRESS_MAX: usize = super::pool::LONG_CALL_CONNECTIONS;
/// The total size of the requests in progress on one connection. Beyond it the next request is not read.
const REQUEST_KIB_MAX: usize = (FRAME_BYTES_MAX >> 10) + 1_024;

/// The first byte of HashiCorp's agents before a TLS handshake.
pub(super) const CONSUL_TLS: u8 = 3;

/// Starts accepting connections, until `tasks` end. `consul` serves the connections of HashiCorp's agents. Returns the
/// limit on the connections from one address, which the caller may change.
pub fn serve(
    listeners: impl Into<Listeners>,
    handlers: Handlers,
    consul: Option<ConsulHandler>,
    limits: Limits,
    certificates: Certificates,
    tasks: &Tasks,
) -> ConnectionLimit {
    let token = tasks.token();
    let server = Arc::new(Server::new(handlers, consul, limits, certificates, tasks));
    let connections_per_address = server.connections_per_address.clone();
    let accepting = accept(listeners.into(), server).boxed();
    tasks.spawn("rpc", async move {
        token.run_until_cancelled(accepting).await;
    });
    connections_per_address
}

pub(super) struct Server {
    handlers: Vec<(Service, Handler)>,
    consul: Option<ConsulHandler>,
    limits: Limits,
    certificates: Certificates,
    handshakes: Semaphore,
    connections: Arc<Semaphore>,
    handshakes_per_address: ConnectionLimit,
    connections_per_address: ConnectionLimit,
    requests_per_address: ConnectionLimit,
    tasks: Tasks,
}

impl Server {
    pub(super) fn new(
        handlers: Handlers,
        consul: Option<ConsulHandler>,
        limits: Limits,
        certificates: Certificates,
        tasks: &Tasks,
    ) -> Self {
        Self {
            handlers,
            consul,
            limits,
            certificates,
            handshakes: Semaphore::new(HANDSHAKES_MAX),
            connections: Arc::new(Semaphore::new(CONNECTIONS_MAX)),
            handshakes_per_address: ConnectionLimit::new(HANDSHAKES_PER_ADDRESS_MAX),
            connections_per_address: ConnectionLimit::new(limits.connections_per_address_max),
            requests_per_address: ConnectionLimit::new(FULL_CONNECTIONS_PER_ADDRESS_MAX * RPC_CALLS.max()),
            tasks: tasks.clone(),
        }
    }
}

async fn accept(listeners: Listeners, server: Arc<Server>) {
    loop {
        let (stream, peer) = listeners.accept().await;
        metrics::counter!("consul.rpc.accept_conn").increment(1);
        let permits = (
            Arc::clone(&server.connections).try_acquire_owned(),
            server.connections_per_address.try_acquire(peer.ip()),
            server.handshakes_per_address.try_acquire(peer.ip()),
        );
        let limit = if permits.1.is_none() { "rpc_max_conns_per_client" } else { "built-in" };
        let (Ok(total), Some(of_address), Some(handshake_of_address)) = permits else {
            metrics::counter!("quorate.rpc.over_limit").increment(1);
            let evidence = || format!("connections to the RPC port are closed at the limit {limit}");
            conditions::hold(Kind::ConnectionLimit, &peer.ip().to_string(), REFUSAL_TIME, evidence);
            tracing::error!(name: EXPLAINED, target: "agent.server.rpc", %peer, limit, "connection closed: too many connections");
            continue;
        };
        let token = server.tasks.token();
        let shared = Arc::clone(&server);
        server.tasks.spawn("rpc connection", async move {
            let connection = async {
                let Ok(handshake) = timeout(shared.limits.handshake, shared.handshakes.acquire()).await else {
                    return metrics::counter!("quorate.rpc.over_limit").increment(1);
                };
                let opened = timeout(shared.limits.handshake, open(stream, peer, &shared)).await;
                drop((handshake, handshake_of_address));
                match (opened, &shared.consul) {
                    (Ok(Some(Opened::Agent(opened))), _) => serve_connection(opened, peer, &shared).await,
                    (Ok(Some(Opened::Consul(opened))), Some(serve)) => serve(opened).await,
                    _ => {}
                }
            };
            token.run_until_cancelled(connection).await;
            drop((total, of_address));
        });
    }
}

/// A connection after its handshakes.
enum Opened {
    Agent(AgentConnection),
    /// A connection of one of HashiCorp's agents.
    Consul(ConsulConnection),
}

pub(super) struct AgentConnection {
    pub(super) halves: Halves,
    pub(super) priority: Priority,
    /// Whether the peer may send the messages that only servers send.
    pub(super) is_server: bool,
}

/// Performs the handshakes of TLS, if the peer begins with it, and of this protocol. None when one fails.
async fn open(mut stream: TcpStream, peer: SocketAddr, server: &Server) -> Option<Opened> {
    // Only the peer knows whether it can repeat its calls.
    set_socket_options(&stream, Calls::Unrepeatable).ok()?;
    let is_tls = match handshake::first_byte(&stream).await? {
        CONSUL_TLS => stream.read_u8().await.is_ok(),
        byte if byte == ConsulProtocol::AutoEncrypt as u8 => {
            stream.read_u8().await.ok()?;
            let stream = Box::new(handshake::accept(&server.certificates, Purpose::AutoEncrypt, stream, peer).await?);
            return Some(Opened::Consul(ConsulConnection { protocol: ConsulProtocol::AutoEncrypt, stream, peer }));
        }
        byte => byte == handshake::HANDSHAKE,
    };
    let certificates = server.certificates.fixed();
    let mut stream = if is_tls {
        let accepted = handshake::accept(&certificates, Purpose::Rpc, stream, peer).await?;
        Stream::Tls(Box::new(accepted.into()))
    } else {
        Stream::Plain(stream)
    };
    let must_use_tls = certificates.demands_tls() && !is_tls;
    let byte = stream.bytes().read_u8().await.ok()?;
    if server.consul.is_some()
        && let Some(protocol) = ConsulProtocol::of(byte)
    {
        if must_use_tls {
            refuse_plain(peer);
            return None;
        }
        return Some(Opened::Consul(ConsulConnection { protocol, stream: stream.into_whole(), peer }));
    }
    let priority = negotiate(byte, stream.bytes(), peer, must_use_tls).await?;
    let is_server = certificates.may_be_server(stream.peer_certificates());
    Some(Opened::Agent(AgentConnection { halves: stream.into_split(), priority, is_server }))
}

fn refuse_plain(peer: SocketAddr) {
    metrics::counter!("quorate.rpc.plain_refused").increment(1);
    handshake::report_failure(peer, || "it connects without TLS, which this server demands".to_owned());
    // The text of this log line is Consul's.
    let conn = format!("from={peer}");
    tracing::warn!(name: EXPLAINED, target: "agent.server.rpc", conn, "Non-TLS connection attempted with VerifyIncoming set");
}

/// Negotiates the protocol version after the first byte. None when the peer speaks another protocol or no common
/// version, or must use TLS.
async fn negotiate(byte: u8, stream: &mut dyn stream::Bytes, peer: SocketAddr, must_use_tls: bool) -> Option<Priority> {
    if byte != PROTOCOL {
        metrics::counter!("quorate.rpc.unknown_protocol").increment(1);
        tracing::error!(target: "agent.server.rpc", byte, %peer, "unrecognized RPC byte");
        return None;
    }
    let mut hello = [0; wire::HELLO_BYTES - 1];
    stream.read_exact(&mut hello).await.ok()?;
    if must_use_tls {
        refuse_plain(peer);
        stream.write_all(&wire::TLS_DEMANDED).await.ok()?;
        stream.shutdown().await.ok()?;
        return None;
    }
    let common = wire::read_hello(hello);
    let version = common.map_or(0, |(version, _)| version);
    stream.write_all(&wire::welcome(version)).await.ok()?;
    stream.flush().await.ok()?;
    if common.is_none() {
        metrics::counter!("quorate.rpc.unknown_version").increment(1);
        let error = WelcomeError::of_versions(hello[0], hello[1]);
        tracing::warn!(target: "agent.server.rpc", %peer, %error, "connection closed: no common version of the RPC protocol");
    }
    let (_, priority) = common?;
    if priority == Priority::Urgent {
        // In Consul, this metric counts the connections that are handed to Raft. Here it counts the urgent connections,
        // which carry Raft's votes and heartbeats.
        metrics::counter!("consul.rpc.raft_handoff").increment(1);
    }
    Some(priority)
}

/// One connection and its requests in progress.
struct ServerConnection {
    peer: SocketAddr,
    priority: Priority,
    is_encrypted: bool,
    /// Whether the peer may send the messages that only servers send.
    is_server: bool,
    responses: Mutex<Outbox<Permits>>,
    has_responses: Notify,
    /// Limits the memory of the requests in progress, with one permit for each KiB.
    memory: Arc<Semaphore>,
    requests: Mutex<BTreeMap<u64, RunningRequest>>,
    peer_clock: PeerClock,
    requests_total: metrics::Counter,
    refused_total: metrics::Counter,
}

/// A request in progress. Dropping it cancels its handler.
struct RunningRequest {
    _cancel: oneshot::Sender<()>,
    /// Set while the request waits for the clock of its sender.
    clock: Option<oneshot::Sender<i64>>,
}

/// The permits of a request. Its response keeps them while it waits for the writer, which limits that queue.
struct Permits {
    _memory: Arc<OwnedSemaphorePermit>,
    _of_address: Option<ConnectionPermit>,
}

pub(super) async fn serve_connection(opened: AgentConnection, peer: SocketAddr, server: &Server) {
    let AgentConnection { halves: Halves { read, write, is_encrypted }, priority, is_server } = opened;
    let connection = Arc::new(ServerConnection {
        peer,
        priority,
        is_encrypted,
        is_server,
        responses: Mutex::new(Outbox::new()),
        has_responses: Notify::new(),
        memory: Arc::new(Semaphore::new(REQUEST_KIB_MAX)),
        requests: Mutex::default(),
        peer_clock: PeerClock::default(),
        requests_total: metrics::counter!("consul.rpc.request"),
        refused_total: metrics::counter!("consul.rpc.request_error"),
    });
    let _guard = ConnectionGuard::new(&connection);
    let expects_more = || priority != Priority::Urgent && !connection.lock().is_empty();
    let fill = |bytes: &mut _| connection.responses.lock().fill(bytes, drop);
    tokio::select! {
        () = read_frames(read, server, &connection) => {}
        () = write_frames(write, &connection.has_responses, expects_more, fill) => {}
    }
}

/// Cancels the requests in progress when the connection ends, also when a shutdown drops its task. Each request holds
/// the connection, so without this they would keep each other alive until their deadlines.
struct ConnectionGuard<'a> {
    connection: &'a ServerConnection,
    open_connections: metrics::Gauge,
}

impl<'a> ConnectionGuard<'a> {
    fn new(connection: &'a ServerConnection) -> Self {
        let open_connections = metrics::gauge!("quorate.rpc.connections");
        open_connections.increment(1.0);
        Self { connection, open_connections }
    }
}

impl Drop for ConnectionGuard<'_> {
    fn drop(&mut self) {
        self.open_connections.decrement(1.0);
        self.connection.lock().clear();
    }
}

/// Reads requests until the peer closes the connection or sends an invalid frame.
async fn read_frames(read: ReadHalf, server: &Server, connection: &Arc<ServerConnection>) {
    let mut frames = FramedRead::new(read, Codec::server());
    while let Some(frame) = frames.next().await {
        match frame {
            Ok(Frame::Request { id, service, left_ms, stamp, payload }) => {
                let kib = u32::try_from(payload.len() >> 10).unwrap_or(u32::MAX).saturating_add(1);
                // Backpressure: a peer that sends faster than its requests complete has to wait here.
                let Ok(memory) = Arc::clone(&connection.memory).acquire_many_owned(kib).await else { return };
                let time_left = Duration::from_millis(u64::from(left_ms));
                let memory = Arc::new(memory);
                let request = IncomingRequest { id, service, time_left, stamp, payload, memory: Arc::clone(&memory) };
                if let Err(code) = start_request(server, connection, request) {
                    let refusal = Refusal::new(code, format!("service {service}"));
                    connection.respond(Frame::Refusal { id, refusal }, Permits { _memory: memory, _of_address: None });
                }
            }
            // Release 0.8.0 grants a grace to a caller that may only have half-closed.
            Ok(Frame::Abandon { grace_ms: 1.., .. }) => {}
            Ok(Frame::Cancel { id } | Frame::Abandon { id, .. }) => {
                connection.lock().remove(&id);
                connection.responses.lock().withdraw(id);
            }
            Ok(Frame::Clock { id, micros }) => {
                let waiting = connection.lock().get_mut(&id).and_then(|request| request.clock.take());
                // An error is ignored: the request has just ended.
                let _ = waiting.map(|waiting| waiting.send(micros));
            }
            // The peer's process ended without closing the TLS session, or the network failed.
            Err(WireError::Io(_)) => return,
            Ok(Frame::Reply { .. } | Frame::Refusal { .. } | Frame::Expired { .. } | Frame::AskClock { .. })
            | Err(_) => {
                metrics::counter!("quorate.rpc.garbage").increment(1);
                let peer = connection.peer;
                tracing::error!(target: "agent.server.rpc", %peer, "connection closed: invalid frame");
                return;
            }
        }
    }
}

struct IncomingRequest {
    id: u64,
    service: u8,
    time_left: Duration,
    stamp: Option<Stamp>,
    payload: Bytes,
    memory: Arc<OwnedSemaphorePermit>,
}

/// Starts the handler of a request in a task, or returns the reason for a refusal.
fn start_request(
    server: &Server,
    connection: &Arc<ServerConnection>,
    request: IncomingRequest,
) -> Result<(), RefusalCode> {
    let IncomingRequest { id, service, time_left, stamp, payload, memory } = request;
    let service = Service::of(service).ok_or(RefusalCode::NoService)?;
    let handler = server.handlers.iter().find(|(known, _)| *known == service);
    let handler = handler.map(|(_, handler)| Arc::clone(handler)).ok_or(RefusalCode::NoService)?;
    let peer = connection.peer;
    let priority = connection.priority;
    // A reload may have demanded TLS after the handshake.
    if !connection.is_encrypted && server.certificates.demands_tls() {
        metrics::counter!("quorate.rpc.plain_refused").increment(1);
        return Err(RefusalCode::NoService);
    }
    // Only servers may call these services. Otherwise the certificate of a client would suffice to write to the log of
    // a server.
    if !connection.is_server && matches!(service, Service::Raft | Service::Bootstrap) {
        metrics::counter!("quorate.rpc.no_server").increment(1);
        tracing::warn!(target: "agent.server.rpc", %peer, "request of a server refused: the peer's certificate is not one of a server");
        return Err(RefusalCode::NoService);
    }
    let has_room = connection.lock().len() < RPC_CALLS.max();
    let permit = if has_room { server.requests_per_address.try_acquire(peer.ip()) } else { None };
    let permit = permit.ok_or_else(|| {
        metrics::counter!("quorate.rpc.over_limit").increment(1);
        RPC_CALLS.reached();
        RefusalCode::Busy
    })?;
    let (_cancel, cancelled) = oneshot::channel();
    // An ID that is in use is refused: the client could not tell the two responses apart.
    if connection.lock().insert(id, RunningRequest { _cancel, clock: None }).is_some() {
        return Err(RefusalCode::Malformed);
    }
    // The messages of Raft are not counted as requests, as in Consul.
    if service != Service::Raft {
        connection.requests_total.increment(1);
    }
    let may_be_server = connection.is_server;
    let call = Call { service, priority, peer, may_be_server, deadline: clock::now() + time_left, payload };
    let mut response = handler(call);
    if let Some(stamp) = stamp {
        response = with_arrival(Arc::clone(connection), id, stamp, Arc::clone(&memory), response).boxed();
    }
    let permits = Permits { _memory: memory, _of_address: Some(permit) };
    let request = run_request(Arc::clone(connection), id, response, cancelled, time_left, permits);
    server.tasks.spawn("rpc request", request);
    Ok(())
}

/// Runs the handler of a write once its arrival is known.
async fn with_arrival(
    connection: Arc<ServerConnection>,
    id: u64,
    stamp: Stamp,
    memory: Arc<OwnedSemaphorePermit>,
    response: impl Future<Output = HandlerResult>,
) -> HandlerResult {
    let arrival = connection.peer_clock.arrival(stamp, connection.ask_clock(id, memory)).await;
    let cancelled = || Refusal::new(RefusalCode::Failed, "the call was cancelled");
    arrival::scope(Some(arrival.ok_or_else(cancelled)?), response).await
}

async fn run_request(
    connection: Arc<ServerConnection>,
    id: u64,
    response: impl Future<Output = HandlerResult> + Send,
    cancelled: oneshot::Receiver<()>,
    time_left: Duration,
    permits: Permits,
) {
    let response = tokio::select! {
        biased;
        // The peer cancelled the request, or the connection ended. The handler may not even have begun.
        _ = cancelled => None,
        response = timeout(time_left, response) => Some(response),
    };
    connection.lock().remove(&id);
    let frame = match response {
        None => return,
        Some(Err(_)) => Frame::Expired { id },
        Some(Ok(Ok(payload))) if payload.len() <= REPLY_BYTES_MAX => Frame::Reply { id, payload },
        Some(Ok(Ok(payload))) => {
            let text = format!("{} bytes, a frame has at most {REPLY_BYTES_MAX}", payload.len());
            Frame::Refusal { id, refusal: Refusal::new(RefusalCode::TooLarge, text) }
        }
        Some(Ok(Err(refusal))) => Frame::Refusal { id, refusal },
    };
    connection.respond(frame, permits);
}

impl ServerConnection {
    fn lock(&self) -> MutexGuard<'_, BTreeMap<u64, RunningRequest>> {
        self.requests.lock()
    }

    /// Asks the sender of a request for its clock. None if the request is cancelled.
    async fn ask_clock(&self, id: u64, memory: Arc<OwnedSemaphorePermit>) -> Option<i64> {
        let (sender, answer) = oneshot::channel();
        self.lock().get_mut(&id)?.clock = Some(sender);
        self.respond(Frame::AskClock { id }, Permits { _memory: memory, _of_address: None });
        answer.await.ok()
    }

    fn respond(&self, frame: Frame, permits: Permits) {
        if matches!(frame, Frame::Refusal { .. }) {
            self.refused_total.increment(1);
        }
        self.responses.lock().push(frame, permits);
        self.has_responses.notify_one();
    }
}
