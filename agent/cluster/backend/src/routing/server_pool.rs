//! The servers of the datacenter, as gossip reports them, and requests to them.
//!
//! Agents spread over the servers: each sends its requests to one server until that fails or is outdated.
//! `requests::consul` translates the requests to HashiCorp's servers.
//! The root starts the pool with its RPC connections.

use std::future::Future;
use std::net::SocketAddr;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use agent_rpc::{Priority, Service};
use agent_runtime::limits::BLOCKING_QUERIES;
use agent_runtime::tasks::Tasks;
use agent_runtime::{bulk, clock, conditions};
use agent_store::command::{FORMAT, FORMAT_MIN};
use futures_util::FutureExt;
use parking_lot::{Mutex, MutexGuard};
use rand::RngExt;
use rand::rngs::SmallRng;
use shared_api::conditions::Kind;
use shared_events::MemberState;
use shared_time::{Moment, millis};
use tokio::sync::watch;
use tokio::time::timeout;

use crate::requests::consul::{self, Caller};
use crate::requests::wire::{Envelope, Request, Response, compatibility};
use crate::requests::{
    AttemptError, CallLimits, Consistency, Credentials, Error, NETWORK_TIME_MAX, Options, RateLimit, RequestKind,
    STATE_AGE_MAX, TokenBucket, WRITE_TIME_MAX, classify_remote_error, classify_rpc_error,
};
use crate::routing::blocking_limit::BlockingLimit;
use crate::routing::consul_transport::ConsulTransport;
use crate::routing::exchange::Exchange;
use crate::routing::outage::Outage;
use crate::routing::route::Origin;
use crate::routing::server_choice::{self, Surveys};
use crate::routing::server_rotation::{Rotation, ServerEntry};
use crate::routing::silent_server::Probes;

/// For this long after a server was lost or replaced, callers may still have its indexes.
const LOSS_WINDOW: Duration = Duration::from_secs(30);

/// Consul: a client changes its server this often, plus up to [`REBALANCE_STAGGER`].
const REBALANCE_EVERY: Duration = Duration::from_secs(120);
const REBALANCE_STAGGER: Duration = Duration::from_secs(60);

/// The servers of this datacenter, and the sending of requests to them. Clones share one list of servers.
#[derive(Clone)]
pub struct ServerPool(Arc<Inner>);

struct Inner {
    connections: agent_rpc::Pool,
    datacenter: String,
    rotation: Mutex<Rotation>,
    /// A copy of [`Rotation::order`] for tasks that wait for it to change.
    published: watch::Sender<Vec<ServerEntry>>,
    /// Signals each server that joins.
    arrivals: watch::Sender<()>,
    surveys: Surveys,
    probes: Probes,
    /// The duration of the last successful call that was no blocking query.
    latency_ms: AtomicU64,
    /// The last time that a server failed or left, or that one joined after that.
    lost_at: Mutex<Option<Moment>>,
    blocking_limit: BlockingLimit,
    outage: Outage,
    /// Limits the requests of a client agent.
    rate: Mutex<TokenBucket>,
    call_limits: Mutex<CallLimits>,
    /// The time until which requests wait for a first server to be known.
    first_until: OnceLock<Moment>,
    /// Kept, because looking a metric up takes a lock and an allocation. Only clients register it.
    rpc_counter: OnceLock<metrics::Counter>,
}

impl ServerPool {
    /// Follows the members of the gossip pool until `tasks` ends. `seed` is this node's ID: it gives each agent
    /// an order of its own.
    pub fn start(
        connections: agent_rpc::Pool,
        mut members: watch::Receiver<Arc<Vec<MemberState>>>,
        datacenter: String,
        seed: String,
        tasks: &Tasks,
    ) -> Self {
        let rotation = Mutex::new(Rotation::new(seed));
        let (published, _) = watch::channel(Vec::new());
        let rate = Mutex::new(TokenBucket::new(RateLimit { per_second: None, burst: 0 }, clock::now()));
        let servers = Self(Arc::new(Inner {
            connections,
            datacenter,
            rotation,
            published,
            arrivals: watch::Sender::default(),
            surveys: Surveys::new(tasks),
            probes: Probes::new(tasks),
            latency_ms: AtomicU64::new(0),
            lost_at: Mutex::default(),
            blocking_limit: BlockingLimit::new(&BLOCKING_QUERIES, "quorate.backend.forwarded_over_limit"),
            outage: Outage::new(),
            rate,
            call_limits: Mutex::default(),
            first_until: OnceLock::new(),
            rpc_counter: OnceLock::new(),
        }));
        let updated = servers.clone();
        let token = tasks.token();
        servers.update(&members.borrow_and_update());
        tasks.spawn("server pool", async move {
            let mut until_rebalance = rebalance_after();
            loop {
                tokio::select! {
                    changed = members.changed() => match changed {
                        Ok(()) => updated.update(&members.borrow_and_update()),
                        Err(_) => return,
                    },
                    () = tokio::time::sleep(until_rebalance) => {
                        updated.rebalance().await;
                        until_rebalance = rebalance_after();
                    }
                    () = token.cancelled() => return,
                }
            }
        });
        servers
    }

