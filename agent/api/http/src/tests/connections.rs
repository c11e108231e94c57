//! The HTTP server over TCP: pipelining, limits, half-closed connections, shutdown.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use agent_tls::testing::{Files, open};
use shared_client::{Client, Settings};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpSocket, TcpStream};
use tokio::time::timeout;

use super::test_server::TestServer;
use crate::Https;

const TIMEOUT: Duration = Duration::from_secs(10);

async fn serve(server: &TestServer) -> SocketAddr {
    serve_with(server, None).await
}

pub(super) async fn serve_with(server: &TestServer, https: Option<Https>) -> SocketAddr {
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
    let address = listener.local_addr().expect("an address");
    let serving = crate::serve(listener, Arc::clone(&server.api), https, server.tasks.clone());
    server.tasks.spawn("http", serving);
    address
}

async fn connect(address: SocketAddr, request: &str) -> TcpStream {
    let mut stream = TcpStream::connect(address).await.expect("connected");
    stream.write_all(request.as_bytes()).await.expect("sent");
    stream
}

/// Reads until `text` was received or the connection is closed.
async fn read_until(stream: &mut TcpStream, text: &str) -> String {
    let mut got = Vec::new();
    let mut buffer = [0; 4096];
    loop {
        let response = String::from_utf8_lossy(&got).into_owned();
        if !text.is_empty() && response.contains(text) {
            return response;
        }
        let count = timeout(TIMEOUT, stream.read(&mut buffer)).await.expect("in time").unwrap_or(0);
        if count == 0 {
            return response;
        }
        got.extend_from_slice(&buffer[..count]);
    }
}

#[tokio::test]
async fn connection_serves_pipelined_requests() {
    let server = TestServer::new().await;
    let address = serve(&server).await;
    let first = "PUT /v1/kv/<a># HTTP/1.1\r\nHost: x\r\nContent-Length: 3\r\n\r\n<b>";
    let then = "GET /v1/kv/<a>%23?raw HTTP/1.1\r\nHost: x\r\nConnection: close\r\n\r\n";
    let mut stream = connect(address, &format!("{first}{then}")).await;
    let answers = read_until(&mut stream, "").await;
    assert!(answers.starts_with("HTTP/1.1 200 OK\r\nContent-Type: application/json\r\n"), "{answers}");
    assert!(answers.contains("\r\n\r\ntrueHTTP/1.1 200 OK\r\n"), "{answers}");
    assert!(answers.contains("\r\nX-Consul-Knownleader: true\r\n"), "{answers}");
    assert!(answers.ends_with("\r\n\r\n<b>"), "{answers}");
    assert!(server.tasks.end(TIMEOUT).await);
}

#[tokio::test]
async fn http_1_1_request_without_host_is_rejected() {
    let server = TestServer::new().await;
    let address = serve(&server).await;
    let mut stream = connect(address, "GET /v1/status/leader HTTP/1.1\r\n\r\n").await;
    let answer = read_until(&mut stream, "").await;
    assert!(answer.starts_with("HTTP/1.1 400 Bad Request\r\n"), "{answer}");
    assert!(answer.ends_with("400 Bad Request: missing required Host header"), "{answer}");
    let mut stream = connect(address, "GET /v1/status/leader HTTP/1.0\r\n\r\n").await;
    assert!(read_until(&mut stream, "").await.starts_with("HTTP/1.0 200 OK\r\n"));
    assert!(server.tasks.end(TIMEOUT).await);
}

#[tokio::test]
async fn connections_of_an_address_are_limited() {
    let server = TestServer::new().await;
    let address = serve(&server).await;
    let request = "GET /v1/status/leader HTTP/1.1\r\nHost: x\r\n\r\n";
    let mut open = Vec::new();
    for _ in 0..2 {
        let mut stream = connect(address, request).await;
        assert!(read_until(&mut stream, ":8300\"").await.starts_with("HTTP/1.1 200"));
        open.push(stream);
    }
    let mut third = connect(address, request).await;
    let refusal = read_until(&mut third, "calls\n").await;
    assert!(refusal.starts_with("HTTP/1.1 429") && refusal.contains("too many concurrent connections"), "{refusal}");
    assert!(server.tasks.end(TIMEOUT).await);
}

