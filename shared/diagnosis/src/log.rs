//! Groups the lines of an agent's log. Its [symptoms] become conditions, its other errors findings of
//! their own. A line of level `INFO` counts only if it repeats word for word, which shows a loop.

use std::collections::{BTreeMap, BTreeSet};

use shared_api::conditions::{Condition, Kind};
use shared_events::{Level, MemberStatus};
use shared_i18n::t;
use shared_text::format;
use shared_time::{Moment, Recurrence, WallTime};

use super::Severity::{Advice, Warning};
use super::harmless::{is_harmless, is_of_membership};
use super::remedies::fix;
use super::shape::{line_shape, masked_line};
use super::symptoms::{self, without_logger};
use super::{AgentFacts, Facts, Finding, REMEMBERED_US, SECOND_US, names};

/// The most groups of symptoms, of errors and of notices that are kept for one agent.
const GROUPS_MAX: usize = 200;
const SAMPLE_MAX: usize = 400;
const SUBJECT_MAX: usize = 80;
/// The number of identical lines from which they count as a loop. A check is synced up to four times in the life of its
/// instance, and less often within a survey.
pub(super) const LOOP_MIN: u64 = 5;
pub(super) const QUICK_LOOP_MIN: u64 = 3;
pub(super) const QUICK_LOOP_SECONDS: u64 = 12;
/// Anti-entropy tries again within this time.
const SYNC_RETRY_US: u64 = 35 * SECOND_US;
/// A client asks for its certificate again within this time.
const SIGN_RETRY_US: u64 = 15 * SECOND_US;

#[derive(Clone, Debug)]
pub struct LogEntry {
    /// The time of the line, by the console's clock.
    pub at: WallTime,
    pub level: Level,
    pub text: String,
    pub times: u64,
}

/// The grouped log lines of one agent. Lines must be added oldest first.
#[derive(Clone, Debug, Default)]
pub struct Log {
    /// The lines that show a known condition, grouped by its kind and subject.
    symptoms: BTreeMap<(Kind, String), Group>,
    /// The other warnings and errors, grouped by their shape.
    errors: BTreeMap<String, Group>,
    /// The lines of level `INFO`, grouped by their exact text.
    notices: BTreeMap<String, Group>,
    pub is_read: bool,
    /// The agent keeps conditions and reports its lasting problems itself, so none are derived from its log lines.
    pub has_conditions: bool,
    /// The number of errors that no group had room for.
    pub dropped: usize,
}

#[derive(Clone, Debug)]
struct Group {
    seen: Recurrence,
    /// The newest line.
    sample: String,
}

impl Log {
    /// Adds a line to its group. `is_wanted` is false for a line that counts only as a symptom, such as an error of the
    /// console's own request.
    pub fn read(&mut self, LogEntry { at, level, text, times }: &LogEntry, is_wanted: bool) {
        let message = without_logger(text);
        if !self.has_conditions {
            self.symptoms.retain(|(kind, _), _| !symptoms::cures(text, *kind));
            if let Some((kind, subject, excerpt)) = symptoms::of_line(text) {
                return self.add_symptom(kind, &subject, *at, &excerpt);
            }
            if !is_wanted || is_harmless(message) {
                return;
            }
        }
        if *level >= Level::Warn {
            self.dropped += usize::from(!add(&mut self.errors, line_shape(message), *at, text, *times));
            return;
        }
        if is_of_membership(message) {
            return;
        }
        if self.notices.len() >= GROUPS_MAX {
            self.notices.retain(|_, group| group.seen.count > 1);
        }
        add(&mut self.notices, text.clone(), *at, text, *times);
    }

    /// Records a symptom if this counter indicates a problem and has increased. `at` is the start of the metrics
    /// interval.
    pub fn read_counter(&mut self, at: WallTime, name: &str, increase: f64) {
        if let Some(kind) = symptoms::of_counter(name)
            && increase > 0.0
        {
            self.add_symptom(kind, "", at, &format!("{name} +{increase}"));
        }
    }

    /// Records a symptom. `subject` has the meaning that it has in a condition of this kind.
    pub fn add_symptom(&mut self, kind: Kind, subject: &str, at: WallTime, text: &str) {
        self.dropped += usize::from(!add(&mut self.symptoms, (kind, subject.to_owned()), at, text, 1));
    }

    pub fn shows(&self, kind: Kind) -> bool {
        self.symptoms.keys().any(|(shown, _)| *shown == kind)
    }

