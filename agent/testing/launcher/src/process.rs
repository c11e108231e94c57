//! A process of the agent's program, real or simulated.

use std::env;
use std::ffi::OsString;
use std::fs::File;
use std::io::{Read, Seek, Write};
use std::os::unix::process::ExitStatusExt;
use std::path::Path;
use std::process::{Child, Command, ExitStatus, Output};

use agent_runtime::scope::Scope;
use agent_simulator::{Exit, Stdio, is_simulated};
use futures_util::{StreamExt, stream};
use rustix::process::{Pid, Signal, WaitId, WaitIdOptions, kill_process, waitid};
use tokio::signal::unix::SignalKind;
use tokio::sync::broadcast;

use crate::eventually;

/// The signals that may wait for a simulated process.
const SIGNALS_MAX: usize = 64;

/// Killed when dropped.
pub struct Process(Kind);

enum Kind {
    Real(Child),
    Simulated(agent_simulator::Process, broadcast::Sender<i32>),
}

/// Runs one of the program's commands to its end, without input.
#[track_caller]
pub fn run_command<'a>(
    directory: &Path,
    words: impl IntoIterator<Item = &'a str>,
    environment: &[(&str, &str)],
) -> Output {
    run_command_with_input(directory, words, environment, b"")
}

/// Like [`run_command`], with these bytes as standard input.
#[track_caller]
pub fn run_command_with_input<'a>(
    directory: &Path,
    words: impl IntoIterator<Item = &'a str>,
    environment: &[(&str, &str)],
    input: &[u8],
) -> Output {
    let mut stdin = tempfile::tempfile().expect("a temporary file");
    stdin.write_all(input).and_then(|()| stdin.rewind()).expect("the command's input");
    let words = &Vec::from_iter(words.into_iter().map(str::to_owned));
    if !is_simulated() {
        return real_command(words, environment)
            .current_dir(directory)
            .stdin(stdin)
            .output()
            .expect("the command runs");
    }
    let files = [(); 2].map(|()| tempfile::tempfile().expect("a temporary file"));
    let [output, error] = files.each_ref().map(|file| file.try_clone().ok());
    // All simulated processes have the same working directory.
    let previous = env::current_dir().expect("a working directory");
    env::set_current_dir(directory).expect("the command's directory");
    let (process, _) = simulate(words, environment, Stdio { input: Some(stdin), output, error });
    let status = status(process.wait());
    env::set_current_dir(previous).expect("the test's directory");
    let [stdout, stderr] = files.map(|mut file| {
        let mut bytes = Vec::new();
        file.rewind().and_then(|()| file.read_to_end(&mut bytes)).expect("the command's output");
        bytes
    });
    Output { status, stdout, stderr }
}

impl Process {
    /// Starts the program, and appends its output to a file.
    #[track_caller]
    pub fn start(arguments: &[String], environment: &[(&str, &str)], log: &Path) -> Self {
        let open = || File::options().create(true).append(true).open(log).expect("a log file");
        if is_simulated() {
            let stdio = Stdio { input: None, output: Some(open()), error: Some(open()) };
            let (process, signals) = simulate(arguments, environment, stdio);
            return Self(Kind::Simulated(process, signals));
        }
        let child = real_command(arguments, environment).stdout(open()).stderr(open()).spawn();
        Self(Kind::Real(child.expect("the agent starts")))
    }

    /// After `STOP`, waits until all threads have stopped: one of them could otherwise still answer the next request.
    pub fn signal(&self, signal: Signal) {
        if let Kind::Simulated(process, signals) = &self.0 {
            match signal {
                Signal::STOP | Signal::CONT => process.set_frozen(signal == Signal::STOP),
                // A signal for which the program has no handler yet ends it.
                _ if signal == Signal::KILL || signals.send(signal.as_raw()).is_err() => process.kill(),
                _ => {}
            }
            return;
        }
        kill_process(self.pid(), signal).expect("a signal is sent");
        if signal == Signal::STOP {
            let options = WaitIdOptions::STOPPED | WaitIdOptions::NOHANG | WaitIdOptions::NOWAIT;
            let has_stopped = || waitid(WaitId::Pid(self.pid()), options).expect("a child").is_some();
            eventually("the agent stops", has_stopped, |has_stopped| *has_stopped);
        }
    }

    pub fn try_wait(&mut self) -> Option<ExitStatus> {
        match &mut self.0 {
            Kind::Real(child) => child.try_wait().expect("a child"),
            Kind::Simulated(process, _) => process.exit().map(status),
        }
    }

    #[track_caller]
    pub(crate) fn pid(&self) -> Pid {
        let Kind::Real(child) = &self.0 else { panic!("this needs a real process: remove simulate!() from the test") };
        Pid::from_child(child)
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        match &mut self.0 {
            // The errors are ignored, because the process may have ended already.
            Kind::Real(child) => drop(child.kill().and_then(|()| child.wait())),
            Kind::Simulated(process, _) => process.kill(),
        }
    }
}

/// Cargo names the programs of the package under test. The console's has the agent bundled.
fn real_command(words: &[String], environment: &[(&str, &str)]) -> Command {
    let mut command = env::var_os("CARGO_BIN_EXE_agent").map(Command::new).unwrap_or_else(|| {
        let mut console = Command::new(env::var_os("CARGO_BIN_EXE_console").expect("cargo runs the tests"));
        console.arg("agent");
        console
    });
    command.args(words).envs(environment.iter().copied()).stdin(std::process::Stdio::null());
    command
}

fn simulate(
    words: &[String],
    environment: &[(&str, &str)],
    stdio: Stdio,
) -> (agent_simulator::Process, broadcast::Sender<i32>) {
    let words: Vec<OsString> = words.iter().map(OsString::from).collect();
    let signals = broadcast::Sender::new(SIGNALS_MAX);
    let sent = signals.clone();
    let subscribe = move |kind: SignalKind| {
        let next = move |mut received: broadcast::Receiver<i32>| async move {
            while received.recv().await.ok()? != kind.as_raw_value() {}
            Some(((), received))
        };
        Ok(stream::unfold(sent.subscribe(), next).boxed())
    };
    let main = move || {
        Scope::enter_new();
        agent::cli::run("agent", words, &subscribe)
    };
    (agent_simulator::Process::spawn(environment, stdio, main), signals)
}

fn status(exit: Exit) -> ExitStatus {
    ExitStatus::from_raw(match exit {
        Exit::Code(code) => i32::from(code) << 8,
        Exit::Killed => Signal::KILL.as_raw(),
    })
}
