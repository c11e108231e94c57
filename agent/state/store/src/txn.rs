//! Executes transactions on a copy of the state, which replaces the state if every operation succeeded.
//!
//! Consul: each operation is tried, even after one has failed, and all errors are returned.

use std::fmt;
use std::sync::Arc;

use super::Store;
use super::changes::Changes;
use super::command::{Deregistration, KvCommand, Outcome, TxnError, TxnOp, TxnOutcome, TxnRead, TxnResult};
use super::key_tree::KeyTree;
use super::log_position::LogPosition;
use super::name::{Name, fold};
use super::record::{CheckFields, KvEntry, NodeFields, ServiceFields};
use super::refusal::{Refusal, ReservedName};

/// The results of one operation.
pub(super) type Results = Result<Vec<TxnResult>, OpError>;

/// Why an operation failed, in Consul's words. A [`TxnError`] carries the text.
#[derive(Debug, thiserror::Error)]
pub(super) enum OpError {
    /// An error text that is passed on unchanged: that of an invalid operation, or that in the [`Outcome`] of a KV
    /// command.
    #[error("{0}")]
    Verbatim(String),
    #[error("{0} doesn't exist")]
    Missing(Subject),
    #[error("key {0:?} exists")]
    KeyExists(String),
    #[error("failed to set {0}, index is stale")]
    StaleSet(Subject),
    #[error("failed to delete {0}, index is stale")]
    StaleDelete(Subject),
    #[error("failed to lock key {0:?} due to lock delay")]
    LockDelayed(String),
    #[error("failed to lock key {0:?}, lock is already held")]
    LockHeld(String),
    #[error("failed to unlock key {0:?}, lock isn't held, or is held by another session")]
    LockNotHeld(String),
    #[error("failed to check index, key {0:?} doesn't exist")]
    IndexOfMissingKey(String),
    #[error("failed index check for key {key:?}, current modify index {current} != {expected}")]
    OtherIndex { key: String, current: u64, expected: u64 },
    #[error("failed to check session, key {0:?} doesn't exist")]
    SessionOfMissingKey(String),
    #[error("failed session check for key {key:?}, current session {current:?} != {expected:?}")]
    OtherSession { key: String, current: String, expected: String },
    #[error("Missing service registration")]
    MissingService,
    #[error(transparent)]
    ReservedName(#[from] Box<ReservedName>),
    #[error(transparent)]
    Refused(#[from] Refusal),
}

/// The entry that an operation names.
#[derive(Debug)]
pub(super) enum Subject {
    Key(String),
    Node(String),
    Service { node: String, id: String },
    Check { node: String, id: String },
}

impl fmt::Display for Subject {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Key(key) => write!(f, "key {key:?}"),
            Self::Node(node) => write!(f, "node {node:?}"),
            Self::Service { node, id } => write!(f, "service {id:?} on node {node:?}"),
            Self::Check { node, id } => write!(f, "check {id:?} on node {node:?}"),
        }
    }
}

impl Store {
    /// Applies all operations or, if one fails, none.
    pub(super) fn apply_txn(&mut self, at: LogPosition, ops: Vec<TxnOp>, changes: &mut Changes) -> TxnOutcome {
        // Consul: locks that are delayed are refused before anything else is tried.
        let delayed: Vec<TxnError> = errors(ops.iter().map(|op| self.check_delay(at, op)));
        if !delayed.is_empty() {
            return Err(delayed);
        }
        let plan = self.planned_deletions(&ops);
        let mut copy = self.clone();
        let mut own = Changes::default();
        let outcome = collect(ops.into_iter().map(|op| copy.apply_op(at, op, &mut own)));
        if outcome.is_ok() {
            *self = copy;
            changes.merge(own);
            if let Some((id, keys)) = plan {
                self.discard_planned(at, id, keys, changes);
            }
        }
        outcome
    }

    /// For a transaction of a plan, its ID and the single keys that the operations delete.
    fn planned_deletions(&self, ops: &[TxnOp]) -> Option<(u64, KeyTree)> {
        let TxnOp::Plan(id) = ops.last()? else { return None };
        let mut keys = KeyTree::default();
        for op in ops {
            if let TxnOp::Kv(KvCommand::Delete { key } | KvCommand::DeleteCas { key, .. }) = op
                && let Some(entry) = self.kv.entry(key)
            {
                keys.insert(Arc::clone(entry));
            }
        }
        Some((*id, keys))
    }

    /// Executes a transaction that changes nothing.
    pub fn read_txn(&self, reads: &[TxnRead]) -> TxnOutcome {
        collect(reads.iter().map(|read| self.read_op(read)))
    }

    fn check_delay(&self, at: LogPosition, op: &TxnOp) -> Results {
        match op {
            TxnOp::Kv(KvCommand::Lock(fields)) if self.kv.delays.of(&fields.key, at.time).is_some() => {
                Err(OpError::LockDelayed(fields.key.clone()))
            }
            _ => Ok(Vec::new()),
        }
    }

