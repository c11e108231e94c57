//! Sends an HTTP request with time limits. An error says whether the server may have executed the request.

use std::io::{Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::time::Duration;

/// The time limit for connecting. An isolated or overloaded host does not respond to the first packet.
const CONNECT_WITHIN: Duration = Duration::from_millis(500);

#[derive(Clone, Debug)]
pub(super) struct Answer {
    pub(super) status: u16,
    head: String,
    pub(super) body: String,
}

#[derive(Debug)]
pub(super) enum RequestError {
    /// The connection failed, so the request was not sent.
    NeverSent,
    /// No complete response arrived. The request may have been executed.
    NoAnswer,
}

impl Answer {
    pub(super) fn index(&self) -> Option<u64> {
        self.header("x-consul-index")?.parse().ok()
    }

    pub(super) fn header(&self, name: &str) -> Option<&str> {
        let mut headers = self.head.lines().filter_map(|line| line.split_once(':'));
        headers.find(|(key, _)| key.eq_ignore_ascii_case(name)).map(|(_, value)| value.trim())
    }

    pub(super) fn json(&self) -> serde_json::Value {
        serde_json::from_str(&self.body).unwrap_or_default()
    }
}

/// Sends a request from the network namespace of this thread; `line` is like `GET /path`.
pub(super) fn ask(address: SocketAddr, line: &str, body: &str, within: Duration) -> Result<Answer, RequestError> {
    ask_as("", address, line, body, within)
}

/// Sends a request with an ACL token. An empty one counts as none.
pub(super) fn ask_as(
    token: &str,
    address: SocketAddr,
    line: &str,
    body: &str,
    within: Duration,
) -> Result<Answer, RequestError> {
    let mut stream = TcpStream::connect_timeout(&address, CONNECT_WITHIN).map_err(|_| RequestError::NeverSent)?;
    let length = body.len();
    let headers = format!("Host: t\r\nConnection: close\r\nX-Consul-Token: {token}\r\nContent-Length: {length}");
    let request = format!("{line} HTTP/1.1\r\n{headers}\r\n\r\n{body}");
    let mut bytes = Vec::new();
    let limits = stream.set_read_timeout(Some(within)).and_then(|()| stream.set_write_timeout(Some(within)));
    let sent = limits.and_then(|()| stream.write_all(request.as_bytes()));
    sent.and_then(|()| stream.read_to_end(&mut bytes)).map_err(|_| RequestError::NoAnswer)?;
    parse(&String::from_utf8_lossy(&bytes)).ok_or(RequestError::NoAnswer)
}

/// Parses a response. Returns none if it is incomplete.
fn parse(text: &str) -> Option<Answer> {
    let (head, body) = text.split_once("\r\n\r\n")?;
    let status = head.split(' ').nth(1)?.parse().ok()?;
    let lower = head.to_ascii_lowercase();
    let body = if lower.contains("transfer-encoding: chunked") {
        dechunked(body)?
    } else {
        let length = lower.lines().find_map(|line| line.strip_prefix("content-length:"))?;
        Some(body.to_owned()).filter(|body| Some(body.len()) == length.trim().parse().ok())?
    };
    Some(Answer { status, head: head.to_owned(), body })
}

fn dechunked(mut rest: &str) -> Option<String> {
    let mut body = String::new();
    loop {
        let (size, after) = rest.split_once("\r\n")?;
        let size = usize::from_str_radix(size, 16).ok()?;
        if size == 0 {
            return Some(body);
        }
        body.push_str(after.get(..size)?);
        rest = after.get(size..)?.strip_prefix("\r\n")?;
    }
}

#[cfg(test)]
mod tests {
    use super::parse;

    #[test]
    fn truncated_responses_are_rejected() {
        let body = |text: &str| parse(text).map(|answer| (answer.status, answer.body));
        assert_eq!(body("HTTP/1.1 200 OK\r\nContent-Length: 4\r\n\r\ntrue"), Some((200, "true".to_owned())));
        assert_eq!(body("HTTP/1.1 200 OK\r\nContent-Length: 4\r\n\r\ntr"), None);
        let chunks = "HTTP/1.1 404 N\r\nTransfer-Encoding: chunked\r\n\r\n3\r\nabc\r\n1\r\nd\r\n0\r\n\r\n";
        assert_eq!(body(chunks), Some((404, "abcd".to_owned())));
        assert_eq!(body(&chunks[..chunks.len() - 5]), None);
    }
}
