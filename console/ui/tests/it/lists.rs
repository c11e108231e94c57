//! The lists of all panes: filters, sort order and columns work the same on each.

use console_fixture as fixture;
use console_fixture::{Scenario, assert_hides, assert_shows, member};
use console_ui::messages::{Action, CopyFormat, Effect, Msg};
use console_ui::subjects::catalog::config_entries::CONFIG_ENTRIES;
use console_ui::subjects::checks::kind::CHECKS;
use console_ui::subjects::members::kind::MEMBERS;
use console_ui::subjects::services::kind::SERVICES;
use console_ui::update::update;
use serde_json::json;
use shared_events::{Body, Level, MemberEvent, MemberStatus};

/// Presses `/` and types a filter.
fn filter(scenario: &mut Scenario, text: &str) {
    scenario.press("/");
    scenario.type_text(text);
    scenario.press("enter");
    scenario.screen(120, 36);
}

#[test]
fn lists_without_a_filter_line_show_the_filter_in_their_title() {
    let mut scenario = fixture::three();
    scenario.press("3 tab /");
    assert_shows(&mut scenario, &["/ ▏  text, !text, field=value, field~regex, or; fields: term at candidate"]);
    scenario.type_text("srv-3=yes");
    assert_shows(&mut scenario, &["Elections 3   2 of 3  /srv-3=yes", "/ srv-3=yes▏"]);
    scenario.press("enter s");
    assert_shows(&mut scenario, &["by term ▲"]);
    scenario.press("esc");
    assert_hides(&mut scenario, &["/srv-3=yes"]);
}

#[test]
fn an_invalid_regular_expression_is_reported_while_typing() {
    let mut scenario = fixture::three();
    scenario.press("2 /");
    scenario.type_text("node~srv-[");
    assert_shows(&mut scenario, &["/ node~srv-[▏   ignored: invalid regular expression", "5 of 5"]);
    scenario.type_text("12]");
    assert_shows(&mut scenario, &["2 of 5"]);
    assert_hides(&mut scenario, &["ignored:"]);
}

#[test]
fn servers_are_sorted_and_operations_refer_to_the_selected_row() {
    let mut scenario = fixture::three();
    scenario.press("3 s S");
    assert_shows(&mut scenario, &["Replication   by node ▼", "▸✖ srv-3"]);
    scenario.press("enter");
    assert_shows(&mut scenario, &["c1e05d70-0000-4000-8000-000000000003"]);
}

#[test]
fn a_sorted_event_log_stands_still_until_it_is_followed() {
    let mut scenario = fixture::three();
    scenario.press("5 s s");
    assert_shows(&mut scenario, &["by from ▲", "frozen, 0 newer"]);
    scenario.press("f");
    assert_shows(&mut scenario, &["● following"]);
    assert_hides(&mut scenario, &["by from"]);
}

#[test]
fn filtering_the_newest_events_opens_the_events_screen() {
    let mut scenario = fixture::three();
    scenario.press("1 tab tab /");
    scenario.type_text("kind=gossip");
    assert_shows(&mut scenario, &["[5 Events]", "server failed: srv-3"]);
    assert_hides(&mut scenario, &["election won"]);
}

#[test]
fn events_are_found_by_time() {
    let mut scenario = fixture::three();
    scenario.press("5 /");
    assert_shows(&mut scenario, &["02:25 or 5m goes to that time"]);
    scenario.type_text("06:48");
    assert_shows(&mut scenario, &["goes to 06:48:00", "▸★ 06:48:00.000", "05:24:40"]);
    scenario.press("enter");
    assert_shows(&mut scenario, &["▸★ 06:48:00.000", "frozen, 0 newer"]);
    scenario.press("/");
    scenario.type_text("55s");
    // The scenario's clock is at 10:01:00, so 55 seconds ago is 10:00:05.
    assert_shows(&mut scenario, &["▸◐ 10:00:05.000"]);
}

#[test]
fn a_search_goes_from_match_to_match_and_shows_the_rows_between() {
    let mut scenario = fixture::three();
    scenario.press("5");
    filter(&mut scenario, "election won");
    assert_hides(&mut scenario, &["timed out"]);
    scenario.press("n");
    assert_shows(&mut scenario, &["match 1 of 2", "▸★ 05:24:40.000", "timed out"]);
    scenario.press("n");
    assert_shows(&mut scenario, &["match 2 of 2", "▸★ 06:48:00.000"]);
    scenario.press("N");
    assert_shows(&mut scenario, &["match 1 of 2", "▸★ 05:24:40.000"]);
    scenario.press("esc");
    scenario.press("n");
    assert_shows(&mut scenario, &["no filter to search for"]);
}

