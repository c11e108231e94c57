//! Reports widened timeouts in the log, the metrics and the published state. `observer` calls it.

use shared_events::{SlowestServer, WidenedTiming};
use shared_time::millis;

use super::observations::Observations;

/// Returns the value to publish. It stays `reported` while the measurements only jitter, since each change is an event.
pub(super) fn update(reported: Option<&WidenedTiming>, observed: &Observations) -> Option<Box<WidenedTiming>> {
    metrics::gauge!("quorate.raft.lease").set(millis(observed.timing.current().lease()) as f64);
    let current = observed.timing.widened(&observed.peers);
    match (reported, &current) {
        (Some(old), Some(new)) if is_similar(old, new) => return Some(Box::new(old.clone())),
        (None, Some(new)) => tracing::info!(
            target: "agent.server.raft",
            { round_trip = %describe(new.round_trip.as_ref()), sync = %describe(new.sync.as_ref()) },
            "widened the Raft timeouts for a slow link or disk"
        ),
        (Some(_), None) => tracing::info!(target: "agent.server.raft", "the Raft timeouts are back to normal"),
        _ => {}
    }
    current.map(Box::new)
}

fn is_similar(old: &WidenedTiming, new: &WidenedTiming) -> bool {
    let is_close = |old: &Option<SlowestServer>, new: &Option<SlowestServer>| match (old, new) {
        (Some(old), Some(new)) => old.server == new.server && old.ms.abs_diff(new.ms) <= old.ms / 5,
        _ => old == new,
    };
    is_close(&old.round_trip, &new.round_trip) && is_close(&old.sync, &new.sync)
}

fn describe(cause: Option<&SlowestServer>) -> String {
    cause.map_or_else(|| "normal".to_owned(), |cause| format!("{}ms ({})", cause.ms, cause.server))
}
