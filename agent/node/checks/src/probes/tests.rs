//! Checks of targets on loopback that respond, refuse, hang or send garbage.

use std::net::SocketAddr;
use std::time::Duration;

use agent_config::check_definition::Http;
use agent_runtime::tasks::Tasks;
use agent_store::command::CheckStatus::{self, Critical, Passing, Warning};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, UdpSocket};

use super::clients::Clients;
use super::{connect, grpc, http, http2};

const LONG: Duration = Duration::from_secs(30);
const SHORT: Duration = Duration::from_millis(200);

/// Starts a server that sends `answer` to every client, and closes the connection unless `keeps_open`.
async fn target(answer: &'static [u8], keeps_open: bool, tasks: &Tasks) -> SocketAddr {
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
    let address = listener.local_addr().expect("an address");
    let token = tasks.token();
    tasks.spawn("target", async move {
        let serve = async {
            let mut open = Vec::new();
            while let Ok((mut stream, _)) = listener.accept().await {
                let _ = stream.read(&mut [0; 4096]).await;
                let _ = stream.write_all(answer).await;
                if keeps_open {
                    open.push(stream);
                }
            }
        };
        token.run_until_cancelled(serve).await;
    });
    address
}

/// An address without a listener.
fn closed_port() -> SocketAddr {
    ([127, 0, 0, 1], 1).into()
}

#[track_caller]
fn check(result: &(CheckStatus, String), status: CheckStatus, output: &str) {
    let is_expected = result.0 == status && result.1.contains(output);
    assert!(is_expected, "{result:?} instead of {status:?} with {output:?}");
}

#[tokio::test]
async fn the_status_code_determines_the_status_of_an_http_check() {
    let tasks = Tasks::new();
    let clients = Clients::default();
    let probe = async |address: SocketAddr, limit| {
        let definition = Http { url: format!("http://{address}/x"), method: "GET".to_owned(), ..Http::default() };
        http::run("web", &clients, &definition, limit, 8).await
    };
    let fine = target(b"HTTP/1.1 200 OK\r\nContent-Length: 10\r\n\r\n0123456789", false, &tasks).await;
    let result = probe(fine, LONG).await;
    assert_eq!(result, (Passing, format!("HTTP GET http://{fine}/x: 200 OK Output: 23456789")));
    let busy = target(b"HTTP/1.1 429 Too Many Requests\r\nContent-Length: 0\r\n\r\n", false, &tasks).await;
    check(&probe(busy, LONG).await, Warning, "/x: 429 Too Many Requests Output: ");
    let gone = target(b"HTTP/1.1 404 Not Found\r\nContent-Length: 0\r\n\r\n", false, &tasks).await;
    check(&probe(gone, LONG).await, Critical, "/x: 404 Not Found Output: ");
    let garbage = target(b"\x00\xff\x00\xff nonsense\r\n\r\n", false, &tasks).await;
    check(&probe(garbage, LONG).await, Critical, &format!("Get \"http://{garbage}/x\": "));
    let silent = target(b"", true, &tasks).await;
    check(&probe(silent, SHORT).await, Critical, "context deadline exceeded");
    let dead = closed_port();
    let refused = format!("Get \"http://{dead}/x\": dial tcp {dead}: connect: connection refused");
    assert_eq!(probe(dead, LONG).await, (Critical, refused));
    assert!(tasks.end(LONG).await);
}

#[tokio::test]
async fn an_invalid_http_check_has_gos_error() {
    let clients = Clients::default();
    let probe = async |url: &str, method: &str| {
        let definition = Http { url: url.to_owned(), method: method.to_owned(), ..Http::default() };
        http::run("web", &clients, &definition, LONG, 100).await
    };
    check(&probe("::bad", "GET").await, Critical, "parse \"::bad\": ");
    check(&probe("http://a b/", "GET").await, Critical, "parse \"http://a b/\": ");
    check(&probe("http://127.0.0.1:1", "FOO BAR").await, Critical, "net/http: invalid method \"FOO BAR\"");
    check(&probe("gopher://127.0.0.1:1", "GET").await, Critical, "Get \"gopher://127.0.0.1:1\": ");
}

