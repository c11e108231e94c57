//! The report of one agent about its leader, and the period in which it counts.
//!
//! Quorate's agents report changes only, so a report holds for as long as the connection does. The client ends the
//! connection to an agent that hangs.

use shared_cluster::raft::Report;
use shared_events::{EventId, RaftState};
use shared_time::WallTime;

/// An agent that changes between "in use" and "observed" is connected again within this time.
const HANDOVER_US: i64 = 1_000_000;
/// A stream that is opened again delivers the missed events, or a new snapshot, within this time.
const CATCH_UP_US: i64 = 1_500_000;
/// A doubt about a relayed report counts as lasting after this time. A wrong suspicion in gossip is refuted sooner.
const LASTING_DOUBT_US: u64 = 2_000_000;
/// An agent gives up a request for relayed events after this time, and asks again.
const RELAY_TIMEOUT_US: u64 = 16_000_000;
/// The most servers whose relayed state is kept.
const RELAYED_MAX: usize = 32;

#[derive(Clone, Debug, Default, PartialEq)]
pub struct LeaderView {
    pub report: Report,
    /// The event that the report comes from; `None` if it was polled.
    pub event: Option<EventId>,
    /// The last state of each server that one of Quorate's clients relayed, with its node name; oldest first.
    pub relayed: Vec<(String, RaftState)>,
    /// The time of the newest relayed event, by its server's clock.
    relayed_until: WallTime,
    /// When an event last brought or confirmed the report.
    pub heard_at: WallTime,
    /// First and last moment at which gossip cast doubt on a relayed report.
    doubted: Option<(WallTime, WallTime)>,
    from: WallTime,
    until: Option<WallTime>,
}

impl LeaderView {
    pub fn is_current(&self, now: WallTime) -> bool {
        self.from <= now && self.until.is_none_or(|until| now < until)
    }

    /// Makes the report count again, because the agent has just said something about its leader.
    pub fn renew(&mut self) {
        (self.from, self.until) = (WallTime::default(), None);
    }

    /// Notes the publication time of a relayed event. Returns false if a newer event is known already, as when a
    /// partition heals and the relay delivers old events. Only an event that was published after a doubt about the
    /// report began ends that doubt.
    pub fn relay(&mut self, published: WallTime) -> bool {
        self.doubted = self.doubted.filter(|(from, _)| published < *from);
        self.relayed_until = self.relayed_until.max(published);
        self.relayed_until == published
    }

    /// Stores the relayed Raft state of a server. At the limit, the state that was relayed longest ago is dropped.
    pub fn keep_relayed(&mut self, server: &str, state: RaftState) {
        self.relayed.retain(|(node, _)| node != server);
        if self.relayed.len() >= RELAYED_MAX {
            self.relayed.remove(0);
        }
        self.relayed.push((server.to_owned(), state));
    }

    /// The last relayed Raft state of `server`, which a replication event from that server confirms. `None` if the
    /// report already has a later term: a restarted relay delivers a deposed leader's last replication event before its
    /// new state.
    pub fn confirmed_by(&self, server: &str) -> Option<&RaftState> {
        let (_, state) = self.relayed.iter().find(|(node, _)| node == server)?;
        self.report.term.is_none_or(|term| term <= state.term).then_some(state)
    }

    pub fn doubt(&mut self, now: WallTime) {
        let from = match self.doubted {
            Some((from, _)) if self.is_doubted(now) || self.was_just_doubted(now) => from,
            _ => now,
        };
        self.doubted = Some((from, now));
    }

    /// Whether gossip casts doubt on the relayed report now. A doubt that has lasted stays in force for a while after
    /// its cause has ended, because gossip recovers from a partition sooner than the relay does.
    pub fn is_doubted(&self, now: WallTime) -> bool {
        self.doubted.is_some_and(|(from, last)| {
            last == now || last.micros_since(from) > LASTING_DOUBT_US && now.micros_since(last) < RELAY_TIMEOUT_US
        })
    }

    fn was_just_doubted(&self, now: WallTime) -> bool {
        self.doubted.is_some_and(|(_, last)| now.micros_since(last) < LASTING_DOUBT_US)
    }

    /// Lets the report count a little longer, because the console has closed the connection only to open another one.
    pub fn hand_over(&mut self, at: WallTime) {
        self.until = self.until.or(Some(after(at, HANDOVER_US)));
    }

    pub fn disconnect(&mut self, at: WallTime) {
        self.until = Some(self.until.map_or(at, |until| until.min(at)));
    }

    /// Carries the view over to a new connection. A resumed stream does not repeat an unchanged state, so its report is
    /// kept; an expired polled report is dropped, since polls repeat it.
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

#[cfg(test)]
mod tests {
    use shared_events::Role;

    use super::*;

    #[test]
    fn the_states_of_former_servers_give_way_to_those_of_new_ones() {
        let state = RaftState {
            role: Role::Follower,
            term: 1,
            leader_id: None,
            confirmed: false,
            leader_since: None,
            last_log: 0,
            commit: 0,
            applied: 0,
            snapshot: 0,
            peers: Vec::new(),
            differences: Vec::new(),
            is_excluded: false,
            is_disk_slow: false,
            widened_timing: None,
        };
        let mut leader_view = LeaderView::default();
        let former = (0..RELAYED_MAX).map(|number| format!("old-{number}"));
        for server in former.chain(["a", "b", "b"].map(str::to_owned)) {
            leader_view.keep_relayed(&server, state.clone());
        }
        let is_kept = ["a", "b", "old-1", "old-2"].map(|server| leader_view.confirmed_by(server).is_some());
        assert_eq!(is_kept, [true, true, false, true]);
    }
}
