//! The state that all parts of one agent share: its conditions, log, metrics, permits and list of caches.
//!
//! Every package reports to that state, so it is reached through the thread, as `tracing` and `metrics` do it, and not
//! through an argument of every function. The program has the one scope of its process. A test that runs several agents
//! gives each a scope of its own, which the agent passes on to the threads that it starts.

use std::any::Any;
use std::cell::Cell;
use std::io;
use std::ops::Deref;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicUsize, Ordering};

type Slot = OnceLock<Box<dyn Any + Send + Sync>>;

const SLOTS_PER_BLOCK: usize = 32;

static OF_PROCESS: Slots = Slots::new();
static SLOTS_TOTAL: AtomicUsize = AtomicUsize::new(0);

thread_local! {
    static CURRENT: Cell<Scope> = const { Cell::new(Scope(&OF_PROCESS)) };
}

#[derive(Clone, Copy)]
pub struct Scope(&'static Slots);

/// A list that grows without moving its values.
struct Slots {
    block: [Slot; SLOTS_PER_BLOCK],
    rest: OnceLock<Box<Slots>>,
}

impl Slots {
    const fn new() -> Self {
        Self { block: [const { OnceLock::new() }; _], rest: OnceLock::new() }
    }

    fn at(&self, index: usize) -> &Slot {
        let in_rest = || self.rest.get_or_init(|| Box::new(Self::new())).at(index - SLOTS_PER_BLOCK);
        self.block.get(index).unwrap_or_else(in_rest)
    }
}

impl Scope {
    /// Moves the calling thread into a new scope, whose memory is never freed.
    pub fn enter_new() {
        Self(Box::leak(Box::new(Slots::new()))).enter();
    }

    pub fn current() -> Self {
        CURRENT.get()
    }

    /// Moves the calling thread into this scope.
    pub fn enter(self) {
        CURRENT.set(self);
    }
}

/// Starts a thread in the scope of the caller.
pub fn spawn_thread(name: &str, work: impl FnOnce() + Send + 'static) -> io::Result<()> {
    let scope = Scope::current();
    let run = move || {
        scope.enter();
        work();
    };
    std::thread::Builder::new().name(name.to_owned()).spawn(run).map(drop)
}

/// A static that has a value of its own in each scope, made at its first use there.
pub struct PerAgent<T> {
    index: OnceLock<usize>,
    make: fn() -> T,
}

impl<T> PerAgent<T> {
    pub const fn new(make: fn() -> T) -> Self {
        Self { index: OnceLock::new(), make }
    }
}

impl<T: Any + Send + Sync> Deref for PerAgent<T> {
    type Target = T;

    fn deref(&self) -> &T {
        let index = *self.index.get_or_init(|| SLOTS_TOTAL.fetch_add(1, Ordering::Relaxed));
        let value = Scope::current().0.at(index).get_or_init(|| Box::new((self.make)()));
        // No other static has this index.
        value.downcast_ref().expect("the slot has the type of its static")
    }
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc;

    use super::*;

    #[test]
    fn a_value_is_shared_within_a_scope_and_with_its_threads_only() {
        let counters: &[_] = Vec::from_iter((0..100).map(|_| PerAgent::new(AtomicUsize::default))).leak();
        let count = || counters.iter().map(|counter| counter.fetch_add(1, Ordering::Relaxed)).sum::<usize>();
        assert_eq!(count(), 0);
        Scope::enter_new();
        assert_eq!(count(), 0);
        let (sender, counted) = mpsc::channel();
        spawn_thread("counter", move || sender.send(count()).unwrap()).unwrap();
        assert_eq!(counted.recv(), Ok(100));
    }
}
