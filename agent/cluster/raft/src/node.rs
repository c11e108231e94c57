//! One Raft server: starts openraft on the opened log and state, writes and reads. The agent opens it, and `backend`
//! writes and reads through it.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::Duration;

use agent_rpc::{Handler, Pool};
use agent_runtime::tasks::Tasks;
use agent_runtime::{arrival, clock};
use agent_store::Store;
use agent_store::command::{Command, EncodedCommand, Outcome, RestoreCommand};
use futures_util::future::BoxFuture;
use openraft::async_runtime::WatchReceiver as _;
use openraft::errors::{ClientWriteError, LinearizableReadError, RaftError};
use openraft::raft::linearizable_read::LinearizerOption;
use openraft::{ReadPolicy, ServerState, SnapshotPolicy};
use parking_lot::Mutex;
use shared_events::{RaftEvent, RaftState, Role, WritePosition};
use shared_time::{Moment, WallTime, millis};
use tokio::sync::{Mutex as AsyncMutex, Semaphore, mpsc, watch};
use tokio_util::sync::CancellationToken;

use super::bootstrap::Seed;
use super::bootstrap::initialize::Initializer;
use super::election::campaign;
use super::election::observations::Observations;
use super::election::observer::{self, ObservedServer};
use super::election::peer_liveness::PeerMonitor;
use super::election::timing::{LEASE_CEILING, Timing};
use super::election::voting::Voter;
use super::lag::Lag;
use super::late_writes::{self, InFlight, LateWrites};
use super::membership::changes::{ChangeError, Reconfiguration};
use super::membership::data_loss::Admission;
use super::membership::maintenance::Maintenance;
use super::membership::operator::Operation;
use super::open::{self, Storage};
use super::proposal_queue::ProposalQueue;
use super::read_index::ReadIndex;
use super::storage::OpenRaft;
use super::storage::compaction::Compaction;
use super::storage::entry_time::EntryClock;
use super::storage::log::{LogStore, NoSpace};
use super::storage::snapshot::Snapshots;
use super::storage::state_machine::{PublishedStore, StateMachine};
use super::transport::client::ClientFactory;
use super::transport::copy_probe::CopyProbe;
use super::transport::forward;
use super::transport::incoming_snapshot::IncomingSnapshot;
use super::transport::server::Server;
use super::types::{LogId, Membership, Peer, ServerId, StoredMembership, consul_index};
use super::{
    GossipServer, Lineage, Notice, OnApplied, OpenError, Options, Retention, WriteError, command_size, disk_faults,
    recovery, send_notice,
};

/// Bytes of commands being replicated at once; further writers wait. The log has to allocate this much ahead, and
/// writes no more with one sync.
const IN_FLIGHT_BYTES_MAX: u32 = 8 << 20;
/// Writes wait this long after the disk has become full, since compaction or a new leader may help them.
const FULL_DISK_GRACE: Duration = Duration::from_secs(2);

/// A Raft server; clones share it.
#[derive(Clone)]
pub struct Raft {
    inner: Arc<Inner>,
}

struct Inner {
    id: ServerId,
    core: OpenRaft,
    log: LogStore,
    published: Arc<PublishedStore>,
    state: watch::Receiver<RaftState>,
    proposals: ProposalQueue,
    read_index: ReadIndex,
    entry_clock: Mutex<EntryClock>,
    stall: disk_faults::Stall,
    in_flight: Semaphore,
    applies: metrics::Counter,
    commit_time: metrics::Histogram,
    voter: Voter,
    first_step: FirstStep,
    has_started_with_log: bool,
    is_survivor: bool,
    observed: Observations,
    notices: mpsc::Sender<Notice>,
    initializer: Initializer,
    reconfiguration: Reconfiguration,
    incoming: Arc<AsyncMutex<IncomingSnapshot>>,
    /// Cancelled when Raft is stopped on purpose.
    stopping: CancellationToken,
    retention: watch::Sender<Retention>,
    tasks: Tasks,
}

