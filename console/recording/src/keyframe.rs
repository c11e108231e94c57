//! The keyframe at the start of each segment: the messages that rebuild the current state, without those that newer
//! ones replaced.
//!
//! It has the form of a new connection: an event stream begins with a snapshot, and every endpoint has answered once.
//! Each message keeps its arrival time, so that the age of a state stays right.

use std::collections::{BTreeMap, HashMap, HashSet};

use console_ui::messages::connection::{AgentId, Listing};
use console_ui::messages::polled::Polled;
use console_ui::messages::{Msg, Source, StreamFrame};
use serde_json::{Value, json};
use shared_events::{
    AgentEvent, Body, CheckEvent, ElectionEvent, Event, MemberEvent, Pool, RaftEvent, ReplicationEvent,
};
use shared_time::WallTime;

/// The most elections in a keyframe, as in the snapshot of an event stream.
const ELECTIONS_MAX: usize = 100;

/// The thing that a message describes. A newer message about the same subject replaces the older one.
#[derive(Clone, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub(crate) enum Subject {
    Connection(AgentId),
    Failure(AgentId, Source),
    /// An endpoint, and the service or node that the response is about.
    Endpoint(AgentId, Source, String),
    /// Whether ACLs hide rows of a list.
    Filtered(AgentId, Listing),
    Agent(AgentId),
    Protection(AgentId),
    Certificates(AgentId),
    Member(AgentId, Pool, String),
    Raft(AgentId, String),
    Election(AgentId, u64, String),
    Replication(AgentId, String),
    Check(AgentId, String, String),
}

impl Subject {
    pub(crate) fn agent(&self) -> AgentId {
        match self {
            Self::Connection(agent)
            | Self::Failure(agent, _)
            | Self::Endpoint(agent, ..)
            | Self::Filtered(agent, _)
            | Self::Agent(agent)
            | Self::Protection(agent)
            | Self::Certificates(agent)
            | Self::Member(agent, ..)
            | Self::Raft(agent, _)
            | Self::Election(agent, ..)
            | Self::Replication(agent, _)
            | Self::Check(agent, ..) => *agent,
        }
    }

    pub(crate) fn source(&self) -> Option<Source> {
        match self {
            Self::Failure(_, source) | Self::Endpoint(_, source, _) => Some(*source),
            _ => None,
        }
    }

    /// Whether the subject is a service that is missing from this agent's catalog.
    pub(crate) fn is_removed_service(&self, agent: AgentId, catalog: &BTreeMap<String, Vec<String>>) -> bool {
        let is_removed = match self {
            Self::Endpoint(_, Source::Instances, service) => !catalog.contains_key(service),
            Self::Filtered(_, list) => list.is_of_removed_service(catalog),
            _ => false,
        };
        is_removed && self.agent() == agent
    }

    /// The agent whose event stream reports this subject in its snapshot. `None` for a subject that does not come from
    /// a stream.
    fn stream(&self) -> Option<AgentId> {
        let is_polled =
            matches!(self, Self::Connection(_) | Self::Failure(..) | Self::Endpoint(..) | Self::Filtered(..));
        (!is_polled).then(|| self.agent())
    }
}

#[derive(Debug, Default)]
pub(crate) struct Keyframe {
    /// The newest encoded message about each subject, with its sequence number and its time.
    messages: HashMap<Subject, (u64, WallTime, Value)>,
    next: u64,
    /// For each agent whose snapshot is arriving, the sequence number of the snapshot's first message.
    snapshots: HashMap<AgentId, u64>,
    /// The messages that added agents, in order: the position of an agent is its ID.
    discoveries: Vec<Value>,
    discovered: HashSet<String>,
}

impl Keyframe {
    /// Adds a message with its encoded form.
    pub(crate) fn add(&mut self, msg: &Msg, encoded: &Value) {
        match msg {
            Msg::Frame { agent, frame, .. } => self.frame(*agent, frame),
            Msg::Event { agent, at, event } => self.event(*agent, *at, event, encoded),
            Msg::Polled { agent, polled: Polled::Services(services), .. } => {
                self.messages.retain(|subject, _| !subject.is_removed_service(*agent, services));
                self.put(subject(msg), msg, encoded.clone());
            }
            Msg::Discovered { servers, .. } => {
                let before = self.discovered.len();
                let found = servers.iter().filter(|server| server.error.is_none());
                self.discovered.extend(found.map(|server| server.address.clone()));
                if self.discovered.len() > before {
                    self.discoveries.push(encoded.clone());
                }
            }
            msg => self.put(subject(msg), msg, encoded.clone()),
        }
    }

    /// Whether a snapshot of an event stream is arriving. Until it is complete, the keyframe mixes old and new state.
    pub(crate) fn is_changing(&self) -> bool {
        !self.snapshots.is_empty()
    }

    fn put(&mut self, subject: Option<Subject>, msg: &Msg, encoded: Value) {
        let Some(subject) = subject else { return };
        let Some(at) = msg.at() else { return };
        self.messages.insert(subject, (self.next, at, encoded));
        self.next += 1;
    }

    fn frame(&mut self, agent: AgentId, frame: &StreamFrame) {
        match frame {
            StreamFrame::SnapshotBegin | StreamFrame::Reset { .. } => {
                self.snapshots.insert(agent, self.next);
            }
            StreamFrame::SnapshotEnd => {
                // Anything that the snapshot did not mention no longer exists.
                let Some(first) = self.snapshots.remove(&agent) else { return };
                self.messages.retain(|subject, (number, ..)| subject.stream() != Some(agent) || *number >= first);
            }
            StreamFrame::Lagged { .. } => {}
        }
    }

