//! The cluster as this agent observes it now, from gossip and the event bus. The rules and words are those of
//! `shared_cluster`, as in the console.

use std::collections::BTreeSet;
use std::sync::Arc;

use agent_stream::snapshot::Key;
use agent_stream::{Bus, Filter};
use shared_acl::Resource;
use shared_cluster::election::{ElectionLog, OutageDuration, Outcome};
use shared_cluster::leadership::Leadership;
use shared_cluster::member::{is_server, is_up};
use shared_cluster::quorum::{LostVoters, Verdict};
use shared_cluster::raft::{Leader, ObservedRaft, Peer, Report};
use shared_cluster::server::{self, LanMember, ServerRow};
use shared_cluster::timeline_inference::GossipReport;
use shared_events::{
    AgentEvent, Body, CertificateExpiry, ElectionEvent, Event, Level, MemberEvent, MemberState, MemberStatus, Pool,
    Protection, RaftEvent, RaftState, ReplicationEvent, Role,
};
use shared_time::WallTime;

use super::Context;
use super::reader::Reader;

/// The term of a cluster's first leader. No outage precedes that election, so none is reported for it.
const FIRST_TERM: u64 = 1;

pub(super) struct Cluster {
    pub(super) now: WallTime,
    pub(super) node_name: String,
    pub(super) raft: ObservedRaft,
    pub(super) elections: ElectionLog,
    pub(super) members: Arc<Vec<MemberState>>,
    pub(super) servers: Vec<ServerRow>,
    pub(super) lost_voters: Option<LostVoters>,
    /// This agent's report of its security settings, and the expiry of its certificates.
    pub(super) protection: Option<Protection>,
    pub(super) certificates: Vec<CertificateExpiry>,
}

impl Cluster {
    /// Collects the current state of the cluster, limited to what the user's token may see.
    pub(super) fn observe(reader: &Reader, now: WallTime) -> Self {
        let agent = &reader.web.agent;
        let mut members = agent.lan.members().borrow().clone();
        // Look up this server's ID before the members are filtered: a user who may read the Raft configuration knows
        // this server anyway.
        let id = own_id(&members, &agent.node_name).unwrap_or_default();
        if reader.web.blocked.members() {
            members = Arc::default();
        } else if !reader.reads_all(Resource::Node) {
            Arc::make_mut(&mut members).retain(|member| reader.reads(Resource::Node, &member.name));
        }
        let mut observer = Observer { agent, raft: ObservedRaft::default(), elections: ElectionLog::default() };
        let is_of_servers =
            |key: &Key| matches!(key, Key::Raft | Key::PeerRaft(_) | Key::Progress(_) | Key::Election(..));
        let is_wanted = |key: &Key| reader.sees_servers() && is_of_servers(key);
        let events = agent.events.state(is_wanted);
        observer.configuration(&events);
        events.iter().for_each(|event| observer.event(event));
        observer.leadership(&events, id, now);
        let Observer { raft, elections, .. } = observer;
        let lan = members.iter().map(|state| LanMember { state, since: None });
        let servers = server::rows(&raft, &elections, lan);
        let (protection, certificates) = protection(reader);
        Self {
            now,
            node_name: agent.node_name.clone(),
            raft,
            elections,
            members,
            servers,
            protection,
            certificates,
            lost_voters: if reader.sees_servers() { lost_voters(&agent.events) } else { None },
        }
    }

    pub(super) fn verdict(&self) -> Verdict {
        Verdict::of(&self.servers, &self.raft)
    }

    pub(super) fn member(&self, name: &str) -> Option<&MemberState> {
        self.members.iter().find(|member| member.name == name)
    }

    /// For how many milliseconds no write could succeed during the last change of leader.
    pub(super) fn last_outage_ms(&self) -> Option<u64> {
        let outage = self.elections.newest().find(|it| it.outcome == Outcome::Won)?.outage;
        if let Some(OutageDuration::Millis(ms)) = outage { Some(ms) } else { None }
    }

