//! The duties of the leader: it keeps the catalog and the Raft configuration in step with the members of the pool.
//!
//! The agent starts the duties on every server, and they pause while another server leads. The state of gossip and Raft
//! arrives through watch channels. Nothing here knows HTTP, DNS or elections.

mod acl;
mod acl_replication;
mod autopilot;
pub mod catalog;
mod cluster_id;
pub mod health;
mod history_expiry;
mod reconcile;
mod reconnect;
mod rewinds;
mod session_expiry;
#[cfg(test)]
mod tests;
pub mod voters;

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use agent_backend::Backend;
use agent_backend::server::session_timers::SessionTimers;
use agent_runtime::clock;
use agent_runtime::conditions::EXPLAINED;
use agent_runtime::tasks::Tasks;
use shared_events::consul_server::ConsulServer;
use shared_events::{MemberState, RaftPeer, RaftState, Role};
use tokio::sync::watch;
use tokio::time::timeout;
use tracing::{error, info, warn};

use self::catalog::PlanContext;
use self::reconcile::JoinPeriod;

pub use self::acl::AccessControl;
pub use self::autopilot::Autopilot;

/// How often the leader compares members and catalog while no member changes, as in Consul.
const RECONCILE_INTERVAL: Duration = Duration::from_secs(60);

/// How long a leader keeps its duties without answers from a majority. The duties start from scratch with each
/// leadership, so a short interruption must not end them. Together with Raft's lease this is about Consul's 2.5
/// seconds.
const UNCONFIRMED_TIME_MAX: Duration = Duration::from_millis(1_500);

/// How often a server without a leader logs what to do.
const ADVICE_INTERVAL: Duration = Duration::from_secs(60);
const NO_QUORUM_ADVICE: &str = "this server has no leader: start the other voters; if they are gone for good, stop the \
                                remaining servers and recover with raft/peers.json, which raft/peers.info explains";
const NO_CLUSTER_ADVICE: &str = "no leader has added this server: start the servers that have Raft data; to replace \
                                 them instead, stop them all, and start the new ones again with bootstrap_expect set to \
                                 their number";

/// The pause after a failed comparison.
const RETRY_INTERVAL: Duration = Duration::from_secs(1);

/// The tasks of the leader. Started on every server, they pause while another one leads.
pub struct Duties {
    pub node_name: String,
    /// This server's ID, as in [`RaftState::leader_id`].
    pub server_id: String,
    pub datacenter: String,
    pub backend: Backend,
    pub session_timers: SessionTimers,
    pub raft: watch::Receiver<RaftState>,
    /// The LAN pool.
    pub members: watch::Receiver<Arc<Vec<MemberState>>>,
    /// Whether this server has started from `bootstrap_snapshot`, which is a restore.
    pub is_restored: bool,
    /// The autopilot; `None` in tests, to leave the Raft configuration alone.
    pub autopilot: Option<Autopilot>,
    /// The leader's ACL settings; `None` if ACLs are disabled.
    pub acl: Option<AccessControl>,
}

impl Duties {
    /// Spawns the tasks.
    pub fn start(self, tasks: &Tasks) {
        let token = tasks.token();
        if let Some(autopilot) = self.autopilot.clone() {
            let token = token.clone();
            tasks.spawn("reconnect", async move {
                token.run_until_cancelled(autopilot.reconnect_failed()).await;
            });
        }
        tasks.spawn("leader", async move {
            token.run_until_cancelled(self.run()).await;
        });
    }

    /// Performs the duties during each leadership of this server. Returns when Raft or gossip ends.
    async fn run(self) {
        let mut raft = self.raft.clone();
        let mut announced = None;
        let mut advised_at = clock::now();
        let mut inherited_peers = Vec::new();
        let mut join_period = JoinPeriod::new(if self.is_restored { 0 } else { self.backend.restore_index() });
        loop {
            let state = raft.borrow_and_update().clone();
            let is_leader = self.is_leader(&state);
            if is_leader {
                info!(target: "agent.server", "cluster leadership acquired");
                if let Some(autopilot) = &self.autopilot {
                    autopilot.announce_leader(&self.node_name).await;
                }
            }
            let leader = state.leader_id.as_ref().map(|id| (state.term, id.clone()));
            if leader != announced
                && let Some((_, id)) = &leader
            {
                info!(target: "agent.server", payload = %self.name_of(&state, id), "New leader elected");
                announced = leader;
            }
            if is_leader {
                tokio::select! {
                    lost = self.leadership_lost(state.term) => {
                        info!(target: "agent.server", "cluster leadership lost");
                        if lost.is_err() {
                            return;
                        }
                    }
                    () = cluster_id::assign(&self.backend) => return,
                    () = self.reconcile_catalog(&mut join_period) => return,
                    () = self.run_autopilot(std::mem::take(&mut inherited_peers)) => return,
                    () = session_expiry::expire_sessions(&self.backend, &self.session_timers) => return,
                    () = history_expiry::expire_versions(&self.backend) => return,
                    () = self.run_access_control() => return,
                }
                advised_at = clock::now();
            } else {
                let advice = if state.peers.is_empty() { NO_CLUSTER_ADVICE } else { NO_QUORUM_ADVICE };
                inherited_peers = state.peers;
                join_period.follow_restores(clock::now(), self.backend.restore_index());
                if state.confirmed {
                    advised_at = clock::now();
                } else if clock::now().since(advised_at) >= ADVICE_INTERVAL {
                    advised_at = clock::now();
                    warn!(name: EXPLAINED, target: "agent.server", "{advice}");
                }
                if let Ok(Err(_)) = timeout(ADVICE_INTERVAL / 4, raft.changed()).await {
                    return;
                }
            }
        }
    }

