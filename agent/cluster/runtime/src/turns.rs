//! A queue at a [limit](crate::limits). Work waits for as long as the queue moves, however long the queue is.

use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use parking_lot::Mutex;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::{Instant, timeout, timeout_at};

use crate::limits::Limit;

/// Work is refused when nobody has got a turn for this long.
pub const STALL_TIME_MAX: Duration = Duration::from_secs(30);
/// A shorter wait is no reason to report the limit.
const REPORTED_WAIT_MIN: Duration = Duration::from_secs(1);

/// Holds a part of the limit until it is dropped.
pub type Turn = OwnedSemaphorePermit;

pub struct Turns {
    limit: &'static Limit,
    total: usize,
    free: Arc<Semaphore>,
    /// When work that had to wait has last got its turn, or work with a turn has reported progress.
    moved_at: Mutex<Option<Instant>>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the requests before this one have made no progress for {} s", STALL_TIME_MAX.as_secs())]
pub struct Stalled;

impl Turns {
    pub fn new(limit: &'static Limit) -> Self {
        let total = limit.max();
        Self { limit, total, free: Arc::new(Semaphore::new(total)), moved_at: Mutex::default() }
    }

    /// Waits for this much of the limit. An amount above the whole limit counts as that, so that it gets a turn at all.
    pub async fn take(&self, amount: usize) -> Result<Turn, Stalled> {
        let amount = u32::try_from(amount.min(self.total)).unwrap_or(u32::MAX);
        match Arc::clone(&self.free).try_acquire_many_owned(amount) {
            Ok(turn) => Ok(turn),
            Err(_) => self.wait(amount).await,
        }
    }

    /// Lets the queue wait on, since work that has a turn is advancing.
    pub fn note_progress(&self) {
        *self.moved_at.lock() = Some(Instant::now());
    }

    fn wait(&self, amount: u32) -> BoxFuture<'_, Result<Turn, Stalled>> {
        async move {
            let mut counted_from = Instant::now();
            let mut acquire = std::pin::pin!(Arc::clone(&self.free).acquire_many_owned(amount));
            let mut acquired = timeout(REPORTED_WAIT_MIN, &mut acquire).await;
            while acquired.is_err() {
                self.limit.reached();
                counted_from = counted_from.max(self.moved_at.lock().unwrap_or(counted_from));
                let deadline = counted_from + STALL_TIME_MAX;
                if Instant::now() >= deadline {
                    return Err(Stalled);
                }
                acquired = timeout_at(deadline, &mut acquire).await;
            }
            self.note_progress();
            acquired.ok().and_then(Result::ok).ok_or(Stalled)
        }
        .boxed()
    }
}

#[cfg(test)]
mod tests {
    use futures_util::future::join_all;

    use super::*;
    use crate::conditions;
    use crate::limits::REQUEST_BODIES;
    use crate::scope::Scope;

    #[tokio::test(start_paused = true)]
    async fn work_waits_while_the_queue_moves_and_is_refused_when_it_stalls() {
        Scope::enter_new();
        let turns = Turns::new(&REQUEST_BODIES);
        let work = async |time| {
            let _turn = turns.take(usize::MAX).await?;
            tokio::time::sleep(time).await;
            Ok(())
        };
        assert_eq!(join_all([REPORTED_WAIT_MIN / 2; 2].map(work)).await, [Ok(()); 2]);
        assert!(conditions::current().is_empty());
        assert_eq!(join_all([STALL_TIME_MAX / 2; 100].map(work)).await, [Ok(()); 100]);
        assert_eq!(conditions::current()[0].subject, "request-bodies");
        assert_eq!(join_all([STALL_TIME_MAX * 2; 2].map(work)).await, [Ok(()), Err(Stalled)]);
    }
}
