//! Limits the tests that keep a core busy to one for each core. More would starve the servers of all running tests,
//! which then hold elections that no test expects.

use std::sync::{Condvar, Mutex, PoisonError};

static RESERVED: Mutex<usize> = Mutex::new(0);
static RELEASED: Condvar = Condvar::new();

/// Waits for a free core and keeps it until the thread of this test ends. Further calls return at once.
pub(crate) fn reserve_core() {
    thread_local!(static CORE: Core = Core::reserve());
    CORE.with(|_| {});
}

struct Core;

impl Core {
    fn reserve() -> Self {
        let cores = std::thread::available_parallelism().map_or(1, usize::from);
        let reserved = RESERVED.lock().unwrap_or_else(PoisonError::into_inner);
        *RELEASED.wait_while(reserved, |reserved| *reserved >= cores).unwrap_or_else(PoisonError::into_inner) += 1;
        Self
    }
}

impl Drop for Core {
    fn drop(&mut self) {
        *RESERVED.lock().unwrap_or_else(PoisonError::into_inner) -= 1;
        RELEASED.notify_one();
    }
}