    pub(super) fn apply_op(&mut self, at: LogPosition, op: TxnOp, changes: &mut Changes) -> Results {
        match op {
            TxnOp::Read(read) => self.read_op(&read),
            TxnOp::Kv(command) => self.apply_kv_op(at, command, changes),
            TxnOp::Node { node, index } => self.put_node(at, *node, index, changes),
            TxnOp::Service { node, service, index } => self.put_service(at, &node, *service, index, changes),
            TxnOp::Check { node, check, index } => self.put_check(at, &node, *check, index, changes),
            TxnOp::Deregister { what, index } => self.deregister_op(at, &what, index, changes),
            TxnOp::Plan(_) => Ok(Vec::new()),
        }
    }

    fn apply_kv_op(&mut self, at: LogPosition, command: KvCommand, changes: &mut Changes) -> Results {
        // Determine the key whose entry is the operation's result, and the error to return if its condition is not met.
        let (key, unmet) = match &command {
            KvCommand::Set { key, .. } => (Some(key), None),
            KvCommand::Cas { key, .. } => (Some(key), Some(OpError::StaleSet(Subject::Key(key.clone())))),
            KvCommand::DeleteCas { key, .. } => (None, Some(OpError::StaleDelete(Subject::Key(key.clone())))),
            KvCommand::Delete { .. } | KvCommand::DeleteTree { .. } => (None, None),
            KvCommand::Lock(fields) => (Some(&fields.key), Some(OpError::LockHeld(fields.key.clone()))),
            KvCommand::Unlock(fields) => (Some(&fields.key), Some(OpError::LockNotHeld(fields.key.clone()))),
        };
        let key = key.cloned();
        match (self.kv.apply(at, command, self.format.0, &self.sessions, changes), unmet) {
            (Outcome::Refused(reason), _) => Err(OpError::Verbatim(reason)),
            (Outcome::Cas(false) | Outcome::LockDelayed { .. }, Some(unmet)) => Err(unmet),
            _ => Ok(key.and_then(|key| self.without_value(&key)).into_iter().collect()),
        }
    }

    /// The result for a written key, without its value. Consul: only reads return the value.
    fn without_value(&self, key: &str) -> Option<TxnResult> {
        let entry = KvEntry { value: Default::default(), ..KvEntry::clone(self.kv.entry(key)?) };
        Some(TxnResult::Kv(Arc::new(entry)))
    }

    fn read_op(&self, read: &TxnRead) -> Results {
        let entry = |key: &str| self.kv.entry(key);
        let result = match read {
            TxnRead::Invalid(reason) => return Err(OpError::Verbatim(reason.clone())),
            TxnRead::Get { key } => {
                entry(key).cloned().map(TxnResult::Kv).ok_or_else(|| OpError::Missing(Subject::Key(key.clone())))?
            }
            TxnRead::GetOrEmpty { key } => {
                let empty = || Arc::new(KvEntry { key: key.clone(), ..KvEntry::default() });
                TxnResult::Kv(entry(key).cloned().unwrap_or_else(empty))
            }
            TxnRead::GetTree { prefix } => {
                return Ok(self.kv.with_prefix(prefix).cloned().map(TxnResult::Kv).collect());
            }
            TxnRead::CheckIndex { key, index } => match entry(key) {
                None => return Err(OpError::IndexOfMissingKey(key.clone())),
                Some(entry) if entry.modify_index != *index => {
                    let current = entry.modify_index;
                    return Err(OpError::OtherIndex { key: key.clone(), current, expected: *index });
                }
                Some(_) => return Ok(self.without_value(key).into_iter().collect()),
            },
            TxnRead::CheckSession { key, session } => {
                let entry = entry(key).ok_or_else(|| OpError::SessionOfMissingKey(key.clone()))?;
                let current = entry.session.map(|id| id.to_string()).unwrap_or_default();
                if !current.eq_ignore_ascii_case(session) {
                    return Err(OpError::OtherSession { key: key.clone(), current, expected: session.clone() });
                }
                return Ok(self.without_value(key).into_iter().collect());
            }
            TxnRead::CheckNotExists { key } => match entry(key) {
                Some(_) => return Err(OpError::KeyExists(key.clone())),
                None => return Ok(Vec::new()),
            },
            TxnRead::Node { id, name } => {
                let found = match &**id {
                    "" => self.catalog.nodes.get(&*fold(name)),
                    id => self.catalog.node_ids.get(&*fold(id)).and_then(|name| self.catalog.nodes.get(&**name)),
                };
                let found = found.ok_or_else(|| OpError::Missing(Subject::Node(name.clone())))?;
                TxnResult::Node(Arc::clone(&found.node))
            }
            TxnRead::Service { node, id } => {
                let found = self.catalog.nodes.get(&*fold(node)).and_then(|row| row.services.get(&*fold(id)));
                let found =
                    found.ok_or_else(|| OpError::Missing(Subject::Service { node: node.clone(), id: id.clone() }))?;
                TxnResult::Service(Arc::clone(found))
            }
            TxnRead::Check { node, id } => {
                let found = self.catalog.nodes.get(&*fold(node)).and_then(|row| row.checks.get(&fold(id)));
                let found =
                    found.ok_or_else(|| OpError::Missing(Subject::Check { node: node.clone(), id: id.clone() }))?;
                TxnResult::Check(Arc::clone(found))
            }
        };
        Ok(vec![result])
    }

