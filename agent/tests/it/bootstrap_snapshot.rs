//! Servers that start from a snapshot, and `snapshot unpack`. `takeover` has the tests with HashiCorp's servers.

use std::fs;
use std::os::unix::fs::{PermissionsExt, symlink};
use std::path::{Path, PathBuf};
use std::time::Duration;

use rustix::process::Signal;
use serde_json::json;

use crate::support::{Agent, eventually, own_address, scratch, simulate, throughout};
use crate::tls::{run, succeeds};

/// A directory with the data of the stopped server `one` and two of its snapshots, `old.snap` and `new.snap`, in which
/// the test's key has different values.
struct Backups {
    dir: tempfile::TempDir,
    address: String,
}

impl Backups {
    fn new() -> Self {
        let backups = Self { dir: scratch(), address: own_address() };
        let mut server = backups.launch("one", "-bootstrap");
        server.wait_for_http();
        let node = || server.get("/v1/health/node/one").body + &server.get("/v1/catalog/node/one").body;
        eventually("its node", node, |node| node.contains("passing") && node.contains("lan_ipv4"));
        server.put("/v1/agent/service/register", r#"{"Name": "web"}"#);
        for value in ["old", "new"] {
            assert_eq!(server.put("/v1/kv/key", value).body.trim(), "true");
            backups.succeeds(&format!("snapshot save -http-addr={} {value}.snap", server.http()));
        }
        server.stop(Signal::TERM);
        backups
    }

    fn path(&self, name: &str) -> PathBuf {
        self.dir.path().join(name)
    }

    /// Starts the server `name` in the directory `name`. A word of `flags` without a leading dash is passed as
    /// `-bootstrap-snapshot`.
    fn launch(&self, name: &str, flags: &str) -> Agent {
        let to_flag = |word: &str| {
            if word.starts_with('-') {
                word.to_owned()
            } else {
                format!("-bootstrap-snapshot={}", self.path(word).display())
            }
        };
        let line = format!(
            "-server -node={name} -data-dir={} -retry-join={} {flags}",
            self.path(name).display(),
            self.address
        );
        let flags: Vec<String> = line.split_whitespace().map(to_flag).collect();
        let address = if name == "one" { self.address.clone() } else { own_address() };
        let logs = tempfile::tempdir_in(&self.dir).unwrap().keep();
        Agent::launch_at(address, None, &logs, &flags.iter().map(String::as_str).collect::<Vec<_>>())
    }

    #[track_caller]
    fn refuses_start(&self, name: &str, flags: &str, expected: &str) {
        let ended = self.launch(name, flags).ended();
        assert!(ended.code == Some(1) && ended.output.contains(expected), "{ended:?}");
    }

    #[track_caller]
    fn succeeds(&self, line: &str) -> String {
        succeeds(self.dir.path(), line, &[])
    }

    #[track_caller]
    fn refuses(&self, line: &str, expected: &str) {
        let output = run(self.dir.path(), line, &[]);
        assert!(!output.status.success() && String::from_utf8_lossy(&output.stderr).contains(expected), "{output:?}");
    }
}

/// The first answer to a stale read that is no error.
#[track_caller]
fn first_value(server: &Agent) -> String {
    let read = || server.try_get("/v1/kv/key?raw&stale").map_err(|_| server.log());
    eventually("an answer", read, |answer| answer.as_ref().is_ok_and(|answer| answer.status != 500)).unwrap().body
}

#[track_caller]
fn logs(server: &Agent, text: &str) {
    eventually(text, || server.log(), |log| log.contains(text));
}

fn raft_stat(server: &Agent, name: &str) -> String {
    server.get("/v1/agent/self").json()["Stats"]["raft"][name].as_str().unwrap().to_owned()
}

pub(crate) fn names(dir: &Path) -> Vec<String> {
    let mut names: Vec<_> =
        fs::read_dir(dir).unwrap().map(|entry| entry.unwrap().file_name().into_string().unwrap()).collect();
    names.sort();
    names
}

#[test]
fn empty_servers_answer_with_the_snapshot_and_ignore_it_once_they_have_state() {
    simulate!();
    let backups = Backups::new();
    let id = fs::read(backups.path("one/node-id")).unwrap();
    fs::remove_dir_all(backups.path("one")).unwrap();
    let mut servers = ["one", "two", "three"].map(|name| backups.launch(name, "-bootstrap-expect=3 new.snap"));
    assert_eq!(servers.each_ref().map(first_value), ["new"; 3]);
    assert_eq!(fs::read(backups.path("one/node-id")).unwrap(), id);
    let index = || servers[0].get("/v1/kv/key").json()[0]["ModifyIndex"].as_u64().unwrap();
    let restored = index();
    servers[0].put("/v1/kv/key", "later");
    assert!(index() > restored);
    for server in &mut servers {
        server.stop(Signal::KILL);
    }
    fs::remove_file(backups.path("new.snap")).unwrap();
    servers.iter_mut().for_each(Agent::start_again);
    logs(&servers[0], "ignoring bootstrap_snapshot");
    eventually("the later write", || servers[0].get("/v1/kv/key?raw").body, |value| value == "later");
}

#[test]
fn servers_that_are_killed_while_they_form_the_cluster_finish_after_a_restart() {
    simulate!();
    let all = ["one", "two", "three"];
    let backups = Backups::new();
    for step in ["attempting bootstrap", "Consul aside", "election won"] {
        for name in all {
            let _ = fs::remove_dir_all(backups.path(name));
            fs::create_dir_all(backups.path(name).join("raft/wal")).unwrap();
        }
        let mut servers = all.map(|name| backups.launch(name, "-bootstrap-expect=3 new.snap"));
        eventually(step, || servers.each_ref().map(Agent::log).concat(), |logs| logs.contains(step));
        servers.iter().for_each(|server| server.signal(Signal::KILL));
        for server in &mut servers {
            server.ended();
            server.start_again();
        }
        eventually("a write", || servers[0].put("/v1/kv/other", "1"), |answer| answer.status == 200);
        assert_eq!(servers.each_ref().map(first_value), ["new"; 3], "{step}");
        assert!(all.iter().all(|name| backups.path(name).join("raft/set-aside/001-consul/wal").exists()));
    }
}

#[test]
fn servers_with_other_files_or_none_form_no_cluster() {
    simulate!();
    let backups = Backups::new();
    fs::remove_dir_all(backups.path("one")).unwrap();
    let one = backups.launch("one", "-bootstrap-expect=3 new.snap");
    let two = backups.launch("two", "-bootstrap-expect=3 old.snap");
    let three = backups.launch("three", "-bootstrap-expect=3");
    logs(&one, "two has a bootstrap_snapshot whose SHA-256");
    logs(&one, "three has no bootstrap_snapshot");
    logs(&three, "this server no bootstrap_snapshot");
    let indexes = [&one, &two, &three].map(|it| it.get("/v1/status/bootstrap").json()["SnapshotIndex"].as_u64());
    assert!(matches!(indexes, [Some(new), Some(old), None] if new > old), "{indexes:?}");
    // Keep all three running, because `two` and `three` may know of each other only through `one`.
    for server in [&one, &two, &three] {
        logs(server, "3 of 3 servers");
        assert_eq!(raft_stat(server, "last_log_index"), "0");
    }
}

#[test]
fn a_server_joins_a_cluster_only_if_that_has_started_from_its_snapshot() {
    simulate!();
    let backups = Backups::new();
    fs::remove_dir_all(backups.path("one")).unwrap();
    let one = backups.launch("one", "-bootstrap new.snap");
    assert_eq!(first_value(&one), "new");
    // Write more entries than fit into one Raft message.
    for _ in 0..6 {
        one.put("/v1/kv/large", &"x".repeat(400_000));
    }
    one.put("/v1/kv/key", "latest");
    fs::create_dir_all(backups.path("two/raft/wal")).unwrap();
    backups.refuses_start("two", "-bootstrap-expect=3 old.snap", "stop all servers of that cluster first");
    assert!(backups.path("two/raft/wal").exists());
    let two = backups.launch("two", "-bootstrap-expect=3 new.snap");
    assert_eq!(first_value(&two), "latest");
    assert_eq!(names(&backups.path("two/raft/set-aside/001-consul")), ["wal"]);
}

#[test]
fn a_server_with_data_starts_only_with_the_snapshot_that_its_cluster_has_started_from() {
    simulate!();
    let backups = Backups::new();
    let refusal = "run the command data set-aside on each";
    backups.refuses_start("one", "-bootstrap new.snap", refusal);
    fs::remove_dir_all(backups.path("one")).unwrap();
    let mut one = backups.launch("one", "-bootstrap old.snap");
    // This one is refused with the other file, and then joins without any.
    backups.refuses_start("two", "-bootstrap-expect=3 new.snap", "cannot start from its snapshot");
    let mut two = backups.launch("two", "");
    assert_eq!(first_value(&two), "old");
    two.stop(Signal::TERM);
    backups.refuses_start("two", "new.snap", refusal);
    let two = backups.launch("two", "old.snap");
    assert_eq!(first_value(&two), "old");
    backups.succeeds(&format!("snapshot restore -http-addr={} new.snap", one.http()));
    one.stop(Signal::KILL);
    backups.refuses_start("one", "-bootstrap new.snap", refusal);
    let one = backups.launch("one", "-bootstrap old.snap");
    eventually("the restored value", || first_value(&one), |value| value == "new");
}

#[test]
fn an_unusable_file_is_refused_before_the_directory_is_made() {
    simulate!();
    let backups = Backups::new();
    let whole = fs::read(backups.path("new.snap")).unwrap();
    fs::write(backups.path("cut.snap"), &whole[..whole.len() - 9]).unwrap();
    backups.refuses_start("two", "-bootstrap cut.snap", "cut.snap is not valid");
    backups.refuses_start("two", "-bootstrap gone.snap", "No such file");
    backups.refuses_start("two", "-bootstrap one", "not a regular file");
    backups.refuses_start("two", "new.snap", "requires 'bootstrap_expect' or 'bootstrap'");
    backups.refuses("snapshot unpack -data-dir one cut.snap", "cut.snap is not valid");
    backups.refuses("snapshot unpack -data-dir two new.snap", "no Raft data of a Quorate server");
    backups.refuses("snapshot unpack -data-dir two -undo", "no Raft data of a Quorate server");
    assert!(!backups.path("two").exists());
}

#[test]
fn unpack_and_its_undo_can_be_repeated_and_lose_no_write() {
    simulate!();
    let backups = Backups::new();
    let unpack = "snapshot unpack -data-dir one new.snap";
    let undo = "snapshot unpack -data-dir one -undo";
    backups.refuses("snapshot unpack -data-dir one old.snap", "is older than data directory");
    assert!(backups.succeeds(unpack).contains("set-aside/001-quorate"));
    assert!(backups.succeeds(unpack).contains("nothing changed"));
    backups.refuses_start("one", "-bootstrap", "snapshot unpack -undo");
    backups.refuses_start("one", "-bootstrap old.snap", "is older than data directory");
    // A start that forms no cluster leaves an empty log.
    backups.launch("one", "-bootstrap-expect=3 new.snap").wait_for_http();
    fs::write(backups.path("one/raft/raft.db"), "Consul has run").unwrap();
    backups.refuses_start("one", "-bootstrap new.snap", "is older than data directory");
    backups.succeeds(undo);
    assert_eq!(names(&backups.path("one/raft/set-aside/002-consul")), ["raft.db", "snapshots"]);
    let server = backups.launch("one", "-bootstrap");
    assert_eq!(first_value(&server), "new");
    assert_eq!(server.get("/v1/agent/service/web").status, 200);
    assert!(backups.succeeds(undo).contains("nothing changed"));
    backups.refuses(unpack, "in use by a running agent");
}

#[test]
fn an_interrupted_unpack_is_finished_or_undone() {
    simulate!();
    for (finish, flags) in [("new.snap", "new.snap"), ("-undo", "")] {
        let backups = Backups::new();
        // Put a file where `snapshot unpack` needs a directory, so that the command fails after its first changes.
        fs::write(backups.path("one/raft/set-aside"), "").unwrap();
        backups.refuses("snapshot unpack -data-dir one new.snap", "unpack the snapshot");
        backups.refuses_start("one", flags, "was interrupted");
        fs::remove_file(backups.path("one/raft/set-aside")).unwrap();
        backups.succeeds(&format!("snapshot unpack -data-dir one {finish}"));
        let server = backups.launch("one", flags);
        assert_eq!(first_value(&server), "new");
        assert_eq!(server.get("/v1/agent/service/web").status, 200);
    }
}

#[test]
fn a_stray_start_of_consul_does_not_bring_an_old_file_back() {
    simulate!();
    let backups = Backups::new();
    fs::write(backups.path("one/raft/raft.db"), "Consul has run").unwrap();
    backups.refuses_start("one", "-bootstrap old.snap", "of both");
    backups.succeeds("snapshot unpack -data-dir one -undo");
    backups.refuses_start("one", "-bootstrap old.snap", "has Raft data with another state");
    assert_eq!(first_value(&backups.launch("one", "-bootstrap")), "new");
}

#[test]
#[ignore = "needs root"]
fn root_unpacks_as_the_owner_of_the_directory() {
    let backups = Backups::new();
    let tool = |program: &str, words: [&str; 3]| {
        std::process::Command::new(program).current_dir(&backups.dir).args(words).output().unwrap()
    };
    fs::set_permissions(&backups.dir, fs::Permissions::from_mode(0o755)).unwrap();
    fs::create_dir(backups.path("roots")).unwrap();
    fs::write(backups.path("roots/state.bin"), "root's").unwrap();
    symlink("../../roots", backups.path("one/raft/unpack.tmp")).unwrap();
    assert!(tool("chown", ["-R", "4321:4321", "one"]).status.success());
    backups.refuses("snapshot unpack -data-dir one new.snap", "ermission denied");
    // A volume that belongs to root.
    assert!(tool("chown", ["-h", "0:4321", "one"]).status.success());
    assert!(tool("chmod", ["--", "770", "one"]).status.success());
    backups.refuses("snapshot unpack -data-dir one new.snap", "ermission denied");
    assert_eq!(names(&backups.path("roots")), ["state.bin"]);
    assert_eq!(fs::read_to_string(backups.path("roots/state.bin")).unwrap(), "root's");

    fs::remove_file(backups.path("one/raft/unpack.tmp")).unwrap();
    for last in ["new.snap", "-undo"] {
        backups.succeeds(&format!("snapshot unpack -data-dir one {last}"));
        assert_eq!(String::from_utf8_lossy(&tool("find", ["one", "-uid", "0"]).stdout), "one\n");
    }
}

#[test]
fn a_leader_without_a_quorum_steps_down_and_saves_what_it_has_committed() {
    simulate!();
    let backups = Backups::new();
    let one = backups.launch("one", "-bootstrap");
    first_value(&one);
    // Prepare a snapshot whose indexes are higher than those of the log that it will be restored into.
    for value in 0..50 {
        one.put("/v1/kv/key", &value.to_string());
    }
    backups.succeeds(&format!("snapshot save -http-addr={} high.snap", one.http()));
    drop(one);
    fs::remove_dir_all(backups.path("one")).unwrap();
    let mut servers = Vec::from(["one", "two"].map(|name| backups.launch(name, "-bootstrap-expect=2 old.snap")));
    assert!(servers.iter().all(|server| first_value(server) == "old"));
    backups.succeeds(&format!("snapshot restore -http-addr={} high.snap", servers[0].http()));
    servers.retain(|server| raft_stat(server, "state") == "Leader");
    let last = &servers[0];
    eventually("no leader", || last.get("/v1/status/leader").json(), |leader| leader == "");
    assert_eq!(raft_stat(last, "state"), "Follower");
    let saved = backups.succeeds(&format!("snapshot save -stale -http-addr={} last.snap", last.http()));
    for name in ["commit_index", "applied_index"] {
        assert!(saved.ends_with(&format!("index {}\n", raft_stat(last, name))), "{saved}");
    }
}

#[test]
fn an_emptied_server_joins_although_its_file_is_deleted() {
    simulate!();
    let backups = Backups::new();
    let _one = backups.launch("one", "-bootstrap");
    let two = backups.launch("two", "-bootstrap-expect=3 gone.snap");
    logs(&two, "bootstrap_snapshot does not exist");
    assert_eq!(first_value(&two), "new");
    assert!(two.get("/v1/agent/self").json()["Member"]["Tags"]["expect"].is_null());
}

#[test]
fn a_check_keeps_its_status_until_its_first_run() {
    simulate!();
    let backups = Backups::new();
    let mut one = backups.launch("one", "-bootstrap");
    first_value(&one);
    // The check's target never answers, so the check has no result whenever it runs.
    let silent = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let url = format!("http://{}", silent.local_addr().unwrap());
    let check = json!({"Name": "db", "HTTP": url, "Interval": "1h", "Timeout": "1h", "Status": "passing"});
    one.put("/v1/agent/check/register", &check.to_string());
    let session = || one.put("/v1/session/create", r#"{"Name": "tied", "Checks": ["db"]}"#).status;
    eventually("a session", session, |status| *status == 200);
    backups.succeeds(&format!("snapshot save -http-addr={} last.snap", one.http()));
    one.stop(Signal::TERM);
    fs::remove_dir_all(backups.path("one/raft")).unwrap();
    let one = backups.launch("one", "-bootstrap last.snap");
    first_value(&one);
    let sessions = || one.get("/v1/session/list").json();
    throughout(Duration::from_secs(5), "the session", sessions, |sessions| sessions[0]["Name"] == "tied");
}

#[test]
fn a_trial_start_names_what_would_stop_the_server_and_leaves_no_file() {
    simulate!();
    let backups = Backups::new();
    let id = "11111111-2222-3333-4444-555555555555";
    let predecessors = ["one", "two", "three"].map(|node| json!({"node": node, "id": id, "expect": 3}));
    fs::write(backups.path("trial"), json!({"datacenter": "dc1", "predecessors": predecessors}).to_string()).unwrap();
    let missing = backups.path("missing/file").display().to_string();
    for (name, flags, expected) in [
        ("two", "-bootstrap-expect=5", "set bootstrap_expect = 3"),
        ("two", "-node-id=00000000-2222-3333-4444-555555555555", "set node_id = \"11111111-"),
        ("two", "-datacenter=fra", "none of the running servers"),
        ("two", &format!("-log-file={missing}"), "missing (log_file)"),
        ("two", &format!("-pid-file={missing}"), "missing (pid_file)"),
        ("two", &format!(r#"-hcl=addresses{{http="unix://{missing}"}}"#), "missing (addresses)"),
        ("one", "", "the snapshot would be ignored"),
    ] {
        backups.refuses_start(name, &format!("{flags} trial"), expected);
    }
    let ended = backups.launch("two", "-bootstrap-expect=3 trial").ended();
    assert!(ended.code == Some(0) && ended.output.contains("has passed"), "{ended:?}");
    assert!(!backups.path("two").exists());

    let with_acls = json!({"datacenter": "dc1", "predecessors": predecessors, "has_acls": true});
    fs::write(backups.path("trial"), with_acls.to_string()).unwrap();
    backups.refuses_start("two", "-bootstrap-expect=3 trial", "lacks acl.enabled");
}
