//! Tracks elections, as the candidate and as a voter, and reports them as Consul's log lines and as events, in order.
//! No other file does. `transport` calls it for each vote request and response, `observer` for each new leader and when
//! this server steps down.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use agent_runtime::clock;
use agent_runtime::conditions::EXPLAINED;
use openraft::raft::VoteRequest;
use parking_lot::{Mutex, MutexGuard};
use shared_events::{ElectionEvent, ElectionRecord, ElectionResult, VoteAnswer};
use shared_time::{Moment, millis};
use tokio::sync::mpsc;
use tokio_util::sync::CancellationToken;

use super::vote_reason::{Objection, VoteReason};
use crate::membership::peer_directory::PeerDirectory;
use crate::types::{Config, Peer, ServerId};
use crate::{Notice, send_notice};

/// The most candidates that are remembered at once; a cluster has only a few servers.
const CANDIDATES_MAX: usize = 64;
/// How long this server counts as excluded after a voter refused it with an [`Objection`]. A removed server requests
/// votes again and again, and each refusal extends the time.
const EXCLUDED_FOR: Duration = Duration::from_secs(30);
/// The least time between two log lines about one voter that cannot be reached.
const UNREACHABLE_LOG_INTERVAL: Duration = Duration::from_secs(10);
/// A server concludes that its data directory is a copy when another live server has had its node ID for this long.
/// This applies if it cannot ask the original directly. The wait is needed because a server that was killed and
/// restarted elsewhere under another name also appears to have a duplicate, until the death of its old process is
/// noticed.
const COPY_AFTER: Duration = Duration::from_secs(30);

/// Tracks and reports this server's elections and votes. Clones share one tracker.
#[derive(Clone)]
pub(crate) struct ElectionTracker {
    inner: Arc<Mutex<Inner>>,
    peers: PeerDirectory,
    notices: mpsc::Sender<Notice>,
    /// Cancelled once this server is known to be a copy.
    copy: CancellationToken,
}

struct Inner {
    id: ServerId,
    /// This server's name and address.
    own: Peer,
    /// The cause of this server's next election. None: the election timeout.
    cause: Option<String>,
    /// The last leader that was observed, with its term; it may be gone.
    last_leader: Option<(u64, ServerId)>,
    /// Since when there has been no leader. `None` while there is one.
    leaderless_since: Option<Moment>,
    /// The latest election that this server won, until its first commit.
    won: Option<ElectionRecord>,
    /// This server's latest election. It is kept after it was won, so that late answers are still reported.
    election: Option<Election>,
    /// When a voter last refused this server with an [`Objection`].
    excluded_at: Option<Moment>,
    /// When the log last named each voter that cannot be reached.
    unreachable_logged_at: BTreeMap<ServerId, Moment>,
    /// Since when voters have refused this server for a live duplicate of its node ID.
    duplicate_since: Option<Moment>,
    /// Whether the original, the server from which this data directory was copied, has answered. That proves that this
    /// server is a copy.
    has_original_answered: bool,
    /// The last answer to each candidate: term, whether it was granted, whether it was a pre-vote. The same answer
    /// again is not reported: removed servers ask for as long as they run.
    last_answers: BTreeMap<ServerId, (u64, bool, bool)>,
}

/// An election in which this server is the candidate.
struct Election {
    term: u64,
    is_pre_vote: bool,
    cause: String,
    /// The answers so far, by the voter's name.
    votes: BTreeMap<String, VoteAnswer>,
    tally: u32,
    need: u32,
    is_over: bool,
    /// The log says once for each election that voters do not have this server in their configuration.
    is_exclusion_logged: bool,
}

impl ElectionTracker {
    pub(crate) fn new(id: ServerId, own: Peer, peers: PeerDirectory, notices: mpsc::Sender<Notice>) -> Self {
        let inner = Inner {
            id,
            own,
            cause: None,
            last_leader: None,
            leaderless_since: Some(clock::now()),
            won: None,
            election: None,
            excluded_at: None,
            unreachable_logged_at: BTreeMap::new(),
            duplicate_since: None,
            has_original_answered: false,
            last_answers: BTreeMap::new(),
        };
        Self { inner: Arc::new(Mutex::new(inner)), peers, notices, copy: CancellationToken::new() }
    }

