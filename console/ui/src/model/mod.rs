//! The model: the whole state of the console, both cluster data and view. `update` changes it.
//!
//! `view` draws it, `keymap` reads which keys are valid, and the loop redraws when [`Model::dirty`] is set. The model
//! uses no terminal, HTTP or clock: [`Model::now`] is the time of the latest message.

pub mod dialog;
pub mod discovery;
pub mod export;
pub mod filter;
pub mod history;
pub mod list;
pub mod mark_colors;
pub mod operation;
pub mod palette;
pub mod panes;
pub mod process;
pub mod rollout;
pub mod screens;
pub mod search_texts;
pub mod table_state;
pub mod task;
pub mod tour;

use std::collections::{BTreeMap, BTreeSet, HashMap};

use panes::{Layout, RowCounts};
use serde::{Deserialize, Serialize};
use shared_api::address;
use shared_cluster::impact::Impact;
use shared_cluster::mark::Mark;
use shared_cluster::quorum::Verdict;
use shared_cluster::server::ServerRow;
use shared_cluster::timeline::Span;
use shared_events::{CertificateExpiry, Event, Pool, Protection};
use shared_time::WallTime;

use crate::connection::{AgentId, AgentKind, ConnectionState, Identity, Listing, RetryJoin, Route};
use crate::job::Lookup;
use crate::kind::detail::Field;
use crate::kind::object::Hop;
use crate::kind::resource::Resources;
use crate::kind::{ObjectKind, lists};
use crate::msg::{Action, CatalogWatch, DemoFault, PollError, Screen, Seek, Source};
use crate::subjects::overview::attention;
use crate::subjects::raft::{self, witness};
use crate::subjects::services::state::{HealthCounts, Service};
use crate::subjects::{checks, compare, doctor, events, instances, keys, members, metrics, network, services};

/// Start options; constant while the console runs.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Setup {
    /// Agent addresses as displayed, in the order given. At least one.
    pub addresses: Vec<String>,
    /// Offset from UTC in seconds, for displayed times.
    pub utc_offset_s: i32,
    pub look: TerminalCapabilities,
    /// Hides and disables all keys that change the cluster.
    #[serde(default)]
    pub read_only: bool,
    /// The cluster is the bundled demo, so its nodes may be killed.
    #[serde(default)]
    pub demo: bool,
    #[serde(default)]
    pub discover: discovery::Discover,
    #[serde(default)]
    pub recording: Recording,
    #[serde(default)]
    pub preferences: Preferences,
}

/// The recording on disk that the console can step into.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Recording {
    #[default]
    None,
    /// A recorder runs on this machine. Its recording precedes the console's own history.
    Beside,
    /// The console shows only a recording and has no agents.
    Replay,
}

/// Settings of the configuration file.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Preferences {
    /// The mouse selects rows and opens tabs.
    pub mouse: bool,
    /// Names of keys with their actions; `None` turns a key off.
    pub keys: Vec<(String, Option<Action>)>,
    /// The columns to show in each list.
    pub columns: Vec<(&'static ObjectKind, Vec<String>)>,
    /// Names of the configured clusters, and the one in use.
    pub contexts: Vec<String>,
    pub context: Option<String>,
    pub restart: rollout::RestartOptions,
}

/// Capabilities of the terminal.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct TerminalCapabilities {
    pub colors: Colors,
    /// Draw with ASCII characters only.
    pub ascii: bool,
    /// The background is light: use the darker variant of each colour.
    pub light: bool,
    /// Colours of the configuration file.
    #[serde(default)]
    pub mark_colors: mark_colors::MarkColors,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Colors {
    /// `NO_COLOR`, `TERM=dumb`, `--color never`: attributes only.
    None,
    Sixteen,
    #[default]
    Indexed,
}

