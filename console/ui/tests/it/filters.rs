//! A filter finds each text that a row of any list shows.

use console_fixture::{self as fixture, Scenario, assert_hides, assert_shows};
use console_ui::messages::polled::Polled;
use console_ui::model::Model;
use console_ui::model::export::{self, Format};
use console_ui::model::kind::ObjectKind;
use console_ui::model::kind::column::cell_text;
use console_ui::model::kind::lists::List;
use console_ui::subjects::access::locks::LOCKS;
use console_ui::subjects::access::sessions::SESSIONS;
use console_ui::subjects::access::tokens::TOKENS;
use console_ui::subjects::catalog::all_instances::ALL_INSTANCES;
use console_ui::subjects::catalog::nodes::CATALOG_NODES;
use console_ui::subjects::keys::kind::KEYS;
use console_ui::subjects::members::kind::MEMBERS;
use console_ui::subjects::services::kind::SERVICES;
use console_ui::table::list::SelectionMode;
use serde_json::json;
use shared_lists::filter::quote;
use shared_lists::value::Value;

/// The rows that a filter admits, each as JSON.
fn rows(model: &mut Model, list: &dyn List, text: &str) -> Vec<String> {
    let filter = &mut list.change(model).filter;
    filter.wipe();
    assert!(filter.paste(text));
    list.refresh(model, 100, SelectionMode::Free);
    assert_eq!(list.settings(model).filter.error, None, "{text}");
    (0..list.len(model)).map(|at| export::line(model, list, at, Format::Json)).collect()
}

/// The filters that must find a row: each cell as a word, and after each name and the title of its column.
fn filters_of(model: &Model, list: &dyn List, at: usize) -> Vec<String> {
    let mut filters = Vec::new();
    for column in list.choices(model).into_iter().filter(|column| list.is_visible(model, *column)) {
        let field = list.headings()[column].field;
        let value = list.value(model, at, column);
        assert!(value.kind().is_none_or(|kind| kind == field.kind), "{field:?} has {value:?}");
        let text = cell_text(model, &value);
        if value.kind().is_none() || text.is_empty() {
            continue;
        }
        let title = list.title(model, column).expect("it is visible").replace(' ', "_");
        let names =
            field.names.iter().copied().chain([&*title]).filter(|name| !name.is_empty() && !name.ends_with('.'));
        filters.extend(names.map(|name| format!("{name}={}", quote(&text))));
        if !matches!(value, Value::History(_)) {
            filters.push(quote(&text).into_owned());
        }
    }
    filters
}

fn with_objects() -> Scenario {
    let mut scenario = fixture::catalog();
    let service =
        |id: &str, tag: &str| json!({"ID": id, "Service": "web", "Port": 7102, "Tags": [tag], "Meta": {"v": "a b"}});
    let check = |id: &str, status: &str| json!({"CheckID": id, "Name": "up ", "Status": status, "Output": "x\ny"});
    let nodes = json!([
        {"Node": "n1", "Address": "10.9.0.2", "Meta": {"rack": "1"}, "Services": [service("or", "traefik.enable=true")]},
        {"Node": "n2", "Address": "fd00::A", "Meta": {"rack": "3"}, "Services": [service("!É", "status=x")],
            "Checks": [check("_node_maintenance", "critical"), check("up", "warning")]},
    ]);
    let session = json!({"ID": "5e55", "Name": "two  words", "Node": "n1", "TTL": "15s", "Behavior": "release"});
    let token = json!({"AccessorID": "acce55", "Description": "a=b c", "Policies": [{"ID": "1", "Name": "ops"}]});
    for (kind, rows) in [
        (&ALL_INSTANCES, nodes.clone()),
        (&CATALOG_NODES, nodes),
        (&SESSIONS, json!([session])),
        (&LOCKS, json!([{"Key": "jobs/ a", "Session": "5e55"}])),
        (&TOKENS, json!([token])),
    ] {
        scenario.polled(100_000, fixture::listed(kind, &rows));
    }
    scenario
}

