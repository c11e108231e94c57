//! The banner that an agent prints on start, and the warnings at the start of its log.
//!
//! Both have the lines of Consul 1.8.7, and a few later ones. The agent prints them; `validate` prints the warnings
//! too.

use super::{Config, JoinTarget, Loaded};

/// A line of level WARN.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Warning {
    pub logger: &'static str,
    pub message: String,
    /// Whether the warning is routine: every start of a server has it, or it repeats another warning.
    pub is_routine: bool,
}

// The following warnings have the texts and links of Consul 1.8.7.
const SCRIPTS: &str = "using enable-script-checks without ACLs and without allow_write_http_from is DANGEROUS, \
                       use enable-local-script-checks instead, see \
                       https://www.hashicorp.com/blog/protecting-consul-from-rce-risk-in-specific-configurations/";
const EXPECTS_ONE: &str = "BootstrapExpect is set to 1; this is the same as Bootstrap mode.";
const BOOTSTRAP: &str = "bootstrap = true: do not enable unless necessary";
const EXPECTS: &str = "bootstrap_expect > 0";
const DEPLOYMENT_TABLE: &str = "https://www.consul.io/docs/internals/consensus.html#deployment-table";

const BOOTSTRAP_AMONG_SERVERS: &str = "bootstrap is set, and retry_join names other hosts: if they are servers, set \
                                       bootstrap_expect to their number instead, or this server forms a second \
                                       cluster when it loses its data while they are down";

/// The banner, with the empty line that separates it from the log.
pub fn banner(config: &Config, node_id: &str, version: &str) -> String {
    let port = |port: Option<u16>| port.map_or("-1".to_owned(), |port| port.to_string());
    let clients: Vec<String> = config.client_addrs.iter().map(ToString::to_string).collect();
    let segment = if config.server { "<all>" } else { "" };
    let ports = &config.ports;
    let rows = [
        ("Version", format!("'{version}'")),
        ("Node ID", format!("'{node_id}'")),
        ("Node name", format!("'{}'", config.node_name)),
        ("Datacenter", format!("'{}' (Segment: '{segment}')", config.datacenter)),
        ("Server", format!("{} (Bootstrap: {})", config.server, config.bootstrap)),
        (
            "Client Addr",
            format!(
                "[{}] (HTTP: {}, HTTPS: {}, gRPC: {}, gRPC-TLS: {}, DNS: {})",
                clients.join(" "),
                port(ports.http),
                port(ports.https),
                port(ports.grpc),
                port(ports.grpc_tls),
                port(ports.dns)
            ),
        ),
        ("Cluster Addr", format!("{} (LAN: {}, WAN: {})", config.advertise_addr, ports.serf_lan, port(ports.serf_wan))),
        (
            "Encrypt",
            format!(
                // The banner shows the TLS verification of port 8300, whichever keys have set it.
                "Gossip: {}, TLS-Outgoing: {}, TLS-Incoming: {}, Auto-Encrypt-TLS: {}",
                config.encrypt.is_some(),
                config.tls.rpc.verify_outgoing,
                config.tls.rpc.verify_incoming,
                config.tls.auto_encrypt.tls || config.tls.auto_encrypt.allow_tls
            ),
        ),
        ("ACL Enabled", config.acl.enabled.to_string()),
        ("ACL Default Policy", config.acl.default_policy.clone()),
    ];
    let rows: String = rows.iter().map(|(name, value)| format!("{name:>18}: {value}\n")).collect();
    format!("==> Starting Quorate agent...\n{rows}\n==> Log data will now stream in as it occurs:\n\n")
}

/// Warnings about a valid configuration.
pub fn messages(loaded: &Loaded) -> Vec<String> {
    let config = &loaded.config;
    let mut all = loaded.consul_warnings.clone();
    if loaded.expects_one {
        all.push(EXPECTS_ONE.to_owned());
    }
    let name = &config.node_name;
    if !name.bytes().all(|b| b.is_ascii_alphanumeric() || b == b'-') {
        all.push(format!(
            "Node name {name:?} will not be discoverable via DNS due to invalid characters. \
             Valid characters include all alpha-numerics and dashes."
        ));
    } else if name.len() > 63 {
        all.push(format!(
            "Node name {name:?} will not be discoverable via DNS due to it being too long. \
             Valid lengths are between 1 and 63 bytes."
        ));
    }
    if config.client_addrs.is_empty() {
        all.push("client_addr is empty: DNS, HTTP, HTTPS and gRPC listen only where addresses says".to_owned());
    }
    let datacenter = &config.datacenter;
    let is_dns_label =
        datacenter.len() <= 63 && !datacenter.contains('_') && datacenter.trim_matches('-') == datacenter;
    if !is_dns_label {
        all.push(format!("datacenter {datacenter:?} is no DNS label, so a CA may refuse it in X.509 certificates"));
    }
    let expect = config.bootstrap_expect;
    if expect == 2 {
        all.push(format!(
            "bootstrap_expect = 2: A cluster with 2 servers will provide no failure tolerance. See {DEPLOYMENT_TABLE}"
        ));
    } else if expect > 2 && expect.is_multiple_of(2) {
        all.push(format!(
            "bootstrap_expect is even number: A cluster with an even number of servers does not achieve \
             optimum fault tolerance. See {DEPLOYMENT_TABLE}"
        ));
    }
    if config.bootstrap {
        all.push(BOOTSTRAP.to_owned());
    }
    let own = config.listen.serf_lan_advertise;
    let is_other_host = |target: &JoinTarget| match target {
        JoinTarget::Address(text) => ![own.ip().to_string(), own.to_string(), name.clone()].contains(text),
        JoinTarget::Provider(_) => true,
    };
    if config.bootstrap && config.join_lan.retry.iter().any(is_other_host) {
        all.push(BOOTSTRAP_AMONG_SERVERS.to_owned());
    }
    if expect > 0 {
        all.push(format!("{EXPECTS}: expecting {expect} servers"));
    }
    if config.checks.enable_script && !config.acl.enabled && config.http.allow_write_http_from.is_empty() {
        all.push(SCRIPTS.to_owned());
    }
    all
}

/// The warnings with their loggers. Consul loads the configuration twice and logs each warning from both places.
pub fn warnings(loaded: &Loaded) -> Vec<Warning> {
    let messages = messages(loaded);
    let is_routine = |message: &str| {
        [EXPECTS_ONE, BOOTSTRAP, BOOTSTRAP_AMONG_SERVERS, EXPECTS].iter().any(|start| message.starts_with(start))
    };
    let first = messages.iter().map(|it| Warning { logger: "agent", message: it.clone(), is_routine: is_routine(it) });
    let again =
        messages.iter().map(|it| Warning { logger: "agent.auto_config", message: it.clone(), is_routine: true });
    first.chain(again).collect()
}
