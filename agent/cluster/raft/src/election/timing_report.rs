//! Reports widened timeouts in the log, the metrics and the published state. `observer` calls it.

use std::time::Duration;

use shared_events::{SlowestServer, WidenedTiming};
use shared_time::{Moment, millis};

use super::observations::Observations;

/// The log says that the timeouts are normal again only after this long without slowness, so that a link or disk that
/// is slow now and then is logged once.
const NORMAL_AFTER: Duration = Duration::from_secs(300);

#[derive(Debug, PartialEq, Eq)]
enum Line {
    Widened,
    Normal,
}

#[derive(Default)]
pub(super) struct TimingReport {
    /// The last time at which the timeouts were wide. `None` once the log has said that they are normal again.
    wide_at: Option<Moment>,
}

impl TimingReport {
    /// Returns the value to publish. It stays `reported` while the measurements only jitter, since each change is an
    /// event.
    pub(super) fn update(
        &mut self,
        now: Moment,
        reported: Option<&WidenedTiming>,
        observed: &Observations,
    ) -> Option<Box<WidenedTiming>> {
        metrics::gauge!("quorate.raft.lease").set(millis(observed.timing.current().lease()) as f64);
        let current = observed.timing.widened(&observed.peers);
        match (self.line(now, current.is_some()), &current) {
            (Some(Line::Widened), Some(new)) => tracing::info!(
                target: "agent.server.raft",
                { round_trip = %describe(new.round_trip.as_ref()), sync = %describe(new.sync.as_ref()) },
                "widened the Raft timeouts for a slow link or disk"
            ),
            (Some(Line::Normal), _) => tracing::info!(
                target: "agent.server.raft", since = ?NORMAL_AFTER, "the Raft timeouts are back to normal"
            ),
            _ => {}
        }
        current.map(|new| Box::new(reported.filter(|old| is_similar(old, &new)).cloned().unwrap_or(new)))
    }

    fn line(&mut self, now: Moment, is_wide: bool) -> Option<Line> {
        if is_wide {
            self.wide_at.replace(now).is_none().then_some(Line::Widened)
        } else {
            self.wide_at.take_if(|at| now.since(*at) >= NORMAL_AFTER).map(|_| Line::Normal)
        }
    }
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn timeouts_that_widen_again_and_again_are_logged_as_one_episode() {
        let mut report = TimingReport::default();
        let is_wide = |second: u64| (second < 2_400 && second % 12 >= 6) || second == 3_000;
        let line = |second| Some((second, report.line(Moment::from_micros(second * 1_000_000), is_wide(second))?));
        let lines: Vec<_> = (0..3_100).filter_map(line).collect();
        assert_eq!(lines, [(6, Line::Widened), (2_699, Line::Normal), (3_000, Line::Widened)]);
    }
}
