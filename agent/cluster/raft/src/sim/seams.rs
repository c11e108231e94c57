//! The functions through which production code takes part in a simulation, under `cfg(test)`. They have no effect
//! unless a simulation runs on this thread; it never leaves its thread.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::future::Future;
use std::io;
use std::ops::RangeInclusive;
use std::sync::Arc;
use std::time::Duration;

use agent_runtime::clock;
use agent_runtime::tasks::Tasks;
use agent_store::Store;
use agent_store::command::{Command, Outcome};
use parking_lot::Mutex;
use rand::rngs::SmallRng;
use rand::{Rng, RngCore, SeedableRng};

use super::disk::held;
use super::judge::Judge;
use crate::types::{LogId, Payload, consul_index};

/// Maximum duration of blocking work.
const BLOCKING_MS_MAX: u64 = 5;
const SYNC_MS_MAX: u64 = 2;

/// The simulation of this thread.
struct Simulation {
    tasks: Tasks,
    rng: SmallRng,
    judge: Arc<Mutex<Judge>>,
    /// Duration of a sync in milliseconds, for machines with slow disks.
    slow: BTreeMap<String, RangeInclusive<u64>>,
    /// The machines whose disks hang.
    hanging: BTreeSet<String>,
}

thread_local! {
    static HERE: RefCell<Option<Simulation>> = const { RefCell::new(None) };
}

/// Starts a simulation on this thread. It ends when the returned guard is dropped. Requires a runtime with a paused
/// clock.
pub(crate) fn begin(seed: u64, tasks: &Tasks, judge: &Arc<Mutex<Judge>>) -> Begun {
    clock::simulate(true);
    let rng = SmallRng::seed_from_u64(seed);
    let here = Simulation {
        tasks: tasks.clone(),
        rng,
        judge: Arc::clone(judge),
        slow: BTreeMap::new(),
        hanging: BTreeSet::new(),
    };
    HERE.set(Some(here));
    Begun
}

pub(crate) struct Begun;

impl Drop for Begun {
    fn drop(&mut self) {
        HERE.set(None);
        clock::simulate(false);
    }
}

fn with<T>(act: impl FnOnce(&mut Simulation) -> T) -> Option<T> {
    HERE.with_borrow_mut(|here| here.as_mut().map(act))
}

pub(crate) fn is_here() -> bool {
    HERE.with_borrow(Option::is_some)
}

/// Returns a seed for openraft's random generator.
pub(crate) fn seed() -> Option<u64> {
    with(|here| here.rng.next_u64())
}

pub(crate) fn spawn(name: &'static str, task: impl Future<Output = ()> + Send + 'static) {
    if let Some(tasks) = with(|here| here.tasks.clone()) {
        tasks.spawn(name, task);
    }
}

/// Runs blocking work on this thread, after a random delay.
pub(crate) async fn blocking<T>(work: impl FnOnce() -> io::Result<T>) -> io::Result<T> {
    let takes = with(|here| here.rng.random_range(0..=BLOCKING_MS_MAX)).unwrap_or_default();
    tokio::time::sleep(Duration::from_millis(takes)).await;
    work()
}

fn machine(place: &str) -> &str {
    place.split('.').next().unwrap_or(place)
}

pub(crate) async fn sync_takes(place: String, is_synced: bool) {
    while with(|here| here.hanging.contains(machine(&place))) == Some(true) {
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
    let takes = with(|here| {
        let slow = if is_synced { here.slow.get(machine(&place)).cloned() } else { None };
        here.rng.random_range(slow.unwrap_or(0..=SYNC_MS_MAX))
    });
    tokio::time::sleep(Duration::from_millis(takes.unwrap_or_default())).await;
}

pub(crate) fn slow(machine: &str, sync_ms: Option<RangeInclusive<u64>>) {
    with(|here| match sync_ms {
        Some(range) => drop(here.slow.insert(machine.to_owned(), range)),
        None => {
            here.slow.remove(machine);
            here.hanging.remove(machine);
        }
    });
}

/// Makes the log's disk hang until the machine is no longer [`slow`].
pub(crate) fn hang(machine: &str) {
    with(|here| here.hanging.insert(machine.to_owned()));
}

/// Returns the judge without holding the borrow of the thread-local state.
fn judge() -> Option<Arc<Mutex<Judge>>> {
    with(|here| Arc::clone(&here.judge))
}

/// Returns the command of an entry for the judge.
pub(crate) fn command(payload: &Payload) -> Option<Command> {
    match payload {
        Payload::Normal(proposal) if is_here() => Some(proposal.command.clone().into_command()),
        _ => None,
    }
}

pub(crate) fn applied(place: &str, id: LogId, command: Option<&Command>, outcome: &Outcome, store: &Store) {
    if let Some(judge) = judge() {
        held(&judge).applied(place, id.leader_id.term, consul_index(id.index), command, outcome, store);
    }
}

pub(crate) fn installed(place: &str, last: Option<LogId>, store: &Store) {
    if let Some(judge) = judge() {
        held(&judge).installed(place, last.map_or(0, |id| consul_index(id.index)), store);
    }
}

/// Reports a comparison of replicas to the judge. No simulated fault changes a state, so each difference is a
/// violation.
pub(crate) fn compared(server: &str, other: &str, differing_tables: &[String]) {
    let Some(judge) = judge() else { return };
    let mut judge = held(&judge);
    judge.comparisons += 1;
    if !differing_tables.is_empty() {
        judge.violation(format!("the digests of {server} and {other} differ in {differing_tables:?}"));
    }
}
