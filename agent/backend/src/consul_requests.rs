//! Requests that only HashiCorp's servers get.
//!
//! Ours answer the reads of a prepared query one by one. HashiCorp's let a token execute a query that it may not read, so
//! they have to execute it as a whole. Nor do they learn the coordinates of clients by gossip.

use futures_util::FutureExt;
use shared_api::coordinate::Coordinate;

use super::query_execution::{ExecutedQuery, QueryExecution};
use super::wire::Request;
use super::{Backend, Consistency, Error};

impl Backend {
    /// Whether the next request goes to one of HashiCorp's servers. An agent that joins waits for the first server.
    pub async fn asks_consul(&self) -> bool {
        if self.local.is_some() {
            return false;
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
        self.send(Request::ExecuteQuery { query: Box::new(query), consistency }).await
    }

    /// Tells the coordinate of a node to a server that does not learn it by gossip.
    pub async fn send_coordinate(&self, node: &str, coordinate: &Coordinate) -> Result<(), Error> {
        let sent = self.servers.send_coordinate(node, coordinate, &self.secret(), &self.options).await;
        sent.map_err(|failure| failure.error().clone())
    }
}
