//! The child processes of `lock` and `watch`. They write to the terminal, and get the signals of the command.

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

/// The least time for processes that the child left behind to end. Then they are killed.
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
    /// SIGTERM, and those that count as it.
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
        // Fails for those that no process can handle, and for those of the C library.
        let mut others: Vec<_> = numbers.filter_map(|number| unix::signal(SignalKind::from_raw(number)).ok()).collect();
        others.push(on(SignalKind::terminate())?);
        Ok(Self { interrupt: on(SignalKind::interrupt())?, others })
    }

    /// Waits for the next one, and returns the one for the child. Cancel-safe.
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
    /// Starts the words as one line for the shell, or as a program with its arguments.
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
        // Consul leaves the child alone if the command itself is killed.
        #[cfg(target_os = "linux")]
        #[expect(unsafe_code, reason = "one system call between fork and exec, which allocates nothing")]
        unsafe {
            command.pre_exec(|| Ok(rustix::process::set_parent_process_death_signal(Some(Signal::TERM))?));
        }
        let child = command.args(arguments).env(name, value).stdin(input).spawn();
        child.map(Self).map_err(|cause| subprocess::Error::Start { program: program.clone(), cause })
    }

    /// None when it has exited.
    pub(super) fn id(&self) -> Option<u32> {
        self.0.id()
    }

    /// Writes to standard input and closes it. The child need not read it.
    pub(super) async fn write(&mut self, input: &[u8]) {
        if let Some(mut stdin) = self.0.stdin.take() {
            let _ = tokio::io::AsyncWriteExt::write_all(&mut stdin, input).await;
        }
    }

    /// Waits for its end. The error says how it failed. Cancel-safe.
    pub(super) async fn ended(&mut self) -> Result<(), subprocess::Error> {
        check_exit(self.0.wait().await)
    }

    pub(super) fn signal(&self, signal: Signal) {
        if let Some(pid) = self.id().and_then(|id| Pid::from_raw(i32::try_from(id).ok()?)) {
            // It may have exited already.
            let _ = kill_process(pid, signal);
        }
    }
}

/// Finds the processes that a child leaves behind: a shell does not pass signals on.
/// Only Linux lets a process adopt them. Elsewhere none is found, and they go on, as with Consul.
pub(super) struct Orphans {
    /// Children of this process that it did not start, as after `exec` in a shell script.
    others: Vec<Pid>,
}

impl Orphans {
    /// From now on, processes whose parent ends become children of this one.
    pub(super) fn adopt() -> Self {
        // Where this fails, they go on, as with Consul.
        #[cfg(target_os = "linux")]
        let _ = rustix::process::set_child_subreaper(Some(rustix::process::getpid()));
        Self { others: children(|state| state != ZOMBIE) }
    }

    /// Waits for those that end, so that they do not stay as zombies. Leaves the status of `child` to its owner.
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

    /// Ends them all, and kills those that take longer than `time`. To be called when the child has exited.
    pub(super) async fn end(&self, time: Duration) {
        let ended = async {
            let mut asked = Vec::new();
            loop {
                // Each round finds the children of those that have exited.
                let running = self.running();
                if running.is_empty() {
                    return;
                }
                for pid in running.iter().filter(|pid| !asked.contains(*pid)) {
                    // It may have exited already.
                    let _ = kill_process(*pid, Signal::TERM);
                }
                asked = running;
                sleep(REST_PAUSE).await;
            }
        };
        if timeout(time.max(REST_TIME), ended).await.is_err() {
            // Each round finds the children of those killed before.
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
            // It may have exited already.
            let _ = kill_process(*pid, signal);
        }
        running.len()
    }
}

/// The children of this process in the wanted states.
fn children(is_wanted: fn(&str) -> bool) -> Vec<Pid> {
    let own = rustix::process::getpid().as_raw_nonzero().get().to_string();
    let Ok(processes) = std::fs::read_dir("/proc") else { return Vec::new() };
    let child = |entry: std::fs::DirEntry| {
        let pid = entry.file_name().to_str()?.parse().ok()?;
        let stat = std::fs::read_to_string(entry.path().join("stat")).ok()?;
        // The name in parentheses may contain anything. State and parent follow it.
        let mut fields = stat.rsplit_once(')')?.1.split_whitespace();
        let state = fields.next()?;
        let parent = fields.next()?;
        (parent == own && is_wanted(state)).then(|| Pid::from_raw(pid))?
    };
    processes.flatten().filter_map(child).collect()
}
