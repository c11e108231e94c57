//! The body of `/v1/operator/top`, which Consul does not have: the heaviest writers and readers of a datacenter.

use serde::{Deserialize, Serialize};

pub const PATH: &str = "/v1/operator/top";
/// The end of the [operation](Caller::operation) of blocking queries.
pub const BLOCKING: &str = "?index";

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct Top {
    /// The time over which the rates are averaged.
    pub seconds: u64,
    /// The agents whose requests are counted.
    pub agents: Vec<String>,
    /// The servers that did not answer.
    pub missing: Vec<String>,
    /// The total rates of writes and of reads, including the requests that no row lists.
    pub writes: Rate,
    pub reads: Rate,
    /// The callers, heaviest first. No request is counted in two rows.
    pub rows: Vec<Caller>,
}

/// The requests of one kind from one address with one token.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct Caller {
    pub is_write: bool,
    /// The endpoint or method, such as `PUT /v1/kv` or `DNS`.
    pub operation: String,
    /// The key, prefix, service or node; empty if there is none, or if the token may not read it.
    pub subject: String,
    /// The agent that has counted the requests.
    pub agent: String,
    /// The IP address of the program, or of the agent that forwarded for it.
    pub address: String,
    /// The token's accessor; empty without ACLs or without `acl:read`.
    #[serde(rename = "AccessorID")]
    pub accessor_id: String,
    pub token_description: String,
    pub rate: Rate,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct Rate {
    pub requests_per_second: f64,
    /// The traffic in the bodies of requests and responses.
    pub bytes_per_second: f64,
}