/// An agent that was given at the start, or discovered.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Agent {
    pub address: String,
    pub connection: ConnectionState,
    /// Time of the last event or response.
    pub last_contact: Option<WallTime>,
    /// Time when the connection was lost, while it is.
    pub lost_at: Option<WallTime>,
    /// Its address has refused connections since this time.
    pub refused_since: Option<WallTime>,
    pub witness: Option<witness::Witness>,
    pub rtt_us: Option<u64>,
    pub kind: Option<AgentKind>,
    /// Version of a Quorate agent, such as `0.1.0`.
    pub version: Option<String>,
    pub identity: Option<Identity>,
    /// Start time of a Quorate agent's process.
    pub started: Option<WallTime>,
    /// The protection of a Quorate agent.
    #[serde(default)]
    pub protection: Option<Protection>,
    #[serde(default)]
    pub certificates: Vec<CertificateExpiry>,
    #[serde(default)]
    pub retry_join: RetryJoin,
    /// The lists of which this agent says that ACLs hide rows.
    #[serde(default)]
    pub filtered: BTreeSet<Listing>,
    /// Found in the member list. Connected with the settings of another agent.
    pub discovered: Option<discovery::Discovered>,
    pub route: Route,
    /// Whether the token may change anything, and when that was last asked.
    pub can_write: Option<bool>,
    pub authorized_at: Option<WallTime>,
    /// Go's count of allocations, during a rolling restart.
    pub allocations: Option<u64>,
}

impl Agent {
    pub fn is_balancer(&self) -> bool {
        matches!(self.route, Route::Balancer(_))
    }

    /// It is read through another agent or a balancer.
    pub fn is_relayed(&self) -> bool {
        address::node(&self.address).is_some()
    }

    /// Whether it can be the agent in use.
    pub fn can_be_used(&self) -> bool {
        self.discovered.is_none() || !self.is_relayed()
    }

    /// Its data are those of another datacenter, by `?dc=`.
    pub fn is_remote(&self) -> bool {
        address::datacenter(&self.address).is_some()
    }

    /// Whether this node, and no other, answers at its address.
    pub fn is_node(&self, node: &str) -> bool {
        !self.is_balancer() && self.identity.as_ref().is_some_and(|identity| identity.node == node)
    }
}

/// The events that a Quorate agent has buffered from before the console connected.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub enum PastEvents {
    #[default]
    Awaited,
    /// Received, but not in the event log yet.
    Pending(Box<events::state::EventLog>),
    Logged,
    Unavailable,
}

/// The layer drawn over the screen.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Overlay {
    #[default]
    None,
    Help,
    /// All details of the selected row.
    Detail,
    /// [`Model::dialog`].
    Dialog,
    /// Effect of losing each server.
    Impact,
    /// Remaining voters and the steps to restore a quorum.
    Recovery,
    /// The columns of the focused list, to choose from.
    Columns,
    /// The formats in which the focused list can be saved.
    Export,
    /// [`Model::palette`].
    Palette,
}

