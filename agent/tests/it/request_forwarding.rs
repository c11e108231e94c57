//! Request forwarding: from clients and followers to the leader, with failover when servers die. Also how services
//! in configuration files reach the catalog.

use std::path::Path;

use rustix::process::Signal;

use crate::support::{Agent, eventually, leader_among, own_address, scratch, simulate};

/// Starts three servers and waits for a leader.
pub(crate) fn servers(dir: &Path) -> Vec<Agent> {
    servers_with(dir, &[])
}

pub(crate) fn servers_with(dir: &Path, flags: &[&str]) -> Vec<Agent> {
    let addresses: Vec<_> = (0..3).map(|_| own_address()).collect();
    let start = |(i, address): (usize, &String)| {
        let home = dir.join(format!("s{i}"));
        std::fs::create_dir(&home).expect("a directory");
        let mut more = vec!["-server".to_owned(), "-bootstrap-expect=3".to_owned(), "-retry-interval=1s".to_owned()];
        more.push(format!("-node=s{i}"));
        more.extend(flags.iter().map(ToString::to_string));
        more.push(format!("-data-dir={}", home.join("data").display()));
        more.extend(addresses.iter().map(|address| format!("-retry-join={address}")));
        Agent::launch_at(address.clone(), None, &home, &more.iter().map(String::as_str).collect::<Vec<_>>())
    };
    let servers: Vec<_> = addresses.iter().enumerate().map(start).collect();
    for server in &servers {
        server.wait_for_http();
        eventually("a leader", || server.get("/v1/status/leader").body, |body| body.contains(":8300"));
    }
    servers
}

/// Starts a client and waits until it has found a server.
pub(crate) fn client(dir: &Path, of: &Agent, more: &[&str]) -> Agent {
    let home = dir.join("client");
    std::fs::create_dir_all(&home).expect("a directory");
    let data = format!("-data-dir={}", home.join("data").display());
    let join = format!("-retry-join={}", of.address);
    let client = Agent::start(&home, &[&["-node=client", "-retry-interval=1s", &data, &join], more].concat());
    eventually("a server", || client.get("/v1/status/leader").body, |body| body.contains(":8300"));
    client
}

#[test]
fn requests_to_clients_and_followers_reach_the_leader() {
    simulate!();
    let dir = scratch();
    let servers = servers(dir.path());
    let client = client(dir.path(), &servers[0], &[]);
    let written = client.put("/v1/kv/a", "1");
    assert_eq!((written.status, written.body.trim()), (200, "true"));
    let index = written_index(&client);
    for agent in servers.iter().chain([&client]) {
        for how in ["", "&consistent"] {
            assert_eq!(agent.get(&format!("/v1/kv/a?raw{how}")).body, "1");
        }
        let stale = eventually("the copy", || agent.get("/v1/kv/a?raw&stale"), |answer| answer.body == "1");
        assert_eq!(stale.header("x-consul-knownleader"), Some("true"));
    }
    assert_eq!(client.get("/v1/status/peers").body.matches(":8300").count(), 3);
    // A write through a follower ends a blocking query at the client.
    let follower = &servers[(leader_among(&servers, &client) + 1) % 3];
    std::thread::scope(|scope| {
        let waiting = scope.spawn(|| client.get(&format!("/v1/kv/a?raw&index={index}&wait=60s")).body);
        assert_eq!(follower.put("/v1/kv/a", "2").body.trim(), "true");
        assert_eq!(waiting.join().expect("an answer"), "2");
    });
}

fn written_index(agent: &Agent) -> u64 {
    let answer = agent.get("/v1/kv/a");
    answer.header("x-consul-index").and_then(|index| index.parse().ok()).expect("an index")
}

#[test]
fn a_client_fails_over_when_servers_die() {
    simulate!();
    let dir = scratch();
    let mut servers = servers(dir.path());
    let client = client(dir.path(), &servers[0], &[]);
    eventually(
        "three servers",
        || client.get("/v1/agent/members").body,
        |body| body.matches("\"consul\"").count() >= 3,
    );
    assert_eq!(client.put("/v1/kv/a", "1").body.trim(), "true");
    let leader = leader_among(&servers, &client);
    servers.remove(leader).signal(Signal::KILL);
    assert_eq!(client.put("/v1/kv/b?cas=0", "2").body.trim(), "true");
    assert_eq!(client.get("/v1/kv/a?raw&consistent").body, "1");
    // With the second failure the quorum is lost: stale reads use the remaining server, writes fail.
    servers[0].signal(Signal::KILL);
    eventually("another server", || client.get("/v1/kv/a?raw&stale"), |answer| answer.body == "1");
    let refused = client.put("/v1/kv/c", "3");
    assert_eq!(refused.status, 500, "{}", refused.body);
}

