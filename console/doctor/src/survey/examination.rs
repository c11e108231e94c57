//! Gathers the facts about one agent that has answered.

use std::collections::{BTreeMap, BTreeSet};

use console_client::base::json;
use console_client::base::request_error::{classify, summary};
use console_client::follow::past_events;
use console_platform::clock;
use console_ui::cluster::member::serf_status;
use serde::de::IgnoredAny;
use serde_json::Value;
use shared_api::agent::AgentMember;
use shared_api::conditions::Conditions;
use shared_api::top::Caller;
use shared_client::{Error, Failure};
use shared_diagnosis::{AgentFacts, Log, LogEntry, RaftView, Registrations};
use shared_events::{Event, MemberStatus};
use shared_i18n::t;
use shared_time::WallTime;

use super::agent::Contact;
use super::census::catalog::{Check, Node};
use super::{
    BUFFER_LIMIT, Depth, METRICS_INTERVAL, REQUEST_LIMIT, callers, conditions, demand, dns_trial, logs, misses, paths,
    replay, resources, tokenless,
};

#[derive(Default)]
pub(super) struct Examined {
    pub(super) facts: AgentFacts,
    /// The events that the agent has buffered.
    pub(super) events: Option<Vec<Event>>,
    /// The heaviest callers, as counted by the agent's metrics and log.
    pub(super) callers: Vec<Caller>,
    pub(super) lines: Vec<LogEntry>,
    pub(super) conditions: Option<Conditions>,
}

/// Gathers the facts about the agent of `contact`. The catalog is read through `here`, the agent in use, whose
/// conditions the survey has already requested.
pub(super) async fn examine(contact: &Contact<'_>, here: &Contact<'_>) -> Examined {
    let Contact { api, agent_self, members, .. } = contact;
    let is_whole = api.run.depth == Depth::Whole;
    let details = async {
        if is_whole && !agent_self.is_null() {
            return read_details(contact, here).await;
        }
        let mut facts = contact.facts.clone();
        // Read the agent's counters even in the second pass, because they may explain a transient finding.
        if !agent_self.is_null() {
            read_counters(&api.get("/v1/agent/metrics").json().await.unwrap_or_default(), &mut facts.log);
        }
        Examined { facts, ..Examined::default() }
    };
    let may_have_conditions = !std::ptr::eq(contact, here) && !api.is_relayed() && !agent_self.is_null();
    let conditions = async { if may_have_conditions { conditions::read(api).await } else { None } };
    let (mut examined, request, registrations, raft, conditions) =
        tokio::join!(details, paths::request(api), registrations(contact, here), read_leader(contact), conditions);
    let listed = |member: &AgentMember| Some((member.name.clone(), serf_status(member.status)?));
    examined.facts.gossip.members = members.as_ref().map(|members| members.iter().filter_map(listed).collect());
    examined.facts.probes.extend(request);
    Examined { facts: AgentFacts { raft, registrations, ..examined.facts }, conditions, ..examined }
}

/// Reads all facts about an agent that need the permission `agent:read`.
async fn read_details(contact: &Contact<'_>, here: &Contact<'_>) -> Examined {
    let api = &contact.api;
    let is_here = std::ptr::eq(contact, here);
    let mut facts = contact.facts.clone();
    let denies = facts.protection.is_some_and(|protection| protection.access_control);
    let tokenless = async { if denies && is_here { tokenless::examine(api).await } else { None } };
    let of_programs = async {
        match contact.self_test().await {
            Some(test) => (misses::describe(contact, is_here, &test.misses).await, Vec::new()),
            None if is_here => {
                let (requests, callers) = demand::watch(contact, demand::LONG_WATCH_TIME).await;
                (replay::find_misses(contact, requests).await, callers)
            }
            None => Default::default(),
        }
    };
    let (metrics, lines, events, failed_in_wan, tokenless, (requests, mut callers)) = tokio::join!(
        try_paths(contact, here, &mut facts),
        logs::read(contact),
        past_events(contact, is_here),
        failed_in_wan(contact),
        tokenless,
        of_programs
    );
    facts.tokenless = tokenless;
    facts.requests = requests;
    facts.gossip.failed_in_wan = failed_in_wan;
    facts.log.is_read = lines.is_some();
    facts.log.has_conditions = contact.keeps_conditions().await;
    if !facts.log.has_conditions {
        read_counters(&metrics, &mut facts.log);
    }
    callers.extend(callers::from_metrics(&api.node, &metrics));
    Examined { facts, events, callers, lines: lines.unwrap_or_default(), conditions: None }
}

/// Reads the events that an agent has buffered. Those of sessions have a request of their own, since they could crowd
/// out the other kinds.
async fn past_events(contact @ Contact { api, .. }: &Contact<'_>, is_here: bool) -> Option<Vec<Event>> {
    let read = |kinds| past_events::read(api.get(past_events::PATH).within(BUFFER_LIMIT), kinds);
    let mut events = read(if is_here { "agent,check,member" } else { "agent,check" }).await?;
    if contact.facts.is_server == Some(true) {
        events.extend(read("session,lock").await.unwrap_or_default());
    }
    events.iter_mut().for_each(|event| event.time = contact.by_own_clock(event.time));
    Some(events)
}

async fn failed_in_wan(contact @ Contact { api, .. }: &Contact<'_>) -> Vec<String> {
    if !contact.agent_self["Stats"]["serf_wan"].is_object() {
        return Vec::new();
    }
    let members = json::members(api.get("/v1/agent/members").query("wan", 1)).await;
    let members = api.or_omit("members of the WAN pool", "node:read", members).unwrap_or_default();
    let failed = members.into_iter().filter(|member| serf_status(member.status) == Some(MemberStatus::Failed));
    failed.map(|member| member.name).collect()
}

