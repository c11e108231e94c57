//! Limits how often a line is logged whose cause may occur with every packet or request.

use std::time::Duration;

use parking_lot::Mutex;
use shared_time::Moment;

use crate::clock;

const PAUSE: Duration = Duration::from_secs(10);

#[derive(Debug, Default)]
pub struct LogThrottle(Mutex<Option<Moment>>);

impl LogThrottle {
    pub const fn new() -> Self {
        Self(Mutex::new(None))
    }

    /// Whether to log the line now: the first time, and then once in ten seconds.
    pub fn admits(&self) -> bool {
        self.admits_every(PAUSE)
    }

    pub fn admits_every(&self, pause: Duration) -> bool {
        let now = clock::now();
        let mut logged_at = self.0.lock();
        let is_due = logged_at.is_none_or(|at| now.since(at) >= pause);
        if is_due {
            *logged_at = Some(now);
        }
        is_due
    }
}
