//! The leader's part in the history of keys: it names the author of each change, and supplies the wall clock's time.

use std::sync::Arc;
use std::time::Duration;

use agent_runtime::clock;
use agent_runtime::tasks::Tasks;
use agent_store::command::Command;
use agent_store::history::{Authored, HistoryCommand, Point, RestoreTarget, Tick};
use shared_acl::TokenInfo;
use shared_api::kv_history::Author;
use shared_events::Role;

use super::LocalServer;
use crate::requests::AttemptError;

const WATCH_INTERVAL: Duration = Duration::from_millis(250);
/// The longest time between two ticks while keys have versions. A change of the leader delays the ageing of versions by
/// up to this time.
const TICK_INTERVAL_MAX: Duration = Duration::from_secs(60);
/// The description of an author is cut to this length, because it is copied into each entry of the log.
const DESCRIPTION_CHARS_MAX: usize = 256;

pub(super) fn authored(token: &TokenInfo, command: Command) -> Command {
    let description = match token.description.char_indices().nth(DESCRIPTION_CHARS_MAX) {
        Some((end, _)) => format!("{}...", &token.description[..end]),
        None => token.description.clone(),
    };
    let author = Author { accessor_id: token.accessor.clone(), description };
    Command::Authored(Box::new(Authored { author: Arc::new(author), command }))
}

pub(super) fn restores_by_time(command: &Command) -> bool {
    let Command::History(command) = command else { return false };
    matches!(**command, HistoryCommand::Restore { target: RestoreTarget { point: Some(Point::Time(_)), .. }, .. })
}

impl LocalServer {
    pub(super) fn start_clock_watch(self: Arc<Self>, tasks: &Tasks) {
        let end = tasks.token();
        tasks.spawn("clock watch", async move {
            while end.run_until_cancelled(tokio::time::sleep(WATCH_INTERVAL)).await.is_some() {
                self.watch_clock();
            }
        });
    }

    /// Compares the log's time with the wall clock, and returns whether a jump has yet to be reported to the history of
    /// keys.
    pub(super) fn watch_clock(&self) -> bool {
        let store = self.store();
        let mut watch = self.clock_watch.lock();
        if store.history_prefixes().next().is_none() {
            *watch = Default::default();
        } else if self.state.borrow().role == Role::Leader {
            watch.lead(self.raft.entry_time(), clock::wall());
        } else {
            let is_current = self.freshness().age.is_zero();
            watch.follow(self.state.borrow().term, is_current.then(|| store.time()), clock::wall());
        }
        watch.has_time_jumped
    }

    /// Proposes a tick, if one is needed, which tells the histories of keys about a jump of the log's time and ages
    /// their versions by `elapsed`. Returns false if `elapsed` has yet to be reported by a later tick.
    pub async fn tick_history(&self, elapsed: Duration) -> Result<bool, AttemptError> {
        let has_time_jumped = self.watch_clock();
        let micros = i64::try_from(elapsed.as_micros()).unwrap_or(i64::MAX);
        let tick = Tick { wall: clock::wall(), elapsed: micros, has_time_jumped };
        let store = self.store();
        let has_versions = store.has_versions();
        let has_news = has_time_jumped || (has_versions && elapsed >= TICK_INTERVAL_MAX);
        let is_due = store.expires_versions(tick);
        if store.has_timelines() && (is_due || has_news) {
            self.write(HistoryCommand::Tick(tick).into()).await?;
            self.clock_watch.lock().has_time_jumped &= !has_time_jumped;
        } else if is_due {
            self.write(HistoryCommand::Expire.into()).await?;
        }
        Ok(is_due || has_news || !has_versions)
    }

    /// Reports a pending jump of the time before a restore by time, so that the history knows of it.
    pub(super) async fn check_log_time(&self) -> Result<(), AttemptError> {
        self.tick_history(Duration::ZERO).await?;
        if self.watch_clock() {
            return Err(AttemptError::refused("the history's time differs from the leader's clock: restore by index"));
        }
        Ok(())
    }
}