#[test]
fn each_shown_text_finds_its_row() {
    let mut tested = Vec::new();
    for (mut scenario, keys) in [(with_objects(), "4"), (fixture::three(), "3"), (fixture::hashicorp_three(), "1")] {
        scenario.press(keys);
        scenario.screen(160, 50);
        let model = &mut scenario.model;
        for kind in ObjectKind::all() {
            let Some(list) = kind.list else { continue };
            let all = rows(model, list, "");
            let filters: Vec<_> = (0..all.len()).map(|at| filters_of(model, list, at)).collect();
            for (row, filters) in all.iter().zip(filters).take(8) {
                for text in filters {
                    assert!(rows(model, list, &text).contains(row), "{text} does not find {row} in {kind:?}");
                }
                tested.push(kind.name());
            }
            rows(model, list, "");
        }
    }
    for name in ["members", "services", "instances", "checks", "all-instances", "sessions", "elections", "events"] {
        assert!(tested.contains(&name), "{name} has no rows");
    }
}

#[test]
fn a_filter_has_the_shared_fields_that_no_column_shows() {
    let mut scenario = with_objects();
    for (kind, text, count) in [
        (&ALL_INSTANCES, "status=maint status=critical check=up port>7000 meta.rack=3", 1),
        (&MEMBERS, "status=leader", 1),
        (&SESSIONS, "locks=1 ttl<1m", 1),
        (&LOCKS, "node=n1 words", 1),
        (&LOCKS, "node=n2", 0),
    ] {
        assert_eq!(rows(&mut scenario.model, kind.list.expect("a list"), text).len(), count, "{text}");
    }
}

#[test]
fn terms_about_nodes_select_the_instances_of_services() {
    let mut scenario = with_objects();
    let list = SERVICES.list.expect("a list");
    for (text, expected) in [
        ("status=down meta.rack=3", r#""instances":1,"passing":0"#),
        ("node=n1", r#""instances":1,"passing":1"#),
        ("node=n1 or node=n2", r#""instances":2,"passing":1"#),
    ] {
        let found = rows(&mut scenario.model, list, text);
        assert!(matches!(&found[..], [row] if row.contains(expected)), "{text}: {found:?}");
    }
}

#[test]
fn the_line_names_the_fields_only_if_nothing_matches() {
    let mut scenario = with_objects();
    scenario.press(":");
    scenario.type_text("instances");
    scenario.press("enter /");
    scenario.type_text("traefik.enable=true");
    assert_shows(&mut scenario, &["1 of 2"]);
    assert_hides(&mut scenario, &["unknown field"]);
    scenario.type_text("r");
    assert_shows(&mut scenario, &["unknown field traefik.enable; fields: status service node"]);
}

#[test]
fn times_are_compared_and_texts_are_not() {
    let mut scenario = fixture::three();
    scenario.press("5 /");
    scenario.type_text("time<=23:59:59.999");
    assert_hides(&mut scenario, &["no row matches", "ignored"]);
    scenario.type_text(" from>a");
    assert_shows(&mut scenario, &["ignored: from is text"]);
}

#[test]
fn a_filter_of_ages_follows_the_time() {
    let mut scenario = fixture::three();
    let list = MEMBERS.list.expect("a list");
    assert_eq!(rows(&mut scenario.model, list, "since>1d").len(), 0);
    scenario.tick(2 * 86_400_000);
    list.refresh(&mut scenario.model, 100, SelectionMode::Free);
    assert!(list.len(&scenario.model) > 0);
}

#[test]
fn keys_that_differ_in_blanks_look_different_and_export_exactly() {
    let mut scenario = fixture::three();
    scenario.press("8");
    let names = ["name", "name ", "two  words"].map(str::to_owned);
    scenario.polled(100_000, Polled::Keys { folder: String::new(), names: names.to_vec() });
    assert_shows(&mut scenario, &[r#""name ""#, r#""two \u{20}words""#]);
    let exported = export::of_kind(&scenario.model, &KEYS, Format::Json).expect("a list");
    assert_eq!(
        serde_json::from_str::<serde_json::Value>(&exported).expect("JSON"),
        json!(names.map(|it| json!({"name": it})))
    );
}
