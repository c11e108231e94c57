//! Notices a write that hangs, as on a lost NFS mount. Its thread cannot report that, so those who queue lines for it do.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use shared_api::conditions::Kind;
use shared_time::Moment;

use crate::{clock, conditions};

const WRITE_TIME_MAX: Duration = Duration::from_secs(5);

pub struct WriteWatch {
    /// The subject of the condition.
    output: String,
    writing_since: Mutex<Option<Moment>>,
    is_reported: AtomicBool,
}

impl WriteWatch {
    pub fn new(output: &str) -> Self {
        Self { output: output.to_owned(), writing_since: Mutex::default(), is_reported: AtomicBool::default() }
    }

    /// Runs a write on the output's own thread.
    pub fn during<T>(&self, write: impl FnOnce() -> T) -> T {
        *self.writing_since.lock() = Some(clock::now());
        let outcome = write();
        *self.writing_since.lock() = None;
        if self.is_reported.swap(false, Ordering::Relaxed) {
            conditions::clear(Kind::WriteFailed, &self.output);
        }
        outcome
    }

    /// Sets the condition if the current write hangs.
    pub fn check(&self) {
        // The lock is held, so that the write cannot end before the condition is set.
        let since = self.writing_since.lock();
        let hangs = since.is_some_and(|since| clock::now().since(since) > WRITE_TIME_MAX);
        if hangs && !self.is_reported.swap(true, Ordering::Relaxed) {
            conditions::set(Kind::WriteFailed, &self.output, || {
                "a write hangs, so further lines may be lost".to_owned()
            });
        }
    }
}
