//! Collects what each agent says about its leader, and derives the leader of the cluster from all of it.
//!
//! Only [`settle`] changes the leader of the cluster. It also keeps the history of that leader: outages, and the
//! corrections that become possible when an agent that was cut off returns.

use std::collections::BTreeMap;

use shared_cluster::election::{OutageDuration, Outcome};
use shared_cluster::leadership::Leadership;
use shared_cluster::raft::{Leader, LeaderInfo, Peer, Report};
use shared_cluster::server;
use shared_cluster::timeline::Phase;
use shared_events::{EventId, MemberStatus, Pool, RaftState, VoteAnswer};
use shared_time::WallTime;

use super::{public_status, raft_configuration};
use crate::cluster::Cluster;
use crate::cluster::agent::Agent;
use crate::cluster::raft::LeaderlessPeriod;
use crate::messages::connection::AgentId;

/// Gives mutable access to the report of an agent that has just said something about its leader, and renews that
/// report.
fn report(cluster: &mut Cluster, agent: AgentId) -> Option<&mut Report> {
    let leader_view = cluster.agent_mut(agent)?.leader_view.get_or_insert_default();
    leader_view.renew();
    Some(&mut leader_view.report)
}

/// Records the leader that a polled agent names, or that it has none. Returns whether it named another one before.
pub(crate) fn named(cluster: &mut Cluster, agent: AgentId, at: WallTime, mut leader: Option<LeaderInfo>) -> bool {
    let known = cluster.agents.get(usize::from(agent.0)).and_then(|agent| agent.leader_view.as_ref());
    let is_first = known.is_none();
    // Complete both leaders before comparing them, because each source identifies the leader in a different way.
    let before = known.and_then(|it| it.report.leader.clone()).map(|leader| cluster.raft.completed(leader));
    leader = leader.map(|leader| cluster.raft.completed(leader));
    let is_same = match (&before, &leader) {
        (Some(before), Some(leader)) => before.is_same_server(leader),
        (before, leader) => before.is_none() && leader.is_none(),
    };
    if let Some(report) = report(cluster, agent) {
        report.leader = before;
        report.set_leader(leader, at);
    }
    !is_first && !is_same
}

/// Updates an agent's report about its leader from a Raft state in its event stream. For a server that is its own
/// state; for a client, the state of the server that it heard from last.
pub(crate) fn pushed(cluster: &mut Cluster, agent: AgentId, at: WallTime, id: &EventId, state: &RaftState) {
    let Some(leader_view) = cluster.agent_mut(agent).map(|agent| agent.leader_view.get_or_insert_default()) else {
        return;
    };
    // A stream that resumes after a handover repeats events that the other stream of this agent has delivered.
    if leader_view.event.as_ref().is_some_and(|known| known.boot == id.boot && known.seq > id.seq) {
        return;
    }
    (leader_view.event, leader_view.heard_at) = (Some(id.clone()), at);
    leader_view.report.set_state(state, at);
    leader_view.renew();
}

/// Records on the timeline that gossip lists a server as failed or left, unless better evidence exists.
pub(crate) fn gone_by_gossip(cluster: &mut Cluster, at: WallTime, node: &str, status: MemberStatus) {
    let is_running = cluster.raft.reports.iter().any(|report| report.node == node);
    let is_doubted = is_running
        || cluster.raft.is_view_partial()
        || cluster.raft.has_leader() && cluster.raft.leader_name() == Some(node);
    if status == MemberStatus::Left || !is_doubted {
        cluster.raft.timeline.record(node, at, Phase::Down);
    }
}

/// Derives the leader from the current reports. Without any, the last known leader stays.
pub(crate) fn settle(cluster: &mut Cluster) {
    let now = cluster.now;
    doubt_relays(cluster);
    public_status::expire(cluster);
    let reports = current_reports(cluster);
    if cluster.is_loading_snapshot || reports.is_empty() {
        return;
    }
    cluster.raft.reports = reports;
    cluster.raft.stopped = stopped(cluster);
    let mut leadership = decide(cluster);
    if configure_from_leader(cluster, &leadership) {
        leadership = decide(cluster);
    }
    let leader_before = cluster.raft.leader_name().map(str::to_owned);
    match leadership {
        Leadership::Leader(leader) => acknowledged(cluster, now, leader),
        Leadership::None { claimant } => lost(cluster, now, true, claimant),
        Leadership::Unseen => lost(cluster, now, false, None),
    }
    if public_status::is_only_source(cluster) {
        public_status::log_change(cluster, leader_before.as_deref());
    }
    cluster.raft.unobserved_since = None;
}

