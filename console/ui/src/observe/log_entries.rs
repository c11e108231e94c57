//! Log entries and changes of the cluster that event stream, polling and log lines have in common.

use shared_cluster::election::{Election, Outcome, Vote};
use shared_cluster::mark::Mark;
use shared_cluster::raft::Peer;
use shared_cluster::timeline::Phase;
use shared_cluster::wording::event_text::{self, CheckLabel};
use shared_cluster::wording::{self, election_text};
use shared_events::{ElectionRecord, ElectionResult, Level, MemberState, Pool};
use shared_i18n::t;
use shared_lists::check_output;
use shared_lists::health::Health;
use shared_text::format;
use shared_time::WallTime;

use crate::cluster::Cluster;
use crate::cluster::event_log::{Clock, Entry, Kind, NewEntry, Subject, Topic};

/// The term of a cluster's first leader.
const FIRST_TERM: u64 = 1;
/// The servers report the loss of the old leader at most this long before or after a transfer.
const TRANSFER_US: i64 = 1_000_000;

/// Logs a message of the console itself.
pub(crate) fn console(cluster: &mut Cluster, at: WallTime, mark: Mark, text: String) {
    let level = if mark == Mark::Good { Level::Info } else { Level::Warn };
    cluster.event_log.push(NewEntry { at, node: "console".into(), kind: Kind::Console, level, mark, text });
}

/// The events that a gap may lack.
#[derive(Clone, Copy)]
pub(super) enum Missing {
    Events,
    Health,
    Changes,
    Locks,
}

/// Logs a gap at its start, unless the log says already that any event of that time may be missing.
pub(super) fn gap(cluster: &mut Cluster, start: WallTime, end: WallTime, missing: Missing) {
    let of_all = Subject::new(Topic::Gap, "", "");
    if end <= start || cluster.event_log.store().about(&of_all, start).next().is_some() {
        return;
    }
    let time = format::age(end.micros_since(start));
    let (object, text) = match missing {
        Missing::Events => ("", t!("gap of {time}: events may be missing", time)),
        Missing::Health => ("health", t!("gap of {time}: changes of health may be missing", time)),
        Missing::Changes => ("changes", t!("gap of {time}: changes may be missing", time)),
        Missing::Locks => ("locks", t!("gap of {time}: sessions and locks may be missing", time)),
    };
    let new = NewEntry {
        at: start,
        node: "console".into(),
        kind: Kind::Console,
        level: Level::Warn,
        mark: Mark::Unknown,
        text,
    };
    let entry = new.about(Subject::new(Topic::Gap, "", object), Clock::Poll);
    // The Overview omits sessions and locks.
    cluster.event_log.push(if matches!(missing, Missing::Locks) { entry.detail() } else { entry });
}

pub(crate) fn raft(cluster: &mut Cluster, at: WallTime, node: &str, mark: Mark, text: String) {
    push_raft(cluster, raft_entry(at, node, mark, text).into());
}

pub(super) fn raft_entry(at: WallTime, node: &str, mark: Mark, text: String) -> NewEntry {
    let level = if mark == Mark::Failed { Level::Warn } else { Level::Info };
    NewEntry { at, node: node.into(), kind: Kind::Raft, level, mark, text }
}

pub(super) fn push_raft(cluster: &mut Cluster, entry: Entry) {
    cluster.event_log.push(entry);
    explain_transfers(cluster);
}

/// Marks the entries about the loss of a leader as routine, if it has handed its leadership over.
pub(super) fn explain_transfers(cluster: &mut Cluster) {
    let is_explained = |entry: &Entry| {
        let is_loss = (entry.kind, entry.mark) == (Kind::Raft, Mark::Failed);
        is_loss || (entry.kind == Kind::Log && entry.text.starts_with("server.raft:"))
    };
    for transfer in cluster.raft.elections.newest().filter(|it| it.is_transfer() && it.outcome == Outcome::Won) {
        let start = WallTime::from_micros(transfer.at.micros().saturating_sub(TRANSFER_US));
        let end = WallTime::from_micros(transfer.until.max(transfer.at).micros().saturating_add(TRANSFER_US));
        cluster.event_log.explain(start..=end, is_explained);
    }
}

