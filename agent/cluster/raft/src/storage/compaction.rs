//! Triggers snapshots, so that the log can be purged. As Consul: every `raft_snapshot_interval`, up to twice that, if
//! `raft_snapshot_threshold` entries were applied since the last one. Beyond Consul, a log that grows fast gets one at
//! once, which bounds it in memory and on disk. A snapshot that cannot be written is tried again.
//! On a disk with little free space, it also takes snapshots and purges as `log::usage` decides.

use std::sync::Arc;
use std::time::Duration;

use agent_runtime::clock;
use agent_runtime::tasks::Tasks;
use openraft::async_runtime::WatchReceiver as _;
use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};
use shared_events::RaftState;
use tokio::sync::watch;
use tokio::time::timeout;

use super::OpenRaft;
use super::log::{Coverage, LogStore};
use super::snapshot::Snapshots;
use crate::Retention;

/// A snapshot is due at once after this many times the threshold.
const THRESHOLD_FACTOR: u64 = 8;
/// A snapshot is due at once when the log has this many bytes, and is also larger than the last snapshot. The second
/// condition is there because the cost of writing a snapshot grows with its size.
const LOG_BYTES_MAX: u64 = 256 << 20;
/// Like [`LOG_BYTES_MAX`], for a server without a data directory, whose log is in memory.
const LOG_BYTES_MAX_IN_MEMORY: u64 = 16 << 20;
/// The shortest interval between two checks for a snapshot, however short the configured one is.
const INTERVAL_MIN: Duration = Duration::from_millis(100);
/// The pause before a snapshot that is to make room is triggered again, unless a segment was deleted meanwhile.
const RETRY_INTERVAL: Duration = Duration::from_secs(5);

/// When a snapshot is due.
#[derive(Clone, Copy, Debug)]
struct Policy {
    threshold: u64,
    log_bytes_max: u64,
}

/// The log since the last snapshot.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Growth {
    pub(crate) entries: u64,
    pub(crate) log_bytes: u64,
    pub(crate) snapshot_bytes: u64,
}

impl Policy {
    fn new(threshold: u64, in_memory: bool) -> Self {
        let log_bytes_max = if in_memory { LOG_BYTES_MAX_IN_MEMORY } else { LOG_BYTES_MAX };
        Self { threshold: threshold.max(1), log_bytes_max }
    }

    /// Whether a snapshot is due at the end of an interval.
    fn is_due(&self, growth: Growth) -> bool {
        growth.entries >= self.threshold
    }

    fn is_due_at_once(&self, growth: Growth) -> bool {
        growth.entries >= self.threshold.saturating_mul(THRESHOLD_FACTOR)
            || (growth.entries > 0 && growth.log_bytes >= self.log_bytes_max.max(growth.snapshot_bytes))
    }
}

pub(crate) struct Compaction {
    pub(crate) retention: watch::Receiver<Retention>,
    pub(crate) is_in_memory: bool,
    /// Seeds the random part of the interval, which keeps servers from writing their snapshots at the same time.
    pub(crate) seed: u64,
    pub(crate) core: OpenRaft,
    pub(crate) log: LogStore,
    pub(crate) snapshots: Arc<Snapshots>,
    pub(crate) state: watch::Receiver<RaftState>,
}

impl Compaction {
    /// Runs until `tasks` end.
    pub(crate) fn start(self, tasks: &Tasks) {
        let end = tasks.token();
        tasks.spawn("raft-snapshots", async move {
            end.run_until_cancelled(async { tokio::join!(self.run(), self.make_room()) }).await;
        });
    }

    /// Keeps the log smaller than the free space of its disk, until Raft has stopped. This overrides `trailing_logs`,
    /// and the reach of the log to the older snapshot.
    async fn make_room(&self) {
        let mut usages = self.log.usage();
        let mut state = self.state.clone();
        let mut last_attempt = None;
        loop {
            let usage = usages.borrow_and_update().clone();
            let (snapshot, applied) = self.progress();
            // The errors here say that Raft has stopped, which `state` shows next.
            if let Some(upto) = usage.purge_point(snapshot).and_then(|index| self.log.stamp(index)) {
                // openraft then sends a snapshot instead of these entries. It postpones its own purge while a silent
                // follower may need them, and does not resume that after losing the leadership.
                let _ = self.core.trigger().purge_log(upto.id.index).await;
                let _ = self.log.purge_now(upto.id).await;
            }
            let attempt = (snapshot.last, usage.oldest());
            let is_repeated = last_attempt.is_some_and(|(last, until)| last == attempt && clock::now() < until);
            if usage.is_snapshot_due(snapshot, applied) && !is_repeated {
                last_attempt = Some((attempt, clock::now() + RETRY_INTERVAL));
                let _ = self.core.trigger().snapshot().await;
            }
            let changed = tokio::select! {
                biased;
                changed = state.changed() => changed,
                changed = usages.changed() => changed,
            };
            if changed.is_err() {
                return;
            }
        }
    }

