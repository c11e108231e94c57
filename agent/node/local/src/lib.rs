//! The services and checks registered with this agent, and their anti-entropy with the catalog.
//!
//! `registry` holds the definitions and writes them to disk under its lock (`group_commit`, `journal`, `restore`).
//! `shared_state` has a short lock of its own, for reads, check results, events and `sync`, which writes the
//! differences (`diff`) to the catalog. It cannot reach the registry, so the two locks are always taken in this order.
//! `new_servers` requests a sync when a server appears.
//!
//! The agent starts this package and connects it to `agent_checks`.

mod check_report;
mod consul_files;
#[cfg(test)]
mod convergence_tests;
pub mod diff;
mod events;
mod file_error;
mod files;
mod flapping;
mod group_commit;
#[cfg(test)]
mod group_commit_tests;
pub mod handover;
#[cfg(test)]
mod handover_tests;
mod import;
mod journal;
mod new_servers;
mod record;
mod registry;
mod restore;
#[cfg(test)]
mod restore_tests;
mod salvage;
mod shared_state;
pub mod state;
mod sync;
mod sync_conditions;
mod sync_status;
#[cfg(test)]
mod tests;

use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

pub use self::sync::IsPassive;
use agent_backend::Backend;
use agent_config::check_definition::{Check, NODE_MAINTENANCE, SERVICE_MAINTENANCE};
use agent_config::service_definition::ServiceDefinition;
use agent_runtime::clock;
use agent_runtime::tasks::Tasks;
use agent_store::command::{CheckStatus, NodeFields, Secret, ServiceFields};
use agent_store::{SERF_HEALTH, is_same_name};
use parking_lot::{Mutex, MutexGuard};
use shared_api::registration::AGENT_METADATA;
use shared_events::{Body, MemberState};
use shared_time::Moment;
use tokio::sync::{Semaphore, mpsc, watch};
use tokio_util::sync::CancellationToken;
use tracing::info;

use self::diff::LEADERS_SERVICE;
pub use self::group_commit::Change;
use self::group_commit::{CommitQueue, Outcome};
use self::registry::Registry;
pub use self::registry::{DefinitionError, RegistrationError};
use self::shared_state::SharedState;
use self::state::LocalState;
use self::sync::Syncer;
pub use self::sync_status::{SyncFailure, SyncStatus};

/// Consul: how often services are deregistered that have been critical for too long.
const REAP_INTERVAL: Duration = Duration::from_secs(30);

/// How long a leaving agent waits for a write to the catalog that is on its way.
const SYNC_STOP_TIME_MAX: Duration = Duration::from_secs(1);

/// How long a request waits for its change to reach the catalog: longer than servers wait for a leader by default.
const SYNC_WAIT_MAX: Duration = Duration::from_secs(10);

#[derive(Clone, Debug, Default)]
pub struct Settings {
    /// This node's entry in the catalog.
    pub node: NodeFields,
    /// How long a changed output may wait to be written while the status stays the same (`check_update_interval`).
    pub update_interval: Duration,
    /// Do not keep the output of checks (`discard_check_output`).
    pub discard_output: bool,
    /// Allow script checks in requests (`enable_script_checks`). Those in files are allowed when the file is read.
    pub enable_script_checks: bool,
    /// The directory that keeps the registrations made by requests for the next start; `None` with `-dev`.
    pub data_dir: Option<PathBuf>,
    /// Leave the files of a Consul agent in place after reading them, because Consul may run here again.
    pub keeps_consul_files: bool,
    /// Receives registrations and changes of checks. While the channel is full, only the latest event of each is kept.
    pub events: Option<mpsc::Sender<Body>>,
}

/// Runs the registered checks. The agent implements this with `agent_checks`.
pub trait CheckRunner: Send + Sync {
    /// Starts a check, in place of the one with its ID. `is_urgent`: the catalog waits for its first result.
    fn start(&self, check: &Check, is_urgent: bool);

    fn stop(&self, id: &str);

    /// Renews a TTL check and returns the output as it is kept, or `None` if there is no TTL check with this ID.
    fn renew(&self, id: &str, status: CheckStatus, output: String) -> Option<String>;
}

/// A handle to this agent's services and checks. Clones share them.
#[derive(Clone)]
pub struct Local(Arc<Inner>);

