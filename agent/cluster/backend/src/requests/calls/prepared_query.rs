//! Reads of prepared queries. The package `agent-prepared-query` executes them.

use std::sync::Arc;

use agent_rpc::msgpack::StructWriter;
use agent_store::command::Secret;
use agent_store::query::PreparedQuery;
use agent_store::{Store, Topic};
use serde::{Deserialize, Serialize};
use shared_acl::{Access, ReadFilter, Resource};
use shared_api::prepared_query as api;
use uuid::Uuid;

use super::{AskConsul, Attempt, ConsulMethod, Read};
use crate::requests::consul::{ReplyError, Server, or_absent, reply};
use crate::requests::permission::Permission;
use crate::requests::{Error, QUERY_NOT_FOUND, ReadOptions, Reply};

/// Reads one prepared query.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct QueryGet {
    pub id: Uuid,
}

impl Read for QueryGet {
    type Reply = Option<Arc<PreparedQuery>>;
    const METHOD: &'static str = "PreparedQuery.Get";

    fn permission(&self) -> Permission<'_> {
        Permission::Secrets
    }

    fn topic(&self) -> Topic {
        Topic::PreparedQueries
    }

    fn run(&self, store: &Store) -> Self::Reply {
        store.prepared_query(self.id)
    }

    fn filter(&self, store: &Store, token: &ReadFilter<'_>) -> Result<Self::Reply, Error> {
        let found = self.run(store);
        if let Some(name) = found.as_ref().and_then(|query| query.fields.acl_name()) {
            token.token().require(Resource::Query, name, Access::Read)?;
        }
        Ok(found.map(without_secret))
    }
}

impl ConsulMethod for QueryGet {
    fn arguments(&self, out: StructWriter) -> StructWriter {
        out.field("QueryID", &self.id.to_string())
    }

    fn decode(&self, body: &[u8], datacenter: &str) -> Result<Reply<Self::Reply>, ReplyError> {
        Ok(QueryList.decode(body, datacenter)?.map(|queries| queries.into_iter().next()))
    }

    fn reply_for_error(text: &str) -> Option<Self::Reply> {
        none_if_missing(text)
    }
}

/// All prepared queries, ordered by ID.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct QueryList;

impl Read for QueryList {
    type Reply = Vec<Arc<PreparedQuery>>;
    const METHOD: &'static str = "PreparedQuery.List";

    fn permission(&self) -> Permission<'_> {
        Permission::Secrets
    }

    fn topic(&self) -> Topic {
        Topic::PreparedQueries
    }

    fn run(&self, store: &Store) -> Self::Reply {
        store.prepared_queries()
    }

    /// Lists the named queries that the token may read, without their tokens. Queries without a name are known only to
    /// their creators.
    fn filter(&self, store: &Store, token: &ReadFilter<'_>) -> Result<Self::Reply, Error> {
        let is_listed =
            |query: &Arc<PreparedQuery>| query.fields.acl_name().is_some_and(|name| token.reads(Resource::Query, name));
        Ok(self.run(store).into_iter().filter(is_listed).map(without_secret).collect())
    }
}

impl ConsulMethod for QueryList {
    fn arguments(&self, out: StructWriter) -> StructWriter {
        out
    }

    fn decode(&self, body: &[u8], _: &str) -> Result<Reply<Self::Reply>, ReplyError> {
        reply::rows(body, "Queries", |query: api::PreparedQuery| query.try_into().map(Arc::new))
    }
}

/// Finds the prepared query to execute for an ID or name: the query with that ID or name, or else the template with the
/// longest prefix of the name. HashiCorp's servers also render the template in this call, so `agent-consul-rpc` does
/// that for HashiCorp's clients.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct QueryResolve {
    pub id_or_name: String,
}

impl Read for QueryResolve {
    type Reply = Option<Arc<PreparedQuery>>;
    const METHOD: &'static str = "PreparedQuery.Explain";

    fn permission(&self) -> Permission<'_> {
        Permission::Secrets
    }

    fn topic(&self) -> Topic {
        Topic::PreparedQueries
    }

    fn run(&self, store: &Store) -> Self::Reply {
        store.resolve_prepared_query(&self.id_or_name)
    }

    /// Any token gets the query, without the query's own token, because knowing the name is enough to execute it. The
    /// service is read afterwards, and ACLs apply there.
    fn filter(&self, store: &Store, _: &ReadFilter<'_>) -> Result<Self::Reply, Error> {
        Ok(self.run(store).map(without_secret))
    }
}

impl QueryResolve {
    pub(crate) fn arguments(&self, out: StructWriter) -> StructWriter {
        out.field("QueryIDOrName", &self.id_or_name)
    }

    pub(crate) fn decode(body: &[u8]) -> Result<Reply<Option<Arc<PreparedQuery>>>, ReplyError> {
        reply::row(body, "Query", |query: api::PreparedQuery| query.try_into().map(Arc::new))
    }
}

impl AskConsul for QueryResolve {
    async fn ask_consul(&self, server: &Server<'_>, options: ReadOptions) -> Attempt<Self> {
        let arguments = self.arguments(server.caller.read_arguments(options));
        or_absent(server.ask(Self::METHOD, arguments, Self::decode).await, none_if_missing)
    }
}

/// The reply that stands for Consul's error about a query that does not exist.
pub(crate) fn none_if_missing<T>(text: &str) -> Option<Option<T>> {
    (text == QUERY_NOT_FOUND).then_some(None)
}

fn without_secret(mut query: Arc<PreparedQuery>) -> Arc<PreparedQuery> {
    if !query.fields.token.is_empty() {
        Secret::HIDDEN.clone_into(&mut Arc::make_mut(&mut query).fields.token);
    }
    query
}
