//! Rules about the network paths that were probed. A path that fails is a finding, whether its cause is known or not.

use std::collections::{BTreeMap, BTreeSet};

use shared_api::conditions::Kind;
use shared_api::self_test::{DnsAnswer, Path, Probe};
use shared_cluster::change_request::quoted;
use shared_events::MemberStatus;
use shared_i18n::t;
use shared_text::format;

use super::Severity::{Advice, Warning};
use super::losses::Loss;
use super::{AgentFacts, DnsToken, Facts, Finding, Severity, joined, names, per_finding, remedies, requests};

/// The longest label of a DNS name.
const LABEL_MAX: usize = 63;
/// Consul's limit for round trips within a datacenter.
pub const ROUND_TRIP_MS_MAX: u64 = 100;
/// An agent counts as overloaded if most of its probes take this long: some then time out although the path is open.
pub(super) const OVERLOAD_MS: u64 = 500;

/// The answers of an agent's DNS, compared with the catalog.
#[derive(Clone, Debug, Default)]
pub struct DnsTrial {
    /// The number of services that resolve as the catalog says.
    pub resolved: usize,
    pub mismatches: Vec<DnsMismatch>,
    /// Why the agent's DNS port gave no response.
    pub port_error: Option<String>,
}

#[derive(Clone, Debug, Default)]
pub struct DnsMismatch {
    pub answer: DnsAnswer,
    /// The number of instances without a critical check.
    pub healthy: usize,
    /// All of the healthy instances have a warning, and the agent's DNS has `only_passing`, which hides them.
    pub is_hidden_by_warnings: bool,
}

/// The instances of a service whose address leads no caller to them.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BadAddress {
    pub service: String,
    pub fault: AddressFault,
    /// One of the addresses.
    pub address: String,
    pub nodes: BTreeSet<String>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum AddressFault {
    /// A loopback or unspecified address, although the service does not run on every host.
    Local,
    /// Neither an IP address nor a host name.
    Invalid,
    /// Several instances have this address and port.
    Shared,
    /// The instance passes, and its port refuses connections.
    Closed,
    /// A private address in a network that no node has, while most services use those of their nodes.
    Foreign,
}

/// A prepared query that returns no instance.
#[derive(Clone, Debug)]
pub struct EmptyQuery {
    pub name: String,
    pub service: String,
    pub error: Option<String>,
    /// The query returns nothing although its service has passing instances.
    pub misses_instances: bool,
}

/// Whether a query for `NAME.service.consul` can mean this service.
pub fn is_dns_label(name: &str) -> bool {
    let is_plain = name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_".contains(&byte));
    is_plain && name.len() <= LABEL_MAX
}

impl AgentFacts {
    /// Whether most of the agent's answered probes were very slow.
    pub(super) fn is_overloaded(&self) -> bool {
        let answered = self.probes.iter().filter(|it| it.error.is_none() && it.path != Path::CatalogSync);
        let (slow, quick): (Vec<u64>, Vec<u64>) =
            answered.filter_map(|it| it.milliseconds).partition(|ms| *ms >= OVERLOAD_MS);
        slow.len() > quick.len()
    }

    /// Whether this error of a probe is a timeout at an overloaded agent, which does not show that the path is closed.
    fn is_slowness(&self, error: &str) -> bool {
        let time_outs = ["in time", "timed out", "timeout", "no ack"];
        time_outs.iter().any(|words| error.contains(words)) && self.is_overloaded()
    }
}

