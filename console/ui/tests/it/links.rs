//! From object to object with `enter` and `esc`, marks, raw JSON, hidden values and answers.

use console_fixture as fixture;
use console_fixture::Scenario;
use console_ui::messages::answer::{Answer, AnswerRow, Subject};
use console_ui::messages::lookup::Lookup;
use console_ui::messages::polled::Polled;
use console_ui::messages::{Action, Effect, KindId, Msg};
use console_ui::model::place::Overlay;
use console_ui::subjects::access::policies::POLICIES;
use console_ui::subjects::access::tokens::TOKENS;
use console_ui::subjects::checks::kind::CHECKS;
use console_ui::subjects::members::kind::MEMBERS;
use serde_json::json;
use shared_api::health::HealthCheck;
use shared_api::kv::KvPair;
use shared_cluster::mark::Mark;

#[track_caller]
pub(crate) fn shows(scenario: &mut Scenario, texts: &[&str]) -> String {
    let screen = scenario.screen(120, 36);
    for text in texts {
        assert!(screen.contains(text), "{text:?} is not in\n{screen}");
    }
    screen
}

#[test]
fn enter_leads_from_a_service_to_its_failing_check_and_node_and_escape_returns() {
    let mut scenario = fixture::catalog();
    scenario.press("4 enter");
    let mut screens = Vec::new();
    for title in ["Instance redis on db-1", "Check tcp 6379", "Member db-1"] {
        scenario.press("enter");
        screens.push(shows(&mut scenario, &[title, "connection refused"]));
    }
    screens.pop();
    while let Some(earlier) = screens.pop() {
        scenario.press("esc");
        assert_eq!(scenario.screen(120, 36), earlier);
    }
    scenario.press("esc");
    assert_eq!(scenario.model.place.overlay, Overlay::None);
}

#[test]
fn a_failing_check_is_explained_without_the_passing_ones_of_its_node() {
    let mut scenario = fixture::catalog();
    let mut checks = fixture::checks("passing", "");
    checks.extend((0..200).map(|at| fixture::check("db-1", &format!("fine-{at}"), "", "passing", "ok")));
    scenario.polled(591_000, Polled::Checks(checks));
    scenario.press("1 tab / r e d i s enter enter");
    let screen = shows(&mut scenario, &["critical for", "connection refused", "target        172.20.20.31:6379"]);
    assert!(!screen.contains("fine-") && !screen.contains("j k scroll   "), "{screen}");
}

#[test]
fn the_failing_instances_of_a_node_come_first_and_each_link_can_be_reached() {
    let mut scenario = fixture::catalog();
    scenario.press("2 / d b - 1 enter enter");
    scenario.screen(120, 36);
    let ids = (0..60).map(|at| format!("app-{at}")).chain(["redis".to_owned()]);
    let services: serde_json::Map<_, _> = ids.map(|id| (id.clone(), json!({"Service": id, "Port": 1}))).collect();
    let decode = MEMBERS.detail_request.expect("a request").decode;
    let details = decode("db-1", json!({"Services": services}).to_string().as_bytes()).expect("fields");
    scenario.send(Msg::LookedUp { lookup: Lookup::Object { kind: KindId::Members, id: "db-1".into() }, details });
    shows(&mut scenario, &["✖ redis  redis  :1"]);
    let mut reached = std::collections::BTreeSet::new();
    for _ in 0..150 {
        scenario.press("j");
        reached.extend(scenario.model.place.link.iter().map(|link| link.scope.clone()));
    }
    assert_eq!(reached.iter().filter(|service| service.starts_with("app-")).count(), 60);
}

#[test]
fn a_link_to_a_missing_object_selects_no_other_and_waits_for_it() {
    let mut scenario = fixture::catalog();
    let token = json!({"AccessorID": "t", "Description": "deploy", "Policies": [{"ID": "2", "Name": "b"}]});
    scenario.polled(600_000, fixture::listed(&TOKENS, &json!([token])));
    scenario.polled(600_000, fixture::listed(&POLICIES, &json!([{"ID": "1", "Name": "a"}])));
    scenario.press("0 tab enter enter");
    shows(&mut scenario, &["that object is not listed"]);
    assert_eq!(POLICIES.selected(&scenario.model).id, None);
    let both = json!([{"ID": "1", "Name": "a"}, {"ID": "2", "Name": "b"}]);
    scenario.polled(601_000, fixture::listed(&POLICIES, &both));
    assert!(!shows(&mut scenario, &["deploy ▸ b"]).contains("not listed"));
}

