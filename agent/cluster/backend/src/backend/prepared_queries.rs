//! Has other servers execute prepared queries.

use agent_store::query::PreparedQuery;

use crate::backend::Backend;
use crate::requests::operations::execution;
use crate::requests::operations::forwarded::garbage;
use crate::requests::operations::prepared_query::{EXECUTE_REMOTE, ExecuteQuery, ExecutedQuery, QueryExecution};
use crate::requests::{Consistency, Error, ReadOptions};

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
        let stored = self.local_server().and_then(|server| server.store().prepared_query(query.fields.id));
        let mut query = query.clone();
        let delegating = self.with_sent_token(&stored.ok_or(Error::NoLeader)?.fields.token);
        query.fields.token = delegating.router.forwarded_token().to_string();
        let query = shared_api::prepared_query::PreparedQuery::from(&query);
        let reply = self.ask(EXECUTE_REMOTE, options, |out| out.field("Query", &query)).await?;
        execution::decode_reply(&reply).map_err(garbage)
    }
}
