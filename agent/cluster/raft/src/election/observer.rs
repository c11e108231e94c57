//! Publishes this server's [`RaftState`] and reports what changes in it, as Consul's log lines and as notices.
//! openraft's metrics are the source. [`Observer`] is PURE: two successive states in, effects out; [`start`] runs it.
//! Metrics coalesce, so a term can pass unobserved: it is reported as a `Gap`. Votes are not in the metrics: `tracker`
//! reports elections.

use std::time::Duration;

use agent_runtime::clock;
use agent_runtime::conditions::EXPLAINED;
use agent_runtime::tasks::Tasks;
use openraft::async_runtime::WatchReceiver as _;
use openraft::{Instant as _, ServerState};
use shared_events::{Progress, RaftEvent, RaftPeer, RaftState, ReplicationEvent, Role};
use shared_time::{Moment, WallTime, millis};
use tokio::sync::{mpsc, watch};

use super::check_quorum::QuorumCheck;
use super::observations::Observations;
use super::role_changes::RoleChanges;
use super::timing::Timing;
use super::timing_report::TimingReport;
use crate::follower_progress::{FollowerChange, PROGRESS_INTERVAL, ProgressReporter};
use crate::membership::maintenance::Maintenance;
use crate::types::{Metrics, Peer, ServerId, StoredMembership, consul_index, consul_index_of, raft_peers};
use crate::{Notice, send_notice};

/// How often indexes are read while they grow.
const INDEX_INTERVAL: Duration = Duration::from_millis(100);

/// The observed server.
#[derive(Clone, Debug)]
pub(crate) struct ObservedServer {
    pub(crate) id: ServerId,
    pub(crate) peer: Peer,
}

/// One of Consul's log lines.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Line {
    InitialConfiguration { index: u64, servers: String },
    Follower { leader: String },
    Leader,
    AddedPeer { id: String },
    Pipelining { peer: RaftPeer },
}

#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Effect {
    Log(Line),
    Notice(Notice),
    /// The log line that this server no longer leads.
    StepDown {
        term: u64,
        cause: String,
    },
}

/// Compares each Raft state of this server with the previous one. Also remembers when the leader was lost, when it was
/// first seen, and when progress was last reported.
pub(crate) struct Observer {
    own: ObservedServer,
    state: RaftState,
    leaderless_since: Moment,
    /// The last term with a known leader, and when that leader was first seen.
    term_start: Option<(u64, WallTime)>,
    /// The leader's own progress, as last reported.
    progress: Option<(Moment, Progress)>,
}

impl Observer {
    /// Creates the observer from the state of the log as it was opened. `index` is the index of that log's
    /// configuration entry, as Consul counts.
    pub(crate) fn new(own: ObservedServer, now: Moment, index: u64, state: RaftState) -> (Self, Vec<Effect>) {
        let effects = vec![
            Effect::Log(Line::InitialConfiguration { index, servers: describe_servers(&state.peers) }),
            Effect::Log(Line::Follower { leader: String::new() }),
        ];
        (Self { own, state, leaderless_since: now, term_start: None, progress: None }, effects)
    }

    pub(crate) fn state(&self) -> &RaftState {
        &self.state
    }

