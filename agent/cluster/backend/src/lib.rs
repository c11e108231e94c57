//! Takes a request to where it can be answered: this server, the leader, any server, or another datacenter.
//!
//! A request is a row of [`calls`], [`writes`] or [`operations`]; `routing` has the one loop for all of them. The APIs
//! and the background tasks hold a clone of [`Backend`]. The CA, logins, sessions, snapshots and replication are
//! packages of their own, which give the [`server::LocalServer`] the handlers of their operations.

pub mod acl;
mod backend;
mod conditions;
mod requests;
mod routing;
pub mod server;
#[cfg(any(test, feature = "testing"))]
pub mod testing;
#[cfg(test)]
mod tests;
pub mod traffic;

use std::sync::Arc;
use std::time::Duration;

use agent_raft::Raft;
use agent_runtime::clock;
use agent_runtime::tasks::Tasks;
use shared_api::operator::ServiceUsage;
use shared_events::Role;
use tokio_util::task::TaskTracker;

use crate::acl::identity::Identity;
use crate::server::LocalServer;

pub use self::acl::resolver::{ANONYMOUS_SECRET, AccessControl, AccessSettings, READER_TOKENS_MAX};
pub use self::backend::observer::{note_change, observe_changes};
pub use self::backend::permission_watch::PermissionWatch;
pub use self::backend::token_expansion::synthetic_policy;
pub use self::backend::token_offers::TokenOffer;
pub use self::backend::{keyring, topology, views};
pub use self::requests::consul::ArchiveStream;
pub use self::requests::operations::prepared_query::{EXECUTE_REMOTE, ExecutedQuery, QueryExecution};
pub use self::requests::operations::raft::{Peer, PeerSelector, RaftPeers, Status};
pub use self::requests::wire::expected::Expected;
pub use self::requests::wire::sent_change::SentChange;
pub use self::requests::{
    ACL_DISABLED, CallLimits, Consistency, ETag, Error, LazyAnswer, Options, QUERY_NOT_FOUND, RateLimit, ReadOptions,
    Reply, SharedWatch, Throttled, TokenBucket, calls, id, operations, rows, writes,
};
pub use self::routing::deadlines::PROBE_WAIT;
pub use self::routing::reading::Reuse;
pub use self::routing::route::{AttemptError, RETRY_PAUSE, RequestKind};
pub use self::routing::secondary::{PRIMARY_TAG, Primary};
pub use self::routing::server_pool::ServerPool;
pub use self::server::freshness::STATE_AGE_MAX;
pub use self::server::request_limits::RequestLimits;
pub use self::server::watches::{WAITING_MAX, Waiter, WatchCounts, Watches};

/// Consul adds a random part of a wait, up to this fraction of it, so that equal queries do not return together.
pub const JITTER_FRACTION: u32 = 16;
/// How long a blocking query waits after the loss of a server, if its index is above that of the next server's state.
/// That is enough for a healthy follower to apply what the caller has already seen.
const OLDER_STATE_WAIT: Duration = Duration::from_secs(1);

/// Reads and writes the replicated state. Clones are cheap. Acts as the agent unless [`Self::with_token`] sets a caller.
#[derive(Clone)]
pub struct Backend {
    /// This agent's own server. None on a client agent.
    local: Option<Arc<LocalServer>>,
    servers: ServerPool,
    options: Options,
    access: AccessControl,
    identity: Identity,
    /// The datacenter that requests are for, if it is another than this agent's.
    other_datacenter: Option<Arc<str>>,
    /// Whether addresses of other datacenters are translated (`translate_wan_addrs`). HTTP and DNS set this.
    is_translating: bool,
    /// Whether the requests come from another agent, which can turn to another server if this server refuses them.
    serves_other_agent: bool,
    /// The cluster of the other agent that has sent the request. No other cluster may execute it.
    senders_cluster: Option<uuid::Uuid>,
    /// The requests come from the console, so the servers leave them out of their list of the heaviest callers.
    serves_console: bool,
    /// The kind of waiter that this backend's blocking queries count as. Each kind has its own limit, on this agent and
    /// on the servers.
    waiter: Waiter,
    /// Tracks the writes of other agents that this server executes. It is closed when the server stops.
    sent_writes: TaskTracker,
}

