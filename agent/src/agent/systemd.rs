//! Reports the agent's state to systemd (sd_notify(3)): started, reloading, stopping, alive.
//! Nothing is sent when the environment has no `NOTIFY_SOCKET`.

#[cfg(target_os = "linux")]
use std::os::linux::net::SocketAddrExt;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::net::{SocketAddr, UnixDatagram};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use agent_gossip::Gossip;
use agent_runtime::clock;
use agent_runtime::tasks::Tasks;
use shared_events::{MemberState, MemberStatus, RaftState};
use tokio::sync::watch;
use tokio::time::{sleep, timeout};

const SOCKET: &str = "NOTIFY_SOCKET";
/// Longest time that a message may wait for space in systemd's queue.
const SEND_MAX: Duration = Duration::from_secs(1);
/// A server without a leader and a client without another member count as started after this time. Otherwise
/// `systemctl start` of the first agent would block, and systemd would stop the agent at the time-out of its unit.
const CLUSTER_WAIT: Duration = Duration::from_secs(10);

/// `EX_TEMPFAIL` and `EX_CONFIG` of sysexits.h, which systemd shows as `TEMPFAIL` and `CONFIG`.
const TEMPORARY_FAILURE: u8 = 75;
const INVALID_CONFIGURATION: u8 = 78;

/// Whether systemd has started this process.
pub(super) fn is_manager() -> bool {
    std::env::var_os(SOCKET).is_some()
}

/// The exit code of a failed start: 1 as in Consul, but other codes under systemd. A unit counts 1 as a success, since
/// a server that stops exits with it, and must know whether a restart can help.
pub(super) fn refusal_code(is_temporary: bool) -> u8 {
    match (is_manager(), is_temporary) {
        (false, _) => 1,
        (true, true) => TEMPORARY_FAILURE,
        (true, false) => INVALID_CONFIGURATION,
    }
}

/// Whether standard output is systemd's journal, which is detected from `JOURNAL_STREAM` as systemd.exec(5) describes.
pub(super) fn is_journal() -> bool {
    let stream = std::env::var("JOURNAL_STREAM").ok();
    let status = rustix::fs::fstat(std::io::stdout()).ok();
    status.is_some_and(|status| stream == Some(format!("{}:{}", status.st_dev, status.st_ino)))
}

/// The connection to the service manager that started this process, if any. Clones share it.
#[derive(Clone, Default)]
pub(super) struct Systemd(Option<Arc<Inner>>);

struct Inner {
    socket: UnixDatagram,
    address: SocketAddr,
    /// The interval at which the watchdog is fed: half of `WatchdogSec=`, as sd_watchdog_enabled(3) recommends.
    beat: Option<Duration>,
    is_ready: AtomicBool,
}

impl Systemd {
    pub(super) fn from_environment() -> Self {
        let Some(name) = std::env::var_os(SOCKET).filter(|name| !name.is_empty()) else {
            return Self::default();
        };
        let number = |name: &str| std::env::var(name).ok()?.parse::<u64>().ok();
        let is_for_us = number("WATCHDOG_PID").is_none_or(|pid| pid == u64::from(std::process::id()));
        let watchdog = number("WATCHDOG_USEC").filter(|limit| is_for_us && *limit > 0);
        let open = || {
            let address = address(name.as_bytes())?;
            let socket = UnixDatagram::unbound()?;
            socket.set_write_timeout(Some(SEND_MAX))?;
            let beat = watchdog.map(|limit| Duration::from_micros(limit) / 2);
            Ok::<_, std::io::Error>(Inner { socket, address, beat, is_ready: AtomicBool::new(false) })
        };
        match open() {
            Ok(inner) => Self(Some(Arc::new(inner))),
            Err(error) => {
                tracing::warn!(target: "agent", socket = ?name, %error, "cannot use NOTIFY_SOCKET, systemd is not notified");
                Self::default()
            }
        }
    }

    /// Sends `READY=1` once the agent takes part in its cluster, and feeds the watchdog from now on.
    pub(super) fn start(&self, lan: &Gossip, raft: Option<watch::Receiver<RaftState>>, tasks: &Tasks) {
        let Some(inner) = self.0.clone() else { return };
        let end = tasks.token();
        let this = self.clone();
        let lan = lan.clone();
        tasks.spawn("systemd", async move {
            let start = async {
                match raft {
                    Some(raft) => wait_for_leader(raft).await,
                    None => wait_for_member(lan.members()).await,
                }
                this.ready();
            };
            let watchdog = async {
                if let Some(beat) = inner.beat {
                    inner.feed_watchdog(beat, &lan).await;
                }
            };
            end.run_until_cancelled(async { tokio::join!(start, watchdog) }).await;
        });
    }

