//! The details of a check, alone and as a part of those of its instance or node.

use shared_cluster::wording;
use shared_i18n::t;
use shared_lists::health::{Health, SERF_HEALTH, is_maintenance};
use shared_text::format;
use shared_time::WallTime;

use super::kind::CHECKS;
use crate::messages::KindId;
use crate::messages::check::{Check, CheckDefinition};
use crate::messages::check_history::cells;
use crate::messages::field::Field;
use crate::messages::instance::InstanceCheck;
use crate::messages::lookup::Lookup;
use crate::model::Model;
use crate::model::kind::detail::{Detail, DetailRequest, age_text};
use crate::subjects::instances::kind::instance_ref;
use crate::subjects::members::kind::node_ref;

/// How many lines of a check's output are shown in the details of another object, such as its instance.
const EXCERPT_LINES: usize = 4;

pub(super) fn of_selected(model: &Model) -> Option<Detail> {
    let check = model.cluster.checks.selected()?;
    let fields = report(model, &check.node, &completed(model, check), usize::MAX);
    let mut detail = Detail::new(t!("Check {name}", name = check.name), fields);
    detail.lookup_at = Some(1);
    detail.begin_section();
    detail.extend(owners(model, check));
    detail.push(Field::new(t!("check ID"), &check.id));
    detail.begin_section();
    for change in check.history.changes().rev() {
        let at = format::clock_millis(change.at, model.setup.utc_offset_s);
        detail.push(Field::new(&at, change.to.word()).marked(wording::health_mark(change.to)));
    }
    Some(detail)
}

/// The request for the current output of a check that the agent in use runs itself. The catalog gets that output up to
/// minutes later.
pub(super) const OUTPUT_AT_AGENT: DetailRequest = DetailRequest {
    path: |_| "/v1/agent/checks".to_owned(),
    query: |_| None,
    may_be_missing: false,
    decode: |id, body| {
        let checks: serde_json::Value = serde_json::from_slice(body)?;
        let lines = checks[id]["Output"].as_str().unwrap_or_default().lines();
        let labels = std::iter::once(t!("at its agent")).chain(std::iter::repeat(""));
        Ok(labels.zip(lines).map(|(label, line)| Field::new(label, line)).collect())
    },
};

/// Asks for the output that the catalog lacks, if the agent in use runs the check.
pub(crate) fn output_lookup(model: &Model, check: &Check) -> Option<Lookup> {
    let agent = model.cluster.agent()?;
    let runs_it = model.cluster.agent_node() == check.node && !agent.is_balancer() && !agent.is_remote();
    let lacks_output = check.health != Health::Passing && check.cause().is_empty();
    (runs_it && lacks_output).then(|| Lookup::Object { kind: KindId::Checks, id: check.id.clone() })
}

/// The links to the node of a check, and to its instance.
pub(crate) fn owners(model: &Model, check: &Check) -> Vec<Field> {
    let mut fields = vec![Field::new(t!("node"), &check.node).linked(node_ref(model, &check.node))];
    if !check.service.is_empty() {
        let instance = instance_ref(&check.service, &check.node, &check.service_id);
        fields.push(Field::new(t!("instance"), &check.service_id).linked(instance));
    }
    fields
}

/// Completes a check from the list of all checks with its type, its definition and its whole output. These are known
/// only if the instances of its service were read.
pub(crate) fn completed(model: &Model, check: &Check) -> InstanceCheck {
    let service = model.cluster.services.find(&check.service);
    let kept = service.and_then(|service| service.registrations.as_deref()).into_iter().flatten();
    let on_node = model.cluster.instances.rows().iter().chain(kept).filter(|instance| instance.node == check.node);
    InstanceCheck::of(check, on_node.flat_map(|instance| &instance.checks).find(|it| it.id == check.id))
}

/// A field for the details of another object, which names the check and links to it.
pub(crate) fn link(node: &str, check: &InstanceCheck) -> Field {
    let owner = if check.is_node_check { t!(" (node check)") } else { "" };
    Field::new(t!("check"), format!("{}  {}{owner}", check.name, check.id))
        .marked(wording::check_mark(&check.id, check.health))
        .linked(CHECKS.object((node, &check.id)))
}

