//! HTTP/1 connections: limits, half-closed clients, graceful shutdown. [`serve`] runs for each listener.
//!
//! `fast_path` serves simple requests. At the first other request a connection moves to hyper for good.

use std::convert::Infallible;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use agent_runtime::conditions::{self, EXPLAINED, REFUSAL_TIME};
use agent_runtime::tasks::Tasks;
use agent_runtime::{arrival, clock, sockets};
use axum::http::header::{CONNECTION, HeaderValue};
use axum::response::Response;
use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use hyper::body::Incoming;
use hyper::service::service_fn;
use hyper_util::rt::{TokioIo, TokioTimer};
use shared_api::conditions::Kind;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, Interest};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::Semaphore;
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;

use super::close_delimited::CloseDelimited;
use super::connection::{Client, Listener, RequestKind, SHUTDOWN_TIMEOUT};
use super::https::{Https, accept};
use super::request_target::TargetEscaper;
use super::service::Service;
use super::shared_stream::SharedStream;
use super::unix_socket::UnixSocket;
use super::wire::Wire;
use super::{fast_path, http2, linger, request_body};

/// The size up to which hyper's buffers grow, unless a head may be larger.
const BUFFER_BYTES: usize = 256 << 10;
/// Maximum number of request headers. hyper allocates space for this many in each request.
const HEADERS_MAX: usize = 1_024;
/// How long a blocking query or a stream continues after its client half-closed the connection. The client may still
/// read the response, or may be gone.
const HALF_CLOSED_TIMEOUT: Duration = Duration::from_secs(5);
/// The most half-closed connections whose requests continue for [`HALF_CLOSED_TIMEOUT`]. Further ones end immediately.
const HALF_CLOSED_MAX: usize = 256;
/// The most connections beyond a client's limit that are being answered with status 429. Further ones are only closed.
const REFUSALS_MAX: usize = 32;
/// How long such a connection lasts at most, so that slow uploads do not keep the 429 from other clients.
const REFUSAL_TIME_MAX: Duration = Duration::from_secs(5);
/// How long the client of such a connection may pause.
const REFUSAL_TIMEOUT: Duration = Duration::from_secs(1);
/// The time limit for sending the closing TLS alert, which a client that reads nothing would hold up.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(1);
/// The shortest time between two log lines about connections that were refused by a client's limit.
const REFUSAL_LOG_PAUSE: Duration = Duration::from_secs(10);
/// Consul's text for a connection beyond the limit of its client.
const REFUSAL: &str = "Your IP is issuing too many concurrent connections, please rate limit your calls\n";

/// The address of a client on a Unix socket, for logs and `allow_write_http_from`.
const LOCAL_PEER: SocketAddr = SocketAddr::new(IpAddr::V4(Ipv4Addr::LOCALHOST), 0);

/// Serves connections of `listener` until the task group ends. Over TLS if `https` is given.
pub(crate) fn serve(
    listener: TcpListener,
    service: Arc<impl Service>,
    https: Option<Https>,
    tasks: Tasks,
) -> BoxFuture<'static, ()> {
    Box::pin(async move {
        serve_accepted(|| sockets::accept(&listener), service, https, tasks).await;
    })
}

/// Serves connections of a Unix socket until the task group ends, then removes its file.
pub(crate) fn serve_unix(
    socket: UnixSocket,
    service: Arc<impl Service>,
    https: Option<Https>,
    tasks: Tasks,
) -> BoxFuture<'static, ()> {
    Box::pin(async move {
        serve_accepted(|| async { (socket.accept().await, LOCAL_PEER) }, service, https, tasks).await;
    })
}

