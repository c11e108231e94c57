//! Tunnels by the user's own `ssh`, to agents that listen on loopback.
//!
//! A process has one tunnel for each destination. Its local end is a Unix socket in a private directory, so that other
//! users of this machine cannot reach the agent. A request starts `ssh` again if it has ended.

use std::fs;
use std::io::{self, Write};
use std::path::PathBuf;
use std::process::{Child, Command, Stdio};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use shared_api::address::{self, Parts};
use shared_files::{Access, IfExists};
use tokio::time::{Instant, sleep};

use super::{Error, Failure};

/// The most tunnels of one process: far above the servers of a datacenter.
const TUNNELS_MAX: usize = 256;
/// The most tunnels that stay open although no client uses them, which spares the next action on their hosts a login.
const IDLE_MAX: usize = 32;
const POLL_PERIOD: Duration = Duration::from_millis(10);
/// After `ssh` has failed, requests get its error for this long before it is started again, because hosts ban clients
/// with many failed logins.
const RESTART_PAUSE: Duration = Duration::from_secs(5);
/// `ssh` logs a line for each connection that fails. A longer log is emptied.
const LOG_BYTES_MAX: u64 = 64 << 10;
/// A shell script that cleans up after this process: it kills the latest `ssh`, whose process ID it reads from its
/// input, and removes the directory. Its input ends when this process does, even by SIGKILL.
#[cfg(unix)]
const WATCHDOG: &str = r#"pid=; while read -r line; do pid=$line; done; [ -z "$pid" ] || kill "$pid"; rm -r "$1""#;
/// The text with which the last line in the log of `ssh` ends after a failed `ProxyJump` or `ProxyCommand`.
const JUMP_FAILED: &str = "UNKNOWN port 65535";
/// Lines in the log of `ssh` that are only the consequence of an earlier line, which has the cause.
const CONSEQUENCES: [&str; 3] = [JUMP_FAILED, "kex_exchange_identification", "stdio forwarding failed"];

/// The tunnel that was asked for last is at the end.
static TUNNELS: Mutex<Vec<Arc<Tunnel>>> = Mutex::new(Vec::new());

/// `ssh://[USER@]HOST[:PORT][/https][/PORT]`
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Destination {
    user: Option<String>,
    host: String,
    ssh_port: Option<u16>,
    pub(super) is_tls: bool,
    /// The agent's port on 127.0.0.1 of the host.
    pub(super) port: u16,
    /// Whether `ssh` must know the host's key already, even if its configuration accepts new ones.
    pub(super) needs_known_key: bool,
}

impl Destination {
    pub(super) fn parse(address: &str, is_tls: bool) -> Result<Self, Error> {
        let invalid = |part: &str| {
            Error::Settings(format!("invalid {part} in an ssh address: use ssh://[USER@]HOST[:PORT][/https][/PORT]"))
        };
        let Parts { user, host, port, path, .. } = address::parts(address);
        if !is_plain(host, "-_.:") {
            return Err(invalid("host"));
        }
        if user.is_some_and(|user| !is_plain(user, "-_.@")) {
            return Err(invalid("user"));
        }
        let ssh_port = port.map(str::parse).transpose().map_err(|_| invalid("port"))?;
        let after_https = path.strip_prefix("/https");
        let is_tls = is_tls || after_https.is_some();
        let port = match after_https.unwrap_or(path) {
            "" if is_tls => 8501,
            "" => 8500,
            rest => rest.strip_prefix('/').and_then(|port| port.parse().ok()).ok_or_else(|| invalid("path"))?,
        };
        Ok(Self {
            user: user.map(str::to_owned),
            host: host.to_owned(),
            ssh_port,
            is_tls,
            port,
            needs_known_key: false,
        })
    }
}

/// Whether a host or user name has only harmless characters. Host names come from gossip, and a `ProxyCommand` passes
/// them to a shell.
fn is_plain(name: &str, punctuation: &str) -> bool {
    let is_allowed = |c: char| c.is_ascii_alphanumeric() || punctuation.contains(c);
    !name.is_empty() && !name.starts_with('-') && name.chars().all(is_allowed)
}

/// Whether `ssh` may ask at the terminal for a password or about a host key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Prompts {
    Allowed,
    Refused,
}

#[derive(Debug)]
pub(super) struct Tunnel {
    destination: Destination,
    directory: PathBuf,
    processes: Mutex<Processes>,
}

#[derive(Debug)]
struct Processes {
    watchdog: Child,
    ssh: Option<Child>,
    started: Option<Instant>,
}

impl Processes {
    fn set_ssh(&mut self, ssh: Option<Child>) -> io::Result<()> {
        let pid = ssh.as_ref().map(|ssh| ssh.id().to_string()).unwrap_or_default();
        self.ssh = ssh;
        self.watchdog.stdin.as_mut().map_or(Ok(()), |input| writeln!(input, "{pid}"))
    }
}

