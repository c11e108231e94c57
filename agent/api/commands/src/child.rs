//! The child processes of `lock` and `watch`. A child writes to the terminal, and gets the signals sent to the command.

use std::process::Stdio;
use std::task::Poll;
use std::time::Duration;

use agent_runtime::subprocess::{self, check_exit, shell_words};
use nix::libc;
use rustix::process::{Pid, Signal, WaitOptions, kill_process, waitpid};
use tokio::process::Command;
use tokio::signal::unix::{self, SignalKind};
use tokio::time::{sleep, timeout};

use super::Output;

/// The minimum time that processes left behind by the child get to exit before they are killed.
const REST_TIME: Duration = Duration::from_secs(1);
const REST_PAUSE: Duration = Duration::from_millis(20);
const KILL_ROUNDS_MAX: u32 = 100;
/// The state in `/proc` of a process that has exited and was not waited for.
const ZOMBIE: &str = "Z";

/// Signals that do not end a process, or that report a fault of this one.
const NOT_HANDLED: &[Signal] = &[
    Signal::CHILD,
    Signal::CONT,
    Signal::TSTP,
    Signal::TTIN,
    Signal::TTOU,
    Signal::URG,
    Signal::WINCH,
    Signal::PIPE,
    Signal::BUS,
    Signal::FPE,
    Signal::ILL,
    Signal::SEGV,
    #[cfg(target_os = "macos")]
    Signal::INFO,
    #[cfg(target_os = "macos")]
    Signal::IO,
];
/// The last real-time signal of Linux.
const SIGNAL_MAX: i32 = 64;

/// Receives the signals that would end the command, so that it can end its child first.
pub(super) struct Signals {
    interrupt: unix::Signal,
    /// SIGTERM, and the other fatal signals that are treated like SIGTERM.
    others: Vec<unix::Signal>,
}

impl Signals {
    pub(super) fn listen() -> Result<Self, Output> {
        let on =
            |kind| unix::signal(kind).map_err(|error| Output::failure(format!("Error listening to signals: {error}")));
        let mut skipped = NOT_HANDLED.to_vec();
        skipped.extend([Signal::INT, Signal::TERM]);
        // An ignored signal, such as SIGHUP under `nohup`, stays ignored, also for the child.
        let numbers =
            (1..=SIGNAL_MAX).filter(|number| !is_ignored(*number) && !skipped.iter().any(|it| it.as_raw() == *number));
        // Registration fails for signals that no process can handle and for those that the C library reserves; both are
        // skipped.
        let mut others: Vec<_> = numbers.filter_map(|number| unix::signal(SignalKind::from_raw(number)).ok()).collect();
        others.push(on(SignalKind::terminate())?);
        Ok(Self { interrupt: on(SignalKind::interrupt())?, others })
    }

    /// Waits for the next signal, and returns the signal to send to the child. Cancel-safe.
    pub(super) async fn next(&mut self) -> Signal {
        let other = std::future::poll_fn(|context| {
            let has_arrived = self.others.iter_mut().any(|signal| signal.poll_recv(context).is_ready());
            if has_arrived { Poll::Ready(()) } else { Poll::Pending }
        });
        tokio::select! {
            _ = self.interrupt.recv() => Signal::INT,
            () = other => Signal::TERM,
        }
    }
}

/// Whether this process ignores the signal. False for a number that is no signal.
#[expect(unsafe_code, reason = "no library reads a signal's action without replacing it")]
fn is_ignored(number: i32) -> bool {
    // SAFETY: zeroes are a valid `sigaction`. Without a new action, the call only writes the current one into it.
    unsafe {
        let mut action: libc::sigaction = std::mem::zeroed();
        libc::sigaction(number, std::ptr::null(), &raw mut action) == 0 && action.sa_sigaction == libc::SIG_IGN
    }
}

pub(super) struct Child(tokio::process::Child);

impl Child {
    /// Starts the child. With `has_shell`, `words` are joined into one command line for the shell; otherwise they are a
    /// program and its arguments.
    pub(super) fn start(
        words: &[String],
        has_shell: bool,
        (name, value): (&str, &str),
        input: Stdio,
    ) -> Result<Self, subprocess::Error> {
        let line;
        let words = if has_shell {
            line = shell_words(&words.join(" "));
            &line[..]
        } else {
            words
        };
        let [program, arguments @ ..] = words else { return Err(subprocess::Error::NoName) };
        let mut command = Command::new(program);
        // On Linux the child gets SIGTERM if this command is killed. Consul leaves the child running in that case.
        #[cfg(target_os = "linux")]
        #[expect(unsafe_code, reason = "two system calls between fork and exec, which allocate nothing")]
        unsafe {
            let parent = rustix::process::getpid();
            command.pre_exec(move || {
                rustix::process::set_parent_process_death_signal(Some(Signal::TERM))?;
                // No signal is sent for a parent that has ended already.
                let has_parent = rustix::process::getppid() == Some(parent);
                if has_parent { Ok(()) } else { Err(rustix::io::Errno::SRCH.into()) }
            });
        }
        let child = command.args(arguments).env(name, value).stdin(input).spawn();
        child.map(Self).map_err(|cause| subprocess::Error::Start { program: program.clone(), cause })
    }

