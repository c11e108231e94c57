//! Pasted text, and text typed into the wrong window, must not change a cluster.

use console_fixture as fixture;
use console_fixture::{Scenario, assert_shows};
use console_ui::keymap;
use console_ui::messages::forecast::Forecast;
use console_ui::messages::{Action, Effect, Msg};
use console_ui::model::Model;
use console_ui::update::update;
use crossterm::event::{KeyCode, KeyEvent};
use shared_cluster::change_request::ChangeRequest;
use shared_cluster::service_impact::ServiceImpact;
use shared_events::{Body, MemberEvent, MemberStatus};

/// Ordinary texts that contain all keys that change something.
const TEXTS: [&str; 6] = [
    "Mary: please look at the web servers\n",
    "Xavier, any idea?\n",
    "Please Remove the old peers, Then Let me know. Yes?\n\nJoin us at 5\n",
    "Kill -9? Hm. But Check it first\ny\n",
    "srv-1 down\r\nX\r\nsrv-3\r\n\r\n",
    "q\tM\t\t\ny\n",
];

/// Types a text with `gap_ms` between the keys, and returns the effects.
fn type_keys(model: &mut Model, text: &str, gap_ms: i64, message: fn(Action) -> Msg) -> Vec<Effect> {
    let mut effects = Vec::new();
    let start_us = model.cluster.now.micros();
    for (at, c) in (1..).zip(text.chars()) {
        let code = match c {
            '\n' | '\r' => KeyCode::Enter,
            '\t' => KeyCode::Tab,
            c => KeyCode::Char(c),
        };
        let now = shared_time::WallTime::from_micros(start_us + at * gap_ms * 1_000);
        update(model, Msg::Tick { now });
        // Answer each forecast as harmless, so that only the guards against accidental input can prevent a request.
        for effect in console_ui::update::refresh_derived(model) {
            if let Effect::Forecast { change, .. } = effect {
                update(
                    model,
                    Msg::Forecast { change, forecast: Box::new(Forecast::Services(ServiceImpact::default())) },
                );
            }
        }
        console_ui::update::refresh_derived(model);
        if let Some(action) = keymap::action(model, KeyEvent::from(code)) {
            effects.extend(update(model, message(action)));
        }
    }
    effects
}

/// The effects that act on something outside of the console.
fn external_effects(effects: &[Effect]) -> Vec<&Effect> {
    let is_change = |effect: &&Effect| {
        matches!(
            effect,
            Effect::Send { .. } | Effect::Demo { .. } | Effect::Save { .. } | Effect::Copy(_) | Effect::Quit
        )
    };
    effects.iter().filter(is_change).collect()
}

const CLUSTERS: [fn() -> Scenario; 5] =
    [fixture::three, fixture::single, fixture::no_quorum, fixture::catalog, fixture::hashicorp];

#[test]
fn pasted_text_is_ignored_without_an_open_text_field() {
    for scenario_fn in CLUSTERS {
        for screen in ["1", "2", "3", "4", "4 tab", "5"] {
            for text in TEXTS {
                let mut scenario = scenario_fn();
                scenario.model.setup.demo = true;
                scenario.press(screen);
                let before = scenario.model.clone();
                assert_eq!(scenario.paste(text), []);
                assert_shows(&mut scenario, &["paste ignored: no text field is open"]);
                let after = &scenario.model;
                assert_eq!(
                    (after.place.screen, after.place.overlay, &after.activity.dialog),
                    (before.place.screen, before.place.overlay, &None)
                );
            }
        }
    }
}

#[test]
fn burst_of_keys_changes_nothing() {
    for scenario_fn in CLUSTERS {
        for screen in ["1", "2", "3", "4", "4 tab", "5"] {
            for text in TEXTS {
                let mut scenario = scenario_fn();
                scenario.model.setup.demo = true;
                scenario.press(screen);
                let effects = type_keys(&mut scenario.model, text, 0, Msg::Burst);
                assert_eq!(external_effects(&effects), Vec::<&Effect>::new(), "{text:?} on {screen}");
                assert_eq!(scenario.model.activity.dialog, None, "{text:?} on {screen}");
            }
        }
    }
    let mut scenario = fixture::three();
    type_keys(&mut scenario.model, "2jX", 0, Msg::Burst);
    assert_shows(&mut scenario, &["[2 Members", "key ignored, because it arrived together with others"]);
}

/// The keys arrive one by one, as when a slow line delivers pasted text.
#[test]
#[ignore = "slow"]
fn text_typed_into_the_wrong_window_sends_no_request() {
    let long = format!("Tom, {} any idea?\n", "could you have a look at it? ".repeat(20));
    for scenario_fn in CLUSTERS {
        for screen in ["1", "2", "2 G", "3", "4", "4 tab", "5"] {
            for (text, gap_ms) in TEXTS.iter().map(|text| (*text, 1)).chain([1, 12, 120].map(|gap_ms| (&*long, gap_ms)))
            {
                let mut scenario = scenario_fn();
                scenario.press(screen);
                let effects = type_keys(&mut scenario.model, text, gap_ms, Msg::Action);
                let orders = effects.iter().filter(|effect| matches!(effect, Effect::Send { .. })).count();
                assert_eq!(orders, 0, "{text:?} every {gap_ms} ms on {screen}: {effects:?}");
            }
        }
    }
    // Force-leaving a client is confirmed by a single `y`, which ordinary text may contain.
    let mut scenario = fixture::three();
    let gone = fixture::member("db-1", "172.20.20.31", "", MemberStatus::Failed);
    scenario.event(60_010, "srv-1", Body::Member(MemberEvent::Failed(gone.into())));
    scenario.press("2 / d b - 1 enter");
    assert_eq!(type_keys(&mut scenario.model, "Xavier, any", 120, Msg::Action), []);
    assert_shows(&mut scenario, &["[ Force-leave  y ]", "the dialog has just changed"]);
}

