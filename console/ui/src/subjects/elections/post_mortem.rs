//! A Markdown report about an election: its cause, its votes, how long it took, and what happened around it.

use shared_cluster::election::{Election, Outcome};
use shared_cluster::wording::{self, election_text};
use shared_i18n::t;
use shared_text::format;
use shared_time::WallTime;

use crate::cluster::event_log::Kind;
use crate::messages::connection::AgentKind;
use crate::model::Model;
use crate::model::kind::column::cell_text;
use crate::model::kind::lists::{self, List};
use crate::text::markdown::escaped;

/// The report includes events from this long before the first failed attempt.
const BEFORE_US: i64 = 30_000_000;
/// The report includes events until this long after the last step.
const AFTER_US: i64 = 5_000_000;
const LINES_MAX: usize = 100;

/// The report, with all attempts since the last leader was elected.
pub fn markdown(model: &Model, election: &Election) -> String {
    let earlier = model.cluster.raft.elections.newest().skip_while(|it| it.key() != election.key()).skip(1);
    // Leave out old pre-votes, which also fail while a leader works, and so need not belong to this election.
    let is_related = |it: &&Election| !it.is_pre_vote() || it.until.micros() >= election.at.micros() - BEFORE_US;
    let mut attempts: Vec<&Election> = earlier.take_while(|it| it.outcome != Outcome::Won).filter(is_related).collect();
    attempts.reverse();
    attempts.push(election);
    let mut text = match election.cause.as_str() {
        "" => format!("# {}\n\n", title(election)),
        cause => format!("# {} ({})\n\n", title(election), escaped(cause)),
    };
    let cause = if election.cause.is_empty() { t!("unknown") } else { &election.cause };
    let mut facts = vec![
        (t!("Time"), election.at.to_string()),
        (t!("Cause"), escaped(cause)),
        (t!("Votes"), votes(model, election)),
        (no_writes_title(model), no_writes(model, election)),
        (t!("Seen by"), escaped(&seen_by(model))),
    ];
    if attempts.len() > 1 {
        facts.insert(3, (t!("Attempts"), attempts.len().to_string()));
    }
    for (name, value) in facts {
        text.push_str(&format!("- **{name}:** {value}\n"));
    }
    text.push_str(t!("\n## Timeline\n\n| time (UTC) | server | what |\n|---|---|---|\n"));
    for (at, node, what) in timeline(model, &attempts) {
        let time = format::clock_millis(at, 0);
        text.push_str(&format!("| {time} | {} | {} |\n", escaped(&node), escaped(&what)));
    }
    text
}

/// The title of the report, such as `Election of term 41: srv-1 won`.
fn title(election: &Election) -> String {
    let term = election.term;
    let candidate = escaped(&election.candidate);
    match election.outcome {
        Outcome::Open => t!("Election of term {term}: {candidate} open", term, candidate),
        Outcome::Won => t!("Election of term {term}: {candidate} won", term, candidate),
        Outcome::Lost => t!("Election of term {term}: {candidate} lost", term, candidate),
        Outcome::TimedOut => t!("Election of term {term}: {candidate} timed out", term, candidate),
        Outcome::PreVote => t!("Election of term {term}: {candidate} pre-vote", term, candidate),
    }
}

/// The votes of an election in words, such as `2 votes, 2 needed: srv-1 yes, srv-2 no answer`.
fn votes(model: &Model, election: &Election) -> String {
    let answer = |voter: &String| {
        let word = match wording::vote_answer_word(election.votes.get(voter).copied()) {
            "-" => t!("no answer"),
            "?" => t!("unknown"),
            word => word,
        };
        format!("{} {word}", escaped(voter))
    };
    let answers: Vec<String> = model.cluster.raft.elections.voters.iter().map(answer).collect();
    format!("{}: {}", election_text::tally(election.granted_votes(), election.need), answers.join(", "))
}

/// Title of the list's column with the length of the outage.
fn no_writes_title(_: &Model) -> &'static str {
    t!("No writes for")
}

/// The length of the outage as the list shows it.
fn no_writes(model: &Model, election: &Election) -> String {
    let list = &crate::subjects::elections::kind::ElectionRows;
    let column = list.headings().iter().position(|heading| heading.is_duration);
    let at = (0..list.len(model)).find(|at| {
        lists::row_at::<crate::subjects::elections::kind::ElectionRows>(model, *at)
            .is_some_and(|row| row.key() == election.key())
    });
    match (at, column) {
        (Some(at), Some(column)) => match cell_text(model, &list.value(model, at, column)).as_ref() {
            "?" => t!("unknown").to_owned(),
            "-" => t!("none").to_owned(),
            text => text.to_owned(),
        },
        _ => t!("unknown").to_owned(),
    }
}

fn seen_by(model: &Model) -> String {
    let address = model.cluster.agent().map_or("?", |agent| agent.address.as_str());
    let datacenter = model.cluster.datacenter.as_deref().unwrap_or("?");
    t!("{node} at {address}, datacenter {datacenter}", node = model.cluster.agent_node(), address, datacenter)
}

/// The steps of all attempts, and the gossip events and operations around them, by time.
fn timeline(model: &Model, attempts: &[&Election]) -> Vec<(WallTime, String, String)> {
    let steps = attempts.iter().flat_map(|election| &election.steps);
    let mut lines: Vec<_> = steps.map(|step| (step.at, step.node.clone(), step.text.clone())).collect();
    let start = attempts.iter().map(|it| it.at.micros()).min().unwrap_or(0) - BEFORE_US;
    let last = lines.iter().map(|(at, ..)| at.micros()).chain(attempts.iter().map(|it| it.at.micros())).max();
    let end = last.unwrap_or(0) + AFTER_US;
    // The gossip entries of HashiCorp agents are raw log lines, repeated for every probe and pool. They are left out,
    // since the members' histories have the same in words.
    let is_from_log = model.cluster.agent().is_some_and(|agent| agent.kind == Some(AgentKind::HashiCorp));
    let events = model.cluster.event_log.newest().filter(|entry| {
        let is_related = match entry.kind {
            Kind::Action => true,
            Kind::Gossip => !is_from_log,
            Kind::Raft => lines.is_empty(),
            _ => false,
        };
        is_related && (start..=end).contains(&entry.at.micros())
    });
    let events: Vec<_> =
        events.take(LINES_MAX).map(|entry| (entry.at, entry.node.to_string(), entry.text.to_string())).collect();
    lines.extend(events);
    for server in model.cluster.members.lan().filter(|member| is_from_log && member.is_server()) {
        let mut changes: Vec<_> = server.changes.iter().filter(|it| (start..=end).contains(&it.at.micros())).collect();
        changes.dedup_by_key(|change| change.sentence());
        lines.extend(changes.iter().map(|change| (change.at, server.state.name.clone(), change.sentence())));
    }
    lines.sort_by_key(|(at, ..)| *at);
    lines.truncate(LINES_MAX);
    lines
}
