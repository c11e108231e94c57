//! One request of an HTTP/2 connection: its body, `100 Continue`, its cancellation and its response.

use std::future::poll_fn;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use agent_runtime::arrival;
use agent_runtime::http2::Accepted;
use axum::body::{Body, Bytes, HttpBody};
use axum::http::header::{CONTENT_LENGTH, DATE, EXPECT, HOST, HeaderValue};
use axum::http::{Method, Request, StatusCode};
use axum::response::Response;
use futures_util::FutureExt;
use h2::server::SendResponse;
use h2::{Reason, RecvStream, SendStream};
use http_body_util::BodyExt;
use hyper::body::{Frame, SizeHint};
use parking_lot::Mutex;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use super::encoded_response::write_date;
use super::linger;
use super::request_body::{self, RequestBody};
use super::service::{Origin, Service};

/// The headers that HTTP/2 forbids (RFC 9113, section 8.2.2).
const CONNECTION_HEADERS: [&str; 6] =
    ["connection", "keep-alive", "proxy-connection", "te", "transfer-encoding", "upgrade"];

/// The sending side of a stream, until the head of the response.
type Reply = Arc<Mutex<SendResponse<Bytes>>>;

pub(super) struct Stream {
    request: Request<IncomingBody>,
    reply: Reply,
}

impl Stream {
    /// `admit` makes room in the connection's window for a body of this length, if that is known.
    pub(super) fn new(
        (request, reply): Accepted,
        admit: impl FnOnce(Option<u64>) -> Option<OwnedSemaphorePermit>,
    ) -> Self {
        let reply = Arc::new(Mutex::new(reply));
        let (mut head, data) = request.into_parts();
        // The handlers look for `:authority` in `Host`.
        if let Some(host) = head.uri.authority().and_then(|authority| HeaderValue::from_str(authority.as_str()).ok()) {
            head.headers.insert(HOST, host);
        }
        let remaining_bytes = head.headers.get(CONTENT_LENGTH).and_then(|value| value.to_str().ok()?.parse().ok());
        let awaits_continue = head.headers.contains_key(EXPECT).then(|| Arc::clone(&reply));
        let window = if data.is_end_stream() { None } else { admit(remaining_bytes) };
        let body = IncomingBody { data, remaining_bytes, awaits_continue, window };
        Self { request: Request::from_parts(head, body), reply }
    }

    /// Answers the request. A write that has gone to a server runs on if the client cancels it: `writes` limits those.
    pub(super) async fn serve(self, service: Arc<impl Service>, origin: Origin, writes: Arc<Semaphore>) {
        let Self { request, reply } = self;
        let method = request.method().clone();
        let response = request_body::respond(service, origin, request).boxed();
        let answered = if method.is_safe() {
            unless_cancelled(response, &reply).await
        } else {
            let response = arrival::of_caller(response);
            let Some(_permit) = unless_cancelled(writes.acquire(), &reply).await else { return };
            Some(response.await)
        };
        let Some((response, rest)) = answered else { return };
        send(response, &method, &reply).await;
        // Dropping the rest resets the stream, at which some clients discard the response.
        if let Some(rest) = rest {
            rest.linger(linger::PAUSE_MAX).boxed().await;
        }
    }

    /// Sends this response whatever the request.
    pub(super) async fn refuse(self, response: Response, pause_max: Duration) {
        let (head, body) = self.request.into_parts();
        send(response, &head.method, &self.reply).await;
        RequestBody::new(body, head.headers.contains_key(EXPECT)).linger(pause_max).await;
    }
}

async fn unless_cancelled<T>(work: impl Future<Output = T>, reply: &Reply) -> Option<T> {
    let mut work = pin!(work);
    poll_fn(|cx| match work.as_mut().poll(cx) {
        Poll::Ready(result) => Poll::Ready(Some(result)),
        Poll::Pending => reply.lock().poll_reset(cx).map(|_| None),
    })
    .await
}

async fn send(response: Response, method: &Method, reply: &Reply) {
    let (mut head, body) = response.into_parts();
    for name in CONNECTION_HEADERS {
        head.headers.remove(name);
    }
    let mut date = Vec::new();
    write_date(&mut date);
    if let Ok(date) = HeaderValue::try_from(date) {
        head.headers.entry(DATE).or_insert(date);
    }
    if let Some(length) = body.size_hint().exact().filter(|length| *length > 0) {
        head.headers.entry(CONTENT_LENGTH).or_insert(length.into());
    }
    let has_body = method != Method::HEAD && !body.is_end_stream();
    let sent = reply.lock().send_response(Response::from_parts(head, ()), !has_body);
    let is_complete = match sent {
        Ok(mut stream) if has_body => send_body(body, &mut stream).await.is_some(),
        sent => sent.is_ok(),
    };
    if !is_complete {
        reply.lock().send_reset(Reason::INTERNAL_ERROR);
    }
}

/// Sends a body as fast as the client reads it. None if the body fails, or the client cancels.
async fn send_body(mut body: Body, stream: &mut SendStream<Bytes>) -> Option<()> {
    loop {
        let frame = tokio::select! {
            biased;
            _ = poll_fn(|cx| stream.poll_reset(cx)) => return None,
            frame = body.frame() => frame.transpose().ok()?,
        };
        let is_last = frame.is_none() || body.is_end_stream();
        let data = frame.and_then(|frame| frame.into_data().ok()).unwrap_or_default();
        if !data.is_empty() {
            // h2 buffers a whole piece, so room for one byte is enough.
            stream.reserve_capacity(1);
            while stream.capacity() == 0 {
                poll_fn(|cx| stream.poll_capacity(cx)).await?.ok()?;
            }
        }
        stream.send_data(data, is_last).ok()?;
        if is_last {
            return Some(());
        }
    }
}

/// The body of a request. A reset before its end is an error, so that no handler takes a part for the whole.
struct IncomingBody {
    data: RecvStream,
    /// By `Content-Length`, which h2 enforces.
    remaining_bytes: Option<u64>,
    awaits_continue: Option<Reply>,
    /// The body's share of the connection's window, until its end.
    window: Option<OwnedSemaphorePermit>,
}

impl HttpBody for IncomingBody {
    type Data = Bytes;
    type Error = h2::Error;

    fn poll_frame(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, h2::Error>>> {
        let data = self.data.poll_data(cx);
        // A client that has begun to send, or has cancelled, needs no invitation.
        if let Some(reply) = self.awaits_continue.take().filter(|_| data.is_pending()) {
            let mut interim = Response::new(());
            *interim.status_mut() = StatusCode::CONTINUE;
            reply.lock().send_informational(interim)?;
        }
        let Some(data) = ready!(data).transpose()? else {
            self.window = None;
            return Poll::Ready(None);
        };
        // The call fails only for more bytes than have been received.
        let _ = self.data.flow_control().release_capacity(data.len());
        self.remaining_bytes = self.remaining_bytes.map(|bytes| bytes.saturating_sub(data.len() as u64));
        Poll::Ready(Some(Ok(Frame::data(data))))
    }

    fn is_end_stream(&self) -> bool {
        self.data.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.remaining_bytes.map_or_else(SizeHint::default, SizeHint::with_exact)
    }
}
