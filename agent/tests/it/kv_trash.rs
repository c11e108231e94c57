//! The trash: a recursive delete can be undone on servers with default settings.

use std::fs::{self, File};
use std::io::BufReader;
use std::path::Path;
use std::thread::sleep;
use std::time::Duration;

use rustix::process::Signal;
use serde_json::json;

use crate::support::secured::{DEPLOYER, DEPLOYER_ACCESSOR, ROOT, Secured, command};
use crate::support::{Agent, Cluster, SmallDisk, eventually, run_command, scratch, simulate, single_server};

const SHORT_LOG: &str = r#"-hcl=raft_snapshot_threshold = 5 raft_snapshot_interval = "1s" raft_trailing_logs = 1"#;

#[track_caller]
pub(crate) fn run(agent: &Agent, line: &str) -> String {
    command(&agent.http(), "", line).unwrap_or_else(|error| panic!("{line}: {error}"))
}

/// The exit code of a command, and all that it has printed.
pub(crate) fn said(agent: &Agent, line: &str) -> (i32, String) {
    let output = run_command(Path::new("."), line.split(' '), &[("CONSUL_HTTP_ADDR", &agent.http())]);
    (output.status.code().expect("a code"), String::from_utf8([output.stdout, output.stderr].concat()).expect("text"))
}

pub(crate) fn keys(agent: &Agent, prefix: &str) -> usize {
    let answer = agent.get(&format!("/v1/kv/{prefix}?keys"));
    if answer.status == 404 { 0 } else { answer.json().as_array().expect("names").len() }
}

pub(crate) fn leading(cluster: &Cluster, at: usize) {
    let id = fs::read_to_string(cluster.dirs[at].path().join("data/node-id")).expect("an ID");
    let transfer = || {
        _ = command(&cluster.servers[at].http(), "", &format!("operator raft transfer-leader -id={}", id.trim()));
        cluster.leader(None)
    };
    eventually("the transfer", transfer, |leader| *leader == at);
}

/// All bytes in the trash of the server that has its files in `home`.
fn trash_text(home: &Path) -> String {
    let files = fs::read_dir(home.join("data/trash")).into_iter().flatten().flatten();
    files.map(|file| String::from_utf8_lossy(&fs::read(file.path()).unwrap_or_default()).into_owned()).collect()
}

/// Writes until Raft's log no longer has the earlier entries.
fn compact(agent: &Agent) {
    for number in 0..20 {
        run(agent, &format!("kv put later {number}"));
        sleep(Duration::from_millis(200));
    }
}

#[test]
fn all_keys_come_back_after_snapshots_restarts_and_a_change_of_leader() {
    simulate!();
    let mut cluster = Cluster::launch_with(&[3; 3], &[SHORT_LOG]);
    let first = cluster.leader(None);
    cluster.wait_for_voters(first, 3);
    let run = |cluster: &Cluster, at: usize, line: &str| command(&cluster.servers[at].http(), "", line).expect(line);
    // This server learns of the deletion only by a snapshot.
    let absent = (first + 1) % 3;
    cluster.servers[absent].stop(Signal::KILL);
    for number in 0..20 {
        run(&cluster, first, &format!("kv put -flags={number} app/{}/{number} v{number}", number % 3));
    }
    let before = run(&cluster, first, "kv export");
    run(&cluster, first, "kv delete -recurse /");
    compact(&cluster.servers[first]);
    cluster.servers[absent].start_again();
    let later = || cluster.servers[absent].get("/v1/kv/later?stale&raw").body;
    eventually("the snapshot", later, |value| value == "19");
    cluster.servers.iter_mut().for_each(|server| _ = server.stop(Signal::KILL));
    cluster.servers.iter_mut().for_each(Agent::start_again);
    leading(&cluster, absent);
    let done = run(&cluster, absent, "kv restore -recurse /");
    assert_eq!(done, "Success! Restored 20 keys: 20 created, 0 updated, 0 deleted\n");
    assert_eq!(run(&cluster, absent, "kv export app/"), before);
    assert_eq!(run(&cluster, absent, "kv get later"), "19\n");
}

