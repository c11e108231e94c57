//! The local state behind its lock, and everything that a change of it wakes: the sync, subscribers, events, checks.
//!
//! HTTP reads, check results and the sync use it without the registry's lock, which is held while the disk is written.
//! `Registry` holds a reference to it and it holds none to the registry, so the registry's lock is always taken first.

use std::collections::BTreeMap;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, Ordering};

use agent_runtime::{clock, conditions};
use agent_store::command::{CheckStatus, ServiceFields};
use parking_lot::{Mutex, MutexGuard};
use rand::RngExt;
use rand::rngs::SmallRng;
use shared_api::conditions::Kind;
use shared_events::{Body, CheckEvent, CheckState, ServiceEvent, ServiceState};
use tokio::sync::watch;
use tracing::error;

use super::check_report::CheckReport;
use super::events::{self, EventQueue};
use super::files::Files;
use super::flapping::{Flapping, Turns};
use super::state::{CheckChange, CheckResult, EntryId, LocalState, Source};
use super::{CheckRunner, Settings, SyncStatus};

pub(super) struct SharedState {
    pub(super) settings: Settings,
    /// Whether the output of checks is discarded: the value in `settings`, until a reload changes it.
    pub(super) discard_output: AtomicBool,
    state: Mutex<LocalState>,
    /// The files with the reports of TTL checks; `None` if nothing is kept on disk.
    pub(super) files: Option<Files>,
    /// The runner of the checks. It is set once, before anything is registered.
    pub(super) check_runner: OnceLock<Box<dyn CheckRunner>>,
    pub(super) events: EventQueue,
    sync_requests: watch::Sender<SyncRequests>,
    /// The value that [`SyncRequests::awaited`] had when the last completed sync began. `None` while anti-entropy is
    /// not running.
    pub(super) synced: watch::Sender<Option<u64>>,
    pub(super) sync_status: Mutex<SyncStatus>,
    /// The record of flapping for each check whose status has changed, by check ID.
    turns: Mutex<BTreeMap<String, Turns>>,
    /// Counts changes of services and checks.
    changes: watch::Sender<u64>,
}

/// Counters of the syncs that have been requested. One sync serves all requests made before it starts.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct SyncRequests {
    /// Compare with the catalog, then write the differences.
    pub(super) full: u64,
    /// Write what is known to be out of sync.
    pub(super) partial: u64,
    /// Like `partial`, but an HTTP request waits for the result.
    pub(super) awaited: u64,
}

impl SharedState {
    pub(super) fn new(settings: Settings) -> Self {
        Self {
            state: Mutex::new(LocalState::new(settings.node.clone())),
            files: settings
                .data_dir
                .as_deref()
                .map(|dir| Files::new(dir).keeping_consul_files(settings.keeps_consul_files)),
            check_runner: OnceLock::new(),
            events: EventQueue::new(settings.events.clone()),
            sync_requests: watch::Sender::new(SyncRequests::default()),
            synced: watch::Sender::new(None),
            sync_status: Mutex::default(),
            turns: Mutex::default(),
            changes: watch::Sender::new(0),
            discard_output: settings.discard_output.into(),
            settings,
        }
    }

