//! Builds the [`Config`] from the merged settings, or reports every problem with them.
//!
//! Called by `load`. Each value is checked where it is read; `validate` checks how several values fit together.

use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};

use agent_store::command::VALUE_BYTES_MAX;
use serde_json::Value;
use shared_api::service_options::Locality;
use shared_go::unmarshal::is_zero;

use super::errors::Problem;
use super::join_target::without_secrets;
use super::key::{Kind, Support};
use super::settings::Settings;
use super::table::{INTERNAL, KEYS};
use super::values::Values;
use super::*;

/// Stands in for an address that was refused; such a configuration is never used.
const PLACEHOLDER: IpAddr = IpAddr::V4(Ipv4Addr::LOCALHOST);
/// The upper limit of `gossip_nodes`. No pool has more members, and gossip reserves memory for the configured number.
const GOSSIP_NODES_MAX: u32 = 1 << 17;

/// Returns the configuration, everything that is wrong with it, and notices for the log.
pub(super) fn build(settings: &Settings, dev: bool, host: &Host) -> (Config, Vec<Problem>, Vec<Notice>) {
    let mut values = Values::new(settings, host, dev);
    let mut config = config(&mut values);
    (config.services, config.node_checks) = super::definition_parser::parse(&mut values, &config.checks);
    check_unused_keys(&mut values);
    config.encrypt = encryption_key(&mut values);
    super::validate::check(&mut values, &mut config);
    refuse_unsupported_keys(&mut values);
    warn_of_watches(&mut values, &config.watches);
    let truncated = settings.truncated.iter().map(|place| format!("{place}: the fraction is dropped, give an integer"));
    values.notices.extend(truncated.map(|text| Notice { is_warning: true, text }));
    (config, values.problems, values.notices)
}

/// Reads the configuration except for services, checks and the gossip key. Problems are reported in the order of these
/// fields.
fn config(v: &mut Values<'_>) -> Config {
    let server = v.bool("server");
    let datacenter = v.text("datacenter").to_lowercase();
    let node_id = node_id(v);
    let ports = ports(v);
    let addresses = Addresses::read(v);
    Config {
        dev: v.is_dev,
        server,
        node_name: node_name(v),
        node_id,
        primary_datacenter: primary_datacenter(v).unwrap_or_else(|| datacenter.clone()),
        datacenter,
        data_dir: v.path("data_dir"),
        disable_host_node_id: v.bool("disable_host_node_id"),
        pid_file: v.path("pid_file"),
        auto_reload: v.bool("auto_reload_config"),
        node_meta: v.map("node_meta"),
        locality: locality(v),
        translate_wan_addrs: v.bool("translate_wan_addrs"),
        listen: listen(v, &ports, &addresses),
        unix_sockets: unix_sockets(v),
        tagged_addresses: tagged_addresses(v, &addresses),
        ports,
        bind_addr: addresses.bind,
        advertise_addr: addresses.advertise,
        advertise_addr_wan: addresses.advertise_wan,
        client_addrs: addresses.client,
        join_lan: join(v, ""),
        join_wan: join(v, "_wan"),
        rejoin_after_leave: v.bool("rejoin_after_leave"),
        reconnect_timeout_lan: v.duration("reconnect_timeout"),
        reconnect_timeout_wan: v.duration("reconnect_timeout_wan"),
        advertise_reconnect_timeout: advertise_reconnect_timeout(v),
        server_rejoin_age_max: v.duration("server_rejoin_age_max"),
        connect_enabled: v.bool("connect.enabled"),
        authority: super::tls::authority(v),
        gossip_lan: gossip(v, "gossip_lan"),
        gossip_wan: gossip(v, "gossip_wan"),
        protocol: protocol(v),
        disable_keyring_file: v.bool("disable_keyring_file"),
        disable_coordinates: v.bool("disable_coordinates"),
        leave_on_terminate: v.bool_if_set("leave_on_terminate").unwrap_or(!server),
        skip_leave_on_interrupt: v.bool_if_set("skip_leave_on_interrupt"),
        bootstrap: v.bool("bootstrap"),
        bootstrap_expect: v.count("bootstrap_expect"),
        bootstrap_snapshot: v.path("bootstrap_snapshot"),
        backup: backup::read(v),
        acl: acl::read(v),
        performance: performance(v),
        raft: raft(v),
        autopilot: autopilot(v),
        dns: dns(v),
        http: http(v),
        limits: limits(v),
        tls: super::tls::tls(v),
        ui: ui(v),
        default_query_time: v.duration("default_query_time"),
        max_query_time: v.duration("max_query_time"),
        session_ttl_min: v.duration("session_ttl_min"),
        discovery_max_stale: v.duration("discovery_max_stale"),
        use_streaming_backend: v.bool("use_streaming_backend"),
        enable_streaming: v.bool("rpc.enable_streaming"),
        log: log(v),
        audit: super::audit::read(v),
        telemetry: super::telemetry::read(v),
        checks: checks(v),
        services: Vec::new(),
        node_checks: Vec::new(),
        watches: v.list("watches"),
        disable_remote_exec: v.bool("disable_remote_exec"),
        encrypt_verify_incoming: v.bool("encrypt_verify_incoming"),
        encrypt_verify_outgoing: v.bool("encrypt_verify_outgoing"),
        encrypt: None,
        shown_keys: ShownKeys::read(v),
    }
}

