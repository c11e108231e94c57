//! Reads an agent's configuration from `/v1/agent/self`, whose `DebugConfig` differs between releases of Consul.

use std::time::Duration;

use serde_json::{Value, json};
use shared_cluster::debug_config::{self, DebugConfig};
use shared_go::json::is_blank;

use crate::findings::release;
use crate::query::text;

/// The settings that shape responses, each with its place in `DebugConfig` and its configuration key. None of them
/// makes an agent act on its own.
const OF_RESPONSES: [(&str, &str); 8] = [
    ("/Datacenter", "datacenter"),
    ("/DNSDomain", "domain"),
    ("/DNSAltDomain", "alt_domain"),
    ("/DNSARecordLimit", "dns_config.a_record_limit"),
    ("/DNSNodeTTL", "dns_config.node_ttl"),
    ("/DNSOnlyPassing", "dns_config.only_passing"),
    ("/DNSServiceTTL", "dns_config.service_ttl"),
    ("/HTTPBlockEndpoints", "http_config.block_endpoints"),
];

/// The settings that the sandbox's agent reviews for compatibility. Peering is left out, because Consul turns it on by
/// default.
const REVIEWED: [(&str, &str); 14] = [
    ("/AutoConfig/Authorizer/Enabled", "auto_config.authorization.enabled"),
    ("/Cloud/ResourceID", "cloud.resource_id"),
    ("/ConfigEntryBootstrap", "config_entries.bootstrap"),
    ("/ConnectCAProvider", "connect.ca_provider"),
    ("/ConnectMeshGatewayWANFederationEnabled", "connect.enable_mesh_gateway_wan_federation"),
    ("/Experiments", "experiments"),
    ("/NonVotingServer", "non_voting_server"),
    ("/PrimaryGateways", "primary_gateways"),
    ("/ReadReplica", "read_replica"),
    ("/Segments", "segments"),
    ("/Telemetry/CirconusSubmissionURL", "telemetry.circonus_submission_url"),
    ("/UIConfig/Dir", "ui_config.dir"),
    ("/UIConfig/MetricsProvider", "ui_config.metrics_provider"),
    ("/UIDir", "ui_dir"),
];

/// From this release on DNS may have a token of its own, which the API does not show.
const DNS_TOKEN_SINCE: (u32, u32) = (1, 17);

/// The body of `/v1/agent/self`.
#[derive(Clone)]
pub(crate) struct AgentSelf(pub Value);

impl AgentSelf {
    pub(crate) fn node(&self) -> &str {
        text(&self.0["Config"]["NodeName"])
    }

    pub(crate) fn datacenter(&self) -> &str {
        text(&self.0["Config"]["Datacenter"])
    }

    pub(crate) fn is_server(&self) -> bool {
        self.0["Config"]["Server"] == true
    }

    pub(crate) fn leaves_on_terminate(&self) -> bool {
        self.config().leaves_on_terminate
    }

    pub(crate) fn has_acls(&self) -> bool {
        self.config().has_acls()
    }

    pub(crate) fn denies_by_default(&self) -> bool {
        self.config().acls.denies_by_default
    }

    /// How long the agent may keep deciding by ACL rules that have since changed.
    pub(crate) fn acl_cache_ttl(&self) -> Duration {
        if self.is_server() { Duration::ZERO } else { self.config().acls.cache_time }
    }

    pub(crate) fn leader_lease(&self) -> Duration {
        self.config().leader_lease.unwrap_or_default()
    }

    pub(crate) fn domain(&self) -> String {
        self.config().dns.domain_or_default().to_owned()
    }

    /// The agent's limit of records in a DNS answer, or 0 without a limit.
    pub(crate) fn dns_record_limit(&self) -> u64 {
        self.config().dns.record_limit as u64
    }

    pub(crate) fn may_have_dns_token(&self) -> bool {
        release(text(&self.0["Config"]["Version"])).is_none_or(|release| release >= DNS_TOKEN_SINCE)
    }

    /// The configuration that makes the sandbox answer like this agent. The ACL settings that servers enforce are taken
    /// from `server` and `denies_by_default`.
    pub(crate) fn sandbox_settings(&self, server: &Self, denies_by_default: bool) -> Value {
        let mut settings = self.settings(&OF_RESPONSES);
        let default_policy = if denies_by_default { "deny" } else { "allow" };
        let enable_key_list_policy = server.config().acls.has_key_list_policy;
        settings["acl"] = json!({
            "enabled": self.has_acls(),
            "default_policy": default_policy,
            "enable_key_list_policy": enable_key_list_policy,
        });
        settings
    }

    pub(crate) fn reviewed_settings(&self) -> Value {
        self.settings(&REVIEWED)
    }

    fn settings(&self, table: &[(&str, &str)]) -> Value {
        let mut settings = json!({});
        for (pointer, key) in table {
            if let Some(value) = debug_config::raw(&self.0, pointer).filter(|it| !is_blank(it)) {
                *key.split('.').fold(&mut settings, |block, name| &mut block[name]) = value.clone();
            }
        }
        settings
    }

    pub(crate) fn config(&self) -> DebugConfig {
        DebugConfig::of(&self.0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn defaults_of_todays_consul_need_no_review() {
        let mut agent = AgentSelf(json!({"Config": {"Version": "1.21.4"}, "DebugConfig": {
            "ACLResolverSettings": {"ACLDefaultPolicy": "deny", "ACLTokenTTL": "30s"},
            "AutoConfig": {"Authorizer": {"Enabled": false}, "IntroToken": "hidden"},
            "Cloud": {"ClientSecret": "hidden", "ResourceID": ""},
            "ConnectEnabled": true, "PeeringEnabled": true, "GRPCPort": -1, "GRPCTLSPort": 8503, "Segments": [],
        }}));
        assert_eq!(agent.reviewed_settings(), json!({}));
        assert!(agent.denies_by_default() && agent.may_have_dns_token());
        assert_eq!(agent.acl_cache_ttl(), Duration::from_secs(30));
        agent.0["DebugConfig"]["AutoConfig"]["Authorizer"]["Enabled"] = true.into();
        assert_eq!(agent.reviewed_settings(), json!({"auto_config": {"authorization": {"enabled": true}}}));
    }
}
