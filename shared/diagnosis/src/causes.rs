//! Merges findings: a cause with its effects, and the occurrences of one problem in many places.

use std::collections::{BTreeMap, BTreeSet, HashMap};

use shared_api::conditions::Kind;
use shared_cluster::mark::Mark;
use shared_cluster::member::is_server;
use shared_events::MemberState;
use shared_i18n::t;

#[cfg_attr(not(test), expect(clippy::enum_glob_use, reason = "the table names half of the rules"))]
use super::Rule::*;
use super::losses::Loss;
use super::{Facts, Finding, Rule, SECOND_US, Severity, checks, joined, names, sort};

/// A restart explains other findings only within this time of it.
const RESTART_US: u64 = 60 * SECOND_US;
/// The failures of one service on this many nodes are one finding.
const CHECKS_ALIKE_MIN: usize = 3;

/// The relation that two findings must have for one to count as an effect of the other.
#[derive(Clone, Copy)]
enum Link {
    /// Cause and effect are about the same node or service.
    Subject,
    /// Like `Subject`, but the cause must be a condition, and the effect must not be the refusal of a token.
    Condition,
    /// Like `Subject`, but the cause must be a critical check.
    Failure,
    /// The effect is about the check of the cause, or explains a finding that is.
    Check,
    /// The cause is about the service of the effect, however mild it is.
    Service,
    /// The effect is about a server.
    Server,
    /// The cause is about a server.
    Cluster,
    /// Cause and effect are about members with the same node ID.
    NodeId,
    /// The effect is about the subject of the cause, or has its name or address.
    Mention,
    /// The cause is a restart, and the effect is advice from that time.
    Restart,
    /// The cause concerns everything.
    Any,
}

const CANNOT_JOIN: &[Rule] = &[GossipKeyMismatch, WrongDatacenter, DuplicateIdentity, JoinFailed];
const NO_ADDRESS: &[Rule] = &[LoopbackAdvertised, AdvertisedAddressUnreachable];
const SERVER_LOST: &[Rule] = &[ServerUnreachable, DeadRaftPeer, FollowerLagging, MemberFailed];
const NOT_SYNCED: &[Rule] = &[NodeNotSynced, ServiceNotSynced];
const CUT_OFF: &[Rule] = &[MemberFailed, ServerUnreachable, DeadRaftPeer, NoKnownServers, TlsMismatch];
const WITHOUT_CAUSE: &[Rule] = &[PathFailed, DnsMismatch, LogError, AgentSilent];
const EXHAUSTED: &[Rule] = &[DescriptorsNearLimit, DiskNearlyFull];
const NO_LEADER: &[Rule] = &[NoLeader, BootstrapWaiting];
/// The rules whose findings, at a server, can keep a cluster from having a leader.
const BLOCKS_RAFT: &[Rule] =
    &[DescriptorsNearLimit, GossipKeyMismatch, WrongDatacenter, DuplicateIdentity, TlsMismatch];

