//! The changes of the last hour, and the log of a node.

use std::sync::Arc;

use console_fixture::{self as fixture, Scenario, t};
use console_ui::connection::{AgentId, ConnectionError};
use console_ui::msg::{Msg, Screen};
use console_ui::polled::Polled;
use console_ui::subjects::changes::state::{Origin, Report, Subject};
use console_ui::subjects::events::node_log::{Consent, Link, LogReport, LogWatch};
use console_ui::update::{navigation, update};
use shared_api::changes::{Action, Change, Kind, Object, RecentChanges};
use shared_api::kv_history::Author;
use shared_events::Level;

fn report(origin: Origin, changes: Vec<Change>) -> Polled {
    Polled::Changes(Report { origin, recent: RecentChanges { since: t(0), changes, ..RecentChanges::default() } })
}

/// Delivers a response without the scenario's round trip through JSON, because changes and log lines have no serialized
/// form.
fn receive(scenario: &mut Scenario, ms: i64, polled: Polled) {
    update(&mut scenario.model, Msg::Polled { agent: AgentId(0), at: t(ms), polled });
}

fn written(key: &str, ms: i64) -> Change {
    Change::new(Object::key(key), Action::Written, 1, t(ms))
}

fn with_changes() -> Scenario {
    let mut scenario = fixture::three();
    scenario.press(":");
    scenario.type_text("changes");
    scenario.press("enter");
    let author = Some(Arc::new(Author { accessor_id: "a1".into(), description: "deploy bot".into() }));
    let changes = vec![
        Change::new(Object::on_node(Kind::Service, "srv-2", "web-1", "web"), Action::Created, 1, t(1_000)),
        Change::new(Object::of_acl(Kind::Token, "t1".into(), "intern"), Action::Deleted, 1, t(2_000)),
        Change { count: 1_200, author, ..written("app/busy", 3_000) },
    ];
    receive(&mut scenario, 61_000, report(Origin::Servers { is_first: true }, changes));
    scenario
}

/// The words of the screen, with single spaces between them.
fn words(scenario: &mut Scenario) -> String {
    scenario.screen(80, 24).split_whitespace().collect::<Vec<_>>().join(" ")
}

#[track_caller]
fn check(scenario: &mut Scenario, shown: &[&str], hidden: &[&str]) {
    let words = words(scenario);
    assert!(shown.iter().all(|text| words.contains(text)), "{shown:?}\n{}", scenario.screen(80, 24));
    assert!(!hidden.iter().any(|text| words.contains(text)), "{hidden:?}\n{}", scenario.screen(80, 24));
}

#[test]
fn changes_are_filtered_by_object() {
    let mut scenario = with_changes();
    check(&mut scenario, &["key app/busy written 1,200 deploy bot", "token intern deleted"], &[]);
    scenario.press("/");
    scenario.type_text("name=web");
    check(&mut scenario, &["service web-1 on srv-2 registered"], &["app/busy", "intern"]);
}

#[test]
fn a_change_links_to_its_object_unless_that_is_deleted() {
    let links = |scenario: &mut Scenario| {
        scenario.screen(80, 24);
        (scenario.model.focused().detail)(&scenario.model).expect("details").links().cloned().collect::<Vec<_>>()
    };
    let mut scenario = with_changes();
    let [key, author] = links(&mut scenario).try_into().expect("two links");
    assert_eq!([key.kind.name, &key.scope, author.kind.name], ["keys", "app/", "tokens"]);
    navigation::follow(&mut scenario.model, &key);
    scenario.press("esc j");
    assert_eq!(scenario.model.place.screen, Screen::Changes);
    assert_eq!(links(&mut scenario), []);
}

#[test]
fn compared_changes_are_counted_and_expire() {
    let mut scenario = fixture::three();
    scenario.press("5 H");
    let origin = || Origin::Comparison { unobserved: vec![Subject::Tokens] };
    for ms in [61_000, 63_000] {
        receive(&mut scenario, ms, report(origin(), vec![written("app/busy", ms)]));
    }
    check(&mut scenario, &["app/busy written 2", "keep no change history", "too large): tokens."], &["AUTHOR"]);
    receive(&mut scenario, 3_700_000, report(origin(), Vec::new()));
    check(&mut scenario, &["Changes 0 since"], &["app/busy"]);
}

#[test]
fn changes_are_not_recorded() {
    assert!(report(Origin::Servers { is_first: true }, Vec::new()).is_confidential());
}

fn watched_log(scenario: &mut Scenario) -> Option<LogWatch> {
    scenario.screen(80, 24);
    scenario.model.cluster.catalog_watch.log.as_deref().cloned()
}

#[test]
fn the_log_of_a_member_is_read_until_escape_returns() {
    let mut scenario = fixture::three();
    scenario.press("2 j");
    let node = scenario.model.selected_node().expect("a member");
    scenario.press("f l");
    assert_eq!(watched_log(&mut scenario).map(|watch| (watch.node, watch.level)), Some((node.clone(), Level::Debug)));
    assert_eq!(scenario.model.cluster.event_log.level, Level::Info);
    for (node, text) in [(node.as_str(), "its line"), ("other", "late line")] {
        let report = LogReport::Lines(vec![format!("2026-11-21T02:00:00.000Z [WARN]  agent: {text}")]);
        update(&mut scenario.model, Msg::NodeLog { at: t(61_000), node: node.to_owned(), report });
    }
    check(&mut scenario, &["warn agent: its line"], &["late line"]);
    scenario.press("esc");
    assert_eq!(watched_log(&mut scenario), None);
    assert_eq!(scenario.model.selected_node(), Some(node));
}

#[test]
fn consent_for_a_log_counts_for_one_node() {
    let mut scenario = fixture::three();
    scenario.press("2 j f");
    let node = watched_log(&mut scenario).expect("a watch").node;
    let report = LogReport::Link(Link::Failed(vec![("10.0.0.4:8500".into(), ConnectionError::Refused)]));
    update(&mut scenario.model, Msg::NodeLog { at: t(61_000), node, report });
    check(&mut scenario, &["10.0.0.4:8500", "with your token, and then by ssh"], &[]);
    for (keys, consent) in [("D", Consent::TokenAndSsh), ("esc k f", Consent::None)] {
        scenario.press(keys);
        assert_eq!(watched_log(&mut scenario).expect("a watch").consent, consent);
    }
}
