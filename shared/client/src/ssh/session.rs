//! The processes of one tunnel, from the login to their end. No call waits for `ssh`.
//!
//! `ssh -G` prints the user's options, `ssh -N` logs in as a master, and `ssh -O forward` adds the tunnel to it.

use std::fs;
use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use shared_files::{Access, IfExists};
use tokio::time::Instant;

use super::log::Log;
use super::{Destination, Prompts, options};

/// The time for a step of the login, in which a user may have to answer questions.
const STEP_TIMEOUT: Duration = Duration::from_secs(180);
/// After `ssh` has failed, requests get its error for this long before it is started again, because hosts ban clients
/// with many failed logins.
const RESTART_PAUSE: Duration = Duration::from_secs(5);
/// A shell script that cleans up after this process: it kills the latest `ssh`, whose process ID it reads from its
/// input, and removes the directory. Its input ends when this process does, even by SIGKILL.
#[cfg(unix)]
const WATCHDOG: &str = r#"pid=; while read -r line; do pid=$line; done; [ -z "$pid" ] || kill "$pid"; rm -r "$1""#;

/// The private directory of a tunnel.
#[derive(Clone, Debug)]
pub(super) struct Files(pub(super) PathBuf);

impl Files {
    pub(super) fn socket(&self) -> PathBuf {
        self.0.join("agent")
    }

    pub(super) fn log(&self) -> Log {
        Log(self.0.join("log"))
    }

    /// The name is short, since `ssh` appends 17 characters to it, and the path of a socket has about 100.
    fn control_socket(&self) -> PathBuf {
        self.0.join("c")
    }