/// The action of [`Raft::start_first_election`].
#[derive(Debug, PartialEq, Eq)]
enum FirstStep {
    /// Forms a cluster of this server alone.
    Initialize(BTreeMap<ServerId, Peer>),
    /// Starts an election at once, as the only voter.
    Elect,
    /// Waits for other servers.
    Follow,
}

impl Raft {
    /// Opens the log, restores the state and starts taking part. The only voter starts an election at once.
    pub async fn open(
        options: Options,
        tasks: &Tasks,
        notices: mpsc::Sender<Notice>,
        on_applied: OnApplied,
    ) -> Result<Self, OpenError> {
        let raft = Self::prepare(options, None, Pool::new(None, tasks), tasks, notices, on_applied).await?;
        raft.start_first_election().await?;
        Ok(raft)
    }

    /// Like [`Raft::open`], but without the election, for a caller that has to be ready to lead first. Other servers
    /// reach this one once [`Raft::handler`] is served.
    pub fn prepare(
        options: Options,
        seed: Option<Seed>,
        pool: Pool,
        tasks: &Tasks,
        notices: mpsc::Sender<Notice>,
        on_applied: OnApplied,
    ) -> BoxFuture<'_, Result<Self, OpenError>> {
        Box::pin(async move {
            let storage = Storage { seed, ..open::open(&options, tasks).await? };
            Self::prepare_on(storage, options, pool, tasks, notices, on_applied).await
        })
    }

    /// [`Raft::prepare`] on storage that was just opened.
    async fn prepare_on(
        storage: Storage,
        options: Options,
        pool: Pool,
        tasks: &Tasks,
        notices: mpsc::Sender<Notice>,
        on_applied: OnApplied,
    ) -> Result<Self, OpenError> {
        let id = ServerId::from(options.node_id);
        let own = Peer { name: options.node_name.clone(), address: options.address.clone() };
        let Storage { log, snapshots, incoming, agreement, seed, is_recovered, is_survivor } = storage;
        let takeover = seed.as_ref().map(|seed| seed.takeover.clone());
        let published = Arc::new(seed.map(|seed| PublishedStore::with_seed(seed.store)).unwrap_or_default());
        let timing = Timing::new(options.multiplier);
        let observed = Observations {
            lag: published.lag.clone(),
            timing: timing.clone(),
            ..Observations::new(id, own.clone(), notices.clone())
        };
        let clients = ClientFactory {
            id,
            pool: pool.clone(),
            observed: observed.clone(),
            log: log.clone(),
            published: Arc::clone(&published),
        };
        let on_applied = sharing_cluster_id(on_applied, pool.clone());
        let machine = StateMachine::new(Arc::clone(&published), on_applied, Arc::clone(&snapshots));
        let core = OpenRaft::new(id, Arc::new(openraft_config(&timing)?), clients.clone(), log.clone(), machine)
            .await
            .map_err(|e| OpenError::Damaged(format!("start Raft: {e}")))?;
        let (membership, term, first_step) = first_step(&core, id, &own, options.bootstrap).await?;
        let stopping = CancellationToken::new();
        let retention = watch::Sender::new(options.retention);
        let maintenance = maintenance(&options, &core, retention.subscribe(), &snapshots, &stopping, tasks);
        let is_disk_slow = disk_faults::watch_slowness(&log, tasks);
        let context =
            observer::Context { maintenance, observed: observed.clone(), is_disk_slow, notices: notices.clone() };
        let state = observer::start(ObservedServer { id, peer: own }, context, &membership, term, tasks);
        let copy_probe = CopyProbe { id, pool: pool.clone(), observed: observed.clone() };
        tasks.spawn_until_end("raft-copy-probe", copy_probe.clone().run());
        PeerMonitor { log: log.clone(), id, pool: pool.clone(), observed: observed.clone() }
            .start(state.clone(), tasks);
        let voter = Voter::new(id, core.clone(), observed.clone());
        let campaigns = tasks.token().child_token();
        campaign::start(voter.clone(), clients, copy_probe, is_recovered, campaigns.clone(), tasks);
        start_storage_tasks(&options, &core, &log, Arc::clone(&snapshots), retention.subscribe(), &state, tasks);
        let peers = observed.peers.clone();
        let lost_voters = observed.lost_voters.clone();
        let reconfiguration = Reconfiguration {
            core: core.clone(),
            pool,
            state: state.clone(),
            peers,
            lost_voters,
            timing,
            contact: observed.contact.clone(),
            campaigns,
            removal: Arc::default(),
        };
        observed.replicas.start(id, options.dir.clone(), reconfiguration.clone(), tasks).await;
        let inner = Inner {
            stall: disk_faults::start(reconfiguration.clone(), log.clone(), tasks),
            id,
            log,
            initializer: Initializer {
                core: core.clone(),
                state: state.clone(),
                agreement,
                observed: observed.clone(),
                published: Arc::clone(&published),
                snapshots,
                takeover,
            },
            published,
            proposals: ProposalQueue::start(core.clone(), tasks),
            core,
            state,
            read_index: ReadIndex::default(),
            entry_clock: Mutex::default(),
            in_flight: Semaphore::new(IN_FLIGHT_BYTES_MAX as usize),
            applies: metrics::counter!("consul.raft.apply"),
            commit_time: metrics::histogram!("consul.raft.commitTime"),
            voter,
            has_started_with_log: membership.log_id().is_some() && !matches!(first_step, FirstStep::Initialize(_)),
            is_survivor,
            first_step,
            observed,
            notices,
            reconfiguration,
            incoming: Arc::new(AsyncMutex::new(incoming)),
            stopping,
            retention,
            tasks: tasks.clone(),
        };
        Ok(Self { inner: Arc::new(inner) })
    }

    /// Starts an election now if this server is the only voter: no other server can lead or refuse its vote.
    pub fn start_first_election(&self) -> BoxFuture<'_, Result<(), OpenError>> {
        Box::pin(async move {
            let inner = &self.inner;
            if inner.first_step == FirstStep::Follow {
                return Ok(());
            }
            inner.observed.elections.set_cause("the only voter");
            match &inner.first_step {
                FirstStep::Initialize(members) => {
                    inner.initializer.initialize(members.clone()).await.map_err(|e| e.to_string())
                }
                FirstStep::Elect | FirstStep::Follow => {
                    inner.core.trigger().elect(false).await.map_err(|e| e.to_string())
                }
            }
            .map_err(|e| OpenError::Refused(format!("stand for election: {e}")))
        })
    }

    /// Whether this server has stored an entry or a snapshot.
    pub fn has_log(&self) -> bool {
        // openraft publishes its first metrics only after the start.
        self.inner.has_started_with_log || self.inner.core.metrics().borrow_watched().last_log_index.is_some()
    }

    /// Whether this server's own data has been recovered with `peers.json`.
    pub fn is_survivor(&self) -> bool {
        self.inner.is_survivor
    }

    pub fn lineage(&self) -> Lineage {
        self.inner.published.lineage()
    }

    /// Returns the last write of a user that this server has stored, committed or not. Also works after the shutdown.
    pub fn last_logged_write(&self) -> BoxFuture<'_, std::io::Result<WritePosition>> {
        Box::pin(self.inner.published.last_logged_write(&self.inner.log))
    }

    /// Whether this server is the whole cluster, and elects itself at the start.
    pub fn starts_alone(&self) -> bool {
        self.inner.first_step != FirstStep::Follow && self.inner.state.borrow().peers.len() <= 1
    }

    /// Replicates and applies a command. Returns its index (Consul's count) and the store's outcome.
    pub fn write(&self, command: Command) -> BoxFuture<'_, Result<(u64, Outcome), WriteError>> {
        self.write_encoded(command.into())
    }

    /// Like [`Raft::write`], for a command that may be encoded already.
    pub fn write_encoded(&self, command: EncodedCommand) -> BoxFuture<'_, Result<(u64, Outcome), WriteError>> {
        Box::pin(async move {
            let inner = &self.inner;
            if !inner.reconfiguration.has_lease() {
                return Err(WriteError::NotLeader);
            }
            let size = command_size(&command);
            let permit = inner.in_flight.acquire_many(size.min(IN_FLIGHT_BYTES_MAX)).await;
            let permit = permit.map_err(|_| WriteError::NotLeader)?;
            // A server in quarantine takes no writes, since a write's permission and outcome come from the leader's
            // state.
            if self.is_quarantined() {
                return Err(WriteError::NotLeader);
            }
            let mut stall = inner.stall.clone();
            if let Some(cause) = stall.borrow_and_update().as_ref() {
                metrics::counter!("quorate.raft.refused_no_space").increment(1);
                return Err(WriteError::NoSpace(format!("{cause}; nothing was written")));
            }
            let in_flight = IN_FLIGHT_BYTES_MAX as usize - inner.in_flight.available_permits();
            self.until_space(u64::from(size).max(in_flight as u64)).await?;
            let arrival = arrival::current();
            let leased_term = || self.leading_term().filter(|_| inner.reconfiguration.has_lease());
            let (pending, turn) = match LateWrites::admit(&inner.published, &command, arrival, leased_term).await? {
                late_writes::Admission::Admitted(pending, turn) => (pending, turn),
                late_writes::Admission::Answered(index, outcome) => return Ok((index, outcome)),
            };
            let Some(term) = self.leading_term() else {
                pending.into_iter().for_each(InFlight::finish);
                return Err(WriteError::NotLeader);
            };
            let restored_index = match command.bare() {
                Command::Restore(
                    RestoreCommand::Commit { last_index, .. } | RestoreCommand::CommitInSecondary { last_index, .. },
                ) => Some(*last_index),
                _ => None,
            };
            let proposal = inner.published.late_writes.propose(term, self.entry_time(), command, arrival);
            let is_concurrent = in_flight > permit.num_permits();
            let start = clock::now();
            let written = tokio::select! {
                biased;
                written = inner.proposals.write(proposal, is_concurrent, turn) => written,
                Ok(cause) = stall.wait_for(Option::is_some) => {
                    return Err(WriteError::Unknown(cause.as_deref().unwrap_or_default().to_owned()));
                }
            };
            pending.into_iter().for_each(InFlight::finish);
            match written.map_err(|stopped| WriteError::Unknown(stopped.to_string()))? {
                Ok(written) => {
                    inner.applies.increment(1);
                    inner.commit_time.record(clock::now().since(start).as_secs_f64() * 1_000.0);
                    // The restore is reported here and not by the state machine, which would report it again when it
                    // replays the entry after a restart.
                    if let (Some(index), Outcome::Done) = (restored_index, &written.data) {
                        send_notice(&inner.notices, Notice::Raft(RaftEvent::SnapshotRestored { index }));
                    }
                    Ok((consul_index(written.log_id.index), written.data))
                }
                // openraft returns this error only before it appends the entry, so a retry is safe.
                Err(ClientWriteError::ForwardToLeader(_)) => Err(WriteError::NotLeader),
                Err(ClientWriteError::LogEntryDiscarded(_)) => {
                    Err(WriteError::Unknown("another server became the leader".to_owned()))
                }
                Err(error) => Err(WriteError::Unknown(error.to_string())),
            }
        })
    }

    fn leading_term(&self) -> Option<u64> {
        let metrics = self.inner.core.metrics();
        let metrics = metrics.borrow_watched();
        (metrics.state == ServerState::Leader).then_some(metrics.current_term)
    }

    async fn until_space(&self, bytes: u64) -> Result<(), WriteError> {
        let log = &self.inner.log;
        let Err(full) = log.has_space(bytes, Duration::ZERO).await else { return Ok(()) };
        let grace = (full.since + FULL_DISK_GRACE).since(clock::now());
        log.has_space(bytes, grace).await.map_err(|full| self.no_space(&full))
    }

    fn no_space(&self, NoSpace { reason, remedy, .. }: &NoSpace) -> WriteError {
        if self.inner.state.borrow().role != Role::Leader {
            return WriteError::NotLeader;
        }
        metrics::counter!("quorate.raft.refused_no_space").increment(1);
        let name = self.inner.observed.peers.name_of(self.inner.id);
        WriteError::NoSpace(format!("{reason}; nothing was written: {remedy} of server {name}"))
    }

    /// Returns once [`Raft::store`] has everything that was acknowledged before the call, and this server was the
    /// leader after the call began.
    pub fn barrier(&self) -> BoxFuture<'_, Result<(), WriteError>> {
        Box::pin(async move {
            if self.inner.read_index.confirm(&self.inner.reconfiguration).await {
                return Ok(());
            }
            let lease = self.inner.observed.timing.current().lease();
            let read_index = LinearizerOption::from(ReadPolicy::ReadIndex).with_wait_timeout(lease);
            match self.inner.core.ensure_linearizable(read_index).await {
                Ok(_) => Ok(()),
                Err(RaftError::APIError(
                    LinearizableReadError::ForwardToLeader(_) | LinearizableReadError::QuorumNotEnough(_),
                )) => Err(WriteError::NotLeader),
                Err(error) => Err(WriteError::Unknown(error.to_string())),
            }
        })
    }

    /// The time of the last message of a leader, or of the last answer of a quorum to this server. `None` if there was
    /// none since the start.
    pub fn last_contact(&self) -> Option<Moment> {
        self.inner.observed.contact.latest()
    }

    /// How far [`Raft::store`] trails the leader's commits.
    pub fn lag(&self) -> Lag {
        self.inner.published.lag.read()
    }

    /// On the leader, the highest index that a reader may have seen at any server. A follower may apply it first.
    pub fn read_index(&self) -> u64 {
        self.inner.published.lag.exposed()
    }

    /// Whether [`Raft::store`] has the entry with this index.
    pub fn has_applied(&self, index: u64) -> bool {
        *self.inner.published.lag.applied().borrow() >= index
    }

    pub async fn until_applied(&self, index: u64) {
        // The sender lives as long as `self`, so this cannot fail.
        let _ = self.inner.published.lag.applied().subscribe().wait_for(|applied| *applied >= index).await;
    }

    /// The state after the last applied batch.
    pub fn store(&self) -> Arc<Store> {
        self.inner.published.store()
    }

    /// Whether [`Raft::store`] is still the initial state from `bootstrap_snapshot`. That state may be outdated if this
    /// server joins a cluster that has formed already.
    pub fn has_only_seed(&self) -> bool {
        self.inner.published.is_seed()
    }

    /// Whether [`Raft::store`] differs from the state of a majority, so that nothing may be answered from it.
    pub fn is_quarantined(&self) -> bool {
        self.inner.observed.replicas.is_quarantined()
    }

    /// Role, term, leader and indexes. Never hold the borrow across an `.await`.
    pub fn state(&self) -> watch::Receiver<RaftState> {
        self.inner.state.clone()
    }

    /// Has the leader execute `operation`. May be called on any server. Waits up to `hold` while there is no leader or
    /// another change is under way.
    pub fn operate(&self, operation: Operation, hold: Duration) -> BoxFuture<'_, Result<String, ChangeError>> {
        Box::pin(async move { forward::operate(&self.inner.reconfiguration, operation, hold).await })
    }

    /// Returns the handle by which the leader changes the configuration and transfers the leadership.
    pub fn reconfiguration(&self) -> &Reconfiguration {
        &self.inner.reconfiguration
    }

    /// Returns the handle by which Raft is first started on a server without state.
    pub fn initializer(&self) -> Initializer {
        self.inner.initializer.clone()
    }

    pub fn set_retention(&self, retention: Retention) {
        self.inner.retention.send_if_modified(|current| std::mem::replace(current, retention) != retention);
    }

    /// Refuses all writes from now on, provided that `is_unused` holds once those in progress have ended. Returns
    /// whether it does.
    pub async fn close_if(&self, is_unused: impl Fn() -> bool) -> bool {
        let in_flight = &self.inner.in_flight;
        let Ok(_all) = in_flight.acquire_many(IN_FLIGHT_BYTES_MAX).await else { return false };
        if is_unused() {
            in_flight.close();
        }
        in_flight.is_closed()
    }

    /// Stops Raft on this server, which stays in the configuration.
    pub fn shutdown(&self) -> BoxFuture<'_, ()> {
        Box::pin(async move {
            self.inner.stopping.cancel();
            self.inner.log.stop_waiting();
            if let Err(error) = self.inner.core.shutdown().await {
                tracing::error!(target: "agent.server.raft", %error, "raft did not stop in order");
            }
            self.inner.log.close().await;
        })
    }

    /// Answers the Raft messages of other servers.
    pub fn handler(&self) -> Handler {
        let inner = &self.inner;
        Server {
            id: inner.id,
            log: inner.log.clone(),
            reconfiguration: inner.reconfiguration.clone(),
            observed: inner.observed.clone(),
            voter: inner.voter.clone(),
            agreement: inner.initializer.agreement.clone(),
            published: Arc::clone(&inner.published),
            takeover: inner.initializer.takeover.clone(),
            incoming: Arc::clone(&inner.incoming),
            admission: Admission::default(),
            voter_poll: Arc::default(),
            is_installing: AtomicBool::new(false),
            is_loss_logged: AtomicBool::new(false),
            tasks: inner.tasks.clone(),
        }
        .handler()
    }

    pub fn id(&self) -> uuid::Uuid {
        uuid::Uuid::from_u128(self.inner.id.0)
    }

    /// Reaches other servers at the addresses that gossip has, where those differ from the configuration.
    pub fn follow_gossip(&self, members: watch::Receiver<Arc<Vec<GossipServer>>>, tasks: &Tasks) {
        self.inner.observed.peers.follow_gossip(members, tasks);
    }

    /// How many connections to each other server have opened: changes when a server is reached again.
    pub fn connections(&self) -> watch::Receiver<BTreeMap<uuid::Uuid, u64>> {
        self.inner.observed.peers.connections()
    }

    /// Returns once this server's data directory is known to be a copy of another live server's. From then on it takes
    /// no part in Raft. Returns true if the original has answered. Returns false if the only evidence is gossip, which
    /// may not have noticed the original's death yet.
    pub async fn until_copy(&self) -> bool {
        self.inner.observed.elections.until_copy().await
    }

    #[cfg(test)]
    pub(super) fn core(&self) -> &OpenRaft {
        &self.inner.core
    }

    /// The time that an entry would get now. Only a leader may call this, because the first call in a term starts the
    /// clock of that leadership from the wall clock.
    pub fn entry_time(&self) -> WallTime {
        let term = self.inner.state.borrow().term;
        let mut entry_clock = self.inner.entry_clock.lock();
        entry_clock.next(term, clock::now(), clock::wall(), self.inner.published.times())
    }
}

