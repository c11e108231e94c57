//! The command `lock`: runs a child while it holds a lock, or a slot of a semaphore.
//!
//! `mutex` and `semaphore` are the two kinds, with the keys and flags of Consul's client, so that both programs can
//! compete. When the session may be lost, `supervisor` ends the child before another holder can start one.

mod error;
mod mutex;
mod semaphore;
mod supervisor;

use std::process::Stdio;
use std::time::Duration;

use agent_runtime::subprocess;
use rustix::process::Signal;
use serde_json::Value;
use shared_go::flags::{Flag, Kind};
use tokio::sync::Notify;
use tokio::time::{sleep, timeout};

use self::error::LockError;
use self::mutex::Mutex;
use self::semaphore::Semaphore;
use self::supervisor::GRACE_TIME;
pub use self::supervisor::SUPERVISE;
use super::child::{Orphans, Signals};
use super::requests::Requests;
use super::session::{DELAY_LEASE, Session, TTL_LEASE};
use super::stdout::print_error;
use super::{Call, Command, Output, Target, failure, print};

pub(super) const LOCK: Command = Command {
    path: "lock",
    synopsis: "Runs a command while holding a lock",
    arguments: "[options] prefix child...",
    description: "  Waits for the lock at a prefix of the key-value store, then runs the child.\n  \
            If the lock is lost or the connection breaks, the child gets SIGTERM and is\n  \
            killed after five seconds. With -n above 1 it has several holders.\n\n      \
            $ {program} lock service/backup/leader ./backup.sh",
    flags: &[
        Flag::new("child-exit-code", Kind::Bool, "Exit with 2 if the child fails. Otherwise its exit code is ignored."),
        Flag::new(
            "monitor-retry",
            Kind::Int,
            "How often to retry, once a second, when the agent returns an error while the lock is held.",
        )
        .default("3"),
        Flag::new("n", Kind::Int, "Number of holders. All must use the same.").default("1"),
        Flag::new("name", Kind::String, "Name of the session. The default contains the child and the prefix."),
        Flag::new("pass-stdin", Kind::Bool, "Pass standard input to the child."),
        Flag::new(
            "shell",
            Kind::Bool,
            "Run the child with the shell in SHELL, or /bin/sh. This is the default; -shell=false runs it directly.",
        ),
        Flag::new("timeout", Kind::Duration, "How long to wait for the lock. 0, the default, is for ever."),
        Flag::new("try", Kind::Duration, "Old name of -timeout."),
        Flag::new("verbose", Kind::Bool, "Print each step."),
    ],
    target: Target::Servers,
    run: |call| Box::pin(async move { Output::from_result(lock(call).await) }),
};

/// Time for the first attempt to acquire the lock, if `-timeout` is shorter.
const FIRST_ATTEMPT_TIME: Duration = Duration::from_secs(5);
/// Time for the supervisor to end the job. It takes longer only if it is suspended.
const SUPERVISOR_END_TIME: Duration = GRACE_TIME.saturating_add(Duration::from_secs(2));
/// The variable in the child's environment.
const HELD: (&str, &str) = ("CONSUL_LOCK_HELD", "true");
/// Time for the agent to release the lock, and to remove its key.
const CLEAN_UP_TIME: Duration = Duration::from_secs(10);

/// The outcome of an attempt to remove the key of a lock.
enum CleanUp {
    /// The key is gone.
    Done,
    InUse,
}

enum Lock<'a> {
    Mutex(Mutex<'a>),
    Semaphore(Semaphore<'a>),
}

impl Lock<'_> {
    /// Acquires the lock for the session. Notifies `taken` whenever it has to wait for another holder.
    async fn acquire(&self, session: &str, taken: &Notify) -> Result<(), LockError> {
        match self {
            Self::Mutex(mutex) => mutex.acquire(session, taken).await,
            Self::Semaphore(semaphore) => semaphore.acquire(session, taken).await,
        }
    }

    /// Waits until the session no longer holds the lock, or until the lock's state is still unknown after `retries`
    /// retries.
    async fn lost(&self, session: &str, retries: u64) {
        match self {
            Self::Mutex(mutex) => mutex.lost(session, retries).await,
            Self::Semaphore(semaphore) => semaphore.lost(session, retries).await,
        }
    }

    async fn release(&self, session: &str) -> Result<(), LockError> {
        match self {
            Self::Mutex(mutex) => mutex.release(session).await,
            Self::Semaphore(semaphore) => semaphore.release(session).await,
        }
    }

    /// Removes the key if nobody uses it.
    async fn clean_up(&self) -> Result<CleanUp, LockError> {
        match self {
            Self::Mutex(mutex) => mutex.clean_up().await,
            Self::Semaphore(semaphore) => semaphore.clean_up().await,
        }
    }
}