    /// A pool of the datacenter `dc1` that stays empty.
    pub fn empty(tasks: &Tasks) -> Self {
        let (_, members) = watch::channel(Arc::default());
        Self::start(agent_rpc::Pool::new(None, tasks), members, "dc1".to_owned(), String::new(), tasks)
    }

    /// Limits the requests that [`Self::send_to_any`] sends from now on.
    pub(crate) fn set_rate_limit(&self, limit: RateLimit) {
        *self.0.rate.lock() = TokenBucket::new(limit, clock::now());
    }

    pub(crate) fn call_limits(&self) -> MutexGuard<'_, CallLimits> {
        self.0.call_limits.lock()
    }

    /// The time limit of any request to another server.
    pub(crate) fn response_time_max(&self, exchange: &mut dyn Exchange, options: &Options) -> Duration {
        let hold = hold_time_max(options);
        if let Some(wait) = wait_max(exchange, options) {
            return hold + wait;
        }
        // `limits.rpc_client_timeout` applies only to ordinary reads and writes. Operations such as a restore keep
        // their own time limits.
        let configured = if exchange.is_limited() { self.call_limits().timeout } else { None };
        let queued = if exchange.is_scan() { agent_runtime::turns::STALL_TIME_MAX } else { Duration::ZERO };
        configured.unwrap_or(hold + if exchange.is_slow() { WRITE_TIME_MAX } else { queued })
    }

    /// How long after its start a write may wait for its turn, or be repeated.
    pub(super) fn write_time_max(&self, options: &Options) -> Duration {
        self.call_limits().timeout.unwrap_or(WRITE_TIME_MAX.max(options.rpc_hold_timeout))
    }

    /// Adapts a time limit that suits a quick network and disk to the latency of calls.
    pub(crate) fn widen(&self, limit: Duration) -> Duration {
        let latency = Duration::from_millis(self.0.latency_ms.load(Ordering::Relaxed));
        limit + (2 * latency).min(NETWORK_TIME_MAX)
    }

    /// Has requests wait up to `limit` from now for the first server. For an agent that is about to join.
    pub fn expect_first(&self, limit: Duration) {
        let _ = self.0.first_until.set(clock::now() + limit);
    }

    /// Returns once a server is known, or when none is expected any more.
    pub(crate) async fn first_known(&self) {
        let left = self.0.first_until.get().map_or(Duration::ZERO, |until| until.since(clock::now()));
        if self.count() > 0 || left.is_zero() {
            return;
        }
        let mut published = self.0.published.subscribe();
        let _ = timeout(left, published.wait_for(|servers| !servers.is_empty())).await;
    }

    pub(crate) fn datacenter(&self) -> &str {
        &self.0.datacenter
    }

    pub(crate) fn connections(&self) -> &agent_rpc::Pool {
        &self.0.connections
    }

    pub(super) fn blocking_limit(&self) -> &BlockingLimit {
        &self.0.blocking_limit
    }

    pub(super) fn outage(&self) -> &Outage {
        &self.0.outage
    }

    /// Returns when a request of this client has got no answer from any server.
    pub(crate) async fn until_unanswered(&self) {
        self.0.outage.until_joined().await;
    }

    /// Counts a request of a client, and returns the servers in the order in which it tries them.
    pub(crate) async fn admit(&self) -> Result<Vec<SocketAddr>, Error> {
        self.first_known().await;
        self.count_request()?;
        Ok(self.lock().order.iter().map(|server| server.address).collect())
    }

    pub(crate) fn count_request(&self) -> Result<(), Error> {
        self.count_rpc();
        self.check_rate_limit()
    }

    pub(crate) fn count_rpc(&self) {
        self.0.rpc_counter.get_or_init(|| metrics::counter!("consul.client.rpc")).increment(1);
    }

    fn check_rate_limit(&self) -> Result<(), Error> {
        if !self.0.rate.lock().take(clock::now()) {
            metrics::counter!("consul.client.rpc.exceeded").increment(1);
            return Err(Error::RateExceeded);
        }
        Ok(())
    }

    pub(crate) fn count(&self) -> usize {
        self.lock().order.len()
    }

    /// The server that gets the next request.
    pub(crate) fn first(&self) -> Option<ServerEntry> {
        self.lock().order.first().cloned()
    }

    /// Whether the next request goes to one of HashiCorp's servers.
    pub(crate) fn asks_consul(&self) -> bool {
        self.lock().order.first().is_some_and(|server| !server.is_quorate)
    }

    pub(super) fn is_quorate(&self, address: SocketAddr) -> bool {
        self.lock().order.iter().any(|server| server.address == address && server.is_quorate)
    }

    /// Whether none of the servers is one of HashiCorp's.
    pub(super) fn are_all_quorate(&self) -> bool {
        self.lock().order.iter().all(|server| server.is_quorate)
    }

    /// The servers of Quorate, in the order of the rotation.
    pub(crate) fn quorate_addresses(&self) -> Vec<SocketAddr> {
        self.lock().order.iter().filter(|server| server.is_quorate).map(|server| server.address).collect()
    }

    pub(crate) fn arrivals(&self) -> watch::Receiver<()> {
        self.0.arrivals.subscribe()
    }

    pub(crate) fn has_recent_loss(&self) -> bool {
        self.0.lost_at.lock().is_some_and(|at| clock::now().since(at) < LOSS_WINDOW)
    }

    fn record_loss(&self) {
        *self.0.lost_at.lock() = Some(clock::now());
    }

    pub(super) fn prefer(&self, address: SocketAddr) {
        self.lock().prefer(address);
    }

    /// Leaves a server that has fallen silent for the one at `address`.
    pub(super) fn move_to(&self, address: SocketAddr) {
        self.record_loss();
        self.prefer(address);
    }

    pub(crate) fn demote(&self, address: SocketAddr) {
        self.record_loss();
        self.lock().demote(address);
    }

    pub(crate) fn address_of(&self, id: &str) -> Option<SocketAddr> {
        self.lock().order.iter().find(|server| server.id == id).map(|server| server.address)
    }

    /// The live servers in the order in which they are tried, and all that gossip knows.
    pub(crate) fn live_and_known(&self) -> (Vec<ServerEntry>, Vec<ServerEntry>) {
        let rotation = self.lock();
        (rotation.order.clone(), rotation.known.clone())
    }

    /// The newest format of the replicated state that a server reads. None when gossip does not know the server.
    pub(crate) fn format_of(&self, id: &str) -> Option<u32> {
        self.lock().known.iter().find(|server| server.id == id).map(|server| server.format)
    }

    /// Sends the request to the first server of the rotation that understands it. Moves that server to the end if it
    /// does not answer, and searches for a better one if it has no leader or an outdated state.
    pub(crate) async fn send_to_any(
        &self,
        exchange: &mut dyn Exchange,
        credentials: Option<Credentials>,
        options: &Options,
    ) -> Result<(), AttemptError> {
        let Some(server) = self.first_for(exchange) else {
            conditions::recur(Kind::ServerUnreachable, "", || Error::NoServers.to_string());
            return Err(AttemptError::NotApplied(Error::NoServers));
        };
        self.check_rate_limit().map_err(AttemptError::Permanent)?;
        let kind = exchange.kind();
        let request = if server.is_quorate { exchange.request() } else { None };
        let is_repeatable = exchange.is_repeatable();
        let wait = wait_max(exchange, options).unwrap_or_default();
        let sending = self.send(server.address, Origin::Client, request, exchange, credentials, options);
        let lost = async {
            tokio::select! {
                () = self.removed(&server) => {}
                () = self.0.probes.until_left(self, server.address, wait), if server.is_quorate => {}
            }
        };
        let response = response_unless_lost(sending, lost, kind, is_repeatable).await;
        if !response.as_ref().is_err_and(AttemptError::is_unanswered) {
            self.0.outage.end();
        }
        if let Err(failure) = &response {
            self.on_failure(&server, failure, kind).boxed().await;
        } else if exchange.state_age() > STATE_AGE_MAX {
            self.0.surveys.find_better(self, server.address).boxed().await;
            let has_moved = self.first_for(exchange).is_some_and(|first| first != server);
            // The read is repeated at the better server. A blocking query is not, since it may have no time left; its
            // caller asks again.
            if has_moved && exchange.wait().is_none() {
                metrics::counter!("quorate.backend.outdated_replies").increment(1);
                exchange.discard_reply();
                return Err(AttemptError::NotApplied(Error::NoLeader));
            }
        }
        response
    }

    /// Returns the first server of the rotation that understands the request, or else the first one.
    fn first_for(&self, exchange: &dyn Exchange) -> Option<ServerEntry> {
        match self.first() {
            // A current server understands every request, which therefore need not be encoded twice.
            Some(server) if server.format >= FORMAT => Some(server),
            _ => {
                let format_min = exchange.request().map_or(FORMAT_MIN, |request| request.format());
                self.lock().first_for(format_min).cloned()
            }
        }
    }

    async fn on_failure(&self, server: &ServerEntry, failure: &AttemptError, kind: RequestKind) {
        if let AttemptError::Permanent(error) = failure {
            if error.is_throttled_by_one() {
                self.lock().demote(server.address);
            }
            return;
        }
        // These refusals are not logged, because a server without a state refuses each of the many attempts of a stale
        // read.
        let is_refusal = failure.is_leaderless_server() && kind == RequestKind::Read(Consistency::Stale);
        if !is_refusal {
            tracing::error!(
                name: conditions::EXPLAINED,
                target: "agent.client", server = %server.address, error = %failure.error(), "RPC failed to server"
            );
        }
        // An error that the server has passed on is `Remote`, and shows that the path to it works.
        if let error @ Error::Unreachable(_) = failure.error() {
            conditions::recur(Kind::ServerUnreachable, &server.name, || error.to_string());
        }
        if failure.is_leaderless_server() {
            self.leave_for_better(server.address).await;
        } else {
            self.demote(server.address);
        }
    }

    /// Leaves a server that answers but has no leader or no current state, if another one is better. HashiCorp's
    /// servers cannot be compared, so the next one is tried there.
    pub(crate) async fn leave_for_better(&self, address: SocketAddr) {
        self.record_loss();
        if self.are_all_quorate() {
            self.0.surveys.find_better(self, address).await;
        } else {
            self.demote(address);
        }
    }

    /// Sends the exchange to the server at `address`: as this `request`, or without one by Consul's RPC. Without
    /// `credentials` it needs no permissions.
    pub(crate) async fn send(
        &self,
        address: SocketAddr,
        origin: Origin,
        request: Option<Request>,
        exchange: &mut dyn Exchange,
        credentials: Option<Credentials>,
        options: &Options,
    ) -> Result<(), AttemptError> {
        let connections = &self.0.connections;
        let within = self.response_time_max(exchange, options);
        let is_blocking = exchange.wait().is_some();
        let sent_at = (!is_blocking).then(clock::now);
        let record_latency = |_: &()| {
            if let Some(at) = sent_at {
                self.0.latency_ms.store(millis(clock::now().since(at)), Ordering::Relaxed);
            }
        };
        let Some(request) = request else {
            let token = credentials.as_ref().map_or("", |credentials| &credentials.secret);
            let caller = Caller { datacenter: &self.0.datacenter, token };
            let transport = &ConsulTransport { connections, address, calls: exchange.calls(), within };
            let server = consul::Server { transport, caller, is_for_cache: false };
            return exchange.execute_by_consul_rpc(&server, options).await.inspect(record_latency);
        };
        self.check_format(address, request.format())?;
        let from_console = credentials.as_ref().is_some_and(|credentials| credentials.is_of_console);
        let from_cache = credentials.as_ref().is_some_and(|credentials| credentials.is_of_cache);
        let request = match credentials {
            Some(Credentials { secret, execution, .. }) => request.with_token(&secret, execution),
            None => request,
        };
        let cluster = connections.cluster_id();
        let from_server = origin == Origin::Server;
        let payload = Envelope { from_server, cluster, from_console, from_cache, request }.encode();
        let response = if is_blocking {
            connections.call_long(address, Service::Backend, payload, within).await
        } else if exchange.is_scan() {
            connections.call_large(address, Service::Backend, payload, within).await
        } else if exchange.kind() == RequestKind::Write {
            connections.call_write((address, exchange.calls()), Service::Backend, payload, within).boxed().await
        } else {
            connections.call(address, Priority::Bulk, Service::Backend, payload, within).await
        };
        let undecodable =
            |error| AttemptError::MaybeApplied(Error::Unreachable(format!("answer of {address}: {error}")));
        let bytes = response.map_err(classify_rpc_error)?;
        let response = bulk::run_now(bytes.len(), move || Response::decode(&bytes)).map_err(undecodable)?;
        let response = response.into_result().map_err(classify_remote_error)?;
        exchange.accept(response).inspect(record_latency).map_err(AttemptError::Permanent)
    }

    /// Fails unless the server at `address` reads this format of the state.
    fn check_format(&self, address: SocketAddr, format: u32) -> Result<(), AttemptError> {
        if format <= FORMAT_MIN {
            return Ok(());
        }
        let rotation = self.lock();
        match rotation.at(address) {
            Some(server) if server.format >= format => Ok(()),
            Some(server) => Err(AttemptError::Permanent(compatibility::unsupported(&server.name))),
            // The request is retried until gossip reports this server, or a successor.
            None => Err(AttemptError::NotApplied(Error::NoLeader)),
        }
    }

    /// Whether the server at `address` answers on a connection that carries no other requests of a client.
    pub(super) async fn answers_ping(&self, address: SocketAddr) -> bool {
        let payload = Envelope {
            from_server: true,
            cluster: None,
            from_console: false,
            from_cache: false,
            request: Request::RaftPeers { stale: true },
        }
        .encode();
        self.0.connections.call(address, Priority::Urgent, Service::Backend, payload, NETWORK_TIME_MAX).await.is_ok()
    }

    fn update(&self, members: &[MemberState]) {
        let mut rotation = self.lock();
        if rotation.follow(members, &self.0.datacenter) {
            let before = self.0.published.send_replace(rotation.order.clone());
            if rotation.order.iter().any(|server| !before.contains(server)) {
                self.0.arrivals.send_replace(());
            }
            self.0.outage.end();
            let is_listed = |name: &str| rotation.order.iter().any(|server| server.name == name);
            conditions::retain(Kind::ServerUnreachable, is_listed);
            let follows_loss = self.0.lost_at.lock().is_some();
            if follows_loss || before.iter().any(|server| !rotation.order.contains(server)) {
                self.record_loss();
            }
        }
    }

    /// Moves to a random server among those with a current state. Without a quorum there is none, and the agent stays.
    async fn rebalance(&self) {
        let candidates = self.lock().shuffled();
        for server in candidates {
            let is_suitable = if server.is_quorate {
                server_choice::is_current(self, server.address).boxed().await
            } else {
                self.0.connections.reach_consul(server.address).await.is_ok()
            };
            if is_suitable {
                return self.prefer(server.address);
            }
        }
    }

    /// Returns once gossip reports the server as gone.
    async fn removed(&self, server: &ServerEntry) {
        let mut published = self.0.published.subscribe();
        // The sender lives as long as `self`, so this cannot fail.
        let _ = published.wait_for(|servers| !servers.contains(server)).await;
    }

    fn lock(&self) -> MutexGuard<'_, Rotation> {
        self.0.rotation.lock()
    }
}

