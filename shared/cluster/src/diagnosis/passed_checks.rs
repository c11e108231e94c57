//! The closing lines of the doctor. A line needs facts that were read, and no finding against it.

use shared_events::{MemberStatus, Protection};
use shared_text::t;

use super::{AgentFacts, Facts, Finding, names};
use crate::quorum::Verdict;

/// A few lines about what was checked and found well.
pub fn passed_checks(facts: &Facts<'_>, findings: &[Finding]) -> Vec<String> {
    let all = || findings.iter().flat_map(|finding| finding.effects.iter().chain([finding]));
    let unless = |ids: &[&str], line: Option<String>| line.filter(|_| !all().any(|it| ids.contains(&it.id)));
    let at = |is_checked: fn(&AgentFacts) -> bool| {
        let agents = facts.survey.agents.iter().filter(|agent| is_checked(agent));
        let well = agents.filter(|agent| all().all(|it| it.subject != agent.node));
        Some(names(well.map(|agent| agent.node.as_str()))).filter(|names| !names.is_empty())
    };
    let dns = at(|it| it.dns.is_some_and(|dns| !dns.is_default_denied && dns.has_own_token != Some(true)));
    let secured = at(|it| it.protection == Some(Protection { access_control: true, gossip_key: true, tls: true }));
    let disks = at(|it| it.disk.is_some());
    let logs = at(|it| it.is_log_read && it.symptoms.is_empty());
    let checks = facts.survey.checks.filter(|count| *count > 0 && facts.checks.is_empty() && facts.is_view_current());
    let lines = [
        unless(
            &["two-leaders", "state-differs", "server-unreachable", "follower-lagging", "frequent-elections"],
            raft(facts),
        ),
        unless(&["gossip-udp-blocked", "wrong-suspicions", "membership-mismatch"], gossip(facts)),
        unless(&["service-down"], checks.map(|count| t!("checks: {count} of {count} pass", count))),
        dns.map(|agents| t!("DNS: the default token reads the catalog at {agents}", agents)),
        secured.map(|agents| t!("security: ACLs deny, gossip and RPC are encrypted at {agents}", agents)),
        disks.map(|agents| t!("disks: there is room at {agents}", agents)),
        logs.map(|agents| t!("logs: no known trouble at {agents}", agents)),
    ];
    lines.into_iter().flatten().collect()
}

fn raft(facts: &Facts<'_>) -> Option<String> {
    let Verdict::Ok(quorum) = facts.verdict else { return None };
    Some(t!(
        "Raft: {leader} leads, {healthy} of {voters} voters are healthy, can lose {spare}",
        leader = facts.raft.leader_name()?,
        healthy = quorum.healthy(),
        voters = quorum.voters,
        spare = quorum.spare()
    ))
}

fn gossip(facts: &Facts<'_>) -> Option<String> {
    let present = || facts.members.iter().filter(|member| member.state.status != MemberStatus::Left);
    let count = present().count();
    let is_well = count > 1 && present().all(|member| member.state.status == MemberStatus::Alive);
    is_well.then(|| t!("gossip: all {count} members are alive", count))
}
