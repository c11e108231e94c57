//! Serves the RPC connection of a Consul agent: yamux streams, each of which carries one call after another.
//!
//! A call is a header and its arguments; a reply is a header and a body. Consul waits for the reply before it sends the
//! next call on the same stream, and opens another stream for a concurrent call.

use std::io::ErrorKind;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use agent_rpc::msgpack::{EMPTY, Malformed, Scan, StructWriter, decode};
use agent_rpc::{AUTO_ENCRYPT_SIGN, ConsulConnection, FRAME_BYTES_MAX, Stamp, YamuxLink};
use agent_runtime::arrival::{self, Arrival};
use agent_runtime::bulk;
use agent_runtime::connection_limit::ConnectionLimit;
use agent_runtime::limits::RPC_STREAMS;
use agent_runtime::tasks::Tasks;
use bytes::{Bytes, BytesMut};
use futures_util::{FutureExt, StreamExt};
use serde::Deserialize;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;
use tokio_yamux::{Config, Session};

use super::{Context, table};
use crate::audit;
use crate::incoming::MethodError;

/// A stream is closed when no more bytes of a partly received call arrive for this long.
const IDLE_MAX: Duration = Duration::from_secs(10);
/// Memory is reserved in steps of this size as a message arrives. The first step does not count against the
/// connection's limit.
const STEP_BYTES: usize = 64 << 10;
/// The memory limit, in steps of `STEP_BYTES`, for all calls that are arriving on one connection. It is twice the size
/// of the largest call.
const STEPS_MAX: usize = 2 * FRAME_BYTES_MAX / STEP_BYTES;
/// The most MessagePack values in one call. An empty value takes one byte on the wire, but may be decoded into a struct
/// of hundreds of bytes.
const VALUES_MAX: usize = 1 << 17;
/// The read buffer sizes of an idle stream, and of a stream on which a call has begun to arrive.
const IDLE_BYTES: usize = 512;
const BUSY_BYTES: usize = 16 << 10;

/// Serves a connection until it closes. Calls that are still running then are cancelled.
pub(super) async fn serve(
    connection: ConsulConnection,
    context: &Arc<Context>,
    streams: &ConnectionLimit,
    tasks: &Tasks,
) {
    let ConsulConnection { stream, peer, .. } = connection;
    let open_connections = metrics::gauge!("quorate.rpc.connections");
    open_connections.increment(1.0);
    let ended = CancellationToken::new();
    let _guard = ended.clone().drop_guard();
    let _gauge = Decrement(open_connections);
    let memory = Arc::new(Semaphore::new(STEPS_MAX));
    let link = Arc::new(YamuxLink::default());
    // The yamux session answers pings, and closes the connection if the peer leaves a ping unanswered for 30 seconds.
    let mut session = Session::new_server(link.transport(stream), Config::default());
    while let Some(stream) = session.next().await {
        let stream = match stream {
            Ok(stream) => link.stream(stream),
            Err(error) => {
                tracing::debug!(target: "agent.server.rpc", %peer, %error, "connection closed");
                return match error.kind() {
                    ErrorKind::InvalidData => ReadError::Garbage.count(),
                    // The peer did not answer a yamux ping.
                    ErrorKind::TimedOut => ReadError::Stalled.count(),
                    _ => {}
                };
            }
        };
        // Dropping a stream that is over the limit resets it.
        let Some(permit) = streams.try_acquire(peer.ip()) else {
            RPC_STREAMS.reached();
            metrics::counter!("quorate.rpc.over_limit").increment(1);
            continue;
        };
        let context = Arc::clone(context);
        let memory = Arc::clone(&memory);
        let link = Arc::clone(&link);
        let ended = ended.clone();
        tasks.spawn("consul rpc stream", async move {
            ended.run_until_cancelled(serve_stream(stream, &link, peer, &context, &memory)).await;
            drop(permit);
        });
    }
}

pub(super) struct Decrement(pub(super) metrics::Gauge);

