//! Calls to HashiCorp's servers by Consul's RPC: each on a yamux stream of its own, over one connection to each server.
//!
//! `backend` translates its requests for this. As in `connection`, an error reports whether the call may have arrived.
//! A call that its caller gives up goes on to its end. Consul's servers close the whole connection when a stream is reset
//! before they have read from it, and log an error when that happens later.
//!
//! A write has a `Stamp` in its header, which Consul's servers skip. Quorate's may ask for the clock before they answer.

use std::collections::HashMap;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use agent_runtime::clock;
use agent_runtime::tasks::Tasks;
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

use super::answer_order::AnswerOrder;
use super::connection::{Calls, dial_error, flush, open_stream};
use super::liveness::Watched;
use super::msgpack::{Scan, StructWriter, decode, encode};
use super::peer_clock::{self, Stamp};
use super::server::CONSUL_TLS;
use super::stream::Stream;
use super::wire::{make_room, take_message};
use super::{ByteStream, ConsulProtocol, DialError, Error, FRAME_BYTES_MAX, Pool, Unsent, YamuxLink, YamuxStream};

/// After a failed dial, calls fail at once for this long.
const BACKOFF: Duration = Duration::from_millis(500);
/// The most calls in progress, with those that were given up. Further ones fail without being sent.
const CALLS_MAX: usize = 65_536;
/// The time limit of a request for a certificate. It is long because a server may wait for a leader before it signs.
const SIGNING_TIME_MAX: Duration = Duration::from_secs(15);
pub const AUTO_ENCRYPT_SIGN: &str = "AutoEncrypt.Sign";
/// The first byte of a connection for calls without yamux, which only HashiCorp's servers accept.
const UNMULTIPLEXED: u8 = 0;
/// The size limit of an answer, which is kept in memory as a whole.
const ANSWER_BYTES_MAX: usize = 2 << 30;
/// Room for the next bytes of an answer.
const READ_BYTES: usize = 4 << 10;

/// The answer to a call.
#[derive(Clone, Debug, Default)]
pub struct ConsulAnswer {
    /// The text of Consul's error. Empty: the call succeeded.
    pub error: String,
    /// The message that follows the header of the answer.
    pub body: Bytes,
    /// This is no answer yet, but the question for the clock of the caller.
    asks_clock: bool,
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
pub(super) struct Connection {
    control: Control,
    link: Arc<YamuxLink>,
    answers: Arc<AnswerOrder>,
    closed: CancellationToken,
    is_encrypted: bool,
    opened_at: Moment,
    /// Whether a call on this connection has got an answer. A successful dial proves little, since a server that
    /// demands TLS accepts the connection and closes it later.
    has_answered: Arc<AtomicBool>,
    _in_use: Arc<DropGuard>,
}

impl Connection {
    /// Starts the session of a connection after its first byte.
    pub(super) fn start(stream: Box<dyn ByteStream>, is_encrypted: bool, tasks: &Tasks) -> Self {
        let link = Arc::new(YamuxLink::default());
        // The yamux session answers pings, and closes the connection if the peer leaves its pings unanswered for 30
        // seconds.
        let mut session = Session::new_client(link.transport(stream), Config::default());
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
        Self { control, link, answers: Arc::default(), closed, is_encrypted, opened_at, has_answered, _in_use }
    }

    /// None: the connection is closed.
    pub(super) async fn open_stream(&self) -> Option<YamuxStream> {
        Some(self.link.stream(self.control.clone().open_stream().await.ok()?))
    }

    /// Makes a call on a new stream. The server has `within` for its answer. The time on the link is added.
    pub(super) async fn call(
        &self,
        address: SocketAddr,
        mut stream: YamuxStream,
        request: BytesMut,
        within: Duration,
        bytes_max: usize,
    ) -> Result<ConsulAnswer, Error> {
        let mut answer = self.exchange(address, &mut stream, request, within, bytes_max).await;
        if answer.as_ref().is_ok_and(|answer| answer.asks_clock) {
            let clock = BytesMut::from(&*encode(&peer_clock::reading()));
            answer = self.exchange(address, &mut stream, clock, within, bytes_max).await;
        }
        // Without a shutdown the stream is reset, which frees the rest of the answer at the server.
        if !matches!(answer, Err(Error::AnswerTooLarge { .. })) {
            let _ = stream.shutdown().await;
        }
        self.has_answered.fetch_or(answer.is_ok(), Ordering::Relaxed);
        answer
    }

