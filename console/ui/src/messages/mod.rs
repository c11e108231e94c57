//! The messages ([`Msg`]) that `update` receives, and the types that describe its other input and output: the
//! [`Action`] of a key, and the [`Effect`]s that it asks the main loop to perform.
//!
//! All are plain data, so a session is a list of messages that can be recorded, replayed and compared. Recordings of
//! earlier releases hold these messages, so their serialised names must not change. Every message from outside carries
//! its arrival time (`at`), because `update` reads no clock.

mod action;
pub mod answer;
pub mod backup;
pub mod change_request;
pub mod changes;
pub mod check;
pub mod check_history;
pub mod connection;
pub mod consent;
mod demo;
pub mod effect;
pub mod field;
pub mod forecast;
pub mod instance;
pub mod job;
pub mod json_request;
pub mod key_plan;
pub mod key_query;
mod kind_id;
pub mod list_response;
pub mod lookup;
pub mod node_agent;
pub mod node_dump;
pub mod node_log;
pub mod object;
pub mod polled;
pub(crate) mod source;
pub mod token_draft;
pub mod user_command;
mod watch;

use serde::{Deserialize, Serialize};
use shared_diagnosis::Finding;
use shared_events::Event;
use shared_time::WallTime;

use self::answer::Answer;
use self::change_request::{ProbedPort, Response};
use self::connection::{AgentId, ConnectionError, ConnectionState, Route};
use self::field::Field;
use self::forecast::{Change, Forecast};
use self::job::{MigrationEvent, NewSecret, Outcome};
use self::key_plan::PlanEvent;
use self::key_query::{Query, Reply};
use self::lookup::Lookup;
use self::node_agent::{NodeAgent, Reached};
use self::node_log::LogReport;
use self::polled::Polled;

pub use self::action::{Action, CopyFormat, DialogKey, Motion, PaletteKey, PlaySpeed, Screen, TimeStep, Zoom};
pub use self::demo::{DemoAction, DemoFault, FaultKind};
pub use self::effect::{Effect, ListedServer, RaftPort, Seek, SeekTo};
pub use self::kind_id::KindId;
pub use self::source::{PollError, Source};
pub use self::watch::{CatalogPurpose, CatalogWatch, KeyWatch, ServerKind};

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum Msg {
    /// Clock tick: four times a second while the screen shows a countdown, otherwise once a second.
    Tick { now: WallTime },
    /// Terminal size, at the start and after every change.
    Resize { width: u16, height: u16 },
    /// A key press, already translated by `keymap`.
    Action(Action),
    /// A key press that arrived in one read with several others. Terminals without bracketed paste send pasted text
    /// this way.
    Burst(Action),
    /// Text from a bracketed paste.
    Paste(String),
    /// Ctrl-Z was ignored because no shell could resume this process.
    NotSuspended { at: WallTime },
    /// New connection state of one agent. Sent on every change, retries included.
    Connection { agent: AgentId, at: WallTime, state: ConnectionState },
    /// The way to the agent, found at each new connection.
    Route { agent: AgentId, at: WallTime, route: Route },
    /// Result of [`Effect::Authorize`].
    Authorized { agent: AgentId, can_write: bool },
    /// A result of [`Effect::WatchProcesses`]; Go's count of allocations, or `None` while the agent does not report it.
    Allocations { agent: AgentId, count: Option<u64> },
    /// A result of [`Effect::WatchProcesses`]: the address refuses connections.
    PortClosed { agent: AgentId },
    /// The agent responded without sending an event: a keep-alive comment or any HTTP response.
    Contact { agent: AgentId, at: WallTime, rtt_us: Option<u64> },
    /// One event from the stream of a Quorate agent, in order. Covers the opening snapshot and live events.
    Event { agent: AgentId, at: WallTime, event: Box<Event> },
    /// A control frame of the event stream.
    Frame { agent: AgentId, at: WallTime, frame: StreamFrame },
    /// One response of Consul's HTTP API.
    Polled { agent: AgentId, at: WallTime, polled: Polled },
    /// One endpoint failed while others still answer. Only the panes that need it are affected.
    PollFailed { agent: AgentId, at: WallTime, source: Source, error: PollError },
    /// The response to [`Effect::Send`], or a failure to get one before the deadline. Sent once for each `id`.
    Answered { id: u64, at: WallTime, took_us: u64, response: Response },
    /// The configuration file is not used, because it has the error that `text` describes.
    ConfigurationFault { at: WallTime, text: String },
    /// A key has had no effect. The text says why, or where it works.
    Unbound { text: String },
    /// Result of [`Effect::Demo`], and the faults that are now injected into demo nodes.
    DemoDone {
        at: WallTime,
        node: String,
        result: Result<String, String>,
        #[serde(default)]
        faults: Vec<DemoFault>,
    },
    /// Result of [`Effect::Probe`].
    Probed { at: WallTime, addresses: Vec<String>, ports: Vec<ProbedPort> },
    /// Result of [`Effect::Reach`] for one of its agents.
    Reached { at: WallTime, target: NodeAgent, result: Reached },
    /// Result of [`Effect::Discover`].
    Discovered { at: WallTime, with_token: bool, servers: Vec<DiscoveredServer> },
    /// Result of [`Effect::AskPublicStatus`].
    PublicStatus { at: WallTime, statuses: Vec<ServerStatus> },
    /// Result of [`Effect::ProbeRaftPorts`]: the IDs of the servers that accepted, and of those that refused.
    RaftPorts { at: WallTime, open: Vec<String>, closed: Vec<String> },
    /// Result of [`Effect::Edit`]: the new text, `None` if it is unchanged, or why nothing was edited.
    Edited { at: WallTime, result: Result<Option<String>, String> },
    /// Result of [`Effect::Examine`].
    #[serde(skip)]
    Examined { at: WallTime, diagnosis: Diagnosis },
    /// Result of [`Effect::Run`].
    JobDone { at: WallTime, outcome: Outcome },
    /// The secret of a token that a job has created. This message precedes the job's [`Msg::JobDone`].
    #[serde(skip)]
    TokenCreated(NewSecret),
    /// Result of [`Effect::Forecast`].
    #[serde(skip)]
    Forecast { change: Change, forecast: Box<Forecast> },
    /// Results of [`Effect::Apply`].
    #[serde(skip)]
    Plan { at: WallTime, event: PlanEvent },
    /// Results of [`Effect::PlanMigration`].
    Migration { at: WallTime, event: MigrationEvent },
    /// Result of [`Effect::Lookup`].
    LookedUp { lookup: Lookup, details: Vec<Field> },
    /// Result of a [`Lookup::Question`].
    Inquired { at: WallTime, lookup: Lookup, answer: Answer },
    /// Result of [`Effect::Query`].
    #[serde(skip)]
    Replied { at: WallTime, query: Query, reply: Reply },
    /// A report about the node's log that [`CatalogWatch::log`] asks for.
    #[serde(skip)]
    NodeLog { at: WallTime, node: String, report: LogReport },
    /// Path of the written file, or the error.
    Saved { at: WallTime, result: Result<String, String> },
}

