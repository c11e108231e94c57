//! Fills the registry when the agent starts: definitions of files, then what requests registered in earlier runs, then
//! the last reports of TTL checks.

use agent_config::check_definition::Check;
use agent_config::service_definition::ServiceDefinition;
use agent_runtime::clock;
use tracing::{debug, error, warn};

use super::check_report::CheckReport;
use super::import::import;
use super::journal::Journal;
use super::record::{Registrations, StoredService};
use super::registry::{DefinitionError, InitialStatus, Registry};
use super::shared_state::SharedState;
use super::state::Source;

const SCRIPTS_DISABLED: &str = "This check cannot run: it is a script that a request has registered, and \
    enable_script_checks is off. Define it in a configuration file, or deregister it.";
const UNREADABLE: &str =
    "This check cannot run: its stored definition is unusable. Register it again, or deregister it.";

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
        let mut registrations = recovered.registrations;
        let imported = import(files, &mut registrations);
        let reports = files.reports();
        for warning in recovered.warnings.iter().chain(&imported.warnings).chain(&reports.warnings) {
            error!(target: "agent", "{warning}");
        }
        let has_imports = !imported.sources.is_empty();
        self.define(services, checks, &registrations)?;
        let is_complete = self.restore_registrations(registrations);
        if !files.keeps_consul_files {
            self.retire_after_next_write(imported.sources);
        }
        let needs_rewrite = has_imports || !is_complete || !recovered.warnings.is_empty();
        if needs_rewrite && let Err(problem) = self.rewrite_journal() {
            error!(target: "agent", "failed to persist the restored registrations: {problem}");
        }
        for report in reports.items {
            restore_report(shared, report);
        }
        shared.lock().set_restoring(false);
        Ok(())
    }

    /// Registers the saved services and checks, except those that a configuration file defines. Returns whether every
    /// one of them was registered.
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
        for mut check in registrations.checks.into_values() {
            let has_service = check.service_id.is_empty() || self.has_service(&check.service_id);
            if !has_service || self.has_check(&check.id) {
                warn!(target: "agent", check = %check.id, "not restoring a check: its service is gone, or a file defines it");
                is_complete = false;
            } else if let Some(reason) = self.obstacle(&check) {
                warn!(target: "agent", check = %check.id, error = %reason, "Failed to restore check");
                // A placeholder has no token, and the catalog would show the service without it if the agent's own is
                // refused.
                if check.token.is_empty() {
                    check.token = self.token_of_service(&check.service_id);
                }
                self.put_check(check, Source::Request, InitialStatus::Unrestored(reason));
            } else {
                debug!(target: "agent", check = %check.id, "restored health check from file");
                self.put_check(check, Source::Request, InitialStatus::Critical);
            }
        }
        is_complete
    }

    /// Returns why a stored check cannot run, as the text of its output.
    fn obstacle(&self, check: &Check) -> Option<String> {
        if self.authorize_scripts(std::slice::from_ref(check)).is_err() {
            return Some(SCRIPTS_DISABLED.to_owned());
        }
        // The notes of a placeholder say what is wrong with the stored definition.
        check.kind().is_empty().then(|| format!("{UNREADABLE} {}", check.notes).trim_end().to_owned())
    }
}

fn restore_report(shared: &SharedState, report: CheckReport) {
    let has_ttl = shared.lock().check_info(&report.id).is_some_and(|info| info.ttl.is_some() && !info.is_unrestored);
    if has_ttl && report.is_valid(clock::wall()) {
        shared.update_check(&report.id, report.status, report.output);
    } else {
        debug!(target: "agent", check = %report.id, "check state expired, not restoring");
        shared.remove_report(&report.id);
    }
}
