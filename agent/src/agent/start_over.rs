//! Lets a server start over without Raft state, and join another cluster, if it has nothing to lose: the successor of
//! its own cluster, if that has all writes of users, or any cluster that is meant, if its own is unused.
//!
//! Both have elected a leader, and two Raft logs cannot be merged. Consul: one of the two loses its data.

use std::net::SocketAddr;
use std::time::Duration;

use agent_config::{Config, JoinTarget};
use agent_gossip::START_OVER_TIME_MAX;
use agent_raft::Raft;
use agent_runtime::conditions::{self, EXPLAINED};
use agent_runtime::tasks::Tasks;
use agent_store::SERF_HEALTH;
use agent_store::command::{ANONYMOUS_TOKEN, MANAGEMENT_POLICY, READ_ONLY_POLICY, Secret};
use agent_store::query::NodeHealth;
use agent_swim::identity::StartOver;
use shared_api::conditions::Kind;
use shared_events::WritePosition;
use tokio::sync::watch;
use tokio::time::{sleep, timeout};

use super::build::Running;
use super::error::StartError;
use super::start_context::StartContext;

/// Time for gossip to send its answer to the operator's `join` that has caused the request.
const ANSWER_TIME: Duration = Duration::from_millis(100);
/// Outlasts the pause between two requests to start over, also in a pool of 10,000 members.
const CONDITION_TIME: Duration = Duration::from_secs(60);

pub(super) async fn requested(requests: &mut watch::Receiver<Option<StartOver>>) -> Option<StartOver> {
    requests.changed().await.ok()?;
    *requests.borrow_and_update()
}

/// Returns whether the server must [`restart`] for this request.
pub(super) async fn has_nothing_to_lose(config: &Config, running: &mut Running, request: StartOver) -> bool {
    let Some(inherited) = request.inherited else { return close_if_unused(config, running).await };
    let is_ahead = is_ahead_of(inherited, running.raft.as_ref()).await;
    if is_ahead {
        report_split_brain(config, request.peer);
    }
    !is_ahead
}

/// Whether this server may have a user's write after the last one that the successor has `inherited`.
async fn is_ahead_of(inherited: WritePosition, raft: Option<&Raft>) -> bool {
    let Some(raft) = raft else { return false };
    !raft.last_logged_write().await.is_ok_and(|last| inherited.includes(last))
}

fn report_split_brain(config: &Config, peer: SocketAddr) {
    let data_dir = config.cluster_dir().unwrap_or_default();
    let advice = || {
        format!(
            "split brain: this server keeps its data, because it has writes that the cluster at {peer} lacks, which was \
             recovered with peers.json; to discard them and join that cluster, stop this server, run `agent data \
             set-aside -data-dir={}`, and start it; if the recovery was a mistake, do that on the recovered servers",
            data_dir.display()
        )
    };
    if conditions::begin(Kind::TwoClusters, "recovery", CONDITION_TIME, advice) {
        tracing::warn!(name: EXPLAINED, target: "agent.server", "{}", advice());
    }
}

/// Closes this server's cluster for writes if it is unused. Returns whether it has.
async fn close_if_unused(config: &Config, running: &mut Running) -> bool {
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
    StartOver { peer, inherited }: StartOver,
    tasks: &Tasks,
) -> Result<Running, StartError> {
    let local = running.local.clone();
    let raft = running.raft.clone();
    running.stop_for_restart().await;
    let registrations = local.unpersisted();
    drop(local);
    match inherited {
        // The own cluster may have taken a write while Raft still ran.
        Some(inherited) if is_ahead_of(inherited, raft.as_ref()).await => {}
        Some(_) => {
            let text = "a recovery with peers.json has replaced this server's cluster and has all of its writes, so it \
                        moves its Raft data to raft/set-aside, and joins the recovered servers";
            tracing::warn!(target: "agent.server", address = %peer, "{text}");
            give_up_data(start, peer)?;
        }
        None => {
            let text = "this server holds no data, and starts over to join another cluster";
            tracing::info!(target: "agent.server", address = %peer, "{text}");
            give_up_data(start, peer)?;
        }
    }
    drop(raft);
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

fn give_up_data(start: &mut StartContext, peer: SocketAddr) -> Result<(), StartError> {
    if let Some(data_dir) = &start.config.cluster_dir() {
        agent_datadir::set_raft_data_aside(data_dir)?;
    }
    start.config.join_lan.retry.push(JoinTarget::Address(peer.to_string()));
    Ok(())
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
