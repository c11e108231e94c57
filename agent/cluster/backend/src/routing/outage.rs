//! The one pause of a client's requests while no server answers. One of them at a time tries again, and all go on at
//! the first answer.
//!
//! A request joins the pause only after it has failed at every server, or if others have, so a failover never waits.

use tokio::sync::{Mutex, Notify};
use tokio::time::{Interval, MissedTickBehavior, interval};

use crate::routing::route::RETRY_PAUSE;

pub(super) struct Outage {
    /// The requests queue for this lock, and its holder waits for the next tick.
    turns: Mutex<Interval>,
    joined: Notify,
    ended: Notify,
}

impl Outage {
    pub(super) fn new() -> Self {
        let mut turns = interval(RETRY_PAUSE);
        turns.set_missed_tick_behavior(MissedTickBehavior::Delay);
        Self { turns: Mutex::new(turns), joined: Notify::new(), ended: Notify::new() }
    }

    pub(super) fn has_waiters(&self) -> bool {
        self.turns.try_lock().is_err()
    }

    /// Returns when it is the caller's turn to try again, or the outage ends.
    pub(super) async fn wait(&self) {
        self.joined.notify_waiters();
        tokio::select! {
            biased;
            () = self.ended.notified() => {}
            _ = async { self.turns.lock().await.tick().await } => {}
        }
    }

    /// Returns when the next request joins the pause.
    pub(super) async fn until_joined(&self) {
        self.joined.notified().await;
    }

    /// Lets all requests go on, because a server has answered or the servers have changed.
    pub(super) fn end(&self) {
        self.ended.notify_waiters();
    }
}

#[cfg(test)]
mod tests {
    use futures_util::stream::FuturesUnordered;
    use futures_util::{FutureExt, StreamExt};
    use tokio::task::unconstrained;
    use tokio::time::sleep;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn one_request_at_a_time_tries_again_and_all_go_on_at_the_end() {
        let outage = Outage::new();
        let mut waiting: FuturesUnordered<_> = (0..100).map(|_| outage.wait()).collect();
        let tried = waiting.by_ref().take_until(sleep(RETRY_PAUSE * 19 / 2)).count().await;
        assert_eq!((tried, outage.has_waiters()), (10, true));
        outage.end();
        let released = std::iter::repeat_with(|| unconstrained(waiting.next()).now_or_never()).take(1_000);
        assert_eq!(released.flatten().flatten().count(), 90);
        assert!(!outage.has_waiters());
    }
}
