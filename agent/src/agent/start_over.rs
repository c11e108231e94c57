//! Lets a server start over without Raft state, and join another cluster: the successor of its own, or any that is meant
//! if its own is unused.
//!
//! Both have elected a leader, and two Raft logs cannot be merged. Consul: one of the two loses its data.

use std::time::Duration;

use agent_config::{Config, JoinTarget};
use agent_gossip::START_OVER_TIME_MAX;
use agent_raft::Raft;
use agent_runtime::tasks::Tasks;
use agent_store::SERF_HEALTH;
use agent_store::command::{ANONYMOUS_TOKEN, MANAGEMENT_POLICY, READ_ONLY_POLICY, Secret};
use agent_store::query::NodeHealth;
use agent_swim::identity::StartOver;
use tokio::sync::watch;
use tokio::time::{sleep, timeout};

use super::build::Running;
use super::error::StartError;
use super::start_context::StartContext;

/// Time for gossip to send its answer to the operator's `join` that has caused the request.
const ANSWER_TIME: Duration = Duration::from_millis(100);

pub(super) async fn requested(requests: &mut watch::Receiver<Option<StartOver>>) -> Option<StartOver> {
    requests.changed().await.ok()?;
    *requests.borrow_and_update()
}

/// Closes this server's cluster for writes if it is unused. Returns whether it has, so that the server must start over.
pub(super) async fn close_if_unused(config: &Config, running: &mut Running) -> bool {
    let Some(raft) = &running.raft else { return false };
    let is_unused = || is_unused(config, raft);
    // A cluster is not unused again when its last key or session goes.
    running.was_used = running.was_used || !is_unused();
    if running.was_used {
        return false;
    }
    let closing = async {
        sleep(ANSWER_TIME).await;
        // Just after a start the store lacks the records of the log.
        let is_current = raft.state().wait_for(|state| state.applied >= state.last_log).await.is_ok();
        is_current && raft.close_if(is_unused).await
    };
    timeout(START_OVER_TIME_MAX, closing).await.unwrap_or(false)
}

/// Stops the agent's parts, and starts them again without Raft state. The registrations are kept.
pub(super) async fn restart(
    start: &mut StartContext,
    running: Running,
    StartOver { peer, is_successor }: StartOver,
    tasks: &Tasks,
) -> Result<Running, StartError> {
    if is_successor {
        let text = "a recovery with peers.json has replaced this server's cluster, so it moves its Raft data to \
                    raft/set-aside, and joins the recovered servers";
        tracing::warn!(target: "agent.server", address = %peer, "{text}");
    } else {
        tracing::info!(target: "agent.server", address = %peer, "this server holds no data, and starts over to join another cluster");
    }
    let local = running.local.clone();
    running.stop_for_restart().await;
    let registrations = local.unpersisted();
    drop(local);
    if let Some(data_dir) = &start.config.cluster_dir() {
        agent_datadir::set_raft_data_aside(data_dir)?;
    }
    start.config.join_lan.retry.push(JoinTarget::Address(peer.to_string()));
    start.session_timers = Default::default();
    start.cache = super::cache_budget::new_cache(&start.config);
    let running = super::launch(start, None, tasks).await?;
    for registration in registrations {
        if let Err(error) = running.local.change(registration).await {
            tracing::error!(target: "agent", %error, "failed to restore a registration");
        }
    }
    let mut members = running.lan.members();
    let started_over = start.started_over.clone();
    running.workers.spawn_until_end("start over", async move {
        if members.wait_for(|members| members.len() > 1).await.is_ok() {
            started_over.send_replace(());
        }
    });
    Ok(running)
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
