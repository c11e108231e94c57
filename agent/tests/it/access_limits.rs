//! Limits on clients: Unix sockets for the HTTP API, the networks of members, and the rate of requests to servers.

use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::process::Command;

use rustix::process::Signal;

use crate::support::single_server::{client, server};
use crate::support::{Agent, eventually, own_address, scratch, simulate};

/// Writes a configuration file and returns the flag for it.
fn configured(dir: &Path, name: &str, text: &str) -> String {
    let file = dir.join(name);
    std::fs::write(&file, text).expect("written");
    format!("-config-file={}", file.display())
}

/// Runs `members` with this address, and returns its output.
fn members(address: &str) -> Result<String, String> {
    let run = Command::new(env!("CARGO_BIN_EXE_agent")).args(["members", &format!("-http-addr={address}")]).output();
    let run = run.expect("the command runs");
    let text = |bytes| String::from_utf8_lossy(bytes).into_owned();
    if run.status.success() { Ok(text(&run.stdout)) } else { Err(text(&run.stderr)) }
}

#[test]
fn commands_reach_an_agent_by_its_unix_socket() {
    let dir = scratch();
    let socket = dir.path().join("http.sock");
    let address = format!("unix://{}", socket.display());
    let at = own_address();
    let text = format!("addresses {{ http = \"{address} {at}\" }}\nunix_sockets {{ mode = \"0600\" }}\n");
    let config = configured(dir.path(), "agent.hcl", &text);
    let mut agent = Agent::launch_at(at, None, dir.path(), &["-dev", "-node=one", &config]);
    agent.wait_for_http();
    assert!(members(&address).expect("members").contains("one "));
    assert_eq!(std::fs::metadata(&socket).expect("the socket").permissions().mode() & 0o7777, 0o600);
    let started = format!("Started HTTP server: address={} network=unix", socket.display());
    assert!(agent.log().contains(&started), "{}", agent.log());
    // A second agent must not take over the socket of a running one.
    let other = own_address();
    let bind = format!("-bind={other}");
    let client = format!("-client={other}");
    let config = configured(dir.path(), "other.hcl", &format!("addresses {{ http = \"{address}\" }}\n"));
    let refused = Agent::refused(&["-dev", &bind, &client, &config]);
    let reason = format!("listen unix {}: bind: address already in use", socket.display());
    assert!(refused.code == Some(1) && refused.output.contains(&reason), "{refused:?}");
    assert!(members(&address).is_ok());
    // A killed agent leaves its socket behind.
    agent.stop(Signal::KILL);
    assert!(members(&address).expect_err("nobody listens").contains("connect: connection refused"));
    agent.start_again();
    assert!(agent.log().contains("Replacing socket") && members(&address).is_ok());
    agent.stop(Signal::INT);
    assert!(!socket.exists(), "the socket is still there");
    assert!(members(&address).expect_err("no socket").contains("connect: no such file or directory"));
}

#[test]
fn members_of_other_networks_are_refused_and_logged() {
    simulate!();
    let dir = scratch();
    let other = scratch();
    let at = own_address();
    let its_at = own_address();
    let config = configured(dir.path(), "agent.hcl", &format!("serf_lan_allowed_cidrs = [\"{at}/32\"]"));
    let agent = Agent::launch_at(at.clone(), None, dir.path(), &["-dev", "-node=one", &config]);
    agent.wait_for_http();
    let data = format!("-data-dir={}", other.path().join("data").display());
    let _client =
        Agent::launch_at(its_at.clone(), None, other.path(), &["-node=two", &data, &format!("-retry-join={at}")]);
    let rejected = format!("memberlist: Rejected node two ({its_at}): {its_at} is not allowed");
    eventually("the log line", || agent.log(), |log| log.contains(&rejected));
    assert!(!agent.get("/v1/agent/members").body.contains("\"two\""));
}

#[test]
fn a_client_sends_no_more_requests_than_it_may() {
    simulate!();
    let dir = scratch();
    let other = scratch();
    let server = Agent::server(dir.path());
    let config = configured(other.path(), "agent.hcl", "limits { rpc_rate = 0.001 rpc_max_burst = 20 }");
    let data = format!("-data-dir={}", other.path().join("data").display());
    let client = Agent::start(other.path(), &["-node=two", &data, &config, &format!("-retry-join={}", server.address)]);
    let answer = eventually("the limit", || client.get("/v1/catalog/nodes"), |answer| answer.status == 429);
    assert_eq!(answer.body, "RPC rate limit exceeded");
    assert!(client.log().contains("RPC rate limit exceeded"), "{}", client.log());
    assert_eq!(server.get("/v1/catalog/nodes").status, 200);
}

#[test]
fn the_rpc_rate_of_a_server_limits_its_own_port_and_not_its_clients() {
    simulate!();
    let dir = scratch();
    let other = scratch();
    let server = server(dir.path(), &["-hcl=limits { rpc_rate = 0.001 rpc_max_burst = 20 }"]);
    let client = client(other.path(), &server, &[]);
    let answer = eventually("the limit", || server.get("/v1/kv/a"), |answer| answer.status == 429);
    assert_eq!(answer.body, "RPC rate limit exceeded");
    assert_eq!(client.put("/v1/kv/a", "b").status, 200);
    assert_eq!(server.get("/v1/operator/raft/configuration").status, 200);
}

#[test]
fn a_server_refuses_requests_beyond_its_limits() {
    simulate!();
    let dir = scratch();
    let other = scratch();
    let limits = r#"-hcl=limits { request_limits { mode = "enforcing" read_rate = 0.001 write_rate = 0.001 } }"#;
    let server = server(dir.path(), &[limits]);
    let client = client(other.path(), &server, &[]);
    let read = eventually("the limit of reads", || client.get("/v1/kv/a"), |answer| answer.status == 429);
    assert!(read.body.ends_with("rate limit exceeded, try again later or against a different server"), "{}", read.body);
    eventually("the limit of writes", || client.put("/v1/kv/a", "b").status, |status| *status == 503);
    assert_eq!(client.get("/v1/operator/raft/configuration").status, 200);
    assert!(server.get("/v1/agent/metrics?format=prometheus").body.contains("consul_rpc_rate_limit_exceeded{"));
}
