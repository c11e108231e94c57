//! Executes prepared queries for the HTTP API, DNS and RPC: finds the query, reads the service, then selects and orders
//! the instances.

mod validation;

use std::net::IpAddr;
use std::sync::Arc;

use agent_backend::calls::catalog::AtAddress;
use agent_backend::calls::health::ServiceHealth;
use agent_backend::calls::prepared_query::QueryResolve;
use agent_backend::{Backend, ExecutedQuery, QueryExecution, ReadOptions, Reply};
use agent_cache::{AgentCache, CacheControl, Cached, Execution as Kept};
use agent_gossip::{Distances, Gossip};
use agent_query_rules::{move_to_front, render, select};
use agent_store::command::PreparedQueryFields;
use agent_store::query::{InstanceHealth, PreparedQuery};
use futures_util::future::BoxFuture;
use rand::rngs::SmallRng;
use rand::seq::SliceRandom;
use shared_api::prepared_query::{self as api, ServiceQuery};
use uuid::Uuid;

pub use self::validation::{InvalidQuery, define};

/// The special values of a prepared query's `Near`: `_agent` stands for the node of the agent that is asked, and `_ip`
/// for the node with the client's address.
const NEAR_AGENT: &str = "_agent";
const NEAR_CLIENT: &str = "_ip";

#[derive(Clone, Debug, thiserror::Error)]
pub enum Error {
    #[error("Query not found")]
    NotFound,
    /// A template was named by its ID, or a stored one does not compile. Templates are validated when written, so Consul
    /// accepted that one and this version does not.
    #[error("{0}")]
    Rejected(String),
    #[error(transparent)]
    Backend(#[from] agent_backend::Error),
}

/// The dependencies of an execution. Clones are cheap and equal.
#[derive(Clone)]
pub struct PreparedQueries {
    pub backend: Backend,
    /// The gossip pool that has the coordinates of the nodes. Without one, `Near` only moves the named node itself to
    /// the front.
    pub lan: Option<Gossip>,
    /// The name of this agent's node.
    pub node_name: String,
}

/// A request to execute a query.
#[derive(Clone, Copy, Debug)]
pub struct Execution<'a> {
    pub id_or_name: &'a str,
    /// Overrides the prepared query's own `Near`, unless it is empty.
    pub near: &'a str,
    pub client: IpAddr,
    pub options: ReadOptions,
}

/// The query as it was executed, and the instances in order.
#[derive(Clone, Debug)]
pub struct Executed {
    pub query: PreparedQuery,
    pub instances: Vec<InstanceHealth>,
    /// The datacenter in which the instances were found.
    pub datacenter: String,
    pub failovers: u64,
    pub known_leader: bool,
    pub last_contact_ms: u64,
    /// Whether ACLs left out instances.
    pub is_filtered: bool,
}

/// Keeps only the fields of the query that a response has.
impl From<Executed> for ExecutedQuery {
    fn from(executed: Executed) -> Self {
        let Executed { query, instances, datacenter, failovers, known_leader, last_contact_ms, is_filtered } = executed;
        let service = query.fields.service.service;
        let dns_ttl = query.fields.dns_ttl;
        Self { service, dns_ttl, instances, datacenter, failovers, known_leader, last_contact_ms, is_filtered }
    }
}

impl From<ExecutedQuery> for Executed {
    fn from(executed: ExecutedQuery) -> Self {
        let ExecutedQuery {
            service,
            dns_ttl,
            instances,
            datacenter,
            failovers,
            known_leader,
            last_contact_ms,
            is_filtered,
        } = executed;
        let service = ServiceQuery { service, ..ServiceQuery::default() };
        let fields = PreparedQueryFields { service, dns_ttl, ..PreparedQueryFields::default() };
        let query = PreparedQuery { fields, create_index: 0, modify_index: 0 };
        Self { query, instances, datacenter, failovers, known_leader, last_contact_ms, is_filtered }
    }
}

