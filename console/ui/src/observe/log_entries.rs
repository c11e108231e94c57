//! Log entries and changes of the cluster that event stream, polling and log lines have in common.

use shared_cluster::election::{Election, Outcome, Vote};
use shared_cluster::health::Health;
use shared_cluster::mark::Mark;
use shared_cluster::raft::Peer;
use shared_cluster::timeline::Phase;
use shared_cluster::wording::member_text::{self, MemberChangeText};
use shared_cluster::wording::{self, check_output, election_text, event_text};
use shared_events::{
    Body, ElectionRecord, ElectionResult, Level, MemberEvent, MemberState, Pool, ServiceEvent, UserEvent,
};
use shared_i18n::t;
use shared_text::format;
use shared_time::WallTime;

use crate::cluster::Cluster;
use crate::cluster::event_log::{Kind, NewEntry};

/// The term of a cluster's first leader.
const FIRST_TERM: u64 = 1;
/// The servers report the loss of the old leader at most this long before or after a transfer.
const TRANSFER_US: u64 = 1_000_000;

/// Logs a message of the console itself.
pub(crate) fn console(cluster: &mut Cluster, at: WallTime, mark: Mark, text: String) {
    let level = if mark == Mark::Good { Level::Info } else { Level::Warn };
    cluster.event_log.push(NewEntry { at, node: "console".into(), kind: Kind::Console, level, mark, text });
}

pub(crate) fn raft(cluster: &mut Cluster, at: WallTime, node: &str, mark: Mark, text: String) {
    let level = if mark == Mark::Failed { Level::Warn } else { Level::Info };
    cluster.event_log.push(NewEntry { at, node: node.into(), kind: Kind::Raft, level, mark, text });
    fold_transfers(cluster);
}

/// Folds the rows about the loss of a leader that has handed its leadership over.
pub(super) fn fold_transfers(cluster: &mut Cluster) {
    let elections = cluster.raft.elections.newest();
    let transfers: Vec<&Election> = elections.filter(|it| it.is_transfer() && it.outcome == Outcome::Won).collect();
    cluster.event_log.fold(|entry| {
        let is_during =
            |it: &&Election| it.at.micros_since(entry.at).max(entry.at.micros_since(it.until)) < TRANSFER_US;
        let is_loss = (entry.kind, entry.mark) == (Kind::Raft, Mark::Failed);
        let is_raft_log = entry.kind == Kind::Log && entry.text.starts_with("server.raft:");
        (is_loss || is_raft_log) && transfers.iter().any(is_during)
    });
}

/// Logs one step of an election at debug level. At the usual level the election has a single row, from which all its
/// steps can be opened.
pub(crate) fn election_step(cluster: &mut Cluster, at: WallTime, node: &str, mark: Mark, text: String) {
    cluster.event_log.push(NewEntry { at, node: node.into(), kind: Kind::Raft, level: Level::Debug, mark, text });
}

/// The level under which an agent's raw log line is shown. Info becomes debug, so that such lines stay behind the level
/// filter.
pub(super) fn raw_level(level: Level) -> Level {
    if level == Level::Info { Level::Debug } else { level }
}

/// Resets the Raft state and logs that another cluster has begun. This also applies to the same servers after they have
/// lost their data.
pub(crate) fn other_cluster(cluster: &mut Cluster, at: WallTime, peers: &[Peer]) {
    let before = std::mem::take(&mut cluster.raft.peers);
    let renamed = peers.iter().find(|peer| before.iter().any(|old| old.node == peer.node && old.id != peer.id));
    let text = match renamed {
        Some(Peer { node, id, .. }) => t!("{node} has a new ID, {id}: another Raft cluster begins", node, id),
        None => t!("another Raft cluster begins: terms and elections start over").to_owned(),
    };
    cluster.raft.reset_for_new_cluster(peers);
    cluster.private.keys.forget_undo();
    let reporter = cluster.agent_node().to_owned();
    raft(cluster, at, &reporter, Mark::Warning, text);
}

/// Logs that `from` has a new leader. Only the first report in each term is logged.
pub(crate) fn new_leader(cluster: &mut Cluster, at: WallTime, from: &str, leader: &str, term: u64) {
    cluster.raft.observe_term(term);
    if cluster.raft.last_logged_leader_term < Some(term) {
        cluster.raft.last_logged_leader_term = Some(term);
        raft(cluster, at, from, Mark::Leader, election_row(leader, term));
    }
}

