//! Connects `agent_swim::identity` to the rest of the agent: Raft's cluster ID goes in, and the founding of a cluster,
//! the ID of a client's requests, the files for the next start and the advice come out.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use agent_config::Config;
use agent_datadir::{CLUSTER_ID_FILE, CLUSTER_SERVERS_FILE, FORMER_CLUSTER_ID_FILE};
use agent_gossip::{Gossip, StandingSource};
use agent_raft::bootstrap::BootstrapCoordinator;
use agent_raft::{Lineage, Raft};
use agent_runtime::atomic_file;
use agent_runtime::conditions::{self, EXPLAINED};
use agent_runtime::tasks::Tasks;
use agent_swim::Catalog;
use agent_swim::identity::{Decision, Identity, Membership, Standing};
use futures_util::FutureExt;
use shared_api::conditions::Kind;
use tokio::sync::watch;
use tokio::time::timeout;

use super::build::Running;

/// How long to wait for the cluster's ID: enough for an election and a write on a slow disk.
const ASSIGNMENT_TIME_MAX: Duration = Duration::from_secs(10);
/// Advice is given after this time, since ordinary starts pass through the same situations.
const REPORTED_AFTER: Duration = Duration::from_secs(10);
const CONDITION_SUBJECT: &str = "cluster";

/// The cluster of the last run. A server has its ID in its Raft data.
pub(super) fn at_start(config: &Config, raft: Option<&Raft>) -> Option<Membership> {
    let read = |name| match std::fs::read_to_string(config.cluster_dir()?.join(name)) {
        Err(error) if error.kind() != std::io::ErrorKind::NotFound => {
            tracing::warn!(target: "agent", file = name, %error, "cannot read the last cluster, so any may be joined");
            None
        }
        text => text.ok(),
    };
    let id = match raft {
        Some(raft) => raft.store().cluster_id()?,
        None => read(CLUSTER_ID_FILE)?.trim().parse().ok()?,
    };
    // 0.6.0 wrote a name after each address.
    let server = |line: &str| line.split(' ').next()?.parse().ok();
    let servers = read(CLUSTER_SERVERS_FILE).unwrap_or_default().lines().filter_map(server).collect();
    let former_id = read(FORMER_CLUSTER_ID_FILE).map(|text| text.trim().to_owned());
    Some(Membership { cluster_id: id.to_string(), servers, former_id })
}

pub(super) fn standing(raft: &Raft) -> StandingSource {
    let raft = raft.clone();
    let state = raft.state();
    Arc::new(move || {
        let Lineage { last_write, forks } = raft.lineage();
        Standing {
            has_leader: state.borrow().confirmed,
            is_restored: raft.store().restore_index() > 0,
            is_survivor: raft.is_survivor(),
            last_write,
            inherited: forks.iter().map(|fork| (fork.cluster.to_string(), fork.inherited)).collect(),
        }
    })
}

pub(super) fn catalog(raft: &Raft) -> Arc<dyn Catalog> {
    Arc::new(LocalCatalog(raft.clone()))
}

struct LocalCatalog(Raft);

