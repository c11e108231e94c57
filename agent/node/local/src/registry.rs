//! The registry: the definitions of this agent's services and checks, whether a file or a request registered them, and
//! their journal.
//!
//! Definitions in files take precedence over requests, and a reload removes only what files defined. Every change ends
//! in the local state, from where `sync` writes it to the catalog. One mutex holds the registry while the disk is
//! written.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::sync::Arc;
use std::time::Duration;

use agent_config::check_definition::{Check, DEREGISTER_AFTER_MIN, INTERVAL_MIN, Probe};
use agent_config::service_definition::ServiceDefinition;
use agent_runtime::{clock, conditions};
use agent_store::command::{CheckStatus, Secret, ServiceFields};
use shared_api::conditions::Kind;
use shared_events::consul_server::{CRITICAL_SERVICE_MESSAGE, REPLACED_SERVICE_MESSAGE};
use shared_events::{CheckEvent, ServiceEvent};
use shared_go::addr::host_port;
use shared_go::quote::Quoted;
use shared_time::Moment;
use tracing::{debug, error, info, warn};

use super::events::check_info;
use super::files::Sources;
use super::group_commit::Change;
use super::journal::Journal;
use super::record::{self, RecordRef, Registrations};
use super::shared_state::SharedState;
use super::state::{CheckInfo, EntryId, Source};

/// How long the agent's conditions report that a service instance was removed or replaced.
const REMOVAL_SHOWN: Duration = Duration::from_secs(15 * 60);

/// The longest label of a DNS name.
const DNS_LABEL_BYTES_MAX: usize = 63;

/// A registration was refused; nothing was changed.
#[derive(Debug, thiserror::Error)]
pub enum RegistrationError {
    #[error(
        "Scripts are disabled on this agent from remote calls; to enable, configure 'enable_script_checks' to true"
    )]
    ScriptsDisabled,
    /// A check names a service that is not registered.
    #[error("ServiceID {} does not exist", Quoted(.0))]
    UnknownServiceOfCheck(String),
    /// Maintenance was requested for a service that is not registered.
    #[error("No service registered with ID {}", Quoted(.0))]
    UnknownService(String),
    #[error("CheckID {} does not have associated TTL", Quoted(.0))]
    NoTtl(String),
    #[error("failed to persist {0:?}: {1}")]
    NotPersisted(String, Arc<io::Error>),
    #[error("too many registrations wait for the disk, try again later")]
    QueueFull,
    #[error("the agent is shutting down")]
    ShuttingDown,
}

/// A check of the configuration that cannot be registered, with Consul's text. Nothing was changed.
#[derive(Debug, thiserror::Error)]
#[error("Failed to register check '{check}': {cause}")]
pub struct DefinitionError {
    check: String,
    cause: RegistrationError,
}

pub(super) struct Registry {
    shared: Arc<SharedState>,
    /// The registered services, by ID.
    services: BTreeMap<String, Registered<ServiceDefinition>>,
    /// The registered checks, by ID.
    checks: BTreeMap<String, Registered<Check>>,
    /// The journal of the registrations made by requests; `None` if nothing is kept on disk.
    journal: Option<Journal>,
    /// The files of single registrations that the journal does not replace yet.
    imported: Vec<Sources>,
}

#[derive(Debug)]
struct Registered<T> {
    source: Source,
    definition: T,
}

/// The status of a check until its first result.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum InitialStatus {
    /// The status of the check that the new check replaces, or else the initial status in the new check's definition.
    Inherited,
    /// Critical whatever the definition says: nothing has checked the service while the agent was down.
    Critical,
    /// Critical with this output until the check is replaced or removed, because it cannot run.
    Unrestored(String),
}

impl Registry {
    /// Creates an empty registry. `restore` fills it from the disk.
    pub(super) fn new(shared: Arc<SharedState>) -> Self {
        let journal = shared.settings.data_dir.as_deref().map(Journal::new);
        Self { shared, services: BTreeMap::new(), checks: BTreeMap::new(), journal, imported: Vec::new() }
    }

    pub(super) fn is_persistent(&self) -> bool {
        self.journal.is_some()
    }

