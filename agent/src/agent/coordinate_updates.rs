//! Sends the network coordinate of this client to Consul servers. Quorate servers learn it by gossip.

use std::time::Duration;

use agent_backend::Backend;
use agent_gossip::Gossip;
use rand::RngExt;
use rand::rngs::SmallRng;
use tokio_util::sync::CancellationToken;

/// The shortest pause between two coordinate updates, as in Consul. A random time of up to the same length is added.
const INTERVAL: Duration = Duration::from_secs(15);
/// The coordinate updates per second that all clients of a pool send together, as in Consul.
const UPDATES_PER_SECOND: usize = 64;

pub(super) async fn run(lan: Gossip, backend: Backend, node: String, end: CancellationToken) {
    let mut rng: SmallRng = rand::make_rng();
    let members = lan.members();
    let is_passive = super::identity::is_passive(&lan);
    loop {
        let clients = members.borrow().len();
        let interval = INTERVAL.max(Duration::from_secs((clients / UPDATES_PER_SECOND) as u64));
        let pause = tokio::time::sleep(interval + interval.mul_f64(rng.random()));
        if end.run_until_cancelled(pause).await.is_none() {
            return;
        }
        let coordinates = lan.coordinates().await.members;
        if let Some((_, coordinate)) = coordinates.into_iter().find(|(name, _)| *name == node)
            && !is_passive()
            && let Err(error) = backend.with_agent_token().send_own_coordinate(coordinate).await
        {
            tracing::warn!(target: "agent.client", %error, "failed to send the network coordinate to a server");
        }
    }
}
