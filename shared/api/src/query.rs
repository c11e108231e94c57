//! Names of the HTTP headers of Consul's API, and of Quorate's own.

pub const INDEX: &str = "x-consul-index";
/// What a blocking query for one of the agent's services has in place of an index, in hexadecimal.
pub const CONTENT_HASH: &str = "x-consul-contenthash";
/// `true` if ACLs left rows out of the response.
pub const FILTERED_BY_ACLS: &str = "x-consul-results-filtered-by-acls";
pub const KNOWN_LEADER: &str = "x-consul-knownleader";
pub const QUERY_BACKEND: &str = "x-consul-query-backend";
pub const DEFAULT_ACL_POLICY: &str = "x-consul-default-acl-policy";
pub const LAST_CONTACT: &str = "x-consul-lastcontact";
pub const EFFECTIVE_CONSISTENCY: &str = "x-consul-effective-consistency";
/// Not in Consul: a warning that a request got Consul's usual response but had no effect.
pub const WARNING: &str = "x-quorate-warning";
/// Not in Consul: why a request was not relayed to its node. `refused`, `timeout`, `unsupported` or `other`.
pub const RELAY_ERROR: &str = "x-quorate-relay-error";
pub const TOKEN: &str = "x-consul-token";