    pub(super) fn journal(&mut self) -> Option<&mut Journal> {
        self.journal.as_mut()
    }

    pub(super) fn has_service(&self, id: &str) -> bool {
        self.services.contains_key(id)
    }

    /// Reports a condition if `new` replaces an instance that has the same ID but another name, address or port. If
    /// `new` has an unused ID, clears the condition about a removed instance of its service instead.
    pub(super) fn report_replacement(&self, new: &ServiceFields) {
        let Some(old) = self.services.get(&new.id).map(|service| &service.definition.fields) else {
            return conditions::clear(Kind::InstanceRemoved, &new.name);
        };
        if (&old.name, &old.address, old.port) != (&new.name, &new.address, new.port) {
            let describe = |it: &ServiceFields| format!("{}@{}", it.name, host_port(&it.address, it.port));
            info!(target: "agent", service = %new.id, old = %describe(old), new = %describe(new), "{REPLACED_SERVICE_MESSAGE}");
            conditions::hold(Kind::InstanceRemoved, &old.name, REMOVAL_SHOWN, || {
                format!("{} has replaced {}, since both have the ID {}", describe(new), describe(old), new.id)
            });
        }
    }

    /// Returns the changes that would register again everything that requests have registered.
    pub(super) fn requested(&self) -> Vec<Change> {
        let services = self.services.values().filter(|service| service.source == Source::Request);
        let services = services.map(|service| Change::RegisterService {
            service: Box::new(ServiceDefinition { checks: Vec::new(), ..service.definition.clone() }),
            replace_existing_checks: false,
        });
        let checks = self.checks.values().filter(|check| check.source == Source::Request);
        services.chain(checks.map(|check| Change::RegisterCheck(Box::new(check.definition.clone())))).collect()
    }

    pub(super) fn has_check(&self, id: &str) -> bool {
        self.checks.contains_key(id)
    }

    pub(super) fn check_ids_of(&self, service_id: &str) -> Vec<String> {
        let checks = self.checks.values().map(|check| &check.definition);
        checks.filter(|check| check.service_id == service_id).map(|check| check.id.clone()).collect()
    }

    pub(super) fn token_of_service(&self, id: &str) -> Secret {
        self.services.get(id).map(|service| service.definition.token.clone()).unwrap_or_default()
    }

    /// Refuses script checks of requests unless they are enabled.
    pub(super) fn authorize_scripts(&self, checks: &[Check]) -> Result<(), RegistrationError> {
        let is_refused = !self.shared.settings.enable_script_checks && checks.iter().any(Check::is_script);
        if is_refused { Err(RegistrationError::ScriptsDisabled) } else { Ok(()) }
    }

    /// Writes lines to the journal and syncs them; an error leaves none of them.
    pub(super) fn persist(&mut self, lines: &[u8]) -> io::Result<()> {
        let Self { services, checks, journal, .. } = self;
        let Some(journal) = journal.as_mut().filter(|_| !lines.is_empty()) else { return Ok(()) };
        journal.append(lines, || journal_lines(services, checks))?;
        self.retire_imported();
        Ok(())
    }

    /// Replaces the contents of the journal by what is registered now. After an error, the next change tries again.
    pub(super) fn rewrite_journal(&mut self) -> io::Result<()> {
        let Some(journal) = &mut self.journal else { return Ok(()) };
        journal.mark_stale();
        journal.rewrite(&journal_lines(&self.services, &self.checks))?;
        self.retire_imported();
        Ok(())
    }

    /// Takes the files whose contents are registered now. The caller rewrites the journal next.
    pub(super) fn retire_after_next_write(&mut self, imported: Vec<Sources>) {
        self.imported = imported;
    }

    fn retire_imported(&mut self) {
        for problem in self.imported.drain(..).filter_map(|sources| sources.retire().err()) {
            error!(target: "agent", "{problem}");
        }
    }

    fn persist_removal(&mut self, record: &RecordRef<'_>) {
        let mut lines = Vec::new();
        record::append_line(record, &mut lines);
        let outcome = self.persist(&lines);
        self.note_removal_persisted(&outcome);
    }