#[test]
fn services_in_files_are_registered_and_deregistered() {
    let dir = scratch();
    let server = Agent::server(dir.path());
    let files = dir.path().join("files");
    std::fs::create_dir(&files).expect("a directory");
    let web = r#"{"service":{"name":"web","tags":["v1"],"port":80,"check":{"args":["true"],"interval":"1s"}}}"#;
    let api = "service { name = \"api\" id = \"api1\" port = 81 meta { rack = \"7\" } }";
    std::fs::write(files.join("web.json"), web).expect("written");
    std::fs::write(files.join("api.hcl"), api).expect("written");
    let from = format!("-config-dir={}", files.display());
    let mut client = client(dir.path(), &server, &[&from, "-enable-local-script-checks"]);
    let passing = |name: &str| server.get(&format!("/v1/health/service/{name}?passing")).body;
    eventually("web passes", || passing("web"), |body| body.contains("\"service:web\""));
    eventually("api is there", || server.get("/v1/catalog/service/api").body, |body| body.contains("\"rack\":\"7\""));
    let own = client.get("/v1/agent/services").body;
    assert!(own.contains("\"api1\"") && own.contains("\"web\""), "{own}");
    eventually("told", || client.log(), |log| log.contains("agent: Synced service: service=web"));
    std::fs::remove_file(files.join("web.json")).expect("removed");
    client.stop(Signal::KILL);
    client.start_again();
    eventually("web is gone", || server.get("/v1/catalog/service/web").body, |body| body.trim() == "[]");
    eventually("told", || client.log(), |log| log.contains("agent: Deregistered service: service=web"));
    assert!(server.get("/v1/catalog/service/api").body.contains("api1"));
}

#[test]
fn a_follower_answers_concurrent_reads_with_the_last_write_and_holds_blocking_queries() {
    simulate!();
    let dir = scratch();
    let servers = servers(dir.path());
    let leads = leader_among(&servers, &servers[0]);
    let (leader, follower) = (&servers[leads], &servers[(leads + 1) % 3]);
    std::thread::scope(|scope| {
        for (key, mode) in [("a", ""), ("b", ""), ("c", "consistent"), ("d", "consistent"), ("e", "index=1")] {
            scope.spawn(move || {
                for value in (0..50).map(|number: u32| number.to_string()) {
                    assert_eq!(leader.put(&format!("/v1/kv/{key}"), &value).status, 200);
                    assert_eq!(follower.get(&format!("/v1/kv/{key}?raw&{mode}")).body, value, "{mode}");
                }
            });
        }
    });
    let blocking = format!("/v1/kv/a?raw&index={}", leader.get("/v1/kv/a").index().expect("an index"));
    let held = || [leader, follower].map(|server| crate::streaming::gauge(server, "queries_blocking"));
    let before = held();
    std::thread::scope(|scope| {
        let waiting = scope.spawn(|| follower.get(&blocking));
        eventually("the follower holds the query", held, |now| *now == [before[0], before[1] + 1.0]);
        leader.put("/v1/kv/a", "new");
        let answer = waiting.join().expect("an answer");
        assert_eq!((&*answer.body, answer.header("x-consul-lastcontact")), ("new", Some("0")));
    });
}

#[test]
fn a_long_list_of_keys_is_the_same_through_every_agent() {
    simulate!();
    let dir = scratch();
    let servers = servers(dir.path());
    let client = client(dir.path(), &servers[0], &[]);
    let leader = &servers[leader_among(&servers, &servers[0])];
    for number in 0..10 {
        assert_eq!(leader.put(&format!("/v1/kv/long/{number}"), &"v".repeat(100_000)).status, 200);
    }
    for query in ["", "pretty", "consistent", "index=1"] {
        let path = format!("/v1/kv/long/?recurse&{query}");
        let whole = leader.get(&path);
        for agent in servers.iter().chain([&client]) {
            let answer = agent.get(&path);
            assert!(answer.body == whole.body && answer.index() == whole.index(), "{query} at {}", agent.address);
        }
    }
}