/// Marks the reports of clients that may no longer hear from the server that they follow.
fn doubt_relays(cluster: &mut Cluster) {
    let Cluster { agents, members, now, .. } = cluster;
    let has_unreachable_members = members.counts.failed + members.counts.suspect > 0;
    let leader_views = agents.iter_mut().filter_map(|agent| agent.leader_view.as_mut());
    for leader_view in leader_views.filter(|leader_view| has_unreachable_members && !leader_view.relayed.is_empty()) {
        let quiet_us = now.micros_since(leader_view.heard_at);
        if leader_view.report.is_relay_doubtful(members.lan().map(|member| &member.state), quiet_us) {
            leader_view.doubt(*now);
        }
    }
}

fn decide(cluster: &Cluster) -> Leadership {
    Leadership::of(&cluster.raft, &electorate(cluster))
}

fn electorate(cluster: &Cluster) -> Vec<Peer> {
    server::electorate(&cluster.raft, cluster.members.lan().map(|member| &member.state))
}

fn current_reports(cluster: &Cluster) -> Vec<Report> {
    let of = |(at, agent): (usize, &Agent)| {
        let mut report = agent.leader_view.as_ref().filter(|it| it.is_current(cluster.now))?.report.clone();
        report.is_active = at == usize::from(cluster.active.0);
        report.at = agent.last_contact.unwrap_or(report.changed_at);
        if let Some(identity) = &agent.identity {
            report.node.clone_from(&identity.node);
            report.id = if identity.server { identity.node_id.clone() } else { String::new() };
        }
        let is_doubted = agent.leader_view.as_ref().is_some_and(|leader_view| leader_view.is_doubted(cluster.now));
        if is_doubted || repeats_lost_leader(cluster, &report) {
            report.leader = None;
        }
        (report.is_active || is_of_this_cluster(cluster, agent, &report)).then_some(report)
    };
    // Keep one report for each server, although a server may answer at several addresses, such as a balancer's and its
    // own. The report of the agent in use takes precedence.
    let mut reports: Vec<Report> = Vec::new();
    for report in cluster.agents.iter().enumerate().filter_map(of).chain(public_status::reports(cluster)) {
        match reports.iter_mut().find(|known| !known.id.is_empty() && known.id == report.id) {
            Some(known) if report.is_active => *known = report,
            Some(_) => {}
            None => reports.push(report),
        }
    }
    reports
}

/// Whether a polled client names the lost leader again, which has not answered for autopilot since. Such a client asks
/// one server after the other, and some may still follow a dead leader.
fn repeats_lost_leader(cluster: &Cluster, report: &Report) -> bool {
    let raft = &cluster.raft;
    let Some((period, leader)) = raft.leaderless.as_ref().zip(raft.leader_of(report)) else { return false };
    let is_polled_client = report.id.is_empty() && leader.confirmed.is_none();
    let progress = leader.id.as_ref().and_then(|id| raft.progress.get(id));
    let is_silent = progress.is_some_and(|progress| progress.seen <= period.noticed);
    // Consul: a follower names its leader for up to three election timeouts after the last contact.
    let is_recent = cluster.now.micros_since(period.noticed) / 1_000 < 3 * raft.election_timeout_ms();
    is_polled_client && period.was_led_by(&leader) && is_silent && is_recent
}

/// Whether an agent's report is about the displayed cluster. A given address may belong to another cluster, and the
/// servers of one pool may have formed two.
fn is_of_this_cluster(cluster: &Cluster, agent: &Agent, report: &Report) -> bool {
    let datacenter = agent.identity.as_ref().map(|identity| &identity.datacenter);
    let is_peer = cluster.raft.peers.iter().any(|peer| report.is_of(peer));
    datacenter == cluster.datacenter.as_ref()
        && (is_peer || cluster.knows_node(&report.node) && !cluster.raft.is_other_cluster(&report.peers))
}

/// The servers that refuse connections: at their Raft port or, unless that is known to be open, at their HTTP port.
fn stopped(cluster: &Cluster) -> BTreeMap<String, WallTime> {
    let ports = &cluster.discovery.raft_ports;
    let refusing = cluster.agents.iter().filter_map(|agent| {
        let identity = agent.identity.as_ref().filter(|it| it.server && ports.get(&it.node_id) != Some(&None))?;
        Some((identity.node_id.clone(), agent.refused_since?))
    });
    let closed = ports.iter().filter_map(|(id, since)| Some((id.clone(), (*since)?)));
    closed.chain(refusing).filter(|(id, _)| cluster.raft.reports.iter().all(|report| report.id != *id)).collect()
}

