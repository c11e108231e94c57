//! The details of an instance. Its failing checks come first.

use shared_cluster::inquiry::Question;
use shared_i18n::t;
use shared_lists::health::Health;
use shared_text::format;

use super::kind::{INSTANCES, mark};
use crate::messages::field::Field;
use crate::messages::instance::{Instance, InstanceCheck};
use crate::messages::object::ObjectRef;
use crate::model::Model;
use crate::model::kind::detail::Detail;
use crate::subjects::answer::kind::question_field;
use crate::subjects::checks;
use crate::subjects::members::kind::node_ref;
use crate::subjects::services::kind::SERVICES;

/// Consul: critical services are deregistered by a task that runs twice a minute.
const DEREGISTRATION_PERIOD_S: u64 = 30;

/// All details of the selected instance.
pub(super) fn of_selected(model: &Model) -> Option<Detail> {
    let instance = model.cluster.instances.selected()?;
    let service = &model.cluster.instances.service;
    let node = &instance.node;
    let mut detail = Detail::new(t!("Instance {id} on {node}", id = instance.id, node), Vec::new());
    let (passing, failing): (Vec<_>, Vec<_>) = instance.checks.iter().partition(|it| it.health == Health::Passing);
    for check in failing {
        detail.extend(checks::detail::excerpt(model, node, check));
        detail.begin_section();
    }
    detail.extend([
        Field::new(t!("node"), format!("{node}  {}", instance.node_address)).linked(node_ref(model, node)),
        Field::new(t!("service"), service).linked(SERVICES.object(service)),
        Field::new("ID", instance.id.clone()),
        Field::new(t!("address"), if instance.has_registration() { instance.host_port() } else { "?".to_owned() }),
        Field::new(t!("status"), instance.status()).marked(mark(instance)),
        Field::new("DNS", instance.in_dns(service)),
    ]);
    if let Some(sidecar) = model.cluster.services.sidecar_of(service) {
        let instances = ObjectRef { scope: sidecar.name.clone(), ..INSTANCES.whole_list() };
        detail.push(Field::new("sidecar", &sidecar.name).linked(instances));
    }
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
    detail.extend(passing.into_iter().map(|check| checks::detail::link(node, check)));
    if instance.checks.is_empty() {
        detail.push(Field::new(t!("checks"), t!("none: the instance counts as passing").to_owned()));
    }
    detail.push(question_field(Question::Dns, service));
    if model.cluster.has_access_control() {
        detail.push(question_field(Question::WhoMay, &format!("service:write {service}")));
    }
    Some(detail)
}

/// A sentence that says how soon a critical check will deregister the instance. `None` if no check will, or the time is
/// unknown.
pub(super) fn deregistration(model: &Model, instance: &Instance) -> Option<String> {
    let left = |check: &InstanceCheck| {
        let after_us = checks::detail::definition(model, &instance.node, check).deregister_ms?.saturating_mul(1_000);
        let known = model.cluster.checks.find(&instance.node, &check.id).filter(|it| it.health == Health::Critical)?;
        Some(after_us.saturating_sub(model.cluster.now.micros_since(known.since?)))
    };
    let soonest = instance.checks.iter().filter(|check| !check.is_node_check).filter_map(left).min()?;
    let left = format::age_whole(soonest);
    let most = DEREGISTRATION_PERIOD_S;
    Some(t!("deregistered in {left} unless it recovers (+ 0-{most}s)", left, most))
}
