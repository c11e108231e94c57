//! Calls to HashiCorp's servers by Consul's RPC: each on a yamux stream of its own, over one connection to each server.
//!
//! `backend` translates its requests for this. As in `connection`, an error reports whether the call may have arrived.
//! A call that its caller gives up goes on to its end. Consul's servers close the whole connection when a stream is reset
//! before they have read from it, and log an error when that happens later.

use std::collections::HashMap;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use agent_runtime::clock;
use bytes::{Bytes, BytesMut};
use futures_util::StreamExt;
use futures_util::future::BoxFuture;
use parking_lot::Mutex;
use serde::Deserialize;
use shared_time::Moment;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWriteExt};
use tokio::sync::{Semaphore, oneshot};
use tokio::time::timeout;
use tokio_util::sync::{CancellationToken, DropGuard};
use tokio_yamux::{Config, Control, Session};

use super::connection::{Calls, dial_error, flush, open_stream};
use super::msgpack::{Scan, StructWriter, decode};
use super::server::CONSUL_TLS;
use super::stream::Stream;
use super::{ByteStream, ConsulProtocol, DialError, Error, FRAME_BYTES_MAX, Pool, Unsent, YamuxStream};

/// After a failed dial, calls fail at once for this long.
const BACKOFF: Duration = Duration::from_millis(500);
/// The most calls in progress, with those that were given up. Further ones fail without being sent.
const CALLS_MAX: usize = 16_384;
/// The time limit of a request for a certificate. It is long because a server may wait for a leader before it signs.
const SIGNING_TIME_MAX: Duration = Duration::from_secs(15);
pub const AUTO_ENCRYPT_SIGN: &str = "AutoEncrypt.Sign";
/// The first byte of a connection for calls without yamux, which only HashiCorp's servers accept.
const UNMULTIPLEXED: u8 = 0;
/// Room for the next bytes of an answer.
const READ_BYTES: usize = 4 << 10;

/// The answer to a call.
#[derive(Clone, Debug, Default)]
pub struct ConsulAnswer {
    /// The text of Consul's error. Empty: the call succeeded.
    pub error: String,
    /// The message that follows the header of the answer.
    pub body: Bytes,
}

/// A server has one connection for the calls that may be repeated, and one for the others.
type Key = (SocketAddr, Calls);

pub(super) struct ConsulConnections {
    /// The calls on one connection wait for each other only while it is dialled.
    slots: Mutex<HashMap<Key, Arc<tokio::sync::Mutex<Slot>>>>,
    calls: Arc<Semaphore>,
}

impl Default for ConsulConnections {
    fn default() -> Self {
        Self { slots: Mutex::default(), calls: Arc::new(Semaphore::new(CALLS_MAX)) }
    }
}

impl ConsulConnections {
    pub(super) fn reset_backoff(&self) {
        self.slots.lock().retain(|_, slot| slot.try_lock().is_ok_and(|slot| slot.is_open()));
    }
}

#[derive(Default)]
struct Slot {
    connection: Option<Connection>,
    /// Set after a failed dial: further calls fail with the same error until this time.
    failed: Option<(Moment, DialError)>,
}

impl Slot {
    fn is_open(&self) -> bool {
        self.connection.as_ref().is_some_and(|it| !it.closed.is_cancelled())
    }

    fn is_in_use(&self) -> bool {
        self.is_open() || self.failed.as_ref().is_some_and(|(until, _)| clock::now() < *until)
    }
}

/// A yamux connection to a server. Clones share it, and it closes with the last of them.
#[derive(Clone)]
struct Connection {
    control: Control,
    closed: CancellationToken,
    is_encrypted: bool,
    opened_at: Moment,
    /// Whether a call on this connection has got an answer. A successful dial proves little, since a server that
    /// demands TLS accepts the connection and closes it later.
    has_answered: Arc<AtomicBool>,
    _in_use: Arc<DropGuard>,
}

#[derive(Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
struct Header {
    error: String,
}