    /// The newest snapshot and the last applied index. They are openraft's, since `state` lags behind fast writes.
    fn progress(&self) -> (Coverage, Option<u64>) {
        let bytes = self.snapshots.newest().map_or(0, |body| body.size());
        let metrics = self.core.metrics();
        let metrics = metrics.borrow_watched();
        (Coverage { last: metrics.snapshot.map(|id| id.index), bytes }, metrics.last_applied.map(|id| id.index))
    }

    async fn run(&self) {
        let mut retention = self.retention.clone();
        loop {
            let current = *retention.borrow_and_update();
            tokio::select! {
                biased;
                () = self.run_with(current) => return,
                Ok(()) = retention.changed() => {}
            }
        }
    }

    /// Triggers snapshots by these settings until Raft has stopped.
    async fn run_with(&self, retention: Retention) {
        let mut rng = SmallRng::seed_from_u64(self.seed);
        let policy = Policy::new(retention.snapshot_threshold, self.is_in_memory);
        let interval = retention.snapshot_interval.max(INTERVAL_MIN);
        let mut state = self.state.clone();
        let is_due_at_once = |state: &RaftState| policy.is_due_at_once(self.growth(state));
        loop {
            let wait = interval.mul_f64(rng.random_range(1.0..2.0));
            let at_once = match timeout(wait, state.wait_for(is_due_at_once)).await {
                Ok(Ok(_)) => true,
                Ok(Err(_)) => return,
                Err(_) => false,
            };
            let before = state.borrow().clone();
            if !at_once && !policy.is_due(self.growth(&before)) {
                continue;
            }
            // An error says that Raft has stopped, which `state` shows next.
            let _ = self.core.trigger().snapshot().await;
            // The wait has a limit, because a failed snapshot does not change `state`. The loop then tries again.
            let _ = timeout(interval, state.wait_for(|state| state.snapshot > before.snapshot)).await;
        }
    }

    fn growth(&self, state: &RaftState) -> Growth {
        let (snapshot, _) = self.progress();
        let from = state.snapshot.max(snapshot.last.map_or(0, |last| last + 1));
        Growth {
            entries: state.applied.saturating_sub(from),
            log_bytes: self.log.bytes_from(from),
            snapshot_bytes: snapshot.bytes,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[track_caller]
    fn check(entries: u64, log_mib: u64, snapshot_mib: u64, at_interval: bool, at_once: bool) {
        let policy = Policy::new(1_000, false);
        let growth = Growth { entries, log_bytes: log_mib << 20, snapshot_bytes: snapshot_mib << 20 };
        assert_eq!((policy.is_due(growth), policy.is_due_at_once(growth)), (at_interval, at_once), "{growth:?}");
    }

    #[test]
    fn a_snapshot_is_due_by_entries_at_an_interval_and_at_once_after_many_more() {
        check(0, 0, 0, false, false);
        check(999, 1, 0, false, false);
        check(1_000, 1, 0, true, false);
        check(7_999, 1, 0, true, false);
        check(8_000, 1, 0, true, true);
        check(10, 255, 0, false, false);
        check(10, 256, 0, false, true);
        check(10, 256, 300, false, false);
        check(10, 300, 300, false, true);
        check(0, 300, 0, false, false);
    }

    #[test]
    fn a_log_in_memory_has_a_lower_limit_and_a_threshold_of_0_counts_as_1() {
        let growth = |entries, mib: u64| Growth { entries, log_bytes: mib << 20, snapshot_bytes: 0 };
        assert!(Policy::new(1_000, true).is_due_at_once(growth(10, 16)));
        assert!(!Policy::new(0, false).is_due(growth(0, 0)));
        assert!(Policy::new(0, false).is_due(growth(1, 0)));
    }
}
