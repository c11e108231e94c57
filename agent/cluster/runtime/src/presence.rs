//! Whether the caller of the current task's write still waits for it.
//!
//! A caller that has given up may write a newer value elsewhere, which its earlier write must not replace. Each way into
//! the agent therefore runs its writes with a [`Presence`], and each place that holds a write back consults it.
//!
//! A caller that closes together with its request has not given up: it has half-closed, or wants no answer. Its write
//! gets a *grace* for the first attempt. Nothing is sent after the *cutoff*, which is the end of that grace.

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::{Instant, timeout_at};

/// A close belongs to its request if it is this near to the request's last byte. Time-outs of programs are longer.
const HALF_CLOSE_DELAY_MAX: Duration = Duration::from_millis(100);
/// Enough to resolve a token and to connect to a server.
const GRACE: Duration = Duration::from_secs(1);

tokio::task_local! {
    static CURRENT: Presence;
}

/// The caller of one request. Clones share it.
#[derive(Clone)]
pub struct Presence(Arc<Shared>);

struct Shared {
    state: Mutex<State>,
    changed: Notify,
}

#[derive(Clone, Copy)]
enum State {
    Waiting { heard_at: Instant },
    Gone { at: Instant, cutoff: Instant },
}

/// The error of a write that was held back for good.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the caller has closed its connection, so the write was not sent")]
pub struct CallerGone;

/// Runs the `work` of a caller that is gone once `departure` returns. The work goes on to its end.
pub async fn serve<T>(work: impl Future<Output = T>, departure: impl Future) -> T {
    let caller = Presence::default();
    let mut work = pin!(caller.clone().scope(work));
    // The departure comes first, so that the work cannot act on an event that has arrived together with it.
    tokio::select! {
        biased;
        _ = departure => caller.close(),
        output = &mut work => return output,
    }
    work.await
}

/// The caller that this task works for. None for the agent's own work.
pub fn current() -> Option<Presence> {
    CURRENT.try_with(Presence::clone).ok()
}

/// Fails if nothing may be sent for this task's caller any more.
pub fn check() -> Result<(), CallerGone> {
    if CURRENT.try_with(Presence::is_past_cutoff) == Ok(true) { Err(CallerGone) } else { Ok(()) }
}

/// Records that more of the request of this task's caller has arrived.
pub fn note_progress() {
    let _ = CURRENT.try_with(|caller| {
        let now = Instant::now();
        match &mut *caller.0.state.lock() {
            State::Waiting { heard_at } => *heard_at = now,
            // The kernel reports a close ahead of the bytes that are still unread.
            State::Gone { at, cutoff } if now < *at + HALF_CLOSE_DELAY_MAX => *cutoff = *at + GRACE,
            State::Gone { .. } => {}
        }
    });
}

impl Default for Presence {
    fn default() -> Self {
        let state = Mutex::new(State::Waiting { heard_at: Instant::now() });
        Self(Arc::new(Shared { state, changed: Notify::new() }))
    }
}

impl Presence {
    /// Makes this the [`current`] caller of `work`.
    pub fn scope<F: Future>(self, work: F) -> impl Future<Output = F::Output> {
        CURRENT.scope(self, work)
    }

    /// Records that the caller is gone, and that the cutoff is after `grace`.
    pub fn leave(&self, grace: Duration) {
        let at = Instant::now();
        *self.0.state.lock() = State::Gone { at, cutoff: at + grace.min(GRACE) };
        self.0.changed.notify_waiters();
    }

    pub fn is_gone(&self) -> bool {
        self.cutoff().is_some()
    }

    pub fn is_past_cutoff(&self) -> bool {
        self.cutoff().is_some_and(|cutoff| cutoff <= Instant::now())
    }

    /// Waits until the caller is gone, and returns the rest of the grace.
    pub async fn until_gone(&self) -> Duration {
        loop {
            let changed = self.0.changed.notified();
            match self.cutoff() {
                Some(cutoff) => return cutoff.saturating_duration_since(Instant::now()),
                None => changed.await,
            }
        }
    }

    pub async fn until_cutoff(&self) {
        loop {
            let changed = self.0.changed.notified();
            match self.cutoff() {
                Some(cutoff) if cutoff <= Instant::now() => return,
                Some(cutoff) => drop(timeout_at(cutoff, changed).await),
                None => changed.await,
            }
        }
    }

    fn close(&self) {
        let State::Waiting { heard_at } = *self.0.state.lock() else { return };
        self.leave(if heard_at.elapsed() < HALF_CLOSE_DELAY_MAX { GRACE } else { Duration::ZERO });
    }

    fn cutoff(&self) -> Option<Instant> {
        match *self.0.state.lock() {
            State::Waiting { .. } => None,
            State::Gone { cutoff, .. } => Some(cutoff),
        }
    }
}

#[cfg(test)]
mod tests {
    use tokio::time::sleep;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn only_a_close_beside_the_last_byte_of_the_request_has_a_grace() {
        for (last_byte_ms, closed_ms, cutoff_ms) in
            [(0, 0, 1_000), (0, 50, 1_050), (0, 200, 200), (500, 550, 1_550), (501, 500, 1_500), (900, 500, 900)]
        {
            let start = Instant::now();
            let work = async {
                sleep(Duration::from_millis(last_byte_ms)).await;
                note_progress();
                current().expect("a caller").until_cutoff().await;
                check()
            };
            let checked = serve(work, sleep(Duration::from_millis(closed_ms))).await;
            assert_eq!((start.elapsed().as_millis(), checked), (cutoff_ms, Err(CallerGone)), "closed at {closed_ms}");
        }
        assert_eq!(check(), Ok(()), "the agent's own work has no cutoff");
    }
}
