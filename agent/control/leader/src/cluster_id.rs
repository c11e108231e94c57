//! Gives the cluster its ID: at once in a new cluster, and in a running one when its last server is upgraded.

use std::time::Duration;

use agent_backend::Backend;
use agent_store::command::{AssignClusterId, Command};
use uuid::Uuid;

const RETRY_INTERVAL: Duration = Duration::from_secs(1);

/// Assigns the cluster ID if it is missing. Runs while this server leads, and never returns.
pub(super) async fn assign(backend: &Backend) {
    while let Some(server) = backend.local_server().filter(|server| server.store().cluster_id().is_none()) {
        // Like every command, this one is refused while some server is too old to read it.
        if let Err(failure) = server.write(Command::AssignClusterId(AssignClusterId(Uuid::new_v4()))).await {
            tracing::trace!(target: "agent.server", ?failure, "cannot assign the cluster ID yet");
            tokio::time::sleep(RETRY_INTERVAL).await;
        }
    }
    std::future::pending().await
}
