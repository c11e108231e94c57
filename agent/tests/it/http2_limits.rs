//! The limits of HTTP/2 connections, at each port of a whole agent that speaks it.

use std::io::{ErrorKind, Read, Write};
use std::net::TcpStream;
use std::sync::Arc;
use std::time::Duration;

use agent_runtime::limits::HTTP2_RESETS;
use rustls::{ClientConnection, StreamOwned};
use shared_x509::verifier::Verifier;

use crate::support::{Agent, eventually, scratch, simulate};
use crate::tls::make_certificates;

const PORTS: [u16; 3] = [8501, 8503, 8443];
const PATIENCE: Duration = Duration::from_secs(60);
const PREFACE_AND_SETTINGS: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\0\0\0\x04\0\0\0\0\0";

fn start(dir: &std::path::Path) -> Agent {
    make_certificates(dir);
    let [cert, key] = ["", "-key"].map(|suffix| dir.join(format!("dc1-server-consul-0{suffix}.pem")));
    let [https, grpc, dns] = PORTS;
    let config = format!(
        "-hcl=ports {{ https = {https} grpc_tls = {grpc} dns_https = {dns} }}
        tls {{ defaults {{ cert_file = {cert:?} key_file = {key:?} }} }}"
    );
    let agent = Agent::start(dir, &["-dev", &config]);
    agent.wait_for_leader();
    agent
}

/// Returns a connection whose TLS handshake has chosen `h2`.
fn connect(agent: &Agent, port: u16) -> StreamOwned<ClientConnection, TcpStream> {
    let mut config = Arc::new(Verifier::insecure()).into_config().with_no_client_auth();
    config.alpn_protocols = vec![b"h2".to_vec()];
    let mut socket = TcpStream::connect((&*agent.address, port)).unwrap();
    socket.set_read_timeout(Some(PATIENCE)).unwrap();
    socket.set_write_timeout(Some(PATIENCE)).unwrap();
    let mut tls = ClientConnection::new(Arc::new(config), "localhost".try_into().unwrap()).unwrap();
    while tls.is_handshaking() {
        tls.complete_io(&mut socket).unwrap();
    }
    StreamOwned::new(tls, socket)
}

fn is_closed_by_the_agent(mut stream: impl Read) -> bool {
    let ended = stream.read_to_end(&mut Vec::new());
    !ended.is_err_and(|error| matches!(error.kind(), ErrorKind::WouldBlock | ErrorKind::TimedOut))
}

#[test]
fn a_connection_that_chooses_h2_and_sends_nothing_is_closed() {
    simulate!();
    let dir = scratch();
    let agent = start(dir.path());
    for port in PORTS {
        assert!(is_closed_by_the_agent(connect(&agent, port)), "{port}");
    }
}

#[test]
fn a_connection_that_repeats_an_invalid_request_is_closed_and_counted() {
    simulate!();
    let dir = scratch();
    let agent = start(dir.path());
    // A frame with the request `GET http /` and a header that HTTP/2 forbids.
    let request = |number: u32| {
        [&[0, 0, 9, 1, 0b101][..], &(2 * number + 1).to_be_bytes(), b"\x82\x86\x84\x00\x02te\x01x"].concat()
    };
    let requests: Vec<_> = (0..=HTTP2_RESETS.max() as u32).flat_map(request).collect();
    for (earlier, port) in PORTS.into_iter().enumerate() {
        let mut stream = connect(&agent, port);
        stream.write_all(&[PREFACE_AND_SETTINGS, &requests].concat()).unwrap();
        stream.flush().unwrap();
        assert!(is_closed_by_the_agent(stream), "{port}");
        let counted = format!("quorate_limit_reached{{limit=\"http2-resets\"}} {}", earlier + 1);
        let metrics = || agent.get("/v1/agent/metrics?format=prometheus").body;
        eventually("the count of the limit", metrics, |text| text.contains(&counted));
    }
}
