//! Rules whose evidence is the [symptoms](super::symptoms) of agents. A symptom that no longer repeats is advice.

use std::collections::{BTreeMap, BTreeSet};

use shared_events::consul_server::is_quorate;
use shared_events::{MemberState, MemberStatus};
use shared_i18n::t;
use shared_text::format;

use super::Severity::{Advice, Warning};
use super::symptoms::{Symptom, Trouble};
use super::{AgentFacts, Facts, Finding, names};
use crate::member::is_server;

pub(super) const SECOND_US: u64 = 1_000_000;
/// Older symptoms are ignored.
pub(super) const REMEMBERED_US: u64 = 900 * SECOND_US;

/// Anti-entropy tries again within this time.
const SYNC_RETRY_US: u64 = 35 * SECOND_US;
/// A client asks for its certificate again within this time.
const SIGN_RETRY_US: u64 = 15 * SECOND_US;

type Sighting<'a> = (&'a AgentFacts, &'a Symptom);

/// One finding for each agent that has this trouble.
pub(super) fn find(facts: &Facts<'_>, trouble: Trouble) -> Vec<Finding> {
    let all = facts.survey.agents.iter().flat_map(|agent| agent.symptoms.of(trouble).map(move |it| (agent, it)));
    let sightings: Vec<Sighting<'_>> = all.filter(|sighting| !is_over(facts, *sighting)).collect();
    let pairs: Vec<(&str, Option<&str>)> = sightings
        .iter()
        .map(|(agent, symptom)| (agent.node.as_str(), symptom.peer.as_deref().map(|peer| member_name(facts, peer))))
        .collect();
    let mut partners: BTreeMap<&str, BTreeSet<&str>> = BTreeMap::new();
    for (agent, peer) in pairs.iter().filter_map(|(agent, peer)| Some((*agent, (*peer)?))) {
        partners.entry(agent).or_default().insert(peer);
        partners.entry(peer).or_default().insert(agent);
    }
    // Both ends log these troubles. The end that has them with more agents is the cause.
    let is_mutual = matches!(trouble, Trouble::UdpBlocked | Trouble::Tls);
    let count = |name: &str| partners.get(name).map_or(0, BTreeSet::len);
    let mut by_subject: BTreeMap<&str, Vec<Sighting<'_>>> = BTreeMap::new();
    for (sighting, (agent, peer)) in sightings.iter().zip(pairs) {
        let subject = peer.filter(|peer| !is_mutual || count(peer) >= count(agent)).unwrap_or(agent);
        by_subject.entry(subject).or_default().push(*sighting);
    }
    by_subject.into_iter().filter_map(|(subject, sightings)| finding(facts, trouble, subject, &sightings)).collect()
}

/// Adds the findings of a trouble to those of other evidence. For one subject, the worse or else the other one stays.
pub(super) fn besides(facts: &Facts<'_>, trouble: Trouble, mut found: Vec<Finding>) -> Vec<Finding> {
    for finding in find(facts, trouble) {
        match found.iter_mut().find(|known| known.subject == finding.subject) {
            Some(known) if finding.severity < known.severity => *known = finding,
            Some(_) => {}
            None => found.push(finding),
        }
    }
    found
}

pub(super) fn udp_blocked(facts: &Facts<'_>) -> Vec<Finding> {
    let finding = |state: &MemberState| {
        let evidence = t!("it is alive by TCP alone: none of its UDP probes was ever answered");
        Finding::new(Warning, &state.name, evidence, explain(facts, Trouble::UdpBlocked).1).about(&state.name)
    };
    let found = unanswered(facts).filter(|state| state.status == MemberStatus::Alive).map(finding).collect();
    besides(facts, Trouble::UdpBlocked, found)
}

pub(super) fn wrong_address(facts: &Facts<'_>) -> Vec<Finding> {
    let finding = |state: &MemberState| {
        let evidence = t!(
            "it has reached the servers, but nobody reaches it at {address}, and none of its probes was ever answered",
            address = state.address
        );
        Finding::new(Warning, &state.name, evidence, explain(facts, Trouble::WrongAddress).1).about(&state.name)
    };
    let is_lost = |state: &&MemberState| matches!(state.status, MemberStatus::Failed | MemberStatus::Suspect);
    besides(facts, Trouble::WrongAddress, unanswered(facts).filter(is_lost).map(finding).collect())
}

