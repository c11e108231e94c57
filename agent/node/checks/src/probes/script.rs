//! Script checks: the exit code is the status, and standard output and errors are the output.

use std::time::Duration;

use agent_runtime::output_tail::Tail;
use agent_runtime::subprocess::Program;
use agent_store::command::CheckStatus;
use tokio::time::timeout;
use tracing::warn;

pub(crate) async fn run(
    id: &str,
    args: &[String],
    descriptors: Option<u64>,
    limit: Duration,
    output_max: usize,
) -> (CheckStatus, String) {
    let mut script = match (Program { words: args, descriptors, ..Program::default() }).start() {
        Ok(started) => started,
        Err(error) => {
            warn!(target: "agent", check = %id, error = %error, "Check failed to start");
            return (CheckStatus::Critical, error.to_string());
        }
    };
    let mut tail = Tail::new(output_max);
    match timeout(limit, script.ended(&mut tail)).await {
        Ok(Ok(exit)) => (status(exit.code()), tail.into_output()),
        Ok(Err(error)) => (CheckStatus::Critical, error.to_string()),
        Err(_) => timed_out(id, limit, &tail.into_output()),
    }
}

/// Returns the check status for an exit code. `code` is `None` if a signal ended the program.
pub(super) fn status(code: Option<i32>) -> CheckStatus {
    match code {
        Some(0) => CheckStatus::Passing,
        Some(1) => CheckStatus::Warning,
        _ => CheckStatus::Critical,
    }
}

/// The result of a check that was stopped after its time limit.
pub(super) fn timed_out(id: &str, limit: Duration, output: &str) -> (CheckStatus, String) {
    let span = shared_go::duration::format(limit);
    warn!(target: "agent", check = %id, timeout = %span, "Timed out running check");
    let separator = if output.is_empty() { "" } else { "\n\n" };
    (CheckStatus::Critical, format!("Timed out ({span}) running check{separator}{output}"))
}

#[cfg(test)]
mod tests {
    use rustix::process::{Pid, Signal};

    use super::*;

    async fn check(script: &str, limit: Duration, status: CheckStatus, output: &str) {
        let args = ["sh", "-c", script].map(str::to_owned);
        assert_eq!(run("c", &args, None, limit, 8).await, (status, output.to_owned()), "{script}");
    }

    const LONG: Duration = Duration::from_secs(30);

    #[tokio::test]
    async fn a_script_gives_status_and_output() {
        use CheckStatus::{Critical, Passing, Warning};
        check("echo hi; echo err >&2", LONG, Passing, "hi\nerr\n").await;
        check("exit 1", LONG, Warning, "").await;
        check("exit 2", LONG, Critical, "").await;
        check("kill -9 $$", LONG, Critical, "").await;
        check("printf 0123456789", LONG, Passing, "Captured 8 of 10 bytes\n...\n23456789").await;
        check("sleep 60", Duration::from_millis(50), Critical, "Timed out (50ms) running check").await;
        let flood = "Captured 8 of 5000000 bytes\n...\ny\ny\ny\ny\n";
        check("yes | head -c 5000000", LONG, Passing, flood).await;
        let late = "Timed out (3s) running check\n\nsaid\n";
        let limit = Duration::from_secs(3);
        let goes_on = check("echo said; sleep 600", limit, Critical, late);
        let leaves_behind = check("sleep 600 & echo said", limit, Critical, late);
        tokio::join!(goes_on, leaves_behind);
    }

    #[tokio::test]
    async fn background_processes_of_a_script_live_on() {
        let args = ["sh", "-c", "sleep 600 >/dev/null 2>&1 & echo $!"].map(str::to_owned);
        let (status, pid) = run("c", &args, None, LONG, 100).await;
        let pid = Pid::from_raw(pid.trim().parse().expect("a number")).expect("a process");
        let lives = rustix::process::test_kill_process(pid);
        let _ = rustix::process::kill_process(pid, Signal::KILL);
        assert_eq!((status, lives), (CheckStatus::Passing, Ok(())));
    }

    #[tokio::test]
    async fn a_script_has_the_configured_limit_of_open_files() {
        let args = ["sh", "-c", "ulimit -S -n"].map(str::to_owned);
        assert_eq!(run("c", &args, Some(123), LONG, 100).await, (CheckStatus::Passing, "123\n".to_owned()));
    }
}
