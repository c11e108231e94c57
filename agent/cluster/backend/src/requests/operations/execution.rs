//! PURE: the execution of a prepared query by one of HashiCorp's servers.

use std::collections::BTreeMap;

use agent_rpc::msgpack::{StructWriter, decode};
use serde::Deserialize;
use shared_api::health::ServiceEntry;
use shared_api::prepared_query::QueryDns;

use crate::requests::ReadOptions;
use crate::requests::consul::reply::to_millis;
use crate::requests::consul::{Caller, ReplyError};
use crate::requests::operations::prepared_query::{ExecutedQuery, QueryExecution};

pub(crate) const METHOD: &str = "PreparedQuery.Execute";

pub(crate) fn arguments(caller: Caller<'_>, query: &QueryExecution, options: ReadOptions) -> StructWriter {
    let QueryExecution { id_or_name, near, client, agent } = query;
    let client = client.to_string();
    let source = BTreeMap::from([("Datacenter", caller.datacenter), ("Node", &**near), ("Ip", &*client)]);
    let agent = BTreeMap::from([("Datacenter", caller.datacenter), ("Node", &**agent)]);
    caller.read_arguments(options).field("QueryIDOrName", id_or_name).field("Source", &source).field("Agent", &agent)
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Executed {
    service: String,
    #[serde(rename = "DNS")]
    dns: QueryDns,
    nodes: Option<Vec<ServiceEntry>>,
    #[serde(default)]
    datacenter: String,
    #[serde(default)]
    failovers: u64,
    #[serde(default)]
    known_leader: bool,
    /// Consul's `LastContact`, in nanoseconds.
    #[serde(default)]
    last_contact: i64,
    #[serde(default, rename = "ResultsFilteredByACLs")]
    is_filtered: bool,
}

pub(crate) fn decode_reply(body: &[u8]) -> Result<ExecutedQuery, ReplyError> {
    let Executed { service, dns, nodes, datacenter, failovers, known_leader, last_contact, is_filtered } =
        decode(body)?;
    let instances = nodes.into_iter().flatten().map(TryInto::try_into).collect::<Result<_, _>>()?;
    Ok(ExecutedQuery {
        service,
        dns_ttl: dns.ttl,
        instances,
        datacenter,
        failovers,
        known_leader,
        last_contact_ms: to_millis(last_contact),
        is_filtered,
    })
}
