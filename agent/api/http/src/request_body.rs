//! A request body whose unread rest can be drained after the handler has returned, so that the connection can be
//! reused. `server` creates one for each request with a body.

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use axum::body::Bytes;
use http_body_util::BodyExt;
use hyper::body::{Body, Frame, Incoming, SizeHint};
use parking_lot::{Mutex, MutexGuard};
use tokio::time::timeout;

/// Limits for draining an unread body. If the connection is closed while the client still sends, the client gets a
/// connection error instead of the response.
const DRAIN_BYTES: usize = 1 << 20;
const DRAIN_TIME: Duration = Duration::from_millis(500);

/// Clones share the body.
#[derive(Clone)]
pub(super) struct RequestBody(Arc<Mutex<Shared>>);

struct Shared {
    body: Incoming,
    is_read: bool,
}

impl RequestBody {
    pub(super) fn new(body: Incoming) -> Self {
        Self(Arc::new(Mutex::new(Shared { body, is_read: false })))
    }

    fn lock(&self) -> MutexGuard<'_, Shared> {
        self.0.lock()
    }

    /// Discards the unread rest. Returns false if some of it remains, so that the connection must be closed. With
    /// `expects_continue` the client has not sent a body that no handler read: reading it now would request it.
    pub(super) async fn drain(mut self, expects_continue: bool) -> bool {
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
