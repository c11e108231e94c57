//! The agents of a scenario, ours or Consul's, on loopback addresses. Their ACLs deny by default.

use std::collections::BTreeMap;
use std::fmt::Write;
use std::io;
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use agent_launcher::{Agent, Answer, eventually, http_request_with, own_address, scratch};
use rustix::process::Signal;
use serde_json::{Value, json};
use tempfile::TempDir;

use super::model::Time;
use super::scenario::{AUTHORS, CLIENTS, HIDDEN, Reader, Scenario};

pub(super) const MANAGEMENT_TOKEN: &str = "7a1d2a9e-0000-4000-8000-000000000001";
const LIMITED_TOKEN: &str = "7a1d2a9e-0000-4000-8000-000000000002";
const AUTHOR_TOKENS: [&str; 2] = ["7a1d2a9e-0000-4000-8000-000000000003", "7a1d2a9e-0000-4000-8000-000000000004"];
const ANSWER_MAX: Duration = Duration::from_secs(60);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Program {
    /// Simulated agents.
    Quorate,
    /// Real processes of `QUORATE_REAL_CONSUL`.
    Consul,
}

impl Program {
    /// The most milliseconds by which a console may learn of a change later than the catalog. It polls Consul, with
    /// pauses of up to 5 s.
    pub(super) fn lateness(self) -> Time {
        match self {
            Self::Quorate => 1_000,
            Self::Consul => 8_000,
        }
    }

    /// Whether the agents keep past events and conditions, and have our web UI.
    pub(super) fn is_ours(self) -> bool {
        self == Self::Quorate
    }
}

pub(super) struct Site {
    pub(super) program: Program,
    hosts: BTreeMap<String, Host>,
    /// The agent that consoles, verbs and the browser ask.
    pub(super) asked: String,
    pub(super) directory: TempDir,
}

struct Host {
    address: String,
    process: Process,
}

enum Process {
    Quorate(Agent),
    Consul(Command, Child),
}

impl Drop for Process {
    fn drop(&mut self) {
        if let Self::Consul(_, child) = self {
            // The errors are ignored, because the process may have ended already.
            drop(child.kill().and_then(|()| child.wait()));
        }
    }
}

impl Site {
    pub(super) fn start(program: Program, scenario: &Scenario) -> Self {
        let directory = scratch();
        let names: Vec<&str> = scenario.servers.iter().map(String::as_str).chain(CLIENTS).collect();
        let addresses: Vec<String> = names.iter().map(|_| own_address()).collect();
        let servers = &addresses[..scenario.servers.len()];
        let mut hosts = BTreeMap::new();
        for (name, address) in names.into_iter().zip(&addresses) {
            let home = directory.path().join(name);
            std::fs::create_dir(&home).expect("a directory");
            let expect = if servers.contains(address) { servers.len() } else { 0 };
            let config = format!(
                r#"-hcl=node_name = {name:?} data_dir = {data:?} retry_join = {servers:?} retry_interval = "1s"
                server = {is_server} bootstrap_expect = {expect} ui = true disable_update_check = true
                acl {{ enabled = true default_policy = "deny"
                       tokens {{ master = {MANAGEMENT_TOKEN:?} agent = {MANAGEMENT_TOKEN:?} }} }}"#,
                data = home.join("data"),
                is_server = expect > 0,
            );
            let process = launch(program, address, &home, &config);
            hosts.insert(name.to_owned(), Host { address: address.clone(), process });
        }
        let site = Self { program, hosts, asked: scenario.asked.clone(), directory };
        site.wait_until_formed(servers.len());
        site.issue_tokens();
        site
    }

    /// The names and addresses of the agents.
    pub(super) fn agents(&self) -> impl Iterator<Item = (&str, &str)> {
        self.hosts.iter().map(|(name, host)| (name.as_str(), host.address.as_str()))
    }

    pub(super) fn has_agent(&self, node: &str) -> bool {
        self.hosts.contains_key(node)
    }

    pub(super) fn http(&self, node: &str) -> String {
        format!("{}:8500", self.hosts[node].address)
    }

    /// Sends a request that must succeed.
    #[track_caller]
    pub(super) fn send(&self, node: &str, token: &str, line: &str, body: &str) -> String {
        match request(&self.http(node), token, line, body) {
            Ok(Answer { status: 200, body, .. }) => body,
            failure => panic!("{line} at {node}: {failure:?}"),
        }
    }

