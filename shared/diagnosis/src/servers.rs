//! Rules about single servers, and about reaching them.

use shared_api::conditions::Kind;
use shared_cluster::change_request::quoted;
use shared_cluster::mark::Mark;
use shared_cluster::member::{is_server, is_up};
use shared_cluster::quorum::Verdict;
use shared_cluster::server::{ServerRole, ServerRow};
use shared_events::{MemberState, MemberStatus};
use shared_i18n::t;
use shared_lists::rows::node::status_word;

use super::Severity::{Advice, Critical, Warning};
use super::losses::Loss;
use super::{AgentFacts, Facts, Finding, MemberReport, joined, names};

pub(super) fn no_known_servers(facts: &Facts<'_>) -> Vec<Finding> {
    let is_led = facts.raft.has_leader() || facts.followers().next().is_some();
    let finding = |agent: &AgentFacts| {
        if agent.is_server == Some(true) {
            return None;
        }
        let error = agent.raft.leader.as_ref()?.as_ref().err()?;
        let has_joined = facts.servers.iter().any(|row| row.status.is_some_and(is_up));
        let fix = if has_joined {
            t!("open port 8300 from it to the servers, and compare its TLS settings with theirs").to_owned()
        } else {
            let program = facts.program();
            t!("join it to a server of its datacenter: `{program} join ADDRESS`, or `retry_join`", program)
        };
        let evidence = t!("this client reaches no server: {error}", error);
        Some(Finding::new(if is_led { Warning } else { Critical }, &agent.node, evidence, fix))
    };
    facts.survey.agents.iter().filter_map(finding).collect()
}

pub(super) fn unreachable(facts: &Facts<'_>) -> Vec<Finding> {
    let mut found: Vec<Finding> = facts.servers.iter().filter_map(|row| without_contact(facts, row)).collect();
    for finding in without_leader(facts).into_iter().chain(without_requests(facts)).chain(removed(facts)) {
        if found.iter().all(|known| known.subject != finding.subject) {
            found.push(finding);
        }
    }
    found
}

fn open_ports(name: &str) -> String {
    t!("check that {name} runs, and open ports 8300 (TCP) and 8301 (TCP, UDP) to it and from it", name)
}

/// The finding for a server that has no Raft contact with the leader, or is down. `None` for any other server.
fn without_contact(facts: &Facts<'_>, row: &ServerRow) -> Option<Finding> {
    let (word, state) = match row.role {
        ServerRole::CutOff => (Some("cut off"), t!("it runs, but has no contact with the leader")),
        ServerRole::Silent if row.status.is_some() => {
            (Some("silent"), t!("no Raft contact, though gossip lists it as alive"))
        }
        ServerRole::Silent => (Some("silent"), t!("no Raft contact")),
        // A failed member already has a row in "Needs attention", so this finding gets none.
        ServerRole::Down if row.status == Some(MemberStatus::Failed) => (None, t!("gossip lists it as failed")),
        ServerRole::Down if row.status.is_none_or(is_up) => (None, t!("its host refuses connections")),
        _ => return None,
    };
    let agent = facts.agent(&row.node);
    let is_raft_only = agent.is_some() && row.role != ServerRole::Down && is_gossip_whole(facts, row);
    let raft_host = row.address.rsplit_once(':').map(|(host, _)| host.trim_matches(['[', ']']));
    let new_address = agent.map(|agent| &agent.address).filter(|it| !it.is_empty() && Some(it.as_str()) != raft_host);
    let (path, fix) = match (new_address, one_way(facts, row)) {
        (Some(new), _) => (
            Some(t!("it advertises {new}, and Raft has it at {old}", new, old = row.address)),
            t!("a leader corrects the address; without one, give the server its old address back").to_owned(),
        ),
        (None, Some(path)) => (Some(path), open_ports(row.name())),
        (None, None) if is_raft_only => (
            Some(t!("gossip reaches it, so only its Raft port {address} is blocked", address = row.address)),
            t!("open {address} (TCP) to the other servers, and compare the TLS settings", address = row.address),
        ),
        (None, None) => (None, open_ports(row.name())),
    };
    let finding = Finding::new(Warning, row.name(), joined([Some(state.to_owned()), path]), fix);
    let finding = finding.since(row.down_since).about(&row.node);
    Some(match word {
        Some(word) => finding.marked(Mark::Failed, word),
        None => finding,
    })
}