#[tokio::test]
async fn a_tcp_check_passes_if_the_port_accepts() {
    let tasks = Tasks::new();
    let fine = target(b"", true, &tasks).await;
    let result = connect::tcp(&fine.to_string(), LONG).await;
    assert_eq!(result, (Passing, format!("TCP connect {fine}: Success")));
    let dead = closed_port();
    let result = connect::tcp(&dead.to_string(), LONG).await;
    assert_eq!(result, (Critical, format!("dial tcp {dead}: connect: connection refused")));
    let result = connect::tcp("bad", LONG).await;
    assert_eq!(result, (Critical, "dial tcp: address bad: missing port in address".to_owned()));
    check(&connect::tcp("127.0.0.1:http?", LONG).await, Critical, "address 127.0.0.1:http?: unknown port");
    check(&connect::tcp("127.0.0.1:99999", LONG).await, Critical, "dial tcp: address 99999: invalid port");
    check(&connect::tcp("::1:80", LONG).await, Critical, "dial tcp: address ::1:80: too many colons in address");
    check(&connect::tcp(&format!(":{}", fine.port()), LONG).await, Passing, "Success");
    assert!(tasks.end(LONG).await);
}

#[tokio::test]
async fn the_unspecified_ipv6_address_reaches_a_service_that_has_only_ipv4() {
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
    let address = format!("[::]:{}", listener.local_addr().expect("an address").port());
    check(&connect::tcp(&address, LONG).await, Passing, &format!("TCP connect {address}: Success"));
}

#[tokio::test]
async fn a_udp_check_passes_unless_the_port_is_closed() {
    let silent = UdpSocket::bind("127.0.0.1:0").await.expect("a port");
    let address = silent.local_addr().expect("an address");
    check(&connect::udp(&address.to_string(), SHORT).await, Passing, "Success");
    check(&connect::udp(&closed_port().to_string(), LONG).await, Critical, "connection refused");
}

#[tokio::test]
async fn a_failed_grpc_call_has_gos_error() {
    let tasks = Tasks::new();
    let clients = Clients::default();
    let probe = async |target: &str, limit| grpc::run(&clients, target, None, limit).await;
    let dead = closed_port();
    check(&probe(&format!("{dead}/web"), LONG).await, Critical, "rpc error: code = Unavailable");
    check(&probe(&format!("{dead}/web"), LONG).await, Critical, "connection refused");
    let garbage = target(b"HTTP/1.1 400 Bad Request\r\n\r\n", false, &tasks).await;
    check(&probe(&garbage.to_string(), LONG).await, Critical, "rpc error: code = ");
    let silent = target(b"", true, &tasks).await;
    check(&probe(&silent.to_string(), SHORT).await, Critical, "rpc error: code = DeadlineExceeded");
    assert!(tasks.end(LONG).await);
}

#[tokio::test]
async fn a_redirect_that_may_not_be_followed_is_critical() {
    let tasks = Tasks::new();
    let clients = Clients::default();
    let moved = target(b"HTTP/1.1 302 Found\r\nLocation: /\r\nContent-Length: 2\r\n\r\nhi", false, &tasks).await;
    for (disable_redirects, output) in [(true, "/x: 302 Found Output: hi"), (false, "stopped after 10 redirects")] {
        let definition =
            Http { url: format!("http://{moved}/x"), method: "GET".to_owned(), disable_redirects, ..Http::default() };
        check(&http::run("web", &clients, &definition, LONG, 8).await, Critical, output);
    }
    assert!(tasks.end(LONG).await);
}

#[tokio::test]
async fn a_ping_passes_only_if_http2_answers_it() {
    let tasks = Tasks::new();
    let clients = Clients::default();
    let probe = async |address: SocketAddr, limit| http2::ping(&clients, &address.to_string(), None, limit).await;
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
    let fine = listener.local_addr().expect("an address");
    tasks.spawn("http2", async move {
        let (stream, _) = listener.accept().await.expect("a connection");
        let _ = h2::server::handshake(stream).await.expect("a preface").accept().await;
    });
    check(&probe(fine, LONG).await, Passing, "HTTP2 ping was successful");
    let old = target(b"HTTP/1.1 400 Bad Request\r\n\r\n", false, &tasks).await;
    check(&probe(old, LONG).await, Critical, "HTTP2 ping failed: ");
    check(&probe(target(b"", true, &tasks).await, SHORT).await, Critical, "context deadline exceeded");
    check(&probe(closed_port(), LONG).await, Critical, "Failed to dial to 127.0.0.1:");
    assert!(tasks.end(LONG).await);
}

