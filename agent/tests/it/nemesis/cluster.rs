//! The servers and one client agent, each a process on a host of its own. Faults may kill, pause and restart them at
//! any time, so the cluster keeps track of which should run, and reports those that stopped unexpectedly.

use std::fs::File;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::process::{Child, Command, Stdio};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use rustix::process::{Pid, Signal, kill_process};

use super::request::{self, Answer, RequestError};
use super::shim::Page;
use super::{now, production, shim};
use crate::support::Host;
use crate::support::namespaces::Namespaces;
use crate::support::{scratch, within};

/// The agents' configuration. Its intervals are short, so that a run of a minute has snapshots, log purges, promotions
/// to voter, timed-out requests, and servers that retry to join.
const CONFIG: &str = r#"{
    "raft_snapshot_threshold": 400, "raft_snapshot_interval": "1s", "raft_trailing_logs": 100,
    "retry_interval": "1s",
    "autopilot": { "server_stabilization_time": "1s" },
    "performance": { "rpc_hold_timeout": "2s", "leave_drain_time": "200ms" }
}"#;
/// Time in which a server with a failed disk may notice it and stop.
const EXCUSED_FOR: Duration = Duration::from_secs(20);
/// Time limit of an orderly shutdown.
const END_WITHIN: Duration = Duration::from_secs(15);
/// Time limit for reaching the final state, on a busy machine.
pub(super) const LIMIT: Duration = Duration::from_secs(120);
/// The log texts that fail a run: a panic, and a difference that the replicas found between them.
const ALARMS: [&str; 2] = ["panicked at", "state differs"];

