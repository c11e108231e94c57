//! Starts a server that has no state, may elect itself (`bootstrap` or `-dev`) and has join addresses. It becomes part of
//! the cluster at those addresses, and forms its own only if there is none: a wiped server would otherwise lead an empty
//! cluster beside its former one.

use std::time::Duration;

use agent_gossip::Gossip;
use agent_raft::Raft;
use agent_raft::bootstrap::BootstrapCoordinator;
use agent_runtime::tasks::Tasks;
use shared_events::MemberState;
use shared_events::consul_server::{ConsulServer, DEV_TAG};
use tokio_util::sync::CancellationToken;

/// Covers agents that are started together. Requests wait for a leader for longer than this.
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
        // A `-dev` agent that has answered may be about to elect itself.
        let is_conclusive = async {
            self.all_answered.cancelled().await;
            if self.is_dev && self.lan.has_live_peers() {
                std::future::pending::<()>().await;
            }
        };
        let _ = tokio::time::timeout(SEARCH_TIME, is_conclusive).await;
        let mut members = self.lan.members();
        if let Some(server) = self.awaited_server(&members.borrow()) {
            tracing::info!(target: "agent.server", server, "this server has no Raft state, and waits to be added to the cluster of another");
        }
        // Fails only when the agent stops.
        let _ = members.wait_for(|members| self.awaited_server(members).is_none()).await;
    }

    /// The name of a living server that has a cluster. Of several `-dev` servers that search, the one with the lowest ID
    /// forms it.
    fn awaited_server<'a>(&self, members: &'a [MemberState]) -> Option<&'a str> {
        let servers = members.iter().filter_map(ConsulServer::from_member);
        let mut others = servers.filter(|server| server.is_alive() && server.member.name != self.lan.name());
        let awaited = others.find(|server| {
            if self.is_dev {
                server.member.tags.contains_key(DEV_TAG)
                    && (server.may_have_cluster() || server.tags.id < &*self.node_id)
            } else {
                server.may_have_cluster()
            }
        });
        awaited.map(|server| &*server.member.name)
    }
}
