//! Notices that a client has stopped reading. h2 does not report that, and goes on accepting requests.

use std::future::poll_fn;
use std::io::{self, IoSlice};
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::task::coop::unconstrained;
use tokio::time::Instant;

/// Holds a stall from the first write that has to wait until the next one that succeeds.
#[derive(Clone, Default)]
pub(super) struct WriteStall(Arc<Mutex<Option<Stall>>>);

struct Stall {
    since: Instant,
    requests: usize,
}

impl WriteStall {
    pub(super) fn watch<T>(&self, io: T) -> Watched<T> {
        Watched { io, stall: self.clone() }
    }

    /// Counts a request, and returns the number of requests in this stall. Without a stall that is 0.
    pub(super) fn count_request(&self) -> usize {
        let mut stall = self.0.lock();
        let Some(stall) = stall.as_mut() else { return 0 };
        stall.requests += 1;
        stall.requests
    }

    pub(super) fn duration(&self) -> Duration {
        self.0.lock().as_ref().map_or(Duration::ZERO, |stall| stall.since.elapsed())
    }

    fn observe<R>(&self, cx: &mut Context<'_>, write: impl FnMut(&mut Context<'_>) -> Poll<R>) -> Poll<R> {
        // A write must not wait only because reads have used up the task's budget.
        let written = pin!(unconstrained(poll_fn(write))).poll(cx);
        let mut stall = self.0.lock();
        if written.is_ready() {
            *stall = None;
        } else if stall.is_none() {
            *stall = Some(Stall { since: Instant::now(), requests: 0 });
        }
        written
    }
}

/// A stream whose writes update a [`WriteStall`].
pub(super) struct Watched<T> {
    io: T,
    stall: WriteStall,
}

impl<T: AsyncRead + Unpin> AsyncRead for Watched<T> {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buffer: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.io).poll_read(cx, buffer)
    }
}

impl<T: AsyncWrite + Unpin> AsyncWrite for Watched<T> {
    fn poll_write(self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        let Self { io, stall } = self.get_mut();
        stall.observe(cx, |cx| Pin::new(&mut *io).poll_write(cx, bytes))
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let Self { io, stall } = self.get_mut();
        stall.observe(cx, |cx| Pin::new(&mut *io).poll_write_vectored(cx, slices))
    }

    fn is_write_vectored(&self) -> bool {
        self.io.is_write_vectored()
    }

    /// TLS accepts a write into its buffer, so the last bytes wait here.
    fn poll_flush(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let Self { io, stall } = self.get_mut();
        stall.observe(cx, |cx| Pin::new(&mut *io).poll_flush(cx))
    }

    fn poll_shutdown(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let Self { io, stall } = self.get_mut();
        stall.observe(cx, |cx| Pin::new(&mut *io).poll_shutdown(cx))
    }
}
