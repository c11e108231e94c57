//! Sends an HTTP request. An error says whether the server may have executed it.

use std::net::{SocketAddr, TcpStream};
use std::time::Duration;

use crate::support::{Answer, http_request_on};

/// The time limit for connecting. A host without power does not respond.
const CONNECT_WITHIN: Duration = Duration::from_millis(500);

#[derive(Debug)]
pub(super) enum RequestError {
    /// The connection failed, so the request was not sent.
    NeverSent,
    /// No complete response arrived. The request may have been executed.
    NoAnswer,
}

/// Sends a request from the host of this thread; `line` is like `GET /path`.
pub(super) fn ask(address: SocketAddr, line: &str, body: &str, within: Duration) -> Result<Answer, RequestError> {
    let stream = TcpStream::connect_timeout(&address, CONNECT_WITHIN).map_err(|_| RequestError::NeverSent)?;
    let limited = stream.set_read_timeout(Some(within));
    limited.and_then(|()| http_request_on(stream, line, "", body)).map_err(|_| RequestError::NoAnswer)
}

#[cfg(test)]
mod tests {
    use std::io::{Read, Write};
    use std::net::TcpListener;

    use super::*;
    use crate::support::simulate;

    fn body(response: &'static str) -> Option<(u16, String)> {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let address = listener.local_addr().unwrap();
        std::thread::spawn(move || {
            let (mut stream, _) = listener.accept().unwrap();
            assert!(stream.read(&mut [0; 1_000]).unwrap() > 0);
            stream.write_all(response.as_bytes()).unwrap();
        });
        ask(address, "GET /", "", CONNECT_WITHIN).ok().map(|answer| (answer.status, answer.body))
    }

    #[test]
    fn truncated_responses_are_rejected() {
        simulate!();
        assert_eq!(body("HTTP/1.1 200 OK\r\nContent-Length: 4\r\n\r\ntrue"), Some((200, "true".to_owned())));
        assert_eq!(body("HTTP/1.1 200 OK\r\nContent-Length: 4\r\n\r\ntr"), None);
        assert_eq!(body("HTTP/1.1 200 OK\r\n"), None);
        let chunks = "HTTP/1.1 404 N\r\nTransfer-Encoding: chunked\r\n\r\n3\r\nabc\r\n1\r\nd\r\n0\r\n\r\n";
        assert_eq!(body(chunks), Some((404, "abcd".to_owned())));
        assert_eq!(body(&chunks[..chunks.len() - 5]), None);
    }
}
