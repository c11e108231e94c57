//! [`Backend`], which ties routing, this agent's server, its tokens and the observers together. Each file has the
//! methods of one subject.

pub(crate) mod change_observer;
pub(crate) mod coordinates;
mod datacenters;
mod dispatch;
mod forwarding;
mod health_estimate;
mod inherited_acls;
pub mod keyring;
mod observation;
pub(crate) mod permission_watch;
mod prepared_queries;
mod raft;
mod requests;
mod server_probe;
mod token_clone;
pub(crate) mod token_expansion;
pub(crate) mod token_offers;
pub(crate) mod tokens;
mod topology;
pub mod views;

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use agent_raft::Raft;
use agent_runtime::clock;
use agent_runtime::tasks::Tasks;
use agent_store::command::AdoptedAcl;
use parking_lot::Mutex;
use shared_api::operator::ServiceUsage;
use tokio::sync::mpsc;
use tokio_util::task::TaskTracker;
use uuid::Uuid;

use crate::acl::resolver::{AccessControl, TokenReader as _};
use crate::backend::permission_watch::FollowedTokens;
use crate::backend::token_offers::TokenOffer;
use crate::conditions::Collector;
use crate::requests::{CallLimits, Error, Options, RateLimit};
use crate::routing::router::{Router, Waiter};
use crate::routing::server_pool::ServerPool;
use crate::server::LocalServer;
use crate::server::request_limits::RequestLimits;
use crate::server::watches::Watches;
use crate::traffic::Counts;

/// Reads and writes the replicated state. Clones are cheap. Acts as the agent unless [`Self::with_token`] sets a caller.
#[derive(Clone)]
pub struct Backend {
    router: Router,
    shared: Arc<Shared>,
}

struct Shared {
    traffic: Counts,
    conditions: Collector,
    /// Tracks the writes of other agents that this server executes. It is closed when the server stops.
    sent_writes: TaskTracker,
    /// The queue of tokens that are offered for fetching this client's certificate. Open only while the client asks for
    /// one.
    token_offers: Mutex<Option<mpsc::Sender<TokenOffer>>>,
    followed_tokens: FollowedTokens,
}

impl Backend {
    /// Creates the backend of a server. Raft must have been opened with [`Watches::on_applied`] of these `watches`.
    pub fn server(raft: Raft, watches: Watches, servers: ServerPool, options: Options, access: AccessControl) -> Self {
        let datacenter = servers.datacenter().to_owned();
        let known = servers.clone();
        let format_of = Box::new(move |id: &str| known.format_of(id));
        let server = LocalServer::start(raft, watches, datacenter, format_of, options, access.tasks());
        Self::new(Router::start(Some(server), servers, options, access))
    }

    pub fn client(servers: ServerPool, options: Options, access: AccessControl) -> Self {
        Self::new(Router::start(None, servers, options, access))
    }

    fn new(router: Router) -> Self {
        let shared = Shared {
            traffic: Counts::default(),
            conditions: Collector::install(&router),
            sent_writes: TaskTracker::new(),
            token_offers: Mutex::default(),
            followed_tokens: Mutex::default(),
        };
        Self { router, shared: Arc::new(shared) }
    }

    fn with_router(&self, router: Router) -> Self {
        Self { router, shared: Arc::clone(&self.shared) }
    }

    fn servers(&self) -> &ServerPool {
        self.router.servers()
    }

    fn access(&self) -> &AccessControl {
        self.router.access()
    }

    /// The name of this agent's node.
    pub fn node_name(&self) -> &str {
        self.access().node_name()
    }

    /// This agent's own server. None on a client.
    pub fn local_server(&self) -> Option<&LocalServer> {
        self.router.local()
    }

    /// The group for tasks that end with this backend.
    pub fn tasks(&self) -> &Tasks {
        self.access().tasks()
    }

    /// Returns a backend that makes only one attempt for each request.
    pub fn without_retries(&self) -> Self {
        let mut backend = self.clone();
        backend.router.options.rpc_hold_timeout = Duration::ZERO;
        backend
    }

