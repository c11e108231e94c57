//! Serves simple requests for replicated state without hyper, whose buffers take most of the memory of a waiting
//! blocking query, and much of the time of a small write. [`Flag::FastPath`](super::endpoints::Flag) marks the endpoints.
//!
//! Any other request goes to hyper, with the bytes read so far, and the connection stays there. So this parser rejects
//! every form that it need not understand: bodies that did not arrive with their head, upgrades, folded or unusual
//! headers.

use std::io;
use std::pin::Pin;
use std::sync::Arc;

use axum::body::Body;
use axum::extract::Request;
use axum::http::Method;
use axum::http::header::{HOST, HeaderName, HeaderValue};
use axum::response::Response;
use futures_util::FutureExt;
use tokio::time::{Instant, Sleep, sleep};

use super::connection::{Client, Listener, RequestKind};
use super::encoded_response::EncodedResponse;
use super::request_coalescing::{Broadcast, CoalescedRequest, Completion, Delivery, Signal, Waiter};
use super::wire::Wire;
use super::{endpoints, router};

/// Longer request heads go to hyper.
const HEAD_BYTES_MAX: usize = 8 << 10;

const METHODS: [Method; 3] = [Method::GET, Method::PUT, Method::DELETE];

/// Headers that only hyper handles.
const UNSUPPORTED_HEADERS: &[&str] = &["expect", "te", "transfer-encoding", "upgrade"];

/// Serves requests until the connection ends. Returns the bytes read so far when a request needs hyper.
pub(super) async fn serve(wire: &mut Wire, client: &Client, listener: &Listener) -> io::Result<Option<Vec<u8>>> {
    let mut buffer = Vec::new();
    // One timer for all requests: to postpone it takes no lock.
    let mut idle = std::pin::pin!(sleep(listener.head_timeout));
    loop {
        idle.as_mut().reset(Instant::now() + listener.head_timeout);
        let (request, keep_alive, coalesced) =
            match read_head(wire, &mut buffer, idle.as_mut(), client, listener).await? {
                Head::Simple { request, keep_alive, coalesced } => (request, keep_alive, coalesced),
                Head::Other => return Ok(Some(buffer)),
                Head::End => return Ok(None),
            };
        let shared_watch = coalesced.as_ref().map(CoalescedRequest::shared_watch);
        // Boxed, so that idle connections take no memory for it.
        let (context, stop) = (Arc::clone(&listener.context), client.cancel_waits.clone());
        let mut response = router::respond(context, *request, client.peer, stop, shared_watch).boxed();
        let outcome = outcome(response.as_mut(), coalesced.as_ref()).await;
        drop(response);
        let keep_alive = match outcome {
            Outcome::Served(delivery) => {
                // From here on this task is the only user of the connection.
                drop(coalesced);
                wire.write_rest(&delivery.response, delivery.written?).await?;
                delivery.response.keep_alive
            }
            Outcome::Response(response, followers) => {
                let response = EncodedResponse::new(response, keep_alive && !client.stop.is_cancelled()).await?;
                if !followers.is_empty() {
                    Box::pin(Broadcast::run(followers, Arc::clone(&response))).await;
                }
                drop(coalesced);
                wire.write_rest(&response, 0).await?;
                response.keep_alive
            }
        };
        if !keep_alive {
            return Ok(None);
        }
        // Release the memory of a long head.
        buffer.shrink_to(HEAD_BYTES_MAX / 16);
    }
}

enum Outcome {
    /// The request's own response, which these followers receive too.
    Response(Response, Vec<Arc<Waiter>>),
    /// Another request's task has written its response to this connection.
    Served(Delivery),
}

