//! The client end of one connection: connects, then multiplexes concurrent calls.
//!
//! A call that fails reports whether its request may have been sent, which decides whether a retry is safe.
//! `pool` opens the connections.

use std::collections::BTreeMap;
use std::io::ErrorKind;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use agent_runtime::limits::RPC_CALLS;
use agent_runtime::tasks::Tasks;
use agent_runtime::{clock, sockets};
use agent_tls::RpcClient;
use agent_tls::handshake::{self, explain};
use bytes::{Bytes, BytesMut};
use futures_util::StreamExt;
use parking_lot::{Mutex, MutexGuard};
use shared_time::Moment;
use socket2::{SockRef, TcpKeepalive};
use tokio::io::{AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::sync::{Notify, oneshot};
use tokio::time::{Instant, timeout, timeout_at};
use tokio_rustls::TlsConnector;
use tokio_util::codec::FramedRead;
use tokio_util::sync::{CancellationToken, DropGuard};

use super::liveness::{Liveness, Watched};
use super::outbox::{Outbox, WRITE_BYTES, write_frames};
use super::peer_clock::{self, Stamp};
use super::stream::{Halves, ReadHalf, Stream};
use super::wire::{Codec, Frame, HELLO_BYTES, TLS_DEMANDED, VERSION_STAMPS, WireError, hello, read_welcome};
use super::{DialError, Error, FRAME_BYTES_MAX, Priority, Refusal, Service, Unsent};

/// A peer that reads nothing for this long is given up, and so is one that sends nothing while a call is overdue.
pub(super) const STALL_MAX: Duration = Duration::from_secs(10);
/// The most bytes that the kernel holds before it sends them. A small frame cannot overtake those.
#[cfg(target_os = "linux")]
const UNSENT_BYTES_MAX: u32 = 32 << 10;
/// TCP keepalive: the idle time before the first probe, and the interval of further ones.
const KEEPALIVE: Duration = Duration::from_secs(5);

/// A connection ends when its peer has acknowledged nothing for this long. Consul's yamux gives up after as long.
const UNACKNOWLEDGED_MAX: Duration = Duration::from_secs(40);
/// The same limit for a connection whose calls may be repeated. The kernel's retransmissions back off exponentially, so
/// a new connection works sooner after a partition.
const RECONNECT_AFTER: Duration = Duration::from_secs(4);

/// Whether the calls on a connection may be repeated on a new one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Calls {
    Repeatable,
    Unrepeatable,
}

/// The time limit for a TCP connect. The handshakes get as much again, plus the time of their round trips.
const DIAL_MAX: Duration = Duration::from_secs(2);
/// The round trips of the handshakes: up to two for TLS, and one for the protocol version.
const HANDSHAKE_ROUND_TRIPS: u32 = 3;

/// A connection to another agent. Clones share it, and it closes with the last of them.
#[derive(Clone)]
pub struct Connection {
    inner: Arc<Inner>,
}

struct Inner {
    address: SocketAddr,
    is_encrypted: bool,
    version: u8,
    priority: Priority,
    shared: Arc<Shared>,
    next: AtomicU64,
    _closes: DropGuard,
}

struct Shared {
    pending: Mutex<PendingCalls>,
    has_frames: Notify,
    liveness: Arc<Liveness>,
    closed: CancellationToken,
}

struct PendingCalls {
    calls: BTreeMap<u64, PendingCall>,
    outbox: Outbox<()>,
    is_closed: bool,
}

struct PendingCall {
    outcome: oneshot::Sender<CallOutcome>,
    /// Set when the request begins to leave.
    sent_at: Option<Instant>,
}

enum CallOutcome {
    Reply(Bytes),
    Refused(Refusal),
    Expired { sent: bool },
    Closed { sent: bool },
}

