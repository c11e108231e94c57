//! The table of prepared queries. It only stores them; `agent-prepared-query` executes them.

use std::sync::Arc;

use imbl::{OrdMap, OrdSet};
use uuid::Uuid;

use super::changes::{Changes, Topic};
use super::command::{Outcome, PreparedQueryCommand};
use super::name::{Name, fold};
use super::record::{PreparedQuery, PreparedQueryFields};
use super::refusal::Refusal;
use super::sessions::Sessions;

#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct PreparedQueries {
    queries: OrdMap<Uuid, Arc<PreparedQuery>>,
    /// The IDs of the queries and templates, by name in lower case. A query without a name is not listed here. A
    /// template without a name is, since it matches every name.
    names: OrdMap<Name, Uuid>,
    /// Pairs of a session and a query that ends with it, ordered by session.
    by_session: OrdSet<(Uuid, Uuid)>,
    /// The index of the last command that changed the table.
    index: u64,
}

impl PreparedQueries {
    pub(super) fn apply(
        &mut self,
        index: u64,
        command: PreparedQueryCommand,
        sessions: &Sessions,
        changes: &mut Changes,
    ) -> Outcome {
        let missing = |id: &Uuid| Outcome::Refused(PreparedQueryCommand::missing(id));
        let fields = match command {
            PreparedQueryCommand::Create(fields) => fields,
            PreparedQueryCommand::Update(fields) if self.queries.contains_key(&fields.id) => fields,
            PreparedQueryCommand::Update(fields) => return missing(&fields.id),
            PreparedQueryCommand::Delete { id } => {
                if self.remove(&id).is_none() {
                    return missing(&id);
                }
                self.touch(index, changes);
                return Outcome::Done;
            }
        };
        if let Err(reason) = self.validate(&fields, sessions) {
            return Outcome::refused(&reason);
        }
        let old = self.queries.get(&fields.id);
        if old.is_some_and(|old| old.fields == *fields) {
            return Outcome::Done;
        }
        let create_index = old.map_or(index, |old| old.create_index);
        self.remove(&fields.id);
        self.insert(Arc::new(PreparedQuery { fields: *fields, create_index, modify_index: index }));
        self.touch(index, changes);
        Outcome::Done
    }

    fn validate(&self, fields: &PreparedQueryFields, sessions: &Sessions) -> Result<(), Refusal> {
        let holder = name_key(fields).and_then(|name| self.names.get(&name));
        if holder.is_some_and(|holder| *holder != fields.id) {
            return Err(Refusal::UsedQueryName(fields.name.clone()));
        }
        match fields.session.filter(|id| sessions.get(id).is_none()) {
            Some(id) => Err(Refusal::InvalidSession(id)),
            None => Ok(()),
        }
    }

    fn touch(&mut self, index: u64, changes: &mut Changes) {
        self.index = index;
        changes.touch(Topic::PreparedQueries);
    }

    pub(super) fn remove_of_session(&mut self, index: u64, session: &Uuid, changes: &mut Changes) {
        let from = (*session, Uuid::nil());
        let ids: Vec<Uuid> =
            self.by_session.range(from..).take_while(|(of, _)| of == session).map(|(_, id)| *id).collect();
        for id in &ids {
            self.remove(id);
        }
        if !ids.is_empty() {
            self.touch(index, changes);
        }
    }

    fn remove(&mut self, id: &Uuid) -> Option<Arc<PreparedQuery>> {
        let removed = self.queries.remove(id)?;
        if let Some(name) = name_key(&removed.fields) {
            self.names.remove(&name);
        }
        if let Some(session) = removed.fields.session {
            self.by_session.remove(&(session, *id));
        }
        Some(removed)
    }

    pub(super) fn insert(&mut self, query: Arc<PreparedQuery>) {
        let id = query.fields.id;
        if let Some(name) = name_key(&query.fields) {
            self.names.insert(name, id);
        }
        if let Some(session) = query.fields.session {
            self.by_session.insert((session, id));
        }
        self.queries.insert(id, query);
    }

    pub(super) fn index(&self) -> u64 {
        self.index
    }

    pub(super) fn load_index(&mut self, index: u64) {
        self.index = index;
    }

    pub(super) fn all(&self) -> impl Iterator<Item = &Arc<PreparedQuery>> {
        self.queries.values()
    }

    pub(super) fn get(&self, id: &Uuid) -> Option<&Arc<PreparedQuery>> {
        self.queries.get(id)
    }

    pub(super) fn assert_invariants(&self) {
        let mut rebuilt = Self::default();
        self.all().for_each(|query| rebuilt.insert(Arc::clone(query)));
        assert_eq!(self.by_session, rebuilt.by_session, "the index of queries by session differs from their table");
        for (name, id) in &self.names {
            let actual = self.get(id).and_then(|query| name_key(&query.fields));
            assert_eq!(actual.as_ref(), Some(name), "the index of query names is wrong about {id}");
        }
    }

    /// The query to execute for an ID or a name.
    pub(super) fn resolve(&self, id_or_name: &str) -> Option<&Arc<PreparedQuery>> {
        let id = if id_or_name.len() == 36 { Uuid::try_parse(id_or_name).ok() } else { None };
        if let Some(query) = id.and_then(|id| self.queries.get(&id)) {
            return Some(query);
        }
        let name = fold(id_or_name);
        let with_name = |name: &str| self.names.get(name).and_then(|id| self.queries.get(id));
        if let Some(query) = with_name(&name).filter(|query| !query.fields.name.is_empty()) {
            return Some(query);
        }
        let prefixes = name.char_indices().rev().map(|(end, _)| &name[..end]);
        prefixes.filter_map(with_name).find(|query| query.fields.is_template())
    }
}

/// The name by which a query is found. `None` if it has only its ID.
fn name_key(fields: &PreparedQueryFields) -> Option<Name> {
    (!fields.name.is_empty() || fields.is_template()).then(|| fold(&fields.name).into())
}
