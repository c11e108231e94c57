//! Requests that only HashiCorp's servers and those of other datacenters get.
//!
//! Ours answer the reads of a prepared query one by one. HashiCorp's let a token execute a query that it may not read, so
//! they have to execute it as a whole. Nor do they learn the coordinates of clients by gossip.

use agent_store::query::PreparedQuery;
use futures_util::FutureExt;
use shared_api::coordinate::Coordinate;

use crate::consul::{ReplyError, execution};
use crate::query_execution::{ExecutedQuery, QueryExecution};
use crate::wire::Request;
use crate::wire::expected::Expected;
use crate::{Backend, Consistency, Error, ReadOptions};

pub const EXECUTE_REMOTE: &str = "PreparedQuery.ExecuteRemote";

pub(crate) fn garbage(error: impl Into<ReplyError>) -> Error {
    Error::Unreachable(format!("decode the reply: {}", error.into()))
}

impl Backend {
    /// Whether the next request goes by Consul's RPC. An agent that joins waits for the first server.
    pub async fn asks_consul(&self) -> bool {
        if self.local.is_some() || self.is_remote() {
            return self.is_remote();
        }
        self.servers.first_known().boxed().await;
        self.servers.asks_consul()
    }

    /// Returns none when the query does not exist.
    pub async fn execute_query(
        &self,
        query: QueryExecution,
        consistency: Consistency,
    ) -> Result<Option<ExecutedQuery>, Error> {
        let mut request = Request::ExecuteQuery { query: Box::new(query), consistency };
        match self.asks_consul().await {
            true => self.send(request).await,
            // Our servers take it by Consul's RPC too.
            false => Expected::take(self.execute_far(self.datacenter(), &mut request).boxed().await?),
        }
    }

    /// Has the datacenter of this backend execute a query of this server, without a failover of its own.
    pub async fn execute_remote(&self, query: &PreparedQuery, options: ReadOptions) -> Result<ExecutedQuery, Error> {
        // The reader of the query may not have got its token.
        let stored = self.local.as_ref().and_then(|server| server.store().prepared_query(query.fields.id));
        let mut query = query.clone();
        let delegating = self.with_sent_token(&stored.ok_or(Error::NoLeader)?.fields.token);
        query.fields.token = delegating.forwarded_token().to_string();
        let query = shared_api::prepared_query::PreparedQuery::from(&query);
        let reply = self.ask(EXECUTE_REMOTE, options, |out| out.field("Query", &query)).await?;
        execution::decode_reply(&reply).map_err(garbage)
    }

    /// Tells the coordinate of a node to a server that does not learn it by gossip.
    pub async fn send_coordinate(&self, node: &str, coordinate: &Coordinate) -> Result<(), Error> {
        if self.is_remote() {
            let fields = |out: agent_rpc::msgpack::StructWriter| out.field("Node", node).field("Coord", coordinate);
            return self.ask("Coordinate.Update", ReadOptions::default(), fields).await.map(drop);
        }
        let sent = self.servers.send_coordinate(node, coordinate, &self.secret(), &self.options).await;
        sent.map_err(|failure| failure.error().clone())
    }
}