    pub(super) fn ready(&self) {
        if let Some(inner) = &self.0 {
            inner.is_ready.store(true, Ordering::Relaxed);
            inner.send("READY=1");
        }
    }

    /// Runs a reload between `RELOADING=1` and `READY=1`. Sends neither during the start, because `READY=1` would tell
    /// systemd that the start is complete.
    pub(super) async fn reloading<T>(&self, reload: impl Future<Output = T>) -> T {
        let ready = self.0.as_ref().filter(|inner| inner.is_ready.load(Ordering::Relaxed));
        if let Some(inner) = ready {
            inner.send(&format!("RELOADING=1\nMONOTONIC_USEC={}", clock::monotonic_micros()));
        }
        let done = reload.await;
        if let Some(inner) = ready {
            inner.send("READY=1");
        }
        done
    }

    /// Sends `STOPPING=1`. Call this only after the decision to stop, because systemd kills a process that does not
    /// exit after this message.
    pub(super) fn stopping(&self) {
        if let Some(inner) = &self.0 {
            inner.send("STOPPING=1");
        }
    }
}

impl Inner {
    fn send(&self, state: &str) {
        if let Err(error) = self.socket.send_to_addr(state.as_bytes(), &self.address) {
            tracing::warn!(target: "agent", state, %error, "cannot notify systemd");
        }
    }

    /// Feeds the watchdog while the gossip task responds. Raft is not checked: it can wait for a slow disk, and a
    /// restart would not help.
    async fn feed_watchdog(&self, beat: Duration, lan: &Gossip) {
        loop {
            let next = sleep(beat);
            match timeout(beat, lan.coordinates()).await {
                Ok(_) => self.send("WATCHDOG=1"),
                Err(_) => {
                    tracing::error!(target: "agent", "the gossip task does not respond, not feeding the systemd watchdog");
                }
            }
            next.await;
        }
    }
}

/// `/path`, or `@name` of an abstract socket.
fn address(name: &[u8]) -> std::io::Result<SocketAddr> {
    match name {
        #[cfg(target_os = "linux")]
        [b'@', name @ ..] => SocketAddr::from_abstract_name(name),
        [b'/', ..] => SocketAddr::from_pathname(std::ffi::OsStr::from_bytes(name)),
        _ => Err(std::io::Error::new(std::io::ErrorKind::Unsupported, "neither a path nor an abstract socket")),
    }
}

/// Waits until this server has a leader, at most [`CLUSTER_WAIT`].
async fn wait_for_leader(mut raft: watch::Receiver<RaftState>) {
    if timeout(CLUSTER_WAIT, raft.wait_for(|raft| raft.confirmed)).await.is_err() {
        tracing::warn!(target: "agent", "no leader yet, reporting this server as started so that others can be started");
    }
}

/// Waits until there is another live member in the pool, at most [`CLUSTER_WAIT`].
async fn wait_for_member(mut members: watch::Receiver<Arc<Vec<MemberState>>>) {
    let alive = |members: &Arc<Vec<MemberState>>| members.iter().filter(|m| m.status == MemberStatus::Alive).count();
    if timeout(CLUSTER_WAIT, members.wait_for(|members| alive(members) > 1)).await.is_err() {
        tracing::warn!(target: "agent", "no other member yet, reporting this client as started");
    }
}

#[cfg(all(test, target_os = "linux"))]
mod tests {
    use super::*;

    #[track_caller]
    fn check(name: &str, path: Option<&str>, abstract_name: Option<&str>) {
        let address = address(name.as_bytes()).expect("an address");
        assert_eq!(address.as_pathname(), path.map(std::path::Path::new));
        assert_eq!(address.as_abstract_name(), abstract_name.map(str::as_bytes));
    }

    #[test]
    fn the_socket_has_a_path_or_an_abstract_name() {
        check("/run/systemd/notify", Some("/run/systemd/notify"), None);
        check("@/org/freedesktop/systemd1/notify", None, Some("/org/freedesktop/systemd1/notify"));
        assert!(address(b"vsock:2:1").is_err());
    }
}