impl Drop for Processes {
    fn drop(&mut self) {
        if let Some(mut ssh) = self.ssh.take() {
            let _ = ssh.kill();
            let _ = ssh.wait();
        }
        let _ = self.set_ssh(None);
        // Waiting closes the watchdog's input, upon which it removes the directory.
        let _ = self.watchdog.wait();
    }
}

impl Tunnel {
    /// Returns the tunnel to a destination, and creates it if necessary. `ssh` is not started yet.
    pub(super) fn to(destination: Destination) -> Result<Arc<Self>, Error> {
        let mut tunnels = TUNNELS.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(at) = tunnels.iter().position(|tunnel| tunnel.destination == destination) {
            let tunnel = tunnels.remove(at);
            tunnels.push(tunnel.clone());
            return Ok(tunnel);
        }
        let is_idle = |tunnel: &Arc<Self>| Arc::strong_count(tunnel) == 1;
        if tunnels.iter().filter(|tunnel| is_idle(tunnel)).count() > IDLE_MAX
            && let Some(oldest) = tunnels.iter().position(is_idle)
        {
            tunnels.remove(oldest);
        }
        if tunnels.len() >= TUNNELS_MAX {
            return Err(Error::Settings(format!("{TUNNELS_MAX} ssh tunnels are open: start this program again")));
        }
        let tunnel = Self::prepare(destination.clone())
            .map_err(|error| Error::Settings(format!("prepare the ssh tunnel to {}: {error}", destination.host)))?;
        let tunnel = Arc::new(tunnel);
        tunnels.push(tunnel.clone());
        Ok(tunnel)
    }

    #[cfg(unix)]
    fn prepare(destination: Destination) -> io::Result<Self> {
        use std::os::unix::process::CommandExt;

        let directory = shared_files::temporary_directory("quorate-ssh-")?;
        let mut command = Command::new("/bin/sh");
        command.args(["-c", WATCHDOG, "sh"]).arg(directory.path());
        command.stdin(Stdio::piped()).stdout(Stdio::null()).stderr(Stdio::null());
        // The watchdog gets its own process group, so that a signal from the terminal does not end it before it has
        // cleaned up.
        let watchdog = command.process_group(0).spawn()?;
        let processes = Mutex::new(Processes { watchdog, ssh: None, started: None });
        Ok(Self { destination, directory: directory.keep(), processes })
    }

    #[cfg(not(unix))]
    fn prepare(_: Destination) -> io::Result<Self> {
        Err(io::Error::other("this system has no Unix sockets: use ssh -L"))
    }

    /// The tunnel to another port of the same host.
    pub(super) fn to_port(&self, port: u16) -> Result<Arc<Self>, Error> {
        Self::to(Destination { port, ..self.destination.clone() })
    }

    pub(super) fn socket(&self) -> PathBuf {
        self.directory.join("agent")
    }

    fn log(&self) -> PathBuf {
        self.directory.join("log")
    }

    /// Waits until `ssh` has logged in. After a timeout it goes on trying, for the next request.
    pub(super) async fn open(&self, prompts: Prompts, limit: Duration) -> Result<(), Failure> {
        let not_run = |error| Failure::Ssh(format!("cannot run ssh: {error}"));
        let deadline = Instant::now() + limit;
        self.start_if_due(prompts).map_err(not_run)?;
        while self.is_running().map_err(not_run)? {
            if self.socket().exists() {
                return Ok(());
            }
            if Instant::now() >= deadline {
                return Err(Failure::TimedOut);
            }
            sleep(POLL_PERIOD).await;
        }
        Err(Failure::Ssh(self.cause_since(0).unwrap_or_else(|| "the session has ended".to_owned())))
    }

    fn is_running(&self) -> io::Result<bool> {
        let mut processes = self.processes.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(ssh) = &mut processes.ssh
            && ssh.try_wait()?.is_some()
        {
            processes.set_ssh(None)?;
        }
        Ok(processes.ssh.is_some())
    }

    fn start_if_due(&self, prompts: Prompts) -> io::Result<()> {
        if self.is_running()? {
            return Ok(());
        }
        let mut processes = self.processes.lock().unwrap_or_else(PoisonError::into_inner);
        if prompts == Prompts::Refused && processes.started.is_some_and(|at| at.elapsed() < RESTART_PAUSE) {
            return Ok(());
        }
        // The socket of the previous `ssh` is removed, since its presence would be taken for a successful login.
        let _ = fs::remove_file(self.socket());
        let log = shared_files::create(&self.log(), Access::Owner, IfExists::Append)?;
        log.set_len(0)?;
        let ssh = self.command(prompts)?.stdin(Stdio::null()).stdout(Stdio::null()).stderr(log).spawn()?;
        processes.started = Some(Instant::now());
        processes.set_ssh(Some(ssh))
    }

