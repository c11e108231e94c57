//! Decides which log entries name their author for the list of changes.
//!
//! An author can double the size of a small entry, so a token that writes very often is named only for a part.

use std::hash::{BuildHasher, RandomState};
use std::time::Duration;

use agent_store::command::Command;
use shared_time::Moment;

/// Tokens share this many quotas, by the hash of their accessor.
const QUOTAS: usize = 64;
const WRITES_MAX: u32 = 4_096;
const PERIOD: Duration = Duration::from_secs(60);

pub(super) struct AuthorQuota {
    hasher: RandomState,
    period_start: Moment,
    writes: [u32; QUOTAS],
    exceeded: metrics::Counter,
}

impl AuthorQuota {
    pub(super) fn new(now: Moment) -> Self {
        let exceeded = metrics::counter!("quorate.changes.authors_omitted");
        Self { hasher: RandomState::new(), period_start: now, writes: [0; QUOTAS], exceeded }
    }

    /// Counts the command, and returns whether its entry names the token.
    pub(super) fn admits(&mut self, accessor: &str, command: &Command, now: Moment) -> bool {
        match command {
            Command::Acl(_) | Command::Deregister(_) => true,
            Command::Kv(_) | Command::Txn(_) | Command::Register(_) => {
                let is_within = self.count(accessor, now) <= WRITES_MAX;
                if !is_within {
                    self.exceeded.increment(1);
                }
                is_within
            }
            _ => false,
        }
    }

    fn count(&mut self, accessor: &str, now: Moment) -> u32 {
        if now.since(self.period_start) >= PERIOD {
            // Each period has a new hasher, so that no token shares the quota of a busy one for long.
            *self = Self::new(now);
        }
        let writes = &mut self.writes[self.hasher.hash_one(accessor) as usize % QUOTAS];
        *writes = writes.saturating_add(1);
        *writes
    }
}

#[cfg(test)]
mod tests {
    use agent_store::command::AclCommand;

    use super::*;
    use crate::testing::set;

    #[test]
    fn a_busy_token_is_named_again_in_the_next_period_and_always_for_acls() {
        let start = Moment::from_micros(0);
        let mut quota = AuthorQuota::new(start);
        let write = set("a", "1");
        assert!((0..WRITES_MAX).all(|_| quota.admits("t", &write, start)));
        assert!(!quota.admits("t", &write, start));
        assert!(quota.admits("t", &AclCommand::DeleteRole { id: uuid::Uuid::nil() }.into(), start));
        assert!(quota.admits("t", &write, start + PERIOD));
    }
}
