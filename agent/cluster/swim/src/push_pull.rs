//! Push/pull: two members exchange their whole state over a stream, and both merge it.
//!
//! A join does so with a given address, anti-entropy with a random member at intervals. A member that is dead in the
//! peer's state becomes suspect in ours, so that it can refute.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::time::Duration;

use shared_events::MemberStatus;
use shared_time::Moment;

use super::admission::{Exchange, Rejection};
use super::codec::{Accusation, Alive, Message, State};
use super::deadlines::Timer;
use super::join::{self, Join};
use super::liveness_check::{Asked, Deferred, Liveness, PingResponse};
use super::name::Name;
use super::serf_codec::{Intent, SerfState};
use super::stream::{self, PushPull, StreamMessage};
use super::{Dial, DialId, LogEvent, Notice, OperationId, Output, Reply, StreamId, Swim, protocol_versions};

/// Limit on streams that we have open.
const DIALS_MAX: usize = 256;

/// The reason for an open stream.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum DialPurpose {
    Preflight(Join),
    Join {
        id: OperationId,
    },
    PushPull {
        with: SocketAddr,
    },
    Reconnect,
    /// TCP fallback of a probe.
    Ping {
        seq: u32,
    },
    LivenessCheck {
        seq: u32,
    },
}

/// Why no state was merged with a peer.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum PushPullError {
    #[error("too many streams are open")]
    Busy,
    /// The driver's text for a failed connection.
    #[error("{0}")]
    Stream(String),
    #[error("remote error: {0}")]
    Remote(String),
    /// The peer has refused the preflight, as a client of another cluster does.
    #[error("remote error: {0}")]
    Preflight(String),
    #[error("the response is not a push/pull state")]
    Malformed,
    #[error(transparent)]
    Rejected(#[from] Rejection),
    #[error(transparent)]
    Incompatible(#[from] protocol_versions::Incompatible),
}

impl Swim {
    pub(super) fn start_push_pull(&mut self, now: Moment, out: &mut Output) {
        self.deadlines.arm(Timer::PushPull, now + self.config.timing.push_pull_interval_for(self.live_count()));
        let Some(name) = self.random_members(1, |member| member.state == State::Alive).pop() else { return };
        self.push_pull_with(&name, out);
    }

    pub(super) fn push_pull_with(&mut self, name: &str, out: &mut Output) {
        let is_idle = |with: &SocketAddr| !self.dials.values().any(|it| *it == DialPurpose::PushPull { with: *with });
        let Some(with) = self.members.get(name).map(|member| member.address).filter(is_idle) else { return };
        out.notices.push(Notice::Log(LogEvent::PushPullStarted { with }));
        self.dial_push_pull(with, false, DialPurpose::PushPull { with }, out);
    }

    /// Opens a stream for a push/pull. Returns false if too many streams are open.
    pub(super) fn dial_push_pull(
        &mut self,
        to: SocketAddr,
        join: bool,
        purpose: DialPurpose,
        out: &mut Output,
    ) -> bool {
        let bytes = self.local_state(join);
        self.dial(to, bytes, self.config.timing.tcp_timeout, purpose, out)
    }

    pub(super) fn dial(
        &mut self,
        to: SocketAddr,
        bytes: Vec<u8>,
        limit: Duration,
        purpose: DialPurpose,
        out: &mut Output,
    ) -> bool {
        if self.dials.len() >= DIALS_MAX {
            self.counters.refused += 1;
            return false;
        }
        self.last_dial += 1;
        self.dials.insert(self.last_dial, purpose);
        out.dials.push(Dial { id: self.last_dial, to, bytes, limit });
        true
    }

    pub(super) fn local_state(&self, join: bool) -> Vec<u8> {
        let known: Vec<_> = self
            .members
            .values()
            .filter(|member| !member.is_tombstone)
            .filter(|member| join || member.name != self.me || !self.withholds_name())
            // A hidden server of another cluster is sent as dead: no peer adds a dead member, and the server can still
            // refute the record once its data directory has been emptied.
            .map(|member| (member.to_alive(), if member.is_hidden { State::Dead } else { member.state }))
            .collect();
        stream::push_pull(join, known.into_iter(), &self.serf_state().to_bytes())
    }

    fn serf_state(&self) -> SerfState {
        SerfState {
            ltime: self.member_clock.now(),
            status_ltimes: self.members.values().map(|m| (Name::clone(&m.name), m.status_ltime)).collect(),
            left: self
                .members
                .values()
                .filter(|m| m.status == MemberStatus::Left)
                .map(|m| Name::clone(&m.name))
                .collect(),
            event_ltime: self.event_clock.now(),
            query_ltime: self.query_clock.now(),
            events: self.recent_events(),
        }
    }

    /// Answers a message on a stream that a peer opened. `liveness` is set when the message has waited for a check.
    pub(super) fn on_stream_request(
        &mut self,
        now: Moment,
        stream: StreamId,
        from: SocketAddr,
        bytes: &[u8],
        liveness: Option<&Liveness>,
        out: &mut Output,
    ) {
        let reply = match StreamMessage::read(bytes) {
            Ok(StreamMessage::PushPull(theirs)) => {
                let exchange = join::classify_request(&theirs);
                let disputed = self.disputed_agents(now, &theirs.members, exchange, liveness);
                if self.may_check_liveness(&disputed) {
                    let deferred = Deferred::StreamRequest { stream, from, bytes: bytes.to_vec() };
                    return self.check_liveness(now, disputed, deferred, out);
                }
                let outcome = self.check_merge(now, &theirs.members, exchange, liveness, out);
                match exchange {
                    Exchange::TheirPreflight { .. } => self.answer_preflight(outcome),
                    _ => self.answer_push_pull(now, from, &theirs, outcome, out),
                }
            }
            Ok(StreamMessage::Bare(Message::Ping(ping))) => {
                // On a host with several addresses, an agent may ping itself when it asks for its predecessor.
                let is_from_us = ping.source.is_some_and(|source| source.address == self.config.address);
                if !is_from_us && (ping.node.is_empty() || ping.node == &*self.me) {
                    // memberlist ignores the payload of this ack. A liveness check reads it.
                    Message::Ack { seq: ping.seq, payload: &self.liveness_answer() }.to_bytes()
                } else {
                    // A ping for another node gets an error. memberlist just closes the stream, which a liveness check
                    // could not tell from a broken one.
                    stream::error("the ping is for another node")
                }
            }
            Ok(StreamMessage::User(body)) => {
                self.on_serf_message(now, body, out);
                Vec::new()
            }
            Ok(_) | Err(_) => {
                self.counters.malformed += 1;
                Vec::new()
            }
        };
        out.replies.push(Reply { stream, bytes: reply });
    }

    /// Merges the peer's state if the `outcome` of its check permits that, and returns ours.
    fn answer_push_pull(
        &mut self,
        now: Moment,
        from: SocketAddr,
        theirs: &PushPull<'_>,
        outcome: Result<(), Rejection>,
        out: &mut Output,
    ) -> Vec<u8> {
        if let Err(
            stranger @ (Rejection::ForeignServer { .. }
            | Rejection::OtherCluster(_)
            | Rejection::OutOfReach { .. }
            | Rejection::TooOld { .. }),
        ) = &outcome
        {
            // A joiner from another cluster gets an error instead of our state, since it would treat our servers as its
            // own.
            let is_refused = theirs.join && !self.choice.may_follow_soon();
            return if is_refused { stream::error(&stranger.to_string()) } else { self.local_state(false) };
        }
        // Consul: a rejected peer gets our state nevertheless, and finds the reason by its own checks.
        let ours = self.local_state(false);
        let merged = outcome.map_err(PushPullError::from).and_then(|()| self.merge(now, theirs, false, out));
        if let Err(reason) = merged {
            out.notices.push(Notice::Log(LogEvent::MergeRejected { from, reason }));
        }
        ours
    }

    /// Handles the response on a stream that we opened.
    pub(super) fn on_dial_response(&mut self, now: Moment, dial: DialId, bytes: &[u8], out: &mut Output) {
        let Some(purpose) = self.dials.remove(&dial) else { return };
        match purpose {
            DialPurpose::Ping { seq } => {
                if ack_payload(bytes, seq).is_some() {
                    self.on_stream_ack(seq);
                }
            }
            DialPurpose::LivenessCheck { seq } => {
                let response = ack_payload(bytes, seq).map_or(PingResponse::OtherAgent, PingResponse::Ack);
                self.on_liveness_response(now, seq, response, out);
            }
            _ => self.on_push_pull_response(now, purpose, bytes, None, out),
        }
    }

    /// `liveness` is set if the response has waited for a liveness check.
    pub(super) fn on_push_pull_response(
        &mut self,
        now: Moment,
        purpose: DialPurpose,
        bytes: &[u8],
        liveness: Option<&Liveness>,
        out: &mut Output,
    ) {
        let exchange = match purpose {
            DialPurpose::Preflight(Join { to, cause, .. }) => Exchange::OwnPreflight { to, cause },
            DialPurpose::Join { .. } => Exchange::OwnJoin,
            _ => Exchange::AntiEntropy,
        };
        let is_preflight = matches!(purpose, DialPurpose::Preflight(_));
        let outcome = match StreamMessage::read(bytes) {
            Ok(StreamMessage::PushPull(theirs)) => {
                let disputed = self.disputed_agents(now, &theirs.members, exchange, liveness);
                if disputed.is_empty() {
                    match self.check_merge(now, &theirs.members, exchange, liveness, out) {
                        Ok(()) if !is_preflight => self.merge(now, &theirs, exchange == Exchange::OwnJoin, out),
                        checked => checked.map_err(PushPullError::from),
                    }
                } else if self.may_check_liveness(&disputed) {
                    let deferred = Deferred::DialResponse { purpose, bytes: bytes.to_vec() };
                    return self.check_liveness(now, disputed, deferred, out);
                } else {
                    Err(PushPullError::Busy)
                }
            }
            Ok(StreamMessage::Error(text)) if is_preflight => Err(PushPullError::Preflight(text.to_owned())),
            Ok(StreamMessage::Error(text)) => Err(PushPullError::Remote(text.to_owned())),
            // The join that follows reports any other response.
            _ if is_preflight => Ok(()),
            Ok(_) | Err(_) => {
                self.counters.malformed += 1;
                Err(PushPullError::Malformed)
            }
        };
        match (purpose, outcome) {
            (DialPurpose::Preflight(join), Ok(())) => self.send_join(join, out),
            (_, outcome) => self.finish_dial(purpose, outcome, out),
        }
    }

    /// The agents whose liveness decides about this state of a peer, unless a check has just found it out.
    fn disputed_agents(
        &mut self,
        now: Moment,
        members: &[(Alive<'_>, State)],
        exchange: Exchange,
        liveness: Option<&Liveness>,
    ) -> Vec<Asked> {
        if liveness.is_some() {
            return Vec::new();
        }
        let mut agents = self.meet_pool(now, members, exchange);
        agents.extend(self.doubtful_claimants(members, exchange));
        agents
    }

    pub(super) fn on_dial_failure(
        &mut self,
        now: Moment,
        dial: DialId,
        reason: String,
        refused: bool,
        out: &mut Output,
    ) {
        match self.dials.remove(&dial) {
            Some(DialPurpose::Ping { seq }) if refused => self.on_stream_refused(seq),
            Some(DialPurpose::LivenessCheck { seq }) => {
                let response = if refused { PingResponse::Refused } else { PingResponse::None };
                self.on_liveness_response(now, seq, response, out);
            }
            Some(purpose) => self.finish_dial(purpose, Err(PushPullError::Stream(reason)), out),
            None => {}
        }
    }

    pub(super) fn finish_dial(&mut self, purpose: DialPurpose, outcome: Result<(), PushPullError>, out: &mut Output) {
        match (purpose, outcome) {
            (DialPurpose::Join { id } | DialPurpose::Preflight(Join { id, .. }), outcome) => {
                if outcome.is_ok() {
                    self.announce_join();
                }
                out.notices.push(Notice::JoinEnded { id, outcome });
            }
            (DialPurpose::PushPull { with }, Err(reason)) => {
                out.notices.push(Notice::Log(LogEvent::PushPullFailed { with, reason: reason.to_string() }));
            }
            _ => {}
        }
    }

    /// Merges a peer's state, or returns why it was rejected. `is_join`: the response to our own join.
    fn merge(
        &mut self,
        now: Moment,
        theirs: &PushPull<'_>,
        is_join: bool,
        out: &mut Output,
    ) -> Result<(), PushPullError> {
        if let Err(reason) = protocol_versions::check(&theirs.members, || self.members.values()) {
            self.counters.merges_rejected += 1;
            return Err(reason.into());
        }
        let me = Name::clone(&self.me);
        for (member, state) in &theirs.members {
            let incarnation = member.incarnation;
            let node = member.node;
            let is_running_here =
                self.members.get(node).is_some_and(|it| (it.state, it.status) == (State::Alive, MemberStatus::Alive));
            if node == &*me && member.address != self.config.address {
                self.hasten_push_pull(now);
            }
            match state {
                State::Alive => self.on_alive(now, member, out),
                State::Left if !is_running_here => {
                    self.on_dead(now, &Accusation { incarnation, node, from: node }, out)
                }
                // The peer may be wrong, or know only the leave of an earlier run, so give the member time to refute.
                State::Dead | State::Suspect | State::Left => {
                    self.on_suspect(now, &Accusation { incarnation, node, from: &me }, out)
                }
            }
        }
        match SerfState::read(theirs.user) {
            Ok(state) => {
                self.merge_serf(now, &state, out);
                self.merge_events(is_join, state.event_ltime, &state.events, out);
            }
            Err(_) => self.counters.malformed += 1,
        }
        Ok(())
    }

    fn merge_serf(&mut self, now: Moment, state: &SerfState, out: &mut Output) {
        // The peer sends the next Lamport time that it will use, so the last time that it has seen is one less.
        self.member_clock.witness(state.ltime.saturating_sub(1));
        self.event_clock.witness(state.event_ltime.saturating_sub(1));
        self.query_clock.witness(state.query_ltime.saturating_sub(1));
        let left: BTreeSet<&Name> = state.left.iter().collect();
        for &name in &left {
            // A leave in the peer's list is ignored for a member that is alive here. That list may be days old, and a
            // member that has returned since would never learn that it has to refute it. If the peer knows of a later
            // leave, the member is suspect by now, and a push/pull after its failure marks it as left.
            if !self.members.get(name).is_some_and(|member| member.is_dead_or_left() || member.name == self.me) {
                continue;
            }
            let ltime = state.status_ltimes.get(name).copied().unwrap_or(0);
            self.on_leave_intent(now, &Intent { is_leave: true, ltime, node: name, prune: false }, out);
        }
        for (name, ltime) in &state.status_ltimes {
            if !left.contains(name) {
                self.on_join_intent(now, &Intent { is_leave: false, ltime: *ltime, node: name, prune: false }, out);
            }
        }
    }
}

/// The payload of the ack for `seq`, if the bytes are that ack.
fn ack_payload(bytes: &[u8], seq: u32) -> Option<&[u8]> {
    match StreamMessage::read(bytes) {
        Ok(StreamMessage::Bare(Message::Ack { seq: acked, payload })) if acked == seq => Some(payload),
        _ => None,
    }
}
