//! Follows elections in the logs of HashiCorp's servers. Each server logs only its own part: a candidate the votes that
//! it gets, a voter its refusals. Together they give the whole election.

use shared::cluster::election::{Election, OutageDuration, Outcome};
use shared::cluster::raft::Leader;
use shared::event::{ElectionResult, VoteAnswer};
use shared::text::t;
use shared::time::WallTime;

use super::log_parser::Fact;
use crate::model::Model;
use crate::model::leader_contact::HeartbeatLost;
use crate::model::raft::{Raft, Refusal};
use crate::model::timeline::Phase;

/// A refusal belongs to an election that began at most this long before it. Lines of two logs can arrive in either
/// order.
const REFUSAL_DELAY_US: u64 = 2_000_000;
const REFUSALS_MAX: usize = 64;
/// The servers learn of a new leader within this time after it won.
const VICTORY_KNOWN_US: u64 = 5_000_000;

/// The server whose log has the line.
pub(super) struct Reporter<'a> {
    pub(super) node: &'a str,
    /// It is the agent in use.
    pub(super) is_active: bool,
    /// By the server's clock.
    pub(super) at: WallTime,
    /// By the console's clock.
    pub(super) received: WallTime,
}

/// Applies a line about an election. Returns false if it is about something else.
pub(super) fn apply(model: &mut Model, from: &Reporter<'_>, message: &str, fact: Fact<'_>) -> bool {
    let (node, at) = (from.node, from.at);
    match fact {
        Fact::HeartbeatLost { .. } => heartbeat_lost(&mut model.raft, from, message),
        Fact::BecameCandidate { term } => candidate(&mut model.raft, from, message, term),
        Fact::VotesNeeded(need) => {
            if let Some(election) = model.raft.elections.running(node) {
                election.need = Some(need);
                election.step(at, node, message.to_owned());
            }
        }
        Fact::VoteGranted { from: voter, term, tally } => {
            let voter = name_of(model, voter);
            let election = model.raft.elections.entry(term, node, at);
            election.votes.insert(voter, VoteAnswer::Granted);
            election.tally = Some(tally);
            election.step(at, node, message.to_owned());
            model.raft.elections.complete_votes(term);
        }
        Fact::VoteRefused { candidate, reason } => {
            let candidate = node_at(model, candidate);
            let (voter, reason) = (node.to_owned(), reason.to_owned());
            if model.raft.refusals.len() < REFUSALS_MAX {
                model.raft.refusals.push(Refusal { received: from.received, voter, candidate, reason });
            }
        }
        Fact::NoAnswer { voter } => {
            let voter = name_of(model, voter);
            if let Some(election) = model.raft.elections.newest_of(node) {
                election.votes.entry(voter.clone()).or_insert(VoteAnswer::Silent);
                election.step(at, node, t!("no response from {voter}", voter));
            }
        }
        Fact::PreVote => {
            if let Some(election) = model.raft.elections.running(node) {
                election.step(at, node, message.to_owned());
            }
        }
        Fact::TimedOut => {
            if let Some(election) = model.raft.elections.running(node) {
                election.outcome = ElectionResult::TimedOut.into();
                election.step(at, node, message.to_owned());
            }
        }
        Fact::Won { term, tally } => won(model, from, message, term, tally),
        Fact::BecameFollower { leader } => follower(&mut model.raft, from, message, leader),
        Fact::TransfersLeadership { to } => model.raft.transfer_to = Some(name_of(model, to)),
        Fact::SteppedDown if !from.is_active => model.raft.timeline.record(node, at, Phase::NoLeader),
        Fact::SteppedDown => {
            if model.raft.leader_name() == Some(node) {
                model.raft.set_leaderless(at);
                model.raft.timeline.record_leaderless(at);
            }
        }
        Fact::NewLeader { node: leader } if from.is_active => new_leader(&mut model.raft, from, leader),
        Fact::NewLeader { .. } => {}
        _ => return false,
    }
    apply_refusals(&mut model.raft, from.received);
    true
}

fn heartbeat_lost(raft: &mut Raft, from: &Reporter<'_>, message: &str) {
    let Reporter { node, is_active, at, received } = *from;
    if is_active {
        // The line does not contain the term of the lost leader.
        raft.set_leaderless(at);
        raft.timeline.record_leaderless(at);
    } else {
        raft.timeline.record(node, at, Phase::NoLeader);
    }
    raft.leader_contact.lost.insert(node.to_owned(), HeartbeatLost { at, received, text: message.to_owned() });
}

