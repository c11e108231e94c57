//! The gRPC port of a whole agent.

use std::io::{Read as _, Write as _};
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::version::{TLS12, TLS13};
use rustls::{ClientConfig, SupportedProtocolVersion};
use shared_x509::verifier::{Verifier, crypto_provider};
use tokio::runtime::Runtime;

use crate::support::{Agent, eventually, own_address, scratch, simulate};
use crate::tls::make_certificates;

const NODE_ID: &str = "7ad0e208-d312-b39d-37b0-cb5a6d97cd16";

/// Reads the stream of servers until it has listed this one with `address`.
async fn wait_until_listed(agent: &Agent, request: &'static [u8], address: &str) {
    let builder = reqwest::Client::builder().no_proxy().http2_prior_knowledge().timeout(Duration::from_secs(60));
    let url =
        format!("http://{}:8502/hashicorp.consul.serverdiscovery.ServerDiscoveryService/WatchServers", agent.address);
    let mut response = builder.build().unwrap().post(url).body(request).send().await.unwrap();
    let length = char::from(u8::try_from(address.len()).unwrap());
    let expected = format!("\n${NODE_ID}\x12{length}{address}\x1a\x06{}", agent_config::API_VERSION);
    while !response.chunk().await.unwrap().expect("a list").ends_with(expected.as_bytes()) {}
}

#[test]
fn a_server_lists_itself_by_its_lan_or_its_wan_address() {
    simulate!();
    Runtime::new().expect("a runtime").block_on(async {
        let _ = shared_x509::verifier::crypto_provider().install_default();
        let dir = scratch();
        let agent =
            Agent::start(dir.path(), &["-dev", "-grpc-port=8502", "-node-id", NODE_ID, "-advertise-wan=127.0.0.9"]);
        agent.wait_for_leader();
        wait_until_listed(&agent, &[0, 0, 0, 0, 0], &agent.address).await;
        wait_until_listed(&agent, &[0, 0, 0, 0, 2, 8, 1], "127.0.0.9").await;

        let metrics = agent.get("/v1/agent/metrics?format=prometheus").body;
        for name in ["connection_count", "request_count", "stream_count"] {
            let expected = format!("consul_grpc_server_{name}{{server_type=\"external\"}} 2");
            assert!(metrics.contains(&expected), "{expected}: {metrics}");
        }
    });
}

