//! A model of sessions and locks, against which the judge checks the outcomes in the log: a lock has one holder at a
//! time. Pure.

use std::collections::{BTreeMap, BTreeSet};

use agent_store::command::{LockFields, Outcome, SessionCommand};
use uuid::Uuid;

#[derive(Debug, Default)]
pub(crate) struct LockModel {
    sessions: BTreeSet<Uuid>,
    holders: BTreeMap<String, Uuid>,
}

impl LockModel {
    /// Returns the expected outcome.
    pub(crate) fn lock(&mut self, fields: &LockFields) -> Outcome {
        if !self.sessions.contains(&fields.session) {
            return Outcome::Refused(format!("invalid session \"{}\"", fields.session));
        }
        let holder = *self.holders.entry(fields.key.clone()).or_insert(fields.session);
        Outcome::Cas(holder == fields.session)
    }

    /// Returns the expected outcome.
    pub(crate) fn unlock(&mut self, fields: &LockFields) -> Outcome {
        let is_held = self.holders.get(&fields.key) == Some(&fields.session);
        if is_held {
            self.holders.remove(&fields.key);
        }
        Outcome::Cas(is_held)
    }

    /// Returns the keys that were released.
    pub(crate) fn apply(&mut self, command: &SessionCommand, outcome: &Outcome) -> Vec<String> {
        let ended: &[Uuid] = match command {
            SessionCommand::Create(fields) => {
                if *outcome == Outcome::Done {
                    self.sessions.insert(fields.id);
                }
                &[]
            }
            SessionCommand::Destroy { id } => std::slice::from_ref(id),
            SessionCommand::Expire { ids } => ids,
        };
        self.sessions.retain(|id| !ended.contains(id));
        let released = self.holders.iter().filter(|(_, holder)| ended.contains(holder)).map(|(key, _)| key.clone());
        let released: Vec<String> = released.collect();
        self.holders.retain(|_, holder| !ended.contains(holder));
        released
    }
}

#[cfg(test)]
mod tests {
    use agent_store::command::SessionFields;

    use super::*;

    #[test]
    fn a_lock_has_one_holder_until_it_is_released_or_its_session_ends() {
        let id = Uuid::from_u128;
        let fields = |session| LockFields { key: "k".to_owned(), session: id(session), ..LockFields::default() };
        let mut model = LockModel::default();
        assert!(matches!(model.lock(&fields(1)), Outcome::Refused(_)));
        for session in [1, 2] {
            let session = SessionFields { id: id(session), ..SessionFields::default() };
            model.apply(&SessionCommand::Create(Box::new(session)), &Outcome::Done);
        }
        for (lock, session, expected) in
            [(true, 1, true), (true, 2, false), (false, 2, false), (false, 1, true), (true, 2, true), (true, 2, true)]
        {
            let outcome = if lock { model.lock(&fields(session)) } else { model.unlock(&fields(session)) };
            assert_eq!(outcome, Outcome::Cas(expected), "{lock} {session}");
        }
        assert_eq!(model.apply(&SessionCommand::Expire { ids: vec![id(2)] }, &Outcome::Done), ["k"]);
        assert_eq!(model.lock(&fields(1)), Outcome::Cas(true));
    }
}