    pub(super) fn is_quiet(&self, now: WallTime) -> bool {
        let has_error = self.errors.values().any(|group| group.age_us(now) <= REMEMBERED_US);
        self.is_read && self.dropped == 0 && self.symptoms.is_empty() && !has_error
    }

    /// Whether this error only repeats another one. A client logs a call that the servers refuse twice: as an RPC, and
    /// with the request that caused it.
    fn is_duplicate(&self, shape: &str) -> bool {
        let is_rpc = |shape: &str| shape.starts_with("RPC failed to server");
        let error = shape.rsplit("error=").next().unwrap_or(shape);
        !self.has_conditions && is_rpc(shape) && self.errors.keys().any(|it| !is_rpc(it) && it.ends_with(error))
    }
}

/// Counts a line in the group with this key. Returns false if the group is new and there is no room for it.
fn add<K: Ord>(groups: &mut BTreeMap<K, Group>, key: K, at: WallTime, line: &str, times: u64) -> bool {
    let sample = masked_line(line, SAMPLE_MAX);
    if let Some(group) = groups.get_mut(&key) {
        group.seen.add(moment(at), times);
        group.sample = sample;
    } else if groups.len() < GROUPS_MAX {
        groups.insert(key, Group { seen: Recurrence::new(moment(at), times), sample });
    } else {
        return false;
    }
    true
}

pub(super) fn moment(time: WallTime) -> Moment {
    Moment::from_micros(time.micros_since(WallTime::default()))
}

fn wall_time(moment: Moment) -> WallTime {
    WallTime::from_micros(moment.micros().cast_signed())
}

impl Group {
    fn age_us(&self, now: WallTime) -> u64 {
        now.micros_since(wall_time(self.seen.last))
    }
}

/// Derives conditions from the symptoms in the logs of all agents. A condition that seems to have ended is only advice.
pub(super) fn conditions(facts: &Facts<'_>) -> Vec<Condition> {
    let all = facts.survey.agents.iter().flat_map(|agent| agent.log.symptoms.iter().map(move |it| (agent, it)));
    all.filter_map(|(agent, ((kind, subject), group))| condition(facts, agent, *kind, subject, group)).collect()
}

fn condition(facts: &Facts<'_>, agent: &AgentFacts, kind: Kind, subject: &str, group: &Group) -> Option<Condition> {
    let age_us = group.age_us(facts.now);
    let is_fresh = |group: &Group| group.age_us(facts.now) < symptoms::returns_within_us(kind);
    // Symptoms about several peers count like a repeated one, since an agent probes each member of a large pool only
    // once in a while.
    let has_several_peers = agent.log.symptoms.iter().filter(|(key, it)| key.0 == kind && is_fresh(it)).count() > 1;
    let needs_repetition = symptoms::happens_by_chance(kind) && !has_several_peers;
    if age_us > REMEMBERED_US
        || needs_repetition && group.seen.count < 2
        || has_ended(facts, agent, kind, subject, group)
    {
        return None;
    }
    // A server's failed sync may be harmless if it has just begun: in a new cluster, the first sync runs before any
    // token exists.
    let is_new = facts.now.micros_since(wall_time(group.seen.first)) < SYNC_RETRY_US;
    let may_be_start = agent.is_server == Some(true) && symptoms::is_sync(&group.sample) && is_new;
    let lasts = if needs_repetition { group.seen.repeats(moment(facts.now)) } else { is_fresh(group) };
    let age = format::age_whole(age_us);
    let text = &group.sample;
    let (severity, evidence) = if lasts || kind.severity() == Advice {
        (if may_be_start { Advice } else { kind.severity() }, t!("{text} ({age} ago)", text, age))
    } else {
        (Advice, t!("{text} (not repeated for {age}, so probably over)", text, age))
    };
    // A server's line about the token of a client names that client.
    let is_of_client = kind == Kind::AgentToken && !subject.is_empty();
    let (node, subject) = if is_of_client { (subject, "") } else { (agent.node.as_str(), subject) };
    Some(Condition { node: node.into(), kind, severity, subject: subject.into(), evidence, ..Condition::default() })
}

