//! The listeners of the HTTP API: their limits, HTTPS on a Unix socket, and the curves of all TLS ports.

use std::io::{Read, Write};
use std::net::TcpStream;
use std::os::unix::net::UnixStream;
use std::sync::Arc;
use std::time::Duration;

use rustls::{ClientConnection, NamedGroup, StreamOwned};
use shared_x509::verifier::Verifier;

use crate::support::single_server::server;
use crate::support::{Agent, scratch, simulate};
use crate::tls::{make_certificates, settings};

/// The test's time limit. It is shorter than all default time-outs, so that only a configured one can end a connection
/// in time.
const PATIENCE: Duration = Duration::from_secs(25);
/// One path that the fast path serves, and one that hyper serves.
const PATHS: [&str; 2] = ["/v1/catalog/nodes", "/v1/agent/members"];

fn get(path: &str) -> String {
    format!("GET {path} HTTP/1.1\r\nHost: x\r\n\r\n")
}

fn send(agent: &Agent, text: &str) -> TcpStream {
    let mut stream = TcpStream::connect(agent.http()).unwrap();
    stream.set_read_timeout(Some(PATIENCE)).unwrap();
    stream.write_all(text.as_bytes()).unwrap();
    stream
}

#[track_caller]
fn until_closed(stream: TcpStream) -> String {
    std::io::read_to_string(stream).expect("the agent closes the connection")
}

#[test]
fn max_header_bytes_lowers_and_raises_the_limit() {
    simulate!();
    for (limit, size, status) in [(1, 4_000, 200), (1, 4_200, 431), (600_000, 590_000, 200)] {
        let dir = scratch();
        let agent = server(dir.path(), &[&format!("-hcl=http_config {{ max_header_bytes = {limit} }}")]);
        let header = format!("X: {}\r\n", "x".repeat(size));
        for path in PATHS {
            let mut line = [0; 12];
            send(&agent, &format!("GET {path} HTTP/1.1\r\nHost: x\r\n{header}\r\n")).read_exact(&mut line).unwrap();
            assert_eq!(String::from_utf8_lossy(&line), format!("HTTP/1.1 {status}"), "{path}, {size} of {limit}");
        }
    }
}

#[test]
fn idle_timeout_closes_a_connection_but_not_during_a_blocking_query() {
    simulate!();
    let dir = scratch();
    let agent = server(dir.path(), &[r#"-hcl=http_config { idle_timeout = "1s" write_timeout = "1s" }"#]);
    for stream in [PATHS[1], "/v1/catalog/nodes?index=9999&wait=2s"].map(|path| send(&agent, &get(path))) {
        assert!(until_closed(stream).starts_with("HTTP/1.1 200"));
    }
}

#[test]
fn read_timeouts_end_incomplete_requests_but_not_idle_connections() {
    simulate!();
    let dir = scratch();
    let agent = server(dir.path(), &[r#"-hcl=http_config { read_header_timeout = "1s" read_timeout = "2s" }"#]);
    let idle = PATHS.map(|path| send(&agent, &get(path)));
    let silent = send(&agent, "");
    let body = send(&agent, "PUT /v1/kv/a HTTP/1.1\r\nHost: x\r\nContent-Length: 2\r\n\r\nx");
    assert_eq!(until_closed(silent), "");
    assert!(until_closed(body).contains("timed out"));
    for mut stream in idle {
        stream.write_all((get(PATHS[0]) + "GE").as_bytes()).unwrap();
        assert_eq!(until_closed(stream).matches("HTTP/1.1 200").count(), 2);
    }
}

#[test]
#[cfg(target_os = "linux")]
fn write_timeout_ends_a_connection_that_is_not_read() {
    let dir = scratch();
    let agent = server(dir.path(), &[r#"-hcl=http_config { write_timeout = "1s" }"#]);
    assert_eq!(agent.put("/v1/kv/a", &"x".repeat(500_000)).status, 200);
    let mut stream = send(&agent, &get("/v1/kv/a?raw").repeat(40));
    crate::support::eventually("a reset", || stream.write_all(b"\n").err(), Option::is_some);
}

#[test]
fn https_is_served_on_a_unix_socket_with_its_curves_to_a_client_of_http_1_0() {
    let dir = scratch();
    make_certificates(dir.path());
    let path = dir.path().join("https.sock");
    let listener = format!(r#"ports {{ https = 8501 }} addresses {{ https = "unix://{}" }}"#, path.display());
    let listener = listener + r#" tls { https { tls_ecdh_curves = "P-384" } }"#;
    let agent = server(dir.path(), &["-hcl", &settings(dir.path(), "server", &listener)]);
    let mut config = Arc::new(Verifier::insecure()).into_config().with_no_client_auth();
    config.alpn_protocols = vec![b"http/1.0".to_vec()];
    let socket = UnixStream::connect(path).unwrap();
    socket.set_read_timeout(Some(PATIENCE)).unwrap();
    let connection = ClientConnection::new(Arc::new(config), "localhost".try_into().unwrap()).unwrap();
    let mut stream = StreamOwned::new(connection, socket);
    stream.write_all(b"GET /v1/status/leader HTTP/1.0\r\n\r\n").unwrap();
    assert!(std::io::read_to_string(&mut stream).unwrap().contains(&agent.address));
    assert_eq!(stream.conn.negotiated_key_exchange_group().unwrap().name(), NamedGroup::secp384r1);
    assert!(TcpStream::connect((&*agent.address, 8501)).is_err());
}

#[test]
fn each_tls_port_has_its_own_curves_or_the_default_ones() {
    simulate!();
    let dir = scratch();
    make_certificates(dir.path());
    let curves = r#"ports { https = 8501 grpc_tls = 8503 }
        tls {
            defaults { tls_ecdh_curves = "P-256" }
            internal_rpc { tls_ecdh_curves = "P-384" }
            grpc { tls_ecdh_curves = "P-384" }
        }"#;
    let agent = server(dir.path(), &["-hcl", &settings(dir.path(), "server", curves)]);
    for (port, expected) in
        [(8501, NamedGroup::secp256r1), (8300, NamedGroup::secp384r1), (8503, NamedGroup::secp384r1)]
    {
        let config = Arc::new(Verifier::insecure()).into_config().with_no_client_auth();
        let mut connection = ClientConnection::new(Arc::new(config), "localhost".try_into().unwrap()).unwrap();
        let mut socket = TcpStream::connect((&*agent.address, port)).unwrap();
        socket.set_read_timeout(Some(PATIENCE)).unwrap();
        connection.complete_io(&mut socket).unwrap();
        assert_eq!(connection.negotiated_key_exchange_group().unwrap().name(), expected, "port {port}");
    }
}
