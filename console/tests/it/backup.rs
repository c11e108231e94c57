//! `console backup` on a real agent, and the doctor on that agent's own backups.

use std::fs;

use crate::dev_agent::DevAgent;
use crate::pseudo_terminal::eventually;

#[track_caller]
fn check(agent: &DevAgent, flags: &[&str], code: i32, words: &str, backups: usize) {
    let directory = agent.directory.path().join("backups");
    let (found, text) = agent.run(&[&["backup", directory.to_str().expect("UTF-8")], flags].concat());
    assert!(found == Some(code) && text.contains(words), "{found:?} {text}");
    let files = fs::read_dir(directory).into_iter().flatten().flatten();
    assert_eq!(files.filter(|file| file.path().extension().is_some_and(|it| it == "snap")).count(), backups);
}

#[test]
fn a_backup_is_saved_shipped_and_rotated_or_refused_with_the_reason() {
    let agent = DevAgent::start(r#"datacenter = "fra""#);
    check(&agent, &["--read-only"], 0, "/backups/quorate-fra-", 1);
    check(&agent, &["--addr", "127.0.0.1:1", "--json"], 0, r#"{"file":"/"#, 2);
    check(&agent, &["--exec", "echo no route >&2; exit 7"], 2, "7 no route", 3);
    check(&agent, &["--exec", r#"test -s "$QUORATE_FILE""#, "--retain", "2"], 0, ".snap", 2);
    let reader = agent.put("acl/token", "{}");
    check(&agent, &["--token", reader["SecretID"].as_str().expect("a secret"), "--retain=1"], 1, "give a token", 2);
    check(&agent, &["--retain=0"], 1, "--retain must be a number from 1 on", 2);
    check(&agent, &["--interval=0s"], 1, "--interval must be at least 1s", 2);
    check(&agent, &["--keep=7d"], 1, "use --retain", 2);
    check(&agent, &["--timeout=1s"], 1, "--exec, which is missing", 2);
}

#[cfg(target_os = "linux")]
#[test]
fn a_hanging_command_is_killed_with_its_children() {
    let agent = DevAgent::start("");
    let file = agent.directory.path().join("pid");
    let command = format!("sleep 300 & echo $! >{file:?}; wait");
    check(&agent, &["--exec", &command, "--timeout=2s"], 2, "so it was killed", 1);
    let program = format!("/proc/{}/exe", fs::read_to_string(file).expect("it has run").trim());
    eventually("the child ends", || fs::read_link(&program).is_err());
}

#[test]
fn the_doctor_finds_backups_that_fail_and_are_overdue() {
    let directory = tempfile::tempdir().expect("a directory");
    let path = directory.path();
    // The command succeeds only for the first backup.
    let command = format!("mkdir {}/shipped", path.display());
    let agent = DevAgent::start(&format!(r#"backup {{ directory = {path:?} interval = "1s" command = {command:?} }}"#));
    eventually("both findings", || {
        let (_, text) = agent.run(&["doctor", "--json"]);
        text.contains("backup-failing") && text.contains("backup-overdue")
    });
}

#[cfg(target_os = "linux")]
#[test]
#[ignore = "needs user namespaces"]
fn a_single_backup_makes_room_on_a_full_disk() {
    let agent = DevAgent::start(r#"datacenter = "fra""#);
    let script = r#"mkdir disk && mount -t tmpfs -o size=1m none disk || exit
        for _ in 1 2 3 4 5; do "$@" >&2 || exit; done
        cat /dev/zero > disk/ballast
        "$@" --retain 3 >&2 && ls disk"#;
    let mut command = std::process::Command::new("unshare");
    command.args(["--user", "--map-root-user", "--mount", "sh", "-c", script, "sh", env!("CARGO_BIN_EXE_console")]);
    command.args(["backup", "disk", "--addr", &agent.address]).env("CONSUL_HTTP_TOKEN", crate::dev_agent::TOKEN);
    let output = command.current_dir(agent.directory.path()).output().expect("it runs");
    assert_eq!(String::from_utf8_lossy(&output.stdout).matches(".snap").count(), 3, "{output:?}");
}
