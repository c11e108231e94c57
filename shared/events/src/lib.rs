//! The live event stream of `GET /v1/agent/events`, as agent and console exchange it.
//!
//! A frame is `id: <boot>-<sequence>`, `event: <kind>`, `data: <one Event as JSON>`. A new stream starts
//! with a snapshot (state events such as `present`), then the framing event `snapshot-end`, then live
//! events. `reset` and `lagged` are the other two framing events. Kinds, types and fields are only ever
//! added, so a reader ignores those it does not know. `assets/docs/events.md` is the reference.
//!
//! The package has only the types, so that the console reads the stream without depending on the agent that writes it.

pub mod cluster_id;
pub mod consul_server;
mod member;
mod service;
mod session;
mod timing;
mod user;
mod write_position;

use std::collections::BTreeMap;
use std::fmt;
use std::str::FromStr;

use serde::{Deserialize, Serialize};
use shared_time::WallTime;

pub use crate::member::{
    Cause, MemberEvent, MemberReport, MemberState, MemberStatus, NameHolder, Pool, Provenance, Source,
};
pub use crate::service::{CheckEvent, CheckState, CheckStatus, Registrar, ServiceEvent, ServiceState};
pub use crate::session::{LockEvent, SessionEnd, SessionEvent, SessionIdentity};
pub use crate::timing::{SlowestServer, WidenedTiming};
pub use crate::user::UserEvent;
pub use crate::write_position::WritePosition;

/// Names of the framing events; their data is a [`Framing`].
pub const SNAPSHOT_END: &str = "snapshot-end";
pub const RESET: &str = "reset";
pub const LAGGED: &str = "lagged";

/// Declares [`Body`], [`Body::kind`] and [`KINDS`] from one table of event kinds.
macro_rules! event_kinds {
    ($($kind:ident($event:ty) = $name:literal,)*) => {
        /// The kind-specific part of an event.
        #[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
        #[serde(tag = "Kind")]
        pub enum Body {
            $(#[serde(rename = $name)] $kind($event),)*
        }

        /// Every value of the stream's `kind=` parameter, in the order of the documentation.
        pub const KINDS: [&str; [$($name),*].len()] = [$($name),*];

        impl Body {
            /// The kind, as in the frame's `event:` field.
            pub fn kind(&self) -> &'static str {
                match self {
                    $(Self::$kind(_) => $name,)*
                }
            }
        }
    };
}

// To add an event kind:
//
// 1. Add its row here: variant, event type (an enum tagged with `Type`), name on the wire.
// 2. Describe it in `assets/docs/events.md`; a test fails until the kind and its types are listed.
// 3. If new streams must start with its state, add an arm to `change` in `agent/node/stream/src/snapshot.rs`.
// 4. Send the events to the agent's event pump, `agent/node/stream/src/pump.rs`.
event_kinds! {
    Member(MemberEvent) = "member",
    Raft(RaftEvent) = "raft",
    Election(ElectionEvent) = "election",
    Replication(ReplicationEvent) = "replication",
    Service(ServiceEvent) = "service",
    Check(CheckEvent) = "check",
    Session(SessionEvent) = "session",
    Lock(LockEvent) = "lock",
    User(UserEvent) = "user",
    Agent(AgentEvent) = "agent",
    Log(LogEvent) = "log",
}

/// Position in one agent's stream: the process's boot (random, hexadecimal) and a sequence from 1.
#[derive(Clone, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct EventId {
    pub boot: String,
    pub seq: u64,
}

impl fmt::Display for EventId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}-{}", self.boot, self.seq)
    }
}

impl FromStr for EventId {
    type Err = ParseEventIdError;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let (boot, seq) = text.rsplit_once('-').ok_or(ParseEventIdError)?;
        let seq = seq.parse().map_err(|_| ParseEventIdError)?;
        if boot.is_empty() || boot.len() > 64 {
            return Err(ParseEventIdError);
        }
        Ok(Self { boot: boot.to_owned(), seq })
    }
}

