//! A single server as in the first guide: start, use, and all ways to stop it.

use std::io::{Read, Write};
use std::net::TcpStream;

use rustix::process::Signal;

use crate::support::{Agent, eventually, scratch, simulate};

#[test]
fn a_server_leads_and_answers_about_itself() {
    simulate!();
    let dir = scratch();
    let agent = Agent::server(dir.path());
    assert_eq!(agent.get("/v1/status/leader").body, format!("\"{}:8300\"", agent.address));
    let members = agent.get("/v1/agent/members").json();
    assert_eq!(members[0]["Name"], "one");
    assert_eq!(members[0]["Tags"]["role"], "consul");
    assert!(members[0]["Tags"].get("impl").is_none(), "{members}");
    let nodes = eventually("the catalog", || agent.get("/v1/catalog/nodes").json(), |nodes| nodes[0].is_object());
    assert_eq!(nodes[0]["Address"], agent.address);
    let health = agent.get("/v1/health/service/consul?passing").json();
    assert_eq!(health[0]["Service"]["Port"], 8300);
}

#[test]
fn a_restart_keeps_who_it_is_and_what_it_knows() {
    simulate!();
    let dir = scratch();
    let mut agent = Agent::server(dir.path());
    let id = agent.get("/v1/agent/self").json()["Config"]["NodeID"].clone();
    assert_eq!(agent.put("/v1/kv/a/b", "kept").body.trim(), "true");
    for signal in [Signal::KILL, Signal::TERM, Signal::INT] {
        agent.stop(signal);
        agent.restart();
        assert_eq!(agent.get("/v1/agent/self").json()["Config"]["NodeID"], id);
        assert_eq!(agent.get("/v1/kv/a/b?raw").body, "kept", "after {signal:?}");
    }
}

#[test]
fn an_interrupt_leaves_and_a_terminate_stops() {
    let dir = scratch();
    let mut agent = Agent::server(dir.path());
    let ended = agent.stop(Signal::INT);
    assert_eq!(ended.code, Some(0), "{ended:?}");
    for line in [
        "agent: Caught: signal=interrupt",
        "Gracefully shutting down agent",
        "the only voter and stays in the Raft configuration, start it first",
        "agent.server: server starting leave",
        "serf: EventMemberLeave: one.dc1 ",
        "serf: EventMemberLeave: one ",
        "agent: Graceful exit completed",
        "Exit code: code=0",
    ] {
        assert!(ended.output.contains(line), "no {line:?} in {}", ended.output);
    }
    agent.restart();
    let ended = agent.stop(Signal::TERM);
    assert_eq!(ended.code, Some(1), "{ended:?}");
    assert!(ended.output.contains("Graceful shutdown disabled. Exiting"), "{ended:?}");
    assert!(ended.output.contains("Shutdown without a Leave"), "{ended:?}");
}

#[test]
fn the_leave_endpoint_answers_and_the_agent_ends() {
    simulate!();
    let dir = scratch();
    let mut agent = Agent::server(dir.path());
    assert_eq!(agent.put("/v1/agent/leave", "").status, 200);
    assert_eq!(agent.ended().code, Some(0));
}

