//! A socket that hyper or TLS uses while another future watches it.

use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context as Cx, Poll, ready};

use bytes::BufMut;
use socket2::SockRef;
use tokio::io::{AsyncRead, AsyncWrite, Interest, ReadBuf};
use tokio::net::TcpStream;

/// hyper doubles its buffer whenever a read fills it, and keeps it for the rest of the request. Shorter reads stop that
/// at 64 KiB.
const READ_BYTES_MAX: usize = 60 << 10;

pub(super) struct SharedStream(pub(super) Arc<TcpStream>);

impl AsyncRead for SharedStream {
    fn poll_read(self: Pin<&mut Self>, cx: &mut Cx<'_>, buf: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        poll_read(&self.0, cx, buf)
    }
}

/// Reads from the socket. A short read has emptied it, so the readiness is cleared, as tokio does for a socket with one
/// owner. That saves a system call for each request.
pub(super) fn poll_read(stream: &TcpStream, cx: &mut Cx<'_>, buf: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
    loop {
        ready!(stream.poll_read_ready(cx))?;
        let mut is_short = false;
        let read = stream.try_io(Interest::READABLE, || {
            let mut room = (&mut *buf).limit(READ_BYTES_MAX);
            is_short = stream.try_read_buf(&mut room)? > 0 && room.has_remaining_mut();
            if is_short { Err(io::ErrorKind::WouldBlock.into()) } else { Ok(()) }
        });
        match read {
            _ if is_short => return Poll::Ready(Ok(())),
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => {}
            read => return Poll::Ready(read),
        }
    }
}

impl SharedStream {
    fn poll_try(&self, cx: &mut Cx<'_>, write: impl Fn(&TcpStream) -> io::Result<usize>) -> Poll<io::Result<usize>> {
        loop {
            ready!(self.0.poll_write_ready(cx))?;
            match write(&self.0) {
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => {}
                written => return Poll::Ready(written),
            }
        }
    }
}

impl AsyncWrite for SharedStream {
    fn poll_write(self: Pin<&mut Self>, cx: &mut Cx<'_>, buf: &[u8]) -> Poll<io::Result<usize>> {
        self.poll_try(cx, |stream| stream.try_write(buf))
    }

    fn poll_write_vectored(self: Pin<&mut Self>, cx: &mut Cx<'_>, bufs: &[io::IoSlice<'_>]) -> Poll<io::Result<usize>> {
        match bufs {
            // `send` is cheaper than `writev`, and most responses are one TLS record.
            [one] => self.poll_write(cx, one),
            _ => self.poll_try(cx, |stream| stream.try_write_vectored(bufs)),
        }
    }

    fn is_write_vectored(&self) -> bool {
        true
    }

    fn poll_flush(self: Pin<&mut Self>, _: &mut Cx<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(self: Pin<&mut Self>, _: &mut Cx<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(SockRef::from(&*self.0).shutdown(std::net::Shutdown::Write))
    }
}