struct Inner {
    registry: Mutex<Registry>,
    commit_queue: CommitQueue,
    shared: Arc<SharedState>,
    /// A semaphore with one permit, so that [`Local::run_blocking`] occupies one thread at a time.
    blocking_work: Semaphore,
    sync_stop: SyncStop,
}

/// The signals by which anti-entropy is stopped before the rest of the agent: the request, and its confirmation.
#[derive(Clone, Debug, Default)]
struct SyncStop {
    requested: CancellationToken,
    done: CancellationToken,
}

impl Local {
    pub fn new(settings: Settings) -> Self {
        let shared = Arc::new(SharedState::new(settings));
        Self(Arc::new(Inner {
            registry: Mutex::new(Registry::new(Arc::clone(&shared))),
            commit_queue: CommitQueue::default(),
            shared,
            blocking_work: Semaphore::new(1),
            sync_stop: SyncStop::default(),
        }))
    }

    /// Sets the runner of the checks. Call this once, before anything is registered.
    pub fn set_check_runner(&self, runner: Box<dyn CheckRunner>) {
        // The error is ignored: a second call leaves the first runner in place.
        let _ = self.0.shared.check_runner.set(runner);
    }

    /// Registers the services and checks of the configuration files, and those that HTTP requests registered in earlier
    /// runs. An error prevents the agent's start.
    pub fn open(&self, services: &[ServiceDefinition], checks: &[Check]) -> Result<(), DefinitionError> {
        self.registry().restore(&self.0.shared, services, checks)?;
        self.0.shared.notify_changed();
        Ok(())
    }

    /// The registrations that a restart of the agent would lose, as changes that repeat them.
    pub fn unpersisted(&self) -> Vec<Change> {
        let registry = self.registry();
        if registry.is_persistent() { Vec::new() } else { registry.requested() }
    }

    /// Replaces the services and checks that the configuration files define, and retries the writes that ACLs have
    /// denied. An error changes nothing.
    pub fn reload(&self, services: &[ServiceDefinition], checks: &[Check]) -> Result<(), DefinitionError> {
        self.registry().define(services, checks, &record::Registrations::default())?;
        self.0.shared.lock().retry_all();
        self.0.shared.notify_changed();
        Ok(())
    }

    /// Starts the sync with the catalog. The size of `members` determines its interval.
    pub fn start(
        &self,
        backend: Backend,
        members: watch::Receiver<Arc<Vec<MemberState>>>,
        is_passive: IsPassive,
        tasks: &Tasks,
    ) {
        let stop = self.0.sync_stop.clone();
        let shared = Arc::clone(&self.0.shared);
        let members_of_pool = members.clone();
        let token = tasks.token();
        tasks.spawn("local-new-servers", async move {
            token.run_until_cancelled(new_servers::follow(members_of_pool, shared)).await;
        });
        let syncer = Syncer::new(Arc::clone(&self.0.shared), backend, members, is_passive, stop.requested);
        let shared = Arc::clone(&self.0.shared);
        let token = tasks.token();
        shared.synced.send_replace(Some(0));
        tasks.spawn("local-sync", async move {
            token.run_until_cancelled(syncer.run()).await;
            shared.synced.send_replace(None);
            stop.done.cancel();
        });
        let local = self.clone();
        let token = tasks.token();
        tasks.spawn("local-reaper", async move {
            token.run_until_cancelled(local.reap_periodically()).await;
        });
        let shared = Arc::clone(&self.0.shared);
        let token = tasks.token();
        tasks.spawn("local-events", async move {
            token.run_until_cancelled(shared.events.send_backlog()).await;
        });
        info!(target: "agent", "started state syncer");
    }

    /// Ends the sync for good. A leaving agent calls it first, so that it does not register again what the leader
    /// removes from the catalog.
    pub async fn stop_sync(&self) {
        let SyncStop { requested, done } = &self.0.sync_stop;
        requested.cancel();
        if tokio::time::timeout(SYNC_STOP_TIME_MAX, done.cancelled()).await.is_err() {
            tracing::debug!(target: "agent", "leaving while a write to the catalog is unanswered");
        }
    }

    /// Returns once the changes so far are in the catalog, or writing them has failed. Consul: a failure is only
    /// logged, since a later sync repeats the write.
    pub async fn sync_changes(&self) {
        if tokio::time::timeout(SYNC_WAIT_MAX, self.0.shared.sync_changes()).await.is_err() {
            metrics::counter!("quorate.local.answered_before_sync").increment(1);
        }
    }

