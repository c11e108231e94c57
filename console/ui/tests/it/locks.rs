//! The holders and handovers of locks, and the attention that a flapping one gets.

use std::sync::Arc;

use console_fixture as fixture;
use console_fixture::{AGENT, Scenario, assert_hides, assert_shows, t};
use console_ui::messages::changes::{Origin, Report};
use console_ui::messages::polled::Polled;
use console_ui::messages::{KindId, Msg};
use console_ui::subjects::access::locks::LOCKS;
use console_ui::subjects::access::sessions::SESSIONS;
use console_ui::update::update;
use serde_json::json;
use shared_api::changes::{Action, Change, LockAction, LockChange, Object, RecentChanges};
use shared_events::{Body, LockEvent, SessionIdentity};

const NOW_MS: i64 = 100_000;
const HOUR_MS: i64 = 3_600_000;

fn step(ms: i64, action: LockAction, session: &str) -> Change {
    let [session_id, session, node] = [format!("id-{session}"), format!("job-{session}"), "srv-2".to_owned()];
    let lock = Some(Arc::new(LockChange { action, session_id, session, node }));
    Change { lock, ..Change::new(Object::key("db/leader"), Action::Written, ms.cast_unsigned(), t(ms)) }
}

/// Each session acquires the lock in turn, a second after the previous one; all but the last give it up by `end`.
fn turns(sessions: &[&str], end: LockAction) -> Vec<Change> {
    let turn = |(ms, session): (i64, &&str)| [step(ms, LockAction::Acquired, session), step(ms + 500, end, session)];
    let mut changes: Vec<Change> = (61_000..).step_by(1_000).zip(sessions).flat_map(turn).collect();
    changes.pop();
    changes
}

fn receive(scenario: &mut Scenario, changes: Vec<Change>, knows_locks: bool) {
    let since = t(NOW_MS - HOUR_MS);
    let recent = RecentChanges { since, locks_since: knows_locks.then_some(since), changes, ..Default::default() };
    let polled = Polled::Changes(Report { origin: Origin::Servers { is_first: true }, recent });
    update(&mut scenario.model, Msg::Polled { agent: AGENT, at: t(NOW_MS), polled });
}

fn open_locks(scenario: &mut Scenario, holder: &str) {
    scenario.press(":");
    scenario.type_text("locks");
    scenario.press("enter");
    let session = json!({"ID": format!("id-{holder}"), "Name": format!("job-{holder}"), "Node": "srv-2"});
    scenario.polled(NOW_MS, fixture::listed(&SESSIONS, &json!([session])));
    let id = if holder.is_empty() { json!("") } else { session["ID"].clone() };
    scenario.polled(NOW_MS, fixture::listed(&LOCKS, &json!([{"Key": "db/leader", "Session": id, "LockIndex": 20}])));
}

fn row(scenario: &mut Scenario) -> String {
    let screen = scenario.screen(80, 24);
    let row = screen.lines().find(|line| line.contains("db/leader")).unwrap_or_else(|| panic!("{screen}"));
    row.trim_matches(['│', ' ', '▸', '›', '>']).split_whitespace().collect::<Vec<_>>().join(" ")
}

#[test]
fn a_row_has_the_holder_its_time_and_the_handovers() {
    let alternating: Vec<&str> = ["a", "b"].into_iter().cycle().take(20).collect();
    for (changes, knows_locks, holder, expected) in [
        (turns(&alternating, LockAction::SessionExpired), true, "b", "▲ db/leader job-b srv-2 20s 19 20"),
        (turns(&alternating, LockAction::Released), true, "b", "● db/leader job-b srv-2 20s 19 20"),
        (turns(&alternating[10..], LockAction::Ended), true, "b", "● db/leader job-b srv-2 30s 9 20"),
        (turns(&alternating, LockAction::Ended), true, "b", "▲ db/leader job-b srv-2 20s 19 20"),
        (turns(&["a"; 20], LockAction::Released), true, "a", "● db/leader job-a srv-2 20s 0 20"),
        (Vec::new(), true, "a", "● db/leader job-a srv-2 >60m 0 20"),
        (Vec::new(), false, "a", "● db/leader job-a srv-2 ? ? 20"),
    ] {
        let mut scenario = fixture::three();
        open_locks(&mut scenario, holder);
        receive(&mut scenario, changes, knows_locks);
        let row = row(&mut scenario);
        assert!(row.ends_with(expected), "{row}");
    }
}

