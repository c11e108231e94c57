//! Marks the cluster of a `bootstrap` server as *provisional* while it may have been formed by mistake.
//!
//! A server whose join addresses are silent cannot tell its first start from a return after a wipe, and must elect
//! itself in the first case. Until those addresses answer or the server holds data, the clients of other clusters stay
//! away from it, and it starts over if a cluster appears at those addresses. The mark outlasts a restart, and never
//! returns once it has gone.

use std::path::PathBuf;
use std::time::Duration;

use agent_config::Config;
use agent_gossip::Gossip;
use agent_raft::Raft;
use agent_runtime::atomic_file;
use agent_runtime::tasks::Tasks;
use agent_store::Store;
use agent_store::command::{ANONYMOUS_TOKEN, MANAGEMENT_POLICY, READ_ONLY_POLICY, Secret};
use tokio_util::sync::CancellationToken;

const FILE: &str = "provisional";
/// How often the provisional mark is reviewed. Each review visits all nodes, which is too costly to do after each
/// write.
const REVIEW_INTERVAL: Duration = Duration::from_millis(250);

/// Marks the cluster of a `bootstrap` server with join addresses as provisional. The mark is removed when
/// `all_answered` is cancelled, or when the server has data to lose.
pub(super) async fn mark(config: &Config, raft: &Raft, lan: &Gossip, all_answered: CancellationToken, tasks: &Tasks) {
    let Some(file) = config.data_dir.as_ref().map(|directory| directory.join(FILE)) else { return };
    let has_settled = raft.has_log() && !file.exists();
    if has_settled {
        return;
    }
    let is_provisional = !config.dev && config.looks_for_cluster();
    record(file.clone(), is_provisional).await;
    if !is_provisional {
        return;
    }
    lan.set_provisional(true).await;
    let own_records = OwnRecords::of(config);
    let raft = raft.clone();
    let lan = lan.clone();
    let end = tasks.token();
    let until_settled = async move {
        let until_used = async {
            let mut state = raft.state();
            while !own_records.is_there_more(&raft) && state.changed().await.is_ok() {
                tokio::time::sleep(REVIEW_INTERVAL).await;
            }
        };
        all_answered.run_until_cancelled(until_used).await;
        lan.set_provisional(false).await;
        record(file, false).await;
    };
    tasks.spawn("provisional cluster", async move {
        end.run_until_cancelled(until_settled).await;
    });
}

/// Identifies the records that a server does not lose by starting over, because they are created again: its own node,
/// and the initial ACL entries of every cluster.
pub(super) struct OwnRecords {
    node_name: String,
    management_secret: Secret,
}

impl OwnRecords {
    pub(super) fn of(config: &Config) -> Self {
        Self { node_name: config.node_name.clone(), management_secret: config.acl.tokens.master.as_str().into() }
    }

    /// Whether the cluster has another server, or any other record that users would miss.
    pub(super) fn is_there_more(&self, raft: &Raft) -> bool {
        let store = raft.store();
        let has_other_servers = raft.state().borrow().peers.len() > 1;
        let has_records = store.key_count() > 0 || !store.sessions().is_empty() || !store.prepared_queries().is_empty();
        let was_restored = store.restore_index() > 0;
        has_other_servers || has_records || was_restored || self.has_more_acls(&store) || self.has_more_services(&store)
    }

    fn has_more_acls(&self, store: &Store) -> bool {
        let builtin = [MANAGEMENT_POLICY, READ_ONLY_POLICY];
        let has_policies = store.acl_policies().iter().any(|policy| !builtin.contains(&policy.fields.id));
        let has_tokens = store.acl_tokens(None, None).iter().any(|row| {
            let token = &row.token.fields;
            token.accessor != ANONYMOUS_TOKEN && token.secret != self.management_secret
        });
        has_policies || has_tokens || !store.acl_roles(None).is_empty() || !store.auth_methods().is_empty()
    }

    /// Whether another node has services in the catalog. A node without services does not show that the cluster is in
    /// use, because the leader also registers a client that only came by in search of its own servers.
    fn has_more_services(&self, store: &Store) -> bool {
        store.node_dump().iter().any(|row| row.node.fields.name != self.node_name && !row.services.is_empty())
    }
}

async fn record(file: PathBuf, is_provisional: bool) {
    let write = move || {
        let written = if is_provisional { atomic_file::replace(&file, b"") } else { atomic_file::remove(&file) };
        if let Err(error) = written {
            tracing::warn!(target: "agent", file = %file.display(), %error, "failed to record a provisional cluster");
        }
    };
    // The result is ignored: joining the thread fails only when the runtime shuts down.
    let _ = tokio::task::spawn_blocking(write).await;
}