impl Backend {
    /// Creates the backend of a server. Raft must have been opened with [`Watches::on_applied`] of these `watches`.
    pub fn server(raft: Raft, watches: Watches, servers: ServerPool, options: Options, access: AccessControl) -> Self {
        let server = Arc::new(LocalServer::new(raft, watches, servers.clone(), options));
        server.collector.set_own_name(access.node_name());
        Arc::clone(&server).start_read_gate(access.tasks());
        Arc::clone(&server).start_clock_watch(access.tasks());
        let backend = Self { local: Some(server), ..Self::client(servers, options, access) };
        backend.start_read_rounds();
        backend
    }

    pub fn client(servers: ServerPool, options: Options, access: AccessControl) -> Self {
        Self {
            local: None,
            servers,
            options,
            access,
            identity: Identity::Agent,
            other_datacenter: None,
            is_translating: false,
            serves_other_agent: false,
            senders_cluster: None,
            serves_console: false,
            waiter: Waiter::Caller,
            sent_writes: TaskTracker::new(),
        }
    }

    /// This agent's own server. None on a client.
    pub fn local_server(&self) -> Option<&LocalServer> {
        self.local.as_deref()
    }

    /// The group for tasks that end with this backend.
    pub fn tasks(&self) -> &Tasks {
        self.access.tasks()
    }

    /// Returns a backend that makes only one attempt for each request.
    pub fn without_retries(&self) -> Self {
        Self { options: Options { rpc_hold_timeout: Duration::ZERO, ..self.options }, ..self.clone() }
    }

    /// Returns a backend for the requests of another agent.
    #[must_use]
    pub fn for_other_agent(mut self) -> Self {
        self.serves_other_agent = true;
        self
    }

    /// Returns a backend for the requests of the console.
    #[must_use]
    pub fn for_console(mut self) -> Self {
        self.serves_console = true;
        self
    }

    /// Returns a backend whose blocking queries count against the limit of this waiter.
    #[must_use]
    pub fn for_waiter(mut self, waiter: Waiter) -> Self {
        self.waiter = waiter;
        self
    }

    /// Whether every server that gossip knows reads this format of the state.
    pub fn all_servers_read(&self, format: u32) -> bool {
        self.servers.all_read(format)
    }

    /// The index of the last restore that this server has applied. 0 without one, and on a client.
    pub fn restore_index(&self) -> u64 {
        self.local.as_ref().map_or(0, |server| server.store().restore_index())
    }

    pub fn options(&self) -> &Options {
        &self.options
    }

    /// Limits the requests that a client sends to servers from now on. Servers have no limit; Consul limits the
    /// requests at their own HTTP and DNS ports too.
    pub fn set_rate_limit(&self, limit: RateLimit) {
        if self.local.is_none() {
            self.servers.set_rate_limit(limit);
        }
    }

    /// Extends a time limit that was chosen for a quick network, according to the latency of this agent's calls.
    pub fn widen(&self, limit: Duration) -> Duration {
        self.servers.widen(limit)
    }

    pub fn call_limits(&self) -> CallLimits {
        *self.servers.call_limits()
    }

    pub fn set_call_limits(&self, limits: CallLimits) {
        *self.servers.call_limits() = limits;
    }

    /// Returns the connections for a call to a server that bypasses the backend. It counts against a client's rate limit.
    pub fn admit_call(&self) -> Result<&agent_rpc::Pool, Error> {
        if !self.is_server() {
            self.servers.count_request()?;
        }
        Ok(self.servers.connections())
    }

    /// Limits the requests that a server takes from now on. None: no limits. Consul: clients ignore them.
    pub fn set_request_limits(&self, limits: Option<RequestLimits>) {
        if let Some(server) = &self.local {
            server.limiter.set(limits, clock::now());
        }
    }

    /// The size of this server's catalog, and the number of its keys. None on a client.
    pub fn usage(&self) -> Option<(ServiceUsage, usize)> {
        let store = self.local.as_ref()?.store();
        Some((store.usage(), store.key_count()))
    }

    /// Whether this agent is the leader, as far as it knows.
    pub fn is_leader(&self) -> bool {
        self.local.as_ref().is_some_and(|server| server.status().raft.is_some_and(|raft| raft.role == Role::Leader))
    }

    pub fn is_server(&self) -> bool {
        self.local.is_some()
    }

    /// Returns the time limit for a blocking query whose index is above that of the server's state. There is such a
    /// limit only if this client has just lost a server, since the index may then be from a state that no longer
    /// exists.
    pub fn older_state_wait(&self) -> Option<Duration> {
        (!self.is_server() && self.servers.has_recent_loss()).then_some(OLDER_STATE_WAIT)
    }

    /// Whether there is a server to ask, this one or another.
    pub fn knows_servers(&self) -> bool {
        self.local.is_some() || self.servers.count() > 0
    }
}
