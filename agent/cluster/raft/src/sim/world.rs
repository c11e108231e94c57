//! Owns the machines and the clock. Runs a schedule, then removes all faults and waits until all servers agree.

use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use agent_rpc::{Call, Pool, Service};
use agent_runtime::clock;
use agent_runtime::tasks::Tasks;
use agent_store::command::{Command, KvCommand};
use openraft::RaftLogReader as _;
use parking_lot::Mutex;
use rand::rngs::SmallRng;
use rand::{Rng, SeedableRng};
use shared_events::{RaftEvent, Role};
use shared_time::Moment;
use tokio::sync::{mpsc, watch};
use tokio::time::{sleep, timeout};
use uuid::Uuid;

use super::client::{Client, RunningServers, leader};
use super::disk::{CrashDisk, Faults, held};
use super::judge::Judge;
use super::network::{Net, NetworkFaults};
use super::operator::Operator;
use super::schedule::{Bug, FOUNDERS, Fault, MACHINES, Schedule};
use super::{probe, seams};
use crate::bootstrap::agreement::Agreement;
use crate::bootstrap::plan::{Founder, Founders};
use crate::bootstrap::{BootstrapConfig, BootstrapCoordinator, JoinTargets};
use crate::node::Raft;
use crate::open::{Disks, open_disks};
use crate::{GossipServer, Notice, OpenError, Options};

pub(super) const STEP: Duration = Duration::from_millis(5);
const CLIENTS: u64 = 3;
const SEGMENT_BYTES: u64 = 4 << 10;
/// Time limit for a server's start.
const START_MAX: Duration = Duration::from_secs(30);
/// Time limit from the last fault to a leader.
const LED_WITHIN: Duration = Duration::from_secs(10);
/// Time limit from the last fault to equal servers without pending changes.
const SETTLED_WITHIN: Duration = Duration::from_secs(60);

pub(super) struct Machine {
    pub(super) name: String,
    pub(super) id: Uuid,
    pub(super) at: SocketAddr,
    pub(super) disk: Arc<CrashDisk>,
    /// A backup of the disk.
    pub(super) old_disk: Option<Arc<CrashDisk>>,
    /// The data directory records that the server had a log.
    pub(super) noted: bool,
    /// The machine's backup is newer than those of the others, so its log may diverge.
    pub(super) may_diverge: bool,
    pub(super) starts: u32,
    pub(super) up: Option<(Raft, Tasks)>,
    /// The time of the machine's next start; `None` if it is not in the configuration.
    pub(super) on_at: Option<Moment>,
}

/// The result of a run.
#[derive(Debug, PartialEq)]
pub(crate) struct RunResult {
    pub(crate) violations: Vec<String>,
    pub(crate) log: Vec<String>,
    pub(crate) counts: Counts,
}

#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub(crate) struct Counts {
    pub(crate) writes: usize,
    pub(crate) reads: usize,
    pub(crate) locks: usize,
    pub(crate) unknown: usize,
    pub(crate) terms: usize,
    pub(crate) starts: u32,
    pub(crate) comparisons: u64,
    pub(crate) streamed: u64,
    pub(crate) applies: u64,
}

pub(crate) struct World {
    /// The machines of the schedule, followed by copies.
    pub(super) machines: Vec<Machine>,
    pub(super) net: Net,
    pub(super) judge: Arc<Mutex<Judge>>,
    pub(super) tasks: Tasks,
    pub(super) running: RunningServers,
    operator: Operator,
    pub(super) rng: SmallRng,
    /// The servers that gossip lists.
    pub(super) seen: watch::Sender<Arc<Vec<GossipServer>>>,
    /// Number of new addresses assigned so far.
    pub(super) addresses: u8,
    /// The machines whose data directories were emptied.
    pub(super) is_emptied: [bool; MACHINES],
    bug: Option<Bug>,
    log: Vec<String>,
}