    fn event(&mut self, agent: AgentId, at: WallTime, event: &Event, encoded: &Value) {
        let node = || event.node.clone();
        let (subject, kind) = match &event.body {
            Body::Agent(AgentEvent::Running { .. }) => (Subject::Agent(agent), "running"),
            Body::Agent(AgentEvent::Protection(_)) => (Subject::Protection(agent), "protection"),
            Body::Agent(AgentEvent::Certificates { .. }) => (Subject::Certificates(agent), "certificates"),
            Body::Member(MemberEvent::Rejected(_) | MemberEvent::Conflict(_)) => return,
            Body::Member(member) => {
                let state = member.state();
                let subject = Subject::Member(agent, state.pool, state.name.clone());
                if matches!(member, MemberEvent::Reaped(_)) {
                    self.messages.remove(&subject);
                    return;
                }
                (subject, "present")
            }
            Body::Raft(RaftEvent::State(_)) => (Subject::Raft(agent, node()), "state"),
            Body::Election(ElectionEvent::Past(record) | ElectionEvent::Ended(record)) => {
                (Subject::Election(agent, record.term, record.candidate.clone()), "past")
            }
            Body::Replication(ReplicationEvent::Progress(progress)) => {
                (Subject::Replication(agent, progress.server_id.clone()), "progress")
            }
            Body::Check(check) => {
                let subject = Subject::Check(agent, node(), check.state().check_id.clone());
                if matches!(check, CheckEvent::Deregistered(_)) {
                    self.messages.remove(&subject);
                    return;
                }
                (subject, "present")
            }
            _ => return,
        };
        let mut encoded = encoded.clone();
        if let Some(event) = encoded.pointer_mut("/Event/event").and_then(Value::as_object_mut) {
            // Rewrite the event into the form that it has in a snapshot. `From` is removed only from a check, where it
            // is the old status; in a member's event it names the reporter.
            event.insert("Type".to_owned(), Value::from(kind));
            if matches!(subject, Subject::Check(..)) {
                event.remove("From");
            }
        }
        self.messages.insert(subject, (self.next, at, encoded));
        self.next += 1;
    }

    /// The encoded messages of the keyframe, in an order in which they can be applied.
    pub(crate) fn lines(&mut self) -> Vec<String> {
        self.drop_old_elections();
        let mut rows: Vec<_> = self.messages.iter().collect();
        rows.sort_by_key(|(_, (number, ..))| *number);
        let mut lines: Vec<String> = self.discoveries.iter().map(Value::to_string).collect();
        let connections = rows.iter().filter(|(subject, _)| matches!(subject, Subject::Connection(_)));
        lines.extend(connections.map(|(_, (_, _, encoded))| encoded.to_string()));
        let mut streams: Vec<AgentId> = rows.iter().filter_map(|(subject, _)| subject.stream()).collect();
        streams.sort_unstable();
        streams.dedup();
        for agent in streams {
            let events: Vec<_> = rows.iter().filter(|(subject, _)| subject.stream() == Some(agent)).collect();
            let at = events.iter().map(|(_, (_, at, _))| *at).max().unwrap_or_default();
            let frame = |name: &str| json!({"Frame": {"agent": agent, "at": at, "frame": name}}).to_string();
            lines.push(frame("SnapshotBegin"));
            lines.extend(events.iter().map(|(_, (_, _, encoded))| encoded.to_string()));
            lines.push(frame("SnapshotEnd"));
        }
        let polled =
            |subject: &Subject| matches!(subject, Subject::Endpoint(..) | Subject::Failure(..) | Subject::Filtered(..));
        let mut polled: Vec<_> = rows.iter().filter(|(subject, _)| polled(subject)).collect();
        // The model keeps instances only of the services that it knows.
        polled.sort_by_key(|(subject, _)| subject.source() != Some(Source::Services));
        lines.extend(polled.into_iter().map(|(_, (_, _, encoded))| encoded.to_string()));
        lines
    }

    fn drop_old_elections(&mut self) {
        let mut elections: Vec<_> = self
            .messages
            .iter()
            .filter_map(|(subject, (number, ..))| matches!(subject, Subject::Election(..)).then_some(*number))
            .collect();
        elections.sort_unstable();
        let Some(oldest) = elections.iter().rev().nth(ELECTIONS_MAX).copied() else { return };
        self.messages.retain(|subject, (number, ..)| !matches!(subject, Subject::Election(..)) || *number > oldest);
    }
}

/// The subject of a message that is no event.
pub(crate) fn subject(msg: &Msg) -> Option<Subject> {
    let endpoint = |agent: &AgentId, source, of: &str| Some(Subject::Endpoint(*agent, source, of.to_owned()));
    match msg {
        Msg::Connection { agent, .. } => Some(Subject::Connection(*agent)),
        Msg::Route { agent, .. } => endpoint(agent, Source::Identity, "route"),
        Msg::PollFailed { agent, source, .. } => Some(Subject::Failure(*agent, *source)),
        Msg::Polled { agent, polled, .. } => match polled {
            Polled::MonitorLine(_) | Polled::CheckChanges { .. } => None,
            Polled::Instances { service, .. } => endpoint(agent, Source::Instances, service),
            Polled::AgentChecks { node, .. } => endpoint(agent, Source::Checks, node),
            // These settings come from the same endpoint as the identity, so they need subjects of their own to not
            // replace it.
            Polled::ElectionTimeout(_) => endpoint(agent, Source::Identity, "election timeout"),
            Polled::RetryJoin(_) => endpoint(agent, Source::Identity, "retry_join"),
            Polled::FilteredByAcls { list, .. } => Some(Subject::Filtered(*agent, list.clone())),
            polled => endpoint(agent, Source::of(polled)?, ""),
        },
        _ => None,
    }
}
