//! Performs steps on the agents, and keeps the truth in step with them.

use std::collections::BTreeSet;
use std::sync::mpsc::{self, RecvTimeoutError, SyncSender};
use std::time::Duration;

use agent_launcher::eventually;
use crossterm::event::KeyCode;
use rustix::process::Signal;
use serde_json::{Value, json};

use super::console::{Console, now};
use super::model::Truth;
use super::observe::screen;
use super::scenario::{Check, Instance, LOCK_VALUE, Node, Object, Scenario, Step};
use super::site::{MANAGEMENT_TOKEN, Program, Site, escaped, request, token_of_author};
use super::tunnel::Tunnel;

/// Consul: the most operations of a transaction.
const OPERATIONS_MAX: usize = 64;
const MISDIRECTION_PAUSE: Duration = Duration::from_secs(3);

pub(super) struct Player {
    /// The console that watches the history.
    pub(super) console: Option<Console>,
    tunnel: Tunnel,
    /// Dropping it ends the program of [`Step::Misdirect`].
    program: Option<SyncSender<()>>,
    pub(super) site: Site,
    pub(super) truth: Truth,
}

impl Player {
    /// Starts the agents, plays the setup, and opens the console.
    pub(super) fn start(program: Program, scenario: &Scenario) -> Self {
        let site = Site::start(program, scenario);
        let mut truth = Truth::default();
        for (name, address) in site.agents() {
            truth.add_agent(name, address, scenario.servers.iter().any(|server| server == name));
        }
        let configuration = site.read("operator/raft/configuration");
        truth.leader =
            items(&configuration["Servers"]).filter(|it| it["Leader"] == true).map(|it| text(&it["Node"])).collect();
        truth.date(&(0..=now()));
        // Each program has built-in objects of its own.
        for (object, path, field) in [(Object::Token, "tokens", "Description"), (Object::Policy, "policies", "Name")] {
            truth.objects.extend(items(&site.read(&format!("acl/{path}"))).map(|it| (object, text(&it[field]))));
        }
        let tunnel = Tunnel::to(site.http(&site.asked));
        let mut player = Self { console: None, tunnel, program: None, site, truth };
        scenario.setup.iter().for_each(|step| player.play(step));
        let mut console = Console::open(&player.tunnel.address, MANAGEMENT_TOKEN);
        screen::wait_until_live(&mut console);
        console.press(KeyCode::Char(scenario.screen));
        console.watch(3_000 + program.lateness());
        player.console = Some(console);
        player.truth.begin(now());
        player
    }

    pub(super) fn play(&mut self, step: &Step) {
        let start = now();
        let id = self.perform(step).unwrap_or_default();
        self.truth.apply(step, id);
        changed_agents(step).into_iter().filter(|node| self.site.has_agent(node)).for_each(|node| {
            let expected = registrations(&self.truth, node);
            let found = || {
                self.console.iter_mut().for_each(Console::catch_up);
                catalog(&self.site, node)
            };
            eventually(&format!("the catalog has {expected:?} of {node}"), found, |found| *found == expected);
        });
        self.truth.date(&(start..=now()));
    }

    /// Returns the ID of a new session.
    fn perform(&mut self, step: &Step) -> Option<String> {
        let site = &mut self.site;
        match step {
            Step::Register { nodes, instances, checks } => register(site, nodes, instances, checks),
            Step::Report(checks) => checks.iter().for_each(|check| report(site, check)),
            Step::Write { keys, author, value } => {
                for key in keys {
                    site.send(&site.asked, token_of_author(author), &format!("PUT /v1/kv/{}", escaped(key)), value);
                }
            }
            Step::Lock { session, node, keys } => return Some(lock(site, session, node, keys)),
            Step::Create(object, name) => create(site, *object, name),
            Step::Leave(node) => site.signal(node, Signal::TERM),
            Step::Crash(node) => site.signal(node, Signal::KILL),
            Step::Return(node) => site.restart(node),
            Step::Misdirect { agent, instance } => self.program = Some(misdirect(site.http(agent), &instance.id)),
            Step::Disconnect => self.tunnel.cut(),
            Step::Reconnect => {
                self.tunnel.mend();
                screen::wait_until_live(self.console.as_mut()?);
            }
            Step::Pause { seconds } => self.console.as_mut()?.watch(site.program.lateness().max(seconds * 1_000)),
            Step::Look(_) => {}
        }
        None
    }
}

/// The nodes whose part of the catalog may change later than the step's requests return.
fn changed_agents(step: &Step) -> BTreeSet<&str> {
    match step {
        Step::Register { instances, .. } => instances.iter().map(|instance| instance.node.as_str()).collect(),
        Step::Report(checks) => checks.iter().map(|check| check.node.as_str()).collect(),
        Step::Leave(node) | Step::Crash(node) | Step::Return(node) => BTreeSet::from([*node]),
        _ => BTreeSet::new(),
    }
}