impl Catalog for LocalCatalog {
    fn other_owner(&self, name: &str, node_id: &str) -> Option<String> {
        self.0.store().reserving_address(name, node_id)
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
    tasks.spawn_until_end("identity files", record(lan.identity(), config.cluster_dir()));
    let is_server = config.server;
    let elects_itself = config.elects_itself();
    let waiting = move |identity: &Identity| advice_for_waiting(identity, is_server, elects_itself);
    tasks.spawn_until_end("identity advice", advise(lan.identity(), Kind::JoinFailed, waiting));
    tasks.spawn_until_end("identity advice", advise(lan.identity(), Kind::TwoClusters, advice_for_two_clusters));
    let Some(raft) = raft else {
        return tasks.spawn_until_end("cluster ID", name_in_requests(lan.identity(), connections.clone()));
    };
    let pools: Vec<Gossip> = wan.into_iter().chain([lan]).cloned().collect();
    // A server without Raft state stops when it meets a Consul server, unless it is going to elect itself. Gossip must
    // know that before the first join.
    if raft.has_log() || (config.looks_for_cluster() && config.cluster_dir().is_some()) {
        pools.iter().for_each(Gossip::set_has_state);
    }
    tasks.spawn_until_end("cluster ID", announce(raft.clone(), pools));
    if let Some(data_dir) = config.cluster_dir() {
        tasks.spawn_until_end("copied server", stop_if_copy(raft.clone(), data_dir, tasks.clone()));
    }
}

/// Lets a server take its first step, which must precede its joins. A server that is a cluster by itself announces its
/// ID, because without that another cluster's pool would admit it.
pub(super) async fn begin(config: &Config, running: &Running) {
    let Some((raft, bootstrap)) = running.raft.as_ref().zip(running.bootstrap.clone()) else { return };
    if raft.starts_alone() {
        // After a timeout the server joins anyway: another cluster shuts it out as soon as it announces its ID.
        let _ = timeout(ASSIGNMENT_TIME_MAX, running.lan.identity().wait_for(|it| it.membership.is_some())).await;
    }
    let identity = running.lan.identity();
    if !config.elects_itself() {
        running.workers.spawn_until_end("raft-bootstrap", found_together(bootstrap, identity));
    } else if config.looks_for_cluster() {
        running.workers.spawn_until_end("raft-bootstrap", found_alone(bootstrap, identity, config.dev));
    }
}

async fn found_alone(bootstrap: BootstrapCoordinator, mut identity: watch::Receiver<Identity>, is_dev: bool) {
    if identity.wait_for(|it| it.decision == Decision::Found && it.conflict.is_none()).await.is_err() {
        return;
    }
    if is_dev {
        tracing::warn!(
            target: "agent.server",
            "found no cluster of -dev agents, so this server forms its own; to join other servers, start it with \
             -data-dir and without -dev"
        );
    } else {
        tracing::info!(target: "agent.server", "found no cluster at the join addresses, so this server forms one");
    }
    bootstrap.form_alone().await;
}

/// Follows `bootstrap_expect`, except while a cluster runs that this server joins.
async fn found_together(bootstrap: BootstrapCoordinator, mut identity: watch::Receiver<Identity>) {
    let sees_cluster = |identity: &Identity| matches!(identity.decision, Decision::Wait | Decision::Join);
    while identity.wait_for(|it| !sees_cluster(it)).await.is_ok() {
        tokio::select! {
            biased;
            _ = identity.wait_for(sees_cluster) => {}
            () = bootstrap.clone().run() => return,
        }
    }
}

pub(super) fn is_passive(lan: &Gossip) -> agent_local::IsPassive {
    let identity = lan.identity();
    Box::new(move || identity.borrow().is_passive())
}

async fn announce(raft: Raft, pools: Vec<Gossip>) {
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
}

/// Keeps the cluster ID in a client's requests current. The first one is set before this returns.
fn name_in_requests(mut identity: watch::Receiver<Identity>, connections: agent_rpc::Pool) -> impl Future<Output = ()> {
    let update = move |identity: &Identity| {
        connections.set_cluster_id(identity.membership.as_ref().and_then(|it| it.cluster_id.parse().ok()));
    };
    update(&identity.borrow_and_update());
    async move {
        while identity.changed().await.is_ok() {
            update(&identity.borrow_and_update());
        }
    }
}

/// Logs the cluster ID, and keeps it for the next start.
async fn record(mut identity: watch::Receiver<Identity>, data_dir: Option<PathBuf>) {
    let mut recorded: Option<Membership> = None;
    while let Ok(Identity { membership, is_dev, .. }) =
        identity.wait_for(|it| it.membership != recorded).map(|it| it.as_deref().cloned().map_err(drop)).await
    {
        let id = membership.as_ref().map(|it| &it.cluster_id);
        if let Some(id) = id.filter(|id| recorded.as_ref().is_none_or(|before| before.cluster_id != **id)) {
            tracing::info!(target: "agent", %id, "this agent belongs to a cluster");
        }
        recorded.clone_from(&membership);
        let Some(data_dir) = data_dir.clone() else { continue };
        // A restarted agent has no reason to wait for a `-dev` cluster.
        let written = tokio::task::spawn_blocking(move || write(&data_dir, membership.filter(|_| !is_dev))).await;
        if let Ok(Err(error)) = written {
            tracing::warn!(target: "agent", %error, "failed to record the cluster ID in the data directory");
        }
    }
}

fn write(data_dir: &Path, membership: Option<Membership>) -> std::io::Result<()> {
    let Some(Membership { cluster_id, servers, former_id }) = membership else {
        return [CLUSTER_ID_FILE, CLUSTER_SERVERS_FILE, FORMER_CLUSTER_ID_FILE]
            .iter()
            .try_for_each(|name| atomic_file::remove(&data_dir.join(name)));
    };
    let former = data_dir.join(FORMER_CLUSTER_ID_FILE);
    match former_id {
        Some(id) => atomic_file::replace(&former, format!("{id}\n").as_bytes())?,
        None => atomic_file::remove(&former)?,
    }
    let lines: String = servers.iter().map(|address| format!("{address}\n")).collect();
    atomic_file::replace(&data_dir.join(CLUSTER_SERVERS_FILE), lines.as_bytes())?;
    atomic_file::replace(&data_dir.join(CLUSTER_ID_FILE), format!("{cluster_id}\n").as_bytes())
}

/// Logs advice that has applied for some time, and keeps a condition meanwhile.
async fn advise(mut identity: watch::Receiver<Identity>, kind: Kind, advice_for: impl Fn(&Identity) -> Option<String>) {
    loop {
        let advice = advice_for(&identity.borrow_and_update());
        let has_ended = |identity: &Identity| advice_for(identity) != advice;
        if let Some(advice) = &advice
            && timeout(REPORTED_AFTER, identity.wait_for(has_ended)).await.is_err()
        {
            tracing::warn!(name: EXPLAINED, target: "agent", "{advice}");
            conditions::set(kind, CONDITION_SUBJECT, || advice.clone());
        }
        if identity.wait_for(has_ended).await.is_err() {
            return;
        }
        conditions::clear(kind, CONDITION_SUBJECT);
    }
}

fn advice_for_waiting(identity: &Identity, is_server: bool, elects_itself: bool) -> Option<String> {
    let Identity { decision, other, join_advice, conflict, membership, .. } = identity;
    let is_empty_server = is_server && membership.is_none();
    Some(match (conflict, decision) {
        (Some(conflict), _) => conflict.to_string(),
        (_, Decision::Refuse(_)) => format!(
            "{}; if a firewall stops that, stop this client, delete {CLUSTER_ID_FILE} in its data directory, and start it",
            identity.refusal()?
        ),
        (_, Decision::Wait) if !is_server || (is_empty_server && !other.is_empty()) => format!(
            "this agent waits a minute for its own servers, or until a recovered cluster has a leader, before it \
             follows another cluster; {join_advice}"
        ),
        // Any other server is meant to wait for a leader, and logs its own advice if there is none.
        (_, Decision::Join) if is_empty_server && elects_itself => format!(
            "this server bootstraps no cluster, since {other} runs with one, and waits for its leader; to replace that \
             cluster, stop all servers of the old one"
        ),
        _ => return None,
    })
}

fn advice_for_two_clusters(Identity { clusters, .. }: &Identity) -> Option<String> {
    (clusters.len() > 1).then(|| {
        format!(
            "split brain: the join addresses lead to different clusters, which never merge: {}; to discard one with \
             its writes, stop all of its servers, run `agent data set-aside` on each, and start them without \
             bootstrap; to keep both, correct retry_join",
            clusters.join(", and ")
        )
    })
}

/// Stops a server whose data directory is a copy of another voter's, for good: once the original is down, the copy
/// could elect a leader that lacks acknowledged writes.
async fn stop_if_copy(raft: Raft, data_dir: PathBuf, tasks: Tasks) {
    let has_original_answered = raft.until_copy().await;
    if has_original_answered {
        let marked = tokio::task::spawn_blocking(move || agent_datadir::mark_as_copy(&data_dir).to_string()).await;
        return tasks.fail(marked.unwrap_or_else(|error| error.to_string()));
    }
    // Gossip is no proof, so the data directory is not marked. The agent keeps running without Raft, because after an
    // automatic restart it would vote again.
    tracing::error!(
        target: "agent.server.raft",
        "the servers list another live member with this node ID, so this server takes no part in Raft: if its data \
         directory is a copy of that one's, stop it and move the contents of that directory aside; if it was moved, \
         restart it when that member has failed"
    );
}
