//! Pages of other sites are refused on every transport and route, and programs on none.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use agent_tls::testing::{Files, open};
use axum::http::Request;
use shared_x509::verifier::Verifier;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::time::timeout;
use tokio_rustls::TlsConnector;

use super::access_control;
use super::connections::{connect_from, serve_with};
use super::test_server::TestServer;
use crate::Https;

const TIMEOUT: Duration = Duration::from_secs(60);
const CHROMIUM: (&str, &str) = ("user-agent", "Mozilla/5.0 (X11; Linux x86_64) AppleWebKit/537.36");

struct Call<'a> {
    line: &'a str,
    host: &'a str,
    header: (&'a str, &'a str),
}

async fn over_http1(client: usize, address: SocketAddr, Call { line, host, header: (name, value) }: &Call<'_>) -> u16 {
    let mut stream = connect_from(client, address).await;
    let head = format!("{line} HTTP/1.1\r\nHost: {host}\r\nConnection: close\r\n{name}: {value}\r\n\r\n");
    stream.write_all(head.as_bytes()).await.expect("sent");
    let mut response = String::new();
    stream.read_to_string(&mut response).await.expect("a response");
    response.split(' ').nth(1).and_then(|status| status.parse().ok()).expect("a status")
}

async fn over_http2(server: &TestServer, client: usize, address: SocketAddr, call: &Call<'_>) -> u16 {
    let mut config = Arc::new(Verifier::insecure()).into_config().with_no_client_auth();
    config.alpn_protocols = vec!["h2".into()];
    let stream = connect_from(client, address).await;
    let stream = TlsConnector::from(Arc::new(config)).connect("localhost".try_into().expect("a name"), stream).await;
    let (requests, connection) = h2::client::handshake(stream.expect("TLS")).await.expect("HTTP/2");
    server.tasks.spawn_until_end("client", async { drop(connection.await) });
    let (method, path) = call.line.split_once(' ').expect("a method and a path");
    let request = Request::builder().method(method).uri(format!("https://{}{path}", call.host));
    let request = request.header(call.header.0, call.header.1).body(()).expect("a request");
    let (response, _) = requests.ready().await.expect("ready").send_request(request, true).expect("sent");
    response.await.expect("a response").status().as_u16()
}

#[tokio::test]
async fn other_sites_are_refused_on_every_transport_and_route() {
    let server = TestServer::new().await;
    let files = Files::new();
    let certificates = open(&files.interface("server.dc1.consul", 0)).expect("loaded");
    let http = serve_with(&server, None).await;
    let https = serve_with(&server, Some(Https::new(certificates, TIMEOUT))).await;
    let other_site = ("origin", "http://a.example");
    let program = ("user-agent", "Go-http-client/1.1");
    let cases = [
        ("PUT /v1/kv/a", "localhost:8500", other_site, 403),
        ("PUT /v1/node/one/kv/a", "localhost:8500", other_site, 403),
        ("POST /v1/query", "localhost:8500", other_site, 403),
        ("GET /v1/kv/a", "localhost:8500", other_site, 404),
        ("PUT /v1/kv/a", "a.example:8500", program, 200),
        ("GET /v1/kv/a", "a.example:8500", program, 200),
        ("GET /v1/kv/a", "a.example", CHROMIUM, 200),
        ("GET /v1/kv/a", "a.example:8500", CHROMIUM, 403),
        ("GET /v1/kv/a?token=any", "a.example:8500", CHROMIUM, 403),
        ("GET /v1/agent/self", "a.example:8500", CHROMIUM, 403),
        ("GET /v1/node/two/agent/self", "a.example:8500", CHROMIUM, 403),
        ("GET /v1/node/two/agent/self", "a.example:8500", program, 421),
    ];
    for (client, (line, host, header, expected)) in cases.into_iter().enumerate() {
        let call = Call { line, host, header };
        let both = async { [over_http1(client, http, &call).await, over_http2(&server, client, https, &call).await] };
        assert_eq!(timeout(TIMEOUT, both).await.expect("in time"), [expected; 2], "{line} {host} {header:?}");
    }
    server.shut_down().await;
}

#[tokio::test]
async fn only_a_real_token_admits_a_browser_under_a_foreign_name() {
    let server = access_control::server().await;
    let secret = server.create_token(0x7700, "").await;
    let address = serve_with(&server, None).await;
    for (client, (token, expected)) in [("", 403), ("anonymous", 403), ("x", 403), (&secret, 200)].iter().enumerate() {
        let line = format!("GET /v1/status/leader?token={token}");
        let call = Call { line: &line, host: "a.example:8500", header: CHROMIUM };
        assert_eq!(timeout(TIMEOUT, over_http1(client, address, &call)).await, Ok(*expected), "{token}");
    }
    server.shut_down().await;
}