    #[track_caller]
    pub(super) fn manage(&self, line: &str, body: &Value) -> Value {
        serde_json::from_str(&self.send(&self.asked, MANAGEMENT_TOKEN, line, &body.to_string())).expect("JSON")
    }

    /// Reads a path below `/v1`. Returns `null` after an error.
    pub(super) fn read(&self, path: &str) -> Value {
        let answer = request(&self.http(&self.asked), MANAGEMENT_TOKEN, &format!("GET /v1/{path}"), "");
        answer.ok().filter(|answer| answer.status == 200).map(|answer| answer.json()).unwrap_or_default()
    }

    pub(super) fn signal(&self, node: &str, signal: Signal) {
        match &self.hosts[node].process {
            Process::Quorate(agent) => agent.signal(signal),
            Process::Consul(_, child) => {
                rustix::process::kill_process(rustix::process::Pid::from_child(child), signal).expect("a signal");
            }
        }
    }

    /// Waits for the end of an agent, and starts it again.
    pub(super) fn restart(&mut self, node: &str) {
        match &mut self.hosts.get_mut(node).expect("a host").process {
            Process::Quorate(agent) => agent.launch_again(),
            Process::Consul(command, child) => {
                eventually("the end of the agent", || child.try_wait().expect("a child"), Option::is_some);
                *child = command.spawn().expect("Consul starts");
            }
        }
    }

    fn wait_until_formed(&self, servers: usize) {
        let count = |list: &Value| list.as_array().map_or(0, Vec::len);
        eventually("all nodes", || self.read("health/state/passing"), |checks| count(checks) == self.hosts.len());
        let voters = || self.read("operator/raft/configuration").to_string().matches(r#""Voter":true"#).count();
        eventually("all voters", voters, |voters| *voters == servers);
        // Consul: an agent refuses tokens until it has seen that all servers have the ACLs of 1.4.
        eventually("the ACLs", || self.read("acl/policies"), Value::is_array);
    }

    fn issue_tokens(&self) {
        let mut rules = r#"operator = "read" agent_prefix "" { policy = "read" }"#.to_owned();
        for resource in ["node", "service", "key", "session", "query"] {
            let _ = write!(rules, r#" {resource}_prefix "" {{ policy = "read" }}"#);
            let _ = write!(rules, r#" {resource}_prefix "{HIDDEN}" {{ policy = "deny" }}"#);
        }
        self.manage("PUT /v1/acl/policy", &json!({"Name": "limited", "Rules": rules}));
        let authors = AUTHORS.into_iter().zip(AUTHOR_TOKENS).map(|(name, secret)| (name, secret, "global-management"));
        for (name, secret, policy) in authors.chain([("limited", LIMITED_TOKEN, "limited")]) {
            let token = json!({"Description": name, "SecretID": secret, "Policies": [{"Name": policy}]});
            self.manage("PUT /v1/acl/token", &token);
        }
    }
}

pub(super) fn token_of_reader(reader: Reader) -> &'static str {
    match reader {
        Reader::Full => MANAGEMENT_TOKEN,
        Reader::Limited => LIMITED_TOKEN,
    }
}

pub(super) fn token_of_author(author: &str) -> &'static str {
    AUTHOR_TOKENS[AUTHORS.iter().position(|known| *known == author).expect("an author")]
}

pub(super) fn request(address: &str, token: &str, line: &str, body: &str) -> io::Result<Answer> {
    http_request_with(address, line, &format!("X-Consul-Token: {token}\r\n"), body, ANSWER_MAX)
}

/// Escapes a text for the path or the query of a URL.
pub(super) fn escaped(text: &str) -> String {
    let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || b"/-.".contains(&byte);
    text.bytes().map(|byte| if is_plain(byte) { char::from(byte).into() } else { format!("%{byte:02X}") }).collect()
}

fn launch(program: Program, address: &str, home: &Path, config: &str) -> Process {
    if program == Program::Quorate {
        return Process::Quorate(Agent::launch_at(address.to_owned(), None, home, &[config]));
    }
    let mut command = Command::new(std::env::var_os("QUORATE_REAL_CONSUL").expect("QUORATE_REAL_CONSUL is set"));
    command.args(["agent", "-bind", address, "-client", address, config]).stdout(Stdio::null());
    let child = command.env("CHECKPOINT_DISABLE", "1").spawn().expect("Consul starts");
    Process::Consul(command, child)
}
