//! The leader and the peers, which a server tells without a token. They keep the verdict live while the agent in use
//! is lost, and no other server may get the token.
//!
//! The servers are also asked before that, so that the operator learns early what a failure would hide.

use shared_api::address;
use shared_cluster::mark::Mark;
use shared_cluster::raft::{ObservedRaft, Peer, Report};
use shared_cluster::server::{self, LanMember, ServerRow};
use shared_i18n::t;
use shared_time::WallTime;

use super::log_entries;
use super::server_names::{leader_at, member_at};
use crate::cluster::Cluster;
use crate::cluster::discovery::PublicStatus;
use crate::messages::connection::{ConnectionError, ConnectionState};
use crate::messages::{Effect, ServerStatus};

/// The pause between two rounds of requests while the verdict depends on their answers.
const PAUSE_US: u64 = 250_000;
/// Pause between two rounds that only find out who would answer.
const STANDBY_PAUSE_US: u64 = 60_000_000;

/// Whether the verdict rests only on what the servers tell without a token. Gossip and log positions are then old.
pub(crate) fn is_only_source(cluster: &Cluster) -> bool {
    is_agent_lost(cluster) && !cluster.discovery.public_status.reports.is_empty()
}

/// Whether the agent in use is lost. A refused token does not count, because the banner then asks for another one.
fn is_agent_lost(cluster: &Cluster) -> bool {
    let is_loss = |error: &ConnectionError| !error.needs_token();
    match cluster.agent().map(|agent| &agent.connection) {
        Some(ConnectionState::Lost { error, .. }) => is_loss(error),
        Some(ConnectionState::Connecting { after, .. }) => after.as_ref().is_some_and(is_loss),
        _ => false,
    }
}

/// Whether the verdict needs the servers' public status. It does from the loss of the agent in use until that agent is
/// back and knows the leader again.
fn is_needed(cluster: &Cluster) -> bool {
    let leader_view = cluster.agent().and_then(|agent| agent.leader_view.as_ref());
    let has_leader = leader_view.is_some_and(|it| it.is_current(cluster.now) && it.report.leader.is_some());
    let was_needed = !cluster.discovery.public_status.reports.is_empty();
    is_agent_lost(cluster) || was_needed && cluster.is_live() && !has_leader
}

/// Whether the agent in use is one of several servers, and the console has no other agent to switch to if it fails.
pub(crate) fn lacks_standby(cluster: &Cluster) -> bool {
    let is_at_one_server = cluster.identity().is_some_and(|identity| identity.server)
        && cluster.agent().is_some_and(|agent| !agent.is_balancer());
    is_at_one_server && cluster.raft.peers.len() > 1 && !cluster.has_other_agent()
}

/// The effect that starts the next round of requests, if one is due.
pub(crate) fn ask(cluster: &mut Cluster) -> Option<Effect> {
    let discovery = &cluster.discovery;
    let is_searching = discovery.attempts.values().any(|attempt| attempt.is_running);
    let pause_us = if is_needed(cluster) {
        PAUSE_US
    } else if cluster.is_live() && lacks_standby(cluster) && !is_searching {
        STANDBY_PAUSE_US
    } else {
        return None;
    };
    let status = &discovery.public_status;
    let is_due = !status.is_asking && status.answered_at.is_none_or(|at| cluster.now.micros_since(at) >= pause_us);
    if !is_due {
        return None;
    }
    let servers = others(cluster);
    if servers.is_empty() {
        return None;
    }
    cluster.discovery.public_status.is_asking = true;
    Some(Effect::AskPublicStatus { like: cluster.active, servers })
}

/// The Raft addresses of the other servers whose public status can be requested. Servers that share a host are left
/// out, because a response does not say which server it comes from.
fn others(cluster: &Cluster) -> Vec<String> {
    let peers = &cluster.raft.peers;
    let is_alone_on_host = |peer: &&Peer| {
        peers.iter().filter(|it| address::host(&it.address) == address::host(&peer.address)).count() == 1
    };
    let is_other = |peer: &&Peer| peer.node.is_empty() || peer.node != cluster.agent_node();
    peers.iter().filter(is_alone_on_host).filter(is_other).map(|peer| peer.address.clone()).collect()
}

