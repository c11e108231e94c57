//! A simulated cluster that is set up as in production: ACLs deny by default, TLS verifies both sides, gossip has a
//! key, and HTTP listens on loopback.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;
use std::{fs, io};

use serde_json::{Value, json};
use tempfile::TempDir;

use crate::{Agent, Answer, Host, Lan, SHORT_INTERVALS, eventually, http_request_with, run_command, scratch};

const AGENT_TOKEN: &str = "6f1d2a9e-0000-4000-8000-000000000002";
const AGENT_RULES: &str = r#"node_prefix "" { policy = "write" } service_prefix "" { policy = "read" }"#;
const READ_ONLY_RULES: &str = r#"operator = "read" agent_prefix "" { policy = "read" }
    node_prefix "" { policy = "read" } service_prefix "" { policy = "read" }"#;
const ANSWER_MAX: Duration = Duration::from_secs(60);

/// The hosts and the secrets of the cluster. Its agents are apart, so that threads can send requests while a test stops
/// and starts them.
pub struct Production {
    /// The hosts of the servers, of the client agent, and of the operator.
    pub lan: Lan,
    /// The node IDs of the servers.
    pub ids: Vec<String>,
    dir: TempDir,
}

impl Production {
    /// The address of the HTTP API on each agent's own host. Other hosts reach HTTPS at port 8501.
    pub const HTTP: &str = "127.0.0.1:8500";
    pub const MANAGEMENT_TOKEN: &str = "6f1d2a9e-0000-4000-8000-000000000001";
    pub const READ_ONLY_TOKEN: &str = "6f1d2a9e-0000-4000-8000-000000000003";
    /// The name in the certificate of the servers.
    pub const SERVER_NAME: &str = "server.fra.consul";

    /// Starts the servers and then a client, and waits until all servers vote and the client knows the leader.
    pub fn start(servers: usize) -> (Self, Vec<Agent>) {
        let mut cluster = Self { lan: Lan::new(servers + 2), ids: Vec::new(), dir: scratch() };
        cluster.run("tls ca create");
        for role in ["server", "client", "cli"] {
            cluster.run(&format!("tls cert create -{role} -dc fra"));
        }
        let gossip_key = cluster.run("keygen");
        let agents = (0..=servers).map(|at| cluster.launch(at, servers, gossip_key.trim())).collect();
        let id = |at| cluster.succeed(at, "GET /v1/agent/self", "")["Config"]["NodeID"].as_str().map(str::to_owned);
        cluster.ids = (0..servers).map(|at| id(at).expect("a node ID")).collect();
        let voters = || {
            let configuration = cluster.succeed(0, "GET /v1/operator/raft/configuration", "");
            configuration["Servers"].as_array().into_iter().flatten().filter(|server| server["Voter"] == true).count()
        };
        eventually("all servers vote", voters, |voters| *voters == servers);
        cluster.issue_token("agent", AGENT_TOKEN, AGENT_RULES);
        cluster.issue_token("reader", Self::READ_ONLY_TOKEN, READ_ONLY_RULES);
        let leader = || cluster.succeed(servers, "GET /v1/status/leader", "");
        eventually("the client knows the leader", leader, |leader| leader != "");
        (cluster, agents)
    }

    /// Returns the position of the client agent.
    pub fn client(&self) -> usize {
        self.ids.len()
    }

    pub fn operator_host(&self) -> &Arc<Host> {
        &self.lan.hosts[self.client() + 1]
    }

    pub fn ca_file(&self) -> PathBuf {
        self.dir.path().join("consul-agent-ca.pem")
    }

    /// Returns the files of the certificate and of the key of a `server`, a `client` or the `cli`.
    pub fn identity(&self, role: &str) -> [PathBuf; 2] {
        ["", "-key"].map(|suffix| self.dir.path().join(format!("fra-{role}-consul-0{suffix}.pem")))
    }

    /// Sends a request with the management token to an agent, from its own host.
    pub fn ask(&self, at: usize, line: &str, body: &str, timeout: Duration) -> io::Result<Answer> {
        self.ask_as(Self::MANAGEMENT_TOKEN, at, line, body, timeout)
    }

    pub fn ask_as(&self, token: &str, at: usize, line: &str, body: &str, timeout: Duration) -> io::Result<Answer> {
        let header = format!("X-Consul-Token: {token}\r\n");
        self.lan.hosts[at].within(|| http_request_with(Self::HTTP, line, &header, body, timeout))
    }

    /// Repeats a request until it succeeds.
    #[track_caller]
    pub fn succeed(&self, at: usize, line: &str, body: &str) -> Value {
        let ask = || self.ask(at, line, body, ANSWER_MAX);
        eventually(line, ask, |answer| matches!(answer, Ok(Answer { status: 200, .. }))).expect("an answer").json()
    }

    fn run(&self, line: &str) -> String {
        let output = run_command(self.dir.path(), line.split(' '), &[]);
        assert!(output.status.success(), "{line}: {output:?}");
        String::from_utf8_lossy(&output.stdout).into_owned()
    }

    fn launch(&self, at: usize, servers: usize, gossip_key: &str) -> Agent {
        let is_server = at < servers;
        let name = format!("s{at}");
        let home = self.dir.path().join(&name);
        let [cert_file, key_file] = self.identity(if is_server { "server" } else { "client" });
        let tokens = json!({ "initial_management": Self::MANAGEMENT_TOKEN, "agent": AGENT_TOKEN });
        let config = json!({
            "node_name": name,
            "datacenter": "fra",
            "data_dir": home.join("data"),
            "server": is_server,
            "bootstrap_expect": if is_server { servers } else { 0 },
            "retry_join": Vec::from_iter(self.lan.hosts[..servers].iter().map(|host| &host.address)),
            "encrypt": gossip_key,
            "acl": { "enabled": true, "default_policy": "deny", "tokens": tokens },
            "ca_file": self.ca_file(),
            "cert_file": cert_file,
            "key_file": key_file,
            "verify_incoming": true,
            "verify_outgoing": true,
            "verify_server_hostname": true,
            "addresses": { "http": "127.0.0.1", "https": "0.0.0.0" },
            "ports": { "https": 8501 },
        });
        let host = &self.lan.hosts[at];
        Agent::launch_at(host.address.clone(), Some(host), &home, &[&write_config(&home, &config), SHORT_INTERVALS])
    }

    fn issue_token(&self, policy: &str, secret: &str, rules: &str) {
        self.succeed(0, "PUT /v1/acl/policy", &json!({ "Name": policy, "Rules": rules }).to_string());
        let token = json!({ "SecretID": secret, "Policies": [{ "Name": policy }] });
        self.succeed(0, "PUT /v1/acl/token", &token.to_string());
    }
}

/// Creates an agent's directory with its configuration, and returns the flag that loads the file.
fn write_config(home: &Path, config: &Value) -> String {
    let file = home.join("config.json");
    fs::create_dir(home).and_then(|()| fs::write(&file, config.to_string())).expect("a file of configuration");
    format!("-config-file={}", file.display())
}
