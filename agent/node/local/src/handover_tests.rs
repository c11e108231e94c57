//! Registrations pass through Consul's files unchanged, also if a step fails.

use std::fs;
use std::path::Path;

use super::*;

fn start(dir: &Path) -> Local {
    let local = Local::new(Settings { data_dir: Some(dir.to_owned()), ..Settings::default() });
    local.open(&[], &[]).expect("opened");
    local
}

fn register(local: &Local, id: &str, port: u16) {
    let fields = ServiceFields { id: id.into(), name: id.into(), port, weights: (1, 1), ..ServiceFields::default() };
    let check = Check { ttl: Duration::from_secs(60), ..Check::default() };
    let checks = agent_config::check_definition::assign_to_service(&fields, vec![check]);
    let service = ServiceDefinition { fields, checks, ..ServiceDefinition::default() };
    local.register_service(service.with_token(&"s3".into()), false).expect("registered");
}

fn stored(dir: &Path) -> record::Registrations {
    drop(start(dir));
    journal::Journal::new(dir).open().registrations
}

#[test]
fn registrations_return_unchanged_however_often_they_are_exported() {
    let dir = tempfile::tempdir().expect("a directory");
    let local = start(dir.path());
    (0..40).for_each(|number| register(&local, &format!("s{number}"), number));
    local.register_check(Check::maintenance(None, "why")).expect("registered");
    let before = stored(dir.path());
    for _ in 0..2 {
        handover::export(dir.path(), "one").expect("exported");
        assert!(!dir.path().join(journal::NAME).exists());
    }
    assert_eq!(stored(dir.path()), before);
}

#[test]
fn a_failed_export_keeps_the_journal() {
    let dir = tempfile::tempdir().expect("a directory");
    register(&start(dir.path()), "web", 80);
    let before = stored(dir.path());
    fs::write(dir.path().join("services"), "in the way").expect("written");
    handover::export(dir.path(), "one").expect_err("no folder");
    assert_eq!(stored(dir.path()), before);
}

/// The agent was killed, Consul has run, and the next start has failed before it read Consul's files.
#[test]
fn an_export_keeps_the_files_that_are_newer_than_the_journal() {
    let dir = tempfile::tempdir().expect("a directory");
    let path = dir.path().join(journal::NAME);
    let local = start(dir.path());
    register(&local, "web", 80);
    let old = fs::read(&path).expect("a journal");
    register(&local, "web", 81);
    register(&local, "db", 1);
    let new = stored(dir.path());
    handover::export(dir.path(), "one").expect("exported");
    fs::write(&path, old).expect("written");
    handover::export(dir.path(), "one").expect("exported");
    assert_eq!(stored(dir.path()), new);
}

#[test]
fn files_that_a_start_could_not_move_to_the_journal_undo_no_later_change() {
    let dir = tempfile::tempdir().expect("a directory");
    let local = start(dir.path());
    register(&local, "web", 80);
    register(&local, "db", 1);
    handover::export(dir.path(), "one").expect("exported");
    let obstacle = dir.path().join("registrations.tmp");
    fs::create_dir(&obstacle).expect("in the way of a rewrite");
    let local = start(dir.path());
    fs::remove_dir(&obstacle).expect("out of the way");
    assert!(local.deregister_service("web"));
    assert_eq!(Vec::from_iter(stored(dir.path()).services.into_keys()), ["db"]);
}
