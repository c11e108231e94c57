//! The changes of the last hour, and the log of a node.

use std::collections::BTreeMap;
use std::sync::Arc;

use console_fixture as fixture;
use console_fixture::{Scenario, t};
use console_ui::messages::changes::{Origin, Report, Subject};
use console_ui::messages::connection::{AgentId, Identity};
use console_ui::messages::node_log::{LogReport, LogWatch};
use console_ui::messages::polled::Polled;
use console_ui::messages::user_command::UserCommand;
use console_ui::messages::{Effect, KindId, Msg, Screen};
use console_ui::panes::navigation;
use console_ui::update::update;
use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};
use serde_json::{Value, json};
use shared_api::changes::{Action, Change, Difference, HealthChange, HealthChanges, Kind, Object, RecentChanges};
use shared_api::kv_history::Author;
use shared_events::Level;
use shared_text::format;

const HOUR_MS: i64 = 3_600_000;

fn report(origin: Origin, changes: Vec<Change>) -> Polled {
    Polled::Changes(Report { origin, recent: RecentChanges { since: t(0), changes, ..RecentChanges::default() } })
}

/// Delivers a response without the scenario's round trip through JSON, because changes and log lines have no serialized
/// form.
fn receive(scenario: &mut Scenario, ms: i64, polled: Polled) {
    update(&mut scenario.model, Msg::Polled { agent: AgentId(0), at: t(ms), polled });
}

fn written(key: &str, ms: i64) -> Change {
    Change::new(Object::key(key), Action::Written, (ms + 100_000).cast_unsigned(), t(ms))
}

fn deploy_bot() -> Option<Arc<Author>> {
    Some(Arc::new(Author { accessor_id: "a1".into(), description: "deploy bot".into() }))
}