    /// Locks the local state. Hold the guard only briefly, and never across a disk access or a call of the check
    /// runner.
    pub(super) fn lock(&self) -> MutexGuard<'_, LocalState> {
        self.state.lock()
    }

    pub(super) fn changes(&self) -> watch::Receiver<u64> {
        self.changes.subscribe()
    }

    pub(super) fn sync_requests(&self) -> watch::Receiver<SyncRequests> {
        self.sync_requests.subscribe()
    }

    pub(super) fn request_full_sync(&self) {
        self.sync_requests.send_modify(|requests| requests.full += 1);
    }

    /// Returns once a sync has tried to write every change so far. Concurrent callers share one sync.
    pub(super) async fn sync_changes(&self) {
        if !self.lock().has_changes() {
            return;
        }
        let mut number = 0;
        self.sync_requests.send_modify(|requests| {
            requests.awaited += 1;
            number = requests.awaited;
        });
        // Cannot fail: `self` has the sender.
        let _ = self.synced.subscribe().wait_for(|synced| synced.is_none_or(|synced| synced >= number)).await;
    }

    /// Wakes subscribers, and the sync to write the change.
    pub(super) fn notify_changed(&self) {
        self.changes.send_modify(|count| *count += 1);
        self.sync_requests.send_modify(|requests| requests.partial += 1);
    }

    /// Records the result of a check. Checks call it while they hold their own locks.
    pub(super) fn update_check(&self, check_id: &str, status: CheckStatus, output: String) {
        let Settings { update_interval, .. } = &self.settings;
        let output = if self.discard_output.load(Ordering::Relaxed) { String::new() } else { output };
        let now = clock::now();
        // As in Consul, a changed output is deferred by a random 0.5 to 1.5 times `check_update_interval`, so that
        // agents do not all write at once.
        let defer_until = (!update_interval.is_zero()).then(|| {
            let share: f64 = rand::make_rng::<SmallRng>().random();
            now + *update_interval / 2 + update_interval.mul_f64(share)
        });
        let mut state = self.lock();
        let change = state.update_check(check_id, CheckResult { status, output }, now, defer_until);
        let was_held = state.release(check_id);
        drop(state);
        match change {
            CheckChange::Nothing if !was_held => return,
            CheckChange::Status(from) => {
                self.note_turn(check_id, from, status);
                let from = events::status(from);
                self.send_check_event(check_id, |state| CheckEvent::StatusChanged { state, from });
            }
            CheckChange::Nothing | CheckChange::Output | CheckChange::OutputDeferred => {}
        }
        // Notify even if only a deferred output changed, because the sync must learn when that output is due.
        self.notify_changed();
    }

    fn note_turn(&self, check_id: &str, from: CheckStatus, to: CheckStatus) {
        let flapping = self.turns.lock().entry(check_id.to_owned()).or_default().add(from, to, clock::now());
        let Some(Flapping { turns, calm }) = flapping else { return };
        conditions::hold(Kind::CheckFlapping, check_id, calm, || {
            let service = self.lock().checks().get(check_id).map(|check| check.service_id.clone()).unwrap_or_default();
            let owner = if service.is_empty() { "the node".to_owned() } else { format!("service {service}") };
            format!("this check of {owner} has changed its status {turns} times in ten minutes")
        });
    }

    /// Forgets the status changes of a removed check, and clears its flapping condition.
    pub(super) fn forget_turns(&self, check_id: &str) {
        self.turns.lock().remove(check_id);
        conditions::clear(Kind::CheckFlapping, check_id);
    }

    pub(super) fn send_service_event(
        &self,
        fields: &ServiceFields,
        source: Source,
        event: fn(ServiceState) -> ServiceEvent,
    ) {
        let event = event(events::service_state(fields, source));
        self.events.send(EntryId::Service(fields.id.clone()), Body::Service(event));
    }

    /// Sends an event about a check, unless the check is not registered.
    pub(super) fn send_check_event(&self, id: &str, event: impl FnOnce(CheckState) -> CheckEvent) {
        let state = events::check_state(&self.lock(), id);
        if let Some(state) = state {
            self.events.send(EntryId::Check(id.to_owned()), Body::Check(event(state)));
        }
    }

    /// Keeps the last report of a TTL check for the next start.
    pub(super) fn save_report(&self, id: &str, status: CheckStatus, output: String) {
        let Some(files) = &self.files else { return };
        let report = || {
            let ttl = self.lock().check_info(id)?.ttl?;
            let ttl = i64::try_from(ttl.as_micros()).unwrap_or(i64::MAX);
            let expires_at = clock::wall().micros().saturating_add(ttl);
            Some(CheckReport { id: id.to_owned(), status, output, expires_at })
        };
        if let Err(problem) = files.save_report(report) {
            error!(target: "agent", check = %id, error = %problem, "failed to persist state for check");
        }
    }

    pub(super) fn remove_report(&self, check_id: &str) {
        let Some(files) = &self.files else { return };
        if let Err(problem) = files.remove_report(check_id) {
            error!(target: "agent", check = %check_id, error = %problem, "failed to remove the saved report of a check");
        }
    }
}