    fn command(&self, prompts: Prompts) -> io::Result<Command> {
        let Destination { user, host, ssh_port, port, needs_known_key, .. } = &self.destination;
        let mut command = Command::new("ssh");
        command.args(["-N", "-L", &format!("{}:127.0.0.1:{port}", self.socket().display())]);
        // Connection sharing is turned off, because a master connection would keep the forwarding open after this
        // process has ended.
        command.args(["-oControlPath=none", "-oLogLevel=INFO", "-oConnectTimeout=10", "-oServerAliveInterval=5"]);
        if *needs_known_key {
            command.arg("-oStrictHostKeyChecking=yes");
        }
        if prompts == Prompts::Refused {
            command.arg("-oBatchMode=yes");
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

        command.env("SSH_ASKPASS", super::askpass::link(&self.directory)?).env("SSH_ASKPASS_REQUIRE", "force");
        #[expect(unsafe_code, reason = "one system call between fork and exec, which allocates nothing")]
        unsafe {
            command.pre_exec(|| Ok(rustix::process::setsid().map(drop)?));
        }
        Ok(())
    }

    /// The end of the log before a request, for [`Self::failure_since`].
    pub(super) fn log_position(&self) -> u64 {
        let bytes = fs::metadata(self.log()).map_or(0, |log| log.len());
        let truncate = || shared_files::create(&self.log(), Access::Owner, IfExists::Truncate);
        if bytes > LOG_BYTES_MAX && truncate().is_ok() { 0 } else { bytes }
    }

    /// The cause of a broken connection: only the log of `ssh` says what happened at the other end.
    pub(super) fn failure_since(&self, position: u64) -> Option<Failure> {
        let line = self.cause_since(position)?;
        let Destination { host, port, .. } = &self.destination;
        if line.ends_with("connect failed: Connection refused") {
            return Some(Failure::Refused { address: format!("127.0.0.1:{port} on {host}") });
        }
        if line.contains("administratively prohibited") {
            return Some(Failure::Ssh(format!("{host} forbids the forwarding: set AllowTcpForwarding in its sshd")));
        }
        Some(Failure::Ssh(line))
    }

    fn cause_since(&self, position: u64) -> Option<String> {
        let log = fs::read(self.log()).ok()?;
        let text = String::from_utf8_lossy(log.get(usize::try_from(position).ok()?..)?);
        Some(shared_text::format::clean(&cause(&text)?).to_string())
    }
}

fn cause(log: &str) -> Option<String> {
    let mut lines = log.lines().map(|line| line.trim().trim_start_matches("ssh: ")).filter(|line| !line.is_empty());
    let last = lines.next_back()?;
    if !last.contains(JUMP_FAILED) {
        return Some(last.to_owned());
    }
    let earlier = lines.rfind(|line| !CONSEQUENCES.iter().any(|it| line.contains(it)));
    Some(format!("the jump failed: {}", earlier.unwrap_or(last)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_path_names_the_port_of_the_agent() {
        for (address, expected) in [
            ("ssh://h", (None, false, 8500)),
            ("ssh://me@h:2222/", (Some(2222), false, 8500)),
            ("ssh://me@corp@[fd00::2]/18500", (None, false, 18500)),
            ("ssh://h/https", (None, true, 8501)),
            ("ssh://h/https/443#srv-2", (None, true, 443)),
        ] {
            let found = Destination::parse(address, false).expect(address);
            assert_eq!((found.ssh_port, found.is_tls, found.port), expected, "{address}");
        }
    }

    #[test]
    fn options_and_shell_text_never_reach_ssh() {
        for (address, part) in [
            ("ssh://-oProxyCommand=x", "host"),
            ("ssh://a;b", "host"),
            ("ssh://$(x)", "host"),
            ("ssh://me@", "host"),
            ("ssh://-x@h", "user"),
            ("ssh://me:password@h", "user"),
            ("ssh://h:x", "port"),
            ("ssh://h/consul", "path"),
        ] {
            let error = Destination::parse(address, false).expect_err(address).to_string();
            assert!(error.starts_with(&format!("invalid {part} in")), "{address}: {error}");
        }
    }

    #[test]
    #[cfg(unix)]
    fn idle_tunnels_make_room_and_those_in_use_stay() {
        let to = |number| Tunnel::to(Destination::parse(&format!("ssh://h{number}"), false).expect("an address"));
        let in_use = to(0).expect("a tunnel");
        let idle = to(1).expect("a tunnel").directory.clone();
        for number in 2..IDLE_MAX + 4 {
            to(number).expect("a tunnel");
        }
        assert!(in_use.directory.exists());
        assert!(!idle.exists());
    }

    #[test]
    fn a_failed_jump_names_its_cause() {
        let log = "me@jump: Permission denied (password).\r\nkex_exchange_identification: Connection closed by remote \
                   host\r\nConnection closed by UNKNOWN port 65535\r\n";
        assert_eq!(cause(log).as_deref(), Some("the jump failed: me@jump: Permission denied (password)."));
        assert_eq!(cause("a warning\nssh: no route\n").as_deref(), Some("no route"));
    }
}