#[test]
fn a_lock_that_has_changed_hands_keeps_its_row_while_it_is_free() {
    let mut scenario = fixture::three();
    let mut changes = turns(&["a", "b"], LockAction::Released);
    changes.push(step(90_000, LockAction::CheckFailed, "b"));
    receive(&mut scenario, changes, true);
    open_locks(&mut scenario, "");
    assert!(row(&mut scenario).ends_with("db/leader 10s 1 -"), "{}", row(&mut scenario));
    scenario.press("enter");
    assert_shows(&mut scenario, &["free for", "lock lost: job-b on srv-2: a check of the session failed"]);
}

#[test]
fn a_flapping_lock_needs_attention_for_ten_minutes_and_leads_to_its_row() {
    let mut scenario = fixture::three();
    scenario.press("1");
    receive(&mut scenario, turns(&["a", "b", "c"], LockAction::SessionExpired), true);
    assert_hides(&mut scenario, &["changed hands"]);
    receive(&mut scenario, turns(&["a", "b", "c", "d"], LockAction::SessionExpired), true);
    assert_shows(&mut scenario, &["db/leader", "changed hands 3x in 10m; last loss: not renewed in time"]);
    let at = scenario.model.cluster.attention.rows.iter().position(|row| row.what == "lock");
    scenario.press("tab");
    assert_eq!(scenario.model.focused().id, KindId::Attention);
    scenario.screen(80, 24);
    scenario.press(&format!("g {}enter", "j ".repeat(at.expect("a row"))));
    scenario.screen(80, 24);
    let detail = (scenario.model.focused().detail)(&scenario.model).expect("details");
    assert!(detail.links().any(|link| link.kind == KindId::Locks), "{detail:?}");
    scenario.press("esc");
    scenario.tick(NOW_MS + 600_000);
    assert_hides(&mut scenario, &["changed hands"]);
}

#[test]
fn the_stream_and_the_list_of_changes_give_a_handover_one_row() {
    let mut scenario = fixture::three();
    for (ms, name) in [(61_001, "a"), (62_001, "b")] {
        let session = SessionIdentity { session_id: format!("id-{name}"), session: format!("job-{name}") };
        scenario.event(ms, "srv-2", Body::Lock(LockEvent::Acquired { key: "db/leader".into(), session }));
    }
    for _ in 0..2 {
        receive(&mut scenario, turns(&["a", "b"], LockAction::Released), true);
    }
    let log = &scenario.model.cluster.event_log;
    let rows: Vec<&str> = log.newest().map(|entry| &*entry.text).filter(|text| text.contains("db/leader")).collect();
    let expected = ["acquired: db/leader by job-b", "released: db/leader by job-a", "acquired: db/leader by job-a"];
    assert_eq!(rows, expected.map(|text| format!("lock {text}")));
}

#[test]
fn the_locks_of_a_session_are_whole_beside_its_id() {
    let mut scenario = fixture::three();
    let id = "5e55a0b1-0000-4000-8000-000000000001";
    scenario.press("0");
    let session = json!({"ID": id, "Name": "scheduler", "Node": "srv-2", "TTL": "15s", "Behavior": "release"});
    scenario.polled(NOW_MS, fixture::listed(&SESSIONS, &json!([session])));
    scenario.polled(NOW_MS, fixture::listed(&LOCKS, &json!([{"Key": "service/scheduler/leader", "Session": id}])));
    let screen = scenario.screen(80, 24);
    assert!(screen.contains("service/scheduler/leader") && screen.contains("5e55"), "{screen}");
}