impl PreparedQueries {
    /// The query that an ID or a name stands for. A template is applied to the name.
    pub async fn resolve(&self, id_or_name: &str, options: ReadOptions) -> Result<Executed, Error> {
        let reply = self.backend.call(QueryResolve { id_or_name: id_or_name.to_owned() }, options).await?;
        let mut query = PreparedQuery::clone(reply.answer.as_ref().ok_or(Error::NotFound)?);
        if query.fields.is_template() {
            if Uuid::try_parse(id_or_name).is_ok_and(|id| id == query.fields.id) {
                return Err(Error::Rejected(
                    "prepared query templates can only be resolved up by name, not by ID".to_owned(),
                ));
            }
            query.fields = render(&query.fields, id_or_name).map_err(|error| Error::Rejected(error.to_string()))?;
        }
        let known_leader = reply.known_leader;
        let last_contact_ms = reply.last_contact_ms;
        let datacenter = self.backend.datacenter().to_owned();
        Ok(Executed {
            query,
            instances: Vec::new(),
            datacenter,
            failovers: 0,
            known_leader,
            last_contact_ms,
            is_filtered: false,
        })
    }

    pub fn execute<'a>(&'a self, execution: Execution<'a>) -> BoxFuture<'a, Result<Executed, Error>> {
        Box::pin(async move {
            let mut executed = self.find_instances(execution).await?;
            self.backend.translate(&executed.datacenter, &mut executed.instances);
            // The query's own token may have hidden instances. A caller without a token must not learn that more exist.
            executed.is_filtered &= !self.backend.secret().is_empty();
            Ok(executed)
        })
    }

    /// Like [`Self::execute`], with the last result in the agent cache. Consul: all clients with one token share it.
    pub async fn execute_cached(
        &self,
        cache: &AgentCache,
        execution: Execution<'_>,
        control: CacheControl,
    ) -> Result<Cached<Executed>, Error> {
        let Execution { id_or_name, near, client, .. } = execution;
        let name_and_near = (id_or_name, near);
        let queries = self.clone();
        let id_or_name = id_or_name.to_owned();
        let near = near.to_owned();
        let fetch = async move {
            let execution = Execution { id_or_name: &id_or_name, near: &near, client, options: ReadOptions::STALE };
            match queries.execute(execution).await {
                Ok(executed) => Ok(Kept::Done(executed.into())),
                Err(Error::NotFound) => Ok(Kept::NotFound),
                Err(Error::Rejected(text)) => Ok(Kept::Rejected(text)),
                Err(Error::Backend(error)) => Err(error),
            }
        };
        let Cached { reply, age, .. } = cache.execution(&self.backend, name_and_near, control, Box::pin(fetch)).await?;
        let to_result = |kept: Arc<Kept>| match &*kept {
            Kept::Done(executed) => Ok(executed.clone().into()),
            Kept::NotFound => Err(Error::NotFound),
            Kept::Rejected(text) => Err(Error::Rejected(text.clone())),
        };
        Ok(Cached::new(reply.try_map(to_result)?, age))
    }

    /// Executes a query that is not stored here, without its failover.
    pub async fn execute_given(&self, query: api::PreparedQuery, options: ReadOptions) -> Result<Executed, Error> {
        let backend =
            if query.token.is_empty() { self.backend.clone() } else { self.backend.with_sent_token(&query.token) };
        let Reply { answer: mut instances, known_leader, last_contact_ms, is_filtered, .. } =
            backend.call(ServiceHealth::of(&query.service.service), options).await?;
        select(&query.service, &mut instances);
        if query.service.connect {
            instances.clear();
        }
        instances.shuffle(&mut rand::make_rng::<SmallRng>());
        let service = query.service.service;
        let dns_ttl = query.dns.ttl;
        let datacenter = backend.datacenter().to_owned();
        Ok(ExecutedQuery {
            service,
            dns_ttl,
            instances,
            datacenter,
            failovers: 0,
            known_leader,
            last_contact_ms,
            is_filtered,
        }
        .into())
    }

