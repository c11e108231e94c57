//! The texts, in the reader's language, for what the rules of this package have decided. This file has those that
//! several lists and views share.

pub mod consequences;
pub mod election_text;
pub mod event_text;
pub mod member_text;
pub mod short_name;
pub mod verdict_line;

use std::borrow::Cow;

use shared_events::{VoteAnswer, WidenedTiming};
use shared_i18n::t;
use shared_lists::health::{self, Health, HealthCounts};
use shared_lists::rows::node::status_word;
use shared_text::format;
use shared_time::WallTime;

use crate::election::{OutageDuration, Outcome};
use crate::impact::{CrashResult, Impact, Lost};
use crate::mark::Mark;
use crate::member::is_up;
use crate::server::{Evidence, ServerRole, ServerRow};

/// Counts voters in words: `1 voter`, `3 voters`.
pub fn voters(count: usize) -> String {
    if count == 1 { t!("{count} voter", count) } else { t!("{count} voters", count) }
}

/// Counts servers in words: `1 server`, `3 servers`.
pub fn servers(count: usize) -> String {
    if count == 1 { t!("{count} server", count) } else { t!("{count} servers", count) }
}

/// The instances of a service that is down or degraded: `1/2 up`, or `2/2 up, 1 warning`.
pub fn instances(counts: HealthCounts) -> String {
    let up = counts.up();
    let total = counts.total();
    match counts.warning {
        0 => t!("{up}/{total} up", up, total),
        warning => t!("{up}/{total} up, {warning} warning", up, total, warning),
    }
}

/// The most names that one sentence lists.
pub const NAMES_MAX: usize = 5;

/// Lists the first names and counts the rest: `a, b, c, d, e and 7 more`.
pub fn names<'a>(names: impl IntoIterator<Item = &'a str>) -> String {
    first_names(names, NAMES_MAX)
}

/// Lists the first names and counts the rest: `a, b and 7 more`.
pub fn first_names<'a>(names: impl IntoIterator<Item = &'a str>, named_max: usize) -> String {
    let mut names = names.into_iter();
    let listed = names.by_ref().take(named_max).collect::<Vec<_>>().join(", ");
    match names.count() {
        0 => listed,
        more => t!("{listed} and {more} more", listed, more),
    }
}

/// The text for maintenance mode with its reason: `in maintenance: kernel update`.
pub fn maintenance(reason: &str) -> String {
    // Consul: a long text stands in for a missing reason.
    let is_missing = reason.is_empty() || reason.contains("but no reason was provided");
    if is_missing { t!("in maintenance").to_owned() } else { t!("in maintenance: {reason}", reason) }
}

/// `waiting for 3 servers, 2 are here`
pub fn forming(expected: usize, here: usize) -> String {
    let expected = servers(expected);
    match here {
        1 => t!("waiting for {expected}, 1 is here", expected),
        _ => t!("waiting for {expected}, {here} are here", expected, here),
    }
}

/// `round trip to srv-2 400ms, sync on srv-3 1.5s`
pub fn timing_causes(timing: &WidenedTiming) -> String {
    let link = timing.round_trip.as_ref();
    let link = link.map(|it| t!("round trip to {server} {time}", server = it.server, time = format::millis(it.ms)));
    let disk = timing.sync.as_ref();
    let disk = disk.map(|it| t!("sync on {server} {time}", server = it.server, time = format::millis(it.ms)));
    link.into_iter().chain(disk).collect::<Vec<_>>().join(", ")
}

/// The source of a server's role, with its age. `here` is the active agent.
pub fn evidence(row: &ServerRow, here: &str, now: WallTime) -> String {
    let age = |at: WallTime| format::age(now.micros_since(at));
    match row.evidence {
        Evidence::None if row.up == Some(true) => t!("the gossip of {here}", here),
        Evidence::None => t!("nobody: it is unreachable").to_owned(),
        Evidence::Itself(at) => t!("its own agent, {age} ago", age = age(at)),
        Evidence::Followers => t!("its followers").to_owned(),
        Evidence::Leader(at) => t!("the leader, {age} ago", age = age(at)),
        Evidence::Refusal(at) => t!("its host, which has refused connections for {age}", age = age(at)),
        Evidence::Gossip => t!("the gossip of {here}", here),
    }
}