fn advertise_reconnect_timeout(v: &mut Values<'_>) -> Duration {
    let key = "advertise_reconnect_timeout";
    let timeout = v.duration(key);
    if v.bool("server") && !timeout.is_zero() {
        v.refuse(key, format!("{key} can only be used on a client"));
    }
    timeout
}

fn unix_sockets(v: &Values<'_>) -> UnixSockets {
    let [user, group, mode] = ["user", "group", "mode"].map(|name| v.text(&format!("unix_sockets.{name}")));
    UnixSockets { user, group, mode }
}

/// Logs the warnings of the watch definitions. Their errors are reported only when the watches start, as in Consul.
fn warn_of_watches(v: &mut Values<'_>, watches: &[Value]) {
    for (index, watch) in watches.iter().enumerate() {
        for warning in crate::watch::parse(watch).into_iter().flat_map(|parsed| parsed.warnings) {
            v.warn_entry("watches", index, &warning.to_string());
        }
    }
}

/// Whether the block, or any block nested in it, has a key `enabled` that is switched on.
fn has_enabled(block: &Value) -> bool {
    let is_on = |(name, value): (&String, &Value)| {
        if name.eq_ignore_ascii_case("enabled") { !is_zero(value) } else { has_enabled(value) }
    };
    match block {
        Value::Object(map) => map.iter().any(is_on),
        Value::Array(list) => list.iter().any(has_enabled),
        _ => false,
    }
}

/// Refuses keys of features that are not implemented, unless they are switched off.
fn refuse_unsupported_keys(v: &mut Values<'_>) {
    for (key, setting) in v.settings.keys() {
        let Support::Refused(why) = key.support else { continue };
        if is_zero(&setting.value) || v.problems.iter().any(|problem| problem.key == key.path) {
            continue;
        }
        let text = match key.path {
            "auto_config" if !has_enabled(&setting.value) => {
                v.warn_secret(key.path, &format!("has no effect: {why}"));
                continue;
            }
            "segment" | "segments" => why.to_owned(),
            path => format!("{path} is not supported: {why}"),
        };
        v.refuse_secret(key.path, text);
    }
}

/// Checks that all durations parse, including those of keys that have no effect here, because Consul refuses invalid
/// ones too. The internal keys whose values Consul overwrites are not checked.
fn check_unused_keys(v: &mut Values<'_>) {
    for key in KEYS.iter().filter(|key| key.kind == Kind::Duration && key.support != Support::Unneeded(INTERNAL)) {
        if !v.problems.iter().any(|problem| problem.key == key.path) {
            v.duration(key.path);
        }
    }
}

/// The primary datacenter, which may be set under its old name.
fn primary_datacenter(v: &Values<'_>) -> Option<String> {
    let name = v.text_if_filled("primary_datacenter").or_else(|| v.text_if_filled("acl_datacenter"));
    name.map(|name| name.to_lowercase())
}

fn node_name(v: &Values<'_>) -> String {
    v.text_if_filled("node_name").map_or_else(|| v.host.hostname.clone(), |name| name.trim().to_owned())
}

/// The configured node ID. Errors have the texts of Go's `uuid` and `hex` packages.
fn node_id(v: &mut Values<'_>) -> Option<uuid::Uuid> {
    let text = v.text_if_filled("node_id")?;
    let id = text.to_lowercase().parse().ok();
    if id.is_none() || text.len() != 36 {
        let has_dashes = [8, 13, 18, 23].iter().all(|at| text.as_bytes().get(*at) == Some(&b'-'));
        let reason = match text.chars().find(|c| !c.is_ascii_hexdigit() && *c != '-') {
            _ if text.len() != 36 => "uuid string is wrong length".to_owned(),
            Some(c) if has_dashes => format!("encoding/hex: invalid byte: U+{:04X} '{c}'", c as u32),
            _ => "uuid is improperly formatted".to_owned(),
        };
        v.refuse("node_id", format!("failed to setup node ID: specified NodeID is invalid: {reason}"));
    }
    id
}