    fn lock(&self) -> MutexGuard<'_, Inner> {
        self.inner.lock()
    }

    fn notify(&self, event: ElectionEvent) {
        send_notice(&self.notices, Notice::Election(event));
    }

    /// Sets the cause that this server's next election is reported with.
    pub(crate) fn set_cause(&self, cause: &str) {
        self.lock().cause = Some(cause.to_owned());
    }

    /// Records the leader as this server sees it now. That ends this server's own election: it is lost if another
    /// server leads, and won if this server is the only voter and so has requested no votes.
    pub(crate) fn observe_leader(&self, term: u64, leader: Option<ServerId>) {
        let mut inner = self.lock();
        let Some(leader) = leader else {
            inner.leaderless_since.get_or_insert_with(clock::now);
            return;
        };
        if inner.last_leader != Some((term, leader)) {
            let is_reported = inner.election.as_ref().is_some_and(|election| election.term == term);
            if leader == inner.id && !is_reported && self.peers.voter_count() == 1 {
                self.begin(&mut inner, term, false);
                self.win(&mut inner);
            }
            inner.last_leader = Some((term, leader));
            // Only a new leader clears the cause of the next election, since the old leader may be observed again just
            // before this server campaigns.
            inner.cause = None;
        }
        inner.leaderless_since = None;
        if leader != inner.id && inner.election.as_ref().is_some_and(|election| election.term <= term) {
            self.end(&mut inner, ElectionResult::Lost);
        }
    }

    /// Reports that this server, as the leader of `term`, has committed its first entry. `no_writes` is the time since
    /// any leader could last commit.
    pub(crate) fn report_first_commit(&self, term: u64, no_writes: Option<Duration>) {
        let mut inner = self.lock();
        let Some(mut record) = inner.won.take().filter(|record| record.term == term) else { return };
        record.no_writes_ms = no_writes.map(millis);
        // The votes are copied again, since some arrive after the majority.
        if let Some(election) = inner.election.as_ref().filter(|election| election.term == term) {
            record.votes.clone_from(&election.votes);
        }
        self.notify(ElectionEvent::FirstCommit(record));
    }

    /// Reports that this server no longer leads.
    pub(crate) fn step_down(&self, term: u64, cause: String) {
        let leader = self.lock().own.name.clone();
        self.notify(ElectionEvent::SteppedDown { term, leader, cause });
    }

    /// Reports that this server requests a vote. A repeated round of pre-votes is not reported again.
    pub(crate) fn request_vote(&self, request: &VoteRequest<Config>, voter: ServerId, is_pre_vote: bool) {
        let term = request.vote.leader_id.term;
        let voter = self.peers.name_of(voter);
        let mut inner = self.lock();
        let candidate = inner.own.name.clone();
        if !inner.election.as_ref().is_some_and(|e| e.term == term && e.is_pre_vote == is_pre_vote) {
            self.begin(&mut inner, term, is_pre_vote);
        }
        let Some(election) = &mut inner.election else { return };
        if election.votes.contains_key(&voter) {
            return;
        }
        election.votes.insert(voter.clone(), VoteAnswer::Silent);
        drop(inner);
        self.notify(ElectionEvent::VoteAsked { term, candidate, voter, pre_vote: is_pre_vote });
    }

    fn begin(&self, inner: &mut Inner, term: u64, is_pre_vote: bool) {
        let previous = inner.election.take();
        let follows_pre_vote = previous.as_ref().is_some_and(|p| p.term == term && p.is_pre_vote);
        let cause = match &previous {
            Some(previous) if follows_pre_vote => previous.cause.clone(),
            _ => inner.cause.take().unwrap_or_else(|| "no heartbeat within the election timeout".to_owned()),
        };
        if let Some(mut previous) = previous.filter(|previous| !previous.is_pre_vote && !previous.is_over) {
            previous.is_over = true;
            self.notify(ElectionEvent::Ended(inner.record(&previous, ElectionResult::TimedOut)));
            tracing::warn!(name: EXPLAINED, target: "agent.server.raft", "Election timeout reached, restarting election");
        } else if !follows_pre_vote {
            let last_leader = inner.last_leader.map(|(_, id)| id).filter(|id| !self.peers.is_unknown(*id));
            let address = last_leader.and_then(|id| self.peers.configured_address_of(id)).unwrap_or_default();
            tracing::warn!(
                name: EXPLAINED, target: "agent.server.raft",
                { "last-leader" = %address, %cause },
                "heartbeat timeout reached, starting election"
            );
            let last_leader = last_leader.map(|id| self.peers.name_of(id)).unwrap_or_default();
            let term = term.saturating_sub(1);
            self.notify(ElectionEvent::HeartbeatLost { term, last_leader, cause: cause.clone() });
        }
        let voters = u32::try_from(self.peers.voter_count()).unwrap_or(u32::MAX);
        let need = voters / 2 + 1;
        let candidate = inner.own.name.clone();
        if !is_pre_vote {
            let node = format!("Node at {} [Candidate]", inner.own.address);
            tracing::info!(target: "agent.server.raft", %node, term, "entering candidate state");
            tracing::debug!(target: "agent.server.raft", needed = need, "votes");
            tracing::debug!(target: "agent.server.raft", from = %inner.id, term, tally = 1, "vote granted");
        }
        self.notify(ElectionEvent::Started {
            term,
            candidate: candidate.clone(),
            cause: cause.clone(),
            need,
            voters,
            pre_vote: is_pre_vote,
        });
        self.notify(ElectionEvent::VoteGranted {
            term,
            candidate: candidate.clone(),
            voter: candidate.clone(),
            tally: 1,
            need,
            pre_vote: is_pre_vote,
        });
        let votes = BTreeMap::from([(candidate, VoteAnswer::Granted)]);
        let is_over = false;
        let is_exclusion_logged = false;
        inner.election =
            Some(Election { term, is_pre_vote, cause, votes, tally: 1, need, is_over, is_exclusion_logged });
    }

    /// Whether a voter recently refused this server with an [`Objection`]: it is not in the configuration, or another
    /// live server has its node ID.
    pub(crate) fn is_excluded(&self, now: Moment) -> bool {
        self.lock().excluded_at.is_some_and(|at| now.since(at) < EXCLUDED_FOR)
    }

    /// Logs that a vote request got no answer, at most once in an interval for each voter.
    pub(crate) fn report_unreachable(&self, voter: ServerId, error: &str) {
        let mut inner = self.lock();
        let now = clock::now();
        let logged_at = &mut inner.unreachable_logged_at;
        if logged_at.get(&voter).is_some_and(|at| now.since(*at) < UNREACHABLE_LOG_INTERVAL) {
            return;
        }
        logged_at.retain(|known, _| self.peers.suffrage_of(*known).is_some());
        logged_at.insert(voter, now);
        let name = self.peers.name_of(voter);
        tracing::error!(name: EXPLAINED, target: "agent.server.raft", { id = %voter, server = %name, %error }, "failed to make requestVote RPC");
    }

    /// Whether this server's data directory is a copy of another server's. A copy neither votes nor becomes a
    /// candidate, because its votes would count as those of the original.
    pub(crate) fn is_copy(&self) -> bool {
        self.copy.is_cancelled()
    }

    pub(crate) fn mark_as_copy(&self) {
        self.lock().has_original_answered = true;
        self.copy.cancel();
    }

    /// Takes this server out of Raft once a voter has seen a live duplicate of its node ID for [`COPY_AFTER`].
    fn observe_duplicate(&self, inner: &mut Inner, is_duplicate: bool, now: Moment) {
        let since = if is_duplicate { inner.duplicate_since.unwrap_or(now) } else { now };
        inner.duplicate_since = is_duplicate.then_some(since);
        if now.since(since) >= COPY_AFTER {
            self.copy.cancel();
        }
    }

    /// Waits until this server is known to be a copy. Returns whether the original has answered.
    pub(crate) async fn until_copy(&self) -> bool {
        self.copy.cancelled().await;
        self.lock().has_original_answered
    }

    pub(crate) fn own_address(&self) -> String {
        self.lock().own.address.clone()
    }

    /// Reports the answer of `voter` to this server's vote request.
    pub(crate) fn receive_vote(
        &self,
        request: &VoteRequest<Config>,
        voter: ServerId,
        is_granted: bool,
        reason: &VoteReason,
        is_pre_vote: bool,
    ) {
        let term = request.vote.leader_id.term;
        let name = self.peers.name_of(voter);
        let mut inner = self.lock();
        if !is_granted && reason.objection.is_some() {
            inner.excluded_at = Some(clock::now());
        }
        self.observe_duplicate(&mut inner, reason.objection == Some(Objection::DuplicateId), clock::now());
        let candidate = inner.own.name.clone();
        let Some(election) = inner.election.as_mut().filter(|e| e.term == term && e.is_pre_vote == is_pre_vote) else {
            return;
        };
        let answer = if is_granted { VoteAnswer::Granted } else { VoteAnswer::Refused };
        if election.votes.insert(name.clone(), answer) == Some(answer) {
            return;
        }
        if !is_granted {
            let is_first_exclusion = reason.objection == Some(Objection::NotInConfiguration)
                && !std::mem::replace(&mut election.is_exclusion_logged, true);
            drop(inner);
            let text = &reason.text;
            tracing::debug!(target: "agent.server.raft", from = %voter, term, reason = %text, pre_vote = is_pre_vote, "vote refused");
            if is_first_exclusion {
                tracing::warn!(
                    target: "agent.server.raft",
                    { %voter },
                    "another server does not have this one in its Raft configuration: it was removed, or has just been \
                     added. The leader adds it again within a minute while it is a member; to take it out for good, \
                     let it leave"
                );
            }
            let reason = text.clone();
            let pre_vote = is_pre_vote;
            return self.notify(ElectionEvent::VoteRefused { term, candidate, voter: name, reason, pre_vote });
        }
        election.tally += 1;
        let tally = election.tally;
        let need = election.need;
        if !is_pre_vote {
            tracing::debug!(target: "agent.server.raft", from = %voter, term, tally, "vote granted");
        }
        self.notify(ElectionEvent::VoteGranted { term, candidate, voter: name, tally, need, pre_vote: is_pre_vote });
        if !is_pre_vote && tally == need {
            self.win(&mut inner);
        }
    }

    /// Reports this server's answer to another candidate's vote request.
    pub(crate) fn cast_vote(&self, request: &VoteRequest<Config>, is_granted: bool, reason: &str, is_pre_vote: bool) {
        let term = request.vote.leader_id.term;
        let id = request.vote.leader_id.voted_for;
        let candidate = self.peers.name_of(id);
        let mut inner = self.lock();
        let voter = inner.own.name.clone();
        let answer = (term, is_granted, is_pre_vote);
        if inner.last_answers.len() >= CANDIDATES_MAX && !inner.last_answers.contains_key(&id) {
            inner.last_answers.clear();
        }
        if inner.last_answers.insert(id, answer) == Some(answer) {
            return;
        }
        drop(inner);
        let pre_vote = is_pre_vote;
        if is_granted {
            tracing::debug!(target: "agent.server.raft", candidate = %id, term, pre_vote, "granted a vote");
            // The tally is 0, since only the candidate can count its votes.
            self.notify(ElectionEvent::VoteGranted { term, candidate, voter, tally: 0, need: 0, pre_vote });
        } else {
            tracing::warn!(name: EXPLAINED, target: "agent.server.raft", candidate = %id, term, reason, pre_vote, "rejecting vote request");
            self.notify(ElectionEvent::VoteRefused { term, candidate, voter, reason: reason.to_owned(), pre_vote });
        }
    }

    fn win(&self, inner: &mut Inner) {
        let tally = inner.election.as_ref().map_or(0, |election| election.tally);
        tracing::info!(target: "agent.server.raft", tally, "election won");
        self.end(inner, ElectionResult::Won);
    }

    fn end(&self, inner: &mut Inner, result: ElectionResult) {
        let Some(mut election) = inner.election.take() else { return };
        let is_won = result == ElectionResult::Won;
        if !election.is_over && !election.is_pre_vote {
            election.is_over = true;
            let record = inner.record(&election, result);
            inner.won = is_won.then(|| record.clone());
            self.notify(ElectionEvent::Ended(record));
        }
        inner.election = is_won.then_some(election);
    }
}

