//! The leader's part in the trash: it starts the ledger.

use agent_store::command::{Command, LEDGER_FORMAT};
use agent_store::history::{HistoryCommand, Sources};
use shared_acl::Authorizer;

use super::LocalServer;
use crate::requests::calls::kv_history::sources_of;

impl LocalServer {
    /// Starts the ledger once all servers keep their trash in files. After a failure, the next call tries again.
    pub async fn start_trash(&self) {
        if self.store().trash_ledger().is_some() || self.check_servers(LEDGER_FORMAT).is_err() {
            return;
        }
        if let Err(failure) = self.write(HistoryCommand::StartLedger.into()).await {
            tracing::debug!(target: "agent.server", error = %failure.error(), "failed to start the trash");
        }
    }

    /// Sets the sources of a restore of keys by its token, whatever its sender has named. `token` is `None` without ACLs.
    pub(super) fn choose_sources(&self, command: &mut Command, token: Option<&Authorizer>) {
        let Command::History(command) = command else { return };
        let HistoryCommand::Restore { sources, .. } = &mut **command else { return };
        let has_trash = self.store().has_former_trash();
        *sources = if has_trash { token.map_or(Sources::UndoLogsAndTrash, sources_of) } else { Sources::UndoLogs };
    }
}