fn ports(v: &mut Values<'_>) -> Ports {
    Ports {
        dns: v.port("ports.dns"),
        dns_tls: v.port("ports.dns_tls"),
        dns_https: v.port("ports.dns_https"),
        http: v.port("ports.http"),
        https: v.port("ports.https"),
        grpc: grpc::port(v, "ports.grpc"),
        grpc_tls: grpc::port(v, "ports.grpc_tls"),
        server: required_port(v, "ports.server"),
        serf_lan: required_port(v, "ports.serf_lan"),
        serf_wan: v.port("ports.serf_wan"),
    }
}

fn required_port(v: &mut Values<'_>, key: &str) -> u16 {
    v.port(key).unwrap_or_else(|| {
        // A required port cannot be disabled. Consul 1.8.7 panics in that case, and 1.21 refuses it too.
        let default = v.default_text(key);
        v.refuse_listed(key, format!("{key} cannot be disabled: give a port above 0, such as {default}"));
        default.parse().unwrap_or_default()
    })
}

struct Addresses {
    bind: IpAddr,
    advertise: IpAddr,
    advertise_wan: IpAddr,
    client: Vec<IpAddr>,
    /// Whether the operator has named no address, so that the agent has chosen the one to advertise.
    is_chosen: bool,
}

impl Addresses {
    fn read(v: &mut Values<'_>) -> Self {
        let bind = bind_addr(v).unwrap_or(PLACEHOLDER);
        let given = v.address("advertise_addr");
        let is_chosen = given.is_none() && bind.is_unspecified() && !v.is_set("bind_addr");
        let advertise = match given {
            Some(addr) if addr.is_unspecified() => {
                v.refuse("advertise_addr", "Advertise address cannot be 0.0.0.0, :: or [::]");
                addr
            }
            Some(addr) => addr,
            None if bind.is_unspecified() && v.problems.iter().all(|p| p.key != "advertise_addr") => {
                addresses::detect_advertised(bind, v.host).unwrap_or_else(|error| {
                    let found = error.candidates();
                    v.refuse_with_reason("bind_addr", error.to_string(), &found);
                    PLACEHOLDER
                })
            }
            None => bind,
        };
        let advertise_wan = v.address("advertise_addr_wan");
        if advertise_wan.is_some_and(|addr| addr.is_unspecified()) {
            v.refuse("advertise_addr_wan", "Advertise WAN address cannot be 0.0.0.0, :: or [::]");
        }
        let client = v.addresses("client_addr").unwrap_or_default();
        Self { bind, advertise, advertise_wan: advertise_wan.unwrap_or(advertise), client, is_chosen }
    }

    /// Returns the addresses of a port between agents. Unless the operator has named an address, or `may_be_public`,
    /// these are the chosen address and the other private ones that the host has now, so that no public address opens
    /// the port, not even one that the host gets later.
    fn bind(&self, port: u16, may_be_public: bool, host: &Host) -> Bind {
        if !self.is_chosen || may_be_public {
            return Bind::only(self.bind, port);
        }
        let others = addresses::private(host).filter(|addr| *addr != self.advertise).collect();
        Bind { address: SocketAddr::new(self.advertise, port), others }
    }
}

/// Reads `bind_addr`. Consul's error text calls an invalid address empty, so a second line gives the real reason.
fn bind_addr(v: &mut Values<'_>) -> Option<IpAddr> {
    let text = v.text("bind_addr");
    if text.starts_with("unix:") || text.starts_with('/') {
        v.refuse("bind_addr", "bind_addr cannot be a unix socket");
        return None;
    }
    let parsed = addresses::words(&text, v.host)
        .and_then(|words| words.iter().map(|word| addresses::parse_ip(word)).collect::<Result<Vec<_>, _>>());
    let reason = match parsed.as_deref() {
        Ok([addr]) => return Some(*addr),
        Ok([]) if text.contains("{{") => "the template finds no address on this host".to_owned(),
        Ok([]) => String::new(),
        Ok(several) => {
            let several: Vec<_> = several.iter().map(IpAddr::to_string).collect();
            let text =
                "bind_addr cannot contain multiple addresses. Use 'addresses.{dns,http,https}' instead.".to_owned();
            v.refuse_with_reason("bind_addr", text, &format!("found {}", several.join(", ")));
            return None;
        }
        Err(error) => error.to_string(),
    };
    v.refuse_with_reason("bind_addr", "bind_addr cannot be empty", &reason);
    None
}

