//! The cluster ID, the servers of other clusters, and the ways in which tutorials start a cluster.

use std::collections::BTreeMap;
use std::fs;
use std::io::{Read, Write};
use std::net::TcpStream;
use std::time::Duration;

use rustix::process::Signal;
use serde_json::{Value, json};
use shared_events::cluster_id::{ClusterId, Kinship};
use shared_events::consul_server::{CLUSTER_TAG, STRANGER_MESSAGE};
use tempfile::TempDir;
use uuid::Uuid;

use crate::identity::copy;
use crate::recovery::{has, id, kill, write};
use crate::support::Cluster;
use crate::support::pool::seen_by;
use crate::support::real_consul::{RealConsul, program};
use crate::support::{Agent, Stream, eventually, own_address, scratch, simulate, throughout};
use crate::tls::succeeds;

/// Starts an agent with `flags` and a new data directory. A `-dev` agent gets one only if `flags` contain a bare
/// `-data-dir`.
fn start(flags: &str) -> (Agent, TempDir) {
    let dir = scratch();
    let data = format!("-data-dir={}", dir.path().join("data").display());
    let mut flags: Vec<&str> = flags.split(' ').collect();
    flags.push(r#"-hcl=autopilot { server_stabilization_time = "1s" }"#);
    if !flags.contains(&"-dev") || flags.contains(&"-data-dir") {
        flags.retain(|flag| *flag != "-data-dir");
        flags.push(&data);
    }
    (Agent::start(dir.path(), &flags), dir)
}

#[track_caller]
fn cluster_id(dir: &TempDir) -> String {
    eventually("the cluster ID", || fs::read_to_string(dir.path().join("data/cluster-id")), Result::is_ok).unwrap()
}

/// The tags that the server announces in the LAN pool. Consul's API leaves out those that Quorate adds.
#[track_caller]
fn own_tags(server: &Agent) -> Value {
    let (_, mut stream) = Stream::open(&server.http(), "/v1/agent/events?kind=member", None).expect("a stream");
    let mut members = stream.until(|event, _| event == "snapshot-end").into_iter().map(|(.., member)| member);
    let own = members.find(|member| member["Pool"] == "lan" && member["Address"] == server.address);
    own.map(|member| member["Tags"].clone()).unwrap_or_default()
}

/// Waits until the server announces its cluster ID in gossip. Its log and its data directory may have the ID earlier.
#[track_caller]
pub(crate) fn wait_for_id(server: &Agent) {
    let has_id = |tags: &Value| tags[CLUSTER_TAG].as_str().is_some_and(|id| id.parse::<Uuid>().is_ok());
    eventually("the cluster ID", || own_tags(server), has_id);
}

fn join_status(at: &Agent, to: &Agent) -> u16 {
    at.put(&format!("/v1/agent/join/{}", to.address), "").status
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
    simulate!();
    check_three_servers_elect("-dev", "-dev");
    check_three_servers_elect("-dev -bootstrap-expect=1", "-dev");
    check_three_servers_elect("-dev -data-dir", "-dev -data-dir");
}

#[test]
fn running_dev_agents_become_one_cluster_unless_both_hold_data() {
    simulate!();
    for flags in ["-dev", "-dev -data-dir"] {
        let [(a, _a), (b, _b), (c, _c), (d, _d)] =
            ["a", "b", "c", "d"].map(|name| start(&format!("-node={name} {flags}")));
        [&a, &b, &c, &d].into_iter().for_each(wait_for_id);
        write(&a, "first", 1);
        write(&d, "other", 1);
        for (agent, service) in [(&b, r#"{"Name": "at-b"}"#), (&c, r#"{"Name": "at-c"}"#)] {
            assert_eq!(agent.put("/v1/agent/service/register", service).status, 200);
        }
        assert_eq!([join_status(&b, &a), join_status(&a, &c), join_status(&d, &a)], [200, 200, 500], "{flags}");
        for agent in [&a, &b, &c] {
            has(agent, "first", 1, "");
            let services = || agent.get("/v1/catalog/services").body;
            eventually("the services of both", services, |list| list.contains("at-b") && list.contains("at-c"));
        }
        has(&d, "other", 1, "");
    }
}

#[test]
fn a_wiped_server_with_bootstrap_returns_to_its_cluster() {
    simulate!();
    let second_address = own_address();
    let (mut first, dir) = start(&format!("-node=a -server -bootstrap -retry-join={second_address}"));
    let join = format!("-server -join={}", first.address);
    let second_dir = scratch();
    let data = format!("-data-dir={}", second_dir.path().join("data").display());
    let flags: Vec<&str> = join.split(' ').chain(["-node=b", &data]).collect();
    let second = Agent::launch_at(second_address, None, second_dir.path(), &flags);
    let (third, _third_dir) = start(&format!("-node=c {join}"));
    write(&first, "before", 3);
    let voters = || third.get("/v1/operator/raft/configuration").body.matches(r#""Voter":true"#).count();
    eventually("three voters", voters, |count| *count == 3);
    first.stop(Signal::KILL);
    fs::remove_dir_all(dir.path().join("data")).unwrap();
    first.start_again();
    has(&first, "before", 3, "&stale");
    assert_eq!(cluster_id(&dir), cluster_id(&second_dir), "{}", second.log());
}

#[test]
fn a_wiped_server_with_bootstrap_gives_up_its_cluster_only_while_that_is_empty() {
    simulate!();
    for is_used in [false, true] {
        let (mut other, other_dir) = start("-node=b -server -bootstrap");
        let retry_join = format!("-retry-join={} -retry-interval=200ms", other.address);
        let (client, client_dir) = start(&format!("-node=client {retry_join}"));
        write(&client, "before", 3);
        let id = cluster_id(&client_dir);
        other.stop(Signal::KILL);
        let (mut wiped, _wiped_dir) = start(&format!("-node=a -server -bootstrap {retry_join}"));
        wait_for_id(&wiped);
        if is_used {
            write(&wiped, "new", 1);
        }
        wiped.stop(Signal::KILL);
        wiped.start_again();
        // Restart the other server without `-bootstrap`, because a leader with that flag adds no second server that has
        // it.
        let data = format!("-data-dir={}", other_dir.path().join("data").display());
        let _other = Agent::launch_at(other.address.clone(), None, other_dir.path(), &["-node=b", "-server", &data]);
        if is_used {
            wait_until_shut_out(&wiped, "b");
            has(&wiped, "new", 1, "");
        } else {
            let has_returned = format!("this agent belongs to a cluster: id={}", id.trim());
            eventually("the cluster's ID", || wiped.log(), |log| log.contains(&has_returned));
            has(&wiped, "before", 3, "&stale");
        }
        has(&client, "before", 3, "");
        assert_eq!(cluster_id(&other_dir), id);
    }
}

#[test]
fn a_client_moves_to_a_restored_server_with_one_join_when_its_own_is_silent() {
    simulate!();
    let (old, _old_dir) = start("-node=a -server -bootstrap");
    let (client, client_dir) = start(&format!("-node=client -join={}", old.address));
    let (new, new_dir) = start("-node=a -server -bootstrap");
    assert_ne!(cluster_id(&client_dir), cluster_id(&new_dir));
    write(&new, "new", 1);
    let refusal = new.put(&format!("/v1/agent/join/{}", client.address), "");
    assert!(refusal.status == 500 && refusal.body.contains("stop all servers of the old one"), "{}", refusal.body);
    old.signal(Signal::STOP);
    assert_eq!(join_status(&new, &client), 200);
    has(&client, "new", 1, "");
    old.signal(Signal::CONT);
    write(&client, "later", 1);
    has(&new, "later", 1, "");
}

#[test]
fn a_client_that_is_pointed_at_another_cluster_joins_it_after_a_minute() {
    simulate!();
    let (first, _first_dir) = start("-node=a -server -bootstrap");
    let (second, _second_dir) = start("-node=b -server -bootstrap");
    wait_for_id(&second);
    write(&second, "second", 1);
    let (mut client, dir) = start(&format!("-node=client -join={}", first.address));
    cluster_id(&dir);
    client.stop(Signal::TERM);
    let data = format!("-data-dir={}", dir.path().join("data").display());
    let join = format!("-retry-join={}", second.address);
    let client = Agent::start(dir.path(), &["-node=client", &data, &join, "-retry-max=2", "-retry-interval=1s"]);
    let read = || client.get("/v1/kv/?keys").status;
    throughout(Duration::from_secs(45), "the wait for its own server", read, |status| *status == 500);
    has(&client, "second", 1, "");
}

#[test]
fn two_clusters_at_the_join_addresses_are_a_critical_condition_until_one_stops() {
    simulate!();
    let (mut first, first_dir) = start("-node=a -server -bootstrap");
    let (mut second, second_dir) = start("-node=b -server -bootstrap");
    let ids = [&first_dir, &second_dir].map(cluster_id);
    let (client, client_dir) =
        start(&format!("-node=client -retry-join={} -retry-join={}", first.address, second.address));
    let conditions = || client.get("/v1/operator/conditions").body;
    let body = eventually("the condition", conditions, |body| body.contains("two-clusters"));
    assert!(body.contains("critical") && ids.iter().all(|id| body.contains(&id[..8])), "{body}");
    let other = if cluster_id(&client_dir) == ids[0] { &mut second } else { &mut first };
    other.stop(Signal::KILL);
    eventually("the end of the condition", conditions, |body| !body.contains("two-clusters"));
}

#[test]
fn copies_that_are_recovered_at_new_addresses_are_a_cluster_of_their_own() {
    simulate!();
    let mut cluster = Cluster::launch(&[3, 3, 3]);
    cluster.wait_for_voters(cluster.leader(None), 3);
    write(&cluster.servers[0], "before", 3);
    let production_id = cluster_id(&cluster.dirs[0]);
    kill(&mut cluster, &[0, 1, 2]);
    let copies = [0, 1].map(|at| (scratch(), own_address(), id(&cluster, at)));
    let peer = |(_, address, id): &(_, String, String)| json!({"id": id.trim(), "address": format!("{address}:8300")});
    let peers = Value::from_iter(copies.iter().map(peer)).to_string();
    for ((dir, ..), original) in copies.iter().zip(&cluster.dirs) {
        copy(&original.path().join("data"), &dir.path().join("data"));
        fs::remove_file(dir.path().join("data/cluster-id")).ok();
        fs::write(dir.path().join("data/raft/peers.json"), &peers).unwrap();
    }
    cluster.servers.iter_mut().for_each(Agent::start_again);
    let staging = copies.iter().enumerate().map(|(at, (dir, address, _))| {
        let data = format!("-data-dir={}", dir.path().join("data").display());
        let join = format!("-retry-join={}", copies[0].1);
        Agent::launch_at(address.clone(), None, dir.path(), &["-server", &format!("-node=staging{at}"), &data, &join])
    });
    let staging: Vec<Agent> = staging.collect();
    write(&staging[0], "staging", 5);
    assert_eq!(cluster_id(&copies[0].0), cluster_id(&copies[1].0));
    assert_ne!(cluster_id(&copies[0].0), production_id);
    for (at, server) in cluster.servers.iter_mut().enumerate() {
        server.stop(Signal::TERM);
        server.start_again();
        write(server, &format!("round-{at}"), 1);
        assert_eq!(server.get("/v1/kv/staging/0?consistent").status, 404);
    }
    has(&staging[1], "before", 3, "");
}

#[test]
fn bootstrap_expect_on_the_first_server_is_enough() {
    simulate!();
    check_three_servers_elect("-server -bootstrap-expect=3", "-server");
}

#[test]
fn a_dev_agent_that_finds_nobody_leads() {
    simulate!();
    let (agent, _dir) = start("-dev -retry-join=127.0.0.1:1");
    agent.wait_for_leader();
}

#[test]
fn servers_and_clients_shut_strangers_out_and_both_sides_keep_their_keys() {
    simulate!();
    let cluster = Cluster::launch(&[3, 3, 3]);
    let server = &cluster.servers[0];
    let (client, client_dir) = start(&format!("-node=client -join={}", server.address));
    write(&client, "ours", 5);
    cluster.dirs.iter().for_each(|dir| assert_eq!(cluster_id(dir), cluster_id(&client_dir)));
    for target in [server, &client] {
        for (name, flags) in [("laptop", "-dev"), ("other", "-server -bootstrap"), ("n1", "-dev")] {
            // The `-dev` servers also try to join at their start, and must still end up with a cluster of their own.
            let join = if flags == "-dev" { format!(" -join={}", target.address) } else { String::new() };
            let (stranger, _dir) = start(&format!("-node={name} {flags}{join}"));
            wait_for_id(&stranger);
            write(&stranger, "theirs", 1);
            assert_eq!(join_status(&stranger, target), 500);
            wait_until_shut_out(target, &name.replace("n1", &format!("n1@{}", stranger.address)));
            assert_eq!(join_status(target, &stranger), 500);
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
    simulate!();
    let (mut server, dir) = start("-node=a -server -bootstrap");
    let (client, client_dir) = start(&format!("-node=client -join={}", server.address));
    let id = cluster_id(&client_dir);
    write(&client, "ours", 1);
    let (other, other_dir) = start(&format!("-node=b -server -join={}", server.address));
    // Wait for the second peer. A read would not show that the other server has the state, since it asks the leader
    // until then.
    let peers = || other.get("/v1/status/peers").body.matches(":8300").count();
    eventually("the second peer", peers, |count| *count == 2);
    assert_eq!(cluster_id(&other_dir), id);
    // Join the client to the second server, so that it learns of that server at once.
    assert_eq!(client.put(&format!("/v1/agent/join/{}", other.address), "").status, 200);
    server.stop(Signal::KILL);
    fs::remove_dir_all(dir.path().join("data")).unwrap();
    server.restart();
    assert_ne!(cluster_id(&dir), id);
    assert_eq!(client.get("/v1/kv/ours/0?stale&raw").body, "ours-0");
}

#[test]
fn the_id_outlasts_a_restore_while_new_servers_get_their_own_and_recovered_ones_a_successor() {
    simulate!();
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
    assert_eq!(cluster_id(&dir), id);
    server.stop(Signal::TERM);
    let data = dir.path().join("data");
    fs::remove_file(data.join("cluster-id")).unwrap();
    fs::copy(data.join("raft/peers.info.json"), data.join("raft/peers.json")).unwrap();
    server.restart();
    let [former, recovered] = [id, cluster_id(&dir)].map(|id| ClusterId::parse(id.trim()).unwrap());
    assert_eq!(former.kinship_of(recovered), Kinship::Successor);
}

#[test]
#[ignore = "needs a real Consul"]
fn a_server_restarts_and_rejoins_although_it_is_told_to_join_a_consul_server() {
    let mut cluster = Cluster::launch(&[3, 3, 3]);
    write(&cluster.servers[0], "ours", 5);
    cluster.dirs.iter().for_each(|dir| drop(cluster_id(dir)));
    kill(&mut cluster, &[1, 2]);
    let consul = RealConsul::launch_at(cluster.servers[2].address.clone(), &program(), &["-dev", "-node=late"]);
    eventually("Consul's gossip", || TcpStream::connect((&*consul.ip, 8301)), Result::is_ok).unwrap();
    cluster.servers[1].start_again();
    let server = &cluster.servers[1];
    eventually("the refusal", || server.log(), |log| log.contains("is a HashiCorp Consul server"));
    write(server, "after", 5);
    has(server, "ours", 5, "&consistent");
}

/// The body arrives after the server has decided to start over, or at any moment before.
#[test]
fn a_write_is_not_acknowledged_by_a_cluster_that_is_given_up() {
    simulate!();
    for body_after_ms in [0, 2, 5, 20, 150] {
        let (mut home, _home_dir) = start("-node=b -server -bootstrap");
        write(&home, "before", 1);
        home.stop(Signal::KILL);
        let (wiped, _dir) = start(&format!("-node=a -server -bootstrap -retry-join={}", home.address));
        wait_for_id(&wiped);
        let mut put = TcpStream::connect(wiped.http()).unwrap();
        put.write_all(b"PUT /v1/kv/late HTTP/1.1\r\nHost: a\r\nConnection: close\r\nContent-Length: 1\r\n\r\n")
            .unwrap();
        home.start_again();
        while !wiped.log().contains(STRANGER_MESSAGE) {
            std::thread::sleep(Duration::from_millis(2));
        }
        std::thread::sleep(Duration::from_millis(body_after_ms));
        let mut response = String::new();
        let is_answered = put.write_all(b"x").and_then(|()| put.read_to_string(&mut response)).is_ok();
        if is_answered && response.starts_with("HTTP/1.1 200") {
            throughout(Duration::from_secs(10), "the key", || wiped.get("/v1/kv/late?raw").body, |body| body == "x");
        } else {
            wiped.wait_for_http();
            has(&wiped, "before", 1, "");
        }
    }
}

#[test]
fn a_second_client_with_the_name_or_id_of_another_is_passive_until_that_has_ended() {
    simulate!();
    let (server, _dir) = start("-node=a -server -bootstrap");
    for (number, shares_name) in [(1, true), (2, false)] {
        let identity = |name: &str, id: u128| format!("-node={name} -node-id={}", Uuid::from_u128(id));
        let join = format!("-retry-join={} -retry-interval=2s", server.address);
        let name = format!("web-{number}");
        let (mut original, _original_dir) = start(&format!("{} {join}", identity(&name, number)));
        assert_eq!(original.put("/v1/agent/service/register", r#"{"Name": "web"}"#).status, 200);
        let instances = || server.get("/v1/health/service/web?passing").body;
        eventually("the service", instances, |body| body.contains(&original.address));
        let session = original.put("/v1/session/create", "").json()["ID"].as_str().unwrap().to_owned();
        let same = if shares_name { identity(&name, 9) } else { identity("clone", number) };
        let (mut second, _second_dir) = start(&format!("{same} {join}"));
        eventually("the advice", || second.log(), |log| log.contains("which therefore registers nothing"));
        second.stop(Signal::TERM);
        let is_unharmed = || {
            let has_session = server.get(&format!("/v1/session/info/{session}")).body.contains(&session);
            has_session && instances().contains(&original.address)
        };
        throughout(Duration::from_secs(5), "the original", is_unharmed, |is_unharmed| *is_unharmed);
        second.start_again();
        second.put("/v1/agent/service/register", r#"{"Name": "web"}"#);
        original.stop(Signal::TERM);
        eventually("the service of the second", instances, |body| body.contains(&second.address));
    }
}

#[test]
fn a_client_keeps_its_node_from_a_namesake_that_reaches_a_restarted_server_first() {
    simulate!();
    for owner_returns in [true, false] {
        let (mut server, dir) = start("-node=a -server -bootstrap");
        let flags = format!("-node=web -retry-join={}", server.address);
        let (owner, _owner_dir) = start(&flags);
        assert_eq!(owner.put("/v1/agent/service/register", r#"{"Name": "web"}"#).status, 200);
        let instances = |server: &Agent| server.get("/v1/health/service/web?passing").body;
        eventually("the service", || instances(&server), |body| body.contains(&owner.address));
        let session = owner.put("/v1/session/create", "").json()["ID"].as_str().unwrap().to_owned();
        owner.signal(Signal::STOP);
        server.stop(Signal::KILL);
        fs::remove_dir_all(dir.path().join("data/serf")).unwrap();
        server.restart();
        let (mut second, _second_dir) = start(&flags);
        eventually("the refusal", || server.log(), |log| log.contains("which keeps the name"));
        if !owner_returns {
            second.put("/v1/agent/service/register", r#"{"Name": "web"}"#);
            eventually("the service of the second", || instances(&server), |body| body.contains(&second.address));
            owner.signal(Signal::KILL);
            continue;
        }
        std::thread::sleep(Duration::from_secs(2));
        owner.signal(Signal::CONT);
        eventually("the advice", || second.log(), |log| log.contains("which therefore registers nothing"));
        second.stop(Signal::TERM);
        let is_unharmed = || {
            let has_session = server.get(&format!("/v1/session/info/{session}")).body.contains(&session);
            has_session && instances(&server).contains(&owner.address)
        };
        throughout(Duration::from_secs(90), "the owner", is_unharmed, |is_unharmed| *is_unharmed);
    }
}

#[test]
fn survivors_at_new_addresses_are_one_cluster_after_a_mistaken_peers_file_is_corrected() {
    simulate!();
    let mut cluster = Cluster::launch(&[3, 3, 3]);
    cluster.wait_for_voters(cluster.leader(None), 3);
    write(&cluster.servers[0], "before", 3);
    has(&cluster.servers[1], "before", 3, "&stale");
    kill(&mut cluster, &[0, 1, 2]);
    let moves: BTreeMap<_, _> = cluster.servers[..2].iter().map(|it| (it.address.clone(), own_address())).collect();
    let peer = |at: usize, address: &str| json!({"id": id(&cluster, at).trim(), "address": format!("{address}:8300")});
    let [first, second] = [0, 1].map(|at| peer(at, &moves[&cluster.servers[at].address]));
    let mistakes = [json!([first, peer(1, &cluster.servers[1].address)]), json!([first])];
    let recover = |cluster: &Cluster, at: usize, peers: &Value| {
        fs::write(cluster.dirs[at].path().join("data/raft/peers.json"), peers.to_string()).unwrap();
    };
    recover(&cluster, 0, &mistakes[0]);
    cluster.servers[0].launch_again_moved(&moves);
    cluster.servers[0].wait_for_http();
    for peers in [&mistakes[1], &json!([first, second])] {
        cluster.servers[0].stop(Signal::TERM);
        recover(&cluster, 0, peers);
        cluster.servers[0].start_again();
    }
    recover(&cluster, 1, &json!([first, second]));
    cluster.servers[1].launch_again_moved(&moves);
    write(&cluster.servers[1], "after", 1);
    has(&cluster.servers[0], "before", 3, "");
    let origin = cluster.dirs[0].path().join("data/raft/before-recovery.json");
    eventually("the end of the recovery", || origin.exists(), |exists| !exists);
}
