//! The dialog of a plan of keys.

use std::sync::Arc;

use console_fixture as fixture;
use console_fixture::{Scenario, assert_hides, assert_shows, t};
use console_plan::journal::Journal;
use console_plan::object::{Content, Name, State, Stored};
use console_plan::{Plan, Wanted};
use console_ui::messages::forecast::{Change, Forecast};
use console_ui::messages::key_plan::{Intent, PlanEvent, PlanRequest, Proposal};
use console_ui::messages::polled::Polled;
use console_ui::messages::{Effect, Msg};
use console_ui::update::{refresh_derived, update};
use shared_cluster::mark::Mark;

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
fn commands_that_exceed_the_clipboard_are_not_cut() {
    let mut scenario = fixture::three();
    scenario.press("8");
    let names = ["a", "b"].map(|name| format!("{}/", name.repeat(60_000))).to_vec();
    scenario.polled(61_000, Polled::Keys { folder: String::new(), names });
    scenario.press("m m X");
    assert_eq!(scenario.press("Y"), []);
    assert_shows(&mut scenario, &["not copied"]);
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