impl Msg {
    /// Arrival time of a message from an agent.
    pub fn at(&self) -> Option<WallTime> {
        match self {
            Self::Connection { at, .. }
            | Self::Route { at, .. }
            | Self::Contact { at, .. }
            | Self::Event { at, .. }
            | Self::Frame { at, .. }
            | Self::Polled { at, .. }
            | Self::PollFailed { at, .. }
            | Self::PublicStatus { at, .. }
            | Self::RaftPorts { at, .. }
            | Self::Discovered { at, .. } => Some(*at),
            _ => None,
        }
    }

    /// Cost of keeping this message in the history: one, plus one for each row it carries.
    pub fn weight(&self) -> usize {
        let Self::Polled { polled, .. } = self else { return 1 };
        match polled {
            Polled::Members(rows) | Polled::WanMembers(rows) => 1 + rows.len(),
            Polled::Coordinates(rows) => 1 + rows.len(),
            Polled::Checks(rows) => 1 + rows.len(),
            Polled::CheckRows(rows) => 1 + rows.len(),
            // The total number of checks adds weight, because stepping back sorts them all again for each such message.
            Polled::CheckDiff { changed, removed, total } => 1 + changed.len() + removed.len() + total / 100,
            Polled::Conditions(response) => 1 + response.conditions.len(),
            Polled::HealthChanges(Some(list)) => 1 + list.changes.len(),
            Polled::CheckAges(ages) => 1 + ages.checks.len(),
            Polled::List(response) => 1 + response.count(),
            Polled::Services(rows) => 1 + rows.len(),
            Polled::Instances { entries, .. } => 1 + entries.len(),
            Polled::InstanceRows { rows, .. } => 1 + rows.len(),
            Polled::InstanceDiff(changed) => {
                1 + changed.iter().map(|(_, rows)| rows.as_ref().map_or(1, |rows| rows.len())).sum::<usize>()
            }
            Polled::View(view) => view.as_ref().as_ref().map_or(1, |view| 1 + view.members.len()),
            _ => 1,
        }
    }
}

/// Control frames of the event stream.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum StreamFrame {
    /// A new stream is open and a full snapshot follows. Not sent when a stream resumes.
    SnapshotBegin,
    /// The snapshot is complete. Anything it did not mention no longer exists.
    SnapshotEnd,
    /// The received state is invalid; a new snapshot follows.
    Reset { reason: String },
    /// The agent dropped this many events because this console read too slowly.
    Lagged { missed: u64 },
}

/// The HTTP address that was tried for a server.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DiscoveredServer {
    pub node: String,
    pub address: String,
    /// Why the address cannot be used; `None` if the agent of this server has answered there.
    pub error: Option<ConnectionError>,
    /// The name that the server's certificate has proven. The server gets the token only over connections that prove
    /// this name again.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub proven_name: Option<String>,
}

#[derive(Clone, Debug, PartialEq)]
pub enum Diagnosis {
    Made {
        /// The findings, worst first.
        findings: Vec<Finding>,
        /// The lines that list the doctor's checks that passed.
        well: Vec<String>,
    },
    /// No agent has answered, for this reason.
    Failed(String),
}

/// One server's responses of `/v1/status`. The server, its leader and its peers are all given as Raft addresses.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ServerStatus {
    pub server: String,
    /// The Raft address of the server's leader; empty if it knows none.
    pub leader: String,
    pub peers: Vec<String>,
}
