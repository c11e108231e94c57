//! Collects current problems for the "Needs attention" pane, worst first.

use std::collections::BTreeMap;
use std::sync::Arc;

use shared_cluster::quorum::Quorum;
use shared_cluster::wording;
use shared_diagnosis::attention::{Concern, concerns};
use shared_diagnosis::{AgentFacts, CheckReport, FINDINGS_MAX, Facts, Instances, MemberReport, Survey};
use shared_events::Pool;
use shared_i18n::t;
use shared_lists::health::Health;

use crate::cluster::services::Service;
use crate::messages::connection::AgentKind;
use crate::messages::{PollError, Source};
use crate::model::Model;

/// All problems, the same ones at every size of the terminal.
pub fn gather(model: &Model) -> Vec<Concern> {
    let mut own = Vec::new();
    if let Some(lost) = &model.cluster.raft.lost_voters {
        let before = wording::servers(lost.before);
        let now = Quorum::of(&model.cluster.servers).voters;
        let text = t!("was {before}, is {now}; A: dismiss", before, now);
        own.push(Concern::warning("removed", &lost.node, text, Some(lost.since)));
    }
    if model.cluster.is_live() {
        denials(model, &mut own);
    }
    if model.cluster.event_log.missed > 0 {
        let count = model.cluster.event_log.missed;
        let text = t!("the agent dropped {count} events because this console read too slowly", count);
        own.push(Concern::warning("events", "lost", text, None));
    }
    concerns(&facts(model, &survey(model)), own)
}

/// Gathers the report of the agent in use, the conditions of all agents, and the services with failing checks.
pub fn survey(model: &Model) -> Survey {
    let agent = model.cluster.agent().map(|agent| AgentFacts {
        node: model.cluster.agent_node().to_owned(),
        address: agent.identity.as_ref().map_or(String::new(), |identity| identity.address.clone()),
        protection: agent.protection,
        certificates: agent.certificates.clone(),
        ..AgentFacts::default()
    });
    Survey {
        agents: agent.into_iter().collect(),
        conditions: model.cluster.conditions().cloned(),
        services: Some(unhealthy_services(model)),
        locks: Arc::clone(&model.cluster.private.changes.locks),
        ..Survey::default()
    }
}

fn unhealthy_services(model: &Model) -> BTreeMap<String, Instances> {
    let entry = |service: &Service| {
        let nodes = service.instances().map(|((node, _), _)| node.to_owned()).collect();
        (service.name.clone(), Instances { nodes, is_down: service.is_down(), ..Instances::default() })
    };
    model.cluster.services.unhealthy().take(FINDINGS_MAX).map(entry).collect()
}

/// The model as the input of the rules.
pub fn facts<'a>(model: &'a Model, survey: &'a Survey) -> Facts<'a> {
    let members = model.cluster.members.lan();
    let reported = survey.flapping_checks();
    let checks = model.cluster.checks.rows().iter().filter_map(|check| {
        let flaps = if check.since.is_some() { check.flaps(model.cluster.now) } else { None };
        let is_flapping = flaps.is_some() || reported.contains(&(check.node.as_str(), check.id.as_str()));
        (check.health <= Health::Warning || is_flapping).then(|| CheckReport {
            node: &check.node,
            id: &check.id,
            service: &check.service,
            service_id: &check.service_id,
            health: check.health,
            output: check.cause(),
            since: check.since,
            is_dated_by_sight: check.is_dated_by_sight,
            has_changed: check.has_changed,
            flaps,
            member: model.cluster.members.find(Pool::Lan, &check.node).map(|member| member.state.status),
        })
    });
    Facts {
        now: model.cluster.now,
        here: model.cluster.agent_node(),
        verdict: model.cluster.verdict(),
        raft: &model.cluster.raft,
        servers: &model.cluster.servers,
        elections: &model.cluster.raft.elections,
        members: members
            .map(|it| MemberReport { state: &it.state, since: it.since, note: it.note.as_deref() })
            .collect(),
        checks: checks.collect(),
        unregistered: &model.cluster.members.late,
        culprit: model.cluster.network.culprit(),
        survey,
    }
}

fn denials(model: &Model, concerns: &mut Vec<Concern>) {
    let is_ours = model.cluster.agent().and_then(|agent| agent.kind) == Some(AgentKind::Quorate);
    for (source, denial) in &model.cluster.poll_errors {
        let (subject, loss) = match source {
            Source::RaftConfiguration => ("Raft configuration", t!("votes are unknown")),
            // Without a leader, autopilot does not answer. The verdict line reports that.
            Source::Autopilot if is_ours && *denial == PollError::Failed => continue,
            Source::Autopilot if is_ours => ("autopilot", t!("server health is unknown")),
            Source::Autopilot => ("autopilot", t!("replication is unknown")),
            Source::Members if model.cluster.members.known => ("members", t!("showing old data")),
            Source::Members => ("members", t!("no data")),
            Source::WanMembers => ("WAN members", t!("no data")),
            Source::Coordinates => ("coordinates", t!("round-trip times are unknown")),
            Source::Checks if model.cluster.checks.known => ("checks", t!("showing old data")),
            Source::Checks => ("checks", t!("no data")),
            Source::Services if model.cluster.services.known => ("services", t!("showing old data")),
            Source::Services => ("services", t!("no data")),
            Source::AllInstances if model.cluster.catalog_watch.all_instances.is_none() => continue,
            Source::AllInstances => ("instances", t!("some services have no data")),
            Source::Monitor => ("monitor", t!("log and votes are unavailable")),
            Source::Events => ("events", t!("no live updates")),
            Source::Identity | Source::Stats => ("agent", t!("its Raft state is unknown")),
            Source::Leader => ("leader", t!("the leader is unknown")),
            Source::Peers => ("peers", t!("no data")),
            // The panes of these lists report their own errors.
            Source::List(_) | Source::Conditions | Source::Instances => continue,
            // The panes that need these endpoints show that their values are missing.
            Source::AutopilotConfiguration
            | Source::Metrics
            | Source::Keys
            | Source::KeyValue
            | Source::Session
            | Source::Registrations => continue,
        };
        let (what, why) = match denial {
            PollError::Forbidden => ("access", "403"),
            PollError::Failed => ("answer", t!("no answer")),
            // An endpoint that this version lacks is not a problem.
            PollError::NotOffered => continue,
        };
        // Add each problem only once, although two endpoints can have the same subject.
        if !concerns.iter().any(|row| row.what == what && row.subject == subject) {
            concerns.push(Concern::warning(what, subject, format!("{why}: {loss}"), None));
        }
    }
}
