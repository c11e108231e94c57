//! Elections: candidate, cause, votes and result of each.
//!
//! Filled from the election events of Quorate agents, or from the log of a HashiCorp agent, which covers only its
//! own side. Unobserved votes are absent and displayed as `?`.
//!
//! A server stands at most once in a term, but it can fail any number of pre-votes for that term, days apart. Each
//! series of pre-votes is therefore a row of its own, unless the election follows at once.

use std::collections::{BTreeMap, VecDeque};

use serde::{Deserialize, Serialize};
use shared_events::{ElectionEvent, ElectionRecord, ElectionResult, VoteAnswer};
use shared_time::WallTime;

/// The cause that is reported for an election which a leadership transfer has started, instead of a timeout.
pub const TRANSFER: &str = "leadership transfer";

const ELECTIONS_MAX: usize = 100;
/// The most rows of pre-votes in the log, so that a server with a bad link does not displace the real elections.
const PRE_VOTES_MAX: usize = 20;
const STEPS_MAX: usize = 64;
/// A round of pre-votes, with the reports of all servers about it, takes at most this long.
const ROUND_US: u64 = 2_000_000;

/// Identifies a row of the log of elections: the term, the candidate and, for a series of pre-votes, its start time.
pub type ElectionKey = (u64, String, Option<WallTime>);

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Outcome {
    /// Votes are being collected, or the end was not observed.
    Open,
    Won,
    Lost,
    TimedOut,
    /// Only pre-votes were requested, so no term began.
    PreVote,
}

impl From<ElectionResult> for Outcome {
    fn from(result: ElectionResult) -> Self {
        match result {
            ElectionResult::Won => Self::Won,
            ElectionResult::Lost => Self::Lost,
            ElectionResult::TimedOut => Self::TimedOut,
        }
    }
}

/// Duration of a period in which no write succeeded, between two leaders.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum OutageDuration {
    Millis(u64),
    /// The period ended, but its start was not observed.
    Unknown,
}

/// A requested, granted or refused vote.
#[derive(Clone, Copy, Debug)]
pub struct Vote<'a> {
    pub term: u64,
    pub candidate: &'a str,
    pub voter: &'a str,
    /// The voter's answer. `None` while the request has none.
    pub answer: Option<VoteAnswer>,
    pub tally: Option<(u32, Option<u32>)>,
    pub pre_vote: bool,
    pub reason: &'a str,
}

impl<'a> Vote<'a> {
    /// The vote that an event reports, if it reports one.
    pub fn of(event: &'a ElectionEvent) -> Option<Self> {
        Some(match event {
            ElectionEvent::VoteAsked { term, candidate, voter, pre_vote } => {
                Self { term: *term, candidate, voter, answer: None, tally: None, pre_vote: *pre_vote, reason: "" }
            }
            ElectionEvent::VoteGranted { term, candidate, voter, tally, need, pre_vote } => {
                // Voters report their own vote without a tally.
                let tally = (*tally > 0).then_some((*tally, Some(*need)));
                let answer = Some(VoteAnswer::Granted);
                Self { term: *term, candidate, voter, answer, tally, pre_vote: *pre_vote, reason: "" }
            }
            ElectionEvent::VoteRefused { term, candidate, voter, reason, pre_vote } => {
                let answer = Some(VoteAnswer::Refused);
                Self { term: *term, candidate, voter, answer, tally: None, pre_vote: *pre_vote, reason }
            }
            _ => return None,
        })
    }
}

/// One step of an election.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Step {
    pub at: WallTime,
    pub node: String,
    pub text: String,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Election {
    pub term: u64,
    pub candidate: String,
    pub at: WallTime,
    /// Time of the latest step, also of a repeated one.
    pub until: WallTime,
    /// Why the candidate stood for election; empty if unknown.
    pub cause: String,
    /// The answer of each voter. For a series of pre-votes, the latest one.
    pub votes: BTreeMap<String, VoteAnswer>,
    pub tally: Option<u32>,
    pub need: Option<u32>,
    pub outcome: Outcome,
    /// The period without writes that this election ended.
    pub outage: Option<OutageDuration>,
    pub steps: Vec<Step>,
}

impl Election {
    pub fn key(&self) -> ElectionKey {
        (self.term, self.candidate.clone(), self.is_pre_vote().then_some(self.at))
    }

    pub fn is_pre_vote(&self) -> bool {
        self.outcome == Outcome::PreVote
    }

