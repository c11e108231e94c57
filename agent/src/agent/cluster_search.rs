//! Starts a server that has no state, may elect itself (`bootstrap` or `-dev`) and has join addresses. The server
//! becomes part of the cluster at those addresses, and forms its own only if there is none: a wiped server would
//! otherwise lead an empty cluster beside its former one. `provisional` covers a cluster that answers only after the
//! search.

use std::time::Duration;

use agent_gossip::Gossip;
use agent_raft::Raft;
use agent_raft::bootstrap::BootstrapCoordinator;
use agent_runtime::tasks::Tasks;
use shared_events::MemberState;
use shared_events::consul_server::{ConsulServer, DEV_TAG};
use tokio_util::sync::CancellationToken;

use super::servers::live_servers;

/// How long a server searches for a cluster before it forms its own. The time is long enough for agents that are
/// started together, and shorter than the time for which requests wait for a leader.
const SEARCH_TIME: Duration = Duration::from_secs(4);

pub(super) struct ClusterSearch {
    pub node_id: String,
    pub is_dev: bool,
    pub raft: Raft,
    pub bootstrap: BootstrapCoordinator,
    pub lan: Gossip,
    /// Cancelled when all join addresses have answered.
    pub all_answered: CancellationToken,
}

impl ClusterSearch {
    pub(super) fn start(self, tasks: &Tasks) {
        let end = tasks.token();
        tasks.spawn("cluster search", async move {
            end.run_until_cancelled(self.run()).await;
        });
    }

    async fn run(self) {
        let mut state = self.raft.state();
        let was_added = async { state.wait_for(|state| state.last_log > 0).await.is_ok() };
        let was_added = tokio::select! {
            was_added = was_added => was_added,
            () = self.until_no_cluster_is_found() => false,
        };
        if was_added {
            tracing::info!(target: "agent.server", "this server forms no cluster: it has joined one that exists");
            return;
        }
        if self.is_dev {
            tracing::warn!(
                target: "agent.server",
                "found no cluster of -dev agents, so this server forms its own; to join other servers, start it with \
                 -data-dir and without -dev"
            );
        } else {
            tracing::info!(target: "agent.server", "found no cluster at the join addresses, so this server forms one");
        }
        self.bootstrap.form_alone().await;
    }

    async fn until_no_cluster_is_found(&self) {
        // The search can end early once all join addresses have answered. A `-dev` server that has found other members
        // waits the full time, since one of them may be about to elect itself.
        let is_conclusive = async {
            self.all_answered.cancelled().await;
            if self.is_dev && self.lan.has_live_peers() {
                std::future::pending::<()>().await;
            }
        };
        let _ = tokio::time::timeout(SEARCH_TIME, is_conclusive).await;
        let listed = || live_servers(&self.lan.members().borrow());
        if self.is_dev {
            // The result is ignored: the wait fails only when the agent stops.
            let _ = self.lan.members().wait_for(|members| !members.iter().any(|it| self.precedes_this_dev(it))).await;
        } else if let Some(server) = self.bootstrap.find_server_with_state(listed).await {
            tracing::info!(target: "agent.server", server, "another server has Raft state: this one waits to be added by its leader");
            // Never elect from here on: the other server may stop for a recovery, and an empty cluster would then get
            // its clients.
            std::future::pending::<()>().await;
        }
    }

    /// Whether the member is another live `-dev` server that this one must wait for: it may have a cluster already, or
    /// it is the one to form the cluster because its ID is lower.
    fn precedes_this_dev(&self, member: &MemberState) -> bool {
        let Some(server) = ConsulServer::from_member(member) else { return false };
        let is_other_dev = server.is_alive() && member.tags.contains_key(DEV_TAG) && member.name != self.lan.name();
        is_other_dev && (server.may_have_cluster() || server.tags.id < &*self.node_id)
    }
}