/// Response to the last key press, shown in the status line.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StatusMessage {
    pub at: WallTime,
    pub mark: Mark,
    pub text: String,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Model {
    pub setup: Setup,
    pub now: WallTime,
    pub width: u16,
    pub height: u16,
    pub agents: Vec<Agent>,
    /// The agent whose data is on screen.
    pub active: AgentId,
    /// Datacenter of the displayed data. An agent of another datacenter replaces that data.
    pub datacenter: Option<String>,

    pub discovery: discovery::Discovery,
    pub members: members::state::Members,
    pub network: network::state::Network,
    pub compare: compare::state::Compare,
    pub raft: raft::state::Raft,
    pub checks: checks::state::Checks,
    pub services: services::state::Services,
    pub instances: instances::state::Instances,
    /// Left out of recordings and of the history, because values may be secrets.
    #[serde(skip)]
    pub keys: keys::state::KeyValues,
    #[serde(skip)]
    pub resources: Resources,
    #[serde(skip)]
    pub doctor: doctor::state::Doctor,
    pub metrics: metrics::state::Metrics,
    /// The lookup for the open overlay, and its result once that has arrived. Left out like `keys`.
    #[serde(skip)]
    pub lookup: Option<(Lookup, Option<Vec<Field>>)>,
    /// Last value sent with [`crate::msg::Effect::Watch`].
    pub catalog_watch: CatalogWatch,
    pub event_log: events::state::EventLog,
    pub past_events: PastEvents,
    /// Endpoints whose last request failed.
    pub poll_errors: BTreeMap<Source, PollError>,
    /// Highest event sequence number that was logged, by origin node and boot ID. Prevents duplicate entries when
    /// several agents relay one event.
    pub last_seqs: HashMap<(String, String), u64>,
    /// A snapshot is arriving. Its events describe state and are not logged as new.
    pub is_loading_snapshot: bool,
    /// Snapshot events that are applied at the end of the snapshot.
    pub deferred_events: Vec<Event>,
    /// Events of agents other than the active one, held back until the displayed cluster is known.
    pub other_agents_events: Vec<Event>,
    /// Reason for the current snapshot, until it is logged.
    pub reset_reason: Option<String>,

    // Derived from the fields above by `update::refresh_derived`.
    pub servers: Vec<ServerRow>,
    pub impacts: Vec<Impact>,
    pub attention: attention::Attention,

    pub screen: Screen,
    /// The node of the last operation or demo fault, until the selection or the focus moves. The next key refers to it
    /// even if its row has moved or disappeared.
    #[serde(default)]
    pub pinned_node: Option<String>,
    /// The links that were followed, oldest first. `esc` undoes the last one.
    pub trail: Vec<Hop>,
    /// The focused pane of each screen; the first one by default.
    pub focus: BTreeMap<Screen, &'static ObjectKind>,
    pub overlay: Overlay,
    #[serde(default)]
    pub palette: palette::Palette,
    /// Scroll offset of the overlay in lines.
    pub overlay_top: usize,
    /// Selected line of an overlay with choices.
    pub choice: usize,
    /// The open dialog. Left out like `keys`: the preview of a restore holds values.
    #[serde(skip)]
    pub dialog: Option<dialog::Dialog>,
    /// Operations that were started here, with their progress.
    #[serde(skip)]
    pub operations: operation::Operations,
    /// Left out like `keys`: an undo holds a value.
    #[serde(skip)]
    pub task: Option<task::TaskRun>,
    /// Last value sent with [`crate::msg::Effect::WatchProcesses`].
    pub process_watch: Vec<AgentId>,
    pub status_message: Option<StatusMessage>,
    pub demo_faults: Vec<DemoFault>,
    pub tour: tour::Tour,
    /// The node that the guided demo has selected for its current step.
    pub tour_selection: Option<String>,
    /// Visible part of the timeline.
    pub span: Span,
    pub zoomed: bool,
    /// Recorded messages and models for stepping back in time.
    #[serde(skip)]
    pub history: history::History,
    /// The model at an earlier moment. While present, it is shown instead of this one.
    #[serde(skip)]
    pub past: Option<Box<Model>>,
    /// The part of a recording that `past` belongs to. Without one, `past` belongs to `history`.
    #[serde(skip)]
    pub chapter: Option<Box<history::Chapter>>,
    /// The last request for a part of the recording, until its result arrives.
    pub seeking: Option<Seek>,
    /// A token was asked for because the agent refused. Later ones are asked for by a key.
    #[serde(default)]
    pub was_token_asked: bool,
    pub ticked_at: WallTime,
    /// Set only in the model in `past`: the moment that it shows.
    pub moment: Option<history::Moment>,
    /// The screen must be redrawn. The main loop clears it.
    pub dirty: bool,
}

impl Model {
    pub fn new(setup: Setup) -> Self {
        let agents =
            setup.addresses.iter().map(|address| Agent { address: address.clone(), ..Agent::default() }).collect();
        let mut model = Self { setup, agents, dirty: true, ..Self::default() };
        model.event_log.utc_offset_s = model.setup.utc_offset_s;
        for (kind, names) in model.setup.preferences.columns.clone() {
            // The names were checked when the file was read.
            let _ = lists::choose_columns(&mut model, kind, &names);
        }
        model
    }

    /// The model on screen: this one, or the one at an earlier moment.
    pub fn shown(&self) -> &Self {
        self.past.as_deref().unwrap_or(self)
    }

    pub fn shown_mut(&mut self) -> &mut Self {
        if self.past.is_some() { self.past.as_deref_mut().expect("checked before") } else { self }
    }