/// A frame of HTTP/2.
fn frame(kind: u8, flags: u8, stream: u8, payload: &[u8]) -> Vec<u8> {
    let length = u8::try_from(payload.len()).expect("a short payload");
    [&[0, 0, length, kind, flags, 0, 0, 0, stream], payload].concat()
}

/// A header literal without indexing.
fn header(name: &str, value: &str) -> Vec<u8> {
    let length = |text: &str| u8::try_from(text.len()).expect("a short text");
    [&[0, length(name)], name.as_bytes(), &[length(value)], value.as_bytes()].concat()
}

/// Starts a gRPC server that returns this serving status and this status of the call.
async fn health(serving: u8, code: &'static str, tasks: &Tasks) -> SocketAddr {
    const PREFACE: usize = 24;
    const STATUS_200: u8 = 0x88;
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
    let address = listener.local_addr().expect("an address");
    let token = tasks.token();
    let serve = async move {
        while let Ok((mut stream, _)) = listener.accept().await {
            let mut preface = [0; PREFACE];
            let _ = stream.read_exact(&mut preface).await;
            let _ = stream.write_all(&[frame(4, 0, 0, &[]), frame(4, 1, 0, &[])].concat()).await;
            let mut head = [0; 9];
            while stream.read_exact(&mut head).await.is_ok() {
                let length = usize::from(head[1]) << 8 | usize::from(head[2]);
                let _ = stream.read_exact(&mut vec![0; length]).await;
                // A DATA frame that ends the request.
                if (head[3], head[4] & 1) == (0, 1) {
                    let headers = [&[STATUS_200][..], &header("content-type", "application/grpc")].concat();
                    let answer = [
                        frame(1, 4, 1, &headers),
                        frame(0, 0, 1, &[0, 0, 0, 0, 2, 8, serving]),
                        frame(1, 5, 1, &header("grpc-status", code)),
                    ];
                    let _ = stream.write_all(&answer.concat()).await;
                }
            }
        }
    };
    tasks.spawn("health", async move {
        token.run_until_cancelled(serve).await;
    });
    address
}

#[tokio::test]
async fn a_grpc_check_passes_if_the_service_is_serving() {
    let tasks = Tasks::new();
    let clients = Clients::default();
    let probe = async |target: String| grpc::run(&clients, &target, None, LONG).await;
    let fine = health(1, "0", &tasks).await;
    assert_eq!(probe(format!("{fine}/web")).await, (Passing, format!("gRPC check {fine}/web: success")));
    let ill = health(2, "0", &tasks).await;
    check(&probe(ill.to_string()).await, Critical, "serving status: NOT_SERVING");
    check(&probe(health(1, "7", &tasks).await.to_string()).await, Critical, "code = PermissionDenied");
    let strange = health(1, "5", &tasks).await;
    check(&probe(strange.to_string()).await, Critical, "rpc error: code = NotFound");
    assert!(tasks.end(LONG).await);
}

#[tokio::test]
async fn a_grpc_check_reaches_a_unix_socket() {
    let tasks = Tasks::new();
    let server = health(1, "0", &tasks).await;
    let dir = tempfile::tempdir().expect("a directory");
    let path = dir.path().join("health.sock").display().to_string();
    let listener = tokio::net::UnixListener::bind(&path).expect("a socket");
    let probe = async |target: &str| grpc::run(&Clients::default(), target, None, LONG).await;
    for target in [format!("unix:{path}"), format!("unix://{path}"), format!("unix://{path}/web/v1")] {
        let relay = async {
            let (mut near, _) = listener.accept().await?;
            tokio::io::copy_bidirectional(&mut near, &mut tokio::net::TcpStream::connect(server).await?).await
        };
        check(&tokio::join!(probe(&target), tokio::time::timeout(LONG, relay)).0, Passing, "success");
    }
    check(&probe("unix:gone.sock/web").await, Critical, "dial unix gone.sock: connect: no such file");
    assert!(tasks.end(LONG).await);
}
