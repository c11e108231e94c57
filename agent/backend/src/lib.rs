//! Reads and writes the replicated state, on this server or through another one.
//!
//! The edges (HTTP, DNS) and the workers hold a clone of [`Backend`]. A server answers from its own store and writes
//! through Raft; a client agent forwards to a server. Nothing here depends on the caller.

mod access_control;
#[cfg(test)]
mod access_control_tests;
pub mod agent_tokens;
mod authorization;
mod compatibility;
mod consul;
mod consul_requests;
mod credentials;
mod failure;
mod filtering;
mod identity;
mod latencies;
mod local_server;
mod options;
mod query_execution;
pub mod query_rules;
mod rate_limit;
mod route;
mod server_pool;
mod server_rotation;
mod session_deadlines;
mod session_timers;
mod session_ttl;
mod snapshot;
mod snapshot_export;
#[cfg(any(test, feature = "testing"))]
pub mod testing;
#[cfg(test)]
mod tests;
mod token_expiry;
mod tokens;
mod watches;
mod wire;

use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use agent_raft::{Operation, Raft};
use agent_rpc::{Refusal, RefusalCode, payload};
use agent_runtime::clock;
use agent_store::Store;
use agent_store::command::{Command, Outcome};
use agent_store::query::{Answer, Query, Session};
use futures_util::FutureExt;
use serde::{Deserialize, Serialize};
use shared_api::operator::OperatorHealth;
use shared_events::{RaftState, Role};
use shared_time::Moment;
use tokio::time::timeout;
use tokio_util::task::TaskTracker;
use tokio_util::task::task_tracker::TaskTrackerToken;
use uuid::Uuid;

pub use self::access_control::{AccessControl, AccessSettings, READER_TOKENS_MAX};
use self::identity::Identity;
use self::local_server::LocalServer;
pub use self::options::Options;
pub use self::query_execution::QueryExecution;
pub use self::rate_limit::RateLimit;
use self::route::{AttemptError, LocalRole, Origin, RequestKind, Route};
pub use self::server_pool::ServerPool;
pub use self::session_timers::{ActiveTimers, SessionTimers};
pub use self::snapshot::{RestoreError, SnapshotReader};
pub use self::watches::{WAITING_MAX, WatchCounts, Watches};
use self::wire::{Envelope, Request, Response};

/// The pause between two attempts.
const RETRY_PAUSE: Duration = Duration::from_millis(20);

/// Consul adds a random part of a wait, up to this fraction of it, so that equal queries do not return together.
const JITTER_FRACTION: u32 = 16;

/// Consul's consistency modes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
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

/// The result of a read.
#[derive(Clone, Debug)]
pub struct Reply<T = Answer> {
    /// At least 1.
    pub index: u64,
    pub answer: T,
    pub known_leader: bool,
    /// Time since the last contact with a leader; 0 while one is known.
    pub last_contact_ms: u64,
}

impl<T> Reply<T> {
    pub fn map<U>(self, convert: impl FnOnce(T) -> U) -> Reply<U> {
        let Self { index, answer, known_leader, last_contact_ms } = self;
        Reply { index, answer: convert(answer), known_leader, last_contact_ms }
    }
}

/// An answer whose query runs on demand, so that a response cached at the same index costs no query.
pub enum LazyAnswer {
    /// This server's own store has the answer, and the reply's index identifies it.
    Pending { view: Arc<Store>, query: Query },
    /// Evaluated already: by another server, or because the index is not known without.
    Ready(Answer),
}

