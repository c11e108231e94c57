//! Limits the blocking queries that other servers hold for this agent, since a connection carries only so many calls.
//!
//! A query beyond the limit is not refused: it waits for a slot, and so only learns of a change later.

use std::time::Duration;

use agent_runtime::limits::Limit;
use tokio::sync::{Semaphore, SemaphorePermit};
use tokio::time::{Instant, timeout};

use crate::requests::Options;
use crate::routing::deadlines::PROBE_WAIT;

pub(super) struct BlockingLimit {
    limit: &'static Limit,
    slots: Semaphore,
    /// The name of the metric that counts the queries beyond the limit.
    counter: &'static str,
}

impl BlockingLimit {
    pub(super) fn new(limit: &'static Limit, counter: &'static str) -> Self {
        Self { limit, slots: Semaphore::new(limit.max()), counter }
    }

    /// Waits for a slot during the caller's `time_left`, and shortens the `wait` of the attempt to the rest. None: no
    /// slot became free, and the attempt does not block.
    pub(super) async fn slot(
        &self,
        wait: &mut Duration,
        time_left: Duration,
        options: &Options,
    ) -> Option<SemaphorePermit<'_>> {
        if let Ok(slot) = self.slots.try_acquire() {
            return Some(slot);
        }
        self.limit.reached();
        metrics::counter!(self.counter).increment(1);
        let start = Instant::now();
        let slot = timeout(time_left, self.slots.acquire()).await;
        *wait = options.wait(*wait).min(time_left.saturating_sub(start.elapsed())).max(PROBE_WAIT);
        slot.ok()?.ok()
    }
}

#[cfg(test)]
mod tests {
    use agent_runtime::limits::DATACENTER_QUERIES;
    use tokio::time::sleep;

    use super::*;

    const WAIT: Duration = Duration::from_secs(60);

    #[tokio::test(start_paused = true)]
    async fn a_query_beyond_the_limit_waits_for_a_slot_until_its_wait_is_over() {
        for (freed_after, expected) in [(WAIT / 3, (true, 2 * WAIT / 3)), (2 * WAIT, (false, PROBE_WAIT))] {
            let limit = BlockingLimit::new(&DATACENTER_QUERIES, "over_limit");
            let taken = limit.slots.acquire_many(DATACENTER_QUERIES.max() as u32).await;
            let freeing = async {
                sleep(freed_after).await;
                drop(taken);
            };
            let start = Instant::now();
            let asking = async {
                let mut wait = WAIT;
                let slot = limit.slot(&mut wait, WAIT, &Options::default()).await;
                assert_eq!(start.elapsed(), freed_after.min(WAIT));
                assert_eq!((slot.is_some(), wait), expected);
            };
            tokio::join!(freeing, asking);
        }
    }
}
