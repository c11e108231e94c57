//! Turns conditions into findings: those that agents report, and those derived from the [log] of agents that keep none.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::net::SocketAddr;

use shared_api::conditions::{Condition, Kind};
use shared_cluster::member::is_server;
use shared_events::{MemberState, MemberStatus};
use shared_i18n::t;
use shared_time::WallTime;

use super::name_claims::{claimant, is_settled};
use super::remedies::{cause, fix};
use super::{CheckReport, FINDINGS_MAX, Facts, Finding, Rule, SECOND_US, Severity, joined, log, names};

/// The kinds that concern the network path between two agents. Both ends report them, with the other end as the
/// subject.
const OF_PATHS: [Kind; 4] = [Kind::GossipKey, Kind::UdpBlocked, Kind::Tls, Kind::ServerUnreachable];
/// The kinds whose subject is the agent at fault.
const OF_PEERS: [Kind; 5] =
    [Kind::WrongDatacenter, Kind::NodeIdConflict, Kind::NodeNameConflict, Kind::Stranger, Kind::WrongAddress];

/// The kinds whose subject is a name that programs look up and do not find.
const LOOKUPS: [Kind; 2] = [Kind::DnsEmpty, Kind::EmptyLookup];

/// The kinds whose subject tells one program from another.
const OF_PROGRAMS: [Kind; 2] = [Kind::CallerRefused, Kind::RequestsFailing];
/// How long a program that a deployment has deregistered may go on with its heartbeats.
const SHUTDOWN_US: u64 = 60 * SECOND_US;

/// Makes one finding for each kind of condition and each agent that is at fault for it.
pub(super) fn findings(facts: &Facts<'_>) -> Vec<Finding> {
    let logged = log::conditions(facts);
    let mut by_kind: BTreeMap<Kind, Vec<&Condition>> = BTreeMap::new();
    // Advice about an empty lookup is dropped for an agent that the doctor has reached, whose list of failed requests
    // has more detail.
    let is_read = |node: &str| facts.agent(node).is_some_and(|agent| agent.log.is_read);
    // A flapping check that the facts have is reported under its service.
    let checks: BTreeSet<(&str, &str)> = facts.checks.iter().map(|check| (check.node, check.id)).collect();
    let is_known_better = |it: &Condition| match it.kind {
        Kind::EmptyLookup => is_read(&it.node) && severity(facts, it) == Severity::Advice,
        Kind::CheckFlapping => checks.contains(&(it.node.as_str(), it.subject.as_str())),
        _ => false,
    };
    let lasts = |it: &&Condition| !is_settled(it, facts.members.iter().map(|member| member.state));
    for condition in facts.reported().filter(|it| !is_known_better(it)).chain(&logged).filter(lasts) {
        by_kind.entry(condition.kind).or_default().push(condition);
    }
    if by_kind.is_empty() {
        return Vec::new();
    }
    let pool = Pool::of(facts);
    let of_kind = |(kind, all): (&Kind, &Vec<&Condition>)| {
        let culprits = by_culprit(&pool, *kind, all).into_iter().take(FINDINGS_MAX);
        // The programs of one agent have nothing to do with each other.
        let of_culprit = |(culprit, all): (&str, Vec<&Condition>)| {
            let groups = all.chunks(if OF_PROGRAMS.contains(kind) { 1 } else { all.len() });
            groups.filter_map(|group| finding(facts, &pool, culprit, group)).collect::<Vec<_>>()
        };
        culprits.flat_map(of_culprit).collect::<Vec<_>>()
    };
    by_kind.iter().flat_map(of_kind).collect()
}

/// The members of the LAN pool, by name and by address. An address that several members share maps to no member.
struct Pool<'a> {
    members: HashMap<&'a str, Option<&'a MemberState>>,
    live_servers: BTreeSet<&'a str>,
    size: usize,
    /// The suffix of the members' names in the WAN pool, such as `.dc1`.
    wan_suffix: String,
}

impl<'a> Pool<'a> {
    fn of(facts: &Facts<'a>) -> Self {
        let datacenter = facts.members.first().and_then(|member| member.state.tags.get("dc"));
        let wan_suffix = datacenter.map(|name| format!(".{name}")).unwrap_or_default();
        let mut pool =
            Self { members: HashMap::new(), live_servers: BTreeSet::new(), size: facts.members.len(), wan_suffix };
        for state in facts.members.iter().map(|member| member.state) {
            pool.members.entry(&state.address).and_modify(|shared| *shared = None).or_insert(Some(state));
            pool.members.insert(&state.name, Some(state));
            if is_server(state) && state.status == MemberStatus::Alive {
                pool.live_servers.insert(&state.name);
            }
        }
        pool
    }

    fn find(&self, peer: &str) -> Option<&'a MemberState> {
        self.members.get(peer).copied().flatten()
    }

    fn name(&self, peer: &'a str) -> &'a str {
        self.find(peer).map_or_else(|| peer.strip_suffix(&self.wan_suffix).unwrap_or(peer), |state| &state.name)
    }

    fn status(&self, peer: &str) -> Option<MemberStatus> {
        self.find(peer).map(|state| state.status)
    }
}