fn listen(v: &mut Values<'_>, ports: &Ports, addresses: &Addresses) -> Listen {
    let at = |addrs: &[IpAddr], port: Option<u16>| -> Vec<SocketAddr> {
        port.map_or(Vec::new(), |port| addrs.iter().map(|addr| SocketAddr::new(*addr, port)).collect())
    };
    let http_sockets = v.unix_sockets("addresses.http");
    let https_sockets = v.unix_sockets("addresses.https");
    let mut or_client =
        |key| v.addresses(key).filter(|all| !all.is_empty()).unwrap_or_else(|| addresses.client.clone());
    let dns = or_client("addresses.dns");
    let dns_tls = or_client("addresses.dns_tls");
    let dns_https = or_client("addresses.dns_https");
    let mut beside_sockets = |key, sockets: &[PathBuf]| match v.addresses(key) {
        Some(all) if !all.is_empty() || !sockets.is_empty() => all,
        _ => addresses.client.clone(),
    };
    let https = beside_sockets("addresses.https", &https_sockets);
    let http = beside_sockets("addresses.http", &http_sockets);
    let grpc = grpc::addresses(v, "addresses.grpc", ports.grpc, &addresses.client);
    let grpc_tls = grpc::addresses(v, "addresses.grpc_tls", ports.grpc_tls, &addresses.client);
    // A gossip key protects only the gossip ports, and only once plain messages are refused.
    let needs_key = v.text_if_filled("encrypt").is_some() && v.bool("encrypt_verify_incoming");
    // Other datacenters reach WAN gossip and server RPC at the WAN address, which NAT may map to any local one.
    let has_wan_address = ports.serf_wan.is_some() && addresses.advertise_wan != addresses.advertise;
    let lan = v.address("serf_lan");
    let wan = v.address("serf_wan");
    let gossip = |given: Option<IpAddr>, port, may_be_public| match given {
        Some(addr) => Bind::only(addr, port),
        None => addresses.bind(port, may_be_public, v.host),
    };
    Listen {
        dns: at(&dns, ports.dns),
        dns_tls: at(&dns_tls, ports.dns_tls),
        dns_https: at(&dns_https, ports.dns_https),
        http: at(&http, ports.http),
        // Consul: disabling the HTTP port disables its Unix sockets too.
        http_sockets: if ports.http.is_some() { http_sockets } else { Vec::new() },
        https: at(&https, ports.https),
        https_sockets: if ports.https.is_some() { https_sockets } else { Vec::new() },
        grpc: at(&grpc, ports.grpc),
        grpc_tls: at(&grpc_tls, ports.grpc_tls),
        rpc_bind: addresses.bind(ports.server, has_wan_address, v.host),
        rpc_advertise: SocketAddr::new(addresses.advertise, ports.server),
        serf_lan_bind: gossip(lan, ports.serf_lan, needs_key),
        serf_lan_advertise: SocketAddr::new(addresses.advertise, ports.serf_lan),
        serf_wan_bind: ports.serf_wan.map(|port| gossip(wan, port, needs_key || has_wan_address)),
        serf_wan_advertise: ports.serf_wan.map(|port| SocketAddr::new(addresses.advertise_wan, port)),
    }
}

/// Returns the node's tagged addresses. As in Consul, the advertised addresses overwrite configured entries with the
/// same tag, such as `lan` or `wan_ipv4`.
fn tagged_addresses(v: &mut Values<'_>, addresses: &Addresses) -> BTreeMap<String, String> {
    let mut tagged = v.map("tagged_addresses");
    let family = |addr: IpAddr| if addr.is_ipv4() { "ipv4" } else { "ipv6" };
    for (pool, addr) in [("lan", addresses.advertise), ("wan", addresses.advertise_wan)] {
        tagged.insert(pool.to_owned(), addr.to_string());
        tagged.insert(format!("{pool}_{}", family(addr)), addr.to_string());
    }
    let keys = [
        ("advertise_addr_ipv4", "lan_ipv4"),
        ("advertise_addr_ipv6", "lan_ipv6"),
        ("advertise_addr_wan_ipv4", "wan_ipv4"),
        ("advertise_addr_wan_ipv6", "wan_ipv6"),
    ];
    for (key, tag) in keys {
        let Some(addr) = v.address(key) else { continue };
        if !key.ends_with(family(addr)) {
            let (_, wanted) = key.rsplit_once('_').unwrap_or_default();
            v.refuse(key, format!("{key} must be an {wanted} address"));
        }
        tagged.insert(tag.to_owned(), addr.to_string());
    }
    tagged
}

