//! The input of the rules.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use shared_api::changes::RecentChanges;
use shared_api::conditions::{Condition, Conditions, Kind};
use shared_api::login::BindingRule;
use shared_api::self_test::{Path, Probe};
use shared_api::top::Top;
use shared_cluster::datacenter::Datacenter;
use shared_cluster::debug_config::DebugConfig;
use shared_cluster::election::ElectionLog;
use shared_cluster::handovers::LockHistories;
use shared_cluster::quorum::Verdict;
use shared_cluster::raft::ObservedRaft;
use shared_cluster::registration::Unregistered;
use shared_cluster::server::ServerRow;
use shared_events::consul_server::is_quorate;
use shared_events::{CertificateExpiry, MemberState, MemberStatus, Protection};
use shared_lists::health::{Health, SERVER_SERVICE};
use shared_time::WallTime;

/// What a front end knows about a cluster.
#[derive(Clone, Debug)]
pub struct Facts<'a> {
    pub now: WallTime,
    /// The name of the agent from which the members and the catalog were read.
    pub here: &'a str,
    pub verdict: Verdict,
    pub raft: &'a ObservedRaft,
    pub servers: &'a [ServerRow],
    pub elections: &'a ElectionLog,
    /// The members of the LAN pool.
    pub members: Vec<MemberReport<'a>>,
    /// The checks that do not pass or that flap, worst first.
    pub checks: Vec<CheckReport<'a>>,
    pub unregistered: &'a Unregistered,
    pub culprit: Option<Culprit>,
    pub survey: &'a Survey,
}

impl Facts<'_> {
    pub(super) fn member(&self, name: &str) -> Option<&MemberState> {
        self.members.iter().map(|member| member.state).find(|state| state.name == name)
    }

    pub(super) fn agent(&self, node: &str) -> Option<&AgentFacts> {
        self.survey.agents.iter().find(|agent| agent.node == node)
    }

    pub(super) fn reported(&self) -> impl Iterator<Item = &Condition> {
        self.survey.conditions.iter().flat_map(|all| &all.conditions)
    }

    /// Whether the node has a condition of one of these kinds.
    pub(super) fn reports(&self, node: &str, kinds: &[Kind]) -> bool {
        self.reported().any(|condition| condition.node == node && kinds.contains(&condition.kind))
    }

    /// The services of the catalog with their instances, without the `consul` service of the servers.
    pub(super) fn services(&self) -> impl Iterator<Item = (&String, &super::Instances)> {
        self.survey.services.iter().flatten().filter(|(name, _)| *name != SERVER_SERVICE)
    }

    /// The program that has Consul's commands on these hosts.
    pub(super) fn program(&self) -> &'static str {
        let is_quorate = self.member(self.here).map_or(self.survey.conditions.is_some(), |it| is_quorate(&it.tags));
        if is_quorate { "agent" } else { "consul" }
    }

    /// Whether members and catalog are current, because they come from an agent that has contact with the leader.
    pub(super) fn is_view_current(&self) -> bool {
        self.raft.has_leader() && !self.raft.is_view_partial()
    }

    /// The agents that name a leader, with its Raft address.
    pub(super) fn followers(&self) -> impl Iterator<Item = (&AgentFacts, &str)> {
        self.survey.agents.iter().filter_map(|agent| Some((agent, agent.named_leader()?)))
    }

    /// The name of the server at a Raft address, or else the address.
    pub(super) fn server_at<'b>(&'b self, address: &'b str) -> &'b str {
        self.servers.iter().find(|row| row.address == address).map_or(address, ServerRow::name)
    }
}

#[derive(Clone, Copy, Debug)]
pub struct MemberReport<'a> {
    pub state: &'a MemberState,
    /// The time of the member's last status change, if it was observed.
    pub since: Option<WallTime>,
    /// The latest gossip report about the member, such as who suspected it.
    pub note: Option<&'a str>,
}

#[derive(Clone, Copy, Debug)]
pub struct CheckReport<'a> {
    pub node: &'a str,
    pub id: &'a str,
    /// Service name; empty for a node check.
    pub service: &'a str,
    /// Service ID; empty for a node check.
    pub service_id: &'a str,
    pub health: Health,
    /// For a maintenance check: the reason, which Consul keeps in the notes.
    pub output: &'a str,
    pub since: Option<WallTime>,
    /// `since` is only the time at which the check was first seen, which may be later than its registration.
    pub is_dated_by_sight: bool,
    /// Whether the catalog has changed the check since its registration, as its indexes show.
    pub has_changed: bool,
    /// Number of recent status changes, if there are enough to report flapping.
    pub flaps: Option<usize>,
    /// Status of the node in the LAN pool, if it is a member.
    pub member: Option<MemberStatus>,
}

