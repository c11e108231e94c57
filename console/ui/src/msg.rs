//! Messages ([`Msg`]) and effects ([`Effect`]): everything that can happen to the console, and everything it
//! can ask the runtime to do.
//!
//! Both are closed enums of plain data, so a session is a list of messages that can be recorded, replayed and
//! compared. `keymap` turns keys into [`Action`]s, `client` turns responses into messages. Every message from
//! outside carries its arrival time (`at`): `update` reads no clock.

use std::sync::Arc;

use serde::{Deserialize, Serialize};
use shared_cluster::change_request::ChangeRequest;
use shared_cluster::inquiry::Answer;
use shared_cluster::operation::OperationKind;
use shared_events::{Event, Level};
use shared_time::WallTime;

use crate::actions::forecast::{Change, Forecast};
use crate::change_request::{AddressProbe, ProbeResult, Response};
use crate::connection::{AgentId, ConnectionError, ConnectionState, Destination, Route};
use crate::job::{Job, MigrationEvent, NewSecret, Outcome};
use crate::kind::ObjectKind;
use crate::kind::detail::Field;
use crate::lookup::Lookup;
use crate::model::discovery::Discover;
use crate::polled::Polled;
use crate::subjects::changes::kind::CHANGES;
use crate::subjects::doctor::state::Diagnosis;
use crate::subjects::events::node_log::{LogReport, LogWatch};
use crate::subjects::keys::plan::{PlanEvent, Proposal};
use crate::subjects::keys::restore::query::{Query, Reply};
use crate::subjects::raft::public_status::ServerStatus;
use crate::text_field::Edit;
use crate::update::user_command::Invocation;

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
    /// A result of [`Effect::WatchProcesses`]; `None` while the agent does not report them.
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
    /// The configuration file is not used.
    ConfigurationFault { at: WallTime, text: String },
    /// A key without an action here was pressed. The text says where it works.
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
    Probed { at: WallTime, probe: AddressProbe, result: ProbeResult },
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
    /// Precedes the [`Msg::JobDone`] of a job that has created a token.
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
    /// News of [`CatalogWatch::log`].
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
            // Stepping back sorts all checks again for each such message.
            Polled::CheckDiff { changed, removed, total } => 1 + changed.len() + removed.len() + total / 100,
            Polled::Conditions(response) => 1 + response.conditions.len(),
            Polled::CheckAges(ages) => 1 + ages.checks.len(),
            Polled::List(response) => 1 + response.count(),
            Polled::Services(rows) => 1 + rows.len(),
            Polled::Instances { entries, .. } => 1 + entries.len(),
            Polled::InstanceRows { rows, .. } => 1 + rows.len(),
            Polled::InstanceKeys { keys, .. } => 1 + keys.len(),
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

/// Endpoints that are polled separately, so that each can fail alone.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum Source {
    Events,
    Identity,
    Leader,
    Peers,
    RaftConfiguration,
    Autopilot,
    Members,
    WanMembers,
    Coordinates,
    Checks,
    Services,
    Instances,
    Stats,
    Monitor,
    AutopilotConfiguration,
    Metrics,
    Keys,
    KeyValue,
    Session,
    Registrations,
    Conditions,
    /// The request of a kind.
    List(&'static ObjectKind),
}

