//! Two servers with ACLs that deny, a client that serves the pages, and the nodes that forms add or remove.

use rustix::process::Signal;
use serde_json::{Value, json};
use tempfile::TempDir;

use super::cases::{Case, Prepare};
use crate::support::{Agent, eventually, scratch};
use crate::web::access_control::MASTER;
use crate::web::live::ask;

/// With a gossip key, the user stays signed in when the client restarts.
const GOSSIP_KEY: &str = "MDEyMzQ1Njc4OWFiY2RlZjAxMjM0NTY3ODlhYmNkZWY=";

pub(super) struct Site {
    pub(super) ui: Agent,
    servers: [Agent; 2],
    /// A client that has not joined yet.
    pub(super) lonely: Option<Agent>,
    pub(super) round: usize,
    cases: usize,
    dirs: Vec<TempDir>,
}

pub(super) struct Token {
    pub(super) accessor: String,
    pub(super) secret: String,
}

fn start(dirs: &mut Vec<TempDir>, node: &str, flags: &[&str]) -> Agent {
    let dir = scratch();
    let data = dir.path().join("data");
    let config = format!(
        r#"-hcl=node_name = {node:?} data_dir = {data:?} encrypt = {GOSSIP_KEY:?} retry_interval = "100ms" ui = true
        autopilot {{ cleanup_dead_servers = false }}
        acl {{ enabled = true default_policy = "deny" token_ttl = "1s" tokens {{ master = {MASTER:?} agent = {MASTER:?} }} }}"#
    );
    let agent = Agent::start(dir.path(), &[&[config.as_str()], flags].concat());
    dirs.push(dir);
    agent
}

pub(super) fn text(value: &Value) -> String {
    value.as_str().unwrap_or_else(|| panic!("{value} is no text")).to_owned()
}

impl Site {
    pub(super) fn start() -> Self {
        let mut dirs = Vec::new();
        let first = start(&mut dirs, "srv-0", &["-server", "-bootstrap-expect=2"]);
        let second = start(&mut dirs, "srv-1", &["-server", "-bootstrap-expect=2", "-retry-join", &first.address]);
        let ui = start(&mut dirs, "ui", &["-retry-join", &first.address]);
        let site = Self { ui, servers: [first, second], lonely: None, round: 0, cases: 0, dirs };
        site.call("PUT /v1/kv-history/recorded/", "");
        site.wait_for("/v1/catalog/nodes", "\"ui\"");
        site
    }

    /// Starts the nodes that a round uses up. Their names end in its number.
    pub(super) fn begin_round(&mut self, round: usize) {
        self.round = round;
        self.lonely = Some(start(&mut self.dirs, &format!("lonely-{round}"), &[]));
        let name = format!("peer-{round}");
        let mut peer = start(&mut self.dirs, &name, &["-server", "-retry-join", &self.servers[0].address]);
        self.wait_for("/v1/operator/raft/configuration", &name);
        peer.stop(Signal::KILL);
    }

    /// Lets two clients fail. The client with the pages knows them only until its next start.
    pub(super) fn fail_clients(&mut self) {
        let names = ["forced", "pruned"].map(|role| format!("{role}-{}", self.round));
        let clients = names.each_ref().map(|name| start(&mut self.dirs, name, &["-retry-join", &self.ui.address]));
        for (name, mut client) in names.iter().zip(clients) {
            self.wait_for("/v1/catalog/nodes", name);
            client.stop(Signal::KILL);
        }
        for name in names {
            self.wait_for(&format!("/v1/health/node/{name}"), "critical");
        }
    }

    /// Creates what a form changes, under a new name.
    pub(super) fn prepare(&mut self, prepare: Prepare) -> Case {
        self.cases += 1;
        prepare(self, &format!("case-{}-x", self.cases))
    }

    /// Repeats a request at the client until it succeeds. Returns its JSON, or null.
    #[track_caller]
    pub(super) fn call(&self, line: &str, body: &str) -> Value {
        let answer = eventually(line, || ask(&self.ui, MASTER, line, body), |answer| answer.status == 200);
        serde_json::from_str(&answer.body).unwrap_or_default()
    }

    /// Reads at a server, since the client may have left.
    #[track_caller]
    pub(super) fn observe(&self, path: &str) -> String {
        let read = || ask(&self.servers[0], MASTER, &format!("GET {path}"), "");
        eventually(path, read, |answer| answer.status < 500).body
    }

    #[track_caller]
    fn wait_for(&self, path: &str, text: &str) {
        eventually(text, || self.observe(path), |body| body.contains(text));
    }

    /// Creates a token that may do everything.
    pub(super) fn manager(&self, description: &str) -> Token {
        let body = json!({ "Description": description, "Policies": [{ "Name": "global-management" }] });
        let token = self.call("PUT /v1/acl/token", &body.to_string());
        Token { accessor: text(&token["AccessorID"]), secret: text(&token["SecretID"]) }
    }

    /// Deletes a token, and waits until the client has forgotten it.
    pub(super) fn end(&self, token: &Token) {
        self.call(&format!("DELETE /v1/acl/token/{}", token.accessor), "");
        let status = || ask(&self.ui, &token.secret, "GET /v1/agent/self", "").status;
        eventually("the end of the token", status, |status| *status == 403);
    }

    /// Returns the name and the address of the running server that does not lead.
    pub(super) fn follower(&self) -> (String, &str) {
        let leader = eventually("a leader", || self.observe("/v1/status/leader"), |body| body.contains(':'));
        let at = usize::from(leader.contains(&format!("{}:", self.servers[0].address)));
        (format!("srv-{at}"), &self.servers[at].address)
    }

    pub(super) fn change_leader(&self) {
        let (_, next) = self.follower();
        self.call("POST /v1/operator/raft/transfer-leader", "");
        self.wait_for("/v1/status/leader", &format!("{next}:"));
    }

    /// Restarts the client once it has exited, and waits until it has joined.
    pub(super) fn start_ui_again(&mut self) {
        self.ui.start_again();
        self.call("GET /v1/acl/tokens", "");
        self.wait_for("/v1/health/node/ui", "passing");
    }
}
