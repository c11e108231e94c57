//! Draws trials: faults that leave a majority connected, and that last until the cluster has made progress. Pure.

use std::time::Duration;

use rand::Rng;
use rand::rngs::SmallRng;
use rand::seq::IndexedRandom;

use super::faults::Target::{AfterLeader, Any, Follower, Leader, Server};
use super::faults::{self, Fault, ScheduledFault, Scope};
use super::strangers::{Program, Start};

/// The number of random graphs in a trial. There are several because each is quick to try, and most are harmless.
const GRAPHS: usize = 3;

/// Draws the trials of one kind for this number of servers.
type Draw = fn(&mut SmallRng, usize) -> Vec<Vec<Step>>;

/// The kind that needs the program of an earlier release.
pub(super) const RELEASE: &str = "release";
/// The kinds of trials, by their names in `NEMESIS_FAULTS`.
pub(super) const KINDS: [(&str, Draw); 12] = [
    ("delay", |rng, _| vec![then_lose_a_server(faults::delay(rng), rng)]),
    ("sync", |rng, _| vec![then_lose_a_server(faults::slow_sync(rng), rng)]),
    ("loss", |rng, _| vec![then_lose_a_server(faults::loss(rng), rng)]),
    ("resets", |rng, servers| vec![resets(rng, servers)]),
    ("graph", |_, _| vec![vec![Step::Hold(vec![Fault::GraphWithMajority])]; GRAPHS]),
    ("minority", |rng, servers| vec![minority(rng, servers)]),
    ("combined", |rng, _| vec![combined(rng)]),
    // Fill each server's disk in turn, so that one trial hits the server that has the client's subscription.
    ("stuck", |_, servers| (0..servers).map(|at| vec![Step::Hold(vec![Fault::FullDisk(Server(at))])]).collect()),
    ("dev", |rng, _| vec![stranger(rng, Program::Same, Start::Dev)]),
    ("foreign", |rng, _| vec![stranger(rng, Program::Same, Start::WithState)]),
    ("consul", |rng, _| vec![any_stranger(rng, Program::Consul)]),
    (RELEASE, |rng, _| vec![any_stranger(rng, Program::EarlierRelease)]),
];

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

pub(super) fn draw(rng: &mut SmallRng, kinds: &[&str], servers: usize) -> Vec<Trial> {
    let mut trials = Vec::new();
    for (kind, draw) in KINDS.into_iter().filter(|(kind, _)| kinds.contains(kind)) {
        trials.extend(draw(rng, servers).into_iter().map(|steps| Trial { kind, steps }));
    }
    trials
}

fn then_lose_a_server(fault: Fault, rng: &mut SmallRng) -> Vec<Step> {
    let target = if rng.random_bool(0.75) { Leader } else { Follower };
    let loss = if rng.random() { Fault::Kill(target) } else { Fault::Pause(target) };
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
    let ways = [Fault::Kill, Fault::Pause, Fault::Deaf, Fault::Mute, Fault::FullDisk];
    let targets = (0..(servers - 1) / 2).rev().map(AfterLeader);
    vec![Step::Hold(targets.map(|target| ways.choose(rng).expect("some")(target)).collect())]
}

/// Returns steps in which an election meets a network and disks that have only just become slow.
fn combined(rng: &mut SmallRng) -> Vec<Step> {
    let syncs = Fault::SyncSlow { scope: Scope::All, ms: rng.random_range(faults::SYNC_MS) };
    vec![Step::Hold(vec![faults::delay(rng), faults::loss(rng), syncs, Fault::GraphWithMajority])]
}

fn any_stranger(rng: &mut SmallRng, program: Program) -> Vec<Step> {
    let start = *[Start::Dev, Start::Bootstrap, Start::WithState].choose(rng).expect("three");
    stranger(rng, program, start)
}

/// A stranger joins, and then a server restarts with the stranger's address among those to join.
fn stranger(rng: &mut SmallRng, program: Program, start: Start) -> Vec<Step> {
    let lasts = Duration::from_millis(rng.random_range(0..1_000));
    let restart = ScheduledFault { fault: Fault::Kill(Any), after: Duration::ZERO, lasts };
    vec![Step::Hold(vec![Fault::Stranger(program, start)]), Step::Round(vec![restart])]
}
