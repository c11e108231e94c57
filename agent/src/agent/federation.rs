//! Connects a server to the other datacenters, and brings the servers of its own into the WAN pool.

use std::collections::HashSet;
use std::net::SocketAddr;
use std::time::Duration;

use agent_backend::{Backend, Primary};
use agent_config::Config;
use agent_gossip::Gossip;
use agent_runtime::tasks::Tasks;
use shared_events::consul_server::ConsulServer;
use tokio::time::{sleep, timeout};

/// The interval between two comparisons of the LAN and WAN pools unless the LAN pool changes, as in Consul.
const FLOOD_INTERVAL: Duration = Duration::from_secs(60);
/// The shortest pause between two comparisons of the pools, because a large LAN pool changes all the time.
const FLOOD_PAUSE: Duration = Duration::from_secs(1);

pub(super) fn start(
    config: &Config,
    mut backend: Backend,
    pool: &agent_rpc::Pool,
    lan: &Gossip,
    wan: Option<&Gossip>,
    tasks: &Tasks,
) -> Backend {
    if config.server && config.primary_datacenter != config.datacenter {
        let name = config.primary_datacenter.clone();
        let replicates_tokens = config.acl.enable_token_replication;
        backend = backend.with_primary(Primary { name, replicates_tokens });
    }
    let Some(wan) = wan else { return backend };
    pool.follow_wan(wan.members());
    let flooding = flood(lan.clone(), wan.clone());
    let end = tasks.token();
    tasks.spawn("flood join", async move {
        end.run_until_cancelled(flooding).await;
    });
    backend.with_federation(wan.clone())
}

/// Joins the servers of the LAN pool to the WAN pool, so that one `join -wan` federates all servers of two datacenters.
async fn flood(lan: Gossip, wan: Gossip) {
    let mut changes = lan.members();
    let mut tried = Vec::new();
    loop {
        let here = changes.borrow_and_update().clone();
        let there = wan.members().borrow().clone();
        let joined: HashSet<&str> = there
            .iter()
            .filter_map(ConsulServer::from_member)
            .filter(ConsulServer::is_alive)
            .map(|it| &*it.member.name)
            .collect();
        let address = |server: ConsulServer<'_>| {
            let port = server.member.tags.get("wan_join_port")?.parse().ok()?;
            let is_missing =
                server.is_alive() && !joined.contains(&*format!("{}.{}", server.member.name, server.tags.datacenter));
            is_missing.then_some(SocketAddr::new(server.member.address.parse().ok()?, port).to_string())
        };
        let missing: Vec<String> = here.iter().filter_map(ConsulServer::from_member).filter_map(address).collect();
        // Do not join the same missing servers again at each change of the LAN pool. A server that cannot be joined is
        // retried when `FLOOD_INTERVAL` has passed.
        if missing != tried && !missing.is_empty() {
            wan.join_unasked(missing.clone()).await;
        }
        tried = missing;
        sleep(FLOOD_PAUSE).await;
        match timeout(FLOOD_INTERVAL, changes.changed()).await {
            Ok(Ok(())) => {}
            Ok(Err(_)) => return,
            Err(_) => tried.clear(),
        }
    }
}