    /// Limits the scroll offset of the overlay to `most`, which is known only after drawing.
    pub fn limit_scroll(&mut self, most: usize) {
        let top = match &mut self.past {
            Some(past) => &mut past.overlay_top,
            None => &mut self.overlay_top,
        };
        *top = most.min(*top);
    }

    pub fn agent(&self) -> Option<&Agent> {
        self.agents.get(usize::from(self.active.0))
    }

    pub fn agent_mut(&mut self, id: AgentId) -> Option<&mut Agent> {
        self.agents.get_mut(usize::from(id.0))
    }

    /// Whether another agent could be the one in use.
    pub fn has_other_agent(&self) -> bool {
        self.agents.iter().filter(|agent| agent.can_be_used()).count() > 1
    }

    pub fn identity(&self) -> Option<&Identity> {
        self.agent()?.identity.as_ref()
    }

    /// Node name of an agent; empty until known.
    pub fn node_of(&self, id: AgentId) -> &str {
        let identity = self.agents.get(usize::from(id.0)).and_then(|agent| agent.identity.as_ref());
        identity.map_or("", |identity| identity.node.as_str())
    }

    /// Whether a node belongs to the displayed cluster.
    pub fn knows_node(&self, node: &str) -> bool {
        !node.is_empty()
            && (self.raft.peers.iter().any(|peer| peer.node == node) || self.members.find(Pool::Lan, node).is_some())
    }

    /// Node name of the active agent; empty until known.
    pub fn agent_node(&self) -> &str {
        self.identity().map_or("", |identity| identity.node.as_str())
    }

