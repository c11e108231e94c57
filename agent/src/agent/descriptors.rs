//! Raises the limit of open file descriptors. Each connection needs one, and so does each blocking query.

use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

/// The soft limit of open files to use if the hard limit is "unlimited". That happens only on macOS, which refuses an
/// unlimited soft limit; the value is its `OPEN_MAX`.
const OPEN_MAX: u64 = 10_240;

/// Raises the soft limit of open files to the permitted maximum. Returns the old limit, with which script checks are
/// run, or `None` if the limit was not changed.
pub(super) fn raise() -> Option<u64> {
    let was = getrlimit(Resource::Nofile);
    let Some((low, high)) = was.current.zip(was.maximum.or(Some(OPEN_MAX))).filter(|(low, high)| low < high) else {
        let limit = was.current.map_or_else(|| "none".to_owned(), |limit| limit.to_string());
        tracing::info!(target: "agent", limit = %limit, "The limit of open file descriptors is already at its maximum");
        return None;
    };
    match setrlimit(Resource::Nofile, Rlimit { current: Some(high), ..was }) {
        Ok(()) => {
            tracing::info!(target: "agent", was = low, now = high, "Raised the limit of open file descriptors");
            Some(low)
        }
        Err(error) => {
            tracing::warn!(target: "agent", limit = low, error = %error, "cannot raise the limit of open file descriptors");
            None
        }
    }
}