    fn options(&self) -> PathBuf {
        self.0.join("options")
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Status {
    Opening,
    Open,
    Ended,
}

/// A child that ends when it is dropped.
#[derive(Debug)]
struct Process(Child);

impl Process {
    fn is_running(&mut self) -> io::Result<bool> {
        Ok(self.0.try_wait()?.is_none())
    }

    fn has_succeeded(&mut self) -> io::Result<bool> {
        Ok(self.0.try_wait()?.is_some_and(|status| status.success()))
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

#[derive(Debug, Default)]
enum Step {
    ReadOptions(Process, Prompts),
    LogIn(Process),
    Forward {
        master: Process,
        request: Process,
    },
    Open(Process),
    #[default]
    Ended,
}

#[derive(Debug)]
pub(super) struct Session {
    destination: Destination,
    files: Files,
    watchdog: Child,
    step: Step,
    /// The start of the latest process.
    started: Option<Instant>,
    /// The length of the log when the tunnel opened. Earlier lines, such as a banner, do not explain its end.
    login_bytes: u64,
}

impl Session {
    /// Creates the directory and its watchdog. `ssh` is not started yet.
    #[cfg(unix)]
    pub(super) fn prepare(destination: Destination) -> io::Result<Self> {
        use std::os::unix::process::CommandExt;

        let directory = shared_files::temporary_directory("quorate-ssh-")?;
        let mut command = Command::new("/bin/sh");
        command.args(["-c", WATCHDOG, "sh"]).arg(directory.path());
        command.stdin(Stdio::piped()).stdout(Stdio::null()).stderr(Stdio::null());
        // The watchdog gets its own process group, so that a signal from the terminal does not end it before it has
        // cleaned up.
        let watchdog = command.process_group(0).spawn()?;
        Ok(Self {
            destination,
            files: Files(directory.keep()),
            watchdog,
            step: Step::Ended,
            started: None,
            login_bytes: 0,
        })
    }

    #[cfg(not(unix))]
    pub(super) fn prepare(_: Destination) -> io::Result<Self> {
        Err(io::Error::other("this system has no Unix sockets: use ssh -L"))
    }

    pub(super) fn files(&self) -> &Files {
        &self.files
    }

    /// The message of `ssh` that explains why the tunnel is not open.
    pub(super) fn cause(&self) -> Option<String> {
        self.files.log().cause_since(self.login_bytes)
    }

    /// Begins a login, unless `ssh` runs or has just failed.
    pub(super) fn start_if_due(&mut self, prompts: Prompts) -> io::Result<()> {
        let is_paused = prompts == Prompts::Refused && self.has_started_within(RESTART_PAUSE);
        if self.advance()? != Status::Ended || is_paused {
            return Ok(());
        }
        // A killed `ssh` leaves its sockets behind.
        let _ = fs::remove_file(self.files.socket());
        let _ = fs::remove_file(self.files.control_socket());
        self.files.log().clear()?;
        self.login_bytes = 0;
        // Without `-N`, `ForkAfterAuthentication` is an error.
        let mut command = self.to_host(&["-G", "-N"], prompts)?;
        command.stdout(shared_files::create(&self.files.options(), Access::Owner, IfExists::Truncate)?);
        self.step = Step::ReadOptions(self.spawn(command)?, prompts);
        self.tell_watchdog()
    }

    /// Takes the next step if the present one is complete.
    pub(super) fn advance(&mut self) -> io::Result<Status> {
        let watched = self.watched_id();
        let step = std::mem::take(&mut self.step);
        let outcome = self.after(step).map(|next| self.step = next);
        if self.status() == Status::Opening && !self.has_started_within(STEP_TIMEOUT) {
            self.step = Step::Ended;
            let _ = self.files.log().writer().and_then(|mut log| writeln!(log, "\nno login within {STEP_TIMEOUT:?}"));
        }
        if self.watched_id() != watched {
            self.tell_watchdog()?;
        }
        outcome.map(|()| self.status())
    }

    fn after(&mut self, mut step: Step) -> io::Result<Step> {
        let has_ended = match &mut step {
            Step::LogIn(master) | Step::Forward { master, .. } | Step::Open(master) => !master.is_running()?,
            Step::ReadOptions(..) | Step::Ended => false,
        };
        Ok(match step {
            _ if has_ended => Step::Ended,
            Step::ReadOptions(mut query, prompts) => {
                if query.is_running()? {
                    Step::ReadOptions(query, prompts)
                } else if query.has_succeeded()? {
                    Step::LogIn(self.log_in(prompts)?)
                } else {
                    Step::Ended
                }
            }
            Step::LogIn(master) if self.files.control_socket().exists() => {
                Step::Forward { master, request: self.forward()? }
            }
            Step::Forward { master, mut request } => {
                if request.is_running()? {
                    Step::Forward { master, request }
                } else if request.has_succeeded()? {
                    // The control socket would give the user's other programs a shell on the host.
                    fs::remove_file(self.files.control_socket())?;
                    self.login_bytes = self.files.log().end();
                    Step::Open(master)
                } else {
                    Step::Ended
                }
            }
            step => step,
        })
    }

    fn status(&self) -> Status {
        match self.step {
            Step::ReadOptions(..) | Step::LogIn(_) | Step::Forward { .. } => Status::Opening,
            Step::Open(_) => Status::Open,
            Step::Ended => Status::Ended,
        }
    }

    fn has_started_within(&self, period: Duration) -> bool {
        self.started.is_some_and(|at| at.elapsed() < period)
    }

    fn log_in(&mut self, prompts: Prompts) -> io::Result<Process> {
        let configured = fs::read(self.files.options())?;
        let configured = String::from_utf8_lossy(&configured);
        let control_socket = escaped(&self.files.control_socket());
        let mut arguments = vec!["-N", "-S", &control_socket];
        for option in options::for_login(&configured, prompts, self.destination.needs_known_key) {
            arguments.extend(["-o", option]);
        }
        let command = self.to_host(&arguments, prompts)?;
        self.spawn(command)
    }

    /// Asks the master for the tunnel. The request reads no configuration, whose forwardings it would also ask for.
    fn forward(&mut self) -> io::Result<Process> {
        let Destination { host, port, .. } = &self.destination;
        let mut command = self.ssh()?;
        command.args(["-F", "/dev/null", "-S", &escaped(&self.files.control_socket()), "-O", "forward"]);
        command.args(["-L", &format!("{}:127.0.0.1:{port}", self.files.socket().display()), "--", host]);
        self.spawn(command)
    }

    fn ssh(&self) -> io::Result<Command> {
        let mut command = Command::new("ssh");
        command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(self.files.log().writer()?);
        Ok(command)
    }

    fn to_host(&self, arguments: &[&str], prompts: Prompts) -> io::Result<Command> {
        let Destination { user, host, ssh_port, .. } = &self.destination;
        let mut command = self.ssh()?;
        command.args(arguments);
        if prompts == Prompts::Refused {
            #[cfg(unix)]
            self.detach(&mut command)?;
        }
        if let Some(user) = user {
            command.args(["-l", user]);
        }
        if let Some(ssh_port) = ssh_port {
            command.args(["-p", &ssh_port.to_string()]);
        }
        command.args(["--", host]);
        Ok(command)
    }

    /// Keeps `ssh` and its children from prompting at the terminal. `BatchMode` is not enough: the `ssh` of a jump host
    /// does not inherit it, and a `ProxyCommand` may be any program.
    #[cfg(unix)]
    fn detach(&self, command: &mut Command) -> io::Result<()> {
        use std::os::unix::process::CommandExt;

        command.env("SSH_ASKPASS", crate::askpass::link(&self.files.0)?).env("SSH_ASKPASS_REQUIRE", "force");
        #[expect(unsafe_code, reason = "one system call between fork and exec, which allocates nothing")]
        unsafe {
            command.pre_exec(|| Ok(rustix::process::setsid().map(drop)?));
        }
        Ok(())
    }

    fn spawn(&mut self, mut command: Command) -> io::Result<Process> {
        let child = command.spawn()?;
        self.started = Some(Instant::now());
        Ok(Process(child))
    }

    /// The process that the watchdog has to kill. A request to the master ends with the master.
    fn watched_id(&self) -> Option<u32> {
        match &self.step {
            Step::ReadOptions(ssh, _) | Step::LogIn(ssh) | Step::Forward { master: ssh, .. } | Step::Open(ssh) => {
                Some(ssh.0.id())
            }
            Step::Ended => None,
        }
    }

    fn tell_watchdog(&mut self) -> io::Result<()> {
        let id = self.watched_id().map(|id| id.to_string()).unwrap_or_default();
        self.watchdog.stdin.as_mut().map_or(Ok(()), |input| writeln!(input, "{id}"))
    }
}

impl Drop for Session {
    fn drop(&mut self) {
        self.step = Step::Ended;
        let _ = self.tell_watchdog();
        // Waiting closes the watchdog's input, upon which it removes the directory.
        let _ = self.watchdog.wait();
    }
}

/// Escapes the path of a control socket, in which `ssh` expands tokens such as `%h`.
fn escaped(path: &Path) -> String {
    path.display().to_string().replace('%', "%%")
}
