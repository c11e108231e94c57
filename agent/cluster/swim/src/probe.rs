//! Failure detection: SWIM's probe cycle with Lifeguard's extensions.
//!
//! One member per interval gets a direct ping. Without an ack, other members are asked for indirect probes, and a ping
//! is sent over TCP. Without any answer by the end of the interval, the member becomes suspect.
//!
//! A refused connection shortens nothing, since a restart or a firewall's reload causes one too. It is only reported as
//! the cause of the suspicion.

use std::net::SocketAddr;
use std::time::Duration;

use shared_time::Moment;

use super::codec::{Accusation, IndirectPing, Message, Ping, PingSource, State};
use super::deadlines::Timer;
use super::member::Member;
use super::name::Name;
use super::packet::pack;
use super::push_pull::DialPurpose;
use super::suspicion::FailedProbe;
use super::transitions::UNKNOWN_INCARNATION;
use super::{LogEvent, Notice, Output, Packet, Swim};

/// Members of these protocol versions or later answer pings over TCP, and send nacks.
const STREAM_PING_PROTOCOL: u8 = 3;
const NACK_PROTOCOL: u8 = 4;
/// Indirect probes start after this fraction of memberlist's probe timeout. On a working network an ack takes a
/// hundredth of the timeout, so waiting longer gains nothing.
const INDIRECT_AFTER_PART: u32 = 4;

#[derive(Debug, Default)]
pub(super) struct Probe {
    phase: ProbePhase,
    /// Index in `Swim::probe_order` of the next member.
    next: usize,
}

#[derive(Debug, Default)]
enum ProbePhase {
    #[default]
    Idle,
    Direct(Cycle),
    Indirect(IndirectCycle),
}

/// A cycle with indirect probes and a TCP ping.
#[derive(Debug)]
struct IndirectCycle {
    cycle: Cycle,
    nacks_expected: u32,
    nacks: u32,
    stream_acked: bool,
    is_refused: bool,
}

#[derive(Debug)]
struct Cycle {
    target: Name,
    seq: u32,
    sent: Moment,
    /// The time until which acks count for this cycle.
    deadline: Moment,
}

impl Probe {
    pub(super) fn start_at(&mut self, next: usize) {
        self.next = next;
    }

    pub(super) fn is_idle(&self) -> bool {
        matches!(self.phase, ProbePhase::Idle)
    }

    fn cycle(&self) -> Option<&Cycle> {
        match &self.phase {
            ProbePhase::Idle => None,
            ProbePhase::Direct(cycle) | ProbePhase::Indirect(IndirectCycle { cycle, .. }) => Some(cycle),
        }
    }
}

impl Swim {
    pub(super) fn next_seq(&mut self) -> u32 {
        self.last_seq = self.last_seq.wrapping_add(1);
        self.last_seq
    }

    /// Called by the probe timer: starts a cycle, goes on to indirect probes, or ends the cycle.
    pub(super) fn advance_probe(&mut self, now: Moment, out: &mut Output) {
        match std::mem::take(&mut self.probe.phase) {
            ProbePhase::Idle => self.start_probe(now, out),
            ProbePhase::Direct(cycle) => self.start_indirect_probe(now, cycle, out),
            ProbePhase::Indirect(indirect) => self.finish_probe(now, &indirect, out),
        }
    }

    /// The next alive or suspect member in probe order, which is shuffled after each round.
    fn next_in_probe_order(&mut self) -> Option<Name> {
        for _ in 0..=self.probe_order.len() {
            if self.probe.next >= self.probe_order.len() {
                self.shuffle_probe_order();
                self.probe.next = 0;
            }
            let name = self.probe_order.get(self.probe.next)?;
            self.probe.next += 1;
            if *name != self.me && self.members.get(name).is_some_and(|member| !member.is_dead_or_left()) {
                return Some(Name::clone(name));
            }
        }
        None
    }

    fn shuffle_probe_order(&mut self) {
        for last in (1..self.probe_order.len()).rev() {
            let other = self.random_below(last + 1);
            self.probe_order.swap(other, last);
        }
    }

