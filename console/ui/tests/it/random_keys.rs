//! Random keys and pasted texts: no panic, every screen can be drawn, and nothing changes without its confirmation.
//!
//! Runs for `RANDOM_KEYS_SECONDS` (default: 2; `SLOW_TESTS=1`: an hour) from `RANDOM_KEYS_SEED` on. A failure names its
//! seed.

#![expect(clippy::disallowed_methods, reason = "how long to run is nobody else's business here")]

use std::time::{Duration, Instant};

use console_fixture as fixture;
use console_fixture::{Scenario, t};
use console_ui::keymap;
use console_ui::messages::{Effect, Msg};
use console_ui::model::actions::Confirmation;
use console_ui::update::update;
use crossterm::event::{KeyCode, KeyEvent, KeyModifiers};
use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};

const CLUSTERS: [fn() -> Scenario; 9] = [
    fixture::connecting,
    fixture::single,
    fixture::three,
    fixture::disconnected,
    fixture::no_quorum,
    fixture::no_leader,
    fixture::catalog,
    fixture::hashicorp,
    fixture::hashicorp_three,
];
const SIZES: [(u16, u16); 6] = [(120, 36), (80, 24), (60, 15), (40, 10), (1, 1), (250, 70)];
const KEYS_PER_SEED: i64 = 300;
const SPECIAL: [KeyCode; 14] = [
    KeyCode::Enter,
    KeyCode::Esc,
    KeyCode::Tab,
    KeyCode::BackTab,
    KeyCode::Backspace,
    KeyCode::Up,
    KeyCode::Down,
    KeyCode::Left,
    KeyCode::Right,
    KeyCode::PageUp,
    KeyCode::PageDown,
    KeyCode::Home,
    KeyCode::End,
    KeyCode::Delete,
];
const PASTED: [&str; 5] = ["lose quorum\ny\n", "srv-3", "10.0.0.9:8301\r\n", "\u{1b}[31m北京\u{202e}", "name~[a-"];

fn key(rng: &mut SmallRng) -> KeyEvent {
    match rng.random_range(0..10) {
        0..6 => KeyEvent::new(KeyCode::Char(char::from(rng.random_range(b' '..=b'~'))), KeyModifiers::NONE),
        6 => KeyEvent::new(KeyCode::Char(char::from(rng.random_range(b'a'..=b'z'))), KeyModifiers::CONTROL),
        _ => KeyEvent::new(SPECIAL[rng.random_range(0..SPECIAL.len())], KeyModifiers::NONE),
    }
}

/// Whether the open dialog was unlocked for the request that it sends.
fn is_confirmed(scenario: &Scenario) -> bool {
    let dialog = scenario.model.form();
    dialog.is_some_and(|dialog| match &dialog.confirmation {
        Confirmation::Words(words) => dialog.typed_confirmation.value() == words,
        Confirmation::Key => true,
    })
}

fn play(seed: u64) {
    let mut rng = SmallRng::seed_from_u64(seed);
    let mut scenario = CLUSTERS[rng.random_range(0..CLUSTERS.len())]();
    scenario.model.setup.demo = rng.random_bool(0.2);
    let (mut width, mut height) = SIZES[0];
    let start = scenario.model.cluster.now.micros() / 1_000 - t(0).micros() / 1_000;
    for at in 0..KEYS_PER_SEED {
        scenario.tick(start + at * 400);
        if rng.random_bool(0.02) {
            (width, height) = SIZES[rng.random_range(0..SIZES.len())];
        }
        if rng.random_bool(0.05) {
            let effects = scenario.paste(PASTED[rng.random_range(0..PASTED.len())]);
            let changes = effects.iter().any(|effect| matches!(effect, Effect::Send { .. } | Effect::Demo { .. }));
            assert!(!changes, "pasted text changed something: {effects:?}");
        }
        let key = key(&mut rng);
        if let Some(action) = keymap::action(&scenario.model, key) {
            let was_confirmed = is_confirmed(&scenario);
            let is_past = scenario.model.past.is_some();
            let effects = update(&mut scenario.model, Msg::Action(action));
            let sends = effects.iter().any(|effect| matches!(effect, Effect::Send { .. }));
            assert!(!sends || was_confirmed && !is_past, "{key:?} sent {effects:?}");
        }
        scenario.buffer(width, height);
    }
}

#[test]
fn random_keys_change_nothing_without_confirmation() {
    let seconds = match (std::env::var("RANDOM_KEYS_SECONDS"), std::env::var_os("SLOW_TESTS")) {
        (Ok(seconds), _) => seconds.parse().expect("RANDOM_KEYS_SECONDS is a number"),
        (Err(_), Some(_)) => 3_600,
        (Err(_), None) => 2,
    };
    let end = Instant::now() + Duration::from_secs(seconds);
    let first = std::env::var("RANDOM_KEYS_SEED").map_or(0, |seed| seed.parse().expect("RANDOM_KEYS_SEED is a number"));
    let mut seed = first;
    while seed == first || Instant::now() < end {
        let played = std::panic::catch_unwind(|| play(seed));
        assert!(played.is_ok(), "seed {seed}");
        seed += 1;
    }
    println!("{} seeds of {KEYS_PER_SEED} keys", seed - first);
}