/// Causes, their effects, and the link between them. The order matters: a finding collects its own effects before it
/// becomes the effect of another.
const EFFECTS: &[(&[Rule], &[Rule], Link)] = &[
    (&[RecentInterruption], &[RecentInterruption, LogError], Link::Restart),
    (&[PathFailed, ServiceNotSynced, RateLimit], NOT_SYNCED, Link::Condition),
    (&[LockFlapping], &[RecentInterruption], Link::Subject),
    (&[PathFailed], &[AgentSilent], Link::Subject),
    (CUT_OFF, WITHOUT_CAUSE, Link::Mention),
    (&[DescriptorsNearLimit], &[PathFailed, AgentSilent, NoKnownServers, GossipUdpBlocked], Link::Subject),
    (NO_LEADER, WITHOUT_CAUSE, Link::Any),
    (NO_LEADER, &[ServiceNotSynced], Link::Any),
    (&[GossipUdpBlocked, AgentTokenRefused, AdvertisedAddressUnreachable], &[PathFailed], Link::Subject),
    (&[DatacenterUnreachable, WrongSuspicions], &[LogError], Link::Mention),
    (&[DnsDenied, ServiceAddressUnusable], &[DnsMismatch], Link::Subject),
    (&[RequestFindsNothing], &[RequestFindsNothing], Link::Mention),
    (&[ServiceDown, DnsMismatch, CheckFailing], &[RequestFindsNothing], Link::Mention),
    (&[ServiceDown], &[CheckFailing], Link::Service),
    (&[RequestsFailing], &[ServiceDown, CheckFailing], Link::Check),
    (&[MemberFailed], &[ServiceDown, CheckFailing, MembershipMismatch, WrongSuspicions], Link::Subject),
    (&[CheckFailing], &[ServiceDown], Link::Failure),
    (&[ServerUnreachable], &[MemberFailed, DeadRaftPeer, MembershipMismatch], Link::Subject),
    (&[FollowerLagging], &[MemberFailed], Link::Subject),
    (SERVER_LOST, &[NoFailureTolerance, EvenVoters], Link::Cluster),
    (&[NoLeader], &[ServerUnreachable, MemberFailed], Link::Server),
    (&[TwoLeaders], &[ServerOfAnotherCluster], Link::Server),
    (&[SlowDisk], &[FollowerLagging], Link::Subject),
    (EXHAUSTED, &[ServerUnreachable, FollowerLagging, ServiceNotSynced, LogError], Link::Subject),
    (&[AgentTokenRefused], &[NodeNotSynced], Link::Subject),
    (&[RegistrationUndone], &[NodeNotSynced, OrphanedCatalogEntry], Link::Subject),
    (&[NoKnownServers, TlsMismatch, DuplicateIdentity], NOT_SYNCED, Link::Subject),
    (&[TlsMismatch], &[NoKnownServers, ServerUnreachable, MemberFailed, MemberLeft], Link::Subject),
    (&[DuplicateIdentity], &[MembershipMismatch, NodeNotSynced], Link::NodeId),
    (&[CertificateExpiring], &[TlsMismatch, PathFailed, NoKnownServers, ServerUnreachable], Link::Subject),
    (CANNOT_JOIN, &[NoKnownServers, MemberFailed, MemberLeft, ServerUnreachable, AgentSilent], Link::Subject),
    (&[GossipUdpBlocked], &[WrongSuspicions, AgentSilent], Link::Subject),
    (NO_ADDRESS, &[MemberFailed, MemberLeft, ServerUnreachable], Link::Subject),
    (NO_ADDRESS, &[GossipUdpBlocked, WrongSuspicions, CheckFailing, AgentSilent], Link::Subject),
    (&[LoopbackAdvertised], &[AdvertisedAddressUnreachable], Link::Subject),
];

type Members<'a> = HashMap<&'a str, &'a MemberState>;

/// Moves each finding that another one explains into the `effects` of that one.
pub fn merge_effects(facts: &Facts<'_>, mut findings: Vec<Finding>) -> Vec<Finding> {
    let members: Members<'_> = facts.members.iter().map(|member| (member.state.name.as_str(), member.state)).collect();
    for (causes, effects, link) in EFFECTS {
        let mut at = 0;
        while let Some(effect) = findings.get(at) {
            let explains = |(index, cause): (usize, &Finding)| {
                index != at && causes.contains(&cause.id) && link.holds(facts, &members, cause, effect)
            };
            match effects.contains(&effect.id).then(|| findings.iter().enumerate().position(explains)).flatten() {
                Some(cause) => {
                    let effect = findings.remove(at);
                    include(&mut findings[cause - usize::from(cause > at)], effect);
                }
                None => at += 1,
            }
        }
    }
    let has_no_leader = findings.iter().any(|finding| NO_LEADER.contains(&finding.id));
    for finding in &mut findings {
        let may_be_server = members.get(finding.subject.as_str()).is_none_or(|state| is_server(state));
        if has_no_leader && may_be_server && BLOCKS_RAFT.contains(&finding.id) && finding.is_present_harm() {
            finding.severity = Severity::Critical;
        }
        add_consequences(finding);
    }
    let mut findings = join_alike(findings);
    for finding in findings.iter_mut().filter(|it| matches!(it.id, ServiceDown | CheckFailing)) {
        let Some(command) = checks::retirement(facts, finding) else { continue };
        let names_loss = finding.fix.contains(Loss::Instance.text());
        let command = if names_loss { command } else { Loss::Instance.after(command) };
        finding.fix = format!("{}; {command}", finding.fix);
    }
    sort(&mut findings);
    findings
}