#[test]
fn matches_are_underlined() {
    let mut scenario = fixture::three();
    scenario.press("2");
    filter(&mut scenario, "srv");
    let buffer = scenario.buffer(120, 36);
    let underlined = |cell: &ratatui::buffer::Cell| cell.modifier.contains(ratatui::style::Modifier::UNDERLINED);
    let marked: String = buffer.content().iter().filter(|cell| underlined(cell)).map(|cell| cell.symbol()).collect();
    assert_eq!(marked, "srvsrvsrv");
}

#[test]
fn long_lines_are_wrapped() {
    let mut scenario = fixture::three();
    let text = format!("{} the end", "word ".repeat(60));
    scenario.log_event(61_000, &text);
    scenario.press("5");
    assert_hides(&mut scenario, &["word word"]);
    scenario.model.cluster.event_log.view.level = Level::Debug;
    scenario.model.cluster.event_log.apply_filters();
    assert_shows(&mut scenario, &["word word"]);
    assert_hides(&mut scenario, &["the end"]);
    scenario.press("w");
    assert_shows(&mut scenario, &["the end", "server failed: srv-3"]);
    scenario.press("w");
    assert_hides(&mut scenario, &["the end"]);
}

#[test]
fn columns_can_be_chosen() {
    let mut scenario = fixture::three();
    scenario.press("2 c");
    assert_shows(&mut scenario, &["Columns", "[x] node", "[x] agent", "[ ] build", "[ ] id"]);
    // Toggle the last column, which is the ID, and the second one, which is the address.
    scenario.press("G enter g j space esc");
    assert_shows(&mut scenario, &["NODE       STATUS", "ID ", "5f0c11a2-0000-4000-8000-000000000001"]);
    scenario.press("c j enter esc");
    assert_shows(&mut scenario, &["NODE      ADDRESS"]);
}

#[test]
fn one_column_always_stays() {
    let mut scenario = fixture::three();
    scenario.press("1 tab c enter j enter j enter j enter");
    assert_shows(&mut scenario, &["[ ] kind", "[ ] subject", "[ ] problem", "[x] since"]);
}

#[test]
fn a_frozen_screen_stands_still_until_space_is_pressed_again() {
    let mut scenario = fixture::three();
    scenario.press("2 space");
    assert_shows(&mut scenario, &["frozen", "10:01:00", "\\ live"]);
    let gone = member("db-1", "172.20.20.31", "", MemberStatus::Failed);
    scenario.event(62_000, "srv-1", Body::Member(MemberEvent::Failed(gone.into())));
    scenario.tick(63_000);
    assert_hides(&mut scenario, &["✖ db-1"]);
    scenario.press("space");
    assert_shows(&mut scenario, &["✖ db-1", "● live"]);
}

/// Saves the list that these keys open, in the format at a place in the menu.
#[track_caller]
fn exported(keys: &str, place: usize) -> (String, String) {
    let mut scenario = fixture::three();
    scenario.press(keys);
    scenario.press("x");
    assert_shows(&mut scenario, &["Export", "JSON"]);
    let effects = scenario.press(["enter", "j enter", "j j enter"][place]);
    match effects.as_slice() {
        [Effect::Save { name, text, is_public: false }] => (name.clone(), text.clone()),
        other => panic!("{other:?}"),
    }
}

#[test]
fn lists_are_exported_with_their_filter_and_order() {
    let (name, text) = exported("3", 2);
    assert_eq!(name, "servers-2026-11-21T10-01-00Z.csv");
    assert_eq!(text.lines().next(), Some("node,id,role,vote,term,index,commit,applied,lag,contact_ms"));
    assert_eq!(
        text.lines().nth(2),
        Some("srv-2,9a37be44-0000-4000-8000-000000000002,follower,yes,41,18239,18239,18239,1,9")
    );
    let (name, text) = exported("2 s S", 1);
    assert_eq!(name, "members-2026-11-21T10-01-00Z.json");
    let rows: serde_json::Value = serde_json::from_str(&text).expect("JSON");
    assert_eq!((&rows[0]["node"], &rows[0]["since"]), (&json!("srv-3"), &json!("2026-11-21T10:00:09.000000Z")));
    assert_eq!((&rows[4]["node"], &rows[4]["rtt_ms"]), (&json!("db-1"), &json!(null)));
    let (name, text) = exported("1 tab tab", 0);
    assert_eq!(name, "events-2026-11-21T10-01-00Z.txt");
    assert_eq!(text.lines().count(), 6);
    assert!(text.contains("server failed: srv-3"), "{text}");
}

