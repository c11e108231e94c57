//! HTTP/2 connections of the HTTPS port. `server` passes a connection here if its TLS handshake chose `h2`.

use std::convert::Infallible;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use agent_runtime::tasks::Tasks;
use axum::body::Body;
use axum::http::header::{HOST, HeaderValue};
use axum::http::{Request, StatusCode};
use axum::response::{IntoResponse, Response};
use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use hyper::body::Incoming;
use hyper_util::rt::{TokioIo, TokioTimer};
use tokio::sync::{Semaphore, oneshot};
use tokio::time::timeout;
use tokio_rustls::server::TlsStream;
use tokio_util::codec::FramedRead;
use tokio_util::io::StreamReader;

use super::connection::{Client, Listener, SHUTDOWN_TIMEOUT};
use super::http2_target::{FRAME_BYTES_MAX, PathEscaper};
use super::request_body;
use super::service::{Origin, Service};
use super::shared_stream::SharedStream;

/// Requests in progress on one connection, as in Go's server. Clients open another connection for more.
const STREAMS_MAX: u32 = 250;
/// Requests that a client may have cancelled before the agent has seen them, as when they time out in a pause of the
/// agent. More end the connection, with all its other requests.
const CANCELLED_MAX: usize = 16 * STREAMS_MAX as usize;
/// Bytes of a request's body that a client may send before the handler reads them.
const STREAM_WINDOW_BYTES: u32 = 256 << 10;
/// The same for all requests of a connection, so that a few unread bodies do not hold up the others. h2 also allows half
/// of this for the overhead of small frames, and ends the connection beyond: that is a whole window of frames of 30 bytes.
const CONNECTION_WINDOW_BYTES: u32 = 16 * STREAM_WINDOW_BYTES;
/// A connection ends if its client leaves a ping unanswered for this long.
const PING_TIMEOUT: Duration = Duration::from_secs(20);

/// Runs hyper's task for each request.
#[derive(Clone)]
struct Executor(Tasks);

impl<F: Future<Output = ()> + Send + 'static> hyper::rt::Executor<F> for Executor {
    fn execute(&self, task: F) {
        self.0.spawn("http/2 request", task);
    }
}

/// Answers the requests of one connection.
struct Requests<S> {
    service: Arc<S>,
    origin: Origin,
    /// Limits the writes of this connection that keep running after the client has cancelled their requests.
    writes: Arc<Semaphore>,
    tasks: Tasks,
}

impl<S: Service> hyper::service::Service<Request<Incoming>> for Requests<S> {
    type Response = Response;
    type Error = Infallible;
    type Future = Pin<Box<dyn Future<Output = Result<Response, Infallible>> + Send>>;

    fn call(&self, request: Request<Incoming>) -> Self::Future {
        let is_write = !request.method().is_safe();
        let response = request_body::respond(Arc::clone(&self.service), self.origin.clone(), with_host(request))
            .map(|(response, _)| response);
        if is_write {
            complete(response.boxed(), Arc::clone(&self.writes), self.tasks.clone()).map(Ok).boxed()
        } else {
            response.map(Ok).boxed()
        }
    }
}

pub(super) async fn serve(
    stream: TlsStream<SharedStream>,
    client: &Client,
    listener: &Listener<impl Service>,
    tasks: &Tasks,
) {
    let (read, write) = tokio::io::split(stream);
    let io = tokio::io::join(StreamReader::new(FramedRead::new(read, PathEscaper::default())), write);
    let service = Requests {
        service: Arc::clone(&listener.service),
        origin: client.origin(),
        writes: Arc::new(Semaphore::new(STREAMS_MAX as usize)),
        tasks: tasks.clone(),
    };
    let mut http = builder(tasks.clone());
    http.timer(TokioTimer::new())
        .max_frame_size(FRAME_BYTES_MAX)
        .max_header_list_size(u32::try_from(listener.service.limits().head_bytes_max()).unwrap_or(u32::MAX))
        .keep_alive_interval(listener.service.limits().http.idle_timeout)
        .keep_alive_timeout(PING_TIMEOUT);
    let mut connection = std::pin::pin!(http.serve_connection(TokioIo::new(io), service));
    let ended = tokio::select! {
        ended = connection.as_mut() => ended,
        () = client.stop.cancelled() => {
            connection.as_mut().graceful_shutdown();
            timeout(SHUTDOWN_TIMEOUT, connection).await.unwrap_or(Ok(()))
        }
    };
    if let Err(error) = ended {
        tracing::trace!(target: "agent.http", from = %client.peer, error = %error, "connection ended");
    }
}

