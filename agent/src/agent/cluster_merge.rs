//! Makes one cluster of two: when an operator joins two running `-dev` servers, or when a server that has founded a
//! cluster alone meets the one that it belongs to.
//!
//! Both have elected a leader, and two Raft logs cannot be merged. So a server whose cluster is unused starts over, as if
//! it had been started with `-join`. Consul: one of the two loses its data.

use std::net::SocketAddr;
use std::time::Duration;

use agent_config::{Config, JoinTarget};
use agent_gossip::Gossip;
use agent_raft::Raft;
use agent_runtime::tasks::Tasks;
use agent_store::SERF_HEALTH;
use agent_store::command::{ANONYMOUS_TOKEN, MANAGEMENT_POLICY, READ_ONLY_POLICY, Secret};
use agent_store::query::NodeHealth;
use tokio::sync::{oneshot, watch};
use tokio::time::timeout;

use super::build::Running;
use super::control::Refused;
use super::error::StartError;
use super::start_context::StartContext;

/// Time for a server to start over and join.
const MERGE_TIME_MAX: Duration = Duration::from_secs(5);

pub(super) struct ClusterMerge {
    /// The gossip address of the agent whose cluster is to be merged with this server's.
    pub address: String,
    /// The channel for the answer to the operator; `None` if no operator has asked this agent.
    pub answer: Option<oneshot::Sender<Result<(), Refused>>>,
}

impl ClusterMerge {
    /// Returns when gossip has met a cluster that this server should join.
    pub(super) async fn requested_by_gossip(requests: &mut watch::Receiver<Option<SocketAddr>>) -> Option<Self> {
        requests.changed().await.ok()?;
        let address = (*requests.borrow_and_update())?;
        Some(Self { address: address.to_string(), answer: None })
    }

    /// Asks the server of the other cluster to give up its state and join this one, because this server cannot start
    /// over.
    pub(super) fn ask_peer(self, running: &Running) {
        let Some(answer) = self.answer else { return };
        let lan = running.lan.clone();
        let end = running.workers.token();
        running.workers.spawn("cluster merge", async move {
            let has_joined = end.run_until_cancelled(until_peer_joins(&lan, self.address)).await;
            let _ = answer.send(if has_joined == Some(true) { Ok(()) } else { Err(Refused::PeerKeepsCluster) });
        });
    }

    /// Stops the agent's parts, and starts them again without Raft state. The registrations are kept.
    pub(super) async fn start_over(
        self,
        start: &mut StartContext,
        running: Running,
        tasks: &Tasks,
    ) -> Result<Running, StartError> {
        tracing::info!(target: "agent.server", address = self.address, "this server holds no data, and starts over to join another cluster");
        let local = running.local.clone();
        running.stop_for_restart().await;
        let registrations = local.unpersisted();
        drop(local);
        if let Some(data_dir) = &start.config.data_dir {
            agent_datadir::set_raft_data_aside(data_dir)?;
        }
        start.config.join_lan.retry.push(JoinTarget::Address(self.address));
        start.session_timers = Default::default();
        start.replies = Default::default();
        let running = super::launch(start, None, tasks).await?;
        for registration in registrations {
            if let Err(error) = running.local.change(registration).await {
                tracing::error!(target: "agent", %error, "failed to repeat a registration");
            }
        }
        if let Some(answer) = self.answer {
            let lan = running.lan.clone();
            running.workers.spawn("cluster merge", async move {
                let has_joined = until_new_member(&lan, &[lan.name().to_owned()]).await;
                let _ = answer.send(if has_joined { Ok(()) } else { Err(Refused::NotJoined) });
            });
        }
        Ok(running)
    }
}

/// Closes this server's cluster for writes if it is unused. Returns whether it has, so that the server must start over.
pub(super) async fn close_if_unused(config: &Config, running: &Running) -> bool {
    let Some(raft) = &running.raft else { return false };
    let is_unused = || is_unused(config, raft);
    let closing = async {
        // Just after a start the store lacks the records of the log.
        let is_current = raft.state().wait_for(|state| state.applied >= state.last_log).await.is_ok();
        // The first check spares a cluster in use the pause of its writes.
        is_current && is_unused() && raft.close_if(is_unused).await
    };
    timeout(MERGE_TIME_MAX, closing).await.unwrap_or(false)
}

/// Whether the cluster has no other server, and only records that a new one gets by itself.
fn is_unused(config: &Config, raft: &Raft) -> bool {
    let store = raft.store();
    let management: Secret = config.acl.tokens.master.as_str().into();
    let is_initial_token = |accessor, secret: &Secret| accessor == ANONYMOUS_TOKEN || *secret == management;
    // The leader also registers a client that only came by in search of its own servers. The agent of a node that uses
    // this cluster has written its tagged addresses.
    let is_unused_node = |row: &NodeHealth| {
        let is_member = row.checks.iter().map(|check| &*check.fields.id).eq([SERF_HEALTH]);
        let came_by = is_member && row.services.is_empty() && row.node.fields.tagged_addresses.is_empty();
        row.node.fields.name == config.node_name || came_by
    };
    raft.state().borrow().peers.len() <= 1
        && store.restore_index() == 0
        && store.key_count() == 0
        && store.sessions().is_empty()
        && store.prepared_queries().is_empty()
        && store.acl_policies().iter().all(|policy| [MANAGEMENT_POLICY, READ_ONLY_POLICY].contains(&policy.fields.id))
        && store
            .acl_tokens(None, None)
            .iter()
            .all(|it| is_initial_token(it.token.fields.accessor, &it.token.fields.secret))
        && store.acl_roles(None).is_empty()
        && store.auth_methods().is_empty()
        && store.node_dump().iter().all(is_unused_node)
}

async fn until_peer_joins(lan: &Gossip, address: String) -> bool {
    let known: Vec<String> = lan.members().borrow().iter().map(|member| member.name.clone()).collect();
    lan.join_by_operator(address).await;
    until_new_member(lan, &known).await
}

async fn until_new_member(lan: &Gossip, known: &[String]) -> bool {
    let mut members = lan.members();
    let joined = members.wait_for(|members| members.iter().any(|member| !known.contains(&member.name)));
    timeout(MERGE_TIME_MAX, joined).await.is_ok_and(|joined| joined.is_ok())
}
