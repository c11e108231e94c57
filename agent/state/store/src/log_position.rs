//! The position of a command in the log.

use serde::{Deserialize, Serialize};

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct LogPosition {
    pub(super) index: u64,
    /// The time of the log entry in microseconds.
    pub(super) time: i64,
}
