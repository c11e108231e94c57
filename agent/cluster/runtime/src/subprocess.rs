//! Runs a program of the user with input, and keeps the end of its output. For script checks and watch handlers.
//!
//! The program gets a process group of its own. Consul: background processes that it leaves behind live on, unless they
//! keep its output open. Then the run goes on.

use std::convert::Infallible;
use std::io;
use std::os::fd::OwnedFd;
use std::os::unix::process::ExitStatusExt;
use std::process::{ExitStatus, Stdio};
use std::time::Duration;

use bytes::{Buf, Bytes};
use rustix::process::{Pid, Resource, Rlimit, Signal, getrlimit, kill_process_group, setrlimit};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::unix::pipe;
use tokio::process::{Child, ChildStdin, Command};

use crate::output_tail::Tail;

/// The capacity of a pipe.
const CHUNK_BYTES: usize = 64 * 1024;
/// Output beyond this is read slowly, so that a program that never stops writing does not keep the agent busy.
const FAST_BYTES_MAX: u64 = 8 << 20;
const SLOW_PAUSE: Duration = Duration::from_millis(10);

/// A program and what it is started with.
#[derive(Debug, Default)]
pub struct Program<'a> {
    /// The program's name or path, and its arguments.
    pub words: &'a [String],
    /// Variables that are added to the environment.
    pub environment: &'a [(&'a str, String)],
    /// Standard input.
    pub input: Bytes,
    /// The limit of open files, if it is not that of this process.
    pub descriptors: Option<u64>,
}

/// A started program. Its process group is killed when this is dropped before the end.
pub struct Subprocess {
    child: Child,
    group: ProcessGroup,
    input: Option<(ChildStdin, Bytes)>,
    /// Standard output and errors.
    output: pipe::Receiver,
}

impl Program<'_> {
    /// Starts the program with one pipe for standard output and errors, which keeps their order. Errors have the texts
    /// of Go.
    pub fn start(self) -> Result<Subprocess, Error> {
        let [name, arguments @ ..] = self.words else { return Err(Error::NoName) };
        let failed = |cause| Error::Start { program: name.clone(), cause };
        let (read, write) = io::pipe().map_err(failed)?;
        let both = write.try_clone().map_err(failed)?;
        let mut command = Command::new(name);
        if let Some(limit) = self.descriptors {
            let lower = move || {
                let maximum = getrlimit(Resource::Nofile).maximum;
                Ok(setrlimit(Resource::Nofile, Rlimit { current: Some(limit), maximum })?)
            };
            // The child process lowers its limit of open files itself. If the parent set the limit after the start,
            // that would be too late for the first files that the program opens.
            #[expect(unsafe_code, reason = "two system calls between fork and exec, which allocate nothing")]
            unsafe {
                command.pre_exec(lower);
            }
        }
        let mut child = command
            .args(arguments)
            .envs(self.environment.iter().map(|(name, value)| (name, value)))
            .stdin(if self.input.is_empty() { Stdio::null() } else { Stdio::piped() })
            .stdout(write)
            .stderr(both)
            .process_group(0)
            .kill_on_drop(true)
            .spawn()
            .map_err(failed)?;
        let group = ProcessGroup(child.id());
        let input = child.stdin.take().map(|stdin| (stdin, self.input));
        let output = pipe::Receiver::from_owned_fd(OwnedFd::from(read)).map_err(failed)?;
        Ok(Subprocess { child, group, input, output })
    }
}

impl Subprocess {
    /// Waits until the program has ended and its output is closed. Cancel-safe: a later call goes on.
    pub async fn ended(&mut self, tail: &mut Tail) -> io::Result<ExitStatus> {
        let Self { child, input, output, .. } = self;
        let ended = async { tokio::join!(read(output, tail), child.wait()) };
        let (read, exit) = tokio::select! {
            ended = ended => ended,
            never = write(input) => match never {},
        };
        self.group.0 = None;
        read.and(exit)
    }

    /// Reads the next output. None at its end, after which [`Self::ended`] returns the status. Cancel-safe.
    pub async fn read(&mut self, chunk: &mut [u8]) -> io::Result<Option<usize>> {
        let Self { input, output, .. } = self;
        tokio::select! {
            count = output.read(chunk) => Ok(Some(count?).filter(|count| *count > 0)),
            never = write(input) => match never {},
        }
    }

    /// Asks the process group to end.
    pub fn terminate(&self) {
        self.group.signal(Signal::TERM);
    }
}

struct ProcessGroup(Option<u32>);

impl ProcessGroup {
    fn signal(&self, signal: Signal) {
        let id = self.0.and_then(|id| Pid::from_raw(i32::try_from(id).ok()?));
        if let Some(id) = id {
            // An error is ignored: the process group may have exited already.
            let _ = kill_process_group(id, signal);
        }
    }
}

impl Drop for ProcessGroup {
    fn drop(&mut self) {
        self.signal(Signal::KILL);
    }
}

/// Reads until the last process has closed the pipe.
async fn read(from: &mut pipe::Receiver, into: &mut Tail) -> io::Result<()> {
    let mut chunk = vec![0; CHUNK_BYTES];
    loop {
        let count = from.read(&mut chunk).await?;
        if count == 0 {
            return Ok(());
        }
        into.push(&chunk[..count]);
        if into.total() > FAST_BYTES_MAX {
            tokio::time::sleep(SLOW_PAUSE).await;
        }
    }
}

