//! Serves simple requests for replicated state without hyper, whose buffers take most of the memory of a waiting
//! blocking query, and much of the time of a small write. [`Service::fast_route`] selects the paths.
//!
//! Any other request goes to hyper, with the bytes read so far, and the connection stays there. So the fast path declines
//! every form that it need not understand: bodies that did not arrive with their head, upgrades, folded or unusual
//! headers. It also declines browsers, whose requests need more checks.

use std::io;
use std::mem::MaybeUninit;
use std::pin::Pin;
use std::sync::Arc;

use agent_runtime::arrival;
use axum::body::Body;
use axum::extract::Request;
use axum::http::Method;
use axum::http::header::{HOST, HeaderName, HeaderValue};
use axum::response::Response;
use futures_util::FutureExt;
use httparse::Status;
use tokio::time::{Instant, Sleep, sleep};

use super::browser_headers::is_browser;
use super::connection::{Client, Listener, RequestKind};
use super::encoded_response::EncodedResponse;
use super::host_header::is_host;
use super::request_coalescing::{Broadcast, CoalescedRequest, Completion, Delivery, Signal, Waiter};
use super::request_target;
use super::service::Service;
use super::wire::Wire;

/// Longer request heads go to hyper.
const HEAD_BYTES_MAX: usize = 8 << 10;
/// Requests with more headers go to hyper.
const HEADERS_MAX: usize = 64;

const METHODS: [Method; 3] = [Method::GET, Method::PUT, Method::DELETE];

/// Headers that only hyper handles.
const UNSUPPORTED_HEADERS: &[&str] = &["expect", "te", "transfer-encoding", "upgrade"];

