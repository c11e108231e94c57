//! Anti-entropy: writes the local state to the catalog. A full sync first compares the two (`diff`): at the start,
//! periodically, on request and after a failure. A local change writes only the entries that are known to differ.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use agent_backend::calls::catalog::NodeInfo;
use agent_backend::{Backend, Error, ReadOptions, Reply};
use agent_runtime::clock;
use agent_runtime::conditions::{self, EXPLAINED};
use agent_store::query::NodeHealth;
use futures_util::future::join_all;
use rand::RngExt;
use rand::rngs::SmallRng;
use shared_api::conditions::Kind;
use shared_events::MemberState;
use shared_time::Moment;
use tokio::sync::watch;
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;
use tracing::{debug, error, info, warn};

use super::diff::{CatalogWrite, batches, compare, confirm_write, pending_writes, release_new_checks};
use super::shared_state::{SharedState, SyncRequests};
use super::state::{EntryId, EntryToken, LocalState};
use super::sync_conditions;
use super::sync_status::SyncFailure;

/// Consul: the interval of full syncs in pools of up to [`UNSCALED_POOL_MAX`] members.
const SYNC_INTERVAL: Duration = Duration::from_secs(60);

/// The largest pool that syncs at the base interval. As in Consul, each doubling of the pool beyond this size adds one
/// [`SYNC_INTERVAL`], to spare the servers.
const UNSCALED_POOL_MAX: usize = 128;

/// The shortest pause after a failed sync, as in Consul. A random time of up to the same length is added.
const RETRY_INTERVAL: Duration = Duration::from_secs(15);

/// The pause after a request that failed because there was no leader. It is short, because the servers have already
/// held the request for a while.
const LEADERLESS_RETRY_INTERVAL: Duration = Duration::from_millis(500);

/// How long to wait for the leader to register this node if the catalog does not hold it yet.
const LEADER_REGISTRATION_TIME_MAX: Duration = Duration::from_millis(500);

/// For this long after the start, it is no error that servers, a leader or the first tokens are missing.
const START_TIME_MAX: Duration = Duration::from_secs(15);

/// How long a failure must last to be reported as a condition, if an election or the restart of a server could also
/// cause it.
const OUTAGE_GRACE: Duration = Duration::from_secs(5);

/// For this long after the start, the catalog keeps the status of a check that has no result yet. It allows for the
/// default timeout of a probe.
const HOLD_TIME_MAX: Duration = Duration::from_secs(15);

const CONCURRENT_WRITES_MAX: usize = 64;

/// Tells whether another running agent has this agent's node, so that this one must leave the catalog alone.
pub type IsPassive = Box<dyn Fn() -> bool + Send + Sync>;

pub(super) struct Syncer {
    shared: Arc<SharedState>,
    backend: Backend,
    members: watch::Receiver<Arc<Vec<MemberState>>>,
    is_passive: IsPassive,
    requests: watch::Receiver<SyncRequests>,
    stop: CancellationToken,
    next_full_sync: Moment,
    /// `SyncRequests::full` at the last successful full sync.
    served_full_requests: u64,
    rng: SmallRng,
    started_at: Moment,
    /// The last failure since a full sync has succeeded.
    failure: Option<SyncFailure>,
    /// The time of the first failure since a full sync last succeeded.
    failing_since: Option<Moment>,
    /// Whether the failure is known not to be transient.
    is_failure_proven: bool,
    /// The current sync has written an entry.
    has_written: bool,
    /// The catalog had this node at another address in the last full sync.
    has_other_address: bool,
    /// The catalog lacked this node in the last full sync.
    is_node_missing: bool,
    /// A full sync has read the catalog before.
    has_compared: bool,
    /// Whether there was no leader recently. A new leader may still be creating the tokens of the configuration, so the
    /// first "ACL not found" counts as transient.
    expects_tokens: bool,
    /// The entries whose token may not write them, with the denial. They are not tried again before the next full sync,
    /// unless [`LocalState::take_retries`] returns them.
    blocked: BTreeMap<EntryId, Error>,
}

