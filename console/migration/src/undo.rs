//! The steps back to the old servers, which is possible until the new ones have formed a cluster.

use std::time::Duration;

use shared_cluster::mark::Mark;
use shared_i18n::t;

use crate::error::Fault;
use crate::hosts::Hosts;
use crate::journal::Stage;
use crate::watch::Watch;
use crate::{Command, Ending};

/// The old servers count as back only after running for this long, because a stop may take effect after its command has
/// exited.
const STABLE_TIME: Duration = Duration::from_secs(3);

impl<H: Hosts> Watch<'_, H> {
    pub(crate) async fn undo(&mut self) -> Ending {
        let result = match self.stop_new().await {
            Ok(()) => self.start_old().await,
            Err(fault) => Err(fault),
        };
        self.drain().await;
        if let Err(fault) = result {
            self.report(&fault);
            return Ending::Unfinished;
        }
        self.operator.report(Mark::Warning, t!("undone: all old servers run, with their data and a leader").to_owned());
        Ending::Undone
    }

    async fn stop_new(&mut self) -> Result<(), Fault> {
        self.failed.clear();
        let started = self.record.started.clone();
        // Stop the servers that are not up yet first. The running ones go last, so that they can still report a cluster
        // that a late server completes.
        let (running, absent): (Vec<_>, Vec<_>) = started.iter().partition(|at| self.new_process(**at).is_some());
        let is_gone = |watch: &Self, server: usize| watch.is_stopped(server) || watch.old_process(server).is_some();
        for servers in [absent, running] {
            self.check_unformed()?;
            self.run(Command::UndoStart, &servers);
            self.drain().await;
            let is_settled = |watch: &Self, server: usize| is_gone(watch, server) || watch.failed.contains(&server);
            self.within(self.step_limit, |watch| servers.iter().all(|server| is_settled(watch, *server))).await;
        }
        self.check_unformed()?;
        let remaining = self.servers(|server| started.contains(&server) && !is_gone(self, server));
        if remaining.len() >= self.record.quorum() {
            return Err(self.timed_out(t!("the new servers stop")));
        }
        self.record.started.retain(|server| remaining.contains(server) || self.failed.contains(server));
        self.record.stage = Stage::Reversible;
        // Go on even if the journal cannot be saved: a full disk on this machine must not keep the old servers down.
        if let Err(error) = self.journal.save(&self.record) {
            self.operator.report(Mark::Warning, error.to_string());
        }
        Ok(())
    }

    fn check_unformed(&self) -> Result<(), Fault> {
        if self.has_formed() { Err(Fault::Formed) } else { Ok(()) }
    }

    /// Runs `--undo-stop` once for each server that is down, also for one that goes down late.
    async fn start_old(&mut self) -> Result<(), Fault> {
        self.failed.clear();
        let goal = t!("all servers follow the leader");
        let is_down = |watch: &Self, server| watch.old_process(server).or(watch.new_process(server)).is_none();
        let is_back = |watch: &Self| watch.all().into_iter().all(|at| watch.is_complete(watch.old_process(at)));
        let mut pending = self.all();
        for _ in 0..=self.record.servers.len() {
            let down: Vec<usize> = pending.extract_if(.., |server| is_down(self, *server)).collect();
            self.run(Command::UndoStop, &down);
            self.drain().await;
            if self.failed.iter().any(|server| is_down(self, *server)) {
                return Err(Fault::Command);
            }
            let has_late_stop = |watch: &Self| pending.iter().any(|server| is_down(watch, *server));
            if !self.within(self.step_limit, |watch| is_back(watch) || has_late_stop(watch)).await {
                break;
            }
            if !self.within(STABLE_TIME, |watch| !is_back(watch)).await {
                return Ok(());
            }
        }
        Err(self.timed_out(goal))
    }
}