/// Runs a schedule in virtual time and checks the result.
pub(crate) fn live(schedule: &Schedule, bug: Option<Bug>) -> RunResult {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_time().start_paused(true).build();
    runtime.expect("a runtime of one thread").block_on(async {
        let tasks = Tasks::new();
        let judge = Arc::default();
        let _here = seams::begin(schedule.seed, &tasks, &judge);
        World::new(schedule.seed, bug, tasks, judge).live(schedule).await
    })
}

impl World {
    fn new(seed: u64, bug: Option<Bug>, tasks: Tasks, judge: Arc<Mutex<Judge>>) -> Self {
        let mut rng = SmallRng::seed_from_u64(seed ^ 0x5eed);
        let machine = |n: usize| {
            let disk = CrashDisk::new(rng.random());
            disk.harm(|faults| faults.lies = bug == Some(Bug::SyncsLie));
            Machine {
                name: format!("s{n}"),
                id: Uuid::from_u128(n as u128 + 1),
                at: SocketAddr::from(([10, 0, 0, n as u8 + 1], 8300)),
                disk,
                old_disk: None,
                noted: false,
                may_diverge: false,
                starts: 0,
                up: None,
                on_at: (n < FOUNDERS).then(clock::now),
            }
        };
        let machines = (0..MACHINES).map(machine).collect();
        let net = Net::new(rng.random(), &judge);
        let running: RunningServers = Arc::new(Mutex::new(vec![None; MACHINES]));
        let operator = Operator::new(&running, &tasks);
        let seen = watch::Sender::new(Arc::default());
        let is_emptied = [false; MACHINES];
        let log = Vec::new();
        Self { machines, net, judge, tasks, running, operator, rng, seen, addresses: 0, is_emptied, bug, log }
    }

    async fn live(mut self, schedule: &Schedule) -> RunResult {
        let clients = self.tasks.child();
        // A schedule with lasting faults gets only one client, since those faults have a writer of their own and take
        // long to simulate.
        let has_writer = schedule.faults.iter().any(|(_, fault)| matches!(fault, Fault::Lasting(_)));
        for n in 0..if has_writer { 1 } else { CLIENTS } {
            let client = Client::new(format!("c{n}"), self.rng.random(), &self.running, &self.judge, self.bug);
            let end = clients.token();
            clients.spawn("simulated client", async move {
                end.run_until_cancelled(client.run()).await;
            });
        }
        let start = clock::now();
        let mut faults = schedule.faults.iter();
        let mut next = faults.next();
        let end = start + schedule.span();
        while clock::now() < end && !self.is_over() {
            self.supervise().await;
            while let Some((at, fault)) = next.filter(|(at, _)| start + *at <= clock::now()) {
                self.log(format!("{:?}: {fault}", at));
                self.perform(fault).await;
                next = faults.next();
            }
            sleep(STEP).await;
        }
        if !self.is_over() {
            self.heal();
            self.settle().await;
        }
        clients.end(Duration::from_secs(10)).await;
        let judge = held(&self.judge);
        let counts = Counts {
            writes: judge.count(|result| matches!(result, super::history::OpResult::Wrote(..))),
            reads: judge.count(|result| matches!(result, super::history::OpResult::Saw(..))),
            locks: judge.locks(),
            unknown: judge.count(|result| matches!(result, super::history::OpResult::Unknown)),
            terms: judge.terms_led(),
            starts: self.machines.iter().map(|machine| machine.starts).sum(),
            comparisons: judge.comparisons,
            streamed: judge.installed,
            applies: judge.applies,
        };
        RunResult { violations: judge.verdict(), log: self.log, counts }
    }

    pub(super) fn is_over(&self) -> bool {
        held(&self.judge).first_violation().is_some()
    }

    pub(super) fn log(&mut self, text: String) {
        self.log.push(format!("{:>9} us  {text}", clock::now().micros()));
    }

    pub(super) fn violation(&mut self, text: String) {
        self.log(text.clone());
        held(&self.judge).violation(text);
    }

