//! Snapshot archives: restored through any agent, moved from a real Consul to this agent and back.

use std::path::{Path, PathBuf};
use std::process::Output;

use serde_json::Value;

use crate::support::Lan;
use crate::support::real_consul::{self, RealConsul, run};
use crate::support::{Agent, Stream, eventually, own_address, run_command, scratch, simulate};

/// Written by Consul 1.8.7, with keys, a lock, services of the mesh, prepared queries and access control.
const GENUINE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/state/archive/src/consul-1.8.7.snap");

/// Runs `snapshot …` with an agent and returns standard output and error.
#[track_caller]
fn snapshot(program: &PathBuf, address: &str, action: &str, file: &Path) -> (String, String) {
    let words = ["snapshot".to_owned(), action.to_owned(), file.to_string_lossy().into_owned()];
    outputs(action, &run(program, &words, &[("CONSUL_HTTP_ADDR", address)], ""))
}

/// Like [`snapshot`], with our command, which may be simulated.
#[track_caller]
fn our_snapshot(address: &str, action: &str, file: &Path) -> (String, String) {
    let words = ["snapshot", action, file.to_str().expect("UTF-8")];
    outputs(action, &run_command(Path::new("."), words, &[("CONSUL_HTTP_ADDR", address)]))
}

#[track_caller]
fn outputs(action: &str, output: &Output) -> (String, String) {
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
    let out = text(&output.stdout);
    let err = text(&output.stderr);
    assert_eq!(output.status.code(), Some(0), "{action}: {out}{err}");
    (out, err)
}