impl Syncer {
    pub(super) fn new(
        shared: Arc<SharedState>,
        backend: Backend,
        members: watch::Receiver<Arc<Vec<MemberState>>>,
        is_passive: IsPassive,
        stop: CancellationToken,
    ) -> Self {
        let requests = shared.sync_requests();
        Self {
            shared,
            backend,
            members,
            is_passive,
            requests,
            stop,
            next_full_sync: clock::now(),
            served_full_requests: 0,
            rng: rand::make_rng::<SmallRng>(),
            started_at: clock::now(),
            failure: None,
            failing_since: None,
            is_failure_proven: false,
            has_written: false,
            has_other_address: false,
            is_node_missing: false,
            has_compared: false,
            expects_tokens: true,
            blocked: BTreeMap::new(),
        }
    }

    /// Runs anti-entropy until `stop` is cancelled and the writes in flight have ended.
    pub(super) async fn run(mut self) {
        let stop = self.stop.clone();
        while !stop.is_cancelled() {
            let requests = *self.requests.borrow_and_update();
            let is_full = requests.full != self.served_full_requests || clock::now() >= self.next_full_sync;
            let is_awaited = *self.shared.synced.borrow() < Some(requests.awaited);
            if conditions::is_present(Kind::RegistrationUndone) {
                // The cure of an undone change is to make it at this agent.
                let changed_here = pending_services(&self.shared.lock());
                conditions::retain(Kind::RegistrationUndone, |id| !changed_here.contains(id));
            }
            let retries = self.shared.lock().take_retries();
            self.blocked.retain(|entry, _| !retries.contains(entry));
            let outcome = if is_full { self.sync_full(is_awaited).await } else { self.push().await };
            match outcome {
                Ok(()) if is_full => {
                    self.failure = None;
                    self.failing_since = None;
                    self.served_full_requests = requests.full;
                    self.next_full_sync = clock::now() + self.full_sync_interval();
                }
                Ok(()) => {}
                // After any failure it is uncertain what the catalog holds, so the retry is a full sync.
                Err(failure) => {
                    let retry_at = clock::now() + self.handle_failure(failure);
                    self.next_full_sync = if is_full { retry_at } else { retry_at.min(self.next_full_sync) };
                }
            }
            self.publish_status(is_full);
            self.publish_conditions();
            self.shared.synced.send_replace(Some(requests.awaited));
            let pause = timeout(self.next_due().since(clock::now()), self.requests.changed());
            stop.run_until_cancelled(pause).await;
            self.shared.lock().mark_due_outputs(clock::now());
            if clock::now() >= self.started_at + HOLD_TIME_MAX && self.shared.lock().release_all() {
                self.shared.notify_changed();
            }
        }
    }

    fn full_sync_interval(&mut self) -> Duration {
        let len = self.members.borrow().len();
        let interval = self.stagger(SYNC_INTERVAL * scale(len));
        // The token of a renamed node may not write the former name, so its writes are denied until the leader has
        // renamed the node. The pauses grow meanwhile.
        let awaits_leader = self.is_node_missing && self.blocked.contains_key(&EntryId::Node);
        if awaits_leader { interval.min(clock::now().since(self.started_at) / 2) } else { interval }
    }

    /// The time at which there is work without a request.
    fn next_due(&self) -> Moment {
        let state = self.shared.lock();
        let hold_end = state.held_checks().next().map(|_| self.started_at + HOLD_TIME_MAX);
        [state.next_output_due(), hold_end].into_iter().flatten().fold(self.next_full_sync, Moment::min)
    }

    fn publish_status(&mut self, is_full: bool) {
        let has_reached_catalog = std::mem::take(&mut self.has_written) || is_full;
        let failure = self.failure.clone().or_else(|| self.first_denial());
        let mut status = self.shared.sync_status.lock();
        if has_reached_catalog && failure.is_none() {
            status.succeeded_at = Some(clock::now());
        }
        status.failure = failure;
    }

    fn publish_conditions(&self) {
        let state = self.shared.lock();
        let writes = if self.blocked.is_empty() { Vec::new() } else { pending_writes(&state) };
        let denials = writes.iter().filter_map(|write| Some((entry_of(write), self.denial(write)?)));
        let failure = if self.is_failure_proven { self.failure.as_ref() } else { None };
        sync_conditions::report(&state, denials, failure);
    }

    /// Returns the failure of the first write that is still needed and that ACLs block.
    fn first_denial(&self) -> Option<SyncFailure> {
        if self.blocked.is_empty() {
            return None;
        }
        let state = self.shared.lock();
        pending_writes(&state).iter().find_map(|write| Some(failure_of(write, self.denial(write)?.clone())))
    }

