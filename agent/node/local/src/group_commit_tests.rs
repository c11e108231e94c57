//! Group commit: answered changes are on disk, and a restarted agent has the same registrations.

use agent_backend::testing::soon;
use futures_util::future::join_all;
use proptest::prelude::*;

use super::*;

fn agent(dir: &tempfile::TempDir) -> Local {
    Local::new(Settings { data_dir: Some(dir.path().to_path_buf()), ..Settings::default() })
}

/// Opens a new agent on the same directory, as after a kill that leaves nothing but the disk.
fn restarted(dir: &tempfile::TempDir) -> Local {
    let local = agent(dir);
    local.open(&[], &[]).expect("opened");
    local
}

fn service(id: &str, port: u16, checks: usize) -> ServiceDefinition {
    let fields = ServiceFields { id: id.to_owned(), name: "web".to_owned(), port, ..ServiceFields::default() };
    let check = Check { ttl: Duration::from_secs(600), notes: port.to_string(), ..Check::default() };
    let checks = agent_config::check_definition::assign_to_service(&fields, vec![check; checks]);
    ServiceDefinition { fields, checks, ..Default::default() }
}

fn register(id: &str, port: u16, checks: usize) -> Change {
    Change::RegisterService { service: Box::new(service(id, port, checks)), replace_existing_checks: false }
}

/// Describes what is registered: each service with its port, and each check with its service and notes.
fn registered(local: &Local) -> Vec<String> {
    let services = local.services().into_iter().map(|service| format!("{} {}", service.id, service.port));
    let checks = local.checks().into_iter().map(|(check, of)| {
        let of = of.map(|service| service.id).unwrap_or_default();
        format!("{} of {of:?}: {}", check.id, check.notes)
    });
    services.chain(checks).collect()
}

#[tokio::test]
async fn concurrent_changes_are_on_disk_when_they_are_answered() {
    let dir = tempfile::tempdir().expect("a directory");
    let local = restarted(&dir);
    let changes = (0..200).map(|n| local.change(register(&format!("s{n}"), n, 2)));
    assert!(soon(join_all(changes)).await.iter().all(|outcome| matches!(outcome, Ok(true))));
    let there = registered(&local);
    assert_eq!(there.len(), 600);
    assert_eq!(registered(&restarted(&dir)), there);
    let changes = (0..199).map(|n| local.change(Change::DeregisterService { id: format!("s{n}"), token: "".into() }));
    assert!(soon(join_all(changes)).await.iter().all(|outcome| matches!(outcome, Ok(true))));
    assert_eq!(registered(&restarted(&dir)), registered(&local));
    assert_eq!(registered(&local).len(), 3);
    assert!(matches!(
        soon(local.change(Change::DeregisterService { id: "s0".to_owned(), token: "".into() })).await,
        Ok(false)
    ));
}

#[tokio::test]
async fn concurrent_changes_of_one_service_leave_the_last_on_disk_and_in_memory() {
    let dir = tempfile::tempdir().expect("a directory");
    let local = restarted(&dir);
    let changes = (1..100_u16).map(|n| {
        let change = match n % 4 {
            0 => Change::DeregisterService { id: "s".to_owned(), token: "".into() },
            1 => Change::RegisterService { service: Box::new(service("s", n, 1)), replace_existing_checks: true },
            _ => register("s", n, usize::from(n % 3)),
        };
        local.change(change)
    });
    assert!(soon(join_all(changes)).await.iter().all(Result::is_ok));
    assert_eq!(registered(&restarted(&dir)), registered(&local));
    assert_eq!(local.service("s").map(|service| service.port), Some(99), "in the order they came");
}

#[test]
fn a_failing_disk_refuses_registrations_and_keeps_nothing_of_them() {
    let dir = tempfile::tempdir().expect("a directory");
    let local = restarted(&dir);
    local.change_now(register("a", 1, 1)).expect("registered");
    local.change_now(register("b", 1, 1)).expect("registered");
    let there = registered(&local);
    // Make the next change need a rewrite of the journal, and make that rewrite fail.
    std::fs::create_dir(dir.path().join("registrations.tmp")).expect("in the way");
    local.registry().note_removal_persisted(&Err("a failing disk"));
    let check = Check { id: "c".to_owned(), service_id: "new".to_owned(), ..Check::default() };
    let refused =
        local.commit(vec![register("a", 2, 2), register("new", 2, 1), Change::RegisterCheck(Box::new(check))]);
    for outcome in &refused {
        let Err(error @ RegistrationError::NotPersisted(..)) = outcome else { panic!("{outcome:?}") };
        assert!(error.to_string().starts_with("failed to persist \""), "{error}");
    }
    assert_eq!(registered(&local), there);
    assert_eq!(registered(&restarted(&dir)), there);
    // A removal takes effect even though it cannot be persisted. A restart would undo it now, but not after the next
    // successful write.
    assert!(
        local.change_now(Change::DeregisterService { id: "b".to_owned(), token: "".into() }).expect("never refused")
    );
    assert_eq!(registered(&restarted(&dir)), there);
    std::fs::remove_dir(dir.path().join("registrations.tmp")).expect("out of the way");
    local.change_now(register("new", 3, 1)).expect("registered");
    assert!(local.service("b").is_none());
    assert_eq!(registered(&restarted(&dir)), registered(&local));
}

