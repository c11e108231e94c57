//! Recorded history for stepping back in time: received messages, periodic copies of the model, and the steps worth
//! showing. An earlier moment is rebuilt from the preceding copy and the messages after it.
//!
//! The console's own history is bounded by weight, so that fewer messages are kept of large clusters. A
//! [`LoadedSegment`] holds a part of a recording on disk in the same form.

use std::collections::VecDeque;

use serde::{Deserialize, Serialize};
use shared_cluster::raft::Peer;
use shared_time::WallTime;

use super::kind::ObjectKind;
use super::{Model, screens};
use crate::cluster::event_log::Kind;
use crate::messages::polled::Polled;
use crate::messages::{Msg, Screen, Seek, Source};

/// Maximum weight of all messages; see [`Msg::weight`].
const WEIGHT_MAX: usize = 20_000;
/// Maximum number of rows in all copies of the model.
const MODEL_ROWS_MAX: usize = 150_000;
/// Messages between two copies of the model.
const MODEL_INTERVAL: u64 = 1_000;
const STEPS_MAX: usize = 10_000;

/// The displayed moment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Playhead {
    pub at: WallTime,
    /// The number of steps between the displayed moment and the present.
    pub back: usize,
    /// Sequence number of the last message applied.
    pub seq: u64,
    /// Whether the displayed moment comes from a recording on disk.
    pub is_recorded: bool,
    /// Speed at which time passes; 0 while it stands still.
    pub speed: u32,
}

/// A message that added an event to the log or changed the leader: stepping through time stops here.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Step {
    pub seq: u64,
    pub at: WallTime,
    pub kind: Kind,
    /// Whether the leader changed in this step.
    #[serde(rename = "turns_leader")]
    pub is_leader_change: bool,
}

/// The steps that a key stops at.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct StepFilter {
    kind: Option<Kind>,
    /// Whether to stop only at changes of the leader.
    leaders: bool,
}

impl StepFilter {
    pub fn new(screen: Screen, leaders: bool) -> Self {
        Self { kind: screens::row(screen).history, leaders }
    }

    pub fn matches(&self, step: &Step) -> bool {
        if self.leaders { step.is_leader_change } else { self.kind.is_none_or(|kind| step.kind == kind) }
    }
}

impl From<Seek> for StepFilter {
    fn from(seek: Seek) -> Self {
        Self::new(seek.screen, seek.leaders)
    }
}

/// A part of a recording on disk, read into memory.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct LoadedSegment {
    pub history: History,
    /// The Raft configuration at the end of the segment, which identifies the cluster.
    pub peers: Vec<Peer>,
    pub has_earlier: bool,
    /// The start of the next segment, if there is one.
    pub next: Option<WallTime>,
    /// A note for the operator about the parts of the recording that could not be read.
    pub note: Option<String>,
}

/// Which messages a history keeps.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Retention {
    /// The history keeps only the newest messages.
    #[default]
    Newest,
    /// The history keeps all messages. Copies of the model become rarer instead.
    All,
    /// The history keeps only the steps, and no messages.
    Steps,
}

#[derive(Clone, Debug, Default, PartialEq)]
pub struct History {
    retention: Retention,
    kept: VecDeque<Msg>,
    weight: usize,
    /// Weight of the messages after the last copy of the model.
    recent_weight: usize,
    /// Sequence number of the first message kept.
    first: u64,
    /// Copies of the model, each with the sequence number of the first message that it does not include.
    models: VecDeque<(u64, Box<Model>)>,
    /// How many times the copies of the model were thinned out, by dropping every second one.
    thinned: u32,
    pub steps: VecDeque<Step>,
}

impl History {
    pub fn new(retention: Retention) -> Self {
        Self { retention, ..Self::default() }
    }

    /// Whether a message is recorded.
    pub fn records(msg: &Msg) -> bool {
        match msg {
            Msg::Polled { polled, .. } => !polled.is_confidential(),
            msg => matches!(
                msg,
                Msg::Connection { .. }
                    | Msg::Route { .. }
                    | Msg::Event { .. }
                    | Msg::Frame { .. }
                    | Msg::PollFailed { .. }
                    | Msg::Discovered { .. }
                    | Msg::PublicStatus { .. }
                    | Msg::RaftPorts { .. }
            ),
        }
    }

    pub fn retention(&self) -> Retention {
        self.retention
    }

    /// Whether this message is so heavy that a few like it would push all others out of the history.
    pub fn would_crowd_out(&self, msg: &Msg) -> bool {
        self.retention == Retention::Newest && msg.weight() > WEIGHT_MAX / 20
    }

    /// Whether the message that follows message number `seq` has been dropped from the history.
    pub fn has_gap_after(&self, seq: u64) -> bool {
        seq + 1 < self.first
    }

    fn next(&self) -> u64 {
        self.first + u64::try_from(self.kept.len()).unwrap_or(u64::MAX)
    }

