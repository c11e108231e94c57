//! The commands `data` and `secure install`, which prepare the files of a host's agent from its configuration.

use std::fs;
use std::os::unix::fs::{MetadataExt, PermissionsExt, chown, symlink};
use std::path::Path;
use std::process::Output;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};

use agent_tls::pki::{self, Request, Role, Validity};
use rustix::process::Signal;
use shared_time::WallTime;

use crate::support::{Agent, eventually, leader_among, own_address, run_command_with_input, scratch, simulate};
use crate::tls::{EndsWriter, succeeds, write};

/// A user without a name.
const USER: u32 = 54_321;

/// Writes the configuration directory `etc` of a host, whose data directory is `data`.
fn configure(host: &Path, settings: &str) {
    fs::create_dir_all(host.join("etc")).unwrap();
    let text = format!("data_dir = \"{}/data\"\n{settings}", host.display());
    fs::write(host.join("etc/agent.hcl"), text).unwrap();
}

fn launch(host: &Path, address: &str) -> Agent {
    let agent = Agent::launch_at(address.to_owned(), None, host, &[&format!("-config-dir={}/etc", host.display())]);
    agent.wait_for_http();
    agent
}

/// Runs a command of two words and an optional argument on a host.
fn run(host: &Path, line: &str, input: &[u8]) -> Output {
    let mut words: Vec<_> = line.split(' ').collect();
    words.insert(2, "-config-dir=etc");
    run_command_with_input(host, words, &[], input)
}

#[track_caller]
fn check(host: &Path, line: &str, input: &[u8], code: i32, expected: &str) {
    let output = run(host, line, input);
    let text = String::from_utf8_lossy(if code == 0 { &output.stdout } else { &output.stderr });
    assert!(output.status.code() == Some(code) && text.contains(expected), "{line}: {output:?}");
}

#[test]
fn a_server_starts_once_from_a_snapshot_that_was_written_before_its_directory_existed() {
    simulate!();
    let dir = scratch();
    let host = dir.path();
    configure(host, "server = true\nbootstrap_expect = 1");
    let mut server = launch(host, &own_address());
    server.wait_for_leader();
    server.put("/v1/kv/key", "saved");
    succeeds(host, &format!("snapshot save -http-addr={} backup.snap", server.http()), &[]);
    let snapshot = fs::read(host.join("backup.snap")).unwrap();
    check(host, "data set-aside", b"", 1, "in use by a running agent");
    check(host, "data write ../bootstrap.snap", b"", 1, "NAME must be one of");
    for is_new_host in [false, true] {
        server.put("/v1/kv/key", "later");
        server.stop(Signal::TERM);
        if is_new_host {
            fs::remove_dir_all(host.join("data")).unwrap();
        }
        check(host, "data path", b"", 0, &format!("{}/data\n", host.display()));
        check(host, "data write bootstrap.snap", &snapshot, 0, "Wrote");
        check(host, "data set-aside", b"", 0, if is_new_host { "has no Raft data" } else { "001-quorate" });
        server.start_again();
        eventually("the saved value", || server.get("/v1/kv/key?raw").body, |value| value == "saved");
        eventually("the file's removal", || host.join("data/bootstrap.snap").exists(), |exists| !exists);
    }
    server.put("/v1/kv/key", "later");
    succeeds(host, &format!("snapshot save -http-addr={} later.snap", server.http()), &[]);
    let later_snapshot = fs::read(host.join("later.snap")).unwrap();
    server.stop(Signal::KILL);
    check(host, "data write bootstrap.snap", &later_snapshot, 0, "Wrote");
    let refused = server.refused_again();
    assert!(refused.code == Some(1) && refused.output.contains("data set-aside"), "{refused:?}");
    // The cluster has started from this one.
    check(host, "data write bootstrap.snap", &snapshot, 0, "Wrote");
    server.start_again();
    eventually("the later value", || server.get("/v1/kv/key?raw").body, |value| value == "later");
    eventually("the file's removal", || host.join("data/bootstrap.snap").exists(), |exists| !exists);
}