    /// Handles power failures and stopped servers, and starts machines that are due.
    pub(super) async fn supervise(&mut self) {
        for n in 0..self.machines.len() {
            let machine = &self.machines[n];
            if let Some((_, tasks)) = &machine.up {
                if machine.disk.is_gone() {
                    self.stop(n, true);
                } else if tasks.fatal().is_cancelled() {
                    let why = tasks.failure().unwrap_or_default();
                    let meant = machine.disk.has_failed();
                    if machine.may_diverge && why.contains("have diverged") {
                        self.empty(n);
                        continue;
                    }
                    if !meant || why.contains("panicked") {
                        self.violation(format!("s{n} stopped, although its disk had no fault: {why}"));
                    }
                    self.stop(n, false);
                }
            } else if machine.on_at.is_some_and(|at| at <= clock::now()) {
                self.start(n).await;
            }
        }
        self.gossip();
        self.check_copies();
        let removed = std::mem::take(&mut *held(&self.operator.removed));
        for id in removed {
            let Some(n) = self.machines.iter().position(|machine| machine.id == id) else { continue };
            self.log(format!("s{n} is not in the configuration any more"));
            self.stop(n, false);
            self.machines[n].on_at = None;
        }
    }

    /// Kills the process or the power of a machine, and schedules its restart.
    pub(super) fn stop(&mut self, n: usize, is_power: bool) {
        let pause = Duration::from_millis(self.rng.random_range(20..1_500));
        let machine = &mut self.machines[n];
        let old = Arc::clone(&machine.disk);
        machine.disk = if is_power { old.power_off() } else { old.hand_over() };
        if is_power && self.bug == Some(Bug::OldDisk) {
            let copy = machine.disk.crash(&mut self.rng);
            if let Some(old) = machine.old_disk.replace(copy) {
                machine.disk = old;
            }
        }
        self.net.gone(machine.at, is_power);
        if let Some(server) = held(&self.running).get_mut(n) {
            *server = None;
        }
        if let Some((raft, tasks)) = machine.up.take() {
            machine.on_at = Some(clock::now() + pause);
            let is_power = if is_power { "lost power" } else { "was ended" };
            // The old process no longer reaches disk or network.
            self.tasks.spawn("simulated end", async move {
                raft.shutdown().await;
                tasks.end(Duration::from_secs(10)).await;
            });
            self.log(format!("s{n} {is_power}"));
        }
    }

    fn options(&self, n: usize) -> Options {
        let machine = &self.machines[n];
        Options {
            dir: None,
            node_id: machine.id,
            node_name: machine.name.clone(),
            address: machine.at.to_string(),
            multiplier: 1,
            bootstrap: false,
            retention: crate::Retention {
                snapshot_threshold: 40,
                snapshot_interval: Duration::ZERO,
                trailing_logs: 10,
            },
        }
    }

    async fn start(&mut self, n: usize) {
        let options = self.options(n);
        let again = clock::now() + Duration::from_millis(self.rng.random_range(50..500));
        let machine = &mut self.machines[n];
        machine.starts += 1;
        machine.on_at = Some(again);
        let place = format!("s{n}.{}", machine.starts);
        let tasks = Tasks::new();
        let disk = Arc::clone(&machine.disk);
        let disks = Disks {
            log: disk.dir(&place, "log"),
            snapshots: disk.dir(&place, "snapshots"),
            segment_bytes: SEGMENT_BYTES,
            is_log_expected: machine.noted,
        };
        let stop = tasks.clone();
        let on_failure = Box::new(move |text: &str| stop.fail(text));
        let agreement = Agreement::open(None).expect("in memory");
        let io = |source| OpenError::Io { dir: PathBuf::from(&place), source };
        let mut files = match open_disks(disks, agreement, on_failure, io) {
            Ok((files, _)) => files,
            Err(error) => return self.on_start_failed(n, &error),
        };
        // Small chunks, so that a snapshot needs many messages.
        files.chunk_bytes = 512;
        machine.noted |= !disk.is_gone();
        let vote = files.log.read_vote().await.ok().flatten();
        if n < MACHINES {
            held(&self.judge).starts(machine.id.into(), vote);
        }
        let pool = Pool::simulated(self.net.port(machine.at, &disk), &tasks);
        let (notices, received) = mpsc::channel(4_096);
        self.listen(&tasks, received);
        let prepared = Raft::prepare_on(files, options, pool, &tasks, notices, Arc::new(|_, _| {}));
        match timeout(START_MAX, prepared).await {
            Ok(Ok(raft)) => self.on_started(n, raft, tasks).await,
            Ok(Err(error)) => self.on_start_failed(n, &error),
            Err(_) => self.violation(format!("s{n} does not come up")),
        }
    }

