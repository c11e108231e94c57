//! The reads of Consul's RPC, as queries of the state.

use std::collections::BTreeMap;
use std::time::Duration;

use agent_backend::{Consistency, ReadOptions};
use agent_filter::Schema;
use agent_http::server_methods::id;
use agent_store::command::{CheckStatus, Secret};
use agent_store::query::Query;
use serde::Deserialize;

/// Consul: the `MaxStaleDuration` with which anti-entropy reads its node.
const SYNC_STALE_NS: i64 = 2_000_000_000;

/// The arguments of all reads. Each method uses some of them.
#[derive(Debug, Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub(super) struct Question {
    pub(super) datacenter: String,
    pub(super) token: Secret,
    pub(super) min_query_index: u64,
    /// Nanoseconds; 0 for the default.
    max_query_time: i64,
    allow_stale: bool,
    /// Nanoseconds.
    max_stale_duration: i64,
    require_consistent: bool,
    pub(super) filter: String,
    pub(super) source: Source,
    node_meta_filters: Option<BTreeMap<String, String>>,
    pub(super) node: String,
    service_name: String,
    service_tag: String,
    service_tags: Option<Vec<String>>,
    /// The tags count only if this is set.
    tag_filter: bool,
    service_address: String,
    connect: bool,
    ingress: bool,
    pub(super) state: String,
    key: String,
    prefix: String,
    /// Consul spells it so.
    seperator: String,
    #[serde(rename = "SessionID")]
    pub(super) session_id: String,
    #[serde(rename = "QueryID")]
    query_id: String,
}

/// The node from which distances count, and the address of the client.
#[derive(Debug, Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub(super) struct Source {
    pub(super) node: String,
    pub(super) ip: String,
}

impl Question {
    pub(super) fn options(&self) -> ReadOptions {
        ReadOptions { consistency: self.consistency(), min_index: self.min_query_index, wait: self.wait() }
    }

    pub(super) fn consistency(&self) -> Consistency {
        match (self.require_consistent, self.allow_stale) {
            (true, _) => Consistency::Consistent,
            (_, true) => Consistency::Stale,
            _ => Consistency::Default,
        }
    }

    /// Zero for the default.
    pub(super) fn wait(&self) -> Duration {
        Duration::from_nanos(u64::try_from(self.max_query_time).unwrap_or(0))
    }

    /// The tags that an instance must have, in lower case.
    pub(super) fn tags(&self) -> Vec<String> {
        match &self.service_tags {
            _ if !self.tag_filter => Vec::new(),
            Some(tags) if !tags.is_empty() => tags.iter().map(|tag| tag.to_lowercase()).collect(),
            _ if self.service_tag.is_empty() => Vec::new(),
            _ => vec![self.service_tag.to_lowercase()],
        }
    }

    /// Whether a client's anti-entropy reads its own node.
    pub(super) fn is_sync(&self, method: &str) -> bool {
        method == "Catalog.NodeServiceList" && self.max_stale_duration == SYNC_STALE_NS
    }

    /// Only services of the mesh are wanted, and there is none.
    pub(super) fn wants_mesh(&self) -> bool {
        self.connect || self.ingress
    }