#[test]
fn the_plain_port_listens_only_on_its_own_address() {
    simulate!();
    let dir = scratch();
    let address = own_address();
    let config = format!(r#"-hcl=addresses {{ grpc = "{address}" }}"#);
    let agent = Agent::start(dir.path(), &["-dev", "-grpc-port=8502", &config]);
    let connect = |host: &str| std::net::TcpStream::connect((host, 8502));
    eventually("the listener", || connect(&address), Result::is_ok).unwrap();
    assert!(connect(&agent.address).is_err());
}

#[test]
fn dev_opens_the_grpc_port_unless_another_listener_has_it() {
    simulate!();
    let dirs = [scratch(), scratch()];
    let agent = Agent::start(dirs[0].path(), &["-dev"]);
    eventually("the listener", || std::net::TcpStream::connect((&*agent.address, 8502)), Result::is_ok).unwrap();
    let other = Agent::start(dirs[1].path(), &["-dev", "-dns-port=8502"]);
    other.wait_for_leader();
}

#[test]
fn a_server_starts_although_its_grpc_port_is_taken() {
    simulate!();
    let dir = scratch();
    let agent = Agent::start(dir.path(), &["-dev", "-grpc-port=8301"]);
    agent.wait_for_leader();
    eventually("the error", || agent.log(), |log| log.contains("cannot listen for gRPC: change ports.grpc"));
}

#[test]
fn the_grpc_port_has_a_connection_limit_of_its_own() {
    simulate!();
    let dir = scratch();
    let limits = r#"-hcl=limits { grpc_max_conns_per_client = 1 rpc_handshake_timeout = "1h" }"#;
    let agent = Agent::start(dir.path(), &["-dev", "-grpc-port=8502", limits]);
    agent.wait_for_leader();
    let [_first, second] = [(); 2].map(|()| std::net::TcpStream::connect((&*agent.address, 8502)).unwrap());
    second.set_read_timeout(Some(Duration::from_secs(20))).unwrap();
    assert_eq!(std::io::read_to_string(second).expect("closed"), "");
}

#[test]
fn the_keepalive_keys_end_a_connection_that_answers_no_ping() {
    simulate!();
    let dir = scratch();
    let keys = r#"-hcl=performance { grpc_keepalive_interval = "1s" grpc_keepalive_timeout = "1s" }"#;
    let agent = Agent::start(dir.path(), &["-dev", "-grpc-port=8502", keys]);
    agent.wait_for_leader();
    let mut stream = std::net::TcpStream::connect((&*agent.address, 8502)).unwrap();
    // The read timeout is shorter than either default keepalive time, so only the configured ones can close the
    // connection in time.
    stream.set_read_timeout(Some(Duration::from_secs(19))).unwrap();
    stream.write_all(b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n").unwrap();
    let mut received = Vec::new();
    stream.read_to_end(&mut received).expect("closed");
    assert!(received.windows(4).any(|header| header == [0, 0, 8, 6]), "no ping in {received:?}");
}

/// Whether a call over TLS is answered. `certificates` is the directory with the caller's certificate, if it shows one.
async fn is_answered(address: &str, version: &'static SupportedProtocolVersion, certificates: Option<&Path>) -> bool {
    let builder = ClientConfig::builder_with_provider(Arc::new(crypto_provider()))
        .with_protocol_versions(&[version])
        .unwrap()
        .dangerous()
        .with_custom_certificate_verifier(Arc::new(Verifier::insecure()));
    let mut tls = match certificates {
        Some(dir) => {
            let certificate = CertificateDer::from_pem_file(dir.join("dc1-cli-consul-0.pem")).unwrap();
            let key = PrivateKeyDer::from_pem_file(dir.join("dc1-cli-consul-0-key.pem")).unwrap();
            builder.with_client_auth_cert(vec![certificate], key).unwrap()
        }
        None => builder.with_no_client_auth(),
    };
    tls.alpn_protocols = vec![b"h2".to_vec()];
    let client = reqwest::Client::builder().no_proxy().use_preconfigured_tls(tls).timeout(Duration::from_secs(60));
    let url = format!("https://{address}:8503/hashicorp.consul.serverdiscovery.ServerDiscoveryService/WatchServers");
    client.build().unwrap().post(url).body(vec![0_u8; 5]).send().await.is_ok()
}

#[test]
fn the_tls_port_has_its_own_address_certificates_and_rules() {
    simulate!();
    Runtime::new().expect("a runtime").block_on(async {
        let dir = scratch();
        make_certificates(dir.path());
        let at = dir.path().display();
        // The test's certificate has no RSA key, so allowing only this RSA suite leaves no usable cipher suite for TLS 1.2.
        let rsa_only = r#"tls_cipher_suites = "TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256""#;
        let cases =
            [("ca_file", "", true), ("ca_path", r#"tls_min_version = "TLSv1_3""#, false), ("ca_file", rsa_only, false)];
        for (ca_key, rule, speaks_tls12) in cases {
            let address = own_address();
            let config = format!(
                r#"-hcl=addresses {{ grpc_tls = "{address}" }}
                tls {{ grpc {{
                    {ca_key} = "{at}/consul-agent-ca.pem"
                    cert_file = "{at}/dc1-server-consul-0.pem"
                    key_file = "{at}/dc1-server-consul-0-key.pem"
                    verify_incoming = true
                    {rule}
                }} }}"#
            );
            let agent = Agent::start(dir.path(), &["-dev", "-grpc-tls-port=8503", &config]);
            agent.wait_for_leader();
            assert!(is_answered(&address, &TLS13, Some(dir.path())).await, "{config}");
            assert!(!is_answered(&address, &TLS13, None).await, "{config}");
            assert_eq!(is_answered(&address, &TLS12, Some(dir.path())).await, speaks_tls12, "{config}");
        }
    });
}
