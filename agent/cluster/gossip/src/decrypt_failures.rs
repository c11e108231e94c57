//! Logs messages that could not be decrypted, once a minute for each address and reason. A misconfigured member sends
//! several a second, and any other host as many as it likes. `keyring` counts them all.

use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use agent_runtime::clock;
use parking_lot::Mutex;
use shared_time::Moment;

use super::conditions;
use super::keyring::DecryptError;
use super::log_lines::{self, Scope};

const LOG_INTERVAL: Duration = Duration::from_secs(60);
/// The most lines that are logged within one interval.
const LINES_MAX: usize = 64;

#[derive(Debug)]
pub(super) struct DecryptFailureLog {
    scope: Scope,
    logged: Mutex<BTreeMap<(IpAddr, DecryptError), Moment>>,
}

impl DecryptFailureLog {
    pub(super) fn new(scope: Scope) -> Self {
        Self { scope, logged: Mutex::default() }
    }

    pub(super) fn packet(&self, from: SocketAddr, error: DecryptError) {
        conditions::note_undecrypted(from.ip(), error);
        if self.is_due((from.ip(), error), clock::now()) {
            log_lines::packet_not_decrypted(self.scope, from, error);
        }
    }

    pub(super) fn stream(&self, from: SocketAddr, error: DecryptError) {
        conditions::note_undecrypted(from.ip(), error);
        if self.is_due((from.ip(), error), clock::now()) {
            log_lines::stream_not_decrypted(self.scope, from, error);
        }
    }

    fn is_due(&self, key: (IpAddr, DecryptError), now: Moment) -> bool {
        let mut logged = self.logged.lock();
        logged.retain(|_, at| now.since(*at) < LOG_INTERVAL);
        let is_due = logged.len() < LINES_MAX && !logged.contains_key(&key);
        if is_due {
            logged.insert(key, now);
        }
        is_due
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn failures_are_logged_once_a_minute_for_each_address_and_reason() {
        let log = DecryptFailureLog::new(Scope::ServerLan);
        let address = |last: usize| (IpAddr::from([10, 0, 0, last as u8]), DecryptError::NoMatchingKey);
        let start = Moment::default();
        assert!(log.is_due(address(0), start));
        assert!(!log.is_due(address(0), start + LOG_INTERVAL / 2));
        assert!(log.is_due((address(0).0, DecryptError::NotEncrypted), start));
        assert_eq!((1..100).filter(|last| log.is_due(address(*last), start)).count(), LINES_MAX - 2);
        assert!(log.is_due(address(0), start + LOG_INTERVAL));
    }
}
