//! Runs the operator's commands, and watches all servers meanwhile.
//!
//! Steps wait for the effect of a command, not for its end: `systemctl start` may return only when there is a leader.

use std::collections::BTreeSet;
use std::time::Duration;

use console_client::base::job_error::JobError;
use futures_util::FutureExt;
use futures_util::future::join_all;
use shared_cluster::mark::Mark;
use shared_text::format;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};

use crate::error::Fault;
use crate::hosts::{Hosts, Running, Status};
use crate::journal::{Journal, Record, Stage};
use crate::{Command, Operator, Program};

/// The period at which the servers are probed. It is shorter than the start of a server, so that a restart is seen.
pub(crate) const PERIOD: Duration = Duration::from_millis(50);

pub(crate) struct Watch<'a, H> {
    pub(crate) hosts: &'a H,
    pub(crate) journal: &'a Journal,
    pub(crate) operator: &'a dyn Operator,
    pub(crate) record: Record,
    pub(crate) step_limit: Duration,
    /// The servers whose command has failed.
    pub(crate) failed: BTreeSet<usize>,
    /// Whether a quorum of the new servers was out of sight at some time, and may have had a leader then.
    pub(crate) has_gap: bool,
    statuses: Vec<Status>,
    /// The servers whose old process is known to have ended.
    stopped: BTreeSet<usize>,
    commands: JoinSet<(Command, usize, Result<(), JobError>)>,
}

impl<'a, H: Hosts> Watch<'a, H> {
    pub(crate) async fn begin(
        hosts: &'a H,
        journal: &'a Journal,
        operator: &'a dyn Operator,
        record: Record,
        step_limit: Duration,
    ) -> Self {
        let mut watch = Self {
            hosts,
            journal,
            operator,
            stopped: record.started.iter().copied().collect(),
            record,
            step_limit,
            failed: BTreeSet::new(),
            has_gap: false,
            statuses: Vec::new(),
            commands: JoinSet::new(),
        };
        watch.poll().await;
        watch
    }

    /// The positions of the servers that meet a condition.
    pub(crate) fn servers(&self, condition: impl Fn(usize) -> bool) -> Vec<usize> {
        (0..self.record.servers.len()).filter(|server| condition(*server)).collect()
    }

    pub(crate) fn all(&self) -> Vec<usize> {
        self.servers(|_| true)
    }

    pub(crate) fn old_process(&self, server: usize) -> Option<Running> {
        self.statuses[server].running().filter(|running| running.program != self.record.to)
    }

    pub(crate) fn new_process(&self, server: usize) -> Option<Running> {
        self.statuses[server].running().filter(|running| running.program == self.record.to)
    }

    pub(crate) fn is_stopped(&self, server: usize) -> bool {
        self.statuses[server] == Status::Stopped
    }

    /// Whether this server process has a leader, and lists all servers of the migration as its peers.
    pub(crate) fn is_complete(&self, process: Option<Running>) -> bool {
        process.is_some_and(|running| running.has_leader && running.peers >= self.record.servers.len())
    }

    pub(crate) fn has_snapshot(&self, running: Running) -> bool {
        match running.program {
            Program::Quorate => running.snapshot_index.is_some_and(|index| Some(index) == self.record.snapshot_index),
            // Consul does not report its snapshot. But a server that runs alone can know its peers only from the Raft
            // data in it.
            Program::Consul => running.peers == self.record.servers.len(),
        }
    }

    pub(crate) fn has_formed(&self) -> bool {
        self.record.stage == Stage::Formed
    }

    pub(crate) fn is_idle(&self) -> bool {
        self.commands.is_empty()
    }

    pub(crate) fn run(&mut self, command: Command, servers: &[usize]) {
        if !servers.is_empty() {
            self.operator.report(Mark::Candidate, format!("{}: {}", command.flag(), self.record.names(servers)));
        }
        for &server in servers {
            self.commands.spawn(self.hosts.run(command, server).map(move |result| (command, server, result)));
        }
    }