    /// The reports of gossip about present and former servers, oldest first: the buffered ones, and the last of each.
    /// A server that says it has a leader counts as reported alive, since gossip misses a quick restart.
    pub(super) fn gossip_about_servers(&self, reader: &Reader) -> Vec<GossipReport> {
        let bus = &reader.web.agent.events;
        let voters = self.elections.newest().flat_map(|election| election.votes.keys());
        let members = self.members.iter().filter(|member| is_server(member)).map(|member| &member.name);
        let names: BTreeSet<&String> = voters.chain(members).collect();
        let mut events = bus.state(|key| matches!(key, Key::Member(Pool::Lan, name) if names.contains(name)));
        for name in names {
            let node = Some(name.clone());
            events.extend(bus.newest(&Filter { kinds: ["member"].into(), level: Level::Error, node, own_only: false }));
        }
        events.extend(bus.state(|key| matches!(key, Key::Raft | Key::PeerRaft(_))));
        events.extend(bus.newest(&Filter { kinds: ["raft"].into(), level: Level::Error, node: None, own_only: false }));
        events.sort_by_key(|event| event.time);
        let report = |event: Event| match event.body {
            // A refused member only claims the name of a server.
            Body::Member(MemberEvent::Rejected(_) | MemberEvent::Conflict(_)) => None,
            Body::Member(it) if it.state().pool == Pool::Lan => {
                Some(GossipReport { at: event.time, node: event.node, status: it.state().status })
            }
            Body::Raft(RaftEvent::State(state)) if state.role == Role::Follower && state.leader_id.is_some() => {
                Some(GossipReport { at: event.time, node: event.origin.node, status: MemberStatus::Alive })
            }
            _ => None,
        };
        events.into_iter().filter_map(|event| report(reader.readable(event)?)).collect()
    }

    pub(super) fn count(&self, status: MemberStatus) -> usize {
        self.members.iter().filter(|member| member.status == status).count()
    }
}

/// Returns this agent's report of its security settings and the expiry of its certificates, if the user may see them.
fn protection(reader: &Reader) -> (Option<Protection>, Vec<CertificateExpiry>) {
    let mut protection = None;
    let mut certificates = Vec::new();
    let is_shown = reader.sees_servers() && !reader.web.blocked.path("agent/self");
    let is_wanted = |key: &Key| is_shown && matches!(key, Key::Protection | Key::Certificates);
    for event in reader.web.agent.events.state(is_wanted) {
        match event.body {
            Body::Agent(AgentEvent::Protection(reported)) => protection = Some(reported),
            Body::Agent(AgentEvent::Certificates { certificates: reported }) => certificates = reported,
            _ => {}
        }
    }
    (protection, certificates)
}

/// Whether autopilot removed dead servers, as far as the buffered events reach back.
fn lost_voters(bus: &Bus) -> Option<LostVoters> {
    let filter = |kind| Filter { kinds: [kind].into(), level: Level::Error, node: None, own_only: false };
    let changes: Vec<(WallTime, Vec<Peer>)> = bus
        .newest(&filter("raft"))
        .filter_map(|event| match event.body {
            Body::Raft(RaftEvent::MembershipChanged { peers }) => {
                Some((event.time, peers.into_iter().map(Peer::from).collect()))
            }
            _ => None,
        })
        .collect();
    if changes.len() < 2 {
        return None;
    }
    let members: Vec<Event> = bus.newest(&filter("member")).collect();
    let was_dead = |peer: &Peer, at: WallTime| {
        let last = members.iter().find(|event| event.time <= at && event.node == peer.node);
        last.is_some_and(|event| matches!(&event.body, Body::Member(it) if !is_up(it.state().status)))
    };
    let mut lost = None;
    for pair in changes.windows(2).rev() {
        let [(at, after), (_, before)] = pair else { continue };
        lost = LostVoters::observe(lost.as_ref(), (before, after), *at, |peer| was_dead(peer, *at));
    }
    lost
}

fn own_id(members: &[MemberState], name: &str) -> Option<String> {
    members.iter().find(|member| member.name == name)?.tags.get("id").cloned()
}

struct Observer<'a> {
    agent: &'a Context,
    raft: ObservedRaft,
    elections: ElectionLog,
}

