//! Servers compare their states. A difference is planted in a stopped server's Raft snapshot, with a valid checksum.

use std::path::PathBuf;

use rustix::process::Signal;

use crate::support::{Cluster, eventually, leader_among, simulate};

const KEY: &str = "/v1/kv/planted";
const RIGHT: &str = "the right value";
const WRONG: &str = "the wrong value";
const QUARANTINED: &str = "quorate_raft_digest_quarantined";
const COMPARISONS: &str = "quorate_raft_digest_comparisons";
const MISMATCHES: &str = "quorate_raft_digest_mismatches";
const SETTINGS: &str = r#"-hcl=raft_snapshot_threshold = 1 raft_snapshot_interval = "200ms"
    performance { rpc_hold_timeout = "2s" } autopilot { cleanup_dead_servers = false }"#;

/// A cluster of three servers that has the test's value.
struct Replicas(Cluster);

impl Replicas {
    fn start() -> Self {
        let replicas = Self(Cluster::launch_with(&[3, 3, 3], &[SETTINGS]));
        replicas.write(KEY, RIGHT);
        replicas
    }

    fn write(&self, path: &str, value: &str) {
        eventually("a write", || self.0.servers[1].put(path, value), |answer| answer.status == 200);
    }

    fn stale_read(&self, at: usize) -> String {
        self.0.servers[at].get(&format!("{KEY}?stale&raw")).body
    }

    fn raft_dir(&self) -> PathBuf {
        self.0.dirs[0].path().join("data/raft")
    }

    /// Returns the path and bytes of the newest Raft snapshot of `n0`, and the offset of the test's value in it.
    fn stored_value(&self) -> Option<(PathBuf, Vec<u8>, usize)> {
        let paths = self.raft_dir().join("snapshots").read_dir().ok()?.flatten().map(|entry| entry.path());
        let path = paths.filter(|path| path.extension().is_some_and(|it| it == "snap")).max()?;
        let bytes = std::fs::read(&path).ok()?;
        let offset = bytes.windows(RIGHT.len()).position(|window| window == RIGHT.as_bytes())?;
        Some((path, bytes, offset))
    }

    /// Changes the test's value in the snapshot of `n0`, and restarts that server.
    fn plant(&mut self) {
        eventually("a snapshot with the value", || self.stored_value().is_some(), |exists| *exists);
        self.0.servers[0].stop(Signal::KILL);
        let (path, mut bytes, offset) = self.stored_value().expect("waited for");
        bytes[offset..][..WRONG.len()].copy_from_slice(WRONG.as_bytes());
        let checksum = crc32fast::hash(&bytes[16..]);
        bytes[12..16].copy_from_slice(&checksum.to_le_bytes());
        std::fs::write(path, bytes).expect("written");
        self.0.servers[0].start_again();
    }

    fn metric(&self, at: usize, series: &str) -> Option<u64> {
        let text = self.0.servers[at].get("/v1/agent/metrics?format=prometheus").body;
        text.lines().find_map(|line| line.strip_prefix(series)?.trim().parse().ok())
    }

    #[track_caller]
    fn wait_for_metric(&self, at: usize, series: &str, value: u64) {
        eventually(series, || self.metric(at, series), |found| *found == Some(value));
    }

    #[track_caller]
    fn wait_for_line(&self, at: usize, parts: &[&str]) {
        let has_line = |log: &String| log.lines().any(|line| parts.iter().all(|part| line.contains(part)));
        eventually("a log line", || self.0.servers[at].log(), has_line);
    }

    /// Calls `meanwhile` until each server has made several more comparisons.
    #[track_caller]
    fn wait_for_comparisons(&self, meanwhile: impl Fn()) {
        let counts =
            || (0..self.0.servers.len()).map(|at| self.metric(at, COMPARISONS).unwrap_or(0)).collect::<Vec<_>>();
        let before = counts();
        let probe = || {
            meanwhile();
            counts()
        };
        eventually("comparisons", probe, |now| now.iter().zip(&before).all(|(now, before)| *now >= before + 4));
    }
}