    /// Waits for the end of all commands. Each has its own limit.
    pub(crate) async fn drain(&mut self) {
        self.within(Duration::MAX, Self::is_idle).await;
    }

    /// Waits for a goal, and fails as soon as [`Self::check`] does.
    pub(crate) async fn until(&mut self, goal: &'static str, is_reached: impl Fn(&Self) -> bool) -> Result<(), Fault> {
        if self.within(self.step_limit, |watch| watch.check().is_err() || is_reached(watch)).await {
            return self.check();
        }
        Err(self.timed_out(goal))
    }

    /// Waits until a condition holds, and returns whether it did within `limit`. Only statuses that are read from now
    /// on count.
    pub(crate) async fn within(&mut self, limit: Duration, holds: impl Fn(&Self) -> bool) -> bool {
        let began = Instant::now();
        loop {
            self.poll().await;
            if holds(self) {
                return true;
            }
            if began.elapsed() >= limit {
                return false;
            }
            sleep(PERIOD).await;
        }
    }

    pub(crate) fn timed_out(&self, goal: &'static str) -> Fault {
        let servers = self.record.servers.iter().zip(&self.statuses);
        let servers: Vec<String> = servers.map(|(server, status)| format!("{} {status}", server.node)).collect();
        Fault::TimedOut {
            goal,
            time: format::millis(shared_time::millis(self.step_limit)),
            servers: servers.join(", "),
        }
    }

    /// Fails if there is a reason to stop the migration, such as a failed command or an interruption.
    pub(crate) fn check(&self) -> Result<(), Fault> {
        if !self.failed.is_empty() {
            return Err(Fault::Command);
        }
        if let Some(server) = self.stopped.iter().find(|server| self.old_process(**server).is_some()) {
            return Err(Fault::Restarted(self.record.names(&[*server])));
        }
        let old_leader = self.old_process(self.record.old_leader());
        if old_leader.is_some_and(|running| running.peers != self.record.servers.len()) {
            return Err(Fault::Removed);
        }
        // An interruption counts only while the migration is reversible. Later, the shortest way to a cluster with a
        // leader is forward.
        if self.operator.is_interrupted() && self.record.stage == Stage::Reversible {
            return Err(Fault::Interrupted);
        }
        Ok(())
    }

    pub(crate) async fn poll(&mut self) {
        while let Some(joined) = self.commands.try_join_next() {
            // Nothing aborts these tasks, so only a panic ends one early.
            let (command, server, result) = joined.expect("a command's task does not panic");
            if let Err(error) = result {
                self.operator.report(Mark::Failed, format!("{}: {error}", command.flag()));
                self.failed.insert(server);
            }
        }
        self.statuses = join_all(self.all().into_iter().map(|server| self.hosts.status(server))).await;
        self.stopped.extend(self.servers(|server| self.is_stopped(server)));
        let unseen = self.statuses.iter().filter(|status| matches!(status, Status::Unknown(_))).count();
        self.has_gap |= self.record.stage == Stage::Starting && unseen >= self.record.quorum();
        if !self.has_formed() && self.all().into_iter().any(|server| self.is_in_new_cluster(server)) {
            self.record.stage = Stage::Formed;
            if let Err(error) = self.journal.save(&self.record) {
                self.operator.report(Mark::Warning, error.to_string());
            }
        }
    }

    /// Whether this server is part of the new cluster. A lone server that has bootstrapped an empty cluster does not
    /// count.
    fn is_in_new_cluster(&self, server: usize) -> bool {
        let Some(running) = self.new_process(server) else { return false };
        let has_snapshot = self.has_snapshot(running);
        // A Quorate server counts even before the election, because it moves Consul's data aside as soon as it gets its
        // peers.
        let has_taken_over = running.program == Program::Quorate && has_snapshot && running.peers > 0;
        let follows_leader = running.has_leader && (running.peers > 1 || has_snapshot);
        has_taken_over || follows_leader
    }
}
