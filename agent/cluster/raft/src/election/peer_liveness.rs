//! Detects the death of another server's process before the election timeout does. This server keeps a connection to
//! each of the others; if one closes and a new one is refused, that process is gone. If it was the leader, this server
//! ends the leader's lease, as after a leadership transfer, and starts an election. Voters that did not notice the
//! death keep their lease.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::net::SocketAddr;
use std::time::Duration;

use agent_rpc::{DialError, Pool, Priority};
use agent_runtime::clock;
use agent_runtime::tasks::Tasks;
use openraft::async_runtime::WatchReceiver as _;
use openraft::raft::TransferLeaderRequest;
use shared_events::{RaftPeer, RaftState};
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

use super::observations::Observations;
use crate::storage::OpenRaft;
use crate::types::ServerId;

/// Servers that noticed the leader's death start their elections one after the other, by ID, to avoid split votes.
const STAGGER: Duration = Duration::from_millis(40);
/// Pause between two attempts to be elected: voters that notice the death a little later refuse until then.
const RETRY_INTERVAL: Duration = Duration::from_millis(20);
/// After this many attempts to be elected, every voter's own election timeout has expired.
const ATTEMPTS_MAX: u32 = 40;
/// A process that is ending may still accept connections for a moment.
const REDIALS_MAX: u32 = 10;
const REDIAL_INTERVAL: Duration = Duration::from_millis(2);
/// Between attempts to reach a server that does not answer.
const CONNECT_INTERVAL: Duration = Duration::from_millis(250);

#[derive(Clone)]
pub(crate) struct PeerMonitor {
    pub(crate) core: OpenRaft,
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
                    link.closed().await;
                    drop(link);
                    if self.is_dead(address).await {
                        self.handle_death(id).await;
                    }
                }
                Err(_) => tokio::time::sleep(CONNECT_INTERVAL).await,
            }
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

    /// If the dead server was the leader, ends its lease and starts an election when it is this server's turn.
    async fn handle_death(&self, id: ServerId) {
        let metrics = self.core.metrics().borrow_watched().clone();
        let vote = metrics.vote;
        let name = self.observed.peers.name_of(id);
        tracing::info!(target: "agent.server.raft", server = %name, "a server's process is gone: its connection closed and a new one was refused");
        if !vote.committed || vote.leader_id.voted_for != id {
            return;
        }
        self.observed
            .elections
            .set_cause(&format!("the process of {name} is gone: its connection closed and a new one was refused"));
        self.observed.contact.clear();
        // The target of this transfer is the dead leader itself, so it only ends the lease that this server granted.
        let request = TransferLeaderRequest::new(vote, id, None);
        if self.core.handle_transfer_leader(request).await.is_err() {
            return;
        }
        let voters: Vec<_> = metrics.membership_config.voter_ids().filter(|voter| *voter != id).collect();
        let Some(rank) = voters.iter().position(|voter| *voter == self.id) else { return };
        let mut pause = STAGGER * u32::try_from(rank).unwrap_or(u32::MAX);
        let mut votes_requested_at = None;
        for _ in 0..ATTEMPTS_MAX {
            tokio::time::sleep(pause).await;
            pause = RETRY_INTERVAL;
            // A changed vote means that a server is a candidate or leads, perhaps this one. The metrics show it later.
            match self.core.with_raft_state(|state| *state.vote_ref()).await {
                Ok(current) if current == vote => {}
                _ => return,
            }
            let now = clock::now();
            if self.observed.elections.is_election_pending(votes_requested_at, now) {
                continue;
            }
            votes_requested_at = Some(now);
            // With a pre-vote: if voters refuse because they did not notice the death, the term does not increase.
            if self.core.trigger().elect(true).await.is_err() {
                return;
            }
        }
    }
}
