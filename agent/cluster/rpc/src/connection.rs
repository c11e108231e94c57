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

use agent_runtime::tasks::Tasks;
use agent_runtime::{clock, sockets};
use agent_tls::RpcClient;
use agent_tls::handshake::{self, explain};
use bytes::{Bytes, BytesMut};
use futures_util::{FutureExt, StreamExt};
use parking_lot::{Mutex, MutexGuard};
use shared_time::Moment;
use socket2::{SockRef, TcpKeepalive};
use tokio::io::{AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::sync::{mpsc, oneshot};
use tokio::time::timeout;
use tokio_rustls::TlsConnector;
use tokio_util::codec::{Encoder, FramedRead};
use tokio_util::sync::CancellationToken;

use super::stream::{ReadHalf, Stream, WriteHalf};
use super::wire::{Codec, Frame, HELLO_BYTES, TLS_DEMANDED, VERSION_TAGGED, WireError, hello, read_welcome};
use super::{DialError, Error, FRAME_BYTES_MAX, Priority, Refusal, Service, Unsent, legacy};

/// The most calls in flight on one connection. Further ones fail without being sent.
pub(super) const IN_FLIGHT_MAX: usize = 4_096;
/// Frames queued for the writer. A full queue delays the callers.
const QUEUE_LENGTH: usize = 256;
/// Bytes collected for one write.
const WRITE_BYTES: usize = 256 << 10;
/// The connection is closed when the peer reads nothing for this long.
pub(super) const STALL_MAX: Duration = Duration::from_secs(10);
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
    is_legacy: bool,
    priority: Priority,
    out: mpsc::Sender<Outgoing>,
    shared: Arc<Shared>,
    next: AtomicU64,
}

struct Shared {
    pending: Mutex<PendingCalls>,
    closed: CancellationToken,
}

#[derive(Default)]
struct PendingCalls {
    calls: BTreeMap<u64, PendingCall>,
    /// Calls that were sent and then given up, and whose cancellation is still to be sent.
    cancelled: Vec<u64>,
    is_closed: bool,
}

struct PendingCall {
    outcome: oneshot::Sender<CallOutcome>,
    /// The request may have been sent.
    sent: bool,
}

enum CallOutcome {
    Reply(Bytes),
    Refused(Refusal),
    Closed { sent: bool },
}

enum Outgoing {
    Request {
        id: u64,
        service: Service,
        deadline: Moment,
        payload: Bytes,
    },
    /// Wakes the writer for [`PendingCalls::cancelled`].
    Cancel,
}

impl Connection {
    /// Connects, from the address `source` if given and over TLS if given, and negotiates the protocol version.
    pub(super) async fn dial(
        address: SocketAddr,
        (priority, calls): (Priority, Calls),
        (source, tls): (Option<IpAddr>, Option<RpcClient>),
        tasks: &Tasks,
    ) -> Result<Self, DialError> {
        let is_encrypted = tls.is_some();
        let (socket, within) = connect(address, source, tls.as_ref(), calls).await?;
        let negotiated = timeout(within, negotiate(socket, priority, tls)).await;
        let negotiated = negotiated.map_err(|_| DialError::TimedOut(within))?;
        match &negotiated {
            Ok(_) => handshake::report_success(address),
            Err(error @ (DialError::Tls(_) | DialError::NoCertificate)) => report_tls(address, error),
            Err(_) => {}
        }
        let (stream, version) = negotiated?;
        let is_legacy = version < VERSION_TAGGED;
        let (out, frames) = mpsc::channel(QUEUE_LENGTH);
        let shared = Arc::new(Shared { pending: Mutex::default(), closed: CancellationToken::new() });
        let (read, write) = stream.into_split();
        let token = tasks.token();
        let calls = Arc::clone(&shared);
        tasks.spawn("rpc client connection", async move {
            tokio::select! {
                () = read_frames(read, &calls) => {}
                () = write_frames(write, frames, &calls, priority) => {}
                () = token.cancelled() => {}
            }
            calls.close();
        });
        Ok(Self {
            inner: Arc::new(Inner { address, is_encrypted, is_legacy, priority, out, shared, next: AtomicU64::new(1) }),
        })
    }

    pub fn address(&self) -> SocketAddr {
        self.inner.address
    }

    pub(super) fn is_encrypted(&self) -> bool {
        self.inner.is_encrypted
    }

    /// Whether the peer runs an earlier version, which reads only the positional encoding, without field names.
    pub fn is_legacy(&self) -> bool {
        self.inner.is_legacy
    }

    pub fn priority(&self) -> Priority {
        self.inner.priority
    }

    pub fn is_closed(&self) -> bool {
        self.inner.shared.closed.is_cancelled()
    }

    /// Returns once the connection has ended at either end.
    pub async fn closed(&self) {
        self.inner.shared.closed.cancelled().await;
    }

    /// Sends a request and returns the response, unless the deadline passes before.
    pub async fn call(&self, service: Service, payload: Bytes, deadline: Moment) -> Result<Bytes, Error> {
        if !self.is_legacy() {
            return self.send(service, payload, deadline).await;
        }
        // The future is boxed, so that the many blocking queries take no memory for it.
        legacy::call(self.address(), service, payload, |sent| self.send(service, sent, deadline)).boxed().await
    }

