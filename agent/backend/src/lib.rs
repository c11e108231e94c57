//! Reads and writes the replicated state, on this server or through another one.
//!
//! The edges (HTTP, DNS) and the workers hold a clone of [`Backend`]. A server answers from its own store and writes
//! through Raft; a client agent forwards to a server. Nothing here depends on the caller. Start reading at [`calls`], the
//! table of reads, and at [`Backend::call`].

pub mod acl;
mod authority;
mod authorization;
mod cache;
pub mod calls;
mod consul;
mod encoded_rows;
pub mod id;
pub mod incoming;
mod leaves;
mod logins;
pub mod operations;
mod options;
mod query_execution;
pub mod query_rules;
mod replication;
mod reply_cache;
mod routing;
mod server;
mod session_deadlines;
mod session_timers;
mod snapshot;
mod snapshot_export;
#[cfg(any(test, feature = "testing"))]
pub mod testing;
#[cfg(test)]
mod tests;
mod wire;
pub mod writes;

use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use agent_raft::{Operation, Raft};
use agent_rpc::{Refusal, RefusalCode, payload};
use agent_runtime::clock;
use agent_store::Store;
use agent_store::query::Session;
use serde::{Deserialize, Serialize};
use shared_acl::Denial;
use shared_api::operator::{OperatorHealth, RaftConfiguration, RaftServer, ServiceUsage};
use shared_events::{RaftState, Role};
use tokio::time::timeout;
use tokio_util::task::TaskTracker;
use tokio_util::task::task_tracker::TaskTrackerToken;
use uuid::Uuid;

use self::acl::identity::Identity;
pub use self::acl::permission_watch::PermissionWatch;
pub use self::acl::resolver::{AccessControl, AccessSettings, READER_TOKENS_MAX};
pub use self::acl::token_expansion::synthetic_policy;
use self::cache::Cache;
pub use self::cache::{CacheControl, Cached};
use self::calls::Read;
pub use self::encoded_rows::{Encoded, SharedRow};
use self::leaves::Leaves;
pub use self::operations::prepared_query::EXECUTE_REMOTE;
pub use self::options::Options;
pub use self::query_execution::{ExecutedQuery, QueryExecution};
pub use self::reply_cache::Rendering;
pub use self::routing::rate_limit::RateLimit;
use self::routing::route::Origin;
pub use self::routing::secondary::{PRIMARY_TAG, Primary};
pub use self::routing::server_pool::ServerPool;
use self::server::LocalServer;
pub use self::server::request_limits::{RequestLimits, Throttled};
pub use self::server::watches::{WAITING_MAX, WatchCounts, Watches};
pub use self::session_timers::{ActiveTimers, SessionTimers};
pub use self::snapshot::{RestoreError, SnapshotReader};
use self::wire::{Envelope, Request, Response};

/// Consul adds a random part of a wait, up to this fraction of it, so that equal queries do not return together.
const JITTER_FRACTION: u32 = 16;
/// The Raft configuration is read when servers are down, so it does not wait long for the leader's report.
const HEALTH_TIME_MAX: Duration = Duration::from_millis(500);

/// Consul's consistency modes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Consistency {
    #[default]
    Default,
    Consistent,
    Stale,
}

/// A blocking query waits until the index of its answer is greater than `min_index`.
#[derive(Clone, Copy, Debug, Default)]
pub struct ReadOptions {
    pub consistency: Consistency,
    /// 0: do not block.
    pub min_index: u64,
    /// 0: [`Options::default_query_time`].
    pub wait: Duration,
}

impl ReadOptions {
    /// Reads what any server has now.
    pub const STALE: Self = Self { consistency: Consistency::Stale, min_index: 0, wait: Duration::ZERO };
}

/// The result of a read.
#[derive(Clone, Debug)]
pub struct Reply<T> {
    /// At least 1.
    pub index: u64,
    pub answer: T,
    pub known_leader: bool,
    /// Time since the last contact with a leader; 0 while one is known.
    pub last_contact_ms: u64,
    /// Rows that the token may not read were left out.
    pub is_filtered: bool,
}

