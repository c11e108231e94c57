//! A restore keeps the state that it replaces, and names the file.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};
use rustix::process::Signal;

use crate::support::{Agent, Cluster, Lan, Production, SmallDisk, eventually, run_command, scratch, simulate, within};

const DAY_MS: i64 = 24 * 3_600 * 1_000;
const STAGING_TOKEN: &str = "57a91490-0000-4000-8000-000000000001";

/// Runs `snapshot VERB FILE`. Returns the standard error, as an error if the command has failed.
fn snapshot(address: &str, token: &str, verb: &str, file: &Path) -> Result<String, String> {
    let environment = [("CONSUL_HTTP_ADDR", address), ("CONSUL_HTTP_TOKEN", token)];
    let output = run_command(Path::new("."), ["snapshot", verb, file.to_str().unwrap()], &environment);
    let text = String::from_utf8(output.stderr).unwrap();
    if output.status.success() { Ok(text) } else { Err(text) }
}

/// The file of the printed command.
#[track_caller]
fn advised_file(advice: &str) -> PathBuf {
    advice.split_once("agent snapshot restore ").unwrap_or_else(|| panic!("{advice}")).1.trim().into()
}

pub(crate) fn kept_files(home: &Path) -> Vec<PathBuf> {
    let all = fs::read_dir(home.join("data")).unwrap().map(|entry| entry.unwrap().path());
    all.filter(|path| path.file_name().unwrap().to_str().unwrap().starts_with("before-restore")).collect()
}

