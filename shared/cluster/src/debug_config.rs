//! The one reader of `DebugConfig` in `/v1/agent/self`, whose layout differs between releases of Consul.

use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use serde_json::Value;

/// The settings that describe a single host and what it runs. They differ between agents by design, and are not
/// compared.
const OWN_SETTINGS: [&str; 10] = [
    "Checks",
    "Locality",
    "NodeMeta",
    "RetryJoinLAN",
    "RetryJoinWAN",
    "Services",
    "StartJoinAddrsLAN",
    "StartJoinAddrsWAN",
    "TaggedAddresses",
    "Watches",
];

/// The settings of an agent. Those that it does not report have their zero values.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct DebugConfig {
    /// The agent has reported its settings.
    pub is_known: bool,
    pub bind_address: Option<IpAddr>,
    pub advertised_lan: Option<IpAddr>,
    pub advertised_wan: Option<IpAddr>,
    pub retry_join_lan: Vec<String>,
    pub retry_join_wan: Vec<String>,
    pub bootstrap_expect: Option<usize>,
    pub leaves_on_terminate: bool,
    pub election_timeout: Option<Duration>,
    pub leader_lease: Option<Duration>,
    /// The agent would accept or send unencrypted gossip, even if it has a gossip key.
    pub allows_plain_gossip: bool,
    /// The agent accepts script checks that are registered over HTTP.
    pub has_remote_script_checks: bool,
    pub has_connect: bool,
    pub acls: Acls,
    pub http: Http,
    pub dns: Dns,
    pub tls: Tls,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Acls {
    pub is_enabled: Option<bool>,
    pub denies_by_default: bool,
    pub has_key_list_policy: bool,
    /// The agent supports a token of its own for DNS, as Consul does since 1.17. The setting reads "hidden" whether
    /// it is set or not.
    pub knows_dns_token: bool,
    /// The longest time for which a token, a policy or a role is cached.
    pub cache_time: Duration,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Http {
    pub plain: Vec<SocketAddr>,
    pub secure: Vec<SocketAddr>,
    /// The paths of Unix sockets.
    pub sockets: Vec<String>,
    /// Any host may write through the HTTP API, without a client certificate.
    pub is_exposed: bool,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Dns {
    /// The TCP listeners.
    pub addresses: Vec<SocketAddr>,
    /// The DNS domain without dots at its ends. The alternative domain has the same form.
    pub domain: Option<String>,
    pub alt_domain: Option<String>,
    pub only_passing: bool,
    pub has_recursors: bool,
    /// The most records in a DNS answer; 0 means no limit.
    pub record_limit: usize,
    pub udp_answer_limit: usize,
}

/// An agent's TLS settings. The files are those for RPC between agents.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Tls {
    pub verifies_outgoing: bool,
    pub verifies_incoming_rpc: bool,
    /// The agent gets its certificate by `auto_encrypt`.
    pub is_automatic: bool,
    pub has_https_certificate: bool,
    pub certificate_file: Option<String>,
    pub ca_file: Option<String>,
}

impl DebugConfig {
    /// Reads the settings from the whole body of `/v1/agent/self`.
    pub fn of(agent_self: &Value) -> Self {
        let config = &agent_self["DebugConfig"];
        let ip = |name: &str| config[name].as_str()?.parse().ok();
        let entries = |name: &str| texts(&config[name]).map(str::to_owned).collect();
        // Consul 1.12 moved these settings into `StaticRuntimeConfig`, so both places are read.
        let skips = |name: &&str| config[*name] == false || config["StaticRuntimeConfig"][*name] == false;
        Self {
            is_known: config.is_object(),
            bind_address: ip("BindAddr"),
            advertised_lan: ip("AdvertiseAddrLAN"),
            advertised_wan: ip("AdvertiseAddrWAN"),
            retry_join_lan: entries("RetryJoinLAN"),
            retry_join_wan: entries("RetryJoinWAN"),
            bootstrap_expect: count(&config["BootstrapExpect"]),
            leaves_on_terminate: config["LeaveOnTerm"] == true,
            election_timeout: duration(&config["ConsulRaftElectionTimeout"]),
            leader_lease: duration(&config["ConsulRaftLeaderLeaseTimeout"]),
            allows_plain_gossip: ["EncryptVerifyIncoming", "EncryptVerifyOutgoing"].iter().any(skips),
            has_remote_script_checks: config["EnableRemoteScriptChecks"] == true,
            has_connect: config["ConnectEnabled"] == true,
            acls: Acls::of(config),
            http: Http::of(config),
            dns: Dns::of(config),
            tls: Tls::of(config),
        }
    }

    pub fn has_acls(&self) -> bool {
        self.acls.is_enabled == Some(true)
    }
}

impl Acls {
    /// Reads the ACL settings. Consul 1.11 moved some of them into `ACLResolverSettings`.
    fn of(config: &Value) -> Self {
        let setting = |name: &str| config.get(name).unwrap_or(&config["ACLResolverSettings"][name]);
        let times = ["ACLTokenTTL", "ACLPolicyTTL", "ACLRoleTTL"].into_iter().filter_map(|it| duration(setting(it)));
        Self {
            is_enabled: setting("ACLsEnabled").as_bool(),
            denies_by_default: setting("ACLDefaultPolicy") == "deny",
            has_key_list_policy: setting("ACLEnableKeyListPolicy") == true,
            knows_dns_token: !config["ACLTokens"]["ACLDNSToken"].is_null(),
            cache_time: times.max().unwrap_or_default(),
        }
    }
}

impl Http {
    fn of(config: &Value) -> Self {
        let plain = tcp_listeners(&config["HTTPAddrs"]);
        let secure = tcp_listeners(&config["HTTPSAddrs"]);
        let all = texts(&config["HTTPAddrs"]).chain(texts(&config["HTTPSAddrs"]));
        let sockets = all.filter_map(|listener| listener.strip_prefix("unix://")).map(str::to_owned).collect();
        let is_offered = |listeners: &[SocketAddr]| listeners.iter().any(|socket| !socket.ip().is_loopback());
        let needs_certificate =
            is_tls_flag_set(config, "HTTPS", "VerifyIncoming") || config["VerifyIncomingHTTPS"] == true;
        let is_restricted = config["AllowWriteHTTPFrom"].as_array().is_some_and(|networks| !networks.is_empty());
        let is_exposed = !is_restricted && (is_offered(&plain) || is_offered(&secure) && !needs_certificate);
        Self { plain, secure, sockets, is_exposed }
    }

    pub fn tcp_listeners(&self) -> impl Iterator<Item = SocketAddr> {
        self.plain.iter().chain(&self.secure).copied()
    }
}

impl Dns {
    fn of(config: &Value) -> Self {
        let domain = |name: &str| filled(config[name].as_str().map(|domain| domain.trim_matches('.')));
        Self {
            addresses: tcp_listeners(&config["DNSAddrs"]),
            domain: domain("DNSDomain"),
            alt_domain: domain("DNSAltDomain"),
            only_passing: config["DNSOnlyPassing"] == true,
            has_recursors: texts(&config["DNSRecursors"]).next().is_some(),
            record_limit: count(&config["DNSARecordLimit"]).unwrap_or(0),
            udp_answer_limit: count(&config["DNSUDPAnswerLimit"]).unwrap_or(0),
        }
    }

    pub fn domain_or_default(&self) -> &str {
        self.domain.as_deref().unwrap_or("consul")
    }
}

impl Tls {
    /// Reads the TLS settings. Consul 1.12 moved them into a block for each protocol.
    fn of(config: &Value) -> Self {
        let file =
            |protocol: &str, name: &str| filled(config["TLS"][protocol][name].as_str().or(config[name].as_str()));
        Self {
            verifies_outgoing: is_tls_flag_set(config, "InternalRPC", "VerifyOutgoing"),
            verifies_incoming_rpc: is_tls_flag_set(config, "InternalRPC", "VerifyIncoming")
                || config["VerifyIncomingRPC"] == true,
            is_automatic: config["AutoEncryptTLS"] == true,
            has_https_certificate: file("HTTPS", "CertFile").is_some(),
            certificate_file: file("InternalRPC", "CertFile"),
            ca_file: file("InternalRPC", "CAFile"),
        }
    }
}

/// The settings that agents may have in common, as JSON and by their paths, such as `Logging.LogLevel`.
pub fn comparable(agent_self: &Value) -> BTreeMap<String, String> {
    let mut settings = BTreeMap::new();
    flatten("", &agent_self["DebugConfig"], &mut settings);
    settings
}

/// The value at a JSON pointer, for tables that copy settings without reading them.
pub fn raw<'a>(agent_self: &'a Value, pointer: &str) -> Option<&'a Value> {
    agent_self["DebugConfig"].pointer(pointer)
}