/// Reads the join settings of one gossip pool. `suffix` is the end of that pool's keys, and is empty for the LAN pool.
fn join(v: &mut Values<'_>, suffix: &str) -> Join {
    let key = |name: &str| format!("{name}{suffix}");
    // A server that elects itself needs every join entry to be valid: with one left out, it would found a second
    // cluster after losing its data.
    let needs_all = suffix.is_empty() && (v.bool("bootstrap") || v.int("bootstrap_expect") == 1);
    let mut retry = Vec::new();
    for key in ["retry_join", "start_join"].map(key) {
        for text in v.hosts(&key).iter().filter(|text| !text.is_empty()) {
            match JoinTarget::parse(text) {
                Ok(target) => {
                    for reason in target.ignored_arguments() {
                        v.warn_secret(
                            &key,
                            &format!("an argument of {:?} is ignored: {reason}", without_secrets(text)),
                        );
                    }
                    retry.push(target);
                }
                Err(error) if needs_all => {
                    v.refuse(&key, format!("{key} cannot be {:?}: {error}", without_secrets(text)))
                }
                // Consul: an invalid entry is only a warning, since the other entries, or the members from before a
                // restart, may find the pool.
                Err(error) => v.warn_secret(&key, &format!("{:?} is left out: {error}", without_secrets(text))),
            }
        }
    }
    Join {
        retry,
        retry_interval: v.duration(&key("retry_interval")),
        // As in Consul, a negative `retry_max` means no limit, like 0.
        retry_max: u32::try_from(v.int(&key("retry_max"))).unwrap_or(0),
        allowed: v.member_networks(if suffix.is_empty() { "serf_lan_allowed_cidrs" } else { "serf_wan_allowed_cidrs" }),
    }
}

fn protocol(v: &mut Values<'_>) -> u8 {
    match v.int("protocol") {
        // Consul: a protocol version of 0 or less means the default.
        ..=0 | 2 => 2,
        3 => 3,
        other => {
            let direction = if other < 2 { "low" } else { "high" };
            v.refuse("protocol", format!("Protocol version '{other}' too {direction}. Must be in range: [2, 3]"));
            2
        }
    }
}

fn gossip(v: &mut Values<'_>, pool: &str) -> Gossip {
    let key = |name: &str| format!("{pool}.{name}");
    let mut duration = |name: &str| {
        let duration = v.duration(&key(name));
        if !duration.is_zero() {
            return duration;
        }
        v.warn(&key(name), "it must be greater than zero, the default is used");
        v.default_duration(&key(name))
    };
    let gossip_interval = duration("gossip_interval");
    let probe_interval = duration("probe_interval");
    let probe_timeout = duration("probe_timeout");
    let mut count = |name: &str| {
        if v.int(&key(name)) == 0 {
            v.warn(&key(name), "it must be greater than zero, the default is used");
        }
        v.count_or_default(&key(name))
    };
    Gossip {
        gossip_interval,
        gossip_nodes: u32::min(count("gossip_nodes"), GOSSIP_NODES_MAX),
        probe_interval,
        probe_timeout,
        retransmit_mult: count("retransmit_mult"),
        suspicion_mult: count("suspicion_mult"),
    }
}

fn value_size(v: &mut Values<'_>, key: &str) -> usize {
    let size: usize = v.count(key);
    if size > VALUE_BYTES_MAX {
        v.warn(
            key,
            &format!("the limit is {VALUE_BYTES_MAX} bytes (63 MiB), the most that servers send to each other"),
        );
    }
    size.min(VALUE_BYTES_MAX)
}

fn performance(v: &mut Values<'_>) -> Performance {
    let key = "performance.raft_multiplier";
    let raft_multiplier = v.int(key);
    if !(1..=10).contains(&raft_multiplier) {
        v.refuse(key, format!("{key} cannot be {raft_multiplier}. Must be between 1 and 10"));
    }
    Performance {
        raft_multiplier: u32::try_from(raft_multiplier).unwrap_or(1),
        leave_drain_time: v.duration("performance.leave_drain_time"),
        rpc_hold_timeout: v.duration("performance.rpc_hold_timeout"),
        grpc_keepalive_interval: grpc::keepalive(v, "performance.grpc_keepalive_interval"),
        grpc_keepalive_timeout: grpc::keepalive(v, "performance.grpc_keepalive_timeout"),
    }
}