#[derive(Debug, PartialEq, Eq, thiserror::Error)]
#[error("an event ID is <boot>-<sequence>")]
pub struct ParseEventIdError;

impl Serialize for EventId {
    fn serialize<S: serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(self)
    }
}

impl<'de> Deserialize<'de> for EventId {
    fn deserialize<D: serde::Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        String::deserialize(deserializer)?.parse().map_err(serde::de::Error::custom)
    }
}

/// The agent that first published an event. Relayed events keep their origin, so a reader that reconnects
/// to another agent can drop duplicates.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct Origin {
    pub node: String,
    pub boot: String,
    pub seq: u64,
}

/// Something that happened or, in the snapshot, part of the current state.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct Event {
    #[serde(rename = "ID")]
    pub id: EventId,
    pub origin: Origin,
    pub time: WallTime,
    /// The node that the event concerns; by default the origin's.
    pub node: String,
    #[serde(flatten)]
    pub body: Body,
}

/// The data of the three framing events.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct Framing {
    /// `lagged`: number of events that this reader missed.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub missed: Option<u64>,
    /// `reset`: why the reader must discard its state.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub reason: Option<String>,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(tag = "Type", rename_all = "kebab-case", rename_all_fields = "PascalCase")]
pub enum AgentEvent {
    /// In the stream's snapshot: the agent that serves the stream.
    Running {
        #[serde(rename = "NodeID")]
        node_id: String,
        datacenter: String,
        server: bool,
        /// Quorate's version, `0.1.0`.
        version: String,
        /// The Consul API level, `1.8.7`.
        #[serde(rename = "API")]
        api: String,
        /// The advertised address, without a port.
        address: String,
        started: WallTime,
    },
    /// How the agent is secured. Sent in the stream's snapshot, and again after a reload.
    Protection(Protection),
    /// The agent shuts down; `leaving` is true if it leaves the gossip pool first.
    Stopping { reason: String, leaving: bool },
    /// The configuration was reloaded.
    Reloaded,
    /// The certificates that the agent presents to others. Sent in the stream's snapshot, and again when they change.
    Certificates { certificates: Vec<CertificateExpiry> },
}

/// When a certificate expires.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct CertificateExpiry {
    /// The certificate's file as the agent's configuration names it, or one of this type's constants.
    pub file: String,
    pub until: WallTime,
}

impl CertificateExpiry {
    /// The `file` of a certificate from `auto_encrypt`. Such a certificate always expires soon, so it is listed only
    /// while its renewal is overdue.
    pub const AUTOMATIC: &str = "auto_encrypt certificate";
    pub const CA_ROOT: &str = "root of the built-in CA";
}

/// The protection of an agent from others in its network.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct Protection {
    /// Requests need a token: access control is on and denies by default.
    pub access_control: bool,
    /// Gossip is encrypted.
    pub gossip_key: bool,
    /// The agent's calls to other agents are always encrypted.
    #[serde(rename = "TLS")]
    pub tls: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Role {
    Leader,
    Follower,
    Candidate,
    Learner,
    Shutdown,
}

/// One server of the Raft configuration.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct RaftPeer {
    #[serde(rename = "ID")]
    pub id: String,
    pub node: String,
    pub address: String,
    pub voter: bool,
}

/// A server whose replicated state has another digest at the same index.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct StateDifference {
    #[serde(rename = "ID")]
    pub id: String,
    pub node: String,
    pub tables: Vec<String>,
    /// The server differs from a majority of the voters. If false, it is one of several that disagree, and may be
    /// right.
    #[serde(rename = "Outvoted")]
    pub is_outvoted: bool,
}