    /// Whether the election is a leadership transfer, judged by the cause that Quorate's servers report or the console
    /// derives from a log.
    pub fn is_transfer(&self) -> bool {
        self.cause.ends_with("handed its leadership over") || self.cause == TRANSFER
    }

    /// The tally, with the votes that were granted after the candidate had its majority.
    pub fn granted_votes(&self) -> Option<u32> {
        let granted = self.votes.values().map(|answer| u32::from(*answer == VoteAnswer::Granted)).sum();
        self.tally.map(|tally| tally.max(granted))
    }

    /// Appends a step unless it is known.
    pub fn step(&mut self, at: WallTime, node: &str, text: String) {
        self.until = self.until.max(at);
        if self.steps.len() < STEPS_MAX && !self.steps.iter().any(|step| step.node == node && step.text == text) {
            // Steps of several servers can arrive out of order.
            let index = self.steps.partition_point(|step| step.at <= at);
            self.steps.insert(index, Step { at, node: node.to_owned(), text });
        }
    }

    /// Records a voter's answer and the tally. An answer to a pre-vote is ignored if this row is a real election, and
    /// vice versa.
    pub fn count(&mut self, vote: &Vote<'_>) {
        if vote.pre_vote != self.is_pre_vote() {
            return;
        }
        if let Some(answer) = vote.answer {
            self.votes.insert(vote.voter.to_owned(), answer);
        }
        if let Some((tally, need)) = vote.tally {
            self.tally = Some(tally);
            self.need = need.or(self.need);
        }
    }
}

/// The newest elections.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct ElectionLog {
    /// The elections, oldest first.
    rows: VecDeque<Election>,
}

impl ElectionLog {
    pub fn len(&self) -> usize {
        self.rows.len()
    }

    pub fn is_empty(&self) -> bool {
        self.rows.is_empty()
    }

    /// The elections, newest first, as they are displayed.
    pub fn newest(&self) -> impl DoubleEndedIterator<Item = &Election> + ExactSizeIterator {
        self.rows.iter().rev()
    }

    /// The rows that began at `at` or later, oldest first.
    pub fn since_mut(&mut self, at: WallTime) -> impl Iterator<Item = &mut Election> {
        self.rows.iter_mut().filter(move |election| election.at >= at)
    }

    /// The election in which this server stood in this term; never its pre-votes.
    pub fn find(&self, term: u64, candidate: &str) -> Option<&Election> {
        self.position(term, candidate, false).map(|index| &self.rows[index])
    }

    fn position(&self, term: u64, candidate: &str, is_pre_vote: bool) -> Option<usize> {
        self.rows.iter().rposition(|it| it.term == term && it.candidate == candidate && it.is_pre_vote() == is_pre_vote)
    }

    /// The newest election of this candidate, if it is open.
    pub fn running(&mut self, candidate: &str) -> Option<&mut Election> {
        self.newest_of(candidate).filter(|election| election.outcome == Outcome::Open)
    }

    /// The newest election or series of pre-votes of this candidate.
    pub fn newest_of(&mut self, candidate: &str) -> Option<&mut Election> {
        self.rows.iter_mut().rev().find(|election| election.candidate == candidate)
    }

    /// Completes the votes of a term with several candidates: a server votes once per term, so a vote for one is a
    /// refusal of the others.
    pub fn complete_votes(&mut self, term: u64) {
        let votes = |election: &Election| -> Vec<String> {
            let granted = election.votes.iter().filter(|(_, answer)| **answer == VoteAnswer::Granted);
            granted.map(|(voter, _)| voter.clone()).collect()
        };
        let is_of_term = |election: &Election| election.term == term && !election.is_pre_vote();
        let granted: Vec<(String, String)> = (self.rows.iter().filter(|election| is_of_term(election)))
            .flat_map(|election| votes(election).into_iter().map(|voter| (voter, election.candidate.clone())))
            .collect();
        for election in self.rows.iter_mut().filter(|election| is_of_term(election)) {
            for (voter, _) in granted.iter().filter(|(_, candidate)| *candidate != election.candidate) {
                election.votes.entry(voter.clone()).or_insert(VoteAnswer::Refused);
            }
        }
    }

    /// The election with this term and candidate, which is inserted if it is unknown. If the candidate has just begun
    /// pre-votes for the term, their row becomes the election.
    pub fn entry(&mut self, term: u64, candidate: &str, at: WallTime) -> &mut Election {
        if let Some(index) = self.position(term, candidate, false) {
            return &mut self.rows[index];
        }
        let Some(index) = self.recent_pre_vote(term, candidate, at) else {
            return self.insert(term, candidate, at, Outcome::Open);
        };
        let election = &mut self.rows[index];
        (election.outcome, election.tally) = (Outcome::Open, None);
        election.votes.clear();
        election
    }

