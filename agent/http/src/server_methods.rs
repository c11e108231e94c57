//! The parts of endpoints that a server executes for other agents. With them `consul_rpc` answers HashiCorp's clients,
//! so that a request has the same effect whichever agent received it.
//!
//! Definitions have the fields of Consul's JSON. Errors have Consul's texts.

use std::collections::BTreeSet;

use agent_backend::Backend;
use agent_backend::incoming::MethodError;
use agent_gossip::Gossip;
use agent_store::command::{Command, TxnOp};
use bytes::Bytes;
use serde_json::Value;
use shared_api::coordinate::{CoordinateEntry, DatacenterCoordinates};
use shared_api::txn::TxnError;

use super::go_json::decode::Fields;
use super::txn_definition::{self, Transaction, reason};
use super::{catalog, catalog_register, coordinate};

/// The command of `Catalog.Register`.
pub fn registration(definition: Value, datacenter: &str) -> Result<Command, MethodError> {
    let registration = catalog_register::registration(&Fields::from(definition), datacenter);
    registration.map(Command::from).map_err(|error| MethodError::Rejected(reason(error)))
}

/// The command of `Catalog.Deregister`.
pub fn deregistration(definition: Value) -> Result<Command, MethodError> {
    catalog_register::deregistration(&Fields::from(definition))
        .map(Command::Deregister)
        .map_err(|error| MethodError::Rejected(reason(error)))
}

/// A write of a key. [`TxnOp::Read`]: it is invalid, or none.
pub fn key_operation(verb: &str, key: Value, value: Bytes) -> Result<TxnOp, MethodError> {
    txn_definition::parse_kv(&Fields::from(key), verb, value).map_err(MethodError::Rejected)
}

/// The operations of a transaction, each with the value of its key, or the errors that prevent all of them.
pub fn transaction(operations: Vec<(Value, Bytes)>, datacenter: &str) -> Result<Vec<TxnOp>, Vec<TxnError>> {
    let mut transaction = Transaction::default();
    for (fields, value) in operations {
        transaction.add(Fields::from(fields), value, datacenter);
    }
    if transaction.errors.is_empty() { Ok(transaction.operations) } else { Err(transaction.errors) }
}

pub fn datacenters(own: &str, wan: Option<&Gossip>) -> BTreeSet<String> {
    catalog::datacenters_known(own, wan)
}

/// The coordinates of all nodes, and their index.
pub async fn coordinates(lan: &Gossip, backend: &Backend) -> (u64, Vec<CoordinateEntry>) {
    coordinate::of_nodes(lan, backend).await
}

/// The coordinates of the servers in a pool, by datacenter.
pub async fn server_coordinates(pool: &Gossip) -> Vec<DatacenterCoordinates> {
    coordinate::of_servers(pool).await
}
