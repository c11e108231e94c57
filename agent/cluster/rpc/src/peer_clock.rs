//! Measures how long a write was on its way, in a stalled connection or at a paused receiver.
//!
//! A write has a [`Stamp`] of its sender's monotonic clock, and the receiver knows the offset of that clock from the
//! quickest writes so far. A write that seems slow proves nothing, since the sender's clock may have stood still with
//! its virtual machine. The receiver then requests that clock, and so learns the delay. A sender that has exited never
//! answers, and the write that its kernel has delivered is not executed.

use std::time::Duration;

use agent_runtime::arrival::{self, Arrival};
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};

/// A write that seems no slower than this counts as having had no delay.
const DELAY_MAX_MICROS: i64 = 50_000;
/// Two clocks drift apart by at most one part in this many.
const DRIFT_PARTS: i64 = 10_000;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Stamp {
    /// The sender's [`reading`] when it sent the write.
    pub(super) sent_micros: i64,
    /// The time for which the write had waited by then.
    pub(super) waited_micros: u64,
}

impl Stamp {
    /// The stamp for sending the current task's write now. None unless it has a caller.
    pub(super) fn of_current() -> Option<Self> {
        let arrival = arrival::current()?;
        let now = Arrival::now();
        Some(Self { sent_micros: now.0, waited_micros: now.since(arrival).as_micros().try_into().ok()? })
    }

    fn arrival(self, sent_at: i64) -> Arrival {
        Arrival(sent_at).earlier_by(Duration::from_micros(self.waited_micros))
    }
}

/// This agent's clock, for a peer that asks.
pub(super) fn reading() -> i64 {
    Arrival::now().0
}

/// The clock of the peer of one connection.
#[derive(Default)]
pub struct PeerClock(Mutex<Option<Offset>>);

/// An upper bound of this agent's clock minus the peer's.
#[derive(Clone, Copy)]
struct Offset {
    micros: i64,
    measured_at: i64,
}

impl Offset {
    fn drift(self, now: i64) -> i64 {
        (now - self.measured_at) / DRIFT_PARTS
    }

    fn highest(self, now: i64) -> i64 {
        self.micros.saturating_add(self.drift(now))
    }

    fn lowest(self, now: i64) -> i64 {
        self.micros.saturating_sub(self.drift(now))
    }
}

impl PeerClock {
    /// Returns the arrival of a write that has just been received. `ask` gets the peer's clock, and runs only for the
    /// first write of a connection and for one that seems delayed. None if the peer does not answer.
    pub async fn arrival(&self, stamp: Stamp, ask: impl Future<Output = Option<i64>>) -> Option<Arrival> {
        let received_at = reading();
        if self.is_prompt(stamp, received_at) {
            return Some(stamp.arrival(received_at));
        }
        let answer = ask.await?;
        Some(self.date(stamp, received_at, answer, reading()))
    }

    fn is_prompt(&self, stamp: Stamp, now: i64) -> bool {
        let Some(offset) = &mut *self.0.lock() else { return false };
        let seen = now.saturating_sub(stamp.sent_micros);
        let delay = seen.saturating_sub(offset.lowest(now));
        if seen <= offset.highest(now) {
            *offset = Offset { micros: seen, measured_at: now };
        }
        delay <= DELAY_MAX_MICROS
    }

    /// Dates a write by the `answer` to a question that was asked at its receipt.
    fn date(&self, stamp: Stamp, received_at: i64, answer: i64, now: i64) -> Arrival {
        let mut offset = self.0.lock();
        // The peer has read its clock after the question. An offset that says otherwise is from before a standstill.
        let lowest = received_at.saturating_sub(answer);
        let known = offset.map(|offset| offset.highest(now)).filter(|known| *known >= lowest);
        let seen = now.saturating_sub(answer).min(received_at.saturating_sub(stamp.sent_micros));
        let micros = known.map_or(seen, |known| known.min(seen));
        *offset = Some(Offset { micros, measured_at: now });
        stamp.arrival(stamp.sent_micros.saturating_add(micros))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each write has, in milliseconds: the sender's clock, the receiver's at the receipt, and the sender's at a
    /// question, whose answer takes 2 ms. Returns the arrival of the last, and whether the sender was asked.
    fn last_arrival(writes: &[(i64, i64, i64)]) -> (i64, bool) {
        let clock = PeerClock::default();
        let receive = |&(sent, received, answer): &(i64, i64, i64)| {
            let stamp = Stamp { sent_micros: sent * 1_000, waited_micros: 100_000 };
            let now = received * 1_000;
            let asks = !clock.is_prompt(stamp, now);
            let arrival = if asks { clock.date(stamp, now, answer * 1_000, now + 2_000) } else { stamp.arrival(now) };
            (arrival.0 / 1_000, asks)
        };
        writes.iter().map(receive).collect::<Vec<_>>().pop().unwrap()
    }

    #[test]
    fn a_delay_counts_only_once_the_senders_clock_has_confirmed_it() {
        let first = (0, 5_001, 2);
        assert_eq!(last_arrival(&[first]), (4_901, true));
        assert_eq!(last_arrival(&[first, (1_000, 6_020, 0)]), (5_920, false), "prompt");
        assert_eq!(last_arrival(&[(0, 8_001, 3_002)]), (4_901, true), "the first write is 3 s late");
        assert_eq!(last_arrival(&[first, (1_000, 9_001, 4_002)]), (5_901, true), "3 s late");
        let standstill = (1_000, 9_001, 1_002);
        assert_eq!(last_arrival(&[first, standstill]), (8_901, true), "the sender's clock has lost 3 s");
        assert_eq!(last_arrival(&[first, standstill, (2_000, 10_001, 0)]), (9_901, false));
        assert!(last_arrival(&[first, (3_600_000, 3_605_001, 3_600_002)]).1, "the clocks may have drifted");
    }
}