    /// Replaces the observed state by `new`, and returns the effects of the change. Sets `leader_since` of the new
    /// state.
    pub(crate) fn update(&mut self, now: Moment, wall: WallTime, mut new: RaftState) -> Vec<Effect> {
        let mut out = Vec::new();
        let old = self.state.clone();
        let is_leader_changed = (old.term, &old.leader_id) != (new.term, &new.leader_id);
        if new.leader_id.is_some() {
            // The start of the term is kept if a server that was cut off finds the same leader again.
            self.term_start = self.term_start.filter(|(term, _)| *term == new.term).or(Some((new.term, wall)));
        }
        new.leader_since = if new.leader_id.is_some() { self.term_start.map(|(_, at)| at) } else { None };
        if new.term > old.term + 1 {
            notify(&mut out, RaftEvent::Gap { from_term: old.term + 1, to_term: new.term - 1 });
        }
        if old.peers != new.peers {
            notify(&mut out, RaftEvent::MembershipChanged { peers: new.peers.clone() });
        }
        if is_leader_changed && let Some(leader_id) = old.leader_id.clone() {
            self.leaderless_since = now;
            lose_leader(&mut out, &old, &new, leader_id);
        }
        self.change_role(&mut out, &old, &new);
        if is_leader_changed && let Some(leader_id) = new.leader_id.clone() {
            let leader = find_peer(&new.peers, &leader_id).map_or_else(|| leader_id.clone(), |peer| peer.node.clone());
            let leaderless_ms = millis(now.since(self.leaderless_since));
            notify(&mut out, RaftEvent::LeaderElected { term: new.term, leader_id, leader, leaderless_ms });
        }
        if new.confirmed && (!old.confirmed || is_leader_changed) {
            notify(&mut out, RaftEvent::LeaderConfirmed { term: new.term });
        }
        if new.snapshot > old.snapshot {
            notify(&mut out, RaftEvent::SnapshotTaken { index: new.snapshot });
        }
        let reported = |s: &RaftState| {
            (s.role, s.term, s.leader_id.clone(), s.confirmed, s.peers.clone(), s.is_excluded, s.is_disk_slow)
        };
        let has_new_findings = old.differences != new.differences || old.widened_timing != new.widened_timing;
        if reported(&old) != reported(&new) || has_new_findings {
            notify(&mut out, RaftEvent::State(new.clone()));
        }
        self.state = new;
        self.report_progress(&mut out, now);
        out
    }

    /// When [`Observer::update`] is due although nothing changes.
    pub(crate) fn deadline(&self) -> Option<Moment> {
        let (reported_at, reported) = self.progress.as_ref()?;
        (self.own_progress().as_ref() != Some(reported)).then(|| *reported_at + PROGRESS_INTERVAL)
    }

    fn change_role(&self, out: &mut Vec<Effect>, old: &RaftState, new: &RaftState) {
        match new.role {
            Role::Leader if old.term != new.term || old.role != Role::Leader => {
                out.push(Effect::Log(Line::Leader));
                let others = new.peers.iter().filter(|peer| peer.id != self.own.id.to_string());
                out.extend(others.map(|peer| Effect::Log(Line::AddedPeer { id: peer.id.clone() })));
            }
            Role::Follower if old.role != Role::Follower => {
                // Consul's lines name a leader by its address.
                let leader = new.leader_id.as_deref().and_then(|id| find_peer(&old.peers, id));
                let leader = leader.map(|peer| peer.address.clone()).unwrap_or_default();
                out.push(Effect::Log(Line::Follower { leader }));
            }
            _ => {}
        }
    }

    fn report_progress(&mut self, out: &mut Vec<Effect>, now: Moment) {
        let Some(progress) = self.own_progress() else {
            self.progress = None;
            return;
        };
        let is_due =
            self.progress.as_ref().is_none_or(|(at, old)| *old != progress && now.since(*at) >= PROGRESS_INTERVAL);
        if is_due {
            out.push(Effect::Notice(Notice::Replication(ReplicationEvent::Progress(progress.clone()))));
            self.progress = Some((now, progress));
        }
    }

    /// This server's own progress, if it leads. `follower_progress` reports that of the others.
    fn own_progress(&self) -> Option<Progress> {
        let state = &self.state;
        (state.role == Role::Leader).then(|| Progress {
            server_id: self.own.id.to_string(),
            server: self.own.peer.name.clone(),
            term: state.term,
            last_log: state.last_log,
            matched: state.commit,
            commit: state.commit,
            applied: state.applied,
            voter: true,
            leader: true,
            contact_ms: 0,
        })
    }
}

