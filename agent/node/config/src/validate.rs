//! Checks how the values of a configuration fit together. Errors have Consul's texts where Consul checks the same.
//!
//! `builder` calls [`check`] after it has read every value.

use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};

use super::Config;
use super::values::Values;

/// Consul's limits for the metadata of nodes and services.
const META_PAIRS_MAX: usize = 64;
const META_KEY_BYTES_MAX: usize = 128;
const META_VALUE_BYTES_MAX: usize = 512;

pub(super) fn check(v: &mut Values<'_>, config: &mut Config) {
    data_dir(v, config);
    super::tls::check_auto_encrypt(v, config);
    super::tls::complete(v, config);
    super::grpc::complete(v, config);
    bootstrap(v, config);
    names(v, config);
    address_conflicts(v, config);
    node_meta(v, config);
    let is_ui_on = [v.bool_if_set("ui"), v.bool_if_set("ui_config.enabled")].contains(&Some(true));
    if is_ui_on && config.ui.dir.is_some() {
        let first = "Both the ui and ui-dir flags were specified, please provide only one.";
        let second = "If trying to use your own web UI resources, use the ui-dir flag.";
        let key = if v.is_set("ui_config.dir") { "ui_config.dir" } else { "ui_dir" };
        v.refuse(key, format!("{first}\n{second}\nThe web UI is included in the binary so use ui to enable it"));
    }
    for recursor in config.dns.recursors.clone() {
        if recursor.starts_with("unix://") {
            v.refuse("recursors", format!("DNS Recursors cannot be unix sockets: {recursor}"));
        }
        let bare = recursor.trim_start_matches('[').trim_end_matches(']');
        if bare.parse::<IpAddr>().is_ok_and(|addr| addr.is_unspecified()) {
            v.refuse("recursors", "DNS recursor address cannot be 0.0.0.0, :: or [::]");
        }
    }
}

fn data_dir(v: &mut Values<'_>, config: &Config) {
    match &config.data_dir {
        None if !config.dev => {
            let next = "give -data-dir=DIR, or -dev to try an agent that keeps nothing on disk; -help explains more";
            v.refuse_with_reason("data_dir", "data_dir cannot be empty", next);
        }
        Some(dir) if super::files::is_other_than_directory(dir) => {
            let text = format!("data_dir {:?} is not a directory", dir.to_string_lossy());
            v.refuse("data_dir", text);
        }
        _ => {}
    }
}

fn bootstrap(v: &mut Values<'_>, config: &mut Config) {
    let expect = config.bootstrap_expect;
    if config.bootstrap && !config.server {
        v.refuse("bootstrap", "'bootstrap = true' requires 'server = true'");
    }
    if expect > 1 && config.dev {
        v.refuse("bootstrap_expect", "'bootstrap_expect > 0' not allowed in dev mode");
    } else if expect > 0 && !config.server {
        v.refuse("bootstrap_expect", "'bootstrap_expect > 0' requires 'server = true'");
    }
    if expect > 1 && config.bootstrap {
        v.refuse("bootstrap_expect", "'bootstrap_expect > 0' and 'bootstrap = true' are mutually exclusive");
    }
    if config.bootstrap_snapshot.is_some() && config.dev {
        v.refuse("bootstrap_snapshot", "'bootstrap_snapshot' not allowed in dev mode");
    } else if config.bootstrap_snapshot.is_some() && !config.server {
        v.refuse("bootstrap_snapshot", "'bootstrap_snapshot' requires 'server = true'");
    }
    if expect == 1 {
        config.bootstrap = true;
        config.bootstrap_expect = 0;
    }
}

fn is_datacenter_name(text: &str) -> bool {
    text.bytes().all(|b| b.is_ascii_lowercase() || b.is_ascii_digit() || b == b'-' || b == b'_')
}

fn names(v: &mut Values<'_>, config: &Config) {
    if config.datacenter.is_empty() {
        v.refuse("datacenter", "datacenter cannot be empty");
    } else if !is_datacenter_name(&config.datacenter) {
        v.refuse("datacenter", format!("datacenter cannot be {:?}. Please use only [a-z0-9-_]", config.datacenter));
    }
    let is_set = v.text_if_filled("primary_datacenter").or_else(|| v.text_if_filled("acl_datacenter")).is_some();
    if is_set && !is_datacenter_name(&config.primary_datacenter) {
        let text = format!("acl_datacenter cannot be {:?}. Please use only [a-z0-9-_]", config.primary_datacenter);
        v.refuse("primary_datacenter", text);
    }
    if config.node_name.is_empty() {
        v.refuse("node_name", "node_name cannot be empty");
    }
}

