//! PURE: when the leader ends each session with a TTL: after twice the TTL, counted from its creation, its last
//! renewal or the begin of the leadership, whichever is latest.
//!
//! One ordered queue for all sessions: a renewal moves an entry and writes nothing to the log.

use std::collections::{BTreeSet, HashMap};
use std::fmt::Debug;
use std::time::Duration;

use agent_store::notice::SessionNotice;
use agent_store::query::Session;
use shared_time::Moment;
use uuid::Uuid;

/// A session is destroyed after this multiple of its TTL. As in Consul, the TTL is only the shortest lifetime that is
/// promised.
const TTL_FACTOR: u32 = 2;

/// The most sessions that one command ends.
const EXPIRED_MAX: usize = 256;

#[derive(Debug, Default)]
pub(super) struct SessionDeadlines {
    /// Whether this server leads, and so tracks deadlines.
    is_active: bool,
    queue: BTreeSet<(Moment, Uuid)>,
    deadlines: HashMap<Uuid, Moment>,
    /// The sessions that are being destroyed now, and so cannot be renewed.
    expiring: BTreeSet<Uuid>,
}

impl SessionDeadlines {
    /// Begins a leadership, from which on [`Self::apply`] tracks new sessions. The caller adds the existing sessions.
    pub(super) fn begin(&mut self) {
        *self = Self { is_active: true, ..Self::default() };
    }

    pub(super) fn is_active(&self) -> bool {
        self.is_active
    }

    pub(super) fn end(&mut self) {
        *self = Self::default();
    }

    /// Adds the sessions that existed before this leadership.
    pub(super) fn add_existing<'a>(&mut self, now: Moment, sessions: impl Iterator<Item = &'a Session>) {
        for session in sessions {
            if !self.deadlines.contains_key(&session.fields.id) {
                self.set(now, session);
            }
        }
    }

    /// Follows the notices of applied commands. Returns whether the next deadline is earlier than before.
    pub(super) fn apply(&mut self, now: Moment, notices: &[SessionNotice]) -> bool {
        if !self.is_active {
            return false;
        }
        let before = self.next();
        for notice in notices {
            match notice {
                SessionNotice::Created(session) => self.set(now, session),
                SessionNotice::Ended { session, .. } => {
                    self.remove(&session.fields.id);
                    self.expiring.remove(&session.fields.id);
                }
                SessionNotice::Locked { .. } | SessionNotice::Unlocked { .. } | SessionNotice::Invalidated { .. } => {}
            }
        }
        self.next().is_some_and(|next| before.is_none_or(|before| next < before))
    }

    /// Restarts a session's TTL. Returns false if the renewal is too late, because the session is already being
    /// destroyed.
    pub(super) fn renew(&mut self, now: Moment, session: &Session) -> bool {
        if self.expiring.contains(&session.fields.id) {
            return false;
        }
        if self.is_active {
            self.set(now, session);
        }
        true
    }

    /// The next deadline.
    pub(super) fn next(&self) -> Option<Moment> {
        self.queue.first().map(|(at, _)| *at)
    }

    /// The sessions with a deadline.
    pub(super) fn count(&self) -> usize {
        self.deadlines.len()
    }

    /// Takes sessions whose deadline is over. They cannot be renewed until [`Self::retry`].
    pub(super) fn take_expired(&mut self, now: Moment) -> Vec<Uuid> {
        let expired: Vec<Uuid> =
            self.queue.iter().take_while(|(at, _)| *at <= now).take(EXPIRED_MAX).map(|(_, id)| *id).collect();
        for id in &expired {
            self.remove(id);
            self.expiring.insert(*id);
        }
        expired
    }

    /// Forgets sessions that were ended.
    pub(super) fn finish(&mut self, ids: &[Uuid]) {
        for id in ids {
            self.expiring.remove(id);
        }
    }

    /// Queues expired sessions again that could not be destroyed, so that they expire anew at `at`.
    pub(super) fn retry(&mut self, at: Moment, ids: &[Uuid]) {
        for id in ids.iter().filter(|id| self.expiring.contains(id)) {
            self.queue.insert((at, *id));
            self.deadlines.insert(*id, at);
        }
    }

    fn set(&mut self, now: Moment, session: &Session) {
        let id = session.fields.id;
        self.remove(&id);
        if let Some(ttl) = session.fields.ttl() {
            let at = now + lifetime(ttl);
            self.queue.insert((at, id));
            self.deadlines.insert(id, at);
        }
    }

    fn remove(&mut self, id: &Uuid) {
        if let Some(at) = self.deadlines.remove(id) {
            self.queue.remove(&(at, *id));
        }
    }
}

