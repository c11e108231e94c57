//! Rules about settings: those that differ from the peers' or from what programs expect.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, Ipv4Addr, SocketAddr, SocketAddrV4};

use shared_api::conditions::Kind;
use shared_cluster::member::is_server;
use shared_events::MemberStatus;
use shared_i18n::t;

use super::Severity::Advice;
use super::{AgentFacts, Facts, Finding, names, remedies};

/// The starts of the names of settings that servers and clients have in common. Others are compared within a role.
const COMMON: [&str; 15] = [
    "ACLD",
    "ACLResolverSettings.",
    "ACLsEnabled",
    "Check",
    "DNS",
    "Encrypt",
    "Gossip",
    "KVMaxValueSize",
    "PrimaryDatacenter",
    "SerfPortLAN",
    "ServerPort",
    "TranslateWANAddrs",
    "TxnMaxReqLen",
    "VerifyOutgoing",
    "VerifyServerHostname",
];
/// The tags of gossip that show the settings of a server whose HTTP API is out of reach.
const SERVER_TAGS: [&str; 6] = ["acls", "expect", "port", "raft_vsn", "use_tls", "wan_join_port"];
/// The most settings that one finding lists.
const SETTINGS_MAX: usize = 8;

/// The address at which commands and libraries expect the agent, unless they are given another.
const DEFAULT_HTTP: SocketAddr = SocketAddr::V4(SocketAddrV4::new(Ipv4Addr::LOCALHOST, 8500));

/// An agent or member, and its value of one setting.
type Value<'a> = (&'a str, &'a str);

/// For each set of agents, the settings in which they differ from their peers, with the evidence.
type Differences<'a> = BTreeMap<BTreeSet<&'a str>, BTreeMap<&'a str, String>>;

/// Finds agents whose settings differ from the majority's. Settings of a single host, such as names, addresses and
/// paths, have no majority, and so make no finding.
pub(super) fn differing(facts: &Facts<'_>) -> Vec<Finding> {
    let mut differences = Differences::new();
    compare_agents(facts, &mut differences);
    let compared: BTreeSet<&str> = differences.keys().flatten().copied().collect();
    let servers =
        facts.members.iter().map(|it| it.state).filter(|it| it.status == MemberStatus::Alive && is_server(it));
    let servers: Vec<_> = servers.collect();
    for tag in SERVER_TAGS {
        let values = servers.iter().map(|it| (it.name.as_str(), it.tags.get(tag).map_or("-", String::as_str)));
        let difference = minority(tag, &values.collect::<Vec<_>>()).filter(|(agents, _)| !agents.is_subset(&compared));
        if let Some((agents, evidence)) = difference {
            differences.entry(agents).or_default().insert(tag, t!("gossip tag {evidence}", evidence));
        }
    }
    let finding = |(agents, settings): (BTreeSet<&str>, BTreeMap<&str, String>)| {
        let evidence = shared_cluster::wording::first_names(settings.values().map(String::as_str), SETTINGS_MAX);
        let fix = t!("if that is not meant, compare their configuration files; `/v1/agent/self` has all settings");
        Finding::new(Advice, &names(agents), evidence, fix)
    };
    differences.into_iter().map(finding).collect()
}

/// Adds the differences among agents of the same version. Other versions are not compared, since defaults change.
fn compare_agents<'a>(facts: &Facts<'a>, differences: &mut Differences<'a>) {
    let mut by_setting: BTreeMap<_, Vec<Value<'a>>> = BTreeMap::new();
    for AgentFacts { node, settings, is_server, .. } in &facts.survey.agents {
        for (name, value) in settings {
            let is_common = COMMON.iter().any(|start| name.starts_with(start));
            let role = if is_common { None } else { *is_server };
            by_setting.entry((name.as_str(), settings.get("Version"), role)).or_default().push((node, value));
        }
    }
    for ((name, ..), values) in by_setting {
        if let Some((agents, evidence)) = minority(name, &values) {
            // Some settings appear twice, at the top level and in a block. They are keyed by the last part of their
            // name, so that each is reported once.
            let last_part = name.rsplit('.').next().unwrap_or(name);
            differences.entry(agents).or_default().entry(last_part).or_insert(evidence);
        }
    }
}

/// The agents whose value of a setting differs from that of the majority, with the evidence. `None` if there is no
/// majority, or all agree.
fn minority<'a>(name: &str, values: &[Value<'a>]) -> Option<(BTreeSet<&'a str>, String)> {
    let count = |wanted: &str| values.iter().filter(|(_, value)| *value == wanted).count();
    let (_, usual) = values.iter().find(|(_, value)| count(value) * 2 > values.len())?;
    let others = || values.iter().filter(|(_, value)| value != usual);
    let (_, value) = others().next()?;
    let evidence = t!("{name} is {value} ({usual} at {count} others)", name, value, usual, count = count(usual));
    Some((others().map(|(agent, _)| *agent).collect(), evidence))
}

/// Finds agents whose HTTP API is not at `127.0.0.1:8500`. An agent without plain HTTP is meant to have none, and
/// several agents on one host's loopback cannot all have that address.
pub(super) fn http_not_on_loopback(facts: &Facts<'_>) -> Vec<Finding> {
    let is_default =
        |it: &SocketAddr| *it == DEFAULT_HTTP || it.ip().is_unspecified() && it.port() == DEFAULT_HTTP.port();
    let is_elsewhere = |agent: &&AgentFacts| {
        let has_own_host = agent.address.parse::<IpAddr>().is_ok_and(|ip| !ip.is_loopback());
        has_own_host && !agent.config.http.plain.is_empty() && !agent.config.http.plain.iter().any(is_default)
    };
    let agents: Vec<&AgentFacts> = facts.survey.agents.iter().filter(is_elsewhere).collect();
    let Some(address) = agents.first().and_then(|agent| agent.config.http.plain.first()) else { return Vec::new() };
    let evidence = t!(
        "the HTTP API is at {address}, and commands and libraries there try {default}",
        address,
        default = DEFAULT_HTTP
    );
    let fix = t!("set `CONSUL_HTTP_ADDR` for them, or add 127.0.0.1 to `client_addr` or `addresses.http`");
    vec![Finding::new(Advice, &names(agents.iter().map(|agent| agent.node.as_str())), evidence, fix)]
}

pub(super) fn mesh_requested(facts: &Facts<'_>) -> Vec<Finding> {
    let finding = |agent: &AgentFacts| {
        let evidence = t!(
            "its configuration asks for the service mesh, which Quorate does not serve: jobs with a sidecar stay pending"
        );
        Finding::new(Advice, &agent.node, evidence, remedies::fix(facts, Kind::MeshRequested)).about(&agent.node)
    };
    facts.survey.agents.iter().filter(|agent| agent.process.has_mesh_settings).map(finding).collect()
}
