//! Groups of any list, the fields of zones, and the key that marks all rows.

use console_fixture::{self as fixture, Scenario, assert_hides, assert_shows};
use console_ui::keymap::commands::action_named;
use console_ui::messages::object::ObjectRef;
use console_ui::messages::{KindId, Msg};
use console_ui::model::export::{self, Format};
use console_ui::model::kind::{ObjectKind, groups};
use console_ui::panes::navigation;
use console_ui::subjects::catalog::all_instances::ALL_INSTANCES;
use console_ui::subjects::catalog::nodes::CATALOG_NODES;
use console_ui::subjects::members::kind::MEMBERS;
use console_ui::subjects::services::kind::SERVICES;
use serde_json::{Value, json};
use shared_lists::field::usual_names;

/// Zone a has srv-1, by its locality; zone b has srv-2 and db-1, by metadata; node2_201 has none.
fn with_zones() -> Scenario {
    let mut scenario = fixture::catalog();
    let service = |name: &str| json!({"ID": name, "Service": name, "Tags": ["v1", name]});
    let failing = json!({"CheckID": "up", "ServiceID": "web", "Status": "critical"});
    let nodes = json!([
        {"Node": "srv-1", "Locality": {"Region": "eu", "Zone": "a"}, "Meta": {"zone": "ignored"},
            "Services": [service("api"), service("web")]},
        {"Node": "srv-2", "Meta": {"az": "b", "rack": "3"}, "Services": [service("queue")]},
        {"Node": "db-1", "Meta": {"zone": "b"}, "Services": [service("redis"), service("web")], "Checks": [failing]},
        {"Node": "node2_201", "Services": [service("queue")]},
    ]);
    scenario.polled(600_000, fixture::listed(&ALL_INSTANCES, &nodes));
    scenario.polled(600_000, fixture::listed(&CATALOG_NODES, &nodes));
    scenario
}

fn group_by(scenario: &mut Scenario, field: &str) {
    scenario.press("#");
    scenario.type_text(field);
    scenario.press("enter");
    scenario.screen(120, 36);
}

fn filter(scenario: &mut Scenario, text: &str) {
    scenario.press("/");
    scenario.type_text(text);
    scenario.press("enter");
    scenario.screen(120, 36);
}

/// The lines of a list's text export below its header, with single blanks.
fn exported(scenario: &mut Scenario, kind: &'static ObjectKind) -> Vec<String> {
    scenario.screen(120, 36);
    let text = export::of_kind(&scenario.model, kind, Format::Text).expect("a list");
    text.lines().skip(1).map(|line| Vec::from_iter(line.split_whitespace()).join(" ")).collect()
}

fn names(scenario: &mut Scenario, kind: &'static ObjectKind) -> Vec<String> {
    let mut names: Vec<String> =
        exported(scenario, kind).iter().filter_map(|line| Some(line.split(' ').next()?.to_owned())).collect();
    names.sort();
    names
}

#[test]
fn every_group_of_every_field_opens_with_the_rows_that_it_counts() {
    let mut tested = Vec::new();
    for kind in ObjectKind::all().filter(|kind| kind.id != KindId::Keys) {
        let Some(list) = kind.list else { continue };
        let mut scenario = with_zones();
        if kind.id == KindId::Instances {
            scenario.press("4");
            filter(&mut scenario, "web");
            scenario.polled(600_000, fixture::web("passing", "", &[]));
        }
        let whole = ObjectRef { id: None, ..kind.selected(&scenario.model) };
        navigation::follow(&mut scenario.model, &whole);
        scenario.screen(120, 36);
        if list.len(&scenario.model) == 0 {
            continue;
        }
        for field in usual_names(&list.fields(&scenario.model).all) {
            group_by(&mut scenario, &field.replace("KEY", "rack"));
            let all = groups::of(&scenario.model, kind).unwrap_or_else(|| panic!("{kind:?} has no {field}"));
            for group in all.iter().take(4) {
                scenario.press("enter");
                scenario.screen(120, 36);
                assert_eq!(list.len(&scenario.model), group.count, "{kind:?} by {field}: {group:?}");
                scenario.press("esc j");
            }
            scenario.press("esc");
        }
        tested.push(kind.name());
    }
    for name in ["members", "services", "instances", "checks", "all-instances", "elections", "events"] {
        assert!(tested.contains(&name), "{name} has no rows");
    }
}