impl Link {
    fn holds(self, facts: &Facts<'_>, members: &Members<'_>, cause: &Finding, effect: &Finding) -> bool {
        let member = |finding: &Finding| members.get(finding.subject.as_str()).copied();
        let is_server = |it: &Finding| {
            facts.servers.iter().any(|row| row.name() == it.subject) || member(it).is_some_and(is_server)
        };
        let id = |finding: &Finding| member(finding)?.tags.get("id");
        let shares_subject = cause.subject == effect.subject || effect.member.as_ref() == Some(&cause.subject);
        match self {
            Self::Restart => is_trace_of_restart(cause, effect),
            Self::Service => shares_subject,
            _ if !cause.is_present_harm() => false,
            Self::Check => {
                cause.check.is_some() && [effect].into_iter().chain(&effect.effects).any(|it| it.check == cause.check)
            }
            Self::NodeId => id(cause).is_some() && id(cause) == id(effect),
            Self::Subject => shares_subject,
            Self::Condition => {
                shares_subject && cause.condition.is_some() && effect.condition != Some(Kind::RegistrationToken)
            }
            Self::Failure => shares_subject && cause.row.is_some_and(|(mark, _)| mark == Mark::Failed),
            Self::Mention => shares_subject || mentions(effect, &cause.subject, member(cause)),
            Self::Any => true,
            Self::Server => is_server(effect),
            Self::Cluster => is_server(cause),
        }
    }
}

fn is_trace_of_restart(cause: &Finding, effect: &Finding) -> bool {
    let Some(((begin, end), (_, last))) = cause.period.zip(effect.period) else { return false };
    let is_near = begin.micros_since(last) <= RESTART_US && last.micros_since(end) <= RESTART_US;
    cause.is_restart && effect.severity == Severity::Advice && is_near
}

/// Whether a finding mentions this name or member as a whole word. A suffix after a dot is allowed, since the WAN pool
/// adds the datacenter to a name, and DNS its domain.
fn mentions(finding: &Finding, name: &str, member: Option<&MemberState>) -> bool {
    let is_name = |word: &str| word.strip_prefix(name).is_some_and(|rest| rest.is_empty() || rest.starts_with('.'));
    // Only an error from a log is searched in its evidence. The evidence of a failed network path also lists agents
    // that are not at fault.
    let text = if finding.id == LogError { &finding.evidence } else { &finding.subject };
    let mut words = text.split(|c: char| !c.is_alphanumeric() && !"-_.".contains(c));
    words.any(|word| is_name(word) || member.is_some_and(|state| state.address == word))
}

fn include(cause: &mut Finding, mut effect: Finding) {
    cause.severity = cause.severity.min(effect.severity);
    cause.row = cause.row.or(effect.row);
    cause.effects.append(&mut effect.effects);
    cause.effects.push(effect);
}

/// Adds to the evidence and the fix of a cause what an operator must know about its effects.
fn add_consequences(cause: &mut Finding) {
    let of = |id: Rule| cause.effects.iter().filter(move |effect| effect.id == id);
    let down = names(of(ServiceDown).map(|effect| effect.subject.as_str()));
    let down = (!down.is_empty()).then(|| t!("DNS omits {down}", down));
    let tolerance = of(NoFailureTolerance).next().map(|effect| effect.evidence.clone());
    // The advice to remove the peer is left out for a server that lacks disk space or descriptors, since that server
    // will return.
    let removal = of(DeadRaftPeer).find(|_| !EXHAUSTED.contains(&cause.id)).map(|effect| effect.fix.clone());
    cause.evidence = joined([Some(cause.evidence.clone()), tolerance, down]);
    cause.fix = joined([Some(cause.fix.clone()), removal]);
}

/// Merges the findings of one condition at several agents, and those of one service's failures on several nodes. The
/// merged finding shows the evidence of the worst one.
fn join_alike(findings: Vec<Finding>) -> Vec<Finding> {
    let mut result = Vec::new();
    let mut groups: BTreeMap<_, Vec<Finding>> = BTreeMap::new();
    for finding in findings {
        let subject = match finding.condition {
            Some(Kind::RepeatedError | Kind::DnsEmpty | Kind::Other) => None,
            Some(_) => Some(finding.object.clone().unwrap_or_default()),
            None => finding.check.is_some().then(|| finding.subject.clone()),
        };
        match subject {
            Some(subject) => groups.entry((finding.id, finding.condition, subject)).or_default().push(finding),
            None => result.push(finding),
        }
    }
    for ((_, condition, _), mut group) in groups {
        sort(&mut group);
        if group.len() < if condition.is_some() { 2 } else { CHECKS_ALIKE_MIN } {
            result.append(&mut group);
            continue;
        }
        let first = &group[0];
        let place = first.check.as_ref().map_or(&first.subject, |(node, _)| node);
        let evidence =
            t!("{evidence}; {count} alike, this at {place}", evidence = first.evidence, count = group.len(), place);
        let subject = names(group.iter().map(|it| it.subject.as_str()).collect::<BTreeSet<_>>());
        let mut all = Finding { subject, evidence, effects: Vec::new(), member: None, check: None, ..first.clone() };
        group.into_iter().for_each(|finding| include(&mut all, finding));
        result.push(all);
    }
    result
}
