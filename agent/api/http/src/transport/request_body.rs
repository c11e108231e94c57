//! Drains the unread rest of a request's body: a short one before the response, so that HTTP/1 keeps its connection,
//! and a long one after it.

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use axum::BoxError;
use axum::body::Bytes;
use axum::http::Request;
use axum::http::header::EXPECT;
use axum::response::Response;
use http_body_util::BodyExt;
use hyper::body::{Body, Frame, SizeHint};
use parking_lot::{Mutex, MutexGuard};
use tokio::time::timeout;

use super::linger;
use super::service::{Origin, Service};

/// Limits for draining an unread body before the response.
const DRAIN_BYTES: usize = 1 << 20;
const DRAIN_TIME: Duration = Duration::from_millis(500);

/// Serves a request. Also returns the rest of its body, unless that was received to the end.
pub(super) async fn respond<B>(
    service: Arc<impl Service>,
    origin: Origin,
    request: Request<B>,
) -> (Response, Option<RequestBody<B>>)
where
    B: Body<Data = Bytes, Error: Into<BoxError>> + Send + Unpin + 'static,
{
    let (head, body) = request.into_parts();
    if body.is_end_stream() {
        return (service.respond(origin, Request::from_parts(head, axum::body::Body::empty())).await, None);
    }
    let mut body = RequestBody::new(body, head.headers.contains_key(EXPECT));
    let shared = RequestBody(Arc::clone(&body.0));
    let response = service.respond(origin, Request::from_parts(head, axum::body::Body::new(shared))).await;
    let is_drained = body.drain().await;
    (response, (!is_drained).then_some(body))
}

/// The body of a request, which its handler and the transport share.
pub(super) struct RequestBody<B>(Arc<Mutex<Shared<B>>>);

struct Shared<B> {
    body: B,
    /// The client waits for `100 Continue`, which the first read sends.
    is_withheld: bool,
}

impl<B: Body<Data = Bytes> + Send + Unpin> RequestBody<B> {
    pub(super) fn new(body: B, expects_continue: bool) -> Self {
        Self(Arc::new(Mutex::new(Shared { body, is_withheld: expects_continue })))
    }

    fn lock(&self) -> MutexGuard<'_, Shared<B>> {
        self.0.lock()
    }

    /// Discards the unread rest if it is short. Returns false if some of it remains.
    async fn drain(&mut self) -> bool {
        if self.is_end_stream() {
            return true;
        }
        let is_withheld = self.lock().is_withheld;
        if is_withheld || self.size_hint().lower() > DRAIN_BYTES as u64 {
            return false;
        }
        let rest = async {
            let mut length = 0;
            while let Some(frame) = self.frame().await {
                length += frame.ok()?.data_ref().map_or(0, Bytes::len);
                if length > DRAIN_BYTES {
                    return None;
                }
            }
            Some(())
        };
        matches!(timeout(DRAIN_TIME, rest).await, Ok(Some(())))
    }

    /// Discards what the client still sends after the response.
    pub(super) async fn linger(mut self, pause_max: Duration) {
        if self.lock().is_withheld {
            return;
        }
        let mut skip = |cx: &mut Context<'_>| Pin::new(&mut self).poll_frame(cx).map(|it| matches!(it, Some(Ok(_))));
        linger::discard(pause_max, &mut skip).await;
    }
}

impl<B: Body<Data = Bytes> + Send + Unpin> Body for RequestBody<B> {
    type Data = Bytes;
    type Error = B::Error;

    fn poll_frame(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, B::Error>>> {
        let mut shared = self.lock();
        shared.is_withheld = false;
        Pin::new(&mut shared.body).poll_frame(cx)
    }

    fn is_end_stream(&self) -> bool {
        self.lock().body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.lock().body.size_hint()
    }
}
