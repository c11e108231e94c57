//! Asks servers for their leader and their peers, which they tell without a token.

use std::time::Duration;

use console_platform::clock;
use console_ui::messages::{Msg, ServerStatus};
use futures_util::future::join_all;
use shared_api::address;
use shared_client::{Client, Settings};
use tokio::time::timeout;

use super::discovery::{SERVERS_MAX, settings_at_host};

/// The time limit for both requests to one server. A round of requests waits this long for a server that hangs.
const LIMIT: Duration = Duration::from_secs(2);

/// Asks the hosts of these Raft addresses for their leader and peers, at the HTTP port of the agent `like`.
pub(crate) async fn read(like: Settings, servers: Vec<String>) -> Msg {
    let requests = servers.into_iter().take(SERVERS_MAX).map(|server| timeout(LIMIT, read_one(&like, server)));
    let statuses = join_all(requests).await.into_iter().flatten().flatten().collect();
    Msg::PublicStatus { at: clock::now(), statuses }
}

async fn read_one(like: &Settings, server: String) -> Option<ServerStatus> {
    let settings = settings_at_host(like, address::host(&server), false).ok()?;
    let client = Client::new(&settings.anonymous()).ok()?;
    let peers: Vec<String> = client.get("/v1/status/peers").json().await.ok()?;
    let leader = client.get("/v1/status/leader").json().await.ok()?;
    (peers.len() <= SERVERS_MAX).then_some(ServerStatus { server, leader, peers })
}
