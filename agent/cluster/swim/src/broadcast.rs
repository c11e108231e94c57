//! The queue of broadcasts: gossip messages that are sent a limited number of times, as in SWIM's dissemination.
//!
//! Order: fewest transmissions first, then the longest, then the newest. A new broadcast with the same key replaces the
//! old one. The queue is bounded and counts what it drops.
//!
//! A broadcast that has reached its transmit limit gets no packets of its own any more, but stays for a short time to
//! be piggybacked on pings and acks. A member that missed all transmissions would otherwise learn of it at the next
//! push/pull only.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use shared_time::Moment;

use super::name::Name;
use super::packet::COMPOUND_PART_BYTES;

/// Order of priority when a packet has little room.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum BroadcastClass {
    Membership,
    Intent,
    Query,
    Event,
}

/// Additional transmissions on pings and acks, after the transmit limit: about three seconds' worth.
const PIGGYBACKS_MAX: u32 = 6;
/// A broadcast that has reached its transmit limit is piggybacked for one to two of these periods. This time limit
/// matters when hundreds of broadcasts share the packets.
const PIGGYBACK_PERIOD: Duration = Duration::from_secs(4);

/// The kind of packet that broadcasts are added to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Carrier {
    /// Sent for broadcasts alone: takes only those below the transmit limit.
    Gossip,
    /// A ping, ack or other message that is sent anyway: takes all.
    Piggyback,
}

/// Maximum transmissions of one broadcast.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct TransmitLimits {
    gossip: u32,
    piggyback: u32,
}

impl TransmitLimits {
    pub(super) fn new(transmit_limit: u32) -> Self {
        Self { gossip: transmit_limit, piggyback: PIGGYBACKS_MAX }
    }
}

const CLASSES: usize = 4;

/// A broadcast replaces an older one with the same key.
pub(super) type BroadcastKey = (BroadcastClass, Name);

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Priority {
    /// Has reached the transmit limit; from then on `transmits` counts piggybacked transmissions.
    piggyback_only: bool,
    class: BroadcastClass,
    transmits: u32,
    length: Reverse<usize>,
    number: Reverse<u64>,
}

#[derive(Debug)]
struct Broadcast {
    key: Option<BroadcastKey>,
    bytes: Arc<[u8]>,
    /// The period in which the broadcast reached the transmit limit.
    piggyback_since: u64,
}

#[derive(Debug, Default)]
pub(super) struct BroadcastQueue {
    queue: BTreeMap<Priority, Broadcast>,
    /// Number of broadcasts that are only piggybacked.
    piggyback_count: usize,
    /// Number of the current piggyback period, and its end.
    period: u64,
    period_ends: Option<Moment>,
    /// Broadcasts below the transmit limit, by class.
    pending: [usize; CLASSES],
    priorities: BTreeMap<BroadcastKey, Priority>,
    last_number: u64,
    /// Broadcasts dropped because the queue was full.
    pub(super) dropped: u64,
}

/// Limit on the queue: enough for every member of a large pool to change at once.
const BROADCASTS_MAX: usize = 16_384;
/// The most user events in the queue, and likewise the most queries. The limit is serf's.
const BROADCASTS_OF_CLASS_MAX: usize = 4_096;

impl BroadcastQueue {
    /// Whether no broadcast needs a packet of its own.
    pub(super) fn is_drained(&self) -> bool {
        self.queue.len() == self.piggyback_count
    }

    /// Broadcasts of a class below the transmit limit.
    pub(super) fn pending(&self, class: BroadcastClass) -> usize {
        self.pending[class as usize]
    }

    pub(super) fn assert_invariants(&self) {
        let counted = self.pending.iter().sum::<usize>() + self.piggyback_count;
        assert_eq!(counted, self.queue.len(), "each broadcast is counted once");
        assert!(self.priorities.len() <= self.queue.len(), "a key ends with its broadcast");
    }

    #[cfg(test)]
    fn len(&self) -> usize {
        self.queue.len()
    }

    /// Whether the broadcast exists and is below the transmit limit.
    pub(super) fn is_pending(&self, key: &BroadcastKey) -> bool {
        self.priorities.get(key).is_some_and(|priority| !priority.piggyback_only)
    }

