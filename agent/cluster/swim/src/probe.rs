//! Failure detection: SWIM's probe cycle with Lifeguard's extensions.
//!
//! One member per interval gets a direct ping. Without an ack, other members are asked for indirect probes, and a ping
//! is sent over TCP. Without any answer by the end of the interval, the member becomes suspect.
//!
//! A host whose process was killed refuses connections. After two refusals, and no ack through the indirect probes, the
//! member fails at once. A firewall may refuse them too, so refusals count only at a port that has accepted a TCP ping
//! while its member was alive. A host that is down, cut off or suspended refuses nothing, so its suspicion takes the
//! full timeout.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::ops::Bound;
use std::time::Duration;

use shared_events::Cause;
use shared_events::consul_server::ServerTags;
use shared_time::Moment;

use super::codec::{Accusation, IndirectPing, Message, Ping, PingSource, State};
use super::deadlines::Timer;
use super::member::{Member, to_tags};
use super::name::Name;
use super::packet::pack;
use super::push_pull::DialPurpose;
use super::transitions::UNKNOWN_INCARNATION;
use super::{LogEvent, Notice, Output, Packet, Swim};

/// Members of these protocol versions or later answer pings over TCP, and send nacks.
const STREAM_PING_PROTOCOL: u8 = 3;
const NACK_PROTOCOL: u8 = 4;
/// Indirect probes start after this fraction of memberlist's probe timeout. On a working network an ack takes a
/// hundredth of the timeout, so waiting longer gains nothing.
const INDIRECT_AFTER_PART: u32 = 4;
/// Every other probe cycle goes to our successor in the ring of names, but only in pools with more members than this.
/// In smaller pools, the ordinary probe order reaches every member often enough.
const SUCCESSOR_MEMBERS_MIN: usize = 3;
/// Pause between two TCP pings after the first was refused. A restart that takes longer is reported as a failure.
const STREAM_PING_RETRY_AFTER: Duration = Duration::from_millis(200);
/// The largest pool in which the TCP port of every probed member is checked. In larger pools only the port of our
/// successor in the ring of names is checked, since it is enough that one member can prove a death.
const PORT_CHECK_MEMBERS_MAX: usize = 16;
/// The check of a member's TCP port is repeated after one push/pull interval. Its result is forgotten after this many
/// intervals.
const PORT_CHECK_INTERVALS_MAX: u32 = 4;

#[derive(Debug, Default)]
pub(super) struct Probe {
    phase: ProbePhase,
    /// Index in `Swim::probe_order` of the next member.
    next: usize,
    /// Whether the last cycle probed the successor.
    last_was_successor: bool,
    port_checks: BTreeMap<SocketAddr, PortCheck>,
}

/// The latest TCP ping to a member that had just sent an ack.
#[derive(Debug)]
struct PortCheck {
    seq: u32,
    sent: Moment,
    /// Whether the port accepted the connection in the last check that had a result.
    has_accepted: bool,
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
    refusals: u32,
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

    fn has_accepted(&self, address: SocketAddr) -> bool {
        self.port_checks.get(&address).is_some_and(|check| check.has_accepted)
    }

    fn finish_port_check(&mut self, seq: u32, has_accepted: bool) {
        if let Some(check) = self.port_checks.values_mut().find(|check| check.seq == seq) {
            check.has_accepted = has_accepted;
        }
    }

    fn cycle(&self) -> Option<&Cycle> {
        match &self.phase {
            ProbePhase::Idle => None,
            ProbePhase::Direct(cycle) | ProbePhase::Indirect(IndirectCycle { cycle, .. }) => Some(cycle),
        }
    }
}