    /// Returns a backend for the requests of another agent.
    #[must_use]
    pub fn for_other_agent(mut self) -> Self {
        self.router.serves_other_agent = true;
        self
    }

    /// Returns a backend for the requests at this agent's HTTP and DNS ports.
    #[must_use]
    pub fn for_own_ports(mut self) -> Self {
        self.router.serves_own_port = true;
        self
    }

    /// Returns a backend for the requests of the console.
    #[must_use]
    pub fn for_console(mut self) -> Self {
        self.router.serves_console = true;
        self.router.holds_lookups = false;
        self
    }

    /// Returns a backend whose blocking queries count against the limit of this waiter.
    #[must_use]
    pub fn for_waiter(mut self, waiter: Waiter) -> Self {
        self.router.waiter = waiter;
        self
    }

    /// The index of the last restore that this server has applied. 0 without one, and on a client.
    pub fn restore_index(&self) -> u64 {
        self.local_server().map_or(0, |server| server.store().restore_index())
    }

    pub fn options(&self) -> &Options {
        &self.router.options
    }

    /// Limits the requests that a client sends to servers from now on. Consul: a server limits those at its own ports.
    pub fn set_rate_limit(&self, limit: RateLimit) {
        self.servers().set_rate_limit(limit);
    }

    /// Extends a time limit that was chosen for a quick network, according to the latency of this agent's calls.
    pub fn widen(&self, limit: Duration) -> Duration {
        self.servers().widen(limit)
    }

    pub fn call_limits(&self) -> CallLimits {
        *self.servers().call_limits()
    }

    pub fn set_call_limits(&self, limits: CallLimits) {
        *self.servers().call_limits() = limits;
    }

    /// Returns the connections for a call to a server that bypasses the backend. It counts against a client's rate limit.
    pub fn admit_call(&self) -> Result<&agent_rpc::Pool, Error> {
        if !self.is_server() {
            self.servers().count_request()?;
        }
        Ok(self.servers().connections())
    }

    /// Limits the requests that a server takes from now on. None: no limits. Consul: clients ignore them.
    pub fn set_request_limits(&self, limits: Option<RequestLimits>) {
        if let Some(server) = self.local_server() {
            server.limiter.set(limits, clock::now());
        }
    }

    /// The size of this server's catalog, and the number of its keys. None on a client.
    pub fn usage(&self) -> Option<(ServiceUsage, usize)> {
        let store = self.local_server()?.store();
        Some((store.usage(), store.key_count()))
    }

    /// Whether this agent is the leader, as far as it knows.
    pub fn is_leader(&self) -> bool {
        self.router.is_leader()
    }

    pub fn is_server(&self) -> bool {
        self.router.is_server()
    }

    /// Returns the time limit for a blocking query whose index is above that of the server's state. There is such a
    /// limit only if this client has just lost a server, since the index may then be from a state that no longer
    /// exists.
    pub fn older_state_wait(&self) -> Option<Duration> {
        self.router.older_state_wait()
    }

    /// Whether there is a server to ask, this one or another.
    pub fn knows_servers(&self) -> bool {
        self.router.knows_servers()
    }

    /// Whether this is a server that passes stale reads on, because it may not answer them from its own state.
    pub fn defers_to_leader(&self) -> bool {
        self.local_server().is_some_and(|server| server.freshness().staleness.defers_to_leader())
    }

    /// Sets the directory that has the file which permits another ACL bootstrap.
    #[must_use]
    pub fn with_data_dir(self, path: &Path) -> Self {
        if let Some(server) = self.local_server() {
            server.set_data_dir(path);
        }
        self
    }

    /// The last restore of an archive. None on a client.
    pub fn last_restore(&self) -> Option<Uuid> {
        Some(self.local_server()?.store().restore_id())
    }

    /// Returns the ACLs of an archive that an earlier version has restored without putting those ACLs into effect.
    pub fn unused_access_control(&self) -> Option<AdoptedAcl> {
        agent_archive::adoption(&self.local_server()?.store())
    }
}
