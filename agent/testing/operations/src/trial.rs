//! Runs a sequence in a simulation, and shrinks it.

use std::collections::BTreeMap;
use std::sync::Mutex;

use agent_simulator::{Outcome, Simulator};
use rustix::thread::{CpuSet, sched_getaffinity, sched_setaffinity};

use crate::judge::Kind;
use crate::perform;
use crate::steps::Steps;

const SHRINK_RUNS_MAX: usize = 80;
const PASSED: &str = "passed";
const ADVISED: &str = "passed after advice";
/// The verdict on a cluster that does not recover, although it does in the same run with `no-undo`.
const UNDO_OUTAGE: &str = "UndoOutage";
/// Begins the lines of a result that count writes: `writes: COUNT KIND`.
const WRITES: &str = "writes: ";

/// Must be the first statement of the program or of a test.
pub(crate) fn simulator() -> Simulator {
    Simulator::new(|text| {
        let run = perform::perform(&Steps::parse(text));
        if std::env::var_os("SIM_LOGS").is_some() {
            run.site.machines.keys().for_each(|host| eprintln!("=== {host}\n{}", run.site.whole_log(host)));
        }
        let mut writes = BTreeMap::from([("acknowledged".to_owned(), run.programs.history().acknowledged.len())]);
        writes.insert("that followed a failed one".to_owned(), run.impatient.rounds_total());
        writes.insert("late, and excused as of unknown age".to_owned(), run.late_writes.values().sum());
        let restores = run.trees.restores();
        writes.insert("that restored a whole tree".to_owned(), restores.whole);
        writes.insert("that did not restore a tree, and said so".to_owned(), restores.failed);
        drop(restores);
        for exemption in run.excused.values() {
            *writes.entry(format!("excused as {exemption:?}")).or_default() += 1;
        }
        let writes: String = writes.iter().map(|(kind, count)| format!("\n{WRITES}{count} {kind}")).collect();
        let verdict = match run.failure {
            Some(failure) => failure.to_string(),
            None if run.has_skipped_restore => format!("{PASSED} without its restore"),
            None if run.followed.is_empty() => PASSED.to_owned(),
            None => format!("{ADVISED}: {}", Vec::from_iter(run.followed).join(", ")),
        };
        format!("{verdict}\n{}{writes}", run.transcript.join("\n"))
    })
}

/// A sequence that has run.
pub(crate) struct Trial {
    seed: u64,
    pub steps: Steps,
    pub outcome: Outcome,
}

impl Trial {
    pub(crate) fn run(simulator: &Simulator, seed: u64, steps: Steps) -> Self {
        let mut trial = Self { seed, outcome: simulator.run(seed, &steps.to_string()), steps };
        if trial.is_unavailable() && trial.recovers_without_undo(simulator) {
            trial.outcome.result = trial.outcome.result.map(|result| format!("{UNDO_OUTAGE}: {result}"));
        }
        trial
    }

    fn is_unavailable(&self) -> bool {
        self.kind() == format!("{:?}", Kind::NoRecovery)
    }

    /// Runs the same steps with the option `no-undo`, unless they have it.
    fn recovers_without_undo(&self, simulator: &Simulator) -> bool {
        let mut steps = self.steps.clone();
        if steps.0[0].has("no-undo") {
            return false;
        }
        steps.0[0].words.push("no-undo".to_owned());
        !Self::run(simulator, self.seed, steps).has_failed()
    }

    pub(crate) fn verdict(&self) -> &str {
        self.outcome.result.as_ref().and_then(|result| result.lines().next()).unwrap_or("Panic")
    }

    /// Returns the verdict without its details.
    pub(crate) fn kind(&self) -> &str {
        self.verdict().split(':').next().unwrap_or_default()
    }

    /// Returns the numbers of acknowledged writes, and of the missing ones that each exemption has excused.
    pub(crate) fn writes(&self) -> impl Iterator<Item = (&str, usize)> {
        let lines = self.outcome.result.iter().flat_map(|result| result.lines());
        lines.filter_map(|line| {
            let (count, kind) = line.strip_prefix(WRITES)?.split_once(' ')?;
            Some((kind, count.parse().ok()?))
        })
    }

    pub(crate) fn has_failed(&self) -> bool {
        !self.kind().starts_with(PASSED)
    }

    pub(crate) fn shrink(self, simulator: &Simulator) -> Self {
        let symptom = |trial: &Self| trial.verdict().replace(char::is_numeric, "");
        let fails_alike = |steps: &Steps| symptom(&Self::run(simulator, self.seed, steps.clone())) == symptom(&self);
        Self::run(simulator, self.seed, self.steps.clone().shrink(SHRINK_RUNS_MAX, fails_alike))
    }

    pub(crate) fn report(&self) -> String {
        let Outcome { result, printed, .. } = &self.outcome;
        let command = "cargo run --release -p agent-operations --";
        let result = result.as_deref().unwrap_or_default();
        format!("{printed}{result}\nagain: {command} run {} '{}'", self.seed, self.steps)
    }
}

/// Maps on one thread for each core, and keeps the order.
///
/// Each thread stays on its core, and so do the simulations that it starts. Their threads run one at a time, and would
/// spend much of it on waking each other across cores.
pub(crate) fn in_parallel<T: Send, R: Send>(
    items: impl Iterator<Item = T> + Send,
    map: impl Fn(T) -> R + Sync,
) -> Vec<R> {
    let items = Mutex::new(items.enumerate());
    let results = Mutex::new(BTreeMap::new());
    let next = || items.lock().expect("no thread has panicked").next();
    std::thread::scope(|scope| {
        for core in cores() {
            let (next, map, results) = (&next, &map, &results);
            scope.spawn(move || {
                sched_setaffinity(None, &core).expect("a core of this process");
                while let Some((at, item)) = next() {
                    let result = map(item);
                    results.lock().expect("no thread has panicked").insert(at, result);
                }
            });
        }
    });
    results.into_inner().expect("no thread has panicked").into_values().collect()
}

/// One set for each core that this process can keep busy.
fn cores() -> impl Iterator<Item = CpuSet> {
    let allowed = sched_getaffinity(None).expect("the cores of this process");
    let only = |core| {
        let mut set = CpuSet::new();
        set.set(core);
        set
    };
    let count = std::thread::available_parallelism().map_or(1, usize::from);
    (0..CpuSet::MAX_CPU).filter(move |core| allowed.is_set(*core)).take(count).map(only)
}