impl Connection {
    /// Connects, from the address `source` if given and over TLS if given, and negotiates the protocol version.
    pub(super) async fn dial(
        address: SocketAddr,
        (priority, calls): (Priority, Calls),
        (source, tls): (Option<IpAddr>, Option<RpcClient>),
        tasks: &Tasks,
    ) -> Result<Self, DialError> {
        let (socket, within) = connect(address, source, tls.as_ref(), calls).await?;
        let negotiated = timeout(within, negotiate(socket, priority, tls)).await;
        let negotiated = negotiated.map_err(|_| DialError::TimedOut(within))?;
        match &negotiated {
            Ok(_) => handshake::report_success(address),
            Err(error @ (DialError::Tls(_) | DialError::NoCertificate)) => report_tls(address, error),
            Err(_) => {}
        }
        let (stream, version) = negotiated?;
        Ok(Self::start(address, stream.into_split(), version, priority, tasks))
    }

    /// Starts the task of a connection after its handshakes.
    pub(super) fn start(address: SocketAddr, halves: Halves, version: u8, priority: Priority, tasks: &Tasks) -> Self {
        let Halves { read, write, is_encrypted } = halves;
        let pending = PendingCalls { calls: BTreeMap::new(), outbox: Outbox::new(), is_closed: false };
        let shared = Arc::new(Shared {
            pending: Mutex::new(pending),
            has_frames: Notify::new(),
            liveness: Arc::default(),
            closed: CancellationToken::new(),
        });
        let read = Box::new(Watched::new(read, Arc::clone(&shared.liveness)));
        let write = Box::new(Watched::new(write, Arc::clone(&shared.liveness)));
        let token = tasks.token();
        let calls = Arc::clone(&shared);
        tasks.spawn("rpc client connection", async move {
            let expects_more = || priority != Priority::Urgent && calls.lock().calls.len() > 1;
            tokio::select! {
                () = read_frames(read, &calls) => {}
                () = write_frames(write, &calls.has_frames, expects_more, |bytes| calls.fill(bytes)) => {}
                () = calls.closed.cancelled() => {}
                () = token.cancelled() => {}
            }
            calls.close();
        });
        let _closes = shared.closed.clone().drop_guard();
        let next = AtomicU64::new(1);
        Self { inner: Arc::new(Inner { address, is_encrypted, version, priority, shared, next, _closes }) }
    }

    pub fn address(&self) -> SocketAddr {
        self.inner.address
    }

    pub(super) fn is_encrypted(&self) -> bool {
        self.inner.is_encrypted
    }

    pub fn priority(&self) -> Priority {
        self.inner.priority
    }

    pub fn is_closed(&self) -> bool {
        self.inner.shared.closed.is_cancelled()
    }

    /// The time since the last sign of life of the peer.
    pub(super) fn silence(&self) -> Duration {
        self.inner.shared.liveness.silence()
    }

    /// Returns once the connection has ended at either end.
    pub async fn closed(&self) {
        self.inner.shared.closed.cancelled().await;
    }

    /// Sends a request and returns the response. The handler has the time until `deadline`; the time on the link is
    /// added while the peer is heard.
    pub async fn call(&self, service: Service, payload: Bytes, deadline: Moment) -> Result<Bytes, Error> {
        self.send(None, service, payload, deadline).await
    }

    /// Like [`Self::call`], and passes the [arrival](agent_runtime::arrival) of the current task's write on.
    pub(super) async fn call_write(&self, service: Service, payload: Bytes, deadline: Moment) -> Result<Bytes, Error> {
        let stamp = Stamp::of_current().filter(|_| self.inner.version >= VERSION_STAMPS);
        self.send(stamp, service, payload, deadline).await
    }

