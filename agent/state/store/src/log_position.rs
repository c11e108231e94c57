//! The position of a command in the log.

#[derive(Clone, Copy, Debug)]
pub(super) struct LogPosition {
    pub(super) index: u64,
    /// The time of the log entry in microseconds.
    pub(super) time: i64,
}