fn election_row(leader: &str, term: u64) -> String {
    t!("election: {result}", result = event_text::new_leader(leader, term))
}

/// Adds the time without writes to the row of an election.
pub(crate) fn election_outage(cluster: &mut Cluster, at: WallTime, from: &str, record: &ElectionRecord) {
    new_leader(cluster, at, from, &record.candidate, record.term);
    if record.term > FIRST_TERM
        && let Some(ms) = record.no_writes_ms
    {
        let row = election_row(&record.candidate, record.term);
        cluster.event_log.rewrite(&row, &t!("{row}, no writes for {time}", row, time = format::millis(ms)));
    }
}

/// Logs that the server `from` has lost its leader. Other servers may still follow that leader.
pub(crate) fn leader_lost(cluster: &mut Cluster, at: WallTime, from: &str, leader: &str, cause: &str) {
    raft(cluster, at, from, Mark::Failed, event_text::leader_lost(&format!("leader {leader}"), cause));
}

/// Records the result of an election.
pub(crate) fn election_ended(cluster: &mut Cluster, at: WallTime, from: &str, record: &ElectionRecord, mode: LogMode) {
    let ElectionRecord { term, candidate, .. } = record;
    let (mark, text) = election_text::result(record);
    cluster.raft.elections.record(record, None);
    // The candidate phase may be missing if the record comes from a snapshot.
    cluster.raft.timeline.record(candidate, record.at, Phase::Candidate);
    // The record has the start time of the election; this step is its end.
    cluster.raft.elections.entry(*term, candidate, record.at).step(at, candidate, text.clone());
    match record.result {
        ElectionResult::Won => {
            cluster.raft.timeline.record_leader(
                candidate,
                *term,
                at,
                cluster.is_loading_snapshot || !matches!(mode, LogMode::Now),
            );
        }
        ElectionResult::Lost | ElectionResult::TimedOut => {
            if at > record.at && cluster.raft.timeline.at(candidate, at) == Some(Phase::Candidate) {
                cluster.raft.timeline.record(candidate, at, Phase::NoLeader);
            }
        }
    }
    match mode {
        LogMode::Skip => {}
        // A won election is logged only as a step, because the row about its new leader stands for it.
        LogMode::Now if record.result == ElectionResult::Won => election_step(cluster, at, from, mark, text),
        LogMode::Now => raft(cluster, at, from, mark, text),
        LogMode::Past => {
            let node = from.to_owned();
            let level = Level::Info;
            cluster.event_log.insert(NewEntry { at, node, kind: Kind::Raft, level, mark, text });
        }
    }
    fold_transfers(cluster);
}

/// Records that the winner of this election committed its first entry at `at`.
pub(crate) fn first_commit(cluster: &mut Cluster, at: WallTime, record: &ElectionRecord) {
    // The first leader of a cluster has no outage before it.
    let outage = (record.term > FIRST_TERM).then(|| cluster.raft.outage(at, &record.candidate, record.no_writes_ms));
    cluster.raft.elections.record(record, outage);
    let won = |election: &&Election| election.outcome == Outcome::Won;
    let newest = cluster.raft.elections.newest().find(won).map(|election| election.term);
    // A snapshot also has earlier elections, whose outage must not replace that of a newer one.
    let last_outage = cluster.raft.last_outage;
    cluster.raft.record_outage(at, outage);
    if newest > Some(record.term) {
        cluster.raft.last_outage = last_outage;
    }
}

/// Whether and where the result is logged.
#[derive(Clone, Copy)]
pub(crate) enum LogMode {
    /// The result is in the log already.
    Skip,
    Now,
    /// The result is logged at the time of the election, in the past.
    Past,
}

pub(crate) fn vote(cluster: &mut Cluster, at: WallTime, from: &str, vote: &Vote<'_>) {
    let election = cluster.raft.elections.vote(at, vote);
    let text = election_text::vote(vote);
    election.step(at, from, text.clone());
    if vote.answer.is_some() {
        election_step(cluster, at, from, Mark::Candidate, text);
    }
}

