//! Tells streams and the agent cache that a token was deleted, has expired or has other rules.
//!
//! One task follows each token, so that the work does not grow with the number of its streams.

use std::collections::HashMap;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt;
use parking_lot::Mutex;
use shared_acl::Authorizer;
use tokio::sync::watch;
use tokio::time::sleep;

use crate::backend::Backend;

/// The pause between two resolutions of a token on a server, so that a burst of logins costs each token little.
const PAUSE: Duration = Duration::from_millis(500);
/// The shortest period of [`Backend::token_ttl`], also for a configured TTL of 0.
const TTL_MIN: Duration = Duration::from_secs(1);
/// How often a token is resolved while ACLs are off, since the agent follows a cluster that turns them on.
const PERIOD_WITHOUT_ACLS: Duration = Duration::from_secs(30);

/// The permissions of a token. None: it was refused, or could not be resolved.
type Resolution = Option<Arc<Authorizer>>;

/// The followed tokens, by their secret and the datacenter that resolves them.
pub(super) type FollowedTokens = Mutex<HashMap<(Arc<str>, String), watch::Sender<Resolution>>>;

/// Signals each change of a token's permissions, and each failure to resolve it.
pub struct TokenChanges(watch::Receiver<Resolution>);

/// The permissions that a token had in this server's datacenter.
pub struct PermissionWatch {
    backend: Backend,
    /// The permissions at the start of the stream.
    initial: Resolution,
}

impl TokenChanges {
    pub async fn next(&mut self) {
        // The channel closes only when the agent stops.
        if self.0.changed().await.is_err() {
            std::future::pending::<()>().await;
        }
    }
}

impl PermissionWatch {
    /// Records the current permissions of the backend's token. Call this before the first read, so that no change is
    /// missed.
    pub async fn new(backend: &Backend) -> Self {
        let backend = backend.in_own_datacenter();
        let initial = backend.resolution().await;
        Self { backend, initial }
    }

    /// Whether the token has its initial permissions now.
    pub async fn holds(&self) -> bool {
        self.backend.resolution().await == self.initial
    }

    /// Returns once the permissions differ. The leader deletes an expired token within a second.
    pub async fn changed(&self) {
        let mut changes = self.backend.token_changes();
        while self.holds().await {
            // The token's task reports the end of these permissions only if it has seen them.
            let is_followed = *changes.0.borrow_and_update() == self.initial;
            if is_followed { changes.next().await } else { sleep(PAUSE).await }
        }
    }
}

impl Backend {
    /// How long this agent may miss a change of a token that another agent resolves. None without ACLs.
    pub fn token_ttl(&self) -> Option<Duration> {
        self.acl_settings().map(|settings| settings.ttl.max(TTL_MIN))
    }

    /// Follows this backend's token in this backend's datacenter. A change that is soon undone may go unnoticed.
    pub fn token_changes(&self) -> TokenChanges {
        let start = || {
            let resolutions = watch::Sender::new(None);
            let backend = self.with_sent_token(&self.secret());
            self.tasks().spawn_until_end("follow a token", backend.follow_token(resolutions.clone()));
            resolutions
        };
        TokenChanges(self.shared.followed_tokens.lock().entry(self.token_key()).or_insert_with(start).subscribe())
    }

    fn token_key(&self) -> (Arc<str>, String) {
        (self.secret(), self.datacenter().to_owned())
    }

    async fn resolution(&self) -> Resolution {
        self.authorizer().boxed().await.ok()
    }

    /// Publishes the resolutions of the token until their last receiver has gone.
    async fn follow_token(self, resolutions: watch::Sender<Resolution>) {
        let mut publishing = pin!(self.publish_resolutions(&resolutions));
        loop {
            tokio::select! {
                () = &mut publishing => {}
                () = resolutions.closed() => {}
            }
            let mut followed = self.shared.followed_tokens.lock();
            // Another receiver may have joined before the lock was taken.
            if resolutions.is_closed() {
                followed.remove(&self.token_key());
                return;
            }
        }
    }

    /// A resolution may have come from the cache of tokens, so the next one follows when that entry expires.
    fn time_to_next_resolution(&self) -> Duration {
        let cached = self.access().time_left(&self.secret()).filter(|_| !self.is_remote());
        cached.or(self.token_ttl()).unwrap_or(PERIOD_WITHOUT_ACLS).max(PAUSE)
    }

    async fn publish_resolutions(&self, resolutions: &watch::Sender<Resolution>) {
        let server = self.local_server().filter(|_| !self.is_remote());
        let mut on_server = server.map(|server| (server, server.acl_changes()));
        let mut is_first = true;
        loop {
            let resolution = self.resolution().await;
            resolutions.send_if_modified(|last| {
                let is_news = resolution.is_none() || *last != resolution;
                *last = resolution;
                is_news && !is_first
            });
            is_first = false;
            let Some((server, acl_changes)) = &mut on_server else {
                sleep(self.time_to_next_resolution()).await;
                continue;
            };
            sleep(PAUSE).await;
            // If the primary datacenter or the leader has resolved the token, a change shows on this server only when
            // the token's cache entry expires. Nothing signals that, so such a token is polled.
            if !self.lacks_tokens() && server.resolves_tokens() {
                let _ = acl_changes.changed().await;
            }
        }
    }
}
