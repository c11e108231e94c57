//! The knowledge of one datacenter.
//!
//! Each list keeps its filter, order and selection beside its rows, to which they refer.

pub mod agent;
pub mod attention;
pub mod changes;
pub mod checks;
pub mod compare;
pub mod discovery;
pub mod doctor;
pub mod elections;
pub mod event_log;
pub mod gaps;
pub mod inquiry;
pub mod instances;
pub mod keys;
pub(crate) mod locks;
pub mod member;
pub mod members;
pub mod metrics;
pub mod network;
pub mod node_log;
pub mod private;
pub mod raft;
pub mod resources;
pub mod services;

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

use shared_api::conditions::Conditions;
use shared_cluster::impact::Impact;
use shared_cluster::quorum::Verdict;
use shared_cluster::server::ServerRow;
use shared_cluster::shell::Shell;
use shared_events::{Event, Pool};
use shared_lists::health::HealthCounts;
use shared_time::WallTime;

use self::agent::Agent;
use self::attention::Attention;
use self::checks::Checks;
use self::compare::Compare;
use self::discovery::Discovery;
use self::doctor::Doctor;
use self::event_log::EventLog;
use self::gaps::Gaps;
use self::instances::Instances;
use self::members::Members;
use self::metrics::Metrics;
use self::network::Network;
use self::private::Private;
use self::raft::Raft;
use self::resources::Resources;
use self::services::{Service, Services};
use crate::messages::connection::{AgentId, AgentKind, ConnectionState, Identity, Listing};
use crate::messages::{CatalogWatch, PollError, Source};

#[derive(Clone, Debug, Default, PartialEq)]
pub struct Cluster {
    /// The time of the latest message.
    pub now: WallTime,
    /// Whether this is the cluster at an earlier moment, rebuilt from the history.
    pub is_past: bool,
    pub agents: Vec<Agent>,
    /// The agent whose data is on screen.
    pub active: AgentId,
    /// The datacenter of the displayed data. If the agent in use reports another datacenter, those data are replaced.
    pub datacenter: Option<String>,

    pub discovery: Discovery,
    pub members: Members,
    pub network: Network,
    pub compare: Compare,
    pub raft: Raft,
    pub checks: Checks,
    pub services: Services,
    pub instances: Instances,
    /// The last response about the conditions of all agents, and the agent that gave it.
    pub last_conditions: Option<(AgentId, Arc<Conditions>)>,
    pub private: Private,
    pub resources: Resources,
    pub doctor: Doctor,
    pub metrics: Metrics,
    /// Last value sent with [`crate::messages::Effect::Watch`].
    pub catalog_watch: CatalogWatch,
    pub event_log: EventLog,
    pub gaps: Gaps,
    pub past_events: PastEvents,
    /// Whether the event log has what is known about the health from before the console connected.
    pub has_past_health: bool,
    /// Endpoints whose last request failed.
    pub poll_errors: BTreeMap<Source, PollError>,
    /// Highest sequence number that was applied, by origin node, boot ID and kind. Several agents may relay one event, and
    /// the kinds arrive by different ways.
    pub last_seqs: HashMap<(String, String, &'static str), u64>,
    /// Whether a snapshot of the event stream is arriving. Its events describe state, and are not logged as new.
    pub is_loading_snapshot: bool,
    /// Snapshot events that are applied at the end of the snapshot.
    pub deferred_events: Vec<Event>,
    /// Events of agents other than the active one, held back until the displayed cluster is known.
    pub other_agents_events: Vec<Event>,
    /// Reason for the current snapshot, until it is logged.
    pub reset_reason: Option<String>,

    // The rows of the servers, which `update::refresh_derived` derives from members and Raft.
    pub servers: Vec<ServerRow>,
    pub impacts: Vec<Impact>,
    pub attention: Attention,
    /// The domain that the names of the nodes share, and that tables leave out.
    pub domain: String,

    /// The nodes that the kept operations of this console remove, so that their loss is no surprise.
    pub removed_here: Vec<String>,
    /// Last value sent with [`crate::messages::Effect::WatchProcesses`].
    pub process_watch: Vec<AgentId>,
    /// Whether the console has already prompted for a token because the agent refused it. Further prompts open only on
    /// a key press.
    pub was_token_asked: bool,
}

impl Cluster {
    /// Notes that the agent in use is not read from this time on.
    pub(crate) fn begin_gap(&mut self, at: WallTime) {
        self.gaps.begin(at);
        self.checks.gaps.begin(at);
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

    /// The conditions that the agents report. `None` if the agent in use does not provide them.
    pub fn conditions(&self) -> Option<&Conditions> {
        let (agent, conditions) = self.last_conditions.as_ref()?;
        let is_quorate = self.agent()?.kind == Some(AgentKind::Quorate);
        let is_current = is_quorate && *agent == self.active && !self.poll_errors.contains_key(&Source::Conditions);
        is_current.then_some(conditions)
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
        let is_polled = self.agent().and_then(|agent| agent.kind) == Some(AgentKind::HashiCorp);
        let has_quorate_gateway = self.identity().is_some_and(|identity| identity.has_quorate_gateway);
        if is_polled && !has_quorate_gateway { "consul" } else { "agent" }
    }

    /// Makes the commands for the agent and the datacenter in use.
    pub fn shell(&self) -> Shell<'_> {
        Shell { program: self.program(), address: self.agent().map_or("", |agent| &agent.address) }
    }

