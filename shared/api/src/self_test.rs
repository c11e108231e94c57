//! The bodies of `/v1/agent/self-test`, which Consul does not have: the paths that an agent has just tried.

use std::time::Duration;

use serde::{Deserialize, Serialize};

pub const PATH: &str = "/v1/agent/self-test";
pub const DNS_PATH: &str = "/v1/agent/self-test/dns";
/// The most services in one request to [`DNS_PATH`].
pub const DNS_SERVICES_MAX: usize = 64;
/// The `User-Agent` of the console. Its requests make no [`Miss`], no condition and no row of the heaviest callers.
pub const CONSOLE_USER_AGENT: &str = "quorate-console";
/// The method of a [`Miss`] that a server has refused to a client agent.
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
    /// True since 0.5.0: the agent has [conditions](crate::conditions), and marks the lines of its log.
    pub keeps_conditions: bool,
    pub probes: Vec<Probe>,
    /// The number of live members beyond the limit of one test.
    pub members_skipped: usize,
    /// The newest warnings and errors of the log, oldest first.
    pub log: Vec<LogLine>,
    /// The recent requests of programs that got them nothing, or that were slow.
    pub misses: Vec<Miss>,
    /// The configuration files and certificates that were written, added or removed since the agent last read them.
    pub changed_files: Vec<String>,
    /// The settings that a reload has read, and that take effect after a restart.
    pub pending_restart: Vec<String>,
}

/// A request that one caller has sent once or more often, and that has not succeeded since.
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
    /// The longest time that it took.
    pub milliseconds: u64,
    pub address: String,
    /// The token's accessor; empty without ACLs or without `acl:read`.
    #[serde(rename = "AccessorID")]
    pub accessor_id: String,
    pub token_description: String,
    /// An estimate, if the agent has more than 32 misses in a second.
    pub count: u64,
    /// The age of the last one.
    pub age_milliseconds: u64,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Outcome {
    /// A lookup has found nothing.
    Empty,
    /// ACLs have removed rows.
    Filtered,
    /// A DNS answer leads to only some instances, and does not say so.
    Partial,
    /// A conditional write was answered with `false`.
    NoEffect,
    /// The endpoint has not read some parameters. The miss has only their names.
    Ignored,
    Slow,
    /// The caller, or a proxy, has hung up on a blocking query.
    Abandoned,
    /// Only the code tells more. Also an outcome of a later version.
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
    /// Its address with the port that was tried.
    pub address: String,
    /// `None` if the path works.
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
    /// A path of a later version.
    #[serde(other)]
    Other,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct LogLine {
    pub age_milliseconds: u64,
    /// False for a warning.
    pub is_error: bool,
    /// `logger: message: key=value`, as in the log.
    pub message: String,
    /// A condition covers the line, or healthy agents log it too.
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