impl<T> Reply<T> {
    pub fn map<U>(self, convert: impl FnOnce(T) -> U) -> Reply<U> {
        let Self { index, answer, known_leader, last_contact_ms, is_filtered } = self;
        Reply { index, answer: convert(answer), known_leader, last_contact_ms, is_filtered }
    }

    pub fn try_map<U, E>(self, convert: impl FnOnce(T) -> Result<U, E>) -> Result<Reply<U>, E> {
        let Self { index, answer, known_leader, last_contact_ms, is_filtered } = self;
        Ok(Reply { index, answer: convert(answer)?, known_leader, last_contact_ms, is_filtered })
    }

    /// The reply of one of HashiCorp's servers that came without Consul's `QueryMeta`.
    fn without_index(answer: T) -> Self {
        Self { index: 1, answer, known_leader: true, last_contact_ms: 0, is_filtered: false }
    }
}

/// An answer whose call runs on demand, so that a response cached at the same index costs no read.
pub enum LazyAnswer<R: Read> {
    /// This server's own store has the whole answer, and the reply's index identifies it.
    Pending { view: Arc<Store>, call: R },
    /// Evaluated already: by another server, or for a token that may read only a part.
    Ready(R::Reply),
}

impl<R: Read> LazyAnswer<R> {
    pub fn evaluate(self) -> R::Reply {
        match self {
            Self::Pending { view, call } => {
                let mut answer = call.run(&view);
                call.drop_expired(&mut answer, clock::wall());
                answer
            }
            Self::Ready(answer) => answer,
        }
    }
}

/// Lets identical blocking queries share one watch of the store: one request watches, the others follow it.
/// Implemented by the edge, which sends the response of the first to all.
pub trait SharedWatch: Send + Sync {
    /// Joins the identical requests. True when another one watches the store for this one. Called before each read of
    /// the state.
    fn follows_another(self: Arc<Self>) -> bool;

    /// Ready once no other request watches for this one.
    fn poll_released(&self, cx: &mut Context<'_>) -> Poll<()>;

    /// This request saw a change and reads the state now. Requests that join later need a newer answer.
    fn on_change(&self);
}

#[derive(Clone, Debug, thiserror::Error)]
pub enum Error {
    /// Nothing changed. Safe to retry.
    #[error("No cluster leader")]
    NoLeader,
    /// Nothing changed. Safe to retry.
    #[error("No known Consul servers")]
    NoServers,
    /// The request names an unknown datacenter. Nothing changed.
    #[error("No path to datacenter")]
    NoPath,
    /// The request was sent to this server as the leader, which it is not. Nothing changed. Safe to retry.
    #[error("not the leader")]
    NotLeader,
    /// The write may or may not have been applied.
    #[error("the outcome of the write is unknown: {0}")]
    OutcomeUnknown(String),
    /// The state refused the write. Nothing changed.
    #[error("{0}")]
    Refused(String),
    /// Too many blocking queries wait already.
    #[error("too many blocking queries, the limit is {0}")]
    TooManyWaiting(usize),
    /// The token may not do this. Nothing changed.
    #[error(transparent)]
    PermissionDenied(#[from] Denial),
    /// Nobody knows the token, or it has expired. Nothing changed.
    #[error("ACL not found")]
    AclNotFound,
    /// This client has sent as many requests as it may (`limits.rpc_rate`). Nothing changed.
    #[error("RPC rate limit exceeded")]
    RateExceeded,
    /// A server has taken as many requests as it may (`limits.request_limits`). Nothing changed.
    #[error(transparent)]
    Throttled(#[from] Throttled),
    /// A server did not answer. Never the error of a write that it may have received.
    #[error("{0}")]
    Unreachable(String),
    /// The error of another agent. Consul: the text names each agent that the error passed.
    #[error("rpc error making call: {0}")]
    Remote(Box<Self>),
}

impl Error {
    /// Whether a limit on requests was reached.
    pub fn is_too_many_requests(&self) -> bool {
        matches!(self.origin(), Self::TooManyWaiting(_) | Self::RateExceeded)
    }

    /// Whether the limit of one server was reached, so that another may take the request.
    fn is_throttled_by_one(&self) -> bool {
        matches!(self.origin(), Self::Throttled(Throttled::Elsewhere))
    }

    /// The original error of a chain of [`Error::Remote`].
    pub fn origin(&self) -> &Self {
        match self {
            Self::Remote(inner) => inner.origin(),
            other => other,
        }
    }
}

/// The state of this agent's own Raft node; empty on a client.
#[derive(Clone, Debug, Default)]
pub struct Status {
    pub raft: Option<RaftState>,
    /// The leader's RPC address; empty when there is none.
    pub leader: String,
    /// The RPC addresses of the voters.
    pub peers: Vec<String>,
}

/// A server of the Raft configuration.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Peer {
    pub id: String,
    pub name: String,
    pub address: String,
    pub is_voter: bool,
    pub is_leader: bool,
}

/// Identifies a server of the Raft configuration.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum PeerSelector {
    Id(String),
    Address(String),
}

/// The leader and the Raft configuration, as one server knows them.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RaftPeers {
    /// The leader's RPC address; empty when there is none.
    pub leader: String,
    pub peers: Vec<Peer>,
}

