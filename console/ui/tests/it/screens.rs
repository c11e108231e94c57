//! Compares the screens of all fixtures with snapshots at several sizes.
//!
//! One snapshot holds one screen; its folder names fixture and size, its file the keys. After a change, run
//! `INSTA_UPDATE=always cargo test -p console-ui --test it` and review the difference as a user would.

use console_fixture as fixture;
use console_fixture::{Scenario, text};
use console_ui::messages::polled::{Polled, Sample};
use console_ui::subjects::access::auth_methods::AUTH_METHODS;
use console_ui::subjects::access::policies::POLICIES;
use console_ui::subjects::access::roles::ROLES;
use console_ui::subjects::access::sessions::SESSIONS;
use console_ui::subjects::access::tokens::TOKENS;
use ratatui::buffer::Buffer;
use ratatui::style::{Color, Modifier};
use serde_json::json;
use shared_events::{Body, ElectionEvent, MemberEvent, MemberStatus};

/// Compares the screens that these keys open at one size.
#[track_caller]
pub(crate) fn check(name: &str, scenario_fn: fn() -> Scenario, keys: &[&str], (width, height): (u16, u16)) {
    check_screens(&format!("{name}_{width}x{height}"), scenario_fn, keys, (width, height));
}

#[track_caller]
fn check_screens(name: &str, scenario_fn: impl Fn() -> Scenario, keys: &[&str], (width, height): (u16, u16)) {
    let mut settings = insta::Settings::clone_current();
    settings.set_prepend_module_to_snapshot(false);
    settings.set_omit_expression(true);
    settings.set_snapshot_path(format!("snapshots/{name}"));
    for key in keys {
        let mut scenario = scenario_fn();
        scenario.screen(width, height);
        scenario.press(key);
        settings.bind(|| insta::assert_snapshot!(file_name(key), scenario.screen(width, height)));
    }
}

/// The keys as a file name: `3 tab ?` is `3_tab_question`.
fn file_name(keys: &str) -> String {
    let name = |key: &str| match key {
        "?" => "question".to_owned(),
        "/" => "slash".to_owned(),
        "\\" => "backslash".to_owned(),
        ":" => "colon".to_owned(),
        "." => "dot".to_owned(),
        key => key.to_owned(),
    };
    keys.split(' ').map(name).collect::<Vec<_>>().join("_")
}

const SCREENS: [&str; 9] = ["1", "2", "3", "4", "5", "6", "7", "8", "6 tab tab"];

#[test]
fn single_server() {
    for size in [(120, 36), (80, 24), (60, 15)] {
        check("single", fixture::single, &SCREENS, size);
    }
}

#[test]
fn three_servers_with_one_failed() {
    for size in [(120, 36), (80, 24), (60, 15)] {
        check("three", fixture::three, &SCREENS, size);
    }
}

#[test]
fn clients_that_have_not_registered_with_new_servers() {
    for size in [(160, 45), (80, 24)] {
        check("replaced_servers", fixture::replaced_servers, &["1", "2", "2 j j j j enter"], size);
    }
}

#[test]
fn agent_without_a_response_yet() {
    for size in [(120, 36), (80, 24), (60, 15)] {
        check("connecting", fixture::connecting, &SCREENS, size);
    }
}

#[test]
fn lost_agent_keeps_its_last_data() {
    for size in [(120, 36), (80, 24), (60, 15)] {
        check("disconnected", fixture::disconnected, &SCREENS, size);
    }
}

#[test]
fn cluster_without_a_leader() {
    for size in [(120, 36), (80, 24), (60, 15)] {
        check("no_leader", fixture::no_leader, &SCREENS, size);
    }
}

#[test]
fn cluster_without_a_quorum() {
    for size in [(120, 36), (80, 24)] {
        check("no_quorum", fixture::no_quorum, &["1", "3"], size);
    }
}

#[test]
fn hashicorp_agent() {
    for size in [(120, 36), (80, 24)] {
        check("hashicorp", fixture::hashicorp, &SCREENS, size);
    }
}

#[test]
fn smallest_screen_shows_the_verdict() {
    check("tiny_three", fixture::three, &["1"], (50, 10));
    check("tiny_disconnected", fixture::disconnected, &["1"], (50, 10));
    check("tiny_connecting", fixture::connecting, &["1"], (30, 5));
    check("tiny_three", fixture::three, &["1"], (40, 10));
}

#[test]
fn help_and_details() {
    check(
        "over_three",
        fixture::three,
        &["?", "2 ?", "5 ?", "enter", "2 enter", "3 tab enter", "5 k enter"],
        (120, 36),
    );
    check("over_three", fixture::three, &["?", "2 enter", "2 enter C-d"], (80, 24));
}

