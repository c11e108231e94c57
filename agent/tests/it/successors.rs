//! The cluster that a client follows after a wipe or a recovery with `peers.json`, and the return of lost servers.

use std::fs;
use std::time::Duration;

use rustix::process::Signal;
use serde_json::{Value, json};
use tempfile::TempDir;

use crate::identity::copy;
use crate::recovery::{has, id, kill, write};
use crate::support::{Agent, Cluster, eventually, own_address, run_command, scratch, simulate, throughout, within};

/// Far below the minute for which a client waits beside other clusters.
const AT_ONCE: Duration = Duration::from_secs(10);

/// Three servers and a client, which has written the keys `before`.
fn cluster_with_client() -> (Cluster, Agent, TempDir) {
    let cluster = Cluster::launch(&[3, 3, 3]);
    cluster.wait_for_voters(cluster.leader(None), 3);
    let dir = scratch();
    let mut flags = vec!["-node=client".to_owned(), format!("-data-dir={}", dir.path().join("data").display())];
    flags.extend(cluster.servers.iter().map(|server| format!("-retry-join={}", server.address)));
    let client = Agent::start(dir.path(), &Vec::from_iter(flags.iter().map(String::as_str)));
    write(&client, "before", 3);
    cluster.servers.iter().for_each(|server| has(server, "before", 3, "&stale"));
    let known = || fs::read_to_string(dir.path().join("data/cluster-servers")).unwrap_or_default();
    eventually("the client's servers", known, |text| text.lines().count() == 3);
    (cluster, client, dir)
}

/// Returns a `peers.json` that lists these servers at these addresses.
fn peers(cluster: &Cluster, servers: &[(usize, &str)]) -> String {
    let peer =
        |(at, address): &(usize, &str)| json!({"id": id(cluster, *at).trim(), "address": format!("{address}:8300")});
    Value::from_iter(servers.iter().map(peer)).to_string()
}

fn write_peers(dir: &TempDir, text: &str) {
    fs::write(dir.path().join("data/raft/peers.json"), text).unwrap();
}

fn recover_first_in_place(cluster: &mut Cluster) {
    write_peers(&cluster.dirs[0], &peers(cluster, &[(0, &cluster.servers[0].address)]));
    cluster.servers[0].restart();
}

fn put(client: &Agent) -> String {
    client.put("/v1/kv/probe", "x").body.trim().to_owned()
}

#[test]
fn a_client_follows_a_smaller_empty_cluster_only_by_the_command_that_it_prints() {
    simulate!();
    let (mut cluster, mut client, _client_dir) = cluster_with_client();
    kill(&mut cluster, &[0, 1, 2]);
    let dir = scratch();
    let data = format!("-data-dir={}", dir.path().join("data").display());
    let flags = ["-server", "-bootstrap", "-node=wiped", &data];
    let wiped = Agent::launch_at(cluster.servers[0].address.clone(), None, dir.path(), &flags);
    let command = format!("run `agent join {}:8301` on wiped", client.address);
    for _ in 0..2 {
        throughout(Duration::from_secs(150), "a failing write", || put(&client), |answer| answer != "true");
        assert!(put(&client).contains(&command), "{}", put(&client));
        assert!(client.get("/v1/operator/conditions").body.contains(&command));
        client.stop(Signal::KILL);
        client.restart();
    }
    assert_eq!(wiped.put(&format!("/v1/agent/join/{}:8301", client.address), "").status, 200);
    write(&client, "after", 1);
    has(&wiped, "after", 1, "");
}

