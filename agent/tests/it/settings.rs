//! The effect of single keys and flags on a running agent.

use std::io::Write;
use std::net::TcpStream;
use std::time::Duration;

use rustix::process::Signal;

use crate::support::real_consul::{RealConsul, program};
use crate::support::single_server::{ROOT, client, run, server, server_with_acls};
use crate::support::{Agent, eventually, own_address, scratch, simulate, throughout};

#[test]
fn join_is_retried_and_takes_the_name_of_the_node() {
    simulate!();
    let dirs = [scratch(), scratch()];
    let address = own_address();
    let data = format!("-data-dir={}", dirs[0].path().join("data").display());
    let client = Agent::start(dirs[0].path(), &["-node=two", &data, &format!("-join=one/{address}:8301")]);
    eventually("a failure", || client.log(), |log| log.contains("will retry"));
    let _server = Agent::launch_at(address, None, dirs[1].path(), &["-dev", "-node=one"]);
    eventually("the server", || client.get("/v1/agent/members").body, |body| body.contains("\"one\""));
}

#[test]
#[ignore = "needs a real Consul"]
fn the_node_id_of_a_host_is_the_one_that_consul_derives() {
    let flag = "-disable-host-node-id=false";
    let dirs = [scratch(), scratch()];
    let real = RealConsul::client(&program(), &dirs[0].path().join("consul"), &[flag]);
    let ours = server(dirs[1].path(), &[flag]).get("/v1/agent/self").json()["Config"]["NodeID"].to_string();
    eventually(&ours, || real.http("/v1/agent/self"), |theirs| theirs.contains(&ours));
}

#[test]
fn agents_of_one_host_share_a_node_id_only_without_disable_host_node_id() {
    simulate!();
    let node_id = |flag: &str| {
        let dir = scratch();
        let agent = server(dir.path(), &[flag]);
        agent.get("/v1/agent/self").json()["Config"]["NodeID"].clone()
    };
    let derived = node_id("-disable-host-node-id=false");
    assert_eq!(node_id("-hcl=disable_host_node_id = false"), derived);
    assert_ne!(node_id("-disable-host-node-id=true"), derived);
}

