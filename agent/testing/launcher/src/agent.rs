//! Runs an agent with Consul's default ports, on a loopback address of its own or on a host of a test network.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::Read;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU16, Ordering};
use std::time::Duration;

use crate::eventually::eventually;
use crate::http::{self, Answer};
use crate::lan::Host;
use crate::process::Process;
use crate::timers::PATIENT_TIMERS;

/// Time limit of requests that do not block.
const ANSWER_MAX: Duration = Duration::from_secs(60);

/// A running agent. Killed when dropped.
pub struct Agent {
    child: Process,
    pub address: String,
    arguments: Vec<String>,
    environment: Vec<(&'static str, String)>,
    log: PathBuf,
    /// The host in a test network; `None` for the loopback of this machine.
    host: Option<Arc<Host>>,
}

/// The exit code and output of an agent.
#[derive(Debug)]
pub struct Ended {
    pub code: Option<i32>,
    pub output: String,
}

/// Returns a loopback address that no other test uses, also not in other test processes.
pub fn own_address() -> String {
    const PER_BLOCK: u16 = 254;
    static NEXT: AtomicU16 = AtomicU16::new(0);
    let pid = std::process::id();
    let next = NEXT.fetch_add(1, Ordering::Relaxed);
    let block = u32::from(next / PER_BLOCK);
    assert!(block < 5, "this process has used up its addresses");
    format!("127.{}.{}.{}", 1 + (pid >> 8) % 50 + 50 * block, pid % 256, 1 + next % PER_BLOCK)
}

/// Creates a temporary directory that is removed with the test.
pub fn scratch() -> tempfile::TempDir {
    crate::share_machine();
    tempfile::tempdir().expect("a temporary directory")
}

/// Waits until `asked` names one of the servers as the leader, and returns its position.
#[track_caller]
pub fn leader_among(servers: &[Agent], asked: &Agent) -> usize {
    let position = || {
        let leader = asked.get("/v1/status/leader").body;
        servers.iter().position(|server| leader.contains(&format!("{}:8300", server.address)))
    };
    eventually("a leader", position, Option::is_some).expect("waited for")
}

impl Agent {
    /// Starts an agent on an address of its own, with `more` arguments, and waits for HTTP.
    #[track_caller]
    pub fn start(dir: &Path, more: &[&str]) -> Self {
        let agent = Self::launch(dir, more);
        agent.wait_for_http();
        agent
    }

    /// Starts a single server and waits until it leads.
    #[track_caller]
    pub fn server(dir: &Path) -> Self {
        let data = dir.join("data");
        let agent = Self::start(dir, &["-server", "-bootstrap", "-node=one", "-data-dir", &data.to_string_lossy()]);
        agent.wait_for_leader();
        agent
    }

    #[track_caller]
    pub fn launch(dir: &Path, more: &[&str]) -> Self {
        Self::launch_at(own_address(), None, dir, more)
    }

    /// Starts an agent at this address, on a host of a test network if given.
    #[track_caller]
    pub fn launch_at(address: String, host: Option<&Arc<Host>>, dir: &Path, more: &[&str]) -> Self {
        Self::launch_in(Vec::new(), address, host, dir, more)
    }

