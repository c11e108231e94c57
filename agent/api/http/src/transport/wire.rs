//! The byte stream of an HTTP connection as the fast path uses it: a socket, or TLS over one.

use std::future::poll_fn;
use std::io;
use std::mem::MaybeUninit;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Poll, ready};

use bytes::Buf;
use futures_util::StreamExt;
use tokio::io::{AsyncRead, AsyncWriteExt, ReadBuf};
use tokio::net::TcpStream;
use tokio_rustls::server::TlsStream;

use super::encoded_response::EncodedResponse;
use super::shared_stream::{self, SharedStream};

const READ_BYTES_MAX: usize = 16 << 10;

pub(super) enum Wire {
    Plain(Arc<TcpStream>),
    Tls(Box<TlsStream<SharedStream>>),
}

impl Wire {
    /// The socket, if another task may write a response to it.
    pub(super) fn socket(&self) -> Option<&Arc<TcpStream>> {
        match self {
            Self::Plain(stream) => Some(stream),
            Self::Tls(_) => None,
        }
    }

    /// Waits for bytes and appends them to the buffer. Returns 0 at the end of the stream.
    pub(super) async fn read(&mut self, buffer: &mut Vec<u8>) -> io::Result<usize> {
        poll_fn(|cx| {
            // The buffer is on the stack, so that idle connections take no memory for it.
            let mut bytes = [MaybeUninit::uninit(); READ_BYTES_MAX];
            let mut read = ReadBuf::uninit(&mut bytes);
            ready!(match self {
                Self::Plain(stream) => shared_stream::poll_read(stream, cx, &mut read),
                Self::Tls(stream) => Pin::new(&mut *stream).poll_read(cx, &mut read),
            })?;
            buffer.extend_from_slice(read.filled());
            Poll::Ready(Ok(read.filled().len()))
        })
        .await
    }

    /// Writes everything after the first `written` bytes.
    pub(super) async fn write_rest(&mut self, response: &EncodedResponse, written: usize) -> io::Result<()> {
        self.write(response, written).await?;
        let Some(pieces) = &response.pieces else { return Ok(()) };
        // The future is boxed because few connections need this path, and otherwise every connection would reserve its
        // memory.
        Box::pin(async {
            let mut pieces = pieces.render();
            while let Some(piece) = pieces.next().await {
                let chunk = EncodedResponse::chunk(&piece?);
                self.write(&chunk, 0).await?;
            }
            self.write(&EncodedResponse::chunk(&[]), 0).await
        })
        .await
    }

    async fn write(&mut self, response: &EncodedResponse, mut written: usize) -> io::Result<()> {
        match self {
            Self::Plain(stream) => {
                while written < response.len() {
                    match response.write(stream, written)? {
                        0 => stream.writable().await?,
                        count => written += count,
                    }
                }
            }
            Self::Tls(stream) => {
                let [head, body] = response.parts(written);
                stream.write_all_buf(&mut head.chain(body)).await?;
                stream.flush().await?;
            }
        }
        Ok(())
    }
}
