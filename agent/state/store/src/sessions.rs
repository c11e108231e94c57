//! The table of sessions, and the end of a session with all that depends on it.
//!
//! A session ends within the command that makes one of its checks critical or removes it: its locks are released or
//! its keys deleted, its prepared queries are deleted, and the checks that follow it become critical.

use std::collections::VecDeque;
use std::sync::Arc;

use imbl::{OrdMap, OrdSet};
use uuid::Uuid;

use super::Store;
use super::catalog::Lost;
use super::changes::{Changes, Topic};
use super::command::{Outcome, SessionCommand};
use super::log_position::LogPosition;
use super::name::{Name, fold};
use super::notice::{EndCause, SessionNotice};
use super::record::{CheckFields, CheckStatus, LOCK_DELAY_MAX, Session, SessionBehavior, SessionFields};
use super::refusal::Refusal;

#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct Sessions {
    sessions: OrdMap<Uuid, Arc<Session>>,
    /// The sessions by the node and check that they depend on, both in lower case.
    by_check: OrdSet<(Name, Name, Uuid)>,
    by_node: OrdSet<(Name, Uuid)>,
    /// The index of the last command that changed the table.
    index: u64,
}

impl Sessions {
    pub(super) fn get(&self, id: &Uuid) -> Option<&Arc<Session>> {
        self.sessions.get(id)
    }

    pub(super) fn all(&self) -> impl Iterator<Item = &Arc<Session>> {
        self.sessions.values()
    }

    pub(super) fn count(&self) -> usize {
        self.sessions.len()
    }

    pub(super) fn on_node(&self, node: &str) -> Vec<Arc<Session>> {
        let node: Name = fold(node).into();
        self.ids_on_node(&node).iter().filter_map(|id| self.sessions.get(id).cloned()).collect()
    }

    pub(super) fn index(&self) -> u64 {
        self.index
    }

    /// The index for a read of one session: its modify index, or the table's index if it does not exist. Consul always
    /// returns the table's index, which also grows when other sessions change.
    pub(super) fn index_of(&self, id: &Uuid) -> u64 {
        self.sessions.get(id).map_or(self.index, |session| session.modify_index)
    }

    pub(super) fn load_index(&mut self, index: u64) {
        self.index = index;
    }

    pub(super) fn insert(&mut self, session: Arc<Session>) {
        let id = session.fields.id;
        let node = Name::from(fold(&session.fields.node));
        for check in session.fields.check_ids() {
            self.by_check.insert((Arc::clone(&node), fold(check).into(), id));
        }
        self.by_node.insert((node, id));
        self.sessions.insert(id, session);
    }

    fn remove(&mut self, id: &Uuid) -> Option<Arc<Session>> {
        let session = self.sessions.remove(id)?;
        let node = Name::from(fold(&session.fields.node));
        for check in session.fields.check_ids() {
            self.by_check.remove(&(Arc::clone(&node), fold(check).into(), *id));
        }
        self.by_node.remove(&(node, *id));
        Some(session)
    }

    fn ids_on_node(&self, node: &Name) -> Vec<Uuid> {
        let from = (Arc::clone(node), Uuid::nil());
        self.by_node.range(from..).take_while(|(at, _)| at == node).map(|(_, id)| *id).collect()
    }

    fn ids_with_check(&self, node: &Name, check: &Name) -> Vec<Uuid> {
        let from = (Arc::clone(node), Arc::clone(check), Uuid::nil());
        self.by_check.range(from..).take_while(|(at, of, _)| at == node && of == check).map(|(.., id)| *id).collect()
    }
}

impl Store {
    pub(super) fn apply_session(&mut self, at: LogPosition, command: SessionCommand, changes: &mut Changes) -> Outcome {
        match command {
            SessionCommand::Create(fields) => match self.create_session(at, *fields, changes) {
                Ok(()) => Outcome::Done,
                Err(reason) => Outcome::refused(&reason),
            },
            SessionCommand::Destroy { id } => {
                let lost = self.end_session(at, &id, EndCause::Destroyed, changes);
                self.end_sessions_of(at, lost, changes);
                Outcome::Done
            }
            SessionCommand::Expire { ids } => {
                for id in ids {
                    let lost = self.end_session(at, &id, EndCause::Expired, changes);
                    self.end_sessions_of(at, lost, changes);
                }
                Outcome::Done
            }
        }
    }

