//! Replaces Consul's servers by Quorate's or the reverse, with the operator's own commands.
//!
//! `survey` refuses an unfit cluster, `cutover` has the steps, `fence` the proof that no write is lost, and `undo` the
//! way out of a failure. The verb and the screen both call [`migrate`].

mod clients;
mod cutover;
mod error;
mod fence;
mod hosts;
mod inventory;
mod journal;
mod options;
mod risks;
mod survey;
#[cfg(test)]
mod tests;
mod undo;
mod watch;

use std::collections::BTreeSet;

use console_client::session::headless::Target;
use console_platform::executor::Executor;
use console_ui::messages::job::Outcome;
use shared_client::{Client, Settings};
use shared_cluster::mark::Mark;
use shared_i18n::t;

use crate::hosts::{Hosts, LiveHosts};
use crate::inventory::Inventory;
use crate::journal::{Journal, Record, Stage};
use crate::watch::Watch;

pub use error::{Error, JournalError};
pub use options::{Command, Options, Program};

/// The front end of a migration, which shows its progress and asks for confirmation: the verb or the screen.
pub trait Operator {
    fn report(&self, mark: Mark, text: String);
    /// Asks whether to carry out the plan that was reported. It may block.
    fn confirm(&self) -> bool;
    fn is_interrupted(&self) -> bool;
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Ending {
    Migrated,
    /// The new servers run, but the comparison of their data with the snapshot has failed.
    Different,
    /// The migration was undone, and the old servers run.
    Undone,
    /// The migration is neither complete nor undone. Its journal is kept for another run.
    Unfinished,
}

/// Plans a migration, or the rest of an unfinished one, and carries it out. Must be called outside of any runtime.
pub fn migrate(target: Target, options: Options, operator: &dyn Operator) -> Result<Ending, Error> {
    let executor = Executor::new()?;
    let migration = executor.block_on(Migration::plan(target, options))?;
    if migration.options.rehearses() && !migration.is_resumed {
        migration.rehearse(operator)?;
    }
    let risks = executor.block_on(migration.risks())?;
    migration.description(risks).into_iter().for_each(|(mark, text)| operator.report(mark, text));
    if !operator.confirm() {
        return Err(Error::Declined);
    }
    executor.block_on(migration.run(operator))
}

/// A planned migration, which holds the lock of its journal.
#[derive(Debug)]
struct Migration {
    target: Target,
    given: Settings,
    options: Options,
    journal: Journal,
    record: Record,
    is_resumed: bool,
}

impl Migration {
    /// Reads the journal of an unfinished migration, or else surveys the cluster.
    async fn plan(target: Target, options: Options) -> Result<Self, Error> {
        options.validate()?;
        let given = target.agents.first().cloned().unwrap_or_default();
        let journal = Journal::open(options.journal.as_deref().ok_or(JournalError::NoHome)?)?;
        let unfinished = journal.record()?;
        let is_resumed = unfinished.is_some();
        if options.undoes && unfinished.as_ref().is_none_or(|record| record.stage == Stage::Formed) {
            return Err(Error::NothingToUndo);
        }
        let record = match unfinished {
            Some(record) if record.to == options.to && record.given_address == given.address => record,
            Some(Record { to, given_address, .. }) => {
                let address = shared_api::address::host(&given_address).to_owned();
                return Err(Error::OtherMigration { path: journal.directory().to_owned(), to, address });
            }
            None => {
                let (servers, _) = survey::servers(&target, &given, options.to).await?;
                Record::new(options.to, given.address.clone(), servers)
            }
        };
        Ok(Self { target, given, options, journal, record, is_resumed })
    }

    fn rehearse(&self, operator: &dyn Operator) -> Result<(), Error> {
        operator.report(Mark::Candidate, t!("rehearsing on a snapshot").to_owned());
        let Options { server_configs, dns_address, .. } = &self.options;
        let outcome = console_rehearsal::rehearse(&self.target, server_configs, *dns_address)?;
        for line in outcome.to_string().lines().filter(|line| !line.is_empty()) {
            operator.report(Mark::Quiet, line.to_owned());
        }
        if outcome.is_go() { Ok(()) } else { Err(Error::NoGo) }
    }

    async fn risks(&self) -> Result<Vec<String>, Error> {
        if self.is_resumed {
            return Ok(Vec::new());
        }
        Ok(risks::list(&Client::new(&self.given)?, &self.options, &self.record.servers).await)
    }

