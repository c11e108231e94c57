//! The rule about recent failures that have ended, and so no longer show in the cluster's current state.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet, HashSet};

use shared_api::changes::{Action, Kind, RecentChanges};
use shared_cluster::election::Outcome;
use shared_events::consul_server::is_quorate;
use shared_events::{
    AgentEvent, Body, CheckEvent, CheckStatus, Event, LockEvent, MemberEvent, MemberReport, MemberStatus, Pool,
    SessionEnd, SessionEvent, SessionIdentity,
};
use shared_i18n::t;
use shared_lists::health::is_maintenance;
use shared_text::format;
use shared_time::WallTime;

use super::Severity::Advice;
use super::shape::masked_line;
use super::{AgentFacts, Facts, Finding, OUTPUT_CHARS_MAX, REMEMBERED_US, SECOND_US, joined, names, per_finding};

/// The tolerance for the start time of a process, which is known to about a second and comes from another host's clock.
const START_ERROR_US: u64 = 3 * SECOND_US;
/// The most different texts in the evidence of one finding.
const TEXTS_MAX: usize = 3;

/// One failure that is over.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Interruption {
    of: Interrupted,
    subject: String,
    at: WallTime,
    evidence: String,
    /// The agent that saw it, if several agents can report one occurrence. Otherwise empty.
    witness: String,
}

