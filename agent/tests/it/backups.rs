//! The `backup` block on real servers whose ACLs deny, and which have no token of their own.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::time::Duration;

use rustix::process::Signal;

use crate::support::{Agent, SmallDisk, eventually, scratch, simulate, throughout};

const TOKEN: &str = "bac0bac0-0000-0000-0000-000000000001";

fn server(dir: &Path, name: &str, backups: &Path, keys: &str, flags: &[&str]) -> Agent {
    let home = dir.join(name);
    fs::create_dir(&home).unwrap();
    let config = format!(
        r#"-hcl=server = true node_name = {name:?} data_dir = {:?} datacenter = "fra"
        acl {{ enabled = true default_policy = "deny" tokens {{ master = {TOKEN:?} }} }}
        backup {{ directory = {backups:?} {keys} }}"#,
        home.join("data")
    );
    Agent::start(&home, &[&[config.as_str()], flags].concat())
}

fn files(directory: &Path) -> Vec<PathBuf> {
    let all = fs::read_dir(directory).into_iter().flatten().map(|entry| entry.unwrap().path());
    all.filter(|path| path.extension().is_some_and(|it| it == "snap")).collect()
}

fn gauge(agent: &Agent, name: &str) -> Option<f64> {
    let text = agent.get(&format!("/v1/agent/metrics?format=prometheus&token={TOKEN}")).body;
    text.lines().find_map(|line| line.strip_prefix(&format!("quorate_backup_{name} "))?.parse().ok())
}

#[test]
fn only_the_leader_saves_and_the_next_one_goes_on() {
    simulate!();
    let dir = scratch();
    let directory = |at: usize| dir.path().join(format!("backups-{at}"));
    let mut servers: Vec<Agent> = Vec::new();
    for at in 0..3 {
        let join = servers.first().map(|first| format!("-retry-join={}", first.address));
        let flags: Vec<&str> = join.as_deref().into_iter().chain(["-bootstrap-expect=3"]).collect();
        servers.push(server(dir.path(), &format!("s{at}"), &directory(at), "", &flags));
    }
    let savers = || (0..3).filter(|at| !files(&directory(*at)).is_empty()).collect::<Vec<_>>();
    let leader = eventually("a backup", savers, |savers| savers.len() == 1)[0];
    throughout(Duration::from_secs(2), "followers save nothing", savers, |savers| savers.len() == 1);
    servers[leader].stop(Signal::KILL);
    eventually("a backup of the next leader", savers, |savers| savers.len() == 2);
}

#[test]
fn a_wiped_cluster_prunes_no_backup_of_the_former_one() {
    simulate!();
    let dir = scratch();
    let backups = dir.path().join("backups");
    let mut agent = server(dir.path(), "one", &backups, r#"interval = "1s" retain = 2"#, &["-bootstrap"]);
    let saved = |agent: &Agent| agent.log().matches("Saved backup").count();
    eventually("pruned backups", || saved(&agent), |count| *count >= 4);
    agent.stop(Signal::TERM);
    let good = files(&backups);
    assert_eq!(good.len(), 2);

    let agent = server(dir.path(), "wiped", &backups, r#"interval = "1s" retain = 2"#, &["-bootstrap"]);
    eventually("pruned backups", || saved(&agent), |count| *count >= 4);
    assert!(good.iter().all(|file| file.exists()));
    eventually("two backups of each", || fs::read_dir(&backups).unwrap().count(), |count| *count == 4);
}

#[test]
fn a_hanging_command_is_ended_and_its_file_is_shipped_after_a_kill() {
    let dir = scratch();
    let backups = dir.path().join("it's $here");
    let remote = dir.path().join("remote");
    let command = format!(r#"cp "$QUORATE_FILE" {remote:?}/ || sleep 100"#);
    let keys = format!(r#"command = {command:?} command_timeout = "2s""#);
    let mut agent = server(dir.path(), "one", &backups, &keys, &["-bootstrap"]);
    eventually("the report", || agent.log(), |log| log.contains("killed at backup.command_timeout"));
    assert_eq!([gauge(&agent, "failing"), gauge(&agent, "age")], [Some(1.0), None]);
    let saved = files(&backups);
    assert_eq!([&backups, &saved[0]].map(|it| it.metadata().unwrap().permissions().mode() & 0o777), [0o700, 0o600]);

    agent.stop(Signal::KILL);
    fs::create_dir(&remote).unwrap();
    agent.restart();
    eventually("the age of that file", || gauge(&agent, "age"), |age| *age >= Some(2.0));
    assert_eq!(files(&backups), saved);
    assert_eq!(fs::read(&files(&remote)[0]).unwrap(), fs::read(&saved[0]).unwrap());
}

#[test]
#[ignore = "needs root"]
fn a_full_disk_costs_no_backup_and_leaves_no_half_one() {
    let dir = scratch();
    let disk = SmallDisk::new(dir.path().join("disk"), 1);
    let agent = server(dir.path(), "one", &disk.path, r#"interval = "1s" retain = 1"#, &["-bootstrap"]);
    eventually("a backup", || gauge(&agent, "age"), Option::is_some);
    let log_when_full = || {
        disk.fill();
        agent.log()
    };
    eventually("the report", log_when_full, |log| log.contains("No space left"));
    let kept = files(&disk.path);
    assert_eq!(kept.len(), 1);
    shared_snapshot::verify(&mut fs::read(&kept[0]).unwrap().as_slice()).unwrap();
    disk.make_room();
    eventually("the next backup", || files(&disk.path), |now| now.len() == 1 && *now != kept);
}