    /// Sends one message, and reads the answer.
    async fn exchange(
        &self,
        address: SocketAddr,
        stream: &mut YamuxStream,
        message: BytesMut,
        within: Duration,
        bytes_max: usize,
    ) -> Result<ConsulAnswer, Error> {
        let liveness = &self.link.liveness;
        let sending = self.closed.run_until_cancelled(self.link.send(stream, message));
        if liveness.timeout(within, sending).await.ok_or(Error::TimedOut(address))? != Some(true) {
            return Err(Error::Closed(address));
        }
        let expected = self.answers.expect();
        let mut watched = Watched::new(stream, Arc::clone(&expected));
        let answer = tokio::select! {
            biased;
            answer = liveness.timeout(within, read_answer(address, &mut watched, bytes_max)) => answer,
            () = expected.passed_over(within) => None,
        };
        answer.ok_or(Error::TimedOut(address))?
    }
}

#[derive(Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
struct Header {
    error: String,
    asks_clock: bool,
}

impl Pool {
    /// Calls a method of Consul's RPC at `address`, with a time limit of `within`, which is extended while the call
    /// may wait for the link. `arguments` are MessagePack.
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
            let stamp = (calls == Calls::Unrepeatable).then(Stamp::of_current).flatten();
            let request = stamped_request(method, stamp, arguments);
            self.inner.tasks.spawn("consul call", async move {
                let call = pool.complete_consul_call((address, calls), request, within);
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
        request: BytesMut,
        within: Duration,
    ) -> Result<ConsulAnswer, Error> {
        let never = |reason| Error::NeverSent { address, reason };
        let deadline = clock::now() + within;
        let (stream, connection) = match timeout(within, self.open_consul_stream((address, calls))).await {
            Ok(opened) => opened.map_err(never)?,
            Err(_) => return Err(never(Unsent::Deadline)),
        };
        let within = deadline.since(clock::now());
        connection.call(address, stream, request, within, ANSWER_BYTES_MAX).await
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
                call_alone(address, opened.map_err(undialled)?, request(AUTO_ENCRYPT_SIGN, arguments)).await
            };
            timeout(SIGNING_TIME_MAX, call).await.unwrap_or(Err(Error::TimedOut(address)))
        })
    }

    /// Calls `Status.Ping` of one of HashiCorp's servers on a new connection. The caller sets the time limit.
    pub fn ping_consul_unpooled(&self, address: SocketAddr) -> BoxFuture<'_, Result<(), Error>> {
        Box::pin(async move {
            // The server would log an error if a yamux session closed with frames still on their way.
            let opened = self.open_consul((address, Calls::Repeatable), UNMULTIPLEXED).await;
            let stream = opened.map_err(|why| Error::NeverSent { address, reason: Unsent::Dial(why) })?;
            call_alone(address, stream, request("Status.Ping", StructWriter::default().finish())).await.map(drop)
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
            let connection = self.consul_connection(key).await.map_err(Unsent::Dial)?;
            match connection.open_stream().await {
                Some(stream) => return Ok((stream, connection)),
                // The pooled connection had ended while it was idle, so the call is retried once on a new connection.
                None if !is_retry => is_retry = true,
                None => return Err(Unsent::Closed),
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
        let stream = self.open_consul(key, ConsulProtocol::Multiplexed as u8).await?;
        let is_encrypted = matches!(stream, Stream::Tls(_));
        Ok(Connection::start(stream.into_whole(), is_encrypted, &self.inner.tasks))
    }
}

pub(super) fn request(method: &str, arguments: Vec<u8>) -> BytesMut {
    stamped_request(method, None, arguments)
}

fn stamped_request(method: &str, stamp: Option<Stamp>, arguments: Vec<u8>) -> BytesMut {
    let mut header = StructWriter::default().field("ServiceMethod", method).field("Seq", &1);
    if let Some(stamp) = stamp {
        header = header.field("Stamp", &stamp);
    }
    Bytes::from([header.finish(), arguments].concat()).into()
}

/// Makes the only call of a connection without yamux.
async fn call_alone(address: SocketAddr, stream: Stream, mut request: BytesMut) -> Result<ConsulAnswer, Error> {
    let mut stream = stream.into_whole();
    if !flush(&mut stream, &mut request).await {
        return Err(Error::Closed(address));
    }
    let answer = read_answer(address, &mut stream, FRAME_BYTES_MAX).await;
    let _ = stream.shutdown().await;
    answer
}

async fn read_answer(
    address: SocketAddr,
    stream: &mut (impl AsyncRead + Unpin),
    bytes_max: usize,
) -> Result<ConsulAnswer, Error> {
    let failed = |error| match error {
        ReadError::TooLarge => Error::AnswerTooLarge { address, bytes_max },
        ReadError::Broken => Error::Closed(address),
    };
    let mut received = BytesMut::new();
    let header = read_up_to(stream, &mut received, bytes_max).await.map_err(failed)?;
    let body = read_up_to(stream, &mut received, bytes_max).await.map_err(failed)?;
    let Ok(Header { error, asks_clock }) = decode(&header) else {
        metrics::counter!("quorate.rpc.garbage").increment(1);
        return Err(Error::Closed(address));
    };
    Ok(ConsulAnswer { error, body, asks_clock })
}

enum ReadError {
    TooLarge,
    /// The stream ended, or sent invalid MessagePack.
    Broken,
}

/// Reads a message of up to [`FRAME_BYTES_MAX`]. None: the connection ended, or sent invalid MessagePack.
pub async fn read_message(stream: &mut (impl AsyncRead + Unpin), received: &mut BytesMut) -> Option<Bytes> {
    read_up_to(stream, received, FRAME_BYTES_MAX).await.ok()
}

async fn read_up_to(
    stream: &mut (impl AsyncRead + Unpin),
    received: &mut BytesMut,
    bytes_max: usize,
) -> Result<Bytes, ReadError> {
    let mut scan = Scan::default();
    loop {
        match scan.end(received) {
            Ok(Some(length)) => return Ok(take_message(received, length)),
            Ok(None) if received.len() <= bytes_max => {}
            Ok(None) => {
                metrics::counter!("quorate.rpc.over_limit").increment(1);
                return Err(ReadError::TooLarge);
            }
            Err(_) => {
                metrics::counter!("quorate.rpc.garbage").increment(1);
                return Err(ReadError::Broken);
            }
        }
        make_room(received, READ_BYTES);
        if !matches!(stream.read_buf(received).await, Ok(1..)) {
            return Err(ReadError::Broken);
        }
    }
}