#[tokio::test]
async fn monitor_streams_the_log_until_shutdown() {
    agent_runtime::scope::Scope::enter_new();
    let server = TestServer::new().await;
    let address = serve(&server).await;
    server.api.context.monitoring.logs.install();
    let request = "GET /v1/agent/monitor?loglevel=warn HTTP/1.1\r\nHost: x\r\n\r\n";
    let mut stream = connect(address, request).await;
    let head = read_until(&mut stream, "\r\n\r\n").await;
    assert!(head.starts_with("HTTP/1.1 200 OK\r\nVary: Accept-Encoding\r\n"), "{head}");
    assert!(!head.contains("Content-Type"), "{head}");
    tracing::info!(target: "agent", "nobody asked");
    tracing::warn!(target: "agent.server", node = "two", "look here");
    let line = read_until(&mut stream, "\n\r\n").await;
    assert!(line.contains(" [WARN]  agent.server: look here: node=two\n"), "{line}");
    assert!(!line.contains("nobody asked"), "{line}");
    assert!(server.tasks.end(TIMEOUT).await);
    // Log lines of the shutdown may precede the last chunk.
    assert!(read_until(&mut stream, "").await.ends_with("0\r\n\r\n"));
}

#[tokio::test]
async fn blocking_query_does_not_delay_shutdown() {
    let server = TestServer::new().await;
    let address = serve(&server).await;
    let request = "GET /v1/kv/none?index=100&wait=60s HTTP/1.1\r\nHost: x\r\n\r\n";
    let mut waiting = connect(address, request).await;
    // A response on a second connection proves that the first was accepted.
    let mut other = connect(address, "GET /v1/status/leader HTTP/1.1\r\nHost: x\r\n\r\n").await;
    read_until(&mut other, ":8300\"").await;
    assert!(server.tasks.end(TIMEOUT).await);
    let answer = read_until(&mut waiting, "").await;
    assert!(answer.is_empty() || answer.starts_with("HTTP/1.1 "), "{answer}");
}

/// Connects from the address with number `at`, since connections of an address are limited.
pub(super) async fn connect_from(at: usize, address: SocketAddr) -> TcpStream {
    let socket = TcpSocket::new_v4().expect("a socket");
    let from = [127, 0, 1, u8::try_from(at + 1).expect("few")];
    socket.bind(SocketAddr::from((from, 0))).expect("an address");
    socket.connect(address).await.expect("connected")
}

/// Waits until `count` blocking queries wait.
async fn wait_for_queries(server: &TestServer, count: usize) {
    let level = async {
        while server.watches.counts().waiting != count {
            tokio::task::yield_now().await;
        }
    };
    assert!(timeout(TIMEOUT, level).await.is_ok(), "{:?} instead of {count}", server.watches.counts());
}

/// Resets a connection, so that the server notices that the client is gone.
fn reset(stream: TcpStream) {
    socket2::SockRef::from(&stream).set_linger(Some(Duration::ZERO)).expect("an open socket");
}

async fn send(stream: &mut TcpStream, request: &str) {
    stream.write_all(request.as_bytes()).await.expect("sent");
}

/// Reads a response that ends in `body` and returns its index.
async fn read_response(stream: &mut TcpStream, body: &str) -> String {
    let answer = read_until(stream, body).await;
    assert!(answer.starts_with("HTTP/1.1 200 OK\r\n") && answer.ends_with(body), "{answer} has no {body}");
    let index = answer.split("X-Consul-Index: ").nth(1).and_then(|rest| rest.split("\r\n").next());
    index.expect("an index").to_owned()
}

