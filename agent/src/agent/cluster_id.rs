//! Passes the cluster ID on: from a server's state to gossip, from gossip to a client's requests, and to the file
//! `cluster-id` in the data directory. Only a client reads that file; a server has the ID in its Raft data.

use std::path::PathBuf;
use std::time::Duration;

use agent_config::Config;
use agent_gossip::Gossip;
use agent_raft::Raft;
use agent_runtime::atomic_file;
use agent_runtime::tasks::Tasks;
use futures_util::FutureExt;
use shared_events::MemberState;
use shared_events::consul_server::{CLUSTER_TAG, ConsulServer, DEV_TAG};
use tokio::time::timeout;
use uuid::Uuid;

const FILE: &str = "cluster-id";
/// How long to wait for the cluster's ID: enough for an election and a write on a slow disk.
const ASSIGNMENT_TIME_MAX: Duration = Duration::from_secs(10);

pub(super) fn at_start(config: &Config, raft: Option<&Raft>) -> Option<Uuid> {
    match raft {
        Some(raft) => raft.store().cluster_id(),
        None => std::fs::read_to_string(file(config)?).ok()?.trim().parse().ok(),
    }
}

pub(super) fn follow(
    config: &Config,
    raft: Option<&Raft>,
    connections: &agent_rpc::Pool,
    lan: &Gossip,
    wan: Option<&Gossip>,
    tasks: &Tasks,
) {
    let following = match raft {
        Some(raft) => {
            let pools: Vec<Gossip> = wan.into_iter().chain([lan]).cloned().collect();
            // A server without Raft state stops when it meets a Consul server. A server that is going to elect itself
            // has no reason to stop, so it is marked as having state too.
            let forms_durable_cluster = config.looks_for_cluster() && config.data_dir.is_some();
            // Tell gossip here that the server has state: the first join might happen before the task spawned below
            // runs.
            if raft.has_log() || forms_durable_cluster {
                pools.iter().for_each(Gossip::set_has_state);
            }
            follow_state(raft.clone(), pools, file(config)).boxed()
        }
        None => follow_servers(lan.clone(), connections.clone(), file(config)).boxed(),
    };
    let end = tasks.token();
    tasks.spawn("cluster ID", async move {
        end.run_until_cancelled(following).await;
    });
}

/// Waits until this server announces its cluster ID in gossip. A server that is a cluster by itself does so before its
/// first join, because without the ID another cluster's pool would admit it.
pub(super) async fn until_announced(config: &Config, lan: &Gossip) {
    let is_announced = |member: &MemberState| member.name == config.node_name && announced_by(member).is_some();
    // If the wait times out, join anyway: another cluster shuts this server out as soon as it announces its ID.
    let _ = timeout(ASSIGNMENT_TIME_MAX, lan.members().wait_for(|members| members.iter().any(is_announced))).await;
}

fn announced_by(member: &MemberState) -> Option<Uuid> {
    member.tags.get(CLUSTER_TAG)?.parse().ok()
}

fn file(config: &Config) -> Option<PathBuf> {
    Some(config.data_dir.as_ref()?.join(FILE))
}

async fn follow_state(raft: Raft, pools: Vec<Gossip>, file: Option<PathBuf>) {
    let mut state = raft.state();
    let id = loop {
        if raft.has_log() {
            pools.iter().for_each(Gossip::set_has_state);
        }
        if let Some(id) = raft.store().cluster_id() {
            break id;
        }
        if state.changed().await.is_err() {
            return;
        }
    };
    for pool in pools {
        pool.announce_cluster(id.to_string()).await;
    }
    record(file, Some(id)).await;
}

/// Keeps a client's cluster ID equal to the one that the servers in its pool announce. They agree on it, because gossip
/// publishes the live servers of only one cluster.
async fn follow_servers(lan: Gossip, connections: agent_rpc::Pool, file: Option<PathBuf>) {
    let mut members = lan.members();
    let mut recorded = None;
    loop {
        let current = members.borrow_and_update().clone();
        let servers = current.iter().filter_map(ConsulServer::from_member).filter(ConsulServer::is_alive);
        let announced = servers.map(|it| (announced_by(it.member), it.member.tags.contains_key(DEV_TAG))).max();
        if let Some((id, is_dev)) = announced
            && announced != recorded
        {
            connections.set_cluster_id(id);
            // The ID of a `-dev` cluster is not recorded, because a restarted client has no reason to wait for such a
            // cluster.
            record(file.clone(), if is_dev { None } else { id }).await;
            recorded = announced;
        }
        if members.changed().await.is_err() {
            return;
        }
    }
}

async fn record(file: Option<PathBuf>, id: Option<Uuid>) {
    if let Some(id) = id {
        tracing::info!(target: "agent", %id, "this agent belongs to a cluster");
    }
    let Some(file) = file else { return };
    let write = move || {
        let written = match id {
            Some(id) => atomic_file::replace(&file, format!("{id}\n").as_bytes()),
            None => atomic_file::remove(&file),
        };
        if let Err(error) = written {
            tracing::warn!(target: "agent", file = %file.display(), %error, "failed to record the cluster ID");
        }
    };
    // The result is ignored: joining the thread fails only when the runtime shuts down.
    let _ = tokio::task::spawn_blocking(write).await;
}