#[test]
fn a_client_follows_its_recovered_server_at_once_and_the_lost_ones_join_it() {
    simulate!();
    let (mut cluster, client, _client_dir) = cluster_with_client();
    let session = client.put("/v1/session/create", "").json()["ID"].as_str().unwrap().to_owned();
    write(&client, "last", 1);
    has(&cluster.servers[0], "last", 1, "&stale");
    kill(&mut cluster, &[0, 2]);
    recover_first_in_place(&mut cluster);
    within(AT_ONCE, "a write", || put(&client), |answer| answer == "true");
    write(&client, "after", 3);
    cluster.servers[2].start_again();
    cluster.wait_for_voters(0, 3);
    for (server, dir) in cluster.servers.iter().zip(&cluster.dirs).skip(1) {
        has(server, "after", 3, "&stale");
        assert!(dir.path().join("data/raft/set-aside/001-quorate/log").exists());
    }
    assert!(client.get(&format!("/v1/session/info/{session}")).body.contains(&session));
}

fn has_set_aside(dir: &TempDir) -> bool {
    dir.path().join("data/raft/set-aside").exists()
}

/// Waits until a server reports the split brain, and returns the arguments of the command that it prints.
fn printed_command(server: &Agent) -> String {
    let log = eventually("the split brain", || server.log(), |log| log.contains("this server keeps its data"));
    assert!(server.get("/v1/operator/conditions").body.contains("two-clusters"));
    let (_, command) = log.split_once("stop this server, run `agent ").expect("a command");
    command.split('`').next().unwrap().to_owned()
}

fn set_aside(cluster: &mut Cluster, at: usize, command: &str) {
    cluster.servers[at].stop(Signal::KILL);
    assert!(run_command(cluster.dirs[at].path(), command.split(' '), &[]).status.success());
}

#[test]
fn a_server_that_is_recovered_by_mistake_takes_nobody_from_the_others_even_after_their_outage() {
    simulate!();
    let (mut cluster, client, _client_dir) = cluster_with_client();
    cluster.servers[0].stop(Signal::KILL);
    write(&client, "meanwhile", 3);
    cluster.servers[1].stop(Signal::KILL);
    std::thread::sleep(Duration::from_secs(15));
    // The client meets the recovered server while its own have no leader.
    recover_first_in_place(&mut cluster);
    printed_command(&cluster.servers[2]);
    std::thread::sleep(Duration::from_secs(40));
    cluster.servers[1].start_again();
    for agent in [&client, &cluster.servers[1], &cluster.servers[2]] {
        has(agent, "meanwhile", 3, "");
        let read = || agent.get("/v1/kv/meanwhile/2?raw").body;
        throughout(Duration::from_secs(30), "the later write", read, |value| value == "meanwhile-2");
    }
    assert!(!cluster.dirs.iter().any(has_set_aside));
    assert!(client.get("/v1/operator/conditions").body.contains("two-clusters"));

    let command = format!("data set-aside -data-dir={}", cluster.dirs[0].path().join("data").display());
    set_aside(&mut cluster, 0, &command);
    cluster.servers[0].start_again();
    has(&cluster.servers[0], "meanwhile", 3, "&stale");
}

#[test]
fn a_lost_server_that_was_ahead_joins_only_by_the_command_that_it_prints() {
    simulate!();
    let (mut cluster, client, _client_dir) = cluster_with_client();
    cluster.servers[0].stop(Signal::KILL);
    write(&client, "ahead", 1);
    // The follower has not learned yet that the write is committed.
    kill(&mut cluster, &[1, 2]);
    recover_first_in_place(&mut cluster);
    // The successor's log becomes the longer one, and its evidence outlasts a restart.
    write(&client, "after", 20);
    cluster.servers[0].stop(Signal::KILL);
    cluster.servers[0].start_again();
    for at in [1, 2] {
        cluster.servers[at].start_again();
        let command = printed_command(&cluster.servers[at]);
        throughout(Duration::from_secs(90), "its data", || has_set_aside(&cluster.dirs[at]), |is_gone| !is_gone);
        set_aside(&mut cluster, at, &command);
        cluster.servers[at].start_again();
        has(&cluster.servers[at], "after", 20, "&stale");
    }
}

