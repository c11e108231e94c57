//! PURE: the execution of a prepared query by a server.

use std::net::IpAddr;

use agent_store::query::InstanceHealth;
use serde::{Deserialize, Serialize};

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct QueryExecution {
    pub id_or_name: String,
    /// Replaces the query's own `Near`, unless it is empty.
    pub near: String,
    pub client: IpAddr,
    /// The node of the agent that was asked.
    pub agent: String,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct ExecutedQuery {
    pub service: String,
    pub dns_ttl: String,
    /// In their final order.
    pub instances: Vec<InstanceHealth>,
    /// Where they were found, after so many failovers.
    pub datacenter: String,
    pub failovers: u64,
    pub known_leader: bool,
    pub last_contact_ms: u64,
}