    fn create_session(&mut self, at: LogPosition, fields: SessionFields, changes: &mut Changes) -> Result<(), Refusal> {
        let Some(node) = self.catalog.nodes.get(&*fold(&fields.node)) else {
            return Err(Refusal::MissingNode);
        };
        for id in fields.check_ids() {
            match node.checks.get(&fold(id)) {
                None => return Err(Refusal::MissingCheck(id.to_owned())),
                Some(check) if check.fields.status == CheckStatus::Critical && !check.fields.follows_session => {
                    return Err(Refusal::CriticalCheck(id.to_owned()));
                }
                Some(_) => {}
            }
        }
        if self.sessions.get(&fields.id).is_some() {
            return Err(Refusal::SessionExists(fields.id));
        }
        let session = Arc::new(Session { fields, create_index: at.index, modify_index: at.index });
        self.sessions.insert(Arc::clone(&session));
        self.touch_session(at, &session, changes);
        self.update_session_checks(at, &session.fields, CheckStatus::Passing, changes);
        changes.notices.push(SessionNotice::Created(session));
        Ok(())
    }

    fn touch_session(&mut self, at: LogPosition, session: &Session, changes: &mut Changes) {
        self.sessions.index = at.index;
        changes.touch(Topic::Sessions);
        changes.touch(Topic::Session(session.fields.id));
    }

    /// Ends the sessions that depended on what a command removed from the catalog or made critical.
    pub(super) fn end_sessions_of(&mut self, at: LogPosition, lost: Vec<Lost>, changes: &mut Changes) {
        // A queue instead of recursion: through their checks, any number of sessions may end each other.
        let mut queue = VecDeque::from(lost);
        while let Some(lost) = queue.pop_front() {
            let (ids, cause) = match lost {
                Lost::Node(node) => (self.sessions.ids_on_node(&node), EndCause::NodeDeregistered),
                Lost::Check { node, id, is_critical } => {
                    let cause = if is_critical { EndCause::CheckCritical } else { EndCause::CheckDeregistered };
                    (self.sessions.ids_with_check(&node, &fold(&id).into()), cause(id))
                }
            };
            for id in ids {
                queue.extend(self.end_session(at, &id, cause.clone(), changes));
            }
        }
    }

    /// Ends a session with all that depends on it. Returns the checks that became critical.
    fn end_session(&mut self, at: LogPosition, id: &Uuid, cause: EndCause, changes: &mut Changes) -> Vec<Lost> {
        let Some(session) = self.sessions.remove(id) else { return Vec::new() };
        self.touch_session(at, &session, changes);
        let delay = session.fields.lock_delay.min(LOCK_DELAY_MAX);
        let is_deleted = session.fields.behavior == SessionBehavior::Delete;
        for key in self.kv.invalidate(at, id, is_deleted, delay, changes) {
            let session = Arc::clone(&session);
            changes.notices.push(SessionNotice::Invalidated { key, session, is_deleted, delay });
        }
        self.prepared_queries.remove_of_session(at.index, id, changes);
        let lost = self.update_session_checks(at, &session.fields, CheckStatus::Critical, changes);
        changes.notices.push(SessionNotice::Ended { session, cause });
        lost
    }

    /// Sets the status of the checks that follow a session. Returns those that became critical.
    fn update_session_checks(
        &mut self,
        at: LogPosition,
        session: &SessionFields,
        status: CheckStatus,
        changes: &mut Changes,
    ) -> Vec<Lost> {
        let node = fold(&session.node);
        let checks = self.catalog.nodes.get(&*node).map(|row| row.checks.of_session(&session.name));
        let state = if status == CheckStatus::Passing { "in force" } else { "is invalid" };
        let mut txn = self.catalog.write(at.index, self.format.0, changes);
        for check in checks.into_iter().flatten() {
            let output = format!("Session '{}' {state}", session.id);
            txn.put_check(
                &Name::from(&*node),
                CheckFields { status, other_status: None, output, ..check.fields.clone() },
            );
        }
        txn.lost
    }
}
