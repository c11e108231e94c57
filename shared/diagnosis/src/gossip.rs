//! Rules about the members of the gossip pool.

use std::collections::{BTreeMap, HashMap, HashSet};
use std::net::IpAddr;

use shared_api::conditions::Kind;
use shared_cluster::change_request::quoted;
use shared_cluster::mark::Mark;
use shared_cluster::member::{is_server, is_up, kind};
use shared_cluster::server::ServerRole;
use shared_events::consul_server::{is_quorate, program};
use shared_events::{MemberState, MemberStatus};
use shared_i18n::t;
use shared_lists::health::Health;
use shared_lists::rows::node::status_word;

use super::Severity::{Advice, Warning};
use super::losses::Loss;
use super::{AgentFacts, Culprit, FINDINGS_MAX, Facts, Finding, MemberReport, joined, names, per_finding, remedies};

/// The local health score from which on an agent is named. A single lost member raises it by 1 or 2 for a moment.
pub(super) const HEALTH_SCORE_MIN: u64 = 4;

/// The members that are alive or suspect.
fn running<'a>(facts: &'a Facts<'_>) -> impl Iterator<Item = &'a MemberState> {
    facts.members.iter().map(|member| member.state).filter(|state| is_up(state.status))
}

pub(super) fn failed(facts: &Facts<'_>) -> Vec<Finding> {
    if facts.raft.is_view_partial() {
        let is_lost = |it: &&MemberReport<'_>| matches!(it.state.status, MemberStatus::Failed | MemberStatus::Suspect);
        let unreachable = facts.members.iter().filter(is_lost).count();
        let evidence = t!("members that it cannot reach: {unreachable}; they may be running", unreachable);
        let finding = Finding::new(Warning, facts.here, evidence, t!("ask an agent that has contact with the leader"));
        return (unreachable > 0).then(|| finding.listed("view").about(facts.here)).into_iter().collect();
    }
    let program = facts.program();
    let finding = |member: &MemberReport<'_>| {
        let MemberState { name, address, status, .. } = member.state;
        let (severity, mark) = match status {
            MemberStatus::Failed => (Warning, Mark::Failed),
            MemberStatus::Suspect | MemberStatus::Leaving => (Advice, Mark::Suspect),
            MemberStatus::Alive | MemberStatus::Left => return None,
        };
        let word = status_word(*status);
        let evidence = match member.note {
            Some(note) if note.starts_with(word) => note.to_owned(),
            Some(note) => format!("{word}, {note}"),
            None => format!("{word}, {} {address}", kind(member.state)),
        };
        let fix = Loss::Node.after(t!(
            "start it, or open port 8301 for TCP and UDP; if it is gone for good: `{program} force-leave {name}`",
            program,
            name = quoted(name)
        ));
        Some(Finding::new(severity, name, evidence, fix).marked(mark, word).since(member.since).about(name))
    };
    facts.members.iter().filter_map(finding).take(FINDINGS_MAX).collect()
}

/// Finds clients that have left the pool. This is only advice, since most leave on purpose. Another rule reports
/// servers.
pub(super) fn left(facts: &Facts<'_>) -> Vec<Finding> {
    let gone = facts.members.iter().map(|it| it.state).filter(|it| it.status == MemberStatus::Left && !is_server(it));
    let gone = names(gone.map(|state| state.name.as_str()));
    let evidence = t!("left the pool and has not returned, so its services are not in the catalog");
    let fix = t!("if it should run, start it with `retry_join`: an agent that has left does not rejoin by itself");
    (!gone.is_empty()).then(|| Finding::new(Advice, &gone, evidence, fix)).into_iter().collect()
}

/// Finds disagreements about membership: between gossip and Raft, gossip and the catalog, and the gossip of different
/// servers.
pub(super) fn mismatch(facts: &Facts<'_>) -> Vec<Finding> {
    let is_outside = |role| role == ServerRole::NotInRaft && facts.raft.leader_info().is_some();
    let outside = facts.servers.iter().filter(|row| is_outside(row.role)).map(|row| {
        let fix = t!("open port 8300 from the leader to it; the leader's log says why it is not added");
        Finding::new(Warning, row.name(), t!("this server is not in the Raft configuration"), fix).listed("raft")
    });
    let mut found: Vec<Finding> = outside.collect();
    if facts.is_view_current() {
        found.extend(against_catalog(facts));
        found.extend(outside_pool(facts));
        found.extend(facts.survey.agents.iter().filter_map(|agent| against_other_view(facts, agent)));
    }
    found
}

