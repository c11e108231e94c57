//! Starts the doctor for its screen, and takes the findings.

use shared_cluster::mark::Mark;
use shared_lists::health::Health;
use shared_time::WallTime;

use crate::cluster::Cluster;
use crate::cluster::doctor::ClusterSummary;
use crate::messages::{Diagnosis, Effect, Screen};
use crate::model::Model;

/// Opening the screen repeats an examination that is older than this. No examination runs unasked, since it queries all
/// members.
const OUTDATED_US: u64 = 30_000_000;

pub(crate) fn opened(model: &mut Model) {
    let doctor = &mut model.cluster.doctor;
    let is_old = doctor.last.as_ref().is_none_or(|(at, _)| model.cluster.now.micros_since(*at) > OUTDATED_US);
    doctor.is_wanted = is_old || doctor.is_outdated;
}

fn summary(cluster: &Cluster) -> ClusterSummary {
    ClusterSummary {
        is_live: cluster.is_live(),
        leader: cluster.raft.leader_name().map(str::to_owned),
        members: cluster.members.counts,
        critical_checks: cluster.checks.count(Health::Critical),
        problems: cluster.attention.rows.iter().filter(|row| matches!(row.mark, Mark::Warning | Mark::Failed)).count(),
    }
}

/// Notes whether the last examination is outdated, and starts one that is wanted.
pub(crate) fn examine(model: &mut Model) -> Option<Effect> {
    if model.cluster.doctor.examined.as_ref().is_some_and(|examined| *examined != summary(&model.cluster)) {
        model.cluster.doctor.examined = None;
        model.cluster.doctor.is_outdated = true;
    }
    let is_due = std::mem::take(&mut model.cluster.doctor.is_wanted) && model.place.screen == Screen::Doctor;
    if !is_due || model.cluster.doctor.is_running {
        return None;
    }
    model.cluster.doctor.is_running = true;
    Some(Effect::Examine { agent: model.cluster.active, discover: model.setup.discover })
}

pub(crate) fn examined(model: &mut Model, at: WallTime, diagnosis: Diagnosis) -> bool {
    model.cluster.doctor.last = Some((at, diagnosis));
    model.cluster.doctor.is_running = false;
    model.cluster.doctor.examined = Some(summary(&model.cluster));
    model.cluster.doctor.is_outdated = false;
    model.cluster.doctor.table.invalidate();
    true
}
