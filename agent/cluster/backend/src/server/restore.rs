//! Keeps a restore from opening the cluster: the leader checks the loaded state before it commits the restore.

use std::sync::atomic::Ordering;

use agent_store::Store;
use agent_store::command::{Command, RestoreCommand};
use shared_time::Moment;

use crate::requests::AttemptError;
use crate::server::LocalServer;

const ACLS_UNSET: &str = "the snapshot has ACLs, but the servers' configuration lacks acl.enabled, so anybody could read \
    its keys and tokens: enable ACLs on each server, or write acl { enabled = false } to restore it without them";

impl LocalServer {
    /// Refuses to bring ACLs into a cluster that would ignore them, and keeps the bootstrap of one that has them.
    pub(super) async fn prepare_commit(
        &self,
        commit: &mut RestoreCommand,
        hold_until: Moment,
    ) -> Result<(), AttemptError> {
        // The archive may turn the trash off, which only the ledger takes over.
        self.start_trash().await;
        // A new leader may not have applied the pieces yet.
        self.barrier(hold_until).await?;
        let view = self.store();
        let brings_acls =
            !view.has_bootstrapped_acls() && view.staged_state().is_some_and(Store::has_bootstrapped_acls);
        if brings_acls && self.are_acls_unset.load(Ordering::Relaxed) {
            return Err(AttemptError::refused(ACLS_UNSET));
        }
        let Some(piece) = view.keep_acl_bootstrap(commit) else { return Ok(()) };
        drop(view);
        self.write(Command::Restore(piece)).await.map(drop)
    }
}