/// Whether a member is a HashiCorp server. A refused connection does not fail such a member at once, because its leader
/// would release the node's locks immediately, while a migration is still stopping the other followers.
fn is_hashicorp_server(meta: &[u8]) -> bool {
    ServerTags::parse(&to_tags(meta)).is_some_and(|server| !server.is_quorate)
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

    /// The member to probe next. Every other cycle probes our successor in the ring of names, so that every member is
    /// probed at least every two intervals. With a random order alone, one member in a hundred would wait for four
    /// intervals.
    fn next_target(&mut self) -> Option<Name> {
        self.probe.last_was_successor = !self.probe.last_was_successor;
        if self.probe.last_was_successor && self.live_count() > SUCCESSOR_MEMBERS_MIN {
            return self.successor();
        }
        self.next_in_probe_order()
    }

    /// The next alive or suspect member after us by name.
    fn successor(&self) -> Option<Name> {
        let is_candidate = |(name, member): &(&Name, &Member)| **name != self.me && !member.is_dead_or_left();
        let after = self.members.range::<_, str>((Bound::Excluded(&*self.me), Bound::Unbounded));
        let mut ring = after.chain(self.members.range::<_, str>((Bound::Unbounded, Bound::Excluded(&*self.me))));
        ring.find(is_candidate).map(|(name, _)| Name::clone(name))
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
        let Some(target) = self.next_target() else { return };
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
        let indirect = IndirectCycle { cycle, nacks_expected, nacks: 0, stream_acked: false, refusals: 0 };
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

    /// Finds out whether the port of a member that is alive accepts connections from this one.
    fn check_port(&mut self, now: Moment, target: Name, out: &mut Output) {
        let is_checked = self.live_count() <= PORT_CHECK_MEMBERS_MAX || self.probe.last_was_successor;
        let member = self.members.get(&target).filter(|it| is_checked && it.versions[1] >= STREAM_PING_PROTOCOL);
        let Some(address) = member.map(|member| member.address) else { return };
        let interval = self.config.timing.push_pull_interval;
        if self.probe.port_checks.get(&address).is_some_and(|check| now.since(check.sent) < interval) {
            return;
        }
        let seq = self.next_seq();
        let has_accepted = self.probe.has_accepted(address);
        self.probe.port_checks.retain(|_, check| now.since(check.sent) < interval * PORT_CHECK_INTERVALS_MAX);
        self.probe.port_checks.insert(address, PortCheck { seq, sent: now, has_accepted });
        let cycle = Cycle { target, seq, sent: now, deadline: now + self.config.timing.tcp_timeout };
        self.dial_ping(now, address, &cycle, out);
    }

    /// Handles a refused TCP ping. If the port has accepted before, nothing listens there now: the first time the
    /// member may be restarting, and the second time it has failed.
    pub(super) fn on_stream_refused(&mut self, now: Moment, seq: u32) {
        self.probe.finish_port_check(seq, false);
        let address = self.probe.cycle().and_then(|cycle| self.members.get(&cycle.target)).map(|it| it.address);
        let has_accepted = address.is_some_and(|address| self.probe.has_accepted(address));
        let ProbePhase::Indirect(indirect) = &mut self.probe.phase else { return };
        if indirect.cycle.seq != seq || !has_accepted {
            return;
        }
        indirect.refusals += 1;
        let wait = STREAM_PING_RETRY_AFTER.min(indirect.cycle.deadline.since(now) / 2);
        if indirect.refusals == 1 {
            self.deadlines.arm(Timer::StreamPingRetry, now + wait);
        } else {
            // End the cycle now. The indirect probes have had enough time.
            self.deadlines.arm(Timer::Probe, now);
        }
    }

    pub(super) fn retry_stream_ping(&mut self, now: Moment, out: &mut Output) {
        let phase = std::mem::take(&mut self.probe.phase);
        if let ProbePhase::Indirect(indirect) = &phase
            && let Some(member) = self.members.get(&indirect.cycle.target)
        {
            self.dial_ping(now, member.address, &indirect.cycle, out);
        }
        self.probe.phase = phase;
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
        if indirect.refusals >= 2 && !is_hashicorp_server(&member.meta) {
            out.notices.push(Notice::Log(LogEvent::ConnectionRefused { name: Name::clone(&name) }));
            self.mark_dead(now, &Accusation { incarnation, node: &name, from: &me }, Cause::Refused, out);
            return;
        }
        // Lifeguard: helpers that sent neither an ack nor a nack are a sign that our own network is unhealthy.
        let missed = indirect.nacks_expected.saturating_sub(indirect.nacks);
        let penalty = if indirect.nacks_expected > 0 { missed } else { 1 };
        self.awareness.change(i32::try_from(penalty).unwrap_or(i32::MAX));
        self.on_suspect(now, &Accusation { incarnation, node: &name, from: &me }, out);
    }

    /// The next cycle starts one interval after the start of this one, or now if that has passed.
    fn schedule_next_probe(&mut self, now: Moment, cycle: &Cycle) {
        let next = cycle.sent + self.config.timing.probe_interval;
        let earliest = now + Duration::from_millis(1);
        self.deadlines.disarm(&Timer::StreamPingRetry);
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
            self.check_port(now, cycle.target, out);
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
        self.probe.finish_port_check(seq, true);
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