    async fn send(&self, service: Service, payload: Bytes, deadline: Moment) -> Result<Bytes, Error> {
        let inner = &*self.inner;
        let address = inner.address;
        let never = |reason| Error::NeverSent { address, reason };
        if payload.len() > FRAME_BYTES_MAX {
            return Err(never(Unsent::TooLarge(payload.len())));
        }
        let id = inner.next.fetch_add(1, Ordering::Relaxed);
        let outcome = inner.shared.register(id).map_err(never)?;
        let guard = CallGuard { inner, id };
        let response = async {
            let request = Outgoing::Request { id, service, deadline, payload };
            // When the writer has ended, every pending call has its outcome already.
            let _ = inner.out.send(request).await;
            outcome.await
        };
        match timeout(deadline.since(clock::now()), response).await {
            Ok(Ok(CallOutcome::Reply(payload))) => Ok(payload),
            Ok(Ok(CallOutcome::Refused(refusal))) => Err(Error::Refused { address, refusal }),
            Ok(Ok(CallOutcome::Closed { sent: true })) => Err(Error::Closed(address)),
            Ok(Ok(CallOutcome::Closed { sent: false }) | Err(_)) => Err(never(Unsent::Closed)),
            Err(_) => {
                if guard.was_sent() {
                    Err(Error::TimedOut(address))
                } else {
                    Err(never(Unsent::Deadline))
                }
            }
        }
    }
}

/// Removes a pending call when dropped.
struct CallGuard<'l> {
    inner: &'l Inner,
    id: u64,
}

impl CallGuard<'_> {
    /// Removes the call, and returns whether its request may have been sent.
    fn was_sent(&self) -> bool {
        let mut pending = self.inner.shared.lock();
        let sent = pending.calls.remove(&self.id).is_some_and(|call| call.sent);
        if sent {
            pending.cancelled.push(self.id);
            drop(pending);
            // With a full queue the writer is busy, and sends cancellations after its next write.
            let _ = self.inner.out.try_send(Outgoing::Cancel);
        }
        sent
    }
}

impl Drop for CallGuard<'_> {
    fn drop(&mut self) {
        self.was_sent();
    }
}

impl Shared {
    fn lock(&self) -> MutexGuard<'_, PendingCalls> {
        self.pending.lock()
    }

    fn register(&self, id: u64) -> Result<oneshot::Receiver<CallOutcome>, Unsent> {
        let mut pending = self.lock();
        if pending.is_closed {
            return Err(Unsent::Closed);
        }
        if pending.calls.len() >= IN_FLIGHT_MAX {
            metrics::counter!("quorate.rpc.over_limit").increment(1);
            return Err(Unsent::TooMany(IN_FLIGHT_MAX));
        }
        let (sender, outcome) = oneshot::channel();
        pending.calls.insert(id, PendingCall { outcome: sender, sent: false });
        Ok(outcome)
    }

    fn complete(&self, id: u64, outcome: CallOutcome) {
        // The call is missing if its caller has given up.
        if let Some(call) = self.lock().calls.remove(&id) {
            let _ = call.outcome.send(outcome);
        }
    }

    /// Marks a call as sent. False when the caller has given up, so that the request need not be sent.
    fn mark_sent(&self, id: u64) -> bool {
        self.lock().calls.get_mut(&id).map(|call| call.sent = true).is_some()
    }

    fn close(&self) {
        let mut pending = self.lock();
        pending.is_closed = true;
        for call in std::mem::take(&mut pending.calls).into_values() {
            let _ = call.outcome.send(CallOutcome::Closed { sent: call.sent });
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

/// Socket options of both ends: no delay, and detection of a vanished peer.
pub(super) fn set_socket_options(stream: &TcpStream, calls: Calls) -> std::io::Result<()> {
    stream.set_nodelay(true)?;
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
            // The peer's process ended without closing the TLS session, or the network failed.
            Err(WireError::Io(_)) => return,
            Ok(Frame::Request { .. } | Frame::Cancel { .. }) | Err(_) => {
                metrics::counter!("quorate.rpc.garbage").increment(1);
                return;
            }
        }
    }
}

/// Writes requests until the last clone of the connection is dropped or the peer stops reading.
async fn write_frames(mut write: WriteHalf, mut frames: mpsc::Receiver<Outgoing>, shared: &Shared, priority: Priority) {
    let mut bytes = BytesMut::new();
    while let Some(first) = frames.recv().await {
        let is_busy = shared.lock().calls.len() > 1;
        if is_busy && priority != Priority::Urgent {
            // Yielding lets all callers that are ready share one write. tokio would otherwise run this task again after
            // each of them.
            tokio::task::yield_now().await;
        }
        let mut next = Some(first);
        while let Some(frame) = next {
            if !encode(frame, shared, &mut bytes) {
                return;
            }
            next = if bytes.len() < WRITE_BYTES { frames.try_recv().ok() } else { None };
        }
        // Sends the cancellations that could not wake the writer because its queue was full.
        if !encode_cancelled(shared, &mut bytes) || !flush(&mut write, &mut bytes).await {
            return;
        }
    }
}

fn encode_cancelled(shared: &Shared, bytes: &mut BytesMut) -> bool {
    let cancelled = std::mem::take(&mut shared.lock().cancelled);
    cancelled.into_iter().all(|id| Codec::client().encode(Frame::Cancel { id }, bytes).is_ok())
}

fn encode(frame: Outgoing, shared: &Shared, bytes: &mut BytesMut) -> bool {
    let frame = match frame {
        Outgoing::Request { id, service, deadline, payload } => {
            let left = deadline.since(clock::now());
            // The deadline has passed or the caller has given up: the request is never sent.
            if left.is_zero() || !shared.mark_sent(id) {
                return true;
            }
            let left_ms = u32::try_from(left.as_millis()).unwrap_or(u32::MAX).max(1);
            Frame::Request { id, service: service as u8, left_ms, payload }
        }
        Outgoing::Cancel => return encode_cancelled(shared, bytes),
    };
    Codec::client().encode(frame, bytes).is_ok()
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