struct Options<'a> {
    call: &'a Call,
    holders: i64,
    retries: u64,
    /// The key prefix of the lock, without a leading slash.
    prefix: &'a str,
    child: &'a [String],
    session_name: String,
    /// How long to wait for the lock; `None` waits forever.
    timeout: Option<Duration>,
}

impl<'a> Options<'a> {
    fn parse(call: &'a Call) -> Result<Self, Output> {
        let number = |name: &str| call.flags.text(name).parse::<i64>().unwrap_or_default();
        let holders = number("n");
        let retries = number("monitor-retry");
        if holders <= 0 {
            return Err(Output::failure("Lock holder limit must be positive"));
        }
        let [prefix, child @ ..] = call.flags.rest() else { return Err(no_child()) };
        if child.is_empty() {
            return Err(no_child());
        }
        let prefix = prefix.strip_prefix('/').unwrap_or(prefix);
        let timeout = call.flags.in_order().filter(|(name, _)| ["timeout", "try"].contains(name)).last();
        let timeout = timeout.map_or("0", |(_, text)| text);
        if timeout.starts_with('-') {
            return Err(Output::failure("Timeout must be positive"));
        }
        let timeout = shared_go::duration::parse(timeout).ok().filter(|timeout| !timeout.is_zero());
        let retries = u64::try_from(retries).map_err(|_| Output::failure("Number for 'monitor-retry' must be >= 0"))?;
        let session_name = match call.flags.text("name") {
            "" => format!("Consul lock for '{}' at '{prefix}'", child.join(" ")),
            name => name.to_owned(),
        };
        Ok(Self { call, holders, retries, prefix, child, session_name, timeout })
    }
}

/// Prints a line if `-verbose` is given.
fn say(call: &Call, text: &str) {
    if call.flags.is_on("verbose") {
        // The error is ignored: a closed pipe must not end the command while it holds a lock.
        let _ = print(format!("{text}\n").as_bytes());
    }
}

fn no_child() -> Output {
    Output::failure("Key prefix and child command must be specified")
}

async fn lock(call: &Call) -> Result<Output, Output> {
    let options = Options::parse(call)?;
    let client = call.client()?;
    let _: Value = client.get("/v1/agent/self").json().await.map_err(failure("Error querying Consul agent"))?;
    let requests = Requests { call, client: &client };
    let lock = set_up(&options, &requests)?;
    let mut signals = Signals::listen()?;
    let orphans = Orphans::adopt();
    say(options.call, "Attempting lock acquisition");
    let session = acquire(&options, &requests, &lock, &mut signals).await?;
    let has_failed = run_child(&options, &lock, &session, &mut signals, &orphans).await;
    let finished = finish(&options, &lock, &session.id).await;
    session.destroy().await;
    finished?;
    let code = if has_failed && call.flags.is_on("child-exit-code") { 2 } else { 0 };
    Ok(Output { code, ..Output::default() })
}

fn set_up<'a>(options: &Options<'_>, requests: &'a Requests<'a>) -> Result<Lock<'a>, Output> {
    let Options { holders, prefix, .. } = options;
    if *holders == 1 {
        let mutex = Mutex::new(requests, prefix);
        say(options.call, &format!("Setting up lock at path: {}", mutex.key));
        return Ok(Lock::Mutex(mutex));
    }
    say(options.call, &format!("Setting up semaphore (limit {holders}) at prefix: {prefix}"));
    if prefix.is_empty() {
        return Err(Output::failure("Lock setup failed: missing prefix"));
    }
    Ok(Lock::Semaphore(Semaphore::new(requests, prefix, *holders)))
}