#[test]
fn a_snapshot_is_shown_from_a_pipe_as_from_a_file_and_refused_if_it_is_cut() {
    let in_shell = |script: &str| {
        let words = ["-c", script, env!("CARGO_BIN_EXE_agent"), GENUINE].map(str::to_owned);
        run(&PathBuf::from("sh"), &words, &[], "")
    };
    for action in ["inspect -kvdetails", "decode"] {
        let of_file = in_shell(&format!(r#""$0" snapshot {action} "$1""#));
        let of_pipe = in_shell(&format!(r#"cat "$1" | "$0" snapshot {action} /dev/stdin"#));
        assert_eq!(outputs(action, &of_pipe), outputs(action, &of_file));
        let cut = in_shell(&format!(r#"head -c 900 "$1" | "$0" snapshot {action} /dev/stdin"#));
        assert!(String::from_utf8_lossy(&cut.stderr).contains("unexpected EOF"), "{cut:?}");
        assert_eq!((cut.status.code(), cut.stdout.len()), (Some(1), 0), "{action}");
    }
}

#[test]
fn a_client_restores_and_saves_the_state_of_its_servers() {
    simulate!();
    let dir = scratch();
    let addresses: Vec<_> = (0..2).map(|_| own_address()).collect();
    let start = |name: &str, address: &str, more: &[&str]| {
        let home = dir.path().join(name);
        std::fs::create_dir(&home).expect("a directory");
        let node = format!("-node={name}");
        let data = format!("-data-dir={}", home.join("data").display());
        let join = format!("-retry-join={}", addresses[0]);
        let arguments = [&[&*node, &data, &join, "-retry-interval=1s"], more].concat();
        Agent::launch_at(address.to_owned(), None, &home, &arguments)
    };
    let server = ["-server", "-bootstrap-expect=2", "-ui", "-hcl=acl { enabled = false }"];
    let servers = [start("s0", &addresses[0], &server), start("s1", &addresses[1], &server)];
    let client = start("client", &own_address(), &[]);
    client.wait_for_http();
    eventually("a leader", || client.get("/v1/status/leader").body, |body| body.contains(":8300"));
    client.put("/v1/kv/own", "x");
    let (_, mut events) = Stream::open(&client.http(), "/v1/agent/events?kind=raft", None).expect("a stream");
    events.until(|_, data| data["Type"] == "state" && data["Role"] == "leader");

    let (out, err) = our_snapshot(&client.http(), "restore", Path::new(GENUINE));
    assert_eq!(out, "Restored snapshot\n");
    events.until(|_, data| data["Type"] == "snapshot-restored");
    for server in &servers {
        eventually("the event", || server.get("/ui/dc1/events").body, |page| page.contains("state restored from"));
    }
    assert!(
        err.contains("ACLs are disabled, so the tokens, policies and roles of the snapshot (6) have no effect"),
        "{err}"
    );
    assert_eq!(client.get("/v1/kv/a?raw").body, "one");
    assert_eq!(client.get("/v1/kv/own").status, 404);
    for server in &servers {
        eventually("the copy", || server.get("/v1/kv/a?raw&stale").body, |body| body == "one");
    }

    let saved = dir.path().join("saved.snap");
    let (out, _) = our_snapshot(&client.http(), "save", &saved);
    assert!(out.starts_with("Saved and verified snapshot to index "), "{out}");
    client.put("/v1/kv/a", "two");
    let follower = servers.iter().find(|server| !client.get("/v1/status/leader").body.contains(&server.address));
    our_snapshot(&follower.expect("a follower").http(), "restore", &saved);
    assert_eq!(client.get("/v1/kv/a?raw").body, "one");
    let names: Vec<_> = std::fs::read_dir(dir.path()).expect("a directory").flatten().map(|e| e.file_name()).collect();
    assert_eq!(names.len(), 4, "no temporary file is left: {names:?}");
}

#[test]
fn a_client_that_cannot_reach_the_leader_reports_the_failed_save_by_its_status() {
    simulate!();
    let dir = scratch();
    let lan = Lan::new(3);
    let start = |place: usize, more: &[&str]| {
        let host = &lan.hosts[place];
        let home = dir.path().join(format!("n{place}"));
        std::fs::create_dir(&home).expect("a directory");
        let node = format!("-node=n{place}");
        let data = format!("-data-dir={}", home.join("data").display());
        let join = format!("-retry-join={}", lan.hosts[0].address);
        let arguments = [&[&*node, &data, &join, "-retry-interval=1s"], more].concat();
        let agent = Agent::launch_at(host.address.clone(), Some(host), &home, &arguments);
        agent.wait_for_http();
        agent
    };
    // The second server never votes, so the first one leads throughout.
    let _leader = start(0, &["-server", "-bootstrap", r#"-hcl=autopilot { server_stabilization_time = "1h" }"#]);
    let _follower = start(1, &["-server"]);
    let client = start(2, &[r#"-hcl=performance { rpc_hold_timeout = "1s" }"#]);
    eventually("both servers", || client.log(), |log| log.matches("adding server").count() >= 2);

    lan.change_link(0, 2, |link| link.resets = true);
    eventually("a write through the follower", || client.put("/v1/kv/a", "one").status, |status| *status == 200);
    let answer = client.get("/v1/snapshot");
    assert_eq!(answer.status, 500, "{answer:?}");
    assert!(answer.body.contains(&lan.hosts[0].address), "{answer:?}");
}

/// Writes what an archive can hold, and returns the ID of the session.
fn fill(real: &RealConsul) -> String {
    real.order("/v1/kv/a?flags=42", "one");
    real.order("/v1/kv/empty", "");
    let registration = r#"{"Node":"ext","Address":"10.0.0.9","NodeMeta":{"k":"v"},
        "Service":{"Service":"db","Port":5432,"Tags":["x"],"Kind":"connect-proxy",
            "Proxy":{"DestinationServiceName":"web","Config":{"n":5,"f":2.5}}},
        "Check":{"Name":"up","Status":"passing","Definition":{"HTTP":"http://x","Interval":"10s"}}}"#;
    real.order("/v1/catalog/register", registration);
    let session = real.order("/v1/session/create", r#"{"Node":"ext","NodeChecks":["up"],"TTL":"3600s"}"#);
    let session: Value = serde_json::from_str(&session).expect("a session");
    let session = session["ID"].as_str().expect("its ID").to_owned();
    assert_eq!(real.order(&format!("/v1/kv/lock?acquire={session}"), "held").trim(), "true");
    session
}

/// The parts of the state that both agents show, without the agents' own nodes.
fn shown(get: impl Fn(&str) -> String) -> Vec<Value> {
    let paths = ["/v1/kv/?recurse", "/v1/health/service/db", "/v1/catalog/node/ext", "/v1/session/list", "/v1/query"];
    let read = |path: &str| serde_json::from_str(&get(path)).unwrap_or_else(|e| panic!("{path}: {e}"));
    paths.into_iter().map(read).map(real_consul::without_later_fields).collect()
}

#[test]
#[ignore = "needs a real Consul"]
fn a_consul_cluster_moves_here_and_back() {
    let theirs = real_consul::program();
    let dir = scratch();
    let there = dir.path().join("there.snap");
    let back = dir.path().join("back.snap");
    let old = RealConsul::start(&theirs);
    let session = fill(&old);
    let before = shown(|path| old.http(path));
    snapshot(&theirs, &old.address(), "save", &there);
    drop(old);

    let agent = Agent::server(dir.path());
    snapshot(&theirs, &agent.http(), "restore", &there);
    assert_eq!(shown(|path| agent.get(path).body), before);
    // The lock is held, not just shown.
    let taken = agent.put(&format!("/v1/kv/lock?release={session}"), "free");
    assert_eq!(taken.body.trim(), "true");
    assert_eq!(agent.put(&format!("/v1/kv/lock?acquire={session}"), "held").body.trim(), "true");
    let before = shown(|path| agent.get(path).body);
    snapshot(&theirs, &agent.http(), "save", &back);
    let (inspected, _) = snapshot(&theirs, &agent.http(), "inspect", &back);
    assert!(inspected.contains("Version"), "{inspected}");

    let new = RealConsul::start(&theirs);
    our_snapshot(&new.address(), "restore", &back);
    assert_eq!(shown(|path| new.http(path)), before);
    assert_eq!(new.order("/v1/kv/after", "x").trim(), "true");
}