/// The node that explains most of the refuted suspicions.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Culprit {
    /// The node suspects several nodes that are alive, or one again and again.
    Accuser { node: String, refuted: u32, total: u32, targets: usize },
    /// Several nodes suspect this one, although it is alive.
    Target { node: String, refuted: u32, accusers: usize },
}

/// The facts that need extra requests. The doctor collects them all, whereas the screens have few of them.
#[derive(Clone, Debug, Default)]
pub struct Survey {
    /// The agents that answered, the one in use first.
    pub agents: Vec<AgentFacts>,
    /// The conditions that agents report. `None` if no reachable agent keeps conditions.
    pub conditions: Option<Conditions>,
    pub catalog: Option<Vec<CatalogNode>>,
    pub keyring: Option<Keyring>,
    pub tokens: Vec<ExpiringToken>,
    pub logins: Logins,
    /// The datacenters of the federation. Empty without one.
    pub datacenters: Vec<Datacenter>,
    pub values: Vec<ValueSize>,
    /// The time of the last join of each member, by its name and by its address.
    pub joins: BTreeMap<String, WallTime>,
    /// The nodes that have sent the servers a network coordinate without any measured round trip.
    pub unmeasured: BTreeSet<String>,
    /// The number of all checks.
    pub checks: Option<usize>,
    pub census: super::Census,
    pub top: Top,
    /// The changes of the last hour by the console's clock, if the servers keep them.
    pub recent: Option<RecentChanges>,
    /// The locks that have changed in the last hour, as far as they are known.
    pub locks: Arc<LockHistories>,
    pub interruptions: Vec<super::Interruption>,
    /// The instances of each service of the catalog, if that was read.
    pub services: Option<BTreeMap<String, super::Instances>>,
    /// The nodes that have an instance or a check with this ID in the catalog.
    pub nodes_by_id: BTreeMap<String, BTreeSet<String>>,
    pub bad_addresses: Vec<super::BadAddress>,
    pub empty_queries: Vec<super::EmptyQuery>,
}

impl Survey {
    /// The node and the ID of each check that its agent reports as flapping.
    pub fn flapping_checks(&self) -> BTreeSet<(&str, &str)> {
        let reported = self.conditions.iter().flat_map(|all| &all.conditions);
        let flapping = reported.filter(|it| it.kind == Kind::CheckFlapping);
        flapping.map(|it| (it.node.as_str(), it.subject.as_str())).collect()
    }
}

/// The answers of one agent. `None` is unknown.
#[derive(Clone, Debug, Default)]
pub struct AgentFacts {
    pub node: String,
    pub id: String,
    /// The IP address that the agent advertises.
    pub address: String,
    pub is_server: Option<bool>,
    pub raft: RaftView,
    pub gossip: GossipView,
    pub process: Process,
    pub config: DebugConfig,
    /// The settings that are [compared](shared_cluster::debug_config::comparable) between agents.
    pub settings: BTreeMap<String, String>,
    pub protection: Option<Protection>,
    /// What a caller without a token may do. Known only if ACLs deny by default.
    pub tokenless: Option<Tokenless>,
    pub certificates: Vec<CertificateExpiry>,
    pub registrations: Option<Registrations>,
    pub dns: Dns,
    pub probes: Vec<Probe>,
    pub requests: Vec<super::MissedRequest>,
    pub log: super::Log,
}

#[derive(Clone, Debug, Default)]
pub struct RaftView {
    /// The Raft address of the agent's leader, empty if it has none; or the error with which the agent answered.
    pub leader: Option<Result<String, String>>,
    /// The number of servers in the Raft configuration, as the agent reports it.
    pub peers: Option<usize>,
}

#[derive(Clone, Debug, Default)]
pub struct GossipView {
    /// The status of each member, as this agent sees it.
    pub members: Option<BTreeMap<String, MemberStatus>>,
    /// The members that have failed in the agent's WAN pool.
    pub failed_in_wan: Vec<String>,
    /// Lifeguard's local health: 0 is healthy, and each probe without an answer adds to it.
    pub health_score: Option<u64>,
}

/// The measurements of an agent's process and host.
#[derive(Clone, Debug, Default)]
pub struct Process {
    /// When the process started, by the console's clock.
    pub started: Option<WallTime>,
    /// The agent's clock minus the console's clock.
    pub clock_offset_ms: Option<i64>,
    /// The mean time of recent syncs of the Raft log.
    pub sync_ms: Option<f64>,
    /// Open file descriptors, and their limit.
    pub descriptors: Option<(u64, u64)>,
    /// The number of goroutines of a Consul agent, or of tasks of a Quorate agent.
    pub goroutines: Option<u64>,
    /// The root file system of a server that keeps no conditions.
    pub disk: Option<Disk>,
    /// The state of the scheduled backups. Only servers have it.
    pub backups: Option<Backups>,
    pub audit: Audit,
    /// The agent runs Quorate and has settings of the service mesh, which it ignores.
    pub has_mesh_settings: bool,
}

