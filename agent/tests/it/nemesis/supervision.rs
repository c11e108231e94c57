//! Supervises the servers and one client agent, each on a simulated host of its own. Faults may kill, pause and restart
//! them at any time, so the supervisor keeps track of which should run, and reports those that stopped unexpectedly.

use std::net::SocketAddr;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use agent_simulator::Disk;
use rustix::process::Signal;
use tempfile::TempDir;

use super::now;
use super::request::{self, RequestError};
use crate::support::{Agent, Answer, Host, Lan, SHORT_INTERVALS, eventually, scratch};

/// Time in which a server with a failed disk may notice it and stop.
const EXCUSED_FOR: Duration = Duration::from_secs(20);
/// Time limit of an orderly shutdown.
const END_WITHIN: Duration = Duration::from_secs(15);
/// Time limit for reaching the final state.
pub(super) const LIMIT: Duration = Duration::from_secs(120);
const ANSWER_WITHIN: Duration = Duration::from_secs(5);
/// The log texts that fail a run: a panic, and a difference that the replicas found between them.
const ALARMS: [&str; 2] = ["panicked at", "state differs"];

/// Returns the first alarm in a log.
pub(super) fn alarm(log: &str) -> Option<&str> {
    log.lines().find(|line| ALARMS.iter().any(|alarm| line.contains(alarm)))
}

pub(super) struct SupervisedAgent {
    pub(super) name: String,
    pub(super) address: SocketAddr,
    pub(super) host: Arc<Host>,
    state: Mutex<State>,
    lives: AtomicU64,
    _dir: TempDir,
}

struct State {
    agent: Agent,
    /// Whether the process should be running.
    is_wanted: bool,
    /// Whether the process was killed, and has not been started since.
    is_killed: bool,
    /// The time until which the process may stop by itself without failing the test.
    excused: Option<Instant>,
    /// The length of the log when the current process was started.
    log_start: usize,
}

