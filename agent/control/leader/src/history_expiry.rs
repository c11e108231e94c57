//! Drops the versions of keys that are too old, also below a prefix that nobody writes, and ages the trash.

use std::time::Duration;

use agent_backend::Backend;
use agent_runtime::clock;

/// The interval between searches for old versions, and so the most by which a version outlives its age limit while the
/// servers run.
const INTERVAL: Duration = Duration::from_secs(2);

/// Drops old versions periodically. Runs while this server leads.
pub(super) async fn expire_versions(backend: &Backend) {
    let Some(server) = backend.local_server() else { return };
    let mut counted_until = clock::now();
    loop {
        server.start_trash().await;
        tokio::time::sleep(INTERVAL).await;
        let now = clock::now();
        match server.tick_history(now.since(counted_until)).await {
            Ok(true) => counted_until = now,
            Ok(false) => {}
            Err(failure) => {
                tracing::warn!(target: "agent.server", error = %failure.error(), "failed to drop old versions of keys, trying again");
            }
        }
    }
}