#[test]
fn a_hang_up_reads_the_configuration_again() {
    let dir = scratch();
    let file = dir.path().join("level.json");
    std::fs::write(&file, r#"{"log_level": "ERR"}"#).expect("written");
    let data = dir.path().join("data");
    let file_flag = format!("-config-file={}", file.display());
    let data = data.to_string_lossy().into_owned();
    let agent = Agent::start(dir.path(), &["-server", "-bootstrap", "-node=one", "-data-dir", &data, &file_flag]);
    std::fs::write(&file, r#"{"log_level": "INFO", "datacenter": "dc2"}"#).expect("written");
    agent.signal(Signal::HUP);
    let seen = eventually("the warning", || agent.log(), |log| log.contains("takes effect after a restart"));
    assert!(seen.contains("key=datacenter"), "{seen}");
    std::fs::write(&file, "{").expect("written");
    let refused = agent.put("/v1/agent/reload", "");
    assert_eq!(refused.status, 500);
    assert!(refused.body.starts_with("failed to parse "), "{}", refused.body);
    assert_eq!(agent.get("/v1/status/leader").status, 200);
}

#[test]
fn only_allowed_networks_write() {
    simulate!();
    let dir = scratch();
    let restricted = |network: &str| {
        let data = dir.path().join(&network[..2]);
        let flag = format!("-allow-write-http-from={network}");
        let agent = Agent::start(
            dir.path(),
            &["-server", "-bootstrap", "-node=one", "-data-dir", &data.to_string_lossy(), &flag],
        );
        agent.wait_for_leader();
        agent
    };
    let agent = restricted("10.0.0.0/8");
    let refused = agent.put("/v1/kv/a", "1");
    assert_eq!((refused.status, &*refused.body), (403, "Access is restricted"));
    assert_eq!(agent.get("/v1/kv/a").status, 404);
    drop(agent);
    assert_eq!(restricted("127.0.0.0/8").put("/v1/kv/a", "1").status, 200);
}

#[test]
fn blocking_reads_wait_for_the_change_they_asked_for() {
    simulate!();
    let dir = scratch();
    let agent = Agent::server(dir.path());
    agent.put("/v1/kv/k", "1");
    let index = agent.get("/v1/kv/k").header("x-consul-index").expect("an index").to_owned();
    let seen = std::thread::scope(|scope| {
        let waiting = scope.spawn(|| agent.get(&format!("/v1/kv/k?raw&wait=15s&index={index}")));
        agent.put("/v1/kv/other", "x");
        agent.put("/v1/kv/k", "2");
        waiting.join().expect("no panic")
    });
    assert_eq!(seen.body, "2");
}

#[test]
fn a_dev_server_keeps_only_its_id_and_registrations() {
    simulate!();
    let dir = scratch();
    let mut dev = dev_server(dir.path());
    assert_eq!(dev.put("/v1/kv/fleeting", "1").status, 200);
    assert_eq!(dev.put("/v1/agent/service/register", r#"{"Name": "web"}"#).status, 200);
    let id = |agent: &Agent| agent.get("/v1/agent/self").json()["Config"]["NodeID"].clone();
    let before = id(&dev);
    dev.stop(Signal::KILL);
    dev.start_again();
    dev.wait_for_leader();
    assert_eq!(dev.get("/v1/kv/?keys").json(), serde_json::json!([]));
    assert_eq!(dev.get("/v1/agent/service/web").status, 200);
    assert_eq!(id(&dev), before);
}

#[test]
fn a_dev_server_leaves_the_data_of_a_real_server_alone() {
    simulate!();
    let dir = scratch();
    let mut real = Agent::server(dir.path());
    assert_eq!(real.put("/v1/kv/real", "1").status, 200);
    real.stop(Signal::KILL);

    let mut dev = dev_server(dir.path());
    assert!(dev.log().contains("to open that data, replace -dev by -server"), "{}", dev.log());
    assert_eq!(dev.get("/v1/kv/real").status, 404);
    assert_eq!(dev.put("/v1/txn", r#"[{"KV": {"Verb": "delete-tree", "Key": ""}}]"#).status, 200);
    assert_eq!(dev.put("/v1/kv/fleeting", "1").status, 200);
    dev.stop(Signal::TERM);

    real.restart();
    assert_eq!(real.get("/v1/kv/?keys").json(), serde_json::json!(["real"]));
}

/// Starts `-dev` with the name and the data directory of [`Agent::server`].
fn dev_server(dir: &std::path::Path) -> Agent {
    let dev = Agent::start(dir, &["-dev", "-node=one", &format!("-data-dir={}", dir.join("data").display())]);
    dev.wait_for_leader();
    dev
}

#[test]
fn connections_wait_while_there_is_no_descriptor_for_them() {
    let dir = scratch();
    let agent = Agent::start(dir.path(), &["-dev"]);
    let limit = agent.limit_descriptors(Some(3));
    let mut client = TcpStream::connect(agent.http()).expect("the backlog has room");
    client.write_all(b"GET /v1/agent/self HTTP/1.0\r\n\r\n").expect("sent");
    eventually("a warning", || agent.log(), |log| log.contains("cannot accept connections"));
    agent.limit_descriptors(limit);
    let mut answer = String::new();
    client.read_to_string(&mut answer).expect("an answer");
    assert!(answer.starts_with("HTTP/1.0 200 OK"), "{answer}");
}