    /// Handles the outcome of persisting a removal. After a failure the removal takes effect anyway, and the next
    /// change rewrites the journal.
    pub(super) fn note_removal_persisted<E: std::fmt::Display>(&mut self, outcome: &Result<(), E>) {
        if let Err(problem) = outcome {
            error!(target: "agent", error = %problem, "failed to remove a registration from the data directory; it returns if the agent restarts before the next change");
            if let Some(journal) = &mut self.journal {
                journal.mark_stale();
            }
        }
    }

    /// Replaces the services and checks that the configuration files define. A check may belong to a service in
    /// `restored`, which the caller registers afterwards. An error changes nothing.
    pub(super) fn define(
        &mut self,
        services: &[ServiceDefinition],
        checks: &[Check],
        restored: &Registrations,
    ) -> Result<(), DefinitionError> {
        // If two definitions have one ID, the last one counts.
        let defined: BTreeMap<&str, &ServiceDefinition> =
            services.iter().map(|one| (one.fields.id.as_str(), one)).collect();
        let is_requested = |id: &str| self.services.get(id).is_some_and(|service| service.source == Source::Request);
        for check in checks.iter().filter(|check| !check.service_id.is_empty()) {
            let id = check.service_id.as_str();
            if !(defined.contains_key(id) || is_requested(id) || restored.services.contains_key(id)) {
                let cause = RegistrationError::UnknownServiceOfCheck(id.to_owned());
                return Err(DefinitionError { check: check.name.clone(), cause });
            }
        }
        for &service in defined.values() {
            self.put_service(service.clone(), Source::File);
        }
        // Register standalone checks after the services, since a check may name one of them.
        for check in checks {
            self.put_check(check.clone(), Source::File, InitialStatus::Inherited);
        }
        // Remove old definitions last, so that a check that has moved to another service is not removed with its old
        // one.
        self.remove_undefined(&defined, checks);
        Ok(())
    }

    /// Removes what files defined before and no longer define.
    fn remove_undefined(&mut self, services: &BTreeMap<&str, &ServiceDefinition>, checks: &[Check]) {
        let checks_of_services = services.values().flat_map(|service| &service.checks);
        let check_ids: BTreeSet<&str> =
            checks.iter().chain(checks_of_services).map(|check| check.id.as_str()).collect();
        let is_gone = |source: Source, is_defined: bool| source == Source::File && !is_defined;
        let gone_services =
            self.services.iter().filter(|(id, s)| is_gone(s.source, services.contains_key(id.as_str())));
        let gone_services: Vec<_> = gone_services.map(|(id, _)| id.clone()).collect();
        let gone_checks = self.checks.iter().filter(|(id, c)| is_gone(c.source, check_ids.contains(id.as_str())));
        let gone_checks: Vec<_> = gone_checks.map(|(id, _)| id.clone()).collect();
        for id in gone_checks {
            self.remove_check(&id, None);
        }
        for id in gone_services {
            // Remove the service's remaining checks from the journal: HTTP requests may have registered checks for it.
            let gone_checks = self.check_ids_of(&id);
            if !gone_checks.is_empty() {
                self.persist_removal(&RecordRef { gone_checks, ..RecordRef::default() });
            }
            self.remove_service(&id, None);
        }
    }

    /// Removes services with a check that has been critical for longer than `deregister_critical_service_after`.
    /// Returns whether there were any.
    pub(super) fn remove_critical_services(&mut self, now: Moment) -> bool {
        let is_overdue = |check: &Check, limit: Duration| {
            let state = self.shared.lock();
            // A check that cannot run says nothing about its service.
            !state.is_unrestored(&check.id)
                && state.critical_since(&check.id).is_some_and(|since| now.since(since) > limit)
        };
        let checks = self.checks.values().map(|check| &check.definition).filter(|check| !check.service_id.is_empty());
        let overdue = checks.filter(|check| check.deregister_after().is_some_and(|limit| is_overdue(check, limit)));
        let overdue: Vec<_> =
            overdue.map(|check| (check.service_id.clone(), check.id.clone(), check.deregister_after())).collect();
        for (service, check, timeout) in &overdue {
            let name = self.services.get(service).map(|known| known.definition.fields.name.clone());
            if name.is_some() {
                let gone_services = vec![service.clone()];
                let gone_checks = self.check_ids_of(service);
                self.persist_removal(&RecordRef { gone_services, gone_checks, ..RecordRef::default() });
            }
            if self.remove_service(service, None) {
                let timeout = shared_go::duration::format(timeout.unwrap_or_default());
                info!(target: "agent", service = %service, check = %check, timeout, "{CRITICAL_SERVICE_MESSAGE}");
                conditions::hold(Kind::InstanceRemoved, &name.unwrap_or_default(), REMOVAL_SHOWN, || {
                    format!(
                        "the instance {service} was deregistered, since its check {check} was critical for {timeout}"
                    )
                });
            }
        }
        !overdue.is_empty()
    }

