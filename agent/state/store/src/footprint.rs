//! The objects that a command writes, by which the leader finds the writes that compete with a late one.
//!
//! All objects have paths in one name space, so that a tree covers its keys as a node covers its services and checks.

use super::Store;
use super::changes::Changes;
use super::check_and_set::Edited;
use super::command::{
    AutopilotCommand, Command, Deregistration, KvCommand, Outcome, Registration, RestoreCommand, TxnOp,
};
use super::log_position::LogPosition;
use super::name::fold;
use super::record::NodeFields;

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

    /// Whether the command speaks against earlier writes even if it fails. A release that finds no lock may be the
    /// clean-up after an acquisition that its caller has given up.
    pub fn counts_on_failure(&self) -> bool {
        matches!(self.bare(), Self::Kv(KvCommand::Unlock(_)))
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
            Command::Txn(ops) => ops.iter().flat_map(|op| self.of_operation(op)).collect(),
            Command::Register(registration) => self.of_registration(registration),
            Command::Deregister(what) => self.of_deregistration(what),
            Command::Restore(RestoreCommand::BeginFormat { .. }) => {
                vec![Extent { path: String::new(), is_prefix: true }]
            }
            Command::Autopilot(_) => vec![Extent::object("autopilot".to_owned())],
            other => Edited::by(other).iter().map(|object| Extent::object(format!("object {object:?}"))).collect(),
        }
    }

    /// The objects that an earlier write must no longer change once this command is applied.
    pub fn claims(&self, command: &Command) -> Vec<Extent> {
        let mut extents = self.footprint(command);
        match command.bare() {
            // The first step of a restore changes nothing.
            Command::Restore(_) => extents.clear(),
            // A registration that repeats its node says that the node is to stay so.
            Command::Register(it) if !extents.is_empty() && !it.skip_node_update && self.keeps_node(it) => {
                extents.extend(of_node(&it.node));
            }
            _ => {}
        }
        extents
    }

    /// The outcome of a command as the log's entry with this index, if it would change nothing.
    pub fn outcome_without_change(&self, in_log: u64, command: &Command) -> Option<Outcome> {
        // The first step of a restore stands for the last.
        if matches!(command.bare(), Command::Restore(_)) {
            return None;
        }
        let (outcome, changes) = self.try_out(self.index_of_entry(in_log), command);
        changes.is_empty().then_some(outcome)
    }

    /// The outcome of a blind write as if it had applied just before those that have replaced it. The indexes in the
    /// results of a transaction are below the current ones, so a check-and-set with them fails.
    pub fn outcome_if_replaced(&self, command: &Command) -> Outcome {
        let Command::Txn(ops) = command.bare() else { return Outcome::Done };
        let index_of = |op: &TxnOp| match op {
            TxnOp::Kv(KvCommand::Set { key, .. }) => Some(self.kv.index_of_key(key)),
            _ => None,
        };
        let replaced_at = ops.iter().filter_map(index_of).min().unwrap_or(0);
        self.try_out(replaced_at.saturating_sub(1).max(1), command).0
    }

    fn try_out(&self, index: u64, command: &Command) -> (Outcome, Changes) {
        let mut changes = Changes::default();
        let outcome = self.clone().execute(LogPosition { index, time: self.time }, command.clone(), &mut changes);
        (outcome, changes)
    }

    /// The registrations of different services all repeat their node, and compete for it only if they change it.
    fn of_registration(&self, registration: &Registration) -> Vec<Extent> {
        let Registration { node, service, checks, .. } = registration;
        let services = service.iter().map(|service| of_service(&node.name, &service.id));
        let mut extents: Vec<_> = services.chain(checks.iter().map(|check| of_check(&node.name, &check.id))).collect();
        if extents.is_empty() || !self.keeps_node(registration) {
            extents.extend(of_node(node));
        }
        extents
    }

    fn keeps_node(&self, Registration { node, skip_node_update, .. }: &Registration) -> bool {
        self.catalog.nodes.get(&*fold(&node.name)).is_some_and(|row| *skip_node_update || row.node.fields == *node)
    }

    fn of_operation(&self, op: &TxnOp) -> Vec<Extent> {
        match op {
            TxnOp::Read(_) | TxnOp::Plan(_) => Vec::new(),
            TxnOp::Kv(command) => vec![of_kv(command)],
            TxnOp::Node { node, .. } => of_node(node).collect(),
            TxnOp::Service { node, service, .. } => vec![of_service(node, &service.id)],
            TxnOp::Check { node, check, .. } => vec![of_check(node, &check.id)],
            TxnOp::Deregister { what, .. } => self.of_deregistration(what),
        }
    }

    /// A service takes its checks along.
    fn of_deregistration(&self, what: &Deregistration) -> Vec<Extent> {
        match what {
            Deregistration::Node { node } => vec![Extent { path: node_path(node), is_prefix: true }],
            Deregistration::Check { node, check_id } => vec![of_check(node, check_id)],
            Deregistration::Service { node, service_id } => {
                let id = fold(service_id);
                let own = self.catalog.nodes.get(&*fold(node)).into_iter().flat_map(|row| row.checks.of(&id));
                own.map(|check| of_check(node, &check.fields.id)).chain([of_service(node, service_id)]).collect()
            }
        }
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

/// A registration with the ID of a node renames that node.
fn of_node(node: &NodeFields) -> impl Iterator<Item = Extent> {
    let by_id = (!node.id.is_empty()).then(|| format!("id {}", fold(&node.id)));
    [node_path(&node.name)].into_iter().chain(by_id).map(Extent::object)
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
