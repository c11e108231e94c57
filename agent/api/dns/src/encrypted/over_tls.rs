//! DNS over TLS (RFC 7858), by hickory's stream of messages and hickory-server's request handler.

use std::io;
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll};

use futures_util::StreamExt;
use futures_util::io::{AsyncRead, AsyncWrite};
use hickory_net::runtime::{DnsTcpStream, TokioTime};
use hickory_net::tcp::TcpStream as MessageStream;
use hickory_net::xfer::Protocol;
use hickory_server::server::{Request, RequestHandler, ResponseHandle, TimeoutStream};
use tokio::io::ReadBuf;
use tokio::net::TcpStream;
use tokio_rustls::server::TlsStream;

use crate::connections::IDLE_TIMEOUT;
use crate::handle::Handle;

/// The capacity of a connection's response queue. One is enough, because queries are answered one after the other.
const RESPONSES_QUEUED_MAX: usize = 1;

/// Answers queries until the client closes the connection, is silent for too long, or sends something else.
pub(super) async fn serve_connection(handle: &Handle, stream: TlsStream<TcpStream>, client: SocketAddr) {
    let is_transferring = Arc::new(AtomicBool::new(false));
    let stream = Observed { stream, is_transferring: Arc::clone(&is_transferring) };
    let (messages, replies) = MessageStream::from_stream_with_buffer_size(stream, client, RESPONSES_QUEUED_MAX);
    let mut messages = TimeoutStream::new(messages, IDLE_TIMEOUT);
    let counters = &handle.responder.counters;
    while let Some(message) = messages.next().await {
        let Ok(message) = message else {
            if is_transferring.load(Ordering::Relaxed) {
                counters.count(&counters.tcp_incomplete, "quorate.dns.tcp_cut");
            }
            return;
        };
        is_transferring.store(false, Ordering::Relaxed);
        let (bytes, _) = message.into_parts();
        let Ok(request) = Request::from_bytes(bytes, client, Protocol::Tls) else {
            return counters.count(&counters.refused, "quorate.dns.refused");
        };
        let replies = ResponseHandle::new(client, replies.clone(), Protocol::Tls);
        handle.handle_request::<_, TokioTime>(&request, replies).await;
    }
}

/// A TLS stream that records whether a message is partly received or partly sent. hickory reports a time-out in the
/// middle of a message with the same error as an idle connection, so only this record tells them apart.
struct Observed {
    stream: TlsStream<TcpStream>,
    is_transferring: Arc<AtomicBool>,
}

impl DnsTcpStream for Observed {
    type Time = TokioTime;
}

impl AsyncRead for Observed {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buffer: &mut [u8]) -> Poll<io::Result<usize>> {
        let mut buffer = ReadBuf::new(buffer);
        let read = tokio::io::AsyncRead::poll_read(Pin::new(&mut self.stream), cx, &mut buffer);
        let count = buffer.filled().len();
        if count > 0 {
            self.is_transferring.store(true, Ordering::Relaxed);
        }
        read.map_ok(|()| count)
    }
}

impl AsyncWrite for Observed {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buffer: &[u8]) -> Poll<io::Result<usize>> {
        let written = tokio::io::AsyncWrite::poll_write(Pin::new(&mut self.stream), cx, buffer);
        self.is_transferring.store(written.is_pending(), Ordering::Relaxed);
        written
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let flushed = tokio::io::AsyncWrite::poll_flush(Pin::new(&mut self.stream), cx);
        self.is_transferring.store(flushed.is_pending(), Ordering::Relaxed);
        flushed
    }

    fn poll_close(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        tokio::io::AsyncWrite::poll_shutdown(Pin::new(&mut self.stream), cx)
    }
}