fn lose_leader(out: &mut Vec<Effect>, old: &RaftState, new: &RaftState, leader_id: String) {
    let cause = if new.term > old.term { format!("term {} began", new.term) } else { "it is silent".to_owned() };
    if old.role == Role::Leader && new.role != Role::Leader {
        out.push(Effect::StepDown { term: old.term, cause: cause.clone() });
    }
    notify(out, RaftEvent::LeaderLost { term: old.term, leader_id, cause });
}

fn notify(out: &mut Vec<Effect>, event: RaftEvent) {
    out.push(Effect::Notice(Notice::Raft(event)));
}

fn find_peer<'p>(peers: &'p [RaftPeer], id: &str) -> Option<&'p RaftPeer> {
    peers.iter().find(|peer| peer.id == id)
}

/// Consul: `[{Suffrage:Voter ID:… Address:…} …]`
fn describe_servers(peers: &[RaftPeer]) -> String {
    let describe = |p: &RaftPeer| {
        let suffrage = if p.voter { "Voter" } else { "Nonvoter" };
        format!("{{Suffrage:{suffrage} ID:{} Address:{}}}", p.id, p.address)
    };
    format!("[{}]", peers.iter().map(describe).collect::<Vec<_>>().join(" "))
}

/// The state that openraft's metrics show. The fields that are not in them are empty.
fn state_of(own: &ObservedServer, metrics: &Metrics, timing: &Timing) -> RaftState {
    let role = match metrics.state {
        ServerState::Learner => Role::Learner,
        ServerState::Follower => Role::Follower,
        ServerState::Candidate => Role::Candidate,
        ServerState::Leader => Role::Leader,
        ServerState::Shutdown => Role::Shutdown,
    };
    let peers = raft_peers(&metrics.membership_config);
    let is_only_voter = peers.iter().filter(|p| p.voter).all(|p| p.id == own.id.to_string());
    let has_quorum = metrics.last_quorum_acked.as_ref().is_some_and(|at| timing.is_within_lease(at.elapsed()));
    let leader_id = if role == Role::Shutdown { None } else { metrics.current_leader.map(|id| id.to_string()) };
    RaftState {
        role,
        term: metrics.current_term,
        confirmed: leader_id.is_some() && (role != Role::Leader || is_only_voter || has_quorum),
        leader_id,
        leader_since: None,
        last_log: metrics.last_log_index.map_or(0, consul_index),
        commit: consul_index_of(metrics.local_committed.as_ref()),
        applied: consul_index_of(metrics.last_applied.as_ref()),
        snapshot: consul_index_of(metrics.snapshot.as_ref()),
        peers,
        differences: Vec::new(),
        is_excluded: false,
        is_disk_slow: false,
        widened_timing: None,
    }
}

/// The other servers' progress as the leader knows it. Empty on a server that does not lead.
fn progress_of_followers(state: &RaftState, metrics: &Metrics) -> Vec<Progress> {
    let (Role::Leader, Some(replication)) = (state.role, &metrics.replication) else {
        return Vec::new();
    };
    let heartbeats = metrics.heartbeat.as_ref();
    // A follower that has never answered this leader counts as silent since the start of this leadership.
    let leading = state.leader_since.map_or(0, |since| clock::wall().micros().saturating_sub(since.micros()));
    let leading_ms = u64::try_from(leading / 1_000).unwrap_or(0);
    let progress = |peer: &RaftPeer| {
        let id = ServerId::from(peer.id.parse::<uuid::Uuid>().ok()?);
        let matched = consul_index_of(replication.get(&id)?.as_ref());
        let answered_at = heartbeats.and_then(|at| at.get(&id)).and_then(Option::as_ref);
        Some(Progress {
            server_id: peer.id.clone(),
            server: peer.node.clone(),
            term: state.term,
            last_log: state.last_log,
            matched,
            // An upper bound: only the follower knows what it has committed and applied.
            commit: state.commit.min(matched),
            applied: state.commit.min(matched),
            voter: peer.voter,
            leader: false,
            contact_ms: answered_at.map_or(leading_ms, |at| millis(at.elapsed())),
        })
    };
    let own = metrics.id.to_string();
    state.peers.iter().filter(|peer| peer.id != own).filter_map(progress).collect()
}

