//! Applies catalog data to the cluster: services, instances and checks.

use std::collections::{BTreeMap, HashSet};
use std::sync::Arc;

use shared_events::{CheckEvent, CheckState};
use shared_time::WallTime;

use super::health_changes;
use crate::cluster::Cluster;
use crate::cluster::checks::Update;
use crate::cluster::instances::arrange;
use crate::messages::check::{Check, CheckDefinition, CheckKey};
use crate::messages::instance::Instance;
use crate::messages::polled::{CheckAges, InstanceEntry, Polled};

pub(crate) fn services(cluster: &mut Cluster, mut services: BTreeMap<String, Vec<String>>) {
    // Sort the tags, which Consul returns in random order.
    services.values_mut().for_each(|tags| tags.sort_unstable());
    cluster.services.replace(services);
    // Store the known instances of the selected service in its row. They may have arrived before the list of service
    // names, and are not requested again.
    if cluster.instances.known && !cluster.is_past {
        cluster.services.set_registrations(&cluster.instances.service, Some(cluster.instances.shared_rows()));
    }
}

/// Stores the instances of a service, and shows those of the selected one.
pub(crate) fn instances(cluster: &mut Cluster, service: &str, rows: Arc<Vec<Instance>>) {
    cluster.services.set_registrations(service, Some(Arc::clone(&rows)));
    if cluster.instances.service == service {
        cluster.instances.replace(rows);
    }
}

pub(crate) fn instance_rows(entries: Vec<InstanceEntry>) -> Arc<Vec<Instance>> {
    arrange(entries.into_iter().map(Instance::from).collect())
}

/// How the checks of these nodes differ from those in the model.
pub(crate) fn check_diff(cluster: &Cluster, nodes: &[String], mut rows: Vec<Arc<Check>>) -> Polled {
    let known = &cluster.checks;
    let present: HashSet<_> = rows.iter().map(|row| (&row.node, &row.id)).collect();
    let removed =
        nodes.iter().flat_map(|node| known.on_node(node)).filter(|old| !present.contains(&(&old.node, &old.id)));
    let removed = removed.map(|old| (old.node.clone(), old.id.clone())).collect();
    rows.retain(|row| !known.find(&row.node, &row.id).is_some_and(|old| old.has_same_report(row)));
    Polled::CheckDiff { changed: rows, removed, total: known.rows().len() }
}

pub(crate) fn apply_check_diff(cluster: &mut Cluster, at: WallTime, mut rows: Vec<Arc<Check>>, removed: &[CheckKey]) {
    change_checks(cluster, at, |Cluster { checks, services, .. }| {
        let was_known = checks.known;
        let Update { changed, outdated, has_health_changed } = checks.update(&mut rows, removed, at);
        // A check of a node counts for each service that has an instance there.
        let has_node_check = rows.iter().chain(&outdated).any(|check| check.service_id.is_empty());
        if !was_known || (has_node_check && has_health_changed) {
            services.recount();
        } else {
            services.update_checks(&outdated, &rows);
        }
        changed
    });
}

pub(crate) fn checks(cluster: &mut Cluster, at: WallTime, rows: Vec<Arc<Check>>) {
    change_checks(cluster, at, |cluster| {
        cluster.services.recount();
        cluster.checks.replace(rows, at)
    });
}

/// `change` returns the checks whose status has changed, with the previous one.
fn change_checks(cluster: &mut Cluster, at: WallTime, change: impl FnOnce(&mut Cluster) -> Vec<(Check, String)>) {
    let drained = Arc::clone(&cluster.checks.maintenance);
    let are_listed = health_changes::are_listed(cluster);
    if are_listed {
        cluster.checks.gaps.cancel();
    }
    let gap_start = cluster.checks.gaps.open_since().filter(|_| cluster.checks.known);
    let changed = change(cluster);
    if cluster.checks.maintenance != drained {
        cluster.members.table.invalidate();
    }
    // Sort the instances again, because they can be ordered by the time of their last change.
    cluster.instances.table.invalidate();
    if !are_listed {
        health_changes::polled(cluster, at, gap_start, &changed);
    }
}

pub(crate) fn check_ages(cluster: &mut Cluster, ages: &CheckAges) {
    cluster.checks.date(ages);
    // Sort the instances again, because they can be ordered by the time of their last change.
    cluster.instances.table.invalidate();
}

/// Stores the definition of a check from an event. Its status comes from the catalog.
pub(crate) fn check_event(cluster: &mut Cluster, node: &str, event: &CheckEvent) {
    let state = event.state();
    let definition = (!matches!(event, CheckEvent::Deregistered(_))).then(|| reported_definition(state));
    cluster.checks.set_agent_definition(node, &state.check_id, definition);
}

/// Stores all check definitions that a node's agent reports.
pub(crate) fn agent_checks(cluster: &mut Cluster, node: &str, checks: &[CheckState]) {
    cluster.checks.clear_agent_definitions(node);
    for state in checks {
        cluster.checks.set_agent_definition(node, &state.check_id, Some(reported_definition(state)));
    }
}

fn reported_definition(state: &CheckState) -> CheckDefinition {
    let CheckState { interval_ms, timeout_ms, ttl_ms, deregister_after_ms, .. } = *state;
    CheckDefinition {
        target: state.target.clone().unwrap_or_default(),
        interval_ms,
        timeout_ms,
        ttl_ms,
        deregister_ms: deregister_after_ms,
    }
}
