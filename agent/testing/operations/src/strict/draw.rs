//! Draws the sequences of `strict` runs from a seed. Pure.

use rand::rngs::SmallRng;
use rand::seq::IndexedRandom;
use rand::{RngExt, SeedableRng};

use crate::steps::Steps;

const HICCUPS_PER_RUN: usize = 6;
const HICCUP_SECONDS_MAX: f64 = 3.0;
/// The pause before a fault is any time up to this, so that the fault meets each phase of the agents' timers.
const PAUSE_SECONDS_MAX: f64 = 2.0;
/// The probability of each further option of `form`.
const OPTIONS: [(&str, f64); 2] = [("secured", 0.4), ("short-log", 0.2)];

const SERVERS: [&str; 5] = ["leader", "leader", "s1", "s2", "s3"];
const AGENTS: [&str; 7] = ["leader", "leader", "s1", "s2", "s3", "c1", "c2"];
/// The faults of a hiccup. SIGINT makes a client leave.
const HICCUPS: [&str; 12] = [
    "freeze AGENT",
    "kill AGENT",
    "stop AGENT",
    "interrupt SERVER",
    "reject-in AGENT",
    "reject-in AGENT tcp-reset",
    "reject-out AGENT",
    "reject-out AGENT tcp-reset",
    "reset AGENT SERVER",
    "silence AGENT",
    "hang-disk AGENT",
    "hang-disk s1 s2 s3",
];
const OUTAGES: [&str; 5] = ["kill", "stop", "power-cut", "silence", "freeze"];

/// Draws short faults, one at a time.
pub(crate) fn hiccups(seed: u64) -> Steps {
    sequence(seed, HICCUPS_PER_RUN, |rng| {
        let fault = one_of(rng, &HICCUPS).replace("AGENT", one_of(rng, &AGENTS));
        let fault = fault.replace("SERVER", one_of(rng, &SERVERS));
        format!("hiccup {fault} {:.2}", rng.random_range(0.0..HICCUP_SECONDS_MAX))
    })
}

/// Draws the loss of one server.
pub(crate) fn outage(seed: u64) -> Steps {
    sequence(seed, 1, |rng| format!("outage {} {}", one_of(rng, &OUTAGES), one_of(rng, &["leader", "follower"])))
}

fn sequence(seed: u64, faults: usize, fault: fn(&mut SmallRng) -> String) -> Steps {
    let mut rng = SmallRng::seed_from_u64(seed);
    let options = OPTIONS.iter().filter(|(_, probability)| rng.random_bool(*probability));
    let options = Vec::from_iter(options.map(|(option, _)| *option)).join(" ");
    let mut steps = vec![format!("form s1 s2 s3 c1 c2 strict {options}")];
    for _ in 0..faults {
        steps.push(format!("wait {:.2}", rng.random_range(0.0..PAUSE_SECONDS_MAX)));
        steps.push(fault(&mut rng));
    }
    Steps::parse(&steps.join(";"))
}

fn one_of(rng: &mut SmallRng, choices: &[&'static str]) -> &'static str {
    choices.choose(rng).expect("choices")
}