#[test]
fn a_rollout_shows_each_version_with_its_share_and_health() {
    let mut scenario = fixture::catalog();
    scenario.press("4");
    filter(&mut scenario, "web");
    scenario.press("enter");
    let rollout = |scenario: &mut Scenario, updated: usize| {
        let instance = |at: usize| {
            let id = format!("web-{at}");
            let check = fixture::check("db-1", &id, &id, if at + 1 == updated { "critical" } else { "passing" }, "");
            let mut entry = fixture::entry("db-1", "10.0.0.1", &id, 80, &[], &[check]);
            entry["Service"]["Meta"] = json!({"version": if at < updated { "2.4.1" } else { "2.4.0" }});
            entry
        };
        scenario.polled(600_000, fixture::instances("web", (0..30).map(instance).collect()));
    };
    rollout(&mut scenario, 0);
    group_by(&mut scenario, "ver");
    assert_shows(&mut scenario, &["grouped by meta.version", "30 of 30", "30 passing", "enter opens the group"]);
    rollout(&mut scenario, 9);
    assert_shows(&mut scenario, &["▸● 2.4.0", "21 of 30", " ▲ 2.4.1", " 9 of 30", "8 passing  1 critical"]);
    scenario.press("j enter");
    assert_shows(&mut scenario, &["/ meta.version==2.4.1", "9 of 30", "web-8"]);
    scenario.press("esc");
    assert_shows(&mut scenario, &["▸▲ 2.4.1"]);
    scenario.press("esc");
    assert_hides(&mut scenario, &["grouped by"]);
}

#[test]
fn a_service_is_in_each_zone_with_the_status_that_it_has_there() {
    let mut scenario = with_zones();
    scenario.press("4");
    group_by(&mut scenario, "zone");
    let zones = ["a 2 of 4 2 passing", "b 3 of 4 2 passing, 1 critical", "- 1 of 4 1 passing"];
    assert_eq!(exported(&mut scenario, &SERVICES), zones);
    filter(&mut scenario, "status=down or api");
    assert_eq!(exported(&mut scenario, &SERVICES), ["a 1 of 2 1 passing", "b 1 of 2 1 critical"]);
    scenario.press("j enter");
    assert_eq!(names(&mut scenario, &SERVICES), ["web"]);
}

#[test]
fn a_pane_has_room_for_more_groups_than_rows() {
    let mut scenario = with_zones();
    scenario.press("4");
    filter(&mut scenario, "web or queue");
    group_by(&mut scenario, "node");
    assert_eq!(scenario.screen(80, 24).matches("1 of 2").count(), 4);
}

#[test]
fn a_service_is_in_one_zone_only_if_all_its_instances_name_it() {
    let mut scenario = with_zones();
    scenario.press("4");
    filter(&mut scenario, "zones=1");
    assert_eq!(names(&mut scenario, &SERVICES), ["api", "redis"]);
    assert!(scenario.model.cluster.catalog_watch.lists.contains(&KindId::AllInstances));
}

#[test]
fn members_have_the_metadata_of_the_catalog_once_it_is_known() {
    let mut scenario = fixture::catalog();
    scenario.press("2");
    group_by(&mut scenario, "zone");
    assert!(matches!(&exported(&mut scenario, &MEMBERS)[..], [all] if all.starts_with("? 5 of 5")));
    let mut scenario = with_zones();
    scenario.press("2");
    assert_shows(&mut scenario, &["ZONE"]);
    for (text, expected) in
        [("zone=b", &["db-1", "srv-2"][..]), ("region=eu", &["srv-1"]), ("ignored", &[]), ("meta.rack=3", &["srv-2"])]
    {
        filter(&mut scenario, text);
        assert_eq!(names(&mut scenario, &MEMBERS), expected, "{text}");
        scenario.press("esc");
    }
}

