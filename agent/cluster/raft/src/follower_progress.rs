//! PURE: how far each follower of this leader has replicated, reported once a second while it changes.
//! `election::observer` feeds it openraft's metrics and reports what it returns.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use shared_events::{Progress, RaftPeer};
use shared_time::Moment;

/// How often one server's progress is reported while it changes.
pub(crate) const PROGRESS_INTERVAL: Duration = Duration::from_secs(1);
/// If a follower's last response is older than this, its progress is reported even without other changes. Between two
/// heartbeats every follower is silent for a shorter time.
const SILENCE_MS: u64 = 500;

#[derive(Clone, Debug, PartialEq)]
pub(crate) enum FollowerChange {
    /// The follower's log was found to match this leader's.
    Matched(RaftPeer),
    Progress(Progress),
}

/// The followers of one leadership; each leadership starts with a new value.
#[derive(Default)]
pub(crate) struct ProgressReporter {
    reported: BTreeMap<String, (Moment, Progress)>,
    matched: BTreeSet<String>,
}

impl ProgressReporter {
    pub(crate) fn update(&mut self, now: Moment, peers: &[RaftPeer], progress: Vec<Progress>) -> Vec<FollowerChange> {
        let mut out = Vec::new();
        self.reported.retain(|id, _| progress.iter().any(|p| p.server_id == *id));
        self.matched.retain(|id| progress.iter().any(|p| p.server_id == *id));
        for new in progress {
            let peer = peers.iter().find(|peer| peer.id == new.server_id);
            if let Some(peer) = peer
                && new.matched > 0
                && self.matched.insert(new.server_id.clone())
            {
                out.push(FollowerChange::Matched(peer.clone()));
            }
            let is_due = match self.reported.get(&new.server_id) {
                None => true,
                Some((at, old)) => {
                    let is_same = Progress { contact_ms: old.contact_ms, ..new.clone() } == *old;
                    let is_silent = new.contact_ms.max(old.contact_ms) >= SILENCE_MS;
                    now.since(*at) >= PROGRESS_INTERVAL && (!is_same || is_silent)
                }
            };
            if is_due {
                self.reported.insert(new.server_id.clone(), (now, new.clone()));
                out.push(FollowerChange::Progress(new));
            }
        }
        out
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn progress(matched: u64, contact_ms: u64) -> Progress {
        Progress {
            server_id: "2".to_owned(),
            server: "two".to_owned(),
            term: 1,
            last_log: 9,
            matched,
            commit: 0,
            applied: 0,
            voter: true,
            leader: false,
            contact_ms,
        }
    }

    #[test]
    fn progress_is_reported_once_a_second_while_it_changes_or_the_follower_is_silent() {
        let peer = RaftPeer { id: "2".into(), node: "two".into(), address: "10.0.0.2:8300".into(), voter: true };
        let mut followers = ProgressReporter::default();
        let mut update = |at_ms: u64, matched: u64, contact_ms: u64| {
            let now = Moment::from_micros(at_ms * 1_000);
            followers.update(now, std::slice::from_ref(&peer), vec![progress(matched, contact_ms)]).len()
        };
        assert_eq!(update(0, 0, 0), 1, "the first report");
        assert_eq!(update(100, 5, 0), 1, "the logs match");
        assert_eq!(update(1_000, 5, 90), 1, "it has moved");
        assert_eq!(update(2_000, 5, 20), 0, "nothing changed");
        assert_eq!(update(2_500, 6, 20), 1);
        assert_eq!(update(2_600, 7, 20), 0, "too soon");
        assert_eq!(update(4_000, 7, 900), 1);
        assert_eq!(update(5_000, 7, 1_900), 1, "silent");
        assert_eq!(update(6_000, 7, 10), 1, "back");
    }
}
