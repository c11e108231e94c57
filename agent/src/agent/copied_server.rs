//! Stops a server whose data directory is a copy of another server's, for good: once the original is down, the copy
//! could elect a leader that lacks acknowledged writes.

use std::path::PathBuf;

use agent_raft::Raft;
use agent_runtime::tasks::Tasks;

pub(super) fn stop_when_found(raft: Raft, data_dir: PathBuf, tasks: &Tasks) {
    let end = tasks.token();
    let group = tasks.clone();
    tasks.spawn("copied-server", async move {
        let Some(has_original_answered) = end.run_until_cancelled(raft.until_copy()).await else { return };
        if has_original_answered {
            let marked = tokio::task::spawn_blocking(move || agent_datadir::mark_as_copy(&data_dir).to_string()).await;
            group.fail(marked.unwrap_or_else(|error| error.to_string()));
        } else {
            // Only gossip suggests that this server is a copy. That is no proof, so the data directory is not marked.
            // The agent keeps running without Raft instead of exiting, because after an automatic restart it would vote
            // again.
            tracing::error!(
                target: "agent.server.raft",
                "the servers list another live member with this node ID, so this server takes no part in Raft: if its \
                 data directory is a copy of that one's, stop it and move that directory aside; if it was moved, restart \
                 it when that member has failed"
            );
        }
    });
}