impl Inner {
    fn record(&self, election: &Election, result: ElectionResult) -> ElectionRecord {
        let leaderless = self.leaderless_since.map_or(Duration::ZERO, |since| clock::now().since(since));
        ElectionRecord {
            term: election.term,
            at: clock::wall(),
            candidate: self.own.name.clone(),
            cause: election.cause.clone(),
            votes: election.votes.clone(),
            tally: election.tally,
            need: election.need,
            result,
            leaderless_ms: (result == ElectionResult::Won).then(|| millis(leaderless)),
            no_writes_ms: None,
        }
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;
    use shared_events::RaftPeer;

    use super::*;
    use crate::types::Vote;

    /// Server 1 of a configuration of servers 1 to `voters`.
    fn tracker(voters: u128) -> (ElectionTracker, mpsc::Receiver<Notice>) {
        let peer = |n: u128| RaftPeer {
            id: ServerId(n).to_string(),
            node: format!("n{n}"),
            address: format!("10.0.0.{n}:8300"),
            voter: true,
        };
        let (notices, received) = mpsc::channel(64);
        let peers = PeerDirectory::default();
        peers.set_configuration(&(1..=voters).map(peer).collect::<Vec<_>>());
        let own = Peer { name: "n1".to_owned(), address: "10.0.0.1:8300".to_owned() };
        (ElectionTracker::new(ServerId(1), own, peers, notices), received)
    }

    fn request(candidate: u128, term: u64) -> VoteRequest<Config> {
        VoteRequest::new(Vote::new(term, ServerId(candidate)), None)
    }

    fn events(received: &mut mpsc::Receiver<Notice>) -> Vec<String> {
        let mut events = Vec::new();
        while let Ok(Notice::Election(event)) = received.try_recv() {
            events.push(match event {
                ElectionEvent::HeartbeatLost { term, last_leader, cause } => {
                    format!("lost {term} {last_leader} {cause}")
                }
                ElectionEvent::Started { term, need, voters, .. } => format!("started {term} {need}/{voters}"),
                ElectionEvent::VoteAsked { voter, .. } => format!("asked {voter}"),
                ElectionEvent::VoteGranted { voter, tally, need, .. } => format!("granted {voter} {tally}/{need}"),
                ElectionEvent::VoteRefused { term, candidate, .. } => format!("refused {term} {candidate}"),
                ElectionEvent::Ended(record) => format!("ended {:?}", record.result),
                other => format!("{other:?}"),
            });
        }
        events
    }

    #[test]
    fn the_only_voter_is_reported_from_its_candidacy_to_its_victory() {
        let (tracker, mut received) = tracker(1);
        tracker.set_cause("the only voter");
        tracker.observe_leader(0, None);
        tracker.observe_leader(1, Some(ServerId(1)));
        tracker.observe_leader(1, Some(ServerId(1)));
        let expected = ["lost 0  the only voter", "started 1 1/1", "granted n1 1/1", "ended Won"];
        assert_eq!(events(&mut received), expected);
    }

    #[test]
    fn an_election_is_reported_once_whoever_wins() {
        let (tracker, mut received) = tracker(3);
        tracker.observe_leader(4, Some(ServerId(2)));
        for voter in [2, 3] {
            tracker.request_vote(&request(1, 5), ServerId(voter), false);
        }
        tracker.receive_vote(&request(1, 5), ServerId(3), true, &VoteReason::default(), false);
        tracker.observe_leader(5, Some(ServerId(1)));
        let started = ["lost 4 n2 no heartbeat within the election timeout", "started 5 2/3", "granted n1 1/2"];
        let expected = [&started[..], &["asked n2", "asked n3", "granted n3 2/2", "ended Won"]].concat();
        assert_eq!(events(&mut received), expected);
        tracker.request_vote(&request(1, 6), ServerId(2), false);
        tracker.observe_leader(6, Some(ServerId(3)));
        assert_eq!(events(&mut received).last().map(String::as_str), Some("ended Lost"));
    }

    #[test]
    fn the_first_commit_is_reported_once_with_all_votes_and_the_time_without_writes() {
        let (tracker, mut received) = tracker(3);
        for voter in [2, 3] {
            tracker.request_vote(&request(1, 5), ServerId(voter), false);
        }
        tracker.receive_vote(&request(1, 5), ServerId(3), true, &VoteReason::default(), false);
        tracker.receive_vote(&request(1, 5), ServerId(2), true, &VoteReason::default(), false);
        events(&mut received);
        for _ in 0..2 {
            tracker.report_first_commit(5, Some(Duration::from_millis(1_100)));
        }
        let Ok(Notice::Election(ElectionEvent::FirstCommit(record))) = received.try_recv() else { panic!("no event") };
        assert_eq!((record.term, record.no_writes_ms), (5, Some(1_100)));
        assert!(record.votes.values().all(|answer| *answer == VoteAnswer::Granted), "{:?}", record.votes);
        assert!(received.try_recv().is_err());
    }

    #[test]
    fn a_cause_is_dropped_with_another_leader_and_not_before() {
        let (tracker, _received) = tracker(3);
        tracker.observe_leader(3, Some(ServerId(2)));
        tracker.set_cause("n2 handed its leadership over");
        tracker.observe_leader(3, Some(ServerId(2)));
        assert_eq!(tracker.lock().cause.as_deref(), Some("n2 handed its leadership over"));
        tracker.observe_leader(4, Some(ServerId(3)));
        assert_eq!(tracker.lock().cause, None);
    }

    #[test]
    fn a_repeated_refusal_of_the_same_candidate_is_reported_once() {
        let (tracker, mut received) = tracker(1);
        for _ in 0..5 {
            tracker.cast_vote(&request(2, 3), false, "no", true);
            tracker.cast_vote(&request(3, 3), false, "no", true);
        }
        tracker.cast_vote(&request(3, 4), false, "no", true);
        let refused = [(3, 2), (3, 3), (4, 3)].map(|(term, id)| format!("refused {term} {}", ServerId(id)));
        assert_eq!(events(&mut received), refused);
    }

    #[test]
    fn a_server_is_excluded_while_voters_object_to_it_and_not_for_another_refusal() {
        let (tracker, _received) = tracker(3);
        let refuse = |reason| tracker.receive_vote(&request(1, 3), ServerId(2), false, &reason, true);
        refuse(VoteReason::from("it still hears its leader two of term 2".to_owned()));
        assert!(!tracker.is_excluded(clock::now()));
        refuse(VoteReason { text: "no".to_owned(), objection: Some(Objection::NotInConfiguration) });
        assert!(tracker.is_excluded(clock::now()));
        assert!(!tracker.is_excluded(clock::now() + EXCLUDED_FOR));
    }

    #[test]
    fn a_server_with_a_live_duplicate_for_long_is_a_copy_for_good() {
        let (tracker, _received) = tracker(3);
        let observe = |is_duplicate, second: u64| {
            tracker.observe_duplicate(&mut tracker.lock(), is_duplicate, Moment::from_micros(second * 1_000_000));
            tracker.is_copy()
        };
        assert!(!observe(true, 1) && !observe(true, 30), "its old process may still count as alive");
        assert!(!observe(false, 31) && !observe(true, 32) && !observe(true, 61));
        assert!(observe(true, 62) && observe(false, 63));
        assert_eq!(tracker.until_copy().now_or_never(), Some(false), "gossip is no proof");
        tracker.mark_as_copy();
        assert_eq!(tracker.until_copy().now_or_never(), Some(true));
    }
}
