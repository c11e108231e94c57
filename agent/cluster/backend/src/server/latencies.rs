//! The leader's latency metrics.

use agent_store::command::Command;
use metrics::{Histogram, histogram};

/// Latencies of the leader in milliseconds, under Consul's names.
#[derive(Clone)]
pub(crate) struct Latencies {
    kv: Histogram,
    register: Histogram,
    deregister: Histogram,
    session: Histogram,
    txn: Histogram,
    acl: Histogram,
    prepared_query: Histogram,
    pub(crate) consistent_read: Histogram,
    /// Time since the last contact with a follower.
    pub(crate) last_contact: Histogram,
}

impl Latencies {
    pub(crate) fn new() -> Self {
        Self {
            kv: histogram!("consul.kvs.apply"),
            register: histogram!("consul.catalog.register"),
            deregister: histogram!("consul.catalog.deregister"),
            session: histogram!("consul.session.apply"),
            txn: histogram!("consul.txn.apply"),
            acl: histogram!("consul.acl.apply"),
            prepared_query: histogram!("consul.prepared-query.apply"),
            consistent_read: histogram!("consul.rpc.consistentRead"),
            last_contact: histogram!("consul.raft.leader.lastContact"),
        }
    }

    pub(crate) fn of(&self, command: &Command) -> Option<&Histogram> {
        match command {
            Command::Kv(_) => Some(&self.kv),
            Command::Register(_) => Some(&self.register),
            Command::Deregister(_) => Some(&self.deregister),
            Command::Session(_) => Some(&self.session),
            Command::Txn(_) => Some(&self.txn),
            Command::PreparedQuery(_) => Some(&self.prepared_query),
            Command::Acl(_) => Some(&self.acl),
            _ => None,
        }
    }
}