/// Serves requests until the connection ends. Returns the bytes read so far when a request needs hyper.
pub(super) async fn serve(
    wire: &mut Wire,
    client: &Client,
    listener: &Listener<impl Service>,
) -> io::Result<Option<Vec<u8>>> {
    let mut buffer = Vec::new();
    let limits = &listener.service.limits().http;
    // All requests of the connection share one timer, because postponing a timer takes no lock.
    let mut idle = std::pin::pin!(sleep(limits.read_header_timeout));
    loop {
        let (route, request, keep_alive, coalesced) =
            match read_head(wire, &mut buffer, idle.as_mut(), client, listener).await? {
                Head::Simple { route, request, keep_alive, coalesced } => (route, request, keep_alive, coalesced),
                Head::Other => return Ok(Some(buffer)),
                Head::End => return Ok(None),
            };
        let shared_watch = coalesced.as_ref().map(CoalescedRequest::shared_watch);
        // The future is boxed, so that idle connections take no memory for it.
        let mut response = listener.service.respond_fast(route, client.origin(), *request, shared_watch).boxed();
        if client.has_request(RequestKind::Write) {
            response = arrival::of_caller(response).boxed();
        }
        let outcome = outcome(response.as_mut(), coalesced.as_ref()).await;
        drop(response);
        let keep_alive = match outcome {
            Outcome::Served(delivery) => {
                // Leave the group of coalesced requests, so that from here on this task is the only user of the
                // connection.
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
        idle.as_mut().reset(Instant::now() + limits.idle_timeout);
        // Release the memory of a long head.
        buffer.shrink_to(HEAD_BYTES_MAX / 16);
    }
}

enum Outcome {
    /// The request's own response, and the coalesced requests (followers) that receive a copy of it.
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
        route: usize,
        request: Box<Request>,
        /// Whether the connection stays open after the response.
        keep_alive: bool,
        /// The blocking query's membership in a group of identical queries. `None` for other requests.
        coalesced: Option<CoalescedRequest>,
    },
    /// A request that the fast path leaves to hyper.
    Other,
    /// The client has closed the connection, or is idle for too long, or the agent shuts down.
    End,
}

/// Reads and parses the next request.
async fn read_head<S: Service>(
    wire: &mut Wire,
    buffer: &mut Vec<u8>,
    mut idle: Pin<&mut Sleep>,
    client: &Client,
    listener: &Listener<S>,
) -> io::Result<Head> {
    let mut has_begun = false;
    loop {
        match parse(buffer, S::fast_route) {
            Some(Status::Complete(simple)) if simple.head_len > listener.service.limits().head_bytes_max() => {
                return Ok(Head::Other);
            }
            Some(Status::Complete(Simple { route, request, keep_alive, head_len, body_len })) => {
                let kind = RequestKind::of(&request);
                client.set_request(kind);
                let register = || listener.coalescer.register(&buffer[..head_len], wire.socket());
                let may_coalesce = kind == RequestKind::BlockingQuery && listener.service.may_coalesce();
                let coalesced = may_coalesce.then(register);
                buffer.drain(..head_len + body_len);
                return Ok(Head::Simple { route, request: Box::new(request), keep_alive, coalesced });
            }
            Some(Status::Partial) if buffer.len() <= HEAD_BYTES_MAX => {}
            _ => return Ok(Head::Other),
        }
        if !has_begun && !buffer.trim_ascii_start().is_empty() {
            has_begun = true;
            idle.as_mut().reset(Instant::now() + listener.service.limits().http.read_header_timeout);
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

struct Simple {
    route: usize,
    request: Request,
    keep_alive: bool,
    head_len: usize,
    body_len: usize,
}

/// Parses the request at the start of `bytes`. None if it needs hyper.
fn parse(bytes: &[u8], route_of: impl Fn(&str) -> Option<usize>) -> Option<Status<Simple>> {
    if bytes.is_empty() {
        return Some(Status::Partial);
    }
    let mut headers = [const { MaybeUninit::uninit() }; HEADERS_MAX];
    let mut head = httparse::Request::new(&mut []);
    let Status::Complete(head_len) = head.parse_with_uninit_headers(bytes, &mut headers).ok()? else {
        return Some(Status::Partial);
    };
    let method = METHODS.into_iter().find(|known| Some(known.as_str()) == head.method)?;
    let target = head.path?;
    let is_valid = |byte: u8| byte.is_ascii() && request_target::escape(byte).is_none();
    if head.version != Some(1) || !target.starts_with('/') || !target.bytes().all(is_valid) {
        return None;
    }
    let mut request = Request::new(Body::empty());
    *request.uri_mut() = target.parse().ok()?;
    *request.method_mut() = method;
    let route = route_of(request.uri().path())?;
    let rest = &bytes[head_len..];
    let mut keep_alive = true;
    let mut body = None;
    for header in head.headers {
        let name = HeaderName::from_bytes(header.name.as_bytes()).ok()?;
        let value = str::from_utf8(header.value).ok()?;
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
            "host" if !is_host(value.as_bytes()) || request.headers().contains_key(HOST) => return None,
            _ => {
                request.headers_mut().append(name, HeaderValue::from_str(value).ok()?);
            }
        }
    }
    let body = body.unwrap_or_default();
    if !body.is_empty() {
        *request.body_mut() = Body::from(body.to_vec());
    }
    let is_simple = request.headers().contains_key(HOST) && !is_browser(request.headers());
    is_simple.then_some(Status::Complete(Simple { route, request, keep_alive, head_len, body_len: body.len() }))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn keys_only(path: &str) -> Option<usize> {
        path.starts_with("/v1/kv/").then_some(0)
    }

    fn parsed(text: &str) -> Option<Simple> {
        match parse(text.as_bytes(), keys_only)? {
            Status::Complete(simple) => Some(simple),
            Status::Partial => None,
        }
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
        check(&get("Host: x\ny: z\r\n"), Some((target, 2, true)));
        check(&get("Host: x\r\n\r\nGET /"), Some((target, 1, true)));
        for rest in [
            "Host: x\r\nTransfer-Encoding: chunked\r\n",
            "Host: x\r\nExpect: 100-continue\r\n",
            "Host: x\r\nConnection: upgrade\r\n",
            "Host: x\r\nOrigin: null\r\n",
            "Host : x\r\n",
            "Host: x\r\n folded\r\n",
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
        for start in ["", "GET /v", "GET /v1/kv/a HTTP/1.1\r\nHost: x\r\n"] {
            assert!(matches!(parse(start.as_bytes(), keys_only), Some(Status::Partial)), "{start:?}");
        }
        assert!(parse(b"\x16\x03", keys_only).is_none());
    }
}