/// How `observer` lists `member`, if both are known.
fn status_at(facts: &Facts<'_>, observer: &str, member: &str) -> Option<MemberStatus> {
    facts.agent(observer)?.gossip.members.as_ref()?.get(member).copied()
}

/// Whether gossip works for this server: nobody suspects it, and its own probes are answered.
fn is_gossip_whole(facts: &Facts<'_>, row: &ServerRow) -> bool {
    let leader = facts.raft.leader_name().unwrap_or_default();
    let status = row.status.or_else(|| status_at(facts, leader, &row.node));
    status == Some(MemberStatus::Alive)
        && facts.agent(&row.node).and_then(|it| it.gossip.health_score).unwrap_or(0) == 0
}

/// Evidence that packets between this server and the leader pass in one direction only.
fn one_way(facts: &Facts<'_>, row: &ServerRow) -> Option<String> {
    let name = row.name();
    let leader = facts.raft.leader_name()?;
    if row.role == ServerRole::Silent && facts.agent(name).and_then(AgentFacts::named_leader).is_some() {
        return Some(t!("one way only: it hears {leader}, which gets no answers", leader));
    }
    let sees = status_at(facts, name, leader)?;
    let seen = status_at(facts, leader, name)?;
    (is_up(sees) != is_up(seen)).then(|| {
        let sees = status_word(sees);
        let seen = status_word(seen);
        t!("possibly one way only: it lists {leader} as {sees}, which lists it as {seen}", leader, sees, seen)
    })
}

/// Servers that answer and have no leader, although there may be one. `/v1/status/leader` needs no token.
fn without_leader(facts: &Facts<'_>) -> Vec<Finding> {
    let Some((follower, leader)) = facts.followers().next() else {
        let evidence = t!("it has no leader, and the other servers are out of reach; they may have one");
        let fix = t!("run the doctor with `--addr` of another server; if none runs, start them");
        // An agent at its rate limit also refuses to name the leader.
        let has_limit =
            |agent: &AgentFacts| agent.log.shows(Kind::RateLimit) || facts.reports(&agent.node, &[Kind::RateLimit]);
        let is_limited = facts.agent(facts.here).is_some_and(|agent| agent.raft.leader.is_none() && has_limit(agent));
        let is_unseen = matches!(facts.verdict, Verdict::Unseen { .. }) && !is_limited;
        return is_unseen.then(|| Finding::new(Critical, facts.here, evidence, fix)).into_iter().collect();
    };
    // A server without a configuration has never been added.
    let is_cut_off =
        |agent: &&AgentFacts| agent.is_server != Some(false) && agent.has_no_leader() && agent.raft.peers != Some(0);
    let finding = |agent: &AgentFacts| {
        let follower = &follower.node;
        let leader = facts.server_at(leader);
        let evidence = t!("it runs and has no leader, while {follower} names {leader}", follower, leader);
        Finding::new(Warning, &agent.node, evidence, open_ports(&agent.node))
    };
    facts.survey.agents.iter().filter(is_cut_off).map(finding).collect()
}

/// Finds a one-way link: the leader reaches its followers, but the requests that they forward to it get no answer.
fn without_requests(facts: &Facts<'_>) -> Option<Finding> {
    // A follower with problems of its own is no evidence against the leader: a server that is cut off goes on naming
    // its leader for some seconds.
    let is_at_fault = |agent: &AgentFacts| {
        agent.gossip.health_score > Some(0)
            || agent.is_overloaded()
            || facts.servers.iter().any(|row| row.node == agent.node && row.up == Some(false))
    };
    let stuck: Vec<_> = facts
        .followers()
        .filter(|(agent, _)| agent.is_server == Some(true) && agent.is_forwarding_stuck() && !is_at_fault(agent))
        .collect();
    let (_, address) = stuck.first()?;
    let agents = names(stuck.iter().map(|(agent, _)| agent.node.as_str()));
    let evidence = t!("one way only: it leads, but requests through {agents} get no answer from it", agents);
    let fix = t!("open {address} (TCP) to the other servers, and compare the TLS settings", address);
    Some(Finding::new(Warning, facts.server_at(address), evidence, fix))
}

