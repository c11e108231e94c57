//! Rules about the disks, limits and clocks of the agents' hosts.

use std::collections::BTreeMap;

use shared_api::conditions::Kind;
use shared_i18n::t;
use shared_text::format;

use super::Severity::{Advice, Critical, Warning};
use super::{AgentFacts, Disk, Facts, Finding, remedies};

/// The mean duration from which syncs count as slow: half of autopilot's limit for the contact with a server.
pub(super) const SLOW_SYNC_MS: f64 = 100.0;
pub(super) const DISK_PERCENT_MAX: f64 = 90.0;
/// A disk with this much free space is not nearly full, whatever share of it is used: logs and snapshots still fit.
pub(super) const DISK_BYTES_ENOUGH: u64 = 20 << 30;
/// A server's nearly full disk is urgent below this free space, which holds only a few segments of the Raft log.
pub(super) const DISK_BYTES_MIN: u64 = 256 << 20;
/// The difference between clocks from which it is reported. It is coarse because `Date` headers have whole seconds.
pub(super) const CLOCK_SKEW_MS: i64 = 3_000;

pub(super) fn slow_disk(facts: &Facts<'_>) -> Vec<Finding> {
    let measured = facts.survey.agents.iter().filter_map(|agent| {
        let ms = agent.process.sync_ms.filter(|ms| *ms >= SLOW_SYNC_MS)?;
        Some((&agent.node, t!("a sync of the Raft log takes {time} on average", time = format::millis(ms as u64))))
    });
    // A client's report of a slow disk is ignored, since it only passes on the state of a server.
    let has_log = |node: &str| facts.member(node).is_none_or(shared_cluster::member::is_server);
    let reported = facts.raft.reports.iter().filter(|report| report.is_disk_slow && has_log(&report.node));
    let reported =
        reported.map(|it| (&it.node, t!("writes of the Raft log take over a second: check the disk").to_owned()));
    let fix = t!("give the Raft log a faster disk, or one of its own");
    let finding =
        |(node, evidence): (&String, _)| Finding::new(Warning, node, evidence, fix).listed("disk").about(node);
    reported.chain(measured).collect::<BTreeMap<_, _>>().into_iter().map(finding).collect()
}

pub(super) fn disk_nearly_full(facts: &Facts<'_>) -> Vec<Finding> {
    let finding = |agent: &AgentFacts| {
        let is_short = |it: &&Disk| it.used_percent >= DISK_PERCENT_MAX && it.free_bytes < DISK_BYTES_ENOUGH;
        let disk = agent.process.disk.as_ref().filter(is_short)?;
        let is_urgent = disk.free_bytes < DISK_BYTES_MIN && agent.is_server == Some(true);
        let path = &disk.path;
        let percent = disk.used_percent.round();
        let free = format::count(disk.free_bytes >> 20);
        let evidence = t!("the file system {path} is {percent} % full, {free} MiB are free", path, percent, free);
        let fix = t!("make room: a server that cannot write its Raft log drops out");
        Some(Finding::new(if is_urgent { Critical } else { Warning }, &agent.node, evidence, fix))
    };
    facts.survey.agents.iter().filter_map(finding).collect()
}

pub(super) fn descriptors_near_limit(facts: &Facts<'_>) -> Vec<Finding> {
    let finding = |agent: &AgentFacts| {
        let (open, limit) = agent.process.descriptors.filter(|(open, limit)| *open >= limit - limit / 5)?;
        let evidence = t!("{open} of {limit} file descriptors are open", open, limit);
        Some(Finding::new(Warning, &agent.node, evidence, remedies::fix(facts, Kind::Descriptors)))
    };
    facts.survey.agents.iter().filter_map(finding).collect()
}

/// Finds audit logs that lose events. A past loss is only advice: the count stays until a restart, and nothing can
/// repair it.
pub(super) fn audit_events_lost(facts: &Facts<'_>) -> Vec<Finding> {
    let finding = |agent: &AgentFacts| {
        let count = format::count(agent.process.audit.dropped);
        let fix = t!("check the space, the speed and the permissions at the `path` of each audit sink");
        if agent.process.audit.is_failing {
            let evidence = t!("it cannot write its audit log; events lost since its start: {count}", count);
            return Some(Finding::new(Warning, &agent.node, evidence, fix));
        }
        let evidence = t!("its audit log has gaps; events lost since its start: {count}", count);
        (agent.process.audit.dropped > 0).then(|| Finding::new(Advice, &agent.node, evidence, fix))
    };
    facts.survey.agents.iter().filter_map(finding).collect()
}

/// Finds agents whose clock differs from the median of all agents. They are not compared with the console's clock,
/// which may itself be wrong.
pub(super) fn clock_skew(facts: &Facts<'_>) -> Vec<Finding> {
    let offsets = || facts.survey.agents.iter().filter_map(|agent| Some((&agent.node, agent.process.clock_offset_ms?)));
    let mut sorted: Vec<i64> = offsets().map(|(_, offset)| offset).collect();
    sorted.sort_unstable();
    // With an even number of agents, the median is the middle value that is closer to the console's clock.
    let middle = sorted.iter().skip(sorted.len().saturating_sub(1) / 2).take(2 - sorted.len() % 2);
    let Some(median) = middle.min_by_key(|offset| offset.abs()) else { return Vec::new() };
    let finding = |(node, offset): (&String, i64)| {
        let time = format::age_whole((offset - median).unsigned_abs().saturating_mul(1_000));
        let evidence = if offset > *median {
            t!("its clock is {time} ahead of the other agents'", time)
        } else {
            t!("its clock is {time} behind the other agents'", time)
        };
        Finding::new(Warning, node, evidence, remedies::fix(facts, Kind::ClockSkew))
    };
    offsets().filter(|(_, offset)| (offset - median).abs() >= CLOCK_SKEW_MS).map(finding).collect()
}