/// Waits for the lock. A session that is invalidated meanwhile is replaced, since its node may have failed only
/// briefly.
async fn acquire<'a>(
    options: &Options<'_>,
    requests: &'a Requests<'a>,
    lock: &Lock<'_>,
    signals: &mut Signals,
) -> Result<Session<'a>, Output> {
    let failed = |error: LockError| Output::failure(format!("Lock acquisition failed: {error}"));
    let stopped = || Output::failure("Shutdown triggered or timeout during lock acquisition");
    let taken = Notify::new();
    let mut stop = std::pin::pin!(async {
        let limit = async {
            match options.timeout {
                // Consul: a free lock is acquired however short `-timeout` is.
                Some(limit) => {
                    let _ = tokio::join!(sleep(limit), timeout(FIRST_ATTEMPT_TIME, taken.notified()));
                }
                None => std::future::pending().await,
            }
        };
        tokio::select! {
            () = limit => {}
            _ = signals.next() => {}
        }
    });
    loop {
        let creation = Session::create(requests, &options.session_name, matches!(lock, Lock::Semaphore(_)), None);
        let session = tokio::select! {
            created = creation => created.map_err(LockError::request("create session")).map_err(failed)?,
            () = &mut stop => return Err(stopped()),
        };
        let error = tokio::select! {
            acquired = lock.acquire(&session.id, &taken) => match acquired {
                Ok(()) => return Ok(session),
                Err(error) => Some(failed(error)),
            },
            () = session.lost(TTL_LEASE) => None,
            () = &mut stop => Some(stopped()),
        };
        // An interrupted request may have acquired the lock. Without a release, others would have to wait for the lock
        // delay.
        let _ = timeout(CLEAN_UP_TIME, lock.release(&session.id)).await;
        session.destroy().await;
        if let Some(error) = error {
            return Err(error);
        }
    }
}

/// Runs the child until it ends, the lock is lost or a signal arrives. Returns whether the child failed by itself.
async fn run_child(
    options: &Options<'_>,
    lock: &Lock<'_>,
    session: &Session<'_>,
    signals: &mut Signals,
    orphans: &Orphans,
) -> bool {
    say(options.call, "Starting handler");
    let flags = &options.call.flags;
    let input = if flags.is_on("pass-stdin") {
        say(options.call, "Stdin passed to handler process");
        Stdio::inherit()
    } else {
        Stdio::null()
    };
    let mut supervisor = match supervisor::start(options.call, options.child, input) {
        Ok(supervisor) => supervisor,
        Err(error) => {
            print_error(&format!("Error starting handler: {error}"));
            say(options.call, "Child terminated, releasing lock");
            return true;
        }
    };
    let reason = tokio::select! {
        // Control-C reaches the supervisor too.
        biased;
        _ = signals.next() => "Shutdown triggered, killing child",
        ended = supervisor.ended() => {
            if let Err(error @ subprocess::Error::Failed(status)) = &ended
                && status.code().is_none()
            {
                // The supervisor was killed, and has left the job's processes to this one.
                print_error(&supervisor::failure_text(error));
                orphans.end(GRACE_TIME).await;
            }
            say(options.call, "Child terminated, releasing lock");
            return ended.is_err();
        }
        () = lock.lost(&session.id, options.retries) => "Lock lost, killing child",
        () = session.lost(lease(options.retries)) => "Lock lost, killing child",
    };
    say(options.call, reason);
    supervisor.signal(Signal::TERM);
    if timeout(SUPERVISOR_END_TIME, supervisor.ended()).await.is_err() {
        supervisor.signal(Signal::KILL);
    }
    orphans.end(Duration::ZERO).await;
    say(options.call, "Child terminated");
    false
}

/// Returns how long the child may run after the session's last renewal. More retries give a longer time, since the user
/// then prefers to outlast an outage.
fn lease(retries: u64) -> Duration {
    Duration::from_secs(retries).clamp(DELAY_LEASE, TTL_LEASE)
}

/// Releases the lock, and removes its key if nobody waits for it.
async fn finish(options: &Options<'_>, lock: &Lock<'_>, session: &str) -> Result<(), Output> {
    let failed = |what: &str, error: LockError| Output::failure(format!("Lock {what} failed: {error}"));
    let released = timeout(CLEAN_UP_TIME, lock.release(session)).await;
    released.unwrap_or(Err(LockError::Timeout)).map_err(|error| failed("release", error))?;
    let cleaned = timeout(CLEAN_UP_TIME, lock.clean_up()).await;
    match cleaned.unwrap_or(Err(LockError::Timeout)).map_err(|error| failed("cleanup", error))? {
        CleanUp::Done => say(options.call, "Cleanup succeeded"),
        CleanUp::InUse => say(options.call, "Cleanup aborted, lock in use"),
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_child_is_ended_within_the_lock_delay_unless_retries_ask_for_more() {
        assert!(lease(3) < Duration::from_secs(15));
        assert_eq!(lease(60), TTL_LEASE);
    }
}
