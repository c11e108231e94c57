//! Limits the memory of request bodies, from their first bytes to the end of their handlers.
//!
//! A body counts the bytes that have arrived, and never waits while those fit. Otherwise it waits for a *turn*, which
//! covers all of its rest. A body with a turn needs nothing more, so bodies that have partly arrived cannot deadlock.
//!
//! Slow senders have a queue of their own, and a body that lasts gives its turn back as soon as its bytes fit again.

#[cfg(test)]
mod tests;

use std::sync::Arc;
use std::time::Duration;

use agent_runtime::limits::{QUICK_BODIES, REQUEST_BODIES, SLOW_BODIES};
use agent_runtime::turns::{Turn, Turns};
use futures_util::FutureExt;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::{Instant, sleep_until};

use super::error::Error;

/// The start of each body is not counted: the limits of connections and of their streams bound it.
const FREE_BYTES: usize = 32 << 10;
/// A body that lasts longer is slow. A turn is reviewed at the same interval.
const QUICK_TIME_MAX: Duration = Duration::from_secs(1);
/// A body keeps a quick turn that it cannot give back only at a pace that uses the turn up within this many reviews.
const QUICK_REVIEWS_MAX: usize = 10;

pub(crate) struct BodyBudget {
    arrived: Arc<Semaphore>,
    /// The part of `arrived` that only takes the bytes of bodies that give back a quick turn.
    spare_bytes: usize,
    quick: Turns,
    slow: Turns,
}

/// The share of one body while it arrives.
pub(crate) struct Claim<'a> {
    budget: &'a BodyBudget,
    began: Instant,
    bytes_max: usize,
    received_bytes: usize,
    counted: Option<OwnedSemaphorePermit>,
    lease: Option<Lease>,
}

struct Lease {
    turn: Turn,
    is_quick: bool,
    review_at: Instant,
    /// The body's received bytes at the last review.
    reviewed_bytes: usize,
}

impl Default for BodyBudget {
    fn default() -> Self {
        Self {
            arrived: Arc::new(Semaphore::new(REQUEST_BODIES.max())),
            spare_bytes: QUICK_BODIES.max(),
            quick: Turns::new(&QUICK_BODIES),
            slow: Turns::new(&SLOW_BODIES),
        }
    }
}

impl BodyBudget {
    /// Begins a body of at most `bytes_max`, which takes nothing yet.
    pub(crate) fn claim(&self, bytes_max: usize) -> Claim<'_> {
        Claim { budget: self, began: Instant::now(), bytes_max, received_bytes: 0, counted: None, lease: None }
    }
}

impl Claim<'_> {
    pub(crate) fn bytes_max(&self) -> usize {
        self.bytes_max
    }

    /// Counts bytes that have arrived, or waits for a turn.
    pub(crate) async fn add(&mut self, bytes: usize) -> Result<(), Error> {
        self.received_bytes += bytes;
        if self.lease.is_some() || self.try_count(self.budget.spare_bytes) {
            return Ok(());
        }
        let is_quick = self.began.elapsed() < QUICK_TIME_MAX;
        let turns = if is_quick { &self.budget.quick } else { &self.budget.slow };
        let turn = turns.take(self.uncounted(self.bytes_max)).await.map_err(Error::no_memory)?;
        let review_at = Instant::now() + QUICK_TIME_MAX;
        self.lease = Some(Lease { turn, is_quick, review_at, reviewed_bytes: self.received_bytes });
        Ok(())
    }

    /// Reviews the body's turn, and returns only if the body is refused. Runs while the caller waits for the sender.
    /// Cancel-safe.
    pub(crate) async fn refusal(&mut self) -> Error {
        while let Some(lease) = &self.lease {
            sleep_until(lease.review_at).boxed().await;
            if let Err(error) = self.review() {
                return error;
            }
        }
        std::future::pending().await
    }

    /// Returns the memory of the complete body.
    pub(crate) fn finish(self) -> impl Iterator<Item = OwnedSemaphorePermit> + use<> {
        self.counted.into_iter().chain(self.lease.map(|lease| lease.turn))
    }

    fn review(&mut self) -> Result<(), Error> {
        let Some(lease) = self.lease.take() else { return Ok(()) };
        if self.try_count(if lease.is_quick { 0 } else { self.budget.spare_bytes }) {
            return Ok(());
        }
        let progress_bytes = self.received_bytes - lease.reviewed_bytes;
        if lease.is_quick && progress_bytes * QUICK_REVIEWS_MAX < lease.turn.num_permits() {
            REQUEST_BODIES.reached();
            return Err(Error::BodyStalled);
        }
        if !lease.is_quick && progress_bytes > 0 {
            self.budget.slow.note_progress();
        }
        let review_at = Instant::now() + QUICK_TIME_MAX;
        self.lease = Some(Lease { review_at, reviewed_bytes: self.received_bytes, ..lease });
        Ok(())
    }

    /// Counts all received bytes, unless that would leave less than `spared_bytes` free.
    fn try_count(&mut self, spared_bytes: usize) -> bool {
        let bytes = self.uncounted(self.received_bytes);
        if bytes == 0 {
            return true;
        }
        if self.budget.arrived.available_permits() < bytes + spared_bytes {
            return false;
        }
        let bytes = u32::try_from(bytes).unwrap_or(u32::MAX);
        let Ok(permit) = Arc::clone(&self.budget.arrived).try_acquire_many_owned(bytes) else { return false };
        match &mut self.counted {
            Some(counted) => counted.merge(permit),
            None => self.counted = Some(permit),
        }
        true
    }

    /// The part of the body's first `bytes` that is neither free nor counted.
    fn uncounted(&self, bytes: usize) -> usize {
        bytes.saturating_sub(FREE_BYTES + self.counted.as_ref().map_or(0, OwnedSemaphorePermit::num_permits))
    }
}
