//! Signs of life of a connection's peer, by which the time limit of a call measures silence.
//!
//! The limit is the time that the peer may hold a request. Beyond it the call goes on while the peer is heard, since on
//! a slow link its request or its reply may still be on the way.

use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::time::{Instant, sleep_until};

use super::connection::STALL_MAX;

/// A call ends this long after its time limit, however lively its peer is. 1 Mbit/s carries 2.7 GB in that time.
pub const OVERTIME_MAX: Duration = Duration::from_secs(6 * 3_600);

pub(super) struct Liveness {
    heard_at: Mutex<Instant>,
}

impl Default for Liveness {
    fn default() -> Self {
        Self { heard_at: Mutex::new(Instant::now()) }
    }
}

impl Liveness {
    pub(super) fn silence(&self) -> Duration {
        self.heard_at.lock().elapsed()
    }

    /// The end of a call with the time limit `within`, unless the peer is heard again.
    pub(super) fn expiry(&self, start: Instant, within: Duration) -> Instant {
        let silent_at = *self.heard_at.lock() + within.min(STALL_MAX);
        silent_at.clamp(start + within, start + within + OVERTIME_MAX)
    }

    /// Runs a step of a call. None when its time limit has passed and the peer is silent.
    pub(super) async fn timeout<T>(&self, within: Duration, step: impl Future<Output = T>) -> Option<T> {
        let start = Instant::now();
        let expired = async {
            while self.expiry(start, within) > Instant::now() {
                sleep_until(self.expiry(start, within)).await;
            }
        };
        tokio::select! {
            biased;
            output = step => Some(output),
            () = expired => None,
        }
    }
}

/// Follows the traffic of a [`Watched`] stream.
pub(super) trait Observer: Send + Sync {
    fn heard(&self);

    fn written(&self, _bytes: usize) {}
}

impl Observer for Liveness {
    fn heard(&self) {
        *self.heard_at.lock() = Instant::now();
    }
}

/// A stream whose peer is heard when bytes arrive, and when a blocked write goes on. Other writes prove nothing, since
/// the kernel takes them for a dead peer too.
pub(super) struct Watched<S> {
    stream: S,
    observer: Arc<dyn Observer>,
    is_blocked: bool,
}

impl<S> Watched<S> {
    pub(super) fn new(stream: S, observer: Arc<impl Observer + 'static>) -> Self {
        Self { stream, observer, is_blocked: false }
    }

    fn watch_write<T>(&mut self, poll: Poll<T>) -> Poll<T> {
        if self.is_blocked && poll.is_ready() {
            self.observer.heard();
        }
        self.is_blocked = poll.is_pending();
        poll
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for Watched<S> {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        ready!(Pin::new(&mut self.stream).poll_read(cx, buf))?;
        self.observer.heard();
        Poll::Ready(Ok(()))
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for Watched<S> {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &[u8]) -> Poll<io::Result<usize>> {
        let poll = Pin::new(&mut self.stream).poll_write(cx, buf);
        let written = ready!(self.watch_write(poll))?;
        self.observer.written(written);
        Poll::Ready(Ok(written))
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let poll = Pin::new(&mut self.stream).poll_flush(cx);
        self.watch_write(poll)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(cx)
    }
}
