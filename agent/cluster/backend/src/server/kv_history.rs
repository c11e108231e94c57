//! The leader's part in the history of keys: it names the authors, and knows the wall clock.

use std::sync::Arc;

use agent_runtime::clock;
use agent_store::command::Command;
use agent_store::history::{Authored, HistoryCommand, Point, RestoreTarget};
use shared_acl::TokenInfo;
use shared_api::kv_history::Author;

use super::LocalServer;
use crate::AttemptError;

/// Above the usual difference between the clocks of servers, and the time of a write.
const DRIFT_SECONDS_MAX: u64 = 10;

pub(super) fn authored(token: &TokenInfo, command: Command) -> Command {
    let author = Author { accessor_id: token.accessor.clone(), description: token.description.clone() };
    Command::Authored(Box::new(Authored { author: Arc::new(author), command }))
}

pub(super) fn restores_by_time(command: &Command) -> bool {
    let Command::History(command) = command else { return false };
    matches!(**command, HistoryCommand::Restore { target: RestoreTarget { point: Point::Time(_), .. }, .. })
}

impl LocalServer {
    /// Versions have the log's time, which does not follow a clock that was set. Only a new entry shows that time.
    pub(super) async fn check_log_time(&self) -> Result<(), AttemptError> {
        self.write(HistoryCommand::Expire.into()).await?;
        let drift = self.store().time().micros().abs_diff(clock::wall().micros()) / 1_000_000;
        if drift > DRIFT_SECONDS_MAX {
            let reason = format!("the history's time differs from the leader's clock by {drift} s: restore by index");
            return Err(AttemptError::refused(reason));
        }
        Ok(())
    }
}
