//! Tells a stream on a server that its token was deleted, has expired or has other rules.

use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt;
use shared_acl::Authorizer;
use tokio::time::sleep;

use crate::backend::Backend;

/// The pause between two resolutions of the token, so that a burst of logins costs each stream little.
const PAUSE: Duration = Duration::from_millis(500);

/// The permissions that a token had in this server's datacenter.
pub struct PermissionWatch {
    backend: Backend,
    /// The permissions at the start of the stream. None: the token was refused.
    initial: Option<Arc<Authorizer>>,
}

impl PermissionWatch {
    /// Records the current permissions of the backend's token. Call this before the first read, so that no change is
    /// missed.
    pub async fn new(backend: &Backend) -> Self {
        let backend = backend.in_own_datacenter();
        let initial = backend.authorizer().boxed().await.ok();
        Self { backend, initial }
    }

    /// Whether the token has its initial permissions now.
    pub async fn holds(&self) -> bool {
        self.backend.authorizer().boxed().await.ok() == self.initial
    }

    /// Returns once the permissions differ. The leader deletes an expired token within a second.
    pub async fn changed(&self) {
        let Some(server) = self.backend.local_server() else { return std::future::pending().await };
        let mut changes = server.acl_changes();
        while self.holds().await {
            sleep(PAUSE).await;
            // If the primary datacenter or the leader has resolved the token, a change shows on this server only when
            // the token's cache entry expires. Nothing signals that, so such a token is polled.
            if !self.backend.lacks_tokens() && server.resolves_tokens() {
                let _ = changes.changed().await;
            }
        }
    }
}
