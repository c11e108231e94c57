//! Why a lock or a semaphore was not acquired, released or removed, with the texts of Consul's client.

#[derive(Debug, thiserror::Error)]
pub(super) enum LockError {
    /// A request to the agent failed. If it was a write, it may still have taken effect.
    #[error("failed to {action}: {cause}")]
    Request { action: &'static str, cause: shared_client::Error },
    /// The agent did not answer in time, so the outcome of the operation is unknown.
    #[error("the agent does not respond")]
    Timeout,
    #[error("Existing key does not match lock use")]
    NotLock,
    #[error("Existing key does not match semaphore use")]
    NotSemaphore,
    #[error("lock decoding failed: {0}")]
    InvalidSemaphore(serde_json::Error),
    #[error("semaphore limit conflict (lock: {stored}, local: {local})")]
    LimitConflict { stored: i64, local: i64 },
    #[error("failed to make contender entry: its key is locked")]
    ContenderLocked,
}

impl LockError {
    /// Returns a function for `map_err` that wraps the error of the request for `action`.
    pub(super) fn request(action: &'static str) -> impl Fn(shared_client::Error) -> Self {
        move |cause| Self::Request { action, cause }
    }
}