/// Takes the Raft configuration from an agent that follows the leader, while the active agent does not: a server that
/// is cut off does not learn of changes. Returns whether the configuration changed.
fn configure_from_leader(cluster: &mut Cluster, leadership: &Leadership) -> bool {
    let Leadership::Leader(leader) = leadership else { return false };
    let raft = &cluster.raft;
    let side = raft.reports.iter().filter(|it| raft.leader_of(it).is_some_and(|named| named.is_same_term(leader)));
    let source = side.max_by_key(|it| (it.is_active && !it.id.is_empty(), Some(&it.id) == leader.id.as_ref()));
    let Some(source) = source.filter(|it| !it.peers.is_empty() || it.is_active) else { return false };
    let is_remote = !source.is_active;
    let peers = source.peers.clone();
    let was_remote = std::mem::replace(&mut cluster.raft.is_configured_remotely, is_remote);
    (is_remote || was_remote) && raft_configuration::adopt(cluster, peers)
}

fn acknowledged(cluster: &mut Cluster, at: WallTime, leader: LeaderInfo) {
    let leader = leader.since_election(&cluster.raft.elections);
    cluster.raft.leader_seen(at);
    let is_known = cluster.raft.has_leader() && cluster.raft.leader_info().is_some_and(|it| it.is_same_term(&leader));
    if !is_known {
        begin_leaderless_period(cluster, at);
        cluster.raft.leader = Leader::Known(leader);
        // End the leaderless period at the first report that named this leader, because the reports that complete the
        // quorum may arrive up to one poll later.
        let with_leader = cluster.raft.reports.iter().filter(|report| cluster.raft.is_with_leader(report));
        let first_named = with_leader.map(|report| report.changed_at).min();
        if let Some(period) = &mut cluster.raft.leaderless {
            period.ended = first_named.filter(|named| *named >= period.noticed).or(Some(at));
            period.was_isolated |= cluster.raft.unobserved_since.is_some();
        }
    } else if let Leader::Known(known) = &mut cluster.raft.leader {
        known.merge(leader);
    }
    let Some(leader) = cluster.raft.leader_info().cloned() else { return };
    // Only the term shows whether the same server went on leading, and a poll reports it later than the name. Until
    // then the period stays open.
    let is_decided =
        |period: &mut LeaderlessPeriod| leader.term.is_some() || period.was_certain || !period.was_led_by(&leader);
    match cluster.raft.leaderless.take_if(is_decided) {
        Some(period) => end_leaderless_period(cluster, &period, leader),
        None if !is_known => {
            if let (Some(node), Some(since)) = (&leader.node, leader.since) {
                cluster.raft.timeline.record_leader(node, leader.term.unwrap_or(0), since, true);
            }
        }
        None => {}
    }
}

/// Begins the period without the current leader, if there is one.
fn begin_leaderless_period(cluster: &mut Cluster, at: WallTime) {
    let raft = &mut cluster.raft;
    if raft.has_leader()
        && let Some(leader) = raft.leader_info().cloned()
    {
        raft.leaderless = Some(LeaderlessPeriod { leader: Some(leader), noticed: at, ..LeaderlessPeriod::default() });
    }
}

fn lost(cluster: &mut Cluster, at: WallTime, is_certain: bool, claimant: Option<LeaderInfo>) {
    let is_new = cluster.raft.has_leader() || cluster.raft.leader == Leader::Unknown;
    if is_new {
        let since = cluster.raft.lost_at(at);
        begin_leaderless_period(cluster, at);
        cluster.raft.leaderless.get_or_insert(LeaderlessPeriod { noticed: at, ..LeaderlessPeriod::default() }).since =
            since;
    }
    let is_isolated = !is_certain && is_isolated(cluster);
    let raft = &mut cluster.raft;
    let period = raft.leaderless.get_or_insert_default();
    let is_changed = std::mem::replace(&mut period.is_certain, is_certain) != is_certain || is_new;
    period.was_isolated |= is_isolated;
    period.was_certain |= is_certain;
    // Do not date the period back if the console was isolated: the other servers may have had a leader while they were
    // out of sight.
    let since = if is_certain && period.was_isolated { None } else { period.since };
    let from = if is_new && !is_certain { since.unwrap_or(at) } else { at };
    raft.leader = match claimant {
        Some(claimant) => Leader::Known(claimant),
        None if is_certain => Leader::None { since },
        None => Leader::Unseen { since },
    };
    if is_changed && is_certain {
        raft.timeline.record_leaderless(at);
    } else if is_changed {
        let is_seen = |peer: &&Peer| raft.report_of(peer).is_some() || raft.stopped.contains_key(&peer.id);
        let unseen: Vec<String> = raft.peers.iter().filter(|it| !is_seen(it)).map(|it| it.node.clone()).collect();
        unseen.iter().for_each(|node| raft.timeline.correct(node, from, Phase::Unknown));
    }
}