#[test]
fn command_palette() {
    for size in [(120, 36), (80, 24), (60, 15)] {
        check("palette_three", fixture::three, &[": e"], size);
    }
}

/// Dialogs, empty and partly filled in.
const DIALOGS: [&str; 5] = ["2 J", "2 J 1 0 . 0 . 0 . 9 tab", "2 X", "2 X s r v - 3", "2 j j L l o s e"];

#[test]
fn confirmation_dialogs() {
    for size in [(120, 36), (80, 24), (60, 15)] {
        check("asking_three", fixture::three, &DIALOGS, size);
    }
    check("asking_single", fixture::single, &["2 L", "2 X"], (80, 24));
    for size in [(120, 36), (80, 24), (60, 15)] {
        check("handover_three", fixture::three, &["3 j T", "3 T tab space space", "3 G R", "3 j R l o s e"], size);
    }
    check_screens("asking_ascii_80x24", || fixture::three().ascii(), &["2 X", "2 j j L"], (80, 24));
}

#[test]
fn recovery_without_a_quorum() {
    for size in [(120, 36), (80, 24), (60, 15)] {
        check("recovery", fixture::no_quorum, &["3 o", "3 o G"], size);
    }
    check_screens("recovery_ascii_80x24", || fixture::no_quorum().ascii(), &["1 o"], (80, 24));
}

#[test]
fn zoomed_timeline() {
    for size in [(120, 36), (80, 24)] {
        check("nearer_three", fixture::three, &["3 +", "3 tab + + + + +", "3 tab j + + + + + +"], size);
    }
}

#[test]
fn impact_and_history() {
    for size in [(120, 36), (80, 24)] {
        check("back_three", fixture::three, &["1 i", "3 [ [", "2 ["], size);
    }
}

#[test]
fn zoomed_pane_and_open_filter() {
    check(
        "looking_three",
        fixture::three,
        &["3 tab z", "2 / s r v", "2 / x = y", "5 / k i n d = r a f t enter", "2 s S"],
        (80, 24),
    );
}

/// Views of the Services screen.
const SERVICES: [&str; 6] = ["4", "4 j", "4 j tab", "4 j tab enter", "4 / t a g = v 1", "1"];

#[test]
fn services_and_instances() {
    for size in [(120, 36), (80, 24), (60, 15)] {
        check("services", fixture::catalog, &SERVICES, size);
    }
    check_screens("services_ascii_120x36", || fixture::catalog().ascii(), &["4 j", "4 j tab enter"], (120, 36));
    check_screens("services_ascii_80x24", || fixture::catalog().ascii(), &["4 j", "4 j tab M"], (80, 24));
}

#[test]
fn maintenance_dialog() {
    for size in [(120, 36), (80, 24), (60, 15)] {
        check("maintenance", fixture::catalog, &["4 j tab M", "4 j tab M tab space", "2 j j M"], size);
    }
}

#[test]
fn ascii_mode_draws_ascii_only() {
    let scenario_fn = || fixture::three().ascii();
    for size in [(120, 36), (80, 24), (60, 15)] {
        check_screens(&format!("ascii_three_{}x{}", size.0, size.1), scenario_fn, &SCREENS, size);
    }
    check_screens("ascii_over_three_80x24", scenario_fn, &["?", "2 / x"], (80, 24));
    for key in ["1", "2", "3", "4", "5", "6", "7", "8", "9", "0", "?", ":", "5 space"] {
        for scenario_fn in [fixture::three, fixture::disconnected, fixture::no_leader, fixture::connecting] {
            let mut scenario = scenario_fn().ascii();
            scenario.press(key);
            let screen = scenario.screen(120, 36);
            assert!(screen.is_ascii(), "{key}: {:?}", screen.chars().find(|c| !c.is_ascii()));
        }
    }
}

#[test]
fn no_color_mode_uses_attributes_only() {
    for key in ["1", "2", "3", "4", "5", "6", "7", "8", "9", "0", "?"] {
        for scenario_fn in [fixture::three, fixture::disconnected, fixture::no_quorum, fixture::catalog] {
            let mut scenario = scenario_fn().no_color();
            scenario.press(key);
            let buffer = scenario.buffer(120, 36);
            for cell in buffer.content() {
                assert_eq!((cell.fg, cell.bg), (Color::Reset, Color::Reset), "{key}: {:?}", cell.symbol());
            }
        }
    }
    let mut scenario = fixture::no_quorum().no_color();
    let buffer = scenario.buffer(120, 36);
    let at = position(&buffer, "NO QUORUM");
    assert!(buffer[at].modifier.contains(Modifier::REVERSED), "a missing quorum stands out without colour");
}