pub(super) fn failed(facts: &Facts<'_>) -> Vec<Finding> {
    let mut by_subject: BTreeMap<(&str, Path), Vec<(&str, &Probe)>> = BTreeMap::new();
    for agent in &facts.survey.agents {
        // A member may have left since the probe.
        let is_gone = |probe: &Probe| {
            facts.member(&probe.node).is_some_and(|it| matches!(it.status, MemberStatus::Leaving | MemberStatus::Left))
        };
        let has_sync_cause =
            facts.reports(&agent.node, &[Kind::AgentToken, Kind::RegistrationToken, Kind::CatalogSync]);
        let is_explained = |probe: &Probe| is_gone(probe) || probe.path == Path::CatalogSync && has_sync_cause;
        let has_failed = |probe: &Probe| probe.error.as_ref().is_some_and(|error| !agent.is_slowness(error));
        for probe in agent.probes.iter().filter(|probe| has_failed(probe) && !is_explained(probe)) {
            by_subject.entry((faulty_end(agent, probe), probe.path)).or_default().push((&agent.node, probe));
        }
    }
    by_subject.iter().filter_map(|((subject, _), failures)| failed_path(facts, subject, failures)).collect()
}

/// The node to blame for a failed probe. That is the probing agent itself if it reaches none of several members in this
/// way.
fn faulty_end<'a>(agent: &'a AgentFacts, probe: &'a Probe) -> &'a str {
    let port = |probe: &'a Probe| probe.address.rsplit(':').next();
    let alike = || agent.probes.iter().filter(|it| it.path == probe.path && port(it) == port(probe));
    let reaches_none = alike().count() > 1 && alike().all(|it| it.error.is_some());
    if reaches_none || probe.node.is_empty() { &agent.node } else { &probe.node }
}

fn failed_path(facts: &Facts<'_>, subject: &str, failures: &[(&str, &Probe)]) -> Option<Finding> {
    let (_, sample) = failures.first()?;
    let like = |kind| (remedies::cause(kind), remedies::fix(facts, kind));
    let (path, fix) = match sample.path {
        Path::Rpc => like(Kind::ServerUnreachable),
        Path::GossipUdp => (t!("gossip over UDP fails"), remedies::fix(facts, Kind::UdpBlocked)),
        Path::GossipTcp => (
            t!("gossip over TCP fails"),
            t!("open this port for TCP between these hosts: joins and the exchange of member lists need it").to_owned(),
        ),
        Path::CatalogSync => like(Kind::CatalogSync),
        Path::Other => (t!("a self-test fails"), remedies::fix(facts, Kind::Other)),
    };
    let from = names(failures.iter().map(|(from, _)| *from).collect::<BTreeSet<_>>());
    let named = failures.iter().filter(|(_, probe)| !probe.node.is_empty());
    let targets: BTreeSet<String> = named.map(|(_, probe)| format!("{} ({})", probe.node, probe.address)).collect();
    let error = sample.error.as_ref()?;
    let evidence = if targets.is_empty() {
        t!("{path} at {from}: {error}", path, from, error)
    } else {
        t!("{path} from {from} to {to}: {error}", path, from, to = names(targets.iter().map(String::as_str)), error)
    };
    let last_sync = if sample.path == Path::CatalogSync { sample.milliseconds } else { None };
    let last_sync =
        last_sync.map(|ms| t!("the last success was {age} ago", age = format::age_whole(ms.saturating_mul(1_000))));
    let member = facts.member(subject).map_or("", |member| member.name.as_str());
    Some(Finding::new(Warning, subject, joined([Some(evidence), last_sync]), fix).about(member))
}

/// Finds slow agents and links. A member of the LAN pool counts as slow if even the quickest probe towards it is slow.
pub(super) fn slow(facts: &Facts<'_>) -> Vec<Finding> {
    let finding = |agent: &AgentFacts| {
        let fix = t!("check the link and the CPUs of both hosts; distant hosts belong in a datacenter of their own");
        let mut errors =
            agent.probes.iter().filter_map(|probe| probe.error.as_ref()).chain(&agent.dns.trial.port_error);
        if let Some(error) = errors.find(|error| agent.is_slowness(error)) {
            let evidence = t!("most of its probes are slow, and some time out: {error}", error);
            return Some(Finding::new(Warning, &agent.node, evidence, fix).about(&agent.node));
        }
        let mut quickest: BTreeMap<&str, u64> = BTreeMap::new();
        for probe in agent.probes.iter().filter(|probe| probe.error.is_none()) {
            let Some(ms) = probe.milliseconds else { continue };
            quickest.entry(&probe.node).and_modify(|least| *least = ms.min(*least)).or_insert(ms);
        }
        quickest.retain(|node, ms| *ms >= ROUND_TRIP_MS_MAX && facts.member(node).is_some());
        let time = format::millis(*quickest.values().min()?);
        let evidence = t!("a round trip from {node} takes {time} or more", node = agent.node, time);
        Some(Finding::new(Advice, &names(quickest.into_keys()), evidence, fix))
    };
    facts.survey.agents.iter().filter_map(finding).chain(requests::slow(facts)).collect()
}

