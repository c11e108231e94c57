//! The task that owns a pool's state machine. Everything that happens becomes an [`Input`]; the [`Output`] is
//! carried out in the order packets, dials, replies, notices.
//!
//! Requests and stream results wait for room in their queues. Member events are dropped and counted when their
//! reader is slow: the watch of members always has the current state.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use agent_runtime::clock;
use agent_runtime::sockets::Listeners;
use agent_runtime::tasks::Tasks;
use agent_swim::codec::kind;
use agent_swim::identity::{Identity, StartOver};
use agent_swim::key_query::KeyAction;
use agent_swim::query::ReplyTo;
use agent_swim::{Input, Notice, Operation, Output, Packet, Reply, Stats, StreamId, Swim};
use shared_events::{MemberEvent, MemberState};
use tokio::sync::{broadcast, mpsc, oneshot, watch};
use tokio::time::sleep;

use super::decrypt_failures::DecryptFailureLog;
use super::keyring::Keyring;
use super::keys::KeyOperations;
use super::log_lines::{self, Scope};
use super::request::{PendingReplies, PoolCoordinates, Request};
use super::serf_events::{SerfEvent, SerfEventSender};
use super::sockets::UdpSockets;
use super::streams::{StreamContext, StreamEvent, listen, run_dial};
use super::tcp::{INVALID_MESSAGE, LABELLED_MESSAGE};
use super::traffic::{LABELLED, Traffic};

const STREAM_EVENTS_MAX: usize = 256;
/// The longest UDP packet.
const PACKET_READ_MAX: usize = 65_536;
/// Packets handled in a row before other inputs get a turn.
const PACKETS_PER_TURN: usize = 64;

/// A pool with bound sockets and a new state machine.
pub(super) struct DriverParts {
    pub(super) swim: Swim,
    /// Output of [`Swim::new`].
    pub(super) initial_output: Output,
    pub(super) scope: Scope,
    pub(super) has_state: Arc<AtomicBool>,
    pub(super) keyring: Arc<Keyring>,
    pub(super) key_operations: KeyOperations,
    pub(super) serf_events: SerfEventSender,
    pub(super) udp: UdpSockets,
    pub(super) listeners: Listeners,
    pub(super) local: IpAddr,
    pub(super) members: watch::Sender<Arc<Vec<MemberState>>>,
    pub(super) identity: watch::Sender<Identity>,
    pub(super) stats: watch::Sender<Stats>,
    pub(super) member_events: mpsc::Sender<MemberEvent>,
    pub(super) start_over: watch::Sender<Option<StartOver>>,
    pub(super) direct: broadcast::Sender<Vec<u8>>,
    pub(super) standing: Option<super::StandingSource>,
    pub(super) requests: mpsc::Receiver<Request>,
}

pub(super) struct Driver {
    swim: Swim,
    scope: Scope,
    keyring: Arc<Keyring>,
    key_operations: Arc<KeyOperations>,
    serf_events: SerfEventSender,
    udp: UdpSockets,
    members: watch::Sender<Arc<Vec<MemberState>>>,
    identity: watch::Sender<Identity>,
    stats: watch::Sender<Stats>,
    member_events: mpsc::Sender<MemberEvent>,
    member_events_dropped: u64,
    start_over: watch::Sender<Option<StartOver>>,
    direct: broadcast::Sender<Vec<u8>>,
    standing: Option<super::StandingSource>,
    tasks: Tasks,
    pending_replies: PendingReplies,
    /// Replies to streams that peers opened.
    stream_replies: BTreeMap<StreamId, oneshot::Sender<Vec<u8>>>,
    stream_events: mpsc::Sender<StreamEvent>,
    /// The address that the sockets are bound to.
    local: IpAddr,
    has_left: bool,
    /// This agent is a server with Raft state.
    has_state: Arc<AtomicBool>,
    traffic: Traffic,
    decrypt_failures: Arc<DecryptFailureLog>,
}