/// Reads and writes the replicated state. Clones are cheap and equal. The root's own acts for the agent itself, those
/// of [`Self::with_token`] for a client.
#[derive(Clone)]
pub struct Backend {
    /// None on a client agent.
    local: Option<Arc<LocalServer>>,
    servers: ServerPool,
    options: Options,
    access: AccessControl,
    identity: Identity,
    /// The datacenter that requests are for, if it is another than this agent's.
    other_datacenter: Option<Arc<str>>,
    /// `translate_wan_addrs`, for the edges.
    is_translating: bool,
    /// The writes of other agents that this one executes. Closed: it stops.
    sent_writes: TaskTracker,
    cache: Cache,
    leaves: Leaves,
}

impl Backend {
    /// Raft must have been opened with [`Watches::on_applied`] of these `watches`.
    pub fn server(raft: Raft, watches: Watches, servers: ServerPool, options: Options, access: AccessControl) -> Self {
        let local = Some(Arc::new(LocalServer::new(raft, watches, servers.clone(), options)));
        Self { local, ..Self::client(servers, options, access) }
    }

    pub fn client(servers: ServerPool, options: Options, access: AccessControl) -> Self {
        let (identity, sent_writes) = (Identity::Agent, TaskTracker::new());
        Self {
            local: None,
            servers,
            options,
            access,
            identity,
            other_datacenter: None,
            is_translating: false,
            sent_writes,
            cache: Cache::default(),
            leaves: Leaves::default(),
        }
    }

    pub fn options(&self) -> &Options {
        &self.options
    }