impl LazyAnswer {
    pub fn evaluate(self) -> Answer {
        match self {
            Self::Pending { view, query } => view.query(&query).1,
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

/// The result of a request: a read of the local store, or a response that may have come from another server.
enum Completion {
    Read(Reply<LazyAnswer>),
    Response(Response),
}

impl Completion {
    fn into_response(self) -> Response {
        match self {
            Self::Read(reply) => reply.map(LazyAnswer::evaluate).into(),
            Self::Response(response) => response,
        }
    }
}

#[derive(Clone, Debug, thiserror::Error)]
pub enum Error {
    /// Nothing changed. Safe to retry.
    #[error("No cluster leader")]
    NoLeader,
    /// Nothing changed. Safe to retry.
    #[error("No known Consul servers")]
    NoServers,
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
    #[error("Permission denied")]
    PermissionDenied,
    /// Nobody knows the token, or it has expired. Nothing changed.
    #[error("ACL not found")]
    AclNotFound,
    /// This client has sent as many requests as it may (`limits.rpc_rate`). Nothing changed.
    #[error("RPC rate limit exceeded")]
    RateExceeded,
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
#[derive(Clone, Debug, PartialEq, Eq)]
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
#[derive(Clone, Debug, Default, PartialEq, Eq)]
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
    /// The writes of other agents that this one executes. Closed: it stops.
    sent_writes: TaskTracker,
}

impl Backend {
    /// Raft must have been opened with [`Watches::on_applied`] of these `watches`.
    pub fn server(raft: Raft, watches: Watches, servers: ServerPool, options: Options, access: AccessControl) -> Self {
        let local = Some(Arc::new(LocalServer::new(raft, watches, options)));
        Self { local, servers, options, access, identity: Identity::Agent, sent_writes: TaskTracker::new() }
    }

    pub fn client(servers: ServerPool, options: Options, access: AccessControl) -> Self {
        Self { local: None, servers, options, access, identity: Identity::Agent, sent_writes: TaskTracker::new() }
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

    pub async fn read(&self, query: Query, options: ReadOptions) -> Result<Reply, Error> {
        Ok(self.read_lazy(query, options, None).await?.map(LazyAnswer::evaluate))
    }

    /// Like [`Self::read`], but leaves it to the caller whether the query runs. A blocking query may share its
    /// watch with identical ones.
    pub async fn read_lazy(
        &self,
        query: Query,
        options: ReadOptions,
        shared: Option<&Arc<dyn SharedWatch>>,
    ) -> Result<Reply<LazyAnswer>, Error> {
        match self.execute(Origin::Client, Request::read(query, options), shared).await? {
            Completion::Read(reply) => Ok(reply),
            Completion::Response(Response::Read { index, answer, known_leader, last_contact_ms }) => {
                Ok(Reply { index, answer: LazyAnswer::Ready(answer), known_leader, last_contact_ms })
            }
            Completion::Response(_) => Err(mismatch()),
        }
    }

    /// Revalidates an answer that was read with `index`. When a stale read would return the same one, returns
    /// its `last_contact_ms`. None when the answer changed, when the token may read only a part of it, or when only a
    /// read can tell.
    pub fn revalidate(&self, query: &Query, index: u64) -> Option<u64> {
        self.local.as_ref()?.revalidate(query, index, self.rights())
    }

    /// Whether the token may read the whole answer to a query, as far as this server knows. False on a client.
    pub fn reads_whole(&self, query: &Query) -> bool {
        self.local.as_ref().is_some_and(|server| server.reads_whole(query, self.rights()))
    }

    /// Whether this agent is the leader, as far as it knows.
    pub fn is_leader(&self) -> bool {
        self.local.as_ref().is_some_and(|server| server.status().raft.is_some_and(|raft| raft.role == Role::Leader))
    }

    /// Whether there is a server to ask, this one or another.
    pub fn knows_servers(&self) -> bool {
        self.local.is_some() || self.servers.count() > 0
    }

    /// Writes, and returns the command's index and outcome. Waits up to `rpc_hold_timeout` for a leader.
    /// [`Outcome::Refused`] becomes [`Error::Refused`].
    pub async fn write(&self, command: Command) -> Result<(u64, Outcome), Error> {
        match self.send(Request::Write(command)).await? {
            Response::Written { index, outcome } => Ok((index, outcome)),
            _ => Err(mismatch()),
        }
    }

    /// Starts the TTL of a session again and returns the session. None when it does not exist. Writes nothing to the
    /// log.
    pub async fn renew_session(&self, id: Uuid) -> Result<Option<Arc<Session>>, Error> {
        match self.send(Request::RenewSession(id)).await? {
            Response::Session(session) => Ok(session),
            _ => Err(mismatch()),
        }
    }

    /// The timers of sessions with a TTL, for the task of the leader. None on a client.
    pub fn session_timers(&self) -> Option<SessionTimers> {
        self.local.as_ref().map(|server| server.session_timers().clone())
    }

    /// The leader and the Raft configuration, as the leader knows them. [`Consistency::Stale`]: as this server
    /// does, or any server when this agent is a client.
    pub async fn raft_peers(&self, consistency: Consistency) -> Result<RaftPeers, Error> {
        let stale = consistency == Consistency::Stale;
        match self.send(Request::RaftPeers { stale }).await? {
            Response::RaftPeers { leader, peers } => Ok(wire::raft_peers(leader, peers)),
            _ => Err(mismatch()),
        }
    }

    /// Has the leader change the Raft configuration or hand over. Returns the new leader's name after a transfer.
    pub async fn operate(&self, operation: Operation) -> Result<String, Error> {
        match self.send(Request::Operate(operation)).await? {
            Response::Operated(name) => Ok(name),
            _ => Err(mismatch()),
        }
    }

    /// Removes a server from the Raft configuration.
    pub async fn remove_peer(&self, peer: PeerSelector) -> Result<(), Error> {
        match self.send(Request::RemovePeer(peer)).await? {
            Response::Operated(_) => Ok(()),
            _ => Err(mismatch()),
        }
    }

    /// Autopilot's latest health report.
    pub async fn health(&self) -> Result<OperatorHealth, Error> {
        match self.send(Request::Health).await? {
            Response::Health(health) => Ok(health),
            _ => Err(mismatch()),
        }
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
                let (request, token) = request.split_token();
                let is_write = matches!(request, Request::Write(_) | Request::Operate(_) | Request::RemovePeer(_));
                let running = if is_write { backend.begin_sent_write() } else { None };
                if is_write && running.is_none() {
                    return Err(Refusal::new(RefusalCode::Stopping, "another server has to execute the write"));
                }
                metrics::counter!("consul.rpc.request").increment(1);
                let origin = if from_server { Origin::Server } else { Origin::Client };
                let (token, executes) = token.unwrap_or_default();
                let backend = Self { identity: Identity::sent(token.as_str(), executes), ..backend };
                let completion = backend.execute(origin, request, None).await;
                drop(running);
                let response = completion.map_or_else(Response::from, Completion::into_response);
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

    async fn send(&self, request: Request) -> Result<Response, Error> {
        self.execute(Origin::Client, request, None).await.map(Completion::into_response)
    }

    /// Executes the request here or on another server, and retries until it succeeds or no retry is safe.
    async fn execute(
        &self,
        origin: Origin,
        mut request: Request,
        shared: Option<&Arc<dyn SharedWatch>>,
    ) -> Result<Completion, Error> {
        let kind = kind_of(&request);
        if self.local.is_none() && self.servers.count() == 0 {
            // Boxed, so that other requests take no memory for this.
            self.servers.first_known().boxed().await;
        }
        let start = clock::now();
        let mut hold_until = start + self.options.rpc_hold_timeout;
        let mut last: Option<AttemptError> = None;
        // Every request gets one attempt, even when `rpc_hold_timeout` is 0.
        let mut is_first = true;
        loop {
            let role = self.role();
            let now = clock::now();
            let is_time_up = !std::mem::take(&mut is_first) && now >= hold_until;
            let route = route::route(&role, kind, origin, last.as_ref(), is_time_up);
            let attempt = match (route, &self.local) {
                (Route::Fail(error), _) => return Err(error),
                (Route::Local, Some(server)) => match self.check_servers(server, &request) {
                    Ok(()) => server.execute(&request, hold_until, shared, self.rights()).await,
                    Err(error) => Err(AttemptError::Permanent(error)),
                },
                (Route::Wait, Some(server)) => {
                    // The next round of the loop handles a time-out.
                    let _ = timeout(hold_until.since(now), server.role_changed(&role).boxed()).await;
                    continue;
                }
                // Boxed, so that a request that waits here takes no memory for one that waits elsewhere.
                (Route::ToLeader(id), Some(server)) => {
                    self.send_to_leader(server, &id, &request).boxed().await.map(Completion::Response)
                }
                // A client agent is routed nowhere else.
                (_, _) => {
                    let sending = self.servers.send_to_any(&request, Some(self.credentials()), &self.options);
                    sending.boxed().await.map(Completion::Response)
                }
            };
            match attempt {
                Ok(completion) => return Ok(completion),
                // The caller reports it: the text may quote a secret of the request.
                Err(AttemptError::Permanent(error)) => return Err(error),
                Err(failure) => {
                    tracing::debug!(target: "agent", error = %failure.error(), "request attempt failed");
                    last = Some(failure);
                }
            }
            tokio::time::sleep(RETRY_PAUSE).await;
            if let Some(remaining) = self.shorten_wait(&mut request, start) {
                // The server that held the blocking query is gone: the time limit for finding a leader starts again.
                hold_until = hold_until.max(clock::now() + self.options.rpc_hold_timeout.min(remaining));
            }
        }
    }

    /// Reduces the wait of a blocking query by the time since `start`, and returns what remains.
    fn shorten_wait(&self, request: &mut Request, start: Moment) -> Option<Duration> {
        let Request::Read { wait_ms, min_index: 1.., .. } = request else { return None };
        let total = self.options.wait(Duration::from_millis(*wait_ms));
        let remaining = total.saturating_sub(clock::now().since(start));
        // 0 would mean the default.
        *wait_ms = u64::try_from(remaining.as_millis()).unwrap_or(u64::MAX).max(1);
        Some(remaining)
    }

    /// Refuses a command that not every server of the cluster can read. Once such a command was applied, all can.
    fn check_servers(&self, server: &LocalServer, request: &Request) -> Result<(), Error> {
        match request {
            Request::Write(command) if command.format() > server.state_format() => {
                server.check_servers(command.format(), |id| self.servers.format_of(id))
            }
            _ => Ok(()),
        }
    }

    fn role(&self) -> LocalRole {
        match &self.local {
            Some(server) => server.role(),
            None => LocalRole::Client { servers: self.servers.count() },
        }
    }

    async fn send_to_leader(
        &self,
        server: &LocalServer,
        id: &str,
        request: &Request,
    ) -> Result<Response, AttemptError> {
        // Gossip learns of a server's new address before the Raft configuration does.
        let Some(address) = self.servers.address_of(id).or_else(|| server.address_of(id)) else {
            return Err(AttemptError::NotApplied(Error::NoLeader));
        };
        let sending = self.servers.send(address, true, request, Some(self.credentials()), &self.options);
        // A paused or partitioned leader never answers; its successor does.
        let responds = || Box::pin(self.servers.responds(address, &self.options));
        server_pool::response_unless_lost(sending, server.leader_replaced(id), responds, request).await
    }
}

/// The answer of a state without any data, for an agent that cannot reach the real one.
pub fn answer_of_no_state(query: &Query) -> Answer {
    Store::default().query(query).1
}

/// A server's response does not match the request.
fn mismatch() -> Error {
    Error::Unreachable("the server answered another request than was sent".to_owned())
}

fn kind_of(request: &Request) -> RequestKind {
    match request {
        Request::Read { consistency, .. } => RequestKind::Read((*consistency).into()),
        // The last one is never executed: its token is taken off first.
        Request::Write(_) | Request::Operate(_) | Request::RemovePeer(_) | Request::WithToken { .. } => {
            RequestKind::Write
        }
        Request::RaftPeers { stale: true } | Request::OpenSnapshot { stale: true } | Request::ReadSnapshot { .. } => {
            RequestKind::Read(Consistency::Stale)
        }
        Request::ExecuteQuery { consistency, .. } => RequestKind::Read((*consistency).into()),
        Request::RaftPeers { stale: false }
        | Request::OpenSnapshot { stale: false }
        | Request::Health
        | Request::RenewSession(_) => RequestKind::Read(Consistency::Default),
    }
}