#[test]
fn an_action_takes_the_rows_of_the_group_and_never_a_hidden_row() {
    let mut scenario = with_zones();
    scenario.press("2");
    group_by(&mut scenario, "zone");
    scenario.press("j L");
    assert_shows(&mut scenario, &["2 marked", "db-1", "srv-2"]);
    scenario.press("esc");
    for key in ["T", "I", "y", "f"] {
        assert_eq!(scenario.press(key), [], "{key}");
        assert_shows(&mut scenario, &["this needs a single row: enter opens the group"]);
    }
    // The selected group disappears between the frame and the key.
    scenario.polled(600_001, fixture::listed(&CATALOG_NODES, &json!([])));
    scenario.send(Msg::Action(action_named("leave").expect("L")));
    assert!(scenario.model.form().is_none());
}

#[test]
fn the_impact_of_a_zone_includes_its_nodes_without_an_agent() {
    let mut scenario = with_zones();
    let nodes = [("srv-1", "a"), ("mainframe", "a"), ("tape", "b")];
    let nodes = nodes.map(|(node, zone)| json!({"Node": node, "Meta": {"zone": zone}}));
    scenario.polled(600_001, fixture::listed(&CATALOG_NODES, &json!(nodes)));
    scenario.press("2");
    group_by(&mut scenario, "zone");
    scenario.press("i");
    assert_shows(&mut scenario, &["if these 2 nodes fail", "after a crash of srv-1, mainframe:"]);
}

#[test]
fn the_impact_is_never_that_of_a_hidden_row() {
    let mut scenario = fixture::three();
    scenario.press("1 tab");
    group_by(&mut scenario, "kind");
    scenario.press("i");
    assert_shows(&mut scenario, &["Needs attention", "this needs a single row"]);
}

#[test]
fn a_command_that_names_a_node_ends_the_grouping() {
    let mut scenario = with_zones();
    scenario.press("2");
    group_by(&mut scenario, "zone");
    scenario.type_text(":leave db-1");
    scenario.press("enter");
    assert!(scenario.model.form().is_some());
    assert_hides(&mut scenario, &["marked", "grouped by"]);
}

#[test]
fn one_key_marks_the_rows_that_the_filter_admits() {
    let mut scenario = with_zones();
    scenario.press("2");
    filter(&mut scenario, "srv");
    scenario.press("m *");
    assert_shows(&mut scenario, &["3 marked"]);
    scenario.press("*");
    assert_hides(&mut scenario, &["marked"]);
    // A search lists the other rows too.
    scenario.press("n *");
    assert_eq!(names(&mut scenario, &MEMBERS), ["srv-1", "srv-2", "srv-3"]);
    scenario.press("esc esc");
    group_by(&mut scenario, "zone");
    scenario.press("m m");
    assert_shows(&mut scenario, &["3 marked"]);
}

#[test]
fn groups_are_exported_with_the_filters_that_list_their_rows() {
    let mut scenario = with_zones();
    scenario.press("2");
    group_by(&mut scenario, "region");
    let text = export::text(&scenario.model, Format::Json).expect("groups");
    let groups: Value = serde_json::from_str(&text).expect("JSON");
    assert_eq!(groups[0], json!({"value": "eu", "count": 1, "status": {"alive": 1}, "filter": "region==eu"}));
    assert_eq!((&groups[1]["value"], &groups[1]["filter"]), (&Value::Null, &json!("region==\"\"")));
}

#[test]
fn an_unknown_field_is_refused_with_the_known_ones() {
    let mut scenario = with_zones();
    scenario.press("2");
    group_by(&mut scenario, "qq");
    assert_shows(&mut scenario, &["unknown field qq; fields: node address"]);
}
