//! Tunnels by the user's own `ssh`, to agents that listen on loopback.
//!
//! A process has one tunnel for each destination. Its local end is a Unix socket in a private directory, so that other
//! users of this machine cannot reach the agent. A request starts `ssh` again if it has ended.

mod log;
mod options;
mod session;

use std::io;
use std::path::PathBuf;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use shared_api::address::{self, Parts};
use tokio::time::{Instant, sleep};

use self::session::{Files, Session, Status};
use super::{Error, Failure};

/// The most tunnels of one process: far above the servers of a datacenter.
const TUNNELS_MAX: usize = 256;
/// The most tunnels that stay open although no client uses them, which spares the next action on their hosts a login.
const IDLE_MAX: usize = 32;
const POLL_PERIOD: Duration = Duration::from_millis(10);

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

/// Whether `ssh` may use the terminal: for its messages, and to ask for a password or about a host key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Prompts {
    Allowed,
    Refused,
}

#[derive(Debug)]
pub(super) struct Tunnel {
    destination: Destination,
    files: Files,
    session: Mutex<Session>,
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
        let session = Session::prepare(destination.clone())
            .map_err(|error| Error::Settings(format!("prepare the ssh tunnel to {}: {error}", destination.host)))?;
        let tunnel = Arc::new(Self { destination, files: session.files().clone(), session: Mutex::new(session) });
        tunnels.push(tunnel.clone());
        Ok(tunnel)
    }

    /// The tunnel to another port of the same host.
    pub(super) fn to_port(&self, port: u16) -> Result<Arc<Self>, Error> {
        Self::to(Destination { port, ..self.destination.clone() })
    }

    pub(super) fn socket(&self) -> PathBuf {
        self.files.socket()
    }

    /// Waits until `ssh` has logged in. After the limit it goes on trying, for the next request.
    pub(super) async fn open(&self, prompts: Prompts, limit: Duration) -> Result<(), Failure> {
        let not_run = |error| Failure::Ssh(format!("cannot run ssh: {error}"));
        if self.session().advance().map_err(not_run)? == Status::Open {
            return Ok(());
        }
        let began = Instant::now();
        self.session().start_if_due(prompts).map_err(not_run)?;
        let mut shown_bytes = 0;
        loop {
            let status = self.session().advance().map_err(not_run)?;
            if prompts == Prompts::Allowed {
                shown_bytes += self.files.log().copy_since(shown_bytes, &mut io::stderr()).unwrap_or(0);
            }
            match status {
                Status::Open => return Ok(()),
                Status::Ended => {
                    return Err(Failure::Ssh(
                        self.session().cause().unwrap_or_else(|| "the session has ended".to_owned()),
                    ));
                }
                Status::Opening if began.elapsed() >= limit => {
                    let waiting = |line| Failure::Ssh(format!("no login yet: {line}"));
                    return Err(self.session().cause().map_or(Failure::TimedOut, waiting));
                }
                Status::Opening => sleep(POLL_PERIOD).await,
            }
        }
    }

    fn session(&self) -> MutexGuard<'_, Session> {
        self.session.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// The end of the log before a request, for [`Self::failure_since`].
    pub(super) fn log_position(&self) -> u64 {
        self.files.log().end()
    }

    /// The cause of a broken connection: only the log of `ssh` says what happened at the other end.
    pub(super) fn failure_since(&self, position: u64) -> Option<Failure> {
        let line = self.files.log().cause_since(position)?;
        let Destination { host, port, .. } = &self.destination;
        if line.ends_with("connect failed: Connection refused") {
            return Some(Failure::Refused { address: format!("127.0.0.1:{port} on {host}") });
        }
        if line.contains("administratively prohibited") {
            return Some(Failure::Ssh(format!("{host} forbids the forwarding: set AllowTcpForwarding in its sshd")));
        }
        Some(Failure::Ssh(line))
    }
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
        let idle = to(1).expect("a tunnel").files.0.clone();
        for number in 2..IDLE_MAX + 4 {
            to(number).expect("a tunnel");
        }
        assert!(in_use.files.0.exists());
        assert!(!idle.exists());
    }
}