impl Pool {
    /// Calls a method of Consul's RPC at `address`, with a time limit of `within`. `arguments` are MessagePack.
    pub fn call_consul<'a>(
        &'a self,
        (address, calls): Key,
        method: &'a str,
        arguments: Vec<u8>,
        within: Duration,
    ) -> BoxFuture<'a, Result<ConsulAnswer, Error>> {
        Box::pin(async move {
            let never = |reason| Error::NeverSent { address, reason };
            if arguments.len() > FRAME_BYTES_MAX {
                return Err(never(Unsent::TooLarge(arguments.len())));
            }
            let permit = Arc::clone(&self.inner.consul.calls).try_acquire_owned().map_err(|_| {
                metrics::counter!("quorate.rpc.over_limit").increment(1);
                never(Unsent::TooMany(CALLS_MAX))
            })?;
            let (answered, answer) = oneshot::channel();
            let pool = self.clone();
            let stop = self.inner.tasks.token();
            let method = method.to_owned();
            self.inner.tasks.spawn("consul call", async move {
                let call = pool.complete_consul_call((address, calls), &method, arguments, within);
                if let Some(answer) = stop.run_until_cancelled(call).await {
                    // An error is ignored: it means that the caller has given up.
                    let _ = answered.send(answer);
                }
                drop(permit);
            });
            answer.await.unwrap_or(Err(Error::Closed(address)))
        })
    }

    async fn complete_consul_call(
        &self,
        (address, calls): Key,
        method: &str,
        arguments: Vec<u8>,
        within: Duration,
    ) -> Result<ConsulAnswer, Error> {
        let never = |reason| Error::NeverSent { address, reason };
        let deadline = clock::now() + within;
        let (mut stream, connection) = match timeout(within, self.open_consul_stream((address, calls))).await {
            Ok(opened) => opened.map_err(never)?,
            Err(_) => return Err(never(Unsent::Deadline)),
        };
        let answer = timeout(deadline.since(clock::now()), exchange(&mut stream, method, arguments)).await;
        let _ = stream.shutdown().await;
        let answer = answer.map_err(|_| Error::TimedOut(address))?.ok_or(Error::Closed(address))?;
        connection.has_answered.store(true, Ordering::Relaxed);
        Ok(answer)
    }

    /// Calls `AutoEncrypt.Sign` on a server of either program, on a connection of its own.
    pub fn request_certificate(
        &self,
        address: SocketAddr,
        arguments: Vec<u8>,
    ) -> BoxFuture<'_, Result<ConsulAnswer, Error>> {
        Box::pin(async move {
            let undialled = |error| Error::NeverSent { address, reason: Unsent::Dial(error) };
            let call = async {
                // The request contains an ACL token, so it is never sent in plain text.
                let tls = self
                    .inner
                    .certificates
                    .anonymous()
                    .ok_or(DialError::Tls("set ca_file".into()))
                    .map_err(undialled)?;
                let opened = open_stream(
                    address,
                    self.inner.source,
                    Some(tls),
                    &[ConsulProtocol::AutoEncrypt as u8],
                    Calls::Repeatable,
                )
                .await;
                let mut stream = opened.map_err(undialled)?.into_whole();
                let answer = exchange(&mut stream, AUTO_ENCRYPT_SIGN, arguments).await;
                let _ = stream.shutdown().await;
                answer.ok_or(Error::Closed(address))
            };
            timeout(SIGNING_TIME_MAX, call).await.unwrap_or(Err(Error::TimedOut(address)))
        })
    }

    /// Calls `Status.Ping` of one of HashiCorp's servers on a new connection. The caller sets the time limit.
    pub fn ping_consul_unpooled(&self, address: SocketAddr) -> BoxFuture<'_, Result<(), Error>> {
        Box::pin(async move {
            // The server would log an error if a yamux session closed with frames still on their way.
            let opened = self.open_consul((address, Calls::Repeatable), UNMULTIPLEXED).await;
            let mut stream =
                opened.map_err(|why| Error::NeverSent { address, reason: Unsent::Dial(why) })?.into_whole();
            let answer = exchange(&mut stream, "Status.Ping", StructWriter::default().finish()).await;
            let _ = stream.shutdown().await;
            answer.map(drop).ok_or(Error::Closed(address))
        })
    }

    /// Opens a connection for the transfer of a snapshot, and sends the request, which is MessagePack.
    pub fn open_consul_snapshot<'a>(
        &'a self,
        address: SocketAddr,
        request: &'a [u8],
    ) -> BoxFuture<'a, Result<Box<dyn ByteStream>, DialError>> {
        Box::pin(async move {
            let mut stream =
                self.open_consul((address, Calls::Unrepeatable), ConsulProtocol::Snapshot as u8).await?.into_whole();
            stream.write_all(request).await.map_err(dial_error)?;
            stream.flush().await.map_err(dial_error)?;
            Ok(stream)
        })
    }

    /// Opens a connection for gRPC, which the caller owns.
    pub fn open_grpc(&self, address: SocketAddr) -> BoxFuture<'_, Result<Box<dyn ByteStream>, DialError>> {
        Box::pin(async move {
            Ok(self.open_consul((address, Calls::Repeatable), ConsulProtocol::Grpc as u8).await?.into_whole())
        })
    }

    /// Whether new connections must have TLS. A reload may switch it on.
    pub fn always_encrypts(&self) -> bool {
        self.inner.certificates.always_encrypts()
    }

    /// Opens a connection to one of HashiCorp's servers if there is none.
    pub fn reach_consul(&self, address: SocketAddr) -> BoxFuture<'_, Result<(), DialError>> {
        Box::pin(async move { self.consul_connection((address, Calls::Repeatable)).await.map(drop) })
    }

    async fn open_consul_stream(&self, key: Key) -> Result<(YamuxStream, Connection), Unsent> {
        let mut is_retry = false;
        loop {
            let mut connection = self.consul_connection(key).await.map_err(Unsent::Dial)?;
            match connection.control.open_stream().await {
                Ok(stream) => return Ok((YamuxStream(stream), connection)),
                // The pooled connection had ended while it was idle, so the call is retried once on a new connection.
                Err(_) if !is_retry => is_retry = true,
                Err(_) => return Err(Unsent::Closed),
            }
            connection.closed.cancel();
        }
    }

    async fn consul_connection(&self, key: Key) -> Result<Connection, DialError> {
        let slot = {
            let mut slots = self.inner.consul.slots.lock();
            if !slots.contains_key(&key) {
                // Drops the slots of unused addresses. A caller that is dialling holds a reference to its slot, which
                // therefore stays.
                slots.retain(|_, slot| Arc::strong_count(slot) > 1 || slot.try_lock().is_ok_and(|it| it.is_in_use()));
            }
            Arc::clone(slots.entry(key).or_default())
        };
        let mut slot = slot.lock().await;
        let must_encrypt = self.inner.certificates.always_encrypts();
        match (&slot.connection, &slot.failed) {
            (Some(connection), _)
                if !connection.closed.is_cancelled() && (connection.is_encrypted || !must_encrypt) =>
            {
                return Ok(connection.clone());
            }
            (Some(refused), _)
                if !refused.has_answered.load(Ordering::Relaxed) && clock::now() < refused.opened_at + BACKOFF =>
            {
                return Err(DialError::Closed);
            }
            (_, Some((until, why))) if clock::now() < *until => return Err(why.clone()),
            _ => {}
        }
        let dialled = self.dial_consul(key).await;
        slot.connection = dialled.as_ref().ok().cloned();
        slot.failed = dialled.as_ref().err().map(|why| {
            metrics::counter!("quorate.rpc.dials_failed").increment(1);
            (clock::now() + BACKOFF, why.clone())
        });
        dialled
    }

    async fn open_consul(&self, (address, calls): Key, protocol: u8) -> Result<Stream, DialError> {
        let mut opened = open_stream(address, self.inner.source, self.tls(address), &[CONSUL_TLS], calls).await;
        // Falls back to plain text, because a Consul server announces TLS if it has a CA, even without a certificate.
        if matches!(opened, Err(DialError::NoCertificate)) && !self.always_encrypts() {
            opened = open_stream(address, self.inner.source, None, &[], calls).await;
        }
        let mut stream = opened?;
        stream.bytes().write_all(&[protocol]).await.map_err(dial_error)?;
        Ok(stream)
    }

    async fn dial_consul(&self, key: Key) -> Result<Connection, DialError> {
        let tasks = &self.inner.tasks;
        let stream = self.open_consul(key, ConsulProtocol::Multiplexed as u8).await?;
        let is_encrypted = matches!(stream, Stream::Tls(_));
        // The yamux session answers pings, and closes the connection if the peer leaves its pings unanswered for 30
        // seconds.
        let mut session = Session::new_client(stream.into_whole(), Config::default());
        let control = session.control();
        let closed = CancellationToken::new();
        let unused = CancellationToken::new();
        let _in_use = Arc::new(unused.clone().drop_guard());
        let stop = tasks.token();
        let ended = closed.clone();
        tasks.spawn("consul rpc connection", async move {
            tokio::select! {
                // Servers open no streams, so this loop only drives the session until it ends.
                () = async { while let Some(Ok(_)) = session.next().await {} } => {}
                () = unused.cancelled() => {}
                () = stop.cancelled() => {}
            }
            ended.cancel();
        });
        let opened_at = clock::now();
        let has_answered = Arc::default();
        Ok(Connection { control, closed, is_encrypted, opened_at, has_answered, _in_use })
    }
}

