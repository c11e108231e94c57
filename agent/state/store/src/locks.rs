//! Locks of keys: acquired and released by sessions, and refused for a while after their holder ended.

use std::sync::Arc;
use std::time::Duration;

use shared_api::kv_history::Operation;
use uuid::Uuid;

use super::changes::Changes;
use super::command::{LockFields, Outcome};
use super::kv::Kv;
use super::log_position::LogPosition;
use super::notice::SessionNotice;
use super::record::KvEntry;
use super::refusal::Refusal;
use super::sessions::Sessions;

impl Kv {
    /// The keys that a session holds.
    pub(super) fn held_by(&self, session: &Uuid) -> impl Iterator<Item = &Arc<str>> {
        let id = *session;
        let from = (*session, Arc::from(""));
        self.held.range(from..).take_while(move |(holder, _)| *holder == id).map(|(_, key)| key)
    }

    pub(super) fn lock(
        &mut self,
        at: LogPosition,
        fields: LockFields,
        sessions: &Sessions,
        changes: &mut Changes,
    ) -> Outcome {
        if let Some(until) = self.delays.of(&fields.key, at.time) {
            return Outcome::LockDelayed { until };
        }
        let LockFields { key, value, flags, session: id } = fields;
        let Some(session) = sessions.get(&id) else { return Outcome::refused(&Refusal::InvalidSession(id)) };
        let old = self.entry(&key);
        let (holder, lock_index) = old.map_or((None, 0), |old| (old.session, old.lock_index));
        if holder.is_some_and(|holder| holder != id) {
            return Outcome::Cas(false);
        }
        let lock_index = if holder.is_some() { lock_index } else { lock_index + 1 };
        if holder.is_none() {
            changes.notices.push(SessionNotice::Locked { key: key.clone(), session: Arc::clone(session) });
        }
        let entry = KvEntry { key, value, flags, lock_index, session: Some(id), create_index: 0, modify_index: 0 };
        self.write(at, Operation::Lock, entry, changes);
        Outcome::Cas(true)
    }

    pub(super) fn unlock(
        &mut self,
        at: LogPosition,
        fields: LockFields,
        sessions: &Sessions,
        changes: &mut Changes,
    ) -> Outcome {
        let LockFields { key, value, flags, session: id } = fields;
        let Some(old) = self.entry(&key).filter(|old| old.session == Some(id)) else { return Outcome::Cas(false) };
        let lock_index = old.lock_index;
        if let Some(session) = sessions.get(&id) {
            let key = key.clone();
            let session = Arc::clone(session);
            changes.notices.push(SessionNotice::Unlocked { key, session, is_deleted: false });
        }
        let entry = KvEntry { key, value, flags, lock_index, session: None, create_index: 0, modify_index: 0 };
        self.write(at, Operation::Unlock, entry, changes);
        Outcome::Cas(true)
    }

    /// Releases or deletes the keys that an ended session held, and delays their next lock. Returns their names.
    pub(super) fn invalidate(
        &mut self,
        at: LogPosition,
        session: &Uuid,
        is_deleted: bool,
        delay: Duration,
        changes: &mut Changes,
    ) -> Vec<String> {
        let keys: Vec<Arc<str>> = self.held_by(session).cloned().collect();
        let until = at.time.saturating_add(i64::try_from(delay.as_micros()).unwrap_or(i64::MAX));
        for key in &keys {
            if is_deleted {
                self.remove(at, Operation::SessionEnd, key, changes);
            } else if let Some(old) = self.entry(key) {
                let released = KvEntry { session: None, ..KvEntry::clone(old) };
                self.write(at, Operation::SessionEnd, released, changes);
            }
            if !delay.is_zero() {
                self.delays.insert(Arc::clone(key), until);
            }
        }
        keys.iter().map(ToString::to_string).collect()
    }
}
