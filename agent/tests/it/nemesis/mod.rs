//! Fault-injection tests: servers in a simulation, clients that read and write at all of them, and random faults. A
//! checker verifies from the responses that no acknowledged write is lost or applied twice, `?consistent` reads are
//! linearizable, a lock has one holder, each term has at most one leader, and all replicas are equal.
//! Trials also demand progress during faults that leave a majority connected.
//! `bursts` also runs on real processes, and `durability` cuts the power after each kind of acknowledged change.
//! `agent/testing/README.md` explains longer runs.

mod bursts;
mod checker;
mod client;
mod client_reads;
mod convergence;
mod durability;
mod faults;
mod graphs;
mod history;
mod injector;
mod late_writes;
mod liveness;
mod locks;
mod progress;
mod registrations;
mod request;
mod run;
mod strangers;
mod supervision;
mod terms;
mod transactions;
mod trials;
mod versions;
mod watchers;

use std::time::Instant;

use self::run::{Plan, Schedule, run};
use crate::support::simulate;

#[expect(clippy::disallowed_methods, reason = "what clients were told is ordered by time")]
fn now() -> Instant {
    Instant::now()
}

#[test]
fn three_servers_keep_all_guarantees_under_faults() {
    simulate!();
    run(&Plan { servers: 3, schedule: Schedule::Rounds }).close();
}

#[test]
#[ignore = "slow"]
fn five_servers_keep_all_guarantees_under_faults() {
    simulate!();
    run(&Plan { servers: 5, schedule: Schedule::Rounds }).close();
}

#[test]
fn stale_reads_recorded_as_consistent_are_detected() {
    simulate!();
    let report = run(&Plan { servers: 3, schedule: Schedule::StaleReads });
    assert!(!report.findings.is_empty(), "nothing was found: {report}");
    let first = report.findings[0].to_string();
    assert!(first.contains("read -> "), "{first}");
    assert!(report.others.is_empty(), "unexpected anomalies: {:#?}", report.others);
}

#[test]
#[ignore = "slow"]
fn a_connected_majority_makes_progress_on_slow_links_and_disks() {
    simulate!();
    let kinds = &[trials::DELAY, trials::SYNC, trials::LOSS, trials::GRAPH, trials::MINORITY, trials::COMBINED];
    run(&Plan { servers: 5, schedule: Schedule::Trials(kinds) }).close();
}

#[test]
#[ignore = "slow"]
fn no_stranger_reset_or_stuck_server_stops_a_cluster() {
    simulate!();
    let kinds = &[trials::RESETS, trials::STUCK, trials::DEV, trials::BOOTSTRAP, trials::FOREIGN];
    run(&Plan { servers: 3, schedule: Schedule::Trials(kinds) }).close();
}
