//! The objects that a command writes, by which the leader finds the writes that compete with a late one.
//!
//! All objects have paths in one name space, so that a tree covers its keys as a node covers its services and checks.

use super::Store;
use super::changes::Changes;
use super::check_and_set::Edited;
use super::command::{AutopilotCommand, Command, Deregistration, KvCommand, Outcome, Registration, TxnOp};
use super::log_position::LogPosition;
use super::name::fold;

/// One object, or all objects whose paths begin alike.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Extent {
    pub path: String,
    pub is_prefix: bool,
}

impl Extent {
    fn object(path: String) -> Self {
        Self { path, is_prefix: false }
    }

    pub fn overlaps(&self, other: &Self) -> bool {
        self.includes(&other.path) || other.includes(&self.path)
    }

    fn includes(&self, path: &str) -> bool {
        if self.is_prefix { path.starts_with(&self.path) } else { path == self.path }
    }
}

impl Command {
    /// Whether the command is a blind write: neither its effect nor its outcome depends on what its objects held.
    pub fn is_blind(&self) -> bool {
        match self.bare() {
            Self::Kv(command) => is_blind(command),
            Self::Txn(ops) => ops.iter().all(|op| matches!(op, TxnOp::Kv(command) if is_blind(command))),
            Self::Register(_) | Self::Deregister(_) => true,
            Self::Autopilot(command) => matches!(**command, AutopilotCommand::Set { .. }),
            _ => false,
        }
    }
}

impl Outcome {
    /// Whether the command has written, if only what was there already.
    pub fn has_written(&self) -> bool {
        match self {
            Self::Done | Self::Cas(true) | Self::Acl(_) => true,
            Self::Txn(results) => results.is_ok(),
            _ => false,
        }
    }
}

impl Store {
    /// The objects that a command would write if it were applied now. A retry of an executed write has none, and
    /// neither has a session, whose ID is used once.
    pub fn footprint(&self, command: &Command) -> Vec<Extent> {
        if matches!(command, Command::Once(id, _) if self.has_executed(*id)) {
            return Vec::new();
        }
        match command.bare() {
            Command::Kv(command) => vec![of_kv(command)],
            Command::Txn(ops) => ops.iter().filter_map(of_operation).collect(),
            Command::Register(registration) => self.of_registration(registration),
            Command::Deregister(what) => vec![of_deregistration(what)],
            Command::Autopilot(_) => vec![Extent::object("autopilot".to_owned())],
            other => Edited::by(other).iter().map(|object| Extent::object(format!("object {object:?}"))).collect(),
        }
    }

    /// The outcome of a command as the log's entry with this index, if it would change nothing.
    pub fn outcome_without_change(&self, in_log: u64, command: &Command) -> Option<Outcome> {
        let at = LogPosition { index: self.index_of_entry(in_log), time: self.time };
        let mut changes = Changes::default();
        let outcome = self.clone().execute(at, command.clone(), &mut changes);
        changes.is_empty().then_some(outcome)
    }

    /// The registrations of different services all repeat their node, and compete for it only if they change it.
    fn of_registration(&self, registration: &Registration) -> Vec<Extent> {
        let Registration { node, skip_node_update, service, checks } = registration;
        let services = service.iter().map(|service| of_service(&node.name, &service.id));
        let mut extents: Vec<_> = services.chain(checks.iter().map(|check| of_check(&node.name, &check.id))).collect();
        let stored = self.catalog.nodes.get(&*fold(&node.name));
        let keeps_node = stored.is_some_and(|row| *skip_node_update || row.node.fields == *node);
        if extents.is_empty() || !keeps_node {
            extents.push(Extent::object(node_path(&node.name)));
        }
        extents
    }
}

fn is_blind(command: &KvCommand) -> bool {
    matches!(command, KvCommand::Set { .. } | KvCommand::Delete { .. } | KvCommand::DeleteTree { .. })
}

fn of_kv(command: &KvCommand) -> Extent {
    let key = match command {
        KvCommand::Set { key, .. }
        | KvCommand::Cas { key, .. }
        | KvCommand::Delete { key }
        | KvCommand::DeleteCas { key, .. }
        | KvCommand::DeleteTree { prefix: key } => key,
        KvCommand::Lock(fields) | KvCommand::Unlock(fields) => &fields.key,
    };
    Extent { path: ["key ", key].concat(), is_prefix: matches!(command, KvCommand::DeleteTree { .. }) }
}

fn of_operation(op: &TxnOp) -> Option<Extent> {
    Some(match op {
        TxnOp::Read(_) | TxnOp::Plan(_) => return None,
        TxnOp::Kv(command) => of_kv(command),
        TxnOp::Node { node, .. } => Extent::object(node_path(&node.name)),
        TxnOp::Service { node, service, .. } => of_service(node, &service.id),
        TxnOp::Check { node, check, .. } => of_check(node, &check.id),
        TxnOp::Deregister { what, .. } => of_deregistration(what),
    })
}

fn of_deregistration(what: &Deregistration) -> Extent {
    match what {
        Deregistration::Node { node } => Extent { path: node_path(node), is_prefix: true },
        Deregistration::Service { node, service_id } => of_service(node, service_id),
        Deregistration::Check { node, check_id } => of_check(node, check_id),
    }
}

fn node_path(node: &str) -> String {
    format!("node {}\0", fold(node))
}

fn of_service(node: &str, id: &str) -> Extent {
    Extent::object(format!("{}service {}", node_path(node), fold(id)))
}

fn of_check(node: &str, id: &str) -> Extent {
    Extent::object(format!("{}check {}", node_path(node), fold(id)))
}
