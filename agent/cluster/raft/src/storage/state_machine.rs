//! openraft's state machine: applies committed entries to the store in order, publishes the result, and writes and
//! installs snapshots. openraft's worker task is the only caller; others read the [`PublishedStore`].

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicI64, AtomicU64, Ordering};
use std::time::Duration;

use agent_runtime::{bulk, clock};
use agent_store::command::Outcome;
use agent_store::{Changes, Store};
use arc_swap::ArcSwap;
use futures_util::{Stream, TryStreamExt};
use metrics::{Gauge, Histogram, gauge, histogram};
use openraft::alias::SnapshotOf;
use openraft::storage::{ApplyResponder, EntryResponder, RaftStateMachine};
use openraft::{EntryPayload, OptionalSend, RaftSnapshotBuilder, Snapshot};
use parking_lot::Mutex;
use shared_events::WritePosition;
use shared_time::{Moment, WallTime};

use super::entry_time::Applied;
use super::file::{blocking, is_no_space};
use super::log::LogStore;
use super::record::SnapshotMetadata;
use super::snapshot::{SnapshotFile, Snapshots};
use crate::OnApplied;
use crate::lag::LagMeter;
use crate::late_writes::{self, LateWrites};
use crate::recovery::lineage::Lineage;
use crate::replica_check::checkpoints::ViewRequest;
use crate::types::{Config, LogId, Proposal, SnapshotMeta, Stamp, StoredMembership, consul_index, consul_index_of};

/// The pause between two attempts to write to a full disk.
const SPACE_RETRY_INTERVAL: Duration = Duration::from_secs(1);

/// The state after the last applied batch, and the time of its last entry.
#[derive(Default)]
pub(crate) struct PublishedStore {
    store: ArcSwap<Store>,
    at_micros: AtomicI64,
    /// When the batch was applied, on the monotonic clock.
    applied_micros: AtomicU64,
    /// Whether `store` is still the initial state from `bootstrap_snapshot`, and not the result of applying the log.
    is_seed: AtomicBool,
    /// The state from `bootstrap_snapshot` is served until the entry with this index, as Consul counts, is applied.
    seed_until: AtomicU64,
    pub(crate) lag: LagMeter,
    /// Follows each entry as it is applied, so it may be ahead of `store`.
    lineage: Mutex<Lineage>,
    pub(crate) late_writes: LateWrites,
}

impl PublishedStore {
    pub(crate) fn with_seed(seed: Store) -> Self {
        Self { store: ArcSwap::from_pointee(seed), is_seed: AtomicBool::new(true), ..Self::default() }
    }

    pub(crate) fn is_seed(&self) -> bool {
        self.is_seed.load(Ordering::Acquire)
    }

    /// Keeps serving the state from `bootstrap_snapshot` until the first commit that a leader reports is applied. The
    /// states before that are hidden, since the log of a formed cluster may begin with an empty state.
    pub(crate) fn keep_seed_until(&self, committed: Option<&LogId>) {
        // Only the first report counts. A server that is catching up might never reach the later ones.
        let _ = self.seed_until.compare_exchange(0, consul_index_of(committed), Ordering::Relaxed, Ordering::Relaxed);
    }

    pub(crate) fn store(&self) -> Arc<Store> {
        self.store.load_full()
    }

    pub(crate) fn lineage(&self) -> Lineage {
        self.lineage.lock().clone()
    }

    /// Returns the last write of a user in the state or in `log`.
    pub(crate) async fn last_logged_write(&self, log: &LogStore) -> io::Result<WritePosition> {
        // Consul's index of the last applied entry is openraft's of the next. It is read first, so that none is missed.
        let unapplied = *self.lag.applied().borrow();
        self.lineage().last_logged_write(&self.store(), unapplied, log.clone()).await
    }

    /// Returns the times of the applied state, from which a leader derives the times of new entries.
    pub(crate) fn times(&self) -> Applied {
        // The values are read in the reverse order of `publish`. Pairing the entry's time with a later instant is safe;
        // pairing it with an earlier one is not.
        let time = WallTime::from_micros(self.at_micros.load(Ordering::Acquire));
        let at = Moment::from_micros(self.applied_micros.load(Ordering::Relaxed));
        Applied { time, at, deadline: self.store.load().last_deadline() }
    }
}

pub(crate) struct StateMachine {
    store: Store,
    last_applied: Option<LogId>,
    membership: StoredMembership,
    at: WallTime,
    published: Arc<PublishedStore>,
    on_applied: OnApplied,
    snapshots: Arc<Snapshots>,
    apply_time: Histogram,
    batch_entries: Gauge,
    view_request: Option<ViewRequest>,
    /// The commands of the current batch.
    batch: Vec<late_writes::Applied>,
}

impl StateMachine {
    pub(crate) fn new(published: Arc<PublishedStore>, on_applied: OnApplied, snapshots: Arc<Snapshots>) -> Self {
        Self {
            store: Store::default(),
            last_applied: None,
            membership: StoredMembership::default(),
            at: WallTime::default(),
            published,
            on_applied,
            snapshots,
            apply_time: histogram!("consul.raft.fsm.apply"),
            batch_entries: gauge!("consul.raft.commitNumLogs"),
            view_request: None,
            batch: Vec::new(),
        }
    }

