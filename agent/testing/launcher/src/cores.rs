//! Limits the tests that keep a core busy to one for each core. More would starve the servers of all running tests,
//! which then hold elections that no test expects.

use std::cell::OnceCell;
use std::sync::{Condvar, Mutex, PoisonError, RwLock, RwLockReadGuard, RwLockWriteGuard};

static MACHINE: RwLock<()> = RwLock::new(());
static RESERVED: Mutex<usize> = Mutex::new(0);
static RELEASED: Condvar = Condvar::new();

thread_local! {
    static SHARED: OnceCell<RwLockReadGuard<'static, ()>> = const { OnceCell::new() };
    static EXCLUSIVE: OnceCell<RwLockWriteGuard<'static, ()>> = const { OnceCell::new() };
}

/// Waits until no other test runs agents. Call this first in a test that needs the whole machine.
pub fn run_alone() {
    EXCLUSIVE.with(|guard| {
        guard.get_or_init(|| MACHINE.write().unwrap_or_else(PoisonError::into_inner));
    });
}

/// Waits until no test runs alone, and then keeps such tests waiting until the thread of this test ends.
pub fn share_machine() {
    // Only a test's own thread, which is named after the test, takes the lock. That covers the threads that the test
    // starts.
    let is_test_thread = std::thread::current().name().is_some_and(|name| name.contains("::"));
    if is_test_thread && EXCLUSIVE.with(|guard| guard.get().is_none()) {
        SHARED.with(|guard| {
            guard.get_or_init(|| MACHINE.read().unwrap_or_else(PoisonError::into_inner));
        });
    }
}

/// Waits for a free core and keeps it until the thread of this test ends. Further calls return at once.
pub fn reserve_core() {
    reserve_cores(1);
}

/// Like [`reserve_core`], for this many cores, or for all cores of a smaller machine.
pub fn reserve_cores(count: usize) {
    thread_local!(static CORES: OnceCell<Cores> = const { OnceCell::new() });
    share_machine();
    CORES.with(|cores| {
        cores.get_or_init(|| Cores::reserve(count));
    });
}

struct Cores(usize);

impl Cores {
    fn reserve(wanted: usize) -> Self {
        let cores = std::thread::available_parallelism().map_or(1, usize::from);
        let count = wanted.min(cores);
        let reserved = RESERVED.lock().unwrap_or_else(PoisonError::into_inner);
        let is_short = |reserved: &mut usize| *reserved + count > cores;
        *RELEASED.wait_while(reserved, is_short).unwrap_or_else(PoisonError::into_inner) += count;
        Self(count)
    }
}

impl Drop for Cores {
    fn drop(&mut self) {
        *RESERVED.lock().unwrap_or_else(PoisonError::into_inner) -= self.0;
        RELEASED.notify_all();
    }
}
