//! Gauges of `/v1/agent/metrics` that are not recorded when they change, but read at each request: from Raft,
//! autopilot, the gossip pools and the process.

use std::collections::BTreeMap;
use std::time::Duration;

use agent_gossip::Gossip;
use agent_telemetry::Series;
use metrics::histogram;
use shared_events::{MemberStatus, Role};
use tokio::time::timeout;

use super::process;
use crate::endpoints::operator::conditions;
use crate::handler::context::Context;

/// How long to wait for autopilot's health report, which a new leader does not have yet. Without a report in time, the
/// autopilot gauges are omitted.
const HEALTH_TIMEOUT: Duration = Duration::from_millis(100);

/// Records a sample of the queue lengths at each request. Consul records them periodically.
pub(super) fn sample_queues(context: &Context) {
    for (network, pool) in pools(context) {
        let stats = pool.stats();
        for (name, length) in [
            ("consul.memberlist.queue.broadcasts", stats.membership_queue),
            ("consul.serf.queue.Intent", stats.intent_queue),
            ("consul.serf.queue.Event", stats.event_queue),
            ("consul.serf.queue.Query", stats.query_queue),
        ] {
            histogram!(name, "network" => network).record(length as f64);
        }
    }
}

/// The gossip pools, with their values of the label `network`.
fn pools(context: &Context) -> impl Iterator<Item = (&'static str, &Gossip)> {
    std::iter::once(("lan", &context.lan)).chain(context.wan.as_ref().map(|wan| ("wan", wan)))
}

pub(super) async fn read_gauges(context: &Context) -> Vec<(Series, f64)> {
    let mut gauges = autopilot(context).await;
    gauges.extend(usage(context));
    gauges.extend(conditions::gauges(context));
    if let Some(audit) = &context.monitoring.audit {
        gauges.push((Series::named("quorate.audit.dropped"), audit.dropped() as f64));
        gauges.push((Series::named("quorate.audit.failing"), audit.failing() as f64));
    }
    let labels =
        [("version", context.info.version), ("pre_release", "")].map(|(name, value)| (name.into(), value.into()));
    gauges.push((Series { name: "consul.version".to_owned(), labels: labels.into() }, 1.0));
    if let Some(raft) = context.backend.status().raft {
        gauges.push((Series::named("consul.raft.applied_index"), raft.applied as f64));
        gauges.push((Series::named("consul.raft.last_index"), raft.last_log as f64));
        gauges.push((Series::named("quorate.raft.commit_index"), raft.commit as f64));
        gauges.push((Series::named("quorate.raft.term"), raft.term as f64));
        // A leader without a quorum keeps its Raft role here, while Consul's steps down, so `isLeader` also requires a
        // quorum.
        let has_quorum = context.backend.local_server().is_some_and(|server| server.contact().0);
        let is_leader = raft.role == Role::Leader && has_quorum;
        gauges.push((Series::named("consul.server.isLeader"), f64::from(u8::from(is_leader))));
        gauges.push((Series::named("consul.raft.peers"), raft.peers.len() as f64));
        let sessions = context.monitoring.session_timers.count();
        gauges.push((Series::named("consul.session_ttl.active"), sessions as f64));
    }
    if let Some(server) = context.backend.local_server() {
        let (_, age_ms) = server.contact();
        gauges.push((Series::named("quorate.raft.state_age"), age_ms as f64));
    }
    for (name, status) in [
        ("alive", MemberStatus::Alive),
        ("suspect", MemberStatus::Suspect),
        ("left", MemberStatus::Left),
        ("failed", MemberStatus::Failed),
    ] {
        let count = context.lan.members().borrow().iter().filter(|member| member.status == status).count();
        let labels = BTreeMap::from([("status".to_owned(), name.to_owned())]);
        gauges.push((Series { name: "quorate.members.lan".to_owned(), labels }, count as f64));
    }
    for (network, pool) in pools(context) {
        gauges.extend(gossip_gauges(network, pool));
        gauges.extend(member_gauges(network, pool));
    }
    let has_dns_token = !context.backend.agent_tokens().current().dns.is_empty();
    gauges.push((Series::named("quorate.dns.has_token"), f64::from(u8::from(has_dns_token))));
    let tasks = tokio::runtime::Handle::current().metrics().num_alive_tasks();
    gauges.push((Series::named("quorate.runtime.tasks"), tasks as f64));
    gauges.push((Series::named("consul.runtime.num_goroutines"), tasks as f64));
    if let Some(memory) = process::memory() {
        gauges.push((Series::named("quorate.runtime.resident_bytes"), memory.resident as f64));
        gauges.push((Series::named("consul.runtime.sys_bytes"), memory.resident as f64));
        gauges.push((Series::named("consul.runtime.alloc_bytes"), memory.anonymous as f64));
    }
    gauges
}

