//! Follows elections in the logs of HashiCorp's servers. Each server logs only its own part: a candidate the votes that
//! it gets, a voter its refusals. Together they give the whole election.

use shared_cluster::election::{Election, TRANSFER, Vote};
use shared_cluster::raft::LeaderInfo;
use shared_cluster::timeline::Phase;
use shared_cluster::wording::election_text;
use shared_events::{ElectionResult, VoteAnswer};
use shared_i18n::t;
use shared_time::WallTime;

use super::election_cause::{self, ELECTION_TIMEOUT, HEARTBEAT_TIMEOUT};
use super::log_parser::Fact;
use super::{leadership, server_names};
use crate::cluster::Cluster;
use crate::cluster::elections::{Candidacy, Elections, Refusal, Timeout};
use crate::cluster::raft::Raft;
use crate::messages::connection::AgentId;

/// A voter's refusal is attributed to an election whose latest step is at most this old. A refusal without such an
/// election is kept this long, because the logs of voter and candidate can arrive in either order.
const REFUSAL_DELAY_US: u64 = 2_000_000;
const REFUSALS_MAX: usize = 64;

/// The server whose log has the line.
pub(crate) struct Reporter<'a> {
    pub(crate) agent: AgentId,
    pub(crate) node: &'a str,
    /// The time of the line by the server's clock.
    pub(crate) at: WallTime,
    /// The time at which the line arrived, by the console's clock.
    pub(crate) received: WallTime,
}

/// Applies a line about an election. Returns false if it is about something else.
pub(crate) fn apply(cluster: &mut Cluster, from: &Reporter<'_>, fact: Fact<'_>) -> bool {
    let node = from.node;
    let at = from.at;
    report(cluster, from, fact);
    match fact {
        Fact::HeartbeatLost { last_leader } => heartbeat_lost(cluster, from, last_leader),
        Fact::BecameCandidate { term } => {
            cluster.raft.timeline.record(node, at, Phase::Candidate);
            candidacy(&mut cluster.raft.elections, node).entered = Some((at, term));
        }
        Fact::Requests { is_pre_vote: true, .. } => begin_pre_vote(&mut cluster.raft.elections, node),
        Fact::Requests { term, is_pre_vote: false } | Fact::PreVoteWon { term } => {
            begin_election(&mut cluster.raft, from, term);
        }
        Fact::VotesNeeded(need) => votes_needed(&mut cluster.raft, from, need),
        Fact::VoteGranted { from: voter, term, tally } => {
            let voter = name_of(cluster, voter);
            let election = begin_election(&mut cluster.raft, from, term);
            count(election, from, (&voter, VoteAnswer::Granted), tally, false);
            cluster.raft.elections.complete_votes(term);
        }
        Fact::VoteRefused { candidate, reason, is_pre_vote } => {
            let candidate = node_at(cluster, candidate);
            let voter = node.to_owned();
            let reason = reason.to_owned();
            let refusals = &mut cluster.raft.elections.refusals;
            if refusals.len() < REFUSALS_MAX {
                refusals.push(Refusal { at, received: from.received, voter, candidate, reason, is_pre_vote });
            }
        }
        Fact::NoAnswer { voter, is_refused } => no_answer(cluster, from, voter, is_refused),
        Fact::PreVoteAnswered { from: voter, is_granted, tally } => pre_vote(cluster, from, voter, is_granted, tally),
        Fact::PreVoteUnsupported { voter } => {
            let text =
                t!("{voter} does not support pre-vote, which counts as granted", voter = name_of(cluster, voter));
            step(&mut cluster.raft.elections, from, text);
        }
        Fact::PreVoteFailed => step(&mut cluster.raft.elections, from, t!("pre-vote failed").to_owned()),
        Fact::PreVoteOutdated { term } => {
            step(&mut cluster.raft.elections, from, t!("pre-vote failed: a voter is in term {term}", term));
        }
        Fact::TimedOut => {
            candidacy(&mut cluster.raft.elections, node).timeout = Some(Timeout::Election);
            if let Some(election) = cluster.raft.elections.running(node) {
                end(election, from, ElectionResult::TimedOut);
            }
        }
        Fact::Won { term, tally } => won(cluster, from, term, tally),
        Fact::BecameFollower { .. } => follower(&mut cluster.raft, from),
        Fact::SteppedDown | Fact::NewLeader { .. } | Fact::PreVoteReceived | Fact::TransfersLeadership => {}
        _ => return false,
    }
    apply_refusals(&mut cluster.raft.elections, from.received);
    true
}

