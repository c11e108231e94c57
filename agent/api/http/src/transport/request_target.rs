//! Escapes `<`, `>`, `"`, `` ` `` and `#` in request targets, which Go accepts and hyper rejects.
//!
//! `server` puts a [`TargetEscaper`] between a socket and hyper. It changes only request lines. To find them, it tracks
//! heads, `Content-Length` and chunks.
//! It also limits the time of a head, since hyper's limit includes the idle time before it.

use std::io;
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::time::{Sleep, sleep};

/// Bytes of a header line that are kept, enough for a `Content-Length`.
const LINE_BYTES_MAX: usize = 64;

/// Position in the requests of a connection.
#[derive(Debug, PartialEq, Eq)]
enum Position {
    /// Before the first space of a request line.
    Method,
    /// Between the spaces of a request line.
    Target,
    /// After the target: the rest of the request line, and the headers. Also the trailers after the last chunk.
    Head,
    /// In a body or a chunk with this many bytes left.
    Body(u64),
    /// In the size of a chunk, with the value of the digits so far.
    ChunkSize(u64),
    /// In the rest of the line that has the size of a chunk.
    ChunkExtension(u64),
    /// After a request that hyper refuses, which ends the connection.
    PassThrough,
}

#[derive(Debug)]
struct Scanner {
    position: Position,
    /// Start of the current header line, in lower case and without blanks.
    line: Vec<u8>,
    body: u64,
    chunked: bool,
    /// A head has begun and is incomplete.
    is_in_head: bool,
    /// The timer of an incomplete head. It starts at the first wait for the rest of that head.
    head_timer: Option<Pin<Box<Sleep>>>,
}

impl Scanner {
    fn new() -> Self {
        Self {
            position: Position::Method,
            line: Vec::new(),
            body: 0,
            chunked: false,
            is_in_head: false,
            head_timer: None,
        }
    }

    /// The index of the first byte that must be escaped.
    fn find(&mut self, bytes: &[u8]) -> Option<usize> {
        let mut at = 0;
        while at < bytes.len() {
            match self.position {
                Position::PassThrough => return None,
                Position::Body(left) => {
                    let skipped = left.min((bytes.len() - at) as u64);
                    at += usize::try_from(skipped).unwrap_or(usize::MAX);
                    self.position = match left - skipped {
                        0 if self.chunked => Position::ChunkSize(0),
                        0 => Position::Method,
                        left => Position::Body(left),
                    };
                }
                Position::Target if escape(bytes[at]).is_some() => return Some(at),
                _ => {
                    self.step(bytes[at]);
                    at += 1;
                }
            }
        }
        None
    }

    fn step(&mut self, byte: u8) {
        match (&self.position, byte) {
            (Position::Method, b' ') => self.position = Position::Target,
            (Position::Method, b'!'..) => self.is_in_head = true,
            (Position::Target, b' ') => {
                self.position = Position::Head;
                self.line.clear();
                // A leading space keeps the rest of the request line from being taken for a header.
                self.line.push(b' ');
            }
            // A request line without a second space is invalid: hyper will reject it.
            (Position::Target, b'\n') => self.position = Position::PassThrough,
            (Position::Head, b'\n') => self.end_line(),
            (Position::Head, b'\r' | b' ' | b'\t') => {}
            (Position::Head, b'0') if self.line == b"content-length:0" => {}
            (Position::Head, byte) if self.line.len() < LINE_BYTES_MAX => self.line.push(byte.to_ascii_lowercase()),
            (&Position::ChunkSize(size), byte) => {
                self.position = match char::from(byte).to_digit(16) {
                    Some(digit) => Position::ChunkSize(size.saturating_mul(16).saturating_add(digit.into())),
                    None => Position::ChunkExtension(size),
                }
            }
            (Position::ChunkExtension(0), b'\n') => {
                self.chunked = false;
                self.position = Position::Head;
            }
            (&Position::ChunkExtension(size), b'\n') => {
                self.position = Position::Body(size.saturating_add("\r\n".len() as u64));
            }
            _ => {}
        }
    }