    async fn find_instances(&self, execution: Execution<'_>) -> Result<Executed, Error> {
        if self.backend.asks_consul().await {
            return self.execute_elsewhere(execution).await;
        }
        let resolved = self.resolve(execution.id_or_name, execution.options).await?;
        let service = &resolved.query.fields.service;
        // Quorate has no service mesh, so a query for mesh instances finds none.
        if service.connect {
            return Ok(resolved);
        }
        let backend = self.backend.executing(&resolved.query.fields, execution.id_or_name);
        let Reply { answer: mut instances, is_filtered, .. } =
            backend.call(ServiceHealth::of(&service.service), execution.options).await?;
        select(service, &mut instances);
        let failover = &service.failover;
        if instances.is_empty() && (failover.nearest_n > 0 || failover.named_datacenters().next().is_some()) {
            // Only a server can fail over, because the query's token is hidden from clients. A client has a server
            // execute the query.
            return if self.backend.is_server() {
                self.fail_over(Executed { is_filtered, ..resolved }, execution.options).await
            } else {
                self.execute_elsewhere(execution).await
            };
        }
        instances.shuffle(&mut rand::make_rng::<SmallRng>());
        let near = if execution.near.is_empty() { service.near.as_str() } else { execution.near };
        if let Some(node) = self.node_near(near, execution).await? {
            let distances = match &self.lan {
                None => None,
                Some(lan) if self.backend.is_server() => self.backend.distances_from(lan, &node).await,
                Some(lan) => {
                    let has_all = |known: &Distances| instances.iter().all(|it| known.has(&it.node.fields.name));
                    let known = Distances::from_node(&node, lan.coordinates().await.members, Box::new(|_| None))
                        .filter(has_all);
                    // The servers have the coordinates of external nodes, which only the query's token may be allowed
                    // to read.
                    if known.is_none() && instances.len() > 1 {
                        return self.execute_elsewhere(execution).await;
                    }
                    known
                }
            };
            if let Some(distances) = distances {
                distances.sort(&mut instances, |instance| &instance.node.fields.name);
            }
            move_to_front(&mut instances, &node);
        }
        Ok(Executed { instances, is_filtered, ..resolved })
    }

    /// Asks one datacenter after the other, until one has an instance.
    async fn fail_over(&self, mut executed: Executed, options: ReadOptions) -> Result<Executed, Error> {
        let others = self.backend.datacenters().await?.split_off(1);
        let failover = &executed.query.fields.service.failover;
        let nearest = &others[..others.len().min(usize::try_from(failover.nearest_n).unwrap_or(0))];
        let named = failover.named_datacenters().filter(|name| others.contains(name) && !nearest.contains(name));
        for name in nearest.iter().chain(named) {
            executed.failovers += 1;
            match self.backend.clone().in_datacenter(name).execute_remote(&executed.query, options).await {
                Ok(found) => {
                    executed.is_filtered |= found.is_filtered;
                    (executed.instances, executed.datacenter) = (found.instances, found.datacenter);
                }
                Err(error) => {
                    tracing::warn!(target: "agent.server.prepared_query", datacenter = name, %error, "Failed querying for service in datacenter")
                }
            }
            if !executed.instances.is_empty() {
                break;
            }
        }
        Ok(executed)
    }

    /// Has a server execute the query. The result has only the fields of the query that client agents may see.
    async fn execute_elsewhere(&self, execution: Execution<'_>) -> Result<Executed, Error> {
        let query = QueryExecution {
            id_or_name: execution.id_or_name.to_owned(),
            near: execution.near.to_owned(),
            client: execution.client.to_canonical(),
            agent: self.node_name.clone(),
        };
        let executed = self.backend.execute_query(query, execution.options.consistency).await?;
        Ok(executed.ok_or(Error::NotFound)?.into())
    }

    /// The node that a value of `Near` stands for.
    async fn node_near(&self, near: &str, execution: Execution<'_>) -> Result<Option<String>, Error> {
        Ok(match near {
            "" => None,
            NEAR_AGENT => Some(self.node_name.clone()),
            NEAR_CLIENT => {
                let call = AtAddress { address: execution.client.to_canonical() };
                let found = self.backend.call(call, execution.options).await?.answer;
                found.map(|found| found.node.fields.name.clone())
            }
            node => Some(node.to_owned()),
        })
    }
}