fn flatten(prefix: &str, object: &Value, settings: &mut BTreeMap<String, String>) {
    for (name, value) in object.as_object().into_iter().flatten() {
        match value {
            _ if OWN_SETTINGS.contains(&name.as_str()) => {}
            Value::Object(_) => flatten(&format!("{prefix}{name}."), value, settings),
            _ => drop(settings.insert(format!("{prefix}{name}"), value.to_string())),
        }
    }
}

fn is_tls_flag_set(config: &Value, protocol: &str, name: &str) -> bool {
    config[name] == true || config["TLS"][protocol][name] == true
}

fn texts(list: &Value) -> impl Iterator<Item = &str> {
    list.as_array().into_iter().flatten().filter_map(Value::as_str)
}

/// Consul: a listener has the form `tcp://0.0.0.0:8500`, `udp://…` or `unix:///path`.
fn tcp_listeners(list: &Value) -> Vec<SocketAddr> {
    texts(list).filter_map(|listener| listener.strip_prefix("tcp://")?.parse().ok()).collect()
}

fn filled(text: Option<&str>) -> Option<String> {
    text.filter(|text| !text.is_empty()).map(str::to_owned)
}

fn count(value: &Value) -> Option<usize> {
    value.as_u64()?.try_into().ok()
}

fn duration(value: &Value) -> Option<Duration> {
    shared_go::duration::parse(value.as_str()?).ok()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn read(config: &Value) -> DebugConfig {
        DebugConfig::of(&json!({ "DebugConfig": config }))
    }

    #[test]
    fn settings_are_read_where_old_and_new_versions_have_them() {
        let old = read(&json!({"ACLsEnabled": true, "ACLDefaultPolicy": "deny", "EncryptVerifyIncoming": false,
            "VerifyOutgoing": true, "VerifyIncomingRPC": true, "CertFile": "a.pem"}));
        let new = read(&json!({"ACLsEnabled": true, "ACLResolverSettings": {"ACLDefaultPolicy": "deny"},
            "StaticRuntimeConfig": {"EncryptVerifyOutgoing": false},
            "TLS": {"InternalRPC": {"VerifyOutgoing": true, "VerifyIncoming": true, "CertFile": "a.pem"},
                "HTTPS": {"CertFile": "a.pem"}}}));
        assert_eq!(old, new);
        assert!(old.has_acls() && old.acls.denies_by_default && old.allows_plain_gossip);
        assert!(old.tls.verifies_outgoing && old.tls.verifies_incoming_rpc && old.tls.has_https_certificate);
        assert_eq!(read(&Value::Null), DebugConfig::default());
    }

    #[test]
    fn an_api_is_exposed_if_any_host_may_write() {
        let is_exposed =
            |address, from| read(&json!({"HTTPAddrs": [address], "AllowWriteHTTPFrom": from})).http.is_exposed;
        assert!(is_exposed("tcp://0.0.0.0:8500", json!([])));
        assert!(!is_exposed("tcp://127.0.0.1:8500", json!([])));
        assert!(!is_exposed("tcp://0.0.0.0:8500", json!(["127.0.0.0/8"])));
    }
}
