//! Lamport clock: a counter that is always above every value seen from other members.

#[derive(Debug)]
pub(super) struct Lamport(u64);

impl Lamport {
    /// A clock that starts at 1, as serf's does.
    pub(super) fn new() -> Self {
        Self(1)
    }

    pub(super) fn now(&self) -> u64 {
        self.0
    }

    pub(super) fn advance(&mut self) -> u64 {
        self.0 = self.0.saturating_add(1);
        self.0
    }

    /// Moves the clock above `seen`. The name is that of serf's `LamportClock.Witness`.
    pub(super) fn witness(&mut self, seen: u64) {
        if seen >= self.0 {
            self.0 = seen.saturating_add(1);
        }
    }
}
