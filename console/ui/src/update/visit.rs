//! Leaves a datacenter, and returns to it. Meanwhile its [`Cluster`] is kept, as it is while a connection is lost.

use shared_cluster::mark::Mark;
use shared_i18n::t;

use crate::cluster::Cluster;
use crate::cluster::private::Private;
use crate::messages::Effect;
use crate::model::Model;
use crate::model::activity::Activity;
use crate::model::operation::Operations;
use crate::model::task::TaskState;
use crate::observe::log_entries;

/// The part of a model that outlives its connections.
#[derive(Debug)]
pub struct Kept {
    pub cluster: Cluster,
    activity: Activity,
    operations: Operations,
}

/// Ends a model, and returns what is kept of it. No response to a running request will arrive.
pub fn leave(model: Model) -> Kept {
    let Model { mut cluster, mut activity, mut operations, .. } = model;
    let now = cluster.now;
    let text = t!("switched to another datacenter: events here are not read until you return");
    log_entries::console(&mut cluster, now, Mark::Quiet, text.to_owned());
    let unobserved = t!("result unknown: another cluster was opened");
    for id in operations.open().collect::<Vec<_>>() {
        if let Some(operation) = operations.find_mut(id) {
            operation.end(now, Mark::Unknown, unobserved.to_owned());
        }
    }
    if let Some(run) = activity.task.as_mut().filter(|run| !run.has_ended()) {
        run.step(now, Mark::Warning, unobserved.to_owned());
        run.state = TaskState::Ended { at: now, has_failed: true };
    }
    cluster.raft.connection_lost(now);
    cluster.begin_gap(now);
    cluster.doctor.is_running = false;
    cluster.private.keys.reading = None;
    cluster.private.keys.application = None;
    activity.dialog = None;
    activity.forecast = None;
    Kept { cluster, activity, operations }
}

/// Puts a cluster that was left into a new model, whose agents and requests replace the old ones.
pub fn resume(model: &mut Model, kept: Kept) -> Vec<Effect> {
    let Kept { cluster: kept, activity, operations } = kept;
    (model.activity, model.operations) = (activity, operations);
    let new = std::mem::take(&mut model.cluster);
    model.cluster = Cluster {
        now: new.now,
        agents: new.agents,
        active: new.active,
        discovery: new.discovery,
        compare: new.compare,
        private: Private { lookup: new.private.lookup, ..kept.private },
        catalog_watch: new.catalog_watch,
        process_watch: new.process_watch,
        poll_errors: new.poll_errors,
        was_token_asked: new.was_token_asked,
        ..kept
    };
    vec![Effect::LogLevel(model.cluster.event_log.view.level)]
}