/// Gives the pool the cluster ID as soon as the state has one, so that each request names it.
fn sharing_cluster_id(on_applied: OnApplied, pool: Pool) -> OnApplied {
    Arc::new(move |store, changes| {
        pool.set_cluster_id(store.cluster_id());
        on_applied(store, changes);
    })
}

fn maintenance(
    options: &Options,
    core: &OpenRaft,
    retention: watch::Receiver<Retention>,
    snapshots: &Arc<Snapshots>,
    stopping: &CancellationToken,
    tasks: &Tasks,
) -> Maintenance {
    Maintenance {
        core: core.clone(),
        id: options.node_id.into(),
        peer: Peer { name: options.node_name.clone(), address: options.address.clone() },
        snapshots: Arc::clone(snapshots),
        retention,
        place: options.dir.as_ref().map_or_else(|| "memory".to_owned(), |dir| dir.display().to_string()),
        stopping: stopping.clone(),
        tasks: tasks.clone(),
        is_correcting: Arc::default(),
    }
}

/// Starts compaction, and the task that keeps the list of servers for an outage current.
fn start_storage_tasks(
    options: &Options,
    core: &OpenRaft,
    log: &LogStore,
    snapshots: Arc<Snapshots>,
    retention: watch::Receiver<Retention>,
    state: &watch::Receiver<RaftState>,
    tasks: &Tasks,
) {
    if let Some(dir) = options.dir.clone() {
        recovery::start_recording_peers(dir, state.clone(), tasks);
    }
    let core = core.clone();
    let log = log.clone();
    let state = state.clone();
    let seed = options.node_id.as_u64_pair().1;
    Compaction { retention, is_in_memory: options.dir.is_none(), seed, core, log, snapshots, state }.start(tasks);
}

