//! PURE membership: SWIM with the Lifeguard extensions as memberlist implements it, and serf's layer on top.
//!
//! The package is pure so that simulations can run thousands of pools on a virtual clock; `agent-gossip` drives it with
//! real sockets. Every packet, stream, operation and due deadline becomes one [`Swim::handle`], and the caller then
//! carries out the whole [`Output`] in order. The state machine never reads a clock, opens a socket or logs, and the
//! caller seeds its random numbers. While it is the only member it has no deadline.

pub mod admission;
mod awareness;
mod broadcast;
pub mod cluster;
mod cluster_choice;
pub mod codec;
#[cfg(test)]
mod codec_tests;
pub mod coordinate;
#[cfg(test)]
mod coordinate_tests;
mod deadlines;
mod dedup;
mod dissemination;
pub mod identity;
mod indirect_probe;
mod intent;
mod internal_query;
mod invariants;
mod join;
pub mod key_query;
mod lamport;
mod leave;
#[cfg(test)]
mod limit_tests;
mod liveness_check;
pub mod member;
pub mod msgpack;
pub mod name;
mod name_conflict;
pub mod packet;
mod probe;
mod protocol_versions;
mod provenance;
mod push_pull;
pub mod query;
#[cfg(test)]
mod query_tests;
mod reap;
mod serf_codec;
mod serf_event_codec;
mod stranger_review;
mod strangers;
#[cfg(test)]
mod strangers_tests;
pub mod stream;
mod suspicion;
mod test_ping;
#[cfg(test)]
mod tests;
pub mod timing;
mod transitions;
pub mod user_event;
#[cfg(test)]
mod user_event_tests;

use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use codec::Alive;
use deadlines::{Deadlines, Timer};
use imbl::{OrdMap, Vector};
use join::Join;
use key_query::KeyAction;
use member::Member;
use name::Name;
use query::{QueryParams, QueryPurpose, QueryRefusal, QueryResult, ReceivedQuery, ReplyTo};
use rand::SeedableRng;
use rand::rngs::SmallRng;
use shared_api::coordinate::Coordinate;
use shared_events::{MemberEvent, MemberState, Pool, Source};
use shared_time::Moment;
use timing::Timing;
use user_event::{FireEventRefusal, UserEvent};

pub use self::join::JoinCause;
pub use self::name_conflict::Catalog;
pub use self::push_pull::PushPullError;

/// memberlist's protocol versions min, max and current, then serf's.
/// Consul: 1.8.7 reports 1 5 2 and 2 5 4.
pub const VERSIONS: [u8; 6] = [1, 5, 2, 2, 5, 4];

/// The tag in which a member says how long it is kept after a failure, in Go's notation.
pub const RECONNECT_TIMEOUT_TAG: &str = "rc_tm";

#[derive(Clone, Debug)]
pub struct Config {
    pub pool: Pool,
    pub name: String,
    /// Advertised address.
    pub address: SocketAddr,
    pub tags: BTreeMap<String, String>,
    pub timing: Timing,
    /// Overhead of encryption on each packet.
    pub encryption_bytes: usize,
    /// Send our network coordinate in acks, and use those of others.
    pub coordinates: bool,
}

/// Chosen by the caller; the notice that ends the operation carries it.
pub type OperationId = u64;
/// A stream that we open. Never reused.
pub type DialId = u64;
/// A stream that a peer opened. Chosen by the driver.
pub type StreamId = u64;

/// Everything that can happen. Bytes are plain: the driver has decrypted packets and streams, and decompressed streams.
#[derive(Debug)]
pub enum Input<'a> {
    /// Only time has passed.
    Wake,
    Packet {
        from: SocketAddr,
        bytes: &'a [u8],
    },
    /// A complete message on a stream that a peer opened.
    StreamRequest {
        stream: StreamId,
        from: SocketAddr,
        bytes: &'a [u8],
    },
    /// The complete response on a stream that we opened.
    DialAnswered {
        dial: DialId,
        bytes: &'a [u8],
    },
    /// The stream could not be opened, or brought no response. `reason` is the error text for the caller.
    DialFailed {
        dial: DialId,
        reason: String,
        /// The host answered that nothing listens on the port.
        refused: bool,
    },
    Operation(Operation),
}

