//! The screens and dialogs with the names and numbers of a production cluster.

use console_fixture::{self as fixture, Scenario};
use console_ui::messages::{Action, Msg};

use crate::screens::check;

/// The node with the only healthy instance of payments-api, and the last row of Members.
const NOMAD: &str = "nomad-client-i-0f3a9c27d41be8a65";

fn shop() -> Scenario {
    let mut scenario = fixture::shop();
    scenario.impact = Some(fixture::shop_impact(NOMAD));
    scenario
}

#[test]
fn screens_and_dialogs_fit_a_small_terminal() {
    check("shop", shop, &["1", "2", "3", "4", "5", "6"], (80, 24));
    check("shop", shop, &["2 G M", "2 G M pgdn", "2 G L", "2 J", "3 j T", "3 j R"], (80, 24));
}

#[test]
fn screens_use_a_large_terminal() {
    check("shop", shop, &["1", "2", "3", "4", "6"], (120, 35));
}

#[test]
fn the_recovery_has_the_log_positions_beside_long_names() {
    for width in 80..=130 {
        let mut scenario = shop();
        scenario.send(Msg::Action(Action::Recovery));
        let screen = scenario.screen(width, 36);
        assert!(screen.contains("TERM  LAST LOG"), "{screen}");
    }
}

#[test]
fn the_row_of_a_node_quotes_its_gravest_check() {
    let screen = shop().screen(80, 24);
    let row = screen.lines().find(|line| line.contains("ip-10-0-1-17")).expect("the node's row");
    assert!(row.contains("connection refused"), "{screen}");
}

#[test]
fn a_dialog_begins_with_its_verdict_and_folds_the_details() {
    let mut scenario = shop();
    scenario.press("2 G M");
    let screen = scenario.screen(80, 24);
    let first = screen.lines().skip_while(|line| !line.contains("▸ Maintenance")).nth(1).expect("a dialog");
    assert!(first.contains("payments-api loses its last healthy instance"), "{screen}");
    assert!(screen.contains("its own agent") && !screen.contains("none tagged"), "{screen}");
    scenario.press("pgdn");
    assert!(scenario.screen(80, 24).contains("none tagged"));
}

#[test]
fn the_narrow_footer_keeps_the_key_to_leave() {
    for (keys, is_demo) in [("1", false), ("2 G", false), ("3", false), ("1", true)] {
        let mut scenario = fixture::healthy();
        scenario.model.setup.demo = is_demo;
        scenario.press(keys);
        let screen = scenario.screen(80, 24);
        assert!(screen.contains("L leave"), "{screen}");
    }
}

#[test]
fn the_cause_of_an_election_is_legible_at_every_width() {
    let leader = "ip-10-0-17-101.eu-west-1.compute.internal";
    for (cause, gist) in [
        (format!("the process of {leader} is gone: its connection closed and a new one was refused"), "leader died"),
        (format!("leader {leader} left"), "leader left"),
        (format!("{leader} handed its leadership over"), "handover"),
        ("no heartbeat within the election timeout".to_owned(), "no heartbeat"),
    ] {
        let mut scenario = fixture::healthy();
        scenario.start_election(600_000, "srv-2", 99, 2, 3, &cause);
        scenario.press("3 tab");
        for width in [80, 100, 120, 160] {
            let screen = scenario.screen(width, 35);
            assert!(screen.lines().any(|line| line.contains(" 99 ") && line.contains(gist)), "{screen}");
        }
    }
}
