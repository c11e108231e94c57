//! Our clients on HashiCorp's servers. Needs `QUORATE_REAL_CONSUL`.

use std::path::PathBuf;
use std::thread;

use serde_json::{Value, json};

use crate::dns::{lines, questions};
use crate::support::real_consul::{RealConsul, program, run, without_later_fields};
use crate::support::{Agent, eventually, scratch};
use crate::tls::succeeds;

fn json_of(text: &str) -> Value {
    serde_json::from_str(text).unwrap_or_default()
}

#[test]
#[ignore = "needs a real Consul"]
fn our_client_registers_reads_and_locks_on_a_genuine_server() {
    let consul = program();
    let server = RealConsul::start(&consul);
    let dir = scratch();
    let data = format!("-data-dir={}", dir.path().join("data").display());
    let join = format!("-retry-join={}", server.ip);
    let client = Agent::start(dir.path(), &["-node=c1", &data, &join]);

    let web = json!({"Name": "web", "Tags": ["a"], "Port": 80, "Check": {"TTL": "1h", "Status": "passing"}});
    assert_eq!(client.put("/v1/agent/service/register", &web.to_string()).status, 200);
    let health = || json_of(&server.http("/v1/health/service/web?passing"));
    let found = eventually("its service in the server's catalog", health, |found| found[0]["Service"]["Port"] == 80);
    assert_eq!((&found[0]["Node"]["Node"], &found[0]["Service"]["Tags"]), (&json!("c1"), &json!(["a"])));
    for path in ["/v1/health/service/web", "/v1/catalog/node/c1", "/v1/catalog/services", "/v1/health/node/c1"] {
        let both = || (without_later_fields(client.get(path).json()), json_of(&server.http(path)));
        eventually(path, both, |(ours, theirs)| ours == theirs);
    }

    for question in questions("web.service.consul A; web.service.consul SRV; c1.node.consul A; nobody.node.consul A") {
        let [ours, theirs] = [&client.address, &server.ip]
            .map(|ip| lines(&question.of(format!("{ip}:8600").parse().expect("an address"))));
        assert_eq!(ours, theirs, "{question:?}");
    }

    assert_eq!(client.put("/v1/kv/k", "first").body.trim(), "true");
    let index = json_of(&server.http("/v1/kv/k"))[0]["ModifyIndex"].clone();
    thread::scope(|scope| {
        let next = scope.spawn(|| client.get(&format!("/v1/kv/k?raw&wait=30s&index={index}")).body);
        assert_eq!(server.order("/v1/kv/k", "second").trim(), "true");
        assert_eq!(next.join().expect("an answer"), "second");
    });
    let stale = client.put(&format!("/v1/kv/k?cas={index}"), "third");
    assert_eq!((stale.status, stale.body.trim()), (200, "false"));

    let agent = PathBuf::from(env!("CARGO_BIN_EXE_agent"));
    let at = format!("-http-addr={}", client.http());
    let command = |words: &[&str]| {
        let words: Vec<_> = words.iter().map(|word| (*word).to_owned()).collect();
        let ended = run(&agent, &words, &[], "");
        assert!(ended.status.success(), "{words:?}: {ended:?}");
        String::from_utf8_lossy(&ended.stdout).into_owned()
    };
    assert!(command(&["lock", &at, "lk", "echo held"]).contains("held"));
    let archive = dir.path().join("state.snap").display().to_string();
    command(&["snapshot", "save", &at, &archive]);
    assert_eq!(client.put("/v1/kv/k", "later").body.trim(), "true");
    command(&["snapshot", "restore", &at, &archive]);
    eventually("the saved state", || server.http("/v1/kv/k?raw"), |value| value == "second");

    let refused = client.post("/v1/operator/raft/transfer-leader");
    assert!(refused.status == 500 && refused.body.contains("needs servers of Quorate"), "{refused:?}");
}