    pub(super) fn push(&mut self, class: BroadcastClass, key: Option<Name>, bytes: Vec<u8>) {
        self.last_number += 1;
        let length = Reverse(bytes.len());
        let number = Reverse(self.last_number);
        let priority = Priority { piggyback_only: false, class, transmits: 0, length, number };
        let key = key.map(|name| (class, name));
        if let Some(key) = &key {
            self.cancel(key);
        }
        self.insert(priority, Broadcast { key, bytes: Arc::from(bytes), piggyback_since: 0 });
        // User events and queries must not displace membership changes.
        while matches!(class, BroadcastClass::Event | BroadcastClass::Query)
            && self.pending(class) > BROADCASTS_OF_CLASS_MAX
        {
            let last = Priority { transmits: u32::MAX, length: Reverse(0), number: Reverse(0), ..priority };
            let Some(worst) = self.queue.range(..=last).next_back().map(|(priority, _)| *priority) else { break };
            self.remove(worst);
            self.dropped += 1;
        }
        while self.queue.len() > BROADCASTS_MAX {
            // Drop the lowest priority with the most transmissions first.
            if let Some(last) = self.queue.last_key_value().map(|(priority, _)| *priority) {
                self.remove(last);
                self.dropped += 1;
            }
        }
    }

    pub(super) fn cancel(&mut self, key: &BroadcastKey) {
        if let Some(priority) = self.priorities.get(key).copied() {
            self.remove(priority);
        }
    }

    fn insert(&mut self, priority: Priority, broadcast: Broadcast) {
        self.piggyback_count += usize::from(priority.piggyback_only);
        self.pending[priority.class as usize] += usize::from(!priority.piggyback_only);
        if let Some(key) = &broadcast.key {
            self.priorities.insert(key.clone(), priority);
        }
        self.queue.insert(priority, broadcast);
    }

    fn remove(&mut self, priority: Priority) -> Option<Broadcast> {
        let broadcast = self.queue.remove(&priority)?;
        self.piggyback_count -= usize::from(priority.piggyback_only);
        self.pending[priority.class as usize] -= usize::from(!priority.piggyback_only);
        if let Some(key) = &broadcast.key {
            self.priorities.remove(key);
        }
        Some(broadcast)
    }

    /// Takes broadcasts that fit into `room` bytes, including the compound header of each, and counts the transmission.
    pub(super) fn take(
        &mut self,
        carrier: Carrier,
        mut room: usize,
        parts_max: usize,
        limits: TransmitLimits,
    ) -> Vec<Arc<[u8]>> {
        let mut fitting = Vec::new();
        for (priority, broadcast) in &self.queue {
            if fitting.len() >= parts_max
                || room <= COMPOUND_PART_BYTES
                || (priority.piggyback_only && carrier == Carrier::Gossip)
            {
                break;
            }
            let cost = broadcast.bytes.len() + COMPOUND_PART_BYTES;
            if cost <= room {
                room -= cost;
                fitting.push(*priority);
            }
        }
        fitting.into_iter().filter_map(|priority| self.mark_transmitted(priority, limits)).collect()
    }

    fn mark_transmitted(&mut self, priority: Priority, limits: TransmitLimits) -> Option<Arc<[u8]>> {
        let mut broadcast = self.remove(priority)?;
        let bytes = Arc::clone(&broadcast.bytes);
        let mut next = Priority { transmits: priority.transmits + 1, ..priority };
        if !next.piggyback_only && next.transmits >= limits.gossip {
            next = Priority { piggyback_only: true, transmits: 0, ..next };
            broadcast.piggyback_since = self.period;
        }
        if !next.piggyback_only || next.transmits < limits.piggyback {
            self.insert(next, broadcast);
        }
        Some(bytes)
    }

