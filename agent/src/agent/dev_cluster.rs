//! Starts `-dev -join`: the server becomes part of the cluster of other `-dev` agents, or else forms its own.
//! It decides before it has any state, so nothing is lost either way.

use std::time::Duration;

use agent_gossip::Gossip;
use agent_raft::bootstrap::BootstrapCoordinator;
use agent_runtime::clock;
use agent_runtime::tasks::Tasks;
use shared_events::consul_server::{ConsulServer, IN_MEMORY_TAG};
use uuid::Uuid;

use super::cluster_id;

/// Covers agents that are started together. Requests wait for a leader for longer than this.
const SEARCH_TIME: Duration = Duration::from_secs(4);
const INTERVAL: Duration = Duration::from_millis(20);

pub(super) fn start(node_id: Uuid, bootstrap: BootstrapCoordinator, lan: Gossip, tasks: &Tasks) {
    let end = tasks.token();
    tasks.spawn("dev cluster", async move {
        let Some(found) = end.run_until_cancelled(search(&node_id.to_string(), &lan)).await else { return };
        if let Some(server) = found {
            tracing::info!(
                target: "agent.server", server,
                "this -dev server keeps its state in memory, and yields to the cluster that it has joined"
            );
        } else {
            tracing::warn!(
                target: "agent.server",
                "found no cluster of -dev agents, so this server forms its own; to join other servers, start it with \
                 -data-dir and without -dev"
            );
            end.run_until_cancelled(bootstrap.form_alone()).await;
        }
    });
}

/// Returns the name of a server that has a cluster. Of several that search, the one with the lowest ID gives up.
async fn search(node_id: &str, lan: &Gossip) -> Option<String> {
    let until = clock::now() + SEARCH_TIME;
    loop {
        let members = lan.members().borrow().clone();
        let servers = members.iter().filter_map(ConsulServer::from_member);
        let servers: Vec<_> =
            servers.filter(|it| it.is_alive() && it.member.tags.contains_key(IN_MEMORY_TAG)).collect();
        if let Some(server) = servers.iter().find(|server| cluster_id::announced_by(server.member).is_some()) {
            return Some(server.member.name.clone());
        }
        let is_over = clock::now() >= until || lan.stats().counters.strangers_refused > 0;
        if is_over && servers.iter().all(|server| server.tags.id >= node_id) {
            return None;
        }
        tokio::time::sleep(INTERVAL).await;
    }
}