/// Everything that the observer's task reads and updates.
pub(crate) struct Context {
    pub(crate) maintenance: Maintenance,
    pub(crate) observed: Observations,
    pub(crate) is_disk_slow: watch::Receiver<bool>,
    pub(crate) notices: mpsc::Sender<Notice>,
}

impl Context {
    fn set_configuration(&self, peers: &[RaftPeer]) {
        self.observed.peers.set_configuration(peers);
        // Heartbeats are off without other servers: their timer would be most of the work of a lone, idle server.
        let own = self.maintenance.id.to_string();
        self.maintenance.core.runtime_config().heartbeat(peers.iter().any(|peer| peer.id != own));
    }
}

/// Starts the observer's task and returns the state that it publishes. `membership` and `term` are those of the log:
/// metrics may not have them yet.
pub(crate) fn start(
    own: ObservedServer,
    context: Context,
    membership: &StoredMembership,
    term: u64,
    tasks: &Tasks,
) -> watch::Receiver<RaftState> {
    let mut first =
        state_of(&own, &context.maintenance.core.metrics().borrow_watched().clone(), &context.observed.timing);
    first.peers = raft_peers(membership);
    first.term = term;
    first.role = Role::Follower;
    // The first state has no leader, since the leader that the log names has sent nothing since this process started.
    (first.leader_id, first.confirmed) = (None, false);
    context.set_configuration(&first.peers);
    let index = consul_index_of(membership.log_id().as_ref());
    let (observer, effects) = Observer::new(own, clock::now(), index, first.clone());
    let (published, state) = watch::channel(first);
    let followers = ProgressReporter::default();
    let task = ObserverTask {
        observer,
        context,
        followers,
        quorum_check: QuorumCheck::new(clock::now()),
        timing_report: TimingReport::default(),
        committed_term: None,
        published,
        tasks: tasks.clone(),
    };
    task.perform(effects);
    tasks.spawn("raft-observer", task.run());
    state
}

struct ObserverTask {
    observer: Observer,
    context: Context,
    followers: ProgressReporter,
    quorum_check: QuorumCheck,
    timing_report: TimingReport,
    /// The latest term in which this server led and committed.
    committed_term: Option<u64>,
    published: watch::Sender<RaftState>,
    tasks: Tasks,
}

impl ObserverTask {
    async fn run(mut self) {
        let end = self.tasks.token();
        let mut roles = RoleChanges::new(self.context.maintenance.core.server_metrics());
        let mut indexes = self.context.maintenance.core.metrics();
        let mut differences = self.context.observed.replicas.differences();
        // Indexes grow with every write; observing each step would cost more than the write.
        let mut pause: Option<Moment> = None;
        loop {
            let now = clock::now();
            let pause_left = pause.map(|until| until.since(now));
            let deadline = self.observer.deadline().into_iter().chain(self.lease_check(now)).min();
            let deadline_in = deadline.map(|at| at.since(now));
            tokio::select! {
                biased;
                changed = roles.next() => if changed.is_err() { break },
                () = tokio::time::sleep(pause_left.unwrap_or_default()), if pause_left.is_some() => {
                    pause = None;
                    continue;
                }
                changed = indexes.changed(), if pause_left.is_none() => {
                    if changed.is_err() { break }
                    // There is no pause before a leader's first commit, so that its time is reported exactly.
                    pause = (!self.awaits_first_commit()).then(|| clock::now() + INDEX_INTERVAL);
                }
                () = tokio::time::sleep(deadline_in.unwrap_or_default()), if deadline_in.is_some() => {}
                Ok(()) = self.context.is_disk_slow.changed() => {}
                Ok(()) = differences.changed() => {}
                () = end.cancelled() => break,
            }
            if !self.observe().await {
                break;
            }
        }
        self.context.maintenance.handle_stop();
        self.published.send_modify(|state| {
            state.role = Role::Shutdown;
            state.leader_id = None;
            state.confirmed = false;
        });
    }

