//! The session of a command. It holds the keys that `lock` and `exec` write.

use std::cell::Cell;
use std::time::Duration;

use agent_runtime::clock;
use serde_json::json;
use shared_api::session::Created;
use shared_client::Error;
use shared_time::Moment;
use tokio::time::{sleep, timeout};

use super::requests::{RETRY_PAUSE, Requests};

/// Same as in Consul.
const TTL: Duration = Duration::from_secs(15);
const RENEWAL_INTERVAL: Duration = Duration::from_secs(5);
/// Agents end a session twice its TTL after its last renewal. A child that is asked to end now is gone by then.
pub(super) const TTL_LEASE: Duration = Duration::from_secs(2 * TTL.as_secs() - 7);
/// A session also ends when its node fails, at any time after a renewal. Then only the lock delay of 15 seconds keeps
/// others out.
pub(super) const DELAY_LEASE: Duration = Duration::from_secs(13);
const DESTRUCTION_TIME: Duration = Duration::from_secs(3);

pub(super) struct Session<'a> {
    requests: &'a Requests<'a>,
    pub(super) id: String,
    /// When the last successful renewal was sent.
    renewed: Cell<Moment>,
}

impl<'a> Session<'a> {
    /// `deletes_keys`: the keys of the session vanish with it. With a `node`, only the TTL ends it; otherwise it belongs
    /// to the agent's node.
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
        // The last renewal may be old already: the creation was slow, or the wait for a lock has just ended.
        let mut pause = RENEWAL_INTERVAL.saturating_sub(clock::now().since(self.renewed.get()));
        loop {
            sleep(pause).await;
            let now = clock::now();
            // After a pause of this process, such as SIGSTOP, this is the first thing it does.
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

    /// Ends the session. If that fails, its TTL does.
    pub(super) async fn destroy(self) {
        let request = self.requests.put(&format!("/v1/session/destroy/{}", self.id)).within(DESTRUCTION_TIME);
        let _ = request.send().await;
    }
}