/// The entry of a leader whose term is unknown, as a poll or a log line names it.
pub(super) fn leads_now(at: WallTime, from: &str, name: &str) -> Entry {
    let new = raft_entry(at, from, Mark::Leader, t!("{name} leads now", name));
    new.about(Subject::new(Topic::Cluster("leads"), "", name), Clock::Node(from.into()))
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
        let new = raft_entry(at, from, Mark::Leader, election_row(leader, term));
        push_raft(cluster, new.about(won_election(leader, term), Clock::Node(from.into())));
    }
}

fn won_election(leader: &str, term: u64) -> Subject {
    Subject::new(Topic::Election, leader, &term.to_string())
}

/// A candidate can lose several pre-votes in one term, which differ in their start.
fn election_subject(ElectionRecord { term, candidate, at, result, .. }: &ElectionRecord) -> Subject {
    match result {
        ElectionResult::Won => won_election(candidate, *term),
        _ => Subject::new(Topic::Election, candidate, &format!("{term} {at}")),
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
        let text = t!("{row}, no writes for {time}", row, time = format::millis(ms));
        cluster.event_log.rewrite(&election_subject(record), &text);
    }
}

/// The entry of the server `from` having lost its leader. Other servers may still follow that leader.
pub(super) fn leader_lost(at: WallTime, from: &str, leader: &str, cause: &str) -> Entry {
    raft_entry(at, from, Mark::Failed, event_text::leader_lost(&format!("leader {leader}"), cause)).into()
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
        LogMode::Now | LogMode::Past => {
            let new = raft_entry(at, from, mark, text);
            cluster.event_log.push(new.about(election_subject(record), Clock::Node(from.into())));
        }
    }
    explain_transfers(cluster);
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

/// A change of a check's status. `service` is empty for a check of the node.
pub(super) struct StatusChange<'a> {
    pub(super) check_id: &'a str,
    pub(super) service: &'a str,
    pub(super) before: &'a str,
    pub(super) status: &'a str,
    pub(super) output: &'a str,
}

pub(super) fn status_change(at: WallTime, node: &str, change: &StatusChange<'_>, clock: Clock) -> Entry {
    let StatusChange { check_id, service, before, status, output } = *change;
    let health = Health::parse(status);
    let level = if health <= Health::Warning { Level::Warn } else { Level::Info };
    let output = output.lines().next().unwrap_or_default();
    let output = if output.is_empty() { String::new() } else { format!(": {}", check_output::reason(output)) };
    let CheckLabel { subject, suffix } = CheckLabel::new(service, check_id);
    let text = t!("{subject}: {before} to {status}{output}", subject, before, status, output) + &suffix;
    let new =
        NewEntry { at, node: node.to_owned(), kind: Kind::Check, level, mark: wording::health_mark(health), text };
    new.about(Subject::new(Topic::Health(health), node, check_id), clock)
}

/// The subject of a member's change. Not every source tells a first join from a later one.
pub(super) fn member_subject(pool: Pool, name: &str, word: &'static str) -> Subject {
    Subject::new(Topic::Member(pool, if word == "rejoined" { "joined" } else { word }), "", name)
}

/// The entry of a change of a member that a poll has found.
pub(super) fn member(
    cluster: &Cluster,
    at: WallTime,
    of: &MemberState,
    word: &'static str,
    mark: Mark,
    text: String,
) -> Entry {
    let level = if mark == Mark::Failed { Level::Warn } else { Level::Info };
    let new = NewEntry { at, node: cluster.agent_node().to_owned(), kind: Kind::Gossip, level, mark, text };
    new.about(member_subject(of.pool, &of.name, word), Clock::Poll).routine(is_wan_double(cluster, of))
}

/// Whether this is the WAN entry of a server of this datacenter. Such a server is in both pools, and each pool reports
/// its changes.
pub(super) fn is_wan_double(cluster: &Cluster, member: &MemberState) -> bool {
    member.pool == Pool::Wan && member.tags.get("dc") == cluster.datacenter.as_ref()
}