    /// Returns the error with which ACLs denied the write's entry.
    fn denial(&self, write: &CatalogWrite) -> Option<&Error> {
        self.blocked.get(entry_of(write))
    }

    /// Compares with the catalog, then writes the differences.
    async fn sync_full(&mut self, is_awaited: bool) -> Result<(), SyncFailure> {
        self.check_node_is_own()?;
        self.blocked.clear();
        let call = NodeInfo { node: self.shared.lock().node().name.clone() };
        let Some(reply) = self.read(call.clone(), ReadOptions::default()).await else { return Ok(()) };
        let mut reply = match reply {
            // Write the changes even though the comparison was denied: the token of the waiting request may work where
            // the agent's does not.
            Err(error) if is_awaited && concerns_token(&error) => return self.push().await.and(Err(error.into())),
            reply => reply?,
        };
        if reply.answer.is_none() {
            let wait = LEADER_REGISTRATION_TIME_MAX;
            let options = ReadOptions { min_index: reply.index, wait, ..ReadOptions::default() };
            let Some(later) = self.read(call, options).await else { return Ok(()) };
            reply = later?;
        }
        {
            let mut state = self.shared.lock();
            let pending = pending_services(&state);
            compare(&mut state, reply.answer.as_ref());
            // Report that this sync undoes another writer's change to the catalog only if that is certain. The first
            // sync finds what an earlier run has left, and ACLs may hide services that are there.
            if self.has_compared && !reply.is_filtered && reply.answer.is_some() {
                let undone = &pending_services(&state) - &pending;
                conditions::retain(Kind::RegistrationUndone, |id| undone.contains(id));
                report_undone(undone.iter());
            }
            self.has_compared = true;
            self.is_node_missing = reply.answer.is_none() && !reply.is_filtered;
            self.has_other_address =
                reply.answer.as_ref().is_some_and(|it| it.node.fields.address != state.node().address);
            log_in_sync(&state);
        }
        if !reply.is_filtered && release_new_checks(&mut self.shared.lock(), reply.answer.as_ref()) {
            self.shared.notify_changed();
        }
        self.push().await
    }

    fn is_of_other_host(&self, write: &CatalogWrite) -> bool {
        self.has_other_address && *entry_of(write) == EntryId::Node
    }

    fn check_node_is_own(&self) -> Result<(), SyncFailure> {
        if (self.is_passive)() {
            return Err(Error::Refused("another running agent has this node's name or ID".to_owned()).into());
        }
        Ok(())
    }

    /// Reads this node's entry from the catalog. Returns `None` if the sync is told to stop meanwhile.
    async fn read(&self, call: NodeInfo, options: ReadOptions) -> Option<Result<Reply<Option<NodeHealth>>, Error>> {
        self.stop.run_until_cancelled(self.own_backend().call(call, options)).await
    }

    /// Writes what is known to be out of sync.
    async fn push(&mut self) -> Result<(), SyncFailure> {
        let pending_writes = self.pending_writes();
        let batches: Vec<_> = batches(&pending_writes, CONCURRENT_WRITES_MAX).collect();
        let mut refused = None;
        for batch in batches {
            if self.stop.is_cancelled() {
                break;
            }
            self.check_node_is_own()?;
            let outcomes = join_all(batch.iter().map(|write| self.write(write))).await;
            let mut failed = None;
            for (write, outcome) in batch.iter().zip(outcomes) {
                match outcome {
                    Ok(_) => {
                        confirm_write(&mut self.shared.lock(), write);
                        log_written(write);
                        self.has_written = true;
                    }
                    Err(error) if concerns_token(&error) => self.block(write, error).await,
                    // A refusal concerns only its entry, unless it shows that another host has this node.
                    Err(error) if matches!(error.origin(), Error::Refused(_)) && !self.is_of_other_host(write) => {
                        refused = Some(failure_of(write, error))
                    }
                    Err(error) => failed = Some(failure_of(write, error)),
                }
            }
            if let Some(error) = failed {
                return Err(error);
            }
        }
        refused.map_or(Ok(()), Err)
    }

    /// The writes that are not blocked.
    fn pending_writes(&self) -> Vec<CatalogWrite> {
        let mut writes = pending_writes(&self.shared.lock());
        writes.retain(|write| self.denial(write).is_none());
        writes
    }

