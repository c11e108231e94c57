//! Health checks: runs each check at its interval and reports its status.
//!
//! `runner` has one task for each check, `probes` connect to the target, and `status` derives the check's status from
//! the results. The definitions are those of `agent_config`. The agent connects reports to `agent_local`, which starts
//! and stops the checks. Only alias checks read the catalog, through `alias_feed`.

mod alias_feed;
mod probes;
mod runner;
pub mod status;

use std::collections::BTreeMap;
use std::sync::Arc;

use agent_backend::Backend;
use agent_config::check_definition::{Check, Probe};
use agent_runtime::clock;
use agent_runtime::conditions::EXPLAINED;
use agent_runtime::tasks::Tasks;
use agent_store::command::CheckStatus;
use agent_tls::Certificates;
use parking_lot::{Mutex, MutexGuard};
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

use self::alias_feed::Feeds;
pub use self::probes::alias::NodeChecks;
use self::probes::clients::Clients;
use self::probes::http::proxy::Proxies;
use self::status::{TtlTimer, truncate};

/// Receives the results: the check's ID, its status and its output.
pub type Report = Box<dyn Fn(&str, CheckStatus, String) + Send + Sync>;

pub struct Settings {
    /// Bytes of output that are kept of each result.
    pub output_max: usize,
    /// The limit of open files for scripts, if it is not that of this process.
    pub script_descriptors: Option<u64>,
    /// Where Docker's API is, as in the environment variable `DOCKER_HOST`.
    pub docker_host: Option<String>,
    /// The agent's certificates, which checks use with `enable_agent_tls_for_checks`.
    pub certificates: Certificates,
    /// The backend from which alias checks read services on other nodes.
    pub backend: Backend,
    /// The local state from which alias checks read services on this node.
    pub local: LocalChecks,
    pub report: Report,
}

/// The services and checks of this node.
#[derive(Clone)]
pub struct LocalChecks {
    /// A counter that grows with each change of this node's services and checks.
    pub changes: watch::Receiver<u64>,
    pub read: ReadLocal,
}

/// Reads this node's services and checks for its aliases. `None` while the agent still registers those of its start.
pub type ReadLocal = Arc<dyn Fn() -> Option<NodeChecks> + Send + Sync>;

/// A handle of the running checks; clones share them.
#[derive(Clone)]
pub struct Checks(Arc<Inner>);

struct Inner {
    settings: Settings,
    clients: Clients,
    feeds: Feeds,
    tasks: Tasks,
    running: Mutex<RunningChecks>,
}

#[derive(Default)]
struct RunningChecks {
    /// The running checks, by ID.
    checks: BTreeMap<String, Running>,
    /// Counts starts, for [`Running::run`].
    started: u64,
}

struct Running {
    /// Distinguishes a check from earlier ones with its ID.
    run: u64,
    stop: CancellationToken,
    kind: &'static str,
    output_max: usize,
    /// The timer of a TTL check; `None` for other kinds.
    ttl: Option<watch::Sender<TtlTimer>>,
}

impl Drop for Running {
    fn drop(&mut self) {
        self.stop.cancel();
    }
}

/// Connects the task of a check to its entry in [`RunningChecks`].
struct CheckTask {
    inner: Arc<Inner>,
    id: String,
    run: u64,
    output_max: usize,
}

impl Checks {
    pub fn new(settings: Settings, tasks: &Tasks) -> Self {
        let running = Mutex::new(RunningChecks::default());
        let proxies = Proxies::new(|name| std::env::var(name).ok());
        let clients = Clients::new(settings.certificates.clone(), proxies);
        Self(Arc::new(Inner { settings, clients, feeds: Feeds::default(), tasks: tasks.clone(), running }))
    }

    /// Starts a check, in place of the one with its ID. An urgent check has an early run before its first interval.
    pub fn start(&self, check: &Check, is_urgent: bool) {
        let probe = check.probe();
        if probe == Probe::Fixed {
            return self.stop(&check.id);
        }
        let stop = self.0.tasks.token().child_token();
        let output_max = check.output_max(self.0.settings.output_max);
        let timer = match probe {
            Probe::Ttl { ttl } => Some(watch::Sender::new(TtlTimer::new(ttl, clock::now()))),
            _ => None,
        };
        let expiry = timer.as_ref().map(watch::Sender::subscribe);
        let mut running = self.0.running();
        running.started += 1;
        let run = running.started;
        let entry = Running { run, stop: stop.clone(), kind: check.kind(), output_max, ttl: timer };
        running.checks.insert(check.id.clone(), entry);
        let early_run = is_urgent.then(|| runner::early_run_delay(running.checks.len()));
        drop(running);
        let task = CheckTask { inner: Arc::clone(&self.0), id: check.id.clone(), run, output_max };
        let check = check.clone();
        self.0.tasks.spawn("check", async move {
            stop.run_until_cancelled(runner::run(check, probe, expiry, early_run, task)).await;
        });
    }

    pub fn stop(&self, id: &str) {
        self.0.running().checks.remove(id);
    }

    /// Renews a TTL check and returns the output, truncated to its limit. `None` if there is no TTL check with this ID.
    pub fn renew(&self, id: &str, status: CheckStatus, output: String) -> Option<String> {
        let running = self.0.running();
        let entry = running.checks.get(id)?;
        let timer = entry.ttl.as_ref()?;
        let output = truncate(output, entry.output_max);
        tracing::debug!(target: "agent", check = %id, status = status.as_str(), "Check status updated");
        timer.send_modify(|timer| timer.renew(clock::now(), &output));
        (self.0.settings.report)(id, status, output.clone());
        Some(output)
    }

    /// The number of running checks of each kind.
    pub fn counts(&self) -> BTreeMap<&'static str, usize> {
        let mut counts = BTreeMap::new();
        for running in self.0.running().checks.values() {
            *counts.entry(running.kind).or_default() += 1;
        }
        counts
    }
}

impl Inner {
    fn running(&self) -> MutexGuard<'_, RunningChecks> {
        self.running.lock()
    }
}

impl CheckTask {
    /// Reports a result unless the check was stopped or replaced. Holds the lock that stopping takes, so that no result
    /// arrives afterwards.
    fn report(&self, status: CheckStatus, output: String) {
        let running = self.inner.running();
        if running.checks.get(&self.id).is_some_and(|entry| entry.run == self.run) {
            (self.inner.settings.report)(&self.id, status, output);
        }
    }

    /// Turns a TTL check critical if its time is over.
    fn expire(&self) {
        let running = self.inner.running();
        let Some(entry) = running.checks.get(&self.id).filter(|entry| entry.run == self.run) else { return };
        let mut expired = None;
        if let Some(timer) = &entry.ttl {
            timer.send_if_modified(|timer| {
                expired = timer.expire(clock::now());
                expired.is_some()
            });
        }
        if let Some(output) = expired {
            tracing::warn!(name: EXPLAINED, target: "agent", check = %self.id, "Check missed TTL, is now critical");
            (self.inner.settings.report)(&self.id, CheckStatus::Critical, output);
        }
    }
}
