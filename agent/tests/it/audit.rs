//! The audit log of a server and its client.

use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::time::Duration;

use serde_json::{Value, json};

use crate::support::secured::{DEPLOYER, DEPLOYER_ACCESSOR, ROOT, Secured, command};
use crate::support::{Agent, eventually, http_request_with, scratch, simulate};

fn config(home: &Path) -> String {
    let fixed = r#"type = "file" format = "json" delivery_guarantee = "best-effort""#;
    format!(r#"audit {{ enabled = true sink "My sink" {{ {fixed} path = {:?} }} }}"#, home.join("audit/audit.json"))
}

fn text(home: &Path) -> String {
    std::fs::read_to_string(home.join("audit/audit.json")).unwrap_or_default()
}

/// Waits for the audit line that completes a request containing `part`, and returns its payload.
#[track_caller]
fn completed(home: &Path, part: &str) -> Value {
    let is_its = |line: &&str| line.contains(part) && line.ends_with("\"OperationComplete\"}}");
    let text = eventually(part, || text(home), |text| text.lines().any(|line| is_its(&line)));
    serde_json::from_str::<Value>(text.lines().find(is_its).expect("seen")).expect("JSON")["payload"].take()
}

fn gauge(agent: &Agent, name: &str) -> Option<f64> {
    let metrics = agent.get("/v1/agent/metrics").json();
    metrics["Gauges"].as_array()?.iter().find(|it| it["Name"].as_str().is_some_and(|it| it.ends_with(name)))?["Value"]
        .as_f64()
}

#[test]
fn changes_and_refusals_are_audited_at_both_ends_without_secrets() {
    simulate!();
    let dir = scratch();
    let Secured { server, client } = Secured::start(dir.path(), config);
    let homes = ["client", "server"].map(|name| dir.path().join(name));
    for (key, status) in [("app/one", "200"), ("app/private/two", "403")] {
        client.put(&format!("/v1/kv/{key}?token={DEPLOYER}&note=hush"), "hush");
        let [http, rpc] = homes.each_ref().map(|home| completed(home, key));
        assert_eq!([&http["type"], &rpc["type"]], ["HTTPEvent", "RPCEvent"]);
        assert_eq!(http["request"]["endpoint"], format!("/v1/kv/{key}"));
        assert_eq!(rpc["request"]["query_params"], json!({ "Op": "set", "DirEnt.Key": key }));
        assert!(rpc["request"]["remote_addr"].to_string().contains(&client.address), "{rpc}");
        for event in [http, rpc] {
            assert_eq!(
                [&event["auth"]["accessor_id"], &event["auth"]["description"]],
                [DEPLOYER_ACCESSOR, "deploy job"]
            );
            assert_eq!(event["response"]["status"], status);
        }
    }
    client.put(&format!("/v1/txn?token={DEPLOYER}"), r#"[{"KV":{"Verb":"set","Key":"in-txn","Value":"aHVzaA=="}}]"#);
    assert_eq!(completed(&homes[1], "in-txn")["response"]["status"], "409");
    client.get("/v1/kv/waited?index=1&wait=1ms&token=hush");
    assert_eq!(completed(&homes[0], "waited")["auth"]["description"], "unknown token");
    let header = format!("X-Consul-Token: {ROOT}\r\n");
    let send = |agent: &Agent, line: &str| http_request_with(&agent.http(), line, &header, "", Duration::from_secs(60));
    send(&server, "GET /ui/fra/nodes").expect("a page");
    assert_eq!(completed(&homes[1], "/ui/fra/nodes")["response"]["status"], "200");
    for id in [DEPLOYER, DEPLOYER_ACCESSOR] {
        send(&client, &format!("DELETE /v1/acl/token/{id}")).expect("a response");
    }
    completed(&homes[0], &format!("/v1/acl/token/{DEPLOYER_ACCESSOR}"));
    completed(&homes[1], &format!("\"TokenID\":\"{DEPLOYER_ACCESSOR}"));
    for text in homes.map(|home| text(&home)) {
        assert!(![ROOT, DEPLOYER, "hush", "aHVzaA"].iter().any(|secret| text.contains(secret)), "{text}");
    }
}

#[test]
fn without_rpc_enabled_a_server_audits_only_its_own_requests() {
    simulate!();
    let dir = scratch();
    let http_only = |home: &Path| config(home).replace("enabled = true", "enabled = true rpc_enabled = false");
    let Secured { server, client } = Secured::start(dir.path(), http_only);
    let home = dir.path().join("server");
    assert_eq!(client.put(&format!("/v1/kv/app/forwarded?token={DEPLOYER}"), "v").status, 200);
    assert_eq!(server.put(&format!("/v1/kv/app/direct?token={DEPLOYER}"), "v").status, 200);
    completed(&home, "app/direct");
    assert!(!text(&home).contains("app/forwarded"));
}

#[test]
fn pages_are_audited_with_their_keys_and_without_the_secret_of_a_token() {
    simulate!();
    let dir = scratch();
    let cluster = Secured::start(dir.path(), config);
    let home = dir.path().join("server");
    let header = format!("X-Consul-Token: {ROOT}\r\n");
    let check = |page: &str, logged: &str| {
        let line = format!("GET /ui/fra/{page}");
        http_request_with(&cluster.server.http(), &line, &header, "", Duration::from_secs(60)).expect("a page");
        completed(&home, logged);
    };
    check(&format!("acls/tokens/{DEPLOYER}/edit"), "/ui/fra/acls/tokens/<hidden>/edit");
    check(&format!("acls/tokens/{DEPLOYER_ACCESSOR}"), &format!("/ui/fra/acls/tokens/{DEPLOYER_ACCESSOR}"));
    check("history?key=app/one", r#""query_params":{"key":"app/one"}"#);
    assert!(!text(&home).contains(DEPLOYER));
}

#[test]
#[ignore = "needs a real Consul"]
fn the_changes_of_hashicorps_client_are_audited() {
    let dir = scratch();
    let cluster = Secured::start(dir.path(), config);
    let consul = cluster.write_through_consul(dir.path());
    let home = dir.path().join("server");
    assert_eq!(completed(&home, "app/theirs")["auth"]["accessor_id"], DEPLOYER_ACCESSOR);
    command(&consul.address(), DEPLOYER, "kv delete -recurse app/").expect_err("denied");
    assert_eq!(completed(&home, "delete-tree")["response"]["status"], "403");
    command(&consul.address(), ROOT, &format!("snapshot save {}/b.snap", dir.path().display())).expect("saved");
    assert_eq!(completed(&home, "Snapshot.Save")["response"]["status"], "200");
}

#[test]
fn full_stalled_and_unwritable_sinks_stop_neither_the_agent_nor_another_sink() {
    let dir = scratch();
    let [pipe, blocked, good] = ["pipe", "blocked", "audit"].map(|name| dir.path().join(name));
    rustix::fs::mkfifoat(rustix::fs::CWD, &pipe, rustix::fs::Mode::RWXU).expect("a pipe");
    std::fs::write(&blocked, "").expect("a file in the place of a directory");
    let sinks = json!({
        "full": { "path": "/dev/full" },
        "stalled": { "path": pipe },
        "unwritable": { "path": blocked.join("audit.json") },
        "good": { "path": good.join("audit.json"), "rotate_bytes": 100_000, "rotate_max_files": 2 },
    });
    let config = json!({ "audit": { "enabled": true, "sink": sinks } }).to_string();
    // At the level of `-dev`, the agent's log would get each of the long requests too.
    let mut agent = Agent::start(dir.path(), &["-dev", "-log-level=info", "-hcl", &config]);
    let long = ["at", "cas", "id", "keys", "node", "raw", "wan"].map(|name| format!("{name}={}", "x".repeat(2_000)));
    for _ in 0..640 {
        assert_eq!(agent.get(&format!("/v1/agent/services?{}", long.join("&"))).status, 200);
    }
    eventually("three failing sinks", || gauge(&agent, "audit.failing"), |it| *it == Some(3.0));
    eventually("the count", || gauge(&agent, "audit.dropped"), |it| *it > Some(4.0 * 640.0));
    std::fs::remove_file(&blocked).expect("removed");
    eventually("one recovers", || gauge(&agent, "audit.failing"), |it| *it == Some(2.0));
    agent.get("/v1/kv/last");
    agent.stop(rustix::process::Signal::TERM);
    completed(dir.path(), "/v1/kv/last");
    let files = std::fs::read_dir(&good).expect("a directory").flatten();
    let modes: Vec<_> = files.map(|file| file.metadata().expect("a file").permissions().mode() & 0o777).collect();
    assert_eq!(modes, [0o600; 3]);
}

#[test]
fn a_sink_that_cannot_be_obeyed_is_refused() {
    simulate!();
    let dir = scratch();
    let file = dir.path().join("audit.hcl");
    for (sinks, expected) in [
        (r#"sink "a" { path = "a" delivery_guarantee = "enforced" }"#, "must be best-effort"),
        (r#"sink "a" { path = "a" rotate = 1 }"#, "unknown option rotate"),
        (r#"sink "a" { path = "a" } sink "b" { path = "a" }"#, "same path"),
        (r#"sink { path = "a" }"#, "path must name a file"),
    ] {
        let config = format!(r#"data_dir = "d" bind_addr = "127.0.0.1" audit {{ enabled = true {sinks} }}"#);
        std::fs::write(&file, config).expect("written");
        let error = command("", "", &format!("validate {}", file.display())).expect_err(sinks);
        assert!(error.contains(expected), "{sinks}: {error}");
    }
}

#[test]
fn the_leader_names_what_its_own_callers_change() {
    simulate!();
    let dir = scratch();
    let Secured { server, client: _client } = Secured::start(dir.path(), config);
    let home = dir.path().join("server");
    for (path, body, name) in [
        ("txn", r#"[{"KV":{"Verb":"delete-tree","Key":"doomed/"}}]"#, "doomed/"),
        ("catalog/deregister", r#"{"Node":"ghost"}"#, "ghost"),
        ("acl/policy", r#"{"Name":"new-policy"}"#, "new-policy"),
        ("agent/service/register", r#"{"Name":"new-service"}"#, "new-service"),
        ("agent/check/register", r#"{"Name":"new-check","TTL":"1h"}"#, "new-check"),
    ] {
        assert_eq!(server.put(&format!("/v1/{path}?token={ROOT}"), body).status, 200, "{path}");
        assert_eq!(completed(&home, name)["request"]["endpoint"], format!("/v1/{path}"));
    }
    server.get("/v1/kv/mistyped?dc=fra?token=hush&node=%C2%9B");
    let last = completed(&home, "mistyped");
    let text = text(&home);
    assert!(text.is_ascii() && !text.contains("hush") && !server.log().contains("hush"), "{text}{}", server.log());
    assert_eq!(["id", "request_id"].map(|name| text.matches(&last[name].to_string()).count()), [1, 2]);
}

#[test]
fn a_sink_on_standard_output_works_when_that_is_a_socket() {
    use std::io::BufRead;

    let (journal, output) = std::os::unix::net::UnixStream::pair().expect("a pair");
    journal.set_read_timeout(Some(Duration::from_secs(30))).expect("a limit");
    let address = crate::support::own_address();
    let sink = r#"audit { enabled = true sink "out" { path = "/dev/stdout" } }"#;
    let mut agent = std::process::Command::new(env!("CARGO_BIN_EXE_agent"))
        .args(["-dev", "-log-level=err", "-bind", &address, "-client", &address, "-hcl", sink])
        .stdout(std::os::fd::OwnedFd::from(output))
        .spawn()
        .expect("started");
    let lines = std::io::BufReader::new(journal).lines().map_while(Result::ok);
    let is_logged = lines.take(100).any(|line| {
        if line.contains("agent running") {
            let _ = command(&format!("{address}:8500"), "", "members");
        }
        line.contains("OperationComplete")
    });
    agent.kill().and_then(|()| agent.wait()).expect("stopped");
    assert!(is_logged);
}
