//! The cluster ID, the servers of other clusters, and the ways in which tutorials start a cluster.

use std::fs;

use rustix::process::Signal;
use shared_events::consul_server::STRANGER_MESSAGE;
use tempfile::TempDir;

use crate::cluster::Cluster;
use crate::recovery::{has, kill, write};
use crate::support::pool::seen_by;
use crate::support::real_consul::{RealConsul, program};
use crate::support::{Agent, eventually, scratch};
use crate::tls::succeeds;

/// Starts an agent, with a data directory unless it has `-dev`.
fn start(flags: &str) -> (Agent, TempDir) {
    let dir = scratch();
    let data = format!("-data-dir={}", dir.path().join("data").display());
    let mut flags: Vec<&str> = flags.split(' ').collect();
    flags.push(r#"-hcl=autopilot { server_stabilization_time = "1s" }"#);
    if !flags.contains(&"-dev") {
        flags.push(&data);
    }
    (Agent::start(dir.path(), &flags), dir)
}

#[track_caller]
fn cluster_id(dir: &TempDir) -> String {
    eventually("the cluster ID", || fs::read_to_string(dir.path().join("data/cluster-id")), Result::is_ok).unwrap()
}

#[track_caller]
fn wait_until_shut_out(at: &Agent, name: &str) {
    eventually("the refusal", || at.log(), |log| log.contains(&format!("{STRANGER_MESSAGE}: server={name} ")));
}

#[track_caller]
fn check_three_servers_elect(first: &str, others: &str) {
    let first = start(&format!("-node=a {first}"));
    let others = ["b", "c"].map(|name| start(&format!("-node={name} {others} -join={}", first.0.address)));
    let (servers, dirs) = [first].into_iter().chain(others).unzip();
    let cluster = Cluster { servers, dirs };
    cluster.wait_for_voters(cluster.leader(None), 3);
    write(&cluster.servers[1], "key", 1);
    has(&cluster.servers[2], "key", 1, "&stale");
}

#[test]
fn dev_agents_that_join_the_first_form_one_cluster() {
    check_three_servers_elect("-dev", "-dev");
    check_three_servers_elect("-dev -bootstrap-expect=1", "-dev");
}

#[test]
fn bootstrap_expect_on_the_first_server_is_enough() {
    check_three_servers_elect("-server -bootstrap-expect=3", "-server");
}

#[test]
fn a_dev_agent_that_finds_nobody_leads() {
    let (agent, _dir) = start("-dev -retry-join=127.0.0.1:1");
    agent.wait_for_leader();
}

#[test]
fn servers_and_clients_shut_strangers_out_and_both_sides_keep_their_keys() {
    let cluster = Cluster::launch(&[3, 3, 3]);
    let server = &cluster.servers[0];
    let (client, client_dir) = start(&format!("-node=client -join={}", server.address));
    write(&client, "ours", 5);
    cluster.dirs.iter().for_each(|dir| assert_eq!(cluster_id(dir), cluster_id(&client_dir)));
    for target in [server, &client] {
        for (name, flags) in [("laptop", "-dev"), ("other", "-server -bootstrap"), ("n1", "-dev")] {
            let (stranger, _dir) = start(&format!("-node={name} {flags} -join={}", target.address));
            wait_until_shut_out(target, &name.replace("n1", &format!("n1@{}", stranger.address)));
            write(&stranger, "theirs", 1);
            assert_eq!(target.put(&format!("/v1/agent/join/{}", stranger.address), "").status, 500);
            assert_eq!(seen_by(&stranger).len(), 1);
        }
    }
    for agent in cluster.servers.iter().chain([&client]) {
        has(agent, "ours", 5, "&consistent");
        assert_eq!(agent.get("/v1/kv/theirs/0").status, 404);
        eventually("our members", || seen_by(agent).len(), |count| *count == 4);
    }
}

#[test]
fn a_stranger_in_the_place_of_a_server_gets_no_request() {
    let (mut server, dir) = start("-node=a -server -bootstrap");
    let (client, client_dir) = start(&format!("-node=client -join={}", server.address));
    let id = cluster_id(&client_dir);
    write(&client, "ours", 1);
    let (other, other_dir) = start(&format!("-node=b -server -join={}", server.address));
    // A read would not show that the other server has the state: until then it asks the leader.
    let voters = || other.get("/v1/status/peers").body.matches(":8300").count();
    eventually("the second voter", voters, |count| *count == 2);
    assert_eq!(cluster_id(&other_dir), id);
    // The join gives the client that news at once.
    assert_eq!(client.put(&format!("/v1/agent/join/{}", other.address), "").status, 200);
    server.stop(Signal::KILL);
    fs::remove_dir_all(dir.path().join("data")).unwrap();
    server.restart();
    assert_ne!(cluster_id(&dir), id);
    assert_eq!(client.get("/v1/kv/ours/0?stale&raw").body, "ours-0");
}

#[test]
fn the_id_outlasts_a_restore_and_a_recovery_and_new_servers_get_their_own() {
    let (source, source_dir) = start("-node=a -server -bootstrap");
    write(&source, "saved", 1);
    let source_id = cluster_id(&source_dir);
    succeeds(source_dir.path(), "snapshot save a.snap", &[("CONSUL_HTTP_ADDR", &source.http())]);
    let (mut server, dir) =
        start(&format!("-node=a -server -bootstrap -bootstrap-snapshot={}/a.snap", source_dir.path().display()));
    let id = cluster_id(&dir);
    assert_ne!(id, source_id);
    succeeds(source_dir.path(), "snapshot restore a.snap", &[("CONSUL_HTTP_ADDR", &server.http())]);
    write(&server, "later", 1);
    server.stop(Signal::TERM);
    let data = dir.path().join("data");
    fs::remove_file(data.join("cluster-id")).unwrap();
    fs::copy(data.join("raft/peers.info.json"), data.join("raft/peers.json")).unwrap();
    server.restart();
    assert_eq!(cluster_id(&dir), id);
}

#[test]
#[ignore = "needs a real Consul"]
fn a_server_restarts_and_rejoins_although_it_is_told_to_join_a_consul_server() {
    let mut cluster = Cluster::launch(&[3, 3, 3]);
    write(&cluster.servers[0], "ours", 5);
    cluster.dirs.iter().for_each(|dir| drop(cluster_id(dir)));
    kill(&mut cluster, &[1, 2]);
    let consul = RealConsul::launch_at(cluster.servers[2].address.clone(), &program(), &["-dev", "-node=late"]);
    eventually("Consul's gossip", || std::net::TcpStream::connect((&*consul.ip, 8301)), Result::is_ok).unwrap();
    cluster.servers[1].start_again();
    let server = &cluster.servers[1];
    eventually("the refusal", || server.log(), |log| log.contains("is a HashiCorp Consul server"));
    write(server, "after", 5);
    has(server, "ours", 5, "&consistent");
}
