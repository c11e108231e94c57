//! An entry of the event log, and the rule by which two reports are of one event.

use std::sync::Arc;

use serde::{Deserialize, Serialize};
use shared_api::changes::{self, Change};
use shared_cluster::mark::Mark;
use shared_events::{Level, Pool};
use shared_i18n::t;
use shared_lists::health::Health;
use shared_text::format;
use shared_time::WallTime;

use super::kind::Kind;

const SECOND_US: u64 = 1_000_000;
/// Two consoles that poll the same list find a change at most this far apart.
const POLLS_APART_US: u64 = 2 * SECOND_US;

/// The place of an entry in the log: by time, and then by arrival.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Position {
    pub at: WallTime,
    pub seq: u64,
}

/// The kind of thing that has happened to an object.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Topic {
    /// A raw line of an agent's log.
    Line(Kind),
    /// Any other event that only one node or console dates.
    Own(Kind),
    /// A member has changed, as this word says.
    Member(Pool, &'static str),
    /// Another event that many nodes report, such as a user event or a new configuration of Raft.
    Cluster(&'static str),
    /// A check has got this status.
    Health(Health),
    /// An instance was registered, changed or deregistered, which its agent reports as well as the servers.
    Instance { is_removed: bool },
    /// A session has got or given up a lock, which the leader's stream reports as well as the servers' list.
    Lock { is_acquired: bool },
    /// Any other change in the servers' list, with its action.
    Change(changes::Kind, &'static str),
    /// The result of an election. A node may date it by its start or by its end.
    Election,
    /// A time of which events may be missing.
    Gap,
}

impl Topic {
    /// The most that the times of two reports of one event differ. The servers report all changes of the catalog, so a
    /// wrong pair loses none of these, and their tolerance can allow for a poor clock.
    pub(super) fn tolerance_us(self) -> u64 {
        match self {
            Self::Line(_) | Self::Own(_) | Self::Change(..) | Self::Gap => 0,
            Self::Member(..) | Self::Cluster(_) | Self::Lock { .. } => 10 * SECOND_US,
            Self::Health(_) | Self::Instance { .. } | Self::Election => 60 * SECOND_US,
        }
    }
}

/// The thing that an event is about. All reports of an event have the same subject, whatever their texts.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Subject {
    /// The node of the object. Empty for an object of the whole cluster.
    pub node: Arc<str>,
    pub object: Arc<str>,
    pub topic: Topic,
}

impl Subject {
    pub fn new(topic: Topic, node: &str, object: &str) -> Self {
        Self { node: node.into(), object: object.into(), topic }
    }
}

/// The source of an entry's time.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Clock {
    /// A console has found the change by polling.
    Poll,
    /// The node of this name has observed the event.
    Node(Arc<str>),
    /// The servers have dated the change. The number is its Raft index, or 0 if that is unknown.
    Servers(u64),
}

impl Clock {
    fn rank(&self) -> u8 {
        match self {
            Self::Poll => 0,
            Self::Node(_) => 1,
            Self::Servers(_) => 2,
        }
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Entry {
    /// The number of the entry in the order of arrival.
    pub seq: u64,
    /// The time of the event. With `not_before`, only the time at which it was found.
    pub at: WallTime,
    /// The start of the gap in which the event has happened.
    pub not_before: Option<WallTime>,
    pub subject: Subject,
    pub clock: Clock,
    /// The node that the row names, or the author of a change outside the catalog.
    pub node: Arc<str>,
    pub kind: Kind,
    pub level: Level,
    pub mark: Mark,
    pub text: Arc<str>,
    /// Whether the Overview omits this entry.
    pub is_detail: bool,
    /// Whether only a filter or the level `debug` shows this entry.
    pub is_routine: bool,
    /// Whether this console has received the event as it happened.
    pub(super) is_live: bool,
    /// The number of writes of a busy key; in a row of the view, also the number of equal log lines.
    pub times: u64,
    /// The change that an entry stands for, if it is from the list of changes.
    pub change: Option<Arc<Change>>,
}

/// The visible fields of a new entry.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NewEntry {
    pub at: WallTime,
    pub node: String,
    pub kind: Kind,
    pub level: Level,
    pub mark: Mark,
    pub text: String,
}

impl From<NewEntry> for Entry {
    /// Makes an event that only its node reports.
    fn from(NewEntry { at, node, kind, level, mark, text }: NewEntry) -> Self {
        let node: Arc<str> = node.into();
        Self {
            seq: 0,
            at,
            not_before: None,
            subject: Subject { node: Arc::clone(&node), object: Arc::default(), topic: Topic::Own(kind) },
            clock: Clock::Node(Arc::clone(&node)),
            node,
            kind,
            level,
            mark,
            text: text.into(),
            is_detail: false,
            is_routine: false,
            is_live: false,
            times: 1,
            change: None,
        }
    }
}

impl NewEntry {
    /// Makes an event that several sources may report.
    pub fn about(self, subject: Subject, clock: Clock) -> Entry {
        Entry { subject, clock, ..self.into() }
    }

