//! The trash: a recursive delete can be undone on servers with default settings.

use std::fs::File;
use std::io::BufReader;
use std::path::Path;
use std::thread::sleep;
use std::time::Duration;

use rustix::process::Signal;
use serde_json::json;

use crate::support::secured::{DEPLOYER, DEPLOYER_ACCESSOR, ROOT, Secured, command};
use crate::support::{Agent, Cluster, SmallDisk, eventually, scratch, simulate, single_server};

#[test]
fn all_keys_come_back_after_snapshots_restarts_and_a_change_of_leader() {
    simulate!();
    let snapshots = r#"-hcl=raft_snapshot_threshold = 5 raft_snapshot_interval = "1s" raft_trailing_logs = 1"#;
    let mut cluster = Cluster::launch_with(&[3; 3], &[snapshots]);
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
    for number in 0..20 {
        run(&cluster, first, &format!("kv put later {number}"));
        sleep(Duration::from_millis(200));
    }
    cluster.servers[absent].start_again();
    let later = || cluster.servers[absent].get("/v1/kv/later?stale&raw").body;
    eventually("the snapshot", later, |value| value == "19");
    cluster.servers.iter_mut().for_each(|server| _ = server.stop(Signal::KILL));
    cluster.servers.iter_mut().for_each(Agent::start_again);
    let id = std::fs::read_to_string(cluster.dirs[absent].path().join("data/node-id")).expect("an ID");
    let transfer = || {
        _ = command(&cluster.servers[absent].http(), "", &format!("operator raft transfer-leader -id={}", id.trim()));
        cluster.leader(None)
    };
    eventually("the transfer", transfer, |leader| *leader == absent);
    let done = run(&cluster, first, "kv restore -recurse /");
    assert_eq!(done, "Success! Restored 20 keys: 20 created, 0 updated, 0 deleted\n");
    assert_eq!(run(&cluster, absent, "kv export app/"), before);
    assert_eq!(run(&cluster, absent, "kv get later"), "19\n");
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
    cluster.run(ROOT, "kv history -enable-trash");
    cluster.refuses(ROOT, "kv restore -recurse /", "the trash has no recursive delete");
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
