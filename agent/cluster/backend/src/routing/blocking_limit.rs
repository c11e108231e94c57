//! Limits the blocking queries that other servers hold for this agent, since a connection carries only so many calls.
//!
//! A query beyond the limit is not refused: it polls until it gets a slot, and so only learns of a change later.

use std::time::Duration;

use agent_runtime::limits::Limit;
use tokio::sync::{Semaphore, SemaphorePermit};

/// The time between two polls of a query, for which it keeps its slot.
pub(super) const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// The most queries that poll at a time. Further ones wait their turn.
const POLLING_MAX: usize = 1_024;

pub(super) struct BlockingLimit {
    limit: &'static Limit,
    held: Semaphore,
    polling: Semaphore,
    /// The name of the metric that counts the polls.
    counter: &'static str,
}

/// The right to one attempt at a blocking query.
pub(super) struct Slot<'a> {
    /// The server must answer at once, instead of holding the query.
    pub(super) is_poll: bool,
    _permit: SemaphorePermit<'a>,
}

impl BlockingLimit {
    pub(super) fn new(limit: &'static Limit, counter: &'static str) -> Self {
        Self { limit, held: Semaphore::new(limit.max()), polling: Semaphore::new(POLLING_MAX), counter }
    }

    pub(super) async fn slot(&self) -> Slot<'_> {
        if let Ok(_permit) = self.held.try_acquire() {
            return Slot { is_poll: false, _permit };
        }
        self.limit.reached();
        metrics::counter!(self.counter).increment(1);
        Slot { is_poll: true, _permit: self.polling.acquire().await.expect("the semaphore is never closed") }
    }
}
