//! A run, from the start of the cluster to the report.

use std::collections::BTreeMap;
use std::fmt;
use std::io::Write as _;
use std::path::{Path, PathBuf};
use std::sync::PoisonError;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use rand::SeedableRng;
use rand::rngs::SmallRng;
use rand::seq::SliceRandom;

use super::checker::{self, Finding};
use super::client::{CLIENTS, Client, Reads, Recording, Workload};
use super::cluster::{Cluster, Setup};
use super::faults::{Fault, ScheduledFault, rounds};
use super::history::{History, Outcome};
use super::injector::Nemesis;
use super::liveness::{Judge, LongestWait};
use super::locks::{self, LOCKERS, LockResults, Locker};
use super::progress::Slowness;
use super::watchers::{Observations, StopWatchers};
use super::{convergence, now, registrations, transactions, trials};
use crate::support::{reserve_core, scratch};

/// Pause between rounds, so that not every fault meets a cluster in recovery.
const REST: Duration = Duration::from_millis(300);

pub(super) struct Plan {
    pub(super) servers: usize,
    pub(super) seed: u64,
    /// The kinds of trials. The trials come before the rounds, under a light load.
    pub(super) trials: Vec<&'static str>,
    /// Repetitions of all short faults.
    pub(super) repetitions: usize,
    /// The consistency mode of the clients' reads. With stale reads, the run also isolates a follower for some time.
    pub(super) reads: Reads,
    /// The load is light during the rounds too.
    pub(super) is_light: bool,
    /// The time after which no further trial or round begins.
    pub(super) until: Option<Instant>,
}

impl Plan {
    pub(super) fn has_time(&self) -> bool {
        self.until.is_none_or(|until| now() < until)
    }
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
    seed: u64,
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
    /// Writes and syncs that failed because of injected faults.
    failed_on_disk: i64,
    /// Keys with contradictory histories.
    pub(super) findings: Vec<Finding>,
    /// All other anomalies.
    pub(super) others: Vec<String>,
    evidence: Option<PathBuf>,
}

/// Results of the threads.
#[derive(Default)]
struct ThreadResults {
    notes: Vec<Recording>,
    locks: Vec<LockResults>,
    faults: BTreeMap<&'static str, usize>,
    fault_log: Vec<String>,
    counts: Counts,
    /// Whether a trial has failed. The run then ends, since the cluster may be beyond repair.
    has_failed_trial: bool,
    others: Vec<String>,
}

