//! Plans of keys: their transactions on a real agent, and their dialog.

use std::ops::ControlFlow;
use std::sync::Arc;

use console_client::jobs::forecast;
use console_client::plan::job;
use console_fixture::{self as fixture, Scenario, assert_hides, assert_shows, t};
use console_plan::journal::Journal;
use console_plan::object::{Content, Name, State, Stored};
use console_plan::{Plan, Wanted};
use console_platform::executor::Executor;
use console_ui::actions::forecast::{Change, Forecast};
use console_ui::msg::{Effect, Msg};
use console_ui::polled::Polled;
use console_ui::subjects::keys::plan::{Intent, PlanEvent, PlanRequest, Proposal, Record};
use console_ui::update::{refresh_derived, update};
use serde_json::json;
use shared_client::Settings;
use shared_cluster::mark::Mark;

use crate::dev_agent::{DevAgent, TOKEN};

pub(crate) fn settings(address: &str) -> Settings {
    Settings { address: address.to_owned(), token: Some(TOKEN.into()), ..Settings::default() }
}

pub(crate) async fn proposal(settings: &Settings, request: PlanRequest) -> Result<Arc<Proposal>, String> {
    match forecast::read(settings, &Change::Keys(request)).await {
        Forecast::Keys(proposal) => proposal,
        other => panic!("{other:?}"),
    }
}

pub(crate) fn propose(address: &str, intent: Intent, earlier: Option<Journal>) -> Result<Arc<Proposal>, String> {
    let earlier = earlier.map(|journal| Arc::new(Record { journal, ..Record::default() }));
    Executor::new().expect("a runtime").block_on(proposal(&settings(address), PlanRequest { intent, earlier }))
}