pub(super) fn dns_denied(facts: &Facts<'_>) -> Vec<Finding> {
    let finding = |agent: &AgentFacts| {
        let token = agent.dns.token.filter(|token| token.may_be_denied())?;
        let (severity, evidence) = if token.has_own_token.is_none() {
            (
                Advice,
                t!("its default token may not read the catalog: DNS answers NXDOMAIN unless `acl.tokens.dns` is set"),
            )
        } else if agent.dns.has_queries {
            (Warning, t!("it gets DNS queries and answers NXDOMAIN: DNS has no token that reads the catalog"))
        } else {
            (Advice, t!("DNS has no token that reads the catalog, and would answer NXDOMAIN; no query was seen"))
        };
        Some(Finding::new(severity, &agent.node, evidence, remedies::fix(facts, Kind::DnsDenied)).about(&agent.node))
    };
    facts.survey.agents.iter().filter_map(finding).collect()
}

pub(super) fn dns_mismatch(facts: &Facts<'_>) -> Vec<Finding> {
    let mut found = Vec::new();
    let mut by_service: BTreeMap<&str, Vec<(&str, &DnsMismatch, Severity)>> = BTreeMap::new();
    for agent in &facts.survey.agents {
        let trial = &agent.dns.trial;
        if let Some(error) = trial.port_error.as_ref().filter(|error| !agent.is_slowness(error)) {
            let evidence = t!("its DNS port does not answer: {error}", error);
            let fix = t!("open that port for UDP and TCP; DNS also needs the agent's contact with the servers");
            found.push(Finding::new(Warning, &agent.node, evidence, fix).about(&agent.node));
        }
        if trial.resolved == 0 {
            found.extend(resolves_nothing(agent));
            continue;
        }
        // A DNS token may be meant for a few services.
        let is_restricted = agent.config.has_acls() && trial.mismatches.len() > trial.resolved;
        for mismatch in &trial.mismatches {
            let is_hidden = is_restricted && is_dns_label(&mismatch.answer.service) && !mismatch.is_hidden_by_warnings;
            let is_alias = !mismatch.answer.aliases.is_empty();
            let severity = if (is_hidden || is_alias) && !agent.dns.has_queries { Advice } else { Warning };
            by_service.entry(&mismatch.answer.service).or_default().push((&agent.node, mismatch, severity));
        }
    }
    found.extend(by_service.values().filter_map(|at_agents| wrong_answer(at_agents)));
    found
}

/// Finds an agent whose DNS resolves no service. Unless the agent gets queries this is only advice, since the DNS of
/// many agents has no users and so no token. The cases of `dns-denied` are left to that rule.
fn resolves_nothing(agent: &AgentFacts) -> Option<Finding> {
    if agent.dns.token.is_some_and(DnsToken::may_be_denied) {
        return None;
    }
    let mismatches = &agent.dns.trial.mismatches;
    let code = &mismatches.first()?.answer.code;
    let services = names(mismatches.iter().map(|it| it.answer.service.as_str()));
    let evidence = t!("its DNS answers no service as the catalog has it: {code} for {services}", code, services);
    let is_by_warnings = mismatches.iter().all(|it| it.is_hidden_by_warnings);
    let of_token = t!("check its contact with the servers, and that its DNS token has node:read and service:read");
    let fix = if is_by_warnings { only_passing() } else { of_token };
    let severity = if agent.dns.has_queries || is_by_warnings { Warning } else { Advice };
    Some(Finding::new(severity, &agent.node, evidence, fix).about(&agent.node))
}

