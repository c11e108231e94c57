//! Makes one cluster of two running `-dev` servers when an operator joins them.
//!
//! Both have elected themselves, and two Raft logs cannot be merged. So a server that holds no data starts over, as if
//! it had been started with `-join`. Consul: one of the two loses its data.

use std::net::SocketAddr;
use std::time::Duration;

use agent_config::JoinTarget;
use agent_gossip::Gossip;
use agent_runtime::tasks::Tasks;
use tokio::sync::{oneshot, watch};
use tokio::time::timeout;

use super::build::Running;
use super::control::Refused;
use super::error::StartError;
use super::start_context::StartContext;

/// Time for a server to start over and join.
const MERGE_TIME_MAX: Duration = Duration::from_secs(5);

pub(super) struct DevMerge {
    /// The gossip address of the other agent.
    pub address: String,
    /// None if the operator has asked the other agent.
    pub answer: Option<oneshot::Sender<Result<(), Refused>>>,
}

impl DevMerge {
    /// Returns when another `-dev` server, which holds data, asks this one to start over.
    pub(super) async fn requested_by_peer(refused_joins: &mut watch::Receiver<Option<SocketAddr>>) -> Option<Self> {
        refused_joins.changed().await.ok()?;
        let address = (*refused_joins.borrow_and_update())?;
        Some(Self { address: address.to_string(), answer: None })
    }

    /// Asks the other server to start over, because this one cannot.
    pub(super) fn ask_peer(self, running: &Running) {
        let Some(answer) = self.answer else { return };
        let lan = running.lan.clone();
        let end = running.workers.token();
        running.workers.spawn("dev merge", async move {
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
        tracing::info!(target: "agent.server", address = self.address, "this -dev server holds no data, and starts over to join another");
        let registrations = running.local.unpersisted();
        running.stop_for_restart().await;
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
            running.workers.spawn("dev merge", async move {
                let has_joined = until_new_member(&lan, &[lan.name().to_owned()]).await;
                let _ = answer.send(if has_joined { Ok(()) } else { Err(Refused::NotJoined) });
            });
        }
        Ok(running)
    }
}

/// Whether this is a `-dev` server that is alone and would lose nothing. Anti-entropy restores its own services.
pub(super) fn may_start_over(start: &StartContext, running: &Running) -> bool {
    let Some(raft) = &running.raft else { return false };
    let store = raft.store();
    let has_records = store.key_count() > 0 || !store.sessions().is_empty() || !store.prepared_queries().is_empty();
    let was_restored = store.restore_index() > 0;
    let has_other_nodes = store.node_dump().len() > 1 || raft.state().borrow().peers.len() > 1;
    let may_have_tokens = start.config.acl.enabled;
    start.config.dev && !has_records && !was_restored && !has_other_nodes && !may_have_tokens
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