    /// Drops broadcasts that were piggybacked for long enough. Call it regularly.
    pub(super) fn expire_piggybacks(&mut self, now: Moment) {
        if self.piggyback_count == 0 {
            self.period_ends = None;
            return;
        }
        if now < *self.period_ends.get_or_insert(now + PIGGYBACK_PERIOD) {
            return;
        }
        self.period_ends = Some(now + PIGGYBACK_PERIOD);
        let piggybacked = self.queue.iter().rev().take_while(|(priority, _)| priority.piggyback_only);
        let expired: Vec<Priority> = piggybacked
            .filter(|(_, broadcast)| broadcast.piggyback_since < self.period)
            .map(|(priority, _)| *priority)
            .collect();
        self.period += 1;
        for priority in expired {
            self.remove(priority);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn queue(broadcasts: &[(&str, &str)]) -> BroadcastQueue {
        let mut queue = BroadcastQueue::default();
        for (key, text) in broadcasts {
            queue.push(BroadcastClass::Membership, Some(Name::from(*key)), text.as_bytes().to_vec());
        }
        queue
    }

    #[track_caller]
    fn check(queue: &mut BroadcastQueue, carrier: Carrier, room: usize, expected: &[&str]) {
        let sent: Vec<String> = queue
            .take(carrier, room, 255, TransmitLimits::new(2))
            .iter()
            .map(|bytes| String::from_utf8_lossy(bytes).into_owned())
            .collect();
        assert_eq!(sent, expected);
    }

    #[test]
    fn order_is_fewest_transmissions_then_longest_then_newest() {
        let mut queue = queue(&[("a", "one"), ("b", "three"), ("c", "two")]);
        check(&mut queue, Carrier::Gossip, 12, &["three", "two"]);
        check(&mut queue, Carrier::Gossip, 12, &["one", "three"]);
        check(&mut queue, Carrier::Gossip, 100, &["two", "one"]);
        check(&mut queue, Carrier::Gossip, 100, &[]);
    }

    #[test]
    fn broadcast_above_the_transmit_limit_is_piggybacked_a_few_times() {
        let mut queue = queue(&[("a", "one")]);
        check(&mut queue, Carrier::Gossip, 100, &["one"]);
        assert!(queue.is_pending(&(BroadcastClass::Membership, Name::from("a"))));
        check(&mut queue, Carrier::Piggyback, 100, &["one"]);
        assert!(queue.is_drained());
        assert!(!queue.is_pending(&(BroadcastClass::Membership, Name::from("a"))));
        for _ in 0..PIGGYBACKS_MAX {
            check(&mut queue, Carrier::Gossip, 100, &[]);
            check(&mut queue, Carrier::Piggyback, 100, &["one"]);
        }
        check(&mut queue, Carrier::Piggyback, 100, &[]);
        assert_eq!(queue.len(), 0);
    }

    #[test]
    fn piggybacking_ends_after_two_periods() {
        let mut queue = queue(&[("a", "one")]);
        check(&mut queue, Carrier::Gossip, 100, &["one"]);
        queue.expire_piggybacks(Moment::default());
        check(&mut queue, Carrier::Piggyback, 100, &["one"]);
        for periods in 0..2 {
            queue.expire_piggybacks(Moment::default() + PIGGYBACK_PERIOD * periods);
            check(&mut queue, Carrier::Piggyback, 100, &["one"]);
        }
        queue.expire_piggybacks(Moment::default() + PIGGYBACK_PERIOD * 2);
        check(&mut queue, Carrier::Piggyback, 100, &[]);
    }

    #[test]
    fn newer_broadcast_with_the_same_key_replaces_the_older() {
        let mut queue = queue(&[("a", "alive"), ("a", "dead")]);
        check(&mut queue, Carrier::Gossip, 100, &["dead"]);
        assert_eq!(queue.len(), 1);
    }

    #[test]
    fn full_queue_drops_and_counts() {
        let mut queue = BroadcastQueue::default();
        for _ in 0..BROADCASTS_MAX + 3 {
            queue.push(BroadcastClass::Intent, None, vec![0]);
        }
        assert_eq!((queue.len(), queue.dropped), (BROADCASTS_MAX, 3));
    }

    #[test]
    fn too_many_events_displace_only_events() {
        let mut queue = queue(&[("a", "alive")]);
        for _ in 0..BROADCASTS_OF_CLASS_MAX + 3 {
            queue.push(BroadcastClass::Event, None, vec![0]);
        }
        queue.push(BroadcastClass::Query, None, vec![0]);
        assert_eq!((queue.pending(BroadcastClass::Event), queue.dropped), (BROADCASTS_OF_CLASS_MAX, 3));
        assert_eq!((queue.pending(BroadcastClass::Query), queue.pending(BroadcastClass::Membership)), (1, 1));
    }
}
