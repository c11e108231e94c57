//! Servers whose identity changed: new or swapped addresses, restored or copied data directories, removed and
//! isolated servers.

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;

use rustix::process::Signal;

use crate::recovery::{has, id, kill, write};
use crate::support::Cluster;
use crate::support::Lan;
use crate::support::{Agent, eventually, own_address, scratch, simulate};

/// Stops all servers and restarts each one at its address in `to`.
fn move_all(cluster: &mut Cluster, to: &[String]) {
    kill(cluster, &[0, 1, 2]);
    let from: Vec<String> = cluster.servers.iter().map(|server| server.address.clone()).collect();
    let moves: BTreeMap<String, String> = from.into_iter().zip(to.iter().cloned()).collect();
    cluster.servers.iter_mut().for_each(|server| server.launch_again_moved(&moves));
    cluster.servers.iter().for_each(Agent::wait_for_http);
}

/// Returns the addresses in Raft's configuration, in the order of the servers.
fn configured(cluster: &Cluster, asked: usize) -> Vec<String> {
    let answer = cluster.servers[asked].get("/v1/operator/raft/configuration?stale").json();
    let servers = answer["Servers"].as_array().cloned().unwrap_or_default();
    let address = |at: usize| {
        let id = id(cluster, at);
        let server = servers.iter().find(|server| server["ID"] == id.trim());
        server.and_then(|server| server["Address"].as_str()).unwrap_or_default().to_owned()
    };
    (0..cluster.servers.len()).map(address).collect()
}

#[test]
fn three_servers_with_new_addresses_and_then_with_each_others_find_a_leader() {
    simulate!();
    let mut cluster = Cluster::launch(&[3, 3, 3]);
    let leader = cluster.leader(None);
    cluster.wait_for_voters(leader, 3);
    write(&cluster.servers[leader], "first", 5);
    let new = [own_address(), own_address(), own_address()];
    let swapped = [new[1].clone(), new[2].clone(), new[0].clone()];
    for (name, to) in [("moved", new), ("swapped", swapped)] {
        move_all(&mut cluster, &to);
        write(&cluster.servers[0], name, 5);
        let expected: Vec<String> = to.iter().map(|address| format!("{address}:8300")).collect();
        for at in 0..3 {
            eventually("the new addresses in the configuration", || configured(&cluster, at), |seen| *seen == expected);
            has(&cluster.servers[at], "first", 5, "&stale");
            has(&cluster.servers[at], name, 5, "&stale");
        }
    }
}

pub(crate) fn copy(from: &Path, to: &Path) {
    fs::create_dir_all(to).expect("made");
    for entry in fs::read_dir(from).expect("a directory") {
        let entry = entry.expect("an entry");
        let target = to.join(entry.file_name());
        if entry.file_type().expect("a type").is_dir() {
            copy(&entry.path(), &target);
        } else {
            fs::copy(entry.path(), target).expect("copied");
        }
    }
}

#[test]
fn a_server_whose_data_is_an_older_copy_catches_up_and_counts_again() {
    simulate!();
    let mut cluster = Cluster::launch(&[3, 3, 3]);
    let leader = cluster.leader(None);
    cluster.wait_for_voters(leader, 3);
    let restored = (leader + 1) % 3;
    let other = (leader + 2) % 3;
    let data = cluster.dirs[restored].path().join("data");
    let backup = cluster.dirs[restored].path().join("backup");
    kill(&mut cluster, &[restored]);
    copy(&data, &backup);
    cluster.servers[restored].start_again();
    write(&cluster.servers[leader], "newer", 40);
    has(&cluster.servers[restored], "newer", 40, "&stale");
    kill(&mut cluster, &[restored]);
    fs::remove_dir_all(&data).expect("removed");
    fs::rename(&backup, &data).expect("restored");
    cluster.servers[restored].start_again();
    has(&cluster.servers[restored], "newer", 40, "&stale");
    let log = cluster.servers[restored].log();
    assert!(log.contains("this server has lost entries of its Raft log that it had acknowledged"), "{log}");
    let restored_id = id(&cluster, restored);
    let health = || {
        let answer = cluster.servers[leader].get("/v1/operator/autopilot/health").json();
        let servers = answer["Servers"].as_array().cloned().unwrap_or_default();
        let of = |id: &str| servers.iter().find(|server| server["ID"] == id.trim()).cloned().unwrap_or_default();
        let one = of(&restored_id);
        let all = of(&id(&cluster, leader));
        (one["Healthy"] == true, one["LastIndex"] == all["LastIndex"])
    };
    eventually("its health, with all entries", health, |seen| *seen == (true, true));
    kill(&mut cluster, &[other]);
    write(&cluster.servers[leader], "after", 5);
    has(&cluster.servers[restored], "after", 5, "&stale");
}