async fn serve_accepted<F: Future<Output = (TcpStream, SocketAddr)>>(
    accept: impl Fn() -> F,
    service: Arc<impl Service>,
    https: Option<Https>,
    tasks: Tasks,
) {
    let connections = service.limits().max_conns_per_client.with_own_counts();
    let stop = tasks.token();
    let https = https.map(Arc::new);
    let shared = Arc::new(Listener {
        service,
        coalescer: Arc::default(),
        stop: stop.clone(),
        half_closed: Arc::new(Semaphore::new(HALF_CLOSED_MAX)),
    });
    let refusals = Arc::new(Semaphore::new(REFUSALS_MAX));
    let mut refusal_logged_at = None;
    loop {
        let (stream, peer) = tokio::select! {
            accepted = accept() => accepted,
            () = stop.cancelled() => return,
        };
        let Some(connection_permit) = connections.try_acquire(peer.ip()) else {
            ::metrics::counter!("quorate.http.over_client_limit").increment(1);
            let evidence = || "HTTP connections get 429 at limits.http_max_conns_per_client".to_owned();
            conditions::hold(Kind::ConnectionLimit, &peer.ip().to_string(), REFUSAL_TIME, evidence);
            if refusal_logged_at.is_none_or(|at| clock::now().since(at) >= REFUSAL_LOG_PAUSE) {
                refusal_logged_at = Some(clock::now());
                tracing::warn!(name: EXPLAINED, target: "agent.http", from = %peer,
                    "connection refused: limits.http_max_conns_per_client reached");
            }
            if let Ok(permit) = Arc::clone(&refusals).try_acquire_owned() {
                let refusal = timeout(REFUSAL_TIME_MAX, refuse(stream, peer, https.clone(), tasks.clone()));
                tasks.spawn_until_end("http refusal", refusal.map(|_| drop(permit)).boxed());
            }
            continue;
        };
        // Enforce the write timeout with `TCP_USER_TIMEOUT`, by which the kernel limits how long sent data may stay
        // unacknowledged. Unix sockets lack this option.
        #[cfg(target_os = "linux")]
        if let Some(limit) = shared.service.limits().http.write_timeout {
            let _ = socket2::SockRef::from(&stream).set_tcp_user_timeout(Some(limit));
        }
        let shared = Arc::clone(&shared);
        let https = https.clone().map(|https| (https, tasks.clone()));
        // The future is boxed, because a task would otherwise hold it twice in memory.
        let connection = Box::pin(async move {
            let client = Client::new(peer, connection_permit, shared.stop.child_token());
            match https {
                Some((https, tasks)) => serve_https(stream, &client, &https, &shared, &tasks).boxed().await,
                None => serve_connection(stream, &client, &shared).await,
            }
        });
        tasks.spawn("http connection", connection);
    }
}

/// Answers 429 on a connection beyond the limit.
async fn refuse(stream: TcpStream, peer: SocketAddr, https: Option<Arc<Https>>, tasks: Tasks) {
    let stream = Arc::new(stream);
    let shared = SharedStream(Arc::clone(&stream));
    let written = match https {
        None => timeout(REFUSAL_TIMEOUT, write_refusal(shared)).await,
        Some(https) => {
            let Ok(Some(accepted)) = timeout(REFUSAL_TIMEOUT, accept(&https, shared, &stream, peer)).await else {
                return;
            };
            if accepted.get_ref().1.alpn_protocol() == Some(b"h2") {
                return http2::refuse(accepted, REFUSAL, REFUSAL_TIMEOUT, tasks).await;
            }
            timeout(REFUSAL_TIMEOUT, write_refusal(accepted)).await
        }
    };
    if matches!(written, Ok(Ok(()))) {
        linger::close(&stream, REFUSAL_TIMEOUT).await;
    }
}

async fn write_refusal(mut stream: impl AsyncRead + AsyncWrite + Unpin) -> std::io::Result<()> {
    // Waits for the first byte of the request, because clients discard a response that precedes their request.
    stream.read_u8().await?;
    let head = "HTTP/1.1 429 Too Many Requests\r\nContent-Type: text/plain\r\nConnection: close";
    stream.write_all(format!("{head}\r\nContent-Length: {}\r\n\r\n{REFUSAL}", REFUSAL.len()).as_bytes()).await?;
    stream.shutdown().await
}

