//! Finds the status changes in a list of checks that is too large to be written each time, so that a short failure is
//! recorded with its time and output.

use std::collections::HashMap;

use console_ui::messages::check::CheckKey;
use console_ui::messages::polled::Polled;
use shared_api::health::HealthCheck;
use shared_lists::health::Health;
use shared_time::WallTime;

/// The average rate at which changes of checks may be written; `BURST_BYTES` is the most at once. Changes beyond that
/// wait for the next whole list.
const BYTES_PER_SECOND: u64 = 4 << 10;
const BURST_BYTES: u64 = 1 << 20;

#[derive(Debug, Default)]
pub(crate) struct CheckChanges {
    /// The statuses as a reader of the recording knows them.
    written: HashMap<CheckKey, Health>,
    /// The bytes that the rate limit still allowed at the time `changed_at`.
    allowance: u64,
    changed_at: WallTime,
}

impl CheckChanges {
    pub(crate) fn set_written(&mut self, rows: &[HealthCheck]) {
        self.written = statuses(rows);
    }

    /// Returns the status changes of checks since the last written state. `None` if there are none, or if they exceed
    /// the rate limit.
    pub(crate) fn take(&mut self, at: WallTime, rows: &[HealthCheck]) -> Option<Polled> {
        let current = statuses(rows);
        if current == self.written {
            return None;
        }
        let changed = rows.iter().filter(|row| self.written.get(&key(row)) != Some(&Health::parse(&row.status)));
        let removed = self.written.keys().filter(|key| !current.contains_key(key));
        let changes = Polled::CheckChanges { changed: changed.cloned().collect(), removed: removed.cloned().collect() };
        let bytes = u64::try_from(serde_json::to_vec(&changes).ok()?.len()).ok()?;
        let earned = at.micros_since(self.changed_at).saturating_mul(BYTES_PER_SECOND) / 1_000_000;
        let allowance = (self.allowance + earned).min(BURST_BYTES).checked_sub(bytes)?;
        *self = Self { written: current, allowance, changed_at: at };
        Some(changes)
    }
}

fn statuses(rows: &[HealthCheck]) -> HashMap<CheckKey, Health> {
    rows.iter().map(|row| (key(row), Health::parse(&row.status))).collect()
}

fn key(row: &HealthCheck) -> CheckKey {
    (row.node.clone(), row.check_id.clone())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn flapping_checks_stay_within_the_limit() {
        let mut changes = CheckChanges::default();
        let mut bytes = 0;
        for (second, status) in (1_000..1_100).zip(["critical", "passing"].into_iter().cycle()) {
            let row = HealthCheck { status: status.into(), output: "x".repeat(50_000), ..HealthCheck::default() };
            bytes += changes.take(WallTime::from_micros(second * 1_000_000), &[row]).map_or(0, |_| 50_000);
        }
        assert!((BURST_BYTES..BURST_BYTES + 100 * BYTES_PER_SECOND).contains(&bytes), "{bytes}");
    }
}