impl Driver {
    /// Starts the pool's task. The initial output is carried out before this returns, so that our own join is the first
    /// line of the pool's log.
    pub(super) async fn start(parts: DriverParts, tasks: &Tasks) {
        let (stream_events, received_events) = mpsc::channel(STREAM_EVENTS_MAX);
        let traffic = Traffic::new(parts.scope.pool());
        let decrypt_failures = Arc::new(DecryptFailureLog::new(parts.scope));
        let context = StreamContext {
            scope: parts.scope,
            keyring: Arc::clone(&parts.keyring),
            traffic: traffic.clone(),
            decrypt_failures: Arc::clone(&decrypt_failures),
            events: stream_events.clone(),
        };
        tasks.spawn("gossip-listen", listen(parts.listeners, context, tasks.clone()));
        let mut driver = Self {
            local: parts.local,
            swim: parts.swim,
            scope: parts.scope,
            keyring: parts.keyring,
            key_operations: Arc::new(parts.key_operations),
            serf_events: parts.serf_events,
            udp: parts.udp,
            members: parts.members,
            identity: parts.identity,
            stats: parts.stats,
            member_events: parts.member_events,
            member_events_dropped: 0,
            start_over: parts.start_over,
            standing: parts.standing,
            direct: parts.direct,
            tasks: tasks.clone(),
            pending_replies: PendingReplies::default(),
            stream_replies: BTreeMap::new(),
            stream_events,
            has_left: false,
            has_state: parts.has_state,
            traffic,
            decrypt_failures,
        };
        let mut initial_output = parts.initial_output;
        driver.perform(&mut initial_output).await;
        tasks.spawn("gossip", driver.run(parts.requests, received_events));
    }

    async fn run(mut self, mut requests: mpsc::Receiver<Request>, mut stream_events: mpsc::Receiver<StreamEvent>) {
        let token = self.tasks.token();
        let mut packet = vec![0; PACKET_READ_MAX];
        let mut out = Output::default();
        loop {
            let deadline = self.swim.next_deadline();
            let wait = deadline.map_or(Duration::MAX, |at| at.since(clock::now()));
            tokio::select! {
                () = token.cancelled() => break,
                ready = self.udp.readable() => match ready {
                    Ok(()) => self.receive_packets(&mut packet, &mut out),
                    // The socket is unusable, and without it this agent cannot stay in the pool.
                    Err(error) => {
                        self.tasks.fail(format!("gossip socket: {error}"));
                        break;
                    }
                },
                Some(event) = stream_events.recv() => self.on_stream_event(event, &mut out),
                Some(request) = requests.recv() => self.on_request(request, &mut out),
                () = sleep(wait), if deadline.is_some() => self.swim.handle(clock::now(), Input::Wake, &mut out),
            }
            self.perform(&mut out).await;
            self.update_standing();
        }
        super::conditions::note_strangers(&self.identity.borrow().strangers, &BTreeMap::new());
        if !self.has_left {
            log_lines::stopped_without_leave(self.scope);
        }
    }

    fn receive_packets(&mut self, buffer: &mut [u8], out: &mut Output) {
        for _ in 0..PACKETS_PER_TURN {
            let Some((length, from)) = self.udp.try_recv_from(buffer) else { return };
            self.traffic.udp_received.increment(length as u64);
            if buffer[..length].first() == Some(&kind::LABEL) {
                metrics::counter!(LABELLED).increment(1);
                log_lines::invalid_message(self.scope, from, LABELLED_MESSAGE);
                continue;
            }
            let opened = match self.keyring.open_packet(&buffer[..length]) {
                Ok(opened) => opened,
                Err(error) => {
                    self.decrypt_failures.packet(from, error);
                    continue;
                }
            };
            let bytes = opened.as_deref().unwrap_or(&buffer[..length]);
            let malformed_before = self.swim.malformed();
            self.swim.handle(clock::now(), Input::Packet { from, bytes }, out);
            if self.swim.malformed() > malformed_before {
                log_lines::invalid_message(self.scope, from, INVALID_MESSAGE);
            }
        }
    }

    fn update_standing(&mut self) {
        self.swim.standing = self.standing.as_ref().map(|standing| standing()).unwrap_or_default();
    }

    fn on_stream_event(&mut self, event: StreamEvent, out: &mut Output) {
        let now = clock::now();
        match event {
            StreamEvent::Request { stream, from, received, reply } => {
                self.stream_replies.insert(stream, reply);
                self.update_standing();
                self.swim.handle(now, Input::StreamRequest { stream, from, bytes: &received.bytes }, out);
            }
            StreamEvent::DialAnswered { dial, received } => {
                self.swim.handle(now, Input::DialAnswered { dial, bytes: &received.bytes }, out);
            }
            StreamEvent::DialFailed { dial, reason, refused } => {
                self.swim.handle(now, Input::DialFailed { dial, reason, refused }, out);
            }
            StreamEvent::KeysChanged { reply, payload } => {
                self.swim.handle(now, Input::Operation(Operation::Respond { reply, payload }), out);
            }
        }
    }

    fn on_request(&mut self, request: Request, out: &mut Output) {
        let swim = &self.swim;
        if let Some(operation) = self.pending_replies.start(request, || coordinates(swim)) {
            self.swim.handle(clock::now(), Input::Operation(operation), out);
        }
    }

