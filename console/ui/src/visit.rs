//! Leaves a datacenter, and returns to it. Meanwhile its [`Cluster`] is kept, as it is while a connection is lost.

use shared_cluster::mark::Mark;
use shared_i18n::t;

use crate::model::Model;
use crate::model::cluster::Cluster;
use crate::model::private::Private;
use crate::model::task::TaskState;
use crate::msg::Effect;
use crate::subjects::events::log_entries;

/// Ends a model, and returns the part that outlives its connections. No response to a running request will arrive.
pub fn leave(mut model: Model) -> Cluster {
    let now = model.now;
    let text = t!("switched to another datacenter: events here are not read until you return");
    log_entries::console(&mut model, now, Mark::Quiet, text.to_owned());
    let mut cluster = model.cluster;
    let unobserved = t!("result unknown: another cluster was opened");
    for id in cluster.operations.open().collect::<Vec<_>>() {
        if let Some(operation) = cluster.operations.find_mut(id) {
            operation.end(now, Mark::Unknown, unobserved.to_owned());
        }
    }
    if let Some(run) = cluster.private.task.as_mut().filter(|run| !run.has_ended()) {
        run.step(now, Mark::Warning, unobserved.to_owned());
        run.state = TaskState::Ended { at: now, has_failed: true };
    }
    cluster.raft.connection_lost(now);
    cluster.checks.gaps.begin(now);
    cluster.doctor.is_running = false;
    cluster.private.keys.reading = None;
    cluster.private.keys.application = None;
    cluster.private.dialog = None;
    cluster
}

/// Puts a cluster that was left into a new model, whose agents and requests replace the old ones.
pub fn resume(model: &mut Model, kept: Cluster) -> Vec<Effect> {
    let new = std::mem::take(&mut model.cluster);
    model.cluster = Cluster {
        agents: new.agents,
        active: new.active,
        discovery: new.discovery,
        compare: new.compare,
        private: Private { lookup: new.private.lookup, forecast: new.private.forecast, ..kept.private },
        catalog_watch: new.catalog_watch,
        process_watch: new.process_watch,
        poll_errors: new.poll_errors,
        was_token_asked: new.was_token_asked,
        ..kept
    };
    vec![Effect::LogLevel(model.cluster.event_log.level)]
}
