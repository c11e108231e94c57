//! The position of a command in the log.

use serde::{Deserialize, Serialize};

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct LogPosition {
    pub index: u64,
    /// The time of the log entry in microseconds.
    pub time: i64,
}
