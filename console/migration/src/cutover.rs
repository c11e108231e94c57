//! The steps from the old servers to the new ones, and the decision between going on and undoing.

use std::time::Duration;

use shared_cluster::mark::Mark;
use shared_i18n::t;
use shared_text::format;
use tokio::time::{Instant, sleep};

use crate::error::Fault;
use crate::fence::{self, RaftStats};
use crate::hosts::Hosts;
use crate::journal::Stage;
use crate::watch::{PERIOD, Watch};
use crate::{Command, Ending, Program};

/// The new server that starts first. Alone it has no quorum, so a wrong configuration does no harm.
const CANARY: usize = 0;

impl<H: Hosts> Watch<'_, H> {
    pub(crate) async fn migrate(&mut self, has_trial: bool) -> Ending {
        if let Err(fault) = self.try_commands(has_trial).await {
            self.report(&fault);
            self.drain().await;
            self.operator.report(Mark::Warning, t!("no server was stopped").to_owned());
            return Ending::Undone;
        }
        let result = self.cut_over().await;
        self.conclude(result).await
    }

    /// Resumes an interrupted migration. Nobody has watched the servers in the meantime.
    pub(crate) async fn resume(&mut self, undoes: bool) -> Ending {
        if self.journal.has_running_commands() {
            self.operator.report(Mark::Quiet, t!("waiting for the commands of the interrupted run").to_owned());
            self.within(self.step_limit, |watch| !watch.journal.has_running_commands()).await;
        }
        // An interrupted migration that is still reversible is undone, because the proof that no write is lost held
        // only while the servers were watched.
        if undoes || self.record.stage == Stage::Reversible {
            return self.undo().await;
        }
        self.has_gap = true;
        let result = self.start_all().await;
        self.conclude(result).await
    }

    async fn conclude(&mut self, result: Result<(), Fault>) -> Ending {
        if let Err(fault) = result {
            self.report(&fault);
            self.await_late_leader().await;
            // Stopped new servers are reported only after a timeout or a failed command. After any other fault, a new
            // server may simply not have had the time to start.
            if matches!(fault, Fault::TimedOut { .. } | Fault::Command) && !self.has_formed() {
                self.report_stopped_new_servers();
            }
        }
        if self.has_formed() {
            return self.complete().await;
        }
        if !self.has_gap {
            return self.undo().await;
        }
        let advice =
            t!("if the logs of the new servers show that they never formed a cluster, --undo starts the old ones");
        self.operator.report(Mark::Warning, advice.to_owned());
        Ending::Unfinished
    }

    pub(crate) fn report(&self, fault: &Fault) {
        self.operator.report(Mark::Failed, fault.to_string());
    }

    /// Points to the logs, because a server that has exited has no API that could tell the console why.
    fn report_stopped_new_servers(&self) {
        let stopped = self.servers(|server| self.record.started.contains(&server) && self.is_stopped(server));
        if stopped.is_empty() {
            return;
        }
        let nodes = self.record.names(&stopped);
        let text =
            t!("not running after --start: {nodes}; the agent's log on each of these hosts has the cause", nodes);
        self.operator.report(Mark::Failed, text);
    }

    /// Tries the operator's commands with a placeholder snapshot, before writes are paused. The placeholder also
    /// replaces the snapshot of an earlier attempt on each host.
    async fn try_commands(&mut self, has_trial: bool) -> Result<(), Fault> {
        self.operator.report(Mark::Quiet, t!("trying --copy with a placeholder").to_owned());
        self.journal.save(&self.record)?;
        self.copy().await?;
        if has_trial {
            self.run(Command::Trial, &self.all());
            self.until(t!("the commands end"), Self::is_idle).await?;
        }
        Ok(self.journal.remove_snapshot()?)
    }

    async fn cut_over(&mut self) -> Result<(), Fault> {
        let leader = self.record.old_leader();
        let followers = self.servers(|server| server != leader);
        let (spare, needed) = followers.split_at(self.record.servers.len() - self.record.quorum());
        self.stop(spare).await?;
        // Also wait for the stop commands to end, because a server may close its HTTP port before it stops voting.
        self.until(t!("the commands end"), Self::is_idle).await?;
        let confirmed = self.confirm_leader().await?;
        self.stop(needed).await?;
        let paused_at = Instant::now();
        self.await_step_down().await?;
        let snapshot = self.hosts.save_snapshot(leader).await?;
        // Copy the snapshot before the old leader is stopped, so that it answers stale reads, and so DNS, for as long
        // as possible.
        self.copy().await?;
        fence::prove(confirmed, self.hosts.raft_stats(leader).await?, &snapshot)?;
        let index = snapshot.index;
        self.operator.report(Mark::Good, t!("the snapshot has every acknowledged write, up to index {index}", index));
        self.record.snapshot_index = Some(index);
        self.stop(&[leader]).await?;
        self.until(t!("the commands end"), Self::is_idle).await?;
        self.start_canary().await?;
        self.start_all().await?;
        let time = format::millis(shared_time::millis(paused_at.elapsed()));
        self.operator
            .report(Mark::Good, t!("the new servers have a leader, {time} after the loss of the quorum", time));
        Ok(())
    }

    async fn stop(&mut self, servers: &[usize]) -> Result<(), Fault> {
        self.run(Command::Stop, servers);
        let goal = t!("the servers stop, and no supervisor restarts them");
        self.until(goal, |watch| servers.iter().all(|server| watch.is_stopped(*server))).await
    }

    async fn copy(&mut self) -> Result<(), Fault> {
        self.run(Command::Copy, &self.all());
        self.until(t!("the commands end"), Self::is_idle).await
    }

    async fn confirm_leader(&self) -> Result<RaftStats, Fault> {
        let leader = self.record.old_leader();
        self.hosts.read_consistently(leader).await?;
        let stats = self.hosts.raft_stats(leader).await?;
        if stats.is_leader { Ok(stats) } else { Err(Fault::LeaderChanged) }
    }

    async fn await_step_down(&mut self) -> Result<(), Fault> {
        let leader = self.record.old_leader();
        let goal = t!("the leader steps down");
        self.until(goal, |watch| watch.old_process(leader).is_some_and(|running| !running.has_leader)).await?;
        let began = Instant::now();
        while !self.hosts.raft_stats(leader).await?.has_applied_all {
            if began.elapsed() >= self.step_limit {
                return Err(self.timed_out(goal));
            }
            sleep(PERIOD).await;
        }
        self.operator.report(Mark::Good, t!("{node} has stepped down", node = self.record.names(&[leader])));
        Ok(())
    }

    async fn start_canary(&mut self) -> Result<(), Fault> {
        self.record.started = vec![CANARY];
        self.journal.save(&self.record)?;
        self.run(Command::Start, &[CANARY]);
        self.until(t!("the first new server answers"), |watch| watch.new_process(CANARY).is_some()).await?;
        match self.new_process(CANARY) {
            Some(running) if self.has_snapshot(running) => Ok(()),
            _ => Err(Fault::WithoutSnapshot(self.record.names(&[CANARY]))),
        }
    }

    async fn start_all(&mut self) -> Result<(), Fault> {
        self.check()?;
        self.record.started = self.all();
        if !self.has_formed() {
            self.record.stage = Stage::Starting;
        }
        self.journal.save(&self.record)?;
        self.run(Command::Start, &self.servers(|server| self.new_process(server).is_none()));
        let has_leader = |watch: &Self, server| watch.new_process(server).is_some_and(|running| running.has_leader);
        let is_elected = |watch: &Self| watch.has_formed() && watch.all().into_iter().any(|at| has_leader(watch, at));
        self.until(t!("the new servers elect a leader"), is_elected).await
    }

    /// Waits for the new servers that have started to finish an election, so that an undo does not interrupt it.
    async fn await_late_leader(&mut self) {
        self.drain().await;
        if self.record.stage == Stage::Starting {
            self.within(election_time_max(self.record.to), Self::has_formed).await;
        }
    }

    async fn complete(&mut self) -> Ending {
        self.drain().await;
        let is_member = |watch: &Self, server| watch.is_complete(watch.new_process(server));
        let has_all = |watch: &Self| watch.all().into_iter().all(|server| is_member(watch, server));
        let cannot_have_all = |watch: &Self| watch.failed.iter().any(|server| watch.is_stopped(*server));
        let is_decided = self.within(self.step_limit, |watch| has_all(watch) || cannot_have_all(watch)).await;
        if has_all(self) {
            return Ending::Migrated;
        }
        if !is_decided {
            self.report(&self.timed_out(t!("all servers follow the leader")));
        }
        self.report_stopped_new_servers();
        self.operator.report(Mark::Warning, Fault::Formed.to_string());
        Ending::Unfinished
    }
}

/// The time for a start and two elections. Consul: by default each takes up to ten seconds.
fn election_time_max(program: Program) -> Duration {
    Duration::from_secs(match program {
        Program::Quorate => 10,
        Program::Consul => 30,
    })
}