    /// Makes a raw line of a log.
    pub fn line(self) -> Entry {
        let mut entry = Entry::from(self).detail();
        entry.subject.topic = Topic::Line(entry.kind);
        entry
    }
}

impl Entry {
    #[must_use]
    pub fn detail(self) -> Self {
        Self { is_detail: true, ..self }
    }

    #[must_use]
    pub fn routine(self, is_routine: bool) -> Self {
        Self { is_routine, is_detail: self.is_detail || is_routine, ..self }
    }

    /// Makes a change that a poll has found. After a gap, its text says that its time is unknown.
    #[must_use]
    pub fn polled(self, gap_start: Option<WallTime>) -> Self {
        let text = match gap_start {
            Some(start) => {
                t!("in the last {time}: {text}", time = format::age(self.at.micros_since(start)), text = self.text)
                    .into()
            }
            None => self.text,
        };
        Self { clock: Clock::Poll, not_before: gap_start, text, ..self }
    }

    pub fn position(&self) -> Position {
        Position { at: self.at, seq: self.seq }
    }

    pub fn is_line(&self) -> bool {
        matches!(self.subject.topic, Topic::Line(_))
    }

    pub(super) fn earliest(&self) -> WallTime {
        self.not_before.unwrap_or(self.at)
    }

    /// How far apart two reports with one subject are, if they can be of one event. One clock gives an event one time,
    /// so a pair with equal clocks is certain, and has the least distance.
    pub(super) fn distance(&self, other: &Self) -> Option<u64> {
        let tolerance_us = match (&self.clock, &other.clock) {
            _ if self.subject.topic == Topic::Election => self.subject.topic.tolerance_us(),
            (Clock::Poll, Clock::Poll) => POLLS_APART_US,
            (Clock::Servers(own), Clock::Servers(index)) if own != index => return None,
            (own, clock) if own == clock => {
                return (self.at == other.at && self.mark == other.mark && self.level == other.level).then_some(0);
            }
            _ => self.subject.topic.tolerance_us(),
        };
        let apart_us = self.earliest().micros_since(other.at).max(other.earliest().micros_since(self.at));
        (apart_us <= tolerance_us).then(|| self.at.micros().abs_diff(other.at.micros()).saturating_add(1))
    }

    /// The entry of an event that `report` reports again: the one with the better time, or else with an author.
    pub(super) fn joined(&self, report: Self) -> Self {
        let has_author = |entry: &Self| entry.change.as_ref().is_some_and(|change| change.author.is_some());
        let precision = |entry: &Self| (entry.clock.rank(), entry.not_before.is_none(), has_author(entry));
        let is_detail = self.is_detail && report.is_detail;
        let is_live = self.is_live || report.is_live;
        let better = if precision(&report) > precision(self) { report } else { self.clone() };
        Self { seq: self.seq, is_detail: is_detail || better.is_routine, is_live, ..better }
    }
}
