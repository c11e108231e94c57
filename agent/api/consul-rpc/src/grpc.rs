//! A gRPC connection: its frames, statuses and limits, and the table of methods.

use std::future::{pending, poll_fn};
use std::net::SocketAddr;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use agent_audit::{Pending, RpcResult};
use agent_backend::views::{SUBSCRIBE_VIEW, ViewRequest};
use agent_backend::{Backend, Error, PermissionWatch, Throttled};
use agent_rpc::ConsulConnection;
use agent_runtime::connection_limit::ConnectionLimit;
use agent_runtime::http2::{Connection, DEFAULT_WINDOW_BYTES, HandshakeError, Settings};
use agent_runtime::limits::RPC_STREAMS;
use agent_runtime::tasks::Tasks;
use bytes::{BufMut, Bytes, BytesMut};
use futures_util::FutureExt;
use h2::server::SendResponse;
use h2::{Ping, PingPong, Reason, RecvStream, SendStream};
use hyper::header::{HeaderName, HeaderValue};
use hyper::{HeaderMap, Request, Response};
use prost::Message;
use shared_acl::{Access, Scope};
use tokio::time::{sleep, timeout};
use tokio_util::sync::CancellationToken;

use super::Context;
use super::connection::ReadError;
use super::grpc_metrics::{count_connection, count_request};
use super::public_grpc::{Keepalive, acl, discovery};
use super::subscription::Subscription;
use crate::audit;

const SUBSCRIBE: &str = "/subscribe.StateChangeSubscription/Subscribe";
const TRANSFER_LEADER: &str = "/hashicorp.consul.internal.operator.OperatorService/TransferLeader";
const LOGIN: &str = "/hashicorp.consul.acl.ACLService/Login";
const LOGOUT: &str = "/hashicorp.consul.acl.ACLService/Logout";
const FEATURES: &str = "/hashicorp.consul.dataplane.DataplaneService/GetSupportedDataplaneFeatures";
const WATCH_SERVERS: &str = "/hashicorp.consul.serverdiscovery.ServerDiscoveryService/WatchServers";
/// The length of a gRPC frame header: one byte of flags and four bytes of message length.
const FRAME_HEADER: usize = 5;
/// The size limit of a request, and of its headers. A request holds little more than a name and a token.
const REQUEST_BYTES_MAX: u32 = 16 << 10;
/// The size limit of a login request, whose bearer token may have up to 64 KiB.
const LOGIN_BYTES_MAX: u32 = 80 << 10;
/// The time limit for receiving the HTTP/2 preface of a connection, and for receiving a request.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);
/// A client that reads nothing for this long loses its stream, and subscribes again.
const SEND_TIMEOUT: Duration = Duration::from_secs(60);
const INVALID_REQUEST: Status = Status::InvalidArgument("the request is incomplete, compressed or too large");

/// The set of gRPC methods that a port serves. The sets are kept apart because the ports have different rules for TLS.
#[derive(Clone, Copy)]
pub(super) enum Api {
    /// The methods for agents, on the RPC port 8300.
    Internal,
    Public(Keepalive),
}