fn with_changes() -> Scenario {
    let mut scenario = fixture::three();
    scenario.press(":");
    scenario.type_text("changes");
    scenario.press("enter");
    let changes = vec![
        Change::new(Object::on_node(Kind::Service, "srv-2", "web-1", "web"), Action::Created, 1, t(1_000)),
        Change::new(Object::of_acl(Kind::Token, "t1".into(), "intern"), Action::Deleted, 1, t(2_000)),
        Change { count: 1_200, author: deploy_bot(), ..written("app/busy", 3_000) },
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
    check(&mut scenario, &["deploy bot key written: app/busy 1200x", "token deleted: intern"], &["election"]);
    scenario.press("/");
    scenario.type_text("name=web");
    check(&mut scenario, &["service registered: web (web-1)"], &["app/busy", "intern"]);
}

#[test]
fn a_change_links_to_its_object_unless_that_is_deleted() {
    let links = |scenario: &mut Scenario| {
        scenario.screen(80, 24);
        (scenario.model.focused().detail)(&scenario.model).expect("details").links().cloned().collect::<Vec<_>>()
    };
    let mut scenario = with_changes();
    let [key, author] = links(&mut scenario).try_into().expect("two links");
    assert_eq!([key.kind.name(), &key.scope, author.kind.name()], ["keys", "app/", "tokens"]);
    navigation::follow(&mut scenario.model, &key);
    scenario.press("esc k");
    assert_eq!(scenario.model.place.screen, Screen::Events);
    assert_eq!(links(&mut scenario), []);
}

#[test]
fn a_users_command_for_changes_gets_the_columns_of_a_change() {
    let mut scenario = with_changes();
    let command = |kind| UserCommand { kinds: vec![kind], key: Some("x".into()), ..UserCommand::default() };
    scenario.model.setup.preferences.commands = vec![command(KindId::Events), command(KindId::Changes)];
    scenario.screen(80, 24);
    let effects = scenario.press("x");
    let [Effect::RunCommand(invocation)] = &effects[..] else { panic!("{effects:?}") };
    let values = ["ID", "WHAT", "AUTHOR"].map(|name| invocation.variables[name].as_str());
    assert_eq!(values, ["app/busy", "written", "deploy bot"]);
}

#[test]
fn compared_changes_are_counted() {
    let mut scenario = fixture::three();
    scenario.press("5 H");
    let origin = || Origin::Comparison { unobserved: vec![Subject::Tokens] };
    for ms in (61_000..).step_by(2_000).take(12) {
        receive(&mut scenario, ms, report(origin(), vec![written("app/busy", ms)]));
    }
    check(&mut scenario, &["app/busy 12x", "keep no change history", "too large): tokens."], &[]);
    assert_eq!(rows_with(&scenario, "app/busy"), 1);
}

/// The texts of the event log, oldest first.
fn timeline(scenario: &Scenario) -> Vec<String> {
    let mut texts: Vec<String> = scenario.model.cluster.event_log.newest().map(|it| it.text.to_string()).collect();
    texts.reverse();
    texts
}

fn rows_with(scenario: &Scenario, text: &str) -> usize {
    timeline(scenario).iter().filter(|row| row.contains(text)).count()
}

fn health(node: &str, ms: i64, from: &str, status: &str) -> Arc<HealthChange> {
    let [node, check_id, service_name, from, status] = [node, "up", "shop", from, status].map(str::to_owned);
    Arc::new(HealthChange { time: t(ms), node, check_id, service_name, from, status, output: String::new() })
}

#[test]
fn the_timeline_begins_with_the_past_in_order_of_time() {
    let mut scenario = fixture::three();
    scenario.press("5");
    let changes = vec![health("srv-2", -35_000, "passing", "critical"), health("srv-2", -5_000, "critical", "passing")];
    let history = || Polled::HealthChanges(Some(HealthChanges { since: t(-3_600_000), changes: changes.clone() }));
    // A reconnection sends both lists again.
    for ms in [61_000, 62_000] {
        receive(&mut scenario, ms, history());
        let keys = vec![written("cause", -40_000), written("cure", -10_000)];
        receive(&mut scenario, ms, report(Origin::Servers { is_first: true }, keys));
    }
    let expected =
        ["key written: cause", "shop: passing to critical (up)", "key written: cure", "shop: critical to passing (up)"];
    let mut rows = timeline(&scenario);
    rows.retain(|row| row.starts_with("shop: ") || row.starts_with("key "));
    assert_eq!(rows, expected);
    for (keys, shows_health) in [("H", false), ("esc", true), ("H 5", true)] {
        scenario.press(keys);
        assert_eq!(scenario.screen(120, 60).contains(expected[1]), shows_health, "{keys}");
    }
}

#[test]
fn a_live_change_of_health_is_not_repeated_by_the_history_and_hides_none_of_another_node() {
    let mut scenario = fixture::three();
    for (ms, status) in [(61_000, "passing"), (62_000, "critical")] {
        scenario.polled(ms, Polled::Checks(vec![fixture::check("srv-2", "up", "shop", status, "")]));
    }
    let changes = ["srv-2", "srv-3"].map(|node| health(node, 61_900, "passing", "critical")).to_vec();
    receive(&mut scenario, 62_100, Polled::HealthChanges(Some(HealthChanges { since: t(-3_600_000), changes })));
    assert_eq!(rows_with(&scenario, "shop: "), 2);
}

#[test]
fn another_datacenter_has_its_own_past() {
    let mut scenario = fixture::three();
    for (datacenter, node) in [("dc1", "srv-2"), ("dc2", "far-1")] {
        let identity = Identity { node: node.into(), datacenter: datacenter.into(), ..Identity::default() };
        receive(&mut scenario, 61_000, Polled::Identity(identity));
        let changes = vec![health(node, -35_000, "passing", "critical")];
        receive(&mut scenario, 61_000, Polled::HealthChanges(Some(HealthChanges { since: t(-3_600_000), changes })));
    }
    assert_eq!(rows_with(&scenario, "shop: passing to critical (up)"), 2);
}

#[test]
fn without_a_history_the_timeline_begins_with_the_present_failures() {
    let mut scenario = Scenario::new(&["127.0.0.1:8500"]);
    let checks = [("a", "critical"), ("b", "passing")].map(|(id, status)| fixture::check("n", id, id, status, "503"));
    scenario.polled(1_000, Polled::Checks(checks.to_vec()));
    receive(&mut scenario, 1_100, Polled::HealthChanges(None));
    assert_eq!(timeline(&scenario), ["a: critical before the console connected: 503 (a)"]);
}

#[test]
fn each_of_many_changes_has_a_row() {
    let mut scenario = fixture::three();
    scenario.press("5");
    let keys = (10..22).map(|number| written(&format!("app/{number}"), 61_000)).collect();
    receive(&mut scenario, 62_000, report(Origin::Servers { is_first: true }, keys));
    assert_eq!(words(&mut scenario).matches("key written: app/").count(), 12);
}

#[test]
fn a_busy_key_moves_no_row_of_a_frozen_timeline() {
    let mut scenario = with_changes();
    scenario.screen(80, 24);
    scenario.press("k");
    for count in 1_201..1_205 {
        let again =
            Change { count, first_time: t(3_000), author: deploy_bot(), ..written("app/busy", 61_000 + count as i64) };
        receive(&mut scenario, 63_000, report(Origin::Servers { is_first: false }, vec![again]));
        scenario.screen(80, 24);
    }
    let log = &scenario.model.cluster.event_log.view;
    assert_eq!(log.selected().map(|entry| &*entry.text), Some("token deleted: intern"));
    assert_eq!((log.newer(), rows_with(&scenario, "app/busy")), (1, 1));
    assert_eq!(words(&mut scenario).matches("app/busy").count(), 2);
}

fn copied(scenario: &mut Scenario) -> String {
    scenario.screen(80, 24);
    let effects = scenario.press("Y");
    let [Effect::Copy(text)] = &effects[..] else { panic!("{effects:?}") };
    text.clone()
}

#[test]
fn a_range_has_the_rows_of_its_minutes_or_seconds_and_is_copied_as_markdown() {
    let times: Vec<i64> = (-600_000..0).step_by(20_000).collect();
    for (start, end, length) in [(3, 3, 5), (3, 10, 5), (0, 29, 5), (3, 3, 8), (4, 11, 8), (20, 7, 5), (20, 7, 8)] {
        let mut scenario = fixture::three();
        scenario.press("5 H");
        let key = |ms: i64| {
            Change::new(Object::key(&format!("k|{}", -ms)), Action::Written, (ms + HOUR_MS).cast_unsigned(), t(ms))
        };
        let recent = RecentChanges { changes: times.iter().copied().map(key).collect(), ..RecentChanges::default() };
        receive(&mut scenario, 61_000, Polled::Changes(Report { origin: Origin::Servers { is_first: true }, recent }));
        let shown = |ms: i64| format::clock(t(ms), 0)[..length].to_owned();
        let [start, end] = [start, end].map(|at: usize| shown(times[at]));
        scenario.press("/");
        scenario.type_text(&format!("{start}-{end}"));
        scenario.press("enter");
        let markdown = copied(&mut scenario);
        for ms in &times {
            let time = shown(*ms);
            let is_within = if start <= end { start <= time && time <= end } else { start <= time || time <= end };
            let row = format!("| key | key written: k\\|{} |\n", -ms);
            assert_eq!(markdown.contains(&row), is_within, "{time} in {start}-{end}\n{markdown}");
        }
    }
}

#[test]
fn a_faulty_range_is_refused() {
    let mut scenario = with_changes();
    scenario.press("/");
    scenario.type_text("16:15-16:99");
    check(&mut scenario, &["16:15-16:99 needs two times"], &[]);
}

#[test]
fn an_update_shows_its_difference_without_secrets() {
    let service = || Object::on_node(Kind::Service, "srv-2", "web", "web");
    let policy = || Object::of_acl(Kind::Policy, "p1".into(), "ops");
    let rules = |access: &str| json!({"Rules": format!("key_prefix \"secret/\" {{\n  policy = \"{access}\"\n}}")});
    let meta = |key: &str, value: &str| json!({"Meta": {key: value}});
    let updated = |object, before: Value, after: Value| {
        let difference = Difference::between(before.to_string().as_bytes(), after.to_string().as_bytes());
        Change { difference: difference.map(Arc::new), ..Change::new(object, Action::Updated, 1, t(1_000)) }
    };
    for (change, row, details) in [
        (updated(service(), meta("version", "1"), meta("version", "2")), "web: Meta.version 1 to 2", "+ 2"),
        (updated(service(), json!({"Tags": ["a"]}), json!({"Tags": ["a", "b"]})), "web: Tags +b", "+ b"),
        (updated(service(), meta("password", "hunter1"), meta("password", "hunter2")), "web: Meta.password", "hidden"),
        (updated(service(), meta("db", ""), meta("db", "pg://a:hunter2@db")), "web: Meta.db", "hidden"),
        (updated(policy(), rules("read"), rules("write")), r#"ops: Rules policy = "read" to"#, "secret/"),
        (updated(policy(), Value::Null, Value::Null), "policy updated: ops", "earlier version was not kept"),
    ] {
        let mut scenario = fixture::three();
        scenario.press("5 H");
        receive(&mut scenario, 61_000, report(Origin::Servers { is_first: true }, vec![change]));
        let markdown = copied(&mut scenario);
        assert!(markdown.contains(row) && !markdown.contains("hunter"), "{markdown}");
        assert_eq!(markdown.contains("<br>"), row.contains("Tags") || row.contains("Rules"), "{markdown}");
        scenario.press("enter");
        check(&mut scenario, &[details], &["hunter"]);
    }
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
    assert_eq!(
        watched_log(&mut scenario).map(|watch| (watch.agent.node, watch.level)),
        Some((node.clone(), Level::Debug))
    );
    assert_eq!(scenario.model.cluster.event_log.view.level, Level::Info);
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
fn the_checks_of_a_node_replace_only_its_own() {
    let check = |(node, id, status)| fixture::check(node, id, "shop", status, "");
    let mut scenario = fixture::three();
    let before = [
        ("srv-1", "up", "passing"),
        ("srv-2", "up", "passing"),
        ("srv-2", "gone", "passing"),
        ("srv-3", "up", "passing"),
    ];
    scenario.polled(61_000, Polled::Checks(before.map(check).to_vec()));
    let rows = [("srv-2", "up", "critical"), ("srv-2", "new", "passing")].map(|it| Arc::new(check(it).into())).to_vec();
    receive(&mut scenario, 62_000, Polled::ChecksOfNodes { nodes: vec!["srv-2".into(), "srv-3".into()], rows });
    let known = scenario.model.cluster.checks.rows().iter().map(|it| (&*it.node, &*it.id, &*it.status));
    assert_eq!(
        Vec::from_iter(known),
        [("srv-2", "up", "critical"), ("srv-1", "up", "passing"), ("srv-2", "new", "passing")]
    );
}

#[test]
fn differences_leave_the_same_checks_and_counts_as_whole_lists() {
    let mut rng = SmallRng::seed_from_u64(1);
    let [mut by_lists, mut by_differences] = [(); 2].map(|()| {
        let mut scenario = fixture::three();
        scenario.polled(60_000, Polled::Services(["a", "b"].map(|name| (name.to_owned(), Vec::new())).into()));
        scenario.polled(60_000, Polled::Checks(Vec::new()));
        scenario
    });
    let mut all = BTreeMap::new();
    for ms in 61_000..61_300 {
        let node = format!("n{}", rng.random_range(0..3));
        let mut own = Vec::new();
        for (id, service) in [("disk", ""), ("a1", "a"), ("a2", "a"), ("b1", "b")] {
            if let Some(status) = ["passing", "warning", "critical"].get(rng.random_range(0..4)) {
                own.push(fixture::check(&node, id, service, status, ""));
            }
        }
        let rows = own.iter().map(|check| Arc::new(check.clone().into())).collect();
        all.insert(node.clone(), own);
        by_lists.polled(ms, Polled::Checks(all.values().flatten().cloned().collect()));
        receive(&mut by_differences, ms, Polled::ChecksOfNodes { nodes: vec![node], rows });
        let [expected, found] = [&mut by_lists, &mut by_differences].map(|scenario| {
            let cluster = &mut scenario.model.cluster;
            cluster.services.count_instances(&cluster.checks);
            let counts = Vec::from_iter(cluster.services.rows().iter().map(|it| (it.counts, it.health)));
            (cluster.checks.rows().to_vec(), counts)
        });
        assert_eq!(found, expected, "at {ms} ms");
    }
}
