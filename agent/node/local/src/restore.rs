//! Fills the registry when the agent starts: definitions of files, then what requests registered in earlier runs, then
//! the last reports of TTL checks.

use agent_config::check_definition::Check;
use agent_config::service_definition::ServiceDefinition;
use agent_runtime::clock;
use tracing::{debug, error, warn};

use super::check_report::CheckReport;
use super::journal::Journal;
use super::record::{Registrations, StoredService};
use super::registry::{DefinitionError, InitialStatus, Registry};
use super::shared_state::SharedState;
use super::state::Source;

impl Registry {
    /// Fills the registry from the definitions in files and from the data directory. An error prevents the agent's
    /// start.
    pub(super) fn restore(
        &mut self,
        shared: &SharedState,
        services: &[ServiceDefinition],
        checks: &[Check],
    ) -> Result<(), DefinitionError> {
        let Some(files) = &shared.files else {
            return self.define(services, checks, &Registrations::default());
        };
        shared.lock().set_restoring(true);
        let recovered = self.journal().map(Journal::open).unwrap_or_default();
        let old_services = files.services();
        let old_checks = files.checks();
        let reports = files.reports();
        let warnings = [&recovered.warnings, &old_services.warnings, &old_checks.warnings, &reports.warnings];
        log_errors(warnings.into_iter().flatten());
        let mut registrations = recovered.registrations;
        // The files in `services/` and `checks/` take precedence over the journal, because they are newer: had they
        // existed when the journal was written, they would have been moved into it.
        registrations
            .services
            .extend(old_services.items.iter().map(|service| (service.fields.id.clone(), service.clone())));
        registrations.checks.extend(old_checks.items.iter().map(|check| (check.id.clone(), check.clone())));
        self.define(services, checks, &registrations)?;
        let is_complete = self.restore_registrations(registrations);
        let has_old_files = !old_services.items.is_empty() || !old_checks.items.is_empty();
        if has_old_files || !is_complete || !recovered.warnings.is_empty() {
            match self.rewrite_journal() {
                Ok(()) if files.keeps_consul_files => {}
                Ok(()) => log_errors(old_services.remove_files().iter().chain(&old_checks.remove_files())),
                Err(problem) => error!(target: "agent", "failed to persist the restored registrations: {problem}"),
            }
        }
        for report in reports.items {
            restore_report(shared, report);
        }
        shared.lock().set_restoring(false);
        Ok(())
    }

    /// Registers the saved services and checks, except those that a configuration file defines. Returns whether every
    /// one of them was registered or suspended.
    fn restore_registrations(&mut self, registrations: Registrations) -> bool {
        let mut is_complete = true;
        for StoredService { fields, token } in registrations.services.into_values() {
            if self.has_service(&fields.id) {
                debug!(target: "agent", service = %fields.id, "service exists, not restoring from file");
                is_complete = false;
                continue;
            }
            debug!(target: "agent", service = %fields.id, "restored service definition from file");
            self.put_service(ServiceDefinition { fields, token, checks: Vec::new() }, Source::Request);
        }
        for check in registrations.checks.into_values() {
            let has_service = check.service_id.is_empty() || self.has_service(&check.service_id);
            if !has_service || self.has_check(&check.id) {
                warn!(target: "agent", check = %check.id, "not restoring a check: its service is gone, or a file defines it");
                is_complete = false;
            } else if let Err(error) = self.authorize_scripts(std::slice::from_ref(&check)) {
                warn!(target: "agent", check = %check.id, %error, "Failed to restore check");
                self.suspend_check(check);
            } else {
                debug!(target: "agent", check = %check.id, "restored health check from file");
                self.put_check(check, Source::Request, InitialStatus::Critical);
            }
        }
        is_complete
    }
}

fn restore_report(shared: &SharedState, report: CheckReport) {
    let has_ttl = shared.lock().check_info(&report.id).is_some_and(|info| info.ttl.is_some());
    if has_ttl && report.is_valid(clock::wall()) {
        shared.update_check(&report.id, report.status, report.output);
    } else {
        debug!(target: "agent", check = %report.id, "check state expired, not restoring");
        shared.remove_report(&report.id);
    }
}

fn log_errors<'a>(texts: impl IntoIterator<Item = &'a String>) {
    for text in texts {
        error!(target: "agent", "{text}");
    }
}