impl SupervisedAgent {
    /// Starts an agent, with a data directory unless it has `-dev`.
    pub(super) fn launch(name: String, host: &Arc<Host>, flags: &[&str]) -> Self {
        let dir = scratch();
        let node = format!("-node={name}");
        let data_dir = format!("-data-dir={}", dir.path().join("data").display());
        let mut arguments = [flags, &[&node]].concat();
        if !flags.contains(&"-dev") {
            arguments.push(&data_dir);
        }
        // A simulated host has one core, and with one worker no task could be preempted by another.
        let environment = vec![("TOKIO_WORKER_THREADS", "2".to_owned())];
        let agent = Agent::launch_in(environment, host.address.clone(), Some(host), dir.path(), &arguments);
        Self {
            name,
            address: agent.http().parse().expect("an address"),
            host: Arc::clone(host),
            state: Mutex::new(State { agent, is_wanted: true, is_killed: false, excused: None, log_start: 0 }),
            lives: AtomicU64::new(1),
            _dir: dir,
        }
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns the number of processes started so far.
    pub(super) fn lives(&self) -> u64 {
        self.lives.load(Ordering::SeqCst)
    }

    pub(super) fn start(&self) {
        let mut state = self.lock();
        state.is_wanted = true;
        if std::mem::take(&mut state.is_killed) {
            self.host.machine().power_on();
            self.launch_again(&mut state);
        }
    }

    fn launch_again(&self, state: &mut State) {
        self.lives.fetch_add(1, Ordering::SeqCst);
        state.log_start = state.agent.log().len();
        state.agent.launch_again();
        if self.has_full_disk() {
            // A full disk stops no running agent, but may prevent a start.
            state.excused = Some(now() + EXCUSED_FOR);
        }
    }

    pub(super) fn signal(&self, signal: Signal) {
        self.lock().agent.signal(signal);
    }

    pub(super) fn kill(&self) {
        let mut state = self.lock();
        state.is_wanted = false;
        state.is_killed = true;
        state.agent.signal(Signal::KILL);
    }

    /// Like `kill`, but the peers get no reset, and the disk loses any part of the unsynced writes.
    pub(super) fn power_off(&self) {
        self.host.machine().power_off();
        self.kill();
    }

    pub(super) fn change_disk(&self, change: impl FnOnce(&mut Disk)) {
        self.host.machine().change_disk(change);
    }

    pub(super) fn has_full_disk(&self) -> bool {
        let mut is_full = false;
        self.change_disk(|disk| is_full = disk.is_full);
        is_full
    }

    /// Waits for an orderly shutdown. Kills the process if it takes too long, for example because it is paused.
    pub(super) fn wait_for_end(&self) {
        let until = now() + END_WITHIN;
        while now() < until && self.lock().agent.exit_status().is_none() {
            std::thread::sleep(Duration::from_millis(10));
        }
        self.kill();
    }

    /// Marks the process as one that should stop, so that it is not restarted.
    pub(super) fn is_to_end(&self) {
        self.lock().is_wanted = false;
    }

    /// Whether the current process has finished its start, be it paused or slow now.
    pub(super) fn has_started(&self) -> bool {
        let state = self.lock();
        state.agent.log()[state.log_start..].contains("==> Consul agent running!")
    }

    /// Permits the process to stop by itself for a while.
    pub(super) fn excuse(&self) {
        self.lock().excused = Some(now() + EXCUSED_FOR);
    }

    /// Restarts the process if it should be running. Returns a message if it was not allowed to stop.
    fn tend(&self) -> Option<String> {
        let mut state = self.lock();
        if !state.is_wanted {
            return None;
        }
        let ended = state.agent.exit_status()?;
        let is_excused = state.excused.is_some_and(|until| now() < until);
        let log = state.agent.log();
        let last_error = log.lines().rfind(|line| line.contains("[ERROR]")).unwrap_or("none");
        self.launch_again(&mut state);
        (!is_excused).then(|| format!("{} ended unasked, with {ended}; its last error: {last_error}", self.name))
    }

    /// Sends a request from the agent's own host.
    pub(super) fn ask(&self, line: &str, body: &str, within: Duration) -> Result<Answer, RequestError> {
        self.host.within(|| request::ask(self.address, line, body, within))
    }

    /// Returns the JSON of a successful read, and null otherwise.
    fn read(&self, path: &str) -> serde_json::Value {
        let answer = self.ask(&format!("GET {path}"), "", ANSWER_WITHIN).ok();
        answer.filter(|answer| answer.status == 200).map(|answer| answer.json()).unwrap_or_default()
    }

    pub(super) fn log(&self) -> String {
        self.lock().agent.log()
    }
}

pub(super) struct SupervisedCluster {
    pub(super) lan: Lan,
    /// The servers, followed by a client.
    pub(super) agents: Vec<SupervisedAgent>,
    /// Node IDs of the servers, in the same order.
    pub(super) ids: Vec<String>,
}

impl SupervisedCluster {
    /// Starts `count` servers and a client, and waits for a leader.
    pub(super) fn start(count: usize) -> Self {
        // Hosts for the servers, the client agent, a stranger and the test clients.
        let lan = Lan::new(count + 3);
        lan.hosts[count + 2].machine().make_observer();
        let to_join = lan.hosts[..count].iter().chain([&lan.hosts[count + 1]]);
        let joins: Vec<_> = to_join.map(|host| format!("-retry-join={}", host.address)).collect();
        let expect = format!("-bootstrap-expect={count}");
        let launch = |place: usize| {
            let mut flags: Vec<&str> = joins.iter().map(String::as_str).chain([SHORT_INTERVALS]).collect();
            if place < count {
                flags.extend(["-server", &expect]);
            }
            SupervisedAgent::launch(format!("s{place}"), &lan.hosts[place], &flags)
        };
        let agents: Vec<_> = (0..=count).map(launch).collect();
        let id = |server: &SupervisedAgent| {
            let read = || server.read("/v1/agent/self")["Config"]["NodeID"].as_str().map(str::to_owned);
            eventually("an ID", read, Option::is_some).expect("waited for")
        };
        let cluster = Self { ids: agents[..count].iter().map(id).collect(), agents, lan };
        eventually("all are voters", || cluster.voters(0), |voters| *voters == count);
        let leader = || cluster.client().read("/v1/status/leader").to_string();
        eventually("the client knows the leader", leader, |leader| leader.contains(':'));
        cluster
    }

    pub(super) fn servers(&self) -> &[SupervisedAgent] {
        &self.agents[..self.agents.len() - 1]
    }

    pub(super) fn client(&self) -> &SupervisedAgent {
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
        let configuration = self.agents[through].read("/v1/operator/raft/configuration");
        configuration["Servers"].as_array().into_iter().flatten().filter(|server| server["Voter"] == true).count()
    }

    /// Restarts agents that stopped, and returns the unexpected ones.
    pub(super) fn tend(&self) -> Vec<String> {
        self.agents.iter().filter_map(SupervisedAgent::tend).collect()
    }

    /// Returns the first alarm in each agent's log.
    pub(super) fn alarms(&self) -> Vec<String> {
        let first = |agent: &SupervisedAgent| alarm(&agent.log()).map(|line| format!("{}: {line}", agent.name));
        self.agents.iter().filter_map(first).collect()
    }
}