    /// The row for a pre-vote: the election if that has begun, otherwise the latest series; inserted if unknown.
    pub fn pre_vote(&mut self, term: u64, candidate: &str, at: WallTime) -> &mut Election {
        match self.position(term, candidate, false).or_else(|| self.position(term, candidate, true)) {
            Some(index) => &mut self.rows[index],
            None => self.insert(term, candidate, at, Outcome::PreVote),
        }
    }

    /// Begins a series of pre-votes. Reports of other servers may have begun it already.
    pub fn begin_pre_vote(&mut self, term: u64, candidate: &str, at: WallTime) -> &mut Election {
        match self.position(term, candidate, false).or_else(|| self.recent_pre_vote(term, candidate, at)) {
            Some(index) => &mut self.rows[index],
            None => self.insert(term, candidate, at, Outcome::PreVote),
        }
    }

    fn recent_pre_vote(&self, term: u64, candidate: &str, at: WallTime) -> Option<usize> {
        self.position(term, candidate, true).filter(|index| at.micros_since(self.rows[*index].at) < ROUND_US)
    }

    /// Inserts in order of term and time.
    fn insert(&mut self, term: u64, candidate: &str, at: WallTime, outcome: Outcome) -> &mut Election {
        if outcome == Outcome::PreVote
            && self.rows.iter().filter(|row| row.is_pre_vote()).count() >= PRE_VOTES_MAX
            && let Some(oldest) = self.rows.iter().position(Election::is_pre_vote)
        {
            self.rows.remove(oldest);
        }
        if self.rows.len() >= ELECTIONS_MAX {
            self.rows.pop_front();
        }
        let index = self.rows.partition_point(|election| (election.term, election.at) <= (term, at));
        self.rows.insert(
            index,
            Election {
                term,
                candidate: candidate.to_owned(),
                at,
                until: at,
                cause: String::new(),
                votes: BTreeMap::new(),
                tally: None,
                need: None,
                outcome,
                outage: None,
                steps: Vec::new(),
            },
        );
        &mut self.rows[index]
    }

    /// Records that a server stands in this term, or asks whether it may.
    pub fn start(
        &mut self,
        at: WallTime,
        (term, candidate): (u64, &str),
        cause: &str,
        need: u32,
        pre_vote: bool,
    ) -> &mut Election {
        let election =
            if pre_vote { self.begin_pre_vote(term, candidate, at) } else { self.entry(term, candidate, at) };
        cause.clone_into(&mut election.cause);
        election.need = Some(need);
        election
    }

    /// Records a request for a vote, or its answer.
    pub fn vote(&mut self, at: WallTime, vote: &Vote<'_>) -> &mut Election {
        let Vote { term, candidate, .. } = *vote;
        let election = if vote.pre_vote { self.pre_vote(term, candidate, at) } else { self.entry(term, candidate, at) };
        election.count(vote);
        election
    }

    /// Applies a complete record, received in a snapshot or at the end of an election.
    pub fn record(&mut self, record: &ElectionRecord, outage: Option<OutageDuration>) {
        let election = self.entry(record.term, &record.candidate, record.at);
        election.at = record.at;
        election.cause.clone_from(&record.cause);
        for (voter, answer) in &record.votes {
            // A known answer is not replaced by the record's `Silent`: a voter may answer after the candidate had its
            // majority and the record was made.
            if *answer != VoteAnswer::Silent || !election.votes.contains_key(voter) {
                election.votes.insert(voter.clone(), *answer);
            }
        }
        election.tally = election.tally.max(Some(record.tally));
        election.need = Some(record.need);
        election.outcome = record.result.into();
        election.outage = outage.or(election.outage);
    }

    /// Replaces a voter's server ID with its node name.
    pub fn name_voter(&mut self, id: &str, node: &str) {
        for election in &mut self.rows {
            if let Some(answer) = election.votes.remove(id) {
                election.votes.insert(node.to_owned(), answer);
            }
        }
    }