#[test]
fn only_the_service_with_too_long_a_journal_line_is_refused() {
    let dir = tempfile::tempdir().expect("a directory");
    let local = restarted(&dir);
    let mut long = service("long", 1, 1);
    long.checks[0].notes = "x".repeat(record::LINE_BYTES_MAX);
    let outcomes = local.commit(vec![
        register("a", 1, 1),
        Change::RegisterService { service: Box::new(long), replace_existing_checks: false },
    ]);
    assert!(outcomes[0].is_ok());
    let Err(refused) = &outcomes[1] else { panic!("taken") };
    assert!(refused.to_string().contains("are more than"), "{refused}");
    assert_eq!(registered(&restarted(&dir)), registered(&local));
}

#[test]
fn files_of_an_early_version_are_moved_to_the_journal() {
    let dir = tempfile::tempdir().expect("a directory");
    restarted(&dir).change_now(register("a", 1, 0)).expect("registered");
    let old = service("a", 2, 1);
    for kind in ["services", "checks"] {
        std::fs::create_dir(dir.path().join(kind)).expect("created");
    }
    let text = |kept: serde_json::Value| serde_json::json!({"format": 1, "kept": kept}).to_string();
    let mut fields = serde_json::to_value(&old.fields).expect("JSON");
    fields["enable_tag_override"] = false.into();
    let fields = text(fields);
    let check = text(serde_json::to_value(&old.checks[0]).expect("JSON"));
    std::fs::write(dir.path().join("services/1.json"), fields).expect("written");
    std::fs::write(dir.path().join("checks/1.json"), check).expect("written");
    let moved = ["a 2", "service:a of \"a\": 2"];
    assert_eq!(registered(&restarted(&dir)), moved);
    assert!(!dir.path().join("services/1.json").exists() && !dir.path().join("checks/1.json").exists());
    assert_eq!(registered(&restarted(&dir)), moved);
}

/// Generates a random change. There are only a few IDs, so that changes collide.
fn change() -> impl Strategy<Value = (u8, usize, u16, usize)> {
    (0..7_u8, 0..3_usize, 0..4_u16, 0..3_usize)
}

fn changed((kind, id, port, checks): (u8, usize, u16, usize)) -> Change {
    let id = ["a", "A", "b"][id];
    let check_id = ["c", "service:a", "service:b:1", "none"][usize::from(port)].to_owned();
    let of = Check { id: check_id.clone(), notes: "own".to_owned(), ..Check::default() };
    match kind {
        0 | 1 => register(id, port, checks),
        2 => Change::RegisterService { service: Box::new(service(id, port, checks)), replace_existing_checks: true },
        3 => Change::RegisterCheck(Box::new(Check { service_id: id.to_owned(), ..of })),
        4 => Change::RegisterCheck(Box::new(of)),
        5 => Change::DeregisterService { id: id.to_owned(), token: "".into() },
        _ => Change::DeregisterCheck { id: check_id, token: "".into() },
    }
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 64, failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn a_batch_has_the_outcomes_of_single_changes(
        changes in proptest::collection::vec(change(), 1..24),
        cut in 0..24_usize,
    ) {
        let together = tempfile::tempdir().expect("a directory");
        let alone = tempfile::tempdir().expect("a directory");
        let one = restarted(&together);
        let other = restarted(&alone);
        let mut outcomes = Vec::new();
        let (before, after) = changes.split_at(cut.min(changes.len()));
        for part in [before, after] {
            outcomes.extend(one.commit(part.iter().map(|change| changed(*change)).collect()));
        }
        for (change, outcome) in changes.iter().zip(outcomes) {
            let alone = other.change_now(changed(*change));
            prop_assert_eq!(outcome.map_err(|error| error.to_string()), alone.map_err(|error| error.to_string()));
        }
        prop_assert_eq!(registered(&one), registered(&other));
        prop_assert_eq!(registered(&restarted(&together)), registered(&one));
        prop_assert_eq!(registered(&restarted(&alone)), registered(&one));
    }
}