async fn serve_connection(stream: TcpStream, client: &Client, listener: &Listener<impl Service>) {
    // Without Nagle's algorithm, small responses do not wait for the acknowledgement of the previous one.
    let _ = stream.set_nodelay(true);
    let stream = Arc::new(stream);
    let mut wire = Wire::Plain(Arc::clone(&stream));
    if let Some(buffer) = serve_fast_path(&mut wire, &stream, client, listener).await {
        let io = TargetEscaper::after(buffer, SharedStream(Arc::clone(&stream)));
        let ending = serve_with_hyper(io, &stream, &CloseDelimited::new(&stream), client, listener).boxed().await;
        ending.close(&stream, client).boxed().await;
    }
}

async fn serve_https(
    stream: TcpStream,
    client: &Client,
    https: &Https,
    listener: &Listener<impl Service>,
    tasks: &Tasks,
) {
    let _ = stream.set_nodelay(true);
    let stream = Arc::new(stream);
    let accepted = tokio::select! {
        accepted = accept(https, SharedStream(Arc::clone(&stream)), &stream, client.peer) => accepted,
        () = listener.stop.cancelled() => return,
    };
    let Some(accepted) = accepted else { return };
    if accepted.get_ref().1.alpn_protocol() == Some(b"h2") {
        return http2::serve(accepted, client, listener, tasks).boxed().await;
    }
    let mut wire = Wire::Tls(Box::new(accepted));
    let unserved = serve_fast_path(&mut wire, &stream, client, listener).await;
    let Wire::Tls(mut accepted) = wire else { return };
    let mut ending = Ending::Close;
    if let Some(buffer) = unserved {
        let last_body = CloseDelimited::new(&stream);
        let io = TargetEscaper::after(buffer, &mut *accepted);
        ending = serve_with_hyper(io, &stream, &last_body, client, listener).boxed().await;
        if last_body.is_incomplete() {
            return;
        }
    }
    // Without `close_notify`, OpenSSL takes the end of the connection for an attack.
    let _ = timeout(CLOSE_TIMEOUT, accepted.shutdown()).await;
    ending.close(&stream, client).boxed().await;
}

/// How a connection ends after its last response.
enum Ending {
    Close,
    /// The client may still be sending its request.
    Linger,
}

impl Ending {
    async fn close(self, stream: &TcpStream, client: &Client) {
        if matches!(self, Self::Linger) {
            client.stop.run_until_cancelled(linger::close(stream, linger::PAUSE_MAX)).await;
        }
    }
}

/// Returns the bytes read so far when a request needs hyper.
async fn serve_fast_path(
    wire: &mut Wire,
    stream: &TcpStream,
    client: &Client,
    listener: &Listener<impl Service>,
) -> Option<Vec<u8>> {
    // The select is biased so that a write request that arrives together with the end of its connection is still read.
    let result = tokio::select! {
        biased;
        result = fast_path::serve(wire, client, listener) => result,
        () = abandoned(stream, client, listener) => return None,
        () = shutdown_timeout(&client.stop) => return None,
    };
    if let Err(error) = &result {
        tracing::trace!(target: "agent.http", from = %client.peer, error = %error, "connection ended");
    }
    result.ok()?
}

async fn shutdown_timeout(stop: &CancellationToken) {
    stop.cancelled().await;
    tokio::time::sleep(SHUTDOWN_TIMEOUT).await;
}

/// Returns when the client is gone and its current request may be dropped. It never returns during a write, whose
/// client may only have half-closed, and which keeps its permits to its end.
async fn abandoned(stream: &TcpStream, client: &Client, listener: &Listener<impl Service>) {
    client_gone(stream, client, listener).await;
    if client.has_request(RequestKind::Write) {
        std::future::pending::<()>().await;
    }
    // The cancellation tells the request, which is dropped next, that nobody has received its response.
    client.cancel_waits.cancel();
}

