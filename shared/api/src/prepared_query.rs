//! Prepared queries: `/v1/query…`.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::encoding::null_as_default;
use crate::health::ServiceEntry;

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct PreparedQuery {
    #[serde(rename = "ID")]
    pub id: String,
    /// The query's name. For a template, this is the prefix of the names that it answers.
    pub name: String,
    /// The session with which the query ends.
    pub session: String,
    pub token: String,
    pub template: QueryTemplate,
    pub service: ServiceQuery,
    #[serde(rename = "DNS")]
    pub dns: QueryDns,
    pub create_index: u64,
    pub modify_index: u64,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct QueryTemplate {
    /// `name_prefix_match`, or empty for a query that is no template.
    #[serde(rename = "Type")]
    pub kind: String,
    pub regexp: String,
    pub remove_empty_tags: bool,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct ServiceQuery {
    pub service: String,
    pub failover: QueryFailover,
    pub only_passing: bool,
    #[serde(rename = "IgnoreCheckIDs")]
    pub ignore_check_ids: Option<Vec<String>>,
    /// The place that results are sorted by distance from: a node, `_agent` or `_ip`.
    pub near: String,
    /// The tags that an instance must have. A tag with a leading `!` is one that it must not have.
    pub tags: Option<Vec<String>>,
    pub node_meta: Option<BTreeMap<String, String>>,
    pub service_meta: Option<BTreeMap<String, String>>,
    pub connect: bool,
    /// The cluster peer to query. Peering is not supported: the field is parsed only so that such a query is not
    /// mistaken for one about the local service.
    #[serde(skip_serializing)]
    pub peer: String,
    #[serde(skip_serializing)]
    pub sameness_group: String,
}

impl ServiceQuery {
    /// Whether the query uses a field of cluster peering.
    pub fn needs_peering(&self) -> bool {
        !(self.peer.is_empty() && self.sameness_group.is_empty())
            || self.failover.targets.iter().any(|it| !it.peer.is_empty())
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct QueryFailover {
    pub nearest_n: i64,
    pub datacenters: Option<Vec<String>>,
    /// The failover targets, an alternative to `NearestN` and `Datacenters`.
    #[serde(skip_serializing_if = "Vec::is_empty", deserialize_with = "null_as_default")]
    pub targets: Vec<FailoverTarget>,
}

impl QueryFailover {
    /// The datacenters that `datacenters` and `targets` name, in order.
    pub fn named_datacenters(&self) -> impl Iterator<Item = &String> {
        self.datacenters.iter().flatten().chain(self.targets.iter().map(|target| &target.datacenter))
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct FailoverTarget {
    /// The cluster peer to fail over to. It is empty in every stored query, since peering is not supported.
    pub peer: String,
    pub datacenter: String,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct QueryDns {
    /// A duration in Go's notation; empty for the TTL of the service.
    #[serde(rename = "TTL")]
    pub ttl: String,
}

/// The query metadata that Consul appends to some response bodies.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct BodyMeta {
    /// The index in the body, which is always 0.
    pub index: u64,
    pub last_contact: u64,
    pub known_leader: bool,
    pub consistency_level: String,
}

/// The body of `/v1/query/…/execute`.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct QueryResult {
    pub service: String,
    pub nodes: Vec<ServiceEntry>,
    #[serde(rename = "DNS")]
    pub dns: QueryDns,
    pub datacenter: String,
    pub failovers: u64,
    #[serde(flatten)]
    pub meta: BodyMeta,
}

/// The body of `/v1/query/…/explain`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct QueryExplanation {
    pub query: PreparedQuery,
    #[serde(flatten)]
    pub meta: BodyMeta,
}