    async fn send(
        &self,
        stamp: Option<Stamp>,
        service: Service,
        payload: Bytes,
        deadline: Moment,
    ) -> Result<Bytes, Error> {
        let inner = &*self.inner;
        let id = inner.next.fetch_add(1, Ordering::Relaxed);
        let address = inner.address;
        let never = |reason| Error::NeverSent { address, reason };
        if payload.len() > FRAME_BYTES_MAX {
            return Err(never(Unsent::TooLarge(payload.len())));
        }
        let within = deadline.since(clock::now());
        if within.is_zero() {
            return Err(never(Unsent::Deadline));
        }
        let left_ms = u32::try_from(within.as_millis()).unwrap_or(u32::MAX).max(1);
        let request = Frame::Request { id, service: service as u8, left_ms, stamp, payload };
        let mut outcome = inner.shared.register(request).map_err(never)?;
        let _guard = CallGuard { shared: &inner.shared, id };
        let start = Instant::now();
        let mut expiry = start + within;
        let outcome = loop {
            match timeout_at(expiry, &mut outcome).await {
                Ok(outcome) => break outcome,
                Err(_) => expiry = inner.expiry(id, start, within),
            }
            if expiry <= Instant::now() {
                inner.shared.give_up(id);
                break outcome.await;
            }
        };
        match outcome {
            Ok(CallOutcome::Reply(payload)) => Ok(payload),
            Ok(CallOutcome::Refused(refusal)) => Err(Error::Refused { address, refusal }),
            Ok(CallOutcome::Expired { sent: true }) => Err(Error::TimedOut(address)),
            Ok(CallOutcome::Expired { sent: false }) => Err(never(Unsent::Deadline)),
            Ok(CallOutcome::Closed { sent: true }) => Err(Error::Closed(address)),
            Ok(CallOutcome::Closed { sent: false }) | Err(_) => Err(never(Unsent::Closed)),
        }
    }
}

impl Inner {
    /// The end of a call, as far as is known now.
    fn expiry(&self, id: u64, start: Instant, within: Duration) -> Instant {
        let sent_at = self.shared.lock().calls.get(&id).and_then(|call| call.sent_at);
        self.shared.liveness.expiry(sent_at.unwrap_or(start), within)
    }
}

/// Gives a pending call up when dropped.
struct CallGuard<'l> {
    shared: &'l Shared,
    id: u64,
}

impl Drop for CallGuard<'_> {
    fn drop(&mut self) {
        self.shared.give_up(self.id);
    }
}

impl Shared {
    fn lock(&self) -> MutexGuard<'_, PendingCalls> {
        self.pending.lock()
    }

    fn register(&self, request: Frame) -> Result<oneshot::Receiver<CallOutcome>, Unsent> {
        let mut pending = self.lock();
        if pending.is_closed {
            return Err(Unsent::Closed);
        }
        if pending.calls.len() >= RPC_CALLS.max() {
            RPC_CALLS.reached();
            metrics::counter!("quorate.rpc.over_limit").increment(1);
            return Err(Unsent::TooMany(RPC_CALLS.max()));
        }
        let (sender, outcome) = oneshot::channel();
        pending.calls.insert(request.id(), PendingCall { outcome: sender, sent_at: None });
        pending.outbox.push(request, ());
        drop(pending);
        self.has_frames.notify_one();
        Ok(outcome)
    }

    fn fill(&self, bytes: &mut BytesMut) {
        let now = Instant::now();
        let PendingCalls { calls, outbox, .. } = &mut *self.lock();
        outbox.fill(bytes, |id| {
            if let Some(call) = calls.get_mut(&id) {
                call.sent_at.get_or_insert(now);
            }
        });
    }

    fn complete(&self, id: u64, outcome: CallOutcome) {
        let mut pending = self.lock();
        // The call is missing if its caller has given up.
        if let Some(call) = pending.calls.remove(&id) {
            let _ = call.outcome.send(outcome);
        }
    }

    /// Answers the question for this agent's clock, unless the call was given up.
    fn send_clock(&self, id: u64) {
        let mut pending = self.lock();
        if pending.calls.contains_key(&id) {
            pending.outbox.push(Frame::Clock { id, micros: peer_clock::reading() }, ());
            self.has_frames.notify_one();
        }
    }

    /// Ends a call that has no outcome yet: withdraws its request, and cancels it if it has begun to leave.
    fn give_up(&self, id: u64) {
        let mut pending = self.lock();
        let Some(call) = pending.calls.remove(&id) else { return };
        let sent = call.sent_at.is_some();
        pending.outbox.withdraw(id);
        if sent {
            pending.outbox.push(Frame::Cancel { id }, ());
            self.has_frames.notify_one();
        }
        let _ = call.outcome.send(CallOutcome::Expired { sent });
    }

    fn close(&self) {
        let mut pending = self.lock();
        pending.is_closed = true;
        for (id, call) in std::mem::take(&mut pending.calls) {
            pending.outbox.withdraw(id);
            let _ = call.outcome.send(CallOutcome::Closed { sent: call.sent_at.is_some() });
        }
        drop(pending);
        self.closed.cancel();
    }
}

