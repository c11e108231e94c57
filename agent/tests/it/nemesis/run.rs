//! A run, from the start of the cluster to the report.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::PoisonError;
use std::sync::atomic::Ordering;
use std::time::Duration;

use agent_simulator::enable_chaos;
use rand::rngs::SmallRng;
use rand::seq::SliceRandom;

use super::checker::{self, Finding};
use super::client::{CLIENTS, Client, IMPATIENT_CLIENTS, Reads, Recording, Workload, merged};
use super::faults::{Fault, ScheduledFault, rounds};
use super::history::{History, Outcome};
use super::injector::Nemesis;
use super::liveness::{Judge, LongestWait};
use super::locks::{self, LOCKERS, LockResults, Locker};
use super::progress::Slowness;
use super::supervision::SupervisedCluster;
use super::watchers::{Observations, StopWatchers};
use super::{convergence, late_writes, now, registrations, transactions, trials};

/// Pause between rounds, so that not every fault meets a cluster in recovery.
const REST: Duration = Duration::from_millis(300);
/// The lines of each agent's log that the report of an anomaly has.
const LOG_LINES: usize = 40;

pub(super) struct Plan {
    pub(super) servers: usize,
    pub(super) schedule: Schedule,
}

pub(super) enum Schedule {
    /// All short faults, under a heavy load.
    Rounds,
    /// Trials of these kinds, under a light load.
    Trials(&'static [trials::Kind]),
    /// A follower is isolated, and the clients record stale reads as consistent ones.
    StaleReads,
}

#[derive(Default)]
struct Counts {
    trials: usize,
    longest_wait: LongestWait,
    transactions: usize,
    registrations: usize,
    streamed: usize,
}

pub(super) struct Report {
    servers: usize,
    span: Duration,
    operations: usize,
    acknowledged: u64,
    unknown: usize,
    refused: u64,
    keys: usize,
    versions: u64,
    locks: usize,
    terms: usize,
    counts: Counts,
    comparisons: u64,
    faults: BTreeMap<&'static str, usize>,
    /// Keys with contradictory histories.
    pub(super) findings: Vec<Finding>,
    /// All other anomalies.
    pub(super) others: Vec<String>,
    /// The faults, and the ends of the logs.
    evidence: String,
}

/// Results of the threads.
#[derive(Default)]
struct ThreadResults {
    notes: Vec<Recording>,
    locks: Vec<LockResults>,
    faults: BTreeMap<&'static str, usize>,
    fault_log: Vec<String>,
    blind_spots: Vec<late_writes::BlindSpot>,
    counts: Counts,
    /// Whether a trial has failed. The run then ends, since the cluster may be beyond repair.
    has_failed_trial: bool,
    others: Vec<String>,
}

pub(super) fn run(plan: &Plan) -> Report {
    enable_chaos();
    let cluster = SupervisedCluster::start(plan.servers);
    let seen = Observations::default();
    let began = now();
    let addresses = cluster.agents.iter().map(|agent| agent.address).collect();
    let reads = if matches!(plan.schedule, Schedule::StaleReads) { Reads::Stale } else { Reads::Consistent };
    let workload = Workload::new(addresses, reads, began);
    let mut history = History::new();
    let mut results = std::thread::scope(|scope| {
        let _end = StopWatchers(&seen, &cluster);
        for server in cluster.servers() {
            let cluster = &cluster;
            let seen = &seen;
            let workload = &workload;
            scope.spawn(move || server.host.within(|| seen.watch_leaders(cluster, server)));
            scope.spawn(move || cluster.outside().within(|| seen.watch_keys(server, workload)));
            scope.spawn(move || seen.count_comparisons(server));
        }
        let mut results = run_clients_and_faults(plan, &cluster, &workload, &seen);
        history = merged(&mut results.notes);
        if !results.has_failed_trial {
            convergence::settle(&cluster, &workload, &mut history, &mut results.others);
        }
        results
    });
    let span = began.elapsed();
    let mut versions = seen.versions.into_inner().unwrap_or_else(PoisonError::into_inner);
    for (key, value, index) in results.notes.iter_mut().flat_map(|notes| std::mem::take(&mut notes.seen)) {
        versions.see(&key, value, index, "a client");
    }
    if reads == Reads::Consistent {
        let abandoned = results.notes.iter().flat_map(|notes| &notes.abandoned);
        results
            .others
            .extend(abandoned.filter_map(|write| late_writes::anomaly(write, &history, &results.blind_spots)));
    }
    let terms = seen.terms.into_inner().unwrap_or_else(PoisonError::into_inner);
    results.others.extend(terms.anomalies());
    results.others.extend(versions.anomalies);
    results.others.extend(cluster.alarms());
    let locks = results.locks.iter().map(|locks| locks.acquired).sum();
    results.others.extend(locks::anomalies(results.locks.into_iter().flat_map(|locks| locks.seen).collect()));
    if locks == 0 && !results.has_failed_trial {
        results.others.push("no client ever acquired a lock".to_owned());
    }
    Report {
        servers: plan.servers,
        span,
        operations: history.values().map(Vec::len).sum(),
        acknowledged: workload.acknowledged.load(Ordering::Relaxed),
        unknown: history.values().flatten().filter(|operation| operation.outcome == Outcome::Unknown).count(),
        refused: results.notes.iter().map(|notes| notes.refused).sum(),
        keys: history.len(),
        versions: versions.seen,
        locks,
        terms: terms.count(),
        counts: results.counts,
        comparisons: seen.comparisons.into_inner(),
        faults: results.faults,
        findings: checker::findings(&history),
        others: results.others,
        evidence: evidence(&cluster, &results.fault_log),
    }
}

/// Runs clients and faults until the faults are over and writes succeed again.
fn run_clients_and_faults(
    plan: &Plan,
    cluster: &SupervisedCluster,
    workload: &Workload,
    seen: &Observations,
) -> ThreadResults {
    let mut results = ThreadResults::default();
    std::thread::scope(|scope| {
        let stop = StopOnDrop(workload);
        let asking = |number| {
            let client = Client::new(number, workload, rand::make_rng::<SmallRng>());
            let run = if number < CLIENTS { Client::run } else { Client::run_impatiently };
            scope.spawn(move || cluster.outside().within(|| run(client)))
        };
        let clients: Vec<_> = (0..CLIENTS + IMPATIENT_CLIENTS).map(asking).collect();
        let locking = |_| {
            let locker = Locker::new(workload);
            scope.spawn(move || cluster.outside().within(|| locker.run()))
        };
        let lockers: Vec<_> = (0..LOCKERS).map(locking).collect();
        let outside = cluster.outside();
        let swapping = |agent| scope.spawn(move || outside.within(|| transactions::run(workload, agent)));
        let swappers: Vec<_> = workload.agents.iter().copied().map(swapping).collect();
        let registering = |agent| scope.spawn(move || outside.within(|| registrations::run(workload, agent)));
        let registrars: Vec<_> = workload.agents.iter().copied().map(registering).collect();
        let watcher = scope.spawn(move || outside.within(|| registrations::watch(workload, cluster.client().address)));
        run_faults(plan, cluster, workload, seen, &mut results);
        drop(stop);
        results.notes = clients.into_iter().map(|client| client.join().expect("no client panics")).collect();
        results.locks = lockers.into_iter().map(|locker| locker.join().expect("no client panics")).collect();
        let swaps: Vec<_> = swappers.into_iter().flat_map(|it| it.join().expect("no client panics")).collect();
        results.counts.transactions = swaps.len();
        results.others.extend(transactions::anomaly(swaps));
        for registrar in registrars {
            let registered = registrar.join().expect("no client panics");
            results.counts.registrations += registered.count;
            results.others.extend(registered.anomaly);
        }
        let streamed = watcher.join().expect("no client panics");
        results.counts.streamed = streamed.count;
        results.others.extend(streamed.anomaly);
    });
    results
}

fn run_faults(
    plan: &Plan,
    cluster: &SupervisedCluster,
    workload: &Workload,
    seen: &Observations,
    results: &mut ThreadResults,
) {
    let mut rng: SmallRng = rand::make_rng();
    let (mut trials, rounds) = match plan.schedule {
        Schedule::Rounds => (Vec::new(), rounds(&mut rng)),
        Schedule::Trials(kinds) => (trials::draw(&mut rng, kinds, plan.servers), Vec::new()),
        Schedule::StaleReads => (Vec::new(), vec![vec![cut_off()]; 2]),
    };
    trials.shuffle(&mut rng);
    let mut nemesis = Nemesis::new(cluster, &seen.terms, rng, workload);
    let mut judge = Judge::new(cluster, workload);
    let mut inject = || {
        judge.demand_progress(Slowness::default()).map_err(|why| format!("before the faults: {why}"))?;
        for trial in &trials {
            results.counts.trials += 1;
            judge.run(&mut nemesis, trial)?;
        }
        workload.set_answer_limit(Slowness::default().answer_limit());
        workload.is_heavy.store(true, Ordering::Relaxed);
        for round in &rounds {
            nemesis.round(round);
            results.others.extend(cluster.tend());
            std::thread::sleep(REST);
        }
        convergence::heal(cluster);
        convergence::check_writes(workload, cluster, &mut results.others);
        judge.demand_progress(Slowness::default()).map_err(|why| format!("after the faults: {why}"))
    };
    if let Err(anomaly) = inject() {
        results.has_failed_trial = true;
        results.others.push(anomaly);
    }
    results.counts.longest_wait = judge.longest_wait;
    results.faults = nemesis.counts;
    results.fault_log = nemesis.fault_log;
    results.blind_spots = nemesis.blind_spots.into_values().collect();
}

/// Returns a fault that isolates a follower, which then answers `?stale` reads with old values.
fn cut_off() -> ScheduledFault {
    ScheduledFault { fault: Fault::LeaderInMajority, after: REST, lasts: Duration::from_secs(3) }
}

/// Stops the clients, also when the test panics.
struct StopOnDrop<'a>(&'a Workload);

