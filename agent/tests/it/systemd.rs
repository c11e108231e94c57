//! Notifications to systemd, received on a socket of the test.

use std::os::linux::net::SocketAddrExt;
use std::os::unix::net::{SocketAddr, UnixDatagram};
use std::path::Path;
use std::time::Duration;

use rustix::process::Signal;

use crate::support::{Agent, own_address, scratch};

/// The time limit for an expected message, far above the time of any step on a busy machine.
const LONG: Duration = Duration::from_secs(60);
/// How long to listen in order to conclude that no message comes.
const SHORT: Duration = Duration::from_secs(1);

struct Socket(UnixDatagram);

impl Socket {
    /// Returns the next message, or none within `limit`.
    fn next(&self, limit: Duration) -> Option<String> {
        self.0.set_read_timeout(Some(limit)).expect("a time-out");
        let mut bytes = [0; 4_096];
        let length = self.0.recv(&mut bytes).ok()?;
        Some(String::from_utf8_lossy(&bytes[..length]).into_owned())
    }

    #[track_caller]
    fn hears(&self, expected: &str) {
        assert_eq!(self.next(LONG).as_deref(), Some(expected));
    }
}

#[track_caller]
fn launch(socket: &str, more: Vec<(&'static str, String)>, dir: &Path, arguments: &[&str]) -> Agent {
    let environment = [vec![("NOTIFY_SOCKET", socket.to_owned())], more].concat();
    let data = format!("-data-dir={}", dir.join("data").display());
    Agent::launch_in(environment, own_address(), None, dir, &[&[data.as_str()], arguments].concat())
}

#[test]
fn a_server_is_ready_when_it_leads_and_tells_of_reload_and_stop() {
    let dir = scratch();
    let path = dir.path().join("notify");
    let systemd = Socket(UnixDatagram::bind(&path).expect("a socket"));
    let mut server = launch(&path.display().to_string(), Vec::new(), dir.path(), &["-server", "-bootstrap"]);
    systemd.hears("READY=1");
    server.wait_for_leader();
    server.signal(Signal::HUP);
    let reloading = systemd.next(LONG).expect("a message");
    let since_boot = reloading.strip_prefix("RELOADING=1\nMONOTONIC_USEC=").and_then(|micros| micros.parse().ok());
    let now = rustix::time::clock_gettime(rustix::time::ClockId::Monotonic).tv_sec;
    assert!(since_boot.is_some_and(|micros: i64| (now - micros / 1_000_000).abs() < 120), "{reloading}");
    systemd.hears("READY=1");
    assert_eq!(server.stop(Signal::TERM).code, Some(1));
    systemd.hears("STOPPING=1");
    assert_eq!(systemd.next(Duration::from_millis(1)), None, "the agent has ended");
}

#[test]
fn a_client_is_ready_once_it_has_joined() {
    let dir = scratch();
    let server_dir = scratch();
    let name = format!("quorate-test-{}", std::process::id());
    let socket = UnixDatagram::bind_addr(&SocketAddr::from_abstract_name(&name).expect("a name"));
    let systemd = Socket(socket.expect("a socket"));
    let address = own_address();
    let join = format!("-retry-join={address}");
    let client = launch(&format!("@{name}"), Vec::new(), dir.path(), &["-node=two", &join, "-retry-interval=1s"]);
    client.wait_for_http();
    assert_eq!(systemd.next(SHORT), None, "nobody is there to join");
    let data = format!("-data-dir={}", server_dir.path().join("data").display());
    let server = ["-server", "-bootstrap", "-node=one", &data];
    let _server = Agent::launch_at(address, None, server_dir.path(), &server);
    systemd.hears("READY=1");
}

#[test]
fn the_watchdog_is_fed_while_the_agent_runs() {
    let dir = scratch();
    let path = dir.path().join("notify");
    let systemd = Socket(UnixDatagram::bind(&path).expect("a socket"));
    let limit = vec![("WATCHDOG_USEC", "200000".to_owned())];
    let agent = launch(&path.display().to_string(), limit, dir.path(), &[]);
    for _ in 0..3 {
        systemd.hears("WATCHDOG=1");
    }
    agent.signal(Signal::STOP);
    // Skip messages that were already sent.
    while systemd.next(SHORT / 10).is_some() {}
    assert_eq!(systemd.next(SHORT), None, "it has stopped");
    agent.signal(Signal::CONT);
    systemd.hears("WATCHDOG=1");
}

#[test]
fn a_failed_start_has_exit_codes_of_its_own_under_systemd() {
    let dir = scratch();
    let code = |environment, argument| {
        Agent::launch_in(environment, own_address(), None, dir.path(), &[argument]).ended().code
    };
    let socket = || vec![("NOTIFY_SOCKET", dir.path().join("notify").display().to_string())];
    assert_eq!(code(socket(), "-hcl=datacentre = \"x\""), Some(78));
    assert_eq!(code(socket(), "-datacenter=a b"), Some(78));
    // Without systemd, an invalid configuration exits with 1, as in Consul.
    assert_eq!(code(Vec::new(), "-datacenter=a b"), Some(1));
    // A failure that a restart may cure has another code.
    let missing = dir.path().join("missing/pid").display().to_string();
    let arguments = ["-pid-file", &missing, "-dev"];
    let mut agent = Agent::launch_in(socket(), own_address(), None, dir.path(), &arguments);
    assert_eq!(agent.ended().code, Some(75));
}