fn against_catalog(facts: &Facts<'_>) -> Vec<Finding> {
    let Some(catalog) = &facts.survey.catalog else { return Vec::new() };
    let health: HashMap<&str, Option<Health>> = catalog.iter().map(|it| (it.name.as_str(), it.serf_health)).collect();
    let finding = |state: &MemberState| {
        let evidence = match (state.status, health.get(state.name.as_str())) {
            (MemberStatus::Alive, None) => t!("alive in gossip, missing in the catalog"),
            (MemberStatus::Alive, Some(Some(Health::Critical))) => t!("alive in gossip, failed in the catalog"),
            (MemberStatus::Failed, Some(Some(Health::Passing))) => t!("failed in gossip, passing in the catalog"),
            _ => return None,
        };
        let fix = t!("the leader reconciles both every minute; if this stays, its log says why it cannot");
        Some(Finding::new(Warning, &state.name, evidence, fix))
    };
    let agents = facts.members.iter().map(|it| it.state).filter(|state| matches!(kind(state), "server" | "client"));
    agents.filter_map(finding).take(FINDINGS_MAX).collect()
}

/// Finds agents that are in the catalog but not in the gossip pool, as after a restore or a replacement of all servers.
/// Such agents may still be running.
fn outside_pool(facts: &Facts<'_>) -> Option<Finding> {
    let members: HashSet<&str> = facts.members.iter().map(|it| it.state.name.as_str()).collect();
    if members.is_empty() {
        return None;
    }
    let nodes = facts.survey.catalog.as_ref()?.iter();
    let outside = nodes.filter(|node| node.has_agent() && !members.contains(node.name.as_str()));
    let outside = names(outside.map(|node| node.name.as_str()));
    let evidence = t!("in the catalog and not in the gossip pool: the agent may run without servers");
    let fix = t!(
        "there: `{program} join ADDRESS` of a server, and correct `retry_join`; the leader removes the nodes of agents that are gone",
        program = facts.program()
    );
    (!outside.is_empty()).then(|| Finding::new(Warning, &outside, evidence, fix))
}

fn against_other_view(facts: &Facts<'_>, agent: &AgentFacts) -> Option<Finding> {
    // An agent without a leader is skipped, since another rule reports it.
    let view = agent.gossip.members.as_ref().filter(|view| !view.is_empty() && agent.named_leader().is_some())?;
    let is_lost = |state: &&MemberState| view.get(&state.name).is_none_or(|status| !is_up(*status));
    let lost = names(running(facts).filter(is_lost).map(|state| state.name.as_str()));
    let evidence = t!("it does not list as alive what {here} does: {lost}", here = facts.here, lost);
    let fix = t!("open port 8301 for TCP and UDP between them, and compare their gossip keys");
    (!lost.is_empty()).then(|| Finding::new(Warning, &agent.node, evidence, fix))
}

pub(super) fn duplicates(facts: &Facts<'_>) -> Vec<Finding> {
    let new_id = &remedies::fix(facts, Kind::NodeIdConflict);
    let new_name = &remedies::fix(facts, Kind::NodeNameConflict);
    let mut found = Vec::new();
    // An agent that the pool has refused is no member, so its node ID is known only if the doctor has asked it
    // directly.
    let members =
        running(facts).map(|it| (it.name.as_str(), it.tags.get("id").map_or("", String::as_str), &it.address));
    let asked = facts.survey.agents.iter().filter(|agent| !agent.id.is_empty());
    let mut by_id = HashMap::new();
    let mut by_name = HashMap::new();
    for (name, id, address) in members.chain(asked.map(|it| (it.node.as_str(), it.id.as_str(), &it.address))) {
        if let Some(other) = by_id.insert(id, name).filter(|other| *other != name && !id.is_empty()) {
            let evidence = t!("it has the node ID of {other}: {id}", other, id);
            found.push(Finding::new(Warning, name, evidence, new_id).listed("ID"));
        }
        if let Some(other) = by_name.insert(name, address).filter(|other| *other != address) {
            let evidence = t!("two agents have this name: {address} and {other}", address, other);
            found.push(Finding::new(Warning, name, evidence, new_name));
        }
    }
    found.extend(reserved_names(facts));
    found.sort_by(|a, b| a.subject.cmp(&b.subject));
    found.dedup_by(|a, b| a.subject == b.subject);
    found
}

