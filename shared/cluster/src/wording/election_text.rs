//! The steps of elections in words.

use shared_events::{ElectionEvent, ElectionRecord, ElectionResult, VoteAnswer};
use shared_i18n::{fill, t, translate};
use shared_text::format;

use crate::election::Vote;
use crate::mark::Mark;

pub fn vote(vote: &Vote<'_>) -> String {
    let Vote { term, candidate, voter, reason, .. } = *vote;
    let what = if vote.pre_vote { t!("pre-vote") } else { t!("vote") };
    match (vote.answer, vote.tally) {
        (Some(VoteAnswer::Granted), Some((votes, need))) => {
            t!("{what} granted by {voter}: term {term}, {tally}", what, voter, term, tally = tally(Some(votes), need))
        }
        (Some(VoteAnswer::Granted), None) => {
            t!("{voter} grants its {what} to {candidate}: term {term}", voter, what, candidate, term)
        }
        (Some(VoteAnswer::Refused), _) if reason.is_empty() => {
            t!("{what} refused by {voter}: term {term}", what, voter, term)
        }
        (Some(VoteAnswer::Refused), _) => {
            t!("{what} refused by {voter}: term {term}, {reason}", what, voter, term, reason)
        }
        (Some(VoteAnswer::Silent), _) => t!("no response from {voter}: term {term}", voter, term),
        (None, _) => t!("{what} requested from {voter}: term {term}", what, voter, term),
    }
}

/// `3 votes, 2 needed`. Votes also arrive after the majority, so the first number may be the greater one.
pub fn tally(votes: Option<u32>, need: Option<u32>) -> String {
    let votes = match votes {
        Some(1) => t!("1 vote").to_owned(),
        Some(count) => t!("{count} votes", count),
        None => t!("{count} votes", count = "?"),
    };
    match need {
        Some(need) => t!("{votes}, {need} needed", votes, need),
        None => votes,
    }
}

/// `srv-1 is a candidate in term 3, needs 2 of 3: heartbeat timeout`
pub fn candidacy(candidate: &str, term: u64, (need, voters): (u32, u32), pre_vote: bool, cause: &str) -> String {
    let why = if cause.is_empty() { String::new() } else { format!(": {cause}") };
    if pre_vote {
        t!(
            "{candidate} requests pre-votes in term {term}, needs {need} of {voters}{why}",
            candidate,
            term,
            need,
            voters,
            why
        )
    } else {
        t!(
            "{candidate} is a candidate in term {term}, needs {need} of {voters}{why}",
            candidate,
            term,
            need,
            voters,
            why
        )
    }
}

pub fn result(record: &ElectionRecord) -> (Mark, String) {
    let mark = if record.result == ElectionResult::Won { Mark::Leader } else { Mark::Candidate };
    (mark, ended(record.result, record.term, &tally(Some(record.tally), Some(record.need))))
}

/// `election won: term 3, 2 votes, 2 needed`
pub fn ended(result: ElectionResult, term: u64, tally: &str) -> String {
    match result {
        ElectionResult::Won => t!("election won: term {term}, {tally}", term, tally),
        ElectionResult::Lost => t!("election lost: term {term}, {tally}", term, tally),
        ElectionResult::TimedOut => t!("election timed out: term {term}, {tally}", term, tally),
    }
}

pub fn heartbeat_lost(term: u64, last_leader: &str, cause: &str) -> String {
    let from = if last_leader.is_empty() { String::new() } else { t!(" from {last_leader}", last_leader) };
    let why = if cause.is_empty() { String::new() } else { format!(": {cause}") };
    t!("no heartbeat{from} in term {term}{why}", from, term, why)
}

pub fn first_commit(record: &ElectionRecord) -> String {
    let outage = record.no_writes_ms.map(|ms| t!(": no writes for {duration}", duration = format::millis(ms)));
    t!("first commit in term {term}{outage}", term = record.term, outage = outage.unwrap_or_default())
}

pub fn stepped_down(term: u64, leader: &str, cause: &str) -> String {
    t!("{leader} stepped down in term {term}: {cause}", leader, term, cause = self::cause(cause))
}

const NO_HEARTBEAT: &str = "no heartbeat within the election timeout";
const HANDED_OVER: &str = "{it} handed its leadership over";
const PROCESS_GONE: &str = "the process of {it} is gone: its connection closed and a new one was refused";

/// Translates a cause that an agent has reported. Unknown ones stay as they are.
pub fn cause(text: &str) -> String {
    const KNOWN: [&str; 7] = [
        "term {it} began",
        "it is silent",
        "the cluster is formed",
        "the only voter",
        NO_HEARTBEAT,
        HANDED_OVER,
        PROCESS_GONE,
    ];
    let translated = |known: &'static str| Some(fill(translate(known), &[("it", &argument(known, text)?)]));
    KNOWN.into_iter().find_map(translated).unwrap_or_else(|| text.to_owned())
}

/// A cause for a narrow column. The name of the node comes last, where a cut loses least.
pub fn brief_cause(text: &str) -> String {
    let forms = [
        (PROCESS_GONE, t!("leader died: {it}")),
        (t!("leader {leader} died"), t!("leader died: {it}")),
        (t!("leader {leader} failed"), t!("leader failed: {it}")),
        (t!("leader {leader} left"), t!("leader left: {it}")),
        (HANDED_OVER, t!("handover: {it}")),
        (NO_HEARTBEAT, t!("no heartbeat")),
    ];
    let shortened = |(long, brief): (&str, &str)| Some(fill(brief, &[("it", &argument(long, text)?)]));
    forms.into_iter().find_map(shortened).unwrap_or_else(|| cause(text))
}

/// The part of a text that stands for the placeholder of a template, if the text is of that form.
fn argument<'a>(template: &str, text: &'a str) -> Option<&'a str> {
    let Some((before, rest)) = template.split_once('{') else { return (text == template).then_some("") };
    let (_, after) = rest.split_once('}')?;
    text.strip_prefix(before)?.strip_suffix(after).filter(|it| !it.is_empty())
}

/// One line about an event.
pub fn line(event: &ElectionEvent) -> (Mark, String) {
    if let Some(reported) = Vote::of(event) {
        return (Mark::Candidate, vote(&reported));
    }
    match event {
        ElectionEvent::Past(record) | ElectionEvent::Ended(record) => result(record),
        ElectionEvent::FirstCommit(record) => (Mark::Leader, first_commit(record)),
        ElectionEvent::HeartbeatLost { term, last_leader, cause } => {
            (Mark::Warning, heartbeat_lost(*term, last_leader, cause))
        }
        ElectionEvent::Started { term, candidate, cause, need, voters, pre_vote } => {
            (Mark::Candidate, candidacy(candidate, *term, (*need, *voters), *pre_vote, cause))
        }
        ElectionEvent::SteppedDown { term, leader, cause } => (Mark::Failed, stepped_down(*term, leader, cause)),
        // Votes never get here: `Vote::of` has matched them above.
        ElectionEvent::VoteAsked { .. } | ElectionEvent::VoteGranted { .. } | ElectionEvent::VoteRefused { .. } => {
            (Mark::Candidate, String::new())
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_tally_above_the_majority_is_no_fraction() {
        assert_eq!(tally(Some(1), Some(2)), "1 vote, 2 needed");
        assert_eq!(tally(None, None), "? votes");
        let candidate = "one".to_owned();
        let voter = "two".to_owned();
        let late = ElectionEvent::VoteGranted { term: 4, candidate, voter, tally: 3, need: 2, pre_vote: false };
        assert_eq!(line(&late).1, "vote granted by two: term 4, 3 votes, 2 needed");
    }
}
