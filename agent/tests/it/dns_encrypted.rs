//! DNS over TLS and over HTTPS: the answers, and clients that are silent, slow or speak another protocol.

use std::io::{Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::sync::Arc;
use std::time::Duration;

use agent_dns::{Encrypted, Handle};
use agent_tls::Certificates;
use rustls::pki_types::ServerName;
use rustls::{ClientConfig, ClientConnection, StreamOwned};
use shared_x509::verifier::{Verifier, crypto_provider};
use tokio::runtime::Runtime;

use crate::dns::{lines, over, questions, serve};
use crate::support::{eventually, run_command, simulate};

const LONGEST: Duration = Duration::from_secs(30);
/// The queries of the test. Each name has one answer, so the order of records does not matter.
const QUESTIONS: &str = "
web1.node.consul A; Agent-One.NODE.consul ANY; web.service.consul SRV; v1.web.service.dc1.consul SRV; nobody.node.consul A
consul SOA; host.node.consul A; 1.0.0.10.in-addr.arpa PTR; www.example.com A; web1.node.consul A noedns; consul AXFR
svcnode.service.consul A; web1.node.consul TXT";

/// The certificate of a new CA for a server.
fn certificates() -> Certificates {
    let directory = tempfile::tempdir().unwrap();
    for line in ["tls ca create", "tls cert create -server"] {
        let made = run_command(directory.path(), line.split(' '), &[]);
        assert!(made.status.success(), "{made:?}");
    }
    let path = |name: &str| directory.path().join(name).display().to_string();
    let certificate = path("dc1-server-consul-0.pem");
    let key = path("dc1-server-consul-0-key.pem");
    std::fs::write(path("tls.hcl"), format!("cert_file = {certificate:?}\nkey_file = {key:?}\n")).unwrap();
    let arguments = ["-dev", "-config-file", &path("tls.hcl")].map(str::to_owned);
    let loaded = agent_config::load(&arguments, &agent_config::host()).unwrap();
    Certificates::open(&loaded.config.tls).unwrap()
}

fn client(protocol: &str) -> ClientConfig {
    let mut config = ClientConfig::builder_with_provider(Arc::new(crypto_provider()))
        .with_safe_default_protocol_versions()
        .unwrap()
        .dangerous()
        .with_custom_certificate_verifier(Arc::new(Verifier::insecure()))
        .with_no_client_auth();
    config.alpn_protocols = vec![protocol.as_bytes().to_vec()];
    config
}

fn plain(server: SocketAddr) -> TcpStream {
    let stream = TcpStream::connect(server).unwrap();
    stream.set_read_timeout(Some(LONGEST)).unwrap();
    stream
}

/// A connection whose handshake is complete.
fn connect(server: SocketAddr, protocol: &str) -> StreamOwned<ClientConnection, TcpStream> {
    let name = ServerName::try_from("localhost").unwrap();
    let mut stream = StreamOwned::new(ClientConnection::new(Arc::new(client(protocol)), name).unwrap(), plain(server));
    while stream.conn.is_handshaking() {
        stream.conn.complete_io(&mut stream.sock).unwrap();
    }
    stream
}

#[test]
fn answers_over_tls_and_https_are_those_over_tcp() {
    simulate!();
    Runtime::new().expect("a runtime").block_on(async {
        let certificates = certificates();
        let served = serve(agent_config::Dns::default()).await;
        let (over_tls, _) = served.encrypted(Encrypted::Tls, &certificates).await;
        let (over_https, _) = served.encrypted(Encrypted::Https, &certificates).await;
        let http = reqwest::Client::builder().tls_backend_preconfigured(client("h2")).no_proxy().build().unwrap();
        let url = format!("https://{over_https}/dns-query");
        let mut tcp = plain(served.addr);
        let mut tls = connect(over_tls, "dot");
        for asked in questions(QUESTIONS) {
            let expected = lines(&over(&mut tcp, &asked.bytes()));
            assert_eq!(lines(&over(&mut tls, &asked.bytes())), expected, "{asked:?} over TLS");
            let request = http.post(&url).header("accept", "*/*").header("content-type", "application/dns-message");
            let answer = request.body(asked.bytes()).send().await.unwrap();
            assert_eq!(
                (answer.status().as_u16(), &answer.headers()["cache-control"]),
                (200, &"no-store".parse().unwrap())
            );
            assert_eq!(lines(&answer.bytes().await.unwrap()), expected, "{asked:?} over HTTPS");
        }
        // Also send a query as a GET parameter, with the example of RFC 8484: www.example.com A.
        let get = async |path: &str| {
            let request = http.get(format!("https://{over_https}{path}")).header("accept", "application/dns-message");
            request.send().await.unwrap().status().as_u16()
        };
        assert_eq!(get("/dns-query?dns=AAABAAABAAAAAAAAA3d3dwdleGFtcGxlA2NvbQAAAQAB").await, 200);
        assert_eq!((get("/dns-query").await, get("/dns-query?dns=AAAB").await, get("/v1/kv/x").await), (400, 400, 404));
        assert!(served.tasks.end(LONGEST).await, "the tasks did not end");
    });
}

/// Waits until the server closes the connection.
fn wait_for_end(mut stream: impl Read) {
    // The error is ignored, because a reset closes the connection too.
    let _ = stream.read_to_end(&mut Vec::new());
}

#[test]
fn silent_and_foreign_clients_are_closed_and_counted() {
    simulate!();
    Runtime::new().expect("a runtime").block_on(async {
        let certificates = certificates();
        let served = serve(agent_config::Dns::default()).await;
        for (protocol, name) in [(Encrypted::Tls, "dot"), (Encrypted::Https, "h2")] {
            let (server, handle) = served.encrypted(protocol, &certificates).await;
            let question = questions("web1.node.consul A").remove(0).bytes();
            let mut http = plain(server);
            http.write_all(b"GET / HTTP/1.1\r\nHost: x\r\n\r\n").unwrap();
            let mut dns = plain(server);
            dns.write_all(&[&[0, 40][..], &question].concat()).unwrap();
            let silent = plain(server);
            let silent_inside = connect(server, name);
            let mut half = connect(server, name);
            half.write_all(if name == "dot" { &[0, 40, 1, 2, 3] } else { b"PRI * HTTP/2.0\r\n" }).unwrap();
            let ended = [
                std::thread::spawn(|| wait_for_end(http)),
                std::thread::spawn(|| wait_for_end(dns)),
                std::thread::spawn(|| wait_for_end(silent)),
                std::thread::spawn(|| wait_for_end(silent_inside)),
                std::thread::spawn(|| wait_for_end(half)),
            ];
            for thread in ended {
                thread.join().unwrap();
            }
            eventually("failed handshakes", || handle.counters().tls_failed(), |failed| *failed == 3);
            // DNS over HTTPS counts one more incomplete message than DNS over TLS, because it also counts the client that
            // stays silent after the TLS handshake.
            let expected = if name == "dot" { 1 } else { 2 };
            eventually("broken messages", || handle.counters().tcp_incomplete(), |cut| *cut == expected);
        }
        assert!(served.tasks.end(LONGEST).await, "the tasks did not end");
    });
}

/// Sends queries until the server takes no more, and reads nothing.
fn flood(mut stream: StreamOwned<ClientConnection, TcpStream>, question: &[u8]) {
    let framed = [&u16::try_from(question.len()).unwrap().to_be_bytes()[..], question].concat().repeat(100);
    while stream.write_all(&framed).is_ok() {}
}

#[test]
fn a_client_that_never_reads_is_closed_and_counted() {
    simulate!();
    Runtime::new().expect("a runtime").block_on(async {
        let certificates = certificates();
        let served = serve(agent_config::Dns::default()).await;
        let (server, handle): (_, Handle) = served.encrypted(Encrypted::Tls, &certificates).await;
        let question = questions("many.service.consul A tcp").remove(0).bytes();
        let stream = connect(server, "dot");
        let flooding = std::thread::spawn(move || flood(stream, &question));
        eventually("broken messages", || handle.counters().tcp_incomplete(), |cut| *cut == 1);
        flooding.join().unwrap();
        let asked = questions("web1.node.consul A").remove(0);
        let answer = lines(&over(&mut connect(server, "dot"), &asked.bytes()));
        assert!(answer[0].starts_with("NoError"), "{answer:?}");
        assert!(served.tasks.end(LONGEST).await, "the tasks did not end");
    });
}
