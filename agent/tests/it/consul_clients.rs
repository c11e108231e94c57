//! HashiCorp's clients on our servers. Needs `QUORATE_REAL_CONSUL`.

use std::thread;

use serde_json::{Value, json};
use shared_api::registration::UNREGISTERED_META;

use crate::support::real_consul::{RealConsul, program, run};
use crate::support::{Agent, eventually, scratch};

#[test]
#[ignore = "needs a real Consul"]
fn a_genuine_client_registers_reads_and_locks() {
    let consul = program();
    let servers = scratch();
    let dir = scratch();
    let server = Agent::server(servers.path());
    let join = format!("-retry-join={}", server.address);
    let real = RealConsul::client(&consul, &dir.path().join("data"), &["-node=c1", &join]);

    let check = json!({"TTL": "1h", "Status": "passing"});
    let web = json!({"Name": "web", "Tags": ["a"], "Port": 80, "Check": check});
    assert_eq!(real.order("/v1/agent/service/register", &web.to_string()), "");
    let health = || real.http("/v1/health/service/web?passing");
    let found = eventually("its service in the catalog", health, |found| found.contains("\"web\""));
    let found: Value = serde_json::from_str(&found).expect("JSON");
    assert_eq!((&found[0]["Node"]["Node"], &found[0]["Service"]["Tags"]), (&json!("c1"), &json!(["a"])));
    assert_eq!(server.get("/v1/health/service/web").json()[0]["Node"]["Node"], "c1");

    assert_eq!(real.order("/v1/kv/k", "first"), "true");
    let entry: Value = serde_json::from_str(&real.http("/v1/kv/k")).expect("JSON");
    thread::scope(|scope| {
        let next = scope.spawn(|| real.http(&format!("/v1/kv/k?raw&wait=30s&index={}", entry[0]["ModifyIndex"])));
        assert_eq!(server.put("/v1/kv/k", "second").status, 200);
        assert_eq!(next.join().expect("an answer"), "second");
    });

    let words = ["lock", &format!("-http-addr={}", real.address()), "lk", "echo held"].map(str::to_owned);
    let locked = run(&consul, &words, &[], "");
    assert!(String::from_utf8_lossy(&locked.stdout).contains("held"), "{locked:?}");
}

/// The nodes of the catalog, and those of them that no agent has registered.
fn nodes(server: &Agent) -> (Vec<String>, Vec<String>) {
    let names = |path: &str| {
        let rows = server.get(path).json();
        let names = rows.as_array().into_iter().flatten().filter_map(|row| row["Node"].as_str().map(str::to_owned));
        names.collect()
    };
    (names("/v1/catalog/nodes"), names(&format!("/v1/catalog/nodes?node-meta={UNREGISTERED_META}")))
}

/// The console's and the web UI's overviews rely on clients registering again after a change of servers.
#[test]
#[ignore = "needs a real Consul"]
fn a_genuine_client_registers_again_with_new_servers() {
    let consul = program();
    let old = scratch();
    let new = scratch();
    let dir = scratch();
    let mut server = Agent::server(old.path());
    let join = format!("-retry-join={}", server.address);
    let real = RealConsul::client(&consul, &dir.path().join("data"), &["-node=c1", &join]);
    let is_complete = |(all, missing): &(Vec<String>, Vec<String>)| all.len() == 2 && missing.is_empty();
    eventually("both agents register", || nodes(&server), is_complete);

    let archive = dir.path().join("move.snap").display().to_string();
    let snapshot = |verb: &str, at: &Agent| {
        let words = ["snapshot", verb, &format!("-http-addr={}", at.http()), &archive].map(str::to_owned);
        let output = run(&consul, &words, &[], "");
        assert!(output.status.success(), "{output:?}");
    };
    snapshot("save", &server);
    assert_eq!(server.put("/v1/agent/leave", "").status, 200);
    server.ended();

    let data = format!("-data-dir={}", new.path().join("data").display());
    let server = Agent::start(new.path(), &["-server", "-bootstrap", "-node=two", &data]);
    server.wait_for_leader();
    snapshot("restore", &server);
    assert!(nodes(&server).1.contains(&"c1".to_owned()));
    assert_eq!(server.put(&format!("/v1/agent/join/{}", real.ip), "").status, 200);
    let is_back = |(all, missing): &(Vec<String>, Vec<String>)| {
        let c1 = "c1".to_owned();
        all.contains(&c1) && !missing.contains(&c1)
    };
    eventually("the client registers again", || nodes(&server), is_back);
}