async fn outcome(
    mut response: Pin<&mut (dyn Future<Output = Response> + Send + '_)>,
    coalesced: Option<&CoalescedRequest>,
) -> Outcome {
    let response = loop {
        tokio::select! {
            biased;
            signal = next_signal(coalesced) => match signal {
                Signal::JoinBroadcast(broadcast) => Box::pin(broadcast.work()).await,
                Signal::Served(delivery) => return Outcome::Served(delivery),
            },
            response = response.as_mut() => break response,
        }
    };
    let Some(request) = coalesced else { return Outcome::Response(response, Vec::new()) };
    match request.complete() {
        Completion::Send(followers) => Outcome::Response(response, followers),
        Completion::Discard => loop {
            match request.signal().await {
                Signal::JoinBroadcast(broadcast) => Box::pin(broadcast.work()).await,
                Signal::Served(delivery) => return Outcome::Served(delivery),
            }
        },
    }
}

async fn next_signal(coalesced: Option<&CoalescedRequest>) -> Signal {
    match coalesced {
        Some(request) => request.signal().await,
        None => std::future::pending().await,
    }
}

enum Head {
    Simple {
        request: Box<Request>,
        /// Whether the connection stays open after the response.
        keep_alive: bool,
        /// Present for blocking queries.
        coalesced: Option<CoalescedRequest>,
    },
    /// For hyper.
    Other,
    /// The client has closed the connection, or is idle for too long, or the agent shuts down.
    End,
}

/// Reads and parses the next request.
async fn read_head(
    wire: &mut Wire,
    buffer: &mut Vec<u8>,
    mut idle: Pin<&mut Sleep>,
    client: &Client,
    listener: &Listener,
) -> io::Result<Head> {
    loop {
        if let Some(length) = head_len(buffer) {
            let (head, rest) = buffer.split_at(length);
            let Some(Simple { request, keep_alive, body_len }) = parse(head, rest) else { return Ok(Head::Other) };
            let kind = RequestKind::of(&request);
            client.set_request(kind);
            let coalesced =
                (kind == RequestKind::BlockingQuery).then(|| listener.coalescer.register(head, wire.socket()));
            buffer.drain(..length + body_len);
            return Ok(Head::Simple { request: Box::new(request), keep_alive, coalesced });
        }
        if buffer.len() > HEAD_BYTES_MAX || !may_be_simple(buffer) {
            return Ok(Head::Other);
        }
        tokio::select! {
            biased;
            read = wire.read(buffer) => if read? == 0 {
                return Ok(Head::End);
            },
            () = idle.as_mut() => return Ok(Head::End),
            () = client.stop.cancelled() => return Ok(Head::End),
        }
    }
}

/// Length of a complete head, including the empty line that ends it.
fn head_len(buffer: &[u8]) -> Option<usize> {
    buffer.windows(4).position(|end| end == b"\r\n\r\n").map(|at| at + 4)
}

/// Whether an incomplete head may become a simple request. Lines without a carriage return are left to hyper.
fn may_be_simple(buffer: &[u8]) -> bool {
    let starts_with = |method: &Method| method.as_str().bytes().chain(*b" /v1/").zip(buffer).all(|(a, b)| a == *b);
    let is_bare_line_feed = |pair: &[u8]| pair[1] == b'\n' && pair[0] != b'\r';
    METHODS.iter().any(starts_with) && !buffer.windows(2).any(is_bare_line_feed)
}

struct Simple {
    request: Request,
    keep_alive: bool,
    body_len: usize,
}

/// Parses a head, and takes the body from the start of `rest`. None if the request needs hyper.
fn parse(head: &[u8], rest: &[u8]) -> Option<Simple> {
    let mut lines = std::str::from_utf8(head).ok()?.strip_suffix("\n\r\n")?.split('\n');
    let (method, target) = lines.next()?.strip_suffix(" HTTP/1.1\r")?.split_once(' ')?;
    let method = METHODS.into_iter().find(|known| known == method)?;
    let is_valid = |byte: u8| byte.is_ascii_graphic() && !matches!(byte, b'<' | b'>' | b'"' | b'`' | b'#');
    if !target.bytes().all(is_valid) || !endpoints::allows_fast_path(target) {
        return None;
    }
    let mut request = Request::new(Body::empty());
    *request.uri_mut() = target.parse().ok()?;
    *request.method_mut() = method;
    let (mut keep_alive, mut body) = (true, None);
    for line in lines {
        let (name, value) = line.strip_suffix('\r')?.split_once(':')?;
        let name = HeaderName::from_bytes(name.as_bytes()).ok()?;
        let value = value.trim_matches([' ', '\t']);
        match name.as_str() {
            "connection" if value.eq_ignore_ascii_case("close") => keep_alive = false,
            "connection" if value.eq_ignore_ascii_case("keep-alive") => {}
            "connection" => return None,
            "content-length" if body.is_some() || !value.bytes().all(|byte| byte.is_ascii_digit()) => return None,
            "content-length" => {
                body = Some(rest.get(..value.parse().ok()?)?);
                request.headers_mut().append(name, HeaderValue::from_str(value).ok()?);
            }
            other if UNSUPPORTED_HEADERS.contains(&other) => return None,
            "host" if !router::is_host(value.as_bytes()) || request.headers().contains_key(HOST) => return None,
            _ => {
                request.headers_mut().append(name, HeaderValue::from_str(value).ok()?);
            }
        }
    }
    let body = body.unwrap_or_default();
    if !body.is_empty() {
        *request.body_mut() = Body::from(body.to_vec());
    }
    request.headers().contains_key(HOST).then_some(Simple { request, keep_alive, body_len: body.len() })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parsed(text: &str) -> Option<Simple> {
        let (head, rest) = text.as_bytes().split_at(head_len(text.as_bytes())?);
        parse(head, rest)
    }

    #[test]
    fn a_body_needs_one_plain_length_and_all_its_bytes() {
        for (headers, expected) in [
            ("", Some(0)),
            ("Content-Length: 0\r\n", Some(0)),
            ("content-length:2 \r\n", Some(2)),
            ("Content-Length: 3\r\n", Some(3)),
            ("Content-Length: 4\r\n", None),
            ("Content-Length: +3\r\n", None),
            ("Content-Length:\r\n", None),
            ("Content-Length: 3, 3\r\n", None),
            ("Content-Length: 99999999999999999999\r\n", None),
            ("Content-Length: 0\r\nContent-Length: 3\r\n", None),
            ("Content-Length: 3\r\nTransfer-Encoding: chunked\r\n", None),
            ("A: b\rContent-Length: 3\r\n", None),
        ] {
            let found = parsed(&format!("PUT /v1/kv/a HTTP/1.1\r\nHost: x\r\n{headers}\r\nabc"));
            assert_eq!(found.map(|simple| simple.body_len), expected, "{headers:?}");
        }
    }

    #[test]
    fn only_simple_requests_are_parsed() {
        let check = |head: &str, expected: Option<(&str, usize, bool)>| {
            let found =
                parsed(head).map(|it| (it.request.uri().to_string(), it.request.headers().len(), it.keep_alive));
            assert_eq!(
                found,
                expected.map(|(target, headers, keep_alive)| (target.to_owned(), headers, keep_alive)),
                "{head:?}"
            );
        };
        let get = |rest: &str| format!("GET /v1/kv/a?index=1 HTTP/1.1\r\n{rest}\r\n");
        let target = "/v1/kv/a?index=1";
        check(&get("Host: x\r\nAccept:\r\n"), Some((target, 2, true)));
        check(&get("Host: x\r\nConnection: Keep-Alive\r\n"), Some((target, 1, true)));
        check(&get("host:x\r\nconnection: close\r\n"), Some((target, 1, false)));
        check(&get("Host: x\r\n\r\nGET /"), Some((target, 1, true)));
        for rest in [
            "Host: x\r\nTransfer-Encoding: chunked\r\n",
            "Host: x\r\nExpect: 100-continue\r\n",
            "Host: x\r\nConnection: upgrade\r\n",
            "Host : x\r\n",
            "Host: x\r\n folded\r\n",
            "Host: x\ny: z\r\n",
            "no header\r\n",
            "Accept: x\r\n",
        ] {
            check(&get(rest), None);
        }
        for line in [
            "POST /v1/kv/a HTTP/1.1",
            "HEAD /v1/kv/a HTTP/1.1",
            "GET /v1/kv/a HTTP/1.0",
            "GET /v1/kv/a b HTTP/1.1",
            "GET /v1/kv/<a> HTTP/1.1",
            "GET /v1/agent/events HTTP/1.1",
            "GET  /v1/kv/a HTTP/1.1",
            "GET http://x/v1/kv/a HTTP/1.1",
        ] {
            check(&format!("{line}\r\nHost: x\r\n\r\n"), None);
        }
        check("GET /v1/kv/a HTTP/1.1\r\nHost: x\r\n", None);
        assert!(may_be_simple(b"") && may_be_simple(b"GET /v") && may_be_simple(b"GET /v1/health/"));
        assert!(!may_be_simple(b"PO") && !may_be_simple(b"GET /ui"));
        assert!(
            may_be_simple(b"GET /v1/kv/a HTTP/1.1\r\nHost: x\r")
                && !may_be_simple(b"GET /v1/kv/a HTTP/1.1\nHost: x\n\n")
        );
    }
}
