//! The details of an instance and of its checks.

use shared_cluster::health::{Health, SERF_HEALTH, is_maintenance};
use shared_cluster::wording;
use shared_text::{format, t};

use super::kind::mark;
use super::state::{Instance, InstanceCheck};
use crate::kind::detail::{Detail, Field, age_text};
use crate::model::Model;
use crate::subjects::checks::check_history::cells;
use crate::subjects::checks::kind::CHECKS;
use crate::subjects::checks::state::CheckDefinition;
use crate::subjects::members::kind::MEMBERS;
use crate::subjects::services::kind::SERVICES;

/// Consul: critical services are deregistered by a task that runs twice a minute.
const DEREGISTRATION_PERIOD_S: u64 = 30;

/// All details of the selected instance.
pub(super) fn of_selected(model: &Model) -> Option<Detail> {
    let instance = model.cluster.instances.selected()?;
    let fields = vec![
        Field::new(t!("service"), &model.cluster.instances.service)
            .linked(SERVICES.object(&model.cluster.instances.service)),
        Field::new("ID", instance.id.clone()),
        Field::new(t!("node"), format!("{}  {}", instance.node, instance.node_address))
            .linked(MEMBERS.object(&instance.node)),
        Field::new(t!("address"), if instance.has_registration() { instance.host_port() } else { "?".to_owned() }),
        Field::new(t!("status"), instance.status()).marked(mark(instance)),
        Field::new("DNS", instance.in_dns(&model.cluster.instances.service)),
    ];
    let mut detail = Detail::new(t!("Instance {id} on {node}", id = instance.id, node = instance.node), fields);
    if !instance.tags.is_empty() {
        detail.push(Field::new(t!("tags"), instance.tags.join("  ")));
    }
    if instance.has_registration() {
        let (passing, warning) = instance.weights;
        detail.push(Field::new(t!("weights"), format!("{passing} passing, {warning} warning")));
    }
    if instance.tag_override {
        detail.push(Field::new(t!("tags"), t!("can be changed in the catalog (EnableTagOverride)").to_owned()));
    }
    detail.extend(instance.meta.iter().map(|(key, value)| Field::new(t!("metadata"), format!("{key}={value}"))));
    detail.extend(deregistration(model, instance).map(|text| Field::new(t!("removal"), text)));
    for check in &instance.checks {
        detail.begin_section();
        detail.extend(check_fields(model, instance, check));
    }
    if instance.checks.is_empty() {
        detail.push(Field::new(t!("checks"), t!("none: the instance counts as passing").to_owned()));
    }
    Some(detail)
}

fn check_fields(model: &Model, instance: &Instance, check: &InstanceCheck) -> Vec<Field> {
    let of = if check.is_node_check { t!(" (node check)") } else { "" };
    let head = Field::new(t!("check"), format!("{}  {}{of}", check.name, check.id))
        .marked(wording::health_mark(check.health))
        .linked(CHECKS.object((&instance.node, &check.id)));
    let known = model.cluster.checks.find(&instance.node, &check.id);
    let age = age_text(model, known.and_then(|check| check.since));
    let history = cells(known.into_iter().map(|check| &check.history), &model.cluster.checks.gaps, model.now).to_vec();
    let status = t!("{status} for {age}   last 10m", status = check.status, age);
    let mut fields = vec![head, Field { history, ..Field::new(t!("status"), status) }];
    fields.push(Field::new(t!("policy"), policy(model, instance, check)));
    if !check.definition.target.is_empty() {
        fields.push(Field::new(t!("target"), check.definition.target.clone()));
    }
    if !check.notes.is_empty() {
        fields.push(Field::new(t!("notes"), check.notes.clone()));
    }
    let mut lines = check.output.lines();
    match lines.next() {
        Some(first_line) => fields.push(Field::new(t!("output"), first_line.to_owned())),
        // The notes contain the reason, and there is no output.
        None if is_maintenance(&check.id) => {}
        None => fields.push(Field::new(t!("output"), t!("none yet").to_owned())),
    }
    fields.extend(lines.map(|line| Field::new("", line.to_owned())));
    for change in known.into_iter().flat_map(|check| check.history.changes().rev()) {
        let at = format::clock_millis(change.at, model.setup.utc_offset_s);
        fields.push(Field::new(&at, change.to.word()).marked(wording::health_mark(change.to)));
    }
    fields
}

/// The check's definition from the catalog, completed by the node's own agent.
fn definition(model: &Model, instance: &Instance, check: &InstanceCheck) -> CheckDefinition {
    let definition = check.definition.clone();
    match model.cluster.checks.agent_definition(&instance.node, &check.id) {
        Some(from_agent) => definition.or(from_agent),
        None => definition,
    }
}

/// `http, every 10s, timeout 5s, deregisters after 1m critical`, as far as it is known.
pub(super) fn policy(model: &Model, instance: &Instance, check: &InstanceCheck) -> String {
    let CheckDefinition { interval_ms, timeout_ms, ttl_ms, deregister_ms, .. } = definition(model, instance, check);
    let mut parts = Vec::new();
    // `ttl 20s` already implies the type.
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
        "alias" => parts.push(t!("follows another service or node").to_owned()),
        _ if interval_ms.is_none() && ttl_ms.is_none() => {
            parts.push(t!("interval unknown: it is not in the catalog").to_owned())
        }
        _ => {}
    }
    parts.join(", ")
}

/// When the first critical check deregisters the service, if that is known.
pub(super) fn deregistration(model: &Model, instance: &Instance) -> Option<String> {
    let left = |check: &InstanceCheck| {
        let after_us = definition(model, instance, check).deregister_ms?.saturating_mul(1_000);
        let known = model.cluster.checks.find(&instance.node, &check.id).filter(|it| it.health == Health::Critical)?;
        Some(after_us.saturating_sub(model.now.micros_since(known.since?)))
    };
    let soonest = instance.checks.iter().filter(|check| !check.is_node_check).filter_map(left).min()?;
    let left = format::age_whole(soonest);
    let most = DEREGISTRATION_PERIOD_S;
    Some(t!("deregistered in {left} unless it recovers (+ 0-{most}s)", left, most))
}
