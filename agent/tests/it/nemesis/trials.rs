//! Draws trials: faults that leave a majority connected, and that last until the cluster has made progress. Pure.

use std::time::Duration;

use rand::RngExt;
use rand::rngs::SmallRng;
use rand::seq::IndexedRandom;

use super::faults::Target::{AfterLeader, Any, Follower, Leader, Server};
use super::faults::{self, Fault, ScheduledFault, Scope};
use super::strangers::Start;

/// The number of random graphs in a trial. There are several because each is quick to try, and most are harmless.
const GRAPHS: usize = 3;

/// A kind of trial: its name, and the function that draws its trials for a number of servers.
pub(super) type Kind = (&'static str, fn(&mut SmallRng, usize) -> Vec<Vec<Step>>);

pub(super) const DELAY: Kind = ("delay", |rng, _| vec![then_lose_a_server(faults::delay(rng), rng)]);
pub(super) const SYNC: Kind = ("sync", |rng, _| vec![then_lose_a_server(faults::slow_sync(rng), rng)]);
pub(super) const LOSS: Kind = ("loss", |rng, _| vec![then_lose_a_server(faults::loss(rng), rng)]);
pub(super) const RESETS: Kind = ("resets", |rng, servers| vec![resets(rng, servers)]);
pub(super) const GRAPH: Kind = ("graph", |_, _| vec![vec![Step::Hold(vec![Fault::GraphWithMajority])]; GRAPHS]);
pub(super) const MINORITY: Kind = ("minority", |rng, servers| vec![minority(rng, servers)]);
pub(super) const COMBINED: Kind = ("combined", |rng, _| vec![combined(rng)]);
/// Fills each server's disk in turn, so that one trial hits the server that has the client's subscription.
pub(super) const STUCK: Kind =
    ("stuck", |_, servers| (0..servers).map(|at| vec![Step::Hold(vec![Fault::FullDisk(Server(at))])]).collect());
pub(super) const DEV: Kind = ("dev", |rng, _| vec![stranger(rng, Start::Dev)]);
pub(super) const BOOTSTRAP: Kind = ("bootstrap", |rng, _| vec![stranger(rng, Start::Bootstrap)]);
pub(super) const FOREIGN: Kind = ("foreign", |rng, _| vec![stranger(rng, Start::WithState)]);

pub(super) struct Trial {
    pub(super) kind: &'static str,
    pub(super) steps: Vec<Step>,
}

/// A step of a trial. The cluster must make progress after each step.
#[derive(Clone, Debug)]
pub(super) enum Step {
    /// Begins faults that last until the end of the trial.
    Hold(Vec<Fault>),
    Round(Vec<ScheduledFault>),
    /// A round that must not depose the leader.
    HarmlessRound(Vec<ScheduledFault>),
}

pub(super) fn draw(rng: &mut SmallRng, kinds: &[Kind], servers: usize) -> Vec<Trial> {
    let mut trials = Vec::new();
    for (kind, draw) in kinds {
        trials.extend(draw(rng, servers).into_iter().map(|steps| Trial { kind, steps }));
    }
    trials
}

fn then_lose_a_server(fault: Fault, rng: &mut SmallRng) -> Vec<Step> {
    let target = if rng.random_bool(0.75) { Leader } else { Follower };
    let loss = [Fault::Kill, Fault::PowerFailure, Fault::Pause].choose(rng).expect("three")(target);
    vec![Step::Hold(vec![fault]), Step::Hold(vec![loss])]
}

/// Resets the leader's connections to one follower after the other.
fn resets(rng: &mut SmallRng, servers: usize) -> Vec<Step> {
    let mut after = Duration::ZERO;
    let mut round = Vec::new();
    for follower in 1..servers {
        let lasts = Duration::from_millis(rng.random_range(100..=250));
        round.push(ScheduledFault { fault: Fault::Reset(AfterLeader(follower)), after, lasts });
        after += Duration::from_millis(rng.random_range(1_500..=3_000));
    }
    vec![Step::HarmlessRound(round)]
}

/// Disables as many servers as the cluster can spare, each in some way. The leader is the last of them.
fn minority(rng: &mut SmallRng, servers: usize) -> Vec<Step> {
    let ways = [Fault::Kill, Fault::PowerFailure, Fault::Pause, Fault::Deaf, Fault::Mute, Fault::FullDisk];
    let targets = (0..(servers - 1) / 2).rev().map(AfterLeader);
    vec![Step::Hold(targets.map(|target| ways.choose(rng).expect("some")(target)).collect())]
}

/// Returns steps in which an election meets a network and disks that have only just become slow.
fn combined(rng: &mut SmallRng) -> Vec<Step> {
    let syncs = Fault::SyncSlow { scope: Scope::All, ms: rng.random_range(faults::SYNC_MS) };
    vec![Step::Hold(vec![faults::delay(rng), faults::loss(rng), syncs, Fault::GraphWithMajority])]
}

/// A stranger joins, and then a server restarts with the stranger's address among those to join.
fn stranger(rng: &mut SmallRng, start: Start) -> Vec<Step> {
    let lasts = Duration::from_millis(rng.random_range(0..1_000));
    let restart = ScheduledFault { fault: Fault::Kill(Any), after: Duration::ZERO, lasts };
    vec![Step::Hold(vec![Fault::Stranger(start)]), Step::Round(vec![restart])]
}
