//! Decodes the response of `/v1/agent/self`: the agent's identity, some settings, and its Raft statistics.

use std::collections::BTreeMap;

use console_ui::messages::connection::Identity;
use serde_json::Value;

/// The agent's identity, or none if the response is not from a Consul agent.
pub fn parse_identity(response: &Value) -> Option<Identity> {
    let config = response.get("Config")?;
    let text = |value: &Value, name: &str| value.get(name).and_then(Value::as_str).unwrap_or_default().to_owned();
    let datacenter = text(config, "Datacenter");
    (!datacenter.is_empty()).then(|| Identity {
        node: text(config, "NodeName"),
        node_id: text(config, "NodeID"),
        datacenter,
        server: config.get("Server").and_then(Value::as_bool).unwrap_or(false),
        version: text(config, "Version"),
        address: response.get("Member").map(|member| text(member, "Addr")).unwrap_or_default(),
        has_quorate_gateway: false,
    })
}

/// `Stats.raft`, which only servers report, with the address of the leader that this server follows.
pub fn parse_raft_stats(response: &Value) -> Option<BTreeMap<String, String>> {
    let stats = response.get("Stats")?;
    let text = |value: &Value| value.as_str().unwrap_or_default().to_owned();
    let raft = stats.get("raft")?.as_object()?.iter().map(|(name, value)| (name.clone(), text(value)));
    let leader = stats.get("consul").and_then(|consul| consul.get(LEADER_ADDRESS));
    Some(raft.chain(leader.map(|address| (LEADER_ADDRESS.to_owned(), text(address)))).collect())
}

/// The key of `Stats.consul` that has the leader's address. Its value is empty while there is no leader.
const LEADER_ADDRESS: &str = "leader_addr";
