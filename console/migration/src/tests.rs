//! Migrations of simulated servers on a virtual clock, with concurrent writes. `assets/drills` migrates real ones.

use std::cell::RefCell;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use console_client::base::job_error::JobError;
use console_ui::messages::connection::ConnectionError;
use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use shared_cluster::mark::Mark;
use shared_snapshot::Metadata;
use tokio::time::{Instant, sleep, timeout};

use crate::fence::RaftStats;
use crate::hosts::{Hosts, Running, Status};
use crate::journal::{Journal, Record, Server};
use crate::watch::Watch;
use crate::{Command, Ending, Operator, Program};

const COMMAND_TIME: Duration = Duration::from_millis(120);
const LIMIT: Duration = Duration::from_secs(5);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Process {
    Old,
    Stopped,
    /// A new server runs, with the index of the snapshot that it has started from.
    New(Option<u64>),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum InjectedFault {
    Fails(Command, usize),
    DoesNothing(Command),
    Leaves,
    RestartsAfter(Duration),
    SnapshotLags,
    /// No server answers the console while the new ones have a leader.
    HidesNewLeader,
    /// The new servers form a cluster, and report no leader.
    NoElection,
}

#[derive(Debug)]
struct World {
    to: Program,
    faults: Vec<InjectedFault>,
    processes: Vec<Process>,
    restarts: Vec<(Instant, usize)>,
    has_left: Vec<bool>,
    snapshot: Option<u64>,
    copies: Vec<Option<u64>>,
    old_index: u64,
    new_index: Option<u64>,
    acknowledged: u64,
}

impl World {
    fn old_peers(&self) -> usize {
        self.has_left.iter().filter(|has_left| !**has_left).count()
    }

    fn has_old_leader(&self) -> bool {
        self.processes.iter().filter(|it| **it == Process::Old).count() > self.old_peers() / 2
    }

    fn has_new_leader(&self) -> bool {
        let running = self.processes.iter().filter(|it| matches!(it, Process::New(_))).count();
        let expects_all = self.to == Program::Quorate && self.new_index.is_none();
        if expects_all { running == self.processes.len() } else { running > self.processes.len() / 2 }
    }

    /// Performs the restarts that are due, and lets each leader take a write.
    fn advance(&mut self) {
        let due: Vec<_> = self.restarts.extract_if(.., |(at, _)| *at <= Instant::now()).collect();
        due.into_iter().for_each(|(_, server)| self.apply(Command::UndoStop, server));
        if self.has_old_leader() {
            self.old_index += 1;
            self.acknowledged += 1;
        }
        if self.has_new_leader() {
            *self.new_index.get_or_insert(self.copies[0].unwrap_or(0)) += 1;
            self.acknowledged += 1;
        }
    }

    fn apply(&mut self, command: Command, server: usize) {
        match (command, self.processes[server]) {
            (Command::Stop, Process::Old) => {
                self.has_left[server] = self.faults.contains(&InjectedFault::Leaves) && self.has_old_leader();
                self.processes[server] = Process::Stopped;
                if let Some(InjectedFault::RestartsAfter(delay)) = self.faults.first() {
                    self.restarts.push((Instant::now() + *delay, server));
                }
            }
            (Command::Copy, _) => self.copies[server] = self.snapshot,
            (Command::Start, Process::Stopped) => self.processes[server] = Process::New(self.copies[server]),
            (Command::UndoStart, Process::New(_)) => self.processes[server] = Process::Stopped,
            (Command::UndoStop, Process::Stopped) => {
                self.processes[server] = Process::Old;
                self.has_left[server] = false;
            }
            _ => {}
        }
    }
}

struct Simulation {
    world: Arc<Mutex<World>>,
    journal: Journal,
    lines: RefCell<Vec<String>>,
    interrupted_at: Option<Instant>,
    _directory: tempfile::TempDir,
}

impl Simulation {
    fn new(to: Program, count: usize, faults: &[InjectedFault]) -> Self {
        let world = World {
            to,
            faults: faults.to_vec(),
            processes: vec![Process::Old; count],
            restarts: Vec::new(),
            has_left: vec![false; count],
            snapshot: None,
            copies: vec![None; count],
            old_index: 0,
            new_index: None,
            acknowledged: 0,
        };
        let directory = tempfile::tempdir().unwrap();
        let journal = Journal::open(directory.path()).unwrap();
        let world = Arc::new(Mutex::new(world));
        Self { world, journal, lines: RefCell::default(), interrupted_at: None, _directory: directory }
    }

    fn world(&self) -> MutexGuard<'_, World> {
        let mut world = self.world.lock().unwrap();
        world.advance();
        world
    }

    async fn migrate(&self) -> Ending {
        let to = self.world().to;
        let server = |at| Server { node: format!("n{at}"), ip: String::new(), http_address: String::new() };
        let servers = (0..self.world().processes.len()).map(server).collect();
        Watch::begin(self, &self.journal, self, Record::new(to, String::new(), servers), LIMIT)
            .await
            .migrate(true)
            .await
    }

    async fn resume(&self, undoes: bool) -> Ending {
        let record = self.journal.record().unwrap().unwrap();
        Watch::begin(self, &self.journal, self, record, LIMIT).await.resume(undoes).await
    }

    /// Checks that all servers run the program that the ending names, with every acknowledged write.
    #[track_caller]
    fn check(&self, ending: Ending) {
        let world = self.world();
        let context = format!("{ending:?}: {world:?}\n{}", self.lines.borrow().join("\n"));
        let (is_whole, index) = match ending {
            Ending::Migrated => (world.processes.iter().all(|it| matches!(it, Process::New(_))), world.new_index),
            Ending::Undone => (world.processes.iter().all(|it| *it == Process::Old), Some(world.old_index)),
            Ending::Different | Ending::Unfinished => panic!("{context}"),
        };
        assert!(is_whole, "{context}");
        assert_eq!(index, Some(world.acknowledged), "{context}");
    }
}

