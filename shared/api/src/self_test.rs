//! The bodies of `/v1/agent/self-test`, which Consul does not have: the results of an agent's network probes, its
//! recent errors, and the requests that went wrong there.

use std::time::Duration;

use serde::{Deserialize, Serialize};

pub const PATH: &str = "/v1/agent/self-test";
pub const DNS_PATH: &str = "/v1/agent/self-test/dns";
/// The most services in one request to [`DNS_PATH`].
pub const DNS_SERVICES_MAX: usize = 64;
/// The `User-Agent` of the console. Requests with it are not listed as a [`Miss`], cause no condition, and are not
/// counted among the heaviest callers.
pub const CONSOLE_USER_AGENT: &str = "quorate-console";
/// The `method` of a [`Miss`] that is an RPC call of a client agent, refused by a server.
pub const RPC_METHOD: &str = "RPC";
/// The query parameters that decide what a read finds.
pub const SELECTORS: [&str; 7] = ["dc", "tag", "filter", "node-meta", "passing", "recurse", "keys"];
/// The time from which a request is slow, unless it is a blocking query.
pub const SLOW: Duration = Duration::from_secs(1);

/// The result of one agent.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct SelfTest {
    pub node: String,
    /// Whether the agent keeps [conditions](crate::conditions), and marks the log lines that they explain. Always true.
    pub keeps_conditions: bool,
    pub probes: Vec<Probe>,
    /// The number of live members beyond the limit of one test.
    pub members_skipped: usize,
    /// The newest warnings and errors of the log, oldest first.
    pub log: Vec<LogLine>,
    /// The recent requests of programs that failed, found nothing, had no effect or were slow.
    pub misses: Vec<Miss>,
    /// The configuration files and certificates that were written, added or removed since the agent last read them.
    pub changed_files: Vec<String>,
    /// The settings that a reload has read, and that take effect after a restart.
    pub pending_restart: Vec<String>,
}

/// A request that failed, found nothing, had no effect or was slow, and has not succeeded since. Repetitions by one
/// caller are counted in one record. The name follows the field `Misses` of the self-test.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct Miss {
    /// The HTTP method, `DNS` and the record type, or [`RPC_METHOD`].
    pub method: String,
    /// The decoded path, the DNS name or the call. It ends with `*` if it was cut.
    pub target: String,
    /// The [`SELECTORS`] with their values, and the names of other parameters, in the encoding of a URL.
    pub query: String,
    pub outcome: Outcome,
    /// The HTTP status, the DNS response code or the refusal of a call; empty if the caller has not waited for it.
    pub code: String,
    /// The latest permissions for whose lack a call was refused, newest first, such as `key:write "app/db"`.
    pub permissions: Vec<String>,
    /// The duration of the slowest repetition of the request.
    pub milliseconds: u64,
    pub address: String,
    /// The token's accessor; empty without ACLs or without `acl:read`.
    #[serde(rename = "AccessorID")]
    pub accessor_id: String,
    pub token_description: String,
    /// How often the request was sent. This is an estimate if the agent sees more than 32 such requests in a second.
    pub count: u64,
    /// The time since the request was last sent.
    pub age_milliseconds: u64,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Outcome {
    /// A lookup has found nothing.
    Empty,
    /// ACLs have removed rows.
    Filtered,
    /// A DNS answer has only some of the service's instances, and is not marked as truncated.
    Partial,
    /// A conditional write was answered with `false`.
    NoEffect,
    /// The endpoint has ignored some query parameters. Only their names are recorded.
    Ignored,
    Slow,
    /// The caller, or a proxy, has hung up on a blocking query.
    Abandoned,
    /// The request failed as `code` says. An unknown outcome from a later version is also read as this.
    #[default]
    #[serde(other)]
    Failed,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct Probe {
    pub path: Path,
    /// The member at the other end; empty if the path leads to no particular one.
    pub node: String,
    /// The address of the probed member, with the port that was tried.
    pub address: String,
    /// Why the probe failed. `None` if it succeeded.
    pub error: Option<String>,
    /// The duration of the probe. For the catalog sync it is the age of the last success, if there was one.
    pub milliseconds: Option<u64>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Path {
    Rpc,
    GossipUdp,
    GossipTcp,
    CatalogSync,
    /// A kind of network path that this version does not know, reported by a later one.
    #[serde(other)]
    Other,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct LogLine {
    pub age_milliseconds: u64,
    /// True for an error, false for a warning.
    pub is_error: bool,
    /// `logger: message: key=value`, as in the log.
    pub message: String,
    /// Whether the line needs no report of its own, because a condition covers it or healthy agents log it too.
    pub is_explained: bool,
}

/// The answer of an agent's DNS to a query for the addresses of a service.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct DnsAnswer {
    pub service: String,
    /// The response code as `dig` prints it, such as `NOERROR` or `NXDOMAIN`.
    pub code: String,
    /// The number of A and AAAA records.
    pub addresses: usize,
    /// The targets of the CNAME records.
    pub aliases: Vec<String>,
}
