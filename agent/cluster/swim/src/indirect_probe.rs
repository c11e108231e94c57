//! Indirect probes that others ask us for: ping the target, then forward its ack, or send a nack after the
//! probe timeout. Our own indirect probes are sent by `probe`.

use std::collections::BTreeMap;
use std::net::SocketAddr;

use shared_time::Moment;

use super::codec::{IndirectPing, Message, Ping, PingSource};
use super::deadlines::Timer;
use super::name::Name;
use super::{Output, Swim};

/// Limit on pings sent for others that still wait for an ack.
const INDIRECT_PINGS_MAX: usize = 1024;

#[derive(Debug)]
struct PendingPing {
    /// Sequence number that the origin uses.
    origin_seq: u32,
    origin: SocketAddr,
    wants_nack: bool,
}

/// The pings that we have sent for other members, by our own sequence number.
#[derive(Debug, Default)]
pub(super) struct IndirectPings(BTreeMap<u32, PendingPing>);

impl Swim {
    pub(super) fn on_indirect_ping(
        &mut self,
        now: Moment,
        from: SocketAddr,
        request: &IndirectPing<'_>,
        out: &mut Output,
    ) {
        if self.indirect_pings.0.len() >= INDIRECT_PINGS_MAX {
            self.counters.refused += 1;
            return;
        }
        let seq = self.next_seq();
        let origin = request.source.map_or(from, |source| source.address);
        let pending = PendingPing { origin_seq: request.seq, origin, wants_nack: request.nack };
        self.indirect_pings.0.insert(seq, pending);
        self.deadlines.arm(Timer::IndirectPing(seq), now + self.config.timing.probe_timeout);
        let me = Name::clone(&self.me);
        let source = Some(PingSource { address: self.config.address, node: &me });
        self.send(request.target, &[Message::Ping(Ping { seq, node: request.node, source })], out);
    }

    pub(super) fn forward_ack(&mut self, seq: u32, out: &mut Output) {
        let Some(pending) = self.indirect_pings.0.remove(&seq) else { return };
        self.deadlines.disarm(&Timer::IndirectPing(seq));
        self.send(pending.origin, &[Message::Ack { seq: pending.origin_seq, payload: &[] }], out);
    }

    pub(super) fn indirect_ping_expired(&mut self, seq: u32, out: &mut Output) {
        let Some(pending) = self.indirect_pings.0.remove(&seq) else { return };
        if pending.wants_nack {
            self.send(pending.origin, &[Message::Nack { seq: pending.origin_seq }], out);
        }
    }
}
