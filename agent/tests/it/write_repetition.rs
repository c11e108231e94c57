//! Writes whose answer is lost or late: they apply once, and their callers get the result.

use std::thread::{scope, sleep};
use std::time::Duration;

use agent_simulator::Link;
use serde_json::{Value, json};

use crate::support::{Agent, Answer, Cluster, Lan, eventually, scratch, simulate};

const SERVERS: [usize; 3] = [0, 1, 2];
const CLIENT: usize = 3;
const ANSWER_DELAY: Duration = Duration::from_millis(200);

const SETTINGS: &str = r#"-hcl=
    datacenter = "fra"
    acl { enabled = true default_policy = "deny" tokens { initial_management = "root" agent = "root" default = "root" } }"#;

/// Three servers and a client, each on a host of its own.
struct Site {
    lan: Lan,
    cluster: Cluster,
    client: Agent,
    _dir: tempfile::TempDir,
}

impl Site {
    fn form() -> Self {
        let lan = Lan::new(4);
        let cluster = Cluster::launch_on_with(&Lan { hosts: lan.hosts[..CLIENT].to_vec() }, &[SETTINGS]);
        for server in &cluster.servers {
            eventually("the token", || server.get("/v1/acl/token/self"), |answer| answer.status == 200);
        }
        SERVERS.into_iter().for_each(|at| cluster.wait_for_voters(at, SERVERS.len()));
        let dir = scratch();
        let data = format!("-data-dir={}", dir.path().join("data").display());
        let join = format!("-retry-join={}", cluster.servers[0].address);
        let host = &lan.hosts[CLIENT];
        let client =
            Agent::launch_at(host.address.clone(), Some(host), dir.path(), &["-node=c", &data, &join, SETTINGS]);
        client.wait_for_http();
        let has_health = |answer: &Answer| answer.body.contains("serfHealth");
        eventually("the client's node", || client.get("/v1/health/node/c"), has_health);
        Self { lan, cluster, client, _dir: dir }
    }

    /// Sends a write through the client, and loses the answer after a leader has executed it. `meanwhile` runs before
    /// the client can repeat the write.
    fn put_with_lost_answer(&self, path: &str, body: &str, meanwhile: impl FnOnce()) -> Answer {
        assert_eq!(self.client.put("/v1/kv/connect", "").status, 200);
        let change_way_back = |change: fn(&mut Link)| {
            let client = self.lan.hosts[CLIENT].machine();
            SERVERS.into_iter().for_each(|server| self.lan.hosts[server].machine().change_link(client, change));
        };
        change_way_back(|link| link.delay = ANSWER_DELAY);
        scope(|scope| {
            let writing = scope.spawn(|| self.client.put(path, body));
            sleep(ANSWER_DELAY / 2);
            meanwhile();
            change_way_back(|link| link.resets = true);
            sleep(ANSWER_DELAY);
            self.lan.heal();
            writing.join().expect("an answer")
        })
    }

    fn repetitions(&self) -> u64 {
        let metrics = self.client.get("/v1/agent/metrics?format=prometheus").body;
        let count = metrics.lines().find_map(|line| line.strip_prefix("quorate_backend_repeated_writes "));
        count.map_or(0, |count| count.parse().expect("a count"))
    }

