//! A gRPC connection of one of HashiCorp's clients. It has one method, whose responses are a stream.

use std::future::poll_fn;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use agent_rpc::ConsulConnection;
use agent_runtime::connection_limit::ConnectionLimit;
use agent_runtime::tasks::Tasks;
use bytes::{BufMut, Bytes, BytesMut};
use h2::server::SendResponse;
use h2::{Reason, RecvStream, SendStream};
use hyper::header::{HeaderName, HeaderValue};
use hyper::{HeaderMap, Request, Response};
use prost::Message;
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;

use super::connection::ReadError;
use super::protobuf::SubscribeRequest;
use super::subscription::Subscription;
use super::{Context, STREAMS_PER_ADDRESS_MAX};

const SUBSCRIBE: &str = "/subscribe.StateChangeSubscription/Subscribe";
/// One byte of flags, four of length.
const FRAME_HEADER: usize = 5;
/// The limit of a request, and of its headers. It has a name and a token.
const REQUEST_BYTES_MAX: u32 = 16 << 10;
/// The time for the preface of a connection, and for a request.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);
/// A client that reads nothing for this long loses its stream, and subscribes again.
const SEND_TIMEOUT: Duration = Duration::from_secs(60);

/// Why a call ends. Clients look for some of these texts.
#[derive(Debug, thiserror::Error)]
pub(super) enum Status {
    #[error("{0}")]
    Backend(#[from] agent_backend::Error),
    #[error("{0}")]
    InvalidArgument(&'static str),
    #[error("{0}")]
    Unimplemented(&'static str),
    #[error("too many subscriptions from this address")]
    Exhausted,
    /// The client forgets what it has, and subscribes again.
    #[error("subscription reset by server")]
    Aborted,
    #[error("encode an instance: {0}")]
    Encode(#[from] serde_json::Error),
}

impl Status {
    fn trailers(&self) -> HeaderMap {
        let code = match self {
            Self::Backend(error) if error.is_too_many_requests() => 8,
            // Consul: UNKNOWN, so that clients recognise a refused token by the text.
            Self::Backend(_) => 2,
            Self::InvalidArgument(_) => 3,
            Self::Exhausted => 8,
            Self::Aborted => 10,
            Self::Unimplemented(_) => 12,
            Self::Encode(_) => 13,
        };
        let text: String = self.to_string().chars().filter(|c| matches!(c, ' '..='~') && *c != '%').collect();
        let mut trailers = HeaderMap::new();
        trailers.insert("grpc-status", code.into());
        trailers.extend(HeaderValue::try_from(text).map(|text| (HeaderName::from_static("grpc-message"), text)));
        trailers
    }
}

/// Serves a connection until it ends. Its subscriptions end with it.
pub(super) async fn serve(
    connection: ConsulConnection,
    context: &Arc<Context>,
    streams: &ConnectionLimit,
    tasks: &Tasks,
) {
    let ConsulConnection { stream, peer, .. } = connection;
    let mut builder = h2::server::Builder::new();
    builder
        .max_header_list_size(REQUEST_BYTES_MAX)
        .max_concurrent_streams(u32::try_from(STREAMS_PER_ADDRESS_MAX).unwrap_or(u32::MAX));
    let mut connection = match timeout(REQUEST_TIMEOUT, builder.handshake::<_, Bytes>(stream)).await {
        Ok(Ok(connection)) => connection,
        Ok(Err(_)) => return ReadError::Garbage.count(),
        Err(_) => return ReadError::Stalled.count(),
    };
    let ended = CancellationToken::new();
    let _guard = ended.clone().drop_guard();
    while let Some(Ok((request, respond))) = connection.accept().await {
        metrics::counter!("consul.rpc.request").increment(1);
        let Some(permit) = streams.try_acquire(peer.ip()) else {
            ReadError::TooLarge.count();
            let _ = begin(respond).and_then(|mut out| out.send_trailers(Status::Exhausted.trailers()));
            continue;
        };
        let context = Arc::clone(context);
        let ended = ended.clone();
        tasks.spawn("subscription", async move {
            ended.run_until_cancelled(answer(request, respond, &context)).await;
            drop(permit);
        });
    }
}

fn begin(mut respond: SendResponse<Bytes>) -> Result<SendStream<Bytes>, h2::Error> {
    let mut response = Response::new(());
    response.headers_mut().insert("content-type", HeaderValue::from_static("application/grpc"));
    respond.send_response(response, false)
}

async fn answer(request: Request<RecvStream>, respond: SendResponse<Bytes>, context: &Context) {
    let Ok(mut out) = begin(respond) else { return };
    if let Err(status) = stream(request, &mut out, context).await {
        metrics::counter!("consul.rpc.request_error").increment(1);
        tracing::debug!(target: "agent.server.rpc", error = %status, "subscription ended");
        let _ = out.send_trailers(status.trailers());
    }
}

/// Ends without an error when the client is gone.
async fn stream(request: Request<RecvStream>, out: &mut SendStream<Bytes>, context: &Context) -> Result<(), Status> {
    if request.uri().path() != SUBSCRIBE {
        return Err(Status::Unimplemented("this server has only the subscription to the health of a service"));
    }
    let request = timeout(REQUEST_TIMEOUT, read(request.into_body())).await.ok().flatten();
    let request = request.ok_or(Status::InvalidArgument("the request is incomplete, compressed or too large"))?;
    let mut subscription = Subscription::new(context, request)?;
    let mut permissions_changed = pin!(subscription.watch_permissions().await.changed());
    loop {
        let frames = tokio::select! {
            frames = subscription.next() => frames?,
            () = &mut permissions_changed => return Err(Status::Aborted),
            _ = poll_fn(|context| out.poll_reset(context)) => return Ok(()),
        };
        if send(out, frames).await.is_none() {
            out.send_reset(Reason::CANCEL);
            return Ok(());
        }
    }
}

async fn read(mut body: RecvStream) -> Option<SubscribeRequest> {
    let mut bytes = Vec::new();
    while let Some(data) = body.data().await {
        let data = data.ok().filter(|data| bytes.len() + data.len() <= REQUEST_BYTES_MAX as usize)?;
        body.flow_control().release_capacity(data.len()).ok()?;
        bytes.extend_from_slice(&data);
    }
    let ([0, length @ ..], message) = bytes.split_first_chunk::<FRAME_HEADER>()? else { return None };
    SubscribeRequest::decode(message).ok().filter(|_| u32::from_be_bytes(*length) as usize == message.len())
}

pub(super) fn frame(message: &impl Message) -> Bytes {
    let message = message.encode_to_vec();
    let mut frame = BytesMut::with_capacity(FRAME_HEADER + message.len());
    frame.put_u8(0);
    frame.put_u32(u32::try_from(message.len()).unwrap_or(u32::MAX));
    frame.put_slice(&message);
    frame.freeze()
}

/// Sends no faster than the client reads.
async fn send(out: &mut SendStream<Bytes>, mut bytes: Bytes) -> Option<()> {
    while !bytes.is_empty() {
        out.reserve_capacity(bytes.len());
        while out.capacity() == 0 {
            let granted = timeout(SEND_TIMEOUT, poll_fn(|context| out.poll_capacity(context))).await;
            granted.inspect_err(|_| ReadError::Stalled.count()).ok()??.ok()?;
        }
        out.send_data(bytes.split_to(out.capacity().min(bytes.len())), false).ok()?;
    }
    Some(())
}