    pub fn sync_status(&self) -> SyncStatus {
        self.0.shared.sync_status.lock().clone()
    }

    /// The catalog entry of this node.
    pub fn node(&self) -> NodeFields {
        self.0.shared.lock().node().clone()
    }

    /// Applies the settings that a reload may change.
    pub fn reconfigure(&self, node: NodeFields, discard_output: bool) {
        self.0.shared.lock().set_node(node);
        self.0.shared.discard_output.store(discard_output, Ordering::Relaxed);
        self.0.shared.notify_changed();
    }

    /// Requests a comparison with the catalog. Requests that arrive before it starts are served by one comparison.
    pub fn request_sync(&self) {
        self.0.shared.request_full_sync();
    }

    async fn reap_periodically(&self) {
        loop {
            tokio::time::sleep(REAP_INTERVAL).await;
            self.run_blocking(|local| local.reap(clock::now())).await;
        }
    }

    fn reap(&self, now: Moment) {
        let has_removed = self.registry().remove_critical_services(now);
        if has_removed {
            self.0.shared.notify_changed();
        }
    }

    /// Returns the registered services, in the order of their IDs.
    pub fn services(&self) -> Vec<ServiceFields> {
        self.0.shared.lock().services().values().cloned().collect()
    }

    pub fn service(&self, id: &str) -> Option<ServiceFields> {
        self.0.shared.lock().services().get(id).cloned()
    }

    /// Reads the state at one moment. `read` runs under the lock that check results need, so it must be brief.
    pub fn with_state<T>(&self, read: impl FnOnce(&LocalState) -> T) -> T {
        read(&self.0.shared.lock())
    }

    /// The names of the services that a registration with this ID replaces here or in the catalog, which looks IDs up
    /// without regard to case.
    pub fn services_replaced_by(&self, id: &str) -> Vec<String> {
        let state = self.0.shared.lock();
        let replaced = state.services().values().filter(|service| is_same_name(&service.id, id));
        let reserved = is_same_name(id, LEADERS_SERVICE).then(|| LEADERS_SERVICE.to_owned());
        replaced.map(|service| service.name.clone()).chain(reserved).collect()
    }

    /// Returns the IDs of the services that own a check which a registration with the check ID `id` would replace. An
    /// empty ID in the result stands for the node. The IDs of `serfHealth` and of the maintenance checks count as taken
    /// even before those checks exist.
    pub fn owners_replaced_by(&self, id: &str) -> Vec<String> {
        let state = self.0.shared.lock();
        let replaced = state.checks().values().filter(|check| is_same_name(&check.id, id));
        let of_node = [SERF_HEALTH, NODE_MAINTENANCE].into_iter().any(|own| is_same_name(own, id)).then_some("");
        let of_service = id.split_at_checked(SERVICE_MAINTENANCE.len());
        let of_service = of_service.filter(|(prefix, _)| is_same_name(prefix, SERVICE_MAINTENANCE)).map(|(_, id)| id);
        replaced.map(|check| check.service_id.as_str()).chain(of_node).chain(of_service).map(str::to_owned).collect()
    }

    /// Returns a watch of a counter that grows with each change of services and checks.
    pub fn changes(&self) -> watch::Receiver<u64> {
        self.0.shared.changes()
    }

    /// Records the result of a check.
    pub fn update_check(&self, check_id: &str, status: CheckStatus, output: String) {
        self.0.shared.update_check(check_id, status, output);
    }

    /// Records a report for a TTL check and keeps it for the next start. Blocks on the disk.
    pub fn renew(&self, id: &str, status: CheckStatus, output: String) -> Result<(), RegistrationError> {
        let runner = self.0.shared.check_runner.get();
        let output = runner.and_then(|runner| runner.renew(id, status, output));
        let output = output.ok_or_else(|| RegistrationError::NoTtl(id.to_owned()))?;
        self.0.shared.save_report(id, status, output);
        Ok(())
    }

