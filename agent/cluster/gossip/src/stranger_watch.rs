//! Keeps the condition of each refused server of another cluster for as long as that server runs.
//!
//! Two clusters may meet only once, at their start, so the absence of further refusals proves nothing.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::time::Duration;

use agent_runtime::{clock, conditions};
use futures_util::future::join_all;
use shared_api::conditions::Kind;
use shared_events::consul_server::ConsulServer;
use shared_events::{MemberState, MemberStatus};
use shared_time::Moment;
use tokio::sync::mpsc;
use tokio::time::timeout;

use super::Gossip;

pub(super) const STRANGERS_MAX: usize = 32;
const INTERVAL: Duration = Duration::from_secs(5);
const PING_TIME_MAX: Duration = Duration::from_secs(3);
/// How long a stranger's condition is held. It outlasts the pause between two reviews.
const CONDITION_TIME: Duration = Duration::from_secs(20);
/// A cluster of several servers forgets a server of another cluster after this time without a refusal, since that
/// server's `retry_join` may have been corrected. A single server never forgets, because it may be one part of a
/// cluster that has never formed.
const MEMORY: Duration = Duration::from_secs(15 * 60);

pub(super) struct Refusal {
    pub(super) name: String,
    pub(super) address: SocketAddr,
    pub(super) reason: String,
    pub(super) at: Moment,
}

impl Refusal {
    fn report(&self) {
        conditions::hold(Kind::Stranger, &self.name, CONDITION_TIME, || {
            format!("at {}: {}", self.address, self.reason)
        });
    }
}

/// Keeps the condition of each stranger that still answers pings. Returns when the pool's task has ended.
pub(super) async fn run(gossip: Gossip, mut refusals: mpsc::Receiver<Refusal>) {
    let mut strangers: BTreeMap<String, Refusal> = BTreeMap::new();
    loop {
        let next =
            if strangers.is_empty() { Ok(refusals.recv().await) } else { timeout(INTERVAL, refusals.recv()).await };
        match next {
            Ok(None) => return,
            Ok(Some(refusal)) => {
                if strangers.len() < STRANGERS_MAX || strangers.contains_key(&refusal.name) {
                    strangers.insert(refusal.name.clone(), refusal);
                }
            }
            Err(_) => {
                let lasting = join_all(strangers.values().map(|refusal| lasts(&gossip, refusal))).await;
                let mut lasting = lasting.into_iter();
                strangers.retain(|name, _| {
                    let lasts = lasting.next() == Some(true);
                    if !lasts {
                        conditions::clear(Kind::Stranger, name);
                    }
                    lasts
                });
            }
        }
        strangers.values().for_each(Refusal::report);
    }
}

async fn lasts(gossip: &Gossip, refusal: &Refusal) -> bool {
    let members = gossip.members().borrow().clone();
    let is_at_address = |member: &MemberState| {
        member.address.parse() == Ok(refusal.address.ip()) && member.port == refusal.address.port()
    };
    let has_joined = members.iter().any(|member| member.status == MemberStatus::Alive && is_at_address(member));
    let servers = members.iter().filter_map(ConsulServer::from_member).filter(ConsulServer::is_alive).count();
    let is_forgotten = servers > 1 && clock::now().since(refusal.at) > MEMORY;
    // The ping has no name, so that any agent at that address answers it.
    !has_joined && !is_forgotten && gossip.ping_tcp("", refusal.address, PING_TIME_MAX).await.is_ok()
}
