//! The execution of a prepared query by a server.
//!
//! Quorate servers answer the reads of a prepared query one by one. HashiCorp's servers let a token execute a query
//! that it may not read, so they have to execute it as a whole.

use std::fmt::Debug;
use std::net::IpAddr;

use agent_store::query::{InstanceHealth, PreparedQuery};

use super::forwarded::garbage;
use crate::Backend;
use crate::requests::calls::prepared_query::none_if_missing;
use crate::requests::consul::{Server, or_absent};
use crate::requests::operations::{Attempted, Operation, execution};
use crate::requests::{Consistency, Error, ReadOptions, Reply};
use crate::routing::route::RequestKind;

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

impl Backend {
    /// Returns none when the query does not exist.
    pub async fn execute_query(
        &self,
        query: QueryExecution,
        consistency: Consistency,
    ) -> Result<Option<ExecutedQuery>, Error> {
        self.perform(ExecuteQuery { query, consistency }).await
    }

    /// Has the datacenter of this backend execute a query of this server, without a failover of its own.
    pub async fn execute_remote(&self, query: &PreparedQuery, options: ReadOptions) -> Result<ExecutedQuery, Error> {
        // The query's token is taken from this server's state, because ACLs may have hidden it in the caller's copy of
        // the query.
        let stored = self.local.as_ref().and_then(|server| server.store().prepared_query(query.fields.id));
        let mut query = query.clone();
        let delegating = self.with_sent_token(&stored.ok_or(Error::NoLeader)?.fields.token);
        query.fields.token = delegating.forwarded_token().to_string();
        let query = shared_api::prepared_query::PreparedQuery::from(&query);
        let reply = self.ask(EXECUTE_REMOTE, options, |out| out.field("Query", &query)).await?;
        execution::decode_reply(&reply).map_err(garbage)
    }
}

/// Executes a prepared query. The reply is `None` if the query does not exist.
struct ExecuteQuery {
    query: QueryExecution,
    consistency: Consistency,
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