    /// The query that a method stands for. None if it does not read the state, or does more than that.
    pub(super) fn query(&self, method: &str) -> Option<Result<Query, String>> {
        let (node, service, tag) =
            (|| self.node.clone(), || self.service_name.clone(), || self.tags().first().cloned());
        let query = match method {
            "Catalog.ListNodes" => Query::Nodes,
            "Catalog.ListServices" => Query::Services,
            "Catalog.NodeServices" | "Catalog.NodeServiceList" => Query::Node { node: node() },
            // Consul: a reverse lookup over DNS asks so, when no node has the address.
            "Catalog.ServiceNodes" if self.service_name.is_empty() => match self.service_address.parse() {
                Ok(address) => Query::AtAddress { address },
                Err(_) => return Some(Err("Must provide service name".to_owned())),
            },
            "Catalog.ServiceNodes" => Query::ServiceNodes { service: service(), tag: tag() },
            "Health.NodeChecks" => Query::NodeChecks { node: node() },
            "Health.ServiceChecks" => Query::ServiceChecks { service: service() },
            "Health.ChecksInState" => Query::StateChecks { state: status(&self.state) },
            "Health.ServiceNodes" if self.service_name.is_empty() => {
                return Some(Err("Must provide service name".to_owned()));
            }
            "Health.ServiceNodes" => Query::ServiceHealth { service: service(), tag: tag(), passing_only: false },
            "Internal.NodeInfo" => Query::NodeHealth { node: Some(node()) },
            "Internal.NodeDump" | "Internal.ServiceDump" => Query::NodeHealth { node: None },
            "KVS.Get" => Query::KvGet { key: self.key.clone() },
            "KVS.List" => Query::KvList { prefix: self.key.clone() },
            "KVS.ListKeys" => Query::KvKeys { prefix: self.prefix.clone(), separator: self.seperator.clone() },
            "Session.Get" => return Some(id(&self.session_id, "session").map(|id| Query::Session { id })),
            "Session.List" => Query::Sessions,
            "Session.NodeSessions" => Query::NodeSessions { node: node() },
            "PreparedQuery.Get" => {
                return Some(id(&self.query_id, "prepared query").map(|id| Query::PreparedQuery { id }));
            }
            "PreparedQuery.List" => Query::PreparedQueries,
            _ => return None,
        };
        let has_node_meta = method.starts_with("Catalog.") || method.starts_with("Health.");
        let meta = self.node_meta_filters.as_ref().filter(|meta| has_node_meta && !meta.is_empty());
        Some(Ok(match meta {
            Some(meta) => Query::OnNodes { meta: meta.clone(), of: Box::new(query) },
            None => query,
        }))
    }
}

/// Consul: an unknown state matches no checks.
fn status(name: &str) -> Option<CheckStatus> {
    [CheckStatus::Passing, CheckStatus::Warning, CheckStatus::Critical].into_iter().find(|one| one.as_str() == name)
}

/// The rows that the filter of a method applies to. None: the method has no filter.
pub(super) fn schema(method: &str) -> Option<&'static Schema> {
    match method {
        "Catalog.ListNodes" => Some(&agent_filter::NODE),
        "Catalog.NodeServices" | "Catalog.NodeServiceList" => Some(&agent_filter::SERVICE),
        "Catalog.ServiceNodes" => Some(&agent_filter::SERVICE_NODE),
        "Health.NodeChecks" | "Health.ServiceChecks" | "Health.ChecksInState" => Some(&agent_filter::CHECK),
        "Health.ServiceNodes" | "Internal.ServiceDump" => Some(&agent_filter::INSTANCE),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn question(change: impl FnOnce(&mut Question)) -> Question {
        let mut question = Question::default();
        change(&mut question);
        question
    }

    #[test]
    fn tags_count_only_with_the_filter() {
        let dns = question(|of| of.service_tags = Some(vec![String::new()]));
        assert_eq!(dns.tags(), Vec::<String>::new());
        let tagged = |of: &mut Question| (of.service_tags, of.tag_filter) = (Some(vec!["Main".to_owned()]), true);
        assert_eq!(question(tagged).tags(), ["main"]);
        let old = |of: &mut Question| (of.service_tag, of.tag_filter) = ("A".to_owned(), true);
        assert_eq!(question(old).tags(), ["a"]);
    }

    #[test]
    fn consistency_and_wait_are_consuls() {
        let both = question(|of| (of.require_consistent, of.allow_stale, of.max_query_time) = (true, true, -5));
        assert_eq!((both.options().consistency, both.options().wait), (Consistency::Consistent, Duration::ZERO));
        let stale = question(|of| (of.allow_stale, of.max_query_time) = (true, 600_000_000_000));
        assert_eq!((stale.options().consistency, stale.options().wait), (Consistency::Stale, Duration::from_secs(600)));
    }
}