fn by_culprit<'a>(pool: &Pool<'a>, kind: Kind, all: &[&'a Condition]) -> BTreeMap<&'a str, Vec<&'a Condition>> {
    // A failing path to a peer that is not alive or not in the pool is never the reporter's fault. With blocked UDP an
    // unknown peer still counts, since it may be in the WAN pool.
    let is_outside = |peer: &str| pool.status(peer).map_or(kind != Kind::UdpBlocked, |it| it != MemberStatus::Alive);
    let paths: BTreeSet<(&str, &str)> = all.iter().map(|it| (it.node.as_str(), pool.name(&it.subject))).collect();
    let mut partners: BTreeMap<&str, BTreeSet<&str>> = BTreeMap::new();
    for (node, peer) in paths.iter().filter(|(_, peer)| !peer.is_empty() && !is_outside(peer)) {
        partners.entry(node).or_default().insert(peer);
        partners.entry(peer).or_default().insert(node);
    }
    // A failing path is blamed on the end whose paths to all servers fail. If that does not decide, the end with more
    // failing paths is blamed.
    let weight = |end: &str| {
        let has_choice = pool.live_servers.len() > usize::from(kind != Kind::ServerUnreachable);
        partners.get(end).map(|others| (has_choice && others.is_superset(&pool.live_servers), others.len()))
    };
    let is_reporters_fault = |node: &'a str, peer: &'a str| {
        let rank = |end: &'a str| (!pool.live_servers.contains(end), end);
        // If only one client cannot reach a server, the other clients do reach it, so a tie counts against the client.
        let is_contested = paths.contains(&(peer, node)) || kind == Kind::ServerUnreachable && rank(node).0;
        let wins_tie = weight(node) == weight(peer) && is_contested && rank(node) > rank(peer);
        let cannot_join = kind == Kind::GossipKey && paths.contains(&(node, ""));
        cannot_join || !is_outside(peer) && (weight(node) > weight(peer) || wins_tie)
    };
    let mut by_culprit: BTreeMap<&str, Vec<&Condition>> = BTreeMap::new();
    for condition in all {
        let node = condition.node.as_str();
        let peer = pool.name(&condition.subject);
        let blames_peer = match kind {
            Kind::ServerUnreachable if pool.status(peer) == Some(MemberStatus::Left) => continue,
            // If most members seem silent to the collecting server, that server is itself the cause.
            Kind::Silent => all.len() > (pool.size / 2).max(1),
            _ if OF_PATHS.contains(&kind) => !is_reporters_fault(node, peer),
            _ => OF_PEERS.contains(&kind) || matches!(kind, Kind::RepeatedError | Kind::DnsEmpty),
        };
        let culprit = if blames_peer && !peer.is_empty() { peer } else { node };
        by_culprit.entry(culprit).or_default().push(condition);
    }
    by_culprit
}

/// Makes one finding about `culprit` from conditions that are all of one kind.
fn finding(facts: &Facts<'_>, pool: &Pool<'_>, culprit: &str, all: &[&Condition]) -> Option<Finding> {
    let sample = all.iter().min_by_key(|it| (severity(facts, it), it.evidence.is_empty()))?;
    let kind = sample.kind;
    let former_holder = pool.find(culprit).filter(|holder| holder.status != MemberStatus::Alive);
    if let Some((holder, claimant)) = former_holder.zip(claimant(sample)) {
        return Some(replacement(holder, claimant).since(Some(sample.since)));
    }
    let is_withheld = sample.evidence.is_empty() && sample.subject.is_empty();
    let mut reason = if is_withheld && (OF_PATHS.contains(&kind) || OF_PEERS.contains(&kind)) {
        t!("it reports `{kind}`, about itself or another agent", kind = kind.name())
    } else {
        cause(kind).to_owned()
    };
    let own = all.iter().filter(|it| it.node == culprit && !it.subject.is_empty() && it.subject != culprit);
    let subjects = names(
        own.map(|it| if OF_PATHS.contains(&kind) { pool.name(&it.subject) } else { &it.subject })
            .collect::<BTreeSet<_>>(),
    );
    if !subjects.is_empty() {
        reason.extend([" (", &subjects, ")"]);
    }
    if !sample.evidence.is_empty() {
        reason.extend([": ", &sample.evidence]);
    }
    let reporters: BTreeSet<&str> = all.iter().map(|it| it.node.as_str()).filter(|node| *node != culprit).collect();
    let only_reporter =
        if kind == Kind::RepeatedError && reporters.len() == 1 { reporters.first().copied() } else { None };
    let evidence = joined([
        Some(reason),
        meant_node(facts, sample).map(|node| t!("the agent {node} has it: send these requests there", node)),
        if LOOKUPS.contains(&kind) { similar_service(facts, &sample.subject) } else { None },
        (!reporters.is_empty()).then(|| t!("seen by {agents}", agents = names(reporters))),
        is_withheld.then(|| t!("see its log: your token lacks agent:read, or its calls to servers fail").to_owned()),
    ]);
    let since = all.iter().map(|it| it.since).filter(|since| *since != WallTime::default()).min();
    let member = pool.find(only_reporter.unwrap_or(culprit)).map_or("", |state| &state.name);
    let finding = Finding::new(severity(facts, sample), culprit, evidence, fix(facts, kind)).since(since).about(member);
    let check = meant_check(facts, sample).map(|check| (check.node.to_owned(), check.id.to_owned()));
    let object = OF_PROGRAMS.contains(&kind).then(|| sample.subject.clone());
    let quote = sample.evidence.clone();
    Some(Finding { id: Rule::of(kind), condition: Some(kind), check, object, quote, ..finding.listed("agent") })
}

