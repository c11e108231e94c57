//! The steps of a start that only a server with `bootstrap_snapshot` takes.

use std::time::Duration;

use agent_config::Config;
use agent_datadir::Origin;
use agent_gossip::{ForeignServerError, Gossip};
use agent_raft::Raft;
use futures_util::FutureExt;
use futures_util::future::try_join_all;

use super::build::Running;

/// The time limit for rejoining the predecessor's members, so that one whose host is down does not delay the election
/// for long.
const REJOIN_TIME_MAX: Duration = Duration::from_secs(1);

/// Sets `bootstrap_expect` to the number of servers in the snapshot, unless the configuration has a number.
pub(super) fn complete_config(config: &mut Config, origin: &Origin) {
    match origin {
        Origin::Snapshot(snapshot) => match snapshot.implied_expect {
            Some(1) => config.bootstrap = true,
            Some(count) => config.bootstrap_expect = count,
            None => {}
        },
        // A wiped server whose snapshot file is gone must wait for a leader: several such servers must not form an
        // empty cluster.
        Origin::Leader => config.bootstrap_expect = 0,
        Origin::Directory => {}
    }
}

pub(super) fn log(config: &Config, origin: &Origin) {
    let Some(file) = config.bootstrap_snapshot.as_ref().map(|file| file.display()) else { return };
    match origin {
        Origin::Directory => {
            tracing::warn!(target: "agent.server", %file, "ignoring bootstrap_snapshot: this server has Raft state");
        }
        Origin::Leader => {
            let text =
                "bootstrap_snapshot does not exist: this server forms no cluster, and waits for a leader to add it";
            tracing::warn!(target: "agent.server", %file, "{text}");
        }
        Origin::Snapshot(snapshot) => {
            let sha256 = &snapshot.fingerprint;
            tracing::info!(target: "agent.server", %file, index = snapshot.index, sha256, "starting from bootstrap_snapshot");
            for warning in &snapshot.warnings {
                tracing::warn!(target: "agent.server", "bootstrap_snapshot: {warning}");
            }
        }
    }
}

/// Warns if a leader gives this server a state that does not stem from the snapshot with this restore index.
pub(super) async fn warn_if_unused(raft: Raft, restore_index: u64) {
    let has_leaders_state = raft.state().wait_for(|_| !raft.has_only_seed()).await.is_ok();
    if has_leaders_state && raft.store().restore_index() != restore_index {
        tracing::warn!(
            target: "agent.server",
            "bootstrap_snapshot was not used: this server has joined a running cluster with another state; if the \
             file is meant to replace that state, run the command snapshot restore with it"
        );
    }
}

/// Joins the members that the Consul server on this data directory knew. This precedes the bootstrap, so that a running
/// Consul server among them stops this one while the directory is still Consul's.
pub(super) async fn rejoin(running: &Running) -> Result<(), ForeignServerError> {
    let pools: Vec<Gossip> = std::iter::once(running.lan.clone()).chain(running.wan.clone()).collect();
    let mut joins = async move { try_join_all(pools.iter().map(Gossip::rejoin_many)).await.map(drop) }.boxed();
    if let Ok(joined) = tokio::time::timeout(REJOIN_TIME_MAX, &mut joins).await {
        return joined;
    }
    let workers = running.workers.clone();
    running.workers.spawn("late rejoins", async move {
        if let Some(Err(foreign_server)) = workers.token().run_until_cancelled(joins).await {
            workers.fail(foreign_server.to_string());
        }
    });
    Ok(())
}