/// An operation that the local agent requests.
#[derive(Clone, Debug, PartialEq)]
pub enum Operation {
    /// Push/pull with the member at that address, after a preflight. Ends in [`Notice::JoinEnded`].
    Join { id: OperationId, to: SocketAddr, cause: JoinCause },
    /// Sends one UDP ping to a member. An ack brings [`Notice::PingAnswered`]; the caller has the time limit.
    Ping { id: OperationId, name: String },
    /// Sets the cluster ID of this server. Has no reply.
    AnnounceCluster(String),
    /// A round of `retry_join` has tried these addresses. If all have answered, the search ends. Has no reply.
    EndJoinRound { addresses: Vec<SocketAddr>, have_all_answered: bool },
    /// Ends in [`Notice::Left`] when the leave has spread, or at once in a pool of one.
    Leave,
    /// Sets the network coordinate of a member from an external measurement. Has no reply.
    SetCoordinate { name: String, coordinate: Coordinate },
    /// Ends in [`Notice::ForceLeaveEnded`]. `unresponsive`: the member did not answer a ping just now, so it counts as
    /// failed although no probe has found that yet.
    ForceLeave { id: OperationId, name: String, prune: bool, unresponsive: bool },
    /// Fires a user event. Ends in [`Notice::FireEventEnded`] at once.
    FireEvent { id: OperationId, name: String, payload: Vec<u8>, coalesce: bool },
    /// Sends a query. Ends in [`Notice::QueryEnded`] after its timeout, or at once when it is refused.
    Query { id: OperationId, params: QueryParams },
    /// Responds to a query that came as a notice. Has no reply.
    Respond { reply: ReplyTo, payload: Vec<u8> },
    /// Sends one packet to a Quorate agent, which gets it as [`Notice::Direct`]. Has no reply.
    SendDirect { to: SocketAddr, payload: Vec<u8> },
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Packet {
    pub to: SocketAddr,
    pub bytes: Vec<u8>,
}

/// Opens a stream, sends a message and waits for the response.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Dial {
    pub id: DialId,
    pub to: SocketAddr,
    pub bytes: Vec<u8>,
    /// The time limit for connecting and the response together.
    pub limit: Duration,
}

/// The response on a stream that a peer opened. The stream is closed afterwards.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Reply {
    pub stream: StreamId,
    /// The encoded response. If it is empty, the stream is closed without one.
    pub bytes: Vec<u8>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ForceLeaveRefusal {
    /// No member has this name. Nothing changed.
    #[error("no member of that name")]
    Unknown,
    /// The member is alive, so nothing changed. Consul, in contrast, accepts the operation, and the member can then get
    /// stuck in the status `leaving`.
    #[error("the member is alive")]
    Alive,
}

/// Results and events, in the order in which they happened.
#[derive(Clone, Debug, PartialEq)]
pub enum Notice {
    /// A member has changed. The event is never `Present`.
    Member(MemberEvent),
    JoinEnded {
        id: OperationId,
        outcome: Result<(), PushPullError>,
    },
    PingAnswered {
        id: OperationId,
    },
    ForceLeaveEnded {
        id: OperationId,
        outcome: Result<(), ForceLeaveRefusal>,
    },
    FireEventEnded {
        id: OperationId,
        outcome: Result<(), FireEventRefusal>,
    },
    QueryEnded {
        id: OperationId,
        outcome: Result<QueryResult, QueryRefusal>,
    },
    /// A new user event, our own included.
    UserEvent(UserEvent),
    /// A query that matches this node and that the state machine does not answer itself.
    Query(ReceivedQuery),
    /// The payload of an [`Operation::SendDirect`].
    Direct(Vec<u8>),
    /// A query about the encryption keys. Answer it with [`Operation::Respond`].
    KeyRequest {
        action: KeyAction,
        key: Vec<u8>,
        reply: ReplyTo,
    },
    /// Another node has our name, and the majority voted for it.
    NameConflictLost {
        matching: usize,
        responses: usize,
        /// Whether the other node also has our node ID, so that one data directory is a copy of the other.
        is_copy: bool,
    },
    StartOver(identity::StartOver),
    /// Our leave has spread; the driver may stop.
    Left,
    Log(LogEvent),
}

