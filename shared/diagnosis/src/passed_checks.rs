//! The closing lines of the doctor's report, which say what is well. A line appears only if something was seen to work,
//! and no finding contradicts it.

use shared_api::self_test::{Path, Probe};
use shared_cluster::quorum::Verdict;
use shared_events::{MemberStatus, Protection};
use shared_i18n::t;
use shared_text::format;

#[cfg_attr(not(test), expect(clippy::enum_glob_use, reason = "each line names the rules that contradict it"))]
use super::Rule::*;
use super::security::{allows_plain_gossip, allows_unverified_rpc};
use super::{AgentFacts, Facts, Finding, Record, Rule, Severity, names};

/// The rules whose findings mean that the catalog may have outdated results of checks.
const OUTDATE_CHECKS: [Rule; 8] = [
    AgentSilent,
    AgentTokenRefused,
    NoKnownServers,
    NodeNotSynced,
    PathFailed,
    RateLimit,
    ServiceNotSynced,
    TlsMismatch,
];

/// A few lines about what was checked and found well.
pub fn passed_checks(facts: &Facts<'_>, findings: &[Finding]) -> Vec<String> {
    let all = || findings.iter().flat_map(|finding| finding.effects.iter().chain([finding]));
    let has_finding = |ids: &[Rule]| all().any(|it| ids.contains(&it.id));
    let unless = |ids: &[Rule], line: Option<String>| if has_finding(ids) { None } else { line };
    let at = |is_checked: &dyn Fn(&AgentFacts) -> bool| {
        let agents = facts.survey.agents.iter().filter(|agent| is_checked(agent));
        let well = agents.filter(|agent| all().all(|it| it.subject != agent.node));
        Some(names(well.map(|agent| agent.node.as_str()))).filter(|names| !names.is_empty())
    };
    let works = |agent: &AgentFacts, path: Path| {
        let mut probes = agent.probes.iter().filter(|probe| probe.path == path).peekable();
        probes.peek().is_some() && probes.all(|probe| probe.error.is_none())
    };
    let requests = at(&|it| works(it, Path::Rpc));
    let probes = at(&|it| works(it, Path::GossipUdp) && works(it, Path::GossipTcp));
    let is_sync_success = |probe: &Probe| probe.path == Path::CatalogSync && probe.milliseconds.is_some();
    let synced = at(&|it| works(it, Path::CatalogSync) && it.probes.iter().any(is_sync_success));
    let secured = at(&|it| {
        it.protection == Some(Protection { access_control: true, gossip_key: true, tls: true })
            && it.tokenless.is_some()
            && !allows_plain_gossip(it)
            && !allows_unverified_rpc(it)
    });
    let logs = at(&|it| it.log.is_quiet(facts.now));
    let checks = facts.survey.checks.filter(|count| *count > 0 && facts.checks.is_empty() && facts.is_view_current());
    let lines = [
        unless(
            &[
                TwoLeaders,
                StateDiffers,
                ServerUnreachable,
                FollowerLagging,
                FrequentElections,
                TwoClusters,
                ServerOfAnotherCluster,
            ],
            raft(facts),
        ),
        unless(&[GossipUdpBlocked, WrongSuspicions, MembershipMismatch, PathFailed], gossip(facts)),
        probes.map(|agents| t!("probes: members answer {agents} over UDP and TCP", agents)),
        requests.map(|agents| t!("requests: the servers answer {agents}", agents)),
        unless(&[ServiceNotSynced], synced.map(|agents| t!("catalog: in sync with {agents}", agents))),
        unless(
            &OUTDATE_CHECKS,
            unless(&[CheckFlapping], checks.map(|count| t!("checks: {count} of {count} pass", count))),
        ),
        unless(&[DnsMismatch, DnsDenied], dns(facts)),
        unless(&[TooManyRecords], records(facts)),
        unless(
            &[AccessWithoutToken, ScriptChecksOpen, CertificateExpiring, TlsMismatch],
            secured.map(|agents| t!("security: ACLs deny, gossip and RPC are encrypted at {agents}", agents)),
        ),
        conditions(facts),
        logs.map(|agents| t!("logs: no error in the lines that were read at {agents}", agents)),
    ];
    lines.into_iter().flatten().collect()
}

fn conditions(facts: &Facts<'_>) -> Option<String> {
    let all = facts.survey.conditions.as_ref().filter(|all| !all.filtered && all.omitted == 0 && all.reporting > 0)?;
    let line = t!("agents: {count} report no problem, and room in their data directories", count = all.reporting);
    all.conditions.iter().all(|it| it.severity == Severity::Advice).then_some(line)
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

fn dns(facts: &Facts<'_>) -> Option<String> {
    let agent = facts.survey.agents.iter().find(|agent| agent.dns.trial.resolved > 0)?;
    Some(t!("DNS: services that resolve at {node}: {count}", node = agent.node, count = agent.dns.trial.resolved))
}

fn records(facts: &Facts<'_>) -> Option<String> {
    let counted = |record: &Record| {
        let count = facts.survey.census.totals.get(record).filter(|count| **count > 0)?;
        Some(format!("{} {}", record.plural(), format::count(*count as u64)))
    };
    let counts: Vec<String> =
        [Record::Instance, Record::Key, Record::Session, Record::Token].iter().filter_map(counted).collect();
    (!counts.is_empty()).then(|| t!("records: in proportion: {counts}", counts = counts.join(", ")))
}
