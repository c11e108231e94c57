//! The time at which the write of the current task reached its first agent.
//!
//! A caller that has given up may write again elsewhere, and no agent can be sure to notice that it has gone. So each way
//! into the agent runs a write with its [`Arrival`], each hop passes that on as an age, and the leader keeps the order.

use std::time::Duration;

use crate::clock;

tokio::task_local! {
    static CURRENT: Option<Arrival>;
}

/// Microseconds on this agent's monotonic clock; negative before its start. An estimate may be too late, but never
/// too early: a write that seemed older than it is would yield to one that it should replace.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Arrival(pub i64);

impl Arrival {
    pub fn now() -> Self {
        Self(clock::now().micros().cast_signed())
    }

    /// The arrival of a write that had already waited for `age` at this time.
    pub fn earlier_by(self, age: Duration) -> Self {
        Self(self.0.saturating_sub(age.as_micros().try_into().unwrap_or(i64::MAX)))
    }

    /// The time since `earlier`, or zero if that is later.
    pub fn since(self, earlier: Self) -> Duration {
        Duration::from_micros(self.0.saturating_sub(earlier.0).try_into().unwrap_or(0))
    }
}

/// Makes `arrival` the [`current`] one of `work`.
pub fn scope<F: Future>(arrival: Option<Arrival>, work: F) -> impl Future<Output = F::Output> {
    CURRENT.scope(arrival, work)
}

/// Runs the request of a caller, which arrives now.
pub fn of_caller<F: Future>(work: F) -> impl Future<Output = F::Output> {
    scope(Some(Arrival::now()), work)
}

/// None for an agent's own writes, such as those of anti-entropy, which send the current state and repair themselves.
pub fn current() -> Option<Arrival> {
    CURRENT.try_get().ok().flatten()
}
