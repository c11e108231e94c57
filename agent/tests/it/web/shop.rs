//! The shop of `assets/pictures/shop.json` on real agents, with ACLs that deny: the names of Nomad, EC2 and GKE, 40
//! services and three causes of failure.

use serde_json::{Value, json};
use tempfile::TempDir;

use super::access_control::{MASTER, sign_in};
use super::browser::Browser;
use super::cluster::page;
use crate::support::{Agent, eventually, own_address, scratch};

const DATA: &str = include_str!("../../../../assets/pictures/shop.json");
/// The addresses of every kind of page and dialog, one on each line; the empty line is the overview.
const PAGES: &str = include_str!("pages.txt");
const FOLDER: &str = "config/checkout-recommendation-service/";
pub(super) const KEY: &str = "config/checkout-recommendation-service/production_feature_flags_and_overrides.json";
/// The node with two refused connections and a warning.
pub(super) const FAILING_NODE: &str = "ip-10-0-1-17.eu-west-1.compute.internal";

pub(super) struct Shop {
    /// The first agent is a server.
    agents: Vec<Agent>,
    _dirs: Vec<TempDir>,
}

impl Shop {
    /// Starts all agents, and waits until the catalog has each check with its output.
    pub(super) fn start() -> Self {
        let data: Value = serde_json::from_str(DATA).expect("JSON");
        let nodes = data["nodes"].as_array().expect("a list");
        let instances = data["instances"].as_array().expect("a list");
        let addresses: Vec<String> = nodes.iter().map(|_| own_address()).collect();
        let dirs: Vec<TempDir> = nodes.iter().map(|_| scratch()).collect();
        let start = |at: usize| launch(&nodes[at], &addresses[at], &addresses[0], &dirs[at]);
        let agents: Vec<Agent> = (0..nodes.len()).map(start).collect();
        for instance in instances {
            let at = nodes.iter().position(|node| node["name"] == instance["node"]).expect("its node");
            register(&agents[at], &nodes[at], instance);
        }
        let checks = || agents[0].get(&format!("/v1/health/state/any?token={MASTER}")).body;
        let outputs = || checks().matches("/health").count();
        eventually("the output of each check", outputs, |count| *count == instances.len());
        Self { agents, _dirs: dirs }
    }

    pub(super) fn open(&self, browser: &Browser, path: &str) {
        browser.open(&page(&self.agents[0], path));
    }

    pub(super) fn sign_in(&self, browser: &Browser) {
        self.open(browser, "dc1/sign-in");
        sign_in(browser, MASTER);
        browser.wait_for("QUORUM OK");
    }

    /// Creates a key with a history and a lock, a policy, a role and a token. Returns the paths of all kinds of page.
    pub(super) fn pages(&self) -> Vec<String> {
        let create = |path: &str, body: &Value| put(&self.agents[0], path, body);
        let name = "checkout-recommendation-service-production";
        let rules = format!("key_prefix \"{FOLDER}\" {{ policy = \"read\" }}");
        let policy = create("acl/policy", &json!({ "Name": name, "Description": FOLDER, "Rules": rules }));
        let policies = json!([{ "Name": name }]);
        create("acl/role", &json!({ "Name": name, "Description": FOLDER, "Policies": policies }));
        let token = create("acl/token", &json!({ "Description": name, "Policies": policies, "Roles": policies }));
        let session = create("session/create", &json!({ "Name": name, "Node": FAILING_NODE }));
        let write = |verb: &str, key: &str| json!({ "KV": { "Verb": verb, "Key": key, "Session": session["ID"] } });
        create(&format!("kv-history/{FOLDER}"), &json!({}));
        create(&format!("kv/{KEY}"), &json!([1]));
        let gone = format!("{KEY}.old");
        let written = create("txn", &json!([write("set", &gone), write("lock", &format!("{FOLDER}leader"))]));
        create("txn", &json!([write("delete", &gone)]));
        create(&format!("kv/{KEY}"), &json!([2]));
        let paths = PAGES
            .replace("{node}", FAILING_NODE)
            .replace("{folder}", FOLDER)
            .replace("{key}", KEY)
            .replace("{index}", &written["Results"][0]["KV"]["ModifyIndex"].to_string())
            .replace("{session}", text(&session["ID"]))
            .replace("{policy}", text(&policy["ID"]))
            .replace("{token}", text(&token["AccessorID"]));
        paths.lines().map(str::to_owned).collect()
    }
}

fn launch(node: &Value, address: &str, join: &str, dir: &TempDir) -> Agent {
    let mut config = json!({
        "acl": { "enabled": true, "default_policy": "deny", "tokens": { "master": MASTER, "agent": MASTER } },
        "check_update_interval": "0s",
        "data_dir": dir.path().join("data"),
        "node_name": node["name"],
        "retry_interval": "100ms",
        "retry_join": [join],
        "server": node["is_server"],
        "ui": true,
    });
    if node["is_server"] == true {
        config["bootstrap_expect"] = json!(3);
    }
    let file = dir.path().join("config.json");
    std::fs::write(&file, config.to_string()).expect("written");
    let agent = Agent::launch_at(address.to_owned(), None, dir.path(), &["-config-file", &file.to_string_lossy()]);
    agent.wait_for_http();
    agent
}

/// Registers an instance with a TTL check, since nothing may connect to the addresses of the data.
fn register(agent: &Agent, node: &Value, instance: &Value) {
    let service = json!({
        "Name": instance["service"],
        "ID": instance["id"],
        "Address": node["address"],
        "Port": instance["port"],
        "Tags": instance["tags"],
        "Check": { "Name": "health", "TTL": "1h", "Status": instance["status"] },
    });
    put(agent, "agent/service/register", &service);
    let result = json!({ "Status": instance["status"], "Output": instance["output"] });
    put(agent, &format!("agent/check/update/service:{}", text(&instance["id"])), &result);
}

/// Repeats a write until the cluster accepts it. Returns the response, or null if it is empty.
fn put(agent: &Agent, path: &str, body: &Value) -> Value {
    let send = || agent.put(&format!("/v1/{path}?token={MASTER}"), &body.to_string());
    let answer = eventually(path, send, |answer| answer.status == 200);
    if answer.body.is_empty() { Value::Null } else { answer.json() }
}

fn text(value: &Value) -> &str {
    value.as_str().expect("a text")
}