#[test]
#[ignore = "needs root"]
fn root_writes_for_the_agents_user_and_no_further_than_that_user_could() {
    let dir = scratch();
    let host = dir.path();
    configure(host, "");
    fs::set_permissions(host, fs::Permissions::from_mode(0o755)).unwrap();
    fs::create_dir(host.join("roots")).unwrap();
    fs::write(host.join("roots/file"), "root's").unwrap();
    succeeds(host, "secure init -config-dir=etc secured", &[]);
    let issued = succeeds(host, "secure issue -client secured", &[]).into_bytes();
    let give = |name: &str| chown(host.join(name), Some(USER), Some(USER)).unwrap();
    let is_users = |name: &str| {
        let file = host.join(name).symlink_metadata().unwrap();
        file.uid() == USER && file.mode() & 0o077 == 0
    };

    fs::create_dir(host.join("data")).unwrap();
    give("data");
    symlink("../roots/file", host.join("data/bootstrap.snap")).unwrap();
    symlink("../roots/file", host.join("data/lock")).unwrap();
    symlink("../roots", host.join("data/raft")).unwrap();
    check(host, "data write bootstrap.snap", b"new", 0, "Wrote");
    check(host, "data write raft/peers.json", b"new", 1, "permission denied");
    check(host, "data set-aside", b"", 1, "take its lock");
    check(host, "secure install", &issued, 0, "Installed");
    let written = ["data/bootstrap.snap", "etc/secure.hcl", "etc/tls", "etc/tls/agent-key.pem"];
    assert_eq!(written.map(is_users), [true; 4]);

    give("etc");
    check(host, "secure install", &issued, 0, "Installed");
    assert_eq!(written.map(is_users), [true; 4]);
    fs::remove_dir_all(host.join("etc/tls")).unwrap();
    symlink("../roots", host.join("etc/tls")).unwrap();
    check(host, "secure install", &issued, 1, "permission denied");
    fs::remove_dir_all(host.join("data")).unwrap();
    check(host, "data write bootstrap.snap", b"new", 1, "install -d -o 54321");
    symlink("roots", host.join("data")).unwrap();
    check(host, "data write bootstrap.snap", b"new", 1, "permission denied");
    assert_eq!(crate::bootstrap_snapshot::names(&host.join("roots")), ["file"]);
    assert_eq!(fs::read_to_string(host.join("roots/file")).unwrap(), "root's");
}

/// Replaces a host's certificate by one that has expired.
fn expire(secured: &Path, host: &Path, role: Role, name: &str) {
    let read = |name: &str| fs::read(secured.join("authority").join(name)).unwrap();
    let request = Request { role, name: name.to_owned(), dns_names: Vec::new(), addresses: Vec::new() };
    let validity = Validity { now: WallTime::from_micros(1_700_000_000_000_000), days: 1 };
    let pair = pki::sign(&read("ca.pem"), &read("ca-key.pem"), &request, validity).unwrap();
    fs::write(host.join("etc/tls/agent.pem"), pair.certificate).unwrap();
    fs::write(host.join("etc/tls/agent-key.pem"), pair.key).unwrap();
}

#[test]
#[ignore = "slow"]
fn certificates_are_renewed_before_and_after_their_expiry_without_a_failed_write() {
    simulate!();
    let dir = scratch();
    let kinds = ["server", "server", "server", "client"];
    let addresses = kinds.map(|_| own_address());
    let hosts = [0, 1, 2, 3].map(|at| dir.path().join(format!("n{at}")));
    let install = |at: usize| {
        let issued = succeeds(dir.path(), &format!("secure issue -{} secured", kinds[at]), &[]);
        check(&hosts[at], "secure install", issued.as_bytes(), 0, "expires on");
    };
    succeeds(dir.path(), "secure init -config-dir=none -dc=prod secured", &[]);
    for (at, host) in hosts.iter().enumerate() {
        let role = if kinds[at] == "server" { "server = true\nbootstrap_expect = 3" } else { "" };
        let join = format!("retry_join = {:?}\nretry_interval = \"1s\"", &addresses[..3]);
        let own = format!("datacenter = \"prod\"\nnode_name = \"n{at}\"\naddresses {{ https = {:?} }}", addresses[at]);
        let tokens = r#"acl { tokens { initial_management = "all" default = "all" } }"#;
        configure(host, &[role, &join, &own, tokens].join("\n"));
        install(at);
    }
    let mut agents = [0, 1, 2, 3].map(|at| launch(&hosts[at], &addresses[at]));
    let client = agents[3].http();
    eventually("a first write", || agents[3].put("/v1/kv/first", "").status, |status| *status == 200);
    agents[3].wait_for_voters(3);
    let reload = |agent: &Agent| assert_eq!(agent.put("/v1/agent/reload", "").status, 200);
    let ends = AtomicBool::new(false);
    let written = AtomicUsize::new(0);
    let failed = std::thread::scope(|scope| {
        let writer = scope.spawn(|| write(&client, &ends, &written));
        let guard = EndsWriter(&ends);
        let await_writes = || {
            let count = || written.load(Ordering::Relaxed);
            let before = count();
            eventually("two more writes", count, |now| *now >= before + 2 || writer.is_finished());
        };
        let renew = |agents: &[Agent]| {
            for (at, agent) in agents.iter().enumerate() {
                install(at);
                agent.signal(Signal::HUP);
                await_writes();
            }
        };
        renew(&agents);
        // Only a new connection notices the expiry, so the client must have left this follower by then.
        let follower = (leader_among(&agents[..3], &agents[3]) + 1) % 3;
        agents[follower].stop(Signal::TERM);
        await_writes();
        for (at, agent) in agents.iter().enumerate() {
            let role = if kinds[at] == "server" { Role::Server } else { Role::Client };
            expire(&dir.path().join("secured"), &hosts[at], role, &format!("{}.prod.consul", kinds[at]));
            if at != follower {
                reload(agent);
            }
        }
        agents[follower].start_again();
        assert_ne!(agents[follower].get("/v1/kv/first").status, 200);
        renew(&agents);
        eventually("the follower's return", || agents[follower].get("/v1/kv/first").status, |status| *status == 200);
        drop(guard);
        writer.join().expect("the writer ends")
    });
    assert_eq!(failed, None, "after {} writes", written.into_inner());
}
