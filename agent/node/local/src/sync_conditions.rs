//! Sets the conditions of anti-entropy after each of its runs.

use std::time::Duration;

use agent_backend::Error;
use agent_runtime::conditions;
use agent_store::command::CheckStatus;
use shared_api::conditions::Kind;

use super::state::{EntryId, EntryToken, LocalState};
use super::sync_status::SyncFailure;

/// The longest time for which a condition reports that anti-entropy has undone another writer's change to the catalog.
/// It is longer than the pause between two full syncs in a small pool.
const UNDONE_TIME: Duration = Duration::from_secs(150);

pub(super) fn report_undone(service_id: &str) {
    let evidence = || "the catalog differed from this agent's services, and anti-entropy has corrected it".to_owned();
    conditions::hold(Kind::RegistrationUndone, service_id, UNDONE_TIME, evidence);
}

/// Sets the conditions after a sync. `denials` has the writes that are still needed and that ACLs refuse; `failure` is
/// a failure that is known not to be transient.
pub(super) fn report<'a>(
    state: &LocalState,
    denials: impl Iterator<Item = (&'a EntryId, &'a Error)>,
    failure: Option<&SyncFailure>,
) {
    let mut of_agent = Vec::new();
    let mut of_registrations = Vec::new();
    let mut unwritten = Vec::new();
    for (entry, cause) in denials {
        let evidence = format!("the catalog lacks {}: {cause}", change(state, entry));
        match entry {
            EntryId::Service(id) => of_registrations.push((format!("service {id}"), evidence)),
            EntryId::Check(id) if !has_agent_token(state, entry, id) => {
                of_registrations.push((format!("check {id}"), evidence));
            }
            EntryId::Node | EntryId::Check(_) => of_agent.push(evidence),
        }
    }
    match failure {
        Some(failure) if failure.cause.is_denied() => {
            of_agent.push(format!("it cannot read its node in the catalog: {failure}"));
        }
        Some(failure) => {
            let changes = || state.out_of_sync().chain(state.orphans());
            if let Some(worst) = changes().min_by_key(|entry| !is_critical(state, entry)) {
                let others = changes().count() - 1;
                let more = if others > 0 { format!(", and {others} more") } else { String::new() };
                let evidence = format!("the catalog lacks {}{more}: {failure}", change(state, worst));
                unwritten.push((String::new(), evidence));
            }
        }
        None => {}
    }
    match of_agent.first() {
        Some(evidence) => conditions::set(Kind::AgentToken, "", || evidence.clone()),
        None => conditions::clear(Kind::AgentToken, ""),
    }
    conditions::replace(Kind::RegistrationToken, &of_registrations);
    conditions::replace(Kind::CatalogSync, &unwritten);
}

/// Whether the check is written with the `agent` token: it belongs to the node and has no token of its own.
fn has_agent_token(state: &LocalState, entry: &EntryId, id: &str) -> bool {
    let has_own = matches!(state.token_of(entry), Some(EntryToken::Own(_)));
    !has_own && state.checks().get(id).is_some_and(|check| check.service_id.is_empty())
}

fn is_critical(state: &LocalState, entry: &EntryId) -> bool {
    let EntryId::Check(id) = entry else { return false };
    state.checks().get(id).is_some_and(|check| check.status == CheckStatus::Critical)
}

fn change(state: &LocalState, entry: &EntryId) -> String {
    match entry {
        EntryId::Node => "the node's own record".to_owned(),
        EntryId::Service(id) if state.services().contains_key(id) => format!("the registration of service {id}"),
        EntryId::Service(id) => format!("the removal of service {id}"),
        EntryId::Check(id) => match state.checks().get(id) {
            Some(check) => format!("the status {} of check {id}", check.status_text()),
            None => format!("the removal of check {id}"),
        },
    }
}