#[test]
fn lost_servers_that_have_only_led_each_other_join_by_themselves() {
    simulate!();
    let (mut cluster, client, _client_dir) = cluster_with_client();
    kill(&mut cluster, &[0, 1, 2]);
    recover_first_in_place(&mut cluster);
    write(&client, "after", 3);
    cluster.servers[0].stop(Signal::KILL);
    cluster.servers[1..].iter_mut().for_each(Agent::start_again);
    let nodes = || cluster.servers[1].get("/v1/catalog/nodes").body;
    let first = format!("\"{}\"", cluster.servers[0].address);
    eventually("the removal of a node", nodes, |nodes| nodes.starts_with('[') && !nodes.contains(&first));
    cluster.servers[0].start_again();
    cluster.wait_for_voters(0, 3);
    assert!(cluster.dirs[1..].iter().all(has_set_aside));
}

#[test]
fn a_client_never_returns_to_the_lost_servers() {
    simulate!();
    let (mut cluster, mut client, _client_dir) = cluster_with_client();
    kill(&mut cluster, &[0, 1, 2]);
    recover_first_in_place(&mut cluster);
    write(&client, "after", 3);
    cluster.servers[0].stop(Signal::KILL);
    cluster.servers[1..].iter_mut().for_each(Agent::start_again);
    write(&cluster.servers[1], "lost", 1);
    for _ in 0..2 {
        throughout(Duration::from_secs(20), "a failing write", || put(&client), |answer| answer != "true");
        assert!(put(&client).contains("a recovery or a restore has replaced"), "{}", put(&client));
        client.stop(Signal::KILL);
        client.restart();
    }
    cluster.servers[0].restart();
    has(&client, "after", 3, "");
}

#[test]
fn the_same_file_recovers_servers_that_are_restarted_one_by_one() {
    simulate!();
    let (mut cluster, client, _client_dir) = cluster_with_client();
    let all: Vec<_> = cluster.servers.iter().map(|server| server.address.as_str()).enumerate().collect();
    let text = peers(&cluster, &all);
    for at in 0..3 {
        cluster.servers[at].stop(Signal::TERM);
        write_peers(&cluster.dirs[at], &text);
        cluster.servers[at].start_again();
        std::thread::sleep(Duration::from_secs(20));
    }
    write(&client, "after", 1);
    cluster.servers.iter().for_each(|server| has(server, "after", 1, "&stale"));
    has(&client, "before", 3, "");
}

/// The only difference between the two is whether the original has run beside the recovered server.
#[test]
fn a_client_follows_a_server_that_has_moved_but_not_its_copy() {
    simulate!();
    for is_copy in [false, true] {
        let (mut cluster, client, _client_dir) = cluster_with_client();
        let name = cluster.servers[0].get("/v1/agent/self").json()["Member"]["Name"].as_str().unwrap().to_owned();
        kill(&mut cluster, if is_copy { &[0] } else { &[0, 1, 2] });
        let dir = scratch();
        let address = own_address();
        copy(&cluster.dirs[0].path().join("data"), &dir.path().join("data"));
        write_peers(&dir, &peers(&cluster, &[(0, &address)]));
        if is_copy {
            cluster.servers[0].start_again();
            has(&cluster.servers[0], "before", 3, "");
        }
        let data = format!("-data-dir={}", dir.path().join("data").display());
        let join = format!("-retry-join={}", client.address);
        let _recovered =
            Agent::launch_at(address, None, dir.path(), &["-server", &format!("-node={name}"), &data, &join]);
        if is_copy {
            eventually("the refusal", || client.log(), |log| log.contains("shut out a server of another cluster"));
            kill(&mut cluster, &[0, 1, 2]);
            throughout(Duration::from_secs(150), "a failing write", || put(&client), |answer| answer != "true");
        } else {
            within(AT_ONCE, "a write", || put(&client), |answer| answer == "true");
        }
    }
}