/// Finds running members whose name the catalog has under another node ID.
fn reserved_names(facts: &Facts<'_>) -> Vec<Finding> {
    let Some(catalog) = &facts.survey.catalog else { return Vec::new() };
    let ids: HashMap<&str, &str> = catalog.iter().map(|node| (node.name.as_str(), node.id.as_str())).collect();
    let finding = |state: &MemberState| {
        let id = state.tags.get("id")?;
        let old = ids.get(state.name.as_str()).filter(|old| !old.is_empty())?;
        let evidence = t!("its node ID is {id}, and the catalog reserves its name for {old}", id, old);
        let fix = super::catalog::deregister_node(&state.name);
        (!id.eq_ignore_ascii_case(old)).then(|| Finding::new(Warning, &state.name, evidence, fix))
    };
    running(facts).filter_map(finding).collect()
}

/// The clients whose coordinate shows no measured round trip. Servers are left out, since a server reports such a
/// coordinate while it is alone.
fn unanswered<'a>(facts: &'a Facts<'_>) -> impl Iterator<Item = &'a MemberState> {
    let members = || facts.members.iter().map(|member| member.state);
    // The coordinates are no evidence if they come from a Quorate agent: it takes them from the answers to its probes,
    // and the first answer of a healthy member is at the origin too.
    let is_from_probes =
        members().any(|state| is_quorate(&state.tags) && (is_server(state) || state.name == facts.here));
    let is_evidence = facts.is_view_current() && !is_from_probes;
    members().filter(move |state| is_evidence && facts.survey.unmeasured.contains(&state.name) && !is_server(state))
}

pub(super) fn udp_blocked(facts: &Facts<'_>) -> Vec<Finding> {
    let finding = |state: &MemberState| {
        let evidence = t!("it is alive by TCP alone: none of its UDP probes was ever answered");
        Finding::new(Warning, &state.name, evidence, remedies::fix(facts, Kind::UdpBlocked)).about(&state.name)
    };
    unanswered(facts).filter(|state| state.status == MemberStatus::Alive).map(finding).collect()
}

pub(super) fn wrong_address(facts: &Facts<'_>) -> Vec<Finding> {
    let finding = |MemberState { name, address, .. }: &MemberState| {
        let evidence = t!(
            "it has reached the servers, but nobody reaches it at {address}, and none of its probes was ever answered",
            address
        );
        Finding::new(Warning, name, evidence, remedies::fix(facts, Kind::WrongAddress)).about(name)
    };
    unanswered(facts)
        .filter(|it| matches!(it.status, MemberStatus::Failed | MemberStatus::Suspect))
        .map(finding)
        .collect()
}

pub(super) fn wrong_suspicions(facts: &Facts<'_>) -> Vec<Finding> {
    let fix = t!("check this host for a busy CPU and lost packets, and that UDP port 8301 is open both ways");
    let culprit = facts.culprit.iter().map(|culprit| match culprit {
        Culprit::Accuser { node, refuted, total, .. } => (
            node,
            t!("it suspects members that are alive: {refuted} of {total} suspicions were refuted", refuted, total),
        ),
        Culprit::Target { node, refuted, accusers } => {
            (node, t!("it answers late: it refuted {refuted} suspicions of {accusers} members", refuted, accusers))
        }
    });
    // An agent that is cut off from the leader is skipped, since another rule reports it.
    let scores = facts.followers().filter_map(|(agent, _)| {
        let score = agent.gossip.health_score.filter(|score| *score >= HEALTH_SCORE_MIN)?;
        Some((&agent.node, t!("its own probes fail, so it suspects others: its health score is {score}, not 0", score)))
    });
    let by_node: BTreeMap<&String, String> = scores.chain(culprit).collect();
    let finding =
        |(node, evidence): (&String, _)| Finding::new(Warning, node, evidence, fix).listed("gossip").about(node);
    by_node.into_iter().map(finding).collect()
}