#[tokio::test]
async fn identical_blocking_queries_all_get_the_change() {
    let server = TestServer::new().await;
    let address = serve(&server).await;
    let ask = |index: &str| format!("GET /v1/kv/a?raw&index={index}&wait=60s HTTP/1.1\r\nHost: x\r\n\r\n");
    server.check("PUT /v1/kv/a", 200, "true").await;
    let mut index = server.request("GET /v1/kv/a").await.header("x-consul-index").to_owned();
    let mut all = Vec::new();
    for at in 0..20 {
        all.push(connect_from(at, address).await);
    }
    // In each round, one client disconnects before the change and another then sends a different request.
    for value in ["<one>", "<two>", "<three>"] {
        for stream in &mut all {
            send(stream, &ask(&index)).await;
        }
        wait_for_queries(&server, all.len()).await;
        reset(all.remove(0));
        wait_for_queries(&server, all.len()).await;
        server.send("PUT /v1/kv/a", value, &[]).await;
        let mut told = Vec::new();
        for stream in &mut all {
            told.push(read_response(stream, value).await);
        }
        assert!(told.iter().all(|one| *one == told[0]) && told[0] != index, "{told:?} after {index}");
        index = told.remove(0);
        wait_for_queries(&server, 0).await;
        send(&mut all[1], "PUT /v1/kv/b HTTP/1.1\r\nHost: x\r\nContent-Length: 1\r\n\r\nx").await;
        assert!(read_until(&mut all[1], "true").await.starts_with("HTTP/1.1 200 OK\r\n"));
    }
    assert!(server.tasks.end(TIMEOUT).await);
}

#[tokio::test]
async fn coalesced_queries_have_their_own_timeouts() {
    let server = TestServer::new().await;
    let address = serve(&server).await;
    let ask = "GET /v1/kv/none?index=100000&wait=20ms HTTP/1.1\r\nHost: x\r\n\r\n";
    let mut all = Vec::new();
    for at in 0..8 {
        let mut stream = connect_from(at, address).await;
        send(&mut stream, ask).await;
        all.push(stream);
    }
    for stream in &mut all {
        let told = read_until(stream, "\r\n\r\n").await;
        assert!(told.starts_with("HTTP/1.1 404 Not Found\r\n"), "{told}");
    }
    wait_for_queries(&server, 0).await;
    assert!(server.tasks.end(TIMEOUT).await);
}

/// Sends `request`, closes the sending side, and returns status code and body of each response.
async fn half_closed(address: SocketAddr, request: &str) -> String {
    let mut stream = connect(address, request).await;
    stream.shutdown().await.expect("half closed");
    let answers = read_until(&mut stream, "").await;
    let answers = answers.split("HTTP/1.1 ").skip(1).map(|answer| {
        let (head, body) = answer.split_once("\r\n\r\n").expect("a whole head");
        format!("{} {}", &head[..3], body.split_whitespace().collect::<String>())
    });
    answers.collect::<Vec<_>>().join("; ")
}

