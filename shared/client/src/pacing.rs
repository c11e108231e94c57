//! Limits how many requests are in flight, so that they share a few connections: an agent accepts only 200 from one
//! address.
//!
//! A request holds its permit only for a short turn, so requests that hang, as they do without a leader, cannot hold up
//! the others.

use std::pin::pin;
use std::time::Duration;

use tokio::sync::Semaphore;
use tokio::time::timeout;

const TURNS: usize = 6;
/// The longest time that a request holds its permit: far above the response time of an agent in the same network.
const TURN: Duration = Duration::from_millis(100);

#[derive(Debug)]
pub(super) struct Pacing(Semaphore);

impl Pacing {
    pub(super) fn new() -> Self {
        Self(Semaphore::new(TURNS))
    }

    /// Waits for a permit, and then runs the request. The permit is released when the request ends, or after [`TURN`].
    pub(super) async fn run<T>(&self, request: impl Future<Output = T>) -> T {
        let mut request = pin!(request);
        let turn = self.0.acquire().await;
        if let Ok(response) = timeout(TURN, &mut request).await {
            return response;
        }
        drop(turn);
        request.await
    }
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use futures_util::FutureExt;
    use futures_util::future::join_all;
    use tokio::sync::Barrier;

    use super::*;

    #[tokio::test]
    async fn requests_wait_for_a_turn_but_not_for_those_that_hang() {
        let pacing = Pacing::new();
        let begun = Cell::new(0);
        // No request ends before all have begun.
        let barrier = Barrier::new(TURNS + 1);
        let request = || async {
            begun.set(begun.get() + 1);
            barrier.wait().await;
        };
        let mut all = join_all((0..=TURNS).map(|_| pacing.run(request())));
        assert!((&mut all).now_or_never().is_none());
        assert_eq!(begun.get(), TURNS);
        timeout(Duration::from_secs(60), all).await.expect("the last one gets a turn");
    }
}
