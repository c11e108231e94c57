//! The production set-up: ACLs deny by default, TLS verifies both sides, gossip has a key, and HTTP listens on
//! loopback. Consoles have a read-only token.

use std::net::TcpStream;
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::sync::Arc;

use console_client::headless::Target;
use console_ui::model::discovery::Discover;
use serde_json::{Value, json};
use shared_client::Settings;

use super::cluster::{Cluster, LIMIT};
use crate::support::Host;
use crate::support::within;
use crate::tls::succeeds;

pub(super) const MANAGEMENT_TOKEN: &str = "6f1d2a9e-0000-4000-8000-000000000001";
const AGENT_TOKEN: &str = "6f1d2a9e-0000-4000-8000-000000000002";
const READ_ONLY_TOKEN: &str = "6f1d2a9e-0000-4000-8000-000000000003";
const AGENT_RULES: &str = r#"node_prefix "" { policy = "write" } service_prefix "" { policy = "read" }"#;
const READ_ONLY_RULES: &str = r#"operator = "read" agent_prefix "" { policy = "read" }
    node_prefix "" { policy = "read" } service_prefix "" { policy = "read" }"#;
const CA: &str = "consul-agent-ca.pem";
const CLI_CERTIFICATE: &str = "fra-cli-consul-0.pem";
const CLI_KEY: &str = "fra-cli-consul-0-key.pem";
const LOOPBACK: &str = "127.0.0.1:8500";
const TUNNEL: &str = "127.0.0.1:18500";

/// Writes the certificates, `server.json` and `client.json`.
pub(super) fn configure(dir: &Path) {
    succeeds(dir, "tls ca create", &[]);
    for role in ["server", "client", "cli"] {
        succeeds(dir, &format!("tls cert create -{role} -dc fra"), &[]);
    }
    let gossip_key = succeeds(dir, "keygen", &[]);
    for role in ["server", "client"] {
        let tokens = json!({ "initial_management": MANAGEMENT_TOKEN, "agent": AGENT_TOKEN });
        let config = json!({
            "datacenter": "fra",
            "encrypt": gossip_key.trim(),
            "acl": { "enabled": true, "default_policy": "deny", "tokens": tokens },
            "ca_file": dir.join(CA),
            "cert_file": dir.join(format!("fra-{role}-consul-0.pem")),
            "key_file": dir.join(format!("fra-{role}-consul-0-key.pem")),
            "verify_incoming": true,
            "verify_outgoing": true,
            "verify_server_hostname": true,
            "addresses": { "https": "0.0.0.0" },
            "ports": { "https": 8501 },
        });
        std::fs::write(dir.join(format!("{role}.json")), config.to_string()).expect("a file of configuration");
    }
}

pub(super) fn issue_tokens(cluster: &Cluster) {
    let create = |line: &str, body: Value| {
        let answer = cluster.agents[0].ask(line, &body.to_string(), LIMIT).expect("an answer");
        assert_eq!(answer.status, 200, "{line}: {}", answer.body);
    };
    for (name, secret, rules) in [("agent", AGENT_TOKEN, AGENT_RULES), ("reader", READ_ONLY_TOKEN, READ_ONLY_RULES)] {
        create("PUT /v1/acl/policy", json!({ "Name": name, "Rules": rules }));
        create("PUT /v1/acl/token", json!({ "SecretID": secret, "Policies": [{ "Name": name }] }));
    }
}

/// Where a console runs, and what it connects to.
pub(super) struct ConsoleSetup {
    pub(super) name: &'static str,
    pub(super) host: Arc<Host>,
    pub(super) target: Target,
    _proxies: Vec<Proxy>,
}

impl ConsoleSetup {
    pub(super) fn client(cluster: &Cluster) -> Self {
        Self::one_address("at a client", &cluster.lan.hosts[cluster.servers().len()], LOOPBACK, Vec::new())
    }

    /// Connects through a load balancer that sends each request to the next server.
    pub(super) fn balancer(cluster: &Cluster) -> Self {
        let dir = cluster.dir.path();
        let identity = [CLI_CERTIFICATE, CLI_KEY].map(|name| std::fs::read(dir.join(name)).expect("a PEM file"));
        std::fs::write(dir.join("balancer.pem"), identity.concat()).expect("a file");
        let mut rules = vec!["mode http\nhttp-reuse always\nbalance roundrobin\noption redispatch 1".to_owned()];
        rules.extend(cluster.servers().iter().map(|server| {
            format!("server {} {}:8501 ssl ca-file {CA} crt balancer.pem", server.name, server.host.address)
        }));
        let address = format!("{}:8500", cluster.outside().address);
        let proxy = Proxy::start(dir, cluster.outside(), &address, &rules.join("\n"));
        Self::one_address("through a balancer", cluster.outside(), &address, vec![proxy])
    }

    /// Connects through a local port that leads to the loopback of server 0, as with `ssh -L`.
    pub(super) fn tunnel(cluster: &Cluster) -> Self {
        let dir = cluster.dir.path();
        let server = &cluster.agents[0].host;
        let far_end = format!("{}:2222", server.address);
        let ends = vec![
            Proxy::start(dir, server, &far_end, &format!("server agent {LOOPBACK}")),
            Proxy::start(dir, cluster.outside(), TUNNEL, &format!("server far {far_end}")),
        ];
        Self::one_address("through a tunnel", cluster.outside(), TUNNEL, ends)
    }

    /// Connects with a client certificate to the HTTPS addresses of the first `count` servers.
    pub(super) fn servers(cluster: &Cluster, name: &'static str, count: usize, discover: Discover) -> Self {
        let file = |name| Some(cluster.dir.path().join(name));
        let agents = cluster.servers()[..count].iter().map(|server| Settings {
            ca_file: file(CA),
            client_cert: file(CLI_CERTIFICATE),
            client_key: file(CLI_KEY),
            tls_server_name: Some("server.fra.consul".to_owned()),
            ..read_only(&format!("https://{}:8501", server.host.address))
        });
        let target = Target { agents: agents.collect(), discover };
        Self { name, host: Arc::clone(cluster.outside()), target, _proxies: Vec::new() }
    }

    fn one_address(name: &'static str, host: &Arc<Host>, address: &str, proxies: Vec<Proxy>) -> Self {
        let target = Target { agents: vec![read_only(address)], discover: Discover::WithoutToken };
        Self { name, host: Arc::clone(host), target, _proxies: proxies }
    }
}

fn read_only(address: &str) -> Settings {
    Settings { address: address.to_owned(), token: Some(READ_ONLY_TOKEN.to_owned()), ..Settings::default() }
}

/// A process of `haproxy` with one listener.
struct Proxy(Child);

impl Proxy {
    fn start(dir: &Path, host: &Host, address: &str, rules: &str) -> Self {
        let file = dir.join(format!("{address}.cfg"));
        let limits = "timeout connect 2s\ntimeout client 11m\ntimeout server 11m";
        let config = format!("global\nmaxconn 400\nlisten proxy\nbind {address}\n{limits}\n{rules}\n");
        std::fs::write(&file, config).expect("a file of configuration");
        let mut command = Command::new("haproxy");
        command.args(["-db", "-f"]).arg(file).current_dir(dir).stdin(Stdio::null());
        let proxy = Self(host.within(|| command.spawn()).expect("the program `haproxy`"));
        within(LIMIT, "the proxy listens", || host.within(|| TcpStream::connect(address).is_ok()), |listens| *listens);
        proxy
    }
}

impl Drop for Proxy {
    fn drop(&mut self) {
        // The error is ignored, because the proxy may have ended already.
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}
