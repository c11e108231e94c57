//! Groups the warnings and errors of logs by their shape, and reports the groups that no other rule explains.
//! A line of level `INFO` counts only if it repeats word for word, which shows a loop, or if it tells of a removal.

use std::collections::{BTreeMap, BTreeSet};

use shared_events::consul_server::REMOVAL_MESSAGES;
use shared_i18n::t;
use shared_text::format;
use shared_time::WallTime;

use super::Severity::{Advice, Warning};
use super::harmless::is_harmless;
use super::shape::{line_shape, masked_line};
use super::symptoms::{is_known, without_logger};
use super::troubles::{REMEMBERED_US, SECOND_US};
use super::{Facts, Finding, names};

/// Groups of one agent. The lines of further ones are only counted.
const GROUPS_MAX: usize = 200;
const SAMPLE_MAX: usize = 400;
const SUBJECT_MAX: usize = 80;
/// Lines within this time are one burst, such as the retries of one request.
const BURST_US: u64 = 2 * SECOND_US;
/// A line repeats if it came in this many bursts within [`REPEAT_US`], or in two within [`JUST_NOW_US`].
const REPEATS_MIN: usize = 3;
/// Anti-entropy, the slowest of an agent's retries, runs at least every two minutes.
const REPEAT_US: u64 = 300 * SECOND_US;
/// The log of a Consul agent is known for about this long.
const JUST_NOW_US: u64 = 12 * SECOND_US;
/// A flood fills an agent's buffer within a second, so its times say nothing.
const FLOOD_MIN: u64 = 100;
/// A check is synced up to four times in the life of its instance.
const LOOP_MIN: u64 = 5;
/// A line has stopped when it is absent for this many of its intervals, and [`JUST_NOW_US`] at least.
const MISSED_INTERVALS: u64 = 2;

/// The warnings and errors of one agent, by their shapes.
#[derive(Clone, Debug, Default)]
pub struct LogErrors {
    groups: BTreeMap<String, Group>,
    /// The newest lines of level `INFO`, by their texts.
    notices: BTreeMap<String, Group>,
    /// The lines about removals, by their messages.
    removals: BTreeMap<&'static str, Group>,
    /// The number of lines that no group had room for.
    pub dropped: usize,
}

#[derive(Clone, Debug, Default)]
struct Group {
    count: u64,
    first: WallTime,
    last: WallTime,
    /// The newest times of bursts, newest first.
    repeats: Vec<WallTime>,
    /// The newest line.
    sample: String,
}

impl LogErrors {
    /// Takes a warning or an error that was logged `times` times. Lines come oldest first.
    pub fn read_line(&mut self, at: WallTime, line: &str, times: u64) {
        let message = without_logger(line);
        if is_harmless(message) || is_known(line) {
            return;
        }
        let shape = line_shape(message);
        if self.groups.len() >= GROUPS_MAX && !self.groups.contains_key(&shape) {
            self.dropped += 1;
            return;
        }
        self.groups.entry(shape).or_default().add(at, line, times);
    }

    /// Takes a line of level `INFO`.
    pub fn read_notice(&mut self, at: WallTime, line: &str) {
        if let Some(message) = REMOVAL_MESSAGES.iter().find(|message| without_logger(line).starts_with(*message)) {
            return self.removals.entry(message).or_default().add(at, line, 1);
        }
        if self.notices.len() >= GROUPS_MAX {
            self.notices.retain(|_, group| group.count > 1);
        }
        if self.notices.len() < GROUPS_MAX || self.notices.contains_key(line) {
            self.notices.entry(line.to_owned()).or_default().add(at, line, 1);
        }
    }

    /// Adds the groups of another source. The source that has seen more lines of a shape counts.
    pub fn merge(&mut self, other: Self) {
        self.dropped += other.dropped;
        self.notices.extend(other.notices);
        self.removals.extend(other.removals);
        for (shape, group) in other.groups {
            if self.groups.get(&shape).is_none_or(|known| known.count < group.count) {
                self.groups.insert(shape, group);
            }
        }
    }

    pub(super) fn is_quiet(&self, now: WallTime) -> bool {
        self.dropped == 0 && self.recent(now).next().is_none()
    }

    /// A client logs a call that the servers refuse twice: as an RPC, and with the request that caused it.
    fn is_duplicate(&self, shape: &str) -> bool {
        let is_rpc = |shape: &str| shape.starts_with("RPC failed to server");
        let error = shape.rsplit("error=").next().unwrap_or(shape);
        is_rpc(shape) && self.groups.keys().any(|other| !is_rpc(other) && other.ends_with(error))
    }

    fn recent(&self, now: WallTime) -> impl Iterator<Item = (&String, &Group)> {
        self.groups.iter().filter(move |(_, group)| group.is_recent(now))
    }
}

