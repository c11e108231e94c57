//! The steps of a start that only a server with `bootstrap_snapshot` takes.

use std::path::PathBuf;
use std::time::Duration;

use agent_config::Config;
use agent_datadir::Origin;
use agent_gossip::{ForeignServerError, Gossip};
use agent_raft::Raft;
use agent_runtime::atomic_file;
use futures_util::FutureExt;
use futures_util::future::try_join_all;

use super::build::Running;
use super::start_context::StartContext;

/// The file in the data directory that stands for `bootstrap_snapshot` if that is not set.
const DEFAULT_FILE: &str = "bootstrap.snap";

/// The time limit for rejoining the predecessor's members, so that one whose host is down does not delay the election
/// for long.
const REJOIN_TIME_MAX: Duration = Duration::from_secs(1);

pub(super) fn find_in_data_dir(config: &mut Config) {
    if config.server && config.bootstrap_snapshot.is_none() {
        config.bootstrap_snapshot = config.cluster_dir().map(|dir| dir.join(DEFAULT_FILE)).filter(|file| file.exists());
    }
}

/// Returns the file that [`find_in_data_dir`] has found. A configured file is the operator's, and is never deleted.
pub(super) fn found_file(start: &StartContext) -> Option<PathBuf> {
    let is_configured = start.settings.value("bootstrap_snapshot").is_some_and(|value| value != "");
    start.config.bootstrap_snapshot.clone().filter(|_| !is_configured)
}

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
            let text = "ignoring bootstrap_snapshot: the file is gone, or this server's cluster has started from it";
            tracing::warn!(target: "agent.server", %file, "{text}");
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

/// Deletes the found file once the cluster has its state, so that a later loss of the Raft data does not bring that back.
pub(super) async fn delete_when_used(raft: Raft, file: PathBuf) {
    if raft.state().wait_for(|_| !raft.has_only_seed()).await.is_err() {
        return;
    }
    if let Ok(Err(error)) = tokio::task::spawn_blocking(move || atomic_file::remove(&file)).await {
        tracing::warn!(target: "agent.server", %error, "cannot remove {DEFAULT_FILE} from the data directory: delete it");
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
