//! The table of kinds, the links between objects, and the way back from them.

use std::collections::BTreeSet;

use console_fixture as fixture;
use console_fixture::Scenario;
use console_ui::messages::field::Field;
use console_ui::messages::lookup::Lookup;
use console_ui::messages::object::ObjectRef;
use console_ui::messages::polled::Polled;
use console_ui::messages::{KindId, Msg, Screen};
use console_ui::model::kind::ObjectKind;
use console_ui::model::screens::{INNER_SCREENS, SCREENS};
use console_ui::panes::navigation;
use console_ui::subjects::access::auth_methods::AUTH_METHODS;
use console_ui::subjects::access::policies::POLICIES;
use console_ui::subjects::access::sessions::SESSIONS;
use console_ui::subjects::access::tokens::TOKENS;
use serde_json::json;

#[test]
fn every_id_has_one_kind_and_is_serialized_as_its_name() {
    assert_eq!(ObjectKind::all().map(|kind| kind.id).collect::<Vec<_>>(), KindId::ALL);
    for id in KindId::ALL {
        assert_eq!(json!(id), json!(id.name()));
        assert_eq!(serde_json::from_value::<KindId>(json!(id.name())).ok(), Some(*id));
    }
}

#[test]
fn names_are_unique_and_every_screen_has_a_kind() {
    let names: BTreeSet<&str> = ObjectKind::all().map(|kind| kind.name()).collect();
    assert_eq!(names.len(), ObjectKind::all().count());
    for row in SCREENS.iter().chain(INNER_SCREENS) {
        assert!(ObjectKind::on(row.screen).next().is_some(), "{}", row.title);
    }
}

#[test]
fn no_list_of_access_is_recorded() {
    for kind in ObjectKind::on(Screen::Access) {
        assert!(fixture::listed(kind, &json!([])).is_confidential(), "{kind:?}");
    }
}

fn secured() -> Scenario {
    let mut scenario = fixture::catalog();
    let token =
        json!({"AccessorID": "t", "Description": "m", "AuthMethod": "nomad", "Policies": [{"ID": "2", "Name": "b"}]});
    for (kind, rows) in [
        (&SESSIONS, json!([{"ID": "s", "Node": "srv-2"}])),
        (&TOKENS, json!([token])),
        (&POLICIES, json!([{"ID": "1", "Name": "a"}, {"ID": "2", "Name": "b"}])),
        (&AUTH_METHODS, json!([{"Name": "ci"}, {"Name": "nomad"}])),
    ] {
        scenario.polled(600_000, fixture::listed(kind, &rows));
    }
    scenario
}

fn selected(scenario: &mut Scenario) -> ObjectRef {
    scenario.screen(120, 36);
    scenario.model.focused().selected(&scenario.model)
}

fn links(scenario: &Scenario) -> Vec<ObjectRef> {
    let detail = (scenario.model.focused().detail)(&scenario.model).expect("details");
    detail.links().cloned().collect()
}

#[test]
fn links_lead_to_their_objects_and_escape_returns() {
    for keys in ["1", "1 tab", "3 tab", "0", "0 tab", "4 tab tab", "4 tab"] {
        let mut scenario = secured();
        scenario.press(keys);
        let origin = selected(&mut scenario);
        let links = links(&scenario);
        assert!(!links.is_empty(), "{keys}");
        for link in links {
            navigation::follow(&mut scenario.model, &link);
            assert_eq!(selected(&mut scenario), link, "{keys}");
            scenario.press("esc");
            assert_eq!(selected(&mut scenario), origin, "{keys}");
        }
    }
}

#[test]
fn the_trail_finds_objects_whose_rows_have_moved() {
    let mut scenario = secured();
    scenario.press("0 tab");
    let token = selected(&mut scenario);
    let [method, policy] = links(&scenario).try_into().expect("two links");
    navigation::follow(&mut scenario.model, &method);
    navigation::follow(&mut scenario.model, &policy);
    let tokens = json!([{"AccessorID": "new", "Description": "a"}, {"AccessorID": "t", "Description": "m"}]);
    scenario.polled(601_000, fixture::listed(&TOKENS, &tokens));
    for expected in [method, token] {
        scenario.press("esc");
        assert_eq!(selected(&mut scenario), expected);
    }
}

#[test]
fn a_key_is_selected_when_its_folder_arrives() {
    let mut scenario = fixture::three();
    scenario.press(":");
    scenario.type_text("goto /app/b");
    scenario.screen(120, 36);
    scenario.send(Msg::LookedUp { lookup: Lookup::Keys, details: vec![Field::new("", "app/b")] });
    scenario.press("enter");
    scenario.polled(61_000, Polled::Keys { folder: "app/".into(), names: vec!["app/a".into(), "app/b".into()] });
    scenario.screen(120, 36);
    assert_eq!(scenario.model.cluster.private.keys.selected(), Some("app/b"));
}

#[test]
fn a_key_that_is_newer_than_the_last_listing_of_its_folder_is_selected() {
    let mut scenario = fixture::three();
    scenario.press("8");
    scenario.polled(61_000, Polled::Keys { folder: String::new(), names: vec!["a".into()] });
    scenario.press("1 :");
    scenario.type_text("goto /b");
    scenario.screen(120, 36);
    scenario.send(Msg::LookedUp { lookup: Lookup::Keys, details: vec![Field::new("", "b")] });
    scenario.press("enter");
    scenario.polled(62_000, Polled::Keys { folder: String::new(), names: vec!["a".into(), "b".into()] });
    scenario.screen(120, 36);
    assert_eq!(scenario.model.cluster.private.keys.selected(), Some("b"));
}

#[test]
fn a_list_that_is_null_has_no_rows() {
    assert_eq!(fixture::listed(&TOKENS, &json!(null)), fixture::listed(&TOKENS, &json!([])));
}
