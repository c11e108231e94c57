//! Responses to requests whose bodies are still coming, and `100 Continue`, on every transport.

use std::error::Error;
use std::future::poll_fn;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use agent_tls::testing::{Files, open};
use axum::body::Bytes;
use axum::http::Request;
use h2::client::{ResponseFuture, SendRequest};
use h2::{Reason, SendStream};
use shared_x509::verifier::Verifier;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::time::timeout;
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;

use super::connections::{connect_from, serve_with};
use super::test_server::TestServer;
use crate::Https;

const TIMEOUT: Duration = Duration::from_secs(120);
/// A body of these pieces has 8 MiB, which exceeds the buffers of sockets and the windows of HTTP/2.
const PIECE: &[u8] = &[b'x'; 16 << 10];
const PIECES: usize = 512;
const EXPECT: (&str, &str) = ("expect", "100-continue");

type Outcome<T> = Result<T, Box<dyn Error>>;

#[derive(Clone, Copy, Debug)]
enum Transport {
    Plain,
    Tls,
    Http2,
}

const TRANSPORTS: [Transport; 3] = [Transport::Plain, Transport::Tls, Transport::Http2];

struct Agent {
    server: TestServer,
    http: SocketAddr,
    https: SocketAddr,
    clients: AtomicUsize,
}

impl Agent {
    async fn new() -> Self {
        let server = TestServer::new().await;
        let files = Files::new();
        let certificates = open(&files.interface("server.dc1.consul", 0)).expect("loaded");
        let http = serve_with(&server, None).await;
        let https = serve_with(&server, Some(Https::new(certificates, TIMEOUT))).await;
        Self { server, http, https, clients: AtomicUsize::new(0) }
    }

    /// The number of an address that has no connection yet.
    fn new_client(&self) -> usize {
        self.clients.fetch_add(1, Ordering::Relaxed)
    }

    async fn tls(&self, client: usize, protocol: &str) -> Outcome<TlsStream<TcpStream>> {
        let mut config = Arc::new(Verifier::insecure()).into_config().with_no_client_auth();
        config.alpn_protocols = vec![protocol.into()];
        let stream = connect_from(client, self.https).await;
        Ok(TlsConnector::from(Arc::new(config)).connect("localhost".try_into()?, stream).await?)
    }

    async fn http2(&self, client: usize) -> Outcome<SendRequest<Bytes>> {
        let (requests, connection) = h2::client::handshake(self.tls(client, "h2").await?).await?;
        self.server.tasks.spawn_until_end("client", async { drop(connection.await) });
        Ok(requests.ready().await?)
    }

    /// Sends all of a large body before it reads the status, as the clients of Python and Java do.
    async fn upload(&self, client: usize, transport: Transport, path: &str, has_length: bool) -> Outcome<u16> {
        let upload = async {
            match transport {
                Transport::Plain => upload(connect_from(client, self.http).await, path, has_length).await,
                Transport::Tls => upload(self.tls(client, "http/1.1").await?, path, has_length).await,
                Transport::Http2 => upload_http2(self.http2(client).await?, path, has_length).await,
            }
        };
        timeout(TIMEOUT, upload).await?
    }

    async fn end(self) {
        assert!(self.server.tasks.end(TIMEOUT).await);
    }
}

async fn upload(mut stream: impl AsyncRead + AsyncWrite + Unpin, path: &str, has_length: bool) -> Outcome<u16> {
    let (framing, piece, end) = if has_length {
        (format!("Content-Length: {}", PIECES * PIECE.len()), PIECE.to_vec(), "")
    } else {
        let chunk = [format!("{:x}\r\n", PIECE.len()).as_bytes(), PIECE, b"\r\n"].concat();
        ("Transfer-Encoding: chunked".to_owned(), chunk, "0\r\n\r\n")
    };
    stream.write_all(format!("PUT {path} HTTP/1.1\r\nHost: x\r\n{framing}\r\n\r\n").as_bytes()).await?;
    stream.write_all(&piece.repeat(PIECES)).await?;
    stream.write_all(end.as_bytes()).await?;
    stream.flush().await?;
    let mut response = String::new();
    stream.read_to_string(&mut response).await?;
    Ok(response.split(' ').nth(1).unwrap_or_default().parse()?)
}

async fn upload_http2(mut requests: SendRequest<Bytes>, path: &str, has_length: bool) -> Outcome<u16> {
    let length = (PIECES * PIECE.len()).to_string();
    let headers = if has_length { &[("content-length", length.as_str())][..] } else { &[] };
    let (response, mut body) = begin(&mut requests, "PUT", path, headers);
    for _ in 0..PIECES {
        body.reserve_capacity(1);
        while body.capacity() == 0 {
            poll_fn(|cx| body.poll_capacity(cx)).await.ok_or("the stream was reset")??;
        }
        body.send_data(Bytes::from_static(PIECE), false)?;
    }
    body.send_data(Bytes::new(), true)?;
    Ok(response.await?.status().as_u16())
}

