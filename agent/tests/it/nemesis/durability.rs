//! Judges the promises of durability: an agent acknowledges a change, the power fails at once and takes all that was
//! not synced, and the restarted agent must have the change.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::thread::sleep;
use std::time::Duration;

use agent_simulator::{Disk, enable_chaos};
use rustix::process::Signal;
use serde_json::{Value, json};

use crate::support::single_server::{ROOT, run};
use crate::support::{Agent, Cluster, Host, Lan, eventually, scratch, simulate};
use crate::tls::{STRICT, make_certificates, settings};

/// Longer than any response takes, so that an acknowledgement that does not wait for its sync comes first.
const SYNC_TIME: Duration = Duration::from_millis(200);
/// Long enough for the syncs that are under way, and shorter than the time after which Linux writes without a sync.
const SETTLE_TIME: Duration = Duration::from_secs(5);
const OLD_KEY: &str = "AAAAAAAAAAAAAAAAAAAAAA==";
const NEW_KEY: &str = "BBBBBBBBBBBBBBBBBBBBBA==";
const SERVER: &str = r#"-hcl=server = true bootstrap = true performance { raft_multiplier = 1 }
    acl { enabled = true enable_token_persistence = true tokens { initial_management = "root" } }
    raft_snapshot_threshold = 40 raft_snapshot_interval = "1s" raft_trailing_logs = 1"#;
/// The file of the command `snapshot save`, in the working directory of the simulation.
const ARCHIVE: &str = "saved.snap";