    async fn perform(&mut self, out: &mut Output) {
        for Packet { to, bytes } in out.packets.drain(..) {
            let sealed = self.keyring.encrypt_packet(bytes);
            // A packet that cannot be sent counts as lost.
            if let Ok(sent) = self.udp.send_to(&sealed, to).await {
                self.traffic.udp_sent.increment(sent as u64);
            }
        }
        for dial in out.dials.drain(..) {
            let events = self.stream_events.clone();
            let keyring = Arc::clone(&self.keyring);
            let token = self.tasks.token();
            let local = self.local;
            let traffic = self.traffic.clone();
            self.tasks.spawn("gossip-dial", async move {
                tokio::select! {
                    () = token.cancelled() => {}
                    () = run_dial(local, dial, &keyring, &traffic, events) => {}
                }
            });
        }
        for Reply { stream, bytes } in out.replies.drain(..) {
            if let Some(reply) = self.stream_replies.remove(&stream) {
                // An error is ignored: it means that the stream has timed out.
                let _ = reply.send(bytes);
            }
        }
        // Log before publishing the members: readers of the members log what they do about them.
        for notice in &out.notices {
            log_lines::notice(self.scope, notice);
            super::conditions::note(notice, &self.swim);
        }
        self.publish(self.swim.identity());
        if std::mem::take(&mut out.members_changed) {
            self.members.send_replace(Arc::new(self.swim.member_states()));
        }
        let stats = self.swim.stats();
        self.stats.send_if_modified(|known| std::mem::replace(known, stats) != stats);
        for notice in out.notices.drain(..) {
            self.dispatch(notice);
        }
    }

    fn publish(&self, identity: Identity) {
        if *self.identity.borrow() != identity {
            super::conditions::note_strangers(&self.identity.borrow().strangers, &identity.strangers);
            self.identity.send_replace(identity);
        }
    }

    fn dispatch(&mut self, notice: Notice) {
        match notice {
            Notice::Member(event) => {
                if self.member_events.try_send(event).is_err() && !self.member_events.is_closed() {
                    self.member_events_dropped += 1;
                    log_lines::member_events_dropped(self.scope, self.member_events_dropped);
                }
            }
            Notice::UserEvent(event) => self.serf_events.send(SerfEvent::User(event)),
            Notice::Query(query) => self.serf_events.send(SerfEvent::Query(query)),
            // An error is ignored: it means that nobody reads direct messages, as in the WAN pool.
            Notice::Direct(payload) => drop(self.direct.send(payload)),
            Notice::KeyRequest { action, key, reply } => self.change_keys(action, key, reply),
            Notice::StartOver(request) => drop(self.start_over.send_replace(Some(request))),
            // A server with Raft state keeps running after a lost vote on its name: Raft knows servers by their IDs,
            // and may need this one for its quorum.
            Notice::NameConflictLost { .. } if self.has_state.load(Ordering::Relaxed) => tracing::error!(
                target: "agent.server",
                "another node has this server's name, and the pool voted for that one; this server has Raft state and \
                 keeps running: stop or rename one of them"
            ),
            Notice::NameConflictLost { matching, responses, is_copy } => {
                let (identity, fix) = if is_copy {
                    (
                        "name and node ID",
                        "the data directory is a copy of that node's: move its contents aside and give this node \
                         another name, so that it joins as a new node",
                    )
                } else {
                    ("name", "give this node another name")
                };
                // Stop without leaving the pool: a leave would mark the other node with the same name as left.
                self.tasks.fail(format!(
                    "another node has the same {identity}, and only {matching} of {responses} members voted for this \
                     one; {fix}"
                ));
            }
            notice => {
                self.has_left |= notice == Notice::Left;
                self.pending_replies.finish(notice);
            }
        }
    }

    /// Carries out a key query in a task of its own, because it writes the keyring file.
    fn change_keys(&self, action: KeyAction, key: Vec<u8>, reply: ReplyTo) {
        let key_operations = Arc::clone(&self.key_operations);
        let events = self.stream_events.clone();
        self.tasks.spawn("gossip-keys", async move {
            let handled = tokio::task::spawn_blocking(move || key_operations.handle(action, &key)).await;
            // Fails only when the runtime shuts down.
            let Ok(answer) = handled else { return };
            // An error is ignored: it means that the pool's task has ended.
            let _ = events.send(StreamEvent::KeysChanged { reply, payload: answer.to_bytes() }).await;
        });
    }
}

fn coordinates(swim: &Swim) -> PoolCoordinates {
    PoolCoordinates {
        index: swim.stats().coordinate_index,
        own: swim.coordinate(),
        members: swim.coordinates().map(|(name, coordinate)| (name.to_string(), coordinate)).collect(),
    }
}
