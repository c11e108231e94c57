//! The Consul session that `lock` and `exec` create to hold the keys that they write.

use std::cell::Cell;
use std::time::Duration;

use agent_runtime::clock;
use serde_json::json;
use shared_api::session::Created;
use shared_client::Error;
use shared_time::Moment;
use tokio::time::{sleep, timeout};

use super::requests::{RETRY_PAUSE, Requests};

/// The session's TTL, as in Consul's commands.
const TTL: Duration = Duration::from_secs(15);
const RENEWAL_INTERVAL: Duration = Duration::from_secs(5);
/// How long after the session's last renewal the child process is asked to exit. Servers invalidate a session twice its
/// TTL after that renewal, so this leaves the child 7 seconds to exit before the lock is lost.
pub(super) const TTL_LEASE: Duration = Duration::from_secs(2 * TTL.as_secs() - 7);
/// A shorter replacement for `TTL_LEASE` that is safe even if the session's node fails. Such a failure can invalidate
/// the session at any time after a renewal, and then only the lock delay of 15 seconds keeps other holders out.
pub(super) const DELAY_LEASE: Duration = Duration::from_secs(13);
const DESTRUCTION_TIME: Duration = Duration::from_secs(3);

pub(super) struct Session<'a> {
    requests: &'a Requests<'a>,
    pub(super) id: String,
    /// When the last successful renewal was sent.
    renewed: Cell<Moment>,
}

impl<'a> Session<'a> {
    /// Creates a session. With `deletes_keys`, its keys are deleted when it ends. With a `node`, the session belongs to
    /// that node and only its TTL ends it; otherwise it belongs to the agent's node.
    pub(super) async fn create(
        requests: &'a Requests<'a>,
        name: &str,
        deletes_keys: bool,
        node: Option<&str>,
    ) -> Result<Self, Error> {
        let behavior = if deletes_keys { "delete" } else { "release" };
        let mut body = json!({ "Name": name, "TTL": shared_go::duration::format(TTL), "Behavior": behavior });
        if let Some(node) = node {
            (body["Node"], body["Checks"], body["NodeChecks"]) = (node.into(), json!([]), json!([]));
        }
        let renewed = Cell::new(clock::now());
        let created: Created = requests.put("/v1/session/create").json_body(&body).json().await?;
        Ok(Self { requests, id: created.id, renewed })
    }

    /// Renews the session until it is invalidated, or may have expired unnoticed: `lease` after its last renewal.
    pub(super) async fn lost(&self, lease: Duration) {
        // Shorten the first pause, because the last renewal may be old already: the session's creation was slow, or the
        // wait for a lock has just ended.
        let mut pause = RENEWAL_INTERVAL.saturating_sub(clock::now().since(self.renewed.get()));
        loop {
            sleep(pause).await;
            let now = clock::now();
            // Compute what is left of the lease, which may have run out while this process was paused, for example by
            // SIGSTOP.
            let rest = lease.saturating_sub(now.since(self.renewed.get()));
            match timeout(rest, self.renew()).await {
                Ok(Ok(())) => {
                    self.renewed.set(now);
                    pause = RENEWAL_INTERVAL;
                }
                Ok(Err(error)) if error.status() != Some(404) => pause = RETRY_PAUSE,
                _ => return,
            }
        }
    }

    async fn renew(&self) -> Result<(), Error> {
        self.requests.put(&format!("/v1/session/renew/{}", self.id)).send().await.map(drop)
    }

    /// Destroys the session. If the request fails, the session ends when its TTL expires.
    pub(super) async fn destroy(self) {
        let request = self.requests.put(&format!("/v1/session/destroy/{}", self.id)).within(DESTRUCTION_TIME);
        let _ = request.send().await;
    }
}
