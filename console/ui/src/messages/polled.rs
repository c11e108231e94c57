//! Decoded responses of Consul's HTTP API: the second source of data beside the event stream.
//!
//! `client` decodes and sends them, `observe` merges them into the cluster. They hold only the fields that the
//! screens use; unknown fields are ignored.

use std::collections::BTreeMap;
use std::sync::Arc;

use serde::{Deserialize, Serialize};
use shared_api::agent::AgentMember;
use shared_api::changes::HealthChanges;
use shared_api::conditions::Conditions;
use shared_api::coordinate::CoordinateEntry;
use shared_api::health::HealthCheck;
use shared_api::kv::KvPair;
use shared_api::operator::{AutopilotConfiguration, OperatorHealth, RaftConfiguration, RaftServer};
use shared_api::service_options::Locality;
use shared_events::{CheckState, Event};
use shared_time::WallTime;

use super::changes;
use super::check::{Check, CheckKey};
use super::connection::{ConnectionError, Identity, Listing, RetryJoin};
use super::instance::{Instance, Registrations};
use super::list_response::ListResponse;

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum Polled {
    /// `/v1/agent/self`: the first request on every connection, to both kinds of agent.
    Identity(Identity),
    /// `/v1/status/leader`: Raft address of the leader as `host:port`; `None` for an empty response.
    Leader(Option<String>),
    /// `/v1/status/peers`: Raft addresses
    Peers(Vec<String>),
    /// `/v1/operator/raft/configuration`
    RaftConfiguration(RaftConfiguration),
    /// `/v1/operator/autopilot/health`, with status 200 or 429
    Autopilot(OperatorHealth),
    /// `/v1/agent/members`
    Members(Vec<AgentMember>),
    /// `/v1/agent/members?wan=1`; empty without a WAN pool
    WanMembers(Vec<AgentMember>),
    /// `/v1/coordinate/nodes`, from both kinds of agent; empty until coordinates are known
    Coordinates(Vec<CoordinateEntry>),
    /// `/v1/health/state/any`, from both kinds of agent. This is the form in which recordings store all checks
    Checks(Vec<HealthCheck>),
    /// The checks that appeared, changed their status or were removed. Recordings store these changes between two full
    /// lists of [`Self::Checks`]
    CheckChanges { changed: Vec<HealthCheck>, removed: Vec<CheckKey> },
    /// [`Self::Checks`] reduced to the fields of the model
    #[serde(skip)]
    CheckRows(Vec<Arc<Check>>),
    /// `/v1/changes/checks-by-node`: all checks of the nodes on which one has changed
    #[serde(skip)]
    ChecksOfNodes { nodes: Vec<String>, rows: Vec<Arc<Check>> },
    /// How a [`Self::CheckRows`] with `total` rows differs from the checks in the model. The history stores checks in
    /// this form
    #[serde(skip)]
    CheckDiff { changed: Vec<Arc<Check>>, removed: Vec<CheckKey>, total: usize },
    /// `/v1/catalog/services`: tags by service name, from both kinds of agent
    Services(BTreeMap<String, Vec<String>>),
    /// `/v1/health/service/…`: all instances of one service, from both kinds of agent
    Instances { service: String, entries: Vec<InstanceEntry> },
    /// [`Self::Instances`], reduced to rows that model and history share
    #[serde(skip)]
    InstanceRows { service: String, rows: Arc<Vec<Instance>> },
    /// `/v1/internal/ui/nodes`: the instances of all services, from both kinds of agent
    AllInstances(BTreeMap<String, Registrations>),
    /// The services of which [`Self::AllInstances`] has other instances than the model, or none
    #[serde(skip)]
    InstanceDiff(Vec<(String, Option<Registrations>)>),
    /// `Stats.raft` of `/v1/agent/self`, undecoded
    Stats(BTreeMap<String, String>),
    /// `ConsulRaftElectionTimeout` of `/v1/agent/self` in milliseconds, from both kinds of agent
    ElectionTimeout(u64),
    /// `RetryJoinLAN` and `RetryJoinWAN` of `/v1/agent/self`, from both kinds of agent, which hide secrets
    RetryJoin(RetryJoin),
    /// One line of `/v1/agent/monitor?loglevel=debug` without its newline
    MonitorLine(String),
    /// `/v1/operator/autopilot/configuration`, from both kinds of agent
    AutopilotConfiguration(AutopilotConfiguration),
    /// `/v1/agent/metrics`, from both kinds of agent
    Metrics(Sample),
    /// The response to the request that lists the objects of one kind
    List(ListResponse),
    /// The part of [`Self::Metrics`] that recordings of 0.1.0 have: the duration of Raft log syncs
    LogSyncTimes { mean_ms: f64, max_ms: f64 },
    /// The cluster as one agent sees it, to compare it with another one. Reported for any agent
    View(Box<Result<AgentView, ConnectionError>>),
    /// Check definitions, as the agent of that node reports them
    AgentChecks { node: String, checks: Vec<CheckState> },
    /// `/v1/kv/FOLDER?keys&separator=/`: the keys of a folder, and its folders with a `/` at the end
    Keys { folder: String, names: Vec<String> },
    /// `/v1/kv/KEY`; `None` if there is no such key
    KeyValue { key: String, pair: Option<KvPair> },
    /// `/v1/session/info/…`; `None` if the session has ended
    Session { id: String, entry: Option<SessionEntry> },
    /// `/v1/catalog/nodes` with a filter: the nodes that no agent has registered, from both kinds of agent
    Unregistered(Vec<EntryNode>),
    /// `/v1/agent/events?past=…`, once for each connection to a Quorate agent; `None` if it does not provide them
    PastEvents(Option<Vec<Event>>),
    /// `/v1/changes/health`: whole before the first checks of a connection, and the new changes after each list of
    /// checks; `None` if it cannot be read
    #[serde(skip)]
    HealthChanges(Option<HealthChanges>),
    /// Recent changes: from `/v1/changes`, or from comparing successive lists if the servers lack that endpoint
    #[serde(skip)]
    Changes(changes::Report),
    /// `/v1/operator/conditions`, from Quorate agents
    Conditions(Conditions),
    /// `/v1/changes/checks`, once for each connection to a Quorate agent, after the checks
    CheckAges(CheckAges),
    /// `X-Consul-Results-Filtered-By-ACLs` of a list, whenever it changes; sent before the rows
    FilteredByAcls { list: Listing, is_filtered: bool },
}

