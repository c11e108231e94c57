//! Waits for a state, never for time to pass.

use std::fmt::Debug;
use std::time::{Duration, Instant};

/// The time limit of a wait. It is far above what a busy machine needs, so only a failing test waits this long.
const LIMIT: Duration = Duration::from_secs(60);
const PAUSE: Duration = Duration::from_millis(10);
/// The longest pause between two tries. The pause doubles up to this, because rapid requests take the CPU from the
/// agents that a test waits for.
const PAUSE_MAX: Duration = Duration::from_millis(100);

/// Repeats `ask` until `good` accepts the result, and returns it. A time-out panics with the last result.
#[track_caller]
pub fn eventually<T: Debug>(what: &str, ask: impl FnMut() -> T, good: impl Fn(&T) -> bool) -> T {
    within(LIMIT, what, ask, good)
}

/// Like `eventually`, with a given time limit, for steps that take long by design.
#[track_caller]
#[expect(clippy::disallowed_methods, reason = "a test has to stop waiting")]
pub fn within<T: Debug>(limit: Duration, what: &str, mut ask: impl FnMut() -> T, good: impl Fn(&T) -> bool) -> T {
    let start = Instant::now();
    let mut pause = PAUSE;
    loop {
        let seen = ask();
        if good(&seen) {
            return seen;
        }
        assert!(start.elapsed() < limit, "{what}: not within {limit:?}, last seen: {seen:?}");
        std::thread::sleep(pause);
        pause = PAUSE_MAX.min(pause * 2);
    }
}

/// Repeats `ask` for this time; the condition must hold throughout.
#[track_caller]
#[expect(clippy::disallowed_methods, reason = "what must not happen is waited for in vain")]
pub fn throughout<T: Debug>(span: Duration, what: &str, mut ask: impl FnMut() -> T, good: impl Fn(&T) -> bool) {
    let start = Instant::now();
    while start.elapsed() < span {
        let seen = ask();
        assert!(good(&seen), "{what}: no longer after {:?}: {seen:?}", start.elapsed());
        std::thread::sleep(PAUSE * 50);
    }
}