pub(super) fn program_under_test() -> PathBuf {
    std::env::var_os("NEMESIS_AGENT").map_or_else(|| env!("CARGO_BIN_EXE_agent").into(), PathBuf::from)
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Setup {
    /// Every host reaches every HTTP API, without a token.
    Open,
    Production,
}

pub(super) struct Agent {
    pub(super) name: String,
    pub(super) address: SocketAddr,
    pub(super) page: Page,
    pub(super) host: Arc<Host>,
    token: &'static str,
    log: PathBuf,
    program: PathBuf,
    arguments: Vec<String>,
    library: PathBuf,
    process: Mutex<Process>,
    lives: AtomicU64,
    /// The length of the log when the current process was started.
    log_start: AtomicU64,
}

struct Process {
    child: Option<Child>,
    /// Whether the process should be running.
    is_wanted: bool,
    /// The time until which the process may stop by itself without failing the test.
    excused: Option<Instant>,
}

impl Agent {
    fn lock(&self) -> MutexGuard<'_, Process> {
        self.process.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns the number of processes started so far.
    pub(super) fn lives(&self) -> u64 {
        self.lives.load(Ordering::SeqCst)
    }

    pub(super) fn start(&self) {
        let mut process = self.lock();
        process.is_wanted = true;
        if process.child.is_none() {
            self.spawn_into(&mut process);
        }
    }

    fn spawn_into(&self, process: &mut Process) {
        process.child = Some(self.spawn());
        if self.page.do_writes_fail() {
            // A full disk stops no running agent, but may prevent a start.
            process.excused = Some(now() + EXCUSED_FOR);
        }
    }

    fn spawn(&self) -> Child {
        let log = File::options().create(true).append(true).open(&self.log).expect("a log file");
        self.log_start.store(log.metadata().expect("its length").len(), Ordering::SeqCst);
        let mut command = Command::new(&self.program);
        command.arg("agent").args(&self.arguments).env("CHECKPOINT_DISABLE", "1").stdin(Stdio::null());
        command.env("LD_PRELOAD", &self.library).env("NEMESIS_PAGE", &self.page.path);
        command.stdout(log.try_clone().expect("a second handle")).stderr(log);
        // Incremented first, so that no response of the new process is attributed to the old one.
        self.lives.fetch_add(1, Ordering::SeqCst);
        self.host.within(|| command.spawn().expect("the agent starts"))
    }

    pub(super) fn signal(&self, signal: Signal) {
        let process = self.lock();
        let pid = process.child.as_ref().and_then(|child| Pid::from_raw(i32::try_from(child.id()).ok()?));
        // The error is ignored, because the process may have exited already.
        let _ = pid.map(|pid| kill_process(pid, signal));
    }

    pub(super) fn kill(&self) {
        let mut process = self.lock();
        process.is_wanted = false;
        if let Some(mut child) = process.child.take() {
            // The error is ignored, because the process may have stopped already.
            let _ = child.kill();
            let _ = child.wait();
        }
    }

    /// Waits for an orderly shutdown. Kills the process if it takes too long, for example because it is paused.
    pub(super) fn wait_for_end(&self) {
        let until = now() + END_WITHIN;
        while now() < until && self.is_running() {
            std::thread::sleep(Duration::from_millis(10));
        }
        self.kill();
    }

    /// Marks the process as one that should stop, so that it is not restarted.
    pub(super) fn is_to_end(&self) {
        self.lock().is_wanted = false;
    }

    fn is_running(&self) -> bool {
        let mut process = self.lock();
        process.child.as_mut().is_some_and(|child| matches!(child.try_wait(), Ok(None)))
    }

    /// Whether the current process has finished its start, be it paused or slow now.
    pub(super) fn has_started(&self) -> bool {
        let start = usize::try_from(self.log_start.load(Ordering::SeqCst)).expect("a log that fits into memory");
        let log = std::fs::read(&self.log).unwrap_or_default();
        log.get(start..).is_some_and(|log| String::from_utf8_lossy(log).contains("==> Consul agent running!"))
    }

    /// Permits the process to stop by itself for a while.
    pub(super) fn excuse(&self) {
        self.lock().excused = Some(now() + EXCUSED_FOR);
    }

    /// Restarts the process if it should be running. Returns a message if it was not allowed to stop.
    fn tend(&self) -> Option<String> {
        let mut process = self.lock();
        if !process.is_wanted {
            return None;
        }
        let ended = process.child.as_mut().and_then(|child| child.try_wait().ok().flatten())?;
        let is_excused = process.excused.is_some_and(|until| now() < until);
        let log = self.log();
        let last_error = log.lines().rfind(|line| line.contains("[ERROR]")).unwrap_or("none");
        self.spawn_into(&mut process);
        (!is_excused).then(|| format!("{} ended unasked, with {ended}; its last error: {last_error}", self.name))
    }

    /// Sends a request from the agent's own host.
    pub(super) fn ask(&self, line: &str, body: &str, within: Duration) -> Result<Answer, RequestError> {
        self.host.within(|| request::ask_as(self.token, self.address, line, body, within))
    }

    pub(super) fn log(&self) -> String {
        std::fs::read(&self.log).map(|bytes| String::from_utf8_lossy(&bytes).into_owned()).unwrap_or_default()
    }
}

impl Drop for Agent {
    fn drop(&mut self) {
        self.kill();
    }
}

pub(super) struct Cluster {
    pub(super) lan: Namespaces,
    /// The servers, followed by a client.
    pub(super) agents: Vec<Agent>,
    /// Node IDs of the servers, in the same order.
    pub(super) ids: Vec<String>,
    pub(super) dir: tempfile::TempDir,
    library: PathBuf,
}

impl Cluster {
    /// Starts `count` servers and a client, and waits for a leader.
    pub(super) fn start(count: usize, setup: Setup) -> Self {
        let dir = scratch();
        let library = shim::make(dir.path());
        // Hosts for the servers, the client agent, a stranger and the test clients.
        let lan = Namespaces::new(count + 3);
        std::fs::write(dir.path().join("config.json"), CONFIG).expect("a file of configuration");
        if setup == Setup::Production {
            production::configure(dir.path());
        }
        let mut cluster = Self { lan, agents: Vec::new(), ids: Vec::new(), dir, library };
        cluster.agents = (0..=count).map(|place| cluster.member(place, count, setup)).collect();
        cluster.agents.iter().for_each(Agent::start);
        let short = Duration::from_secs(5);
        let id = |agent: &Agent| {
            let own = || agent.ask("GET /v1/agent/self", "", short).map(|answer| answer.json());
            let said =
                within(LIMIT, "an ID", || own().unwrap_or_default(), |said| said["Config"]["NodeID"].is_string());
            said["Config"]["NodeID"].as_str().expect("text").to_owned()
        };
        cluster.ids = cluster.servers().iter().map(id).collect();
        let voters = || cluster.voters(0);
        within(LIMIT, "all are voters", voters, |voters| *voters == count);
        if setup == Setup::Production {
            production::issue_tokens(&cluster);
        }
        let client = &cluster.agents[count];
        let leader = || client.ask("GET /v1/status/leader", "", short).map(|a| a.body).unwrap_or_default();
        within(LIMIT, "the client knows the leader", leader, |body| body.contains(':'));
        cluster
    }

    pub(super) fn servers(&self) -> &[Agent] {
        &self.agents[..self.agents.len() - 1]
    }

    pub(super) fn client(&self) -> &Agent {
        self.agents.last().expect("it is there")
    }

    /// Returns the host on which servers of other clusters (strangers) run. The agents have its address in their list
    /// of addresses to join, as they might that of a former server.
    pub(super) fn spare_host(&self) -> &Arc<Host> {
        &self.lan.hosts[self.agents.len()]
    }

    /// Returns the host of the test clients, which has no network faults.
    pub(super) fn outside(&self) -> &Arc<Host> {
        self.lan.hosts.last().expect("it is there")
    }

    /// Returns the number of voters, as read from the leader through this agent.
    pub(super) fn voters(&self, through: usize) -> usize {
        let path = "GET /v1/operator/raft/configuration";
        let answer = self.agents[through].ask(path, "", Duration::from_secs(5));
        let said = answer.map(|answer| answer.json()).unwrap_or_default();
        let servers = said["Servers"].as_array().cloned().unwrap_or_default();
        servers.iter().filter(|server| server["Voter"] == true).count()
    }

    /// Restarts agents that stopped, and returns the unexpected ones.
    pub(super) fn tend(&self) -> Vec<String> {
        self.agents.iter().filter_map(Agent::tend).collect()
    }

    /// Returns the first alarm in each agent's log.
    pub(super) fn alarms(&self) -> Vec<String> {
        let said = |agent: &Agent| {
            let log = agent.log();
            let line = log.lines().find(|line| ALARMS.iter().any(|alarm| line.contains(alarm)));
            line.map(|line| format!("{}: {line}", agent.name))
        };
        self.agents.iter().filter_map(said).collect()
    }

    pub(super) fn kill_all(&self) {
        self.agents.iter().for_each(Agent::kill);
    }

    /// Builds an agent on the spare host, and does not start it.
    pub(super) fn stranger(&self, name: String, program: PathBuf, flags: &[&str]) -> Agent {
        let mut agent = self.agent(name, self.spare_host(), program, Setup::Open);
        agent.arguments.extend(flags.iter().map(ToString::to_string));
        agent
    }

    /// Builds one of `count` servers, or the client after them.
    fn member(&self, place: usize, count: usize, setup: Setup) -> Agent {
        let hosts = &self.lan.hosts;
        let dir = self.dir.path();
        let mut agent = self.agent(format!("s{place}"), &hosts[place], program_under_test(), setup);
        let arguments = &mut agent.arguments;
        arguments.push(format!("-data-dir={}", dir.join(&agent.name).display()));
        arguments.push(format!("-config-file={}", dir.join("config.json").display()));
        if setup == Setup::Production {
            let file = if place < count { "server.json" } else { "client.json" };
            arguments.push(format!("-config-file={}", dir.join(file).display()));
        }
        if place < count {
            arguments.extend(["-server".to_owned(), format!("-bootstrap-expect={count}")]);
        }
        let spare_host = &hosts[count + 1];
        let to_join = hosts[..count].iter().chain([spare_host]);
        arguments.extend(to_join.map(|host| format!("-retry-join={}", host.address)));
        agent
    }

    fn agent(&self, name: String, host: &Arc<Host>, program: PathBuf, setup: Setup) -> Agent {
        let path = |extension: &str| self.dir.path().join(&name).with_extension(extension);
        let (http, token) = match setup {
            Setup::Open => (host.address.as_str(), ""),
            Setup::Production => ("127.0.0.1", production::MANAGEMENT_TOKEN),
        };
        Agent {
            address: format!("{http}:8500").parse().expect("an address"),
            page: Page::new(path("page")),
            log: path("log"),
            host: Arc::clone(host),
            token,
            program,
            arguments: vec![format!("-node={name}"), format!("-bind={}", host.address), format!("-client={http}")],
            library: self.library.clone(),
            process: Mutex::new(Process { child: None, is_wanted: false, excused: None }),
            lives: AtomicU64::new(0),
            log_start: AtomicU64::new(0),
            name,
        }
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        self.kill_all();
        // Keep the files of a failed test.
        self.dir.disable_cleanup(std::thread::panicking());
    }
}