#[derive(Clone, Debug, Default)]
pub struct Dns {
    pub token: Option<DnsToken>,
    /// The agent's metrics show that it gets DNS queries.
    pub has_queries: bool,
    pub trial: super::DnsTrial,
}

impl AgentFacts {
    pub fn named_leader(&self) -> Option<&str> {
        self.raft.leader.as_ref()?.as_deref().ok().filter(|address| !address.is_empty())
    }

    /// A read that only the leader answers got no response through this agent.
    pub fn is_forwarding_stuck(&self) -> bool {
        self.probes.iter().any(|probe| probe.path == Path::Rpc && probe.node.is_empty() && probe.error.is_some())
    }

    /// Whether the agent answers, and says that it has no leader.
    pub(super) fn has_no_leader(&self) -> bool {
        matches!(&self.raft.leader, Some(Ok(address)) if address.is_empty())
    }
}

/// A server's scheduled backups.
#[derive(Clone, Copy, Debug, Default)]
pub struct Backups {
    /// The configured time between two backups. `None` without the `backup` block.
    pub interval_us: Option<u64>,
    /// The age of the newest good backup. `None` if the directory has none.
    pub age_us: Option<u64>,
    pub is_failing: bool,
}

/// The losses of an agent's audit log.
#[derive(Clone, Copy, Debug, Default)]
pub struct Audit {
    /// Events lost since the agent's start.
    pub dropped: u64,
    /// The last write to a sink has failed.
    pub is_failing: bool,
}

/// The IDs of a node's services in the two places that hold them.
#[derive(Clone, Debug, Default)]
pub struct Registrations {
    pub at_agent: BTreeSet<String>,
    pub in_catalog: BTreeSet<String>,
    /// The IDs of the agent's checks that the catalog lacks, or has with another status.
    pub outdated_checks: BTreeSet<String>,
}

/// The dangerous permissions of a caller that has no token, such as `service:write`.
#[derive(Clone, Debug, Default)]
pub struct Tokenless {
    /// The permissions of the anonymous token, which anybody can name at any agent.
    pub of_anonymous: BTreeSet<String>,
    /// The permissions of the agent's default token.
    pub of_default: BTreeSet<String>,
    /// The default token does not exist.
    pub is_default_unknown: bool,
}

#[derive(Clone, Debug, Default)]
pub struct Disk {
    pub path: String,
    pub used_percent: f64,
    pub free_bytes: u64,
}

#[derive(Clone, Debug, Default)]
pub struct CatalogNode {
    pub name: String,
    pub id: String,
    /// Empty if the node names no zone.
    pub zone: String,
    /// The node's metadata say that it has no agent.
    pub is_external: bool,
    /// The node has the metadata that only its own agent writes.
    pub is_of_agent: bool,
    /// The status of the node's `serfHealth` check, if it has one.
    pub serf_health: Option<Health>,
    /// The node has a session. Known only for a node that is neither external nor of an agent.
    pub has_session: bool,
}

impl CatalogNode {
    pub(super) fn has_agent(&self) -> bool {
        !self.is_external && (self.is_of_agent || self.serf_health.is_some())
    }
}

/// The keys of the LAN pool, without the keys themselves.
#[derive(Clone, Debug, Default)]
pub struct Keyring {
    pub members: usize,
    /// For each key, the number of members that have it.
    pub installed: Vec<usize>,
    /// For each primary key, the number of members that encrypt with it. Empty if the agent does not report it.
    pub primary: Vec<usize>,
}

/// The binding rules, and the names of what they may bind.
#[derive(Clone, Debug, Default)]
pub struct Logins {
    pub rules: Vec<BindingRule>,
    pub roles: Vec<String>,
    pub policies: Vec<String>,
}

#[derive(Clone, Debug)]
pub struct ExpiringToken {
    pub accessor: String,
    pub description: String,
    pub until: WallTime,
}

#[derive(Clone, Debug)]
pub struct ValueSize {
    pub key: String,
    pub bytes: usize,
}

/// The permissions of an agent's DNS interface under ACLs.
#[derive(Clone, Copy, Debug, Default)]
pub struct DnsToken {
    /// A request without a token finds no instances.
    pub is_default_denied: bool,
    /// `acl.tokens.dns` is set, which replaces the default token.
    pub has_own_token: Option<bool>,
}

impl DnsToken {
    pub(super) fn may_be_denied(self) -> bool {
        self.is_default_denied && self.has_own_token != Some(true)
    }
}