    /// Returns the statuses of writes that begin every 250 ms at each agent, while `fault` runs.
    fn statuses_during(&self, fault: impl FnOnce() + Send) -> Vec<(u16, String)> {
        assert_eq!(self.client.put("/v1/txn", r#"[{"KV": {"Verb": "delete-tree", "Key": "new/"}}]"#).status, 200);
        scope(|scope| {
            let fault = scope.spawn(fault);
            let mut writes = Vec::new();
            while !fault.is_finished() {
                for agent in self.cluster.servers.iter().chain([&self.client]) {
                    let path = format!("/v1/kv/new/{}?cas=0", writes.len());
                    writes.push(scope.spawn(move || agent.put(&path, "")));
                }
                sleep(Duration::from_millis(250));
            }
            let answers = writes.into_iter().map(|write| write.join().expect("an answer"));
            let mut statuses: Vec<_> = answers.map(|answer| (answer.status, answer.body.trim().to_owned())).collect();
            statuses.dedup();
            statuses
        })
    }
}

fn all_true() -> Vec<(u16, String)> {
    vec![(200, "true".to_owned())]
}

#[test]
fn a_write_whose_answer_is_lost_has_the_result_of_its_first_execution() {
    simulate!();
    let site = Site::form();
    let server = &site.cluster.servers[0];
    let overwrite = |key: &str| assert_eq!(server.put(&format!("/v1/kv/{key}"), "later").status, 200);
    let value = |key: &str| server.get(&format!("/v1/kv/{key}?raw&consistent")).body;

    let set = site.put_with_lost_answer("/v1/kv/set", "first", || overwrite("set"));
    assert_eq!((set.body.trim(), &*value("set")), ("true", "later"));

    let cas = site.put_with_lost_answer("/v1/kv/cas?cas=0", "first", || ());
    assert_eq!((cas.body.trim(), &*value("cas")), ("true", "first"));

    let operations = json!([{"KV": {"Verb": "cas", "Key": "txn", "Index": 0}}, {"KV": {"Verb": "get", "Key": "cas"}}]);
    let txn = site.put_with_lost_answer("/v1/txn", &operations.to_string(), || overwrite("cas"));
    assert_eq!(txn.json()["Results"][1]["KV"]["Value"], "Zmlyc3Q=", "the value was `first`: {txn:?}");

    let session = site.put_with_lost_answer("/v1/session/create", "", || ()).json()["ID"].clone();
    let sessions = server.get("/v1/session/list").json();
    assert_eq!(sessions.as_array().expect("a list").iter().map(|it| &it["ID"]).collect::<Vec<_>>(), [&session]);

    let session = session.as_str().expect("an ID");
    let release = || assert_eq!(server.put(&format!("/v1/kv/lock?release={session}"), "").body.trim(), "true");
    let lock = site.put_with_lost_answer(&format!("/v1/kv/lock?acquire={session}"), "", release);
    assert_eq!((lock.body.trim(), &server.get("/v1/kv/lock").json()[0]["Session"]), ("true", &Value::Null));

    let refused = site.put_with_lost_answer("/v1/session/create", r#"{"Node": "missing"}"#, || ());
    assert!(refused.body.ends_with("rpc error making call: Missing node registration"), "{refused:?}");

    assert_eq!(site.repetitions(), 6);
}

#[test]
fn a_repetition_is_authorized_again_and_its_denial_leaves_the_outcome_unknown() {
    simulate!();
    let site = Site::form();
    let server = &site.cluster.servers[0];
    let rules =
        json!({"Name": "app", "Rules": r#"key_prefix "" { policy = "write" } service "web" { policy = "write" }"#});
    assert_eq!(server.put("/v1/acl/policy", &rules.to_string()).status, 200);
    let token = server.put("/v1/acl/token", r#"{"Policies": [{"Name": "app"}]}"#).json();
    let field = |name: &str| token[name].as_str().expect("a token");

    // This write removes the service from which its permission follows.
    let web = r#"{"Node": "external", "Address": "10.0.0.1", "Service": {"Service": "web"}}"#;
    assert_eq!(server.put("/v1/catalog/register", web).status, 200);
    let path = format!("/v1/catalog/deregister?token={}", field("SecretID"));
    let removed = site.put_with_lost_answer(&path, r#"{"Node": "external", "ServiceID": "web"}"#, || ());
    assert_eq!(removed.status, 200, "{removed:?}");

    let revoke = || assert_eq!(server.put(&format!("/v1/acl/token/{}", field("AccessorID")), "{}").status, 200);
    let operations = json!([{"KV": {"Verb": "set", "Key": "txn"}}]).to_string();
    let denied = site.put_with_lost_answer(&format!("/v1/txn?token={}", field("SecretID")), &operations, revoke);
    assert!(denied.status == 500 && denied.body.starts_with("the outcome of the write is unknown"), "{denied:?}");
    assert!(denied.body.ends_with("its retry was denied"), "{denied:?}");
    assert_eq!(server.get("/v1/kv/txn").status, 200);
}

#[test]
#[ignore = "slow"]
fn no_write_fails_while_the_network_of_any_agent_is_away_for_five_seconds() {
    simulate!();
    let site = Site::form();
    for away in [site.cluster.leader(None), CLIENT, 0, 1, 2] {
        let others: Vec<usize> = (0..=CLIENT).filter(|host| *host != away).collect();
        let statuses = site.statuses_during(|| {
            site.lan.part(&[away], &others);
            sleep(Duration::from_secs(5));
            site.lan.heal();
            sleep(Duration::from_secs(2));
        });
        assert_eq!(statuses, all_true(), "host {away} was away");
        sleep(Duration::from_secs(60));
    }
}

#[test]
fn no_write_fails_while_the_disks_of_all_servers_stall() {
    simulate!();
    let site = Site::form();
    let set_hanging = |hangs| {
        SERVERS.into_iter().for_each(|server| site.lan.hosts[server].machine().change_disk(|disk| disk.hangs = hangs));
    };
    let statuses = site.statuses_during(|| {
        set_hanging(true);
        sleep(Duration::from_secs(12));
        set_hanging(false);
        sleep(Duration::from_secs(2));
    });
    assert_eq!(statuses, all_true());
}

#[test]
fn a_client_leaves_a_server_that_is_cut_off_from_the_others() {
    simulate!();
    let site = Site::form();
    for server in SERVERS {
        let others: Vec<usize> = SERVERS.into_iter().filter(|other| *other != server).collect();
        site.lan.part(&[server], &others);
        let written = site.client.put(&format!("/v1/kv/{server}?cas=0"), "");
        assert_eq!(written.body.trim(), "true", "server {server} was cut off");
        site.lan.heal();
        sleep(Duration::from_secs(10));
    }
}