    fn start_probe(&mut self, now: Moment, out: &mut Output) {
        let interval = self.config.timing.probe_interval;
        let Some(target) = self.next_in_probe_order() else { return };
        let seq = self.next_seq();
        let Some(member) = self.members.get(&target) else { return };
        let to = member.address;
        let state = member.state;
        let incarnation = member.incarnation;
        let me = Name::clone(&self.me);
        let ping = Message::Ping(Ping { seq, node: &target, source: Some(self.source(&me)) });
        if state == State::Alive || !self.config.timing.buddy_system {
            self.send(to, &[ping], out);
        } else {
            // Lifeguard's Buddy System: the member learns of the suspicion with the ping and can refute at once.
            let suspect = Message::Suspect(Accusation { incarnation, node: &target, from: &me });
            self.send(to, &[ping, suspect], out);
        }
        let deadline = now + self.awareness.stretch(interval);
        self.deadlines.arm(Timer::Probe, now + self.config.timing.probe_timeout.min(interval) / INDIRECT_AFTER_PART);
        self.probe.phase = ProbePhase::Direct(Cycle { target, seq, sent: now, deadline });
    }

    fn source<'a>(&self, me: &'a str) -> PingSource<'a> {
        PingSource { address: self.config.address, node: me }
    }

    fn start_indirect_probe(&mut self, now: Moment, cycle: Cycle, out: &mut Output) {
        let Some(target) = self.members.get(&cycle.target) else {
            self.schedule_next_probe(now, &cycle);
            return;
        };
        let address = target.address;
        let versions = target.versions;
        let me = Name::clone(&self.me);
        let helpers = self.random_members(self.config.timing.indirect_probes, |member| {
            member.state == State::Alive && member.name != cycle.target
        });
        let mut nacks_expected = 0;
        for name in helpers {
            let Some(member) = self.members.get(&name) else { continue };
            let nack = member.versions[1] >= NACK_PROTOCOL;
            nacks_expected += u32::from(nack);
            let to = member.address;
            let source = Some(self.source(&me));
            let ping = IndirectPing { seq: cycle.seq, target: address, node: &cycle.target, nack, source };
            self.send(to, &[Message::IndirectPing(ping)], out);
        }
        self.deadlines.arm(Timer::Probe, cycle.deadline.max(now));
        let indirect = IndirectCycle { cycle, nacks_expected, nacks: 0, stream_acked: false, is_refused: false };
        if versions[1] >= STREAM_PING_PROTOCOL {
            self.dial_ping(now, address, &indirect.cycle, out);
        }
        self.probe.phase = ProbePhase::Indirect(indirect);
    }

    fn dial_ping(&mut self, now: Moment, to: SocketAddr, cycle: &Cycle, out: &mut Output) {
        let me = Name::clone(&self.me);
        let ping = Ping { seq: cycle.seq, node: &cycle.target, source: Some(self.source(&me)) };
        let limit = cycle.deadline.since(now).max(Duration::from_millis(1));
        self.dial(to, Message::Ping(ping).to_bytes(), limit, DialPurpose::Ping { seq: cycle.seq }, out);
    }

    pub(super) fn on_stream_refused(&mut self, seq: u32) {
        if let ProbePhase::Indirect(indirect) = &mut self.probe.phase
            && indirect.cycle.seq == seq
        {
            indirect.is_refused = true;
        }
    }

    fn finish_probe(&mut self, now: Moment, indirect: &IndirectCycle, out: &mut Output) {
        self.schedule_next_probe(now, &indirect.cycle);
        let name = Name::clone(&indirect.cycle.target);
        if indirect.stream_acked {
            out.notices.push(Notice::Log(LogEvent::OnlyTcpReachable { name }));
            return;
        }
        let Some(member) = self.members.get(&name) else { return };
        if member.is_dead_or_left() {
            return;
        }
        let incarnation = member.incarnation;
        let me = Name::clone(&self.me);
        out.notices.push(Notice::Log(LogEvent::ProbeFailed { name: Name::clone(&name) }));
        // Lifeguard: helpers that sent neither an ack nor a nack are a sign that our own network is unhealthy.
        let missed = indirect.nacks_expected.saturating_sub(indirect.nacks);
        let penalty = if indirect.nacks_expected > 0 { missed } else { 1 };
        self.awareness.change(i32::try_from(penalty).unwrap_or(i32::MAX));
        let has_third_members = self.live_count() > 2;
        let probe =
            FailedProbe { is_refused: indirect.is_refused, is_isolated: has_third_members && indirect.nacks == 0 };
        self.suspect(now, &Accusation { incarnation, node: &name, from: &me }, Some(probe), out);
        self.remind_suspect(now, name, out);
    }

    /// Tells a member that has failed our probe of the suspicion, and repeats that while the suspicion lasts. The
    /// broadcast is over within a second, so a member that was out of reach for longer may hear of it too late.
    pub(super) fn remind_suspect(&mut self, now: Moment, name: Name, out: &mut Output) {
        let is_reminded = |member: &&Member| member.state == State::Suspect && self.config.timing.buddy_system;
        let Some(member) = self.members.get(&name).filter(is_reminded) else { return };
        let suspect = Message::Suspect(Accusation { incarnation: member.incarnation, node: &name, from: &self.me });
        out.packets.push(Packet { to: member.address, bytes: pack(&[suspect.to_bytes()], false) });
        self.deadlines.arm(Timer::Reminder(name), now + self.config.timing.probe_timeout);
    }

    /// The next cycle starts one interval after the start of this one, or now if that has passed.
    fn schedule_next_probe(&mut self, now: Moment, cycle: &Cycle) {
        let next = cycle.sent + self.config.timing.probe_interval;
        let earliest = now + Duration::from_millis(1);
        self.deadlines.arm(Timer::Probe, next.max(earliest));
        self.probe.phase = ProbePhase::Idle;
    }

    pub(super) fn on_ack(&mut self, now: Moment, seq: u32, payload: &[u8], out: &mut Output) {
        let ours = self.probe.cycle().is_some_and(|cycle| cycle.seq == seq);
        if !ours {
            self.forward_ack(seq, out);
            self.finish_test_ping(seq, out);
            self.liveness_checks.on_udp_ack(seq);
            return;
        }
        if let ProbePhase::Direct(cycle) | ProbePhase::Indirect(IndirectCycle { cycle, .. }) =
            std::mem::take(&mut self.probe.phase)
        {
            self.awareness.change(-1);
            // Only a direct ack within the probe timeout updates the coordinate. Forwarded acks have no payload, and
            // late acks do not measure the round trip.
            let round_trip = now.since(cycle.sent);
            if round_trip <= self.config.timing.probe_timeout {
                self.update_coordinate(now, &cycle.target, round_trip, payload);
            }
            self.schedule_next_probe(now, &cycle);
        }
    }

    pub(super) fn on_nack(&mut self, seq: u32) {
        if let ProbePhase::Indirect(indirect) = &mut self.probe.phase
            && indirect.cycle.seq == seq
        {
            indirect.nacks += 1;
        }
    }

    /// Handles an ack over TCP. Within a probe cycle, it means that only the member's UDP packets are lost.
    pub(super) fn on_stream_ack(&mut self, seq: u32) {
        if let ProbePhase::Indirect(indirect) = &mut self.probe.phase
            && indirect.cycle.seq == seq
        {
            indirect.stream_acked = true;
        }
    }

    pub(super) fn on_ping(&mut self, now: Moment, from: SocketAddr, ping: &Ping<'_>, out: &mut Output) {
        if !ping.node.is_empty() && ping.node != &*self.me {
            let meant_for = ping.node.to_owned();
            out.notices.push(Notice::Log(LogEvent::MisdirectedPing { meant_for, from }));
            return;
        }
        let to = ping.source.map_or(from, |source| source.address);
        if let Some(source) =
            ping.source.filter(|source| source.address.ip().to_canonical() != from.ip().to_canonical())
            && let Some(member) = self.members.get(source.node).filter(|member| member.state == State::Dead)
        {
            let name = Name::clone(&member.name);
            out.notices.push(Notice::Log(LogEvent::PingFromOtherAddress { name, advertised: to, from }));
        }
        let payload = self.ack_payload();
        self.send(to, &[Message::Ack { seq: ping.seq, payload: &payload }], out);
        // Only the member that pings may be able to open a stream, as behind a firewall. Until the server lists it, the
        // server would admit a second agent with its name.
        let is_young = |us: &Member| now.since(us.state_changed) < self.config.timing.push_pull_interval;
        let has_just_started = self.is_server() && self.members.get(&self.me).is_some_and(is_young);
        if let Some(source) = ping.source.filter(|it| has_just_started && !self.members.contains_key(it.node)) {
            let unknown = Accusation { incarnation: UNKNOWN_INCARNATION, node: source.node, from: &self.me };
            out.packets.push(Packet { to, bytes: pack(&[Message::Suspect(unknown).to_bytes()], false) });
        }
    }
}