/// Writes the input and closes it. A program need not read it. Never returns.
async fn write(input: &mut Option<(ChildStdin, Bytes)>) -> Infallible {
    while let Some((stdin, bytes)) = input {
        match stdin.write(bytes).await {
            Ok(count) => bytes.advance(count),
            Err(_) => bytes.clear(),
        }
        if bytes.is_empty() {
            *input = None;
        }
    }
    std::future::pending().await
}

/// The words that run a command line: with the shell in `SHELL`, or `/bin/sh`.
pub fn shell_words(line: &str) -> [String; 3] {
    let shell = std::env::var("SHELL").ok().filter(|shell| !shell.is_empty());
    [shell.unwrap_or_else(|| "/bin/sh".to_owned()), "-c".to_owned(), line.to_owned()]
}

/// Why a program did not succeed, in the words of Go.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error("the program has no name")]
    NoName,
    #[error("{}", start_error(.program, .cause))]
    Start { program: String, cause: io::Error },
    /// Waiting for the program failed, so it may still run.
    #[error(transparent)]
    Wait(io::Error),
    #[error("{}", failure(*.0).unwrap_or_default())]
    Failed(ExitStatus),
}

/// Turns the result of waiting for a program into an error, unless the program succeeded.
pub fn check_exit(ended: io::Result<ExitStatus>) -> Result<(), Error> {
    let exit = ended.map_err(Error::Wait)?;
    if exit.success() { Ok(()) } else { Err(Error::Failed(exit)) }
}

fn start_error(program: &str, error: &io::Error) -> String {
    match error.kind() {
        io::ErrorKind::NotFound if !program.contains('/') => {
            format!("exec: {program:?}: executable file not found in $PATH")
        }
        _ => format!("fork/exec {program}: {}", shared_go::os::error_text(error)),
    }
}

/// How a program failed, in the words of Go: `exit status 3`, `signal: killed`. None if it did not.
fn failure(exit: ExitStatus) -> Option<String> {
    let Some(number) = exit.signal() else {
        return exit.code().filter(|code| *code != 0).map(|code| format!("exit status {code}"));
    };
    let name = match Signal::from_named_raw(number) {
        Some(Signal::HUP) => "hangup",
        Some(Signal::INT) => "interrupt",
        Some(Signal::QUIT) => "quit",
        Some(Signal::ILL) => "illegal instruction",
        Some(Signal::TRAP) => "trace/breakpoint trap",
        Some(Signal::ABORT) => "aborted",
        Some(Signal::BUS) => "bus error",
        Some(Signal::FPE) => "floating point exception",
        Some(Signal::KILL) => "killed",
        Some(Signal::USR1) => "user defined signal 1",
        Some(Signal::SEGV) => "segmentation fault",
        Some(Signal::USR2) => "user defined signal 2",
        Some(Signal::PIPE) => "broken pipe",
        Some(Signal::ALARM) => "alarm clock",
        Some(Signal::TERM) => "terminated",
        _ => return Some(format!("signal: signal {number}")),
    };
    Some(format!("signal: {name}{}", if exit.core_dumped() { " (core dumped)" } else { "" }))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn words(script: &str) -> [String; 3] {
        ["sh", "-c", script].map(str::to_owned)
    }

    /// Runs a script with this input, and returns how it failed and its output.
    async fn run(script: &str, input: Bytes) -> (Option<String>, String) {
        let words = words(script);
        let program = Program { words: &words, input, environment: &[("A", "b".to_owned())], descriptors: None };
        let mut tail = Tail::new(20);
        let exit = program.start().expect("sh starts").ended(&mut tail).await.expect("it ends");
        (failure(exit), tail.into_output())
    }

    #[tokio::test]
    async fn a_program_gets_its_input_and_environment() {
        assert_eq!(run("cat; echo $A", "in\n".into()).await, (None, "in\nb\n".to_owned()));
        assert_eq!(run("cat", Bytes::new()).await, (None, String::new()));
        let large = Bytes::from(vec![b'x'; 1 << 20]);
        assert_eq!(run("echo $(wc -c)", large.clone()).await, (None, "1048576\n".to_owned()));
        // A program need not read its input.
        assert_eq!(run("echo no; exit 3", large).await, (Some("exit status 3".to_owned()), "no\n".to_owned()));
        assert_eq!(run("kill -9 $$", Bytes::new()).await, (Some("signal: killed".to_owned()), String::new()));
    }

    #[tokio::test]
    async fn termination_reaches_all_processes_of_the_group() {
        let words = words("trap 'echo ended; exit 4' TERM; sleep 600 & echo ready; wait");
        let mut running = Program { words: &words, ..Program::default() }.start().expect("sh starts");
        let mut tail = Tail::new(100);
        // The wait is cancelled once the program is ready, and then resumed.
        let ready = std::time::Duration::from_millis(300);
        assert!(tokio::time::timeout(ready, running.ended(&mut tail)).await.is_err());
        running.terminate();
        let exit = running.ended(&mut tail).await.expect("it ends");
        assert_eq!((failure(exit), tail.into_output()), (Some("exit status 4".into()), "ready\nended\n".into()));
    }

    #[test]
    fn a_missing_program_has_gos_error() {
        let check = |words: &[&str], expected: &str| {
            let words: Vec<String> = words.iter().map(ToString::to_string).collect();
            let error = Program { words: &words, ..Program::default() }.start().map(|_| ()).expect_err("not there");
            assert_eq!(error.to_string(), expected);
        };
        check(&["no-such-program-here"], "exec: \"no-such-program-here\": executable file not found in $PATH");
        check(&["/no/such"], "fork/exec /no/such: no such file or directory");
        check(&[], "the program has no name");
    }
}
