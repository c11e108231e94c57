//! A list of faults that can be printed, replayed and shrunk.
//!
//! The whole schedule follows from its seed before anything runs. One that fails can therefore be run again without
//! some of its actions, until all that are left are needed.

use std::fmt;
use std::time::Duration;

use agent_swim::timing::Timing;
use rand::rngs::SmallRng;
use rand::seq::SliceRandom;
use rand::{RngExt, SeedableRng};
use shared_events::{MemberEvent, MemberStatus};

use super::injected_bug::InjectedBug;
use super::network::{NetworkConditions, NodeId};
use super::world::{World, name};

/// After the faults have stopped, all running nodes agree within this time.
pub(crate) const AGREED_WITHIN: Duration = Duration::from_secs(240);
/// If the first join did not help, the operator joins again. A node that came back at another address cannot have its
/// name for the first 30 s (`dead_node_reclaim_time`).
const JOINED_AGAIN_AFTER: Duration = Duration::from_secs(60);
const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// Limit on runs for shrinking one schedule.
const SHRINK_RUNS_MAX: usize = 300;

#[derive(Clone, Debug)]
pub(crate) enum Action {
    Kill(NodeId),
    Leave(NodeId),
    Start { id: NodeId, join: NodeId, moved: bool },
    Pause(NodeId),
    BlockMessages(NodeId),
    Resume(NodeId),
    ForceLeave { by: NodeId, of: NodeId, prune: bool },
    Cut { some: Vec<NodeId>, others: Vec<NodeId>, both: bool },
    Heal,
    SetConditions(NetworkConditions),
}

impl fmt::Display for Action {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let names = |ids: &[NodeId]| ids.iter().map(|id| name(*id)).collect::<Vec<_>>().join(" ");
        match self {
            Self::Kill(id) => write!(f, "kill {}", name(*id)),
            Self::Leave(id) => write!(f, "{} leaves", name(*id)),
            Self::Start { id, join, moved } => {
                let location = if *moved { " at a new address" } else { "" };
                write!(f, "start {}{location}, joining {}", name(*id), name(*join))
            }
            Self::Pause(id) => write!(f, "pause {}", name(*id)),
            Self::BlockMessages(id) => write!(f, "hold back all messages of {}", name(*id)),
            Self::Resume(id) => write!(f, "{} goes on", name(*id)),
            Self::ForceLeave { by, of, prune } => {
                let prune = if *prune { ", pruning" } else { "" };
                write!(f, "{} forces {} out{prune}", name(*by), name(*of))
            }
            Self::Cut { some, others, both } => {
                let direction = if *both { "and" } else { "towards" };
                write!(f, "cut {} {direction} {}", names(some), names(others))
            }
            Self::Heal => write!(f, "mend all cuts"),
            Self::SetConditions(conditions) => write!(f, "network: {conditions}"),
        }
    }
}

/// A member event as a line of the log.
pub(crate) fn describe(id: NodeId, event: &MemberEvent) -> String {
    let (what, report) = match event {
        MemberEvent::Present(report) => ("present", report),
        MemberEvent::Joined(report) => ("joined", report),
        MemberEvent::Suspected(report) => ("suspected", report),
        MemberEvent::Confirmed(report) => ("confirmed", report),
        MemberEvent::Refuted(report) => ("refuted", report),
        MemberEvent::Failed(report) => ("failed", report),
        MemberEvent::Leaving(report) => ("leaving", report),
        MemberEvent::Left(report) => ("left", report),
        MemberEvent::Rejoined(report) => ("rejoined", report),
        MemberEvent::Reaped(report) => ("reaped", report),
        _ => return format!("{} reports {event:?}", name(id)),
    };
    format!("{} reports {} {what}, incarnation {}", name(id), report.state.name, report.state.incarnation)
}

#[derive(Clone, Debug)]
pub(crate) struct Schedule {
    pub(crate) seed: u64,
    pub(crate) members: usize,
    /// Each action with the time since the one before.
    pub(crate) actions: Vec<(Duration, Action)>,
}

impl fmt::Display for Schedule {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "    {} members, each joining an earlier one", self.members)?;
        let mut at = Duration::ZERO;
        for (after, action) in &self.actions {
            at += *after;
            writeln!(f, "    {:9.3} s  {action}", at.as_secs_f64())?;
        }
        Ok(())
    }
}

impl Schedule {
    pub(crate) fn random(seed: u64) -> Self {
        let mut rng = SmallRng::seed_from_u64(seed);
        let members = rng.random_range(2..=7);
        let count = rng.random_range(3..=14);
        let actions = (0..count)
            .map(|_| (Duration::from_millis(rng.random_range(10..6_000)), random_action(&mut rng, members)))
            .collect();
        Self { seed, members, actions }
    }