/// Decides the [`FirstStep`] of this server. Also returns the configuration and the term of its log.
async fn first_step(
    core: &OpenRaft,
    id: ServerId,
    own: &Peer,
    bootstrap: bool,
) -> Result<(StoredMembership, u64, FirstStep), OpenError> {
    let (mut membership, term) = core
        .with_raft_state(|s| ((**s.membership_state.effective()).clone(), s.vote_ref().leader_id.term))
        .await
        .map_err(|e| OpenError::Refused(format!("read the Raft configuration: {e}")))?;
    let is_new = !core.is_initialized().await.map_err(|e| OpenError::Refused(e.to_string()))?;
    let first_step = if is_new && bootstrap {
        let members = BTreeMap::from([(id, own.clone())]);
        let entry = LogId::new_term_index(0, 0);
        membership = StoredMembership::new(Some(entry), Membership::from(members.clone()));
        FirstStep::Initialize(members)
    } else if membership.voter_ids().eq([id]) {
        FirstStep::Elect
    } else {
        FirstStep::Follow
    };
    Ok((membership, term, first_step))
}

fn openraft_config(timing: &Timing) -> Result<openraft::Config, OpenError> {
    openraft::Config {
        cluster_name: "agent".to_owned(),
        heartbeat_interval: millis(timing.narrowest().heartbeat),
        // openraft's election timer is off, because `campaign` starts the elections. openraft still uses
        // `election_timeout_max` as its lease, and `election_timeout_min` as the time in which the target of a transfer
        // has to catch up.
        enable_elect: false,
        election_timeout_min: millis(LEASE_CEILING / 2),
        election_timeout_max: millis(LEASE_CEILING),
        // `compaction` triggers snapshots.
        snapshot_policy: SnapshotPolicy::Never,
        // openraft purges nothing by itself: `maintenance` does, and keeps what the older snapshot needs.
        max_in_snapshot_log_to_keep: u64::MAX,
        // A leader that restarts does not resume its term: no server leads without having been elected since it
        // started.
        enable_leader_restore: Some(false),
        // A server whose log has lost its end gets the missing entries again. `data_loss` handles the consequences for
        // its vote.
        allow_log_reversion: Some(true),
        ..openraft::Config::default()
    }
    .validate()
    .map_err(|e| OpenError::Refused(format!("Raft settings: {e}")))
}