/// The finding for a name that is claimed while its holder does not answer.
fn replacement(holder: &MemberState, claimant: SocketAddr) -> Finding {
    let evidence = t!("{new} waits for this name; {old} does not answer", new = claimant.ip(), old = holder.address);
    let fix = t!("nothing, if the host was replaced: the new one takes over about 30 s after the old one has failed");
    let finding = Finding::new(Severity::Warning, &holder.name, evidence, fix).about(&holder.name).listed("name");
    Finding { id: Rule::DuplicateIdentity, condition: Some(Kind::NodeNameConflict), ..finding }
}

/// The ID of a check or an instance that failing requests name, and that their agent does not have. It ends in `…` if
/// the agent has shortened it.
fn unknown_id(condition: &Condition) -> Option<&str> {
    let after = |error| Some(condition.evidence.split_once(error)?.1);
    let rest = after("Unknown check ID \"").or_else(|| after("Unknown service ID \""))?;
    rest.split('"').next().filter(|id| !id.is_empty() && condition.kind == Kind::RequestsFailing)
}

/// Whether `wanted`, which may be shortened, stands for this ID.
fn stands_for(wanted: &str, id: &str) -> bool {
    wanted.split_once('…').map_or(id == wanted, |(start, _)| id.starts_with(start))
}

/// The failing check on another node that requests such as heartbeats are meant for.
fn meant_check<'a>(facts: &'a Facts<'_>, condition: &Condition) -> Option<&'a CheckReport<'a>> {
    let wanted = unknown_id(condition)?;
    let is_wanted = |it: &CheckReport<'_>| stands_for(wanted, it.id) || stands_for(wanted, it.service_id);
    facts.checks.iter().find(|it| it.node != condition.node && is_wanted(it))
}

/// The other node that requests for an unknown ID are meant for: the one with that failing check, or the only one with
/// that ID. An ID that several nodes have does not identify an instance.
fn meant_node<'a>(facts: &'a Facts<'_>, condition: &Condition) -> Option<&'a str> {
    if let Some(check) = meant_check(facts, condition) {
        return Some(check.node);
    }
    let wanted = unknown_id(condition)?;
    let matching = facts.survey.nodes_by_id.iter().filter(|(id, _)| stands_for(wanted, id));
    let nodes: BTreeSet<&str> = matching.flat_map(|(_, nodes)| nodes).map(String::as_str).collect();
    nodes.first().copied().filter(|node| nodes.len() == 1 && *node != condition.node)
}

/// The severity of a condition. An agent reports mere advice where it cannot see any harm; this raises it to a warning
/// if the catalog or another condition shows the harm. A deregistration of something that is already gone does none, and
/// neither do the last heartbeats of a program that is stopping.
fn severity(facts: &Facts<'_>, condition: &Condition) -> Severity {
    let may_be_stopping = facts.now.micros_since(condition.since) < SHUTDOWN_US;
    let is_needless = unknown_id(condition).is_some() && (may_be_stopping || condition.subject.contains("/deregister"));
    if is_needless && meant_node(facts, condition).is_none() {
        return Severity::Advice;
    }
    let name = &condition.subject;
    let is_harmful = match condition.kind {
        Kind::InstanceRemoved => is_looked_for(facts, name),
        Kind::EmptyLookup => facts.services().all(|(known, _)| known != name) && similar_service(facts, name).is_some(),
        _ => false,
    };
    if is_harmful && !name.is_empty() { Severity::Warning } else { condition.severity }
}

/// Whether programs look for this service again and again, and get no instance.
pub(super) fn is_looked_for(facts: &Facts<'_>, service: &str) -> bool {
    !service.is_empty() && facts.reported().any(|it| LOOKUPS.contains(&it.kind) && it.subject == service)
}

/// Names a service of the catalog that differs from this one in at most two adjacent characters.
fn similar_service(facts: &Facts<'_>, wanted: &str) -> Option<String> {
    let (name, _) = facts.services().find(|(name, _)| {
        let start = name.bytes().zip(wanted.bytes()).take_while(|(a, b)| a == b).count();
        let end = name.bytes().rev().zip(wanted.bytes().rev()).take_while(|(a, b)| a == b).count();
        *name != wanted && start + end > 2 && start + end + 2 >= name.len().max(wanted.len())
    })?;
    Some(t!("the catalog has {name}", name))
}