    /// The backend with the permissions of the agent's own token.
    fn own_backend(&self) -> Backend {
        self.backend.with_agent_token()
    }

    /// Returns the backend with the permissions of the entry's token. If the entry has no token, the node and its own
    /// checks are written with the `agent` token, and services and their checks with the `default` token. Consul uses
    /// the `default` token for all checks.
    fn backend_of(&self, entry: &EntryId) -> Backend {
        let state = self.shared.lock();
        let tokens = self.backend.agent_tokens().current();
        let token = state.token_of(entry).map(|token| match token {
            EntryToken::Own(secret) => secret.as_str(),
            EntryToken::OfFiles => &tokens.config_file_service_registration,
        });
        match (token.filter(|token| !token.is_empty()), entry) {
            (Some(token), _) => self.backend.with_token(token),
            (None, EntryId::Service(_)) => self.backend.with_token(""),
            (None, EntryId::Check(id)) if state.checks().get(id).is_some_and(|check| !check.service_id.is_empty()) => {
                self.backend.with_token("")
            }
            (None, EntryId::Node | EntryId::Check(_)) => self.own_backend(),
        }
    }

    /// Returns the backend for a write, and the backends to try after a denial: a registration's token may be deleted
    /// before its removal is written.
    fn writers(&self, write: &CatalogWrite) -> (Backend, Vec<Backend>) {
        let entry = entry_of(write);
        let registrant = self.backend_of(entry);
        if !write.is_removal {
            return (registrant, Vec::new());
        }
        // The servers record the writer as the author of a removal. So if a request asked for it, that request's token
        // is tried first and the registration's token last.
        match self.shared.lock().remover_of(entry) {
            Some(token) => (self.backend.with_token(token.as_str()), vec![self.own_backend(), registrant]),
            None => (registrant, vec![self.own_backend()]),
        }
    }

    async fn write(&self, write: &CatalogWrite) -> Result<(), Error> {
        let (backend, fallbacks) = self.writers(write);
        backend.traffic().count_sync(&write.command);
        let mut written = backend.write(write.command.clone()).await;
        for fallback in fallbacks {
            if written.as_ref().is_err_and(Error::is_denied) {
                written = fallback.write(write.command.clone()).await;
            }
        }
        match written {
            // A check that is already gone counts as removed: removing a service removes its checks too.
            Err(error) if write.is_removal && error.is_already_deregistered() => Ok(()),
            written => written.map(drop),
        }
    }

    /// Notes that the token of an entry may not write it.
    async fn block(&mut self, write: &CatalogWrite, cause: Error) {
        let entry = entry_of(write);
        let accessor = self.backend_of(entry).accessor().await;
        log_blocked(entry, write.is_removal, self.shared.lock().node().id.as_str(), &accessor);
        self.blocked.insert(entry.clone(), cause);
    }

    /// Logs and keeps a failure. Returns the pause before the next try.
    fn handle_failure(&mut self, failure: SyncFailure) -> Duration {
        let now = clock::now();
        let is_first = self.failing_since.is_none();
        let failing_for = now.since(*self.failing_since.get_or_insert(now));
        let lacks_token = matches!(failure.cause.origin(), Error::AclNotFound(_) | Error::TokenUnresolved);
        let is_transient = match failure.cause.origin() {
            // A missing leader and missing servers are cheap to retry, and resolve without any action of this agent.
            Error::NoLeader | Error::NoServers => {
                self.expects_tokens = true;
                true
            }
            _ if (self.is_passive)() => true,
            _ if lacks_token => std::mem::take(&mut self.expects_tokens),
            // An unknown outcome, an unreachable server or a lost leadership suggests that a server stopped during the
            // write. The first such failure is retried soon, since the next server can tell what the catalog holds.
            Error::OutcomeUnknown(_) | Error::Unreachable(_) | Error::NotLeader => is_first,
            _ => false,
        };
        let start_left = START_TIME_MAX.saturating_sub(now.since(self.started_at));
        let is_expected = (is_transient || lacks_token) && !start_left.is_zero();
        let has_lasted = failing_for >= OUTAGE_GRACE && !lacks_token;
        self.is_failure_proven = !is_expected && (!is_transient || has_lasted);
        if !is_expected {
            error!(name: EXPLAINED, target: "agent.anti_entropy", error = %failure, "failed to sync remote state");
        }
        self.failure = Some(failure);
        if is_transient {
            LEADERLESS_RETRY_INTERVAL
        } else if is_expected {
            // The token may appear at any moment, as when a secondary datacenter reaches its primary. The pauses grow,
            // because it may also never come.
            (failing_for / 2).max(LEADERLESS_RETRY_INTERVAL).min(start_left)
        } else {
            self.stagger(RETRY_INTERVAL)
        }
    }