    fn listen(&self, tasks: &Tasks, mut received: mpsc::Receiver<Notice>) {
        let judge = Arc::clone(&self.judge);
        tasks.spawn("simulated listener", async move {
            while let Some(notice) = received.recv().await {
                if let Notice::Raft(RaftEvent::LeaderElected { term, leader_id, .. }) = notice {
                    held(&judge).leads(term, &leader_id);
                }
            }
        });
    }

    async fn on_started(&mut self, n: usize, raft: Raft, tasks: Tasks) {
        let map = self.founders();
        if n < FOUNDERS && !self.is_emptied[n] {
            // Simulates that the founder's agreement to form the cluster was on disk before this start.
            let _ = raft.initializer().agree(&map).await;
        }
        let machine = &mut self.machines[n];
        raft.follow_gossip(self.seen.subscribe(), &tasks);
        let config = BootstrapConfig {
            id: machine.id,
            name: machine.name.clone(),
            datacenter: "dc1".to_owned(),
            expect: FOUNDERS as u32,
            snapshot: None,
        };
        let pool = raft.reconfiguration().pool.clone();
        let coordinator =
            BootstrapCoordinator::new(config, raft.initializer(), pool, self.seen.subscribe(), JoinTargets::default());
        let handlers = [raft.handler(), coordinator.handler()];
        let handler = move |call: Call| handlers[usize::from(call.service == Service::Bootstrap)](call);
        self.net.serve(machine.at, Arc::new(handler), &machine.disk, &tasks);
        if n < FOUNDERS && self.is_emptied[n] {
            coordinator.start(&tasks);
        }
        if let Some(server) = held(&self.running).get_mut(n) {
            *server = Some(raft.clone());
        }
        machine.up = Some((raft.clone(), tasks));
        let text = format!("s{n} is on for the {}. time", machine.starts);
        self.log(text);
        let _ = raft.start_first_election().await;
        if n == 0 && !self.is_emptied[n] && !raft.initializer().has_state().await {
            let _ = raft.initializer().form(&map).await;
        }
    }

    /// Handles a failed start. It is allowed with a faulty disk, and is repeated later.
    fn on_start_failed(&mut self, n: usize, error: &OpenError) {
        let disk = Arc::clone(&self.machines[n].disk);
        // A server needs disk space at the start only for a new log.
        let is_meant = disk.is_gone() || disk.has_failed() || (disk.is_full() && !self.machines[n].noted);
        self.log(format!("s{n} does not start: {error}"));
        if !is_meant {
            self.violation(format!("s{n} does not start, although its disk has no fault: {error}"));
        }
        self.machines[n].disk = disk.hand_over();
    }

    fn founders(&self) -> Founders {
        let one =
            |machine: &Machine| (machine.id, Founder { name: machine.name.clone(), address: machine.at.to_string() });
        self.machines[..FOUNDERS].iter().map(one).collect()
    }

    fn harm(&self, n: usize, change: impl FnOnce(&mut Faults)) {
        self.machines[n].disk.harm(change);
    }

    fn cut(&self, from: usize, to: usize) {
        self.net.cut(self.machines[from].at, self.machines[to].at);
    }

