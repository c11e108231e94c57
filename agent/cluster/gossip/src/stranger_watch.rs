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
/// A stranger counts as stopped after this many unanswered pings in a row. A single one may be due to a short fault of
/// the network, and nothing would bring the condition back.
const UNANSWERED_PINGS_MAX: u32 = 3;
/// How long a stranger's condition is held. It outlasts the pause between two reviews.
const CONDITION_TIME: Duration = Duration::from_secs(20);
/// A cluster of several servers forgets a server of another cluster after this time without a refusal, since that
/// server's `retry_join` may have been corrected. A single server never forgets, because it may be one part of a
/// cluster that has never formed.
const MEMORY: Duration = Duration::from_secs(15 * 60);

pub(super) struct Stranger {
    pub(super) name: String,
    pub(super) address: SocketAddr,
    pub(super) reason: String,
    pub(super) refused_at: Moment,
    pub(super) unanswered_pings: u32,
}

impl Stranger {
    fn report(&self) {
        let Self { name, address, reason, .. } = self;
        conditions::hold(Kind::Stranger, name, CONDITION_TIME, || format!("at {address}: {reason}"));
    }

    async fn ping(&mut self, gossip: &Gossip) {
        // The ping has no name, so that any agent at that address answers it.
        let is_answered = gossip.ping_tcp("", self.address, PING_TIME_MAX).await.is_ok();
        self.unanswered_pings = if is_answered { 0 } else { self.unanswered_pings + 1 };
    }

    fn lasts(&self, members: &[MemberState]) -> bool {
        let address = self.address;
        let is_at_address =
            |member: &MemberState| member.address.parse() == Ok(address.ip()) && member.port == address.port();
        let has_joined = members.iter().any(|member| member.status == MemberStatus::Alive && is_at_address(member));
        let servers = members.iter().filter_map(ConsulServer::from_member).filter(ConsulServer::is_alive).count();
        let is_forgotten = servers > 1 && clock::now().since(self.refused_at) > MEMORY;
        let has_stopped = self.unanswered_pings >= UNANSWERED_PINGS_MAX;
        !has_joined && !is_forgotten && !has_stopped
    }
}

/// Keeps the condition of each stranger that still answers pings. Returns when the pool's task has ended.
pub(super) async fn run(gossip: Gossip, mut refusals: mpsc::Receiver<Stranger>) {
    let mut strangers: BTreeMap<String, Stranger> = BTreeMap::new();
    loop {
        let next =
            if strangers.is_empty() { Ok(refusals.recv().await) } else { timeout(INTERVAL, refusals.recv()).await };
        match next {
            Ok(None) => return,
            Ok(Some(stranger)) => {
                if strangers.len() < STRANGERS_MAX || strangers.contains_key(&stranger.name) {
                    strangers.insert(stranger.name.clone(), stranger);
                }
            }
            Err(_) => {
                join_all(strangers.values_mut().map(|stranger| stranger.ping(&gossip))).await;
                let members = gossip.members().borrow().clone();
                strangers.retain(|name, stranger| {
                    let lasts = stranger.lasts(&members);
                    if !lasts {
                        conditions::clear(Kind::Stranger, name);
                    }
                    lasts
                });
            }
        }
        strangers.values().for_each(Stranger::report);
    }
}
