//! The pings of a self-test. Unlike a probe, such a ping changes nothing in the pool, with or without an ack.

use std::collections::BTreeMap;

use super::codec::{Message, Ping, PingSource};
use super::packet::pack;
use super::{Notice, OperationId, Output, Packet, Swim};

/// The most unanswered pings that are remembered, which is several times as many as one self-test sends. Beyond that,
/// the oldest ping is forgotten.
const UNANSWERED_MAX: usize = 1024;

/// The unanswered pings by sequence number.
#[derive(Debug, Default)]
pub(super) struct TestPings(BTreeMap<u32, OperationId>);

impl Swim {
    pub(super) fn send_test_ping(&mut self, id: OperationId, name: &str, out: &mut Output) {
        let Some(to) = self.members.get(name).map(|member| member.address) else { return };
        let seq = self.next_seq();
        if self.test_pings.0.len() >= UNANSWERED_MAX {
            self.test_pings.0.pop_first();
        }
        self.test_pings.0.insert(seq, id);
        let source = Some(PingSource { address: self.config.address, node: &self.me });
        let ping = Message::Ping(Ping { seq, node: name, source });
        // No broadcasts are added, since a broken path would use up their transmissions.
        out.packets.push(Packet { to, bytes: pack(&[ping.to_bytes()], false) });
    }

    pub(super) fn finish_test_ping(&mut self, seq: u32, out: &mut Output) {
        out.notices.extend(self.test_pings.0.remove(&seq).map(|id| Notice::PingAnswered { id }));
    }
}