/// The size of the state and of the cluster. Consul: only servers have them.
fn usage(context: &Context) -> Vec<(Series, f64)> {
    let Some((usage, keys)) = context.backend.usage() else { return Vec::new() };
    let members = context.lan.members().borrow().clone();
    let alive = || members.iter().filter(|it| matches!(it.status, MemberStatus::Alive | MemberStatus::Suspect));
    let with_role = |role: &str| alive().filter(|it| it.tags.get("role").is_some_and(|it| it == role)).count();
    let figures = [
        ("consul.state.nodes", usage.nodes),
        ("consul.state.services", usage.services),
        ("consul.state.service_instances", usage.service_instances),
        ("consul.state.billable_service_instances", usage.billable_service_instances),
        ("consul.state.kv_entries", keys),
        ("consul.members.clients", with_role("node")),
        ("consul.members.servers", with_role("consul")),
    ];
    let labels = BTreeMap::from([("datacenter".to_owned(), context.node.datacenter.clone())]);
    figures.map(|(name, value)| (Series { name: name.to_owned(), labels: labels.clone() }, value as f64)).to_vec()
}

/// Autopilot's gauges. Every server has them, and not only the leader, so that they also show the loss of the leader.
async fn autopilot(context: &Context) -> Vec<(Series, f64)> {
    let report = if context.backend.is_leader() {
        timeout(HEALTH_TIMEOUT, context.backend.health()).await.ok().and_then(Result::ok)
    } else {
        context.backend.estimate_health(&context.lan)
    };
    let Some(health) = report else { return Vec::new() };
    vec![
        (Series::named("consul.autopilot.healthy"), f64::from(u8::from(health.healthy))),
        (Series::named("consul.autopilot.failure_tolerance"), health.failure_tolerance as f64),
    ]
}

/// The number of a pool's members in each of memberlist's states.
fn member_gauges(network: &str, pool: &Gossip) -> [(Series, f64); 4] {
    let states = [
        ("alive", MemberStatus::Alive),
        ("suspect", MemberStatus::Suspect),
        ("dead", MemberStatus::Failed),
        ("left", MemberStatus::Left),
    ];
    states.map(|(state, status)| {
        let count = pool.members().borrow().iter().filter(|member| member.status == status).count();
        let labels = [("network".to_owned(), network.to_owned()), ("node_state".to_owned(), state.to_owned())].into();
        (Series { name: "consul.memberlist.node.instances".to_owned(), labels }, count as f64)
    })
}

/// A pool's health and queue lengths, and its counters since the start.
fn gossip_gauges(network: &str, pool: &Gossip) -> Vec<(Series, f64)> {
    let stats = pool.stats();
    let counters = stats.counters;
    let figures = [
        ("consul.memberlist.health.score", u64::from(stats.health_score)),
        ("quorate.gossip.health_score", u64::from(stats.health_score)),
        ("quorate.gossip.intents_waiting", stats.intent_queue as u64),
        ("quorate.gossip.events_waiting", stats.event_queue as u64),
        ("quorate.gossip.queries_waiting", stats.query_queue as u64),
        ("quorate.gossip.user_events", counters.events),
        ("quorate.gossip.user_queries", counters.queries),
        ("quorate.gossip.answers_relayed", counters.responses_relayed),
        ("quorate.gossip.name_conflicts", counters.name_conflicts),
        ("quorate.gossip.malformed", counters.malformed),
        ("quorate.gossip.refused", counters.refused),
        ("quorate.gossip.rumours_dropped", counters.broadcasts_dropped),
        ("quorate.gossip.incompatible", counters.incompatible),
        ("quorate.gossip.merges_refused", counters.merges_rejected),
        ("quorate.gossip.members_rejected", counters.members_rejected),
        ("quorate.gossip.strangers_refused", counters.strangers_refused),
        ("quorate.gossip.coordinates_rejected", counters.coordinates_rejected),
        ("quorate.gossip.coordinate_resets", stats.coordinate_resets),
        ("quorate.gossip.not_opened", pool.keyring().decrypt_failures()),
    ];
    let labels = BTreeMap::from([("network".to_owned(), network.to_owned())]);
    figures.map(|(name, value)| (Series { name: name.to_owned(), labels: labels.clone() }, value as f64)).to_vec()
}