pub fn server_mark(row: &ServerRow) -> Mark {
    match row.role {
        ServerRole::Leader => Mark::Leader,
        ServerRole::Follower => match row.status {
            Some(status) => status.into(),
            None => Mark::Good,
        },
        ServerRole::Candidate => Mark::Candidate,
        ServerRole::Unconfirmed | ServerRole::NoLeader | ServerRole::CutOff => Mark::Warning,
        ServerRole::Learner | ServerRole::NotInRaft => Mark::Quiet,
        ServerRole::Silent => Mark::Failed,
        ServerRole::Down => row.status.filter(|status| !is_up(*status)).map_or(Mark::Failed, Mark::from),
        ServerRole::Unknown => Mark::Unknown,
    }
}

pub fn role_word(row: &ServerRow) -> &'static str {
    match row.role {
        ServerRole::Leader => "leader",
        ServerRole::Follower => "follower",
        ServerRole::Candidate => "candidate",
        ServerRole::Unconfirmed => "no quorum",
        ServerRole::Learner => "learner",
        ServerRole::NoLeader => "no leader",
        ServerRole::CutOff => "cut off",
        ServerRole::Silent => "silent",
        ServerRole::Down => row.status.filter(|status| !is_up(*status)).map_or("down", status_word),
        ServerRole::NotInRaft => "no peer",
        ServerRole::Unknown if row.up == Some(true) => "up",
        ServerRole::Unknown => "?",
    }
}

pub fn vote_word(vote: Option<bool>) -> &'static str {
    match vote {
        Some(true) => "yes",
        Some(false) => "no",
        None => "?",
    }
}

/// The mark of a check, as by [`health_mark`]. A maintenance check is not marked as failed, since an operator has
/// enabled it.
pub fn check_mark(id: &str, health: Health) -> Mark {
    if health::is_maintenance(id) { Mark::Suspect } else { health_mark(health) }
}

pub fn health_mark(health: Health) -> Mark {
    match health {
        Health::Critical => Mark::Failed,
        Health::Warning => Mark::Warning,
        Health::Passing => Mark::Good,
        Health::Other => Mark::Unknown,
    }
}

pub fn vote_answer_word(answer: Option<VoteAnswer>) -> &'static str {
    match answer {
        Some(VoteAnswer::Granted) => "yes",
        Some(VoteAnswer::Refused) => "no",
        Some(VoteAnswer::Silent) => "-",
        None => "?",
    }
}

pub fn outcome_word(outcome: Outcome) -> (&'static str, Mark) {
    match outcome {
        Outcome::Open => ("open", Mark::Candidate),
        Outcome::Won => ("won", Mark::Leader),
        Outcome::Lost => ("lost", Mark::Quiet),
        Outcome::TimedOut => ("timed out", Mark::Warning),
        Outcome::PreVote => ("pre-vote", Mark::Quiet),
    }
}

/// A number, or `?` if it is unknown.
pub fn number(value: Option<u64>) -> Cow<'static, str> {
    value.map_or(Cow::Borrowed("?"), |value| format::count(value).into())
}

/// The time since the last contact; `-` for leaders and for servers that are down.
pub fn contact(row: &ServerRow) -> Cow<'static, str> {
    match (row.role, row.progress.contact_ms) {
        // The last contact before a failure says nothing about now.
        (ServerRole::Leader | ServerRole::Unconfirmed | ServerRole::Down, _) => "-".into(),
        (_, Some(ms)) => format::millis(ms).into(),
        (_, None) => "?".into(),
    }
}

/// How long no write succeeded: `-` if there was no such time, `?` if its start was not seen.
pub fn outage(duration: Option<OutageDuration>) -> Cow<'static, str> {
    match duration {
        Some(OutageDuration::Millis(ms)) => format::millis(ms).into(),
        Some(OutageDuration::Unknown) => "?".into(),
        None => "-".into(),
    }
}

/// The name of the lost server, or the number of lost voters.
pub fn lost(lost: &Lost) -> Cow<'_, str> {
    match lost {
        Lost::Server(name) => name.into(),
        Lost::Voters(count) => t!("any {count} voters", count).into(),
    }
}

/// The effect of a crash.
pub fn consequence(impact: &Impact) -> (Mark, String) {
    match impact.result {
        CrashResult::QuorumHolds { spare } => {
            let mark = if spare == 0 { Mark::Warning } else { Mark::Good };
            let words =
                if impact.leader { t!("election, {spare} spare", spare) } else { t!("ok, {spare} spare", spare) };
            (mark, words)
        }
        CrashResult::NoQuorum => (Mark::Failed, t!("NO QUORUM").into()),
        CrashResult::NoVote => (Mark::Quiet, t!("it has no vote").into()),
        CrashResult::AlreadyDown => (Mark::Quiet, t!("already down").into()),
        CrashResult::Unknown => (Mark::Unknown, t!("unknown").into()),
    }
}