#[test]
fn equal_servers_compare_under_writes_and_when_idle_without_an_entry() {
    simulate!();
    let cluster = Replicas::start();
    cluster.wait_for_comparisons(|| cluster.write("/v1/kv/other", "1"));
    let last_index = || cluster.0.servers[0].get("/v1/agent/self").json()["Stats"]["raft"]["last_log_index"].clone();
    let around_comparisons = || {
        let before = last_index();
        cluster.wait_for_comparisons(|| {});
        (before, last_index())
    };
    eventually("an unchanged log", around_comparisons, |(before, after)| before.is_string() && before == after);
    for at in 0..3 {
        assert_eq!(cluster.metric(at, MISMATCHES), Some(0));
        assert!(!cluster.0.servers[at].log().contains("state differs"));
    }
}

#[test]
fn an_outvoted_server_is_named_and_serves_no_reads_until_it_agrees_again() {
    simulate!();
    const DIFFERS: &str = r#"quorate_raft_digest_differs{server="n0",table="kv"}"#;
    let mut cluster = Replicas::start();
    cluster.plant();
    for at in 0..3 {
        cluster.wait_for_line(at, &["state differs from that of the majority", "server=n0 tables=kv "]);
        cluster.wait_for_metric(at, DIFFERS, 1);
        assert!(cluster.metric(at, MISMATCHES) > Some(0));
        assert_eq!(cluster.metric(at, QUARANTINED), Some(u64::from(at == 0)));
        assert_eq!(cluster.stale_read(at), RIGHT);
    }

    // The quarantine must be recorded on disk: alone after a restart, the server has nobody to compare with.
    let marker = cluster.raft_dir().join("quarantine");
    eventually("the record of the quarantine", || marker.exists(), |exists| *exists);
    cluster.0.servers.iter_mut().for_each(|server| drop(server.stop(Signal::KILL)));
    cluster.0.servers[0].start_again();
    for path in [KEY, "/v1/snapshot"] {
        let answer = cluster.0.servers[0].get(&format!("{path}?stale"));
        assert_eq!(answer.status, 500, "{answer:?}");
    }

    // The vote of the quarantined server still counts.
    cluster.0.servers[1].start_again();
    cluster.write(KEY, "a new value");
    cluster.wait_for_metric(0, QUARANTINED, 0);
    cluster.wait_for_metric(0, DIFFERS, 0);
    eventually("no record of the quarantine", || marker.exists(), |exists| !exists);
    cluster.0.servers[1].stop(Signal::KILL);
    assert_eq!(cluster.stale_read(0), "a new value");
}

#[test]
fn two_servers_only_report_and_the_leader_hands_over_once_the_third_outvotes_it() {
    simulate!();
    let mut cluster = Replicas::start();
    eventually("the value on the third", || cluster.stale_read(2), |value| value == RIGHT);
    cluster.0.servers[2].stop(Signal::KILL);
    cluster.plant();
    cluster.wait_for_line(0, &["state differs", "no majority", "server=n1 tables=kv "]);
    cluster.wait_for_line(1, &["state differs", "no majority", "server=n0 tables=kv "]);
    assert_eq!([cluster.stale_read(0), cluster.stale_read(1)], [WRONG, RIGHT]);
    let transfer = || {
        cluster.0.servers[1].post("/v1/operator/raft/transfer-leader");
        leader_among(&cluster.0.servers, &cluster.0.servers[0])
    };
    eventually("n0 leads", transfer, |leader| *leader == 0);

    cluster.0.servers[2].start_again();
    cluster.wait_for_line(0, &["in quarantine: it handed the leadership over"]);
    for server in &cluster.0.servers {
        assert_eq!(server.get(&format!("{KEY}?raw")).body, RIGHT);
    }
}