#[test]
fn a_server_answers_for_leave_drain_time_after_it_has_left() {
    simulate!();
    let dir = scratch();
    let agent = server(dir.path(), &[r#"-hcl=leave_on_terminate = true performance { leave_drain_time = "1h" }"#]);
    agent.signal(Signal::TERM);
    eventually("the leave", || agent.get("/v1/agent/members").json(), |members| members[0]["Status"] != 1);
    throughout(
        Duration::from_secs(4),
        "an answer",
        || agent.get("/v1/catalog/nodes?stale").status,
        |status| *status == 200,
    );
}

#[test]
fn rpc_client_timeout_ends_a_write_but_no_blocking_query() {
    simulate!();
    let dirs = [scratch(), scratch()];
    let server = server(dirs[0].path(), &[]);
    let client = client(
        dirs[1].path(),
        &server,
        &[r#"-hcl=limits { rpc_client_timeout = "1s" } gossip_lan { probe_interval = "1h" }"#],
    );
    assert_eq!(client.get("/v1/catalog/nodes?index=9999&wait=2s").status, 200);
    assert!(!client.log().contains("RPC failed"));
    server.signal(Signal::STOP);
    // The request's time limit is below the default `rpc_client_timeout`, so only the configured one can produce an
    // answer in time.
    let write = || {
        crate::support::http_request(&client.http(), "PUT /v1/kv/a", "1", Duration::from_secs(20)).expect("an answer")
    };
    let answer = eventually("a failure", write, |answer| answer.status != 200);
    assert!(answer.body.contains("no response from"), "{answer:?}");
}

#[test]
fn a_list_may_take_longer_than_another_read() {
    simulate!();
    const MARGIN: Duration = Duration::from_secs(1);
    let dirs = [scratch(), scratch()];
    let server = server(dirs[0].path(), &[]);
    let config = r#"-hcl=performance { rpc_hold_timeout = "1s" } gossip_lan { probe_interval = "1h" }"#;
    let client = client(dirs[1].path(), &server, &[config]);
    let list = || client.get("/v1/catalog/nodes");
    eventually("a connection", list, |answer| answer.status == 200);
    server.signal(Signal::STOP);
    std::thread::scope(|scope| {
        let listing = scope.spawn(list);
        assert_eq!(client.get("/v1/kv/one").status, 500);
        throughout(MARGIN, "the list waits", || listing.is_finished(), |is_finished| !is_finished);
        server.signal(Signal::CONT);
        assert_eq!(listing.join().expect("an answer").status, 200);
    });
}

#[test]
fn entry_fetch_rate_holds_refreshes_back_until_a_reload_lifts_it() {
    simulate!();
    let dirs = [scratch(), scratch()];
    let file = dirs[1].path().join("cache.hcl");
    std::fs::write(&file, "cache { entry_fetch_rate = 0.001 entry_fetch_max_burst = 1 }").unwrap();
    let server = server(dirs[0].path(), &[]);
    let client = client(dirs[1].path(), &server, &["-config-file", &file.to_string_lossy()]);
    let register = |node: &str| {
        let body = serde_json::json!({"Node": node, "Address": "127.0.0.1", "Service": {"Service": "web"}});
        assert_eq!(server.put("/v1/catalog/register", &body.to_string()).status, 200);
    };
    let cached = || client.get("/v1/catalog/service/web?cached").json().as_array().map_or(0, Vec::len);
    let shown_burst = || client.get("/v1/agent/self").json()["DebugConfig"]["Cache"]["EntryFetchMaxBurst"].clone();
    register("a");
    assert_eq!(cached(), 1);
    register("b");
    eventually("the burst", cached, |count| *count == 2);
    register("c");
    throughout(Duration::from_secs(1), "the old reply", cached, |count| *count == 2);
    assert_eq!(shown_burst(), 1);
    std::fs::write(&file, "").unwrap();
    assert_eq!(client.put("/v1/agent/reload", "").status, 200);
    eventually("the refresh", cached, |count| *count == 3);
    assert_eq!(shown_burst(), 2);
}

#[test]
fn many_reloads_at_once_all_succeed() {
    simulate!();
    let dir = scratch();
    let server = server(dir.path(), &[]);
    let send = |_| {
        let mut connection = TcpStream::connect(server.http()).unwrap();
        connection.write_all(b"PUT /v1/agent/reload HTTP/1.0\r\n\r\n").unwrap();
        connection
    };
    for connection in (0..50).map(send).collect::<Vec<_>>() {
        let response = std::io::read_to_string(connection).unwrap();
        assert!(response.contains(" 200 OK"), "{response}");
    }
}

#[test]
fn entry_fetch_rate_does_not_count_a_blocking_query_that_timed_out() {
    simulate!();
    let dirs = [scratch(), scratch()];
    let server = server_with_acls(dirs[0].path());
    let acl = r#"-hcl=acl { enabled = true default_policy = "deny" token_ttl = "1s" }"#;
    let rate = "-hcl=cache { entry_fetch_rate = 0.001 entry_fetch_max_burst = 1 }";
    let client = client(dirs[1].path(), &server, &[acl, rate]);
    let cached = || client.get(&format!("/v1/catalog/service/web?cached&{ROOT}")).json().as_array().map(Vec::len);
    throughout(Duration::from_secs(5), "no instance", cached, |count| *count == Some(0));
    let body = r#"{"Node": "a", "Address": "127.0.0.1", "Service": {"Service": "web"}}"#;
    assert_eq!(server.put(&format!("/v1/catalog/register?{ROOT}"), body).status, 200);
    eventually("the refresh", cached, |count| *count == Some(1));
}

#[test]
fn a_client_learns_of_a_deleted_role_within_role_ttl() {
    simulate!();
    let dirs = [scratch(), scratch()];
    let server = server_with_acls(dirs[0].path());
    let acl =
        r#"-hcl=acl { enabled = true default_policy = "deny" token_ttl = "1h" policy_ttl = "1h" role_ttl = "1s" }"#;
    let client = client(dirs[1].path(), &server, &[acl]);
    run(&server, "acl role create -name=admin -policy-name=global-management");
    let token = server.put(&format!("/v1/acl/token?{ROOT}"), r#"{"Roles":[{"Name":"admin"}]}"#).json();
    let status = || client.get(&format!("/v1/agent/self?token={}", token["SecretID"].as_str().unwrap())).status;
    assert_eq!(status(), 200);
    run(&server, "acl role delete -name=admin");
    eventually("the refusal", status, |status| *status == 403);
}