    async fn perform(&mut self, fault: &Fault) {
        match fault {
            Fault::Power(who, operations) => {
                for n in who {
                    self.harm(*n, |faults| faults.power_in = Some(*operations));
                }
            }
            Fault::PowerInInstall(n, left) => self.harm(*n, |faults| faults.power_in_install = Some(*left)),
            Fault::Kill(who) => {
                for n in who {
                    if self.machines[*n].up.is_some() {
                        self.stop(*n, false);
                    }
                }
            }
            Fault::SyncFails(n, left) => self.harm(*n, |faults| faults.sync_fails_in = Some(*left)),
            Fault::WriteFails(n, left) => self.harm(*n, |faults| faults.write_fails_in = Some(*left)),
            Fault::Full(n) => self.harm(*n, |faults| faults.full = true),
            Fault::Room(n) => self.harm(*n, |faults| faults.full = false),
            Fault::Slow(n, most_ms) => seams::slow(&self.machines[*n].name, Some(0..=*most_ms)),
            Fault::Hang(n) => seams::hang(&self.machines[*n].name),
            Fault::Quick(n) => seams::slow(&self.machines[*n].name, None),
            Fault::Cut(from, to) => self.cut(*from, *to),
            Fault::Split(who) => {
                for (from, to) in (0..MACHINES).flat_map(|from| (0..MACHINES).map(move |to| (from, to))) {
                    if who.contains(&from) != who.contains(&to) {
                        self.cut(from, to);
                    }
                }
            }
            Fault::Heal => self.net.heal(),
            Fault::NetworkFaults(weather) => self.net.weather(*weather),
            Fault::Transfer => self.operator.transfer(),
            Fault::Add(n) => {
                let machine = &mut self.machines[*n];
                machine.on_at = machine.on_at.or(Some(clock::now()));
                self.operator.add(machine.id, machine.name.clone(), machine.at.to_string());
            }
            Fault::Remove(n) => self.operator.remove(self.machines[*n].id),
            Fault::Move(who) => self.moves(who),
            Fault::Swap(one, other) => self.swaps(*one, *other),
            Fault::BackUp(n) => self.backs_up(*n),
            Fault::Restore(n) => self.restores(*n).await,
            Fault::RestoreAll(n) => self.restores_all(*n).await,
            Fault::Wipe(wiped, behind) => self.wipes(*wiped, *behind).await,
            Fault::Copy(n) => self.copies(*n).await,
            Fault::AssignClusterId => self.assigns_cluster_id(),
            Fault::Stranger(stranger) => self.meets(*stranger),
            Fault::Wall(by_ms) => clock::set_wall(by_ms * 1_000),
            Fault::SlowFollowers(pause_ms) => {
                if let Err(step) = probe::with_slow_followers(&self.running, Duration::from_millis(*pause_ms)).await {
                    self.violation(format!("slow followers: {step}"));
                }
            }
            Fault::TransferToHanging(after_ms) => {
                if let Err(step) = probe::transfer_to_hanging(&self.running, Duration::from_millis(*after_ms)).await {
                    self.violation(format!("a transfer to a hanging disk: {step}\n{}", self.states()));
                }
            }
            Fault::Lasting(conditions) => {
                if let Err(failure) = self.endure(conditions).await {
                    self.violation(format!("{failure}\n{}", self.states()));
                }
            }
            Fault::FalseDeath => {
                if let Err(failure) = self.feign_death().await {
                    self.violation(format!("a false death: {failure}"));
                }
            }
            Fault::Relay => {
                self.machines.iter().for_each(|machine| seams::slow(&machine.name, Some(5..=40)));
                if let Err(error) = self.operator.relay().await {
                    self.violation(format!("a request to a new leader failed: {error}"));
                }
            }
            Fault::Probe => {
                if let Err(step) = probe::run(&self.running, self.rng.random()).await {
                    self.violation(format!("the probe failed: {step}\n{}", self.states()));
                }
            }
        }
    }