impl Drop for Decrement {
    fn drop(&mut self) {
        self.0.decrement(1.0);
    }
}

#[derive(Debug, Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
struct Header {
    service_method: String,
    seq: u64,
    /// Only in the writes of Quorate's agents.
    stamp: Option<Stamp>,
}

/// Answers one call after the other, until the client ends the stream.
pub(super) async fn serve_stream(
    mut stream: impl AsyncRead + AsyncWrite + Send + Unpin,
    link: &YamuxLink,
    peer: SocketAddr,
    context: &Context,
    memory: &Arc<Semaphore>,
) {
    let mut received = BytesMut::new();
    loop {
        let call = match read_call(&mut stream, &mut received, memory).await {
            Ok(Some(call)) => call,
            Ok(None) => break,
            Err(error) => return error.count(),
        };
        let arrival = match call.0.stamp {
            Some(stamp) => link.peer_clock.arrival(stamp, ask_clock(&mut stream, &mut received).boxed()).await,
            None => Some(Arrival::now()),
        };
        if arrival.is_none() {
            return;
        }
        let reply = arrival::scope(arrival, answer(peer, context, call, None).boxed()).await;
        if !link.send(&mut stream, reply).await {
            return;
        }
    }
    let _ = stream.shutdown().await;
}

/// Asks the sender of a stamped call for its clock. None if the stream ends instead.
async fn ask_clock(stream: &mut (impl AsyncRead + AsyncWrite + Unpin), received: &mut BytesMut) -> Option<i64> {
    let header = StructWriter::default().field("AsksClock", &true).finish();
    let mut question = BytesMut::from(&*[&header[..], &EMPTY].concat());
    if !agent_rpc::flush(stream, &mut question).await {
        return None;
    }
    let no_memory = Arc::new(Semaphore::new(0));
    let answer = read_message(stream, received, &no_memory, &mut Vec::new(), true).await;
    decode(&answer.map_err(ReadError::count).ok()??).ok()
}

/// Serves a client that has shown no certificate. It may make one small call, within a short time, and only to request
/// a certificate.
pub(super) async fn serve_stranger(
    mut stream: impl AsyncRead + AsyncWrite + Unpin,
    peer: SocketAddr,
    context: &Context,
) {
    let mut received = BytesMut::new();
    let no_memory = Arc::new(Semaphore::new(0));
    let call = timeout(IDLE_MAX, read_call(&mut stream, &mut received, &no_memory)).await;
    match call.unwrap_or(Err(ReadError::Stalled)) {
        Ok(Some(call)) => {
            let mut reply = answer(peer, context, call, Some(AUTO_ENCRYPT_SIGN)).await;
            agent_rpc::flush(&mut stream, &mut reply).await;
        }
        Ok(None) => {}
        Err(error) => error.count(),
    }
    let _ = timeout(IDLE_MAX, stream.shutdown()).await;
}

/// Returns the reply to one call. If `only` is set, every other method is reported as unknown.
async fn answer(
    peer: SocketAddr,
    context: &Context,
    (header, arguments, permits): Call,
    only: Option<&str>,
) -> BytesMut {
    let Header { service_method: method, seq, .. } = header;
    metrics::counter!("consul.rpc.request").increment(1);
    let answer = match (only, &context.audit) {
        (Some(only), _) if only != method => Err(MethodError::UnknownMethod(method.clone())),
        (_, Some(audit)) if table::is_audited(&method) => {
            audit::call(audit, context, peer, &method, arguments.clone()).boxed().await
        }
        // The future is boxed so that an idle stream does not reserve the memory of a running call.
        _ => table::call(context, &method, arguments.clone()).boxed().await,
    };
    let reply_bytes = answer.as_ref().map_or(0, Vec::len);
    let counted = table::counted_as(&method);
    context.backend.traffic().count_consul_call(peer.ip(), counted, &arguments, reply_bytes);
    if let Err(MethodError::Backend(error)) = &answer {
        context.backend.traffic().note_failed_consul_call(peer.ip(), counted.0, &arguments, error);
    }
    drop((arguments, permits));
    let (error, body) = match answer {
        Ok(body) => (String::new(), body),
        Err(error) => {
            metrics::counter!("consul.rpc.request_error").increment(1);
            let error = error.to_string();
            // An error about a token may quote a secret that was given as its accessor.
            let logged = if method.starts_with("ACL.Token") { "<hidden>" } else { &error };
            tracing::debug!(target: "agent.server.rpc", %method, error = %logged, "RPC failed");
            (error, EMPTY.to_vec())
        }
    };
    let header = StructWriter::default().field("Error", &error).field("Seq", &seq).field("ServiceMethod", &method);
    let mut bytes = BytesMut::from(&*header.finish());
    bulk::run_now(body.len(), || bytes.extend_from_slice(&body));
    bytes
}

