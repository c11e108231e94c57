//! Requests a full sync when a server appears, which may have an older state than the last one, or none.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use rand::RngExt;
use rand::rngs::SmallRng;
use shared_events::MemberState;
use shared_events::consul_server::ConsulServer;
use tokio::sync::watch;

use super::shared_state::SharedState;
use super::sync::scale;

/// Consul: the sync begins at a random point within this time, which grows with the pool, so that not all clients begin
/// together.
const STAGGER: Duration = Duration::from_secs(3);

/// Requests a full sync whenever a server appears among the members. Returns when gossip ends.
pub(super) async fn follow(mut members: watch::Receiver<Arc<Vec<MemberState>>>, shared: Arc<SharedState>) {
    let mut rng: SmallRng = rand::make_rng();
    let mut known = servers(&members.borrow_and_update());
    while members.changed().await.is_ok() {
        let (current, len) = {
            let members = members.borrow_and_update();
            (servers(&members), members.len())
        };
        if !current.is_subset(&known) {
            tokio::time::sleep((STAGGER * scale(len)).mul_f64(rng.random())).await;
            shared.request_full_sync();
        }
        known = current;
    }
}

/// Returns the name and ID of each live server, and whether it runs Quorate. That flag is included because a Quorate
/// server that takes over a Consul server's data directory keeps the name and the ID.
fn servers(members: &[MemberState]) -> BTreeSet<(String, String, bool)> {
    let alive = members.iter().filter_map(ConsulServer::from_member).filter(ConsulServer::is_alive);
    alive.map(|server| (server.member.name.clone(), server.tags.id.to_owned(), server.tags.is_quorate)).collect()
}
