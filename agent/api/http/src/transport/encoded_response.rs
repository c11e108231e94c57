//! An HTTP/1.1 response as bytes, for the fast path: encoding, and writes that continue where the socket blocked.

use std::io;
use std::sync::Arc;

use agent_runtime::clock;
use axum::body::Body;
use axum::http::header::CONTENT_LENGTH;
use axum::response::Response;
use bytes::Bytes;
use parking_lot::Mutex;
use shared_api::query;
use tokio::net::TcpStream;

use super::response_body::{Pieces, into_bytes};

/// Bodies up to this size are copied behind the head, so that one write suffices.
const INLINE_BODY_MAX: usize = 16 << 10;
/// The initial capacity of a response head, enough for the status line and the headers of a read.
const HEAD_BYTES_EXPECTED: usize = 400;

/// The headers of most responses, with their names in title case. The lookup is cheaper than [`write_title_case`].
const USUAL_HEADERS: [(&str, &str); 8] = [
    ("content-type", "Content-Type"),
    ("vary", "Vary"),
    (query::INDEX, "X-Consul-Index"),
    (query::KNOWN_LEADER, "X-Consul-Knownleader"),
    (query::LAST_CONTACT, "X-Consul-Lastcontact"),
    (query::QUERY_BACKEND, "X-Consul-Query-Backend"),
    (query::DEFAULT_ACL_POLICY, "X-Consul-Default-Acl-Policy"),
    (query::EFFECTIVE_CONSISTENCY, "X-Consul-Effective-Consistency"),
];

pub(super) struct EncodedResponse {
    /// Status line and headers, followed by the body if that is short.
    head: Vec<u8>,
    /// The body, unless `head` contains it.
    body: Bytes,
    /// The body of a response that is too large to keep in memory. Each connection renders it separately, in chunks.
    pub(super) pieces: Option<Pieces>,
    pub(super) keep_alive: bool,
}

impl EncodedResponse {
    pub(super) async fn new(response: Response, keep_alive: bool) -> io::Result<Arc<Self>> {
        let (mut parts, body) = response.into_parts();
        let pieces = parts.extensions.remove::<Pieces>();
        let body = if pieces.is_some() { Body::empty() } else { body };
        let body = into_bytes(body).await.map_err(io::Error::other)?;
        let is_inline = body.len() <= INLINE_BODY_MAX;
        let mut head = Vec::with_capacity(HEAD_BYTES_EXPECTED + if is_inline { body.len() } else { 0 });
        head.extend_from_slice(b"HTTP/1.1 ");
        head.extend_from_slice(parts.status.as_str().as_bytes());
        head.push(b' ');
        head.extend_from_slice(parts.status.canonical_reason().unwrap_or_default().as_bytes());
        for (name, value) in parts.headers.iter().filter(|(name, _)| **name != CONTENT_LENGTH) {
            head.extend_from_slice(b"\r\n");
            match USUAL_HEADERS.iter().find(|(usual, _)| *usual == name.as_str()) {
                Some((_, title)) => head.extend_from_slice(title.as_bytes()),
                None => write_title_case(name.as_str(), &mut head),
            }
            head.extend_from_slice(b": ");
            head.extend_from_slice(value.as_bytes());
        }
        match pieces {
            Some(_) => head.extend_from_slice(b"\r\nTransfer-Encoding: chunked\r\nDate: "),
            None => {
                head.extend_from_slice(b"\r\nContent-Length: ");
                head.extend_from_slice(itoa::Buffer::new().format(body.len()).as_bytes());
                head.extend_from_slice(b"\r\nDate: ");
            }
        }
        write_date(&mut head);
        head.extend_from_slice(if keep_alive { b"\r\n\r\n" } else { b"\r\nConnection: close\r\n\r\n" });
        let body = if is_inline {
            head.extend_from_slice(&body);
            Bytes::new()
        } else {
            body
        };
        Ok(Arc::new(Self { head, body, pieces, keep_alive }))
    }

    /// One chunk of a chunked body; an empty one ends it.
    pub(super) fn chunk(bytes: &[u8]) -> Self {
        let head = [format!("{:x}\r\n", bytes.len()).as_bytes(), bytes, b"\r\n"].concat();
        Self { head, body: Bytes::new(), pieces: None, keep_alive: true }
    }

    pub(super) fn len(&self) -> usize {
        self.head.len() + self.body.len()
    }

    /// Head and body from offset `from` on.
    pub(super) fn parts(&self, from: usize) -> [&[u8]; 2] {
        let body_from = from.saturating_sub(self.head.len()).min(self.body.len());
        [self.head.get(from..).unwrap_or_default(), &self.body[body_from..]]
    }

    /// Writes from offset `from` on without waiting, and returns the number of bytes that the socket accepted.
    pub(super) fn write(&self, stream: &TcpStream, from: usize) -> io::Result<usize> {
        let [head, body] = self.parts(from);
        let written = match (head.is_empty(), body.is_empty()) {
            (false, true) => stream.try_write(head),
            (true, _) => stream.try_write(body),
            (false, false) => stream.try_write_vectored(&[io::IoSlice::new(head), io::IoSlice::new(body)]),
        };
        match written {
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => Ok(0),
            other => other,
        }
    }

    #[cfg(test)]
    pub(super) fn for_test(head: &'static str, body: &'static str) -> Arc<Self> {
        Arc::new(Self { head: head.into(), body: Bytes::from(body), pieces: None, keep_alive: true })
    }
}

/// Writes a header name like `X-Consul-Index`, in the case that hyper uses on other connections.
fn write_title_case(name: &str, out: &mut Vec<u8>) {
    let start = out.len();
    out.extend_from_slice(name.as_bytes());
    for word in out[start..].split_mut(|byte| *byte == b'-') {
        if let Some(first) = word.first_mut() {
            first.make_ascii_uppercase();
        }
    }
}

/// Writes the `Date` header's value, which is formatted once a second.
pub(super) fn write_date(out: &mut Vec<u8>) {
    static LAST: Mutex<(i64, String)> = Mutex::new((i64::MIN, String::new()));
    let now = clock::wall();
    let second = now.micros().div_euclid(1_000_000);
    let mut last = LAST.lock();
    if last.0 != second {
        *last = (second, now.http_date());
    }
    out.extend_from_slice(last.1.as_bytes());
}

#[cfg(test)]
mod tests {
    use tokio::io::AsyncReadExt;
    use tokio::net::TcpListener;

    use super::*;

    #[tokio::test]
    async fn write_continues_at_any_offset() {
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
        let address = listener.local_addr().expect("an address");
        let (client, accepted) = tokio::join!(TcpStream::connect(address), listener.accept());
        let mut client = client.expect("connected");
        let stream = accepted.expect("accepted").0;
        stream.writable().await.expect("room to write");
        for from in 0..6 {
            let left = 6 - from;
            let written = EncodedResponse::for_test("abc", "def").write(&stream, from);
            assert_eq!(written.expect("written"), left, "from {from}");
            let mut bytes = vec![0; left];
            client.read_exact(&mut bytes).await.expect("read");
            assert_eq!(bytes, b"abcdef"[from..]);
        }
    }

    #[test]
    fn header_names_are_written_in_title_case() {
        for (name, title) in USUAL_HEADERS {
            let mut out = Vec::new();
            write_title_case(name, &mut out);
            assert_eq!(out, title.as_bytes());
        }
    }
}