    /// Registers a service with its checks, or replaces the one with its ID, whose other checks stay.
    pub(super) fn put_service(&mut self, service: ServiceDefinition, source: Source) {
        let id = service.fields.id.clone();
        let old = self.services.get(&id);
        let is_same = old.is_some_and(|old| old.source == source && old.definition == service);
        if source == Source::File && old.is_some_and(|old| old.source == Source::Request) {
            self.persist_removal(&RecordRef { gone_services: vec![id.clone()], ..RecordRef::default() });
        }
        // Skip a service of a file that a reload has not changed, so that it keeps the tags that it adopted from the
        // catalog.
        if !(source == Source::File && is_same) {
            warn_of_dns_names(&service.fields);
            let mut state = self.shared.lock();
            state.put_service(service.fields.clone());
            state.set_token(EntryId::Service(id.clone()), &service.token, source);
        }
        if !is_same {
            self.shared.send_service_event(&service.fields, source, ServiceEvent::Registered);
        }
        for check in service.checks.clone() {
            self.put_check(check, source, InitialStatus::Inherited);
        }
        self.services.insert(id, Registered { source, definition: service });
    }

    /// Registers and starts a check, or replaces the one with its ID. After a reload, an unchanged check runs on.
    pub(super) fn put_check(&mut self, check: Check, source: Source, initial: InitialStatus) {
        let id = check.id.clone();
        let old = self.checks.get(&id);
        let is_same = old.is_some_and(|old| old.source == source && old.definition == check);
        if source == Source::File {
            if is_same {
                return;
            }
            if old.is_some_and(|old| old.source == Source::Request) {
                self.persist_removal(&RecordRef { gone_checks: vec![id.clone()], ..RecordRef::default() });
            }
        }
        warn_of_durations(&check);
        let mut fields = check.fields();
        let is_unrestored = matches!(initial, InitialStatus::Unrestored(_));
        let is_held = {
            let mut state = self.shared.lock();
            // The new check inherits neither the reason nor the time for which the old one was critical.
            if state.is_unrestored(&id) {
                state.remove_check(&id);
            }
            match (initial, state.checks().get(&id)) {
                (InitialStatus::Inherited, Some(old)) => {
                    fields.status = old.status;
                    fields.other_status.clone_from(&old.other_status);
                    fields.output.clone_from(&old.output);
                }
                (InitialStatus::Critical, _) => fields.status = CheckStatus::Critical,
                (InitialStatus::Unrestored(reason), _) => {
                    fields.status = CheckStatus::Critical;
                    fields.output = reason;
                }
                (InitialStatus::Inherited, None) => {}
            }
            state.put_check(fields, CheckInfo { is_unrestored, ..check_info(&check, source) }, clock::now());
            state.set_token(EntryId::Check(id.clone()), &check.token, source);
            let is_probed = !is_unrestored && !matches!(check.probe(), Probe::Ttl { .. } | Probe::Fixed);
            state.hold_at_start(&id, is_probed)
        };
        if let Some(runner) = self.shared.check_runner.get().filter(|_| !is_unrestored) {
            runner.start(&check, is_held);
        }
        self.checks.insert(id.clone(), Registered { source, definition: check });
        if !is_same {
            self.shared.send_check_event(&id, CheckEvent::Registered);
        }
    }

