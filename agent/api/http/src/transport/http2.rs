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
/// Bytes of request bodies that a connection may send before a handler reads them.
const WINDOW_BYTES: u32 = 256 << 10;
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
    let mut http = hyper::server::conn::http2::Builder::new(Executor(tasks.clone()));
    http.timer(TokioTimer::new())
        .max_concurrent_streams(STREAMS_MAX)
        .max_frame_size(FRAME_BYTES_MAX)
        .max_header_list_size(u32::try_from(listener.service.limits().head_bytes_max()).unwrap_or(u32::MAX))
        .initial_connection_window_size(WINDOW_BYTES)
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
    let mut http = hyper::server::conn::http2::Builder::new(Executor(tasks));
    http.max_concurrent_streams(STREAMS_MAX).initial_connection_window_size(WINDOW_BYTES);
    http.serve_connection(TokioIo::new(stream), hyper::service::service_fn(refusal)).await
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