    /// When to observe again although no metric changes: leases expire without a message, and a removed server learns
    /// of its removal only from refused votes.
    fn lease_check(&self, now: Moment) -> Option<Moment> {
        let state = self.observer.state();
        let can_expire = match state.role {
            Role::Leader => state.peers.len() > 1,
            Role::Follower | Role::Candidate => !state.peers.is_empty(),
            Role::Learner | Role::Shutdown => state.leader_id.is_some(),
        };
        can_expire.then(|| now + self.context.observed.timing.narrowest().lease() / 2)
    }

    /// Reads openraft's metrics, and publishes what has changed. Returns false when Raft has stopped by itself.
    async fn observe(&mut self) -> bool {
        let Context { maintenance, observed: Observations { elections, contact, timing, .. }, .. } = &self.context;
        let metrics = maintenance.core.metrics().borrow_watched().clone();
        if metrics.running_state.is_err() {
            return false;
        }
        let old = self.observer.state();
        let mut new = state_of(&self.observer.own, &metrics, timing);
        let mut leader = metrics.current_leader;
        // openraft shows a new term only once it is on disk. While the disk is slow, the new leader is taken from its
        // messages, so that requests can be forwarded to it.
        if let Some((term, id)) = contact.later_leader(new.term)
            && *self.context.is_disk_slow.borrow()
        {
            (new.role, new.term, new.leader_id, new.confirmed) = (Role::Follower, term, Some(id.to_string()), true);
            leader = Some(id);
        }
        let silence_max = timing.current().silence();
        if new.role != Role::Leader && !contact.is_recent(new.term, clock::now(), silence_max) {
            new.leader_id = None;
            new.confirmed = false;
        }
        if new.snapshot > old.snapshot {
            maintenance.purge_log(&metrics).await;
        }
        maintenance.correct_own_address(&metrics);
        if new.peers != old.peers {
            self.context.set_configuration(&new.peers);
        }
        if new.leader_id.is_none() {
            leader = None;
        }
        elections.observe_leader(new.term, leader);
        let now = clock::now();
        new.differences.clone_from(&self.context.observed.replicas.differences().borrow());
        new.is_excluded = new.leader_id.is_none() && elections.is_excluded(now);
        new.is_disk_slow = *self.context.is_disk_slow.borrow();
        new.widened_timing = self.timing_report.update(now, old.widened_timing.as_deref(), &self.context.observed);
        if (old.role, old.term) != (new.role, new.term) {
            self.followers = ProgressReporter::default();
            self.quorum_check = QuorumCheck::new(now);
        }
        let effects = self.observer.update(now, clock::wall(), new);
        // The effects are logged before the state is published, so that they precede the log lines of tasks that wait
        // for the state.
        self.perform(effects);
        let state = self.observer.state();
        self.published.send_if_modified(|published| {
            let is_changed = published != state;
            if is_changed {
                published.clone_from(state);
            }
            is_changed
        });
        let progress = progress_of_followers(state, &metrics);
        if state.role == Role::Leader {
            self.check_quorum(now, &metrics, &progress);
        }
        for change in self.followers.update(now, &self.observer.state().peers, progress) {
            self.perform(vec![match change {
                FollowerChange::Matched(peer) => Effect::Log(Line::Pipelining { peer }),
                FollowerChange::Progress(new) => Effect::Notice(Notice::Replication(ReplicationEvent::Progress(new))),
            }]);
        }
        if metrics.state == ServerState::Leader {
            self.observe_commit(now, &metrics);
        }
        true
    }

