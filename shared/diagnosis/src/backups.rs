//! Rules about the servers' scheduled backups. They find nothing where no server has the `backup` block.

use shared_i18n::t;
use shared_text::format;

use super::Severity::Warning;
use super::{AgentFacts, Backups, Facts, Finding, names};

pub(super) fn failing(facts: &Facts<'_>) -> Vec<Finding> {
    let finding = |(agent, _): (&AgentFacts, _)| {
        Finding::new(Warning, &agent.node, t!("its last attempt at a backup has failed"), fix())
    };
    reports(facts).filter(|(_, backups)| backups.is_failing).map(finding).collect()
}

/// Finds overdue backups. The rule needs the leader's report, because a follower with a directory of its own knows only
/// the backups of its own terms.
pub(super) fn overdue(facts: &Facts<'_>) -> Vec<Finding> {
    let finding = || {
        let (leader, _) = reports(facts).find(|(agent, _)| facts.raft.leader_name() == Some(&agent.node))?;
        let interval_us = reports(facts).filter_map(|(_, backups)| backups.interval_us).max()?;
        let age_us = reports(facts).filter_map(|(_, backups)| backups.age_us).min()?;
        let evidence = t!(
            "the last good backup is {age} old, and one is due every {interval}",
            age = format::age_whole(age_us),
            interval = format::age_whole(interval_us)
        );
        (age_us / 2 > interval_us).then(|| Finding::new(Warning, &leader.node, evidence, fix()))
    };
    finding().into_iter().collect()
}

pub(super) fn not_on_all_servers(facts: &Facts<'_>) -> Vec<Finding> {
    let (with, without): (Vec<_>, Vec<_>) = reports(facts).partition(|(_, backups)| backups.interval_us.is_some());
    if with.is_empty() || without.is_empty() {
        return Vec::new();
    }
    let subject = names(without.iter().map(|(agent, _)| agent.node.as_str()));
    let evidence = t!("no backup is saved while a server without the `backup` block leads");
    vec![Finding::new(Warning, &subject, evidence, t!("give all servers the `backup` block, and restart them"))]
}

fn reports<'a>(facts: &Facts<'a>) -> impl Iterator<Item = (&'a AgentFacts, Backups)> {
    facts.survey.agents.iter().filter_map(|agent| Some((agent, agent.process.backups?)))
}

fn fix() -> &'static str {
    t!("search its log for `Backup failed`; check `backup.directory` and `backup.command`")
}