#[test]
fn rows_of_any_list_are_marked_exported_and_unmarked() {
    for keys in ["1", "2", "4", "4 tab tab"] {
        let mut scenario = fixture::catalog();
        scenario.press(keys);
        for _ in 0..2 {
            scenario.screen(120, 36);
            scenario.send(Msg::Action(Action::Mark));
        }
        shows(&mut scenario, &["2 marked"]);
        let [Effect::Save { text, .. }] = &scenario.press("x enter")[..] else { panic!("{keys}: no file") };
        assert_eq!(text.lines().count(), 3, "{text}");
        scenario.press("esc");
        assert!(!scenario.screen(120, 36).contains("marked"), "{keys}");
    }
}

#[test]
fn a_node_in_maintenance_shows_its_reason() {
    let mut scenario = fixture::catalog();
    let mut checks = fixture::checks("passing", "");
    let maintenance = fixture::check("db-1", "_node_maintenance", "", "critical", "");
    checks.push(HealthCheck { notes: "new kernel".into(), ..maintenance });
    scenario.polled(591_000, Polled::Checks(checks));
    for keys in ["1", "2"] {
        scenario.press(keys);
        let screen = scenario.screen(if keys == "1" { 120 } else { 80 }, 36);
        let is_its_row = |line: &str| ["◐", "db-1", "new kernel"].iter().all(|part| line.contains(part));
        assert!(screen.lines().any(is_its_row), "{screen}");
    }
}

#[test]
fn a_row_without_an_endpoint_shows_its_columns_as_json() {
    let mut scenario = fixture::three();
    scenario.press("3 tab I");
    shows(&mut scenario, &["The row as JSON", "\"term\""]);
}

#[test]
fn a_secret_value_waits_for_a_key_and_hides_again() {
    let mut scenario = fixture::three();
    scenario.press("8");
    scenario.polled(61_000, Polled::Keys { folder: String::new(), names: vec!["db_password".into(), "url".into()] });
    let is_shown_after = |scenario: &mut Scenario, keys| {
        scenario.press(keys);
        scenario.screen(120, 36);
        let pair: KvPair = KvPair { key: "db_password".into(), value: b"hunter2".to_vec().into(), ..KvPair::default() };
        scenario.polled(61_000, Polled::KeyValue { key: pair.key.clone(), pair: Some(pair) });
        scenario.screen(120, 36).contains("hunter2")
    };
    for (keys, is_shown) in
        [("g", false), ("u", true), ("j k", false), ("u u", false), ("u 1 8", false), ("tab y", false)]
    {
        assert_eq!(is_shown_after(&mut scenario, keys), is_shown, "{keys}");
    }
}

#[test]
fn an_answer_links_to_its_objects_and_a_late_one_is_dropped() {
    let mut scenario = fixture::catalog();
    let mut ask = |text| {
        scenario.type_text(text);
        let lookups = scenario.press("enter").into_iter().filter_map(|effect| match effect {
            Effect::Lookup { lookup, .. } => Some(lookup),
            _ => None,
        });
        lookups.collect::<Vec<_>>()
    };
    let [earlier, later] = [ask(":dns api"), ask(":dns web")].concat().try_into().expect("two questions");
    let row = AnswerRow {
        mark: Mark::Good,
        cells: ["db-1", "172.20.20.31", "answered"].map(str::to_owned),
        subject: Subject::Node("db-1".into()),
        details: Vec::new(),
    };
    let answer = Answer { summary: vec![(Mark::Good, "one record".into())], rows: vec![row], ..Answer::default() };
    scenario.send(Msg::Inquired { at: fixture::t(600_000), lookup: earlier, answer: answer.clone() });
    shows(&mut scenario, &["reading ..."]);
    scenario.send(Msg::Inquired { at: fixture::t(600_000), lookup: later, answer });
    scenario.press("enter enter");
    shows(&mut scenario, &["dns web ▸ Member db-1"]);
    scenario.press("esc esc");
    shows(&mut scenario, &["● one record", "answered"]);
    scenario.press("r");
    shows(&mut scenario, &["reading ..."]);
}

#[test]
fn an_output_that_the_catalog_lacks_is_read_only_from_the_agent_of_its_check() {
    for (node, is_shown) in [("srv-1", true), ("db-1", false)] {
        let mut scenario = fixture::three();
        scenario.polled(61_000, Polled::Checks(vec![fixture::check(node, "disk", "", "critical", "")]));
        scenario.press("4 tab tab enter");
        scenario.screen(120, 36);
        let decode = CHECKS.detail_request.expect("a request").decode;
        let details = decode("disk", br#"{"disk": {"Output": "97 % full"}}"#).expect("fields");
        scenario.send(Msg::LookedUp { lookup: Lookup::Object { kind: KindId::Checks, id: "disk".into() }, details });
        assert_eq!(scenario.screen(120, 36).contains("97 % full"), is_shown, "{node}");
    }
}