    /// Starts an agent with additional environment variables.
    #[track_caller]
    pub fn launch_in(
        environment: Vec<(&'static str, String)>,
        address: String,
        host: Option<&Arc<Host>>,
        dir: &Path,
        more: &[&str],
    ) -> Self {
        let mut arguments = vec![format!("-bind={address}"), format!("-client={address}")];
        if !agent_simulator::is_simulated() {
            arguments.push(PATIENT_TIMERS.to_owned());
        }
        arguments.extend(more.iter().map(ToString::to_string));
        let log = dir.join("agent.log");
        let child = spawn(&arguments, &environment, &log, host);
        Self { child, address, arguments, environment, log, host: host.cloned() }
    }

    /// Runs an agent that must refuse to start.
    #[track_caller]
    pub fn refused(arguments: &[&str]) -> Ended {
        let dir = scratch();
        let log = dir.path().join("agent.log");
        let arguments: Vec<_> = arguments.iter().map(ToString::to_string).collect();
        let mut child = spawn(&arguments, &[], &log, None);
        let code = wait_for_end(&mut child);
        Ended { code, output: read(&log) }
    }

    /// Starts a stopped agent again with the same arguments, and waits until it leads.
    #[track_caller]
    pub fn restart(&mut self) {
        self.start_again();
        self.wait_for_leader();
    }

    /// As `restart`, without waiting for its leadership.
    #[track_caller]
    pub fn start_again(&mut self) {
        self.launch_again();
        self.wait_for_http();
    }

    /// As `start_again`, without waiting for HTTP.
    #[track_caller]
    pub fn launch_again(&mut self) {
        wait_for_end(&mut self.child);
        self.child = spawn(&self.arguments, &self.environment, &self.log, self.host.as_ref());
    }

    /// Returns none while the agent runs.
    pub fn exit_status(&mut self) -> Option<std::process::ExitStatus> {
        self.child.try_wait()
    }

    /// Starts the stopped agent again, which must refuse to start.
    #[track_caller]
    pub fn refused_again(&mut self) -> Ended {
        self.child = spawn(&self.arguments, &self.environment, &self.log, self.host.as_ref());
        self.ended()
    }

    /// Starts the stopped agent again at another address.
    #[track_caller]
    pub fn start_again_at(&mut self, address: String) {
        let moved = |argument: &String| argument.replace(&self.address, &address);
        self.arguments = self.arguments.iter().map(moved).collect();
        self.address = address;
        self.start_again();
    }

    /// Starts the stopped agent again after all addresses have changed as in `moves`: its own and those that it joins.
    #[track_caller]
    pub fn launch_again_moved(&mut self, moves: &BTreeMap<String, String>) {
        let moved = |argument: &String| match argument.split_once('=') {
            Some((flag, address)) if moves.contains_key(address) => format!("{flag}={}", moves[address]),
            _ => argument.clone(),
        };
        self.arguments = self.arguments.iter().map(moved).collect();
        self.address = moves.get(&self.address).cloned().unwrap_or_default();
        self.child = spawn(&self.arguments, &self.environment, &self.log, self.host.as_ref());
    }

    pub fn http(&self) -> String {
        format!("{}:8500", self.address)
    }

    fn ask(&self, line: &str, body: &str) -> std::io::Result<Answer> {
        let ask = || http::request(&self.http(), line, body, ANSWER_MAX);
        self.host.as_ref().map_or_else(ask, |host| host.within(ask))
    }

    pub fn try_get(&self, path: &str) -> std::io::Result<Answer> {
        self.ask(&format!("GET {path}"), "")
    }

    #[track_caller]
    pub fn get(&self, path: &str) -> Answer {
        self.try_get(path).unwrap_or_else(|e| panic!("GET {path}: {e}; log:\n{}", self.log()))
    }

    pub fn try_put(&self, path: &str, body: &str) -> std::io::Result<Answer> {
        self.ask(&format!("PUT {path}"), body)
    }

    #[track_caller]
    pub fn put(&self, path: &str, body: &str) -> Answer {
        self.try_put(path, body).unwrap_or_else(|e| panic!("PUT {path}: {e}; log:\n{}", self.log()))
    }

    #[track_caller]
    pub fn post(&self, path: &str) -> Answer {
        self.ask(&format!("POST {path}"), "").unwrap_or_else(|e| panic!("POST {path}: {e}; log:\n{}", self.log()))
    }

    pub fn log(&self) -> String {
        read(&self.log)
    }

    /// Returns the most memory that the agent has had resident, in MiB.
    pub fn peak_memory_mib(&self) -> u64 {
        let status =
            std::fs::read_to_string(format!("/proc/{}/status", self.child.pid().as_raw_nonzero())).expect("it runs");
        let kib = status.lines().find_map(|line| line.strip_prefix("VmHWM:")?.trim().strip_suffix(" kB"));
        kib.expect("a peak").parse::<u64>().expect("a number") >> 10
    }

    /// Limits the memory that the agent may allocate. An allocation beyond the limit aborts the agent.
    pub fn limit_memory(&self, mib: u64) {
        use rustix::process::{Resource, Rlimit, prlimit};
        let limit = Rlimit { current: Some(mib << 20), maximum: Some(mib << 20) };
        prlimit(Some(self.child.pid()), Resource::Data, limit).expect("a limit is set");
    }

    pub fn signal(&self, signal: rustix::process::Signal) {
        self.child.signal(signal);
    }

    /// Sets the limit of open file descriptors and returns the previous one.
    pub fn limit_descriptors(&self, count: Option<u64>) -> Option<u64> {
        use rustix::process::{Resource, Rlimit, getrlimit, prlimit};
        let maximum = getrlimit(Resource::Nofile).maximum;
        prlimit(Some(self.child.pid()), Resource::Nofile, Rlimit { current: count, maximum })
            .expect("a limit is set")
            .current
    }

    /// Sends a signal and waits for the end.
    #[track_caller]
    pub fn stop(&mut self, signal: rustix::process::Signal) -> Ended {
        self.signal(signal);
        self.ended()
    }

    #[track_caller]
    pub fn ended(&mut self) -> Ended {
        let code = wait_for_end(&mut self.child);
        Ended { code, output: self.log() }
    }

    #[track_caller]
    pub fn wait_for_http(&self) {
        let seen = eventually(
            "HTTP",
            || self.try_get("/v1/agent/self").map(|a| a.status).map_err(|e| (e, self.log())),
            // An agent with ACLs refuses the request, or cannot resolve its token yet.
            |seen| matches!(seen, Ok(200 | 403 | 500)),
        );
        assert!(seen.is_ok());
    }

    #[track_caller]
    pub fn wait_for_leader(&self) {
        eventually("a leader", || self.get("/v1/status/leader").body, |body| body.contains(&self.address));
    }

    /// Waits until the Raft configuration has this many voters. `/v1/status/peers` would count learners too.
    #[track_caller]
    pub fn wait_for_voters(&self, count: usize) {
        // `-dev` indents its responses.
        let configuration = || self.get("/v1/operator/raft/configuration?stale").body.replace(' ', "");
        eventually("the voters", configuration, |body| body.matches(r#""Voter":true"#).count() == count);
    }
}

#[track_caller]
fn spawn(
    arguments: &[String],
    environment: &[(&'static str, String)],
    log: &Path,
    host: Option<&Arc<Host>>,
) -> Process {
    let environment: Vec<_> = environment.iter().map(|(name, value)| (*name, value.as_str())).collect();
    let start = || Process::start(arguments, &environment, log);
    host.map_or_else(start, |host| host.within(start))
}

#[track_caller]
fn wait_for_end(child: &mut Process) -> Option<i32> {
    eventually("the end of the agent", || child.try_wait(), Option::is_some).and_then(|status| status.code())
}

fn read(path: &Path) -> String {
    let mut text = String::new();
    let _ = File::open(path).and_then(|mut file| file.read_to_string(&mut text));
    text
}