    /// Starts or ends maintenance mode for a service, or for the node if `service` is `None`. With a `reason` the mode
    /// starts, and with `None` it ends.
    pub async fn set_maintenance(
        &self,
        service: Option<&str>,
        reason: Option<&str>,
        token: &Secret,
    ) -> Result<(), RegistrationError> {
        let Some(change) = self.maintenance_change(service, reason, token)? else { return Ok(()) };
        self.change(change).await?;
        match (service, reason.is_some()) {
            (None, true) => info!(target: "agent", "Node entered maintenance mode"),
            (None, false) => info!(target: "agent", "Node left maintenance mode"),
            (Some(id), true) => info!(target: "agent", service = %id, "Service entered maintenance mode"),
            (Some(id), false) => info!(target: "agent", service = %id, "Service left maintenance mode"),
        }
        Ok(())
    }

    /// Returns the change that starts or ends maintenance mode, or `None` if the mode is already as requested.
    fn maintenance_change(
        &self,
        service: Option<&str>,
        reason: Option<&str>,
        token: &Secret,
    ) -> Result<Option<Change>, RegistrationError> {
        let mut check = Check::maintenance(service, reason.unwrap_or_default());
        check.token.clone_from(token);
        // Read the shared state and not the registry, whose lock may be held for as long as the disk takes.
        let state = self.0.shared.lock();
        if let Some(id) = service.filter(|id| !state.services().contains_key(*id)) {
            return Err(RegistrationError::UnknownService(id.to_owned()));
        }
        let is_on = state.checks().contains_key(&check.id);
        Ok(match (reason.is_some(), is_on) {
            (true, true) | (false, false) => None,
            (true, false) => Some(Change::RegisterCheck(Box::new(check))),
            (false, true) => Some(Change::DeregisterCheck { id: check.id, token: check.token }),
        })
    }

    /// Registers or deregisters, on disk too. For a removal, returns whether there was anything to remove.
    pub async fn change(&self, change: Change) -> Result<bool, RegistrationError> {
        if self.0.shared.files.is_none() {
            return self.change_now(change);
        }
        let (outcome, is_first) = self.0.commit_queue.push(change)?;
        if is_first {
            let local = self.clone();
            drop(tokio::task::spawn_blocking(move || local.0.commit_queue.drain(|changes| local.commit(changes))));
        }
        outcome.await.unwrap_or(Err(RegistrationError::ShuttingDown))
    }

    /// Commits a change on this thread, bypassing the queue of the group commit.
    fn change_now(&self, change: Change) -> Result<bool, RegistrationError> {
        self.commit(vec![change]).pop().unwrap_or(Err(RegistrationError::ShuttingDown))
    }

    fn commit(&self, changes: Vec<Change>) -> Vec<Outcome> {
        let outcomes = self.registry().commit(changes);
        if outcomes.iter().any(|outcome| matches!(outcome, Ok(true))) {
            self.0.shared.notify_changed();
        }
        outcomes
    }

    /// Runs `work`, which may write to the disk, on a thread for blocking work. Returns `None` if the agent is
    /// stopping.
    pub async fn run_blocking<T: Send + 'static>(&self, work: impl FnOnce(&Self) -> T + Send + 'static) -> Option<T> {
        if self.0.shared.files.is_none() {
            return Some(work(self));
        }
        // Run one job at a time, as the locks allow no more anyway. Many callers then wait here instead of on a thread
        // each.
        let _permit = self.0.blocking_work.acquire().await.ok()?;
        let local = self.clone();
        tokio::task::spawn_blocking(move || work(&local)).await.ok()
    }

    fn registry(&self) -> MutexGuard<'_, Registry> {
        self.0.registry.lock()
    }
}

/// The catalog's entry of this node as Consul builds it: the addresses of both pools, and the default network segment.
pub fn node_fields(name: &str, id: &str, datacenter: &str, lan: std::net::IpAddr, wan: std::net::IpAddr) -> NodeFields {
    let family = |address: std::net::IpAddr| if address.is_ipv4() { "ipv4" } else { "ipv6" };
    let tagged_addresses = [
        ("lan".to_owned(), lan.to_string()),
        (format!("lan_{}", family(lan)), lan.to_string()),
        ("wan".to_owned(), wan.to_string()),
        (format!("wan_{}", family(wan)), wan.to_string()),
    ];
    NodeFields {
        name: name.to_owned(),
        id: id.to_owned(),
        address: lan.to_string(),
        datacenter: datacenter.to_owned(),
        tagged_addresses: tagged_addresses.into(),
        meta: [(AGENT_METADATA.to_owned(), String::new())].into(),
        ..NodeFields::default()
    }
}
