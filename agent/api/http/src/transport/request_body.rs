//! Drains the unread rest of a request's body before the response. Otherwise HTTP/1 would close the connection, and
//! HTTP/2 reset the stream, at which some clients discard the response.

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use axum::body::Bytes;
use axum::http::Request;
use axum::http::header::EXPECT;
use axum::response::Response;
use http_body_util::BodyExt;
use hyper::body::{Body, Frame, Incoming, SizeHint};
use parking_lot::{Mutex, MutexGuard};
use tokio::time::timeout;

use super::service::{Origin, Service};

/// Limits for draining an unread body. If the connection is closed while the client still sends, the client gets a
/// connection error instead of the response.
const DRAIN_BYTES: usize = 1 << 20;
const DRAIN_TIME: Duration = Duration::from_millis(500);

/// Serves a request. Also returns whether its body was received to the end.
pub(super) async fn respond(
    service: Arc<impl Service>,
    origin: Origin,
    request: Request<Incoming>,
) -> (Response, bool) {
    let (head, body) = request.into_parts();
    if body.is_end_stream() {
        return (service.respond(origin, Request::from_parts(head, axum::body::Body::empty())).await, true);
    }
    let expects_continue = head.headers.contains_key(EXPECT);
    let body = RequestBody::new(body);
    let response = service.respond(origin, Request::from_parts(head, axum::body::Body::new(body.clone()))).await;
    (response, body.drain(expects_continue).await)
}

/// The body of a request, which clones share.
#[derive(Clone)]
struct RequestBody(Arc<Mutex<Shared>>);

struct Shared {
    body: Incoming,
    is_read: bool,
}

impl RequestBody {
    fn new(body: Incoming) -> Self {
        Self(Arc::new(Mutex::new(Shared { body, is_read: false })))
    }

    fn lock(&self) -> MutexGuard<'_, Shared> {
        self.0.lock()
    }

    /// Discards the unread rest. Returns false if some of it remains, so that the connection must be closed. With
    /// `expects_continue` the client has not sent a body that no handler read: reading it now would request it.
    async fn drain(mut self, expects_continue: bool) -> bool {
        if self.is_end_stream() {
            return true;
        }
        if expects_continue && !self.lock().is_read {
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
}

impl Body for RequestBody {
    type Data = Bytes;
    type Error = hyper::Error;

    fn poll_frame(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, hyper::Error>>> {
        let mut shared = self.lock();
        shared.is_read = true;
        Pin::new(&mut shared.body).poll_frame(cx)
    }

    fn is_end_stream(&self) -> bool {
        self.lock().body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.lock().body.size_hint()
    }
}