impl Source {
    /// The endpoint of a response, as [`Msg::PollFailed`] names it when it fails.
    pub fn of(polled: &Polled) -> Option<Self> {
        Some(match polled {
            Polled::Identity(_) => Self::Identity,
            Polled::Leader(_) => Self::Leader,
            Polled::Peers(_) => Self::Peers,
            Polled::RaftConfiguration(_) => Self::RaftConfiguration,
            Polled::Autopilot(_) => Self::Autopilot,
            Polled::Members(_) => Self::Members,
            Polled::WanMembers(_) => Self::WanMembers,
            Polled::Coordinates(_) => Self::Coordinates,
            Polled::Checks(_) | Polled::CheckRows(_) | Polled::CheckDiff { .. } => Self::Checks,
            Polled::CheckChanges { .. } => Self::Checks,
            Polled::Services(_) => Self::Services,
            Polled::Keys { .. } => Self::Keys,
            Polled::KeyValue { .. } => Self::KeyValue,
            Polled::Session { .. } => Self::Session,
            Polled::Unregistered(_) => Self::Registrations,
            Polled::Conditions(_) => Self::Conditions,
            Polled::Instances { .. } | Polled::InstanceRows { .. } | Polled::InstanceKeys { .. } => Self::Instances,
            Polled::Changes(_) => Self::List(&CHANGES),
            Polled::Stats(_) => Self::Stats,
            Polled::MonitorLine(_) => Self::Monitor,
            Polled::AutopilotConfiguration(_) => Self::AutopilotConfiguration,
            Polled::LogSyncTimes { .. } | Polled::Metrics(_) => Self::Metrics,
            Polled::List(response) => Self::List(response.kind),
            Polled::ElectionTimeout(_) | Polled::RetryJoin(_) => Self::Identity,
            Polled::View(_)
            | Polled::AgentChecks { .. }
            | Polled::FilteredByAcls { .. }
            | Polled::PastEvents(_)
            | Polled::CheckAges(_) => {
                return None;
            }
        })
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum PollError {
    /// 403: the token lacks the permission.
    Forbidden,
    /// 404 or 405: this agent version lacks the endpoint. Retried only after a reconnect.
    NotOffered,
    /// 500, or no response before the deadline. Retried in the next polling interval.
    Failed,
}

/// The meaning of a key press. No action changes the cluster directly: [`Action::OpenDialog`] opens a dialog, and
/// [`DialogKey::Confirm`] in that dialog sends the request.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Action {
    Show(Screen),
    /// Shows the Network screen with the focus on the comparison of two agents.
    ShowCompare,
    NextPane,
    PreviousPane,
    /// Goes to the pane before this one, or closes the overlay.
    Left,
    /// Goes to the pane after this one.
    Right,
    Move(Motion),
    /// A click on a row: its kind, and its position in the list.
    SelectRow {
        kind: &'static ObjectKind,
        at: usize,
    },
    /// Enter: opens the details of the selected row.
    Open,
    /// Escape: closes the topmost overlay, else clears the filter, else leaves the zoomed or inner pane.
    Back,
    FilterOpen,
    FilterChar(char),
    FilterEdit(Edit),
    FilterApply,
    /// Goes to the next row that matches the filter, and shows the rows between.
    FindNext,
    FindPrevious,
    /// Shows long texts in several lines, or cuts them.
    Wrap,
    /// Opens or closes the menu of the list's columns.
    Columns,
    /// Opens or closes the menu of file formats.
    Export,
    NextSort,
    ReverseSort,
    Freeze,
    Follow,
    /// Opens the live log of the selected node.
    Log,
    NextLevel,
    NextKind,
    ZoomPane,
    /// Shows the value of a key as text, JSON or hex.
    NextValueFormat,
    /// Shows or hides a value that may be a secret.
    Reveal,
    /// Shows the latest writes in the open folder.
    FolderHistory,
    /// Shows the history of the selected key or folder.
    Versions,
    /// Shows another list of a history or a backup.
    NextList,
    PollNow,
    OtherAgent,
    /// Lists the datacenters, to open one.
    Datacenter,
    /// Compares the agent of the selected node with the one in use.
    Compare,
    /// Connects to the other servers of the member list. They get the token only if the operator agrees.
    Discover {
        with_token: bool,
    },
    /// Asks for another token.
    Token,
    /// Shows or hides the selected object as the agent returns it.
    Json,
    /// Marks the selected row for the next operation, or removes its mark.
    Mark,
    /// Opens the dialog of an operation that changes the cluster.
    OpenDialog(OperationKind),
    Dialog(DialogKey),
    /// Injects a fault into a demo node, or removes it.
    Demo(DemoAction),
    /// Shows the cluster at another moment.
    TimeTravel(TimeStep),
    /// Lets time pass in the past.
    Play(PlaySpeed),
    /// Shows or hides the effect of losing each server.
    Impact,
    /// Shows or hides the recovery steps for a lost quorum.
    Recovery,
    /// Ends the notice about removed servers.
    DismissNotice,
    /// Writes the file that the open overlay offers.
    Save,
    /// Shows a shorter or a longer part of the timeline.
    ZoomTimeline(Zoom),
    Help,
    /// Runs the command of `console.toml` at this position.
    UserCommand(usize),
    /// Opens the command palette.
    Palette,
    /// A key press in the open palette.
    Command(PaletteKey),
    /// Copies the selected row to the terminal's clipboard.
    Copy(CopyFormat),
    /// `q`: goes back one level; quits at the top level.
    Quit,
    /// Ctrl-C: quits at once.
    Close,
    Suspend,
    /// Ctrl-L: repaints everything, in case another program wrote to the terminal.
    Redraw,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum CopyFormat {
    /// The text of the row.
    Row,
    /// A shell command that shows the same data.
    Command,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Zoom {
    In,
    Out,
}

/// A step through the recorded history.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum TimeStep {
    PreviousEvent,
    NextEvent,
    /// The previous change of leader.
    PreviousLeader,
    NextLeader,
    Present,
    /// Shows the present as it is now, while the cluster goes on.
    Freeze,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum PlaySpeed {
    /// Starts at the original speed, or stops.
    Toggle,
    Faster,
    Slower,
}

impl Action {
    /// Actions that are refused when several keys arrive at once, as in a paste. They change the cluster, a file,
    /// the clipboard or the active agent. Quitting is refused too, because the shell would execute the rest of the
    /// pasted text.
    pub fn is_refused_in_burst(self) -> bool {
        matches!(
            self,
            Self::OpenDialog(_)
                | Self::Demo(_)
                | Self::UserCommand(_)
                | Self::Dialog(DialogKey::Confirm | DialogKey::Accept)
                | Self::Command(PaletteKey::Run)
                | Self::Save
                | Self::Copy(_)
                | Self::OtherAgent
                | Self::Discover { .. }
                | Self::Token
                | Self::Reveal
                | Self::Quit
        )
    }
}

/// Faults that the demo can inject into one of its nodes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum DemoAction {
    /// Kills the process, as in a crash.
    Kill,
    /// Stops the process with SIGSTOP; the second time, resumes it.
    Pause,
    /// Restarts the process with its data directory.
    Start,
    /// Drops all traffic between this node and the others; the second time, restores it.
    Isolate,
}

/// A fault that a node of the demo has now.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DemoFault {
    pub node: String,
    pub kind: FaultKind,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum FaultKind {
    Killed,
    Paused,
    Isolated,
}

/// A key press in an open dialog.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum DialogKey {
    Char(char),
    /// On a choice, left and right select the next option.
    Edit(Edit),
    NextField,
    PreviousField,
    /// Enter: activates the focused field or button.
    Confirm,
    /// Accepts the addresses from which the token is withheld.
    Accept,
}

/// A key press in the open command palette.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum PaletteKey {
    Char(char),
    /// Backspace closes the palette if there is no text. Right completes at the end of the text.
    Edit(Edit),
    Next,
    Previous,
    Complete,
    /// Enter: runs the selected match.
    Run,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Motion {
    /// Pins the selection to the current row, because an operation was just started on it.
    Stay,
    Up,
    Down,
    PageUp,
    PageDown,
    HalfUp,
    HalfDown,
    Top,
    End,
}

/// Identifies a screen. `model::screens` has everything else about it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum Screen {
    #[default]
    Overview,
    Members,
    Raft,
    Services,
    Events,
    Network,
    Doctor,
    /// The key-value store.
    Keys,
    Metrics,
    /// Sessions, tokens and policies.
    Access,
    Changes,
    /// The live log of one node.
    Log,
    KeyHistory,
    /// The file of `--snapshot`.
    Backup,
    /// A kind that has no tab, and fills the screen.
    List(&'static ObjectKind),
}

/// Side effects that `update` asks the runtime to perform. Results arrive as a later [`Msg`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Effect {
    /// Restore the terminal, print which agent keeps running, exit.
    Quit,
    /// Close this screen and open the cluster with this name.
    OpenContext(String),
    /// Close this screen and connect to the servers of this datacenter.
    OpenDatacenter(String),
    /// Restore the terminal and stop the process (Ctrl-Z). Repaint everything when it resumes.
    Suspend,
    /// Clear the terminal, so that the next frame repaints all of it.
    Redraw,
    /// Poll every endpoint of this agent now. Reconnect first if the connection is lost.
    PollNow(AgentId),
    /// Disconnect from the active agent and connect to this one.
    Attach(AgentId),
    /// Poll what these agents see of the cluster, and no others.
    Compare(Vec<AgentId>),
    /// Find the HTTP addresses of these servers: at the port of this agent, or through it.
    Discover { agent: AgentId, servers: Vec<ListedServer>, with_token: bool },
    /// Find out whether these ports accept connections. The result is a [`Msg::RaftPorts`].
    ProbeRaftPorts(Vec<RaftPort>),
    /// Connect to another agent, with the settings of the one in use. Its ID is the next one, or was disconnected.
    Connect { agent: AgentId, like: AgentId, address: String, with_token: bool, proven_name: Option<String> },
    /// Stop trying to reach this agent, and close its connections.
    Disconnect(AgentId),
    /// Trust these addresses with the token until the screen closes. The operator has accepted them.
    Accept(Vec<String>),
    /// Ask the servers with these Raft addresses what they tell without a token, at the port of this agent.
    AskPublicStatus { like: AgentId, servers: Vec<String> },
    /// Give the terminal to a user's command. The result goes to [`crate::update::user_command::ended`].
    #[serde(skip)]
    RunCommand(Invocation),
    /// Ask for another token for the trusted agents. It is in no message: only the client gets it.
    AskToken,
    /// Set the minimum level of log events in the stream. Only Quorate agents support it; the monitor stream of
    /// HashiCorp's agents always runs at debug.
    LogLevel(Level),
    /// Send a change request. The response is a [`Msg::Answered`] with the same `id`. With `node`, it is sent only if
    /// it is certain to arrive at the agent of that node.
    Send { id: u64, to: Destination, node: Option<String>, request: ChangeRequest },
    /// Ask whether the token may change anything. `node` is that of the agent.
    Authorize { agent: AgentId, node: String },
    /// Watch the processes of these agents, and no others.
    WatchProcesses(Vec<AgentId>),
    /// Run the doctor on this agent and those given at the start.
    Examine { agent: AgentId, discover: Discover },
    /// Plan a migration through the agents given at the start. It changes nothing before it is confirmed.
    PlanMigration { discover: Discover },
    /// Carry out the plan.
    ConfirmMigration,
    /// Drop the plan, or undo the steps so far.
    InterruptMigration,
    /// Run a job through this agent. The result is a [`Msg::JobDone`].
    Run { agent: AgentId, job: Job },
    /// The result is a [`Msg::LookedUp`]. A newer lookup cancels the previous one.
    Lookup { agent: AgentId, lookup: Lookup },
    /// The result is a [`Msg::Replied`]. A newer query cancels the previous one.
    #[serde(skip)]
    Query { agent: AgentId, query: Query },
    /// Apply a plan of keys. The results are [`Msg::Plan`].
    #[serde(skip)]
    Apply { agent: AgentId, proposal: Arc<Proposal> },
    /// End the plan after its current transaction.
    StopPlan,
    /// Read what a change would affect. A newer forecast cancels the previous one.
    #[serde(skip)]
    Forecast { agent: AgentId, change: Change },
    /// Inject or remove a fault in a demo node. The result is a [`Msg::DemoDone`].
    Demo { node: String, action: DemoAction },
    /// Check who listens at an address. A newer probe cancels the previous one.
    Probe { agent: AgentId, probe: AddressProbe },
    /// Replace the set of catalog data to request.
    Watch(CatalogWatch),
    /// Let the operator edit a text in `$VISUAL` or `$EDITOR`. The result is a [`Msg::Edited`]. `name` is the name of
    /// the temporary file, by which editors recognise the syntax.
    Edit { name: String, text: String },
    /// Copy this text to the terminal's clipboard.
    Copy(String),
    /// Write a new file in the working directory. The result is a [`Msg::Saved`].
    Save { name: String, text: String },
    /// Read a part of the recording on disk. The result goes to [`crate::update::sought`].
    Seek(Seek),
}

