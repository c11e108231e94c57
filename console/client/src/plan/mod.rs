//! Applies [plans](console_plan) in check-and-set transactions. Knows no screen.

mod cluster;
mod deletion;
pub mod export_file;
mod history;
pub mod job;
pub mod keys;
pub(crate) mod proposal;

use std::ops::ControlFlow;
use std::time::Duration;

use console_plan::Step;
use console_plan::journal::Journal;
use console_plan::object::{Name, State};
use console_plan::transaction::{self, Size};
use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use shared_client::{Error, Failure};
use shared_i18n::t;

use crate::base::job_error::JobError;
use crate::base::write_error::WriteError as ObjectError;

/// The size of the first transaction to try. An agent with lower limits names them in its refusal. The limit in bytes
/// is the size that Raft recommends for a log entry.
const TRANSACTION_MAX: Size = Size { operations: 1_024, bytes: 512 << 10 };
/// The most attempts to send a transaction that gets no response.
const ATTEMPTS_MAX: u32 = 4;
/// The most attempts at the read that finds out whether an unanswered transaction was applied. Their pauses outlast an
/// election with Consul's default timing.
const READS_MAX: u32 = 12;
/// The pause before a retry grows by this much with each attempt.
const PAUSE: Duration = Duration::from_millis(250);

/// The place where the objects of a plan are stored.
pub trait Store: Sync {
    /// Reads the current versions of the objects of these steps, by a consistent read.
    fn read<'a>(&'a self, steps: &'a [Step]) -> BoxFuture<'a, Result<State, JobError>>;

    /// Applies all steps or none, and returns the versions that they left.
    fn write<'a>(&'a self, steps: &'a [Step]) -> BoxFuture<'a, Result<State, WriteError>>;

    /// The size of the first transaction to try.
    fn limit(&self) -> Size {
        TRANSACTION_MAX
    }
}

#[derive(Debug)]
pub enum WriteError {
    /// The transaction was too large, and nothing has changed. The size is the agent's limit, as far as the agent has
    /// named it.
    TooLarge(Size, JobError),
    /// The transaction was refused, or never reached the agent, so nothing has changed.
    Refused(JobError),
    /// The outcome is unknown: the steps may have been applied, or may still be applied later.
    Unknown(JobError),
}

impl WriteError {
    pub fn conflict(name: &Name) -> Self {
        Self::Refused(JobError::Refused(t!("somebody else has changed {key} meanwhile", key = name.text)))
    }

    /// The failed write of the object with this label.
    pub fn of_object(error: ObjectError, label: &str) -> Self {
        let named = JobError::Refused(format!("{label}: {error}"));
        match error {
            // A rate limit is no fault of the object.
            ObjectError::Request(error) if matches!(error.status(), Some(429 | 503)) => error.into(),
            ObjectError::Request(error) => match error.into() {
                Self::Unknown(_) => Self::Unknown(named),
                Self::Refused(_) | Self::TooLarge(..) => Self::Refused(named),
            },
            _ => Self::Refused(named),
        }
    }
}

impl From<Error> for WriteError {
    fn from(error: Error) -> Self {
        match &error {
            Error::Status { code: 413, body } => Self::TooLarge(named_limit(body), error.into()),
            Error::Request {
                failure: Failure::Refused { .. } | Failure::NoSuchHost { .. } | Failure::Unreachable { .. },
                ..
            } => Self::Refused(error.into()),
            Error::Status { code: 500.., .. } | Error::Request { .. } | Error::Decode { .. } => {
                Self::Unknown(error.into())
            }
            _ => Self::Refused(error.into()),
        }
    }
}

/// Applies the rest of a plan, and stops at the first transaction that is refused.
///
/// `progress` is called before each transaction. If it returns `Break`, the result is `Ok` although steps remain.
pub fn apply<'a>(
    store: &'a dyn Store,
    journal: &'a mut Journal,
    progress: &'a mut (dyn FnMut(&Journal) -> ControlFlow<()> + Send),
) -> BoxFuture<'a, Result<(), JobError>> {
    async move {
        let mut limit = store.limit();
        let mut attempts = 0;
        while !journal.rest().is_empty() && progress(journal).is_continue() {
            let steps = transaction::first(journal.rest(), limit);
            let count = steps.len();
            let error = match store.write(steps).await {
                Ok(written) => {
                    journal.confirm(count, &written);
                    attempts = 0;
                    continue;
                }
                Err(WriteError::TooLarge(named, _)) if count > 1 => {
                    limit = transaction::reduced(steps, limit, named);
                    journal.doubt(0);
                    continue;
                }
                // The earlier attempt may have arrived in the meantime, and be the cause of this refusal.
                Err(WriteError::Refused(error)) if !journal.in_doubt().is_empty() => {
                    attempts = ATTEMPTS_MAX;
                    error
                }
                Err(WriteError::TooLarge(_, error) | WriteError::Refused(error)) => return Err(error),
                Err(WriteError::Unknown(error)) => {
                    attempts += 1;
                    error
                }
            };
            journal.doubt(count);
            let Some(current) = read_patiently(store, journal.in_doubt()).await else { return Err(error) };
            if journal.settle(&current) {
                attempts = 0;
            } else if attempts >= ATTEMPTS_MAX {
                return Err(error);
            } else {
                // The request may still be on its way. Sending it again is safe, because its check-and-set indexes let
                // only one of them succeed.
                journal.doubt(count);
                tokio::time::sleep(PAUSE * (attempts - 1)).await;
            }
        }
        Ok(())
    }
    .boxed()
}

/// Reads the objects of these steps, with retries. A response is often lost because of an election, during which reads
/// fail too.
async fn read_patiently(store: &dyn Store, steps: &[Step]) -> Option<State> {
    for attempt in 0..READS_MAX {
        tokio::time::sleep(PAUSE * attempt).await;
        match store.read(steps).await {
            Ok(current) => return Some(current),
            Err(JobError::Request(Error::Status { code: 401 | 403, .. })) => break,
            Err(_) => {}
        }
    }
    None
}

/// The limit that an agent names when it refuses a transaction as too large. Consul: it is only in the text of the
/// response with status 413.
fn named_limit(body: &str) -> Size {
    let number_after = |text: &str, lead: &str| {
        let digits = text.split_once(lead)?.1.split(|c: char| !c.is_ascii_digit()).next()?;
        digits.parse().ok()
    };
    let operations = body.split_once("too many operations").and_then(|(_, rest)| number_after(rest, "> "));
    Size { operations: operations.unwrap_or(usize::MAX), bytes: number_after(body, "max size: ").unwrap_or(usize::MAX) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn limits_are_read_from_the_refusal() {
        for (body, operations, bytes) in [
            ("Transaction contains too many operations (1023 > 64)", 64, usize::MAX),
            ("Request body(1025 bytes) too large, max size: 1024 bytes. See https://", usize::MAX, 1024),
            ("<h1>413 Request Entity Too Large</h1>", usize::MAX, usize::MAX),
        ] {
            assert_eq!(named_limit(body), Size { operations, bytes }, "{body}");
        }
    }
}