impl Drop for StopOnDrop<'_> {
    fn drop(&mut self) {
        self.0.stop.store(true, Ordering::SeqCst);
    }
}

fn evidence(cluster: &SupervisedCluster, fault_log: &[String]) -> String {
    let mut text = format!("faults:\n{}\n", fault_log.join("\n"));
    for agent in &cluster.agents {
        let log = agent.log();
        let lines: Vec<&str> = log.lines().collect();
        text += &format!("log of {}:\n{}\n", agent.name, lines[lines.len().saturating_sub(LOG_LINES)..].join("\n"));
    }
    text
}

impl Report {
    fn anomalies(&self) -> usize {
        self.findings.len() + self.others.len()
    }

    /// Prints the report and fails if there are anomalies.
    #[track_caller]
    #[expect(clippy::print_stderr, reason = "the test harness shows it with --nocapture")]
    pub(super) fn close(&self) {
        let findings = self.findings.iter().map(ToString::to_string);
        let anomalies: Vec<String> = findings.chain(self.others.iter().cloned()).collect();
        assert!(anomalies.is_empty(), "{}\n{self}\n{}", self.evidence, anomalies.join("\n"));
        eprintln!("{self}");
    }
}

impl fmt::Display for Report {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { servers, span, operations, acknowledged, unknown, refused, keys, versions, locks, terms, .. } = self;
        let Counts { trials, longest_wait, transactions, registrations, streamed } = self.counts;
        let wait = longest_wait.time;
        let percent = longest_wait.share_of_limit * 100.0;
        let comparisons = self.comparisons;
        let struck: usize = self.faults.values().sum();
        let faults: Vec<String> = self.faults.iter().map(|(name, count)| format!("{name} {count}")).collect();
        write!(
            f,
            "{servers} servers, {:.0} s: {operations} operations on {keys} keys, {acknowledged} writes acknowledged, \
             {unknown} of unknown outcome, {refused} requests refused, {versions} values looked at, {locks} locks acquired, {terms} terms; \
             {transactions} transactions, {registrations} registrations, {streamed} streamed responses, \
             {comparisons} comparisons of digests; \
             {trials} trials, progress within {wait:.1?} ({percent:.0} % of its limit); \
             {struck} faults ({}); {} anomalies",
            span.as_secs_f64(),
            faults.join(", "),
            self.anomalies(),
        )
    }
}