    /// Returns the child's process ID, or `None` once the child has exited.
    pub(super) fn id(&self) -> Option<u32> {
        self.0.id()
    }

    /// Writes to standard input and closes it. The child need not read it.
    pub(super) async fn write(&mut self, input: &[u8]) {
        if let Some(mut stdin) = self.0.stdin.take() {
            let _ = tokio::io::AsyncWriteExt::write_all(&mut stdin, input).await;
        }
    }

    /// Waits for the child to exit. The error says how the child failed. Cancel-safe.
    pub(super) async fn ended(&mut self) -> Result<(), subprocess::Error> {
        check_exit(self.0.wait().await)
    }

    pub(super) fn signal(&self, signal: Signal) {
        if let Some(pid) = self.id().and_then(|id| Pid::from_raw(i32::try_from(id).ok()?)) {
            // The error is ignored, because the child may have exited already.
            let _ = kill_process(pid, signal);
        }
    }
}

/// Finds the processes that a child leaves behind, since a shell does not pass signals on. Only Linux lets a process
/// adopt such orphans. On other systems none is found, and they keep running, as with Consul.
pub(super) struct Orphans {
    /// Children of this process that it did not start, as after `exec` in a shell script.
    others: Vec<Pid>,
}

impl Orphans {
    /// Makes this process a subreaper: from now on, descendants whose parent exits become its children.
    pub(super) fn adopt() -> Self {
        // If this process cannot become a subreaper, orphans keep running, as with Consul.
        #[cfg(target_os = "linux")]
        let _ = rustix::process::set_child_subreaper(Some(rustix::process::getpid()));
        Self { others: children(|state| state != ZOMBIE) }
    }

    /// Reaps orphans as they exit, so that they do not stay as zombies. Leaves the exit status of `child` to its owner.
    pub(super) async fn reap(&self, child: Option<u32>) -> std::convert::Infallible {
        let child = child.and_then(|id| Pid::from_raw(i32::try_from(id).ok()?));
        if let Ok(mut ended) = unix::signal(SignalKind::child()) {
            while ended.recv().await.is_some() {
                for pid in children(|state| state == ZOMBIE).into_iter().filter(|pid| Some(*pid) != child) {
                    let _ = waitpid(Some(pid), WaitOptions::NOHANG);
                }
            }
        }
        std::future::pending().await
    }

    /// Sends SIGTERM to all orphans, and kills those that take longer than `time` to exit. Call after the child has
    /// exited.
    pub(super) async fn end(&self, time: Duration) {
        let ended = async {
            let mut asked = Vec::new();
            loop {
                // When an orphan exits, its own children become orphans, so the list is read again in each round.
                let running = self.running();
                if running.is_empty() {
                    return;
                }
                for pid in running.iter().filter(|pid| !asked.contains(*pid)) {
                    // The error is ignored, because the process may have exited already.
                    let _ = kill_process(*pid, Signal::TERM);
                }
                asked = running;
                sleep(REST_PAUSE).await;
            }
        };
        if timeout(time.max(REST_TIME), ended).await.is_err() {
            // Killing an orphan makes orphans of its children, so several rounds may be needed.
            for _ in 0..KILL_ROUNDS_MAX {
                if self.signal(Signal::KILL) == 0 {
                    return;
                }
                sleep(REST_PAUSE).await;
            }
        }
    }

    fn running(&self) -> Vec<Pid> {
        let mut running = children(|state| state != ZOMBIE);
        running.retain(|pid| !self.others.contains(pid));
        running
    }

    /// Returns how many processes got the signal.
    fn signal(&self, signal: Signal) -> usize {
        let running = self.running();
        for pid in &running {
            // The error is ignored, because the process may have exited already.
            let _ = kill_process(*pid, signal);
        }
        running.len()
    }
}

/// Lists the children of this process whose state in `/proc` satisfies `is_wanted`.
fn children(is_wanted: fn(&str) -> bool) -> Vec<Pid> {
    let own = rustix::process::getpid().as_raw_nonzero().get().to_string();
    let Ok(processes) = std::fs::read_dir("/proc") else { return Vec::new() };
    let child = |entry: std::fs::DirEntry| {
        let pid = entry.file_name().to_str()?.parse().ok()?;
        let stat = std::fs::read_to_string(entry.path().join("stat")).ok()?;
        // In `/proc/PID/stat`, the name in parentheses may contain any character. The state and the parent's ID follow
        // it.
        let mut fields = stat.rsplit_once(')')?.1.split_whitespace();
        let state = fields.next()?;
        let parent = fields.next()?;
        (parent == own && is_wanted(state)).then(|| Pid::from_raw(pid))?
    };
    processes.flatten().filter_map(child).collect()
}
