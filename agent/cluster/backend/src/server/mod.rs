//! Executes requests on this server: reads from its own store, writes through its Raft node.
//!
//! Only the leader executes writes. A read that is not stale needs the leader, or its confirmation of this state.

mod author_quota;
mod bootstrap;
mod clock_watch;
mod etags;
pub(crate) mod freshness;
mod handlers;
mod kv_history;
pub(crate) mod latencies;
mod raft;
mod read;
mod read_gate;
mod recent_changes;
pub(crate) mod request_limits;
mod restore;
pub(crate) mod role;
pub mod session_timers;
pub(crate) mod session_ttl;
pub(crate) mod token_expiry;
mod trailing;
mod trash;
pub(crate) mod watches;
mod write;

use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use agent_raft::{OnApplied, Raft};
use agent_runtime::clock;
use agent_runtime::limits::WRITES;
use agent_runtime::tasks::Tasks;
use agent_store::{Store, TooLarge};
use futures_util::FutureExt;
use parking_lot::Mutex;
use rand::rngs::SmallRng;
use shared_api::operator::OperatorHealth;
use shared_events::RaftState;
use shared_time::Moment;
use tokio::sync::{Semaphore, watch};
use tokio::time::timeout;
use uuid::Uuid;

use crate::requests::{AttemptError, Consistency, Error, Options};
use crate::server::author_quota::AuthorQuota;
use crate::server::etags::ETags;
use crate::server::handlers::Handlers;
use crate::server::latencies::Latencies;
use crate::server::read_gate::ReadGate;
use crate::server::request_limits::Limiter;
use crate::server::watches::{Watch, Watches};

pub use self::handlers::{Handler, Invocation, LoginValidator};

/// Returns the newest format of the state that the server with this ID reads. None if gossip does not know the server.
type FormatOf = Box<dyn Fn(&str) -> Option<u32> + Send + Sync>;

pub struct LocalServer {
    raft: Raft,
    state: watch::Receiver<RaftState>,
    watches: Watches,
    gate: ReadGate,
    trailed_leader: watch::Sender<Option<String>>,
    etags: ETags,
    clock_watch: Mutex<clock_watch::ClockWatch>,
    author_quota: Mutex<AuthorQuota>,
    datacenter: String,
    format_of: FormatOf,
    options: Options,
    /// The last term in which this server, as the leader, has applied everything that earlier leaders acknowledged.
    caught_up_term: AtomicU64,
    rng: Mutex<SmallRng>,
    /// The latest health report, and the term in which this server led when it was made.
    health: watch::Sender<Option<(u64, OperatorHealth)>>,
    latencies: Latencies,
    write_permits: Semaphore,
    pub(crate) limiter: Limiter,
    handlers: Handlers,
    login_validator: OnceLock<Box<dyn LoginValidator>>,
    data_dir: OnceLock<PathBuf>,
    /// Whether the configuration lacks `acl.enabled`.
    pub(crate) are_acls_unset: AtomicBool,
}

fn millis(span: Duration) -> f64 {
    span.as_secs_f64() * 1_000.0
}

impl LocalServer {
    /// Creates the server, and starts the tasks of its read gate and clock watch.
    pub(crate) fn start(
        raft: Raft,
        watches: Watches,
        datacenter: String,
        format_of: FormatOf,
        options: Options,
        tasks: &Tasks,
    ) -> Arc<Self> {
        let state = raft.state();
        let (health, _) = watch::channel(None);
        let store = raft.store();
        let is_restored = !store.is_new() && !raft.has_only_seed();
        let server = Self {
            gate: ReadGate::new(is_restored.then_some(&store)),
            trailed_leader: watch::Sender::new(None),
            etags: ETags::default(),
            clock_watch: Mutex::default(),
            author_quota: Mutex::new(AuthorQuota::new(clock::now())),
            raft,
            state,
            watches,
            datacenter,
            format_of,
            options,
            caught_up_term: AtomicU64::default(),
            rng: Mutex::new(rand::make_rng::<SmallRng>()),
            health,
            latencies: Latencies::new(),
            write_permits: Semaphore::new(WRITES.max()),
            limiter: Limiter::default(),
            handlers: Handlers::default(),
            login_validator: OnceLock::new(),
            data_dir: OnceLock::new(),
            are_acls_unset: AtomicBool::new(false),
        };
        raft::install(&server);
        server.set_handler(server.watches.change_recorder());
        let server = Arc::new(server);
        Arc::clone(&server).start_read_gate(tasks);
        Arc::clone(&server).start_clock_watch(tasks);
        server
    }

    pub(crate) fn set_data_dir(&self, path: &Path) {
        self.data_dir.get_or_init(|| path.to_owned());
    }

    /// The data directory. None with `-dev`.
    pub fn data_dir(&self) -> Option<&Path> {
        self.data_dir.get().map(PathBuf::as_path)
    }

    pub fn raft(&self) -> &Raft {
        &self.raft
    }

    /// Has Raft call `observer` after each applied batch, before blocking queries wake.
    pub fn observe(&self, observer: OnApplied) {
        self.watches.observe(observer);
    }

    /// Returns once this server may answer with this consistency.
    async fn until_consistent(&self, consistency: Consistency, hold_until: Moment) -> Result<(), AttemptError> {
        if self.is_unusable() {
            self.hold(hold_until, &|server| !server.is_unusable()).boxed().await.map_err(AttemptError::Permanent)?;
        }
        if consistency != Consistency::Stale && !self.is_caught_up(consistency) {
            self.barrier(hold_until).boxed().await?;
        }
        Ok(())
    }

    /// Watches a topic as a blocking query does, but without an end.
    pub fn watch(&self, topic: agent_store::Topic) -> Watch {
        self.watches.watch(self.store().topic_to_watch(topic))
    }

    pub fn datacenter(&self) -> &str {
        &self.datacenter
    }

    pub fn id(&self) -> Uuid {
        self.raft.id()
    }

    pub fn acl_changes(&self) -> watch::Receiver<()> {
        self.watches.acl_changes()
    }

    pub fn store(&self) -> Arc<Store> {
        self.raft.store()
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
}

fn too_large(error: TooLarge) -> AttemptError {
    metrics::counter!("quorate.backend.too_large").increment(1);
    AttemptError::refused(error)
}
