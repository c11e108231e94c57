//! Rules about the requests of programs: those that get them nothing, and those that are slow.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use shared_api::self_test::RPC_METHOD;
use shared_i18n::t;
use shared_text::format;

use super::Severity::Advice;
use super::{Facts, Finding, joined, names, per_finding};

/// A request that a program sends to an agent, and that gets it nothing, or only a part.
#[derive(Clone, Debug, Default)]
pub struct EmptyRequest {
    /// The HTTP method, or `DNS` and the record type.
    pub method: String,
    /// Such as `/v1/health/service/web tag=v2` or `web.service.consul.`
    pub subject: String,
    pub agent: String,
    pub address: String,
    /// The description and the accessor of its token, if they are known.
    pub token: String,
    pub count: u64,
    /// The age of the last one; `None` if it came while the doctor watched.
    pub age_ms: Option<u64>,
    /// Such as `NXDOMAIN`.
    pub outcome: String,
}

/// The slowest of the slow requests that programs sent to an agent.
#[derive(Clone, Debug)]
pub struct SlowRequest {
    pub agent: String,
    /// Such as `PUT /v1/kv/app/state`.
    pub request: String,
    pub milliseconds: u64,
    /// The number of slow requests.
    pub count: u64,
}

pub(super) fn slow(facts: &Facts<'_>) -> Vec<Finding> {
    let finding = |SlowRequest { agent, request, milliseconds, count }: &SlowRequest| {
        let time = format::millis(*milliseconds);
        let evidence = t!("{request} took {time}; slow requests at this agent: {count}", request, time, count);
        let fix = t!("check the disks and CPUs of this agent and of the servers, and the link between them");
        Finding::new(Advice, agent, evidence, fix)
    };
    facts.survey.slow_requests.iter().map(finding).collect()
}

/// Only advice: programs also look for optional keys, and resolvers try their search domains.
///
/// Many requests of one kind make one finding, which names the most frequent ones.
pub(super) fn empty(facts: &Facts<'_>) -> Vec<Finding> {
    let mut by_kind: BTreeMap<(&str, &str), BTreeMap<&str, Vec<&EmptyRequest>>> = BTreeMap::new();
    // The log of a client has more about its refused calls than a server knows.
    let clients = || facts.survey.agents.iter().filter(|it| it.is_log_read && it.is_server != Some(true));
    let is_logged =
        |request: &EmptyRequest| request.method == RPC_METHOD && clients().any(|it| it.address == request.address);
    for request in facts.survey.empty_requests.iter().filter(|request| !is_logged(request)) {
        let by_subject = by_kind.entry((&request.method, &request.outcome)).or_default();
        by_subject.entry(&request.subject).or_default().push(request);
    }
    let of_kind = |by_subject: BTreeMap<&str, Vec<&EmptyRequest>>| {
        let mut groups: Vec<Vec<&EmptyRequest>> = by_subject.into_values().collect();
        groups.sort_by_key(|group| Reverse(count(group)));
        per_finding(&groups).filter_map(|groups| finding(facts, groups)).collect::<Vec<_>>()
    };
    by_kind.into_values().flat_map(of_kind).collect()
}

fn count(requests: &[&EmptyRequest]) -> u64 {
    requests.iter().fold(0, |sum, request| request.count.saturating_add(sum))
}

/// Adds the name of the member on that host. Every host has a loopback address.
fn caller(facts: &Facts<'_>, address: &str) -> String {
    let is_remote = address.parse::<IpAddr>().is_ok_and(|ip| !ip.is_loopback());
    let member = || facts.members.iter().find(|member| member.state.address == address);
    match is_remote.then(member).flatten() {
        Some(member) => format!("{address} ({})", member.state.name),
        None => address.to_owned(),
    }
}

/// Each group has the requests for one subject. All have the same method and outcome.
fn finding(facts: &Facts<'_>, groups: &[Vec<&EmptyRequest>]) -> Option<Finding> {
    let all = groups.concat();
    let EmptyRequest { method, outcome, .. } = all.first()?;
    let distinct = |field: fn(&EmptyRequest) -> &str| {
        names(all.iter().map(|request| field(request)).filter(|text| !text.is_empty()).collect::<BTreeSet<_>>())
    };
    let addresses: BTreeSet<&str> = all.iter().map(|request| request.address.as_str()).collect();
    let callers: Vec<String> = addresses.into_iter().map(|address| caller(facts, address)).collect();
    let sent = t!(
        "{count}x from {address} at {agents}: {outcome}",
        count = format::count(count(&all)),
        address = names(callers.iter().map(String::as_str)),
        agents = distinct(|it| &it.agent),
        outcome
    );
    let age = all.iter().map(|request| request.age_ms).min()?;
    let age = age.map(|ms| t!("the last one {age} ago", age = format::age_whole(ms.saturating_mul(1_000))));
    let token = Some(distinct(|it| &it.token)).filter(|it| !it.is_empty()).map(|token| t!("token {token}", token));
    let subjects = names(groups.iter().filter_map(|group| Some(group.first()?.subject.as_str())));
    let fix = t!("if that program needs it, correct its request or its token, or provide what it asks for");
    Some(Finding::new(Advice, &format!("{method} {subjects}"), joined([Some(sent), age, token]), fix))
}
