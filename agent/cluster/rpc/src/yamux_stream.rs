//! A yamux stream whose writer wakes up when the peer extends its window.
//!
//! `tokio-yamux` 0.3.20 registers a task for incoming frames only in a read. A task that only writes would sleep after
//! 256 KiB, until a timer polls it again.

use std::io;
use std::pin::Pin;
use std::task::{Context, Poll};

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio_yamux::StreamHandle;

pub struct YamuxStream(pub StreamHandle);

impl AsyncRead for YamuxStream {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_read(cx, buf)
    }
}

impl AsyncWrite for YamuxStream {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &[u8]) -> Poll<io::Result<usize>> {
        // Peeking registers the task for the next frame, and consumes no data. Its error is ignored, since the write
        // reports a failed stream too.
        let _ = self.0.poll_peek(cx, &mut ReadBuf::new(&mut []));
        Pin::new(&mut self.0).poll_write(cx, buf)
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_shutdown(cx)
    }
}