#[test]
#[ignore = "needs a real Consul"]
fn a_server_with_a_ca_and_no_certificate_is_used_only_without_verify_outgoing() {
    let files = scratch();
    succeeds(files.path(), "tls ca create", &[]);
    let ca = format!(r#"-hcl=ca_file = "{}""#, files.path().join("consul-agent-ca.pem").display());
    let server = RealConsul::start_with(&program(), &[&ca]);
    let join = format!("-retry-join={}", server.ip);
    for (node, verify, expected) in [
        ("-node=c1", "-hcl=verify_outgoing = false", r#""Node":"one""#),
        ("-node=c2", "-hcl=verify_outgoing = true", "it has no certificate for this port"),
    ] {
        let dir = scratch();
        let data = format!("-data-dir={}", dir.path().join("data").display());
        let hold = r#"-hcl=performance { rpc_hold_timeout = "1s" }"#;
        let client = Agent::start(dir.path(), &[node, &data, &join, &ca, verify, hold]);
        eventually(expected, || client.get("/v1/catalog/nodes").body, |body| body.contains(expected));
    }
}

#[test]
#[ignore = "needs a real Consul"]
fn our_client_holds_no_write_for_genuine_servers_that_do_not_answer() {
    let mut server = RealConsul::start(&program());
    let dir = scratch();
    let data = format!("-data-dir={}", dir.path().join("data").display());
    let join = format!("-retry-join={}", server.ip);
    let client = Agent::start(dir.path(), &[&data, &join, r#"-hcl=performance { rpc_hold_timeout = "10m" }"#]);
    eventually("a write", || client.put("/v1/kv/k", "v").status, |status| *status == 200);
    server.kill();
    // The first write may meet the old connection. A held one would end only when gossip has removed the server.
    for _ in 0..2 {
        assert_eq!(client.put("/v1/kv/k", "old").status, 500);
    }
    assert!(client.get("/v1/agent/members").json().as_array().unwrap().iter().all(|member| member["Status"] == 1));
}

#[test]
#[ignore = "needs a real Consul"]
fn our_client_stays_when_ours_replace_genuine_servers() {
    let consul = program();
    let theirs = RealConsul::start(&consul);
    let servers = scratch();
    let dir = scratch();
    let data = format!("-data-dir={}", dir.path().join("data").display());
    let join = format!("-retry-join={}", theirs.ip);
    let client = Agent::start(dir.path(), &["-node=c1", &data, &join]);
    assert_eq!(client.put("/v1/agent/service/register", r#"{"Name": "web", "Port": 80}"#).status, 200);
    let found = || theirs.http("/v1/catalog/service/web");
    eventually("its service on the genuine server", found, |found| found.contains("\"c1\""));

    theirs.order("/v1/agent/leave", "");
    eventually("no server", || client.get("/v1/kv/k").body, |body| body.contains("No known Consul servers"));
    let ours = Agent::server(servers.path());
    assert_eq!(ours.put(&format!("/v1/agent/join/{}", client.address), "").status, 200);
    let found = || ours.get("/v1/catalog/service/web").body;
    eventually("its service on our server", found, |found| found.contains("\"c1\""));
    eventually("a write", || client.put("/v1/kv/k", "v").body, |body| body.trim() == "true");
    assert_eq!(ours.get("/v1/kv/k?raw").body, "v");
}

#[test]
#[ignore = "needs a real Consul"]
fn a_bootstrap_through_our_client_returns_the_secret_that_the_server_chose() {
    let acl = "-hcl=acl { enabled = true }";
    let server = RealConsul::start_with(&program(), &[acl]);
    let dir = scratch();
    let data = format!("-data-dir={}", dir.path().join("data").display());
    let join = format!("-retry-join={}", server.ip);
    let client = Agent::start(dir.path(), &["-node=c1", &data, &join, acl]);
    let token = eventually("a first token", || json_of(&client.put("/v1/acl/bootstrap", "").body), Value::is_object);
    assert_eq!(token["ID"], token["SecretID"]);
    let secret = token["SecretID"].as_str().expect("a secret");
    assert_eq!(json_of(&server.http(&format!("/v1/acl/token/self?token={secret}")))["AccessorID"], token["AccessorID"]);
}
