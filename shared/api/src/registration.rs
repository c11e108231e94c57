//! Node metadata that tells whether the agent of a node has registered with the servers.

/// The key of node metadata that every agent writes for its own node. Consul: the value is empty without network
/// segments.
pub const AGENT_METADATA: &str = "consul-network-segment";
/// The key of node metadata with the version of Consul whose API the node's agent offers.
pub const VERSION_METADATA: &str = "consul-version";
/// Selects the nodes without [`AGENT_METADATA`] in `/v1/catalog/nodes`.
pub const UNREGISTERED: &str = r#""consul-network-segment" not in Meta"#;
/// A value for `?node-meta` of `/v1/catalog/nodes`. On Quorate's servers it selects the nodes without
/// [`AGENT_METADATA`], and restored nodes whose agent has not registered since. Consul's clients pass it on, and since
/// Consul reserves the prefix, no agent has such metadata.
pub const UNREGISTERED_META: &str = "consul-unregistered";

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_filter_names_the_metadata() {
        assert!(UNREGISTERED.contains(&format!("\"{AGENT_METADATA}\"")));
    }
}
