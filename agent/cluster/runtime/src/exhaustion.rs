//! Records the system calls that fail for lack of disk space or descriptors. Periodic measurements alone would overlook
//! quotas, the limit of the whole system, and a shortage between two measurements.

use std::io;
use std::time::Duration;

use parking_lot::Mutex;
use rustix::io::Errno;
use shared_api::conditions::Kind;
use shared_time::Moment;

use crate::scope::PerAgent;
use crate::{clock, conditions};

/// A shortage is over when nothing has shown it for this long.
const SHORTAGE_TIME: Duration = Duration::from_secs(10);

static FULL_DISK: PerAgent<Mutex<Option<(Moment, io::ErrorKind)>>> = PerAgent::new(Mutex::default);

/// Records the error of a write to the data directory. Returns whether the disk was full.
pub fn note_failed_write(error: &io::Error) -> bool {
    let is_full = matches!(error.kind(), io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded);
    if is_full {
        *FULL_DISK.lock() = Some((clock::now(), error.kind()));
    }
    is_full
}

/// The kind of the error, if a write to the data directory has recently failed for lack of space.
pub fn recent_full_disk() -> Option<io::ErrorKind> {
    let (at, cause) = (*FULL_DISK.lock())?;
    (clock::now().since(at) <= SHORTAGE_TIME).then_some(cause)
}

pub fn lacks_descriptor(error: &io::Error) -> bool {
    matches!(Errno::from_io_error(error), Some(Errno::MFILE | Errno::NFILE))
}

pub fn report_descriptors(evidence: impl Fn() -> String) {
    conditions::hold(Kind::Descriptors, "", SHORTAGE_TIME, evidence);
}