/// Updates whom this server names as its leader, from a line of its log. The log shows a change up to a second earlier
/// than the next poll would.
fn report(cluster: &mut Cluster, from: &Reporter<'_>, fact: Fact<'_>) {
    let named = |node: &str, term| Some(LeaderInfo { node: Some(node.to_owned()), term, ..LeaderInfo::default() });
    let leader = match fact {
        Fact::HeartbeatLost { .. } | Fact::SteppedDown | Fact::BecameFollower { leader: "" } => None,
        Fact::Won { term, .. } => {
            named(from.node, term.or(cluster.raft.elections.running(from.node).map(|election| election.term)))
        }
        Fact::NewLeader { node } => named(node, None),
        _ => return,
    };
    leadership::named(cluster, from.agent, from.received, leader);
}

fn heartbeat_lost(cluster: &mut Cluster, from: &Reporter<'_>, last_leader: &str) {
    let Reporter { node, at, received, .. } = *from;
    let leader = node_at(cluster, last_leader);
    let raft = &mut cluster.raft;
    if !leader.is_empty() {
        election_cause::leader_lost(&mut raft.elections, &leader, at, received);
    }
    candidacy(&mut raft.elections, node).timeout = Some(Timeout::Heartbeat { at, leader });
}

fn candidacy<'a>(elections: &'a mut Elections, node: &str) -> &'a mut Candidacy {
    elections.candidacies.entry(node.to_owned()).or_default()
}

/// Begins a round of pre-votes, unless it is under way. Rounds without a leader between them share a row.
fn begin_pre_vote(elections: &mut Elections, node: &str) {
    let Some(Candidacy { timeout, entered: Some((at, term)) }) = elections.candidacies.remove(node) else { return };
    let election = match timeout {
        Some(Timeout::Heartbeat { .. }) => elections.begin_pre_vote(term, node, at),
        Some(Timeout::Election) | None => elections.pre_vote(term, node, at),
    };
    if election.is_pre_vote() {
        election.votes.clear();
    }
    if let Some(timeout) = timeout {
        record_timeout(election, timeout);
    }
    election.step(at, node, t!("{node} requests pre-votes in term {term}", node, term));
}

/// Returns the election of this term, and begins it if this is its first line.
fn begin_election<'a>(raft: &'a mut Raft, from: &Reporter<'_>, term: u64) -> &'a mut Election {
    let node = from.node;
    let Candidacy { timeout, entered } = raft.elections.candidacies.remove(node).unwrap_or_default();
    let at = entered.map_or(from.at, |(at, _)| at);
    if raft.elections.find(term, node).is_some() {
        return raft.elections.entry(term, node, at);
    }
    raft.observe_term(term);
    let pre_vote = raft.elections.newest_of(node).filter(|it| it.is_pre_vote() && it.term == term);
    let pre_vote = pre_vote.map(|it| (it.cause.clone(), it.need));
    let election = raft.elections.entry(term, node, at);
    match (timeout, entered) {
        (Some(timeout), _) => record_timeout(election, timeout),
        // A candidacy without a timeout is a leadership transfer, since only the leader's request starts one.
        (None, Some(_)) => TRANSFER.clone_into(&mut election.cause),
        (None, None) => (election.cause, election.need) = pre_vote.unwrap_or_default(),
    }
    election.step(at, node, t!("{node} is a candidate in term {term}", node, term));
    election
}

/// Records the timeout that has started a candidacy. It becomes the election's cause, unless an earlier round has set
/// one.
fn record_timeout(election: &mut Election, timeout: Timeout) {
    let cause = match timeout {
        Timeout::Heartbeat { at, leader } => {
            let text = election_text::heartbeat_lost(election.term.saturating_sub(1), &leader, "");
            election.step(at, &election.candidate.clone(), text);
            HEARTBEAT_TIMEOUT
        }
        Timeout::Election => ELECTION_TIMEOUT,
    };
    if election.cause.is_empty() {
        cause.clone_into(&mut election.cause);
    }
}

/// Handles the log line with the number of votes needed. Consul: in a pre-vote, the requests are logged before this
/// line. If none were logged, this line is the first of a real election.
fn votes_needed(raft: &mut Raft, from: &Reporter<'_>, need: u32) {
    let election = match raft.elections.candidacies.get(from.node).and_then(|candidacy| candidacy.entered) {
        Some((_, term)) => Some(begin_election(raft, from, term)),
        None => raft.elections.newest_of(from.node),
    };
    if let Some(election) = election {
        election.need = Some(need);
    }
}

fn pre_vote(cluster: &mut Cluster, from: &Reporter<'_>, voter: &str, is_granted: bool, tally: u32) {
    let voter = name_of(cluster, voter);
    begin_pre_vote(&mut cluster.raft.elections, from.node);
    let Some(election) = cluster.raft.elections.newest_of(from.node) else { return };
    if is_granted {
        count(election, from, (&voter, VoteAnswer::Granted), tally, true);
    } else if !election.votes.contains_key(&voter) {
        // Record a plain refusal only if nothing else is known of the voter, such as that it did not answer, or why it
        // refused.
        count(election, from, (&voter, VoteAnswer::Refused), tally, true);
    }
}