impl Group {
    fn add(&mut self, at: WallTime, line: &str, times: u64) {
        if self.count == 0 {
            self.first = at;
        }
        self.count = self.count.saturating_add(times);
        self.last = at;
        self.sample = masked_line(line, SAMPLE_MAX);
        if self.repeats.first().is_none_or(|newest| at.micros_since(*newest) >= BURST_US) {
            self.repeats.insert(0, at);
            self.repeats.truncate(REPEATS_MIN);
        }
    }

    fn is_recent(&self, now: WallTime) -> bool {
        now.micros_since(self.last) <= REMEMBERED_US
    }

    fn is_loop(&self, now: WallTime) -> bool {
        let is_quick = self.count >= REPEATS_MIN as u64 && self.last.micros_since(self.first) <= JUST_NOW_US;
        (is_quick || self.count >= LOOP_MIN) && self.is_repeating(now)
    }

    fn is_repeating(&self, now: WallTime) -> bool {
        let within = |span_us| self.repeats.iter().filter(|at| now.micros_since(**at) <= span_us).count();
        let interval_us = self.repeats.windows(2).map(|pair| pair[0].micros_since(pair[1])).max().unwrap_or(0);
        let has_stopped = now.micros_since(self.last) > interval_us.saturating_mul(MISSED_INTERVALS).max(JUST_NOW_US);
        let is_flood = self.count >= FLOOD_MIN && within(JUST_NOW_US) > 0;
        is_flood || within(JUST_NOW_US) > 1 || within(REPEAT_US) >= REPEATS_MIN && !has_stopped
    }
}

pub(super) fn unexplained(facts: &Facts<'_>) -> Vec<Finding> {
    let mut found = across_agents(facts, |log| {
        let distinct = log.recent(facts.now).filter(|(shape, _)| !log.is_duplicate(shape));
        distinct.map(|(shape, group)| (shape.as_str(), group)).collect()
    });
    found.sort_by_key(|finding| finding.severity);
    found
}

pub(super) fn loops(facts: &Facts<'_>) -> Vec<Finding> {
    let found = across_agents(facts, |log| {
        let loops = log.notices.values().filter(|group| group.is_loop(facts.now));
        loops.map(|group| (without_logger(&group.sample), group)).collect()
    });
    found.into_iter().map(|finding| Finding { severity: Advice, ..finding }).collect()
}

/// Only advice: programs also leave it to the cluster to clean up after them.
pub(super) fn removals(facts: &Facts<'_>) -> Vec<Finding> {
    let found = across_agents(facts, |log| {
        let recent = log.removals.iter().filter(|(_, group)| group.is_recent(facts.now));
        recent.map(|(message, group)| (*message, group)).collect()
    });
    let fix = t!("if that is not meant, see whether its program runs, and whether each instance has an ID of its own");
    found.into_iter().map(|finding| Finding { severity: Advice, fix: fix.to_owned(), ..finding }).collect()
}

/// Makes one finding of the groups that `select` gives the same key.
fn across_agents<'a>(facts: &Facts<'a>, select: impl Fn(&'a LogErrors) -> Vec<(&'a str, &'a Group)>) -> Vec<Finding> {
    let mut by_key: BTreeMap<&str, Vec<(&str, &Group)>> = BTreeMap::new();
    for agent in &facts.survey.agents {
        for (key, group) in select(&agent.log_errors) {
            by_key.entry(key).or_default().push((&agent.node, group));
        }
    }
    by_key.values().filter_map(|groups| finding(facts, groups)).collect()
}

fn finding(facts: &Facts<'_>, by_agent: &[(&str, &Group)]) -> Option<Finding> {
    let groups = || by_agent.iter().map(|(_, group)| group);
    let newest = groups().max_by_key(|group| group.last)?;
    let age = |at| format::age_whole(facts.now.micros_since(at));
    let agents: BTreeSet<&str> = by_agent.iter().map(|(agent, _)| *agent).collect();
    let evidence = t!(
        "{count}x at {agents}, first {first} ago, last {last} ago: {sample}",
        count = format::count(groups().fold(0, |sum, group| group.count.saturating_add(sum))),
        agents = names(agents),
        first = age(groups().map(|group| group.first).min()?),
        last = age(newest.last),
        sample = newest.sample
    );
    let program = facts.program();
    let (severity, fix) = if groups().any(|group| group.is_repeating(facts.now)) {
        (Warning, t!("it repeats, and no rule knows its cause; `{program} monitor` there shows each line", program))
    } else {
        (Advice, t!("it was not seen to repeat; the agent's log has the lines around it").to_owned())
    };
    Some(Finding::new(severity, &subject(&newest.sample), evidence, fix))
}

/// The message without its logger and its fields.
fn subject(line: &str) -> String {
    let words: Vec<&str> = without_logger(line).split(' ').take_while(|word| !word.contains('=')).collect();
    words.join(" ").trim_end_matches(':').chars().take(SUBJECT_MAX).collect()
}