/// The response, unless the server is `lost` before, so that the request is repeated elsewhere at once. A request that
/// cannot be repeated goes on waiting, as in Consul: its server may only be paused or cut off for a moment.
pub(crate) async fn response_unless_lost<T>(
    response: impl Future<Output = Result<T, AttemptError>>,
    lost: impl Future<Output = ()>,
    kind: RequestKind,
    is_repeatable: bool,
) -> Result<T, AttemptError> {
    let mut response = std::pin::pin!(response);
    tokio::select! {
        biased;
        response = &mut response => return response,
        () = lost => {}
    }
    if !is_repeatable {
        return response.await;
    }
    let error = Error::Unreachable("the server was lost while it was asked".to_owned());
    Err(if kind == RequestKind::Write { AttemptError::MaybeApplied(error) } else { AttemptError::NotApplied(error) })
}

/// The time until the next change of server. It is random, so that agents started together do not change servers
/// together.
fn rebalance_after() -> Duration {
    REBALANCE_EVERY + REBALANCE_STAGGER.mul_f64(rand::make_rng::<SmallRng>().random())
}

/// The longest that a server holds this request, if it is a blocking query.
fn wait_max(exchange: &mut dyn Exchange, options: &Options) -> Option<Duration> {
    let wait = options.wait(*exchange.wait()?);
    Some(wait + wait / crate::requests::JITTER_FRACTION)
}

