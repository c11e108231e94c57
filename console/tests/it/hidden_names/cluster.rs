//! A cluster whose ACLs deny, its history of marked objects, and what Consul's API says about them.
//!
//! Each object exists in the groups `a` and `b`; `{g}` in a request stands for its group, and `{o}` for the other one.
//! Group `c` has the names that are no markers: the server, whose name is public in Consul, the asked client, which
//! Consul names in each refusal, and a client that fails.

use std::time::Duration;

use agent_launcher::{Agent, Answer, eventually, http_request_with, scratch};
use serde_json::{Value, json};
use tempfile::TempDir;

use super::markers::{self, Markers};

pub(super) const MANAGEMENT_TOKEN: &str = "qzvmanagement";
/// The token that writes all objects.
const AUTHOR: &str = "0a0a0a0a-0000-4000-8000-000000000001";
const NODES: [&str; 5] = ["c-server", "c-client", "a-qzmembera", "b-qzmemberb", "c-lost"];
const MEMBER_FAILED: u8 = 4;
const ANSWER_MAX: Duration = Duration::from_secs(60);
/// The time in which events and the states of checks reach the other agents.
const SPREAD_TIME: Duration = Duration::from_secs(3);

/// The stages of the history. What a stage creates still exists at its end, so that Consul's lists have it.
pub(super) const HISTORY: [fn(&mut Cluster); 3] = [create, change, remove];

const KEYS: [&str; 6] =
    ["{g}-qzkey{g}", "{g}-qzheld{g}", "{g}-qzreleased{g}", "{g}-qzlost{g}", "{g}-qzdeleted{g}", "{g}-qzfolder{g}/"];
/// The names and IDs by which a request can ask for any other object.
const SUBJECTS: [&str; 7] = [
    "{g}-qznode{g}",
    "{g}-qzmember{g}",
    "{g}-qzservice{g}",
    "{g}-qzlocal{g}",
    "{g}-qzlocalid{g}",
    "{g}-qzquery{g}",
    "{g}-qzpolicy{g}",
];

/// Consul's lists, which have all that its other endpoints can tell about these objects.
const CONSUL_LISTS: [&str; 19] = [
    "acl/policies",
    "acl/roles",
    "acl/tokens",
    "agent/checks",
    "agent/health/service/name/a-qzlocala",
    "agent/health/service/name/b-qzlocalb",
    "agent/members",
    "agent/services",
    "catalog/nodes",
    "catalog/services",
    "catalog/node/a-qznodea",
    "catalog/node/b-qznodeb",
    "catalog/node/c-client",
    "event/list",
    "health/state/any",
    "kv/a?recurse",
    "kv/b?recurse",
    "query",
    "session/list",
];

pub(super) struct Cluster {
    /// The running agents, in the order of [`NODES`].
    agents: Vec<Agent>,
    planted: Markers,
    /// The IDs of all sessions, in the order of their creation.
    sessions: Vec<String>,
    _directory: TempDir,
}

impl Cluster {
    pub(super) fn start() -> Self {
        let directory = scratch();
        let mut agents: Vec<Agent> = Vec::new();
        for node in NODES {
            let home = directory.path().join(node);
            std::fs::create_dir(&home).expect("a directory");
            let role = agents.first().map_or("server = true bootstrap = true".to_owned(), |server| {
                format!("retry_join = [{:?}]", server.address)
            });
            let config = format!(
                r#"-hcl=node_name = {node:?} data_dir = {data:?} {role} ui_config {{ enabled = true }}
                encrypt = "AAAAAAAAAAAAAAAAAAAAAA=="
                acl {{ enabled = true default_policy = "deny" enable_key_list_policy = true
                       tokens {{ initial_management = {MANAGEMENT_TOKEN:?} agent = {MANAGEMENT_TOKEN:?} }} }}"#,
                data = home.join("data"),
            );
            agents.push(Agent::start(&home, &[&config]));
        }
        let planted = markers::find(&format!("{NODES:?} {MANAGEMENT_TOKEN} qzauthor"));
        let cluster = Self { agents, planted, sessions: Vec::new(), _directory: directory };
        let nodes = || send(cluster.client(), MANAGEMENT_TOKEN, "GET /v1/catalog/nodes", "").body;
        eventually("all nodes", nodes, |nodes| NODES.iter().all(|node| nodes.contains(node)));
        let author =
            json!({"SecretID": AUTHOR, "Description": "qzauthor", "Policies": [{"Name": "global-management"}]});
        cluster.manage("PUT /v1/acl/token", &author);
        cluster.manage("PUT /v1/kv-history/", &Value::Null);
        cluster
    }

