//! Gives the cluster its ID, if it is new or its state is from a release without one.

use std::time::Duration;

use agent_backend::Backend;
use agent_store::command::{AssignClusterId, Command};
use uuid::Uuid;

const RETRY_INTERVAL: Duration = Duration::from_secs(1);

/// Assigns the cluster ID if it is missing. Runs while this server leads, and never returns.
pub(super) async fn assign(backend: &Backend) {
    while let Some(server) = backend.local_server().filter(|server| server.store().cluster_id().is_none()) {
        if let Err(failure) = server.write(Command::AssignClusterId(AssignClusterId(Uuid::new_v4()))).await {
            tracing::trace!(target: "agent.server", ?failure, "cannot assign the cluster ID yet");
            tokio::time::sleep(RETRY_INTERVAL).await;
        }
    }
    std::future::pending().await
}