/// The time limit of a quick request to another server, which may wait for a leader.
pub(crate) fn hold_time_max(options: &Options) -> Duration {
    options.rpc_hold_timeout + NETWORK_TIME_MAX
}

#[cfg(test)]
mod tests {
    use shared_events::MemberStatus;

    use super::*;
    use crate::routing::server_rotation::tests::member;

    #[tokio::test(start_paused = true)]
    async fn only_a_request_that_can_be_repeated_gives_up_on_a_lost_server() {
        let ask = |kind, is_repeatable| {
            let late_answer = tokio::time::sleep(Duration::from_secs(20)).map(Ok);
            response_unless_lost(late_answer, std::future::ready(()), kind, is_repeatable)
        };
        assert!(matches!(ask(RequestKind::Write, false).await, Ok(())));
        assert!(matches!(ask(RequestKind::Write, true).await, Err(AttemptError::MaybeApplied(_))));
        assert!(matches!(ask(RequestKind::Read(Consistency::Default), true).await, Err(AttemptError::NotApplied(_))));
    }

    /// Starts a server that gives each read an empty reply from a state of this age. It has a leader if the age is 0.
    async fn server_of_age(age_ms: u64, tasks: &Tasks) -> MemberState {
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.expect("a port");
        let port = listener.local_addr().expect("an address").port().to_string();
        let answer = agent_rpc::payload::encode(&None::<()>);
        let reply = Response::Reply {
            index: 1,
            answer,
            known_leader: age_ms == 0,
            last_contact_ms: age_ms,
            is_filtered: false,
            etag: None,
        };
        let reply = agent_rpc::payload::encode(&reply);
        let handler: agent_rpc::Handler = Arc::new(move |_| std::future::ready(Ok(reply.clone())).boxed());
        let limits = agent_rpc::Limits { handshake: crate::testing::PATIENCE, connections_per_address_max: 8 };
        agent_rpc::serve(listener, vec![(Service::Backend, handler)], None, limits, Default::default(), tasks);
        let mut server = member(&age_ms.to_string(), "consul", MemberStatus::Alive);
        server.address = "127.0.0.1".to_owned();
        server.tags.insert("port".to_owned(), port);
        server.tags.insert("state".to_owned(), FORMAT.to_string());
        server
    }