/// The link to a failing check, and why it fails.
pub(crate) fn excerpt(model: &Model, node: &str, check: &InstanceCheck) -> Vec<Field> {
    [vec![link(node, check)], report(model, node, check, EXCERPT_LINES)].concat()
}

fn report(model: &Model, node: &str, check: &InstanceCheck, lines_max: usize) -> Vec<Field> {
    let mut fields = vec![status(model, node, check)];
    let output: Vec<&str> = check.output.lines().collect();
    let labels = std::iter::once(t!("output")).chain(std::iter::repeat(""));
    fields.extend(labels.zip(&output).take(lines_max).map(|(label, line)| Field::new(label, *line)));
    if output.len() > lines_max {
        fields.push(Field::new("", t!("the check has {count} more lines", count = output.len() - lines_max)));
    }
    if output.is_empty() && !is_maintenance(&check.id) {
        fields
            .push(Field::new(t!("output"), t!("none in the catalog; an agent may delay one by check_update_interval")));
    }
    if !check.notes.is_empty() {
        fields.push(Field::new(if is_maintenance(&check.id) { t!("reason") } else { t!("notes") }, &check.notes));
    }
    let target = definition(model, node, check).target;
    if !target.is_empty() {
        fields.push(Field::new(t!("target"), target));
    }
    fields.push(Field::new(t!("config"), policy(model, node, check)));
    fields
}

fn status(model: &Model, node: &str, check: &InstanceCheck) -> Field {
    let known = model.cluster.checks.find(node, &check.id);
    let age = match known {
        // The check already had this status when the console first saw it, so its age is only a lower bound.
        Some(Check { since: None, history, .. }) => {
            t!("at least {age}", age = age_text(model, Some(history.latest().at)))
        }
        known => age_text(model, known.and_then(|check| check.since)),
    };
    let histories = Vec::from_iter(known.map(|check| &check.history));
    let history = cells(&histories, WallTime::default(), &model.cluster.checks.gaps, model.cluster.now).to_vec();
    let status = t!("{status} for {age}   last 10m", status = check.status, age);
    Field { history, ..Field::new(t!("status"), status).marked(wording::check_mark(&check.id, check.health)) }
}

/// The check's definition from the catalog, completed by the node's own agent.
pub(crate) fn definition(model: &Model, node: &str, check: &InstanceCheck) -> CheckDefinition {
    let definition = check.definition.clone();
    match model.cluster.checks.agent_definition(node, &check.id) {
        Some(from_agent) => definition.or(from_agent),
        None => definition,
    }
}

/// Describes how a check is run, as far as that is known: `http, every 10s, timeout 5s, deregisters after 1m critical`.
pub(crate) fn policy(model: &Model, node: &str, check: &InstanceCheck) -> String {
    let CheckDefinition { interval_ms, timeout_ms, ttl_ms, deregister_ms, .. } = definition(model, node, check);
    let mut parts = Vec::new();
    // Leave out the type of a TTL check, which `ttl 20s` already implies.
    if !check.kind.is_empty() && ttl_ms.is_none() {
        parts.push(check.kind.clone());
    }
    let span = |ms: u64| shared_go::duration::format(std::time::Duration::from_millis(ms));
    parts.extend(interval_ms.map(|ms| t!("every {span}", span = span(ms))));
    parts.extend(ttl_ms.map(|ms| format!("ttl {}", span(ms))));
    parts.extend(timeout_ms.map(|ms| t!("timeout {span}", span = span(ms))));
    parts.extend(deregister_ms.map(|ms| t!("deregisters after {span} critical", span = span(ms))));
    match check.kind.as_str() {
        _ if is_maintenance(&check.id) => return t!("set by an operator until disabled").to_owned(),
        _ if check.id == SERF_HEALTH => return t!("updated by gossip, no interval").to_owned(),
        "alias" => parts.push(t!("mirrors the health of another service or node").to_owned()),
        _ if interval_ms.is_none() && ttl_ms.is_none() => {
            parts.push(t!("interval unknown (only the node's agent has it)").to_owned())
        }
        _ => {}
    }
    parts.join(", ")
}