/// Counts a voter's answer that the candidate's log reports, and adds it to the steps of the election.
fn count(
    election: &mut Election,
    from: &Reporter<'_>,
    (voter, answer): (&str, VoteAnswer),
    tally: u32,
    pre_vote: bool,
) {
    let answer = Some(answer);
    let tally = Some((tally, election.need));
    let vote = Vote { term: election.term, candidate: from.node, voter, answer, tally, pre_vote, reason: "" };
    election.count(&vote);
    election.step(from.at, from.node, election_text::vote(&vote));
}

fn no_answer(cluster: &mut Cluster, from: &Reporter<'_>, voter: &str, is_refused: bool) {
    let voter = name_of(cluster, voter);
    let elections = &mut cluster.raft.elections;
    if let Some(loss) = elections.loss.as_mut().filter(|loss| loss.leader == voter) {
        loss.refuses_candidates |= is_refused;
    }
    // Consul: in 1.8 a request can fail before the next line of the candidacy is logged.
    if let Some((_, term)) = elections.candidacies.get(from.node).and_then(|candidacy| candidacy.entered) {
        begin_election(&mut cluster.raft, from, term);
    }
    let Some(election) = cluster.raft.elections.newest_of(from.node) else { return };
    election.votes.entry(voter.clone()).or_insert(VoteAnswer::Silent);
    let text = if is_refused {
        t!("no response from {voter}: connection refused", voter)
    } else {
        t!("no response from {voter}", voter)
    };
    election.step(from.at, from.node, text);
}

fn step(elections: &mut Elections, from: &Reporter<'_>, text: String) {
    if let Some(election) = elections.newest_of(from.node) {
        election.step(from.at, from.node, text);
    }
}

fn end(election: &mut Election, from: &Reporter<'_>, result: ElectionResult) {
    election.outcome = result.into();
    let tally = election_text::tally(election.tally, election.need);
    election.step(from.at, from.node, election_text::ended(result, election.term, &tally));
}

/// Handles a server that becomes a follower. If it was a candidate, it has lost its election.
fn follower(raft: &mut Raft, from: &Reporter<'_>) {
    let node = from.node;
    if let Some(election) = raft.elections.running(node) {
        end(election, from, ElectionResult::Lost);
    }
    raft.elections.candidacies.remove(node);
}

fn won(cluster: &mut Cluster, from: &Reporter<'_>, term: Option<u64>, tally: u32) {
    let Reporter { node, at, .. } = *from;
    let raft = &mut cluster.raft;
    // A follower's log may have named the winner before the winner's own log does. In that case, reuse the outage that
    // was measured then.
    let is_already_leader = raft.leaderless.is_none() && raft.leader_name() == Some(node);
    let outage = if is_already_leader { raft.last_outage } else { None };
    let election = match term {
        Some(term) => raft.elections.entry(term, node, at),
        None => match raft.elections.running(node) {
            Some(election) => election,
            None => return,
        },
    };
    election.tally = Some(tally);
    election.outage = outage;
    end(election, from, ElectionResult::Won);
    let term = election.term;
    raft.observe_term(term);
}

/// Adds refused votes to the elections that they belong to.
fn apply_refusals(elections: &mut Elections, now: WallTime) {
    let mut refusals = std::mem::take(&mut elections.refusals);
    refusals.retain(|refusal| {
        let Refusal { at, received, voter, candidate, reason, is_pre_vote } = refusal;
        let is_recent = |election: &&mut Election| at.micros_since(election.until) < REFUSAL_DELAY_US;
        // Do not attach the refusal of a real vote to a pre-vote. Keep it until the candidate's log reaches the
        // election itself.
        let is_early = |election: &&mut Election| election.is_pre_vote() && !is_pre_vote;
        let Some(election) = elections.newest_of(candidate).filter(|it| is_recent(it) && !is_early(it)) else {
            return now.micros_since(*received) < REFUSAL_DELAY_US;
        };
        let term = election.term;
        let answer = Some(VoteAnswer::Refused);
        let vote = Vote { term, candidate, voter, answer, tally: None, pre_vote: *is_pre_vote, reason };
        if election.votes.get(voter) != Some(&VoteAnswer::Granted) {
            election.count(&vote);
        }
        election.step(*at, voter, election_text::vote(&vote));
        false
    });
    elections.refusals = refusals;
}

/// Node name of a Raft server ID.
fn name_of(cluster: &Cluster, id: &str) -> String {
    server_names::resolve(cluster, id.to_owned())
}

/// Node name of a Raft address.
fn node_at(cluster: &Cluster, address: &str) -> String {
    cluster
        .raft
        .peer_at(address)
        .map(|peer| &peer.node)
        .filter(|node| !node.is_empty())
        .map_or(address, |v| v)
        .to_owned()
}
