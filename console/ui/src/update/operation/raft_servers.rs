//! Progress of leadership transfers and peer removals.

use shared_cluster::change_request::ChangeRequest;
use shared_cluster::election::{Election, OutageDuration, Outcome};
use shared_cluster::mark::Mark;
use shared_cluster::quorum::Quorum;
use shared_events::{MemberStatus, Pool};
use shared_text::{format, t};

use super::{FOLLOW_US, asked, leader};
use crate::model::Model;
use crate::model::dialog::raft_servers::find;
use crate::model::operation::Operation;

/// Time within which even a polled agent reports a new leader.
const TRANSFER_US: u64 = 15_000_000;
/// Leaders re-add a running server after at most a minute.
const RETURN_US: u64 = 75_000_000;

/// Time for a new leader's first commit, before the transfer is reported without the time that it took.
const FIRST_COMMIT_US: u64 = 1_000_000;

/// Ends when a new leader is known, or when the old one stays.
pub(super) fn transfer(model: &Model, operation: &mut Operation) {
    let now = model.now;
    let ChangeRequest::Transfer { to } = &operation.request else { return };
    let after = format::millis(now.micros_since(operation.started) / 1_000);
    let Some(leads) = leader(model) else {
        let text = "no leader: an election is running";
        if !operation.has(text) {
            operation.step(now, Mark::Candidate, text.to_owned());
        }
        if now.micros_since(operation.started) > FOLLOW_US {
            operation.end(now, Mark::Failed, t!("no leader {after} after the request", after));
        }
        return;
    };
    let name = model.raft.leader_name().unwrap_or_default().to_owned();
    let is_new_term = model.raft.term > operation.term_before;
    let term = model.raft.term.filter(|_| is_new_term).map_or(String::new(), |term| t!(" term {term}", term));
    let wanted = to.as_deref().filter(|to| *to != leads);
    if operation.leader_before.as_ref() != Some(&leads) {
        let since = model.raft.leader_info().and_then(|leader| leader.since);
        let gap = match outage_before(model, model.raft.term) {
            Some(OutageDuration::Millis(ms)) => t!(", no writes for {time}", time = format::millis(ms)),
            None if since.is_some_and(|since| now.micros_since(since) < FIRST_COMMIT_US) => return,
            Some(OutageDuration::Unknown) | None => String::new(),
        };
        return match wanted {
            None => {
                let text = t!("{name} leads{term} now, after {after}{gap}", name, term, after, gap);
                operation.end(now, Mark::Good, text);
            }
            Some(wanted) => {
                let wanted = find(model, wanted).map_or(wanted, |row| row.name());
                let text = t!("{name} leads{term} now, not {wanted}{gap}", name, term, wanted, gap);
                operation.end(now, Mark::Warning, text);
            }
        };
    }
    if operation.accepted.is_some_and(|taken| now.micros_since(taken) > TRANSFER_US) {
        operation.end(now, Mark::Warning, t!("the request succeeded, but {name} still leads{term}", name, term));
    } else if now.micros_since(operation.started) > FOLLOW_US {
        operation.end(now, Mark::Warning, t!("no response, and {name} still leads", name));
    }
}

/// How long no write succeeded before the leader of this term committed; `None` until it has.
fn outage_before(model: &Model, term: Option<u64>) -> Option<OutageDuration> {
    let won = |election: &&Election| Some(election.term) == term && election.outcome == Outcome::Won;
    model.raft.elections.newest().find(won)?.outage
}

/// Ends when the server is gone from the configuration and is not added again.
pub(super) fn removal(model: &Model, operation: &mut Operation) {
    let now = model.now;
    let ChangeRequest::RemovePeer { id } = &operation.request else { return };
    let is_there = find(model, id).is_some();
    let name = operation.subject.clone();
    let member = model.members.find(Pool::Lan, &name).map(|member| member.state.status);
    let runs = matches!(member, Some(MemberStatus::Alive | MemberStatus::Suspect));
    let quorum = Quorum::of(&model.servers);
    let voters = quorum.voters;
    let need = quorum.need();
    let up = quorum.up;
    let counts = match voters {
        1 => t!("1 voter, {need} needed, {up} up", need, up),
        _ => t!("{voters} voters, {need} needed, {up} up", voters, need, up),
    };
    let after = format::millis(now.micros_since(operation.started) / 1_000);
    match (operation.removed_at, is_there) {
        (None, true) if now.micros_since(operation.started) > FOLLOW_US => {
            let text = t!(
                "no effect within a minute: {asked}, but {name} is still in the Raft configuration",
                asked = asked(operation),
                name
            );
            operation.end(now, Mark::Warning, text);
        }
        (None, true) => {}
        (None, false) if runs => {
            operation.removed_at = Some(now);
            let text = t!("removed from Raft: {counts}; its agent is running, so the leader may add it again", counts);
            operation.step(now, Mark::Quiet, text);
        }
        (None, false) => {
            operation.removed_at = Some(now);
            let text = t!("{name} was removed from Raft after {after}: {counts}", name, after, counts);
            operation.end(now, Mark::Good, text);
        }
        (Some(_), true) => {
            let text = t!("the leader added {name} again, because its agent is running: use L to make it leave", name);
            operation.end(now, Mark::Warning, text);
        }
        (Some(gone), false) if !runs || now.micros_since(gone) > RETURN_US => {
            let text = t!("{name} was removed from Raft and not added again: {counts}", name, counts);
            operation.end(now, Mark::Good, text);
        }
        (Some(_), false) => {}
    }
}
