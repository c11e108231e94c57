//! Builds `DebugConfig` of `/v1/agent/self`, with every key of Consul 1.8.7 and of 1.22.
//!
//! `debug_config.json` has all keys with Consul's types, the constants, and `hidden` for each secret. The rows of
//! `table.rs` fill in the settings that apply as given, and this file those that the builder derives or adjusts.
//! The agent calls this at the start and after a reload.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::time::Duration;

use agent_tls::settings::TlsInterface;
use ipnet::IpNet;
use serde_json::{Map, Value, json};
use shared_go::duration;

use super::key::{Key, Kind};
use super::table::KEYS;
use super::values::Values;
use super::{Config, Gossip, Join};

/// Heartbeat and election timeout of `raft` for `raft_multiplier = 1`.
const RAFT_TIMEOUT: Duration = Duration::from_millis(300);
/// Leader lease of `raft` for `raft_multiplier = 1`.
const RAFT_LEASE: Duration = Duration::from_millis(600);

/// Builds `DebugConfig`. `node_id` is the ID in use, and `version` is the Consul version that clients see.
pub fn debug_config(config: &Config, node_id: &str, version: &str) -> Value {
    let mut shown = skeleton();
    let parts = [identity, access_control, network, joining, consensus, dns, http, tls, process, later];
    let derived = parts.into_iter().flat_map(|part| part(config));
    let of_agent = [("NodeID", json!(node_id)), ("Version", json!(version))];
    for (place, value) in config.shown_keys.0.clone().into_iter().chain(derived).chain(of_agent) {
        *place.split('.').fold(&mut shown, |block, name| &mut block[name]) = value;
    }
    shown
}

/// The values of the keys that `DebugConfig` shows as they were given, by their places in it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ShownKeys(BTreeMap<&'static str, Value>);

impl ShownKeys {
    pub(super) fn read(v: &Values<'_>) -> Self {
        let places = KEYS.iter().flat_map(|key| key.shown_as.iter().map(move |place| (*place, given(v, key))));
        Self(places.collect())
    }

    /// Takes the values of the reloadable keys from `reloaded`.
    pub fn reload(&mut self, mut reloaded: Self) {
        let places = KEYS.iter().filter(|key| key.is_reloadable).flat_map(|key| key.shown_as);
        self.0.extend(places.filter_map(|place| reloaded.0.remove_entry(place)));
    }
}

/// The value of a key or its default, in the form of `DebugConfig`.
fn given(v: &Values<'_>, key: &Key) -> Value {
    let path = key.path;
    match key.kind {
        Kind::Bool => json!(v.bool(path)),
        Kind::Int | Kind::Uint | Kind::Uint32 | Kind::Uint64 => json!(v.int(path)),
        Kind::Text => json!(v.text(path)),
        Kind::Duration => time(duration::parse_signed(&v.text(path)).unwrap_or_default()),
        Kind::TextList => json!(v.texts(path)),
        Kind::TextMap => json!(v.map(path)),
        // These never apply as given, and blocks and hosts may hold secrets.
        Kind::Float | Kind::Address | Kind::Addresses | Kind::Hosts | Kind::Block | Kind::Blocks => Value::Null,
    }
}

fn skeleton() -> Value {
    serde_json::from_str(include_str!("debug_config.json")).expect("debug_config.json is valid; a test reads it")
}