/// Applies at most this many transactions. Returns the journal and the outcome.
pub(crate) fn run(address: &str, proposal: &Proposal, transactions: usize) -> (Journal, String) {
    let mut progress = |journal: &Journal| {
        if journal.transactions() < transactions { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
    };
    let event = Executor::new().expect("a runtime").block_on(job::run(&settings(address), proposal, &mut progress));
    let PlanEvent::Ended { journal, outcome } = event else { panic!("{event:?}") };
    (*journal, outcome.into_iter().map(|(_, text)| text).collect::<Vec<_>>().join("\n"))
}

/// The request of the open dialog.
pub(crate) fn requested(scenario: &mut Scenario) -> PlanRequest {
    scenario.due.extend(refresh_derived(&mut scenario.model));
    let request = |effect: &Effect| match effect {
        Effect::Forecast { change: Change::Keys(request), .. } => Some(request.clone()),
        _ => None,
    };
    scenario.due.iter().rev().find_map(request).expect("a request for a plan")
}

pub(crate) fn offer(scenario: &mut Scenario, proposal: Result<Proposal, String>) {
    let change = Change::Keys(requested(scenario));
    let msg = Msg::Forecast { change, forecast: Box::new(Forecast::Keys(proposal.map(Arc::new))) };
    update(&mut scenario.model, msg);
    refresh_derived(&mut scenario.model);
}

/// Each change is a key with its value before and after. Keys that exist have the index 117.
pub(crate) fn proposal_of(changes: &[(&str, Option<&str>, Option<&str>)]) -> Proposal {
    let value = |text: &str| Content::Value { bytes: text.to_owned().into(), flags: 0 };
    let current: State = changes
        .iter()
        .filter_map(|(key, before, _)| Some((Name::key(*key), Stored::new(value((*before)?), 117))))
        .collect();
    let wanted: Wanted = changes.iter().map(|(key, _, after)| (Name::key(*key), after.map(value))).collect();
    Proposal::new(Journal::new(Arc::new(Plan::between(&current, wanted))), Vec::new())
}

fn moving(from: &str, to: &str) -> Intent {
    Intent::Copy { from: from.into(), to: to.into(), removes: true }
}

fn count(agent: &DevAgent, folder: &str) -> usize {
    agent.get(&format!("kv/{folder}?keys=1")).and_then(|keys| Some(keys.as_array()?.len())).unwrap_or(0)
}

#[test]
fn interrupted_move_has_each_key_once_and_its_repetition_does_only_the_rest() {
    let agent = DevAgent::start("");
    let set = |at| json!({"KV": {"Verb": "set", "Key": format!("old/{at}"), "Value": "eA=="}});
    agent.put("txn", &json!((0..100).map(set).collect::<Vec<_>>()).to_string());
    let address = &agent.address;
    let (journal, text) = run(address, &propose(address, moving("old/", "new/"), None).expect("a plan"), 1);
    assert!(text.contains("changes applied: 84 of 200; transactions: 1."), "{text}");
    assert_eq!([count(&agent, "old/"), count(&agent, "new/")], [58, 42]);
    // Another program has already created one of the copies.
    agent.put("kv/new/99", "x");
    let (journal, text) = run(address, &propose(address, moving("old/", "new/"), Some(journal)).expect("a plan"), 9);
    assert_eq!(text, "keys created: 57, changed: 0, deleted: 58; transactions: 2");
    run(address, &propose(address, Intent::Undo, Some(journal)).expect("a plan"), 9);
    assert_eq!([count(&agent, "old/"), count(&agent, "new/")], [100, 1]);
}

#[test]
fn value_that_fits_into_no_transaction_is_moved_and_moved_back() {
    let agent = DevAgent::start("");
    let large = "x".repeat(512 << 10);
    agent.put("kv/old", &large);
    let address = &agent.address;
    let (journal, _) = run(address, &propose(address, moving("old", "new"), None).expect("a plan"), 9);
    assert!(agent.value("old").is_none() && agent.value("new").as_ref() == Some(&large));
    run(address, &propose(address, Intent::Undo, Some(journal)).expect("a plan"), 9);
    assert!(agent.value("new").is_none() && agent.value("old") == Some(large));
}

#[test]
fn move_neither_overwrites_nor_takes_a_lock_nor_revives_a_deleted_key() {
    let agent = DevAgent::start("");
    for key in ["a/b/x", "a/b/b/x", "lock", "gone"] {
        agent.put(&format!("kv/{key}"), "same");
    }
    let session = agent.put("session/create", "{}");
    agent.put(&format!("kv/lock?acquire={}", session["ID"].as_str().expect("an ID")), "held");
    for (from, to, cause) in [
        ("a/b/", "a/", "a/b/x exists already"),
        ("gone", "lock", "lock exists already"),
        ("lock", "free", "a session holds lock"),
        ("gone", "a/../b", "cannot address"),
    ] {
        let why = propose(&agent.address, moving(from, to), None).expect_err(cause);
        assert!(why.contains(cause), "{why}");
    }
    let planned = propose(&agent.address, moving("gone", "back"), None).expect("a plan");
    agent.put("txn", r#"[{"KV": {"Verb": "delete", "Key": "gone"}}]"#);
    assert_eq!(run(&agent.address, &planned, 9).1, "nothing was changed: somebody else has changed gone meanwhile");
    assert_eq!(agent.value("back"), None);
}

fn folder() -> Scenario {
    let mut scenario = fixture::three();
    scenario.press("8");
    scenario.polled(61_000, Polled::Keys { folder: String::new(), names: vec!["app/".into()] });
    scenario
}

fn deleting(keys: usize) -> Scenario {
    let mut scenario = folder();
    scenario.press("X");
    let names: Vec<String> = (0..keys).map(|at| format!("app/{at}")).collect();
    let changes: Vec<_> = names.iter().map(|name| (name.as_str(), Some("x"), None)).collect();
    offer(&mut scenario, Ok(proposal_of(&changes)));
    scenario
}

#[test]
fn small_plan_takes_one_key_and_a_grave_one_its_name_and_both_take_the_count() {
    for (count, keys, is_sent) in [
        (3, "y", true),
        (3, "3 enter", true),
        (3, "4 enter 3 enter", true),
        (3, "4 enter", false),
        (11, "y enter", false),
        (11, "a p p enter", true),
        (11, "1 1 enter", true),
        (0, "y", false),
    ] {
        let effects = deleting(count).press(keys);
        assert_eq!(matches!(effects[..], [Effect::Apply { .. }]), is_sent, "{count}: {keys}");
    }
}

#[test]
fn import_shows_diffs_but_no_secret() {
    let mut scenario = folder();
    scenario.type_text(":import my keys.json");
    scenario.press("enter");
    assert_eq!(requested(&mut scenario).intent, Intent::Import("my keys.json".into()));
    let changes = [("port", Some("80"), Some("81")), ("db_password", Some("hunter2"), Some("hunter3"))];
    offer(&mut scenario, Ok(proposal_of(&changes)));
    assert_shows(&mut scenario, &["to overwrite: 2", "- 80", "+ 81", "~ db_password", "'@my keys.json'"]);
    assert_hides(&mut scenario, &["hunter"]);
    assert!(matches!(scenario.press("y")[..], [Effect::Apply { .. }]));
}

#[test]
fn leaving_a_running_plan_asks_first_and_waits_for_its_stop() {
    for keys in ["q", "esc q", "C-c", "esc @ d c 2 enter"] {
        let mut scenario = deleting(3);
        let [Effect::Apply { proposal, .. }] = &scenario.press("y")[..] else { panic!("no plan") };
        let journal = Box::new(proposal.journal.clone());
        update(&mut scenario.model, Msg::Plan { at: t(62_000), event: PlanEvent::Progress(2) });
        assert_eq!(scenario.press(keys), [], "{keys}");
        assert_shows(&mut scenario, &["2 of 3", "y stops it and leaves"]);
        assert_eq!(scenario.press("y"), [Effect::StopPlan]);
        let event = PlanEvent::Ended { journal, outcome: vec![(Mark::Failed, "stopped by you".into())] };
        let msg = Msg::Plan { at: t(63_000), event };
        assert!(serde_json::to_string(&msg).is_err(), "a recording could hold the values");
        update(&mut scenario.model, msg);
        let effects = refresh_derived(&mut scenario.model);
        assert!(effects.iter().any(|it| matches!(it, Effect::Quit | Effect::OpenDatacenter(_))), "{keys}: {effects:?}");
    }
    assert_eq!(deleting(3).press("y C-c C-c").last(), Some(&Effect::Quit));
}