fn raft(v: &mut Values<'_>) -> Raft {
    Raft {
        snapshot_interval: v.duration_or_default("raft_snapshot_interval"),
        protocol: v.count_or_default("raft_protocol"),
        snapshot_threshold: v.count_or_default("raft_snapshot_threshold"),
        trailing_logs: v.count_or_default("raft_trailing_logs"),
    }
}

fn autopilot(v: &mut Values<'_>) -> Autopilot {
    Autopilot {
        cleanup_dead_servers: v.bool("autopilot.cleanup_dead_servers"),
        last_contact_threshold: v.duration("autopilot.last_contact_threshold"),
        max_trailing_logs: v.count("autopilot.max_trailing_logs"),
        min_quorum: v.count("autopilot.min_quorum"),
        server_stabilization_time: v.duration("autopilot.server_stabilization_time"),
        disable_upgrade_migration: v.bool("autopilot.disable_upgrade_migration"),
        redundancy_zone_tag: v.text("autopilot.redundancy_zone_tag"),
        upgrade_version_tag: v.text("autopilot.upgrade_version_tag"),
    }
}

/// Consul: one text may hold several recursors, and duplicates are dropped.
fn recursors(v: &mut Values<'_>) -> Vec<String> {
    let mut unique = Vec::new();
    for recursor in v.hosts("recursors").iter().flat_map(|text| text.split_whitespace()) {
        if !unique.iter().any(|known| known == recursor) {
            unique.push(recursor.to_owned());
        }
    }
    unique
}

fn service_ttls(v: &mut Values<'_>) -> BTreeMap<String, Duration> {
    let mut ttls = BTreeMap::new();
    for (name, text) in v.map("dns_config.service_ttl") {
        match shared_go::duration::parse_signed(&text) {
            Ok(ttl) => {
                ttls.insert(name, ttl);
            }
            Err(error) => {
                let text = format!("dns_config.service_ttl[{name:?}]: invalid duration: {text:?}: {error}");
                v.refuse_listed("dns_config.service_ttl", text);
            }
        }
    }
    ttls
}

/// The domain in lower case with a final dot; None for the empty and the root domain.
fn absolute_domain(text: &str) -> Option<String> {
    let name = text.trim_matches('.').to_lowercase();
    (!name.is_empty()).then(|| format!("{name}."))
}

fn dns(v: &mut Values<'_>) -> Dns {
    Dns {
        service_ttl: service_ttls(v),
        domain: (absolute_domain(&v.text("domain")).or_else(|| absolute_domain(v.default_text("domain"))))
            .unwrap_or_default(),
        alt_domain: absolute_domain(&v.text("alt_domain")),
        recursors: recursors(v),
        recursor_timeout: v.duration("dns_config.recursor_timeout"),
        has_random_recursors: one_of(v, "dns_config.recursor_strategy", &["sequential", "random"]) == "random",
        allow_stale: v.bool("dns_config.allow_stale"),
        max_stale: v.duration("dns_config.max_stale"),
        a_record_limit: v.count("dns_config.a_record_limit"),
        udp_answer_limit: v.count("dns_config.udp_answer_limit"),
        node_ttl: v.duration("dns_config.node_ttl"),
        only_passing: v.bool("dns_config.only_passing"),
        disable_compression: v.bool("dns_config.disable_compression"),
        enable_truncate: v.bool("dns_config.enable_truncate"),
        enable_additional_node_meta_txt: v.bool("dns_config.enable_additional_node_meta_txt"),
        use_cache: v.bool("dns_config.use_cache"),
        cache_max_age: v.duration("dns_config.cache_max_age"),
        soa: Soa {
            refresh: v.count("dns_config.soa.refresh"),
            retry: v.count("dns_config.soa.retry"),
            expire: v.count("dns_config.soa.expire"),
            min_ttl: v.count("dns_config.soa.min_ttl"),
        },
    }
}

impl Default for Dns {
    fn default() -> Self {
        dns(&mut Values::new(&Settings::default(), &Host::default(), false))
    }
}