pub(super) fn run(plan: &Plan) -> Report {
    reserve_core();
    let cluster = Cluster::start(plan.servers, Setup::Open);
    let seen = Observations::default();
    let began = now();
    let addresses = cluster.agents.iter().map(|agent| agent.address).collect();
    let workload = Workload::new(addresses, plan.reads, began);
    let mut history = History::new();
    let mut results = std::thread::scope(|scope| {
        let _end = StopWatchers(&seen, &cluster);
        for server in cluster.servers() {
            let cluster = &cluster;
            let seen = &seen;
            let workload = &workload;
            scope.spawn(move || cluster.outside().within(|| seen.watch_leaders(cluster, server)));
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
    let terms = seen.terms.into_inner().unwrap_or_else(PoisonError::into_inner);
    results.others.extend(terms.anomalies());
    results.others.extend(versions.anomalies);
    results.others.extend(cluster.alarms());
    let locks = results.locks.iter().map(|locks| locks.acquired).sum();
    results.others.extend(locks::anomalies(results.locks.into_iter().flat_map(|locks| locks.seen).collect()));
    if locks == 0 && !results.has_failed_trial {
        results.others.push("no client ever acquired a lock".to_owned());
    }
    let mut report = Report {
        servers: plan.servers,
        seed: plan.seed,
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
        failed_on_disk: cluster.agents.iter().map(|agent| agent.page.refused()).sum(),
        findings: checker::findings(&history),
        others: results.others,
        evidence: None,
    };
    if plan.reads == Reads::Consistent && (report.anomalies() > 0 || std::env::var_os("NEMESIS_KEEP").is_some()) {
        report.evidence = Some(keep(cluster, &history, &results.fault_log));
    }
    report
}

/// Runs clients and faults until the faults are over and writes succeed again.
fn run_clients_and_faults(plan: &Plan, cluster: &Cluster, workload: &Workload, seen: &Observations) -> ThreadResults {
    let mut results = ThreadResults::default();
    std::thread::scope(|scope| {
        let stop = StopOnDrop(workload);
        let asking = |number| {
            let client = Client::new(number, workload, plan.seed);
            scope.spawn(move || cluster.outside().within(|| client.run()))
        };
        let clients: Vec<_> = (0..CLIENTS).map(asking).collect();
        let locking = |number| {
            let locker = Locker::new(number, workload, plan.seed);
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

fn run_faults(plan: &Plan, cluster: &Cluster, workload: &Workload, seen: &Observations, results: &mut ThreadResults) {
    let mut rng = SmallRng::seed_from_u64(plan.seed);
    let mut trials = trials::draw(&mut rng, &plan.trials, plan.servers);
    trials.shuffle(&mut rng);
    let mut rounds: Vec<_> = (0..plan.repetitions).flat_map(|_| rounds(&mut rng)).collect();
    if plan.reads == Reads::Stale {
        // Isolate a follower several times, because on a busy machine one isolation may pass without a stale read.
        rounds.extend(vec![vec![cut_off()]; 4]);
    }
    let mut nemesis = Nemesis::new(cluster, &seen.terms, rng, workload.began);
    let mut judge = Judge::new(cluster, workload);
    let mut inject = || {
        judge.demand_progress(Slowness::default()).map_err(|why| format!("before the faults: {why}"))?;
        for trial in trials.iter().take_while(|_| plan.has_time()) {
            results.counts.trials += 1;
            judge.run(&mut nemesis, trial)?;
        }
        workload.set_answer_limit(Slowness::default().answer_limit());
        workload.is_heavy.store(!plan.is_light, Ordering::Relaxed);
        for round in rounds.iter().take_while(|_| plan.has_time()) {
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

fn merged(notes: &mut [Recording]) -> History {
    let mut history = History::new();
    for (key, operations) in notes.iter_mut().flat_map(|notes| std::mem::take(&mut notes.history)) {
        history.entry(key).or_default().extend(operations);
    }
    history
}

/// Keeps histories, faults and logs, and returns their directory.
fn keep(mut cluster: Cluster, history: &History, fault_log: &[String]) -> PathBuf {
    cluster.kill_all();
    let dir = std::mem::replace(&mut cluster.dir, scratch()).keep();
    let write = |name: &Path, text: String| std::fs::write(dir.join(name), text).expect("evidence is kept");
    write(Path::new("faults.txt"), fault_log.join("\n"));
    let mut text = String::new();
    for (key, operations) in history {
        text.push_str(&format!("{key}\n"));
        operations.iter().for_each(|operation| text.push_str(&format!("    {operation}\n")));
    }
    write(Path::new("history.txt"), text);
    dir
}

impl Report {
    fn anomalies(&self) -> usize {
        self.findings.len() + self.others.len()
    }

    /// Prints directly to standard output, since the harness hides the output of passing tests.
    pub(super) fn tell(&self, text: &str) {
        // Standard output may be closed.
        let _ = writeln!(std::io::stdout(), "nemesis: {text}");
    }

    /// Prints the report and fails if there are anomalies.
    #[track_caller]
    pub(super) fn close(&self) {
        self.tell(&self.to_string());
        if let Some(dir) = &self.evidence {
            self.tell(&format!("faults, histories and logs are in {}", dir.display()));
        }
        let findings: Vec<String> = self.findings.iter().map(ToString::to_string).collect();
        assert!(
            self.anomalies() == 0,
            "{self}\n{}\n{}\nNEMESIS_SEED={} repeats the faults",
            findings.join("\n"),
            self.others.join("\n"),
            self.seed
        );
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
             {struck} faults ({}; {} writes and syncs failed); {} anomalies; seed {}",
            span.as_secs_f64(),
            faults.join(", "),
            self.failed_on_disk,
            self.anomalies(),
            self.seed
        )
    }
}
