//! The gRPC port of a whole agent.

use std::time::Duration;

use crate::support::{Agent, eventually, scratch};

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

#[tokio::test]
async fn a_server_lists_itself_by_its_lan_or_its_wan_address() {
    let _ = shared_x509::verifier::crypto_provider().install_default();
    let dir = scratch();
    let agent = Agent::start(dir.path(), &["-dev", "-grpc-port=8502", "-node-id", NODE_ID, "-advertise-wan=127.0.0.9"]);
    agent.wait_for_leader();
    wait_until_listed(&agent, &[0, 0, 0, 0, 0], &agent.address).await;
    wait_until_listed(&agent, &[0, 0, 0, 0, 2, 8, 1], "127.0.0.9").await;

    let metrics = agent.get("/v1/agent/metrics?format=prometheus").body;
    for name in ["connection_count", "request_count", "stream_count"] {
        let expected = format!("consul_grpc_server_{name}{{server_type=\"external\"}} 2");
        assert!(metrics.contains(&expected), "{expected}: {metrics}");
    }
}

#[test]
fn a_server_starts_although_its_grpc_port_is_taken() {
    let dir = scratch();
    let agent = Agent::start(dir.path(), &["-dev", "-grpc-port=8301"]);
    agent.wait_for_leader();
    eventually("the error", || agent.log(), |log| log.contains("cannot listen for gRPC: change ports.grpc"));
}

#[test]
fn the_grpc_port_has_a_connection_limit_of_its_own() {
    let dir = scratch();
    let limits = r#"-hcl=limits { grpc_max_conns_per_client = 1 rpc_handshake_timeout = "1h" }"#;
    let agent = Agent::start(dir.path(), &["-dev", "-grpc-port=8502", limits]);
    agent.wait_for_leader();
    let [_first, second] = [(); 2].map(|()| std::net::TcpStream::connect((&*agent.address, 8502)).unwrap());
    second.set_read_timeout(Some(Duration::from_secs(20))).unwrap();
    assert_eq!(std::io::read_to_string(second).expect("closed"), "");
}