pub(crate) fn user_event(cluster: &mut Cluster, at: WallTime, from: &str, event: &UserEvent) {
    push(cluster, is_internal(event), gossip(at, from, Mark::Good, event_text::user(event)));
}

/// Whether the agents have fired this user event themselves, like `consul:new-leader`.
pub(super) fn is_internal(event: &UserEvent) -> bool {
    matches!(event, UserEvent::Fired { event_id: None, .. })
}

pub(crate) fn service_event(cluster: &mut Cluster, at: WallTime, from: &str, event: &ServiceEvent) {
    let Some((mark, text)) = event_text::service(event) else { return };
    cluster.event_log.push(NewEntry { at, node: from.into(), kind: Kind::Check, level: Level::Info, mark, text });
}

/// A change of a check's status. `subject` is its service, or the ID of a node's check.
pub(crate) struct StatusChange<'a> {
    pub(crate) subject: &'a str,
    pub(crate) before: &'a str,
    pub(crate) status: &'a str,
    pub(crate) output: &'a str,
}

/// The entry of a status change. It is the same for all sources, so that the log has each change once.
pub(crate) fn status_change(at: WallTime, node: &str, change: &StatusChange<'_>) -> NewEntry {
    let StatusChange { subject, before, status, output } = *change;
    let health = Health::parse(status);
    let level = if health <= Health::Warning { Level::Warn } else { Level::Info };
    let output = output.lines().next().unwrap_or_default();
    let output = if output.is_empty() { String::new() } else { format!(": {}", check_output::reason(output)) };
    let text = t!("{subject}: {before} to {status}{output}", subject, before, status, output);
    NewEntry { at, node: node.to_owned(), kind: Kind::Check, level, mark: wording::health_mark(health), text }
}

/// Logs an event of a session or a lock.
pub(crate) fn lock_event(cluster: &mut Cluster, at: WallTime, from: &str, event: &Body) {
    let Some((mark, text)) = event_text::line(event) else { return };
    let kind = if matches!(event, Body::Lock(_)) { Kind::Lock } else { Kind::Session };
    let level = if mark == Mark::Warning { Level::Warn } else { Level::Info };
    cluster.event_log.push(NewEntry { at, node: from.into(), kind, level, mark, text });
}

/// Logs a change of a member that polling has found.
pub(crate) fn member(cluster: &mut Cluster, at: WallTime, from: &str, of: &MemberState, mark: Mark, text: String) {
    push(cluster, is_wan_double(cluster, of), gossip(at, from, mark, text));
}

/// Logs an entry such as `server failed: srv-3, no response, 2 confirmations`.
pub(crate) fn member_event(
    cluster: &mut Cluster,
    at: WallTime,
    from: &str,
    event: &MemberEvent,
    change: &MemberChangeText,
) {
    push(cluster, is_routine(cluster, event), gossip(at, from, change.mark, member_text::line(event, change)));
}

fn push(cluster: &mut Cluster, is_folded: bool, entry: NewEntry) {
    if is_folded {
        cluster.event_log.push_folded(entry);
    } else {
        cluster.event_log.push(entry);
    }
}

pub(super) fn is_routine(cluster: &Cluster, event: &MemberEvent) -> bool {
    event.changes_only_tags() || is_wan_double(cluster, event.state())
}

/// Whether this is the WAN entry of a server of this datacenter. Such a server is in both pools, and each pool reports
/// its changes.
fn is_wan_double(cluster: &Cluster, member: &MemberState) -> bool {
    member.pool == Pool::Wan && member.tags.get("dc") == cluster.datacenter.as_ref()
}

fn gossip(at: WallTime, from: &str, mark: Mark, text: String) -> NewEntry {
    let level = if mark == Mark::Failed { Level::Warn } else { Level::Info };
    NewEntry { at, node: from.into(), kind: Kind::Gossip, level, mark, text }
}

/// Logs a line that has no meaning beyond its text.
pub(crate) fn log(cluster: &mut Cluster, at: WallTime, from: &str, level: Level, kind: Kind, text: String) {
    let mark = event_text::level_mark(level);
    let level = raw_level(level);
    cluster.event_log.push_detail(NewEntry { at, node: from.into(), kind, level, mark, text });
}