pub(super) fn version_skew(facts: &Facts<'_>) -> Vec<Finding> {
    // Grouped by the tags first: a large pool has few builds.
    let mut builds: BTreeMap<_, Vec<&MemberState>> = BTreeMap::new();
    for state in running(facts) {
        builds.entry((state.tags.get("build"), state.tags.get("impl"), is_server(state))).or_default().push(state);
    }
    let mut versions: BTreeMap<String, Vec<&str>> = BTreeMap::new();
    let mut of_servers = Vec::new();
    let mut of_clients = Vec::new();
    for states in builds.values() {
        let Some(version) = program(&states[0].tags) else { continue };
        let numbers: Vec<u64> = version.split([' ', '.', '+', '-']).filter_map(|part| part.parse().ok()).collect();
        if is_server(states[0]) { &mut of_servers } else { &mut of_clients }
            .push((is_quorate(&states[0].tags), numbers));
        versions.entry(version).or_default().extend(states.iter().map(|state| state.name.as_str()));
    }
    // Versions are compared only within one program: those of Consul and of Quorate are unrelated.
    let is_ahead =
        |(is_ours, numbers): &(bool, Vec<u64>)| of_servers.iter().any(|it| it.0 == *is_ours && it.1 < *numbers);
    let (severity, problem, fix) = if of_servers.iter().any(is_ahead) {
        (Warning, t!("the servers differ"), t!("finish the upgrade of the servers; `console restart` guides it"))
    } else if of_clients.iter().any(is_ahead) {
        (Warning, t!("clients are newer than the servers"), t!("upgrade the servers first"))
    } else if versions.len() > 1 {
        (Advice, t!("the clients differ from the servers"), t!("upgrade the clients"))
    } else {
        return Vec::new();
    };
    let each = versions.into_iter().map(|(version, nodes)| Some(format!("{version}: {}", names(nodes))));
    let finding = Finding::new(severity, "versions", joined([Some(problem.to_owned())].into_iter().chain(each)), fix);
    // Mere advice gets no row in "Needs attention": the list of members already shows the versions of older clients.
    vec![if severity == Warning { finding.listed("version") } else { finding }]
}

pub(super) fn loopback_advertised(facts: &Facts<'_>) -> Vec<Finding> {
    let is_loopback = |state: &MemberState| state.address.parse::<IpAddr>().is_ok_and(|ip| ip.is_loopback());
    if running(facts).all(is_loopback) {
        return Vec::new();
    }
    let finding = |state: &MemberState| {
        let evidence = t!("it advertises {address}, which other hosts cannot reach", address = state.address);
        let fix = t!("set `bind_addr` or `advertise_addr` to an address of its network");
        Finding::new(Warning, &state.name, evidence, fix).listed("address").about(&state.name)
    };
    let present = facts.members.iter().map(|member| member.state).filter(|state| state.status != MemberStatus::Left);
    present.filter(|state| is_loopback(state)).map(finding).take(FINDINGS_MAX).collect()
}

pub(super) fn invalid_names(facts: &Facts<'_>) -> Vec<Finding> {
    let invalid_char = |name: &str| name.chars().find(|c| !c.is_ascii_alphanumeric() && *c != '-');
    let present = facts.members.iter().map(|member| member.state).filter(|state| state.status != MemberStatus::Left);
    let invalid: Vec<(&str, char)> =
        present.filter_map(|state| Some((state.name.as_str(), invalid_char(&state.name)?))).collect();
    let finding = |group: &[(&str, char)]| {
        let (name, bad) = group[0];
        let evidence = t!("'{bad}' is invalid in DNS names", bad);
        let fix = t!("use letters, digits and `-` in `node_name`");
        let finding = Finding::new(Advice, &names(group.iter().map(|(name, _)| *name)), evidence, fix);
        finding.listed("name").about(if group.len() == 1 { name } else { "" })
    };
    per_finding(&invalid).map(finding).collect()
}