/// Returns when the client is gone. A client that half-closed the connection still gets its response, but its blocking
/// queries and streams end early: it cannot be distinguished from a client that closed the connection.
async fn client_gone(stream: &TcpStream, client: &Client, listener: &Listener<impl Service>) {
    let _ = sockets::read_closed(stream).await;
    // The future is boxed because few connections need this path, and otherwise every connection would reserve its
    // memory.
    Box::pin(async {
        let may_wait = client.count_as_half_closed(listener);
        if !may_wait {
            ::metrics::counter!("quorate.http.half_closed_over_limit").increment(1);
            if client.has_request(RequestKind::BlockingQuery) {
                return;
            }
        }
        let time = if may_wait { HALF_CLOSED_TIMEOUT } else { Duration::ZERO };
        if timeout(time, stream.ready(Interest::ERROR)).await.is_err() {
            client.cancel_waits.cancel();
            let _ = stream.ready(Interest::ERROR).await;
        }
    })
    .await;
}

/// Serves the rest of a connection. `io` carries HTTP over `stream`, in plain text or over TLS.
async fn serve_with_hyper<S: AsyncRead + AsyncWrite + Unpin>(
    io: TargetEscaper<S>,
    stream: &TcpStream,
    last_body: &CloseDelimited<'_>,
    client: &Client,
    listener: &Listener<impl Service>,
) -> Ending {
    let has_unread_body = AtomicBool::new(false);
    let service = service_fn(|request: hyper::Request<Incoming>| {
        client.set_request(RequestKind::of(&request));
        let version = request.version();
        let mut response = respond(request, client, &listener.service, &has_unread_body).boxed();
        if client.has_request(RequestKind::Write) {
            response = arrival::of_caller(response).boxed();
        }
        response.inspect(move |response| last_body.begin(version, response)).map(Ok::<_, Infallible>)
    });
    let limits = listener.service.limits();
    let mut http = hyper::server::conn::http1::Builder::new();
    http.timer(TokioTimer::new())
        .header_read_timeout(limits.http.idle_timeout)
        .max_buf_size(BUFFER_BYTES.max(limits.head_bytes_max()))
        .max_header_size(limits.head_bytes_max())
        .max_headers(HEADERS_MAX);
    http.half_close(true).title_case_headers(true);
    let io = io.with_head_timeout(limits.http.read_header_timeout);
    let mut connection = std::pin::pin!(http.serve_connection(TokioIo::new(io), service));
    let ended = tokio::select! {
        biased;
        ended = connection.as_mut() => ended,
        () = abandoned(stream, client, listener) => return Ending::Close,
        () = client.stop.cancelled() => {
            connection.as_mut().graceful_shutdown();
            match timeout(SHUTDOWN_TIMEOUT, connection).await {
                Ok(ended) => ended,
                Err(_) => return Ending::Close,
            }
        }
    };
    let is_answered_early = match ended {
        Ok(()) => {
            last_body.complete();
            has_unread_body.load(Ordering::Relaxed)
        }
        Err(error) => {
            tracing::trace!(target: "agent.http", from = %client.peer, error = %error, "connection ended");
            // hyper itself answers a head that is invalid or too large.
            error.is_parse()
        }
    };
    if is_answered_early { Ending::Linger } else { Ending::Close }
}

async fn respond(
    request: hyper::Request<Incoming>,
    client: &Client,
    service: &Arc<impl Service>,
    has_unread_body: &AtomicBool,
) -> Response {
    let (mut response, rest) = request_body::respond(Arc::clone(service), client.origin(), request).await;
    if rest.is_some() {
        has_unread_body.store(true, Ordering::Relaxed);
        response.headers_mut().insert(CONNECTION, HeaderValue::from_static("close"));
    }
    response
}