/// Applies the responses of one round of status requests. `statuses` lacks the servers that did not answer.
pub(crate) fn answered(cluster: &mut Cluster, at: WallTime, statuses: &[ServerStatus]) -> bool {
    cluster.now = cluster.now.max(at);
    let mut reports: Vec<Report> = statuses.iter().filter_map(|status| report(cluster, at, status)).collect();
    let answering: Vec<String> = reports.iter().map(|report| report.node.clone()).collect();
    let is_first = cluster.discovery.public_status.answering.is_none();
    if is_first && !answering.is_empty() && cluster.has_access_control() && lacks_standby(cluster) {
        let text = t!(
            "Without a token, {names} report only who leads. They get the token with D or --send-token, or over https:// if --ca-file verifies them as servers of this datacenter",
            names = answering.join(", ")
        );
        log_entries::console(cluster, at, Mark::Quiet, text);
    }
    if !is_needed(cluster) {
        reports.clear();
    }
    if reports.is_empty() && is_only_source(cluster) {
        cluster.raft.connection_lost(at);
    }
    cluster.discovery.public_status =
        PublicStatus { answering: Some(answering), reports, answered_at: Some(at), is_asking: false };
    if is_only_source(cluster) {
        // Forget the term, which the public status lacks: an election may have ended the last known one.
        cluster.raft.term = None;
    }
    true
}

/// Converts a server's public status to a report. `None` if an agent of another cluster has answered.
fn report(cluster: &Cluster, at: WallTime, status: &ServerStatus) -> Option<Report> {
    let Peer { id, node, .. } = cluster.raft.peer_at(&status.server)?.clone();
    if !status.peers.contains(&status.server) {
        return None;
    }
    let before = cluster.discovery.public_status.reports.iter().find(|report| report.id == id);
    let mut report = before.cloned().unwrap_or(Report { id, node, changed_at: at, ..Report::default() });
    let leader = (!status.leader.is_empty()).then(|| leader_at(cluster, status.leader.clone()));
    report.set_leader(leader.map(|leader| cluster.raft.completed(leader)), at);
    report.peers = status.peers.iter().map(|address| peer_at(cluster, address)).collect();
    report.at = at;
    Some(report)
}

/// The peer at a Raft address, from the configuration or else from gossip. The public list of peers does not say
/// whether a new server has a vote.
fn peer_at(cluster: &Cluster, address: &str) -> Peer {
    let member = || member_at(cluster, address).map(|member| LanMember { state: &member.state, since: None }.to_peer());
    let unnamed = || Peer { id: address.to_owned(), address: address.to_owned(), ..Peer::default() };
    cluster.raft.peer_at(address).cloned().or_else(member).unwrap_or_else(unnamed)
}

/// Drops the reports from the servers' public status once the verdict no longer needs them.
pub(super) fn expire(cluster: &mut Cluster) {
    if !is_needed(cluster) {
        cluster.discovery.public_status.reports.clear();
    }
}

/// The reports from the servers' public status. HashiCorp's followers name a dead leader for seconds, so a leader with
/// a closed Raft port does not count.
pub(super) fn reports(cluster: &Cluster) -> impl Iterator<Item = Report> {
    let discovery = &cluster.discovery;
    let is_closed = move |id: &String| discovery.raft_ports.get(id).is_some_and(Option::is_some);
    discovery.public_status.reports.iter().cloned().map(move |mut report| {
        report.leader.take_if(|leader| leader.id.as_ref().is_some_and(is_closed));
        report
    })
}

/// Logs a change of the leader that the public status shows, since no agent's events report it now. `before` is the
/// name of the previous leader.
pub(super) fn log_change(cluster: &mut Cluster, before: Option<&str>) {
    let leader = cluster.raft.leader_name().map(str::to_owned);
    match (leader.as_deref(), before) {
        (Some(name), _) if before != Some(name) => {
            log_entries::push_raft(cluster, log_entries::leads_now(cluster.now, "console", name));
        }
        (None, Some(name)) => {
            log_entries::push_raft(cluster, log_entries::leader_lost(cluster.now, "console", name, ""))
        }
        _ => {}
    }
}

/// The rows of the servers. While the public status is the only source, the last data of the lost agent are left out,
/// because they would count a dead server as up.
pub(crate) fn server_rows(cluster: &Cluster) -> Vec<ServerRow> {
    let raft = &cluster.raft;
    if is_only_source(cluster) {
        let current = ObservedRaft { progress: Default::default(), ..raft.observed.clone() };
        return server::rows(&current, &raft.elections, std::iter::empty());
    }
    let members = cluster.members.lan().map(|member| LanMember { state: &member.state, since: member.since });
    server::rows(raft, &raft.elections, members)
}