fn lifetime(ttl: Duration) -> Duration {
    ttl.saturating_mul(TTL_FACTOR)
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use agent_store::command::SessionFields;
    use agent_store::notice::EndCause;

    use super::*;

    fn at(seconds: u64) -> Moment {
        Moment::from_micros(seconds * 1_000_000)
    }

    fn session(id: u128, ttl: &str) -> Arc<Session> {
        let fields = SessionFields { id: Uuid::from_u128(id), ttl: ttl.to_owned(), ..SessionFields::default() };
        Arc::new(Session { fields, ..Session::default() })
    }

    fn numbers(ids: &[Uuid]) -> Vec<u128> {
        ids.iter().map(Uuid::as_u128).collect()
    }

    #[test]
    fn a_session_ends_after_twice_its_ttl_since_the_last_renewal() {
        let mut deadlines = SessionDeadlines::default();
        let short = session(1, "10s");
        let long = session(2, "30s");
        let forever = session(3, "");
        assert!(!deadlines.apply(at(0), &[SessionNotice::Created(Arc::clone(&short))]), "another server leads");
        deadlines.begin();
        deadlines.add_existing(at(5), [&*long, &*forever].into_iter());
        assert_eq!((deadlines.next(), deadlines.count()), (Some(at(65)), 1));
        assert!(deadlines.apply(at(6), &[SessionNotice::Created(Arc::clone(&short))]));
        assert!(deadlines.renew(at(25), &short));
        assert!(deadlines.take_expired(at(44)).is_empty());
        assert_eq!(numbers(&deadlines.take_expired(at(45))), [1]);
        assert!(!deadlines.renew(at(45), &short), "it is being ended");
        deadlines.retry(at(46), &[short.fields.id]);
        assert!(!deadlines.renew(at(45), &short));
        assert_eq!(numbers(&deadlines.take_expired(at(46))), [1]);
        deadlines.apply(at(46), &[SessionNotice::Ended { session: short, cause: EndCause::Expired }]);
        assert_eq!((deadlines.next(), deadlines.count()), (Some(at(65)), 1));
        deadlines.end();
        assert_eq!((deadlines.next(), deadlines.renew(at(99), &long)), (None, true));
        assert_eq!(deadlines.count(), 0);
    }

    #[test]
    fn a_session_that_ended_has_no_deadline() {
        let mut deadlines = SessionDeadlines::default();
        deadlines.begin();
        let session = session(1, "10s");
        deadlines.apply(at(0), &[SessionNotice::Created(Arc::clone(&session))]);
        deadlines.apply(at(1), &[SessionNotice::Ended { session, cause: EndCause::Destroyed }]);
        assert_eq!((deadlines.next(), deadlines.count()), (None, 0));
    }

    #[test]
    fn many_sessions_expire_in_batches() {
        let mut deadlines = SessionDeadlines::default();
        deadlines.begin();
        let sessions: Vec<_> = (0..300).map(|id| session(id, "1s")).collect();
        deadlines.add_existing(at(0), sessions.iter().map(|session| &**session));
        assert_eq!(deadlines.take_expired(at(2)).len(), 256);
        assert_eq!(deadlines.take_expired(at(2)).len(), 44);
    }
}
