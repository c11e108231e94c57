//! Runs `swim` on real sockets and clocks, with one task for each pool.
//!
//! [`Gossip`] is the handle for the rest of the agent. `driver` owns the state machine, `streams` and `tcp` serve TCP,
//! `keyring` encrypts, and `snapshot` remembers the members for a restart.
//!
//! The protocol itself is in the pure package `agent-swim`, so that simulations can run it; this package has the side
//! effects.

mod conditions;
mod coordinates;
mod decrypt_failures;
mod detached;
mod direct;
mod driver;
mod join;
pub mod keyring;
pub mod keyring_file;
#[cfg(test)]
mod keyring_tests;
pub mod keys;
mod log_lines;
mod ping;
mod rejoin;
mod request;
mod resolve;
mod serf_events;
pub mod snapshot;
pub mod snapshot_format;
mod sockets;
mod streams;
mod tcp;
#[cfg(test)]
mod tests;
mod traffic;

use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use agent_runtime::clock;
use agent_runtime::tasks::Tasks;
use agent_swim::admission::AdmissionPolicy;
use agent_swim::identity::{Identity, Membership, Standing, StartOver};
use agent_swim::query::QueryParams;
use agent_swim::timing::Timing;
use agent_swim::{ForceLeaveRefusal, Operation, Output, Stats, Swim};
pub use coordinates::{CoordinateLookup, Distances, is_valid_coordinate};
pub use direct::DIRECT_BYTES_MAX;
use driver::{Driver, DriverParts};
use futures_util::future::BoxFuture;
pub use join::{JoinOutcome, START_OVER_TIME_MAX};
use keyring::Keyring;
use keys::KeyOperations;
use log_lines::Scope;
pub use ping::PingError;
use rand::Rng;
use rand::rand_core::UnwrapErr;
use rand::rngs::SysRng;
pub use rejoin::{ForeignServerError, Rejoined};
use request::Request;
use serf_events::SerfEventSender;
pub use serf_events::{FireError, NEW_LEADER, SerfEvent};
use shared_events::{MemberEvent, MemberState, Pool};
use snapshot_format::{Clocks, PoolSnapshot, PreviousNode};
use tokio::sync::{broadcast, mpsc, oneshot, watch};
use tokio::time::timeout;

/// Requests that wait for the pool's task. When the queue is full, callers wait.
const REQUESTS_MAX: usize = 64;
/// The time limit of a leave: more than all its phases take together.
const LEAVE_TIMEOUT: Duration = Duration::from_secs(20);

/// Returns the current standing of a server.
pub type StandingSource = Arc<dyn Fn() -> Standing + Send + Sync>;

#[derive(Clone)]
pub struct Options {
    pub pool: Pool,
    /// Node name; `node.datacenter` in the WAN pool.
    pub name: String,
    pub bind: SocketAddr,
    /// Further addresses at which the port of `bind` is opened.
    pub also_bind: Vec<IpAddr>,
    pub advertise: IpAddr,
    /// The port to advertise; 0 means the port that was bound.
    pub advertise_port: u16,
    pub tags: BTreeMap<String, String>,
    pub timing: Timing,
    /// Whether this agent is a server. It affects only the names of the loggers.
    pub server: bool,
    /// Encryption keys; without any, messages are sent in plain text.
    pub keyring: Arc<Keyring>,
    /// The file in which changed keys are stored.
    pub keyring_file: Option<PathBuf>,
    /// Receives user events and queries. When it is full, they are dropped and counted.
    pub serf_events: mpsc::Sender<SerfEvent>,
    /// Send our network coordinate, and use those of others.
    pub coordinates: bool,
    /// Without a policy every node is admitted.
    pub admission: Option<AdmissionPolicy>,
    /// The cluster that this agent belonged to before its start.
    pub membership: Option<Membership>,
    pub has_join_addresses: bool,
    /// `None` on a client.
    pub standing: Option<StandingSource>,
    /// `None` on a client.
    pub catalog: Option<Arc<dyn agent_swim::Catalog>>,
    /// Stores the members for the next start.
    pub snapshot: Option<snapshot::Options>,
}