    fn put_node(&mut self, at: LogPosition, node: NodeFields, index: Option<u64>, changes: &mut Changes) -> Results {
        let name: Name = fold(&node.name).into();
        let current = self.catalog.nodes.get(&*name).map_or(0, |row| row.node.modify_index);
        if index.is_some_and(|index| index != current) {
            return Err(OpError::StaleSet(Subject::Node(node.name)));
        }
        self.catalog.validate_node_name(&node, &name)?;
        let read = TxnRead::Node { id: node.id.clone(), name: node.name.clone() };
        let mut txn = self.catalog.write(at.index, self.format.0, changes);
        txn.put_node(&name, node);
        let lost = txn.lost;
        self.end_sessions_of(at, lost, changes);
        self.read_op(&read)
    }

    fn put_service(
        &mut self,
        at: LogPosition,
        node: &str,
        service: ServiceFields,
        index: Option<u64>,
        changes: &mut Changes,
    ) -> Results {
        let name: Name = fold(node).into();
        let row = self.catalog.nodes.get(&*name).ok_or(Refusal::MissingNode)?;
        let current = row.services.get(&*fold(&service.id)).map_or(0, |service| service.modify_index);
        if index.is_some_and(|index| index != current) {
            return Err(OpError::StaleSet(Subject::Service { node: node.to_owned(), id: service.id }));
        }
        let read = TxnRead::Service { node: node.to_owned(), id: service.id.clone() };
        self.catalog.write(at.index, self.format.0, changes).put_service(&name, service);
        self.read_op(&read)
    }

    fn put_check(
        &mut self,
        at: LogPosition,
        node: &str,
        check: CheckFields,
        index: Option<u64>,
        changes: &mut Changes,
    ) -> Results {
        let name: Name = fold(node).into();
        let row = self.catalog.nodes.get(&*name).ok_or(Refusal::MissingNode)?;
        let current = row.checks.get(&fold(&check.id)).map_or(0, |check| check.modify_index);
        if index.is_some_and(|index| index != current) {
            return Err(OpError::StaleSet(Subject::Check { node: node.to_owned(), id: check.id }));
        }
        if !check.service_id.is_empty() && !row.services.contains_key(&*fold(&check.service_id)) {
            return Err(OpError::MissingService);
        }
        let read = TxnRead::Check { node: node.to_owned(), id: check.id.clone() };
        let mut txn = self.catalog.write(at.index, self.format.0, changes);
        txn.put_check(&name, check);
        let lost = txn.lost;
        self.end_sessions_of(at, lost, changes);
        self.read_op(&read)
    }

    fn deregister_op(
        &mut self,
        at: LogPosition,
        what: &Deregistration,
        index: Option<u64>,
        changes: &mut Changes,
    ) -> Results {
        if let Some(index) = index {
            let row = |node: &str| self.catalog.nodes.get(&*fold(node));
            let (current, subject) = match what {
                Deregistration::Node { node } => {
                    (row(node).map(|row| row.node.modify_index), Subject::Node(node.clone()))
                }
                Deregistration::Service { node, service_id: id } => {
                    let service = row(node).and_then(|row| row.services.get(&*fold(id)));
                    (
                        service.map(|service| service.modify_index),
                        Subject::Service { node: node.clone(), id: id.clone() },
                    )
                }
                Deregistration::Check { node, check_id: id } => {
                    let check = row(node).and_then(|row| row.checks.get(&fold(id)));
                    (check.map(|check| check.modify_index), Subject::Check { node: node.clone(), id: id.clone() })
                }
            };
            // As in Consul, a check-and-set deletion fails for a node, service or check that does not exist, whereas it
            // succeeds for a missing key.
            if current != Some(index) {
                return Err(OpError::StaleDelete(subject));
            }
        }
        let lost = self.catalog.deregister(at.index, self.format.0, what, changes);
        self.end_sessions_of(at, lost, changes);
        Ok(Vec::new())
    }
}

fn errors(results: impl Iterator<Item = Results>) -> Vec<TxnError> {
    let error = |(op, result): (usize, Results)| {
        result.err().map(|error| TxnError { op: u32::try_from(op).unwrap_or(u32::MAX), what: error.to_string() })
    };
    results.enumerate().filter_map(error).collect()
}

fn collect(results: impl Iterator<Item = Results>) -> TxnOutcome {
    let mut succeeded = Vec::new();
    let failed = errors(results.map(|result| {
        result.map(|mut results| {
            succeeded.append(&mut results);
            Vec::new()
        })
    }));
    if failed.is_empty() { Ok(succeeded) } else { Err(failed) }
}