fn only_passing() -> &'static str {
    t!("all instances warn, and `dns_config.only_passing` leaves them out: repair them, or unset it")
}

fn wrong_answer(at_agents: &[(&str, &DnsMismatch, Severity)]) -> Option<Finding> {
    let (_, DnsMismatch { answer, healthy, is_hidden_by_warnings }, severity) =
        at_agents.iter().min_by_key(|(.., severity)| severity)?;
    let agents = names(at_agents.iter().map(|(agent, ..)| *agent));
    let service = &answer.service;
    if let Some(alias) = answer.aliases.first()
        && answer.addresses == 0
        && *healthy > 0
    {
        let evidence = t!("DNS at {agents} answers with the alias {alias} and no address", agents, alias);
        return Some(Finding::new(*severity, service, evidence, t!("register an IP address, or set `recursors`")));
    }
    let evidence = t!(
        "DNS at {agents} answers {code} with {count} addresses; healthy instances in the catalog: {healthy}",
        agents,
        code = answer.code,
        count = answer.addresses,
        healthy
    );
    let fix = if !is_dns_label(service) {
        t!("name it with up to 63 letters, digits and `-`: DNS takes the part before a dot for a tag").to_owned()
    } else if *is_hidden_by_warnings {
        only_passing().to_owned()
    } else {
        t!(
            "`console dns {service}` explains each instance; often the DNS token may not read it",
            service = quoted(service)
        )
    };
    Some(Finding::new(*severity, service, evidence, fix))
}

/// Finds services whose registered addresses callers cannot use. Many services with the same fault make one finding,
/// which shows the address of the first.
pub(super) fn bad_addresses(facts: &Facts<'_>) -> Vec<Finding> {
    let mut by_fault: BTreeMap<AddressFault, Vec<&BadAddress>> = BTreeMap::new();
    facts.survey.bad_addresses.iter().for_each(|it| by_fault.entry(it.fault).or_default().push(it));
    let finding = |group: &[&BadAddress]| {
        let BadAddress { fault, address, nodes, .. } = group.first()?;
        let (severity, problem) = match fault {
            AddressFault::Local => (Warning, t!("callers on other hosts reach their own host")),
            AddressFault::Invalid => (Warning, t!("this is neither an IP address nor a host name")),
            AddressFault::Closed => (Advice, t!("it passes, and nothing accepts connections at this TCP port")),
            AddressFault::Foreign => (Advice, t!("no node is in this network, which may exist only on that host")),
            AddressFault::Shared => (Advice, t!("several instances have this address and port")),
        };
        let nodes = names(nodes.iter().map(String::as_str));
        let evidence = t!("registered at {address} on {nodes}: {problem}", address, nodes, problem);
        let fix = t!("register each instance once, with an address that others reach; without one it has its node's");
        Some(Finding::new(severity, &names(group.iter().map(|it| it.service.as_str())), evidence, fix))
    };
    by_fault.values().flat_map(|all| per_finding(all)).filter_map(finding).collect()
}

pub(super) fn empty_queries(facts: &Facts<'_>) -> Vec<Finding> {
    let finding = |EmptyQuery { name, service, error, misses_instances }: &EmptyQuery| {
        let evidence = t!("this prepared query returns no instance of {service}", service);
        let fix = Loss::Query
            .after(t!("compare its service, tags, token and failover with the catalog; delete it if it is unused"));
        let severity = if *misses_instances || error.is_some() { Warning } else { Advice };
        Finding::new(severity, name, joined([Some(evidence), error.clone()]), fix)
    };
    facts.survey.empty_queries.iter().map(finding).collect()
}
