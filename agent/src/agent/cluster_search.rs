//! Starts a server that has no state, may elect itself (`bootstrap` or `-dev`) and has join addresses. The server
//! becomes part of the cluster at those addresses, and forms its own only if there is none: a wiped server would
//! otherwise lead an empty cluster beside its former one. `provisional` covers a cluster that answers only after the
//! search.

use std::sync::Arc;
use std::time::Duration;

use agent_gossip::Gossip;
use agent_raft::Raft;
use agent_raft::bootstrap::BootstrapCoordinator;
use agent_runtime::tasks::Tasks;
use shared_events::MemberState;
use shared_events::consul_server::{ConsulServer, DEV_TAG};
use tokio::sync::watch;
use tokio::time::timeout;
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
        let _ = timeout(SEARCH_TIME, is_conclusive).await;
        let listed = || live_servers(&self.lan.members().borrow());
        if self.is_dev {
            self.until_no_dev_precedes().await;
        } else if let Some(server) = self.bootstrap.find_server_with_state(listed).await {
            tracing::info!(target: "agent.server", server, "another server has Raft state: this one waits to be added by its leader");
            // Never elect from here on: the other server may stop for a recovery, and an empty cluster would then get
            // its clients.
            std::future::pending::<()>().await;
        }
    }

    /// Returns at once if no listed server precedes this one. A failed one is waited for too, because with the timers of
    /// `-dev` a pause of a few tenths of a second is enough to be listed as failed.
    async fn until_no_dev_precedes(&self) {
        let members = self.lan.members();
        let is_any_listed = self.preceding_devs(&members.borrow()).next().is_some();
        if is_any_listed {
            let is_any_alive = |members: &Arc<Vec<MemberState>>| self.preceding_devs(members).any(|it| it.is_alive());
            until_absent_for(SEARCH_TIME, members, is_any_alive).await;
        }
    }

    /// The other `-dev` servers that this one must wait for: each may have a cluster already, or is the one to form the
    /// cluster because its ID is lower.
    fn preceding_devs<'a>(&'a self, members: &'a [MemberState]) -> impl Iterator<Item = ConsulServer<'a>> {
        members.iter().filter_map(ConsulServer::from_member).filter(|server| {
            let is_other_dev = server.member.tags.contains_key(DEV_TAG) && server.member.name != self.lan.name();
            is_other_dev && (server.may_have_cluster() || server.tags.id < &*self.node_id)
        })
    }
}

/// Waits until `is_present` has been false for `time` without a break, or until the sender is gone.
async fn until_absent_for<T>(time: Duration, mut values: watch::Receiver<T>, is_present: impl Fn(&T) -> bool) {
    while values.wait_for(|value| !is_present(value)).await.is_ok() {
        let has_returned = matches!(timeout(time, values.wait_for(&is_present)).await, Ok(Ok(_)));
        if !has_returned {
            return;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_server_that_returns_is_waited_for_anew() {
        let (is_alive, listed) = watch::channel(true);
        let mut gone = std::pin::pin!(until_absent_for(SEARCH_TIME, listed, |is_alive| *is_alive));
        let almost = SEARCH_TIME * 9 / 10;
        for (state, time) in [(false, almost), (true, SEARCH_TIME * 10), (false, almost)] {
            is_alive.send_replace(state);
            assert!(timeout(time, &mut gone).await.is_err());
        }
        assert!(timeout(almost, gone).await.is_ok());
    }
}
