//! A stored check that cannot be restored stays, critical, with the reason.

use std::fs;
use std::path::Path;

use md5::{Digest, Md5};

use super::*;

/// Fails the test if a check is started.
struct NoRunner;

impl CheckRunner for NoRunner {
    fn start(&self, check: &Check, _: bool) {
        panic!("{} was started", check.id);
    }

    fn stop(&self, _: &str) {}

    fn renew(&self, _: &str, _: CheckStatus, _: String) -> Option<String> {
        None
    }
}

fn start(dir: &Path, enable_script_checks: bool) -> Local {
    let local = Local::new(Settings { data_dir: Some(dir.to_owned()), enable_script_checks, ..Settings::default() });
    local.open(&[], &[]).expect("opened");
    local
}

fn script() -> Check {
    Check {
        id: "service:web".to_owned(),
        service_id: "web".to_owned(),
        args: vec!["true".to_owned()],
        interval: Duration::from_secs(1),
        status: Some(CheckStatus::Passing),
        deregister_critical_service_after: Duration::from_secs(60),
        ..Check::default()
    }
}

/// A directory whose journal has the service `web` in one line, and its script in the next.
fn registered() -> tempfile::TempDir {
    let dir = tempfile::tempdir().expect("a directory");
    let fields = ServiceFields { id: "web".into(), name: "web".into(), weights: (1, 1), ..ServiceFields::default() };
    let local = start(dir.path(), true);
    let service = ServiceDefinition { fields, checks: Vec::new(), token: "s3".into() };
    local.register_service(service, false).expect("registered");
    local.register_check(script()).expect("registered");
    dir
}

#[track_caller]
fn assert_critical(local: &Local, reason: &str) {
    let [(check, Some(_))] = &local.checks()[..] else { panic!("{:?}", local.checks()) };
    assert_eq!((&*check.id, check.status), ("service:web", CheckStatus::Critical));
    assert!(check.output.contains(reason) && !check.output.contains("secret"), "{}", check.output);
    local.with_state(|state| {
        assert_eq!(state.held_checks().count(), 0, "the catalog would keep the old status");
        let token = state.token_of(&state::EntryId::Check(check.id.clone()));
        assert_eq!(token, Some(&state::EntryToken::Own("s3".into())));
    });
}

#[test]
fn a_forbidden_script_stays_critical_until_a_start_allows_it() {
    for is_in_consuls_files in [false, true] {
        let dir = registered();
        if is_in_consuls_files {
            handover::export(dir.path(), "one").expect("exported");
        }
        let local = Local::new(Settings { data_dir: Some(dir.path().to_owned()), ..Settings::default() });
        local.set_check_runner(Box::new(NoRunner));
        local.open(&[], &[]).expect("opened");
        local.reload(&[], &[]).expect("reloaded");
        local.reap(clock::now() + Duration::from_secs(3600));
        assert_critical(&local, "enable_script_checks is off");
        local.registry().rewrite_journal().expect("written");
        assert_eq!(start(dir.path(), true).with_state(|state| state.held_checks().count()), 1);
    }
}

#[test]
fn a_check_that_cannot_run_can_be_deregistered_or_moved_to_a_file() {
    let dir = registered();
    assert!(start(dir.path(), false).deregister_check("service:web"));
    assert_eq!(start(dir.path(), true).checks(), []);

    let dir = registered();
    let local = start(dir.path(), false);
    local.reload(&[], &[script()]).expect("reloaded");
    let (check, _) = local.checks().pop().expect("registered");
    assert_eq!((check.status, &*check.output), (CheckStatus::Passing, ""));
}

#[test]
fn an_unusable_check_file_leaves_a_critical_check() {
    let dir = registered();
    handover::export(dir.path(), "one").expect("exported");
    let name = format!("checks/{}", hex::encode(Md5::digest("service:web")));
    let whole = fs::read_to_string(dir.path().join(&name)).expect("a file");
    let edits = [
        ("ScriptArgs", "OSService", "is of type script, which is not built"),
        (r#""Interval""#, r#""Timeout""#, "Interval must be > 0"),
        (r#"["true"]"#, r#""secret""#, "invalid JSON or type"),
        ("passing", "well", "is not a check status"),
    ];
    // Only the text names the check in these files, and only the name of the file in the shortest truncated ones.
    let edited = edits.map(|(old, new, reason)| ("checks/0123456789abcdef", whole.replace(old, new), reason));
    let truncated = (0..whole.len()).step_by(40).map(|length| (&*name, whole[..length].to_owned(), "invalid JSON"));
    for (path, text, reason) in edited.into_iter().chain(truncated) {
        let dir = registered();
        handover::export(dir.path(), "one").expect("exported");
        fs::remove_file(dir.path().join(&name)).expect("removed");
        fs::write(dir.path().join(path), &text).expect("written");
        assert_critical(&start(dir.path(), true), reason);
        assert_eq!(fs::read_to_string(dir.path().join(path).with_extension("bad")).ok(), Some(text));
        assert_critical(&start(dir.path(), true), reason);
        handover::export(dir.path(), "one").expect("exported");
        assert_critical(&start(dir.path(), true), reason);
    }
}

#[test]
fn a_damaged_line_of_the_journal_leaves_a_critical_check_and_a_torn_one_none() {
    let damaged = |old: &str, new: &str| {
        let dir = registered();
        let path = dir.path().join(journal::NAME);
        fs::write(&path, fs::read_to_string(&path).expect("a journal").replace(old, new)).expect("written");
        dir
    };
    let dir = damaged(r#"["true"]"#, "[?");
    for _ in 0..2 {
        assert_critical(&start(dir.path(), true), "registrations.bad");
    }
    assert_eq!(start(damaged("true", "\0\0\0\0").path(), true).checks(), []);
}
