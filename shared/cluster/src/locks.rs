//! The holder of a lock and why the last one lost it, from the events of sessions and locks. Pure.

use std::collections::BTreeMap;

use shared_events::{Body, LockEvent, SessionEnd, SessionEvent, SessionIdentity};
use shared_i18n::t;
use shared_text::format;
use shared_time::WallTime;

/// The most keys that are remembered. The one whose last change is the oldest is forgotten first.
const KEYS_MAX: usize = 2_000;

/// The last change of each lock, as far as events report it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LockLog {
    changes: BTreeMap<String, LockChange>,
    /// Keys lost by a session whose end is not reported yet.
    unexplained: Vec<String>,
}

/// The last change of a lock.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LockChange {
    pub at: WallTime,
    /// The session that acquired, released or lost the lock.
    pub session: SessionIdentity,
    /// The node of the session.
    pub node: String,
    pub kind: LockChangeKind,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum LockChangeKind {
    Acquired,
    Released,
    /// The session ended.
    Lost {
        /// How long no session can lock the key.
        delay_ms: u64,
        /// The reason, with the ID of a check. None until the end of the session is reported.
        cause: Option<(SessionEnd, Option<String>)>,
    },
}

impl LockLog {
    /// Records an event of a session or a lock, and ignores all other events. Events must be passed in their order.
    pub fn record(&mut self, at: WallTime, node: &str, body: &Body) {
        match body {
            Body::Lock(event) => self.lock(at, node, event),
            // The end of a session is reported after the events of the locks that it lost, and gives them their cause.
            Body::Session(SessionEvent::Ended { session, cause: end, check }) => {
                for key in std::mem::take(&mut self.unexplained) {
                    if let Some(change) = self.changes.get_mut(&key)
                        && change.session.session_id == session.session_id
                        && let LockChangeKind::Lost { cause, .. } = &mut change.kind
                    {
                        *cause = Some((*end, check.clone()));
                    }
                }
            }
            _ => {}
        }
    }

    fn lock(&mut self, at: WallTime, node: &str, event: &LockEvent) {
        let (key, session, kind) = match event {
            LockEvent::Acquired { key, session } => (key, session, LockChangeKind::Acquired),
            LockEvent::Released { key, session, .. } => (key, session, LockChangeKind::Released),
            LockEvent::Invalidated { key, session, delay_ms, .. } => {
                if self.unexplained.len() < KEYS_MAX {
                    self.unexplained.push(key.clone());
                }
                (key, session, LockChangeKind::Lost { delay_ms: *delay_ms, cause: None })
            }
        };
        if self.changes.len() >= KEYS_MAX && !self.changes.contains_key(key) {
            let oldest = self.changes.iter().min_by_key(|(_, change)| change.at).map(|(key, _)| key.clone());
            oldest.map(|key| self.changes.remove(&key));
        }
        let change = LockChange { at, session: session.clone(), node: node.to_owned(), kind };
        self.changes.insert(key.clone(), change);
    }

    /// The last change of this key's lock.
    pub fn last(&self, key: &str) -> Option<&LockChange> {
        self.changes.get(key)
    }

    /// When this session acquired the lock that it holds.
    pub fn held_since(&self, key: &str, session_id: &str) -> Option<WallTime> {
        let is_acquired = |change: &&LockChange| change.kind == LockChangeKind::Acquired;
        let change = self.last(key).filter(is_acquired)?;
        (change.session.session_id == session_id).then_some(change.at)
    }
}

impl LockChange {
    /// Why nobody holds the lock any more, without the time. None while it is held.
    pub fn loss(&self) -> Option<String> {
        let holder = holder(&self.session.session_id, &self.session.session, &self.node);
        match &self.kind {
            LockChangeKind::Acquired => None,
            LockChangeKind::Released => Some(t!("released by {holder}", holder)),
            LockChangeKind::Lost { delay_ms, cause } => {
                let why = match cause {
                    Some((end, check)) => end_reason(*end, check.as_deref().unwrap_or_default()),
                    None => t!("the session ended").to_owned(),
                };
                let delay = format::millis(*delay_ms);
                Some(match delay_ms {
                    0 => t!("lost by {holder}: {why}", holder, why),
                    _ => t!("lost by {holder}: {why}; locked again after {delay} at the earliest", holder, why, delay),
                })
            }
        }
    }
}

/// Names the holder of a lock, as in `job on web-1`. A session without a name is called by its ID.
pub fn holder(session_id: &str, name: &str, node: &str) -> String {
    t!("{name} on {node}", name = if name.is_empty() { session_id } else { name }, node)
}

/// Why a session ended.
pub fn end_reason(end: SessionEnd, check: &str) -> String {
    match end {
        SessionEnd::Destroyed => t!("ended by request").to_owned(),
        SessionEnd::Expired => t!("not renewed in time").to_owned(),
        SessionEnd::CheckCritical => t!("check {check} is critical", check),
        SessionEnd::CheckDeregistered => t!("check {check} was removed", check),
        SessionEnd::NodeDeregistered => t!("its node was removed").to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn session(id: &str) -> SessionIdentity {
        SessionIdentity { session_id: id.to_owned(), session: "job".to_owned() }
    }

    fn acquired(key: &str, id: &str) -> Body {
        Body::Lock(LockEvent::Acquired { key: key.to_owned(), session: session(id) })
    }

    #[test]
    fn a_lost_lock_has_the_cause_of_its_sessions_end() {
        let at = WallTime::from_micros;
        let mut log = LockLog::default();
        log.record(at(1), "n1", &acquired("leader", "s1"));
        assert_eq!((log.held_since("leader", "s1"), log.held_since("leader", "s2")), (Some(at(1)), None));
        assert_eq!(log.last("leader").and_then(LockChange::loss), None);
        let lost =
            LockEvent::Invalidated { key: "leader".into(), session: session("s1"), deleted: false, delay_ms: 15_000 };
        log.record(at(2), "n1", &Body::Lock(lost));
        let check = Some("serfHealth".to_owned());
        let ended = SessionEvent::Ended { session: session("s1"), cause: SessionEnd::CheckCritical, check };
        log.record(at(2), "n1", &Body::Session(ended));
        let loss = "lost by job on n1: check serfHealth is critical; locked again after 15s at the earliest";
        assert_eq!(log.last("leader").and_then(LockChange::loss).as_deref(), Some(loss));
        assert_eq!(log.held_since("leader", "s1"), None);
    }

    #[test]
    fn the_oldest_changes_are_forgotten_first() {
        let mut log = LockLog::default();
        for number in 0..=KEYS_MAX {
            log.record(WallTime::from_micros(number as i64), "n", &acquired(&number.to_string(), "s"));
        }
        assert_eq!((log.changes.len(), log.last("0"), log.last("1").is_some()), (KEYS_MAX, None, true));
    }
}