/// Refuses an address and port that two listeners share. The error names the listeners as Consul does.
fn address_conflicts(v: &mut Values<'_>, config: &Config) {
    let listen = &config.listen;
    let mut uses: Vec<(&str, &str, SocketAddr)> = Vec::new();
    uses.extend(listen.dns.iter().map(|addr| ("DNS", "ports.dns", *addr)));
    uses.extend(listen.dns_tls.iter().map(|addr| ("DNS over TLS", "ports.dns_tls", *addr)));
    uses.extend(listen.dns_https.iter().map(|addr| ("DNS over HTTPS", "ports.dns_https", *addr)));
    uses.extend(listen.http.iter().map(|addr| ("HTTP", "ports.http", *addr)));
    if config.tls.has_https_certificate() {
        uses.extend(listen.https.iter().map(|addr| ("HTTPS", "ports.https", *addr)));
    }
    uses.push(("RPC Advertise", "ports.server", listen.rpc_advertise));
    uses.push(("Serf Advertise LAN", "ports.serf_lan", listen.serf_lan_advertise));
    uses.extend(listen.serf_wan_advertise.map(|addr| ("Serf Advertise WAN", "ports.serf_wan", addr)));
    let mut taken: BTreeMap<SocketAddr, &str> = BTreeMap::new();
    for (name, key, addr) in uses {
        if let Some(other) = taken.insert(addr, name) {
            v.refuse(key, format!("{name} address {addr} already configured for {other}"));
        }
    }
}

fn node_meta(v: &mut Values<'_>, config: &Config) {
    if let Some(error) = metadata_error(&config.node_meta) {
        v.refuse("node_meta", format!("node_meta invalid: {error}"));
    }
}

/// Invalid metadata, with Consul's text.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum MetadataError {
    #[error("Node metadata cannot contain more than {META_PAIRS_MAX} key/value pairs")]
    TooManyPairs,
    #[error("Couldn't load metadata pair ('{key}', '{value}'): {cause}")]
    Pair { key: String, value: String, cause: PairError },
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum PairError {
    #[error("Key cannot be blank")]
    BlankKey,
    #[error("Key contains invalid characters")]
    InvalidKey,
    #[error("Key is too long (limit: {META_KEY_BYTES_MAX} characters)")]
    KeyTooLong,
    #[error("Key prefix 'consul-' is reserved for internal use")]
    ReservedKey,
    #[error("Value is too long (limit: {META_VALUE_BYTES_MAX} characters)")]
    ValueTooLong,
}

/// Why the metadata of a node or a service is invalid.
pub fn metadata_error(meta: &BTreeMap<String, String>) -> Option<MetadataError> {
    check_metadata(meta, false)
}

/// Like [`metadata_error`], for metadata to filter by, which may have the keys that Consul reserves.
pub fn metadata_filter_error(meta: &BTreeMap<String, String>) -> Option<MetadataError> {
    check_metadata(meta, true)
}

fn check_metadata(meta: &BTreeMap<String, String>, allows_reserved: bool) -> Option<MetadataError> {
    let pair_error = |key: &str, value: &str| {
        let is_plain = |b: u8| b.is_ascii_alphanumeric() || b == b'-' || b == b'_';
        if key.is_empty() {
            Some(PairError::BlankKey)
        } else if !key.bytes().all(is_plain) {
            Some(PairError::InvalidKey)
        } else if key.len() > META_KEY_BYTES_MAX {
            Some(PairError::KeyTooLong)
        } else if key.starts_with("consul-") && !allows_reserved {
            Some(PairError::ReservedKey)
        } else if value.len() > META_VALUE_BYTES_MAX {
            Some(PairError::ValueTooLong)
        } else {
            None
        }
    };
    if meta.len() > META_PAIRS_MAX {
        return Some(MetadataError::TooManyPairs);
    }
    let mut errors = meta.iter().filter_map(|(key, value)| Some((key, value, pair_error(key, value)?)));
    errors.next().map(|(key, value, cause)| MetadataError::Pair { key: key.clone(), value: value.clone(), cause })
}
