//! Listening on hosts with several addresses.

use std::io::ErrorKind;
use std::net::{IpAddr, SocketAddr, TcpStream, UdpSocket};
use std::process::Command;
use std::time::Duration;

use hickory_proto::op::Message;

use crate::dns::questions;
use crate::support::namespaces::Namespaces;
use crate::support::{Agent, Process, eventually, http_request, scratch};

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

#[test]
#[ignore = "needs root"]
fn without_an_address_or_a_key_the_ports_between_agents_avoid_public_addresses() {
    const PUBLIC: [&str; 2] = ["203.0.113.5", "203.0.113.6"];
    let lan = Namespaces::new(2);
    let dir = scratch();
    let add_address = |ip: &str| {
        let added = lan.hosts[0].within(|| Command::new("ip").args(["addr", "add", ip, "dev", "lan0"]).status());
        assert!(added.expect("ip").success());
    };
    let start = |at: usize, flags: &[&str]| {
        let data = format!("-data-dir={}/{at}", dir.path().display());
        let own = [format!("-node=n{at}"), data];
        let arguments: Vec<_> = flags.iter().map(ToString::to_string).chain(own).collect();
        lan.hosts[at].within(|| Process::start(&arguments, &[], &dir.path().join(format!("{at}.log"))))
    };
    let ask = |at: usize, line: &str| {
        let answer = lan.hosts[at].within(|| http_request("127.0.0.1:8500", line, "", Duration::from_secs(60)));
        answer.map(|answer| answer.body).unwrap_or_default()
    };
    add_address(PUBLIC[0]);
    let _server = start(0, &["-server", "-bootstrap"]);
    eventually("the server", || ask(0, "PUT /v1/kv/a"), |body| body.trim() == "true");
    let _client = start(1, &["-retry-join", &lan.hosts[0].address]);
    eventually("a write through the client", || ask(1, "PUT /v1/kv/b"), |body| body.trim() == "true");
    add_address(PUBLIC[1]);
    lan.hosts[0].within(|| {
        for port in [8300, 8301, 8302] {
            let connect = |ip: &str| TcpStream::connect((ip, port)).map(drop).map_err(|error| error.kind());
            let has_udp = |ip: &str| UdpSocket::bind((ip, port)).is_err();
            for ip in PUBLIC {
                assert_eq!((connect(ip), has_udp(ip)), (Err(ErrorKind::ConnectionRefused), false), "{ip}:{port}");
            }
            for ip in ["127.0.0.1", &lan.hosts[0].address] {
                assert_eq!((connect(ip), has_udp(ip)), (Ok(()), port != 8300), "{ip}:{port}");
            }
        }
    });
}
