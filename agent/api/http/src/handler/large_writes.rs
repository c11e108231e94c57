//! Paces large writes, since all other writes of the cluster wait behind them in the Raft log.
//!
//! Only a small window of them is on its way at a time. A write that lasts leaves the window, so that neither an outage
//! nor a slow link makes the writes wait for each other. The limit of their memory then remains.

use std::time::Duration;

use agent_runtime::limits::LARGE_VALUES;
use agent_runtime::turns::Turns;
use futures_util::future::BoxFuture;
use tokio::sync::Semaphore;
use tokio::time::timeout;

use super::error::Error;

/// Writes up to this size never wait.
const SMALL_BYTES: usize = 64 << 10;
/// Two values of the largest default size, so that one travels while the other is synced.
const WINDOW_BYTES: u32 = 1 << 20;
const WINDOW_TIME_MAX: Duration = Duration::from_millis(100);

pub(crate) struct LargeWrites {
    memory: Turns,
    window: Semaphore,
}

impl Default for LargeWrites {
    fn default() -> Self {
        Self { memory: Turns::new(&LARGE_VALUES), window: Semaphore::new(WINDOW_BYTES as usize) }
    }
}

impl LargeWrites {
    /// Runs a write of so many bytes in its turn.
    pub(crate) async fn pace<T>(&self, bytes: usize, mut write: BoxFuture<'_, T>) -> Result<T, Error> {
        if bytes <= SMALL_BYTES {
            return Ok(write.await);
        }
        let _memory = self.memory.take(bytes).await.map_err(Error::no_memory)?;
        let share = self.window.acquire_many(u32::try_from(bytes).unwrap_or(u32::MAX).min(WINDOW_BYTES)).await;
        let early = timeout(WINDOW_TIME_MAX, &mut write).await;
        drop(share);
        match early {
            Ok(result) => Ok(result),
            Err(_) => Ok(write.await),
        }
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;
    use futures_util::future::join_all;
    use tokio::time::{Instant, sleep};

    use super::*;

    /// Begins `count` writes at once, and compares the time until all have ended.
    async fn check(count: usize, kib: usize, each_ms: u64, expected_ms: u64) {
        let writes = LargeWrites::default();
        let began = Instant::now();
        let write = || async move { sleep(Duration::from_millis(each_ms)).await }.boxed();
        let results = join_all((0..count).map(|_| writes.pace(kib << 10, write()))).await;
        assert!(results.iter().all(Result::is_ok));
        assert_eq!(began.elapsed(), Duration::from_millis(expected_ms), "{count} writes of {kib} KiB");
    }

    #[tokio::test(start_paused = true)]
    async fn quick_large_writes_share_the_window_and_small_ones_never_wait() {
        check(200, 64, 10, 10).await;
        check(200, 128, 10, 250).await;
        check(200, 512, 10, 1_000).await;
        check(3, 20_000, 10, 30).await;
    }

    #[tokio::test(start_paused = true)]
    async fn writes_that_last_overlap_as_far_as_their_memory_allows() {
        check(32, 512, 7_000, 8_500).await;
        check(33, 512, 7_000, 14_000).await;
    }
}