    fn check_quorum(&mut self, now: Moment, metrics: &Metrics, followers: &[Progress]) {
        let Observations { contact, timing, .. } = &self.context.observed;
        let state = self.observer.state();
        let quorum_age = metrics.last_quorum_acked.as_ref().map(|at| at.elapsed());
        let lacks_quorum = self.quorum_check.lacks_quorum(now, state, followers, quorum_age, &timing.current());
        if lacks_quorum && !contact.has_stepped_down(state.term) {
            metrics::counter!("consul.raft.transition.leader_lease_timeout").increment(1);
            // This log line includes the operator's next step. A candidate would get that advice with a refused vote,
            // but this server goes on replicating and holds no election.
            let next_step = "bring the missing voters back; if too few of them have their data, recover with \
                             raft/peers.json, which raft/peers.info explains";
            tracing::warn!(name: EXPLAINED, target: "agent.server.raft", next_step, "failed to contact quorum of nodes, stepping down");
        }
        contact.set_stepped_down(lacks_quorum.then_some(state.term));
    }

    fn awaits_first_commit(&self) -> bool {
        let state = self.observer.state();
        state.role == Role::Leader && self.committed_term != Some(state.term)
    }

    /// Reports the first commit of this leadership. From then on, records when a quorum last answered.
    fn observe_commit(&mut self, now: Moment, metrics: &Metrics) {
        let Observations { elections, contact, .. } = &self.context.observed;
        let term = metrics.current_term;
        let has_committed = metrics.local_committed.as_ref().is_some_and(|id| id.committed_leader_id().term == term);
        if has_committed && self.committed_term != Some(term) {
            self.committed_term = Some(term);
            elections.report_first_commit(term, contact.latest().map(|at| now.since(at)));
        }
        if self.committed_term == Some(term)
            && let Some(at) = &metrics.last_quorum_acked
        {
            let elapsed = u64::try_from(at.elapsed().as_micros()).unwrap_or(u64::MAX);
            contact.record_quorum(Moment::from_micros(now.micros().saturating_sub(elapsed)));
        }
        let confirmed_at = if self.observer.state().confirmed { now } else { contact.latest().unwrap_or(now) };
        self.context.observed.lag.record_commit(term, metrics.local_committed.as_ref(), confirmed_at);
    }

    fn perform(&self, effects: Vec<Effect>) {
        for effect in effects {
            match effect {
                Effect::Log(line) => write_line(&self.observer.own.peer.address, &line),
                Effect::Notice(notice) => send_notice(&self.context.notices, notice),
                Effect::StepDown { term, cause } => self.context.observed.elections.step_down(term, cause),
            }
        }
    }
}

/// Writes a log line with Consul's words and fields.
fn write_line(address: &str, line: &Line) {
    match line {
        Line::InitialConfiguration { index, servers } => {
            tracing::info!(target: "agent.server.raft", index, %servers, "initial configuration");
        }
        Line::Follower { leader } => {
            let follower = format!("Node at {address} [Follower]");
            tracing::info!(target: "agent.server.raft", %follower, %leader, "entering follower state");
        }
        Line::Leader => {
            let leader = format!("Node at {address} [Leader]");
            tracing::info!(target: "agent.server.raft", %leader, "entering leader state");
        }
        Line::AddedPeer { id } => {
            tracing::info!(target: "agent.server.raft", peer = %id, "added peer, starting replication");
        }
        Line::Pipelining { peer } => {
            let suffrage = if peer.voter { "Voter" } else { "Nonvoter" };
            let peer = format!("{{{suffrage} {} {}}}", peer.id, peer.address);
            tracing::info!(target: "agent.server.raft", %peer, "pipelining replication");
        }
    }
}

#[cfg(test)]
#[path = "observer_tests.rs"]
mod tests;