    fn apply_command(&mut self, id: LogId, Proposal { at, waited_ms, command }: Proposal) -> (Outcome, Changes) {
        // Concurrent writes may be appended in another order than that in which they got their times.
        self.at = self.at.max(at);
        let command = command.into_command();
        let mut written = if waited_ms.is_some() { self.store.claims(&command) } else { Vec::new() };
        let is_blind = command.is_blind();
        let counts_on_failure = command.counts_on_failure();
        let weight = self.store.weight_of_command(&command);
        let (outcome, changes) = bulk::run_now(weight, || self.store.apply(consul_index(id.index), self.at, command));
        if !outcome.has_written() && !counts_on_failure {
            written.clear();
        }
        let waited = Duration::from_millis(waited_ms.unwrap_or(0).into());
        self.batch.push(late_writes::Applied { term: id.leader_id.term, at, waited, written, is_blind });
        (outcome, changes)
    }

    fn publish(&self, changes: Option<&Changes>) {
        let replaces_seed = self.published.is_seed();
        let is_behind = consul_index_of(self.last_applied.as_ref()) < self.published.seed_until.load(Ordering::Relaxed);
        if replaces_seed && is_behind {
            return;
        }
        let store = Arc::new(self.store.clone());
        self.published.lag.record_exposed(self.last_applied.as_ref());
        let replaced = self.published.store.swap(Arc::clone(&store));
        let shared_weight = if changes.is_some_and(|changes| changes.everything) { 0 } else { store.weight() };
        bulk::free_shared(replaced.weight().saturating_sub(shared_weight), replaced);
        self.published.applied_micros.store(clock::now().micros(), Ordering::Relaxed);
        self.published.at_micros.store(self.at.micros(), Ordering::Release);
        self.published.lag.record_applied(self.last_applied.as_ref());
        if replaces_seed {
            self.published.is_seed.store(false, Ordering::Release);
            (self.on_applied)(&store, &Changes::everything());
        } else if let Some(changes) = changes {
            (self.on_applied)(&store, changes);
        }
    }

    /// Makes this the state of the cluster `successor`. The change becomes durable with the next snapshot.
    pub(crate) async fn fork(&mut self, successor: uuid::Uuid, log: &LogStore) -> io::Result<()> {
        if let Some(former) = self.cluster_id().filter(|former| *former != successor) {
            let logged = self.published.last_logged_write(log).await?;
            self.published.lineage.lock().fork(former, logged);
            self.store.replace_cluster_id(successor);
        }
        Ok(())
    }

    pub(crate) fn cluster_id(&self) -> Option<uuid::Uuid> {
        self.store.cluster_id()
    }

    /// Replaces the configuration by writing a new snapshot; it is on disk when this returns.
    pub(crate) async fn replace_membership(&mut self, membership: StoredMembership) -> io::Result<()> {
        self.membership = membership;
        let Builder { store, meta, snapshots } = self.builder();
        blocking(move || snapshots.write(&meta, |out| store.dump(out)).map(|_| ())).await
    }

    /// Stores a snapshot from the leader as the newest one here. An error would stop openraft, so this waits while the
    /// disk is full.
    async fn adopt(&self, body: SnapshotFile) -> io::Result<SnapshotFile> {
        let mut is_first = true;
        loop {
            let snapshots = Arc::clone(&self.snapshots);
            let body = body.clone();
            match blocking(move || snapshots.adopt(&body)).await {
                Err(error) if is_no_space(&error) => {
                    if std::mem::take(&mut is_first) {
                        tracing::error!(
                            target: "agent.server.raft",
                            { path = %self.snapshots.place(), error = %error },
                            "no space for the leader's snapshot, it is installed as soon as there is room on that disk"
                        );
                    }
                    tokio::time::sleep(SPACE_RETRY_INTERVAL).await;
                }
                result => return result,
            }
        }
    }

    /// Asks for the state at an exact index, and replaces an earlier request. The published states would not do, since
    /// batches end at different indexes on each server.
    pub(crate) fn request_view(&mut self, request: ViewRequest) {
        self.view_request = Some(request);
        self.answer_view_request();
    }

    fn answer_view_request(&mut self) {
        if let Some(id) = self.last_applied
            && let Some(request) = self.view_request.take_if(|request| request.index <= consul_index(id.index))
        {
            request.answer(Stamp { id, at: self.at }, self.store.clone());
        }
    }

    fn builder(&self) -> Builder {
        let meta = SnapshotMetadata {
            last: self.last_applied,
            membership: self.membership.clone(),
            at: self.at,
            lineage: self.published.lineage(),
        };
        Builder { store: self.store.clone(), meta, snapshots: Arc::clone(&self.snapshots) }
    }
}

impl RaftStateMachine<Config> for StateMachine {
    type SnapshotData = SnapshotFile;
    type SnapshotBuilder = Builder;

