//! The report of one agent about its leader, and the period in which it counts.
//!
//! Quorate's agents report changes only, so a report holds for as long as the connection does. The client ends the
//! connection to an agent that hangs.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use shared::cluster::raft::Report;
use shared::event::{EventId, RaftState};
use shared::time::WallTime;

/// An agent that changes between "in use" and "observed" is connected again within this time.
const HANDOVER_US: i64 = 1_000_000;
/// A stream that is opened again delivers the missed events, or a new snapshot, within this time.
const CATCH_UP_US: i64 = 500_000;

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Witness {
    pub report: Report,
    /// The event that the report comes from; `None` if it was polled.
    pub event: Option<EventId>,
    /// Of one of Quorate's clients: the last state of each server, by node name.
    pub relayed: BTreeMap<String, RaftState>,
    /// When an event last brought or confirmed the report.
    pub heard_at: WallTime,
    from: WallTime,
    until: Option<WallTime>,
}

impl Witness {
    pub fn is_current(&self, now: WallTime) -> bool {
        self.from <= now && self.until.is_none_or(|until| now < until)
    }

    /// The agent has just said something about its leader.
    pub fn renew(&mut self) {
        (self.from, self.until) = (WallTime::default(), None);
    }

    /// The console closed the connection, to open another one.
    pub fn hand_over(&mut self, at: WallTime) {
        self.until = self.until.or(Some(after(at, HANDOVER_US)));
    }

    pub fn disconnect(&mut self, at: WallTime) {
        self.until = Some(self.until.map_or(at, |until| until.min(at)));
    }

    /// The witness on a new connection. A stream that resumes does not repeat an unchanged state; polls do.
    pub fn reconnect(self, at: WallTime) -> Option<Self> {
        match self.until {
            Some(until) if until <= at && self.event.is_none() => None,
            Some(until) if until <= at => Some(Self { from: after(at, CATCH_UP_US), until: None, ..self }),
            _ => Some(Self { until: None, ..self }),
        }
    }
}

fn after(at: WallTime, us: i64) -> WallTime {
    WallTime::from_micros(at.micros().saturating_add(us))
}
