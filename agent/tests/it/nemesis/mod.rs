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
mod request;
mod run;
mod shim;
mod terms;
mod verdict_judge;
mod verdicts;
mod versions;
mod watchers;

use std::sync::{Mutex, MutexGuard, PoisonError};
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

/// Runs one cluster at a time: two would be too slow to have many operations.
fn exclusive() -> MutexGuard<'static, ()> {
    static ALONE: Mutex<()> = Mutex::new(());
    ALONE.lock().unwrap_or_else(PoisonError::into_inner)
}

fn number_from_environment(name: &str) -> Option<u64> {
    let text = std::env::var(name).ok()?;
    Some(text.parse().unwrap_or_else(|_| panic!("{name} is a number, not `{text}`")))
}

#[test]
fn three_servers_keep_all_guarantees_under_faults_of_a_fixed_seed() {
    let _alone = exclusive();
    let test = "three_servers_keep_all_guarantees_under_faults_of_a_fixed_seed";
    let plan = Plan { test, servers: 3, seed: FIXED_SEED, repetitions: 1, reads: Reads::Consistent };
    let Some(report) = run(&plan) else { return };
    report.close();
}

/// Runs with `SLOW_TESTS=1`, or manually with `NEMESIS_SECONDS` (duration), `NEMESIS_SEED` (first seed) and
/// `NEMESIS_SERVERS`.
#[test]
fn five_servers_keep_all_guarantees_under_faults_of_a_random_seed() {
    let _alone = exclusive();
    let test = "five_servers_keep_all_guarantees_under_faults_of_a_random_seed";
    let asked = ["SLOW_TESTS", "NEMESIS_SECONDS", "NEMESIS_SEED"].iter().any(|name| std::env::var_os(name).is_some());
    if !asked {
        return crate::support::did_not_run(test, "slow: set SLOW_TESTS=1 or NEMESIS_SECONDS");
    }
    let mut seed =
        number_from_environment("NEMESIS_SEED").unwrap_or_else(|| uuid::Uuid::new_v4().as_u64_pair().0 >> 32);
    let span = number_from_environment("NEMESIS_SECONDS").map(Duration::from_secs);
    let servers =
        number_from_environment("NEMESIS_SERVERS").map_or(5, |count| usize::try_from(count).expect("a few servers"));
    let (began, repetitions) = (now(), if span.is_some() { ROUNDS_BY_HAND } else { 1 });
    loop {
        let plan = Plan { test, servers, seed, repetitions, reads: Reads::Consistent };
        let Some(report) = run(&plan) else { return };
        report.close();
        if span.is_none_or(|span| began.elapsed() >= span) {
            return;
        }
        seed += 1;
    }
}

#[test]
fn stale_reads_recorded_as_consistent_are_detected() {
    let _alone = exclusive();
    let test = "stale_reads_recorded_as_consistent_are_detected";
    let plan = Plan { test, servers: 3, seed: FIXED_SEED, repetitions: 0, reads: Reads::Stale };
    let Some(report) = run(&plan) else { return };
    assert!(!report.findings.is_empty(), "nothing was found: {report}");
    let first = report.findings[0].to_string();
    assert!(first.contains("read -> "), "{first}");
    assert!(report.others.is_empty(), "unexpected anomalies: {:#?}", report.others);
    report.tell(&format!("{report}; expected, for example {first}"));
}