    pub fn is_live(&self) -> bool {
        self.agent().is_some_and(|agent| matches!(agent.connection, ConnectionState::Live { .. }))
    }

    /// Whether the agent in use answers, but has no contact with a leader that the other servers have or may have. Its
    /// catalog then lacks their changes.
    pub fn is_stale(&self) -> bool {
        self.is_live() && self.raft.is_view_partial()
    }

    /// Whether at least one snapshot was received, however old.
    pub fn has_data(&self) -> bool {
        self.members.known || self.raft.peers_known
    }

    /// Whether the agent in use refuses even the requests that any operator's token may make.
    pub fn is_refused(&self) -> bool {
        match self.agent().map(|agent| &agent.connection) {
            Some(ConnectionState::Live { .. }) => self.is_forbidden(Source::Identity),
            Some(ConnectionState::Lost { error, .. }) => error.needs_token(),
            _ => false,
        }
    }

    /// Whether the last request to this endpoint got a 403.
    pub fn is_forbidden(&self, source: Source) -> bool {
        self.poll_errors.get(&source) == Some(&PollError::Forbidden)
    }

    /// Whether the cluster has access control, so that lists lack what the token may not read. This is known from
    /// gossip.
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

    /// Whether the token may not read any member. With `node:read`, an agent would list at least itself.
    pub fn sees_no_members(&self) -> bool {
        self.members.known && self.members.counts.total() == 0
    }

    /// Whether ACLs may be hiding services and checks from the token. An empty list then means that the token may not
    /// read them, since every server has some.
    pub fn may_hide_catalog(&self) -> bool {
        self.sees_no_members() || self.has_access_control()
    }

    /// Whether the token may not read any service. Every server registers one, so the list is otherwise never empty.
    pub fn sees_no_services(&self) -> bool {
        self.services.count() == 0 && self.may_hide_catalog()
    }

    /// Whether the token may not read any check. Every node has one, so the list is otherwise never empty.
    pub fn sees_no_checks(&self) -> bool {
        self.checks.rows().is_empty() && self.may_hide_catalog()
    }

    /// The number of a service's instances by health, or `None` if it is unknown. With ACLs, a total of 0 counts as
    /// unknown: every service has an instance, so the token may not read their nodes.
    pub fn counts_of(&self, service: &Service) -> Option<HealthCounts> {
        service.counts.filter(|counts| counts.total() > 0 || !self.may_hide_catalog())
    }

    pub fn verdict(&self) -> Verdict {
        if self.is_catching_up() { Verdict::Waiting } else { Verdict::of(&self.servers, &self.raft) }
    }

    /// Whether the cluster is known to take no writes, so that the catalog keeps the last health of each check.
    pub fn is_catalog_frozen(&self) -> bool {
        self.verdict().has_writes() == Some(false)
    }

    /// Whether the token may read which servers have a vote.
    pub fn are_votes_known(&self) -> bool {
        self.servers.iter().all(|server| !server.in_raft || server.vote.is_some())
    }

    /// Whether the console has reconnected, but still shows the state from before the connection was lost.
    pub fn is_catching_up(&self) -> bool {
        self.is_live() && self.raft.unobserved_since.is_some()
    }

    /// Whether the active agent is a server outside the Raft configuration, and no other agent shows the cluster.
    pub fn is_outside_raft(&self) -> bool {
        self.verdict() == Verdict::NotInRaft
    }

    /// Whether the verdict rests on the view of a single agent, in a cluster that has more servers.
    pub fn has_one_leader_view(&self) -> bool {
        let is_alone = |peer| self.raft.report_of(peer).is_some();
        self.raft.reports.len() == 1 && !self.raft.peers.iter().all(is_alone)
    }
}

/// The events that a Quorate agent has buffered, which the console reads at each connection.
#[derive(Clone, Debug, Default, PartialEq)]
pub enum PastEvents {
    #[default]
    Awaited,
    /// Received, but not in the event log yet. `is_first` is false if the log has those of an earlier connection.
    Pending {
        events: Arc<[Event]>,
        is_first: bool,
    },
    Logged,
    Unavailable,
}