    /// The plan, for the operator to confirm.
    fn description(&self, risks: Vec<String>) -> Outcome {
        let to = self.options.to;
        let journal = self.journal.directory().display();
        let steps = if !self.is_resumed {
            let followers: Vec<usize> = (0..self.record.old_leader()).collect();
            let followers = self.record.names(&followers);
            let leader = self.record.names(&[self.record.old_leader()]);
            vec![
                t!("1. Stop {followers}. Writes pause when the quorum is lost.", followers),
                t!(
                    "2. Save a snapshot at {leader}, copy it to each server, and prove that it has every acknowledged write.",
                    leader
                ),
                t!(
                    "3. Stop {leader}, and start {to} on each server. Until that forms a cluster, a failure is undone.",
                    leader,
                    to
                ),
                t!("4. Compare the data, and wait for the clients.").to_owned(),
            ]
        } else if self.options.undoes || self.record.stage == Stage::Reversible {
            vec![t!("Undo the unfinished migration to {to}: stop the new servers, and start the old ones.", to)]
        } else {
            vec![t!(
                "Resume the unfinished migration: start {to} where it does not run. The old servers must not have run since.",
                to
            )]
        };
        let mut lines: Outcome = steps.into_iter().map(|step| (Mark::Good, step)).collect();
        lines.extend(risks.into_iter().map(|risk| (Mark::Warning, risk)));
        lines.extend(
            self.options.commands.iter().map(|(it, template)| (Mark::Quiet, format!("{} {template}", it.flag()))),
        );
        lines.push((Mark::Quiet, format!("--journal {journal}")));
        lines
    }

    async fn run(mut self, operator: &dyn Operator) -> Result<Ending, Error> {
        if !self.is_resumed {
            self.prepare(operator).await?;
        }
        let hosts = self.hosts()?;
        let limit = self.options.step_limit();
        let mut watch = Watch::begin(&hosts, &self.journal, operator, self.record.clone(), limit).await;
        let ending = if self.is_resumed {
            watch.resume(self.options.undoes).await
        } else {
            watch.migrate(self.options.has_trial()).await
        };
        let ending = match ending {
            Ending::Migrated => self.verify(hosts.client(0), operator).await,
            other => other,
        };
        self.close(ending, operator);
        Ok(ending)
    }

    fn hosts(&self) -> Result<LiveHosts<'_>, Error> {
        Ok(LiveHosts::new(&self.given, &self.options, &self.journal, &self.record.servers)?)
    }

    /// Does all the work that can be done before writes are paused.
    async fn prepare(&mut self, operator: &dyn Operator) -> Result<(), Error> {
        // Survey the servers again, because the leader may have changed while the operator read the plan.
        let (servers, trial) = survey::servers(&self.target, &self.given, self.options.to).await?;
        if BTreeSet::from_iter(&servers) != BTreeSet::from_iter(&self.record.servers) {
            return Err(Error::PlanOutdated);
        }
        self.record.servers = servers;
        let leader = self.record.old_leader();
        let hosts = self.hosts()?;
        // Save a trial snapshot, which tests the token's permission and the free space on the leader's disk and on this
        // one.
        self.journal.clear()?;
        hosts.save_snapshot(leader).await?;
        self.journal.remove_snapshot()?;
        if self.options.to == Program::Quorate {
            // Have each follower take a snapshot too. Consul: after an undo, a server answers from its newest snapshot
            // while it replays its log.
            for follower in 0..leader {
                if let Err(error) = hosts.save_snapshot(follower).await {
                    operator.report(Mark::Warning, format!("{}: {error}", self.record.names(&[follower])));
                }
                self.journal.remove_snapshot()?;
            }
        }
        self.journal.save_placeholder(if self.options.has_trial() { trial.as_ref() } else { None })?;
        let closed_lists = inventory::closed_lists(hosts.client(leader), operator).await;
        self.record.agents = clients::alive(hosts.client(leader)).await?;
        self.record.closed_lists = closed_lists;
        Ok(())
    }

    async fn verify(&self, client: &Client, operator: &dyn Operator) -> Ending {
        let lines = match Inventory::of_snapshot(&self.journal.snapshot_path(), &self.record.closed_lists) {
            Ok(before) => before.verify(client, self.options.step_limit()).await,
            Err(error) => vec![(Mark::Failed, error.to_string())],
        };
        let is_different = lines.iter().any(|(mark, _)| *mark == Mark::Failed);
        lines.into_iter().for_each(|(mark, text)| operator.report(mark, text));
        clients::await_return(client, &self.record.agents, self.options.step_limit(), operator).await;
        if is_different { Ending::Different } else { Ending::Migrated }
    }

    fn close(&self, ending: Ending, operator: &dyn Operator) {
        if ending != Ending::Unfinished
            && let Err(error) = self.journal.clear()
        {
            operator.report(Mark::Warning, error.to_string());
        }
        let to = self.options.to;
        let (mark, text) = match ending {
            Ending::Migrated => {
                (Mark::Good, t!("the servers run {to}; delete the copies of the snapshot, which has all secrets", to))
            }
            Ending::Different => (
                Mark::Failed,
                t!("the servers run {to}, but the comparison has failed: keep the copies of the snapshot", to),
            ),
            Ending::Undone => {
                (Mark::Failed, t!("not migrated; delete any copies of the snapshot, which has all secrets").to_owned())
            }
            Ending::Unfinished => {
                (Mark::Failed, t!("unfinished: remove the cause, and run the same command again").to_owned())
            }
        };
        operator.report(mark, text);
    }
}
