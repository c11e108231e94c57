//! Fault-injection tests: real servers on a test network, clients that read and write at all of them, and random
//! faults. A checker verifies from the responses that no acknowledged write is lost or applied twice, `?consistent`
//! reads are linearizable, a lock has one holder, each term has at most one leader, and all replicas are equal.
//! Trials also demand progress during faults that leave a majority connected.
//! `assets/docs/testing.md` explains longer runs.

mod checker;
mod client;
mod client_reads;
mod cluster;
mod convergence;
mod faults;
mod graphs;
mod history;
mod injector;
mod liveness;
mod locks;
mod production;
mod progress;
mod registrations;
mod request;
mod run;
mod shim;
mod strangers;
mod terms;
mod transactions;
mod trials;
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
/// The name of the rounds of short faults in `NEMESIS_FAULTS`.
const ROUNDS: &str = "rounds";

#[expect(clippy::disallowed_methods, reason = "what clients were told is ordered by time")]
fn now() -> Instant {
    Instant::now()
}

fn number_from_environment(name: &str) -> Option<u64> {
    let text = std::env::var(name).ok()?;
    Some(text.parse().unwrap_or_else(|_| panic!("{name} is a number, not `{text}`")))
}

fn plan(servers: usize, faults: &[&str]) -> Plan {
    let kinds = trials::KINDS.map(|(kind, _)| kind);
    for name in faults {
        assert!(*name == ROUNDS || kinds.contains(name), "no fault `{name}`; there are {ROUNDS}, {}", kinds.join(", "));
    }
    assert!(servers >= 3, "{servers} servers tolerate no fault; use at least 3");
    Plan {
        servers,
        seed: FIXED_SEED,
        trials: kinds.into_iter().filter(|kind| faults.contains(kind)).collect(),
        repetitions: usize::from(faults.contains(&ROUNDS)),
        reads: Reads::Consistent,
        is_light: false,
        until: None,
    }
}

#[test]
#[ignore = "needs root"]
fn three_servers_keep_all_guarantees_under_faults() {
    run(&plan(3, &[ROUNDS])).close();
}

/// Manual runs set the variables that `assets/docs/testing.md` lists.
#[test]
#[ignore = "needs root"]
fn five_servers_keep_all_guarantees_under_faults() {
    let servers =
        number_from_environment("NEMESIS_SERVERS").map_or(5, |count| usize::try_from(count).expect("a few servers"));
    let names = std::env::var("NEMESIS_FAULTS").unwrap_or_else(|_| ROUNDS.to_owned());
    let faults: Vec<&str> = if names == "all" {
        let has_program = |kind: &&str| *kind != trials::RELEASE || strangers::earlier_release().is_some();
        trials::KINDS.into_iter().map(|(kind, _)| kind).filter(has_program).chain([ROUNDS]).collect()
    } else {
        names.split(',').collect()
    };
    let mut plan = plan(servers, &faults);
    plan.seed = number_from_environment("NEMESIS_SEED").unwrap_or(FIXED_SEED);
    plan.is_light = number_from_environment("NEMESIS_LIGHT") == Some(1);
    let Some(seconds) = number_from_environment("NEMESIS_SECONDS") else { return run(&plan).close() };
    plan.until = Some(now() + Duration::from_secs(seconds));
    plan.repetitions *= ROUNDS_BY_HAND;
    while plan.has_time() {
        run(&plan).close();
        plan.seed += 1;
    }
}

#[test]
#[ignore = "needs root"]
fn stale_reads_recorded_as_consistent_are_detected() {
    let plan = Plan { reads: Reads::Stale, ..plan(3, &[]) };
    let report = run(&plan);
    assert!(!report.findings.is_empty(), "nothing was found: {report}");
    let first = report.findings[0].to_string();
    assert!(first.contains("read -> "), "{first}");
    assert!(report.others.is_empty(), "unexpected anomalies: {:#?}", report.others);
    report.tell(&format!("{report}; expected, for example {first}"));
}

#[test]
#[ignore = "needs root"]
fn a_connected_majority_makes_progress_on_slow_links_and_disks() {
    run(&plan(5, &["delay", "sync", "loss", "graph", "minority"])).close();
}

#[test]
#[ignore = "needs root and a real Consul"]
fn no_stranger_reset_or_stuck_server_stops_a_cluster() {
    run(&plan(3, &["resets", "stuck", "dev", "foreign", "consul"])).close();
}