impl Observer<'_> {
    /// Returns the Raft state to show: a server's own, or on a client agent that of the server from which it last got a
    /// Raft event.
    fn state<'e>(&self, events: &'e [Event]) -> Option<&'e RaftState> {
        let is_sign = |event: &&Event| matches!(event.body, Body::Raft(_) | Body::Replication(_));
        let heard = events.iter().filter(is_sign).max_by_key(|event| event.time).map(|event| &event.origin.node);
        let node = if self.agent.server { &self.agent.node_name } else { heard? };
        events.iter().find_map(|event| match &event.body {
            Body::Raft(RaftEvent::State(state)) if event.origin.node == *node => Some(state),
            _ => None,
        })
    }

    fn configuration(&mut self, events: &[Event]) {
        let Some(state) = self.state(events) else { return };
        self.raft.configure(state.peers.iter().cloned().map(Peer::from).collect());
        self.raft.observe_term(state.term);
        if self.agent.server {
            self.local(state);
        }
    }

    /// Works out who leads from this agent's own report alone, because the states that it relays from other servers
    /// stop changing when it is cut off.
    fn leadership(&mut self, events: &[Event], id: String, now: WallTime) {
        let Some(state) = self.state(events) else { return };
        let Context { node_name, server, lan, .. } = self.agent;
        let members = lan.members().borrow().clone();
        let id = if *server { id } else { String::new() };
        let mut report = Report { node: node_name.clone(), id, is_active: true, at: now, ..Report::default() };
        report.set_state(state, WallTime::default());
        let heard = events.iter().map(|event| event.time).max().unwrap_or_default();
        if !server && report.is_relay_doubtful(members.iter(), now.micros_since(heard)) {
            report.leader = None;
        }
        self.raft.reports = vec![report];
        let since = || self.leader_lost_at();
        self.raft.leader = match Leadership::of(&self.raft, &server::electorate(&self.raft, members.iter())) {
            Leadership::Leader(leader) => Leader::Known(leader.since_election(&self.elections)),
            Leadership::None { claimant: Some(claimant) } => Leader::Known(claimant),
            Leadership::None { claimant: None } => Leader::None { since: since() },
            Leadership::Unseen => Leader::Unseen { since: since() },
        };
    }

    fn local(&mut self, state: &RaftState) {
        let local = &mut self.raft.local;
        (local.node, local.term, local.role) = (self.agent.node_name.clone(), Some(state.term), Some(state.role));
        (local.last_log, local.commit) = (Some(state.last_log), Some(state.commit));
        (local.applied, local.snapshot) = (Some(state.applied), Some(state.snapshot));
    }

    /// Returns when the leader was lost. The time of the Raft state cannot be used, because the state is sent again
    /// with each candidacy.
    fn leader_lost_at(&self) -> Option<WallTime> {
        let kinds = ["raft"].into();
        let filter = Filter { kinds, level: Level::Error, node: None, own_only: self.agent.server };
        let mut events = self.agent.events.newest(&filter);
        // Search back only to the last election: a leader that lost its quorum has seen no `LeaderLost` since it was
        // elected.
        let is_change = |event: &Event| {
            matches!(event.body, Body::Raft(RaftEvent::LeaderLost { .. } | RaftEvent::LeaderElected { .. }))
        };
        let last = events.find(is_change)?;
        matches!(last.body, Body::Raft(RaftEvent::LeaderLost { .. })).then_some(last.time)
    }

    fn event(&mut self, event: &Event) {
        match &event.body {
            Body::Raft(RaftEvent::State(state)) => {
                self.raft.record_server(event.time, &event.origin.node, state);
            }
            Body::Replication(ReplicationEvent::Progress(progress)) => {
                self.raft.record_progress(event.time, progress);
            }
            Body::Election(ElectionEvent::Past(record)) => {
                let outage =
                    if record.term > FIRST_TERM { record.no_writes_ms.map(OutageDuration::Millis) } else { None };
                self.elections.record(record, outage);
            }
            _ => {}
        }
    }
}