    /// The agents that the tokens ask: the server and a client.
    pub(super) fn asked(&self) -> &[Agent] {
        &self.agents[..2]
    }

    pub(super) fn client(&self) -> &Agent {
        &self.agents[1]
    }

    #[track_caller]
    pub(super) fn manage(&self, line: &str, body: &Value) -> Value {
        let answer = send(self.client(), MANAGEMENT_TOKEN, line, &body.to_string());
        assert_eq!(answer.status, 200, "{line}: {}", answer.body);
        answer.json()
    }

    pub(super) fn pass(&mut self, stage: fn(&mut Self)) {
        stage(self);
        std::thread::sleep(SPREAD_TIME);
    }

    pub(super) fn subjects(&self) -> Vec<String> {
        let marked = KEYS.into_iter().chain(SUBJECTS).flat_map(in_groups);
        marked.chain(["c-client", "c-lost"].map(str::to_owned)).chain(self.sessions.clone()).collect()
    }

    pub(super) fn listed_by_consul(&self, token: &str) -> Markers {
        let lists = CONSUL_LISTS.map(|path| send(self.client(), token, &format!("GET /v1/{path}"), ""));
        let agents = self.agents.iter().map(|agent| send(agent, token, "GET /v1/agent/self", ""));
        // The status of a service's health is that of its checks.
        let answers = lists.into_iter().chain(agents).filter(|answer| [200, 429, 503].contains(&answer.status));
        let names = answers.flat_map(|answer| markers::find(&answer.body));
        // Without `list`, a token still reads the value of a key whose name it knows.
        let read = |key| send(self.client(), token, &format!("GET /v1/kv/{key}?raw"), "").body;
        let values = KEYS.into_iter().flat_map(in_groups).flat_map(|key| markers::find(&read(key)));
        names.chain(values.filter(|marker| markers::is_secret(marker))).collect()
    }

    /// The markers in the logs that the token may read.
    pub(super) fn logged_for(&self, token: &str) -> Markers {
        let readable = self.agents.iter().filter(|agent| send(agent, token, "GET /v1/agent/self", "").status == 200);
        readable.flat_map(|agent| markers::find(&agent.log())).collect()
    }

    /// Kills the agents, and returns all markers that they were given.
    pub(super) fn stop(self) -> Markers {
        std::thread::sleep(SPREAD_TIME);
        self.planted
    }

    /// Sends a request for each group, and returns the two responses.
    #[track_caller]
    fn write(&mut self, line: &str, body: impl ToString) -> [String; 2] {
        let bodies = in_groups(&body.to_string());
        let lines = in_groups(line);
        [0, 1].map(|group| self.write_once(&lines[group], &bodies[group]))
    }

    #[track_caller]
    fn write_once(&mut self, line: &str, body: &str) -> String {
        self.planted.extend(markers::find(&format!("{line} {body}")));
        let answer = send(self.client(), AUTHOR, line, body);
        assert!(answer.status == 200 && answer.body.trim() != "false", "{line}: {answer:?}");
        answer.body
    }

    /// Sends a request for each group, that ends in the ID of the group's session at this position.
    #[track_caller]
    fn write_with_session(&mut self, line: &str, session: usize) {
        for (group, line) in in_groups(line).iter().enumerate() {
            self.write_once(&format!("{line}{}", self.sessions[2 * session + group]), "");
        }
    }
}

#[track_caller]
pub(super) fn send(agent: &Agent, token: &str, line: &str, body: &str) -> Answer {
    let header = format!("X-Consul-Token: {token}\r\n");
    http_request_with(&agent.http(), line, &header, body, ANSWER_MAX).unwrap_or_else(|error| panic!("{line}: {error}"))
}

fn in_groups(template: &str) -> [String; 2] {
    [("a", "b"), ("b", "a")].map(|(group, other)| template.replace("{g}", group).replace("{o}", other))
}

/// A check of an external node. `service` is empty for a check of the node itself.
fn check(id: &str, service: &str, status: &str, output: &str) -> Value {
    let check = json!({"CheckID": id, "Name": id, "ServiceID": service, "Status": status, "Output": output});
    json!({"Node": "{g}-qznode{g}", "SkipNodeUpdate": true, "Check": check})
}

