//! Drops the versions of keys that are too old, also below a prefix that nobody writes.

use std::time::Duration;

use agent_backend::Backend;
use agent_runtime::clock;
use agent_store::history::HistoryCommand;

/// A version outlives its age limit by this much at most.
const INTERVAL: Duration = Duration::from_secs(2);

/// Runs while this server leads.
pub(super) async fn expire_versions(backend: &Backend) {
    loop {
        tokio::time::sleep(INTERVAL).await;
        let expiry = backend.local_server().and_then(|server| server.store().history_expiry());
        if expiry.is_some_and(|expiry| expiry <= clock::wall())
            && let Err(error) = backend.apply(HistoryCommand::Expire).await
        {
            tracing::warn!(target: "agent.server", %error, "failed to drop old versions of keys, trying again");
        }
    }
}
