//! Decodes incoming packets and passes each message to its handler, sends broadcasts by gossip and piggybacking, and
//! arms the timers.

use std::net::SocketAddr;
use std::sync::Arc;

use rand::RngExt;
use rand::seq::SliceRandom;
use shared_time::Moment;

use super::broadcast::{Carrier, TransmitLimits};
use super::codec::{Message, State};
use super::deadlines::Timer;
use super::member::Member;
use super::name::Name;
use super::packet::{
    COMPOUND_BYTES, COMPOUND_PART_BYTES, COMPOUND_PARTS_MAX, CRC_BYTES, CRC_PROTOCOL, PACKET_BYTES_MAX, pack, unpack,
};
use super::serf_codec::{SerfMessage, write_direct};
use super::{Notice, Output, Packet, Swim};

/// Gossip runs this many times as often while this member leaves the pool, since it has nothing else left to do.
const LEAVING_SPEEDUP: u32 = 10;
/// Gossip runs this many times as often as memberlist's `gossip_interval`. That shortens the delay and costs no
/// bandwidth, since the transmit limit stays and packets are usually not full.
const GOSSIP_SPEEDUP: u32 = 4;
/// Larger pools draw random indexes instead of filtering all members.
const SCAN_MEMBERS_MAX: usize = 64;

/// Sends a payload to one agent in a packet of its own. No broadcasts are piggybacked, since a broken path to that
/// agent would use up their transmissions.
pub(super) fn send_direct(to: SocketAddr, payload: &[u8], out: &mut Output) {
    out.packets.push(Packet { to, bytes: Message::User(&write_direct(payload)).to_bytes() });
}

impl Swim {
    pub(super) fn random_below(&mut self, limit: usize) -> usize {
        self.rng.random_range(0..limit.max(1))
    }

    /// Up to `count` other members for which `is_eligible` holds, at random.
    pub(super) fn random_members(&mut self, count: usize, is_eligible: impl Fn(&Member) -> bool) -> Vec<Name> {
        let members = &self.members;
        let me = &self.me;
        let is_candidate = |name: &Name| name != me && members.get(name).is_some_and(&is_eligible);
        if self.probe_order.len() <= SCAN_MEMBERS_MAX {
            let mut all: Vec<Name> =
                self.probe_order.iter().filter(|name| is_candidate(name)).map(Name::clone).collect();
            let (selected, _) = all.partial_shuffle(&mut self.rng, count);
            return selected.to_vec();
        }
        let mut selected: Vec<Name> = Vec::with_capacity(count);
        for _ in 0..count * 16 {
            let name = &self.probe_order[self.rng.random_range(0..self.probe_order.len())];
            if !selected.contains(name) && is_candidate(name) {
                selected.push(Name::clone(name));
                if selected.len() == count {
                    break;
                }
            }
        }
        selected
    }

    /// Returns the next `count` other members for which `is_eligible` holds, in round-robin order. Unlike with a random
    /// choice, each transmission of a broadcast then reaches a different member, so that the first sender alone reaches
    /// all members of a small pool.
    fn next_gossip_targets(&mut self, count: usize, is_eligible: impl Fn(&Member) -> bool) -> Vec<Name> {
        let mut targets = Vec::with_capacity(count);
        for _ in 0..self.probe_order.len() {
            if targets.len() == count {
                break;
            }
            self.last_gossip_target =
                if self.last_gossip_target + 1 < self.probe_order.len() { self.last_gossip_target + 1 } else { 0 };
            let name = &self.probe_order[self.last_gossip_target];
            if *name != self.me && self.members.get(name).is_some_and(&is_eligible) {
                targets.push(Name::clone(name));
            }
        }
        targets
    }

    pub(super) fn on_packet(&mut self, now: Moment, from: SocketAddr, bytes: &[u8], out: &mut Output) {
        let mut malformed = 0;
        let outcome = unpack(bytes, &mut |bare| match Message::read(bare) {
            Ok(message) => self.on_message(now, from, &message, out),
            Err(_) => malformed += 1,
        });
        self.counters.malformed += malformed + u64::from(outcome.is_err());
    }

    fn on_message(&mut self, now: Moment, from: SocketAddr, message: &Message<'_>, out: &mut Output) {
        match message {
            Message::Ping(ping) => self.on_ping(now, from, ping, out),
            Message::IndirectPing(ping) => self.on_indirect_ping(now, from, ping, out),
            Message::Ack { seq, payload } => self.on_ack(now, *seq, payload, out),
            Message::Nack { seq } => self.on_nack(*seq),
            Message::Suspect(accusation) => self.on_suspect(now, accusation, out),
            Message::Alive(alive) if self.admits_from(from, out) => self.on_alive(now, alive, out),
            Message::Alive(_) => {}
            Message::Dead(accusation) => self.on_dead(now, accusation, out),
            Message::User(body) => self.on_serf_message(now, body, out),
        }
    }