fn begin(
    requests: &mut SendRequest<Bytes>,
    method: &str,
    path: &str,
    headers: &[(&str, &str)],
) -> (ResponseFuture, SendStream<Bytes>) {
    let request = Request::builder().method(method).uri(format!("https://x{path}"));
    let request = headers.iter().fold(request, |request, (name, value)| request.header(*name, *value));
    requests.send_request(request.body(()).expect("a request"), false).expect("sent")
}

/// The status of the response that precedes the final one.
async fn interim_status(response: &mut ResponseFuture) -> Option<u16> {
    let interim = timeout(TIMEOUT, poll_fn(|cx| response.poll_informational(cx))).await.expect("in time");
    Some(interim?.ok()?.status().as_u16())
}

#[tokio::test]
async fn a_client_that_sends_all_of_a_refused_body_gets_the_response() {
    let agent = Agent::new().await;
    let refused = [("/v1/kv/a", 413), ("/v1/acl/policy", 401), ("/v1/none", 404), ("/v1/status/leader", 405)];
    for transport in TRANSPORTS {
        for (path, expected) in refused {
            for has_length in [true, false] {
                let status = agent.upload(agent.new_client(), transport, path, has_length).await;
                let status = status.map_err(|error| error.to_string());
                assert_eq!(status, Ok(expected), "{transport:?} {path}, with a length: {has_length}");
            }
        }
    }
    agent.end().await;
}

#[tokio::test]
async fn a_client_that_sends_a_body_after_a_refused_head_gets_the_response() {
    let agent = Agent::new().await;
    for (address, path) in [(agent.http, "/v1/kv/a b"), (agent.https, "/v1/kv/a")] {
        let status = upload(connect_from(agent.new_client(), address).await, path, true).await;
        assert_eq!(status.expect("a response"), 400, "{path}");
    }
    agent.end().await;
}

#[tokio::test]
async fn a_client_beyond_its_limit_of_connections_gets_429_for_a_large_body() {
    let agent = Agent::new().await;
    for transport in TRANSPORTS {
        let address = if matches!(transport, Transport::Plain) { agent.http } else { agent.https };
        let mut statuses = Vec::new();
        // A refused client may pause only for a second, which a busy machine may exceed.
        while statuses.len() < 10 && !matches!(statuses.last(), Some(Ok(429))) {
            let client = agent.new_client();
            let _open = [connect_from(client, address).await, connect_from(client, address).await];
            statuses.push(agent.upload(client, transport, "/v1/kv/a", true).await);
        }
        assert!(matches!(statuses.last(), Some(Ok(429))), "{transport:?}: {statuses:?}");
    }
    agent.end().await;
}

#[tokio::test]
async fn http_2_asks_for_an_expected_body_unless_it_refuses_the_request() {
    let agent = Agent::new().await;
    let mut requests = agent.http2(agent.new_client()).await.expect("connected");
    let (mut response, mut body) = begin(&mut requests, "PUT", "/v1/kv/a", &[EXPECT]);
    assert_eq!(interim_status(&mut response).await, Some(100));
    body.send_data("new".into(), true).expect("sent");
    assert_eq!(response.await.expect("a response").status(), 200);
    agent.server.check("GET /v1/kv/a?raw", 200, "new").await;
    for (path, expected) in [("/v1/kv/a", 413), ("/v1/none", 404), ("/v1/status/leader", 405)] {
        let (response, mut body) = begin(&mut requests, "PUT", path, &[EXPECT, ("content-length", "600000")]);
        assert_eq!(timeout(TIMEOUT, response).await.expect("in time").expect("a response").status(), expected);
        let reset = timeout(TIMEOUT, poll_fn(|cx| body.poll_reset(cx))).await.expect("in time");
        assert_eq!(reset.expect("a reason"), Reason::NO_ERROR, "{path}");
    }
    agent.end().await;
}

#[tokio::test]
async fn http_2_stores_no_part_of_a_cancelled_body() {
    let agent = Agent::new().await;
    let mut requests = agent.http2(agent.new_client()).await.expect("connected");
    for reason in [Reason::CANCEL, Reason::NO_ERROR] {
        let (mut response, mut body) = begin(&mut requests, "PUT", "/v1/kv/cancelled", &[EXPECT]);
        assert_eq!(interim_status(&mut response).await, Some(100));
        body.send_data("half".into(), false).expect("sent");
        body.send_reset(reason);
        // The server has seen the reset when it answers a later write of the connection.
        let (response, mut body) = begin(&mut requests, "PUT", "/v1/kv/later", &[]);
        body.send_data("whole".into(), true).expect("sent");
        assert_eq!(response.await.expect("a response").status(), 200);
        agent.server.check("GET /v1/kv/cancelled", 404, "").await;
    }
    agent.end().await;
}

#[tokio::test]
async fn http_2_answers_head_without_a_body() {
    let agent = Agent::new().await;
    let mut requests = agent.http2(agent.new_client()).await.expect("connected");
    let request = Request::head("https://x/v1/status/leader").body(()).expect("a request");
    let response = requests.send_request(request, true).expect("sent").0.await.expect("a response");
    assert_eq!(response.status(), 405);
    assert!(response.headers().contains_key("date"));
    assert!(response.into_body().data().await.is_none());
    agent.end().await;
}
