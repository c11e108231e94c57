//! Files that only help, and give their room up to those that the agent needs.
//!
//! Raft counts them as free space and has them removed when its disk is full, so it works as if they did not exist.

use std::io;
use std::sync::{Arc, Weak};

use parking_lot::Mutex;

use crate::scope::PerAgent;

static FILES: PerAgent<Mutex<Option<Weak<dyn Reclaimable>>>> = PerAgent::new(Mutex::default);

pub trait Reclaimable: Send + Sync {
    fn bytes(&self) -> u64;

    /// Removes the least valuable file. False if there is none.
    fn give_up_one(&self) -> bool;
}

/// Offers the room of these files for as long as they are in use elsewhere.
pub fn offer(files: Weak<dyn Reclaimable>) {
    *FILES.lock() = Some(files);
}

/// The room that [`retry`] can make.
pub fn bytes() -> u64 {
    files().map_or(0, |files| files.bytes())
}

/// Repeats a write that finds its disk full, for as long as there is a file to remove. Blocks on the disk.
pub fn retry<T>(mut write: impl FnMut() -> io::Result<T>) -> io::Result<T> {
    loop {
        match write() {
            Err(error) if is_no_space(&error) && files().is_some_and(|files| files.give_up_one()) => {}
            result => return result,
        }
    }
}

/// Whether an operation failed for lack of space, so that a retry may succeed.
pub fn is_no_space(error: &io::Error) -> bool {
    matches!(error.kind(), io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded)
}

fn files() -> Option<Arc<dyn Reclaimable>> {
    FILES.lock().as_ref()?.upgrade()
}