/// Raft state of one server. Indexes are those of Consul's API: openraft's plus 1.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct RaftState {
    pub role: Role,
    pub term: u64,
    /// The leader's server ID, if there is a known leader.
    #[serde(rename = "LeaderID", skip_serializing_if = "Option::is_none", default)]
    pub leader_id: Option<String>,
    /// A quorum has acknowledged the leader. False on a leader that is partitioned from its followers.
    pub confirmed: bool,
    /// When this server first saw the current leader lead.
    #[serde(skip_serializing_if = "Option::is_none", default)]
    pub leader_since: Option<WallTime>,
    pub last_log: u64,
    pub commit: u64,
    pub applied: u64,
    pub snapshot: u64,
    pub peers: Vec<RaftPeer>,
    /// The servers whose state differs, as far as this one knows.
    #[serde(skip_serializing_if = "Vec::is_empty", default)]
    pub differences: Vec<StateDifference>,
    /// This server has no contact with a leader, and others refuse to vote for it because their configuration
    /// does not contain it. It was removed, which its own log never shows, or has not been added yet.
    #[serde(rename = "NoSeat", skip_serializing_if = "std::ops::Not::not", default)]
    pub is_excluded: bool,
    /// A write of the Raft log took over a second within the last minute, or still does.
    #[serde(rename = "SlowDisk", skip_serializing_if = "std::ops::Not::not", default)]
    pub is_disk_slow: bool,
    #[serde(skip_serializing_if = "Option::is_none", default)]
    pub widened_timing: Option<Box<WidenedTiming>>,
}

impl RaftState {
    /// Whether the state of the server with this ID differs from that of the majority.
    pub fn is_outvoted(&self, id: &str) -> bool {
        self.differences.iter().any(|difference| difference.is_outvoted && difference.id == id)
    }
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(tag = "Type", rename_all = "kebab-case", rename_all_fields = "PascalCase")]
pub enum RaftEvent {
    /// The server's Raft state. Sent in the stream's snapshot, and again whenever role, term, leader or configuration
    /// changes.
    State(RaftState),
    LeaderLost {
        term: u64,
        #[serde(rename = "LeaderID")]
        leader_id: String,
        cause: String,
    },
    LeaderElected {
        term: u64,
        #[serde(rename = "LeaderID")]
        leader_id: String,
        leader: String,
        /// Milliseconds without a leader before this election, measured by this server.
        leaderless_ms: u64,
    },
    /// A quorum acknowledged the leader of this term.
    LeaderConfirmed {
        term: u64,
    },
    /// This server did not observe the elections of these terms.
    Gap {
        from_term: u64,
        to_term: u64,
    },
    MembershipChanged {
        peers: Vec<RaftPeer>,
    },
    SnapshotTaken {
        index: u64,
    },
    /// A snapshot archive replaced the replicated state. Published by the leader.
    SnapshotRestored {
        /// The last index in the archive.
        index: u64,
    },
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum VoteAnswer {
    Granted,
    Refused,
    /// The voter did not answer.
    Silent,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum ElectionResult {
    Won,
    Lost,
    TimedOut,
}

/// A finished election. The snapshot contains the last 100.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct ElectionRecord {
    pub term: u64,
    pub at: WallTime,
    /// The candidate's node name.
    pub candidate: String,
    pub cause: String,
    /// The answer of each voter, by its node name.
    pub votes: BTreeMap<String, VoteAnswer>,
    pub tally: u32,
    pub need: u32,
    pub result: ElectionResult,
    /// Milliseconds without a leader, if this election ended that time.
    #[serde(skip_serializing_if = "Option::is_none", default)]
    pub leaderless_ms: Option<u64>,
    /// Milliseconds from the old leader's last contact to the new leader's first commit: no write succeeded in
    /// between. Absent until that commit, and if the new leader had no contact with an earlier one.
    #[serde(skip_serializing_if = "Option::is_none", default)]
    pub no_writes_ms: Option<u64>,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(tag = "Type", rename_all = "kebab-case", rename_all_fields = "PascalCase")]
pub enum ElectionEvent {
    /// In the stream's snapshot: a finished election.
    Past(ElectionRecord),
    HeartbeatLost {
        term: u64,
        last_leader: String,
        cause: String,
    },
    Started {
        term: u64,
        candidate: String,
        cause: String,
        need: u32,
        voters: u32,
        pre_vote: bool,
    },
    VoteAsked {
        term: u64,
        candidate: String,
        voter: String,
        pre_vote: bool,
    },
    VoteGranted {
        term: u64,
        candidate: String,
        voter: String,
        tally: u32,
        need: u32,
        pre_vote: bool,
    },
    VoteRefused {
        term: u64,
        candidate: String,
        voter: String,
        reason: String,
        pre_vote: bool,
    },
    /// The election finished, with any result.
    Ended(ElectionRecord),
    /// The leader that won this election committed its first entry: writes succeed again.
    FirstCommit(ElectionRecord),
    SteppedDown {
        term: u64,
        leader: String,
        cause: String,
    },
}

/// Replication progress of one server, as tracked by the leader.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct Progress {
    #[serde(rename = "ServerID")]
    pub server_id: String,
    pub server: String,
    pub term: u64,
    pub last_log: u64,
    /// The highest index known to be on the server's disk.
    pub matched: u64,
    pub commit: u64,
    pub applied: u64,
    pub voter: bool,
    pub leader: bool,
    /// Milliseconds since the leader last received a response from this server; 0 for the leader itself.
    pub contact_ms: u64,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(tag = "Type", rename_all = "kebab-case")]
