//! Keeps a connection to each other server, and measures its round trip and sync time for `timing`. If the connection
//! closes and a new one is refused, that process is gone. If it was the leader, `campaign` then begins at once. Voters
//! that did not notice the death keep their lease, and the leader's next heartbeat restores this server's.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::net::SocketAddr;
use std::time::Duration;

use agent_rpc::{DialError, Pool, Priority};
use agent_runtime::clock;
use agent_runtime::tasks::Tasks;
use shared_events::{RaftPeer, RaftState};
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

use super::observations::Observations;
use super::timing::ROUND_TRIP_MAX;
use crate::storage::log::LogStore;
use crate::transport::message::{Message, Response};
use crate::transport::request;
use crate::types::ServerId;

/// The time between two probes. It is below the election timeout, so that a candidate learns of a voter's slow sync
/// while it still waits for that voter's answer.
const PROBE_INTERVAL: Duration = Duration::from_millis(500);
/// The most redials after a connection has closed. A process that is ending may still accept connections for a moment.
const REDIALS_MAX: u32 = 10;
const REDIAL_INTERVAL: Duration = Duration::from_millis(2);
/// The pause between two attempts to reach a server that does not answer.
const CONNECT_INTERVAL: Duration = Duration::from_millis(250);

#[derive(Clone)]
pub(crate) struct PeerMonitor {
    pub(crate) log: LogStore,
    pub(crate) id: ServerId,
    pub(crate) pool: Pool,
    pub(crate) observed: Observations,
}

impl PeerMonitor {
    /// Keeps a connection to every other server of the configuration until `tasks` end.
    pub(crate) fn start(self, mut state: watch::Receiver<RaftState>, tasks: &Tasks) {
        let end = tasks.token();
        let group = tasks.clone();
        let monitor = async move {
            let mut monitored: BTreeMap<(ServerId, SocketAddr), CancellationToken> = BTreeMap::new();
            let mut addresses = self.observed.peers.addresses();
            loop {
                let others = self.others(&state.borrow_and_update().peers, &addresses.borrow_and_update());
                monitored.retain(|other, token| {
                    let stays = others.contains(other);
                    if !stays {
                        token.cancel();
                    }
                    stays
                });
                for other in others {
                    let Entry::Vacant(entry) = monitored.entry(other) else { continue };
                    let token = entry.insert(group.token().child_token()).clone();
                    let this = self.clone();
                    let (id, address) = other;
                    group.spawn("raft-peer", async move {
                        token.run_until_cancelled(this.monitor(id, address)).await;
                    });
                }
                tokio::select! {
                    changed = state.changed() => if changed.is_err() { return },
                    changed = addresses.changed() => if changed.is_err() { return },
                }
            }
        };
        tasks.spawn("raft-peers-monitor", async move {
            end.run_until_cancelled(monitor).await;
        });
    }

    /// The other servers of the configuration, with their current addresses.
    fn others(&self, peers: &[RaftPeer], addresses: &BTreeMap<ServerId, SocketAddr>) -> Vec<(ServerId, SocketAddr)> {
        let ids = peers.iter().filter_map(|peer| Some(ServerId::from(peer.id.parse::<uuid::Uuid>().ok()?)));
        ids.filter(|id| *id != self.id).filter_map(|id| Some((id, *addresses.get(&id)?))).collect()
    }

    async fn monitor(&self, id: ServerId, address: SocketAddr) {
        loop {
            match self.pool.open(address, Priority::Urgent).await {
                Ok(link) => {
                    self.observed.peers.count_connection(id);
                    tokio::select! {
                        biased;
                        () = link.closed() => {}
                        () = self.measure(id, address) => {}
                    }
                    drop(link);
                    if self.is_dead(address).await {
                        self.handle_death(id);
                    }
                }
                Err(_) => tokio::time::sleep(CONNECT_INTERVAL).await,
            }
        }
    }

    async fn measure(&self, id: ServerId, address: SocketAddr) {
        loop {
            let sent_at = clock::now();
            let answer =
                request::send(&self.pool, Priority::Urgent, (id, address), Message::SyncTime, ROUND_TRIP_MAX).await;
            let round_trip = clock::now().since(sent_at);
            let timing = &self.observed.timing;
            if let Ok(Response::SyncTime { ms }) = answer {
                timing.record(id, round_trip, Duration::from_millis(ms));
            }
            timing.record(self.id, Duration::ZERO, self.log.sync_time());
            tokio::time::sleep(PROBE_INTERVAL.saturating_sub(round_trip)).await;
        }
    }

    async fn is_dead(&self, address: SocketAddr) -> bool {
        for _ in 0..REDIALS_MAX {
            match self.pool.open(address, Priority::Urgent).await {
                Err(DialError::Refused) => return true,
                Err(DialError::Closed) => tokio::time::sleep(REDIAL_INTERVAL).await,
                Ok(_) | Err(_) => return false,
            }
        }
        false
    }

    fn handle_death(&self, id: ServerId) {
        let name = self.observed.peers.name_of(id);
        tracing::info!(target: "agent.server.raft", server = %name, "a server's process is gone: its connection closed and a new one was refused");
        let Some(vote) = self.log.vote().filter(|vote| vote.committed && vote.leader_id.voted_for == id) else {
            return;
        };
        self.observed
            .elections
            .set_cause(&format!("the process of {name} is gone: its connection closed and a new one was refused"));
        self.observed.contact.record_death(vote.leader_id.term, clock::now());
    }
}