pub(super) fn dial_error(error: std::io::Error) -> DialError {
    match error.kind() {
        ErrorKind::ConnectionRefused => DialError::Refused,
        ErrorKind::ConnectionReset | ErrorKind::BrokenPipe | ErrorKind::UnexpectedEof => DialError::Closed,
        _ => match error.get_ref().and_then(|cause| cause.downcast_ref::<rustls::Error>()) {
            Some(rustls::Error::AlertReceived(rustls::AlertDescription::UnrecognisedName)) => DialError::NoCertificate,
            Some(_) => DialError::Tls(explain(&error)),
            None => DialError::Io(error.to_string()),
        },
    }
}

/// Opens a TCP connection, from `source` if given. With `tls`, first sends `before_tls`, then performs that handshake.
pub(super) async fn open_stream(
    address: SocketAddr,
    source: Option<IpAddr>,
    tls: Option<RpcClient>,
    before_tls: &[u8],
    calls: Calls,
) -> Result<Stream, DialError> {
    let (socket, within) = connect(address, source, tls.as_ref(), calls).await?;
    let opened = timeout(within, start_tls(socket, tls, before_tls)).await.map_err(|_| DialError::TimedOut(within))?;
    match &opened {
        Ok(_) => handshake::report_success(address),
        Err(error @ DialError::Tls(_)) => report_tls(address, error),
        Err(_) => {}
    }
    opened
}

fn report_tls(address: SocketAddr, error: &DialError) {
    handshake::report_failure(address, || format!("a connection to it has failed: {error}"));
}

/// Opens a TCP connection. Also returns the time limit for the handshakes, which grows with the round trip of the
/// connect.
async fn connect(
    address: SocketAddr,
    source: Option<IpAddr>,
    tls: Option<&RpcClient>,
    calls: Calls,
) -> Result<(TcpStream, Duration), DialError> {
    if tls.is_some_and(|tls| tls.is_waiting) {
        return Err(DialError::Tls("no server has signed the certificate of this client yet (auto_encrypt)".into()));
    }
    let start = clock::now();
    let connected = timeout(DIAL_MAX, sockets::connect(address, source)).await;
    let stream = connected.map_err(|_| DialError::TimedOut(DIAL_MAX))?.map_err(dial_error)?;
    let round_trip = clock::now().since(start);
    set_socket_options(&stream, calls).map_err(dial_error)?;
    Ok((stream, DIAL_MAX + HANDSHAKE_ROUND_TRIPS * round_trip))
}

async fn start_tls(mut stream: TcpStream, tls: Option<RpcClient>, before_tls: &[u8]) -> Result<Stream, DialError> {
    let failed = dial_error;
    match tls {
        None => Ok(Stream::Plain(stream)),
        Some(RpcClient { config, name, .. }) => {
            stream.write_all(before_tls).await.map_err(failed)?;
            let connected = TlsConnector::from(config).connect(name, stream).await;
            Ok(Stream::Tls(Box::new(connected.map_err(failed)?.into())))
        }
    }
}