    pub fn clear(&mut self) {
        self.rows.clear();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_vote_after_the_majority_is_counted() {
        let mut log = ElectionLog::default();
        let election = log.entry(3, "one", WallTime::from_micros(0));
        election.votes.extend(["one", "two", "three"].map(|voter| (voter.to_owned(), VoteAnswer::Granted)));
        assert_eq!(election.granted_votes(), None);
        election.tally = Some(2);
        assert_eq!(election.granted_votes(), Some(3));
    }

    #[test]
    fn only_the_newest_elections_are_kept() {
        let mut elections = ElectionLog::default();
        for term in 1..=150 {
            elections.entry(term, "one", WallTime::from_micros(term as i64));
        }
        assert_eq!((elections.len(), elections.newest().next().map(|e| e.term)), (100, Some(150)));
    }

    fn seconds(s: i64) -> WallTime {
        WallTime::from_micros(s * 1_000_000)
    }

    fn answer(voter: &str, answer: VoteAnswer, pre_vote: bool) -> Vote<'_> {
        Vote { term: 3, candidate: "one", voter, answer: Some(answer), tally: None, pre_vote, reason: "" }
    }

    #[test]
    fn failed_pre_votes_keep_their_voters_and_do_not_absorb_a_later_election() {
        let mut elections = ElectionLog::default();
        for (at, cause, two) in [(10, "first", VoteAnswer::Refused), (500, "second", VoteAnswer::Granted)] {
            elections.start(seconds(at), (3, "one"), cause, 2, true);
            elections.vote(seconds(at), &answer("two", two, true));
        }
        assert_eq!(elections.find(3, "one"), None);
        elections.start(seconds(500), (3, "one"), "second", 2, false);
        // This pre-vote arrives after the election began.
        elections.vote(seconds(500), &answer("three", VoteAnswer::Granted, true));
        let rows: Vec<_> = elections.newest().map(|it| (it.at, &*it.cause, it.outcome, it.votes.clone())).collect();
        let refused = BTreeMap::from([("two".to_owned(), VoteAnswer::Refused)]);
        let election = (seconds(500), "second", Outcome::Open, BTreeMap::new());
        assert_eq!(rows, [election, (seconds(10), "first", Outcome::PreVote, refused)]);
    }

    #[test]
    fn pre_votes_do_not_displace_elections() {
        let mut elections = ElectionLog::default();
        elections.entry(2, "two", seconds(0));
        for series in 1..=500 {
            elections.start(seconds(series * 10), (3, "one"), "", 2, true);
        }
        assert_eq!((elections.len(), elections.find(2, "two").is_some()), (PRE_VOTES_MAX + 1, true));
    }

    #[test]
    fn a_granted_pre_vote_refuses_no_other_candidate() {
        let mut elections = ElectionLog::default();
        elections.vote(seconds(1), &answer("three", VoteAnswer::Granted, true));
        elections.entry(3, "two", seconds(1));
        elections.complete_votes(3);
        assert_eq!(elections.find(3, "two").map(|election| election.votes.len()), Some(0));
    }

    #[test]
    fn an_election_reported_twice_is_one_row() {
        let mut elections = ElectionLog::default();
        for _ in 0..2 {
            let election = elections.entry(4, "one", WallTime::from_micros(1));
            election.step(WallTime::from_micros(1), "one", "asked".into());
        }
        assert_eq!(elections.len(), 1);
        assert_eq!(elections.newest().next().map(|e| e.steps.len()), Some(1));
    }

    #[test]
    fn a_vote_for_one_candidate_is_a_refusal_of_the_others() {
        let mut elections = ElectionLog::default();
        for (term, candidate, voter) in [(4, "one", "one"), (4, "two", "two"), (5, "two", "one")] {
            let votes = &mut elections.entry(term, candidate, WallTime::from_micros(1)).votes;
            votes.insert(voter.to_owned(), VoteAnswer::Granted);
        }
        elections.complete_votes(4);
        let votes = |term, candidate| elections.find(term, candidate).map(|election| election.votes.clone());
        let both = |one, two| Some(BTreeMap::from([("one".to_owned(), one), ("two".to_owned(), two)]));
        assert_eq!(votes(4, "one"), both(VoteAnswer::Granted, VoteAnswer::Refused));
        assert_eq!(votes(4, "two"), both(VoteAnswer::Refused, VoteAnswer::Granted));
        assert_eq!(votes(5, "two"), Some(BTreeMap::from([("one".to_owned(), VoteAnswer::Granted)])));
    }

    #[test]
    fn a_late_report_of_an_older_election_is_sorted_by_term() {
        let mut elections = ElectionLog::default();
        elections.entry(7, "two", WallTime::from_micros(70));
        elections.entry(6, "one", WallTime::from_micros(60));
        assert_eq!(elections.newest().map(|e| e.term).collect::<Vec<_>>(), [7, 6]);
    }
}