/// Answers every request of an HTTP/2 connection with status 429. The caller must put a time limit on this future.
pub(super) async fn refuse(stream: TlsStream<SharedStream>, text: &'static str, tasks: Tasks) -> hyper::Result<()> {
    let refusal =
        move |_| std::future::ready(Response::builder().status(StatusCode::TOO_MANY_REQUESTS).body(Body::from(text)));
    builder(tasks).serve_connection(TokioIo::new(stream), hyper::service::service_fn(refusal)).await
}

fn builder(tasks: Tasks) -> hyper::server::conn::http2::Builder<Executor> {
    let mut http = hyper::server::conn::http2::Builder::new(Executor(tasks));
    http.max_concurrent_streams(STREAMS_MAX)
        .max_pending_accept_reset_streams(CANCELLED_MAX)
        // These count for the whole life of a connection, such as the rest of each body that was refused.
        .max_local_error_reset_streams(None)
        .initial_stream_window_size(STREAM_WINDOW_BYTES)
        .initial_connection_window_size(CONNECTION_WINDOW_BYTES);
    http
}

/// Copies `:authority` to `Host`, where the handlers look for it.
fn with_host<B>(mut request: Request<B>) -> Request<B> {
    if let Some(host) = request.uri().authority().and_then(|authority| HeaderValue::from_str(authority.as_str()).ok()) {
        request.headers_mut().insert(HOST, host);
    }
    request
}

/// Executes a write to its end, as Consul does, also if the client cancels its request.
async fn complete(write: BoxFuture<'static, Response>, writes: Arc<Semaphore>, tasks: Tasks) -> Response {
    let permit = writes.acquire_owned().await;
    let (answer, answered) = oneshot::channel();
    tasks.spawn("http/2 write", async move {
        let _ = answer.send(write.await);
        drop(permit);
    });
    answered.await.unwrap_or_else(|_| StatusCode::INTERNAL_SERVER_ERROR.into_response())
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncReadExt, AsyncWriteExt};

    use super::*;

    const DATA: u8 = 0;
    const HEADERS: u8 = 1;
    const RST_STREAM: u8 = 3;
    const SETTINGS: u8 = 4;
    const GOAWAY: u8 = 7;

    fn frame(kind: u8, flags: u8, stream: u32, payload: &[u8]) -> Vec<u8> {
        [&(payload.len() as u32).to_be_bytes()[1..], &[kind, flags], &stream.to_be_bytes(), payload].concat()
    }

    /// `GET http /` from the static table, with the flag that ends the head.
    fn request(stream: u32, has_body: bool) -> Vec<u8> {
        frame(HEADERS, 0b100 | u8::from(!has_body), stream, &[0x82, 0x86, 0x84])
    }

    /// Sends these frames while the server pauses, and then one more request, which must be answered.
    async fn check_connection_outlasts(frames: Vec<u8>) {
        const LAST: u32 = 100_001;
        let preface = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n".to_vec();
        let sent = [preface, frame(SETTINGS, 0, 0, &[]), frames, request(LAST, false)].concat();
        let (mut client, server) = tokio::io::duplex(1 << 20);
        client.write_all(&sent).await.expect("written");
        let respond = |_| std::future::ready(Response::builder().body(Body::empty()));
        let tasks = Tasks::new();
        let connection =
            builder(tasks.clone()).serve_connection(TokioIo::new(server), hyper::service::service_fn(respond));
        tasks.spawn("connection", connection.map(drop));
        loop {
            let length_and_kind = client.read_u32().await.expect("a frame");
            let _flags = client.read_u8().await.expect("flags");
            let stream = client.read_u32().await.expect("a stream");
            client.read_exact(&mut vec![0; length_and_kind as usize >> 8]).await.expect("a payload");
            assert_ne!(length_and_kind as u8, GOAWAY);
            if (length_and_kind as u8, stream) == (HEADERS, LAST) {
                break;
            }
        }
    }

    #[tokio::test]
    async fn a_connection_outlasts_the_cancellation_of_all_its_requests_in_a_pause() {
        let cancelled = |stream| [request(stream, false), frame(RST_STREAM, 0, stream, &8_u32.to_be_bytes())].concat();
        check_connection_outlasts((0..2 * STREAMS_MAX).flat_map(|number| cancelled(2 * number + 1)).collect()).await;
    }

    #[tokio::test]
    async fn a_connection_outlasts_a_body_in_small_pieces() {
        const PIECE_BYTES: usize = 30;
        let pieces = frame(DATA, 0, 1, &[0; PIECE_BYTES]).repeat(usize::from(u16::MAX) / PIECE_BYTES);
        check_connection_outlasts([request(1, true), pieces].concat()).await;
    }
}