fn create(cluster: &mut Cluster) {
    for key in ["{g}-qzkey{g}", "{g}-qzdeleted{g}", "{g}-qzfolder{g}/qzinner{g}"] {
        cluster.write(&format!("PUT /v1/kv/{key}"), "qzvfirst{g}");
    }
    // Each node has a service of its own group, and one of the other group.
    for service in [
        json!({"ID": "qzown{g}", "Service": "{g}-qzservice{g}", "Tags": ["qztag{g}"], "Meta": {"m": "qzmeta{g}"}}),
        json!({"ID": "qzguest{g}", "Service": "{o}-qzservice{o}", "Tags": ["qzguesttag{g}"]}),
    ] {
        let meta = json!({"m": "qznodemeta{g}"});
        let body = json!({"Node": "{g}-qznode{g}", "Address": "127.0.0.1", "NodeMeta": meta, "Service": service});
        cluster.write("PUT /v1/catalog/register", body);
    }
    cluster.write("PUT /v1/catalog/register", check("qznodecheck{g}", "", "passing", "qznodeup{g}"));
    cluster.write("PUT /v1/catalog/register", check("qzguestcheck{g}", "qzguest{g}", "passing", "qzguestup{g}"));
    let ttl = json!({"CheckID": "qzttl{g}", "Name": "qzttlname{g}", "Notes": "qznotes{g}", "TTL": "1h"});
    let local = json!({"ID": "{g}-qzlocalid{g}", "Name": "{g}-qzlocal{g}", "Tags": ["qzlocaltag{g}"], "Check": ttl});
    cluster.write("PUT /v1/agent/service/register", local);
    cluster.write("PUT /v1/agent/check/register", json!({"Name": "qzagentcheck{g}", "TTL": "1h"}));
    for (name, checks) in [("qzsession{g}", json!([])), ("qzdoomed{g}", json!(["qznodecheck{g}"]))] {
        let session = json!({"Name": name, "Node": "{g}-qznode{g}", "NodeChecks": checks});
        for created in cluster.write("PUT /v1/session/create", session) {
            let created: Value = serde_json::from_str(&created).expect("JSON");
            cluster.sessions.push(created["ID"].as_str().expect("an ID").to_owned());
        }
    }
    let service = json!({"Service": "web", "Tags": ["qzquerytag{g}"]});
    cluster.write("POST /v1/query", json!({"Name": "{g}-qzquery{g}", "Token": MANAGEMENT_TOKEN, "Service": service}));
    cluster.write("PUT /v1/event/fire/{g}-qzevent{g}", "qzvpayload{g}");
    cluster.write("PUT /v1/acl/policy", json!({"Name": "{g}-qzpolicy{g}"}));
    cluster.write("PUT /v1/acl/role", json!({"Name": "{g}-qzrole{g}"}));
    cluster.write("PUT /v1/acl/token", json!({"Description": "qztoken{g}"}));
}

fn change(cluster: &mut Cluster) {
    cluster.write("PUT /v1/kv/{g}-qzkey{g}", "qzvsecond{g}");
    cluster.write_with_session("PUT /v1/kv/{g}-qzheld{g}?acquire=", 0);
    cluster.write_with_session("PUT /v1/kv/{g}-qzreleased{g}?acquire=", 0);
    cluster.write_with_session("PUT /v1/kv/{g}-qzlost{g}?acquire=", 1);
    cluster.write("PUT /v1/catalog/register", check("qzguestcheck{g}", "qzguest{g}", "critical", "qzguestdown{g}"));
    cluster.write("PUT /v1/agent/check/warn/qzttl{g}?note=qzttlnote{g}", "");
    cluster.write("PUT /v1/agent/check/warn/qzagentcheck{g}?note=qzagentnote{g}", "");
}

fn remove(cluster: &mut Cluster) {
    cluster.write("DELETE /v1/kv/{g}-qzdeleted{g}", "");
    cluster.write("DELETE /v1/kv/{g}-qzfolder{g}/?recurse", "");
    cluster.write_with_session("PUT /v1/kv/{g}-qzreleased{g}?release=", 0);
    // The failing check ends its session.
    cluster.write("PUT /v1/catalog/register", check("qznodecheck{g}", "", "critical", "qznodedown{g}"));
    cluster.write("PUT /v1/catalog/deregister", json!({"Node": "{g}-qznode{g}", "ServiceID": "qzown{g}"}));
    // The other members accuse this one.
    drop(cluster.agents.pop());
    let has_failed = |agent| {
        let members = send(agent, MANAGEMENT_TOKEN, "GET /v1/agent/members", "").json();
        members.as_array().expect("a list").iter().any(|member| member["Status"] == MEMBER_FAILED)
    };
    eventually("the failure", || cluster.asked().iter().all(has_failed), |has_failed| *has_failed);
}