fn http(v: &mut Values<'_>) -> Http {
    Http {
        block_endpoints: v.texts("http_config.block_endpoints"),
        allowed_hosts: allowed_hosts(v),
        response_headers: v.map("http_config.response_headers"),
        allow_write_http_from: v.networks("http_config.allow_write_http_from"),
        use_cache: v.bool("http_config.use_cache"),
        limits: http_limits(v),
        disable_unprintable_char_filter: v.bool("disable_http_unprintable_char_filter"),
        disable_kv_key_validation: v.bool("disable_kv_key_validation"),
    }
}

fn allowed_hosts(v: &mut Values<'_>) -> Vec<String> {
    let key = "http_config.allowed_hosts";
    let is_label =
        |label: &str| !label.is_empty() && label.chars().all(|c| c.is_ascii_alphanumeric() || "-_".contains(c));
    let mut names = Vec::new();
    for text in v.texts(key) {
        let name = text.strip_suffix('.').unwrap_or(&text).to_ascii_lowercase();
        if !name.split('.').all(is_label) {
            v.refuse(key, format!("{key} cannot have {text:?}. Give a host name, without scheme, port or wildcard"));
        }
        names.push(name);
    }
    names
}

fn http_limits(v: &mut Values<'_>) -> HttpLimits {
    HttpLimits {
        max_header_bytes: v.count_or_default("http_config.max_header_bytes"),
        read_header_timeout: v.duration_or_default("http_config.read_header_timeout"),
        read_timeout: v.duration_or_default("http_config.read_timeout"),
        write_timeout: v.duration_if_positive("http_config.write_timeout"),
        idle_timeout: v.duration_or_default("http_config.idle_timeout"),
    }
}

impl Default for HttpLimits {
    fn default() -> Self {
        http_limits(&mut Values::new(&Settings::default(), &Host::default(), false))
    }
}

/// Reads a key that must have one of `values`. An empty text means the first of them.
fn one_of(v: &mut Values<'_>, key: &str, values: &[&'static str]) -> &'static str {
    let given = v.text(key);
    let found = values.iter().find(|value| given.is_empty() || **value == given);
    if found.is_none() {
        v.refuse(key, format!("{key} cannot be {given:?}. Must be one of: {}", values.join(", ")));
    }
    found.unwrap_or(&values[0])
}

fn request_limits(v: &mut Values<'_>) -> Option<RequestLimits> {
    let mode = one_of(v, "limits.request_limits.mode", &["disabled", "permissive", "enforcing"]);
    let rate = |name: &str| v.float_if_set(&format!("limits.request_limits.{name}")).filter(|rate| *rate >= 0.0);
    let read_rate = rate("read_rate");
    let write_rate = rate("write_rate");
    (mode != "disabled").then_some(RequestLimits { is_enforced: mode == "enforcing", read_rate, write_rate })
}

/// Reads the block `locality`. An empty region is tolerated, because HashiCorp's Helm chart writes one where it finds
/// none.
fn locality(v: &Values<'_>) -> Option<Locality> {
    let locality = Locality { region: v.text("locality.region"), zone: v.text("locality.zone") };
    (locality != Locality::default()).then_some(locality)
}

fn limits(v: &mut Values<'_>) -> Limits {
    let grpc_connections = "limits.grpc_max_conns_per_client";
    Limits {
        request_limits: request_limits(v),
        // In Consul a handshake timeout of 0 means no limit. Here it selects the default.
        rpc_handshake_timeout: v.duration_or_default("limits.rpc_handshake_timeout"),
        http_max_conns_per_client: v.limit("limits.http_max_conns_per_client"),
        https_handshake_timeout: v.duration("limits.https_handshake_timeout"),
        rpc_max_conns_per_client: v.limit("limits.rpc_max_conns_per_client"),
        grpc_max_conns_per_client: v.is_set(grpc_connections).then(|| v.limit(grpc_connections)),
        rpc_rate: v.float_if_set("limits.rpc_rate").filter(|rate| *rate >= 0.0),
        rpc_max_burst: v.limit("limits.rpc_max_burst"),
        rpc_client_timeout: v.duration_if_positive("limits.rpc_client_timeout"),
        cache_fetch_rate: v.float_if_set("cache.entry_fetch_rate").filter(|rate| *rate > 0.0),
        cache_fetch_max_burst: v.count_or_default("cache.entry_fetch_max_burst"),
        cache_max_bytes: Some(v.count("cache.max_bytes")).filter(|bytes| *bytes > 0),
        kv_max_value_size: value_size(v, "limits.kv_max_value_size"),
        txn_max_req_len: value_size(v, "limits.txn_max_req_len"),
    }
}

