//! Handlers that are programs. Such a handler reads the value from standard input and its index from `CONSUL_INDEX`.

use std::time::Duration;

use agent_runtime::output_tail::Tail;
use agent_runtime::subprocess::{self, Program, check_exit};
use bytes::Bytes;
use tokio::time::{sleep, timeout};
use tokio_util::sync::CancellationToken;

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
}

impl Programs {
    pub(super) fn new(descriptors: Option<u64>) -> Self {
        Self { descriptors }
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
        if end.is_cancelled() {
            return Err(ProgramError::Shutdown);
        }
        let environment = [("CONSUL_INDEX", index.to_string())];
        let mut program = Program { words, environment: &environment, input, descriptors: self.descriptors }.start()?;
        let unfinished = tokio::select! {
            ended = program.ended(tail) => return Ok(check_exit(ended)?),
            () = sleep(limit) => ProgramError::Timeout(limit),
            () = end.cancelled() => ProgramError::Shutdown,
        };
        program.terminate();
        // If the program does not end in time, dropping it kills it and its children.
        let _ = timeout(TERMINATION_TIME, program.ended(tail)).await;
        Err(unfinished)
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
    async fn no_program_waits_for_others() {
        let programs = Programs::new(None);
        let end = CancellationToken::new();
        let marks = tempfile::tempdir().expect("a directory");
        let script = format!("touch {}/$$; sleep 600", marks.path().display());
        let all = futures_util::future::join_all((0..40).map(|_| run(&programs, &script, LONG, &end)));
        let mut all = std::pin::pin!(all);
        // The programs are polled only once, so none can get a later turn.
        assert!(futures_util::FutureExt::now_or_never(&mut all).is_none());
        let all_run = async {
            while marks.path().read_dir().expect("a directory").count() < 40 {
                sleep(Duration::from_millis(20)).await;
            }
        };
        timeout(LONG, all_run).await.expect("all programs run");
    }
}