    pub(super) fn heal(&mut self) {
        self.log("all faults are removed".to_owned());
        self.net.heal();
        self.net.weather(NetworkFaults::FAIR);
        for machine in &self.machines {
            seams::slow(&machine.name, None);
            let lies = self.bug == Some(Bug::SyncsLie);
            machine.disk.harm(|faults| *faults = Faults { lies, ..Faults::default() });
        }
    }

    pub(super) async fn settle(&mut self) {
        let until = clock::now() + SETTLED_WITHIN;
        let led_until = clock::now() + LED_WITHIN;
        let mut why = String::new();
        let mut is_led = false;
        while clock::now() < until && !self.is_over() {
            self.supervise().await;
            is_led |= leader(&self.running).is_some();
            if !is_led && clock::now() > led_until {
                self.violation(format!("no leader {LED_WITHIN:?} after the last fault\n{}", self.states()));
            }
            match self.settled().await {
                Ok(()) => return self.log("all agree".to_owned()),
                Err(text) => why = text,
            }
            sleep(STEP * 10).await;
        }
        if !self.is_over() {
            self.violation(format!("not settled {SETTLED_WITHIN:?} after the last fault: {why}\n{}", self.states()));
        }
    }

    fn states(&self) -> String {
        let running = held(&self.running).clone();
        let one = |(n, raft): (usize, Option<Raft>)| Some(format!("s{n}: {:?}", *raft?.state().borrow()));
        running.into_iter().enumerate().filter_map(one).collect::<Vec<_>>().join("\n")
    }

    /// Succeeds if there is a leader and every server in the configuration has applied a new write.
    async fn settled(&mut self) -> Result<(), String> {
        if self.operator.is_busy() {
            return Err("a change is pending".to_owned());
        }
        let raft = leader(&self.running).ok_or("no leader")?;
        if raft.reconfiguration().is_changing() {
            let _ = raft.reconfiguration().finish_change().await;
            return Err("the configuration is changing".to_owned());
        }
        if let Some(lost) = raft.reconfiguration().followers().iter().find(|follower| follower.has_lost_log) {
            let machine =
                self.machines.iter().find(|machine| machine.id == lost.id).ok_or("a lost voter is unknown")?;
            self.operator.replace(machine.id, machine.name.clone(), machine.at.to_string());
            return Err(format!("{} has lost its log", machine.name));
        }
        let wrote = timeout(Duration::from_secs(2), raft.write(last(clock::now()))).await;
        let Ok(Ok((index, _))) = wrote else { return Err(format!("a write returned {wrote:?}")) };
        let peers = raft.state().borrow().peers.clone();
        for peer in &peers {
            let n = self.machines.iter().position(|machine| machine.id.to_string() == peer.id);
            let n = n.ok_or("a server of the configuration is unknown")?;
            let machine = &mut self.machines[n];
            let address = machine.at.to_string();
            if peer.address != address {
                let _ = raft.reconfiguration().set_name_and_address(machine.id, &machine.name, &address).await;
                return Err(format!("the configuration has another address of s{n}"));
            }
            machine.on_at = machine.on_at.or(Some(clock::now()));
            let Some((server, _)) = &machine.up else { return Err(format!("s{n} is off")) };
            let mut state = server.state();
            let has = state.wait_for(|state| state.applied >= index && state.role != Role::Shutdown);
            if !matches!(timeout(Duration::from_secs(2), has).await, Ok(Ok(_))) {
                return Err(format!("s{n} has not applied entry {index}"));
            }
        }
        Ok(())
    }
}

/// Returns a write with a unique value.
fn last(now: Moment) -> Command {
    let value = format!("last {}", now.micros()).into();
    Command::Kv(KvCommand::Set { key: "last".to_owned(), value, flags: 0 })
}

impl Counts {
    pub(crate) fn add(&mut self, other: &Self) {
        self.writes += other.writes;
        self.reads += other.reads;
        self.locks += other.locks;
        self.unknown += other.unknown;
        self.terms += other.terms;
        self.starts += other.starts;
        self.comparisons += other.comparisons;
        self.streamed += other.streamed;
        self.applies += other.applies;
    }
}