#[test]
fn panes_without_a_list_are_exported_too() {
    let (name, text) = exported("6 tab", 2);
    assert_eq!(name, "roundtrips-2026-11-21T10-01-00Z.csv");
    assert_eq!(text.lines().next(), Some("from,to,round_trip_ms"));
    assert_eq!(text.lines().filter(|line| line.starts_with("srv-1,srv-2,")).count(), 1, "{text}");
    let (_, text) = exported("6", 1);
    assert_eq!(text, "[]\n", "nobody was suspected");
}

#[test]
fn the_past_can_be_exported() {
    let mut scenario = fixture::three();
    scenario.press("2 [ x");
    let effects = scenario.press("enter");
    assert!(matches!(effects.as_slice(), [Effect::Save { .. }]), "{effects:?}");
}

#[test]
fn an_election_is_copied_as_a_post_mortem() {
    let mut scenario = fixture::three();
    scenario.press("3 tab");
    let effects = scenario.press("Y");
    let [Effect::Copy(text)] = effects.as_slice() else { panic!("{effects:?}") };
    let mut settings = insta::Settings::clone_current();
    settings.set_prepend_module_to_snapshot(false);
    settings.set_omit_expression(true);
    settings.bind(|| insta::assert_snapshot!("post_mortem", text));
    assert_shows(&mut scenario, &["lines: # Election of term 41: srv-1 won"]);
}

#[test]
fn keys_of_lists_report_a_pane_without_one() {
    let mut scenario = fixture::three();
    for key in ["c", "s", "n"] {
        scenario.press("1 tab tab");
        scenario.press(key);
        assert_shows(&mut scenario, &["this pane has no list with columns"]);
        scenario.press("tab");
    }
}

#[test]
fn a_row_that_a_filter_hides_loses_its_mark() {
    for (keys, kind) in [("2", &MEMBERS), ("4", &SERVICES), ("4 tab tab", &CHECKS)] {
        let mut scenario = fixture::catalog();
        scenario.screen(120, 36);
        scenario.press(&format!("{keys} m"));
        let list = kind.list.expect("a list");
        filter(&mut scenario, "!%");
        assert_eq!(list.marked_ids(&scenario.model).len(), 1, "{kind:?} still shows the row");
        scenario.press("esc");
        filter(&mut scenario, "no-such-row");
        assert_eq!(list.marked_ids(&scenario.model), [], "{kind:?}");
    }
}

#[test]
fn a_key_acts_on_the_row_that_was_drawn_under_the_cursor() {
    // Each case has the keys before the frame, the rows that arrive after the frame, and the row that the next key acts
    // on.
    for (keys, arrived, expected) in [
        ("j", "abcd", Some("c")),
        ("j", "cd", Some("c")),
        ("j", "bd", None),
        ("g", "abcd", Some("b")),
        ("g", "cd", None),
    ] {
        let mut scenario = fixture::catalog();
        scenario.type_text(":config-entries");
        scenario.press("enter");
        let rows = |names: &str| {
            let rows = names.chars().map(|name| json!({"Kind": "service-defaults", "Name": name}));
            fixture::listed(&CONFIG_ENTRIES, &rows.collect())
        };
        scenario.polled(600_000, rows("bcd"));
        scenario.press(keys);
        scenario.screen(120, 36);
        scenario.polled(600_001, rows(arrived));
        let effects = update(&mut scenario.model, Msg::Action(Action::Copy(CopyFormat::Row)));
        let name = effects.iter().find_map(|effect| match effect {
            Effect::Copy(row) => row.split_whitespace().find(|cell| cell.len() == 1),
            _ => None,
        });
        assert_eq!(name, expected, "{keys}, then {arrived}");
    }
}
