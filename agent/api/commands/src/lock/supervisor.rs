//! The process between `lock` and its job, which ends the job with all its descendants.
//!
//! `lock` cannot do that itself once it has got SIGKILL. The kernel then sends SIGTERM to the supervisor, as `lock` does
//! when the lock is lost.

use std::path::Path;
use std::process::Stdio;
use std::time::Duration;

use agent_runtime::{clock, subprocess};
use rustix::process::Signal;
use shared_go::flags::{Flag, Kind};
use tokio::time::timeout;

use super::{HELD, say};
use crate::child::{Child, Orphans, Signals};
use crate::stdout::print_error;
use crate::{Call, Command, Output, Target};

/// The command with which `lock` starts this program again. It is in no list of commands, and exits with 1 if the job
/// has failed by itself.
pub const SUPERVISE: Command = Command {
    path: "supervise-job",
    synopsis: "Runs the child of lock",
    arguments: "[options] child...",
    description: "  Only \"{program} lock\" runs this command.",
    flags: &[
        Flag::new("shell", Kind::Bool, "Run the child with the shell."),
        Flag::new("verbose", Kind::Bool, "Print each step."),
    ],
    target: Target::Offline,
    run: |call| Box::pin(async move { Output::from_result(supervise(call).await) }),
};

/// How long the job has to end after SIGTERM. The value is Consul's.
pub(super) const GRACE_TIME: Duration = Duration::from_secs(5);

/// Starts the supervisor of a job, with the flags of `lock`.
pub(super) fn start(call: &Call, job: &[String], input: Stdio) -> Result<Child, subprocess::Error> {
    let mut words = vec![
        own_program(),
        SUPERVISE.path.to_owned(),
        format!("-shell={}", call.flags.given_bool("shell").unwrap_or(true)),
        format!("-verbose={}", call.flags.is_on("verbose")),
        "--".to_owned(),
    ];
    words.extend_from_slice(job);
    Child::start(&words, false, HELD, input)
}

/// Prefers Linux's name for the running program, which outlasts an upgrade during the wait for the lock.
fn own_program() -> String {
    const RUNNING: &str = "/proc/self/exe";
    if Path::new(RUNNING).exists() {
        return RUNNING.to_owned();
    }
    let path = std::env::current_exe().map(Into::into).ok().or_else(|| std::env::args_os().next());
    path.unwrap_or_default().to_string_lossy().into_owned()
}

async fn supervise(call: &Call) -> Result<Output, Output> {
    let mut signals = Signals::listen()?;
    let orphans = Orphans::adopt();
    let mut job = Child::start(call.flags.rest(), call.flags.is_on("shell"), HELD, Stdio::inherit())
        .map_err(|error| Output::failure(format!("Error starting handler: {error}")))?;
    let reaping = orphans.reap(job.id());
    tokio::select! {
        // Control-C reaches the job too, whose descendants must then end although it has exited.
        biased;
        _ = signals.next() => {}
        never = reaping => match never {},
        ended = job.ended() => {
            return ended.map(|()| Output::default()).map_err(|error| Output::failure(failure_text(&error)));
        }
    }
    let start = clock::now();
    end_job(call, job).await;
    orphans.end(GRACE_TIME.saturating_sub(clock::now().since(start))).await;
    Ok(Output::default())
}

/// Ends the job with SIGTERM, or with SIGKILL after the grace period. Its descendants may keep running.
async fn end_job(call: &Call, mut job: Child) {
    let id = job.id().unwrap_or_default();
    say(call, &format!("Terminating child pid {id}"));
    job.signal(Signal::TERM);
    let ended = match timeout(GRACE_TIME, job.ended()).await {
        Ok(ended) => ended,
        Err(_) => {
            let grace = shared_go::duration::format(GRACE_TIME);
            say(call, &format!("Child did not exit after grace period of {grace}"));
            say(call, &format!("Killing child pid {id}"));
            job.signal(Signal::KILL);
            job.ended().await
        }
    };
    if let Err(error) = ended {
        print_error(&failure_text(&error));
    }
}

pub(super) fn failure_text(error: &subprocess::Error) -> String {
    format!("Error running handler: {error}")
}
