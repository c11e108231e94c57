//! Handlers that are programs. Such a handler reads the value from standard input and its index from `CONSUL_INDEX`.

use std::time::Duration;

use agent_runtime::output_tail::Tail;
use agent_runtime::subprocess::{self, Program, check_exit};
use bytes::Bytes;
use tokio::sync::{Semaphore, SemaphorePermit};
use tokio::time::{sleep, timeout};
use tokio_util::sync::CancellationToken;

/// The most programs that start at the same time, as when an agent with many watches starts. Others wait.
const STARTING_MAX: usize = 16;
/// A program counts as starting for at most this long, so that hanging ones do not delay others.
const STARTING_TIME: Duration = Duration::from_secs(2);
/// How long a program has to end once it was asked to. Then it is killed.
const TERMINATION_TIME: Duration = Duration::from_secs(2);

#[derive(Debug, thiserror::Error)]
pub(super) enum ProgramError {
    #[error(transparent)]
    Failed(#[from] subprocess::Error),
    #[error("timed out after {}", shared_go::duration::format(*.0))]
    Timeout(Duration),
    /// The agent is shutting down, so the program was terminated or not started.
    #[error("the agent ends")]
    Shutdown,
}

pub(super) struct Programs {
    descriptors: Option<u64>,
    starting: Semaphore,
}

impl Programs {
    pub(super) fn new(descriptors: Option<u64>) -> Self {
        Self { descriptors, starting: Semaphore::new(STARTING_MAX) }
    }

    pub(super) async fn run(
        &self,
        words: &[String],
        limit: Duration,
        index: u64,
        input: Bytes,
        tail: &mut Tail,
        end: &CancellationToken,
    ) -> Result<(), ProgramError> {
        let permit = self.permit().await;
        if end.is_cancelled() {
            return Err(ProgramError::Shutdown);
        }
        let environment = [("CONSUL_INDEX", index.to_string())];
        let mut program = Program { words, environment: &environment, input, descriptors: self.descriptors }.start()?;
        let unfinished = {
            let mut ended = std::pin::pin!(program.ended(tail));
            let mut deadline = std::pin::pin!(sleep(limit));
            let mut permit = Some(permit);
            loop {
                tokio::select! {
                    ended = &mut ended => return Ok(check_exit(ended)?),
                    () = &mut deadline => break ProgramError::Timeout(limit),
                    () = end.cancelled() => break ProgramError::Shutdown,
                    () = sleep(STARTING_TIME), if permit.is_some() => permit = None,
                }
            }
        };
        program.terminate();
        // If the program does not end in time, dropping it kills it and its children.
        let _ = timeout(TERMINATION_TIME, program.ended(tail)).await;
        Err(unfinished)
    }

    async fn permit(&self) -> Option<SemaphorePermit<'_>> {
        if let Ok(permit) = self.starting.try_acquire() {
            return Some(permit);
        }
        metrics::counter!("quorate.watch.delayed_calls").increment(1);
        self.starting.acquire().await.ok()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    async fn run(programs: &Programs, script: &str, limit: Duration, end: &CancellationToken) -> (String, String) {
        let words = ["sh", "-c", script].map(str::to_owned);
        let mut tail = Tail::new(20);
        let result = programs.run(&words, limit, 7, "value\n".into(), &mut tail, end).await;
        (result.map_or_else(|error| error.to_string(), |()| "ended".to_owned()), tail.into_output())
    }

    const LONG: Duration = Duration::from_secs(60);

    #[tokio::test]
    async fn a_program_gets_the_value_and_its_index() {
        let programs = Programs::new(None);
        let end = CancellationToken::new();
        let (result, output) = run(&programs, "cat; echo $CONSUL_INDEX; exit 3", LONG, &end).await;
        assert_eq!((result.as_str(), output.as_str()), ("exit status 3", "value\n7\n"));
        assert_eq!(run(&programs, "true", LONG, &end).await.0, "ended");
    }

    #[tokio::test]
    async fn a_hanging_program_is_asked_to_end() {
        let programs = Programs::new(None);
        let end = CancellationToken::new();
        let script = "trap 'echo bye; exit' TERM; sleep 600 & wait";
        let (result, output) = run(&programs, script, Duration::from_millis(300), &end).await;
        assert_eq!((result.as_str(), output.as_str()), ("timed out after 300ms", "bye\n"));
        let soon = async {
            sleep(Duration::from_millis(300)).await;
            end.cancel();
        };
        let ((result, output), ()) = tokio::join!(run(&programs, script, LONG, &end), soon);
        assert_eq!((result.as_str(), output.as_str()), ("the agent ends", "bye\n"));
    }

    #[tokio::test]
    async fn hanging_programs_delay_others_for_a_moment_only() {
        let programs = Programs::new(None);
        let end = CancellationToken::new();
        let hanging =
            futures_util::future::join_all((0..STARTING_MAX).map(|_| run(&programs, "sleep 600", LONG, &end)));
        let other = async {
            // Yield first, so that this program is started after the hanging ones.
            tokio::task::yield_now().await;
            run(&programs, "true", LONG, &end).await.0
        };
        tokio::select! {
            biased;
            _ = hanging => panic!("they sleep"),
            result = other => assert_eq!(result, "ended"),
        }
    }
}
