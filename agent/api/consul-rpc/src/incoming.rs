//! A Consul client's RPC call as its handler receives it, and the errors whose texts clients match.
//!
//! Clients compare what they registered with what they read back, and register it again if it differs. Replies
//! therefore keep absent lists and maps distinct from empty ones.

use std::fmt::{Debug, Display};
use std::time::Duration;

use agent_backend::calls::acl::SeveralTokenFilters;
use agent_backend::calls::operator::AUTOPILOT_NOT_INITIALIZED;
use agent_backend::calls::replication::MeshRecords;
use agent_backend::id::InvalidId;
use agent_backend::{
    ACL_DISABLED, Backend, Call, Consistency, Error, QUERY_NOT_FOUND, ReadOptions, Reply, RequestKind, Waiter,
};
use agent_ca::NoMesh;
use agent_filter::{Filter, Row, Schema};
use agent_gossip::Gossip;
use agent_rpc::msgpack::{DecodeError, StructWriter, decode};
use agent_store::command::Secret;
use agent_store::query::NodeMeta;
use bytes::Bytes;
use futures_util::FutureExt;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use shared_acl::{Access, Resource};

/// The encoded reply, or the error.
pub type Answered = Result<Vec<u8>, MethodError>;

/// Why a call failed. Clients compare these texts. Nothing changed, unless the backend's error says so.
#[derive(Debug, thiserror::Error)]
pub enum MethodError {
    #[error(transparent)]
    Backend(Error),
    #[error(transparent)]
    Decode(#[from] DecodeError),
    #[error(transparent)]
    Id(#[from] InvalidId),
    #[error("Failed to create boolean expression evaluator: {0}")]
    Filter(agent_filter::Error),
    #[error("rpc: can't find method {0}")]
    UnknownMethod(String),
    #[error(transparent)]
    Mesh(#[from] NoMesh),
    #[error("cluster peering is not supported")]
    Peering,
    #[error("namespaces, partitions and sameness groups are features of Consul Enterprise")]
    Enterprise,
    #[error("{0} is not supported")]
    Unsupported(&'static str),
    #[error("{}", ACL_DISABLED)]
    AclDisabled,
    #[error("Must provide service name")]
    MissingService,
    #[error("{}", QUERY_NOT_FOUND)]
    QueryNotFound,
    #[error("{}", AUTOPILOT_NOT_INITIALIZED)]
    AutopilotNotInitialized,
    #[error(transparent)]
    SeveralTokenFilters(#[from] SeveralTokenFilters),
    /// The arguments are invalid. The text is only reported to the caller; no code depends on it.
    #[error("{0}")]
    Rejected(String),
}

impl MethodError {
    pub(crate) fn rejected(reason: impl Display) -> Self {
        Self::Rejected(reason.to_string())
    }
}

impl From<Error> for MethodError {
    /// Converts a backend error. A rate limit gets the text that Consul clients of all releases turn into HTTP status
    /// 429.
    fn from(error: Error) -> Self {
        Self::Backend(if error.is_too_many_requests() { Error::RateExceeded } else { error })
    }
}

pub(crate) struct Incoming {
    /// The backend, set to the token and the datacenter of the call.
    pub(crate) backend: Backend,
    pub(crate) args: CommonArgs,
    lan: Gossip,
    arguments: Bytes,
}

/// The arguments that methods share: Consul's `QueryOptions` and their like.
#[derive(Debug, Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub(crate) struct CommonArgs {
    pub(crate) datacenter: String,
    pub(crate) token: Secret,
    min_query_index: u64,
    /// The longest wait of a blocking query in nanoseconds; 0 selects the default.
    max_query_time: i64,
    allow_stale: bool,
    /// The oldest state that a stale read accepts, in nanoseconds.
    pub(crate) max_stale_duration: i64,
    require_consistent: bool,
    pub(crate) filter: String,
    peer_name: String,
    namespace: String,
    partition: String,
    sameness_group: String,
    pub(crate) source: Source,
    node_meta_filters: Option<NodeMeta>,
    /// Set when a Quorate agent sends the call to refresh an entry of its cache.
    quorate_cache: bool,
    /// The modify index that the object of a conditional write must have.
    pub(crate) quorate_index: Option<u64>,
}

/// The origin of a query: the node from which `?near=` measures distances, and the client's IP address.
#[derive(Debug, Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub(crate) struct Source {
    datacenter: String,
    pub(crate) node: String,
    pub(crate) ip: String,
}

impl CommonArgs {
    pub(crate) fn options(&self) -> ReadOptions {
        let consistency = match (self.require_consistent, self.allow_stale) {
            (true, _) => Consistency::Consistent,
            (_, true) => Consistency::Stale,
            _ => Consistency::Default,
        };
        let wait = Duration::from_nanos(u64::try_from(self.max_query_time).unwrap_or(0));
        ReadOptions { consistency, min_index: self.min_query_index, wait }
    }

    /// Returns the call's read options for a method that does not support blocking queries.
    pub(crate) fn without_blocking(&self) -> ReadOptions {
        ReadOptions { min_index: 0, ..self.options() }
    }

    fn needs_enterprise(&self) -> bool {
        let is_other = |name: &str| !["", "*", "default"].iter().any(|own| own.eq_ignore_ascii_case(name));
        is_other(&self.namespace) || is_other(&self.partition) || !self.sameness_group.is_empty()
    }

    pub(crate) fn node_meta(&self) -> NodeMeta {
        self.node_meta_filters.clone().unwrap_or_default()
    }
}

impl Incoming {
    /// Decodes the common arguments of a call. `lan` supplies the coordinates for sorting rows by distance.
    pub(crate) fn new(backend: &Backend, lan: &Gossip, arguments: Bytes) -> Result<Self, MethodError> {
        let mut args: CommonArgs = decode(&arguments)?;
        if !args.peer_name.is_empty() {
            return Err(MethodError::Peering);
        }
        if args.needs_enterprise() {
            return Err(MethodError::Enterprise);
        }
        // As in Consul, a source node in another datacenter is ignored, because network coordinates of different
        // datacenters cannot be compared.
        if !["", backend.datacenter()].contains(&&*args.source.datacenter) {
            args.source.node.clear();
        }
        let waiter = if args.quorate_cache { Waiter::Cache } else { Waiter::Caller };
        let backend = backend.with_sent_token(args.token.as_str()).for_other_agent().for_waiter(waiter);
        // Servers of other datacenters leave the datacenter empty in some calls, which means the local one.
        let backend = if args.datacenter.is_empty() { backend } else { backend.in_datacenter(&args.datacenter) };
        Ok(Self { backend, args, lan: lan.clone(), arguments })
    }

    /// Decodes the arguments of the method, once.
    pub(crate) fn take_arguments<T: DeserializeOwned>(&mut self) -> Result<T, MethodError> {
        Ok(decode(&std::mem::take(&mut self.arguments))?)
    }

    /// Reads with the token, the consistency and the blocking of the call.
    pub(crate) async fn read<C: Call>(&self, call: C) -> Result<(Meta, C::Reply), MethodError> {
        let reply = self.backend.call(call, self.args.options()).boxed().await?;
        Ok((Meta::new(&reply), reply.answer))
    }

    /// Like [`Self::read`], but at the leader if there is one. Secondaries ask for stale lists and delete what those
    /// lack, so a follower that is catching up must not answer.
    pub(crate) async fn read_current<C: Call>(&self, call: C) -> Result<(Meta, C::Reply), MethodError> {
        self.read_at_leader(call, self.args.options()).await
    }

    /// Returns the index of a snapshot restore that is newer than the blocking query's index, or else 0. Consul's
    /// secondaries copy only rows with an index later than their last list, so restored rows are listed with this
    /// index.
    pub(crate) async fn unseen_restore_index(&self) -> Result<u64, MethodError> {
        if self.args.min_query_index == 0 {
            return Ok(0);
        }
        // Only a restore changes the federation states, so their index is that of the last restore. Ask the leader,
        // because this server may not have applied the restore yet.
        let (meta, _) = self.read_at_leader(MeshRecords::FederationStates, self.args.without_blocking()).await?;
        Ok(if meta.index > self.args.min_query_index { meta.index } else { 0 })
    }

    /// Like [`Self::read_current`], with other options than those of the call.
    pub(crate) async fn read_at_leader<C: Call>(
        &self,
        call: C,
        mut options: ReadOptions,
    ) -> Result<(Meta, C::Reply), MethodError> {
        if options.consistency == Consistency::Stale && !self.backend.status().leader.is_empty() {
            options.consistency = Consistency::Default;
        }
        let reply = self.backend.call(call, options).boxed().await?;
        Ok((Meta::new(&reply), reply.answer))
    }

    /// Forwards the call unchanged to the servers behind the backend `to`.
    pub(crate) async fn forward(&self, to: &Backend, method: &str, kind: RequestKind) -> Answered {
        Ok(to.forward(method, kind, self.arguments.to_vec(), self.args.options()).await?.into())
    }

    /// Reads this server's own state with the agent's permissions, regardless of the caller's token.
    pub(crate) async fn read_as_agent<C: Call>(&self, call: C) -> Result<C::Reply, MethodError> {
        Ok(self.backend.as_agent().call(call, ReadOptions::STALE).boxed().await?.answer)
    }

    /// Refuses the call unless its token has this access.
    pub(crate) async fn require(&self, resource: Resource, name: &str, access: Access) -> Result<(), MethodError> {
        Ok(self.backend.authorizer().await?.require(resource, name, access).map_err(Error::from)?)
    }

    /// Compiles the filter expression of the call for rows of this schema.
    pub(crate) fn filter(&self, schema: &'static Schema) -> Result<RowFilter, MethodError> {
        let expression = Some(&self.args.filter).filter(|expression| !expression.is_empty());
        let filter = expression.map(|expression| Filter::compile(expression, schema)).transpose();
        filter.map(RowFilter).map_err(MethodError::Filter)
    }

    /// Sorts rows by the distance of their nodes from the source of the call, if it names one.
    pub(crate) async fn sort<T>(&self, rows: &mut [T], node: fn(&T) -> &str) {
        if !self.args.source.node.is_empty()
            && let Some(distances) = self.backend.distances_from(&self.lan, &self.args.source.node).await
        {
            distances.sort(rows, node);
        }
    }
}

/// The filter expression of a call, if it has one.
pub(crate) struct RowFilter(Option<Filter>);

impl RowFilter {
    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_none()
    }

    pub(crate) fn matches(&self, row: &dyn Row) -> bool {
        self.0.as_ref().is_none_or(|filter| filter.matches(row))
    }

    pub(crate) fn select<'a, R: Row>(&'a self, rows: &'a [R]) -> impl Iterator<Item = &'a R> {
        rows.iter().filter(|row| self.matches(*row))
    }
}

/// Consul's `QueryMeta`.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Meta {
    /// The index for blocking queries. It is 0 only if the data cannot be waited on, because a client would repeat a
    /// blocking query with index 0 at once.
    pub(crate) index: u64,
    pub(crate) known_leader: bool,
    pub(crate) last_contact_ms: u64,
    pub(crate) is_filtered: bool,
}

impl Meta {
    pub(crate) fn new<T>(reply: &Reply<T>) -> Self {
        let Reply { index, known_leader, last_contact_ms, is_filtered, .. } = *reply;
        Self { index: index.max(1), known_leader, last_contact_ms, is_filtered }
    }