/// The IDs of a node's instances, and those of its checks with their statuses.
fn registrations(truth: &Truth, node: &str) -> BTreeSet<String> {
    let instances = truth.instances().filter(|it| it.node == node).map(|it| it.id.clone());
    let checks = truth.checks().filter(|it| it.node == node).map(|it| format!("{} {}", it.id, it.status.word()));
    instances.chain(checks).collect()
}

/// Like [`registrations`], as Consul's API has them.
fn catalog(site: &Site, node: &str) -> BTreeSet<String> {
    let services = site.read(&format!("catalog/node/{node}"));
    let instances = services["Services"].as_object().into_iter().flat_map(|services| services.keys().cloned());
    let checks = site.read(&format!("health/node/{node}"));
    instances.chain(items(&checks).map(|it| format!("{} {}", text(&it["CheckID"]), text(&it["Status"])))).collect()
}

fn register(site: &Site, nodes: &[Node], instances: &[Instance], checks: &[Check]) {
    let set_node = |Node { name, address, meta }: &Node| json!({"Node": {"Verb": "set", "Node": {"Node": name, "Address": address, "Meta": meta}}});
    let mut operations: Vec<Value> = nodes.iter().map(set_node).collect();
    for Instance { node, id, service, address, port, tags, meta } in instances {
        let mut body = json!({"ID": id, "Address": address, "Port": port, "Tags": tags, "Meta": meta});
        if site.has_agent(node) {
            body["Name"] = json!(service);
            let own = checks.iter().filter(|check| check.node == *node && check.instance == *id);
            body["Checks"] = own.map(|it| json!({"CheckID": it.id, "Name": "up", "TTL": "1h"})).collect();
            site.send(node, MANAGEMENT_TOKEN, "PUT /v1/agent/service/register", &body.to_string());
        } else {
            body["Service"] = json!(service);
            operations.push(json!({"Service": {"Verb": "set", "Node": node, "Service": body}}));
        }
    }
    operations.extend(checks.iter().filter(|check| !site.has_agent(&check.node)).map(set_check));
    for transaction in operations.chunks(OPERATIONS_MAX) {
        site.manage("PUT /v1/txn", &json!(transaction));
    }
}

fn set_check(Check { node, id, instance, status, note }: &Check) -> Value {
    let name = if instance.is_empty() { id } else { "up" };
    let check = json!({"Node": node, "CheckID": id, "Name": name, "ServiceID": instance, "Status": status.word(), "Output": note});
    json!({"Check": {"Verb": "set", "Check": check}})
}

fn report(site: &Site, check: &Check) {
    if site.has_agent(&check.node) {
        let line = format!("PUT /v1/agent/check/update/{}", escaped(&check.id));
        let body = json!({"Status": check.status.word(), "Output": check.note});
        site.send(&check.node, MANAGEMENT_TOKEN, &line, &body.to_string());
    } else {
        site.manage("PUT /v1/txn", &json!([set_check(check)]));
    }
}

fn lock(site: &Site, session: &str, node: &str, keys: &[String]) -> String {
    let session = json!({"Name": session, "Node": node, "Checks": [], "NodeChecks": []});
    let id = text(&site.manage("PUT /v1/session/create", &session)["ID"]);
    for key in keys {
        let answer = site.send(&site.asked, MANAGEMENT_TOKEN, &format!("PUT /v1/kv/{key}?acquire={id}"), LOCK_VALUE);
        assert_eq!(answer.trim(), "true", "{key}");
    }
    id
}

fn create(site: &Site, object: Object, name: &str) {
    match object {
        Object::Token => site.manage("PUT /v1/acl/token", &json!({"Description": name})),
        Object::Policy => site.manage("PUT /v1/acl/policy", &json!({"Name": name})),
        Object::Role => site.manage("PUT /v1/acl/role", &json!({"Name": name})),
        Object::Query => site.manage("POST /v1/query", &json!({"Name": name, "Service": {"Service": "web"}})),
    };
}

fn misdirect(agent: String, id: &str) -> SyncSender<()> {
    let line = format!("PUT /v1/agent/service/deregister/{}", escaped(id));
    let (running, ended) = mpsc::sync_channel(0);
    std::thread::spawn(move || {
        while request(&agent, MANAGEMENT_TOKEN, &line, "").is_ok()
            && ended.recv_timeout(MISDIRECTION_PAUSE) == Err(RecvTimeoutError::Timeout)
        {}
    });
    running
}

fn items(list: &Value) -> impl Iterator<Item = &Value> {
    list.as_array().into_iter().flatten()
}

fn text(value: &Value) -> String {
    value.as_str().expect("a text").to_owned()
}
