//! Fault-injection tests: real servers on a test network, clients that read and write at all of them, and random
//! faults. A checker verifies from the responses that no acknowledged write is lost or applied twice, `?consistent`
//! reads are linearizable, a lock has one holder, each term has at most one leader, and all replicas are equal.
//! `assets/docs/testing.md` explains longer runs.

mod checker;
mod client;
mod cluster;
mod convergence;
mod faults;
mod history;
mod injector;
mod locks;
mod production;
mod request;
mod run;
mod shim;
mod terms;
mod verdict_codes;
mod verdict_judge;
mod verdicts;
mod versions;
mod watchers;

use std::time::{Duration, Instant};

use self::client::Reads;
use self::run::{Plan, run};

/// An arbitrary seed. It is fixed so that runs before and after a change are comparable.
const FIXED_SEED: u64 = 20_261_130;
/// Repetitions of all faults in each part of a manual run.
const ROUNDS_BY_HAND: usize = 3;

#[expect(clippy::disallowed_methods, reason = "what clients were told is ordered by time")]
fn now() -> Instant {
    Instant::now()
}

fn number_from_environment(name: &str) -> Option<u64> {
    let text = std::env::var(name).ok()?;
    Some(text.parse().unwrap_or_else(|_| panic!("{name} is a number, not `{text}`")))
}

#[test]
#[ignore = "needs root"]
fn three_servers_keep_all_guarantees_under_faults() {
    let plan = Plan { servers: 3, seed: FIXED_SEED, repetitions: 1, reads: Reads::Consistent };
    run(&plan).close();
}

/// Manual runs set `NEMESIS_SECONDS` (duration), `NEMESIS_SEED` (first seed) and `NEMESIS_SERVERS`.
#[test]
#[ignore = "needs root"]
fn five_servers_keep_all_guarantees_under_faults() {
    let mut seed = number_from_environment("NEMESIS_SEED").unwrap_or(FIXED_SEED);
    let span = number_from_environment("NEMESIS_SECONDS").map(Duration::from_secs);
    let servers =
        number_from_environment("NEMESIS_SERVERS").map_or(5, |count| usize::try_from(count).expect("a few servers"));
    let began = now();
    let repetitions = if span.is_some() { ROUNDS_BY_HAND } else { 1 };
    loop {
        let plan = Plan { servers, seed, repetitions, reads: Reads::Consistent };
        run(&plan).close();
        if span.is_none_or(|span| began.elapsed() >= span) {
            return;
        }
        seed += 1;
    }
}

#[test]
#[ignore = "needs root"]
fn stale_reads_recorded_as_consistent_are_detected() {
    let plan = Plan { servers: 3, seed: FIXED_SEED, repetitions: 0, reads: Reads::Stale };
    let report = run(&plan);
    assert!(!report.findings.is_empty(), "nothing was found: {report}");
    let first = report.findings[0].to_string();
    assert!(first.contains("read -> "), "{first}");
    assert!(report.others.is_empty(), "unexpected anomalies: {:#?}", report.others);
    report.tell(&format!("{report}; expected, for example {first}"));
}