    pub(super) fn on_serf_message(&mut self, now: Moment, body: &[u8], out: &mut Output) {
        match SerfMessage::read(body) {
            Ok(SerfMessage::Intent(intent)) => self.on_intent(now, &intent, out),
            Ok(SerfMessage::Event(event)) => self.on_user_event(&event, body, out),
            Ok(SerfMessage::Query(query)) => self.on_query(now, &query, body, out),
            Ok(SerfMessage::Response(response)) => self.on_response(now, &response, out),
            Ok(SerfMessage::Relay(relay)) => self.on_relay(&relay, out),
            Ok(SerfMessage::Direct(payload)) => out.notices.push(Notice::Direct(payload.to_vec())),
            Ok(SerfMessage::Other) => {}
            Err(_) => self.counters.malformed += 1,
        }
    }

    /// Sends messages to one member and piggybacks as many broadcasts as fit.
    /// Without a CRC, like memberlist: the UDP checksum covers such short packets.
    pub(super) fn send(&mut self, to: SocketAddr, first: &[Message<'_>], out: &mut Output) {
        let mut parts: Vec<Arc<[u8]>> = first.iter().map(|message| Arc::from(message.to_bytes())).collect();
        let used: usize = parts.iter().map(|part| part.len() + COMPOUND_PART_BYTES).sum();
        parts.extend(self.take_broadcasts(Carrier::Piggyback, used, parts.len()));
        out.packets.push(Packet { to, bytes: pack(&parts, false) });
    }

    fn take_broadcasts(&mut self, carrier: Carrier, used: usize, parts: usize) -> Vec<Arc<[u8]>> {
        let room = PACKET_BYTES_MAX.saturating_sub(self.config.encryption_bytes + CRC_BYTES + COMPOUND_BYTES + used);
        let live_count = self.live_count().max(1);
        let limits = TransmitLimits::new(self.config.timing.transmit_limit(live_count));
        self.broadcasts.take(carrier, room, COMPOUND_PARTS_MAX - parts.min(COMPOUND_PARTS_MAX), limits)
    }

    /// Sends broadcasts to the next few members. Recently dead ones are included, so that they can refute their death.
    pub(super) fn gossip(&mut self, now: Moment, out: &mut Output) {
        self.last_gossip = Some(now);
        let window = self.config.timing.gossip_to_the_dead_time;
        let count = self.config.timing.gossip_nodes;
        for name in self
            .next_gossip_targets(count, |member| !member.is_dead_or_left() || now.since(member.state_changed) <= window)
        {
            let Some(member) = self.members.get(&name) else { continue };
            let to = member.address;
            let crc = accepts_crc(member);
            let parts = self.take_broadcasts(Carrier::Gossip, 0, 0);
            if parts.is_empty() {
                break;
            }
            out.packets.push(Packet { to, bytes: pack(&parts, crc) });
        }
    }

    /// Arms and disarms timers as the state requires. In a pool of one none is armed.
    pub(super) fn schedule_timers(&mut self, now: Moment, out: &mut Output) {
        self.advance_leave_when_broadcast(now, out);
        self.broadcasts.expire_piggybacks(now);
        let has_peers = self.has_live_peers();
        self.schedule_gossip(now, has_peers);
        if has_peers && !self.has_left() {
            if self.deadlines.at(&Timer::Probe).is_none() {
                let after = self.config.timing.probe_interval.mul_f64(self.rng.random_range(0.0..1.0));
                self.deadlines.arm(Timer::Probe, now + after);
            }
            if self.deadlines.at(&Timer::PushPull).is_none() {
                // As in memberlist, the first interval is randomised, so that members do not exchange states at the
                // same time.
                let every = self.config.timing.push_pull_interval_for(self.live_count());
                let after = every.mul_f64(self.rng.random_range(1.0..2.0));
                self.deadlines.arm(Timer::PushPull, now + after);
            }
        } else {
            self.deadlines.disarm(&Timer::PushPull);
            if self.probe.is_idle() {
                self.deadlines.disarm(&Timer::Probe);
            }
        }
        if self.failed == 0 || self.leave_phase.is_leaving() {
            self.deadlines.disarm(&Timer::Reconnect);
        } else if self.deadlines.at(&Timer::Reconnect).is_none() {
            self.deadlines.arm(Timer::Reconnect, now + self.config.timing.reconnect_interval);
        }
    }

    fn schedule_gossip(&mut self, now: Moment, has_peers: bool) {
        let window = self.config.timing.gossip_to_the_dead_time;
        let recent_death = self.last_death.is_some_and(|at| now.since(at) <= window);
        if self.broadcasts.is_drained() || !(has_peers || recent_death) {
            self.deadlines.disarm(&Timer::Gossip);
            return;
        }
        if self.deadlines.at(&Timer::Gossip).is_some() {
            return;
        }
        let speedup = if self.leave_phase.is_leaving() { LEAVING_SPEEDUP } else { GOSSIP_SPEEDUP };
        let interval = self.config.timing.gossip_interval / speedup;
        // After a pause, gossip starts at once instead of at the next interval.
        let at = self.last_gossip.map_or(now, |last| (last + interval).max(now));
        self.deadlines.arm(Timer::Gossip, at);
    }
}

fn accepts_crc(member: &Member) -> bool {
    member.versions[1] >= CRC_PROTOCOL && member.state != State::Left
}