type Shown = Vec<(&'static str, Value)>;

fn time(duration: Duration) -> Value {
    Value::String(duration::format(duration))
}

fn path(path: &Option<std::path::PathBuf>) -> Value {
    json!(path.as_ref().map_or(String::new(), |p| p.to_string_lossy().into_owned()))
}

fn port(port: Option<u16>) -> Value {
    port.map_or(json!(-1), |port| json!(port))
}

fn at(protocol: &str, addrs: &[SocketAddr]) -> Vec<String> {
    addrs.iter().map(|addr| format!("{protocol}://{addr}")).collect()
}

fn tcp(addr: impl Into<Option<SocketAddr>>) -> Value {
    json!(addr.into().map_or(String::new(), |addr| format!("tcp://{addr}")))
}

fn cidrs(networks: &[IpNet]) -> Value {
    json!(networks.iter().map(ToString::to_string).collect::<Vec<_>>())
}

fn identity(c: &Config) -> Shown {
    vec![
        ("Bootstrap", json!(c.bootstrap)),
        ("BootstrapExpect", json!(c.bootstrap_expect)),
        ("Datacenter", json!(c.datacenter)),
        ("DevMode", json!(c.dev)),
        ("NodeName", json!(c.node_name)),
        ("PrimaryDatacenter", json!(c.primary_datacenter)),
    ]
}

/// Returns the ACL keys except the tokens, which `debug_config.json` always shows as `hidden`.
fn access_control(c: &Config) -> Shown {
    let acl = &c.acl;
    vec![
        ("ACLDatacenter", json!(c.primary_datacenter)),
        ("ACLDefaultPolicy", json!(acl.default_policy)),
        ("ACLDownPolicy", json!(acl.down_policy)),
        ("ACLEnableKeyListPolicy", json!(acl.enable_key_list_policy)),
        ("ACLTokenReplication", json!(acl.enable_token_replication)),
        ("ACLTokenTTL", time(acl.token_ttl)),
        ("ACLsEnabled", json!(acl.enabled)),
    ]
}

fn network(c: &Config) -> Shown {
    let listen = &c.listen;
    let dns: Vec<String> = at("tcp", &listen.dns).into_iter().chain(at("udp", &listen.dns)).collect();
    let with_sockets = |addrs: &[SocketAddr], paths: &[std::path::PathBuf]| -> Value {
        let sockets = paths.iter().map(|path| format!("unix://{}", path.display()));
        at("tcp", addrs).into_iter().chain(sockets).collect()
    };
    vec![
        ("AdvertiseAddrLAN", json!(c.advertise_addr.to_string())),
        ("AdvertiseAddrWAN", json!(c.advertise_addr_wan.to_string())),
        ("BindAddr", json!(c.bind_addr.to_string())),
        ("ClientAddrs", json!(c.client_addrs.iter().map(ToString::to_string).collect::<Vec<_>>())),
        ("DNSAddrs", json!(dns)),
        ("DNSPort", port(c.ports.dns)),
        ("HTTPAddrs", with_sockets(&listen.http, &listen.http_sockets)),
        ("HTTPPort", port(c.ports.http)),
        ("HTTPSAddrs", with_sockets(&listen.https, &listen.https_sockets)),
        ("HTTPSPort", port(c.ports.https)),
        ("GRPCAddrs", json!(at("tcp", &listen.grpc))),
        ("GRPCPort", port(c.ports.grpc)),
        ("GRPCTLSPort", port(c.ports.grpc_tls)),
        ("RPCAdvertiseAddr", tcp(listen.rpc_advertise)),
        ("RPCBindAddr", tcp(listen.rpc_bind.address)),
        ("SerfAllowedCIDRsLAN", cidrs(&c.join_lan.allowed)),
        ("SerfAllowedCIDRsWAN", cidrs(&c.join_wan.allowed)),
        ("SerfAdvertiseAddrLAN", tcp(listen.serf_lan_advertise)),
        ("SerfAdvertiseAddrWAN", tcp(listen.serf_wan_advertise)),
        ("SerfBindAddrLAN", tcp(listen.serf_lan_bind.address)),
        ("SerfBindAddrWAN", tcp(listen.serf_wan_bind.as_ref().map(|bind| bind.address))),
        ("SerfPortLAN", json!(c.ports.serf_lan)),
        ("SerfPortWAN", port(c.ports.serf_wan)),
        ("ServerPort", json!(c.ports.server)),
        ("TaggedAddresses", json!(c.tagged_addresses)),
    ]
}

fn gossip(g: &Gossip, names: [&'static str; 6]) -> Shown {
    let values = [
        time(g.gossip_interval),
        json!(g.gossip_nodes),
        time(g.probe_interval),
        time(g.probe_timeout),
        json!(g.retransmit_mult),
        json!(g.suspicion_mult),
    ];
    names.into_iter().zip(values).collect()
}

fn joining(c: &Config) -> Shown {
    let mut shown = vec![
        ("RetryJoinLAN", targets(&c.join_lan)),
        ("RetryJoinMaxAttemptsLAN", json!(c.join_lan.retry_max)),
        ("RetryJoinMaxAttemptsWAN", json!(c.join_wan.retry_max)),
        ("RetryJoinWAN", targets(&c.join_wan)),
    ];
    let lan = [
        "GossipLANGossipInterval",
        "GossipLANGossipNodes",
        "GossipLANProbeInterval",
        "GossipLANProbeTimeout",
        "GossipLANRetransmitMult",
        "GossipLANSuspicionMult",
    ];
    let wan = [
        "GossipWANGossipInterval",
        "GossipWANGossipNodes",
        "GossipWANProbeInterval",
        "GossipWANProbeTimeout",
        "GossipWANRetransmitMult",
        "GossipWANSuspicionMult",
    ];
    shown.extend(gossip(&c.gossip_lan, lan));
    shown.extend(gossip(&c.gossip_wan, wan));
    shown
}

/// Returns the entries of `retry_join`, without the secrets of providers.
fn targets(join: &Join) -> Value {
    json!(join.retry.iter().map(ToString::to_string).collect::<Vec<_>>())
}

fn consensus(c: &Config) -> Shown {
    let multiplier = c.performance.raft_multiplier;
    vec![
        ("AutopilotMinQuorum", json!(c.autopilot.min_quorum)),
        ("ConsulRaftElectionTimeout", time(RAFT_TIMEOUT * multiplier)),
        ("ConsulRaftHeartbeatTimeout", time(RAFT_TIMEOUT * multiplier)),
        ("ConsulRaftLeaderLeaseTimeout", time(RAFT_LEASE * multiplier)),
        ("LeaveOnTerm", json!(c.leave_on_terminate)),
        ("RaftProtocol", json!(c.raft.protocol)),
        ("RaftSnapshotInterval", time(c.raft.snapshot_interval)),
        ("RaftSnapshotThreshold", json!(c.raft.snapshot_threshold)),
        ("RaftTrailingLogs", json!(c.raft.trailing_logs)),
        // When unset, leaving on an interrupt depends on the quorum, which this field cannot express. Show Consul's
        // default then.
        ("SkipLeaveOnInt", json!(c.skip_leave_on_interrupt.unwrap_or(c.server))),
    ]
}

fn dns(c: &Config) -> Shown {
    let d = &c.dns;
    let ttls: Map<String, Value> = d.service_ttl.iter().map(|(name, ttl)| (name.clone(), time(*ttl))).collect();
    vec![
        ("DNSAltDomain", json!(d.alt_domain.clone().unwrap_or_default())),
        ("DNSDomain", json!(d.domain)),
        ("DNSRecursors", json!(d.recursors)),
        (
            "DNSSOA",
            json!({ "Expire": d.soa.expire, "Minttl": d.soa.min_ttl, "Refresh": d.soa.refresh, "Retry": d.soa.retry }),
        ),
        ("DNSServiceTTL", Value::Object(ttls)),
    ]
}

fn http(c: &Config) -> Shown {
    let h = &c.http;
    let l = &c.limits;
    vec![
        ("AllowWriteHTTPFrom", cidrs(&h.allow_write_http_from)),
        ("EnableAgentTLSForChecks", json!(c.tls.is_for_checks)),
        ("EnableUI", json!(c.ui.enabled)),
        ("HTTPMaxConnsPerClient", json!(l.http_max_conns_per_client)),
        ("HTTPResponseHeaders", json!(h.response_headers)),
        ("KVMaxValueSize", json!(l.kv_max_value_size)),
        ("RPCHandshakeTimeout", time(l.rpc_handshake_timeout)),
        ("RPCMaxBurst", json!(l.rpc_max_burst)),
        ("RPCMaxConnsPerClient", json!(l.rpc_max_conns_per_client)),
        ("RPCRateLimit", l.rpc_rate.map_or(json!(-1), |rate| json!(rate))),
        ("TxnMaxReqLen", json!(l.txn_max_req_len)),
        ("UIContentPath", json!(c.ui.content_path)),
        ("UIDir", path(&c.ui.dir)),
    ]
}

/// Returns the TLS keys. Consul 1.8.7 has only one set of certificates, so that of the RPC port is shown.
fn tls(c: &Config) -> Shown {
    let tls = &c.tls;
    let rpc = &c.tls.rpc;
    vec![
        ("CAFile", path(&rpc.ca_file)),
        ("CAPath", path(&rpc.ca_path)),
        ("CertFile", path(&rpc.cert_file)),
        ("TLSCipherSuites", json!(tls.shown_cipher_suites)),
        ("TLSMinVersion", json!(tls.min_version)),
        ("VerifyIncoming", json!(tls.verify_incoming)),
        ("VerifyIncomingHTTPS", json!(c.tls.https.verify_incoming && !tls.verify_incoming)),
        ("VerifyIncomingRPC", json!(rpc.verify_incoming && !tls.verify_incoming)),
        ("AutoEncryptAllowTLS", json!(tls.auto_encrypt.allow_tls)),
        ("AutoEncryptDNSSAN", json!(tls.auto_encrypt.dns_san)),
        ("AutoEncryptIPSAN", json!(tls.auto_encrypt.ip_san)),
        ("AutoEncryptTLS", json!(tls.auto_encrypt.tls)),
        ("VerifyOutgoing", json!(rpc.verify_outgoing)),
        ("VerifyServerHostname", json!(rpc.verify_server_hostname)),
    ]
}

/// Returns the keys of `DebugConfig` that Consul added after release 1.8.7.
fn later(c: &Config) -> Shown {
    let limits = &c.limits;
    let requests = limits.request_limits;
    let rate = |rate: Option<f64>| json!(rate.unwrap_or(f64::MAX));
    vec![
        ("ACLResolverSettings.ACLDefaultPolicy", json!(c.acl.default_policy)),
        ("ACLResolverSettings.ACLDownPolicy", json!(c.acl.down_policy)),
        ("ACLResolverSettings.ACLTokenTTL", time(c.acl.token_ttl)),
        ("ACLResolverSettings.ACLsEnabled", json!(c.acl.enabled)),
        ("ACLResolverSettings.Datacenter", json!(c.datacenter)),
        ("ACLResolverSettings.NodeName", json!(c.node_name)),
        ("Cache.EntryFetchMaxBurst", json!(limits.cache_fetch_max_burst)),
        ("Cache.EntryFetchRate", rate(limits.cache_fetch_rate)),
        ("DNSRecursorStrategy", json!(if c.dns.has_random_recursors { "random" } else { "sequential" })),
        ("GRPCKeepaliveInterval", time(c.performance.grpc_keepalive_interval)),
        ("GRPCKeepaliveTimeout", time(c.performance.grpc_keepalive_timeout)),
        ("GRPCTLSAddrs", json!(at("tcp", &c.listen.grpc_tls))),
        ("HTTPMaxHeaderBytes", json!(c.http.limits.max_header_bytes)),
        ("Locality", json!(c.locality.as_ref().map(|it| json!({ "Region": it.region, "Zone": it.zone })))),
        ("RPCClientTimeout", time(limits.rpc_client_timeout.unwrap_or_default())),
        ("RPCConfig.EnableStreaming", json!(c.server && c.enable_streaming)),
        // Consul: 0 is disabled, 1 permissive and 2 enforcing.
        ("RequestLimitsMode", json!(requests.map_or(0, |it| if it.is_enforced { 2 } else { 1 }))),
        ("RequestLimitsReadRate", rate(requests.and_then(|it| it.read_rate))),
        ("RequestLimitsWriteRate", rate(requests.and_then(|it| it.write_rate))),
        ("TLS.AutoTLS", json!(c.tls.auto_encrypt.tls)),
        ("TLS.Domain", json!(c.dns.domain)),
        ("TLS.EnableAgentTLSForChecks", json!(c.tls.is_for_checks)),
        ("TLS.GRPC", tls_interface(&c.tls.grpc.clone().unwrap_or_default())),
        ("TLS.HTTPS", tls_interface(&c.tls.https)),
        ("TLS.InternalRPC", tls_interface(&c.tls.rpc)),
        ("TLS.NodeName", json!(c.node_name)),
        ("UIConfig.ContentPath", json!(c.ui.content_path)),
        ("UIConfig.Dir", path(&c.ui.dir)),
        ("UIConfig.Enabled", json!(c.ui.enabled)),
    ]
}

fn tls_interface(interface: &TlsInterface) -> Value {
    Value::from_iter(vec![
        ("CAFile", path(&interface.ca_file)),
        ("CAPath", path(&interface.ca_path)),
        ("CertFile", path(&interface.cert_file)),
        ("CipherSuites", json!(interface.cipher_suites)),
        ("KeyFile", json!("hidden")),
        ("TLSMinVersion", json!(if interface.only_tls13 { "TLSv1_3" } else { "TLSv1_2" })),
        ("UseAutoCert", json!(false)),
        ("VerifyIncoming", json!(interface.verify_incoming)),
        ("VerifyOutgoing", json!(interface.verify_outgoing)),
        ("VerifyServerHostname", json!(interface.verify_server_hostname)),
    ])
}

fn process(c: &Config) -> Shown {
    let log = &c.log;
    vec![
        ("EnableLocalScriptChecks", json!(c.checks.enable_local_script)),
        ("Telemetry.AllowedPrefixes", json!(c.telemetry.allowed_prefixes)),
        ("Telemetry.BlockedPrefixes", json!(c.telemetry.blocked_prefixes)),
        ("Watches", c.watches.iter().map(crate::watch::without_secrets).collect()),
        (
            "Logging",
            json!({
                "EnableSyslog": log.syslog,
                "LogFilePath": path(&log.file),
                "LogJSON": log.json,
                "LogLevel": log.level,
                "LogRotateBytes": log.rotate_bytes,
                "LogRotateDuration": time(log.rotate_duration),
                "LogRotateMaxFiles": log.rotate_max_files,
                "Name": "",
                "SyslogFacility": log.syslog_facility.0,
            }),
        ),
    ]
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::key::Support;
    use crate::settings::Settings;
    use crate::{Host, builder};

    /// Builds a configuration, valid or not, in which one key is set.
    fn with(key: &'static Key, value: Value) -> Config {
        let mut settings = Settings::default();
        settings.merge(key, value, "a test");
        builder::build(&settings, true, &Host::default()).0
    }

    fn value_at(config: &Config, place: &str) -> Value {
        place.split('.').fold(&debug_config(config, "", ""), |block, name| &block[name]).clone()
    }

    #[track_caller]
    fn assert_same_shape(place: &str, shown: &Value, consul: &Value) {
        assert_eq!(std::mem::discriminant(shown), std::mem::discriminant(consul), "{place}");
        let Some(fields) = consul.as_object().filter(|fields| !fields.is_empty()) else { return };
        assert!(shown.as_object().unwrap().keys().eq(fields.keys()), "{place}: {shown}");
        fields.iter().for_each(|(name, value)| assert_same_shape(name, &shown[name], value));
    }

    #[test]
    fn keys_and_types_are_those_of_consul() {
        assert_same_shape("", &debug_config(&Config::for_tests("a"), "id", "1.8.7"), &skeleton());
    }

    #[test]
    fn each_key_is_shown_at_its_places_and_follows_a_reload_if_it_is_reloadable() {
        let before = Config::for_tests("a");
        for (key, place) in KEYS.iter().flat_map(|key| key.shown_as.iter().map(move |place| (key, *place))) {
            let old = value_at(&before, place);
            let new = match key.kind {
                Kind::Bool => json!(old != true),
                Kind::Text => json!("marked"),
                Kind::Duration => json!("7m7s"),
                Kind::TextList => json!(["marked"]),
                Kind::TextMap => json!({ "marked": "yes" }),
                _ => json!(77),
            };
            let changed = with(key, new.clone());
            assert_eq!(value_at(&changed, place), new, "{place}");
            let mut running = before.clone();
            running.shown_keys.reload(changed.shown_keys);
            assert_eq!(value_at(&running, place), if key.is_reloadable { new } else { old }, "{place}");
        }
    }

    #[test]
    fn no_token_key_or_block_is_shown() {
        let is_secret = |key: &Key| {
            let is_named = ["token", "encrypt", "key_file", "circonus"].iter().any(|word| key.path.contains(word));
            let is_missing_feature = matches!(key.support, Support::Ignored(_) | Support::Refused(_));
            key.kind == Kind::Block || key.kind == Kind::Text && (is_named || is_missing_feature)
        };
        for key in KEYS.iter().filter(|key| is_secret(key)) {
            let value = match (key.kind, key.path) {
                (Kind::Text, _) => json!("hush"),
                (_, "check" | "checks" | "service" | "services") => json!([{ "name": "web", "token": "hush" }]),
                _ => json!({ "token": "hush" }),
            };
            let shown = debug_config(&with(key, value), "", "").to_string();
            assert!(key.shown_as.is_empty() && !shown.contains("hush"), "{}", key.path);
        }
    }
}