fn ui(v: &mut Values<'_>) -> Ui {
    Ui {
        enabled: v.bool_if_set("ui_config.enabled").unwrap_or_else(|| v.bool("ui")),
        content_path: ui_content_path(v),
        dir: v.path("ui_config.dir").or(v.path("ui_dir")),
    }
}

/// The path with a slash at both ends. Errors have Consul's texts.
fn ui_content_path(v: &mut Values<'_>) -> String {
    let key =
        if v.text_if_filled("ui_config.content_path").is_some() { "ui_config.content_path" } else { "ui_content_path" };
    let path = v.text_if_filled(key).unwrap_or_else(|| v.default_text(key).to_owned());
    let first = path.trim_start_matches('/').split('/').next().unwrap_or_default();
    let is_api_version = first.strip_prefix('v').is_some_and(|number| number.parse::<u64>().is_ok());
    if !path.chars().all(|c| c.is_ascii_alphanumeric() || "-_/".contains(c)) {
        let text = format!("ui-content-path can only contain alphanumeric, -, _, or /. received: {path}");
        v.refuse(key, text);
    } else if is_api_version {
        v.refuse(key, format!("ui-content-path cannot have 'v[0-9]'. received: {path}"));
    }
    match path.trim_matches('/') {
        "" => "/".to_owned(),
        path => format!("/{path}/"),
    }
}

fn log(v: &mut Values<'_>) -> Log {
    let given = v.text_if_filled("log_level").unwrap_or_else(|| v.default_text("log_level").to_owned());
    let mut level = given.to_uppercase();
    if level == "ERR" {
        level = "ERROR".to_owned();
    }
    if !matches!(level.as_str(), "TRACE" | "DEBUG" | "INFO" | "WARN" | "ERROR") {
        let valid = "Valid log levels are: [TRACE DEBUG INFO WARN ERR ERROR]";
        v.refuse("log_level", format!("Invalid log level: {given}. {valid}"));
    }
    let syslog = v.bool("enable_syslog");
    let facility = v.text_if_filled("syslog_facility").unwrap_or_else(|| v.default_text("syslog_facility").to_owned());
    let number = facility_number(&facility.to_uppercase());
    if syslog && number.is_none() {
        v.refuse("syslog_facility", format!("invalid syslog facility: {facility}"));
    }
    Log {
        level,
        json: v.bool("log_json"),
        file: v.path("log_file"),
        rotate_bytes: v.count_or_default("log_rotate_bytes"),
        rotate_duration: v.duration("log_rotate_duration"),
        rotate_max_files: v.int("log_rotate_max_files"),
        syslog,
        syslog_facility: (facility, number.unwrap_or_default()),
    }
}

/// The number of syslog's facility with this name.
fn facility_number(name: &str) -> Option<u8> {
    const NAMES: [&str; 12] =
        ["KERN", "USER", "MAIL", "DAEMON", "AUTH", "SYSLOG", "LPR", "NEWS", "UUCP", "CRON", "AUTHPRIV", "FTP"];
    let local = |name: &str| name.strip_prefix("LOCAL")?.parse().ok().filter(|number: &u8| *number < 8);
    let named = NAMES.iter().position(|one| *one == name).and_then(|at| u8::try_from(at).ok());
    named.or_else(|| local(name).map(|number| 16 + number))
}

pub(super) fn checks(v: &mut Values<'_>) -> Checks {
    let key = "check_output_max_size";
    let is_positive = v.int(key) > 0;
    if !is_positive {
        v.refuse(key, format!("{key} must be positive, to discard check output use the discard_check_output flag"));
    }
    Checks {
        update_interval: v.duration("check_update_interval"),
        output_max_size: if is_positive { v.count(key) } else { 0 },
        discard_output: v.bool("discard_check_output"),
        enable_script: v.bool("enable_script_checks"),
        enable_local_script: (v.bool_if_set("enable_local_script_checks"))
            .unwrap_or_else(|| v.bool("enable_script_checks")),
    }
}

fn encryption_key(v: &mut Values<'_>) -> Option<EncryptKey> {
    let text = v.text_if_filled("encrypt")?;
    let reason = match shared_go::base64::decode(text.as_bytes()) {
        Ok(key) if matches!(key.len(), 16 | 24 | 32) => return Some(EncryptKey(key)),
        Ok(_) => "key size must be 16, 24 or 32 bytes".to_owned(),
        Err(error) => error.to_string(),
    };
    v.refuse_secret("encrypt", format!("encrypt has invalid key: {reason}"));
    None
}