#[derive(Debug, thiserror::Error)]
pub enum OpenError {
    #[error("bind the {pool} gossip socket {address}")]
    Bind { pool: &'static str, address: SocketAddr, source: std::io::Error },
    /// The name or the tags exceed memberlist's limits.
    #[error("{0}")]
    Refused(String),
}

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ForceLeaveError {
    #[error("agent: No node found with name '{0}'")]
    UnknownNode(String),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ForceLeaveOutcome {
    Left,
    /// Nothing changed, because the member is alive or suspect. Consul, in contrast, accepts such a request, and the
    /// member can then get stuck in the status `leaving`.
    StillAlive,
}

/// Handle to a pool that this agent is a member of.
#[derive(Clone)]
pub struct Gossip {
    pool: Pool,
    scope: Scope,
    local: SocketAddr,
    keyring: Arc<Keyring>,
    requests: mpsc::Sender<Request>,
    members: watch::Receiver<Arc<Vec<MemberState>>>,
    identity: watch::Receiver<Identity>,
    stats: watch::Receiver<Stats>,
    name: String,
    start_overs: watch::Receiver<Option<StartOver>>,
    direct: broadcast::Sender<Vec<u8>>,
    has_state: Arc<AtomicBool>,
    snapshot_writer: Option<snapshot::Handle>,
    previous_nodes: Arc<Vec<PreviousNode>>,
}

impl Gossip {
    /// Binds UDP and TCP, and starts the pool's task with this agent as the only member.
    pub fn open(
        options: Options,
        tasks: &Tasks,
        member_events: mpsc::Sender<MemberEvent>,
    ) -> BoxFuture<'_, Result<Self, OpenError>> {
        Box::pin(async move {
            check_sizes(&options)?;
            let sockets::Bound { address: bound, udp, listeners } = sockets::bind(&options)?;
            let port = if options.advertise_port == 0 { bound.port() } else { options.advertise_port };
            let advertised = SocketAddr::new(options.advertise, port);
            let scope = Scope::new(options.pool, options.server);
            let keyring = Arc::clone(&options.keyring);
            if !keyring.is_on() && log_lines::is_public(options.advertise) {
                log_lines::public_address(scope);
            }
            let snapshot = match &options.snapshot {
                Some(options) => snapshot::load(options, scope).await,
                None => PoolSnapshot::default(),
            };
            let previous_nodes = Arc::new(snapshot.previous_nodes(&options.name));
            let (swim, initial_output) = new_swim(&options, advertised, snapshot.clocks);
            // The list has this agent from the start.
            let (members_sender, members) = watch::channel(Arc::new(swim.member_states()));
            let (identity_sender, identity) = watch::channel(swim.identity());
            let (stats_sender, stats) = watch::channel(swim.stats());
            let (requests_sender, requests) = mpsc::channel(REQUESTS_MAX);
            let snapshot_writer = options
                .snapshot
                .map(|options| snapshot::start(options, snapshot, scope, members.clone(), stats.clone(), tasks));
            let has_state = Arc::<AtomicBool>::default();
            let (start_over, start_overs) = watch::channel(None);
            let direct = broadcast::Sender::new(direct::WAITING_MAX);
            let parts = DriverParts {
                standing: options.standing,
                direct: direct.clone(),
                start_over,
                has_state: Arc::clone(&has_state),
                swim,
                initial_output,
                scope,
                key_operations: KeyOperations::new(Arc::clone(&keyring), options.keyring_file, scope),
                serf_events: SerfEventSender::new(scope, options.serf_events),
                keyring: Arc::clone(&keyring),
                udp,
                listeners,
                local: bound.ip(),
                members: members_sender,
                identity: identity_sender,
                stats: stats_sender,
                member_events,
                requests,
            };
            Driver::start(parts, tasks).await;
            Ok(Self {
                pool: options.pool,
                scope,
                local: bound,
                keyring,
                requests: requests_sender,
                members,
                identity,
                stats,
                name: options.name,
                start_overs,
                direct,
                has_state,
                snapshot_writer,
                previous_nodes,
            })
        })
    }

    /// Records that this server has Raft state. From now on no other member makes it stop.
    pub fn set_has_state(&self) {
        self.has_state.store(true, Ordering::Relaxed);
    }

    /// Announces the cluster ID of this server, and keeps the servers of other clusters out from now on.
    pub async fn announce_cluster(&self, id: String) {
        self.perform(Operation::AnnounceCluster(id)).await;
    }

    async fn perform(&self, operation: Operation) {
        // An error is ignored: it means that the pool's task has ended.
        let _ = self.requests.send(Request::WithoutReply(operation)).await;
    }

    /// This agent's cluster, and its standing there. A change is published before that of the members.
    pub fn identity(&self) -> watch::Receiver<Identity> {
        self.identity.clone()
    }

    /// The encryption keys in use.
    pub fn keyring(&self) -> &Keyring {
        &self.keyring
    }

    /// All listed members by name, including left and failed ones.
    pub fn members(&self) -> watch::Receiver<Arc<Vec<MemberState>>> {
        self.members.clone()
    }

    /// Health, Lamport times, queue lengths and counters.
    pub fn stats(&self) -> Stats {
        *self.stats.borrow()
    }

    /// Records a leave in the snapshot, so that the next start does not rejoin the members.
    pub async fn forget_members(&self) {
        if let Some(snapshot_writer) = &self.snapshot_writer {
            snapshot_writer.leave().await;
        }
    }

    /// Leaves the pool and returns when the leave has spread, or after [`LEAVE_TIMEOUT`].
    pub async fn leave(&self) {
        let (reply, left) = oneshot::channel();
        if self.requests.send(Request::Leave { reply }).await.is_ok() {
            // After a timeout the agent stops anyway.
            let _ = timeout(LEAVE_TIMEOUT, left).await;
        }
    }

    /// Changes a failed or leaving member to left; `prune` also removes it from the list. A member that has just
    /// stopped may still be listed as alive, so it is pinged first.
    pub async fn force_leave(&self, name: String, prune: bool) -> Result<ForceLeaveOutcome, ForceLeaveError> {
        let mut outcome = self.request_force_leave(&name, prune, false).await;
        if outcome == Err(ForceLeaveRefusal::Alive) && !self.answers_ping(&name).await {
            outcome = self.request_force_leave(&name, prune, true).await;
        }
        match outcome {
            Err(ForceLeaveRefusal::Unknown) => Err(ForceLeaveError::UnknownNode(name)),
            Err(ForceLeaveRefusal::Alive) => Ok(ForceLeaveOutcome::StillAlive),
            Ok(()) => Ok(ForceLeaveOutcome::Left),
        }
    }

    async fn request_force_leave(&self, name: &str, prune: bool, unresponsive: bool) -> Result<(), ForceLeaveRefusal> {
        let (reply, outcome) = oneshot::channel();
        let request = Request::ForceLeave { name: name.to_owned(), prune, unresponsive, reply };
        // The pool's task has ended, so there is nothing to change.
        if self.requests.send(request).await.is_err() {
            return Ok(());
        }
        outcome.await.unwrap_or(Ok(()))
    }
}

/// A state machine that continues the Lamport times of the last run, and its first output.
fn new_swim(options: &Options, advertised: SocketAddr, clocks: Clocks) -> (Swim, Output) {
    let config = agent_swim::Config {
        pool: options.pool,
        name: options.name.clone(),
        address: advertised,
        tags: options.tags.clone(),
        timing: options.timing.clone(),
        encryption_bytes: if options.keyring.is_on() { keyring::ENCRYPTION_OVERHEAD_BYTES } else { 0 },
        coordinates: options.coordinates,
    };
    let mut output = Output::default();
    // The only real randomness: the state machine derives its own from this seed.
    let seed = UnwrapErr(SysRng).next_u64();
    let mut swim = Swim::new(config, clock::now(), seed, &mut output);
    if let Some(policy) = &options.admission {
        swim.set_admission_policy(policy.clone());
    }
    if let Some(catalog) = &options.catalog {
        swim.set_catalog(Arc::clone(catalog));
    }
    swim.start_identity(clock::now(), options.membership.clone(), options.has_join_addresses, &mut output);
    swim.restore_clocks(clocks.member, clocks.event, clocks.query);
    (swim, output)
}

fn check_sizes(options: &Options) -> Result<(), OpenError> {
    use agent_swim::codec::{META_BYTES_MAX, NAME_BYTES_MAX};
    if options.name.is_empty() || options.name.len() > NAME_BYTES_MAX {
        return Err(OpenError::Refused(format!("node name '{}' must be 1 to {NAME_BYTES_MAX} bytes", options.name)));
    }
    let length = agent_swim::member::to_meta(&options.tags).len();
    if length > META_BYTES_MAX {
        return Err(OpenError::Refused(format!("encoded length of tags exceeds limit of {META_BYTES_MAX} bytes")));
    }
    Ok(())
}