impl Operator for Simulation {
    fn report(&self, _: Mark, text: String) {
        self.lines.borrow_mut().push(text);
    }

    fn confirm(&self) -> bool {
        true
    }

    fn is_interrupted(&self) -> bool {
        self.interrupted_at.is_some_and(|at| at <= Instant::now())
    }
}

impl Hosts for Simulation {
    async fn status(&self, server: usize) -> Status {
        let world = self.world();
        if world.faults.contains(&InjectedFault::HidesNewLeader) && world.has_new_leader() {
            return Status::Unknown(ConnectionError::TimedOut);
        }
        Status::Running(match world.processes[server] {
            Process::Stopped => return Status::Stopped,
            Process::Old => Running {
                program: if world.to == Program::Quorate { Program::Consul } else { Program::Quorate },
                has_leader: world.has_old_leader(),
                peers: world.old_peers(),
                snapshot_index: None,
            },
            Process::New(snapshot_index) => {
                let is_unpacked = world.to == Program::Consul && snapshot_index.is_some();
                let knows_peers = world.new_index.is_some() || is_unpacked;
                let has_leader = world.has_new_leader() && !world.faults.contains(&InjectedFault::NoElection);
                let peers = if knows_peers { world.processes.len() } else { 0 };
                Running { program: world.to, has_leader, peers, snapshot_index }
            }
        })
    }