#[test]
fn a_purge_reaches_a_server_that_was_down_and_a_restore_names_the_servers_that_it_lacks() {
    simulate!();
    let mut cluster = Cluster::launch_with(&[3; 3], &[SHORT_LOG]);
    cluster.wait_for_voters(cluster.leader(None), 3);
    leading(&cluster, 0);
    for line in ["kv put app/password hush-hush", "kv put app/url visible", "kv delete -recurse app/"] {
        run(&cluster.servers[0], line);
    }
    let home = cluster.dirs[2].path().to_owned();
    eventually("the file", || trash_text(&home), |text| text.contains("hush-hush"));
    cluster.servers[2].stop(Signal::KILL);
    for line in ["kv history -purge app/password", "kv put app/new x", "kv delete -recurse app/"] {
        run(&cluster.servers[0], line);
    }
    compact(&cluster.servers[0]);
    cluster.servers[2].start_again();
    eventually("the purge", || trash_text(&home), |text| text.contains("visible") && !text.contains("hush-hush"));

    cluster.servers[0].stop(Signal::KILL);
    cluster.servers[1].stop(Signal::KILL);
    fs::remove_dir_all(cluster.dirs[1].path().join("data/trash")).expect("a trash");
    cluster.servers[1].start_again();
    cluster.leader(Some(0));
    let (code, text) = said(&cluster.servers[2], "kv restore -recurse app/");
    assert!(code == 1 && text.contains("Restored only 1 key") && text.contains("(1 in all)"), "{text}");
    assert!(text.contains("n0: "), "{text}");
    cluster.servers[0].start_again();
    eventually("a whole restore", || said(&cluster.servers[2], "kv restore -recurse app/"), |(code, _)| *code == 0);
    assert_eq!(run(&cluster.servers[2], "kv get -keys -separator= app/"), "app/new\napp/url\n");
}

