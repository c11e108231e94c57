//! Remembers which DNS servers are silent, so that they are asked last.

use std::collections::HashMap;
use std::net::SocketAddr;
use std::time::Duration;

use parking_lot::Mutex;
use shared_time::Moment;

use crate::clock;

/// A server is silent after this many time-outs, one after the other, without any answer. One may be due to its
/// question.
const SILENT_AFTER: u32 = 2;
/// How often a query asks a silent server in its own turn, to find out whether it is back.
const PROBE_INTERVAL: Duration = Duration::from_secs(2);

#[derive(Debug, Default)]
pub struct SilentServers {
    records: Mutex<HashMap<SocketAddr, TrackRecord>>,
}

#[derive(Debug, Default)]
struct TrackRecord {
    /// The time-outs since the last answer.
    timeouts: u32,
    /// The time of the last answer or counted time-out.
    noted_at: Moment,
    /// The last time at which the server was asked in its own turn, or has timed out.
    turn_at: Moment,
}

impl SilentServers {
    /// Moves the silent servers to the end, for one query.
    pub fn move_last(&self, servers: &mut [SocketAddr]) {
        let now = clock::now();
        let mut records = self.records.lock();
        servers.sort_by_cached_key(|server| {
            let record = records.entry(*server).or_default();
            let is_last = record.timeouts >= SILENT_AFTER && now.since(record.turn_at) < PROBE_INTERVAL;
            if !is_last {
                record.turn_at = now;
            }
            is_last
        });
    }

    pub fn note_exchange(&self, server: SocketAddr, began: Moment, has_timed_out: bool) {
        let now = clock::now();
        let mut records = self.records.lock();
        let record = records.entry(server).or_default();
        if !has_timed_out {
            *record = TrackRecord { timeouts: 0, noted_at: now, turn_at: now };
        } else if began >= record.noted_at {
            *record = TrackRecord { timeouts: record.timeouts.saturating_add(1), noted_at: now, turn_at: now };
        }
    }
}