/// Tries the agent's network paths and its DNS. Returns the agent's metrics, which are read first so that they do not
/// count the doctor's own queries.
async fn try_paths(contact: &Contact<'_>, here: &Contact<'_>, facts: &mut AgentFacts) -> Value {
    let is_here = std::ptr::eq(contact, here);
    let (metrics, self_test) = tokio::join!(resources::read(contact, is_here, facts), contact.self_test());
    let is_dns_denied = facts.dns.token.is_some_and(|it| it.is_default_denied && it.has_own_token == Some(false));
    // DNS is not tried if its token is known to be denied. The agent counts the doctor's query like a user's, which
    // would turn the advice `dns-denied` into a warning in a later run.
    let may_query = !is_dns_denied && (is_here || self_test.is_some());
    let dns = async {
        if contact.serves_dns() && may_query {
            facts.dns.trial = dns_trial::run(contact, here, self_test.is_some()).await;
        }
    };
    let probes = async {
        match self_test {
            Some(result) => result.probes.clone(),
            None => paths::connections(contact).await,
        }
    };
    let (probes, of_wan, ()) = tokio::join!(probes, paths::wan_connections(contact), dns);
    facts.probes = [probes, of_wan].concat();
    // DNS has a token of its own if it resolves what the default token may not read.
    if facts.dns.trial.resolved > 0 {
        facts.dns.token = None;
    }
    metrics
}

fn read_counters(metrics: &Value, log: &mut Log) {
    let began = WallTime::from_micros(clock::now().micros() - METRICS_INTERVAL.as_micros() as i64);
    // Consul: a rate limit in this mode counts the requests above it, and serves them.
    let is_enforced = |counter: &&Value| counter["Labels"]["mode"] != "permissive";
    for counter in metrics["Counters"].as_array().into_iter().flatten().filter(is_enforced) {
        if let Some((name, increase)) = counter["Name"].as_str().zip(counter["Sum"].as_f64()) {
            log.read_counter(began, name, increase);
        }
    }
}

/// Reads the agent's view of the leader and the peers from `/v1/status`, which needs no token.
async fn read_leader(Contact { api, is_prompt, .. }: &Contact<'_>) -> RaftView {
    let began = tokio::time::Instant::now();
    let has_time = || api.run.end.saturating_duration_since(began) >= REQUEST_LIMIT;
    let is_late = |error: &Error| error.failure() == Some(&Failure::TimedOut) && *is_prompt && has_time();
    // The reads are stale, so that they do not wait for a leader.
    let leader = api.get("/v1/status/leader").query("stale", "").json::<String>();
    let peers = api.get("/v1/status/peers").query("stale", "").json::<Vec<IgnoredAny>>();
    let (leader, peers) = tokio::join!(leader, peers);
    let leader = match leader {
        Ok(address) => Some(Ok(address)),
        Err(error) if error.status() == Some(500) => Some(Err(summary(&error))),
        Err(error) if is_late(&error) => Some(Err(classify(&error).to_string())),
        Err(error) => api.or_omit("contact with the leader", "", Err(error)),
    };
    RaftView { leader, peers: peers.ok().map(|peers| peers.len()) }
}

/// Compares the agent's services and checks with the catalog. The agent is read first, so that what it had by then has
/// had time to reach the catalog.
async fn registrations(contact: &Contact<'_>, here: &Contact<'_>) -> Option<Registrations> {
    let Contact { api, agent_self, .. } = contact;
    let is_readable = here.members.iter().flatten().any(|member| member.name == api.node);
    // ACLs filter both the agent's list and the catalog, so the two can be compared only if the same token reads them.
    let may_have_acls = agent_self.is_null() || contact.config().has_acls();
    let lacks_token = api.is_anonymous && may_have_acls;
    if !is_readable || lacks_token {
        if !agent_self.is_null() && is_readable {
            api.run.omit("registrations", t!("no token was sent to"), &api.node, t!("add `--send-token`"));
        }
        return None;
    }
    let services = api.get("/v1/agent/services").json::<BTreeMap<String, IgnoredAny>>().await;
    let at_agent = api.or_omit("registrations", "service:read", services)?.into_keys().collect();
    let checks = api.get("/v1/agent/checks").json::<BTreeMap<String, Check>>().await;
    let checks = api.or_omit("registrations", "node:read", checks).unwrap_or_default();
    let node = here.api.get(&format!("/v1/internal/ui/node/{}", api.node)).query("stale", "").json_if_found().await;
    let node: Node = here.api.or_omit("registrations", "node:read", node)?.unwrap_or_default();
    let in_catalog: BTreeSet<String> = node.instances().map(|instance| instance.id.clone()).collect();
    let status: BTreeMap<&String, &String> = node.checks().map(|check| (&check.id, &check.status)).collect();
    // The checks of a service that is missing as a whole are left out.
    let has_owner = |check: &Check| check.service_id.is_empty() || in_catalog.contains(&check.service_id);
    let outdated = checks.into_values().filter(|it| has_owner(it) && status.get(&it.id) != Some(&&it.status));
    let outdated_checks = outdated.map(|check| check.id).collect();
    Some(Registrations { at_agent, in_catalog, outdated_checks })
}

#[test]
fn a_permissive_rate_limit_is_no_symptom() {
    for (mode, is_symptom) in [("enforcing", true), ("permissive", false)] {
        let counter = serde_json::json!({"Name": "consul.rpc.rate_limit.exceeded", "Sum": 3, "Labels": {"mode": mode}});
        let mut log = Log::default();
        read_counters(&serde_json::json!({"Counters": [counter]}), &mut log);
        assert_eq!(log.shows(shared_api::conditions::Kind::RateLimit), is_symptom, "{mode}");
    }
}