impl Interruption {
    fn new(of: Interrupted, subject: &str, at: WallTime, evidence: String) -> Self {
        Self { of, subject: subject.to_owned(), at, evidence, witness: String::new() }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Interrupted {
    Leader,
    Agent,
    Reload,
    Check,
    Session,
    Lock,
}

impl Interrupted {
    fn fix(self) -> &'static str {
        match self {
            Self::Leader => t!("if no restart was planned, the Raft screen and the old leader's log have the reason"),
            Self::Agent => t!(
                "if that was not planned, read its log and its host's journal; a restart loses tokens that are not persisted"
            ),
            Self::Reload => t!("if that was not planned, look for the application that sends `reload` or SIGHUP"),
            Self::Lock => t!("if its holder has not deleted it, `console get changes` names the token that has"),
            Self::Check => {
                t!("if the instance was well, raise the check's `timeout` or TTL, or set `failures_before_critical`")
            }
            Self::Session => {
                t!("if its application still runs, let it renew earlier, or bind the session to fewer checks")
            }
        }
    }
}

/// Finds the interruptions in the buffered events of agents. The events of each agent come oldest first.
pub fn interruptions(events: &[Event]) -> Vec<Interruption> {
    // Duplicates are dropped, since each agent's buffer also has events that were relayed from the servers.
    let mut seen = HashSet::new();
    let events: Vec<&Event> = events.iter().filter(|it| seen.insert((&it.origin.boot, it.origin.seq))).collect();
    let single = events.iter().filter_map(|event| of_event(event));
    single.chain(of_checks(&events)).chain(of_sessions(&events)).collect()
}

fn of_event(Event { time, node, origin, body, .. }: &Event) -> Option<Interruption> {
    let (of, subject, evidence) = match body {
        Body::Member(MemberEvent::Rejoined(report) | MemberEvent::Updated(report)) => {
            let seen = Interruption::new(Interrupted::Agent, &report.state.name, *time, of_member(report)?);
            return Some(Interruption { witness: origin.node.clone(), ..seen });
        }
        Body::Agent(AgentEvent::Reloaded) => {
            let evidence = t!("it has reloaded its configuration, which starts its watches and checks anew");
            (Interrupted::Reload, node, evidence.to_owned())
        }
        Body::Lock(LockEvent::Released { key, session, deleted: true }) => {
            let name = session_name(session);
            (Interrupted::Lock, key, t!("the key was deleted while the session {name} of {node} held it", name, node))
        }
        _ => return None,
    };
    Some(Interruption::new(of, subject, *time, evidence))
}

fn of_member(MemberReport { state, provenance }: &MemberReport) -> Option<String> {
    match (&provenance.address_before, provenance.status_before) {
        _ if state.pool != Pool::Lan => None,
        (Some(old), _) => Some(t!("its address has changed from {old} to {new}", old, new = state.address)),
        (None, Some(MemberStatus::Failed)) => Some(t!("it had failed, and is back").to_owned()),
        (None, Some(MemberStatus::Left)) => Some(t!("it had left, and is back").to_owned()),
        (None, _) => None,
    }
}

fn session_name(SessionIdentity { session, .. }: &SessionIdentity) -> &str {
    if session.is_empty() { t!("without a name") } else { session }
}

/// Finds checks that failed and have recovered. A check that has never passed is just new, and another rule reports one
/// that still fails.
fn of_checks(events: &[&Event]) -> Vec<Interruption> {
    let mut failures = BTreeMap::new();
    let mut found = Vec::new();
    for Event { time, origin, body, .. } in events {
        let Body::Check(CheckEvent::StatusChanged { state, from }) = body else { continue };
        let check = (&origin.node, &state.check_id);
        if *from == CheckStatus::Passing && !is_maintenance(&state.check_id) {
            failures.insert(check, (*time, &state.output));
        } else if state.status == CheckStatus::Passing
            && let Some((since, output)) = failures.remove(&check)
        {
            let evidence = t!(
                "the check {id} on {node} did not pass for {time}: {output}",
                id = state.check_id,
                node = origin.node,
                time = format::age_whole(time.micros_since(since)),
                output = masked_line(output.lines().next().unwrap_or_default(), OUTPUT_CHARS_MAX)
            );
            let subject = if state.service.is_empty() { &state.check_id } else { &state.service };
            found.push(Interruption::new(Interrupted::Check, subject, *time, evidence));
        }
    }
    found
}

fn of_sessions(events: &[&Event]) -> Vec<Interruption> {
    let mut locks: BTreeMap<&str, BTreeSet<&str>> = BTreeMap::new();
    let mut found = Vec::new();
    for Event { time, node, body, .. } in events {
        let (session, cause, check) = match body {
            Body::Lock(LockEvent::Invalidated { key, session, .. }) => {
                locks.entry(&session.session_id).or_default().insert(key);
                continue;
            }
            Body::Session(SessionEvent::Ended { session, cause, check }) => (session, cause, check.as_deref()),
            _ => continue,
        };
        let check = check.unwrap_or_default();
        let cause = match cause {
            SessionEnd::Destroyed => continue,
            SessionEnd::Expired => t!("its TTL expired").to_owned(),
            SessionEnd::CheckCritical => t!("the check {check} became critical", check),
            SessionEnd::CheckDeregistered => t!("the check {check} was deregistered", check),
            SessionEnd::NodeDeregistered => t!("its node was deregistered").to_owned(),
        };
        let name = session_name(session);
        let evidence = t!("the session {name} of {node} was invalidated: {cause}", name, node, cause);
        let keys = locks.get(session.session_id.as_str()).map(|keys| names(keys.iter().copied()));
        let subject = keys.unwrap_or_else(|| if session.session.is_empty() { node } else { &session.session }.clone());
        found.push(Interruption::new(Interrupted::Session, &subject, *time, evidence));
    }
    found
}

/// Finds a recent restart of an agent by its start time, since the gossip pool does not notice a quick one. A first
/// start is told apart by the creation of the node in the servers' list of changes.
fn restart(facts: &Facts<'_>, agent: &AgentFacts) -> Option<Interruption> {
    let started = agent.process.started?;
    if !is_quorate(&facts.member(&agent.node)?.tags) {
        return None;
    }
    let covers_start = |it: &&RecentChanges| it.since < started && it.dropped_until < Some(started);
    let is_new = facts.survey.recent.as_ref().filter(covers_start)?.changes.iter().any(|change| {
        let is_own = change.object.kind == Kind::Node && change.object.id == agent.node;
        is_own && change.action == Action::Created && started.micros_since(change.time) <= START_ERROR_US
    });
    let is_registered = facts.survey.catalog.iter().flatten().any(|node| node.name == agent.node);
    let evidence = t!("its process has restarted").to_owned();
    let restart = Interruption::new(Interrupted::Agent, &agent.node, started, evidence);
    (is_registered && !is_new).then_some(restart)
}

/// The elections that replaced a lost leader. The election of term 1 and leadership transfers do not count.
fn lost_leaders(facts: &Facts<'_>) -> impl Iterator<Item = Interruption> {
    let won = facts.elections.newest().filter(|it| it.outcome == Outcome::Won && it.term > 1 && !it.is_transfer());
    won.map(|election| {
        let evidence = t!("{node} has won an election: {cause}", node = election.candidate, cause = election.cause);
        Interruption::new(Interrupted::Leader, super::quorum::CLUSTER, election.at, evidence)
    })
}

/// Finds the failures of the last minutes that are over. The findings are only advice: all have healed, and some were
/// planned.
pub(super) fn find(facts: &Facts<'_>) -> Vec<Finding> {
    let restarts = facts.survey.agents.iter().filter_map(|agent| restart(facts, agent));
    let derived: Vec<Interruption> = restarts.chain(lost_leaders(facts)).collect();
    let all = derived.iter().chain(&facts.survey.interruptions);
    let mut by_kind: BTreeMap<Interrupted, BTreeMap<&str, Vec<&Interruption>>> = BTreeMap::new();
    for it in all.filter(|it| facts.now.micros_since(it.at) <= REMEMBERED_US) {
        by_kind.entry(it.of).or_default().entry(&it.subject).or_default().push(it);
    }
    let of_kind = |(of, by_subject): (Interrupted, BTreeMap<&str, Vec<&Interruption>>)| {
        let groups: Vec<Vec<&Interruption>> = by_subject.into_values().collect();
        // A rolling restart is one finding.
        let parts = if of == Interrupted::Agent { vec![&groups[..]] } else { per_finding(&groups).collect() };
        parts.into_iter().filter_map(|groups| finding(facts, groups)).collect::<Vec<_>>()
    };
    by_kind.into_iter().flat_map(of_kind).collect()
}

/// Makes one finding from `groups`, each of which has the interruptions of one subject.
fn finding(facts: &Facts<'_>, groups: &[Vec<&Interruption>]) -> Option<Finding> {
    let all = groups.concat();
    let last = all.iter().max_by_key(|it| it.at)?;
    let age = format::age_whole(facts.now.micros_since(last.at));
    let what = last_of_each(groups);
    let evidence = match groups.iter().map(|group| occurrences(group)).sum() {
        1_usize => t!("{age} ago: {what}", age, what),
        count => t!("{count} times, last {age} ago: {what}", count, age, what),
    };
    let subjects = names(groups.iter().filter_map(|group| Some(group.first()?.subject.as_str())));
    let first = all.iter().map(|it| it.at).min()?;
    let period = (!matches!(last.of, Interrupted::Reload | Interrupted::Lock)).then_some((first, last.at));
    let is_restart = last.of == Interrupted::Agent;
    Some(Finding { period, is_restart, ..Finding::new(Advice, &subjects, evidence, last.of.fix()) })
}

/// The number of times that one subject was interrupted. Each witness reports the same occurrences.
fn occurrences(group: &[&Interruption]) -> usize {
    let mut by_witness: BTreeMap<&str, usize> = BTreeMap::new();
    for interruption in group {
        *by_witness.entry(&interruption.witness).or_default() += 1;
    }
    by_witness.into_values().max().unwrap_or_default()
}

/// Describes the last interruption of each subject, newest first. Subjects are named unless one text is true of all.
fn last_of_each(groups: &[Vec<&Interruption>]) -> String {
    let mut last: Vec<&Interruption> =
        groups.iter().filter_map(|group| group.iter().copied().max_by_key(|it| it.at)).collect();
    last.sort_by_key(|it| Reverse(it.at));
    let mut parts = Vec::new();
    while let Some(newest) = last.first().copied().filter(|_| parts.len() < TEXTS_MAX) {
        let alike = last.extract_if(.., |it| it.evidence == newest.evidence);
        let subjects: BTreeSet<&str> = alike.map(|it| it.subject.as_str()).collect();
        if subjects.len() == groups.len() {
            return newest.evidence.clone();
        }
        parts.push(Some(format!("{}: {}", names(subjects), newest.evidence)));
    }
    parts.push((!last.is_empty()).then(|| t!("{count} others", count = last.len())));
    joined(parts)
}