/// Saves the snapshot of another cluster, which has its own management token and the key `staging`.
fn staging_snapshot(dir: &Path) -> PathBuf {
    let acl = format!(r#"-hcl=acl {{ enabled = true tokens {{ initial_management = {STAGING_TOKEN:?} }} }}"#);
    let staging = Agent::start(dir, &["-dev", "-node=staging", "-datacenter=fra", &acl]);
    let write = || staging.put(&format!("/v1/kv/staging?token={STAGING_TOKEN}"), "1").status;
    eventually("a write", write, |status| *status == 200);
    let file = dir.join("staging.snap");
    snapshot(&staging.http(), STAGING_TOKEN, "save", &file).unwrap();
    file
}

#[test]
fn the_restore_of_another_clusters_snapshot_is_undone_by_the_printed_command() {
    simulate!();
    let dir = scratch();
    let staging = staging_snapshot(dir.path());
    let (cluster, _agents) = Production::start(3);
    let client = cluster.client();
    cluster.succeed(client, "PUT /v1/kv/production", "1");
    let operator = cluster.succeed(client, "PUT /v1/acl/token", r#"{"Policies": [{"Name": "global-management"}]}"#);
    let operator = operator["SecretID"].as_str().unwrap();
    // The client asks any server for the token.
    let status =
        |at| cluster.ask_as(operator, at, "GET /v1/kv/production?stale", "", Duration::from_secs(60)).unwrap().status;
    eventually("the token on all servers", || [0, 1, 2].map(status), |statuses| *statuses == [200; 3]);
    let restore = |at: usize, token: &str, file: &Path| {
        let restored = cluster.lan.hosts[at].within(|| snapshot(Production::HTTP, token, "restore", file));
        restored.unwrap_or_else(|error| panic!("{file:?} at s{at}: {error}"))
    };
    let keys = |token: &str| {
        let answer = cluster.ask_as(token, client, "GET /v1/kv/?keys", "", Duration::from_secs(60)).unwrap();
        (answer.status == 200).then(|| answer.json())
    };

    let advice = restore(client, operator, &staging);
    assert_eq!(keys(STAGING_TOKEN), Some(serde_json::json!(["staging"])));
    assert_eq!(keys(operator), None, "the restore has removed the token that sent it");
    let kept = advised_file(&advice);
    assert_eq!(kept.metadata().unwrap().permissions().mode() & 0o777, 0o600);
    let server = (0..3).find(|at| advice.contains(&format!("on the server s{at},"))).unwrap();
    let home = kept.ancestors().nth(2).unwrap();
    assert!(home.ends_with(format!("s{server}")), "{advice}");

    // The same mistake again must not cost the original state.
    restore(client, STAGING_TOKEN, &staging);
    restore(server, STAGING_TOKEN, &kept);
    assert_eq!(keys(operator), Some(serde_json::json!(["production"])));
    for at in 0..3 {
        let home = home.with_file_name(format!("s{at}"));
        eventually("three files on each server", || kept_files(&home), |files| files.len() == 3);
    }
}

#[test]
fn no_write_that_was_acknowledged_around_a_restore_is_lost() {
    simulate!();
    let lan = Lan::new(3);
    let cluster = Cluster::launch_on(&lan);
    let leader = &cluster.servers[cluster.leader(None)];
    let empty = cluster.dirs[0].path().join("empty.snap");
    snapshot(&leader.http(), "", "save", &empty).unwrap();
    let is_done = AtomicBool::new(false);
    let write = |writer: usize| {
        let keys = (0..).map(|number| format!("{writer}/{number}")).take_while(|_| !is_done.load(Ordering::Relaxed));
        Vec::from_iter(keys.filter(|key| leader.put(&format!("/v1/kv/{key}"), "1").status == 200))
    };
    let keys = || serde_json::from_value::<Vec<String>>(leader.get("/v1/kv/?keys").json()).unwrap();
    let (advice, acknowledged) = std::thread::scope(|scope| {
        let writers = Vec::from_iter((0..8).map(|writer| scope.spawn(move || write(writer))));
        eventually("writes", keys, |keys| keys.len() > 20);
        let advice = snapshot(&leader.http(), "", "restore", &empty);
        is_done.store(true, Ordering::Relaxed);
        (advice.unwrap(), Vec::from_iter(writers.into_iter().flat_map(|writer| writer.join().unwrap())))
    });
    let after = keys();
    snapshot(&leader.http(), "", "restore", &advised_file(&advice)).unwrap();
    let before = keys();
    let lost = Vec::from_iter(acknowledged.iter().filter(|key| !before.contains(key) && !after.contains(key)));
    assert!(lost.is_empty() && !after.is_empty(), "{lost:?} {after:?}");
}

/// Starts a single server with the key `k`, and restores a snapshot from before that write.
fn restored_server(lan: &Lan, home: &Path) -> (Agent, PathBuf) {
    let host = &lan.hosts[0];
    let data = format!("-data-dir={}", home.join("data").display());
    let server = Agent::launch_at(host.address.clone(), Some(host), home, &["-server", "-bootstrap", &data]);
    server.wait_for_http();
    server.wait_for_leader();
    let empty = home.join("empty.snap");
    snapshot(&server.http(), "", "save", &empty).unwrap();
    assert_eq!(server.put("/v1/kv/k", "1").status, 200);
    let kept = advised_file(&snapshot(&server.http(), "", "restore", &empty).unwrap());
    (server, kept)
}

#[test]
fn a_refused_restore_leaves_the_kept_state() {
    simulate!();
    let dir = scratch();
    let (server, kept) = restored_server(&Lan::new(1), dir.path());
    let bytes = fs::read(&kept).unwrap();
    let damaged = dir.path().join("damaged.snap");
    fs::write(&damaged, &bytes[..bytes.len() - 20]).unwrap();
    snapshot(&server.http(), "", "restore", &damaged).unwrap_err();
    assert_eq!(kept_files(dir.path()), std::slice::from_ref(&kept));
    assert_eq!(fs::read(&kept).unwrap(), bytes);
}

#[test]
fn a_file_that_a_crash_has_left_unfinished_is_written_from_the_log() {
    simulate!();
    let dir = scratch();
    let (mut server, kept) = restored_server(&Lan::new(1), dir.path());
    server.stop(Signal::KILL);
    fs::remove_file(&kept).unwrap();
    fs::write(kept.with_extension("snap.tmp"), "half").unwrap();
    server.restart();
    eventually("the file", || kept_files(dir.path()), |files| *files == std::slice::from_ref(&kept));
    snapshot(&server.http(), "", "restore", &kept).unwrap();
    assert_eq!(server.get("/v1/kv/k").status, 200);
}

#[test]
fn the_kept_state_is_removed_after_a_week_and_no_restart_brings_it_back() {
    simulate!();
    let dir = scratch();
    let lan = Lan::new(1);
    let (mut server, kept) = restored_server(&lan, dir.path());
    let renamed = kept.with_extension("snap.mine");
    fs::copy(&kept, &renamed).unwrap();
    lan.hosts[0].machine().set_clock_error(7 * DAY_MS - 3_600_000);
    std::thread::sleep(Duration::from_secs(70));
    assert!(kept.exists());
    lan.hosts[0].machine().set_clock_error(7 * DAY_MS);
    within(Duration::from_secs(70), "the removal", || kept.exists(), |exists| !exists);
    server.stop(Signal::KILL);
    server.restart();
    std::thread::sleep(Duration::from_secs(2));
    assert_eq!(kept_files(dir.path()), [renamed]);
}

#[test]
fn a_restore_in_another_datacenter_names_the_file_there() {
    simulate!();
    let dir = scratch();
    let near = Agent::server(dir.path());
    let home = scratch();
    let data = format!("-data-dir={}", home.path().join("data").display());
    let join = format!("-retry-join-wan={}", near.address);
    let far = Agent::start(home.path(), &["-server", "-bootstrap", "-node=two", "-datacenter=far", &data, &join]);
    eventually("a write there", || near.put("/v1/kv/k?dc=far", "1").status, |status| *status == 200);
    let file = dir.path().join("far.snap");
    snapshot(&far.http(), "", "save", &file).unwrap();
    let words = ["snapshot", "restore", "-datacenter=far", file.to_str().unwrap()];
    let output = run_command(dir.path(), words, &[("CONSUL_HTTP_ADDR", &near.http())]);
    let advice = String::from_utf8(output.stderr).unwrap();
    assert!(advice.contains("on the server two,"), "{advice}");
    assert_eq!(kept_files(home.path()), [advised_file(&advice)]);
}

#[test]
#[ignore = "needs root"]
fn a_restore_goes_on_with_a_warning_if_the_disk_lacks_the_room() {
    let dir = scratch();
    let disk = SmallDisk::new(dir.path().join("data"), 64);
    let server = Agent::server(dir.path());
    let empty = dir.path().join("empty.snap");
    snapshot(&server.http(), "", "save", &empty).unwrap();
    // Random text shrinks little, so the archive would fit, and leave the server too little.
    let mut rng = SmallRng::seed_from_u64(0);
    for key in 0..10 {
        let value = String::from_iter((0..400_000).map(|_| char::from(rng.random_range(b' '..=b'~'))));
        eventually("a write", || server.put(&format!("/v1/kv/{key}"), &value).status, |status| *status == 200);
    }
    let space = rustix::fs::statvfs(&disk.path).unwrap();
    let ballast_bytes = space.f_bavail * space.f_frsize - (5 << 20);
    fs::write(disk.path.join("ballast"), vec![1; ballast_bytes as usize]).unwrap();
    let warning = snapshot(&server.http(), "", "restore", &empty).unwrap();
    assert!(warning.starts_with("Warning: ") && warning.contains("lacks the room"), "{warning}");
    assert_eq!(kept_files(dir.path()), Vec::<PathBuf>::new());
    assert_eq!(server.get("/v1/kv/0").status, 404);
    assert_eq!(server.put("/v1/kv/later", "1").status, 200);
}
