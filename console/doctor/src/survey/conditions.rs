//! Reads the conditions that the servers have collected, and those of agents that cannot report to a server.

use shared_api::conditions::{Conditions, PATH};
use shared_i18n::t;

use super::agent::Contact;
use super::{AgentApi, BUFFER_LIMIT, Depth};

pub(crate) const WHAT: &str = "conditions of agents";

/// Reads the conditions that an agent reports; `None` if it keeps none. They are the doctor's best evidence, so the
/// read may take the rest of the survey.
pub(super) async fn read(api: &AgentApi<'_>) -> Option<Conditions> {
    let ask = async || api.wait_for(PATH).json::<Conditions>().await;
    match ask().await {
        // A failure in the second pass is not noted as an omission, because the first pass has already read the
        // conditions or noted its own failure.
        response if api.run.depth == Depth::Transient => response.ok().filter(|it| !it.collector.is_empty()),
        Err(error) if matches!(error.status(), Some(404 | 405 | 501)) => None,
        // Ask again if no server has contributed, because a client waits only briefly for a server.
        Ok(own) if own.collector.is_empty() && api.run.time_left() > BUFFER_LIMIT => Some(ask().await.unwrap_or(own)),
        response => api.or_omit(WHAT, "node:read", response),
    }
}

/// Merges the reports of several agents. The first report of a server is taken whole; each other report adds only the
/// conditions of the agent that gave it.
pub(super) fn merge(here: &Contact<'_>, mut reports: Vec<(String, Conditions)>) -> Option<Conditions> {
    reports.sort_by_key(|(_, report)| report.collector.is_empty());
    let mut reports = reports.into_iter();
    let (_, mut all) = reports.next()?;
    for (node, report) in reports {
        let own = report.conditions.into_iter().filter(|it| it.node == node);
        let is_known = |kind, subject: &str| {
            all.conditions.iter().any(|it| it.node == node && it.kind == kind && it.subject == subject)
        };
        let new: Vec<_> = own.filter(|it| !is_known(it.kind, &it.subject)).collect();
        all.conditions.extend(new);
    }
    let mut omissions = here.api.run.omissions.borrow_mut();
    if all.collector.is_empty() {
        omissions.add(
            WHAT,
            t!("no server has collected them: {error}", error = all.error),
            "",
            t!("the doctor sees more on their hosts"),
        );
    }
    if all.pending > 0 {
        omissions.add(
            WHAT,
            t!("agents that have not reported yet: {count}", count = all.pending),
            "",
            t!("each reports soon after its start"),
        );
    }
    if all.omitted > 0 {
        let why = t!("conditions beyond the limits: {count}", count = all.omitted);
        omissions.add(WHAT, why, "", t!("run it again when these are fixed"));
    }
    if all.filtered && all.collector.is_empty() && here.agent_self.is_null() {
        // The other findings know such an agent only by its address.
        all.conditions.iter_mut().for_each(|condition| condition.node.clone_from(&here.api.node));
        let fix = t!("without servers, only the agent's `acl.tokens.agent_recovery` shows more");
        omissions.add(WHAT, t!("ACLs hide them"), "", fix);
    } else if all.filtered {
        omissions.is_token_weak = true;
        omissions.add(WHAT, t!("ACLs hide them"), "", t!("give a token with all read permissions"));
    }
    Some(all)
}
