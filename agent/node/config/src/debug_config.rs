//! Builds `DebugConfig` of `/v1/agent/self`, with every key of Consul 1.8.7, and the later ones that apply.
//!
//! `debug_config.json` has all keys, with Consul's types. The values of this agent replace them here. Secrets are shown
//! as `hidden`, as in Consul. The agent calls this at the start and after a reload.

use std::net::SocketAddr;
use std::time::Duration;

use agent_tls::settings::TlsInterface;
use serde_json::{Map, Value, json};
use shared_go::duration;
use shared_go::network::Network;

use super::{Config, Gossip, Join};

/// Heartbeat and election timeout of `raft` for `raft_multiplier = 1`.
const RAFT_TIMEOUT: Duration = Duration::from_millis(300);
/// Leader lease of `raft` for `raft_multiplier = 1`.
const RAFT_LEASE: Duration = Duration::from_millis(600);

/// Builds `DebugConfig`. `node_id` is the ID in use, and `version` is the Consul version that clients see.
pub fn debug_config(config: &Config, node_id: &str, version: &str) -> Value {
    let mut shown: Map<String, Value> = serde_json::from_str(include_str!("debug_config.json"))
        .expect("debug_config.json is an object; a test reads it");
    for part in [identity, access_control, network, joining, consensus, dns, http, tls, process, later] {
        for (key, value) in part(config) {
            shown.insert(key.to_owned(), value);
        }
    }
    if let Some(Value::Object(shown)) = shown.get_mut("Telemetry") {
        shown.extend(telemetry(config).into_iter().map(|(key, value)| (key.to_owned(), value)));
    }
    shown.insert("NodeID".to_owned(), json!(node_id));
    shown.insert("Version".to_owned(), json!(version));
    Value::Object(shown)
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

fn cidrs(networks: &[Network]) -> Value {
    json!(networks.iter().map(ToString::to_string).collect::<Vec<_>>())
}

fn identity(c: &Config) -> Shown {
    vec![
        ("Bootstrap", json!(c.bootstrap)),
        ("BootstrapExpect", json!(c.bootstrap_expect)),
        ("DataDir", path(&c.data_dir)),
        ("Datacenter", json!(c.datacenter)),
        ("DevMode", json!(c.dev)),
        ("NodeMeta", json!(c.node_meta)),
        ("NodeName", json!(c.node_name)),
        ("PidFile", path(&c.pid_file)),
        ("PrimaryDatacenter", json!(c.primary_datacenter)),
        ("ServerMode", json!(c.server)),
        ("DisableHostNodeID", json!(c.disable_host_node_id)),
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
        ("ACLEnableTokenPersistence", json!(acl.enable_token_persistence)),
        ("ACLPolicyTTL", time(acl.policy_ttl)),
        ("ACLRoleTTL", time(acl.role_ttl)),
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
        ("RPCBindAddr", tcp(listen.rpc_bind)),
        ("SerfAllowedCIDRsLAN", cidrs(&c.join_lan.allowed)),
        ("SerfAllowedCIDRsWAN", cidrs(&c.join_wan.allowed)),
        ("SerfAdvertiseAddrLAN", tcp(listen.serf_lan_advertise)),
        ("SerfAdvertiseAddrWAN", tcp(listen.serf_wan_advertise)),
        ("SerfBindAddrLAN", tcp(listen.serf_lan_bind)),
        ("SerfBindAddrWAN", tcp(listen.serf_wan_bind)),
        ("SerfPortLAN", json!(c.ports.serf_lan)),
        ("SerfPortWAN", port(c.ports.serf_wan)),
        ("ServerPort", json!(c.ports.server)),
        ("TaggedAddresses", json!(c.tagged_addresses)),
        ("TranslateWANAddrs", json!(c.translate_wan_addrs)),
        ("UnixSocketGroup", json!(c.unix_sockets.group)),
        ("UnixSocketMode", json!(c.unix_sockets.mode)),
        ("UnixSocketUser", json!(c.unix_sockets.user)),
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
        ("DisableCoordinates", json!(c.disable_coordinates)),
        ("DisableKeyringFile", json!(c.disable_keyring_file)),
        ("EncryptVerifyIncoming", json!(c.encrypt_verify_incoming)),
        ("EncryptVerifyOutgoing", json!(c.encrypt_verify_outgoing)),
        ("ReconnectTimeoutLAN", time(c.reconnect_timeout_lan)),
        ("ReconnectTimeoutWAN", time(c.reconnect_timeout_wan)),
        ("RejoinAfterLeave", json!(c.rejoin_after_leave)),
        ("RetryJoinIntervalLAN", time(c.join_lan.retry_interval)),
        ("RetryJoinIntervalWAN", time(c.join_wan.retry_interval)),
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
    let a = &c.autopilot;
    let multiplier = c.performance.raft_multiplier;
    vec![
        ("AutopilotCleanupDeadServers", json!(a.cleanup_dead_servers)),
        ("AutopilotDisableUpgradeMigration", json!(a.disable_upgrade_migration)),
        ("AutopilotLastContactThreshold", time(a.last_contact_threshold)),
        ("AutopilotMaxTrailingLogs", json!(a.max_trailing_logs)),
        ("AutopilotMinQuorum", json!(a.min_quorum)),
        ("AutopilotRedundancyZoneTag", json!(a.redundancy_zone_tag)),
        ("AutopilotServerStabilizationTime", time(a.server_stabilization_time)),
        ("AutopilotUpgradeVersionTag", json!(a.upgrade_version_tag)),
        ("ConsulRaftElectionTimeout", time(RAFT_TIMEOUT * multiplier)),
        ("ConsulRaftHeartbeatTimeout", time(RAFT_TIMEOUT * multiplier)),
        ("ConsulRaftLeaderLeaseTimeout", time(RAFT_LEASE * multiplier)),
        ("LeaveDrainTime", time(c.performance.leave_drain_time)),
        ("LeaveOnTerm", json!(c.leave_on_terminate)),
        ("RPCHoldTimeout", time(c.performance.rpc_hold_timeout)),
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
        ("DNSARecordLimit", json!(d.a_record_limit)),
        ("DNSAllowStale", json!(d.allow_stale)),
        ("DNSAltDomain", json!(d.alt_domain.clone().unwrap_or_default())),
        ("DNSCacheMaxAge", time(d.cache_max_age)),
        ("DNSDisableCompression", json!(d.disable_compression)),
        ("DNSDomain", json!(d.domain)),
        ("DNSEnableTruncate", json!(d.enable_truncate)),
        ("DNSMaxStale", time(d.max_stale)),
        ("DNSNodeMetaTXT", json!(d.enable_additional_node_meta_txt)),
        ("DNSNodeTTL", time(d.node_ttl)),
        ("DNSOnlyPassing", json!(d.only_passing)),
        ("DNSRecursorTimeout", time(d.recursor_timeout)),
        ("DNSRecursors", json!(d.recursors)),
        (
            "DNSSOA",
            json!({ "Expire": d.soa.expire, "Minttl": d.soa.min_ttl, "Refresh": d.soa.refresh, "Retry": d.soa.retry }),
        ),
        ("DNSServiceTTL", Value::Object(ttls)),
        ("DNSUDPAnswerLimit", json!(d.udp_answer_limit)),
        ("DNSUseCache", json!(d.use_cache)),
    ]
}

fn http(c: &Config) -> Shown {
    let h = &c.http;
    let l = &c.limits;
    vec![
        ("AllowWriteHTTPFrom", cidrs(&h.allow_write_http_from)),
        ("DefaultQueryTime", time(c.default_query_time)),
        ("DisableHTTPUnprintableCharFilter", json!(h.disable_unprintable_char_filter)),
        ("EnableAgentTLSForChecks", json!(c.tls.is_for_checks)),
        ("DiscoveryMaxStale", time(c.discovery_max_stale)),
        ("EnableUI", json!(c.ui.enabled)),
        ("HTTPBlockEndpoints", json!(h.block_endpoints)),
        ("HTTPMaxConnsPerClient", json!(l.http_max_conns_per_client)),
        ("HTTPResponseHeaders", json!(h.response_headers)),
        ("HTTPSHandshakeTimeout", time(l.https_handshake_timeout)),
        ("HTTPUseCache", json!(h.use_cache)),
        ("KVMaxValueSize", json!(l.kv_max_value_size)),
        ("MaxQueryTime", time(c.max_query_time)),
        ("RPCHandshakeTimeout", time(l.rpc_handshake_timeout)),
        ("RPCMaxBurst", json!(l.rpc_max_burst)),
        ("RPCMaxConnsPerClient", json!(l.rpc_max_conns_per_client)),
        ("RPCRateLimit", l.rpc_rate.map_or(json!(-1), |rate| json!(rate))),
        ("SessionTTLMin", time(c.session_ttl_min)),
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

/// Returns the keys and blocks of `DebugConfig` that Consul added after release 1.8.7.
fn later(c: &Config) -> Shown {
    let limits = &c.limits;
    let mut resolver = access_control(c);
    resolver.retain(|(key, _)| !key.starts_with("ACLEnable") && *key != "ACLDatacenter");
    resolver.extend([("Datacenter", json!(c.datacenter)), ("NodeName", json!(c.node_name))]);
    let tls = vec![
        ("AutoTLS", json!(c.tls.auto_encrypt.tls)),
        ("Domain", json!(c.dns.domain)),
        ("EnableAgentTLSForChecks", json!(c.tls.is_for_checks)),
        ("GRPC", tls_interface(&c.tls.grpc.clone().unwrap_or_default())),
        ("HTTPS", tls_interface(&c.tls.https)),
        ("InternalRPC", tls_interface(&c.tls.rpc)),
    ];
    let cache = vec![
        ("EntryFetchMaxBurst", json!(limits.cache_fetch_max_burst)),
        ("EntryFetchRate", json!(limits.cache_fetch_rate.unwrap_or(f64::MAX))),
    ];
    let ui = vec![("ContentPath", json!(c.ui.content_path)), ("Enabled", json!(c.ui.enabled))];
    vec![
        ("ACLResolverSettings", Value::from_iter(resolver)),
        ("AdvertiseReconnectTimeout", time(c.advertise_reconnect_timeout)),
        ("AutoReloadConfig", json!(c.auto_reload)),
        ("Cache", Value::from_iter(cache)),
        ("DNSRecursorStrategy", json!(if c.dns.has_random_recursors { "random" } else { "sequential" })),
        ("GRPCTLSAddrs", json!(at("tcp", &c.listen.grpc_tls))),
        ("HTTPMaxHeaderBytes", json!(c.http.limits.max_header_bytes)),
        ("RPCClientTimeout", time(limits.rpc_client_timeout.unwrap_or_default())),
        ("RPCConfig", json!({"EnableStreaming": c.server && c.enable_streaming})),
        ("ServerRejoinAgeMax", time(c.server_rejoin_age_max)),
        ("TLS", Value::from_iter(tls)),
        ("UIConfig", Value::from_iter(ui)),
        ("UseStreamingBackend", json!(c.use_streaming_backend)),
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
        ("VerifyIncoming", json!(interface.verify_incoming)),
        ("VerifyOutgoing", json!(interface.verify_outgoing)),
        ("VerifyServerHostname", json!(interface.verify_server_hostname)),
    ])
}

/// Keys of the object `Telemetry`.
fn telemetry(c: &Config) -> Shown {
    let t = &c.telemetry;
    vec![
        ("AllowedPrefixes", json!(t.allowed_prefixes)),
        ("BlockedPrefixes", json!(t.blocked_prefixes)),
        ("DisableHostname", json!(t.disable_hostname)),
        ("DogstatsdAddr", json!(t.dogstatsd_addr)),
        ("DogstatsdTags", json!(t.dogstatsd_tags)),
        ("EnableHostMetrics", json!(t.enable_host_metrics)),
        ("FilterDefault", json!(t.filter_default)),
        ("MetricsPrefix", json!(t.metrics_prefix)),
        ("StatsdAddr", json!(t.statsd_address)),
        ("StatsiteAddr", json!(t.statsite_address)),
    ]
}

fn process(c: &Config) -> Shown {
    let log = &c.log;
    let checks = &c.checks;
    vec![
        ("CheckOutputMaxSize", json!(checks.output_max_size)),
        ("CheckUpdateInterval", time(checks.update_interval)),
        ("DisableAnonymousSignature", json!(c.disable_anonymous_signature)),
        ("DisableRemoteExec", json!(c.disable_remote_exec)),
        ("DisableUpdateCheck", json!(c.disable_update_check)),
        ("DiscardCheckOutput", json!(checks.discard_output)),
        ("EnableDebug", json!(c.enable_debug)),
        ("EnableLocalScriptChecks", json!(checks.enable_local_script)),
        ("EnableRemoteScriptChecks", json!(checks.enable_script)),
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

    #[test]
    fn keys_and_types_are_those_of_consul() {
        let consul: Map<String, Value> = serde_json::from_str(include_str!("debug_config.json")).expect("an object");
        let shown = debug_config(&Config::for_tests("a"), "id", "1.8.7");
        let shown = shown.as_object().expect("an object");
        assert_eq!(shown.keys().collect::<Vec<_>>(), consul.keys().collect::<Vec<_>>());
        for (key, value) in shown {
            let kind = |v: &Value| std::mem::discriminant(v);
            assert_eq!(kind(value), kind(&consul[key]), "{key}");
        }
    }
}