fn candidate(raft: &mut Raft, from: &Reporter<'_>, message: &str, term: u64) {
    let (node, at) = (from.node, from.at);
    raft.observe_term(term);
    raft.timeline.record(node, at, Phase::Candidate);
    let previous = raft.elections.newest_of(node).map(|election| (election.at, election.outcome));
    let lost = raft.leader_contact.lost.get(node).filter(|lost| previous.is_none_or(|(at, _)| at < lost.at)).cloned();
    let cause = match previous {
        _ if lost.is_some() => "heartbeat timeout",
        Some((_, Outcome::TimedOut)) => "election timeout",
        _ if raft.transfer_to.take().as_deref() == Some(node) => "leadership transfer",
        _ => "",
    };
    let election = raft.elections.entry(term, node, at);
    election.cause = cause.to_owned();
    if let Some(lost) = lost {
        election.step(lost.at, node, lost.text);
    }
    election.step(at, node, message.to_owned());
    raft.elections.complete_votes(term);
}

/// A candidate that becomes a follower has lost.
fn follower(raft: &mut Raft, from: &Reporter<'_>, message: &str, leader: &str) {
    let Reporter { node, is_active, at, .. } = *from;
    match leader {
        "" if is_active => raft.set_leaderless(at),
        "" => {}
        _ => {
            raft.leader_contact.lost.remove(node);
        }
    }
    if let Some(election) = raft.elections.running(node) {
        election.outcome = Outcome::Lost;
        election.step(at, node, message.to_owned());
    }
}

fn won(model: &mut Model, from: &Reporter<'_>, message: &str, term: Option<u64>, tally: u32) {
    let Reporter { node, is_active, at, received } = *from;
    let raft = &mut model.raft;
    let outage = outage_before(raft, from);
    let election = match term {
        Some(term) => raft.elections.entry(term, node, at),
        None => match raft.elections.running(node) {
            Some(election) => election,
            None => return,
        },
    };
    election.outcome = Outcome::Won;
    election.tally = Some(tally);
    election.outage = outage;
    election.step(at, node, message.to_owned());
    let term = election.term;
    raft.record_outage(at, outage);
    raft.timeline.record_leader(node, term, at, false);
    raft.observe_term(term);
    if is_active {
        raft.set_leader_by_name(node, at);
    }
    if raft.leader_name() == Some(node)
        && let Leader::Known(info) = &mut raft.leader
    {
        info.term = Some(term).max(info.term);
    }
    // The other servers follow this leader now.
    raft.leader_contact.lost.retain(|_, lost| lost.received > received);
}

/// Applies a "New leader elected" line of the agent in use. The term is known if the winner's log was read.
fn new_leader(raft: &mut Raft, from: &Reporter<'_>, leader: &str) {
    if raft.leader_name() == Some(leader) {
        return;
    }
    let end = |election: &Election| election.steps.last().map_or(election.at, |step| step.at);
    let is_recent = |election: &&mut Election| from.at.micros_since(end(election)) < VICTORY_KNOWN_US;
    let election = raft.elections.newest_of(leader).filter(|election| election.outcome == Outcome::Won);
    let (term, outage) = election.filter(is_recent).map_or((0, None), |election| (election.term, election.outage));
    let outage = outage.or_else(|| outage_before(raft, from));
    raft.record_outage(from.at, outage);
    raft.set_leader_by_name(leader, from.at);
    raft.timeline.record_leader(leader, term, from.at, false);
    raft.leader_contact.lost.remove(from.node);
}

/// Time without writes that ends now: since the old leader's last contact with any server.
fn outage_before(raft: &Raft, from: &Reporter<'_>) -> Option<OutageDuration> {
    let contact = &raft.leader_contact;
    let noticed = contact.lost.get(from.node).map(|lost| lost.received);
    let noticed = noticed.map(|noticed| contact.outage_ms(noticed, from.received));
    noticed.map(OutageDuration::Millis).or_else(|| raft.no_writes_until(from.at))
}

/// Adds refused votes to the elections that they belong to.
fn apply_refusals(raft: &mut Raft, now: WallTime) {
    let Raft { refusals, elections, .. } = raft;
    refusals.retain(|refusal| {
        let Refusal { received, voter, candidate, reason } = refusal;
        let election = elections.newest_of(candidate);
        let Some(election) = election.filter(|election| received.micros_since(election.at) < REFUSAL_DELAY_US) else {
            return now.micros_since(*received) < REFUSAL_DELAY_US;
        };
        election.votes.entry(voter.clone()).or_insert(VoteAnswer::Refused);
        election.step(*received, voter, t!("vote refused by {voter}: {reason}", voter, reason));
        false
    });
}

/// Node name of a Raft server ID.
fn name_of(model: &Model, id: &str) -> String {
    super::server_names::resolve(model, id.to_owned())
}

/// Node name of a Raft address.
fn node_at(model: &Model, address: &str) -> String {
    model.raft.peer_at(address).map(|peer| &peer.node).filter(|node| !node.is_empty()).map_or(address, |v| v).to_owned()
}