pub(super) fn dns_denied(facts: &Facts<'_>) -> Vec<Finding> {
    let finding = |agent: &AgentFacts| {
        let dns = agent.dns.filter(|dns| dns.may_be_denied())?;
        let (severity, evidence) = if dns.has_own_token.is_none() {
            (
                Advice,
                t!("its default token may not read the catalog: DNS answers NXDOMAIN unless `acl.tokens.dns` is set"),
            )
        } else if agent.has_dns_queries {
            (Warning, t!("it gets DNS queries and answers NXDOMAIN: DNS has no token that reads the catalog"))
        } else {
            (Advice, t!("DNS has no token that reads the catalog, and would answer NXDOMAIN; no query was seen"))
        };
        Some(Finding::new(severity, &agent.node, evidence, explain(facts, Trouble::DnsDenied).1).about(&agent.node))
    };
    besides(facts, Trouble::DnsDenied, facts.survey.agents.iter().filter_map(finding).collect())
}

pub(super) fn mesh_requested(facts: &Facts<'_>) -> Vec<Finding> {
    let finding = |agent: &AgentFacts| {
        let evidence = t!(
            "its configuration asks for the service mesh, which Quorate does not serve: jobs with a sidecar stay pending"
        );
        Finding::new(Advice, &agent.node, evidence, explain(facts, Trouble::Mesh).1).about(&agent.node)
    };
    besides(facts, Trouble::Mesh, facts.survey.agents.iter().filter(|it| it.has_mesh_settings).map(finding).collect())
}

/// The clients that have measured no round trip. A server also reports that while it is alone.
fn unanswered<'a>(facts: &'a Facts<'_>) -> impl Iterator<Item = &'a MemberState> {
    let members = || facts.members.iter().map(|member| member.state);
    // Our agents take coordinates from the answers to their probes, where the first one is at the origin too.
    let is_from_probes =
        members().any(|state| is_quorate(&state.tags) && (is_server(state) || state.name == facts.here));
    let is_evidence = facts.is_view_current() && !is_from_probes;
    members().filter(move |state| is_evidence && facts.survey.unmeasured.contains(&state.name) && !is_server(state))
}

fn finding(facts: &Facts<'_>, trouble: Trouble, subject: &str, sightings: &[Sighting<'_>]) -> Option<Finding> {
    let (_, last) = sightings.iter().max_by_key(|(_, symptom)| symptom.at)?;
    let burst = sightings.iter().filter(|(_, it)| last.at.micros_since(it.at) < repeats_within_us(trouble)).count();
    if burst < 2 && happens_by_chance(trouble) {
        return None;
    }
    // The first sync of a new cluster's server precedes the creation of all tokens.
    let may_be_first_sync = |(agent, it): &Sighting<'_>| {
        agent.is_server == Some(true) && it.is_own_sync() && facts.now.micros_since(it.at) < SYNC_RETRY_US
    };
    let may_be_start = trouble == Trouble::AgentToken && sightings.iter().all(may_be_first_sync);
    let age_us = facts.now.micros_since(last.at);
    let age = format::age_whole(age_us);
    let agents = names(sightings.iter().map(|(agent, _)| agent.node.as_str()).collect::<BTreeSet<_>>());
    let (cause, fix) = explain(facts, trouble);
    let (severity, evidence) = if age_us < repeats_within_us(trouble) {
        let severity = if may_be_start { Advice } else { Warning };
        (severity, t!("{cause}; at {agents}, {age} ago: {text}", cause, agents, age, text = last.text))
    } else {
        (Advice, t!("not repeated for {age}, so probably over; at {agents}: {text}", age, agents, text = last.text))
    };
    let member = facts.member(subject).map_or("", |member| member.name.as_str());
    Some(Finding::new(severity, subject, evidence, fix).about(member))
}

/// Whether a single lost packet causes the symptom too.
fn happens_by_chance(trouble: Trouble) -> bool {
    matches!(trouble, Trouble::UdpBlocked | Trouble::WrongAddress | Trouble::Recursor)
}

/// The time in which a trouble that lasts shows again. Joins are retried every 30 s, and some lines come once a minute.
fn repeats_within_us(trouble: Trouble) -> u64 {
    let is_frequent = happens_by_chance(trouble) || matches!(trouble, Trouble::ConnectionLimit | Trouble::DnsDenied);
    SECOND_US * if is_frequent { 30 } else { 100 }
}

/// Whether the symptom is old, or the agent that was refused has joined since.
fn is_over(facts: &Facts<'_>, (agent, symptom): Sighting<'_>) -> bool {
    // A server's line about a client's certificate. Anybody can send a request with any name.
    if let (Trouble::AgentToken, Some(client)) = (symptom.trouble, &symptom.peer) {
        return facts.member(client).is_none() || facts.now.micros_since(symptom.at) > SIGN_RETRY_US;
    }
    let is_refusal = matches!(symptom.trouble, Trouble::GossipKey | Trouble::WrongDatacenter | Trouble::NodeId);
    let joined_at = symptom.peer.as_ref().and_then(|peer| facts.survey.joins.get(peer));
    let has_peer_joined = is_refusal && joined_at.is_some_and(|at| *at > symptom.at);
    let is_listed = facts.member(&agent.node).is_some_and(|member| member.status == MemberStatus::Alive);
    let has_company = agent.members.as_ref().map_or(is_listed && facts.members.len() > 1, |all| all.len() > 1);
    let is_in_pool = agent.named_leader().is_some() || has_company;
    facts.now.micros_since(symptom.at) > REMEMBERED_US || has_peer_joined || symptom.is_own_join() && is_in_pool
}