    /// Returns the metadata for a reply that is not read from the replicated state.
    pub(crate) fn at(index: u64) -> Self {
        Self { index, known_leader: true, last_contact_ms: 0, is_filtered: false }
    }

    /// Begins a reply by writing the fields of `QueryMeta`.
    pub(crate) fn write(self) -> StructWriter {
        let out = StructWriter::default()
            .field("Index", &self.index)
            .field("KnownLeader", &self.known_leader)
            .field("LastContact", &self.last_contact_ms.saturating_mul(1_000_000))
            .field("ConsistencyLevel", "");
        if self.is_filtered { out.field("ResultsFilteredByACLs", &true) } else { out }
    }

    /// Encodes a reply that consists of this metadata and one more field.
    pub(crate) fn with(self, name: &str, value: &impl Serialize) -> Vec<u8> {
        self.write().field(name, value).finish()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn consistency_and_wait_are_consuls() {
        let options = |require_consistent, max_query_time| {
            let args = CommonArgs { require_consistent, allow_stale: true, max_query_time, ..CommonArgs::default() };
            (args.options().consistency, args.options().wait)
        };
        assert_eq!(options(true, -5), (Consistency::Consistent, Duration::ZERO));
        assert_eq!(options(false, 600_000_000_000), (Consistency::Stale, Duration::from_secs(600)));
    }
}