    /// Removes a service with its checks. Returns whether it was registered. `requester` is none if no request asked
    /// for it.
    pub(super) fn remove_service(&mut self, id: &str, requester: Option<&Secret>) -> bool {
        if !self.has_service(id) {
            return false;
        }
        for check in self.check_ids_of(id) {
            self.remove_check(&check, requester);
        }
        let Some(Registered { source, definition }) = self.services.remove(id) else { return false };
        self.shared.lock().set_remover(EntryId::Service(id.to_owned()), requester);
        self.shared.lock().remove_service(id);
        self.shared.send_service_event(&definition.fields, source, ServiceEvent::Deregistered);
        debug!(target: "agent", service = %id, "removed service");
        true
    }

    /// Stops and removes a check. Returns whether it was registered.
    pub(super) fn remove_check(&mut self, id: &str, requester: Option<&Secret>) -> bool {
        if !self.has_check(id) {
            return false;
        }
        if let Some(runner) = self.shared.check_runner.get() {
            runner.stop(id);
        }
        self.shared.send_check_event(id, CheckEvent::Deregistered);
        self.checks.remove(id);
        self.shared.lock().set_remover(EntryId::Check(id.to_owned()), requester);
        // Remove the check before the file of its TTL report, so that a report that arrives now is no longer saved.
        self.shared.lock().remove_check(id);
        self.shared.remove_report(id);
        self.shared.forget_turns(id);
        debug!(target: "agent", check = %id, "removed check");
        true
    }
}

/// The journal's lines for everything that requests registered.
fn journal_lines(
    services: &BTreeMap<String, Registered<ServiceDefinition>>,
    checks: &BTreeMap<String, Registered<Check>>,
) -> Vec<u8> {
    let mut lines = Vec::new();
    // Write the checks before the services. If the end of the file is lost, the next start then drops the checks that
    // lack their service. In the other order it would take a service that lacks its checks for healthy.
    let requested = checks.values().filter(|check| check.source == Source::Request).map(|check| &check.definition);
    for check in requested {
        record::append_line(&RecordRef { checks: vec![check], ..RecordRef::default() }, &mut lines);
    }
    for service in services.values().filter(|service| service.source == Source::Request) {
        let services = vec![(&service.definition).into()];
        record::append_line(&RecordRef { services, ..RecordRef::default() }, &mut lines);
    }
    lines
}

/// Logs Consul's warnings about service names and tags that DNS cannot serve.
fn warn_of_dns_names(service: &ServiceFields) {
    let is_plain = |name: &str| name.bytes().all(|b| b.is_ascii_alphanumeric() || b == b'-');
    let problem = |name: &str| {
        if !is_plain(name) {
            Some("due to invalid characters. Valid characters include all alpha-numerics and dashes.")
        } else if name.len() > DNS_LABEL_BYTES_MAX {
            Some("due to it being too long. Valid lengths are between 1 and 63 bytes.")
        } else {
            None
        }
    };
    if let Some(problem) = problem(&service.name) {
        warn!(name: conditions::EXPLAINED, target: "agent", service = %service.name, "Service name will not be discoverable via DNS {problem}");
    }
    for tag in &service.tags {
        if let Some(problem) = problem(tag) {
            debug!(target: "agent", tag = %tag, "Service tag will not be discoverable via DNS {problem}");
        }
    }
}

/// Warns of durations without a unit and, as Consul does, of those below the minimum.
fn warn_of_durations(check: &Check) {
    let id = &check.id;
    for (field, number, meant) in check.durations_without_unit() {
        let meant = shared_go::duration::format(meant);
        warn!(name: conditions::EXPLAINED, target: "agent", check = %id,
            "{field} = {number} has no unit and means {number} nanoseconds; for {meant} write \"{meant}\"");
    }
    if check.interval < INTERVAL_MIN && !check.interval.is_zero() {
        warn!(name: conditions::EXPLAINED, target: "agent", check = %id, minimum_interval = "1s", "check has interval below minimum");
    }
    let after = check.deregister_critical_service_after;
    if after < DEREGISTER_AFTER_MIN && !after.is_zero() {
        warn!(name: conditions::EXPLAINED, target: "agent", check = %id, minimum_interval = "1m0s", "check has deregister interval below minimum");
    }
}