    fn run(&self, command: Command, server: usize) -> BoxFuture<'static, Result<(), JobError>> {
        let world = self.world.clone();
        async move {
            sleep(COMMAND_TIME + Duration::from_millis(30 * server as u64)).await;
            let mut world = world.lock().unwrap();
            world.advance();
            if world.faults.contains(&InjectedFault::Fails(command, server)) {
                return Err(JobError::Refused("exit status: 1".to_owned()));
            }
            if !world.faults.contains(&InjectedFault::DoesNothing(command)) {
                world.apply(command, server);
            }
            world.advance();
            Ok(())
        }
        .boxed()
    }

    async fn read_consistently(&self, _: usize) -> Result<(), JobError> {
        if self.world().has_old_leader() { Ok(()) } else { Err(JobError::Refused("no leader".to_owned())) }
    }

    async fn raft_stats(&self, _: usize) -> Result<RaftStats, JobError> {
        let world = self.world();
        let is_leader = world.has_old_leader();
        Ok(RaftStats { is_leader, last_log_term: 1, commit_index: world.old_index, has_applied_all: true })
    }

    async fn save_snapshot(&self, _: usize) -> Result<Metadata, JobError> {
        let mut world = self.world();
        let index = world.old_index - u64::from(world.faults.contains(&InjectedFault::SnapshotLags));
        world.snapshot = Some(index);
        Ok(Metadata { index, ..Metadata::default() })
    }
}

fn clusters() -> impl Iterator<Item = (Program, usize)> {
    [Program::Quorate, Program::Consul].into_iter().flat_map(|to| [3, 5].map(|count| (to, count)))
}

/// Times from the beginning to after the end of a migration.
fn moments() -> impl Iterator<Item = Duration> {
    (1..2_000).step_by(70).map(Duration::from_millis)
}

#[tokio::test(start_paused = true)]
async fn any_number_of_servers_migrates_with_every_acknowledged_write() {
    for count in 2..=7 {
        let simulation = Simulation::new(Program::Quorate, count, &[]);
        assert_eq!(simulation.migrate().await, Ending::Migrated);
        simulation.check(Ending::Migrated);
    }
}