/// An event that is only logged.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum LogEvent {
    ProbeFailed {
        name: Name,
    },
    /// Only the TCP fallback ping was answered, so UDP packets are lost.
    OnlyTcpReachable {
        name: Name,
    },
    SuspicionTimedOut {
        name: Name,
        confirmations: u32,
    },
    SuspectRefuted {
        from: String,
    },
    DeadRefuted {
        from: String,
    },
    AliveRefuted {
        name: Name,
    },
    LeaveIntentRefuted,
    NameConflict {
        name: Name,
        /// Address of the listed member. An ID is empty when the member has none.
        ours: SocketAddr,
        ours_id: String,
        theirs: SocketAddr,
        theirs_id: String,
        is_us: bool,
    },
    /// Result of the vote about our own name: `matching` of `responses` members know it by our address.
    ConflictVoteEnded {
        matching: usize,
        responses: usize,
        lost: bool,
    },
    OldEvent {
        name: Name,
        ltime: u64,
        now: u64,
    },
    OldQuery {
        name: Name,
        ltime: u64,
        now: u64,
    },
    /// A filter that cannot be decoded. The query is treated as not matching.
    InvalidFilter {
        query: Name,
    },
    /// A query with serf's prefix that this version does not know.
    UnknownInternalQuery {
        name: Name,
    },
    PushPullStarted {
        with: SocketAddr,
    },
    /// The state that a peer sent in a push/pull was not merged.
    MergeRejected {
        from: SocketAddr,
        reason: PushPullError,
    },
    PushPullFailed {
        with: SocketAddr,
        reason: String,
    },
    Reconnecting {
        name: Name,
        address: SocketAddr,
    },
    MisdirectedPing {
        meant_for: String,
        from: SocketAddr,
    },
    /// A failed member still probes, and not from the address that it advertises.
    PingFromOtherAddress {
        name: Name,
        advertised: SocketAddr,
        from: SocketAddr,
    },
    /// The member's address is in no permitted network.
    AddressRejected {
        name: Name,
        address: IpAddr,
    },
    /// An alive message came from an address in no permitted network.
    SenderRejected {
        from: SocketAddr,
    },
    /// A server of another cluster is kept out of the pool.
    Stranger {
        name: Name,
        address: SocketAddr,
        reason: String,
    },
    /// The admission policy keeps this member out of the pool.
    Rejected {
        name: Name,
        reason: admission::Rejection,
    },
}

/// Everything to carry out. The driver drains it after every call.
#[derive(Debug, Default)]
pub struct Output {
    pub packets: Vec<Packet>,
    pub dials: Vec<Dial>,
    pub replies: Vec<Reply>,
    pub notices: Vec<Notice>,
    /// The result of [`Swim::members`] changed.
    pub members_changed: bool,
}

/// Totals since the start, mostly of dropped input.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Counters {
    /// Packets and streams that could not be decoded.
    pub malformed: u64,
    /// Broadcasts dropped because the queue was full.
    pub broadcasts_dropped: u64,
    /// Input that was dropped because of a limit, and responses from nodes outside the pool.
    pub refused: u64,
    /// Push/pull states that were rejected as a whole.
    pub merges_rejected: u64,
    /// Alive messages of members without a common protocol version.
    pub incompatible: u64,
    /// Network coordinates outside the valid range.
    pub coordinates_rejected: u64,
    /// Alive messages that the admission policy rejected; repeated ones count again.
    pub members_rejected: u64,
    /// The part of `members_rejected` that concerns servers of other clusters.
    pub strangers_refused: u64,
    /// New user events and queries.
    pub events: u64,
    pub queries: u64,
    /// Query responses relayed for others.
    pub responses_relayed: u64,
    /// Reported conflicts about a name.
    pub name_conflicts: u64,
}

