//! Limits the memory that a small request can expand to. Only the leader checks, before it proposes a command. Applying
//! a command never depends on these limits, so servers of all versions agree.

use std::collections::BTreeSet;
use std::sync::Arc;

use super::command::{CheckFields, Command, ServiceFields, TxnOp, TxnRead, TxnResult};
use super::log_position::LogPosition;
use super::name::{fold, is_same};
use super::{Changes, Store};

/// The most memory that one request may take up with copies of data that it names only once, such as the tags of a
/// service, which are copied into each of its checks.
const COPIES_BYTES_MAX: usize = 8 << 20;
/// The estimated memory overhead of a row, in addition to its contents. `TEXT_BYTES` is that of a text in a list or
/// map.
const ROW_BYTES: usize = 256;
const TEXT_BYTES: usize = 32;

/// A request that would take too much memory. Nothing changed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum TooLarge {
    #[error(
        "each check has a copy of its service, and these would take more than {} MiB: use fewer checks or tags",
        COPIES_BYTES_MAX >> 20
    )]
    Checks,
    #[error(
        "the transaction reads more than {} MiB repeatedly: read each key and prefix once",
        COPIES_BYTES_MAX >> 20
    )]
    Results,
}

impl ServiceFields {
    /// Refuses this service with `checks` checks if the copies of its data, one in each check, would take too much
    /// memory.
    pub fn check_copies(&self, checks: usize) -> Result<(), TooLarge> {
        if self.bytes().saturating_mul(checks) > COPIES_BYTES_MAX { Err(TooLarge::Checks) } else { Ok(()) }
    }

    fn bytes(&self) -> usize {
        let addresses = self.tagged_addresses.iter().map(|(tag, (address, _))| (tag, address));
        let texts = [&self.id, &self.name, &self.address, &self.kind, &self.proxy, &self.connect];
        bytes_of(texts.into_iter().chain(&self.tags).chain(self.meta.iter().chain(addresses).flat_map(both)))
    }
}

impl Store {
    pub fn check_command(&self, command: &Command) -> Result<(), TooLarge> {
        match command {
            Command::Register(one) => {
                let node = one.node.name.as_str();
                let services: Vec<_> = one.service.iter().map(|service| (node, service)).collect();
                self.check_copies(&services, one.checks.iter().map(|check| (node, check)))
            }
            Command::Txn(ops) => {
                let services = ops.iter().filter_map(|op| match op {
                    TxnOp::Service { node, service, .. } => Some((node.as_str(), &**service)),
                    _ => None,
                });
                let checks = ops.iter().filter_map(|op| match op {
                    TxnOp::Check { node, check, .. } => Some((node.as_str(), &**check)),
                    _ => None,
                });
                self.check_copies(&services.collect::<Vec<_>>(), checks)?;
                let reads = ops.iter().filter(|op| matches!(op, TxnOp::Read(read) if returns_rows(read)));
                if reads.count() > 1 { self.check_results(ops.iter().cloned()) } else { Ok(()) }
            }
            _ => Ok(()),
        }
    }

    pub fn check_reads(&self, reads: &[TxnRead]) -> Result<(), TooLarge> {
        if reads.len() > 1 { self.check_results(reads.iter().cloned().map(TxnOp::Read)) } else { Ok(()) }
    }

    /// Refuses a write if its checks would hold too many bytes of data copied from their services. New checks count,
    /// and so do the existing checks of renamed services. Each service and check is given with the name of its node.
    fn check_copies<'a>(
        &self,
        services: &[(&str, &ServiceFields)],
        checks: impl Iterator<Item = (&'a str, &'a CheckFields)>,
    ) -> Result<(), TooLarge> {
        let row = |node: &str| self.catalog.nodes.get(&*fold(node));
        let stored = |node: &str, id: &str| Some(&row(node)?.services.get(&*fold(id))?.fields);
        let new = checks.map(|(node, check)| {
            let id = &check.service_id;
            let given = services.iter().map(|(_, service)| *service).filter(|service| is_same(&service.id, id));
            node.len() + given.chain(stored(node, id)).map(ServiceFields::bytes).max().unwrap_or(0)
        });
        let renamed =
            services.iter().filter(|(node, new)| stored(node, &new.id).is_some_and(|old| old.name != new.name));
        let renamed = renamed.map(|(node, service)| {
            let checks = row(node).map_or(0, |row| row.checks.of(&service.id).count());
            service.bytes().saturating_mul(checks)
        });
        let room = new.chain(renamed).try_fold(COPIES_BYTES_MAX, usize::checked_sub);
        room.map(drop).ok_or(TooLarge::Checks)
    }

    /// Refuses a transaction whose results repeat too much data. It runs the operations on a copy of the state, and
    /// adds up the sizes of the rows that they return more than once.
    fn check_results(&self, ops: impl Iterator<Item = TxnOp>) -> Result<(), TooLarge> {
        let mut copy = self.clone();
        let mut room = COPIES_BYTES_MAX;
        let at = LogPosition { index: u64::MAX, time: self.time };
        // Repeated rows are recognised by their address in memory. The rows are kept alive, so that no other one can
        // get the same address.
        let mut addresses = BTreeSet::new();
        let mut rows = Vec::new();
        for op in ops {
            for row in copy.apply_op(at, op, &mut Changes::default()).unwrap_or_default() {
                if addresses.insert(address_of(&row)) {
                    rows.push(row)
                } else {
                    room = room.checked_sub(ROW_BYTES + bytes_of_row(&row)).ok_or(TooLarge::Results)?
                }
            }
        }
        Ok(())
    }
}

fn returns_rows(read: &TxnRead) -> bool {
    use TxnRead::{Check, Get, GetOrEmpty, GetTree, Node, Service};
    matches!(read, Get { .. } | GetOrEmpty { .. } | GetTree { .. } | Node { .. } | Service { .. } | Check { .. })
}

fn address_of(row: &TxnResult) -> usize {
    match row {
        TxnResult::Kv(row) => Arc::as_ptr(row).addr(),
        TxnResult::Node(row) => Arc::as_ptr(row).addr(),
        TxnResult::Service(row) => Arc::as_ptr(row).addr(),
        TxnResult::Check(row) => Arc::as_ptr(row).addr(),
    }
}

fn bytes_of_row(row: &TxnResult) -> usize {
    match row {
        TxnResult::Kv(entry) => entry.key.len() + entry.value.len(),
        TxnResult::Node(node) => {
            let maps = node.fields.meta.iter().chain(&node.fields.tagged_addresses).flat_map(both);
            let locality = node.fields.locality.iter().flat_map(|it| [&it.region, &it.zone]);
            bytes_of(maps.chain(locality).chain([&node.fields.name, &node.fields.address, &node.fields.datacenter]))
        }
        TxnResult::Service(service) => service.node.len() + service.fields.bytes(),
        TxnResult::Check(check) => {
            let CheckFields { id, name, notes, output, service_id, kind, definition, .. } = &check.fields;
            let texts = [id, name, notes, output, service_id, kind, definition, &check.node, &check.service_name];
            bytes_of(texts.into_iter().chain(&check.service_tags))
        }
    }
}

fn both<T>((key, value): (T, T)) -> [T; 2] {
    [key, value]
}

fn bytes_of<'a>(texts: impl Iterator<Item = &'a String>) -> usize {
    texts.map(|text| TEXT_BYTES + text.len()).sum()
}