    /// Whether a copy of the model must be stored before the next message.
    pub fn is_due(&self) -> bool {
        let spacing = MODEL_INTERVAL << self.thinned.min(20);
        let is_distant = self.models.back().is_none_or(|(seq, _)| self.next() >= seq + spacing);
        match self.retention {
            // Also copy the model when the recent messages are heavy, because only messages before a copy can be
            // dropped.
            Retention::Newest => is_distant || self.recent_weight > WEIGHT_MAX / 2,
            Retention::All => is_distant,
            Retention::Steps => false,
        }
    }

    pub fn store_model(&mut self, model: Model) {
        let rows = model.cluster.members.count(shared_events::Pool::Lan)
            + model.cluster.checks.rows().len()
            + model.cluster.services.count()
            + model.cluster.instances.count()
            + 1;
        self.models.push_back((self.next(), Box::new(model)));
        self.recent_weight = 0;
        while self.models.len() > 2 && self.models.len() * rows > MODEL_ROWS_MAX {
            if self.retention == Retention::All {
                let mut at = 0;
                self.models.retain(|_| {
                    at += 1;
                    at % 2 == 1
                });
                self.thinned += 1;
            } else {
                self.models.pop_front();
            }
        }
        self.trim();
    }

    /// Stores a message and returns its sequence number. A message above the limit empties a bounded history.
    pub fn store(&mut self, msg: &Msg) -> u64 {
        if self.retention == Retention::Steps {
            self.first += 1;
            return self.first - 1;
        }
        if self.retention == Retention::Newest && msg.weight() > WEIGHT_MAX {
            *self = Self { first: self.next() + 1, ..Self::default() };
            return self.first - 1;
        }
        self.weight += msg.weight();
        self.recent_weight += msg.weight();
        self.kept.push_back(msg.clone());
        while self.retention == Retention::Newest && self.weight > WEIGHT_MAX && self.models.len() > 1 {
            self.models.pop_front();
            self.trim();
        }
        self.next().saturating_sub(1)
    }

    pub fn store_step(&mut self, step: Step) {
        if self.steps.len() >= STEPS_MAX {
            self.steps.pop_front();
        }
        self.steps.push_back(step);
    }

    /// Drops messages and steps before the oldest copy of the model.
    fn trim(&mut self) {
        let Some(oldest) = self.models.front().map(|(seq, _)| *seq) else { return };
        while self.first < oldest {
            let Some(msg) = self.kept.pop_front() else { break };
            self.weight = self.weight.saturating_sub(msg.weight());
            self.first += 1;
        }
        while self.steps.front().is_some_and(|step| step.seq < oldest) {
            self.steps.pop_front();
        }
    }

    /// Returns the input for rebuilding the model at message `seq`: the last copy of the model before that message, and
    /// the messages from that copy up to and including `seq`.
    pub fn up_to(&self, seq: u64) -> Option<(&Model, impl Iterator<Item = &Msg>)> {
        let (from, model) = self.models.iter().rev().find(|(from, _)| *from <= seq)?;
        let skipped = usize::try_from(from.saturating_sub(self.first)).ok()?;
        let count = usize::try_from(seq + 1 - from).ok()?;
        Some((model, self.kept.iter().skip(skipped).take(count)))
    }

    /// The messages after `seq`, each with its sequence number.
    pub fn after(&self, seq: u64) -> impl Iterator<Item = (u64, &Msg)> {
        let skipped = usize::try_from((seq + 1).saturating_sub(self.first)).unwrap_or(usize::MAX);
        (self.first..).zip(&self.kept).skip(skipped)
    }

    /// The index of the last step before message number `seq` that matches the filter.
    pub fn step_before(&self, seq: u64, filter: StepFilter) -> Option<usize> {
        let end = self.steps.partition_point(|step| step.seq < seq);
        (0..end).rev().find(|at| filter.matches(&self.steps[*at]))
    }

    /// The index of the first step after message number `seq` that matches the filter.
    pub fn step_after(&self, seq: u64, filter: StepFilter) -> Option<usize> {
        let start = self.steps.partition_point(|step| step.seq <= seq);
        (start..self.steps.len()).find(|at| filter.matches(&self.steps[*at]))
    }

    /// Sequence number of the last message that arrived up to this time.
    pub fn seq_at(&self, at: WallTime) -> Option<u64> {
        // Search linearly, because the messages are not sorted by time: a recorder writes large responses late.
        let index = self.kept.iter().take_while(|msg| msg.at() <= Some(at)).count().checked_sub(1)?;
        Some(self.first + u64::try_from(index).ok()?)
    }

    /// When the first message kept arrived.
    pub fn started_at(&self) -> Option<WallTime> {
        self.kept.iter().find_map(Msg::at)
    }

    /// When the last message arrived.
    pub fn ended_at(&self) -> Option<WallTime> {
        self.kept.iter().filter_map(Msg::at).max()
    }
}

impl Polled {
    /// Whether this response is neither kept in the history nor recorded. That includes past events, because they name
    /// keys.
    pub fn is_confidential(&self) -> bool {
        let is_confidential = |source| ObjectKind::all().any(|kind| kind.is_confidential && kind.reads(source));
        matches!(self, Self::PastEvents(_)) || Source::of(self).is_some_and(is_confidential)
    }
}
