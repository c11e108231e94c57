//! Applies a confirmed proposal for the screen, and puts the result into words.

use std::ops::ControlFlow;

use console_plan::journal::Journal;
use console_ui::messages::job::Outcome;
use console_ui::messages::key_plan::{PlanEvent, Proposal};
use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use shared_client::{Client, Settings};
use shared_cluster::mark::Mark;
use shared_i18n::t;
use shared_text::format;

use super::apply;
use super::cluster::Cluster;
use super::history::History;
use super::keys::Keys;
use crate::base::job_error::JobError;

/// Applies a proposal, and returns [`PlanEvent::Ended`]. `progress` is passed on to [`apply`].
pub fn run<'a>(
    settings: &'a Settings,
    proposal: &'a Proposal,
    progress: &'a mut (dyn FnMut(&Journal) -> ControlFlow<()> + Send),
) -> BoxFuture<'a, PlanEvent> {
    async move {
        let mut journal = Box::new(proposal.journal.clone());
        let result = match (&Client::new(settings), &proposal.restore) {
            (Ok(client), Some(restore)) => apply(&History { client, restore }, &mut journal, progress).await,
            (Ok(client), None) => {
                apply(&Cluster { settings, client, keys: Keys::new(client), proposal }, &mut journal, progress).await
            }
            (Err(error), _) => Err(JobError::Refused(error.to_string())),
        };
        PlanEvent::Ended { outcome: outcome(proposal, &journal, result), journal }
    }
    .boxed()
}

fn outcome(proposal: &Proposal, journal: &Journal, result: Result<(), JobError>) -> Outcome {
    let count = |count: usize| format::count(count as u64);
    let transactions = count(journal.transactions());
    let cause = match result {
        Ok(()) if journal.rest().is_empty() && !proposal.reviews.is_empty() => return deleted(proposal),
        Ok(()) if journal.rest().is_empty() => {
            let [created, changed, deleted] = proposal.counts.texts();
            let text = t!(
                "keys created: {created}, changed: {changed}, deleted: {deleted}; transactions: {transactions}",
                created,
                changed,
                deleted,
                transactions
            );
            return vec![(Mark::Good, text)];
        }
        Ok(()) => t!("stopped by you").to_owned(),
        Err(error) => error.to_string(),
    };
    if !journal.has_effect() {
        return vec![(Mark::Failed, t!("nothing was changed: {cause}", cause))];
    }
    let maybe = match journal.in_doubt().len() {
        0 => String::new(),
        in_doubt => t!(", and maybe {count} more", count = count(in_doubt)),
    };
    if !proposal.reviews.is_empty() {
        let state = t!(
            "deleted: {done} of {total}{maybe}. The search lists the rest.",
            done = count(journal.done()),
            total = count(journal.total()),
            maybe
        );
        return vec![(Mark::Failed, cause), (Mark::Warning, state)];
    }
    let state = t!(
        "changes applied: {done} of {total}{maybe}; transactions: {transactions}. U on Keys finishes or undoes them.",
        done = count(journal.done()),
        total = count(journal.total()),
        maybe,
        transactions
    );
    vec![(Mark::Failed, cause), (Mark::Warning, state)]
}

fn deleted(proposal: &Proposal) -> Outcome {
    let mut outcome = Outcome::new();
    if !proposal.agents.is_empty() {
        let text = t!("an instance that a file of its agent defines returns with the next reload");
        outcome.push((Mark::Quiet, text.to_owned()));
    }
    outcome.push((Mark::Good, t!("deleted: {counts}", counts = proposal.tally())));
    outcome
}