#[test]
fn a_copied_server_is_refused_with_what_to_do_and_the_first_keeps_its_seat() {
    simulate!();
    let mut cluster = Cluster::launch(&[3, 3, 3]);
    let leader = cluster.leader(None);
    cluster.wait_for_voters(leader, 3);
    let first = (leader + 1) % 3;
    let dir = scratch();
    kill(&mut cluster, &[first]);
    copy(&cluster.dirs[first].path().join("data"), &dir.path().join("data"));
    cluster.servers[first].start_again();
    write(&cluster.servers[first], "before", 5);
    let before = configured(&cluster, leader);
    let data = format!("-data-dir={}", dir.path().join("data").display());
    let join = format!("-retry-join={}", cluster.servers[leader].address);
    let mut second = Agent::launch(dir.path(), &["-server", "-node=copy", &data, &join]);
    let what_to_do = "is a copy of that of another server, and lacks what that one has acknowledged since: move it";
    assert_eq!(second.ended().code, Some(1));
    assert!(second.log().contains(what_to_do), "{}", second.log());
    let log = cluster.servers[leader].log();
    assert!(!log.contains("updating the address or name of a server"), "{log}");
    assert_eq!(configured(&cluster, leader), before);
    write(&cluster.servers[first], "after", 5);
    has(&cluster.servers[first], "after", 5, "&stale");
    // The copy must refuse to start even while its original is down, since it could elect a leader that lacks these
    // writes.
    kill(&mut cluster, &[first]);
    let again = second.refused_again();
    assert!(again.code == Some(1) && again.output.contains(what_to_do), "{again:?}");
}

#[test]
fn a_server_that_has_just_been_killed_can_be_forced_out_and_is_handed_no_leadership() {
    simulate!();
    let mut cluster = Cluster::launch(&[3, 3, 3]);
    let leader = cluster.leader(None);
    cluster.wait_for_voters(leader, 3);
    let dead = (leader + 1) % 3;
    let other = (leader + 2) % 3;
    let dead_id = id(&cluster, dead);
    let name = format!("n{dead}");
    let force = format!("/v1/agent/force-leave/{name}");
    let status = |cluster: &Cluster| {
        let members = cluster.servers[other].get("/v1/agent/members").json();
        let all = members.as_array().cloned().unwrap_or_default();
        all.iter().find(|member| member["Name"] == *name).and_then(|member| member["Status"].as_u64())
    };
    assert_eq!(cluster.servers[other].put(&force, "").status, 200);
    assert_eq!(status(&cluster), Some(1), "one that is alive stays");
    cluster.servers[dead].signal(Signal::KILL);
    cluster.servers[dead].ended();
    let path = format!("/v1/operator/raft/transfer-leader?id={}", dead_id.trim());
    let answer = cluster.servers[leader].post(&path);
    assert!(answer.status == 500 && !answer.body.contains("Success"), "{answer:?}");
    assert_eq!(cluster.leader(Some(dead)), leader);
    assert_eq!(cluster.servers[other].put(&force, "").status, 200);
    assert_eq!(status(&cluster), Some(3), "it has left");
}

#[test]
fn a_leader_that_is_cut_off_says_so_and_answers_again_when_the_network_does() {
    simulate!();
    let lan = Lan::new(3);
    let cluster = Cluster::launch_on(&lan);
    let leader = cluster.leader(None);
    cluster.wait_for_voters(leader, 3);
    let others: Vec<usize> = (0..3).filter(|at| *at != leader).collect();
    lan.part(&[leader], &others);
    let cut_off = || cluster.servers[leader].log();
    eventually("the loss of its leadership", cut_off, |log| log.contains("cluster leadership lost"));
    cluster.leader(Some(leader));
    lan.heal();
    write(&cluster.servers[leader], "after", 5);
    has(&cluster.servers[leader], "after", 5, "&consistent");
}