/// A name, a change that returns with its acknowledgement, and whether an agent has that change.
type Promise = (&'static str, fn(&Agent), fn(&Agent) -> bool);

/// A row may depend on those above it.
const PROMISES: &[Promise] = &[
    ("a write", |it| send(it, "kv/color", &json!("blue")), |it| has(it, "kv/?keys", "color")),
    ("a saved archive", |it| command(it, &format!("snapshot save {ARCHIVE}")), |_| is_archive(Path::new(ARCHIVE))),
    ("a deletion", |it| command(it, "kv delete color"), |it| !has(it, "kv/?keys", "color")),
    ("a restore", |it| command(it, &format!("snapshot restore {ARCHIVE}")), |it| has(it, "kv/?keys", "color")),
    ("a Raft snapshot", write_beyond_a_snapshot, |it| has(it, "kv/?keys", "compacted")),
    (
        "a service, which creates the journal",
        |it| send(it, "agent/service/register", &json!({ "Name": "web" })),
        |it| has(it, "agent/services", "web"),
    ),
    (
        "a check",
        |it| send(it, "agent/check/register", &json!({ "Name": "backlog", "TTL": "1h" })),
        |it| has(it, "agent/checks", "backlog"),
    ),
    (
        "a service's maintenance",
        |it| command(it, "maint -enable -service=web"),
        |it| has(it, "agent/checks", "_service_maintenance"),
    ),
    ("a node's maintenance", |it| command(it, "maint -enable"), |it| has(it, "agent/checks", "_node_maintenance")),
    ("the end of maintenance", |it| command(it, "maint -disable"), |it| !has(it, "agent/checks", "_node_maintenance")),
    (
        "a check's deregistration",
        |it| send(it, "agent/check/deregister/backlog", &Value::Null),
        |it| !has(it, "agent/checks", "backlog"),
    ),
    (
        "a service's deregistration",
        |it| command(it, "services deregister -id=web"),
        |it| !has(it, "agent/services", "web"),
    ),
    (
        "an agent's token",
        |it| command(it, "acl set-agent-token default root"),
        |it| it.get("/v1/acl/token/self").body.contains(r#""root""#),
    ),
    (
        "a new gossip key",
        |it| command(it, &format!("keyring -install={NEW_KEY}")),
        |it| all_pools_have(it, "Keys", &json!({ OLD_KEY: 1, NEW_KEY: 1 })),
    ),
    (
        "a new primary key",
        |it| command(it, &format!("keyring -use={NEW_KEY}")),
        |it| all_pools_have(it, "PrimaryKeys", &json!({ NEW_KEY: 1 })),
    ),
    (
        "a key's removal",
        |it| command(it, &format!("keyring -remove={OLD_KEY}")),
        |it| all_pools_have(it, "Keys", &json!({ NEW_KEY: 1 })),
    ),
];

/// Files that agents write unasked, and that the test of all files must therefore meet.
const FILES: [&str; 12] = [
    "server/data/format",
    "server/data/node-id",
    "server/data/datacenter",
    "server/data/server-id",
    "server/data/raft/peers.info.json",
    "server/data/serf/local.keyring",
    "server/data/serf/remote.keyring",
    "client/data/node-id",
    "client/data/cluster-id",
    "client/data/cluster-servers",
    "client/data/auto-encrypt.json",
    "client/data/serf/local.keyring",
];
/// The ends of the paths without a promise. The Raft log has one, but its tail may lose the commit index.
const UNSYNCED: [&str; 5] = ["agent.log", "lock", "raft/log", "serf/local.snapshot", "serf/remote.snapshot"];

#[test]
fn each_acknowledged_change_survives_a_power_failure() {
    simulate!();
    let lan = lan(1);
    let host = &lan.hosts[0];
    let dir = scratch();
    let mut agent = launch(&lan, 0, &dir.path().join("server"), &[SERVER]);
    wait_until_ready(&agent);
    for (name, change, has_change) in PROMISES {
        let mut survives = |ignores_syncs| {
            sleep(SETTLE_TIME);
            host.machine().change_disk(|disk| disk.ignores_syncs = ignores_syncs);
            host.within(|| change(&agent));
            cut_power(host);
            agent.start_again();
            wait_until_ready(&agent);
            has_change(&agent)
        };
        assert!(!survives(true), "the row proves nothing: {name} survives on a disk that ignores syncs");
        assert!(survives(false), "lost in a power failure: {name}");
    }
}

#[test]
fn the_files_of_idle_agents_survive_a_power_failure() {
    simulate!();
    let lan = lan(2);
    let dir = scratch();
    make_certificates(dir.path());
    let backups = dir.path().join("server/backups");
    let more = format!("{STRICT} auto_encrypt {{ allow_tls = true }} backup {{ directory = {backups:?} }}");
    let of_server = format!("-hcl={}", settings(dir.path(), "server", &more));
    let ca = dir.path().join("consul-agent-ca.pem");
    let of_client = format!("-hcl=ca_file = {ca:?} verify_outgoing = true auto_encrypt {{ tls = true }}");
    let server = launch(&lan, 0, &dir.path().join("server"), &["-server", "-bootstrap", &of_server]);
    let join = format!("-retry-join={}", server.address);
    let client = launch(&lan, 1, &dir.path().join("client"), &[&of_client, &join, "-retry-interval=1s"]);
    let read_all = || {
        let mut files = BTreeMap::new();
        ["server", "client"].iter().for_each(|home| read_files(&dir.path().join(home), &mut files));
        files
    };
    let missing = || Vec::from_iter(FILES.into_iter().filter(|file| !dir.path().join(file).exists()));
    eventually("the files", missing, Vec::is_empty);
    let has_backup = || read_all().keys().any(|path| path.starts_with(&backups) && is_archive(path));
    eventually("a backup", has_backup, |has_backup| *has_backup);
    sleep(SETTLE_TIME);
    let before = read_all();
    lan.hosts.iter().for_each(|host| cut_power(host));
    let after = read_all();
    let damaged = Vec::from_iter(before.keys().filter(|path| before.get(*path) != after.get(*path)));
    assert!(damaged.is_empty(), "lost in a power failure: {damaged:?}");
    let mut agents = [server, client];
    agents.iter_mut().for_each(Agent::start_again);
    eventually("a write through the client", || agents[1].put("/v1/kv/color", ""), |answer| answer.status == 200);
}

#[test]
fn an_acknowledged_write_is_on_both_disks_of_its_majority() {
    simulate!();
    let (lan, mut cluster) = three_servers();
    for survivor_after_leader in [0, 1] {
        let leader = cluster.leader(None);
        let [survivor, lost, absent] =
            [survivor_after_leader, 1 - survivor_after_leader, 2].map(|places| (leader + places) % 3);
        let key = format!("/v1/kv/{survivor_after_leader}");
        lan.part(&[absent], &[survivor, lost]);
        lan.hosts[lost].machine().change_disk(|disk| disk.sync_time = Disk::default().sync_time);
        assert_eq!(cluster.servers[leader].put(&key, "").status, 200);
        lan.hosts.iter().for_each(|host| cut_power(host));
        lan.heal();
        [survivor, absent].into_iter().for_each(|at| cluster.servers[at].start_again());
        let read = || cluster.servers[survivor].get(&format!("{key}?consistent")).status;
        assert_eq!(eventually("a read", read, |status| *status != 500), 200, "{key} is lost");
        cluster.servers[lost].start_again();
    }
}

#[test]
fn the_votes_that_elected_a_leader_survive_a_power_failure() {
    simulate!();
    let (lan, mut cluster) = three_servers();
    let old = cluster.leader(None);
    let voters = [(old + 1) % 3, (old + 2) % 3];
    sleep(SETTLE_TIME);
    cluster.servers[old].stop(Signal::KILL);
    let leader = || voters.into_iter().find(|at| raft_stats(&cluster.servers[*at])["state"] == "Leader");
    let leader = eventually("a new leader", leader, Option::is_some).expect("waited for");
    let elected_in = raft_number(&cluster.servers[leader], "term");
    lan.hosts.iter().for_each(|host| cut_power(host));
    lan.part(&voters[..1], &voters[1..]);
    for at in voters {
        cluster.servers[at].start_again();
        let term = raft_number(&cluster.servers[at], "term");
        assert!(term >= elected_in, "a server that voted in term {elected_in} is back in term {term}");
    }
}

/// Returns a slow disk on which a power failure loses all that was not synced.
fn volatile_disk() -> Disk {
    Disk { sync_time: SYNC_TIME..=SYNC_TIME, loss: 1.0..=1.0, ..Disk::default() }
}

fn lan(count: usize) -> Lan {
    enable_chaos();
    let lan = Lan::new(count);
    lan.hosts.iter().for_each(|host| host.machine().change_disk(|disk| *disk = volatile_disk()));
    lan
}

fn three_servers() -> (Lan, Cluster) {
    let lan = lan(3);
    let cluster = Cluster::launch_on_with(&lan, &["-hcl=autopilot { cleanup_dead_servers = false }"]);
    (0..3).for_each(|at| cluster.wait_for_voters(at, 3));
    (lan, cluster)
}

fn launch(lan: &Lan, at: usize, home: &Path, more: &[&str]) -> Agent {
    fs::create_dir(home).unwrap();
    let data_dir = format!("-data-dir={}", home.join("data").display());
    let node = format!("-node=n{at}");
    let host = &lan.hosts[at];
    let flags = [&[data_dir.as_str(), &node, "-encrypt", OLD_KEY], more].concat();
    let agent = Agent::launch_at(host.address.clone(), Some(host), home, &flags);
    agent.wait_for_http();
    agent
}

/// Switches the host off, and on again without its agent.
fn cut_power(host: &Host) {
    host.machine().power_off();
    host.machine().change_disk(|disk| *disk = volatile_disk());
    host.machine().power_on();
}

fn wait_until_ready(server: &Agent) {
    let read = || server.get(&format!("/v1/acl/tokens?consistent&{ROOT}"));
    eventually("a leader that knows the token", read, |answer| answer.status == 200);
}

/// Runs a command as a change of [`PROMISES`], which has no result.
fn command(agent: &Agent, line: &str) {
    run(agent, line);
}

#[track_caller]
fn send(agent: &Agent, path: &str, body: &Value) {
    let answer = agent.put(&format!("/v1/{path}"), &body.to_string());
    assert_eq!(answer.status, 200, "{answer:?}");
}

#[track_caller]
fn has(agent: &Agent, path: &str, text: &str) -> bool {
    let answer = agent.get(&format!("/v1/{path}"));
    assert!(matches!(answer.status, 200 | 404), "{answer:?}");
    answer.body.contains(text)
}

fn all_pools_have(agent: &Agent, field: &str, keys: &Value) -> bool {
    let pools = agent.get("/v1/operator/keyring").json();
    [0, 1].into_iter().all(|pool| pools[pool][field] == *keys)
}

/// Writes a key, and then others until only a snapshot has the first one.
fn write_beyond_a_snapshot(server: &Agent) {
    send(server, "kv/compacted", &Value::Null);
    let written_at = raft_number(server, "last_log_index");
    let snapshot = || {
        send(server, "kv/filler", &Value::Null);
        raft_number(server, "last_snapshot_index")
    };
    eventually("a snapshot", snapshot, |index| *index > written_at + 1);
    // The sync of this write also saves the purge of the log.
    send(server, "kv/filler", &Value::Null);
}

fn raft_stats(server: &Agent) -> Value {
    server.get("/v1/agent/self").json()["Stats"]["raft"].take()
}

fn raft_number(server: &Agent, name: &str) -> u64 {
    raft_stats(server)[name].as_str().and_then(|text| text.parse().ok()).expect("a number")
}

fn is_archive(path: &Path) -> bool {
    let is_named = path.extension().is_some_and(|extension| extension == "snap");
    is_named && fs::read(path).is_ok_and(|bytes| shared_snapshot::verify(&mut bytes.as_slice()).is_ok())
}

fn read_files(path: &Path, files: &mut BTreeMap<PathBuf, Vec<u8>>) {
    if UNSYNCED.iter().any(|end| path.ends_with(end)) {
        return;
    }
    if path.is_dir() {
        fs::read_dir(path).unwrap().for_each(|entry| read_files(&entry.unwrap().path(), files));
    } else if let Ok(contents) = fs::read(path) {
        files.insert(path.to_owned(), contents);
    }
}