/// Each case has the keys that open a dialog, and the keys that confirm it.
#[test]
fn dialogs_ignore_confirmation_before_they_can_be_read() {
    for (scenario_fn, open, confirm) in [
        (fixture::three as fn() -> Scenario, "3 T", "\n"),
        (fixture::three, "2 X", "srv-3\n"),
        (fixture::three, "2 P", "srv-3\n"),
        (fixture::three, "3 G R", "srv-3\n"),
        (fixture::three, "2 J", "10.0.0.9\n"),
        (fixture::single, "2 L", "lose quorum\n"),
        (fixture::catalog, "4 j tab M", "\n"),
    ] {
        let ordered = |gap_ms: i64| {
            let mut scenario = scenario_fn();
            scenario.press(open);
            scenario.reach_directly(0);
            let effects = type_keys(&mut scenario.model, confirm, gap_ms, Msg::Action);
            (effects.iter().any(|effect| matches!(effect, Effect::Send { .. })), scenario)
        };
        let (is_ordered, mut scenario) = ordered(1);
        assert!(!is_ordered, "{open}");
        assert_shows(&mut scenario, &["│ ▲ the dialog has just changed: read it and press again"]);
        assert!(ordered(300).0, "{open}");
    }
}

#[test]
fn pasted_name_unlocks_a_dialog_but_does_not_confirm_it() {
    let mut scenario = fixture::three();
    scenario.press("2 X");
    assert_eq!(scenario.paste("srv-3\n"), []);
    assert_shows(&mut scenario, &["to confirm:  srv-3", "[ Force-leave  enter ]"]);
    let request = ChangeRequest::ForceLeave { node: "srv-3".into(), prune: false };
    assert!(matches!(&scenario.press("enter")[..], [Effect::Send { request: it, .. }] if *it == request));
    assert_eq!(scenario.paste("srv-3\n"), [], "the request is already sent");
}

#[test]
fn pasted_address_is_probed_but_not_joined() {
    let mut scenario = fixture::three();
    scenario.press("2 J");
    let addresses = vec!["10.0.0.9:8301".into()];
    assert_eq!(scenario.paste("\u{feff} 10.0.0.9\r\n"), [Effect::Probe(addresses)]);
    assert_shows(&mut scenario, &["Address  10.0.0.9"]);
    // Text that is too long is not cut: half an address can be another one.
    assert_eq!(scenario.paste(&"10.0.0.9 ".repeat(400)), []);
    assert_shows(&mut scenario, &["Address  10.0.0.9", "too long for this field"]);
}

#[test]
fn filter_accepts_pasted_text() {
    let mut scenario = fixture::three();
    scenario.press("2 /");
    assert_eq!(scenario.paste("srv-\n"), []);
    assert_shows(&mut scenario, &["/ srv-", "3 of 5"]);
    assert_eq!(scenario.paste(&"x".repeat(100_000)), []);
    assert_shows(&mut scenario, &["3 of 5", "100000 characters are too long for this field"]);
    // Pasted text does not reach the filter while details are open.
    scenario.press("enter enter");
    scenario.paste("1");
    assert_shows(&mut scenario, &["no text field is open"]);
}

#[test]
fn node_maintenance_dialog_starts_on_cancel() {
    let mut scenario = fixture::catalog();
    scenario.press("2 j j M");
    assert_shows(&mut scenario, &["into maintenance", "[ Cancel  esc ]"]);
    assert_eq!(scenario.press("enter"), []);
    assert_eq!(scenario.model.activity.dialog, None);
}

#[test]
fn letters_go_into_the_reason_from_any_field() {
    for tabs in ["", "tab", "tab tab", "tab tab tab tab"] {
        let mut scenario = fixture::catalog();
        scenario.press(format!("4 j tab M {tabs}").trim_end());
        scenario.type_text("low disk, half of it");
        assert_shows(&mut scenario, &["(•) this instance", "reason  low disk, half of it"]);
    }
    let mut scenario = fixture::catalog();
    scenario.press("4 j tab M tab");
    scenario.type_text(" ");
    assert_shows(&mut scenario, &["( ) this instance", "(•) the whole node"]);
    scenario.press("left");
    assert_shows(&mut scenario, &["(•) this instance", "( ) the whole node"]);
}

#[test]
fn dialog_ignores_keys_in_a_terminal_too_small_to_draw_it() {
    let mut scenario = fixture::three();
    scenario.press("3 T");
    assert!(scenario.screen(50, 12).contains("esc goes back"));
    for code in [KeyCode::Enter, KeyCode::Char('y'), KeyCode::Char('q'), KeyCode::Tab] {
        assert_eq!(keymap::action(&scenario.model, KeyEvent::from(code)), None, "{code:?}");
    }
    assert_shows(&mut scenario, &["Transfer leadership"]);
    scenario.screen(50, 12);
    assert_eq!(update(&mut scenario.model, Msg::Paste("srv-2".to_owned())), []);
    assert_eq!(scenario.model.place.status_message, None);
    scenario.press("esc");
    assert!(scenario.screen(50, 12).contains("q quits"));
}
