//! Listening on hosts with several addresses.

use std::net::{IpAddr, SocketAddr, TcpStream, UdpSocket};
use std::time::Duration;

use hickory_proto::op::Message;

use crate::dns::questions;
use crate::support::namespaces::Namespaces;
use crate::support::{Agent, eventually, http_request, scratch};

#[test]
#[ignore = "needs root"]
fn the_unspecified_address_serves_all_addresses_of_the_host() {
    let lan = Namespaces::new(1);
    let host = &lan.hosts[0];
    let dir = scratch();
    let data = dir.path().join("data");
    let arguments = [
        "-server",
        "-bootstrap",
        "-node=one",
        "-bind=0.0.0.0",
        "-client=0.0.0.0",
        "-data-dir",
        &data.to_string_lossy(),
    ];
    let agent = Agent::launch_at(host.address.clone(), Some(host), dir.path(), &arguments);
    agent.wait_for_http();
    agent.wait_for_leader();
    // A leader registers its own node shortly after its election.
    eventually("the node", || agent.get("/v1/catalog/nodes").body, |body| body.contains("\"one\""));
    let check = |ip: IpAddr| {
        let at = |port| SocketAddr::new(ip, port);
        let answer = http_request(&at(8500).to_string(), "GET /v1/status/leader", "", Duration::from_secs(60));
        assert_eq!(answer.expect("an answer").body, format!("\"{}:8300\"", host.address), "{ip}");
        for question in questions("one.node.consul A; one.node.consul A tcp") {
            let answer = Message::from_vec(&question.of(at(8600))).expect("a message");
            assert_eq!(answer.answers.len(), 1, "{ip}, {question:?}");
        }
        for port in [8300, 8301, 8302] {
            TcpStream::connect(at(port)).unwrap_or_else(|error| panic!("{ip}, {port}: {error}"));
        }
    };
    for ip in ["127.0.0.1", "127.0.0.5", "::1", &host.address] {
        let ip: IpAddr = ip.parse().expect("an address");
        // The kernel may lack IPv6.
        host.within(|| {
            if UdpSocket::bind((ip, 0)).is_ok() {
                check(ip)
            }
        });
    }
}