/// Statistics as serf's `stats` command reports them.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Stats {
    /// Lifeguard's local health: 0 is healthy, 7 the worst.
    pub health_score: u8,
    /// Lamport times of intents, user events and queries.
    pub member_time: u64,
    pub event_time: u64,
    pub query_time: u64,
    /// Broadcasts that are still to be sent.
    pub membership_queue: usize,
    pub intent_queue: usize,
    pub event_queue: usize,
    pub query_queue: usize,
    /// Grows when a network coordinate changes; at least 1.
    pub coordinate_index: u64,
    /// How often our own coordinate became invalid and was reset.
    pub coordinate_resets: u64,
    pub counters: Counters,
}

/// One pool from the view of one member.
#[derive(Debug)]
pub struct Swim {
    config: Config,
    me: Name,
    admission: admission::AdmissionControl,
    /// The other listed servers of this datacenter, by name.
    servers: BTreeMap<Name, cluster::Server>,
    choice: identity::choice::ClusterChoice,
    strangers: stranger_review::Strangers,
    /// This server's report to those that ping it over TCP. The caller keeps it current.
    pub standing: identity::Standing,
    liveness_checks: liveness_check::LivenessChecks,
    /// The origin of the current input.
    source: Source,
    /// All members that serf lists, ourselves included.
    members: OrdMap<Name, Member>,
    /// All members that SWIM knows, ourselves included, in probe order.
    probe_order: Vector<Name>,
    /// Number of dead and left members in `probe_order`, and of failed ones in `members`.
    dead_or_left: usize,
    failed: usize,
    last_death: Option<Moment>,
    incarnation: u32,
    last_seq: u32,
    rng: SmallRng,
    deadlines: Deadlines,
    broadcasts: broadcast::BroadcastQueue,
    awareness: awareness::Awareness,
    probe: probe::Probe,
    indirect_pings: indirect_probe::IndirectPings,
    test_pings: test_ping::TestPings,
    member_clock: lamport::Lamport,
    event_clock: lamport::Lamport,
    query_clock: lamport::Lamport,
    pending_intents: intent::PendingIntents,
    recent_events: dedup::DedupBuffer<user_event::EventContent>,
    queries: query::Queries,
    name_conflicts: name_conflict::NameConflicts,
    leave_phase: leave::LeavePhase,
    dials: BTreeMap<DialId, push_pull::DialPurpose>,
    last_dial: DialId,
    /// The failed member to which we last tried to reconnect.
    last_reconnect: Option<Name>,
    last_gossip: Option<Moment>,
    /// Index in `probe_order` of the last gossip target.
    last_gossip_target: usize,
    vivaldi: coordinate::Vivaldi,
    counters: Counters,
}

impl Swim {
    /// Starts as the only member of the pool. `out` gets our own join.
    pub fn new(config: Config, now: Moment, seed: u64, out: &mut Output) -> Self {
        let mut swim = Self::empty(config, seed);
        let me = Name::clone(&swim.me);
        let meta = member::to_meta(&swim.config.tags);
        let ourselves =
            Alive { incarnation: 1, node: &me, address: swim.config.address, meta: &meta, versions: VERSIONS };
        swim.add_member(now, &ourselves, out);
        swim
    }

    /// Starts as a member that `other` already lists, and with the members that `other` knows. The two instances share
    /// the members' records, so that a simulation can run pools of thousands without keeping a hundred million records.
    pub fn with_members_of(other: &Self, config: Config, now: Moment, seed: u64) -> Self {
        let mut swim = Self {
            members: other.members.clone(),
            probe_order: other.probe_order.clone(),
            dead_or_left: other.dead_or_left,
            failed: other.failed,
            last_death: other.last_death,
            ..Self::empty(config, seed)
        };
        if let Some(us) = swim.members.get(&swim.me) {
            swim.incarnation = us.incarnation;
        }
        swim.last_gossip_target = swim.random_below(swim.probe_order.len());
        swim.probe.start_at(swim.last_gossip_target);
        swim.schedule_timers(now, &mut Output::default());
        swim
    }

