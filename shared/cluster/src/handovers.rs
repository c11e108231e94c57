//! The handovers of locks, from the list of recent changes, and the rule for when a lock counts as flapping.

use std::collections::BTreeMap;
use std::sync::Arc;

use shared_api::changes::{Change, LockAction, LockChange};
use shared_i18n::t;
use shared_time::WallTime;

use crate::flapping::is_flapping;

const FLAPPING_SPAN_US: i64 = 600_000_000;
/// A lock is busy from this many handovers in ten minutes.
const BUSY_HANDOVERS_MIN: u64 = 10;

/// The histories of locks, by key.
pub type LockHistories = BTreeMap<String, LockHistory>;

/// The changes of one lock, oldest first.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LockHistory(Vec<LockStep>);

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LockStep {
    pub at: WallTime,
    pub lock: Arc<LockChange>,
    /// The times that the lock has gone to another session. Only a comparison of two reads finds more than one.
    handovers: u64,
    /// The earliest time of those handovers.
    first_at: WallTime,
    /// The action of the step before.
    previous: Option<LockAction>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Handovers {
    pub count: u64,
    /// The handovers after a holder has lost the lock, and after one has released it. Of the others, neither is known.
    lost: u64,
    released: u64,
}

/// Collects the changes of locks. They must come oldest first.
pub fn histories<'a>(changes: impl IntoIterator<Item = &'a Change>) -> LockHistories {
    let mut histories = LockHistories::new();
    for change in changes {
        let Some(lock) = &change.lock else { continue };
        let LockHistory(steps) = histories.entry(change.object.id.clone()).or_default();
        let previous = steps.last().map(|step| &step.lock);
        let is_other_holder = previous.is_some_and(|it| it.session_id.is_empty() || it.session_id != lock.session_id);
        let acquisitions = if lock.action == LockAction::Acquired { change.count } else { 0 };
        let previous = previous.map(|it| it.action);
        let handovers = acquisitions.saturating_sub(u64::from(!is_other_holder));
        let lock = Arc::clone(lock);
        steps.push(LockStep { at: change.time, lock, handovers, first_at: change.first_time, previous });
    }
    histories
}

impl LockHistory {
    pub fn steps(&self) -> &[LockStep] {
        &self.0
    }

    pub fn handovers(&self) -> u64 {
        self.0.iter().map(|step| step.handovers).sum()
    }

    /// The handovers of the last ten minutes.
    pub fn recent(&self, now: WallTime) -> Handovers {
        let start = WallTime::from_micros(now.micros().saturating_sub(FLAPPING_SPAN_US));
        let mut total = Handovers::default();
        for step in self.0.iter().rev().take_while(|step| step.at >= start) {
            let count = if step.first_at >= start { step.handovers } else { step.handovers.min(1) };
            total.count += count;
            match step.previous {
                Some(LockAction::Released) => total.released += count,
                Some(LockAction::Acquired | LockAction::Ended) | None => {}
                Some(_) => total.lost += count,
            }
        }
        total
    }

    /// The step in which a session has last acquired the lock.
    pub fn acquisition(&self, session_id: &str) -> Option<&LockStep> {
        let mut acquisitions = self.0.iter().rev().filter(|step| step.lock.action == LockAction::Acquired);
        acquisitions.find(|step| step.lock.session_id == session_id || step.lock.session_id.is_empty())
    }
}

impl Handovers {
    /// Whether holders keep losing the lock, or it is busy and they are not known to release it.
    pub fn is_flapping(self) -> bool {
        is_flapping(usize::try_from(self.lost).unwrap_or(usize::MAX))
            || self.count - self.released >= BUSY_HANDOVERS_MIN
    }

    /// Whether the lock changes hands often, as that of short jobs does by design.
    pub fn is_busy(self) -> bool {
        self.count >= BUSY_HANDOVERS_MIN
    }
}

/// Why a session has lost its lock. `None` if it has not, or the reason is unknown.
pub fn loss_reason(action: LockAction) -> Option<&'static str> {
    match action {
        LockAction::Acquired | LockAction::Released | LockAction::Ended => None,
        LockAction::SessionDestroyed => Some(t!("session destroyed")),
        LockAction::SessionExpired => Some(t!("not renewed in time")),
        LockAction::CheckFailed => Some(t!("a check of the session failed")),
        LockAction::NodeDeregistered => Some(t!("its node was removed")),
    }
}
