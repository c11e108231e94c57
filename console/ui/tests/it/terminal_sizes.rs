//! Draws every screen, dialog and state at every size, also when the terminal's size differs from the model's.

use console_fixture as fixture;
use console_fixture::Scenario;
use console_ui::messages::Msg;
use console_ui::update::runtime;
use console_ui::view;
use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};
use ratatui::Terminal;
use ratatui::backend::TestBackend;

type Make = fn() -> Scenario;

/// Clusters, and the keys that open each screen and dialog.
const STATES: [(Make, &[&str]); 9] = [
    (fixture::connecting, &["1", "2", "3", "4", "5", "?", "i", "2 J"]),
    (
        fixture::three,
        &[
            "1",
            "2",
            "3",
            "4",
            "5",
            "?",
            "i",
            "1 z",
            "1 tab",
            "1 tab tab z",
            "1 enter",
            "2 enter",
            "2 tab",
            "2 / x",
            "3 tab",
            "3 tab z",
            "3 tab enter",
            "3 + + +",
            "5 k enter",
            "5 space",
            "3 [ [",
            "2 J",
            "2 J 1 . 1 tab",
            "2 X",
            "2 X x",
            "2 P",
            "3 T",
            "3 T tab space",
            "3 G R",
            "2 j j L",
            "2 j j j L",
            "2 j j M",
        ],
    ),
    (fixture::single, &["1", "2", "3", "2 L", "2 L l o s e"]),
    (fixture::disconnected, &["1", "2", "3", "4", "5", "2 j j M"]),
    (fixture::no_leader, &["1", "2", "3", "5", "2 X"]),
    (crate::screens::working_day, &["1", "4 tab tab", "6", "9", "0", "0 enter", "0 X", "0 tab W"]),
    (fixture::no_quorum, &["1", "3", "1 o", "3 o G", "2 X"]),
    (fixture::hashicorp, &["1", "2", "3", "4", "5", "2 L"]),
    (
        fixture::catalog,
        &[
            "4",
            "4 z",
            "4 tab",
            "4 tab z",
            "4 / x",
            "4 j enter enter",
            "4 j tab M",
            "4 j tab M tab space",
            "1 tab tab enter",
        ],
    ),
];

/// Draws into a terminal of this size without resizing the model.
fn draw(scenario: &mut Scenario, width: u16, height: u16) {
    console_ui::update::refresh_derived(&mut scenario.model);
    let mut terminal = Terminal::new(TestBackend::new(width, height)).expect("a terminal");
    let mut hidden_lines = 0;
    terminal.draw(|frame| hidden_lines = view::draw(&scenario.model, frame)).expect("a drawing");
    runtime::end_frame(&mut scenario.model, hidden_lines);
}

fn states() -> Vec<(String, Scenario)> {
    let state = |make: Make, keys: &str| {
        let mut scenario = make();
        scenario.screen(120, 36);
        scenario.press(keys);
        scenario
    };
    let all = STATES.iter().flat_map(|(make, keys)| keys.iter().map(|keys| (*make, *keys)));
    all.enumerate().map(|(at, (make, keys))| (format!("state {at}, keys {keys}"), state(make, keys))).collect()
}

/// The sizes take turns among the states of the screen, so that each state is drawn at many sizes without drawing every
/// combination.
#[test]
fn every_size_can_be_drawn() {
    let mut states = states();
    let mut at = 0;
    for width in 0..=125 {
        for height in 0..=40 {
            let count = states.len();
            let (name, scenario) = &mut states[at % count];
            scenario.send(Msg::Resize { width, height });
            check_drawing(&format!("{name} at {width}x{height}"), || draw(scenario, width, height));
            at += 1;
        }
    }
}

#[test]
fn terminal_with_another_size_than_the_model_can_be_drawn() {
    let seed = std::env::var("SIZES_SEED").ok().and_then(|seed| seed.parse().ok()).unwrap_or(10);
    let mut rng = SmallRng::seed_from_u64(seed);
    let mut size = move || match rng.random_range(0..4) {
        0 => (rng.random_range(0..20), rng.random_range(0..20)),
        3 => (rng.random_range(0..300), rng.random_range(0..100)),
        _ => (rng.random_range(50..130), rng.random_range(10..45)),
    };
    for (name, scenario) in &mut states() {
        for _ in 0..12 {
            let (width, height) = size();
            let (real_width, real_height) = size();
            scenario.send(Msg::Resize { width, height });
            let description = format!("{name} told {width}x{height}, is {real_width}x{real_height}, SIZES_SEED={seed}");
            check_drawing(&description, || draw(scenario, real_width, real_height));
        }
    }
}

/// Names the state if drawing panics.
fn check_drawing(what: &str, draw: impl FnOnce()) {
    let outcome = std::panic::catch_unwind(std::panic::AssertUnwindSafe(draw));
    assert!(outcome.is_ok(), "{what}");
}