/// The LAN member with this address or this name in the WAN pool, if there is exactly one.
fn member_name<'a>(facts: &'a Facts<'_>, peer: &'a str) -> &'a str {
    let is_peer = |state: &&MemberState| {
        let datacenter = peer.strip_prefix(&state.name).and_then(|rest| rest.strip_prefix('.'));
        state.address == peer || datacenter.is_some_and(|name| state.tags.get("dc").is_some_and(|own| own == name))
    };
    let mut members = facts.members.iter().map(|member| member.state).filter(is_peer);
    members.next().filter(|_| members.next().is_none()).map_or(peer, |state| &state.name)
}

/// The cause and its fix.
fn explain(facts: &Facts<'_>, trouble: Trouble) -> (&'static str, String) {
    let (cause, fix) = match trouble {
        Trouble::AgentToken => (
            t!("the servers refuse its agent token"),
            t!("give it a token with node:write for its name: `{program} acl set-agent-token agent TOKEN`"),
        ),
        Trouble::ConnectionLimit => (
            t!("it refuses connections from an address that has too many"),
            t!(
                "find the program that keeps them (`ss -tnp`), or raise `limits.http_max_conns_per_client` (for port 8300: `limits.rpc_max_conns_per_client`)"
            ),
        ),
        Trouble::Descriptors => (
            t!("it has run out of file descriptors"),
            t!("raise `LimitNOFILE` in its systemd unit, or find the program that keeps so many connections"),
        ),
        Trouble::DiskFull => (t!("its disk is full"), t!("make room in its data directory")),
        Trouble::DnsDenied => (
            t!("DNS answers NXDOMAIN for a service that its token may not read"),
            t!(
                "give it a token with node:read and service:read: `{program} acl set-agent-token dns TOKEN`; before Consul 1.17, `default` for `dns`"
            ),
        ),
        Trouble::GossipKey => (
            t!("its gossip key is not that of the pool"),
            t!("give it the pool's `encrypt`, delete `serf/*.keyring` in its data directory, and restart it"),
        ),
        Trouble::JoinFailed => {
            (t!("it cannot join"), t!("check the addresses in its `retry_join`, and open port 8301 for TCP and UDP"))
        }
        Trouble::Mesh => (
            t!("a program asks it for the service mesh, which Quorate does not serve"),
            t!(
                "remove `connect` from the job or service and the mesh's settings from the agent, or run them on Consul"
            ),
        ),
        Trouble::NodeId => (
            t!("two agents have one node ID"),
            t!("on the copy, stop the agent and move aside its data directory, which holds `node-id`"),
        ),
        Trouble::NodeName => (t!("two agents have this name"), t!("give one of them another `node_name`")),
        Trouble::RateLimit => (
            t!("requests exceed its rate limit"),
            t!("find the program that sends them, or raise `limits.rpc_rate` or `limits.request_limits`"),
        ),
        Trouble::Recursor => (
            t!("a recursor does not answer its DNS queries"),
            t!("check the addresses in `recursors`; none may forward back to this agent"),
        ),
        Trouble::Stranger => (
            t!("it is a server of another cluster, and is shut out"),
            t!(
                "stop it, or correct its `retry_join`; to make it a server of this cluster, move its data directory aside and start this version without `-dev` and `bootstrap`"
            ),
        ),
        Trouble::Tls => (
            t!("TLS between it and other agents fails"),
            t!(
                "give it `verify_outgoing` and a valid certificate of the cluster's CA; a server's names `server.DATACENTER.consul`"
            ),
        ),
        Trouble::UdpBlocked => (
            t!("gossip with it works over TCP and not over UDP"),
            t!("open UDP port 8301 (for the WAN pool 8302) to it and from it, and check its `advertise_addr`"),
        ),
        Trouble::WrongAddress => (
            t!("probes do not reach it at the address that it advertises"),
            t!("set its `advertise_addr` to an address at which the others reach it, on port 8301 by TCP and UDP"),
        ),
        Trouble::WrongDatacenter => (
            t!("it tries to join the LAN pool of another datacenter"),
            t!("correct its `datacenter` or its `retry_join`; datacenters join each other by `retry_join_wan`"),
        ),
    };
    (cause, shared_i18n::fill(fix, &[("program", &facts.program())]))
}
