//! Raft's timeouts, which widen with the round trips to the other servers and with the sync times of their disks.
//! `peer_liveness` measures both. openraft's timeouts are fixed at its start, so its election timer is off and its
//! lease is only a ceiling: `campaign`, `voting` and `check_quorum` take their place.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use agent_runtime::clock;
use parking_lot::Mutex;
use shared_events::{SlowestServer, WidenedTiming};
use shared_time::{Moment, millis};

use crate::latency::Latency;
use crate::membership::peer_directory::PeerDirectory;
use crate::types::ServerId;

/// The time between two heartbeats at `raft_multiplier` 1.
const HEARTBEAT_INTERVAL: Duration = Duration::from_millis(100);
/// A server that answers later than this counts as silent.
pub(crate) const ROUND_TRIP_MAX: Duration = Duration::from_secs(3);
/// A disk hangs when one operation takes this long. The timeouts widen no further.
pub(crate) const SYNC_MAX: Duration = Duration::from_secs(5);
/// openraft's lease: longer than any [`Timeouts::lease`].
pub(crate) const LEASE_CEILING: Duration = Duration::from_secs(15);
/// The measurements of a server count for this long after its last answer.
const MEASUREMENT_TTL: Duration = Duration::from_secs(10);

/// PURE: the timeouts for the slowest link and the slowest disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Timeouts {
    pub(crate) heartbeat: Duration,
    pub(crate) round_trip: Duration,
    pub(crate) sync: Duration,
}

impl Timeouts {
    /// The time to allow for an answer that needs no disk, with one retransmission.
    pub(crate) fn answer(&self) -> Duration {
        3 * (self.heartbeat + self.round_trip)
    }

    /// For this long after a heartbeat, a follower refuses other candidates and the leader takes writes. One heartbeat
    /// is in flight at a time, so the last one that was answered is up to two round trips old.
    pub(crate) fn lease(&self) -> Duration {
        self.answer().max(6 * self.heartbeat)
    }

    /// After this much silence, a leader or a follower counts as lost.
    pub(crate) fn silence(&self) -> Duration {
        2 * self.lease()
    }

    /// The time until another server has stored a vote or an entry. It allows for two syncs, since the server's sync
    /// may have to wait for one that is in progress.
    pub(crate) fn replication(&self) -> Duration {
        self.round_trip + 2 * self.sync
    }

    /// The range of the random part of the election timeout, which is added to the lease.
    pub(crate) fn jitter(&self) -> Range<Duration> {
        3 * self.heartbeat..5 * self.heartbeat
    }

    /// The time that an election gets before the next one, without the jitter.
    pub(crate) fn election(&self) -> Duration {
        self.answer() + 2 * self.sync
    }

    /// The time from granting a pre-vote until its candidate asks for the real vote.
    pub(crate) fn candidacy(&self) -> Duration {
        self.heartbeat + 2 * self.round_trip + self.sync
    }
}

/// The measured round trips and sync times, from which the timeouts follow. Clones share the measurements.
#[derive(Clone)]
pub(crate) struct Timing {
    heartbeat: Duration,
    servers: Arc<Mutex<BTreeMap<ServerId, Measurements>>>,
}

#[derive(Default)]
struct Measurements {
    round_trip: Latency,
    sync: Latency,
    valid_until: Moment,
}

impl Timing {
    pub(crate) fn new(multiplier: u32) -> Self {
        Self { heartbeat: HEARTBEAT_INTERVAL * multiplier.clamp(1, 10), servers: Arc::default() }
    }

    pub(crate) fn record(&self, server: ServerId, round_trip: Duration, sync: Duration) {
        let mut servers = self.servers.lock();
        let measured = servers.entry(server).or_default();
        measured.round_trip.record(round_trip.min(ROUND_TRIP_MAX));
        measured.sync.record(sync.min(SYNC_MAX));
        measured.valid_until = clock::now() + MEASUREMENT_TTL;
    }

    /// The timeouts on a quick network and disk.
    pub(crate) fn narrowest(&self) -> Timeouts {
        Timeouts { heartbeat: self.heartbeat, round_trip: Duration::ZERO, sync: Duration::ZERO }
    }

    pub(crate) fn current(&self) -> Timeouts {
        let (round_trip, _) = self.slowest(|measured| measured.round_trip.expected());
        let (sync, _) = self.slowest(|measured| measured.sync.expected());
        Timeouts { heartbeat: self.heartbeat, round_trip, sync }
    }

    pub(crate) fn is_within_lease(&self, age: Duration) -> bool {
        // The comparison with the narrowest lease comes first because it needs no lock, which every write would
        // otherwise take.
        age < self.narrowest().lease() || age < self.current().lease()
    }

    /// Why the timeouts are wide, if they have been for some seconds.
    pub(crate) fn widened(&self, peers: &PeerDirectory) -> Option<WidenedTiming> {
        let (round_trip, farthest) = self.slowest(|measured| measured.round_trip.median());
        let (sync, slowest) = self.slowest(|measured| measured.sync.median());
        let timeouts = Timeouts { heartbeat: self.heartbeat, round_trip, sync };
        let cause = |id, time| SlowestServer { server: peers.name_of(id), ms: millis(time) };
        let widened = WidenedTiming {
            lease_ms: millis(timeouts.lease()),
            election_ms: millis(timeouts.election() + timeouts.jitter().start),
            round_trip: (round_trip > self.heartbeat).then(|| cause(farthest, round_trip)),
            sync: (sync > 2 * self.heartbeat).then(|| cause(slowest, sync)),
        };
        (widened.round_trip.is_some() || widened.sync.is_some()).then_some(widened)
    }

    /// The longest of the measured times, and the first server that is about that slow. Naming the very slowest would
    /// alternate between equally slow servers.
    fn slowest(&self, time: impl Fn(&Measurements) -> Duration) -> (Duration, ServerId) {
        let now = clock::now();
        let mut servers = self.servers.lock();
        servers.retain(|_, measured| now < measured.valid_until);
        let longest = servers.values().map(&time).max().unwrap_or_default();
        let server = servers.iter().find(|(_, measured)| time(measured) >= longest - longest / 10);
        (longest, server.map(|(id, _)| *id).unwrap_or_default())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn timing(multiplier: u32, round_trip_ms: u64, sync_ms: u64) -> Timing {
        let timing = Timing::new(multiplier);
        for _ in 0..4 {
            timing.record(ServerId(1), Duration::from_millis(round_trip_ms), Duration::ZERO);
            timing.record(ServerId(2), Duration::ZERO, Duration::from_millis(sync_ms));
        }
        timing
    }

    #[test]
    fn the_lease_follows_the_network_and_an_election_also_the_disks() {
        let check = |timing: Timing, lease_ms, election_ms, is_reported| {
            let timeouts = timing.current();
            assert_eq!((millis(timeouts.lease()), millis(timeouts.election())), (lease_ms, election_ms));
            assert_eq!(timing.widened(&PeerDirectory::default()).is_some(), is_reported);
        };
        check(timing(1, 100, 5), 600, 610, false);
        check(timing(1, 600, 0), 2_100, 2_100, true);
        check(timing(1, 0, 1_500), 600, 3_300, true);
        check(timing(5, 400, 0), 3_000, 2_700, false);
    }

    #[test]
    fn no_lease_reaches_the_ceiling() {
        assert!(timing(u32::MAX, u64::MAX, u64::MAX).current().lease() < LEASE_CEILING);
    }
}