#[tokio::test(start_paused = true)]
async fn a_defeated_fence_or_a_wrong_start_is_named_and_undone() {
    for (fault, part) in [
        (InjectedFault::Leaves, "must not make it leave"),
        (InjectedFault::RestartsAfter(Duration::from_millis(300)), "n0 runs again after its stop"),
        (InjectedFault::RestartsAfter(Duration::ZERO), "no supervisor restarts them"),
        (InjectedFault::SnapshotLags, "the snapshot ends at index"),
        (InjectedFault::DoesNothing(Command::Stop), "the servers stop"),
        (InjectedFault::DoesNothing(Command::Copy), "n0 has not started from this snapshot"),
        (InjectedFault::DoesNothing(Command::Start), "the first new server answers; n0 is stopped"),
        (InjectedFault::DoesNothing(Command::Start), "not running after --start: n0; the agent's log"),
        (InjectedFault::Fails(Command::Start, 0), "not running after --start: n0; the agent's log"),
    ] {
        for (to, count) in clusters() {
            let simulation = Simulation::new(to, count, &[fault]);
            assert_eq!(simulation.migrate().await, Ending::Undone, "{fault:?}");
            simulation.check(Ending::Undone);
            let lines = simulation.lines.borrow().join("\n");
            assert!(lines.contains(part), "{fault:?}: {lines}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_failed_command_is_undone_unless_the_new_servers_have_a_leader() {
    for (to, count) in clusters() {
        for command in [Command::Trial, Command::Stop, Command::Copy, Command::Start] {
            for server in 0..count {
                let simulation = Simulation::new(to, count, &[InjectedFault::Fails(command, server)]);
                let forms_without_it = to == Program::Consul && command == Command::Start && server > 0;
                if !forms_without_it {
                    assert_eq!(simulation.migrate().await, Ending::Undone);
                    simulation.check(Ending::Undone);
                    continue;
                }
                assert_eq!(simulation.migrate().await, Ending::Unfinished);
                simulation.world().faults.clear();
                assert_eq!(simulation.resume(true).await, Ending::Unfinished, "an undo would lose writes");
                assert_eq!(simulation.resume(false).await, Ending::Migrated);
                simulation.check(Ending::Migrated);
            }
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_failed_undo_restores_a_quorum_and_the_next_run_finishes_it() {
    for command in [Command::UndoStart, Command::UndoStop] {
        let faults = [InjectedFault::Fails(Command::Start, 2), InjectedFault::Fails(command, 0)];
        let simulation = Simulation::new(Program::Quorate, 3, &faults);
        assert_eq!(simulation.migrate().await, Ending::Unfinished);
        assert!(simulation.world().has_old_leader());
        simulation.world().faults.clear();
        assert_eq!(simulation.resume(false).await, Ending::Undone);
        simulation.check(Ending::Undone);
    }
}

#[tokio::test(start_paused = true)]
async fn a_kill_at_any_moment_is_resumed_or_undone() {
    for (to, count) in clusters() {
        let mut endings = Vec::new();
        for moment in moments() {
            let simulation = Simulation::new(to, count, &[]);
            if timeout(moment, simulation.migrate()).await.is_err() {
                let ending = simulation.resume(false).await;
                simulation.check(ending);
                endings.push(ending);
            }
        }
        endings.dedup();
        assert_eq!(endings, [Ending::Undone, Ending::Migrated]);
    }
}

#[tokio::test(start_paused = true)]
async fn an_interruption_at_any_moment_leaves_a_whole_cluster() {
    let mut endings = Vec::new();
    for moment in moments() {
        let mut simulation = Simulation::new(Program::Quorate, 3, &[]);
        simulation.interrupted_at = Some(Instant::now() + moment);
        let ending = simulation.migrate().await;
        simulation.check(ending);
        endings.push(ending);
    }
    endings.dedup();
    assert_eq!(endings, [Ending::Undone, Ending::Migrated]);
}

#[tokio::test(start_paused = true)]
async fn a_supervisor_with_any_delay_costs_no_write() {
    for count in [3, 5] {
        for delay in moments() {
            let simulation = Simulation::new(Program::Quorate, count, &[InjectedFault::RestartsAfter(delay)]);
            let ending = simulation.migrate().await;
            simulation.check(ending);
        }
    }
}

#[tokio::test(start_paused = true)]
async fn servers_that_nobody_watched_are_undone_only_on_the_operators_word() {
    let simulation = Simulation::new(Program::Quorate, 3, &[InjectedFault::Fails(Command::Start, 2)]);
    assert!(timeout(Duration::from_secs(3), simulation.migrate()).await.is_err());
    assert_eq!(simulation.resume(false).await, Ending::Unfinished);
    assert!(!simulation.world().has_old_leader());
    assert_eq!(simulation.resume(true).await, Ending::Undone);
    simulation.check(Ending::Undone);
}

#[tokio::test(start_paused = true)]
async fn new_servers_out_of_sight_are_not_undone() {
    for (to, count) in clusters() {
        let simulation = Simulation::new(to, count, &[InjectedFault::HidesNewLeader]);
        assert_eq!(simulation.migrate().await, Ending::Unfinished);
        simulation.world().faults.clear();
        assert_eq!(simulation.resume(false).await, Ending::Migrated);
        simulation.check(Ending::Migrated);
    }
}

#[tokio::test(start_paused = true)]
async fn servers_that_have_set_consuls_data_aside_are_not_undone() {
    let simulation = Simulation::new(Program::Quorate, 3, &[InjectedFault::NoElection]);
    assert_eq!(simulation.migrate().await, Ending::Unfinished);
    assert_eq!(simulation.resume(true).await, Ending::Unfinished);
    simulation.world().faults.clear();
    assert_eq!(simulation.resume(false).await, Ending::Migrated);
    simulation.check(Ending::Migrated);
}

#[tokio::test(start_paused = true)]
async fn a_failed_trial_stops_no_server() {
    let simulation = Simulation::new(Program::Quorate, 3, &[InjectedFault::Fails(Command::Trial, 2)]);
    assert_eq!(simulation.migrate().await, Ending::Undone);
    assert!(!simulation.lines.borrow().iter().any(|line| line.starts_with("--stop")));
}
