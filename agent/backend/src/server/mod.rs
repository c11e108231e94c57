//! Executes requests on this server: reads from its own store, writes through its Raft node.
//!
//! Only the leader executes writes and reads that are not stale; `route` makes sure of that.

pub(crate) mod bootstrap;
pub(crate) mod latencies;
pub(crate) mod request_limits;
pub(crate) mod session_ttl;
pub(crate) mod token_expiry;
pub(crate) mod watches;

use std::fmt::Display;
use std::future::poll_fn;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use agent_raft::{ChangeError, Operation, Raft, WriteError};
use agent_runtime::clock;
use agent_store::command::{AclCommand, Command, KvCommand, Outcome, SessionCommand};
use agent_store::{Store, TooLarge, Topic};
use futures_util::FutureExt;
use parking_lot::Mutex;
use rand::rngs::SmallRng;
use rand::{Rng, SeedableRng};
use shared_acl::{Authorizer, ReadFilter};
use shared_api::operator::OperatorHealth;
use shared_events::{RaftPeer, RaftState, Role};
use shared_go::duration;
use shared_time::{Moment, WallTime};
use tokio::sync::{Semaphore, SemaphorePermit, watch};
use tokio::time::timeout;
use uuid::Uuid;

use crate::acl::identity::{Grant, Permissions};
use crate::acl::permission::Permission;
use crate::authority::Signing;
use crate::authorization::{self, Decision};
use crate::calls::Read;
use crate::incoming::MethodError;
use crate::logins::Logins;
use crate::replication::Report;
use crate::reply_cache::ReplyCache;
use crate::routing::exchange::Reading;
use crate::routing::federation::Federation;
use crate::routing::route::{AttemptError, LocalRole};
use crate::server::latencies::Latencies;
use crate::server::request_limits::{Limiter, Throttled};
use crate::server::token_expiry::date_tokens;
use crate::server::watches::WAITING_MAX;
use crate::session_timers::SessionTimers;
use crate::snapshot_export::Exports;
use crate::wire::{Request, Response, compatibility};
use crate::{
    Consistency, Error, JITTER_FRACTION, LazyAnswer, Options, Peer, PeerSelector, RaftPeers, Reply, SharedWatch,
    Status, Watches, writes,
};

/// Consul gives an append 30 seconds. Later its outcome is unknown here.
const WRITE_TIME_MAX: Duration = Duration::from_secs(30);
/// Writes of clients that one server has in progress. Thousands at once would keep Raft from its heartbeats.
const WRITES_MAX: usize = 256;

#[derive(Clone)]
pub(crate) struct LocalServer {
    raft: Raft,
    state: watch::Receiver<RaftState>,
    watches: Watches,
    servers: crate::ServerPool,
    options: Options,
    /// The last term that this server led in and in which it applied everything acknowledged before.
    caught_up_term: Arc<AtomicU64>,
    rng: Arc<Mutex<SmallRng>>,
    /// The latest health report, and the term in which this server led when it was made.
    health: Arc<watch::Sender<Option<(u64, OperatorHealth)>>>,
    latencies: Latencies,
    exports: Exports,
    write_permits: Arc<Semaphore>,
    pub(crate) limiter: Limiter,
    pub(crate) logins: Arc<Logins>,
    pub(crate) replies: Arc<ReplyCache>,
    pub(crate) signing: Arc<Signing>,
    pub(crate) federation: OnceLock<Arc<Federation>>,
    pub(crate) replication: Arc<Mutex<Report>>,
    /// Permits another first token. Not set in tests.
    pub(crate) reset_file: OnceLock<PathBuf>,
}

fn millis(span: Duration) -> f64 {
    span.as_secs_f64() * 1_000.0
}

impl LocalServer {
    pub(crate) fn new(raft: Raft, watches: Watches, servers: crate::ServerPool, options: Options) -> Self {
        let state = raft.state();
        let (health, _) = watch::channel(None);
        Self {
            raft,
            state,
            watches,
            servers,
            options,
            caught_up_term: Arc::default(),
            rng: Arc::new(Mutex::new(SmallRng::from_os_rng())),
            health: Arc::new(health),
            latencies: Latencies::new(),
            exports: Exports::default(),
            write_permits: Arc::new(Semaphore::new(WRITES_MAX)),
            limiter: Limiter::default(),
            logins: Arc::default(),
            replies: Arc::default(),
            signing: Arc::default(),
            federation: OnceLock::new(),
            replication: Arc::default(),
            reset_file: OnceLock::new(),
        }
    }

