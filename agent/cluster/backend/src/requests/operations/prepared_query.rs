//! The execution of a prepared query by a server.
//!
//! Quorate servers answer the reads of a prepared query one by one. HashiCorp's servers let a token execute a query
//! that it may not read, so they have to execute it as a whole.

use std::net::IpAddr;

use agent_store::query::InstanceHealth;

use crate::requests::calls::prepared_query::none_if_missing;
use crate::requests::consul::{Server, or_absent};
use crate::requests::operations::{Attempted, Operation, execution};
use crate::requests::{Consistency, ReadOptions, Reply, RequestKind};

pub const EXECUTE_REMOTE: &str = "PreparedQuery.ExecuteRemote";

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct QueryExecution {
    pub id_or_name: String,
    /// Replaces the query's own `Near`, unless it is empty.
    pub near: String,
    pub client: IpAddr,
    /// The node of the agent that was asked.
    pub agent: String,
}

#[derive(Clone, Debug, PartialEq)]
pub struct ExecutedQuery {
    pub service: String,
    pub dns_ttl: String,
    /// The instances that were found, in their final order.
    pub instances: Vec<InstanceHealth>,
    /// The datacenter in which the instances were found. `failovers` counts the failovers that it took to get there.
    pub datacenter: String,
    pub failovers: u64,
    pub known_leader: bool,
    pub last_contact_ms: u64,
    /// Whether ACLs left out instances.
    pub is_filtered: bool,
}

/// Executes a prepared query. The reply is `None` if the query does not exist.
pub(crate) struct ExecuteQuery {
    pub(crate) query: QueryExecution,
    pub(crate) consistency: Consistency,
}

impl Operation for ExecuteQuery {
    type Reply = Option<ExecutedQuery>;
    /// A failover may wait for a silent server of another datacenter.
    const IS_SLOW: bool = true;

    fn kind(&self) -> RequestKind {
        RequestKind::Read(self.consistency)
    }

    async fn ask_consul(&self, server: &Server<'_>) -> Attempted<Self> {
        let options = ReadOptions { consistency: self.consistency, ..ReadOptions::default() };
        let arguments = execution::arguments(server.caller, &self.query, options);
        let executed = server.ask(execution::METHOD, arguments, execution::decode_reply).await;
        let reply = executed.map(|executed| Reply::without_index(Some(executed)));
        Ok(or_absent(reply, none_if_missing)?.answer)
    }
}