/// A request for a moment in the recording on disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Seek {
    pub to: SeekTo,
    /// Only steps that this screen shows.
    pub screen: Screen,
    /// Only changes of the leader.
    pub leaders: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum SeekTo {
    /// The last step before this time.
    Before(WallTime),
    /// The first step after this time.
    After(WallTime),
    At(WallTime),
    End,
}

/// A server of the member list.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ListedServer {
    pub node: String,
    /// Address without a port.
    pub host: String,
}

/// The Raft address of a server.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RaftPort {
    pub id: String,
    pub address: String,
}

/// The HTTP address that was tried for a server.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DiscoveredServer {
    pub node: String,
    pub address: String,
    /// Why it cannot be used; none if the agent of this server answered.
    pub error: Option<ConnectionError>,
    /// The name that its certificate has proven. It gets the token over connections that prove this name again.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub proven_name: Option<String>,
}

/// Catalog data that the current screen needs beyond the regular polling.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct CatalogWatch {
    /// Service whose instances are watched with a blocking query.
    pub service: Option<String>,
    /// Services whose instances are requested once, in this order, to count them.
    pub counted: Vec<String>,
    /// Agent that knows the check definitions of the selected instance.
    pub agent: Option<NodeAgent>,
    pub keys: Option<KeyWatch>,
    #[serde(default)]
    pub log: Option<Box<LogWatch>>,
    /// The kinds whose requests are watched.
    #[serde(default)]
    pub lists: Vec<&'static ObjectKind>,
    /// The clients that have not registered with these servers.
    #[serde(default)]
    pub registrations_at: Option<ServerKind>,
    #[serde(default)]
    pub purpose: CatalogPurpose,
    /// The servers are HashiCorp's, so an event stream has nothing about Raft.
    #[serde(default)]
    pub has_foreign_servers: bool,
}

/// The purpose for which services and checks are requested.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum CatalogPurpose {
    /// They are not requested at all, since both can be large.
    None,
    #[default]
    Display,
    /// Checks keep the fields that no screen shows.
    Recording,
}

/// The program that the servers of a datacenter run.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ServerKind {
    Quorate,
    HashiCorp,
}

/// The part of the key-value store on screen.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct KeyWatch {
    /// The folder whose names are listed.
    pub folder: String,
    /// The keys of all levels below it are listed, for a filter.
    #[serde(default)]
    pub is_deep: bool,
    /// The key whose value is shown.
    pub key: Option<String>,
    /// The session that holds it, unless it is known already.
    #[serde(default)]
    pub session: Option<String>,
}

/// The agent of one node, and the address where it is expected.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeAgent {
    pub node: String,
    pub destination: Destination,
}