    /// The program that has Consul's commands on the host of the agent in use.
    pub fn program(&self) -> &'static str {
        if self.agent().and_then(|agent| agent.kind) == Some(AgentKind::HashiCorp) { "consul" } else { "agent" }
    }

    /// The second that the clock shows.
    pub fn second(&self) -> i64 {
        self.now.micros().div_euclid(1_000_000)
    }

    pub fn is_live(&self) -> bool {
        self.agent().is_some_and(|agent| matches!(agent.connection, ConnectionState::Live { .. }))
    }

    /// At least one snapshot was received, however old.
    pub fn has_data(&self) -> bool {
        self.members.known || self.raft.peers_known
    }

    /// Whether the agent in use refuses what every token of an operator may read.
    pub fn is_refused(&self) -> bool {
        match self.agent().map(|agent| &agent.connection) {
            Some(ConnectionState::Live { .. }) => self.is_forbidden(Source::Identity),
            Some(ConnectionState::Lost { error, .. }) => error.needs_token(),
            _ => false,
        }
    }

    /// The last request to this endpoint got a 403.
    pub fn is_forbidden(&self, source: Source) -> bool {
        self.poll_errors.get(&source) == Some(&PollError::Forbidden)
    }

    /// Whether the cluster has access control, so that lists lack what the token may not read. Servers say so in gossip.
    pub fn has_access_control(&self) -> bool {
        let is_on = |tag: &String| tag == "1";
        self.is_refused() || self.members.lan().any(|member| member.state.tags.get("acls").is_some_and(is_on))
    }

    pub fn set_filtered(&mut self, agent: AgentId, list: Listing, is_filtered: bool) {
        let Some(agent) = self.agent_mut(agent) else { return };
        if is_filtered {
            agent.filtered.insert(list)
        } else {
            agent.filtered.remove(&list)
        };
    }

    /// Whether the agent in use says that ACLs hide rows of this pane, or instances that it counts.
    pub fn is_filtered_by_acls(&self, kind: &'static ObjectKind) -> bool {
        let is_shown = |listing| (kind.depends_on)(self, listing);
        self.agent().is_some_and(|agent| agent.filtered.iter().any(is_shown))
    }

    /// The token may not read any member: with `node:read`, an agent lists at least itself.
    pub fn sees_no_members(&self) -> bool {
        self.members.known && self.members.counts.total() == 0
    }

    /// Whether an empty list of services or checks means that the token may not read them: every server has some.
    pub fn may_hide_catalog(&self) -> bool {
        self.sees_no_members() || self.has_access_control()
    }

    /// The token may not read any service: every server registers one.
    pub fn sees_no_services(&self) -> bool {
        self.services.count() == 0 && self.may_hide_catalog()
    }

    /// The token may not read any check: every node has one.
    pub fn sees_no_checks(&self) -> bool {
        self.checks.rows().is_empty() && self.may_hide_catalog()
    }

    /// The instances of a service by health. A service has at least one, unless the token may not read their nodes.
    pub fn counts_of(&self, service: &Service) -> Option<HealthCounts> {
        service.counts.filter(|counts| counts.total() > 0 || !self.may_hide_catalog())
    }

    pub fn verdict(&self) -> Verdict {
        if self.is_catching_up() { Verdict::Waiting } else { Verdict::of(&self.servers, &self.raft) }
    }

    /// Whether the token may read which servers have a vote.
    pub fn are_votes_known(&self) -> bool {
        self.servers.iter().all(|server| !server.in_raft || server.vote.is_some())
    }

    /// The console is connected again, and the picture is still that from before.
    pub fn is_catching_up(&self) -> bool {
        self.is_live() && self.raft.unobserved_since.is_some()
    }

    /// The active agent is a server outside the Raft configuration, and no other agent shows the cluster.
    pub fn is_outside_raft(&self) -> bool {
        self.verdict() == Verdict::NotInRaft
    }

    /// The verdict rests on one agent, in a cluster that has more servers.
    pub fn has_one_witness(&self) -> bool {
        let is_alone = |peer| self.raft.report_of(peer).is_some();
        self.raft.reports.len() == 1 && !self.raft.peers.iter().all(is_alone)
    }

    pub fn layout(&self) -> Layout {
        panes::layout(self.width, self.height)
    }

    /// The kind of the focused pane.
    pub fn focused(&self) -> &'static ObjectKind {
        let chosen = self.focus.get(&self.screen).copied();
        chosen.or_else(|| ObjectKind::on(self.screen).next()).expect("every screen has a kind")
    }

    /// Name of the pinned node, or of the node of the selected row.
    pub fn selected_node(&self) -> Option<String> {
        self.pinned_node.clone().or_else(|| (self.focused().node)(self))
    }

    /// Filter of the focused pane, if it has one.
    pub fn filter(&self) -> Option<&filter::Filter> {
        Some(&self.focused().list?.settings(self).filter)
    }

    /// Access for changes of the filter.
    pub fn filter_mut(&mut self) -> Option<&mut filter::Filter> {
        Some(&mut self.focused().list?.change(self).filter)
    }

    /// Keys enter text, because a dialog, the palette or a filter is open.
    pub fn is_typing(&self) -> bool {
        self.dialog.is_some()
            || self.overlay == Overlay::Palette
            || self.overlay == Overlay::None && self.filter().is_some_and(|filter| filter.open)
    }

    /// The Overview has the effect of each further failure only while the cluster lacks a server.
    pub fn shows_impacts(&self) -> bool {
        let is_whole = self.servers.iter().all(|row| row.vote != Some(true) || row.up != Some(false));
        !self.impacts.is_empty() && (!is_whole || matches!(self.verdict(), Verdict::NoSpare(_)))
    }

    pub fn row_counts(&self) -> RowCounts {
        RowCounts {
            servers: self.servers.len(),
            impacts: if self.shows_impacts() { self.impacts.len() } else { 0 },
            concerns: self.attention.rows.len(),
            services: self.services.troubled().count().div_ceil(panes::services_across(self)),
            timeline: self.raft.timeline.len(),
            elections: self.raft.elections.len(),
        }
    }

    /// The line of the guided demo, if it is one.
    pub fn tour_text(&self) -> Option<String> {
        let has_room = self.setup.demo && self.moment.is_none() && self.layout() != Layout::Tiny;
        has_room.then(|| self.tour.text(self)).flatten()
    }

    /// Height of the screen between header and footer lines.
    pub fn body_height(&self) -> u16 {
        self.height.saturating_sub(panes::ABOVE + panes::BELOW + u16::from(self.tour_text().is_some()))
    }

    /// One pane fills the body, because it is zoomed or the terminal is small.
    pub fn is_single(&self) -> bool {
        self.zoomed || self.layout() == Layout::Single
    }
}