/// Finds servers that have left, if fewer than `bootstrap_expect` remain. This includes failed servers, since autopilot
/// makes them leave within seconds.
fn removed(facts: &Facts<'_>) -> Vec<Finding> {
    let count = facts.servers.iter().filter(|row| row.in_raft).count();
    let expects = |it: &MemberReport<'_>| it.state.tags.get("expect")?.parse::<usize>().ok();
    let expected = facts.members.iter().filter_map(expects).min().unwrap_or(0);
    if !(1..expected).contains(&count) {
        return Vec::new();
    }
    let is_removed = |state: &&MemberState| {
        let is_peer = facts.servers.iter().any(|row| row.in_raft && row.node == state.name);
        is_server(state) && state.status == MemberStatus::Left && !is_peer
    };
    let evidence = t!(
        "it has left, or autopilot has removed it after a failure: {count} of {expected} servers remain",
        count,
        expected
    );
    let fix = t!("start it again with `retry_join`, or add another server");
    let finding = |state: &MemberState| Finding::new(Warning, &state.name, evidence.clone(), fix);
    facts.members.iter().map(|it| it.state).filter(is_removed).map(finding).collect()
}

pub(super) fn dead_peer(facts: &Facts<'_>) -> Vec<Finding> {
    if !facts.is_view_current() {
        return Vec::new();
    }
    // With ACLs the token may not see every member, so a peer's absence from the list proves nothing.
    let is_complete = facts.member(facts.here).is_some_and(|it| it.tags.get("acls").is_none_or(|mode| mode == "0"));
    let finding = |row: &ServerRow| {
        let state = match row.status {
            Some(status @ (MemberStatus::Failed | MemberStatus::Left)) => status_word(status),
            None if is_complete || row.progress.serf_alive == Some(false) => t!("unknown"),
            _ => return None,
        };
        let program = facts.program();
        let id = quoted(&row.id);
        let finding = Finding::new(
            Warning,
            row.name(),
            t!("it counts in the Raft configuration, and in gossip it is {state}", state),
            Loss::Vote.after(t!("if it will not return: `{program} operator raft remove-peer -id={id}`", program, id)),
        );
        // A failed member already has a row in "Needs attention", so this finding gets none.
        Some(if row.status == Some(MemberStatus::Failed) { finding } else { finding.listed("raft") })
    };
    let is_dead = |row: &&ServerRow| row.in_raft && row.up != Some(true) && row.role != ServerRole::CutOff;
    facts.servers.iter().filter(is_dead).filter_map(finding).collect()
}

pub(super) fn lagging(facts: &Facts<'_>) -> Vec<Finding> {
    let finding = |row: &ServerRow| {
        let evidence = match row.behind {
            Some(behind) if behind > 0 => t!("unhealthy: {behind} entries behind", behind),
            _ => t!("unhealthy according to autopilot").to_owned(),
        };
        let fix =
            t!("check its disk, its CPU and its link to the leader; `console get raft` shows whether it catches up");
        Finding::new(Warning, row.name(), evidence, fix).listed("raft")
    };
    facts.servers.iter().filter(|row| row.is_up_and_unhealthy()).map(finding).collect()
}

pub(super) fn leave_on_stop(facts: &Facts<'_>) -> Vec<Finding> {
    let leaves = |agent: &&AgentFacts| agent.is_server == Some(true) && agent.config.leaves_on_terminate;
    let servers = names(facts.survey.agents.iter().filter(leaves).map(|agent| agent.node.as_str()));
    let evidence =
        t!("each stop removes it from the Raft configuration: after a stop of all, only the last one can lead");
    let fix = t!("remove `leave_on_terminate` from servers that are restarted rather than replaced");
    let is_found = !servers.is_empty() && facts.servers.len() > 1;
    is_found.then(|| Finding::new(Advice, &servers, evidence, fix)).into_iter().collect()
}