    fn empty(config: Config, seed: u64) -> Self {
        Self {
            me: Name::from(config.name.as_str()),
            admission: admission::AdmissionControl::default(),
            servers: BTreeMap::new(),
            choice: identity::choice::ClusterChoice::default(),
            strangers: stranger_review::Strangers::default(),
            standing: identity::Standing::default(),
            liveness_checks: liveness_check::LivenessChecks::default(),
            source: Source::Own,
            members: OrdMap::new(),
            probe_order: Vector::new(),
            dead_or_left: 0,
            failed: 0,
            last_death: None,
            incarnation: 1,
            last_seq: 0,
            rng: SmallRng::seed_from_u64(seed),
            deadlines: Deadlines::default(),
            broadcasts: broadcast::BroadcastQueue::default(),
            awareness: awareness::Awareness::new(config.timing.awareness_multiplier_max),
            probe: probe::Probe::default(),
            indirect_pings: indirect_probe::IndirectPings::default(),
            test_pings: test_ping::TestPings::default(),
            member_clock: lamport::Lamport::new(),
            event_clock: lamport::Lamport::new(),
            query_clock: lamport::Lamport::new(),
            pending_intents: intent::PendingIntents::default(),
            recent_events: user_event::new_buffer(),
            queries: query::Queries::new(),
            name_conflicts: name_conflict::NameConflicts::default(),
            leave_phase: leave::LeavePhase::NotLeaving,
            dials: BTreeMap::new(),
            last_dial: 0,
            last_reconnect: None,
            last_gossip: None,
            last_gossip_target: 0,
            vivaldi: coordinate::Vivaldi::default(),
            counters: Counters::default(),
            config,
        }
    }

    /// Restores the Lamport times from before a restart, so that new intents and events are newer than the old ones.
    /// Call it before the first input.
    pub fn restore_clocks(&mut self, member: u64, event: u64, query: u64) {
        self.member_clock.witness(member);
        self.event_clock.witness(event);
        self.query_clock.witness(query);
        // Do not deliver events and queries from before the restart again.
        self.recent_events.min_time = event.saturating_add(1);
        self.queries.recent_ids.min_time = query.saturating_add(1);
    }

    /// Handles one input and appends the consequences to `out`. Timers that are due fire first.
    pub fn handle(&mut self, now: Moment, input: Input<'_>, out: &mut Output) {
        self.run_due_timers(now, out);
        self.source = match input {
            Input::Packet { .. } => Source::Gossip,
            Input::StreamRequest { .. } | Input::DialAnswered { .. } => Source::PushPull,
            Input::Wake | Input::DialFailed { .. } | Input::Operation(_) => Source::Own,
        };
        match input {
            Input::Wake => {}
            Input::Packet { from, bytes } => self.on_packet(now, from, bytes, out),
            Input::StreamRequest { stream, from, bytes } => self.on_stream_request(now, stream, from, bytes, None, out),
            Input::DialAnswered { dial, bytes } => self.on_dial_response(now, dial, bytes, out),
            Input::DialFailed { dial, reason, refused } => self.on_dial_failure(now, dial, reason, refused, out),
            Input::Operation(Operation::Join { id, to, cause }) => self.start_join(Join { id, to, cause }, out),
            Input::Operation(Operation::AnnounceCluster(id)) => self.announce_cluster(id, out),
            Input::Operation(Operation::EndJoinRound { addresses, have_all_answered }) => {
                let own = self.is_server().then_some(self.config.address);
                self.choice.join_addresses.keep(&addresses, own);
                if have_all_answered {
                    self.deadlines.disarm(&Timer::Search);
                }
            }
            Input::Operation(Operation::SetCoordinate { name, coordinate }) => self.set_coordinate(&name, coordinate),
            Input::Operation(Operation::Ping { id, name }) => self.send_test_ping(id, &name, out),
            Input::Operation(Operation::SendDirect { to, payload }) => dissemination::send_direct(to, &payload, out),
            Input::Operation(Operation::Leave) => self.start_leave(now, out),
            Input::Operation(Operation::ForceLeave { id, name, prune, unresponsive }) => {
                if unresponsive {
                    self.declare_unresponsive(now, &name, out);
                }
                let outcome = self.force_leave(now, &name, prune, out);
                out.notices.push(Notice::ForceLeaveEnded { id, outcome });
            }
            Input::Operation(Operation::FireEvent { id, name, payload, coalesce }) => {
                let outcome = self.fire_event(&name, &payload, coalesce, out);
                out.notices.push(Notice::FireEventEnded { id, outcome });
            }
            Input::Operation(Operation::Query { id, params }) => {
                if let Err(refusal) = self.start_query(now, QueryPurpose::Operation(id), &params, out) {
                    out.notices.push(Notice::QueryEnded { id, outcome: Err(refusal) });
                }
            }
            Input::Operation(Operation::Respond { reply, payload }) => {
                self.respond(now, &reply, 0, &payload, out);
            }
        }
        self.review_servers(now, out);
        self.schedule_timers(now, out);
        if cfg!(debug_assertions) {
            self.assert_invariants();
        }
    }