pub enum ReplicationEvent {
    /// The replication progress of one server. Sent in the stream's snapshot, and again on changes, at most once a
    /// second for each server.
    Progress(Progress),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename_all = "UPPERCASE")]
pub enum Level {
    Trace,
    Debug,
    Info,
    Warn,
    Error,
}

impl FromStr for Level {
    type Err = ();

    /// Accepts Consul's level names in any case; `err` means `error`.
    fn from_str(text: &str) -> Result<Self, ()> {
        match text.to_ascii_uppercase().as_str() {
            "TRACE" => Ok(Self::Trace),
            "DEBUG" => Ok(Self::Debug),
            "INFO" => Ok(Self::Info),
            "WARN" => Ok(Self::Warn),
            "ERR" | "ERROR" => Ok(Self::Error),
            _ => Err(()),
        }
    }
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(tag = "Type", rename_all = "kebab-case", rename_all_fields = "PascalCase")]
pub enum LogEvent {
    /// One line of the agent's log.
    Line {
        level: Level,
        /// The name of the logger, such as `agent.server.raft`.
        logger: String,
        /// The message with its `key=value` fields, as printed.
        message: String,
    },
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn event_is_one_flat_object() {
        let event = Event {
            id: "ab12-7".parse().expect("an ID"),
            origin: Origin { node: "one".into(), boot: "ab12".into(), seq: 7 },
            time: WallTime::from_micros(1_000_001),
            node: "one".into(),
            body: Body::Raft(RaftEvent::LeaderConfirmed { term: 2 }),
        };
        let text = serde_json::to_string(&event).expect("JSON");
        assert_eq!(
            text,
            r#"{"ID":"ab12-7","Origin":{"Node":"one","Boot":"ab12","Seq":7},"Time":"1970-01-01T00:00:01.000001Z","Node":"one","Kind":"raft","Type":"leader-confirmed","Term":2}"#
        );
        assert_eq!(serde_json::from_str::<Event>(&text).expect("an event"), event);
    }

    #[test]
    fn member_state_with_tags_survives_a_json_round_trip() {
        let state = MemberState {
            pool: Pool::Lan,
            name: "one".into(),
            address: "172.20.20.10".into(),
            port: 8301,
            status: MemberStatus::Alive,
            incarnation: 1,
            protocol: 2,
            versions: [1, 5, 2, 2, 5, 4],
            tags: BTreeMap::from([("role".into(), "consul".into())]),
        };
        let body = Body::Member(MemberEvent::Present(state.into()));
        let text = serde_json::to_string(&body).expect("JSON");
        assert_eq!(serde_json::from_str::<Body>(&text).expect("a body"), body);
    }
}