/// Whether the active agent reaches no quorum of the voters, by its gossip or by its requests for votes.
fn is_isolated(cluster: &Cluster) -> bool {
    let here = cluster.agent_node();
    let noticed = cluster.raft.leaderless.as_ref().map(LeaderlessPeriod::start);
    let own = cluster.raft.elections.newest().find(|it| it.candidate == here && Some(it.at) >= noticed);
    let is_reached = |peer: &&Peer| {
        let status = cluster.members.find(Pool::Lan, &peer.node).map(|member| member.state.status);
        let answer = own.and_then(|election| election.votes.get(&peer.node));
        status.is_none_or(|status| status == MemberStatus::Alive) && answer != Some(&VoteAnswer::Silent)
    };
    let voters = electorate(cluster);
    !voters.is_empty() && voters.iter().filter(is_reached).count() <= voters.len() / 2
}

/// Ends the period without a leader, during which the cluster may turn out to have had one after all.
fn end_leaderless_period(cluster: &mut Cluster, period: &LeaderlessPeriod, mut leader: LeaderInfo) {
    let at = period.ended.unwrap_or(cluster.now);
    let previous = period.leader.as_ref().filter(|it| it.term.is_some() && it.is_same_term(&leader));
    let is_polled = leader.confirmed.is_none();
    let node = leader.node.clone().unwrap_or_default();
    let is_measured = !period.was_isolated && (period.was_certain || !period.was_led_by(&leader));
    let outage = match period.since {
        Some(since) if is_measured => OutageDuration::Millis(at.micros_since(since) / 1_000),
        _ => OutageDuration::Unknown,
    };
    if period.leader.is_none() && !period.was_certain {
        // The console began with an agent that may have been cut off, so no change of leader was observed.
        if let Some(since) = leader.since {
            cluster.raft.timeline.record_leader(&node, leader.term.unwrap_or(0), since, true);
        }
    } else if let Some(previous) = previous {
        leader.since = leader.since.into_iter().chain(previous.since).min();
        if period.was_certain {
            cluster.raft.record_outage(at, Some(outage))
        } else {
            was_cut_off(cluster, period.start(), &node)
        }
        cluster.raft.timeline.record_leader(&node, 0, at, false);
    } else {
        // If the agent was cut off, the time at which it sees the new leader is not that of the election, and is not
        // used.
        leader.since = leader.since.or((!period.was_isolated).then_some(at));
        let elected = leader.since.unwrap_or(at);
        if period.was_isolated && !period.was_certain && leader.since.is_some() {
            was_cut_off(cluster, elected.max(period.start()), &node);
        }
        cluster.raft.timeline.record_leader(&node, leader.term.unwrap_or(0), elected, false);
        if !period.was_led_by(&leader) {
            cluster.raft.timeline.record_win(&node, leader.term, elected);
        }
        // Only polled agents need this estimate, because Quorate's leaders measure the outage themselves.
        if is_polled {
            cluster.raft.record_outage(at, Some(outage));
            let is_open = |outcome, known: Option<_>| outcome == Outcome::Won && known.is_none();
            let election = cluster.raft.elections.newest_of(&node).filter(|it| is_open(it.outcome, it.outage));
            if let Some(election) = election.filter(|it| leader.term.is_none_or(|term| term == it.term)) {
                election.outage = Some(outage);
            }
        }
    }
    cluster.raft.leader = Leader::Known(leader);
}

/// Corrects the timeline and the suspicions after the active agent turns out to have been cut off: `leader` has led
/// since `since`, although that agent did not see it.
fn was_cut_off(cluster: &mut Cluster, since: WallTime, leader: &str) {
    let here = cluster.agent_node().to_owned();
    cluster.network.overturn(&here, since);
    cluster.raft.timeline.correct(leader, since, Phase::Leader);
    if here != leader && cluster.raft.peers.iter().any(|peer| peer.node == here) {
        cluster.raft.timeline.correct(&here, since, Phase::CutOff);
    }
}
