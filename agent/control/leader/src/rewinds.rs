//! Notices that the primary datacenter has gone back in time, and has the servers keep their state before replication
//! follows it. This datacenter may have the only copy of the later tokens and policies.

use std::time::Duration;

use agent_backend::calls::replication::LastRestore;
use agent_backend::{Backend, Error, ReadOptions};
use agent_runtime::clock;
use agent_store::command::{Command, RestoreCommand};
use shared_time::Moment;
use tokio::sync::Mutex;

/// How long a primary that has refused [`LastRestore`] is not asked again, since Consul logs each such call.
const REFUSAL_TIME: Duration = Duration::from_secs(600);

/// A round of replication that is about to change a table.
pub(crate) struct Round {
    /// Counts from 0 to 2.
    pub(crate) table: usize,
    /// The index of the primary's list.
    pub(crate) index: u64,
    pub(crate) removes: bool,
}

/// The primary's indexes and last restore, as this leader has seen them.
#[derive(Default)]
pub(crate) struct Rewinds(Mutex<Seen>);

#[derive(Default)]
struct Seen {
    /// The index of each table's last list. `None` before its first round.
    indexes: [Option<u64>; 3],
    restore: Option<u64>,
    refused_at: Option<Moment>,
}

impl Rewinds {
    /// Keeps the state if the primary has gone back since the last round, or may have before this server led.
    pub(crate) async fn keep_state_before(&self, round: Round, own: &Backend, primary: &Backend) -> Result<(), Error> {
        let mut seen = self.0.lock().await;
        let restore = seen.last_restore(primary).await?;
        let has_new_restore = restore.zip(seen.restore).is_some_and(|(now, before)| now != before);
        let has_lower_index = seen.indexes[round.table].map_or(round.removes, |before| round.index < before);
        if has_new_restore || has_lower_index {
            seen.keep_state(own).await?;
        }
        seen.restore = restore.or(seen.restore);
        seen.indexes[round.table] = Some(round.index);
        Ok(())
    }

    /// Keeps the state before the ACLs of another primary replace it.
    pub(crate) async fn keep_state(&self, own: &Backend) -> Result<(), Error> {
        self.0.lock().await.keep_state(own).await
    }
}

impl Seen {
    async fn last_restore(&mut self, primary: &Backend) -> Result<Option<u64>, Error> {
        if self.refused_at.is_some_and(|at| clock::now().since(at) < REFUSAL_TIME) {
            return Ok(None);
        }
        match primary.call(LastRestore, ReadOptions::default()).await {
            Ok(reply) => Ok(Some(reply.answer)),
            Err(error) if matches!(error.origin(), Error::Refused(_)) => {
                self.refused_at = Some(clock::now());
                Ok(None)
            }
            Err(error) => Err(error),
        }
    }

    /// One state has all tables, so the others need none for the same cause.
    async fn keep_state(&mut self, own: &Backend) -> Result<(), Error> {
        match own.write(Command::Restore(RestoreCommand::Keep)).await {
            Ok(_) => tracing::warn!(
                target: "agent.server.replication.acl",
                "the primary datacenter may have gone back in time; each server keeps the state from before and logs its file"
            ),
            // Revoked tokens must go also while a server runs an earlier release.
            Err(error) if error.is_unsupported() => {}
            Err(error) => return Err(error),
        }
        self.indexes = [Some(0); 3];
        self.restore = None;
        Ok(())
    }
}