    /// Waits until a client's write may begin, and refuses it at `hold_until`.
    pub(crate) async fn write_permit(&self, hold_until: Moment) -> Result<SemaphorePermit<'_>, Error> {
        let turn = match self.write_permits.try_acquire() {
            Ok(turn) => Some(turn),
            Err(_) => timeout(hold_until.since(clock::now()), self.write_permits.acquire())
                .boxed()
                .await
                .ok()
                .and_then(Result::ok),
        };
        turn.ok_or_else(|| {
            metrics::counter!("quorate.rpc.writes_refused").increment(1);
            Throttled::Elsewhere.into()
        })
    }

    /// Executes a write or the request of an operator, if its sender has the permission. `hold_until` is the deadline for
    /// a leader.
    pub(crate) async fn execute(
        &self,
        request: &Request,
        hold_until: Moment,
        permissions: Permissions<'_>,
    ) -> Result<Response, AttemptError> {
        if permissions.is_secondary() && authorization::is_bootstrap(request) {
            tracing::warn!(
                target: "agent.server.acl",
                "ACL bootstrap refused: primary_datacenter names another datacenter, which has the first token"
            );
            // Consul: the text.
            return Err(refused(MethodError::AclDisabled));
        }
        if permissions.is_secondary() && authorization::makes_global_logins(request, &self.store()) {
            return Err(refused(
                "Invalid Auth Method: TokenLocality 'global' can only be used in the primary datacenter",
            ));
        }
        let permissions = if authorization::is_public(request) { Permissions::ALL } else { permissions };
        let view = self.store();
        let authorizer = permissions.authorizer(&view).map_err(AttemptError::Permanent)?;
        match authorizer.as_ref().map_or(Decision::Allowed, |token| authorization::decide(request, &view, token)) {
            Decision::Allowed => {}
            Decision::Denied(denial) => return Err(AttemptError::Permanent(denial.into())),
            Decision::Refused(reason) => return Err(refused(reason)),
            Decision::Outcome(outcome) => return Ok(Response::Written { index: 0, outcome }),
        }
        let adapted = permissions.is_secondary().then(|| request.keeping_replicated_acls(&view)).flatten();
        self.execute_allowed(adapted.as_deref().unwrap_or(request), hold_until, authorizer.as_deref()).await
    }

    async fn execute_allowed(
        &self,
        request: &Request,
        hold_until: Moment,
        authorizer: Option<&Authorizer>,
    ) -> Result<Response, AttemptError> {
        match request {
            Request::Read { .. } | Request::Call { .. } | Request::WithToken { .. } | Request::ExecuteQuery { .. } => {
                Err(refused("the request is not a write"))
            }
            Request::Write(command) => {
                let written = match command {
                    Command::Acl(acl) => match &**acl {
                        AclCommand::Bootstrap { accessor, secret, .. } => {
                            self.bootstrap(*accessor, secret.clone()).boxed().await?
                        }
                        AclCommand::Login(login) => {
                            self.until_consistent(Consistency::Default, hold_until).await?;
                            self.write(self.complete(login).boxed().await?.into()).boxed().await?
                        }
                        _ => self.write(command.clone()).boxed().await?,
                    },
                    _ => self.write(command.clone()).boxed().await?,
                };
                Ok(match (written, authorizer) {
                    (Response::Written { index, outcome }, Some(token)) => {
                        Response::Written { index, outcome: writes::change(command).filter(outcome, token) }
                    }
                    (written, _) => written,
                })
            }
            Request::RaftPeers { .. } => Ok(Response::RaftPeers(self.raft_peers())),
            Request::Replication => Ok(Response::Replication(Box::new(self.replication.lock().status()))),
            Request::Operate(operation) => self.operate(*operation).boxed().await,
            Request::RemovePeer(peer) => self.remove_peer(peer).boxed().await,
            Request::Health => self.health(hold_until).boxed().await,
            Request::OpenSnapshot { stale } => {
                let consistency = if *stale { Consistency::Stale } else { Consistency::Default };
                self.open_snapshot(consistency, hold_until).boxed().await
            }
            Request::ReadSnapshot { id, number } => {
                let chunk = self.exports.read(*id, *number).boxed().await;
                chunk.map(Response::SnapshotChunk).map_err(refused)
            }
            Request::RenewSession(id) => self.renew_session(*id, hold_until).boxed().await,
            Request::Login(login) => {
                self.until_consistent(Consistency::Default, hold_until).await?;
                self.login(login).boxed().await
            }
            Request::Ca(request) => {
                self.until_consistent(Consistency::Default, hold_until).await?;
                self.execute_ca(request, authorizer).boxed().await
            }
        }
    }

    /// Executes a read, for as much of its reply as the sender may read.
    pub(crate) async fn read<R: Read>(
        &self,
        reading: &Reading<'_, R>,
        hold_until: Moment,
        permissions: Permissions<'_>,
    ) -> Result<Reply<LazyAnswer<R>>, AttemptError> {
        let Reading { call, options, shared } = *reading;
        let grant = |view: &Store| permissions.grant(view, call.permission()).map_err(AttemptError::Permanent);
        if let Err(error) = call.check_size(&self.store()) {
            // An unknown token learns nothing of the state.
            grant(&self.store())?;
            return Err(too_large(error));
        }
        if options.min_index > 0 {
            // Refuses a blocking query before it waits.
            grant(&self.store())?;
        }
        self.until_consistent(options.consistency, hold_until).await?;
        let has_changed = || call.has_changed(&self.store(), options.min_index);
        if options.min_index > 0 && !has_changed() {
            self.until_changed(call.topic(), &has_changed, options.wait, shared).await?;
        }
        let view = self.store();
        let ((known_leader, last_contact_ms), index) = (self.contact(), call.index(&view));
        // Asked after the wait: a token may have lost its permissions meanwhile.
        let (answer, is_filtered) = match grant(&view)? {
            Grant::Whole => (LazyAnswer::Pending { view, call: call.clone() }, false),
            Grant::Part { token, selection } => {
                let filter = ReadFilter::new(&token);
                let mut part = call.filter(&view, &filter).map_err(AttemptError::Permanent)?;
                if let Some(selection) = selection {
                    R::select(&mut part, &selection);
                }
                call.drop_expired(&mut part, clock::wall());
                (LazyAnswer::Ready(part), filter.is_filtered())
            }
        };
        Ok(Reply { index, answer, known_leader, last_contact_ms, is_filtered })
    }

    /// Returns once this server may answer with this consistency.
    async fn until_consistent(&self, consistency: Consistency, hold_until: Moment) -> Result<(), AttemptError> {
        match consistency {
            Consistency::Stale if !self.has_state() => {
                self.until_state(hold_until).boxed().await.map_err(AttemptError::Permanent)?;
            }
            Consistency::Default | Consistency::Consistent if !self.is_caught_up(consistency) => {
                self.barrier(hold_until).boxed().await?;
            }
            _ => {}
        }
        Ok(())
    }

    /// Returns once the reply of a blocking query has changed, or its wait is over.
    async fn until_changed(
        &self,
        topic: Topic,
        has_changed: &(dyn Fn() -> bool + Sync),
        wait: Duration,
        shared: Option<&Arc<dyn SharedWatch>>,
    ) -> Result<(), AttemptError> {
        let watch = self.watches.watch(topic);
        let watch = watch.ok_or(AttemptError::Permanent(Error::TooManyWaiting(WAITING_MAX)))?;
        let change = async {
            loop {
                // Subscribed before the state is read, so that no change between the two is missed.
                let changed = watch.changed();
                let followed = shared.filter(|shared| Arc::clone(shared).follows_another());
                if has_changed() {
                    shared.into_iter().for_each(|shared| shared.on_change());
                    return;
                }
                match followed {
                    Some(shared) => poll_fn(|cx| shared.poll_released(cx)).await,
                    None => changed.await,
                }
            }
        };
        // A blocking query whose wait is over returns the current answer.
        let _ = timeout(self.wait(wait), change).await;
        Ok(())
    }

    async fn open_snapshot(&self, consistency: Consistency, hold_until: Moment) -> Result<Response, AttemptError> {
        self.until_consistent(consistency, hold_until).await?;
        let state = self.state.borrow().clone();
        let (id, index) = self.exports.open(self.raft.store(), &state).await.map_err(refused)?;
        let (known_leader, last_contact_ms) = self.contact();
        Ok(Response::SnapshotOpened { server: self.id(), id, index, known_leader, last_contact_ms })
    }

    pub(crate) fn exports(&self) -> &Exports {
        &self.exports
    }

    pub(crate) fn datacenter(&self) -> &str {
        self.servers.datacenter()
    }

    pub(crate) fn id(&self) -> Uuid {
        self.raft.id()
    }

    async fn operate(&self, operation: Operation) -> Result<Response, AttemptError> {
        let done = self.raft.operate(operation, self.options.rpc_hold_timeout).await;
        done.map(Response::Operated).map_err(|error| match error {
            ChangeError::NotLeader => AttemptError::NotApplied(Error::NotLeader),
            ChangeError::Busy | ChangeError::Refused(_) => AttemptError::Permanent(Error::Refused(error.to_string())),
            ChangeError::Unknown(reason) => AttemptError::Permanent(Error::OutcomeUnknown(reason)),
        })
    }

    async fn remove_peer(&self, peer: &PeerSelector) -> Result<Response, AttemptError> {
        let (field, wanted) = match peer {
            PeerSelector::Id(id) => ("id", id),
            PeerSelector::Address(address) => ("address", address),
        };
        let matches = |peer: &&RaftPeer| if field == "id" { peer.id == *wanted } else { peer.address == *wanted };
        let id = self.state.borrow().peers.iter().find(matches).and_then(|peer| peer.id.parse::<uuid::Uuid>().ok());
        match id {
            Some(id) => self.operate(Operation::Remove(id.as_u128())).await,
            None => {
                let text = format!("{field} {wanted:?} was not found in the Raft configuration");
                Err(AttemptError::Permanent(Error::Refused(text)))
            }
        }
    }

    pub(crate) fn publish_health(&self, term: u64, health: OperatorHealth) {
        let followers = health.servers.iter().filter(|server| !server.leader);
        // Skips servers that do not answer: their `last_contact` is not a duration.
        let contacts = followers.filter_map(|server| duration::parse(&server.last_contact).ok());
        contacts.for_each(|contact| self.latencies.last_contact.record(millis(contact)));
        self.health.send_replace(Some((term, health)));
    }

    /// The health report of the current term. Waits for the first one of a new leader.
    async fn health(&self, hold_until: Moment) -> Result<Response, AttemptError> {
        let term = self.state.borrow().term;
        let mut reports = self.health.subscribe();
        let current = reports.wait_for(|report| report.as_ref().is_some_and(|(of, _)| *of >= term));
        let report = timeout(hold_until.since(clock::now()), current).await.ok().and_then(Result::ok);
        let health = report.and_then(|report| report.as_ref().map(|(_, health)| health.clone()));
        health.map(Response::Health).ok_or(AttemptError::NotApplied(Error::NoLeader))
    }

    /// Returns the session, whose TTL starts again. Writes nothing to the log.
    async fn renew_session(&self, id: Uuid, hold_until: Moment) -> Result<Response, AttemptError> {
        if !self.is_caught_up(Consistency::Default) {
            self.barrier(hold_until).await?;
        }
        // A deposed leader that does not know it yet must not promise anything: its successor counts from its election.
        if !self.raft.has_lease() {
            return Err(AttemptError::NotApplied(Error::NotLeader));
        }
        let session = self.store().session(id).filter(|session| self.watches.session_timers().renew(session));
        Ok(Response::Session(session))
    }

    pub(crate) fn acl_changes(&self) -> watch::Receiver<()> {
        self.watches.acl_changes()
    }

    pub(crate) fn session_timers(&self) -> &SessionTimers {
        self.watches.session_timers()
    }

    /// Refuses a command that not every server of the cluster can read. Once such a command was applied, all can.
    fn check_servers(&self, format: u32) -> Result<(), Error> {
        if format <= self.store().format() {
            return Ok(());
        }
        let peers = &self.state.borrow().peers;
        compatibility::check_servers(format, &self.raft.id().to_string(), peers, |id| self.servers.format_of(id))
    }

    pub(crate) async fn write(&self, mut command: Command) -> Result<Response, AttemptError> {
        date_tokens(&mut command, &self.store(), clock::wall());
        if self.check_servers(command.format()).is_err() {
            command.drop_optional_fields();
            self.check_servers(command.format()).map_err(AttemptError::Permanent)?;
        }
        let (start, latency) = (clock::now(), self.latencies.of(&command));
        let key = match &command {
            Command::Kv(KvCommand::Lock(fields)) => fields.key.clone(),
            _ => String::new(),
        };
        if let Command::Session(SessionCommand::Create(session)) = &command
            && let Some(reason) = session_ttl::fault(&session.ttl, self.options.session_ttl_min)
        {
            return Err(AttemptError::Permanent(Error::Refused(reason)));
        }
        self.store().check_command(&command).map_err(too_large)?;
        match timeout(WRITE_TIME_MAX, self.raft.write(command)).await {
            Ok(Ok((_, Outcome::Refused(reason)))) => Err(AttemptError::Permanent(Error::Refused(reason))),
            Ok(Ok((index, outcome))) => {
                latency.into_iter().for_each(|latency| latency.record(millis(clock::now().since(start))));
                let outcome = match outcome {
                    Outcome::LockDelayed { until } => {
                        let expire_time = WallTime::from_micros(until);
                        tracing::warn!(
                            target: "agent.server.kvs", { key = %key, expire_time = %expire_time },
                            "Rejecting lock of key due to lock-delay"
                        );
                        Outcome::Cas(false)
                    }
                    outcome => outcome,
                };
                Ok(Response::Written { index: self.raft.store().index_of_entry(index), outcome })
            }
            // Never appended, so a retry cannot apply it twice.
            Ok(Err(WriteError::NotLeader)) => Err(AttemptError::NotApplied(Error::NotLeader)),
            Ok(Err(WriteError::NoSpace(reason))) => Err(AttemptError::Permanent(Error::Refused(reason))),
            Ok(Err(WriteError::Unknown(reason))) => Err(AttemptError::MaybeApplied(Error::OutcomeUnknown(reason))),
            Err(_) => {
                let reason = format!("no answer from Raft within {} s", WRITE_TIME_MAX.as_secs());
                Err(AttemptError::MaybeApplied(Error::OutcomeUnknown(reason)))
            }
        }
    }

    pub(crate) fn role(&self) -> LocalRole {
        role(&self.state.borrow())
    }

    /// The address of a server in the Raft configuration.
    pub(crate) fn address_of(&self, id: &str) -> Option<SocketAddr> {
        let state = self.state.borrow();
        state.peers.iter().find(|peer| peer.id == id).and_then(|peer| peer.address.parse().ok())
    }

    /// Returns once this server's role is no longer `before`.
    pub(crate) async fn role_changed(&self, before: &LocalRole) {
        let mut states = self.state.clone();
        if states.wait_for(|state| role(state) != *before).await.is_err() {
            // Raft has stopped: the role never changes again.
            std::future::pending::<()>().await;
        }
    }

    /// Returns once a server other than `id` leads.
    pub(crate) async fn leader_replaced(&self, id: &str) {
        let mut states = self.state.clone();
        let is_other = |state: &RaftState| state.leader_id.as_deref().is_some_and(|leader| leader != id);
        if states.wait_for(is_other).await.is_err() {
            std::future::pending::<()>().await;
        }
    }

    pub(crate) fn status(&self) -> Status {
        let raft = self.state.borrow().clone();
        let leader = match &raft.leader_id {
            Some(id) if knows_leader(&raft) => {
                raft.peers.iter().find(|peer| peer.id == *id).map(|peer| peer.address.clone()).unwrap_or_default()
            }
            _ => String::new(),
        };
        let peers = raft.peers.iter().filter(|peer| peer.voter).map(|peer| peer.address.clone()).collect();
        Status { raft: Some(raft), leader, peers }
    }

    fn raft_peers(&self) -> RaftPeers {
        let Status { raft, leader, .. } = self.status();
        let (peers, leader_id) = raft.map(|raft| (raft.peers, raft.leader_id)).unwrap_or_default();
        let leader_id = leader_id.filter(|_| !leader.is_empty());
        let peer = |peer: RaftPeer| Peer {
            is_leader: leader_id.as_ref() == Some(&peer.id),
            id: peer.id,
            name: peer.node,
            address: peer.address,
            is_voter: peer.voter,
        };
        RaftPeers { peers: peers.into_iter().map(peer).collect(), leader }
    }

    pub(crate) fn revalidate(&self, call: &impl Read, index: u64, permissions: Permissions<'_>) -> Option<u64> {
        let is_same = self.has_state() && call.index(&self.store()) == index;
        (is_same && self.reads_whole(call.permission(), permissions)).then(|| self.contact().1)
    }

    /// Whether the token may read the whole answer, as the agent itself does.
    pub(crate) fn reads_whole(&self, permission: Permission<'_>, permissions: Permissions<'_>) -> bool {
        matches!(permissions.grant(&self.store(), permission), Ok(Grant::Whole))
    }

    pub(crate) fn store(&self) -> Arc<Store> {
        self.raft.store()
    }

    /// Whether a leader is known, and otherwise the milliseconds since the last contact with one.
    fn contact(&self) -> (bool, u64) {
        if knows_leader(&self.state.borrow()) {
            return (true, 0);
        }
        let silence = clock::now().since(self.raft.last_contact().unwrap_or_default());
        (false, u64::try_from(silence.as_millis()).unwrap_or(u64::MAX))
    }

    /// Whether this leader may answer a read of that consistency without a [`Self::barrier`].
    fn is_caught_up(&self, consistency: Consistency) -> bool {
        // A new leader may not have applied yet what an earlier one acknowledged.
        let term = self.state.borrow().term;
        consistency == Consistency::Default && self.caught_up_term.load(Ordering::Acquire) == term
    }

    /// Returns once this leader is confirmed by a quorum and has applied everything acknowledged before.
    async fn barrier(&self, hold_until: Moment) -> Result<(), AttemptError> {
        let term = self.state.borrow().term;
        let start = clock::now();
        match timeout(hold_until.since(start), self.raft.barrier()).await {
            Ok(Ok(())) => {
                self.latencies.consistent_read.record(millis(clock::now().since(start)));
                self.caught_up_term.fetch_max(term, Ordering::AcqRel);
                Ok(())
            }
            Ok(Err(_)) => Err(AttemptError::NotApplied(Error::NotLeader)),
            Err(_) => Err(AttemptError::NotApplied(Error::NoLeader)),
        }
    }

    // Consul: a server that never was part of a cluster answers no stale reads either.
    fn has_state(&self) -> bool {
        has_joined_cluster(&self.state.borrow())
    }

    async fn until_state(&self, hold_until: Moment) -> Result<(), Error> {
        let mut states = self.state.clone();
        let ready = timeout(hold_until.since(clock::now()), states.wait_for(has_joined_cluster)).await;
        ready.map_err(|_| Error::NoLeader)?.map(|_| ()).map_err(|_| Error::NoLeader)
    }

    /// The wait of a blocking query with its jitter.
    fn wait(&self, requested: Duration) -> Duration {
        let wait = self.options.wait(requested);
        let share: f64 = self.rng.lock().random();
        wait + (wait / JITTER_FRACTION).mul_f64(share)
    }
}

pub(crate) fn refused(reason: impl Display) -> AttemptError {
    AttemptError::Permanent(Error::Refused(reason.to_string()))
}

fn too_large(error: TooLarge) -> AttemptError {
    metrics::counter!("quorate.backend.too_large").increment(1);
    refused(error)
}

fn role(state: &RaftState) -> LocalRole {
    match (state.role, &state.leader_id) {
        (Role::Leader, _) => LocalRole::Leader { confirmed: state.confirmed },
        (_, leader) => LocalRole::Follower { leader: leader.clone() },
    }
}

fn has_joined_cluster(state: &RaftState) -> bool {
    state.applied > 0 || knows_leader(state)
}

/// A leader that lost its quorum still has the role of one, so its own claim counts only when confirmed.
fn knows_leader(state: &RaftState) -> bool {
    state.leader_id.is_some() && (state.role != Role::Leader || state.confirmed)
}