    /// Limits the requests that a client sends to servers from now on. Consul: servers have no limit.
    pub fn set_rate_limit(&self, limit: RateLimit) {
        if self.local.is_none() {
            self.servers.set_rate_limit(limit);
        }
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

    /// Whether there is a server to ask, this one or another.
    pub fn knows_servers(&self) -> bool {
        self.local.is_some() || self.servers.count() > 0
    }

    /// Starts the TTL of a session again and returns the session. None when it does not exist. Writes nothing to the
    /// log.
    pub async fn renew_session(&self, id: Uuid) -> Result<Option<Arc<Session>>, Error> {
        self.send(Request::RenewSession(id)).await
    }

    /// The timers of sessions with a TTL, for the task of the leader. None on a client.
    pub fn session_timers(&self) -> Option<SessionTimers> {
        self.local.as_ref().map(|server| server.session_timers().clone())
    }

    /// The leader and the Raft configuration, as the leader knows them. [`Consistency::Stale`]: as this server
    /// does, or any server when this agent is a client.
    pub async fn raft_peers(&self, consistency: Consistency) -> Result<RaftPeers, Error> {
        let stale = consistency == Consistency::Stale;
        self.send(Request::RaftPeers { stale }).await
    }

    /// The Raft configuration for operators. Consul: the last indexes are those of autopilot's latest report, and 0 without.
    pub async fn raft_configuration(&self, consistency: Consistency) -> Result<RaftConfiguration, Error> {
        let raft = self.raft_peers(consistency).await?;
        let health = match raft.leader.is_empty() {
            true => None,
            false => timeout(HEALTH_TIME_MAX, self.health()).await.ok().and_then(Result::ok),
        };
        let reports = health.map(|health| health.servers).unwrap_or_default();
        let server = |peer: Peer| RaftServer {
            last_index: reports.iter().find(|report| report.id == peer.id).map_or(0, |report| report.last_index),
            leader: peer.is_leader,
            node: if peer.name.is_empty() { "(unknown)".to_owned() } else { peer.name },
            id: peer.id,
            address: peer.address,
            protocol_version: "3".to_owned(),
            voter: peer.is_voter,
        };
        Ok(RaftConfiguration { servers: raft.peers.into_iter().map(server).collect(), index: 0 })
    }

    /// Has the leader change the Raft configuration or hand over. Returns the new leader's name after a transfer.
    pub async fn operate(&self, operation: Operation) -> Result<String, Error> {
        self.send(Request::Operate(operation)).await
    }

    /// Removes a server from the Raft configuration.
    pub async fn remove_peer(&self, peer: PeerSelector) -> Result<(), Error> {
        self.send::<String>(Request::RemovePeer(peer)).await.map(drop)
    }

    /// Autopilot's latest health report.
    pub async fn health(&self) -> Result<OperatorHealth, Error> {
        self.send(Request::Health).await
    }

    /// Publishes the health report that [`Self::health`] returns while this server leads in `term`.
    pub fn publish_health(&self, term: u64, health: OperatorHealth) {
        if let Some(server) = &self.local {
            server.publish_health(term, health);
        }
    }

    /// The state of this agent's own Raft node. Never blocks.
    pub fn status(&self) -> Status {
        self.local.as_ref().map_or_else(Status::default, |server| server.status())
    }

    /// Serves the requests of other agents.
    pub fn handler(&self) -> agent_rpc::Handler {
        let backend = self.clone();
        Arc::new(move |call| {
            let backend = backend.clone();
            Box::pin(async move {
                let Envelope { from_server, request } = payload::decode_untrusted(&call.payload)?;
                let (request, token, execution) = request.split_token();
                let is_write = request.is_write();
                let running = if is_write { backend.begin_sent_write() } else { None };
                if is_write && running.is_none() {
                    return Err(Refusal::new(RefusalCode::Stopping, "another server has to execute the write"));
                }
                metrics::counter!("consul.rpc.request").increment(1);
                let origin = if from_server { Origin::Server } else { Origin::Client };
                let backend = Self { identity: Identity::sent(token.as_str(), execution), ..backend };
                let response = backend.respond(origin, request).await;
                drop(running);
                let response = response.unwrap_or_else(Response::from);
                Ok(payload::encode(&response))
            })
        })
    }

    /// Counts a write of another agent, until the result is dropped. None: this server stops, and another one has to
    /// execute the write.
    pub fn begin_sent_write(&self) -> Option<TaskTrackerToken> {
        let running = self.sent_writes.token();
        (!self.sent_writes.is_closed()).then_some(running)
    }

    /// Refuses the writes of other agents from now on, and waits for those in progress. Their senders could not repeat
    /// them, because the outcome of a write without a response is unknown. False: some did not end within `limit`.
    pub async fn end_sent_writes(&self, limit: Duration) -> bool {
        self.sent_writes.close();
        timeout(limit, self.sent_writes.wait()).await.is_ok()
    }
}