    /// Lengthens a pause by a random amount of up to its own length, so that agents that start together do not stay in
    /// step.
    fn stagger(&mut self, span: Duration) -> Duration {
        span + span.mul_f64(self.rng.random())
    }
}

/// Whether a request has failed for its token alone, so that entries with other tokens may still be written.
fn concerns_token(error: &Error) -> bool {
    error.is_denied() || error.is_token_unresolved()
}

/// The entry that a write was made for.
fn entry_of(write: &CatalogWrite) -> &EntryId {
    write.entries.first().unwrap_or(&EntryId::Node)
}

fn failure_of(write: &CatalogWrite, cause: Error) -> SyncFailure {
    SyncFailure { entry: Some(entry_of(write).clone()), cause }
}

fn log_blocked(entry: &EntryId, is_removal: bool, node_id: &str, accessor: &str) {
    let what = if is_removal { "deregistration" } else { "registration" };
    match entry {
        EntryId::Node => {
            warn!(name: EXPLAINED, target: "agent", node = %node_id, accessorID = %accessor, "Node info update blocked by ACLs");
        }
        EntryId::Service(id) => {
            warn!(name: EXPLAINED, target: "agent", service = %id, accessorID = %accessor, "Service {what} blocked by ACLs");
        }
        EntryId::Check(id) => {
            warn!(name: EXPLAINED, target: "agent", check = %id, accessorID = %accessor, "Check {what} blocked by ACLs");
        }
    }
}

fn log_written(write: &CatalogWrite) {
    match (write.entries.first(), write.is_removal) {
        (Some(EntryId::Service(id)), false) => info!(target: "agent", service = %id, "Synced service"),
        (Some(EntryId::Service(id)), true) => info!(target: "agent", service = %id, "Deregistered service"),
        (Some(EntryId::Check(id)), false) => info!(target: "agent", check = %id, "Synced check"),
        (Some(EntryId::Check(id)), true) => info!(target: "agent", check = %id, "Deregistered check"),
        (Some(EntryId::Node) | None, _) => info!(target: "agent", "Synced node info"),
    }
}

/// The IDs of the services that are to be written or removed.
fn pending_services(state: &LocalState) -> BTreeSet<String> {
    let id = |entry: &EntryId| if let EntryId::Service(id) = entry { Some(id.clone()) } else { None };
    state.out_of_sync().chain(state.orphans()).filter_map(id).collect()
}

fn report_undone<'a>(mut services: impl Iterator<Item = &'a String>) {
    if let Some(service) = services.next() {
        sync_conditions::report_undone(service);
        warn!(name: EXPLAINED, target: "agent.anti_entropy", %service, others = services.count(),
            "undoing a change of this node's services in the catalog: register and deregister them at this agent");
    }
}

fn log_in_sync(state: &LocalState) {
    if state.is_in_sync(&EntryId::Node) {
        debug!(target: "agent", "Node info in sync");
    }
    for id in state.services().keys().filter(|id| state.is_in_sync(&EntryId::Service((*id).clone()))) {
        debug!(target: "agent", service = %id, "Service in sync");
    }
    for id in state.checks().keys().filter(|id| state.is_in_sync(&EntryId::Check((*id).clone()))) {
        debug!(target: "agent", check = %id, "Check in sync");
    }
}

/// The factor by which a pool of `len` members extends the interval.
pub(super) fn scale(len: usize) -> u32 {
    len.div_ceil(UNSCALED_POOL_MAX).max(1).next_power_of_two().trailing_zeros() + 1
}

#[cfg(test)]
mod tests {
    use super::*;

    #[track_caller]
    fn check(len: usize, expected: u32) {
        assert_eq!(scale(len), expected, "{len} members");
    }

    #[test]
    fn each_doubling_of_the_pool_adds_one_interval() {
        check(0, 1);
        check(1, 1);
        check(128, 1);
        check(129, 2);
        check(256, 2);
        check(257, 3);
        check(512, 3);
        check(513, 4);
        check(8192, 7);
    }
}
