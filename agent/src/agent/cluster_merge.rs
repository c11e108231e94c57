//! Makes one cluster of two: when an operator joins two running `-dev` servers, or when the server of a provisional
//! cluster finds another at its join addresses.
//!
//! Both have elected a leader, and two Raft logs cannot be merged. So a server that holds no data starts over, as if it
//! had been started with `-join`. Consul: one of the two loses its data.

use std::net::SocketAddr;
use std::time::Duration;

use agent_config::{Config, JoinTarget};
use agent_gossip::Gossip;
use agent_runtime::tasks::Tasks;
use tokio::sync::{oneshot, watch};
use tokio::time::timeout;

use super::build::Running;
use super::control::Refused;
use super::error::StartError;
use super::provisional::OwnRecords;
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
            running.workers.spawn("cluster merge", async move {
                let has_joined = until_new_member(&lan, &[lan.name().to_owned()]).await;
                let _ = answer.send(if has_joined { Ok(()) } else { Err(Refused::NotJoined) });
            });
        }
        Ok(running)
    }
}

/// Whether this server may give up its Raft state to join another cluster, which it may only if no data is lost. Its
/// own services do not count, because anti-entropy registers them again.
pub(super) async fn may_start_over(config: &Config, running: &Running) -> bool {
    let Some(raft) = &running.raft else { return false };
    // Wait until the log is applied, because just after a start the store lacks its records.
    let mut state = raft.state();
    let applied = state.wait_for(|state| state.applied >= state.last_log);
    let is_current = timeout(MERGE_TIME_MAX, applied).await.is_ok_and(|applied| applied.is_ok());
    let is_alone = raft.store().node_dump().len() <= 1;
    // A `-dev` server gives up its cluster only while it is the only node, because its clients would not follow it to
    // the new cluster before their next join.
    let may_yield = if config.dev { is_alone } else { config.looks_for_cluster() };
    is_current && may_yield && !OwnRecords::of(config).is_there_more(raft)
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
