//! When the servers last heard from a leader, which tells how long a cluster had none.
//!
//! A follower notices the loss of its leader only after the heartbeat timeout. HashiCorp's servers report the time
//! since their last contact, so the start of an outage is known afterwards. All times are the console's, because the
//! clocks of the servers may differ.

use std::collections::VecDeque;

use shared_time::WallTime;

/// The most contacts that are kept. Three servers report one each every second.
const CONTACTS_MAX: usize = 256;
/// Contacts that are closer than this count as one, since repeated reports of a contact differ by the latency of the
/// request.
const SAME_CONTACT_US: u64 = 50_000;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LeaderContact {
    contacts: VecDeque<WallTime>,
}

impl LeaderContact {
    /// Records that a server heard from a leader at this time.
    pub fn record(&mut self, at: WallTime) {
        let is_known = |known: &WallTime| known.micros_since(at).max(at.micros_since(*known)) < SAME_CONTACT_US;
        if self.contacts.iter().any(is_known) {
            return;
        }
        if self.contacts.len() >= CONTACTS_MAX {
            self.contacts.pop_front();
        }
        self.contacts.push_back(at);
    }

    pub fn latest(&self) -> Option<WallTime> {
        self.contacts.iter().copied().max()
    }

    /// The last contact of any server with the leader that was lost at this time.
    pub fn last_before(&self, lost: WallTime) -> Option<WallTime> {
        self.contacts.iter().copied().filter(|at| *at <= lost).max()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn t(ms: i64) -> WallTime {
        WallTime::from_micros(ms * 1_000)
    }

    #[test]
    fn an_outage_begins_with_the_last_contact_before_it_was_noticed() {
        let mut contact = LeaderContact::default();
        for ms in [1_000, 3_000, 3_010, 20_000] {
            contact.record(t(ms));
        }
        assert_eq!(contact.last_before(t(9_000)), Some(t(3_000)));
        assert_eq!(contact.last_before(t(500)), None);
    }
}