async fn negotiate(socket: TcpStream, priority: Priority, tls: Option<RpcClient>) -> Result<(Stream, u8), DialError> {
    let failed = dial_error;
    let mut stream = start_tls(socket, tls, &[]).await?;
    let bytes = stream.bytes();
    bytes.write_all(&hello(priority)).await.map_err(failed)?;
    bytes.flush().await.map_err(failed)?;
    let mut welcome = [0; HELLO_BYTES];
    // With TLS 1.3, a server's refusal of this agent's certificate shows only in this read, after the handshake.
    bytes.read_exact(&mut welcome).await.map_err(failed)?;
    if welcome == TLS_DEMANDED {
        return Err(DialError::Tls(
            "the server demands it: set ca_file, cert_file, key_file and verify_outgoing".into(),
        ));
    }
    Ok((stream, read_welcome(welcome).map_err(DialError::Protocol)?))
}

/// Socket options of both ends: no delay, a short queue, and detection of a vanished peer.
pub(super) fn set_socket_options(stream: &TcpStream, calls: Calls) -> std::io::Result<()> {
    stream.set_nodelay(true)?;
    // A kernel without this option only delays small frames.
    #[cfg(target_os = "linux")]
    let _ = SockRef::from(stream).set_tcp_notsent_lowat(UNSENT_BYTES_MAX);
    let keepalive = TcpKeepalive::new().with_time(KEEPALIVE).with_interval(KEEPALIVE).with_retries(3);
    SockRef::from(stream).set_tcp_keepalive(&keepalive)?;
    sockets::set_user_timeout(stream, if calls == Calls::Repeatable { RECONNECT_AFTER } else { UNACKNOWLEDGED_MAX })
}

/// Reads responses until the peer closes the connection or sends an invalid frame.
async fn read_frames(read: ReadHalf, shared: &Shared) {
    let mut frames = FramedRead::new(read, Codec::client());
    while let Some(frame) = frames.next().await {
        match frame {
            Ok(Frame::Reply { id, payload }) => shared.complete(id, CallOutcome::Reply(payload)),
            Ok(Frame::Refusal { id, refusal }) => shared.complete(id, CallOutcome::Refused(refusal)),
            Ok(Frame::Expired { id }) => shared.complete(id, CallOutcome::Expired { sent: true }),
            Ok(Frame::AskClock { id }) => shared.send_clock(id),
            // The peer's process ended without closing the TLS session, or the network failed.
            Err(WireError::Io(_)) => return,
            Ok(Frame::Request { .. } | Frame::Cancel { .. } | Frame::Abandon { .. } | Frame::Clock { .. }) | Err(_) => {
                metrics::counter!("quorate.rpc.garbage").increment(1);
                return;
            }
        }
    }
}

/// Writes and flushes all of `bytes`. False when the connection has ended or the peer reads nothing for [`STALL_MAX`].
pub async fn flush(write: &mut (impl AsyncWrite + Unpin), bytes: &mut BytesMut) -> bool {
    while !bytes.is_empty() {
        match timeout(STALL_MAX, write.write_buf(bytes)).await {
            Ok(Ok(1..)) => {}
            Ok(Ok(0) | Err(_)) => return false,
            Err(_) => {
                metrics::counter!("quorate.rpc.stalled").increment(1);
                return false;
            }
        }
    }
    // TLS buffers the bytes that the socket did not take, so the stream has to be flushed.
    if !matches!(timeout(STALL_MAX, write.flush()).await, Ok(Ok(()))) {
        metrics::counter!("quorate.rpc.stalled").increment(1);
        return false;
    }
    // Releases the memory of a large frame.
    if bytes.capacity() > 4 * WRITE_BYTES {
        *bytes = BytesMut::new();
    }
    true
}