/// Sends a call and returns its answer. None: the connection ended, or what arrived is no answer.
async fn exchange(stream: &mut impl ByteStream, method: &str, arguments: Vec<u8>) -> Option<ConsulAnswer> {
    let header = StructWriter::default().field("ServiceMethod", method).field("Seq", &1).finish();
    let mut request = BytesMut::from(&*header);
    request.extend_from_slice(&arguments);
    drop(arguments);
    if !flush(stream, &mut request).await {
        return None;
    }
    drop(request);
    let mut received = BytesMut::new();
    let header = read_message(stream, &mut received).await?;
    let body = read_message(stream, &mut received).await?;
    match decode(&header) {
        Ok(Header { error }) => Some(ConsulAnswer { error, body }),
        Err(_) => {
            metrics::counter!("quorate.rpc.garbage").increment(1);
            None
        }
    }
}

/// Reads a message of up to [`FRAME_BYTES_MAX`]. None: the connection ended, or sent invalid MessagePack.
pub async fn read_message(stream: &mut (impl AsyncRead + Unpin), received: &mut BytesMut) -> Option<Bytes> {
    let mut scan = Scan::default();
    loop {
        match scan.end(received) {
            Ok(Some(length)) => return Some(super::wire::take_message(received, length)),
            Ok(None) if received.len() <= FRAME_BYTES_MAX => {}
            Ok(None) => {
                metrics::counter!("quorate.rpc.over_limit").increment(1);
                return None;
            }
            Err(_) => {
                metrics::counter!("quorate.rpc.garbage").increment(1);
                return None;
            }
        }
        received.reserve(READ_BYTES);
        if !matches!(stream.read_buf(received).await, Ok(1..)) {
            return None;
        }
    }
}