    #[tokio::test]
    async fn a_rebalance_moves_only_to_a_server_with_a_current_state() {
        for (ages_ms, expected) in [([10_000, 60_000, 90_000], "10000"), ([10_000, 60_000, 0], "0")] {
            let tasks = Tasks::new();
            let servers = futures_util::future::join_all(ages_ms.map(|age_ms| server_of_age(age_ms, &tasks))).await;
            let (_, members) = watch::channel(Arc::new(servers));
            let pool = ServerPool::start(
                agent_rpc::Pool::new(None, &tasks),
                members,
                "dc1".to_owned(),
                "x".to_owned(),
                &tasks,
            );
            pool.prefer(pool.address_of("10000").expect("a server"));
            for _ in 0..10 {
                pool.rebalance().await;
                assert_eq!(pool.first().expect("a server").name, expected);
            }
        }
    }

    #[tokio::test]
    async fn a_request_of_a_later_format_goes_only_to_a_server_that_announces_it() {
        let mut failed = member("failed", "consul", MemberStatus::Failed);
        failed.tags.insert("state".to_owned(), (FORMAT_MIN + 1).to_string());
        let (_, members) = watch::channel(Arc::new(vec![failed]));
        let tasks = Tasks::new();
        let pool =
            ServerPool::start(agent_rpc::Pool::new(None, &tasks), members, "dc1".to_owned(), "x".to_owned(), &tasks);
        let check = |address: &str, format: u32, expected: &str| {
            let checked = pool.check_format(address.parse().expect("an address"), format);
            let found = checked.map_or_else(|error| error.error().to_string(), |()| "sent".to_owned());
            assert_eq!(found, expected, "{address}: {format}");
        };
        check("10.0.0.1:8300", FORMAT_MIN + 1, "sent");
        check("10.0.0.1:8300", FORMAT_MIN + 2, &compatibility::unsupported("failed").to_string());
        check("10.0.0.2:8300", FORMAT_MIN, "sent");
        check("10.0.0.2:8300", FORMAT_MIN + 1, &Error::NoLeader.to_string());
    }
}