    fn end_line(&mut self) {
        if self.line.is_empty() {
            self.position = match (self.chunked, std::mem::take(&mut self.body)) {
                (true, _) => Position::ChunkSize(0),
                (false, 0) => Position::Method,
                (false, length) => Position::Body(length),
            };
            self.is_in_head = false;
            self.head_timer = None;
        } else if self.is_in_head {
            if let Some(value) = self.line.strip_prefix(b"content-length:") {
                self.body = std::str::from_utf8(value).ok().and_then(|text| text.parse().ok()).unwrap_or(u64::MAX);
            }
            self.chunked |= self.line.starts_with(b"transfer-encoding:");
        }
        self.line.clear();
    }
}

pub(super) fn escape(byte: u8) -> Option<&'static [u8]> {
    Some(match byte {
        b'<' => b"%3C",
        b'>' => b"%3E",
        b'"' => b"%22",
        b'`' => b"%60",
        b'#' => b"%23",
        _ => return None,
    })
}

/// A stream that escapes request targets for hyper.
pub(super) struct TargetEscaper<S> {
    inner: S,
    scanner: Scanner,
    /// Rewritten bytes that were not returned to the reader yet.
    buffer: Vec<u8>,
    returned: usize,
    head_timeout: Option<Duration>,
}

impl<S> TargetEscaper<S> {
    /// Wraps a stream from which the bytes in `read` have already been taken. Those bytes are escaped and returned
    /// first.
    pub(super) fn after(read: Vec<u8>, inner: S) -> Self {
        let mut stream = Self { inner, scanner: Scanner::new(), buffer: Vec::new(), returned: 0, head_timeout: None };
        match stream.scanner.find(&read) {
            Some(first) => stream.rewrite(&read, first),
            None => stream.buffer = read,
        }
        stream
    }

    pub(super) fn with_head_timeout(self, limit: Duration) -> Self {
        Self { head_timeout: Some(limit), ..self }
    }

    /// Fails once an incomplete head has taken too long.
    fn poll_head_timeout(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        if !self.scanner.is_in_head {
            return Poll::Pending;
        }
        let Some(limit) = self.head_timeout else { return Poll::Pending };
        ready!(self.scanner.head_timer.get_or_insert_with(|| Box::pin(sleep(limit))).as_mut().poll(cx));
        Poll::Ready(Err(io::ErrorKind::TimedOut.into()))
    }

    /// Returns buffered bytes to the reader. False if there are none.
    fn return_buffered(&mut self, buf: &mut ReadBuf<'_>) -> bool {
        let rest = &self.buffer[self.returned..];
        let count = rest.len().min(buf.remaining());
        buf.put_slice(&rest[..count]);
        self.returned += count;
        if self.returned == self.buffer.len() {
            self.buffer.clear();
            self.returned = 0;
        }
        count > 0
    }

    /// Buffers `bytes` with escapes, the first of which is at offset `first`.
    fn rewrite(&mut self, mut bytes: &[u8], first: usize) {
        let mut next = Some(first);
        while let Some(at) = next {
            self.buffer.extend_from_slice(&bytes[..at]);
            self.buffer.extend_from_slice(escape(bytes[at]).unwrap_or_default());
            bytes = &bytes[at + 1..];
            next = self.scanner.find(bytes);
        }
        self.buffer.extend_from_slice(bytes);
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for TargetEscaper<S> {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        let this = &mut *self;
        if this.return_buffered(buf) {
            return Poll::Ready(Ok(()));
        }
        let before = buf.filled().len();
        match Pin::new(&mut this.inner).poll_read(cx, buf) {
            Poll::Ready(Ok(())) => {}
            Poll::Pending => return this.poll_head_timeout(cx),
            other => return other,
        }
        if let Some(first) = this.scanner.find(&buf.filled()[before..]) {
            let bytes = buf.filled()[before..].to_vec();
            this.rewrite(&bytes, first);
            buf.set_filled(before);
            this.return_buffered(buf);
        }
        Poll::Ready(Ok(()))
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for TargetEscaper<S> {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &[u8]) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.inner).poll_write(cx, buf)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bufs: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.inner).poll_write_vectored(cx, bufs)
    }

    fn is_write_vectored(&self) -> bool {
        self.inner.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.inner).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.inner).poll_shutdown(cx)
    }
}