    /// When the next [`Input::Wake`] is due; none while no timer is armed.
    pub fn next_deadline(&self) -> Option<Moment> {
        self.deadlines.next()
    }

    pub fn member(&self, name: &str) -> Option<&Member> {
        self.members.get(name)
    }

    /// Every listed member, ordered by name.
    pub fn members(&self) -> impl Iterator<Item = &Member> {
        self.members.values()
    }

    pub fn member_states(&self) -> Vec<MemberState> {
        self.members
            .values()
            .filter(|member| !member.is_hidden)
            .map(|member| member.to_state(self.config.pool))
            .collect()
    }

    /// The number of messages that could not be decoded.
    pub fn malformed(&self) -> u64 {
        self.counters.malformed
    }

    pub fn stats(&self) -> Stats {
        let pending = |class| self.broadcasts.pending(class);
        Stats {
            health_score: self.awareness.score(),
            member_time: self.member_clock.now(),
            event_time: self.event_clock.now(),
            query_time: self.query_clock.now(),
            membership_queue: pending(broadcast::BroadcastClass::Membership),
            intent_queue: pending(broadcast::BroadcastClass::Intent),
            event_queue: pending(broadcast::BroadcastClass::Event),
            query_queue: pending(broadcast::BroadcastClass::Query),
            coordinate_index: self.vivaldi.index,
            coordinate_resets: self.vivaldi.resets,
            counters: Counters {
                broadcasts_dropped: self.broadcasts.dropped,
                coordinates_rejected: self.vivaldi.rejected,
                refused: self.counters.refused + self.pending_intents.refused,
                ..self.counters
            },
        }
    }

    fn run_due_timers(&mut self, now: Moment, out: &mut Output) {
        self.source = Source::Own;
        while let Some(timer) = self.deadlines.pop(now) {
            match timer {
                Timer::Probe => self.advance_probe(now, out),
                Timer::Reminder(name) => self.remind_suspect(now, name, out),
                Timer::Gossip => self.gossip(now, out),
                Timer::PushPull => self.start_push_pull(now, out),
                Timer::Suspicion(name) => self.suspicion_timed_out(now, &name, out),
                Timer::LeaveIntent(name) => self.leave_intent_expired(&name, out),
                Timer::IndirectPing(seq) => self.indirect_ping_expired(seq, out),
                Timer::LivenessCheck(id) => self.finish_liveness_check(now, id, out),
                Timer::Reap => self.reap(now, out),
                Timer::Reconnect => self.reconnect(out),
                // The review at the end of this input finds that the timer has expired.
                Timer::Search | Timer::Review => {}
                Timer::Leave => self.advance_leave(now, out),
                Timer::Query(ltime) => self.finish_query(now, ltime, out),
            }
            self.schedule_timers(now, out);
        }
    }
}