    /// Runs the schedule, stops all faults, and checks that the running nodes agree.
    pub(crate) fn run(&self, bug: Option<InjectedBug>, keeps_log: bool) -> (Result<(), String>, World) {
        let mut world = World::with_bug(self.members, Timing::lan(), self.seed, bug);
        world.keeps_log = keeps_log;
        for id in 1..self.members {
            let to = world.rng().random_range(0..id);
            world.join(id, to);
            world.run(Duration::from_millis(50));
        }
        for (after, action) in &self.actions {
            world.run(*after);
            world.log_line(|| action.to_string());
            apply(&mut world, action);
        }
        end_faults(&mut world);
        let agreed = world.run_while_not(JOINED_AGAIN_AFTER, POLL_INTERVAL, World::has_converged) || {
            join_by_hand(&mut world);
            world.run_while_not(AGREED_WITHIN - JOINED_AGAIN_AFTER, POLL_INTERVAL, World::has_converged)
        };
        let outcome = match &world.checker.violation {
            Some(violation) => Err(violation.clone()),
            None if agreed => Ok(()),
            None => Err(format!("no agreement within {AGREED_WITHIN:?}:{}", views(&world))),
        };
        (outcome, world)
    }

    /// Removes actions that are not needed for the failure.
    pub(crate) fn shrink(mut self, bug: Option<InjectedBug>) -> Self {
        let mut runs = 0;
        let mut size = self.actions.len().div_ceil(2).max(1);
        loop {
            let mut at = 0;
            while at < self.actions.len() && runs < SHRINK_RUNS_MAX {
                let shorter = self.without(at, size);
                runs += 1;
                if shorter.run(bug, false).0.is_err() { self = shorter } else { at += size }
            }
            if size == 1 || runs >= SHRINK_RUNS_MAX {
                return self;
            }
            size /= 2;
        }
    }

    /// Removes actions, but not the time that they took.
    fn without(&self, at: usize, size: usize) -> Self {
        let end = (at + size).min(self.actions.len());
        let mut actions = self.actions.clone();
        let passed: Duration = actions.drain(at..end).map(|(after, _)| after).sum();
        if let Some((after, _)) = actions.get_mut(at) {
            *after += passed;
        }
        Self { actions, ..*self }
    }
}

fn random_action(rng: &mut SmallRng, members: usize) -> Action {
    let id = rng.random_range(0..members);
    let other = (id + rng.random_range(1..members)) % members;
    match rng.random_range(0..14) {
        0 | 1 => Action::Kill(id),
        2 => Action::Leave(id),
        3 | 4 => Action::Start { id, join: other, moved: rng.random_bool(0.3) },
        5 => Action::Pause(id),
        6 => Action::BlockMessages(id),
        7 | 8 => Action::Resume(id),
        9 => Action::ForceLeave { by: id, of: other, prune: rng.random_bool(0.3) },
        10 | 11 => {
            let mut all: Vec<NodeId> = (0..members).collect();
            all.shuffle(rng);
            let (some, others) = all.split_at(rng.random_range(1..members));
            Action::Cut { some: some.to_vec(), others: others.to_vec(), both: rng.random_bool(0.5) }
        }
        12 => Action::Heal,
        _ => Action::SetConditions(NetworkConditions {
            loss: rng.random_range(0.0..0.4),
            repeated: rng.random_range(0.0..0.2),
            delay_min: Duration::from_micros(100),
            delay_max: Duration::from_millis(rng.random_range(1..400)),
            broken: rng.random_range(0.0..0.3),
        }),
    }
}

fn apply(world: &mut World, action: &Action) {
    match action {
        Action::Kill(id) => world.kill(*id),
        Action::Leave(id) => world.leave(*id),
        Action::Start { id, join, moved } => {
            if world.swim(*id).is_none() {
                if *moved {
                    world.move_host(*id);
                }
                world.start(*id);
                world.join(*id, *join);
            }
        }
        Action::Pause(id) => world.pause(*id),
        Action::BlockMessages(id) => world.block_messages(*id),
        Action::Resume(id) => world.resume(*id),
        Action::ForceLeave { by, of, prune } => world.force_leave(*by, &name(*of), *prune),
        Action::Cut { some, others, both } => world.network.cut(some, others, *both),
        Action::Heal => world.network.heal(),
        Action::SetConditions(conditions) => world.network.conditions = conditions.clone(),
    }
}

/// Repairs the network, resumes all paused nodes, and joins the nodes again; stopped nodes stay stopped. Two halves
/// that declared each other failed would reconnect eventually, but the join saves waiting for that.
fn end_faults(world: &mut World) {
    world.log_line(|| "faults stop".to_owned());
    world.network.heal();
    world.network.conditions = NetworkConditions::default();
    for id in 0..world.size() {
        if world.swim(id).is_some() {
            world.resume(id);
        }
    }
    join_by_hand(world);
}

/// Has all nodes that are not leaving join one of them. A node that is leaving is no target, since it may stop before
/// it gets the join.
fn join_by_hand(world: &mut World) {
    let mut staying = world.running();
    staying.retain(|id| world.status(*id, *id) == Some(MemberStatus::Alive));
    if let Some((first, others)) = staying.split_first() {
        others.iter().for_each(|id| world.join(*id, *first));
    }
}

pub(crate) fn views(world: &World) -> String {
    let mut text = String::new();
    for id in world.running() {
        let view: Vec<_> = (0..world.size()).map(|other| world.status(id, other)).collect();
        text += &format!("\n    {}: {view:?}", name(id));
    }
    text
}