/// Whether a logged refusal is over, for example because the refused agent has joined the pool since.
fn has_ended(facts: &Facts<'_>, agent: &AgentFacts, kind: Kind, peer: &str, group: &Group) -> bool {
    let is_refusal = matches!(kind, Kind::GossipKey | Kind::WrongDatacenter | Kind::NodeIdConflict | Kind::JoinFailed);
    match (kind, peer) {
        (_, "") if is_refusal => {
            let is_listed = facts.member(&agent.node).is_some_and(|member| member.status == MemberStatus::Alive);
            let members = agent.gossip.members.as_ref();
            agent.named_leader().is_some() || members.map_or(is_listed && facts.members.len() > 1, |all| all.len() > 1)
        }
        (_, "") => false,
        // Anybody can ask for a certificate with any name, so a refusal counts only for a member, and only while it is
        // repeated.
        (Kind::AgentToken, _) => facts.member(peer).is_none() || group.age_us(facts.now) > SIGN_RETRY_US,
        _ => is_refusal && facts.survey.joins.get(peer).is_some_and(|joined| *joined > wall_time(group.seen.last)),
    }
}

pub(super) fn unexplained(facts: &Facts<'_>) -> Vec<Finding> {
    let mut found = across_agents(facts, |log| {
        let recent = log.errors.iter().filter(|(_, group)| group.age_us(facts.now) <= REMEMBERED_US);
        recent.filter(|(shape, _)| !log.is_duplicate(shape)).map(|(shape, group)| (shape.as_str(), group)).collect()
    });
    let repeated: Vec<&Condition> = facts.reported().filter(|it| it.kind == Kind::RepeatedError).collect();
    let is_reported = |line: &str| repeated.iter().any(|it| !it.subject.is_empty() && line.contains(&it.subject));
    found.retain(|finding| finding.severity < Advice || !is_reported(&finding.evidence));
    found.sort_by_key(|finding| finding.severity);
    found
}

pub(super) fn loops(facts: &Facts<'_>) -> Vec<Finding> {
    let is_loop = |Group { seen, .. }: &&Group| {
        let is_quick = seen.last.since(seen.first).as_secs() <= QUICK_LOOP_SECONDS;
        seen.count >= (if is_quick { QUICK_LOOP_MIN } else { LOOP_MIN }) && seen.repeats(moment(facts.now))
    };
    let found = across_agents(facts, |log| {
        log.notices.values().filter(is_loop).map(|group| (without_logger(&group.sample), group)).collect()
    });
    let fix = fix(facts, Kind::RepeatedError);
    found.into_iter().map(|finding| Finding { severity: Advice, fix: fix.clone(), ..finding }).collect()
}

/// Makes findings from the groups of log lines that `select` returns for each agent. Groups with the same key become
/// one finding.
fn across_agents<'a>(facts: &Facts<'a>, select: impl Fn(&'a Log) -> Vec<(&'a str, &'a Group)>) -> Vec<Finding> {
    let mut by_key: BTreeMap<&str, Vec<(&AgentFacts, &Group)>> = BTreeMap::new();
    for agent in &facts.survey.agents {
        for (key, group) in select(&agent.log) {
            by_key.entry(key).or_default().push((agent, group));
        }
    }
    by_key.values().filter_map(|groups| finding(facts, groups)).collect()
}

fn finding(facts: &Facts<'_>, by_agent: &[(&AgentFacts, &Group)]) -> Option<Finding> {
    let groups = || by_agent.iter().map(|(_, group)| group);
    let newest = groups().max_by_key(|group| group.seen.last)?;
    let first = wall_time(groups().map(|group| group.seen.first).min()?);
    let last = wall_time(newest.seen.last);
    let evidence = t!(
        "{count}x at {agents}, first {first} ago, last {last} ago: {sample}",
        count = format::count(groups().fold(0, |sum, group| group.seen.count.saturating_add(sum))),
        agents = names(by_agent.iter().map(|(agent, _)| agent.node.as_str()).collect::<BTreeSet<_>>()),
        first = format::age_whole(facts.now.micros_since(first)),
        last = format::age_whole(facts.now.micros_since(last)),
        sample = newest.sample
    );
    let repeats = by_agent.iter().any(|(agent, it)| !agent.log.has_conditions && it.seen.repeats(moment(facts.now)));
    let (severity, fix) = if repeats {
        (Warning, fix(facts, Kind::RepeatedError))
    } else {
        (Advice, t!("it was not seen to repeat; the agent's log has the lines around it").to_owned())
    };
    Some(Finding { period: Some((last, last)), ..Finding::new(severity, &subject(&newest.sample), evidence, fix) })
}

/// The message without its logger and its fields.
fn subject(line: &str) -> String {
    let words: Vec<&str> = without_logger(line).split(' ').take_while(|word| !word.contains('=')).collect();
    words.join(" ").trim_end_matches(':').chars().take(SUBJECT_MAX).collect()
}