#[test]
fn outdated_screen_is_dimmed_and_dated() {
    let live = fixture::three().buffer(120, 36);
    let old = fixture::disconnected().buffer(120, 36);
    let node = position(&live, "srv-2 ");
    assert!(!live[node].modifier.contains(Modifier::DIM));
    assert!(old[position(&old, "srv-2 ")].modifier.contains(Modifier::DIM));
    assert!(!old[position(&old, "DISCONNECTED")].modifier.contains(Modifier::DIM));
    assert!(text(&old).contains("data from 10:00:59"), "{}", text(&old));
}

#[track_caller]
fn position(buffer: &Buffer, needle: &str) -> (u16, u16) {
    for y in 0..buffer.area.height {
        // Compares cells, because glyphs have several bytes.
        let cells: Vec<&str> = (0..buffer.area.width).map(|x| buffer[(x, y)].symbol()).collect();
        for x in 0..cells.len() {
            if cells[x..].concat().starts_with(needle) {
                return (u16::try_from(x).expect("a column"), y);
            }
        }
    }
    panic!("{needle} is nowhere on:\n{}", text(buffer));
}

/// Two minutes of rising figures, with sessions, tokens and policies.
pub(crate) fn working_day() -> Scenario {
    let mut scenario = fixture::healthy();
    scenario.polled(60_100, Polled::Checks(Vec::new()));
    let mut client = fixture::member("db-1", "172.20.20.31", "", MemberStatus::Alive);
    client.tags.insert("acls".into(), "1".into());
    scenario.event(60_200, "srv-1", Body::Member(MemberEvent::Present(client.into())));
    for step in 0..12 {
        let load = f64::from(step % 5 + 1);
        let ms = 70_000 + i64::from(step) * 10_000;
        let sample = Sample {
            commit_ms: Some(load * 2.0),
            sync_ms: Some(load),
            writes_per_s: load * 30.0,
            requests_per_s: load * 100.0,
            memory_bytes: Some(f64::from(step + 30) * 1e6),
            ..Sample::default()
        };
        if step == 6 {
            scenario.event(
                ms,
                "srv-1",
                Body::Election(ElectionEvent::FirstCommit(fixture::won(42, ms, "srv-1", &["srv-1", "srv-2"], 90))),
            );
        }
        scenario.polled(ms, Polled::Metrics(sample));
        scenario.contact(ms, 900);
        scenario.tick(ms);
    }
    let session = json!([{"ID": fixture::IDS[0], "Name": "cron", "Node": "db-1", "TTL": "15s", "Behavior": "release"}]);
    scenario.polled(180_000, fixture::listed(&SESSIONS, &session));
    let token = json!([{"AccessorID": fixture::IDS[1], "Description": "deploy", "Policies": [{"Name": "app"}]}]);
    scenario.polled(180_000, fixture::listed(&TOKENS, &token));
    scenario.polled(180_000, fixture::listed(&POLICIES, &json!([{"ID": fixture::IDS[2], "Name": "app"}])));
    scenario.polled(180_000, fixture::listed(&AUTH_METHODS, &json!([{"Name": "nomad", "Type": "jwt"}])));
    let role = json!([{"ID": "1", "Name": "deployer", "Policies": [{"Name": "app"}]}]);
    scenario.polled(180_000, fixture::listed(&ROLES, &role));
    scenario
}

#[test]
fn metrics_and_access() {
    for size in [(120, 36), (80, 24)] {
        check("working_day", working_day, &["1", "9", "0"], size);
    }
    check("working_day", working_day, &["0 tab tab tab tab"], (80, 24));
}

#[test]
fn the_overview_of_a_healthy_cluster_has_no_warning_colour_above_its_problems() {
    for (width, height) in [(80, 24), (120, 36), (200, 50)] {
        let colours = |mut scenario: Scenario, glyph: &str| -> Vec<Color> {
            let buffer = scenario.buffer(width, height);
            let rows = text(&buffer).lines().position(|line| line.contains("Needs attention")).expect("the pane");
            let cells = buffer.content().iter().take(rows * usize::from(width));
            cells.filter(|cell| glyph.is_empty() || glyph.contains(cell.symbol())).map(|cell| cell.fg).collect()
        };
        let alarming = colours(fixture::three(), "▲✖");
        let mut healthy = fixture::healthy();
        healthy.polled(60_100, Polled::Checks(Vec::new()));
        // Remove the earlier failure of srv-3 from the timeline.
        healthy.model.cluster.raft.timeline.retain(|node| node != "srv-3");
        assert!(alarming.len() > 1 && colours(healthy, "").iter().all(|colour| !alarming.contains(colour)), "{width}");
    }
}