#[test]
fn a_restore_takes_the_newest_deletion_that_covered_the_prefix_and_lists_the_others() {
    simulate!();
    let dir = scratch();
    let agent = Agent::server(dir.path());
    (0..30).for_each(|number| drop(run(&agent, &format!("kv put app/{number} x"))));
    for line in ["kv delete -recurse /", "kv put job/1/state x", "kv delete -recurse job/1/"] {
        run(&agent, line);
    }
    for (prefix, undone, other) in [("/", r#""/" with 30 keys"#, r#""job/1/" with 1 key"#), ("job", "job/1/", "")] {
        let (code, text) = said(&agent, &format!("kv restore -recurse {prefix}"));
        let (named, others) = text.split_once("Not undone").unwrap_or((&text, ""));
        assert!(code == 0 && named.contains(undone) && others.contains(other), "{text}");
    }
    assert_eq!(keys(&agent, ""), 31);
    assert!(run(&agent, "kv restore -recurse /").starts_with("Nothing to restore"));
}

#[test]
fn a_key_that_was_written_and_deleted_again_returns_with_its_last_value() {
    simulate!();
    let dir = scratch();
    let agent = Agent::server(dir.path());
    for line in ["put app/db/password old", "put app/url old", "delete -recurse app/", "put app/db/password new"] {
        run(&agent, &format!("kv {line}"));
    }
    for line in ["put app/db/other new", "delete -recurse app/db/", "restore -recurse app/"] {
        run(&agent, &format!("kv {line}"));
    }
    assert_eq!(run(&agent, "kv get -recurse app/"), "app/db/password:new\napp/url:old\n");
}

#[test]
fn a_server_whose_trash_was_removed_keeps_the_next_deletion() {
    simulate!();
    let dir = scratch();
    let agent = Agent::server(dir.path());
    for folder in ["first", "second"] {
        run(&agent, &format!("kv put {folder}/key x"));
        run(&agent, &format!("kv delete -recurse {folder}/"));
        run(&agent, &format!("kv restore -recurse {folder}/"));
        fs::remove_dir_all(dir.path().join("data/trash")).expect("a trash");
    }
}

#[test]
fn the_deletions_of_a_plan_are_one_deletion() {
    simulate!();
    let dir = scratch();
    let agent = Agent::server(dir.path());
    let names = ["app/a/1", "app/a/2", "app/b/1", "other"];
    names.iter().for_each(|key| drop(run(&agent, &format!("kv put {key} x"))));
    for key in &names[..3] {
        let deletion = json!([{ "KV": { "Verb": "delete", "Key": key } }]).to_string();
        assert_eq!(agent.put("/v1/txn?plan=x", &deletion).status, 400);
        assert_eq!(agent.put("/v1/txn?plan=7", &deletion).status, 200);
    }
    let writes = agent.get("/v1/kv-history/?recurse&view=writes").json();
    assert_eq!(
        json!([writes["Total"], writes["Versions"][0]["Keys"], writes["Versions"][0]["Folder"]]),
        json!([1, 3, "app/"])
    );
    assert!(run(&agent, "kv restore -recurse app/").starts_with("Success! Restored 3 keys"));
}

#[test]
fn a_tree_of_many_blocks_comes_back_in_one_write_after_a_purge_and_a_torn_file() {
    simulate!();
    let dir = scratch();
    let mut agent = Agent::server(dir.path());
    let value = |number: usize| format!("{number:02}").repeat(100 << 10);
    (10..40).for_each(|number| assert_eq!(agent.put(&format!("/v1/kv/app/{number}"), &value(number)).status, 200));
    for line in ["kv delete -recurse app/", "kv history -purge -recurse app/2"] {
        run(&agent, line);
    }
    assert_eq!(run(&agent, "kv history -deleted -limit=100 app/").lines().count(), 1 + 20);
    agent.stop(Signal::KILL);
    let file = File::options().write(true).open(dir.path().join("data/trash/000000000001.keys")).expect("a file");
    file.set_len(1 << 20).expect("a cut");
    agent.restart();
    assert!(run(&agent, "kv restore -recurse app/").starts_with("Success! Restored 20 keys"));
    let restored = agent.get("/v1/kv/app/?recurse").json();
    let indexes = Vec::from_iter(restored.as_array().expect("keys").iter().map(|entry| &entry["CreateIndex"]));
    assert!(indexes.len() == 20 && indexes.iter().all(|index| *index == indexes[0]), "{indexes:?}");
    assert!(agent.get("/v1/kv/app/39?raw").body == value(39));
    assert!(!trash_text(dir.path()).contains(&value(25)));
}

#[test]
fn a_new_cluster_from_a_backup_has_the_trash_off_if_the_old_one_had() {
    simulate!();
    let dir = scratch();
    let old = Agent::server(dir.path());
    let backup = dir.path().join("backup.snap");
    run(&old, "kv history -disable-trash");
    run(&old, &format!("snapshot save {}", backup.display()));
    let homes = [scratch(), scratch()];
    let restored = Agent::server(homes[0].path());
    run(&restored, &format!("snapshot restore {}", backup.display()));
    let data = format!("-data-dir={}", homes[1].path().join("data").display());
    let seed = format!("-hcl=bootstrap_snapshot = {:?}", backup.display());
    let seeded = Agent::start(homes[1].path(), &["-server", "-bootstrap", &data, &seed]);
    for (agent, home) in [restored, seeded].iter().zip(&homes) {
        run(agent, "kv put app/password hush-hush");
        run(agent, "kv delete -recurse app/");
        assert!(said(agent, "kv history -status").1.contains("The trash is off"));
        sleep(Duration::from_secs(1));
        assert_eq!(trash_text(home.path()), "");
    }
}

fn secured_with_a_deleted_folder(dir: &Path) -> Secured {
    let cluster = Secured::start(dir, |_| String::new());
    cluster.run(DEPLOYER, "kv put app/db/password hush-hush");
    cluster.run(DEPLOYER, "kv put app/db/url one");
    let transaction = json!([{ "KV": { "Verb": "delete-tree", "Key": "app/db/" } }]).to_string();
    assert_eq!(cluster.client.put(&format!("/v1/txn?token={DEPLOYER}"), &transaction).status, 200);
    cluster
}

#[test]
fn only_a_token_that_may_save_a_snapshot_reads_and_restores_the_trash() {
    simulate!();
    let dir = scratch();
    let cluster = secured_with_a_deleted_folder(dir.path());
    let writes = cluster.run(ROOT, "kv history -recurse app/");
    assert!(writes.contains(&format!("delete-tree  app/db/url and 1 more  {DEPLOYER_ACCESSOR}")), "{writes}");
    assert!(cluster.run(ROOT, "kv history app/db/password").contains("hush-hush"));
    for (line, expected) in [
        ("kv history app/db/password", "acl:write"),
        ("kv history -recurse app/db/", "acl:write"),
        ("kv history -deleted app/", "acl:write"),
        ("kv restore -recurse app/db/", "Permission denied"),
        ("kv restore -recurse -dry-run app/db/", "Permission denied"),
        ("kv restore -at 1h app/db/password", "acl:write"),
        ("kv restore -recurse -index 1 -dry-run app/db/", "acl:write"),
        ("kv history -disable-trash", "Permission denied"),
    ] {
        cluster.refuses(DEPLOYER, line, expected);
    }
    cluster.refuses(ROOT, "kv get app/db/password", "No key exists");
    cluster.refuses(ROOT, "kv restore app/db/", "add -recurse");
    cluster.run(DEPLOYER, "kv put app/db/url two");
    let done = cluster.run(ROOT, "kv restore -recurse -at 1h app/");
    assert_eq!(done, "Success! Restored 1 key: 1 created, 0 updated, 0 deleted\n");
    assert_eq!(cluster.run(DEPLOYER, "kv get -recurse app/"), "app/db/password:hush-hush\napp/db/url:two\n");
    // Single writes have no history.
    cluster.run(ROOT, "kv put app/single x");
    cluster.run(ROOT, "kv delete app/single");
    cluster.refuses(ROOT, "kv history app/single", "history is off");
}

#[test]
fn no_archive_has_the_trash_and_a_purge_and_the_switch_empty_it() {
    simulate!();
    let dir = scratch();
    let cluster = secured_with_a_deleted_folder(dir.path());
    cluster.run(ROOT, "kv put app/live visible");
    let backup = dir.path().join("backup.snap");
    cluster.run(ROOT, &format!("snapshot save {}", backup.display()));
    let mut archive = Vec::new();
    let file = BufReader::new(File::open(&backup).expect("a file"));
    shared_snapshot::read(file, 1 << 20, |state| std::io::copy(state, &mut archive)).expect("an archive");
    let archive = String::from_utf8_lossy(&archive);
    assert!(archive.contains("visible") && !archive.contains("hush-hush"));

    cluster.refuses(ROOT, "kv history -purge app/db/pasword", "nothing was purged");
    cluster.run(ROOT, "kv history -purge app/db/password");
    cluster.refuses(ROOT, "kv history app/db/password", "The trash has no such key");
    assert!(
        cluster.run(ROOT, "kv restore -recurse -dry-run app/").starts_with("create app/db/url\nWould restore 1 key")
    );

    cluster.refuses(ROOT, "kv history -disable-trash app/", "give no prefix");
    assert_eq!(cluster.client.put(&format!("/v1/kv-history/?trash=false&token={ROOT}"), "").status, 400);
    cluster.run(ROOT, "kv history -disable-trash");
    cluster.run(ROOT, "kv delete -recurse app/");
    cluster.refuses(ROOT, "kv history -recurse /", "The trash is off");
    cluster.refuses(ROOT, "kv restore -recurse /", "the trash is off");
    cluster.run(ROOT, "kv history -enable-trash");
    cluster.refuses(ROOT, "kv restore -recurse /", "nothing can be restored");
}

#[test]
#[ignore = "needs root"]
fn the_trash_does_not_fill_a_small_disk() {
    let dir = scratch();
    let disk = SmallDisk::new(dir.path().join("disk"), 32);
    let server = single_server::server(&disk.path, &[]);
    let value = "v".repeat(256 << 10);
    for round in 0..200 {
        assert_eq!(server.put(&format!("/v1/kv/job/{round}"), &value).body.trim(), "true", "round {round}");
        single_server::run(&server, "kv delete -recurse job/");
    }
    single_server::run(&server, "kv restore -recurse job/");
    assert_eq!(server.get("/v1/kv/job/199?raw").body, value);
}
