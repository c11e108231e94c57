//! Times heartbeats and elections, mostly without openraft's ticks: fifty checks a second, which would be most of an
//! idle server's work. A leader's heartbeats are sent from here. A follower turns the ticks on only while its leader is
//! silent, so that the election timeout can expire.

use std::time::Duration;

use agent_runtime::clock;
use agent_runtime::tasks::Tasks;
use shared_events::{RaftState, Role};
use shared_time::Moment;
use tokio::sync::watch;

use super::leader_contact::LeaderContact;
use crate::storage::OpenRaft;

/// Heartbeats that may be missing before openraft's ticks are turned on: less than the shortest election timeout.
const MISSED_MAX: u32 = 2;

pub(crate) struct Heartbeat {
    pub(crate) core: OpenRaft,
    pub(crate) id: String,
    pub(crate) contact: LeaderContact,
    pub(crate) interval: Duration,
}

/// The actions that are due at one moment.
#[derive(Debug, PartialEq, Eq)]
struct Timing {
    /// openraft's ticks have to be on, so that the election timeout can expire.
    enables_ticks: bool,
    sends_heartbeat: bool,
    /// When to decide again although nothing changes.
    next_in: Option<Duration>,
}

impl Heartbeat {
    pub(crate) fn start(self, state: watch::Receiver<RaftState>, tasks: &Tasks) {
        let end = tasks.token();
        tasks.spawn("raft-heartbeat", async move {
            end.run_until_cancelled(self.run(state)).await;
        });
    }

    async fn run(self, mut state: watch::Receiver<RaftState>) {
        let mut sent_at: Option<Moment> = None;
        loop {
            let now = clock::now();
            let timing = {
                let state = state.borrow_and_update();
                let contact = self.contact.elapsed(state.term, now);
                timing(&state, &self.id, contact, sent_at.map(|at| now.since(at)), self.interval)
            };
            self.core.runtime_config().tick(timing.enables_ticks);
            if timing.sends_heartbeat {
                sent_at = Some(now);
                // An error says that Raft has stopped, which `observer` reports.
                let _ = self.core.trigger().heartbeat().await;
            }
            tokio::select! {
                biased;
                changed = state.changed() => if changed.is_err() { return },
                () = tokio::time::sleep(timing.next_in.unwrap_or_default()), if timing.next_in.is_some() => {}
            }
        }
    }
}

/// PURE. `contact` is the time since the leader's last message, `sent` the time since this leader's last heartbeat.
fn timing(
    state: &RaftState,
    id: &str,
    contact: Option<Duration>,
    sent: Option<Duration>,
    interval: Duration,
) -> Timing {
    let is_alone = state.peers.iter().all(|peer| peer.id == id);
    if is_alone {
        return Timing { enables_ticks: false, sends_heartbeat: false, next_in: None };
    }
    if state.role == Role::Leader {
        let left = interval.saturating_sub(sent.unwrap_or(interval));
        let sends_heartbeat = left.is_zero();
        return Timing {
            enables_ticks: false,
            sends_heartbeat,
            next_in: Some(if sends_heartbeat { interval } else { left }),
        };
    }
    let silence_max = interval * MISSED_MAX;
    match contact.filter(|contact| *contact < silence_max) {
        Some(contact) => {
            let next_in = Some(silence_max.saturating_sub(contact));
            Timing { enables_ticks: false, sends_heartbeat: false, next_in }
        }
        None => Timing { enables_ticks: true, sends_heartbeat: false, next_in: Some(silence_max) },
    }
}

#[cfg(test)]
mod tests {
    use shared_events::RaftPeer;

    use super::*;

    fn state(role: Role, ids: &[&str]) -> RaftState {
        let peer =
            |id: &&str| RaftPeer { id: (*id).to_owned(), node: String::new(), address: String::new(), voter: true };
        let peers = ids.iter().map(peer).collect();
        let leader_id = None;
        let leader_since = None;
        let confirmed = false;
        RaftState {
            role,
            term: 1,
            leader_id,
            confirmed,
            leader_since,
            last_log: 0,
            commit: 0,
            applied: 0,
            snapshot: 0,
            peers,
            differences: Vec::new(),
            is_excluded: false,
            is_disk_slow: false,
            widened_timing: None,
        }
    }

    /// `expected`: runs openraft's clock, sends a heartbeat, decides again in so many milliseconds.
    #[track_caller]
    fn check(role: Role, ids: &[&str], contact: Option<u64>, sent: Option<u64>, expected: (bool, bool, Option<u64>)) {
        let ms = Duration::from_millis;
        let found = timing(&state(role, ids), "a", contact.map(ms), sent.map(ms), ms(100));
        let (enables_ticks, sends_heartbeat, next_in) = expected;
        assert_eq!(found, Timing { enables_ticks, sends_heartbeat, next_in: next_in.map(ms) });
    }

    #[test]
    fn a_server_without_peers_times_nothing() {
        check(Role::Leader, &["a"], None, None, (false, false, None));
        check(Role::Follower, &[], None, None, (false, false, None));
    }

    #[test]
    fn a_followers_clock_runs_while_its_leader_is_silent() {
        let all = &["a", "b", "c"];
        check(Role::Follower, all, None, None, (true, false, Some(200)));
        check(Role::Follower, all, Some(0), None, (false, false, Some(200)));
        check(Role::Learner, all, Some(199), None, (false, false, Some(1)));
        check(Role::Follower, all, Some(200), None, (true, false, Some(200)));
        check(Role::Candidate, all, None, None, (true, false, Some(200)));
    }

    #[test]
    fn a_leader_sends_one_heartbeat_in_each_interval() {
        let all = &["a", "b", "c"];
        check(Role::Leader, all, None, None, (false, true, Some(100)));
        check(Role::Leader, all, None, Some(30), (false, false, Some(70)));
        check(Role::Leader, all, Some(5), Some(100), (false, true, Some(100)));
    }
}