#[tokio::test]
async fn half_closed_client_gets_its_response() {
    let server = TestServer::new().await;
    let address = serve(&server).await;
    for _ in 0..20 {
        let answer = half_closed(address, "GET /v1/status/leader HTTP/1.1\r\nHost: x\r\n\r\n").await;
        assert!(answer.starts_with("200 ") && answer.ends_with(":8300\""), "{answer}");
    }
    let check = async |request: &str, body: &str, expected: &str| {
        let request = format!("{request}\r\nHost: x\r\n");
        let chunked = format!("{request}Transfer-Encoding: chunked\r\n\r\n{:x}\r\n{body}\r\n0\r\n\r\n", body.len());
        let whole = format!("{request}Content-Length: {}\r\n\r\n{body}", body.len());
        for request in [whole, chunked] {
            if !(body.is_empty() && request.contains("chunked")) {
                assert_eq!(half_closed(address, &request).await, expected, "{request}");
            }
        }
    };
    check("PUT /v1/kv/a HTTP/1.1", "x", "200 true").await;
    check("GET /v1/kv/a?raw HTTP/1.1", "", "200 x").await;
    check("PUT /v1/agent/service/register HTTP/1.1", r#"{"Name":"web"}"#, "200 ").await;
    check("PUT /v1/agent/service/deregister/web HTTP/1.1", "", "200 ").await;
    check("DELETE /v1/kv/a HTTP/1.1", "", "200 true").await;
    check("GET /v1/kv/a?index=100000&wait=20ms HTTP/1.1", "", "404 ").await;
    check("GET /v1/event/list?index=100000&wait=20ms HTTP/1.1", "", "200 []").await;
    let one = "PUT /v1/kv/b HTTP/1.1\r\nHost: x\r\nContent-Length: 1\r\n\r\n1";
    let two = "GET /v1/kv/b?raw HTTP/1.1\r\nHost: x\r\n\r\n";
    assert_eq!(half_closed(address, &format!("{one}{two}{two}")).await, "200 true; 200 1; 200 1");
    assert!(server.tasks.end(TIMEOUT).await);
}

#[tokio::test]
async fn closed_streams_do_not_count_against_the_limit_of_their_client() {
    let server = TestServer::new().await;
    let address = serve(&server).await;
    for number in 0..10 {
        let mut stream = connect(address, "GET /v1/agent/events HTTP/1.1\r\nHost: x\r\n\r\n").await;
        let response = read_until(&mut stream, "snapshot-end").await;
        assert!(response.starts_with("HTTP/1.1 200"), "stream {number}: {response}");
    }
    assert!(server.tasks.end(TIMEOUT).await);
}

#[tokio::test]
async fn half_closed_blocking_query_returns_on_a_change_or_early() {
    let server = TestServer::new().await;
    let address = serve(&server).await;
    server.check("PUT /v1/kv/a", 200, "true").await;
    let index = server.request("GET /v1/kv/a").await.header("x-consul-index").to_owned();
    let ask = format!("GET /v1/kv/a?raw&index={index}&wait=300s HTTP/1.1\r\nHost: x\r\n\r\n");
    let change = async {
        wait_for_queries(&server, 1).await;
        server.send("PUT /v1/kv/a", "new", &[]).await;
    };
    let (answer, ()) = tokio::join!(half_closed(address, &ask), change);
    assert_eq!(answer, "200 new");
    let index = server.request("GET /v1/kv/a").await.header("x-consul-index").to_owned();
    let ask = format!("GET /v1/kv/a?raw&index={index}&wait=300s HTTP/1.1\r\nHost: x\r\n\r\n");
    assert_eq!(half_closed(address, &ask).await, "200 new", "ends early with the current state");
    assert!(server.tasks.end(TIMEOUT).await);
}

#[tokio::test]
async fn request_heads_are_accepted_or_rejected_as_by_go() {
    let server = TestServer::new().await;
    let address = serve(&server).await;
    let check = async |head: &str, expected: &str| {
        for request in ["GET /v1/kv/none?raw HTTP/1.1", "PUT /v1/kv/a HTTP/1.1\r\nContent-Length: 1"] {
            let body = if request.starts_with("PUT") { "x" } else { "" };
            let answer = half_closed(address, &format!("{request}\r\n{head}\r\n\r\n{body}")).await;
            let taken = if body.is_empty() { "404 " } else { "200 true" };
            assert_eq!(answer, if expected.is_empty() { taken } else { expected }, "{request}, {head:.90}");
        }
    };
    check("Host: x\r\nHost: x", "400 400BadRequest:toomanyHostheaders").await;
    check("Host: x y", "400 400BadRequest:malformedHostheader").await;
    check("Accept: x", "400 400BadRequest:missingrequiredHostheader").await;
    check("Host: [::1%25eth0]:8500", "").await;
    check("Host:", "").await;
    check("Host: x\r\nExpect: more", "417 ").await;
    let many: String = (0..1_000).map(|at| format!("\r\nX-{at}: {at}")).collect();
    check(&format!("Host: x{many}"), "").await;
    assert!(server.tasks.end(TIMEOUT).await);
}

#[tokio::test]
async fn connection_is_reused_or_closed_after_a_rejected_body() {
    let server = TestServer::new().await;
    let address = serve(&server).await;
    let put = |length: usize, more: &str| {
        format!("PUT /v1/kv/a HTTP/1.1\r\nHost: x\r\nContent-Length: {length}\r\n{more}\r\n")
    };
    let long = "x".repeat(600_000);
    let next = "GET /v1/kv/none HTTP/1.1\r\nHost: x\r\nConnection: close\r\n\r\n";
    let mut stream = connect(address, &format!("{}{long}{next}", put(long.len(), ""))).await;
    let answers = read_until(&mut stream, "").await;
    assert!(answers.starts_with("HTTP/1.1 413 ") && answers.contains("HTTP/1.1 404 "), "{answers}");
    // With `Expect: 100-continue`, a rejected body is not requested.
    let mut stream = connect(address, &put(600_000, "Expect: 100-continue\r\n")).await;
    let answer = read_until(&mut stream, "").await;
    assert!(answer.starts_with("HTTP/1.1 413 ") && answer.contains("\r\nConnection: close\r\n"), "{answer}");
    let mut stream = connect(address, &put(1, "Expect: 100-continue\r\n")).await;
    assert_eq!(read_until(&mut stream, "\r\n\r\n").await, "HTTP/1.1 100 Continue\r\n\r\n");
    send(&mut stream, &format!("x{next}")).await;
    let answers = read_until(&mut stream, "").await;
    assert!(answers.starts_with("HTTP/1.1 200 ") && answers.contains("HTTP/1.1 404 "), "{answers}");
    assert!(server.tasks.end(TIMEOUT).await);
}

#[tokio::test]
async fn https_serves_the_api_and_refuses_plain_http() {
    let server = TestServer::new().await;
    let files = Files::new();
    let interface = files.interface("server.dc1.consul", 0);
    let address = serve_with(&server, Some(Https::new(open(&interface).expect("loaded"), TIMEOUT))).await;
    let mut plain = connect(address, "GET /v1/status/leader HTTP/1.1\r\nHost: x\r\n\r\n").await;
    let answer = read_until(&mut plain, "").await;
    let expected = "HTTP/1.0 400 Bad Request\r\n\r\nClient sent an HTTP request to an HTTPS server.\n";
    assert_eq!(answer, expected);
    let settings =
        Settings { address: format!("https://{address}"), ca_file: interface.ca_file, ..Settings::default() };
    let client = Client::new(&settings).expect("a client");
    let put = client.put("/v1/kv/<a>").body("b").send().await.expect("written");
    assert_eq!(put.text().await.expect("a body").trim(), "true");
    let read = client.get("/v1/kv/<a>").query("raw", "").send().await.expect("read");
    assert_eq!(read.text().await.expect("a body"), "b");
    drop(client);
    assert!(server.tasks.end(TIMEOUT).await);
}

#[tokio::test]
async fn a_tls_handshake_has_a_time_limit() {
    let server = TestServer::new().await;
    let files = Files::new();
    let interface = files.interface("server.dc1.consul", 0);
    let https = Https::new(open(&interface).expect("loaded"), Duration::from_millis(50));
    let mut silent = connect(serve_with(&server, Some(https)).await, "\x16").await;
    assert_eq!(read_until(&mut silent, "").await, "");
    assert!(server.tasks.end(TIMEOUT).await);
}
