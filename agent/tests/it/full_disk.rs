//! Servers with a full disk: reads work, writes fail with the cause, and succeed again when there is space.

use std::io::{Read, Write};
use std::net::TcpStream;
use std::path::Path;
use std::time::Duration;

use rustix::process::Signal;

use crate::support::{Agent, SmallDisk, eventually, own_address, scratch};

/// The size of the test's values, of which a few fill a log segment of 64 MiB.
const VALUE_BYTES: usize = 4 << 20;
/// Space for a first log segment that takes a few of these values.
const DISK_MIB: u32 = 100;
/// Space for everything that a cluster writes while this disk is full.
const CLUSTER_DISK_MIB: u32 = 320;

/// Returns the arguments of a server with this data directory.
fn arguments(dir: &Path, data: &Path, name: &str) -> Vec<String> {
    let config = dir.join("config.json");
    std::fs::write(&config, format!(r#"{{"limits": {{"kv_max_value_size": {VALUE_BYTES}}}}}"#)).expect("a file");
    let data = data.display();
    let config = config.display();
    vec!["-server".to_owned(), format!("-node={name}"), format!("-data-dir={data}"), format!("-config-file={config}")]
}

fn launch(address: String, dir: &Path, mut arguments: Vec<String>, more: &[String]) -> Agent {
    arguments.extend(more.iter().cloned());
    let arguments: Vec<&str> = arguments.iter().map(String::as_str).collect();
    Agent::launch_at(address, None, dir, &arguments)
}

#[test]
#[ignore = "needs root"]
fn a_log_on_a_large_tmpfs_leaves_most_of_a_small_container_to_the_heap() {
    const CONTAINER_BYTES: u64 = 64 << 20;
    let dir = scratch();
    // The agent finds the limit in these files, whichever version of control groups the host has.
    let groups = SmallDisk::new("/sys/fs/cgroup".into(), 1);
    std::fs::create_dir(groups.path.join("memory")).expect("a directory");
    for file in ["memory.max", "memory/memory.limit_in_bytes"] {
        std::fs::write(groups.path.join(file), CONTAINER_BYTES.to_string()).expect("a file");
    }
    let disk = SmallDisk::new(dir.path().join("disk"), 4_096);
    let agent = lone_server(dir.path(), &disk);
    assert_eq!(agent.put("/v1/kv/key", "1").body.trim(), "true");
    let space = rustix::fs::statvfs(&disk.path).expect("its sizes");
    let used_bytes = (space.f_blocks - space.f_bfree) * space.f_frsize;
    assert!(used_bytes < CONTAINER_BYTES / 4, "{used_bytes} bytes");
}

#[test]
#[ignore = "needs root"]
fn a_server_on_a_full_disk_answers_reads_and_takes_writes_again_once_there_is_room() {
    let dir = scratch();
    let disk = SmallDisk::new(dir.path().join("disk"), DISK_MIB);
    let mut agent = lone_server(dir.path(), &disk);
    assert_eq!(agent.put("/v1/kv/before", "1").body.trim(), "true");
    disk.fill();
    let mut written = 0;
    // The preallocated segment still accepts writes.
    for bytes in [VALUE_BYTES, 64 << 10, 1] {
        let value = "v".repeat(bytes);
        let refused = loop {
            let answer = agent.put(&format!("/v1/kv/written/{written}"), &value);
            if answer.status != 200 {
                break answer;
            }
            written += 1;
        };
        let reason = format!("no space for the Raft log in {}", disk.path.display());
        assert!(refused.status == 500 && refused.body.contains(&reason), "{refused:?}");
        assert!(refused.body.contains("make room on that disk of server one"), "{refused:?}");
    }
    for how in ["", "?stale", "?consistent"] {
        assert_eq!(agent.get(&format!("/v1/kv/before{how}")).status, 200, "{how}");
    }
    let service = r#"{"Name": "web"}"#;
    let refused = agent.put("/v1/agent/service/register", service);
    assert!(refused.status == 500 && refused.body.contains("No space left"), "{refused:?}");
    // The server also starts with a full disk.
    agent.stop(Signal::KILL);
    agent.restart();
    assert_eq!(agent.get("/v1/kv/before").status, 200);
    disk.make_room();
    eventually("a write", || agent.put("/v1/kv/after", "1").body, |body| body.trim() == "true");
    assert_eq!(agent.put("/v1/agent/service/register", service).status, 200);
    agent.stop(Signal::KILL);
    agent.restart();
    let keys = agent.get("/v1/kv/?keys").json();
    assert_eq!(keys.as_array().map(Vec::len), Some(written + 2), "every write that was acknowledged, and no other");
}

#[test]
#[ignore = "needs root"]
fn a_leader_whose_disk_is_full_hands_over_and_catches_up_once_there_is_room() {
    let dir = scratch();
    let disk = SmallDisk::new(dir.path().join("disk"), CLUSTER_DISK_MIB);
    let addresses: Vec<String> = (0..3).map(|_| own_address()).collect();
    let mut more = vec!["-bootstrap-expect=3".to_owned()];
    more.extend(addresses.iter().map(|address| format!("-retry-join={address}")));
    let dirs: Vec<_> = (0..3).map(|_| scratch()).collect();
    let server = |at: usize| {
        let dir = dirs[at].path();
        let data = if at == 0 { disk.path.join("data") } else { dir.join("data") };
        launch(addresses[at].clone(), dir, arguments(dir, &data, &format!("n{at}")), &more)
    };
    let servers: Vec<Agent> = (0..3).map(server).collect();
    servers.iter().for_each(Agent::wait_for_http);
    let leads = |at: usize| servers[1].get("/v1/status/leader").body.contains(&format!("{}:", addresses[at]));
    let id = servers[0].get("/v1/agent/self").json()["Config"]["NodeID"].as_str().expect("an ID").to_owned();
    let handed = || {
        let is_led = leads(0);
        if !is_led {
            servers[1].post(&format!("/v1/operator/raft/transfer-leader?id={id}"));
        }
        is_led
    };
    eventually("the small disk's server leads", handed, |is_led| *is_led);
    disk.fill();
    let value = "v".repeat(VALUE_BYTES);
    let mut written = 0;
    let mut write = || {
        written += 1;
        let answer = servers[1].put(&format!("/v1/kv/written/{written}"), &value);
        assert_eq!(answer.body.trim(), "true", "write {written}: {answer:?}; log:\n{}", servers[0].log());
    };
    while leads(0) {
        write();
    }
    // Write more than fits on the full disk.
    (0..20).for_each(|_| write());
    let last = format!("/v1/kv/written/{written}?stale");
    assert_eq!(servers[0].get("/v1/kv/written/1?stale").status, 200);
    assert_eq!(servers[0].get(&last).status, 404);
    disk.make_room();
    eventually("all that was written", || servers[0].get(&last).status, |status| *status == 200);
}

#[test]
#[ignore = "needs root"]
fn a_new_server_names_the_space_that_its_log_needs() {
    let dir = scratch();
    let disk = SmallDisk::new(dir.path().join("disk"), 1);
    std::fs::write(disk.path.join("ballast"), vec![1; 900 << 10]).expect("a file");
    let arguments = arguments(dir.path(), &disk.path.join("data"), "one");
    let mut agent = launch(own_address(), dir.path(), arguments, &["-bootstrap".to_owned()]);
    let ended = agent.ended();
    assert!(ended.code == Some(1) && ended.output.contains("takes 256 KiB of disk space"), "{ended:?}");
}

fn lone_server(dir: &Path, disk: &SmallDisk) -> Agent {
    let more = ["-bootstrap", r#"-hcl=autopilot { server_stabilization_time = "0s" }"#].map(str::to_owned);
    let agent = launch(own_address(), dir, arguments(dir, &disk.path.join("data"), "one"), &more);
    agent.wait_for_http();
    agent.wait_for_leader();
    agent
}

/// Waits until any two servers are a quorum. The last promotion needs both earlier voters until it is committed, which a
/// later write proves.
fn wait_for_three_voters(leader: &Agent) {
    leader.wait_for_voters(3);
    assert_eq!(leader.put("/v1/kv/promoted", "").body.trim(), "true");
}

fn rewrite_key(agent: &Agent, value_bytes: usize, times: usize) {
    let value = "v".repeat(value_bytes);
    for write in 0..times {
        let answer = agent.put("/v1/kv/key", &value);
        assert_eq!(answer.body.trim(), "true", "write {write}: {answer:?}; log:\n{}", agent.log());
    }
}

#[test]
#[ignore = "needs root"]
fn a_key_that_is_rewritten_does_not_fill_a_small_disk() {
    for (disk_mib, value_bytes, times) in [(8, 15_000, 2_000), (100, 500_000, 600)] {
        let dir = scratch();
        let disk = SmallDisk::new(dir.path().join("disk"), disk_mib);
        let mut agent = lone_server(dir.path(), &disk);
        rewrite_key(&agent, value_bytes, times);
        agent.put("/v1/kv/key", "last");
        agent.stop(Signal::KILL);
        agent.restart();
        assert_eq!(agent.get("/v1/kv/key?raw").body, "last");
    }
}

#[test]
#[ignore = "needs root"]
fn a_server_whose_disk_was_filled_by_others_makes_room_in_its_log() {
    let dir = scratch();
    let disk = SmallDisk::new(dir.path().join("disk"), DISK_MIB);
    let agent = lone_server(dir.path(), &disk);
    rewrite_key(&agent, 100_000, 600);
    disk.fill();
    rewrite_key(&agent, 100_000, 1_500);
}

#[test]
#[ignore = "needs root"]
fn writes_fail_with_the_cause_while_the_disks_of_both_followers_are_full() {
    let dir = scratch();
    let disk = SmallDisk::new(dir.path().join("disk"), CLUSTER_DISK_MIB);
    let dirs: Vec<_> = (0..3).map(|_| scratch()).collect();
    let first = own_address();
    let server = |at: usize| {
        let data = if at == 0 { dirs[0].path().join("data") } else { disk.path.join(at.to_string()) };
        let (address, role) = match at {
            0 => (first.clone(), "-bootstrap".to_owned()),
            _ => (own_address(), format!("-retry-join={first}")),
        };
        let more = [role, r#"-hcl=autopilot { server_stabilization_time = "0s" }"#.to_owned()];
        launch(address, dirs[at].path(), arguments(dirs[at].path(), &data, &format!("n{at}")), &more)
    };
    let servers: Vec<Agent> = (0..3).map(server).collect();
    servers.iter().for_each(Agent::wait_for_http);
    wait_for_three_voters(&servers[0]);
    disk.fill();
    let value = "v".repeat(VALUE_BYTES);
    let refused = (0..64).map(|_| servers[0].put("/v1/kv/large", &value)).find(|answer| answer.status != 200);
    let refused = refused.expect("the segments fill up");
    assert!(refused.body.contains("no quorum can store writes: the disk is full on n"), "{refused:?}");
    disk.make_room();
    eventually("a write", || servers[0].put("/v1/kv/after", "1").body, |body| body.trim() == "true");
}

#[test]
#[ignore = "needs root"]
fn a_paused_follower_does_not_fill_the_disk_of_its_leader() {
    let dir = scratch();
    let disk = SmallDisk::new(dir.path().join("disk"), 16);
    let leader = lone_server(dir.path(), &disk);
    let dirs = [scratch(), scratch()];
    let more = [format!("-retry-join={}", leader.address)];
    let followers = [0, 1].map(|at| {
        let dir = dirs[at].path();
        launch(own_address(), dir, arguments(dir, &dir.join("data"), &format!("n{at}")), &more)
    });
    followers.iter().for_each(Agent::wait_for_http);
    wait_for_three_voters(&leader);
    followers[0].signal(Signal::STOP);
    rewrite_key(&leader, 200_000, 300);
    followers[0].signal(Signal::CONT);
    leader.put("/v1/kv/key", "last");
    eventually("the last write", || followers[0].get("/v1/kv/key?raw&stale").body, |body| body == "last");
    assert!(!leader.log().contains("no space for the Raft log"), "{}", leader.log());
}

#[test]
#[ignore = "needs root"]
fn the_results_of_transactions_do_not_keep_a_snapshot_from_fitting() {
    let dir = scratch();
    let disk = SmallDisk::new(dir.path().join("disk"), 32);
    let agent = lone_server(dir.path(), &disk);
    for key in 0..10 {
        assert_eq!(agent.put(&format!("/v1/kv/tree/{key}"), &"v".repeat(100_000)).status, 200);
    }
    // Only concurrent writes have writers of their own, and each writer keeps one result.
    let body = r#"[{"KV": {"Verb": "set", "Key": "a"}}, {"KV": {"Verb": "get-tree", "Key": "tree/"}}]"#;
    let request = format!("PUT /v1/txn HTTP/1.1\r\nHost: x\r\nConnection: close\r\nContent-Length: {}", body.len());
    agent.signal(Signal::STOP);
    let mut streams: Vec<_> = (0..80).map(|_| TcpStream::connect(agent.http()).expect("a connection")).collect();
    streams.iter_mut().for_each(|stream| write!(stream, "{request}\r\n\r\n{body}").expect("sent"));
    agent.signal(Signal::CONT);
    for mut stream in streams {
        let mut answer = String::new();
        stream.read_to_string(&mut answer).expect("an answer");
        assert!(answer.starts_with("HTTP/1.1 200"), "{answer:.300}");
    }
    rewrite_key(&agent, 100_000, 600);
    assert!(!agent.log().contains("failed to write a snapshot"), "{}", agent.log());
}

#[test]
#[ignore = "needs root"]
fn a_follower_with_room_for_three_snapshots_installs_that_of_its_leader() {
    const STATE_VALUES: usize = 52;
    let dir = scratch();
    let disk = SmallDisk::new(dir.path().join("disk"), DISK_MIB);
    let dirs: Vec<_> = (0..3).map(|_| scratch()).collect();
    let first = own_address();
    let settings = r#"-hcl=autopilot { server_stabilization_time = "0s" cleanup_dead_servers = false }
        raft_snapshot_threshold = 1 raft_snapshot_interval = "1s" raft_trailing_logs = 1"#;
    let server = |at: usize| {
        let data = if at == 2 { disk.path.join("data") } else { dirs[at].path().join("data") };
        let (address, role) = match at {
            0 => (first.clone(), "-bootstrap".to_owned()),
            _ => (own_address(), format!("-retry-join={first}")),
        };
        let arguments = arguments(dirs[at].path(), &data, &format!("n{at}"));
        launch(address, dirs[at].path(), arguments, &[role, settings.to_owned()])
    };
    let [leader, other, mut follower] = [0, 1, 2].map(server);
    [&leader, &other, &follower].into_iter().for_each(Agent::wait_for_http);
    wait_for_three_voters(&leader);
    for key in 0..STATE_VALUES {
        assert_eq!(leader.put(&format!("/v1/kv/state/{key}"), &"v".repeat(500 << 10)).status, 200);
    }
    let write_until_more_snapshots = |agent: &Agent, more: usize| {
        let count = || agent.log().matches("snapshot complete").count();
        let before = count();
        let write = || leader.put("/v1/kv/key", "");
        eventually("further snapshots", write, |_| count() >= before + more);
    };
    write_until_more_snapshots(&follower, 3);
    follower.stop(Signal::KILL);
    write_until_more_snapshots(&leader, 4);
    leader.put("/v1/kv/key", "last");
    let earlier_log = follower.log().len();
    follower.start_again();
    let log = || follower.log().split_off(earlier_log);
    eventually("the installation", log, |log| log.contains("installed the snapshot"));
    eventually("the last write", || follower.get("/v1/kv/key?raw&stale").body, |body| body == "last");
}

#[test]
fn a_server_without_file_descriptors_names_that_cause() {
    let dir = scratch();
    let arguments = arguments(dir.path(), &dir.path().join("data"), "one");
    let agent = launch(own_address(), dir.path(), arguments, &["-bootstrap".to_owned()]);
    agent.wait_for_http();
    agent.wait_for_leader();
    // One connection for all requests: the agent cannot accept another one.
    let mut stream = TcpStream::connect(agent.http()).expect("a connection");
    stream.set_read_timeout(Some(Duration::from_secs(60))).expect("a time limit");
    let mut put = |value: &str| {
        let head = format!("PUT /v1/kv/k HTTP/1.1\r\nHost: x\r\nContent-Length: {}\r\n\r\n", value.len());
        stream.write_all((head + value).as_bytes()).expect("sent");
        let mut answer = [0; 1_024];
        let length = stream.read(&mut answer).expect("an answer");
        String::from_utf8_lossy(&answer[..length]).into_owned()
    };
    put("");
    agent.limit_descriptors(Some(3));
    let value = "v".repeat(VALUE_BYTES);
    let refused = (0..64).map(|_| put(&value)).find(|answer| !answer.starts_with("HTTP/1.1 200"));
    let refused = refused.expect("the segments fill up");
    assert!(refused.contains("no file descriptor for the Raft log") && refused.contains("open files"), "{refused}");
}
