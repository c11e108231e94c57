//! Rules about the requests of programs that fail, find nothing, have no effect or are slow.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use shared_api::self_test::{Miss, Outcome, RPC_METHOD};
use shared_i18n::t;
use shared_text::format;

use super::Severity::Advice;
use super::{AgentFacts, Facts, Finding, joined, names, per_finding};

/// A failed, empty or slow request that an agent has recorded or logged, with the texts that describe it in a finding.
#[derive(Clone, Debug, Default)]
pub struct MissedRequest {
    pub miss: Miss,
    /// What the request asked for, such as `/v1/health/service/web tag=v2` or `web.service.consul.`
    pub subject: String,
    /// The result of the request, such as `NXDOMAIN`, with its cause if that is known.
    pub outcome: String,
}

/// A request and the name of its agent.
type AtAgent<'a> = (&'a str, &'a MissedRequest);

pub(super) fn slow(facts: &Facts<'_>) -> Vec<Finding> {
    let finding = |agent: &AgentFacts| {
        let slow = || agent.requests.iter().filter(|request| request.miss.outcome == Outcome::Slow);
        let MissedRequest { miss, subject, .. } = slow().max_by_key(|request| request.miss.milliseconds)?;
        let request = format!("{} {subject}", miss.method);
        let time = format::millis(miss.milliseconds);
        let evidence =
            t!("{request} took {time}; slow requests at this agent: {count}", request, time, count = count(slow()));
        let fix = t!("check the disks and CPUs of this agent and of the servers, and the link between them");
        Some(Finding::new(Advice, &agent.node, evidence, fix))
    };
    facts.survey.agents.iter().filter_map(finding).collect()
}

/// Finds requests that fail or return nothing. This is only advice: programs also look for optional keys, and resolvers
/// try their search domains.
///
/// Many requests of one kind make one finding, which names the most frequent ones.
pub(super) fn empty(facts: &Facts<'_>) -> Vec<Finding> {
    let mut by_kind: BTreeMap<(&str, &str), BTreeMap<&str, Vec<AtAgent<'_>>>> = BTreeMap::new();
    // A client's call that a server has refused is skipped if that client's log was read, which has more detail.
    let clients = || facts.survey.agents.iter().filter(|it| it.log.is_read && it.is_server != Some(true));
    let is_logged = |miss: &Miss| miss.method == RPC_METHOD && clients().any(|it| it.address == miss.address);
    for agent in &facts.survey.agents {
        for request in agent.requests.iter().filter(|it| it.miss.outcome != Outcome::Slow && !is_logged(&it.miss)) {
            let by_subject = by_kind.entry((&request.miss.method, &request.outcome)).or_default();
            by_subject.entry(&request.subject).or_default().push((&agent.node, request));
        }
    }
    let of_kind = |by_subject: BTreeMap<&str, Vec<AtAgent<'_>>>| {
        let mut groups: Vec<Vec<AtAgent<'_>>> = by_subject.into_values().collect();
        groups.sort_by_key(|group| Reverse(count(group.iter().map(|(_, request)| *request))));
        per_finding(&groups).filter_map(|groups| finding(facts, groups)).collect::<Vec<_>>()
    };
    by_kind.into_values().flat_map(of_kind).collect()
}

fn count<'a>(requests: impl Iterator<Item = &'a MissedRequest>) -> u64 {
    requests.fold(0, |sum, request| request.miss.count.saturating_add(sum))
}

/// The caller's address, with the name of the member on that host. A loopback address gets no name, since every host
/// has one.
fn caller(facts: &Facts<'_>, address: &str) -> String {
    let is_remote = address.parse::<IpAddr>().is_ok_and(|ip| !ip.is_loopback());
    let member = || facts.members.iter().find(|member| member.state.address == address);
    match is_remote.then(member).flatten() {
        Some(member) => format!("{address} ({})", member.state.name),
        None => address.to_owned(),
    }
}

/// Makes one finding from `groups`, each of which has the requests for one subject. All requests have the same method
/// and outcome.
fn finding(facts: &Facts<'_>, groups: &[Vec<AtAgent<'_>>]) -> Option<Finding> {
    let (agents, all): (BTreeSet<&str>, Vec<&MissedRequest>) = groups.concat().into_iter().unzip();
    let MissedRequest { miss: Miss { method, .. }, outcome, .. } = all.first()?;
    let distinct = |field: &dyn Fn(&Miss) -> String| {
        let texts: BTreeSet<String> = all.iter().map(|request| field(&request.miss)).collect();
        names(texts.iter().map(|text| text.trim()).filter(|text| !text.is_empty()))
    };
    let sent = t!(
        "{count}x from {address} at {agents}: {outcome}",
        count = format::count(count(all.iter().copied())),
        address = distinct(&|miss| caller(facts, &miss.address)),
        agents = names(agents),
        outcome
    );
    // The age is 0 for a request that arrived while the doctor watched, and is then not shown.
    let age = all.iter().map(|request| request.miss.age_milliseconds).min().filter(|ms| *ms > 0);
    let age = age.map(|ms| t!("the last one {age} ago", age = format::age_whole(ms.saturating_mul(1_000))));
    let token = distinct(&|miss| format!("{} {}", miss.token_description, miss.accessor_id));
    let token = (!token.is_empty()).then(|| t!("token {token}", token));
    let subjects = names(groups.iter().filter_map(|group| Some(group.first()?.1.subject.as_str())));
    let fix = t!("if that application needs it, correct its request or its token, or provide what it asks for");
    Some(Finding::new(Advice, &format!("{method} {subjects}"), joined([Some(sent), age, token]), fix))
}