#[cfg(test)]
mod tests {
    use tokio::io::AsyncReadExt;

    use super::*;

    /// Sends `sent` in chunks of `size` bytes and returns what hyper would read.
    async fn escaped(sent: &str, size: usize) -> String {
        let mut stream = chunks(sent.as_bytes(), size);
        let mut got = Vec::new();
        let mut buffer = [0; 7];
        loop {
            let count = stream.read(&mut buffer).await.expect("read");
            if count == 0 {
                return String::from_utf8(got).expect("text");
            }
            got.extend_from_slice(&buffer[..count]);
        }
    }

    struct Chunks<'a> {
        rest: &'a [u8],
        size: usize,
    }

    impl AsyncRead for Chunks<'_> {
        fn poll_read(mut self: Pin<&mut Self>, _: &mut Context<'_>, buf: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
            let count = self.size.min(self.rest.len()).min(buf.remaining());
            let (now, later) = self.rest.split_at(count);
            buf.put_slice(now);
            self.rest = later;
            Poll::Ready(Ok(()))
        }
    }

    fn chunks(rest: &[u8], size: usize) -> TargetEscaper<Chunks<'_>> {
        let (read, rest) = rest.split_at(size.min(rest.len()) / 2);
        TargetEscaper::after(read.to_vec(), Chunks { rest, size })
    }

    async fn check(sent: &str, expected: &str) {
        for size in [1, 2, 3, 5, 1000] {
            assert_eq!(escaped(sent, size).await, expected, "in chunks of {size}");
        }
    }

    #[tokio::test]
    async fn only_request_lines_are_escaped() {
        check("GET /<a> HTTP/1.1\r\nX: <\r\n\r\n", "GET /%3Ca%3E HTTP/1.1\r\nX: <\r\n\r\n").await;
        check(
            "PUT /`\"# HTTP/1.1\r\nContent-Length: 12\r\n\r\nGET /<> HTTPGET /<>?< HTTP/1.1\n\nGET /> x\r\n\r\n",
            "PUT /%60%22%23 HTTP/1.1\r\nContent-Length: 12\r\n\r\nGET /<> HTTPGET /%3C%3E?%3C HTTP/1.1\n\nGET /%3E x\r\n\r\n",
        )
        .await;
    }

    #[tokio::test]
    async fn no_body_changes_how_the_next_request_is_read() {
        let padded = format!("Content-Length:{}{}4\r\n\r\nA <>", " ".repeat(99), "0".repeat(99));
        let framings = [
            "\r\n",
            "Content-Length: 0\r\n\r\n",
            &padded,
            "Transfer-Encoding: chunked\r\n\r\n0\r\n\r\n",
            "Transfer-Encoding: chunked\r\n\r\n4;a=\"1\"\r\nA <>\r\n00B \r\n\r\n0\r\n\r\nA <>\r\n0\r\n\r\n",
            "Content-Length: 1\r\nTransfer-Encoding: chunked\r\n\r\n0\r\nContent-Length: 9\r\nX: <\r\n\r\n",
        ];
        for first in framings {
            for second in framings {
                let requests = |at| [first, second, "\r\n"].map(|rest| format!("PUT {at} HTTP/1.1\r\n{rest}")).concat();
                check(&requests("/<"), &requests("/%3C")).await;
            }
        }
    }

    #[tokio::test]
    async fn nothing_is_escaped_after_an_invalid_length() {
        let sent = "PUT / HTTP/1.1\r\nContent-Length: x\r\n\r\nGET /<> HTTP/1.1\r\n\r\n";
        check(sent, sent).await;
    }
}