    async fn applied_state(&mut self) -> io::Result<(Option<LogId>, StoredMembership)> {
        Ok((self.last_applied, self.membership.clone()))
    }

    /// Applies a batch of entries. The writers are answered only once the whole batch is published, so that they can
    /// read their writes.
    async fn apply<S>(&mut self, mut entries: S) -> io::Result<()>
    where
        S: Stream<Item = io::Result<EntryResponder<Config>>> + Unpin + OptionalSend,
    {
        let start = clock::now();
        let mut count = 0_u32;
        let mut answers: Vec<(ApplyResponder<Config>, Outcome)> = Vec::new();
        let mut all_changes: Option<Changes> = None;
        while let Some((entry, responder)) = entries.try_next().await? {
            let outcome = match entry.payload {
                EntryPayload::Blank => Outcome::Done,
                EntryPayload::Membership(membership) => {
                    self.membership = StoredMembership::new(Some(entry.log_id), membership);
                    Outcome::Done
                }
                EntryPayload::Normal(proposal) => {
                    self.published.lineage.lock().follow(&self.store, entry.log_id, &proposal);
                    let (outcome, changes) = self.apply_command(entry.log_id, proposal);
                    match &mut all_changes {
                        Some(all) => all.merge(changes),
                        None => all_changes = Some(changes),
                    }
                    outcome
                }
            };
            self.last_applied = Some(entry.log_id);
            self.answer_view_request();
            count += 1;
            if let Some(responder) = responder {
                answers.push((responder, outcome));
            }
        }
        self.publish(all_changes.as_ref());
        self.published.late_writes.record(self.batch.drain(..), self.last_applied);
        for (responder, outcome) in answers {
            responder.send(outcome);
        }
        // Only the whole batch is timed, and an equal share of that time is recorded for each entry.
        let share = clock::now().since(start).as_secs_f64() * 1_000.0 / f64::from(count.max(1));
        self.apply_time.record_many(share, count as usize);
        self.batch_entries.set(count);
        Ok(())
    }

    /// Begins a snapshot of the current state. openraft calls this when `compaction` triggers one.
    async fn try_create_snapshot_builder(&mut self, _force: bool) -> Option<Builder> {
        Some(self.builder())
    }

    async fn get_snapshot_builder(&mut self) -> Builder {
        self.builder()
    }

    async fn install_snapshot(&mut self, meta: &SnapshotMeta, body: SnapshotFile) -> io::Result<()> {
        tracing::info!(target: "agent.server.raft", "installing a snapshot");
        let body = self.adopt(body).await?;
        let (body, store) = blocking(move || {
            let store = Store::load(body.reader()).map_err(io::Error::other)?;
            Ok((body, store))
        })
        .await?;
        self.store = store;
        self.last_applied = meta.last_log_id;
        self.membership = meta.last_membership.clone();
        self.at = body.meta.at;
        *self.published.lineage.lock() = body.meta.lineage.clone();
        self.answer_view_request();
        self.publish(Some(&Changes::everything()));
        self.published.late_writes.record_snapshot(self.at, self.last_applied);
        tracing::info!(target: "agent.server.raft", "installed the snapshot");
        Ok(())
    }

    async fn get_current_snapshot(&mut self) -> io::Result<Option<SnapshotOf<Config, SnapshotFile>>> {
        Ok(self.snapshots.newest().map(snapshot))
    }
}

fn snapshot(body: SnapshotFile) -> SnapshotOf<Config, SnapshotFile> {
    Snapshot { meta: body.openraft_meta(), snapshot: body }
}

/// Writes the state as it was when the builder was made, while further entries are applied.
pub(crate) struct Builder {
    store: Store,
    meta: SnapshotMetadata,
    snapshots: Arc<Snapshots>,
}

impl RaftSnapshotBuilder<Config> for Builder {
    type SnapshotData = SnapshotFile;

    async fn build_snapshot(&mut self) -> io::Result<SnapshotOf<Config, SnapshotFile>> {
        let store = self.store.clone();
        let meta = self.meta.clone();
        let snapshots = Arc::clone(&self.snapshots);
        let index = consul_index_of(meta.last.as_ref());
        tracing::info!(target: "agent.server.raft", index, "starting snapshot up to");
        let written = blocking(move || snapshots.write(&meta, |out| store.dump(out))).await;
        let error = match written {
            Ok(body) => {
                tracing::info!(target: "agent.server.raft", index, "snapshot complete up to");
                return Ok(snapshot(body));
            }
            Err(error) => error,
        };
        // An error would stop openraft. The log still has everything, so the old snapshot is returned instead.
        tracing::warn!(
            target: "agent.server.raft",
            { path = %self.snapshots.place(), error = %error },
            "failed to write a snapshot, the old one is kept: make room on that disk, will retry"
        );
        metrics::counter!("quorate.raft.snapshots_failed").increment(1);
        Ok(snapshot(self.snapshots.newest().unwrap_or_else(SnapshotFile::empty)))
    }
}