impl Polled {
    pub fn check_rows(rows: Vec<impl Into<CheckRow>>) -> Self {
        Self::CheckRows(rows.into_iter().map(|row| row.into().0).collect())
    }

    /// The list that this response fills, if ACLs can hide some of its rows.
    pub fn listing(&self) -> Option<Listing> {
        Some(match self {
            Self::Members(_) => Listing::Members,
            Self::WanMembers(_) => Listing::WanMembers,
            Self::Checks(_) | Self::CheckRows(_) => Listing::Checks,
            Self::Services(_) => Listing::Services,
            Self::Instances { service, .. } => Listing::Instances(service.clone()),
            Self::Keys { .. } => Listing::Keys,
            Self::List(response) => Listing::Kind(response.kind),
            _ => return None,
        })
    }
}

/// The cluster as one agent sees it, from either kind of agent.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct AgentView {
    pub identity: Identity,
    /// `Stats.raft` of `/v1/agent/self`, undecoded
    pub stats: BTreeMap<String, String>,
    pub members: Vec<AgentMember>,
    /// Raft address of the leader; empty without one, `None` if the request failed
    pub leader: Option<String>,
    pub servers: Option<Vec<RaftServer>>,
    /// `X-Consul-Index` of the service catalog
    pub catalog_index: Option<u64>,
}

/// A row of `/v1/health/state/any`. Each is reduced as soon as it is decoded.
#[derive(Debug, Deserialize)]
#[serde(from = "HealthCheck")]
pub struct CheckRow(pub Arc<Check>);

impl From<HealthCheck> for CheckRow {
    fn from(check: HealthCheck) -> Self {
        Self(Arc::new(check.into()))
    }
}

/// Since when the checks have their status, as far as a server saw it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct CheckAges {
    /// A check that is not listed has had its status at least since this time.
    pub since: WallTime,
    pub checks: Vec<CheckAge>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct CheckAge {
    pub node: String,
    #[serde(rename = "CheckID")]
    pub check_id: String,
    pub status: String,
    pub time: WallTime,
}

/// A row of `/v1/session/info/…`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct SessionEntry {
    /// The name of the session, which may be empty.
    pub name: String,
    pub node: String,
}

/// A row of `/v1/health/service/…`. Agents may omit any field.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct InstanceEntry {
    pub node: EntryNode,
    pub service: EntryService,
    /// The checks of the instance, as a boxed slice to save memory: a `Vec` would have room for four, and most
    /// instances have one or two.
    pub checks: Option<Box<[HealthCheck]>>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct EntryNode {
    pub node: String,
    pub address: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub meta: Option<BTreeMap<String, String>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub locality: Option<Box<Locality>>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct EntryService {
    #[serde(rename = "ID")]
    pub id: String,
    pub tags: Option<Vec<String>>,
    pub address: String,
    pub port: u64,
    pub meta: Option<BTreeMap<String, String>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub locality: Option<Box<Locality>>,
    pub weights: EntryWeights,
    pub enable_tag_override: bool,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct EntryWeights {
    pub passing: u64,
    pub warning: u64,
}

/// The metrics of one agent in one interval. A field is `None` if the agent has not measured it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Sample {
    pub commit_ms: Option<f64>,
    pub sync_ms: Option<f64>,
    pub sync_max_ms: Option<f64>,
    pub requests_per_s: f64,
    /// The writes that this agent has made as the leader.
    pub writes_per_s: f64,
    /// The rate of writes in the whole cluster. A follower counts no writes, so this is derived when the sample
    /// arrives.
    #[serde(skip)]
    pub cluster_writes_per_s: Option<f64>,
    pub blocking_queries: Option<f64>,
    pub memory_bytes: Option<f64>,
}