    /// The leader's name, taken from gossip while this server does not have the Raft configuration yet.
    fn name_of(&self, state: &RaftState, id: &str) -> String {
        if let Some(peer) = state.peers.iter().find(|peer| peer.id == id) {
            return peer.node.clone();
        }
        let members = self.members.borrow();
        let server = members.iter().filter_map(ConsulServer::from_member).find(|server| server.tags.id == id);
        server.map_or_else(|| id.to_owned(), |server| server.member.name.clone())
    }

    /// Whether this server leads and a majority has confirmed it.
    fn is_leader(&self, state: &RaftState) -> bool {
        state.role == Role::Leader && state.confirmed && state.leader_id.as_ref() == Some(&self.server_id)
    }

    /// Returns when this server's leadership of `term` is over, or when no majority has answered for
    /// [`UNCONFIRMED_TIME_MAX`]: the others may have elected another leader by then.
    async fn leadership_lost(&self, term: u64) -> Result<(), watch::error::RecvError> {
        let mut raft = self.raft.clone();
        let is_leader = |state: &RaftState| self.is_leader(state) && state.term == term;
        loop {
            raft.wait_for(|state| !is_leader(state)).await?;
            let is_over = |state: &RaftState| state.role != Role::Leader || state.term != term;
            match timeout(UNCONFIRMED_TIME_MAX, raft.wait_for(|state| is_over(state) || is_leader(state))).await {
                Ok(Ok(state)) if is_leader(&state) => {}
                Ok(Ok(_)) | Err(_) => return Ok(()),
                Ok(Err(ended)) => return Err(ended),
            }
        }
    }

    async fn run_autopilot(&self, inherited_peers: Vec<RaftPeer>) {
        match &self.autopilot {
            Some(autopilot) => autopilot.run(self, inherited_peers).await,
            None => std::future::pending().await,
        }
    }

    async fn run_access_control(&self) {
        match &self.acl {
            Some(acl) => acl.run(&self.backend).await,
            None => std::future::pending().await,
        }
    }

    /// Keeps the catalog in step with the members of the pool. Returns only when gossip ends.
    async fn reconcile_catalog(&self, join_period: &mut JoinPeriod) {
        let mut context = PlanContext {
            datacenter: self.datacenter.clone(),
            node_name: self.node_name.clone(),
            seen_members: BTreeSet::new(),
            knows_all_members: false,
        };
        join_period.on_election(clock::now());
        let mut members = self.members.clone();
        loop {
            let present = Arc::clone(&members.borrow_and_update());
            let pass = clock::now();
            let reconciled = reconcile::reconcile(&self.backend, &mut context, join_period, &present).await;
            let took = clock::now().since(pass);
            metrics::histogram!("consul.leader.reconcile").record(took.as_secs_f64() * 1_000.0);
            let pause = match &reconciled {
                Ok(()) if context.knows_all_members => RECONCILE_INTERVAL,
                Ok(()) => join_period.time_left(clock::now()),
                Err(failure) => {
                    error!(target: "agent.server", error = %failure, "failed to reconcile");
                    RETRY_INTERVAL
                }
            };
            // Remember the present members, so that the next pass deregisters those that gossip has forgotten by then.
            // After a failed pass, keep the earlier members too, since they may still have to be deregistered.
            if reconciled.is_ok() {
                context.seen_members.clear();
            }
            context.seen_members.extend(present.iter().map(|member| member.name.to_lowercase()));
            if matches!(timeout(pause, members.changed()).await, Ok(Err(_))) {
                return;
            }
        }
    }
}
