//! PURE: converts the times of log entries to this server's monotonic clock, whatever the leaders' wall clocks show.
//!
//! A leader knows when it has proposed an entry. A follower goes by the entry of the term that reached it quickest.

use agent_runtime::arrival::Arrival;
use shared_time::WallTime;

/// Two clocks drift apart by at most one part in this many.
const DRIFT_PARTS: i64 = 1_000;

/// One instant on both clocks of this server.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Now {
    pub(crate) monotonic: Arrival,
    pub(crate) wall: WallTime,
}

impl Now {
    /// Converts by the wall clock, for an entry that this process has not seen in time.
    pub(super) fn by_wall_clock(self, at: WallTime) -> Arrival {
        let age = self.wall.micros().saturating_sub(at.micros()).max(0);
        Arrival(self.monotonic.0 - age)
    }
}

#[derive(Default)]
pub(super) struct LogClock {
    /// The latest term in which this process has proposed an entry, and the sample of that entry.
    proposed: Option<(u64, Sample)>,
    /// The latest term of another leader, and the sample of its last entry.
    followed: Option<(u64, Sample)>,
}

/// A time of the log, and the same instant on this server's clock.
#[derive(Clone, Copy)]
struct Sample {
    at: WallTime,
    here: Arrival,
}

impl Sample {
    fn convert(self, at: WallTime) -> Arrival {
        Arrival(self.here.0.saturating_add(at.micros().saturating_sub(self.at.micros())))
    }
}

impl LogClock {
    pub(super) fn note_proposal(&mut self, term: u64, at: WallTime, now: Arrival) {
        self.proposed = Some((term, Sample { at, here: now }));
    }

    pub(super) fn has_led(&self, term: u64) -> bool {
        self.proposed.is_some_and(|(led, _)| led == term)
    }

    /// Returns when an entry that is applied `now` was proposed.
    pub(super) fn convert(&mut self, term: u64, at: WallTime, now: Now) -> Arrival {
        if let Some((_, sample)) = self.proposed.filter(|(led, _)| *led == term) {
            return sample.convert(at).min(now.monotonic);
        }
        let by_wall_clock = now.by_wall_clock(at);
        let is_from_before_start = by_wall_clock < Arrival(0);
        let here = match self.followed {
            _ if is_from_before_start => by_wall_clock,
            // The time of a log that is ahead of its leader's wall clock stands still, and tells nothing.
            Some((known, last)) if known == term && last.at != at => {
                let drift = at.micros().saturating_sub(last.at.micros()) / DRIFT_PARTS;
                Arrival(last.convert(at).0.saturating_add(drift)).min(now.monotonic)
            }
            _ => now.monotonic,
        };
        self.followed = Some((term, Sample { at, here }));
        here
    }
}