type Call = (Header, Bytes, Vec<OwnedSemaphorePermit>);

/// Reads the header and the arguments of a call. Returns `None` if the client closed the stream before the call began.
async fn read_call(
    stream: &mut (impl AsyncRead + Unpin),
    received: &mut BytesMut,
    memory: &Arc<Semaphore>,
) -> Result<Option<Call>, ReadError> {
    let mut permits = Vec::new();
    let Some(header) = read_message(stream, received, memory, &mut permits, true).await? else { return Ok(None) };
    let arguments = read_message(stream, received, memory, &mut permits, false).await?;
    let arguments = arguments.ok_or(ReadError::Cut)?;
    Ok(Some((decode(&header).map_err(|_| ReadError::Garbage)?, arguments, permits)))
}

/// Why a call did not arrive as a whole.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ReadError {
    /// The connection or the stream ended in the middle of the call.
    Cut,
    /// Nothing arrived for [`IDLE_MAX`].
    Stalled,
    /// The call exceeds [`FRAME_BYTES_MAX`] or [`VALUES_MAX`], or the connection's other calls leave no memory for it.
    TooLarge,
    Garbage,
}

impl ReadError {
    pub(super) fn count(self) {
        match self {
            Self::Cut => {}
            Self::Stalled => metrics::counter!("quorate.rpc.stalled").increment(1),
            Self::TooLarge => metrics::counter!("quorate.rpc.over_limit").increment(1),
            Self::Garbage => metrics::counter!("quorate.rpc.garbage").increment(1),
        }
    }
}

impl From<Malformed> for ReadError {
    fn from(_: Malformed) -> Self {
        Self::Garbage
    }
}

/// Reads the next message, or returns `None` if the stream ends before it begins. With `may_wait`, the stream may be
/// idle for any time before the message.
pub(super) async fn read_message(
    stream: &mut (impl AsyncRead + Unpin),
    received: &mut BytesMut,
    memory: &Arc<Semaphore>,
    permits: &mut Vec<OwnedSemaphorePermit>,
    may_wait: bool,
) -> Result<Option<Bytes>, ReadError> {
    let mut scan = Scan::default();
    loop {
        let end = scan.end(received)?;
        if scan.values() > VALUES_MAX {
            return Err(ReadError::TooLarge);
        }
        if let Some(length) = end {
            return Ok(Some(received.split_to(length).freeze()));
        }
        if received.len() > FRAME_BYTES_MAX {
            return Err(ReadError::TooLarge);
        }
        while received.len() > STEP_BYTES * (1 + permits.len()) {
            permits.push(Arc::clone(memory).try_acquire_owned().map_err(|_| ReadError::TooLarge)?);
        }
        let is_idle = may_wait && received.is_empty();
        received.reserve(if is_idle { IDLE_BYTES } else { BUSY_BYTES });
        let read = stream.read_buf(received);
        let read = if is_idle { read.await } else { timeout(IDLE_MAX, read).await.map_err(|_| ReadError::Stalled)? };
        match read {
            Ok(1..) => {}
            Ok(0) if is_idle => return Ok(None),
            Ok(0) | Err(_) => return Err(ReadError::Cut),
        }
    }
}