/// The gRPC status with which a call fails. Clients match some of these texts, so the texts must not change.
#[derive(Debug, thiserror::Error)]
pub(super) enum Status {
    #[error("{0}")]
    Backend(#[from] Error),
    #[error("{0}")]
    InvalidArgument(&'static str),
    #[error("{0}")]
    Unimplemented(&'static str),
    #[error("auth method {0:?} not found")]
    UnknownAuthMethod(String),
    #[error("{0}")]
    FailedPrecondition(&'static str),
    #[error("{}", .0.origin())]
    PermissionDenied(Error),
    #[error("{}", .0.origin())]
    Unauthenticated(Error),
    #[error("this method needs an ACL token: send it as the metadata x-consul-token")]
    Anonymous,
    /// A rate limit refused the call. A client of the public API tries another server if that can help.
    #[error(transparent)]
    Throttled(Throttled),
    #[error("too many subscriptions from this address")]
    Exhausted,
    /// Tells the client to discard its state and subscribe again.
    #[error("subscription reset by server")]
    Aborted,
    /// This server's state is outdated, so the client should subscribe at another server.
    #[error("this server's state is not current")]
    Outdated,
    #[error("encode an instance: {0}")]
    Encode(#[from] serde_json::Error),
}

impl Status {
    fn trailers(&self) -> HeaderMap {
        let code = match self {
            Self::Backend(error) if error.is_too_many_requests() => 8,
            // Like Consul, send other backend errors with the code UNKNOWN; clients recognise a refused token by the
            // error's text.
            Self::Backend(_) => 2,
            Self::InvalidArgument(_) | Self::UnknownAuthMethod(_) => 3,
            Self::PermissionDenied(_) => 7,
            Self::Exhausted | Self::Throttled(Throttled::Elsewhere) => 8,
            Self::FailedPrecondition(_) => 9,
            Self::Aborted => 10,
            Self::Unimplemented(_) => 12,
            Self::Encode(_) => 13,
            Self::Throttled(_) | Self::Outdated => 14,
            Self::Unauthenticated(_) | Self::Anonymous => 16,
        };
        let text: String = self.to_string().chars().filter(|c| matches!(c, ' '..='~') && *c != '%').collect();
        let mut trailers = HeaderMap::new();
        trailers.insert("grpc-status", code.into());
        trailers.extend(HeaderValue::try_from(text).map(|text| (HeaderName::from_static("grpc-message"), text)));
        trailers
    }
}

/// Serves a connection until it closes. Calls that are still running then are cancelled.
pub(super) async fn serve(
    connection: ConsulConnection,
    api: Api,
    context: &Arc<Context>,
    streams: &ConnectionLimit,
    tasks: &Tasks,
) {
    let ConsulConnection { stream, peer, .. } = connection;
    let settings = Settings {
        preface_timeout: REQUEST_TIMEOUT,
        streams_max: RPC_STREAMS.max(),
        head_bytes_max: REQUEST_BYTES_MAX as usize,
        stream_window_bytes: DEFAULT_WINDOW_BYTES,
        connection_window_bytes: DEFAULT_WINDOW_BYTES,
    };
    let mut connection = match Connection::handshake(stream, settings).await {
        Ok(connection) => connection,
        Err(HandshakeError::Failed(_)) => return ReadError::Garbage.count(),
        Err(HandshakeError::Timeout) => return ReadError::Stalled.count(),
    };
    let _open = count_connection(api);
    let ended = CancellationToken::new();
    let _guard = ended.clone().drop_guard();
    let mut silence = pin!(until_silent(api, connection.ping_pong()));
    loop {
        let accepted = tokio::select! {
            accepted = connection.accept() => accepted,
            () = &mut silence => None,
        };
        let Some(Ok((request, respond))) = accepted else { return };
        metrics::counter!("consul.rpc.request").increment(1);
        let Some(permit) = streams.try_acquire(peer.ip()) else {
            RPC_STREAMS.reached();
            ReadError::TooLarge.count();
            let _ = begin(respond).and_then(|mut out| out.send_trailers(Status::Exhausted.trailers()));
            continue;
        };
        let context = Arc::clone(context);
        let ended = ended.clone();
        tasks.spawn("grpc call", async move {
            ended.run_until_cancelled(answer(api, peer, request, respond, &context)).await;
            drop(permit);
        });
    }
}

/// Returns once a client of the public API has missed a ping.
async fn until_silent(api: Api, pings: Option<PingPong>) {
    let Api::Public(keepalive) = api else { return pending().await };
    let Some(mut pings) = pings else { return pending().await };
    loop {
        sleep(keepalive.interval).await;
        if !matches!(timeout(keepalive.timeout, pings.ping(Ping::opaque())).await, Ok(Ok(_))) {
            return;
        }
    }
}

fn begin(mut respond: SendResponse<Bytes>) -> Result<SendStream<Bytes>, h2::Error> {
    let mut response = Response::new(());
    response.headers_mut().insert("content-type", HeaderValue::from_static("application/grpc"));
    respond.send_response(response, false)
}

async fn answer(
    api: Api,
    peer: SocketAddr,
    request: Request<RecvStream>,
    respond: SendResponse<Bytes>,
    context: &Context,
) {
    let Ok(mut out) = begin(respond) else { return };
    let _open = count_request(api, matches!(request.uri().path(), SUBSCRIBE | SUBSCRIBE_VIEW | WATCH_SERVERS));
    let answered = match api {
        Api::Internal if request.uri().path() == TRANSFER_LEADER => {
            transfer_leader(peer, request, &mut out, context).boxed().await
        }
        Api::Internal => subscribe(request, &mut out, context).await,
        Api::Public(_) => answer_public(peer, request, &mut out, context).boxed().await,
    };
    if let Err(status) = answered {
        metrics::counter!("consul.rpc.request_error").increment(1);
        tracing::debug!(target: "agent.server.rpc", error = %status, "gRPC call ended");
        let _ = out.send_trailers(status.trailers());
    }
}

fn completing<T>(audited: Option<Pending>, answer: Result<T, Status>) -> Result<T, Status> {
    if let Some(audited) = audited {
        audited.complete_rpc(match &answer {
            Ok(_) => RpcResult::Done,
            Err(Status::Backend(error)) => error.into(),
            Err(Status::PermissionDenied(_) | Status::Unauthenticated(_)) => RpcResult::Denied,
            Err(_) => RpcResult::Failed,
        });
    }
    answer
}

async fn answer_public(
    peer: SocketAddr,
    request: Request<RecvStream>,
    out: &mut SendStream<Bytes>,
    context: &Context,
) -> Result<(), Status> {
    let (head, body) = request.into_parts();
    let backend = backend_of(&head.headers, context);
    let response = match head.uri.path() {
        LOGIN => {
            let request = read(body, LOGIN_BYTES_MAX).await?;
            let audited = audit::begin(context, peer, LOGIN, "").await;
            frame(&completing(audited, acl::login(backend, request).await)?)
        }
        LOGOUT => {
            let request: acl::LogoutRequest = read(body, REQUEST_BYTES_MAX).await?;
            let audited = audit::begin(context, peer, LOGOUT, &request.token).await;
            completing(audited, acl::logout(&backend, request).await).map(|()| frame(&()))?
        }
        FEATURES => {
            read::<()>(body, REQUEST_BYTES_MAX).await?;
            frame(&discovery::features(&backend).await?)
        }
        WATCH_SERVERS => {
            let request = read(body, REQUEST_BYTES_MAX).await?;
            return watch_servers(discovery::ServerWatch::new(backend, context.lan.clone(), request), out).await;
        }
        _ => {
            return Err(Status::Unimplemented(
                "this port serves logins and server discovery, not the service mesh, peering or DNS",
            ));
        }
    };
    finish(out, response).await;
    Ok(())
}

async fn transfer_leader(
    peer: SocketAddr,
    request: Request<RecvStream>,
    out: &mut SendStream<Bytes>,
    context: &Context,
) -> Result<(), Status> {
    let backend = backend_of(request.headers(), context);
    // Request and response have one field each, and so are encoded like protobuf's wrapper types.
    let id: String = read(request.into_body(), REQUEST_BYTES_MAX).await?;
    let audited = audit::begin(context, peer, TRANSFER_LEADER, &backend.secret()).await;
    let transfer = async {
        backend.authorizer().await?.require_scope(Scope::Operator, Access::Write)?;
        backend.transfer_leadership(&id).await
    };
    completing(audited, transfer.await.map_err(Status::from))?;
    finish(out, frame(&true)).await;
    Ok(())
}

fn backend_of(metadata: &HeaderMap, context: &Context) -> Backend {
    let token = metadata.get("x-consul-token").and_then(|value| value.to_str().ok());
    context.backend.with_sent_token(token.unwrap_or_default())
}

/// Sends the only response of a call.
async fn finish(out: &mut SendStream<Bytes>, response: Bytes) {
    if send(out, response).await.is_some() {
        let _ = out.send_trailers(HeaderMap::from_iter([(HeaderName::from_static("grpc-status"), 0.into())]));
    }
}

/// Streams the events of a subscription. Returns `Ok` when the client disconnects.
async fn subscribe(request: Request<RecvStream>, out: &mut SendStream<Bytes>, context: &Context) -> Result<(), Status> {
    // The future is boxed so that an idle stream does not keep the memory needed to start the subscription.
    let (mut subscription, permissions) = start_subscription(request, context).boxed().await?;
    let mut permissions_changed = pin!(permissions.changed());
    loop {
        let frames = tokio::select! {
            frames = subscription.next() => frames?,
            () = &mut permissions_changed => return Err(Status::Aborted),
            _ = poll_fn(|context| out.poll_reset(context)) => return Ok(()),
        };
        // The watch misses a change that is undone within its pause. Rows that were read meanwhile would stay with the
        // client, since no later event corrects them.
        if !permissions.holds().await {
            return Err(Status::Aborted);
        }
        if send(out, frames).await.is_none() {
            out.send_reset(Reason::CANCEL);
            return Ok(());
        }
    }
}

async fn start_subscription(
    request: Request<RecvStream>,
    context: &Context,
) -> Result<(Subscription, PermissionWatch), Status> {
    let (head, body) = request.into_parts();
    let mut subscription = match head.uri.path() {
        SUBSCRIBE => Subscription::of_consul(context, read(body, REQUEST_BYTES_MAX).await?)?,
        SUBSCRIBE_VIEW => {
            let message = read_message(body, REQUEST_BYTES_MAX).await?;
            Subscription::of_view(context, ViewRequest::decode(&message).ok_or(INVALID_REQUEST)?)?
        }
        _ => {
            return Err(Status::Unimplemented("this port serves only the health of services and leadership transfers"));
        }
    };
    let feeds = context.feeds.as_ref().ok_or(Status::Unimplemented("rpc.enable_streaming is false on this server"))?;
    let permissions = subscription.start(feeds).await?;
    Ok((subscription, permissions))
}

/// Streams the list of servers whenever it changes. Returns `Ok` when the client disconnects.
async fn watch_servers(mut watch: discovery::ServerWatch, out: &mut SendStream<Bytes>) -> Result<(), Status> {
    loop {
        let servers = tokio::select! {
            servers = watch.next() => servers?,
            _ = poll_fn(|context| out.poll_reset(context)) => return Ok(()),
        };
        if send(out, frame(&servers)).await.is_none() {
            out.send_reset(Reason::CANCEL);
            return Ok(());
        }
    }
}

async fn read<M: Message + Default>(body: RecvStream, bytes_max: u32) -> Result<M, Status> {
    M::decode(&*read_message(body, bytes_max).await?).map_err(|_| INVALID_REQUEST)
}

async fn read_message(body: RecvStream, bytes_max: u32) -> Result<Vec<u8>, Status> {
    timeout(REQUEST_TIMEOUT, read_frame(body, bytes_max)).await.ok().flatten().ok_or(INVALID_REQUEST)
}

async fn read_frame(mut body: RecvStream, bytes_max: u32) -> Option<Vec<u8>> {
    let mut bytes = Vec::new();
    while let Some(data) = body.data().await {
        let data = data.ok().filter(|data| bytes.len() + data.len() <= bytes_max as usize)?;
        body.flow_control().release_capacity(data.len()).ok()?;
        bytes.extend_from_slice(&data);
    }
    let ([0, length @ ..], message) = bytes.split_first_chunk::<FRAME_HEADER>()? else { return None };
    (u32::from_be_bytes(*length) as usize == message.len()).then(|| message.to_vec())
}

/// Accepts only the default namespace and partition.
pub(super) fn refuse_enterprise(names: &[&str]) -> Result<(), Status> {
    if names.iter().all(|name| matches!(*name, "" | "default")) {
        return Ok(());
    }
    Err(Status::Unimplemented("namespaces and partitions are features of Consul Enterprise"))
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
