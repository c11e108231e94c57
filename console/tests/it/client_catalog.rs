//! The client's requests to the catalog: which services it watches, and which it only counts.

use agent_simulator::simulate;
use console_platform::executor::Executor;
use console_ui::messages::connection::AgentId;
use console_ui::messages::node_agent::{NodeAgent, Purpose, Way};
use console_ui::messages::polled::Polled;
use console_ui::messages::{CatalogWatch, Effect, Msg, PollError, Source};

use crate::fake_agent::{FakeAgent, Reply, TestClient, agent_self, event, json, status};

const STREAM: &str = ": hello\n\n";

fn entry(id: &str) -> String {
    format!(
        r#"{{"Node":{{"Node":"n1","Address":"10.0.0.1","Meta":null}},"Service":{{"ID":"{id}","Service":"web","Tags":null,
        "Address":"","Meta":null,"Port":70000,"Weights":{{"Passing":1,"Warning":1}}}},"Checks":[]}}"#
    )
}

/// The instance IDs of this service.
fn ids(msg: &Msg, of: &str) -> Option<Vec<String>> {
    match msg {
        Msg::Polled { polled: Polled::Instances { service, entries }, .. } if service == of => {
            Some(entries.iter().map(|entry| entry.service.id.clone()).collect())
        }
        _ => None,
    }
}

fn selecting(service: &str) -> CatalogWatch {
    CatalogWatch { service: Some(service.to_owned()), ..CatalogWatch::default() }
}

/// A JSON reply like that of [`json`], with the given index.
fn json_at(index: &'static str, body: &str) -> Reply {
    Reply::Full(200, index, body.to_owned())
}

#[test]
fn selected_service_is_watched_and_others_are_counted() {
    simulate!();
    Executor::new().expect("a runtime").block_on(async {
        let fake = FakeAgent::new(|request| match request.path() {
            "/v1/agent/events" => Reply::OpenStream(STREAM.to_owned()),
            "/v1/catalog/services" if request.target.contains("index=") => Reply::Silence,
            "/v1/catalog/services" => json(r#"{"web":["v1"],"db":null}"#),
            "/v1/health/service/web" if request.target.contains("index=5&") => {
                json_at("x-consul-index: 6\r\n", &format!("[{},{}]", entry("web-1"), entry("web-2")))
            }
            "/v1/health/service/web" if request.target.contains("index=") => Reply::Silence,
            "/v1/health/service/web" => json(&format!("[{}]", entry("web-1"))),
            "/v1/internal/ui/nodes" => json(r#"[{"Node":"n1","Services":[{"ID":"db-1","Service":"db"}]}]"#),
            _ => status(404, ""),
        });
        let mut client = TestClient::new(&[&fake.address]);
        let names = |msg: &Msg| match msg {
            Msg::Polled { polled: Polled::Services(named), .. } => Some(named.keys().cloned().collect::<Vec<_>>()),
            _ => None,
        };
        assert_eq!(client.wait_for("the service names", names).await, ["db", "web"]);
        client.client.perform(Effect::Watch(selecting("web")));
        assert_eq!(client.wait_for("the first instances of web", |msg| ids(msg, "web")).await, ["web-1"]);
        assert_eq!(client.wait_for("the changed instances of web", |msg| ids(msg, "web")).await, ["web-1", "web-2"]);
        let of_db = |msg: &Msg| match msg {
            Msg::Polled { polled: Polled::AllInstances(all), .. } => Some(all["db"][0].id.clone()),
            _ => None,
        };
        for revision in 1..3 {
            client.client.perform(Effect::Watch(CatalogWatch { all_instances: Some(revision), ..selecting("web") }));
            assert_eq!(client.wait_for("the instances of db", of_db).await, "db-1");
        }
    });
}

#[test]
fn forbidden_service_does_not_block_the_next_one() {
    simulate!();
    Executor::new().expect("a runtime").block_on(async {
        let fake = FakeAgent::new(|request| match request.path() {
            "/v1/agent/events" => Reply::OpenStream(STREAM.to_owned()),
            "/v1/health/service/secret" => status(403, "Permission denied"),
            "/v1/health/service/web" if request.target.contains("index=") => Reply::Silence,
            "/v1/health/service/web" => json(&format!("[{}]", entry("web-1"))),
            _ => status(404, ""),
        });
        let mut client = TestClient::new(&[&fake.address]);
        client.client.perform(Effect::Watch(selecting("secret")));
        let denied = |msg: &Msg| match msg {
            Msg::PollFailed { source: Source::Instances, error, .. } => Some(*error),
            _ => None,
        };
        assert_eq!(client.wait_for("the denied request", denied).await, PollError::Forbidden);
        client.client.perform(Effect::Watch(selecting("web")));
        assert_eq!(client.wait_for("web", |msg| ids(msg, "web")).await, ["web-1"]);
    });
}

#[test]
fn check_policies_are_read_from_the_nodes_own_agent() {
    simulate!();
    Executor::new().expect("a runtime").block_on(async {
        let active = FakeAgent::new(|request| match request.path() {
            "/v1/agent/events" => Reply::OpenStream(STREAM.to_owned()),
            _ => status(404, ""),
        });
        // The agent of the node "one".
        let own_agent = FakeAgent::new(|request| match request.path() {
            "/v1/agent/self" => agent_self("one", "1", &request.host),
            "/v1/agent/events" => {
                let check = |id: &str, more: &str| {
                    format!(
                        r#""Type":"present","CheckID":"{id}","Name":"up","Status":"passing","Output":"","Notes":"",
                        "CheckType":"tcp","ServiceID":"web","Service":"web","Registrar":"api"{more}"#
                    )
                    .replace('\n', "")
                };
                let frames = [
                    event(1, "check", &check("c1", r#","IntervalMs":10000"#)),
                    event(2, "check", &check("c2", "")),
                    "event: snapshot-end\ndata: {}\n\n".to_owned(),
                ];
                Reply::OpenStream(frames.concat())
            }
            _ => status(404, ""),
        });
        let mut client = TestClient::new(&[&active.address]);
        let watch_of = |node: &str| {
            let ways = vec![Way { address: own_agent.address.clone(), is_accepted: false }];
            let agent = NodeAgent {
                like: AgentId(0),
                node: node.to_owned(),
                datacenter: None,
                purpose: Purpose::Read,
                ways,
                accepts_proof: false,
            };
            CatalogWatch { agent: Some(Box::new(agent)), ..CatalogWatch::default() }
        };
        client.client.perform(Effect::Watch(watch_of("one")));
        let policies = |msg: &Msg| match msg {
            Msg::Polled { polled: Polled::AgentChecks { node, checks }, .. } => {
                Some((node.clone(), checks.iter().map(|it| (it.check_id.clone(), it.interval_ms)).collect::<Vec<_>>()))
            }
            _ => None,
        };
        let expected = ("one".to_owned(), vec![("c1".to_owned(), Some(10_000)), ("c2".to_owned(), None)]);
        assert_eq!(client.wait_for("the check policies", policies).await, expected);
    });
}

#[test]
fn checks_are_followed_by_node_and_read_whole_once_the_servers_refuse_that() {
    simulate!();
    Executor::new().expect("a runtime").block_on(async {
        let fake = FakeAgent::new(|request| match request.path() {
            "/v1/agent/events" => Reply::OpenStream(STREAM.to_owned()),
            "/v1/changes/health" => json("{}"),
            "/v1/changes/checks-by-node" if request.target.contains("index=5&") => {
                json_at("x-consul-index: 6\r\n", r#"{"Nodes":["n2"],"Checks":[{"Node":"n2"}]}"#)
            }
            "/v1/changes/checks-by-node" if request.target.contains("index=") => status(409, "an earlier version"),
            "/v1/changes/checks-by-node" => json(r#"{"Nodes":null,"Checks":[{"Node":"n1"}]}"#),
            "/v1/health/state/any" if request.target.contains("index=") => Reply::Silence,
            "/v1/health/state/any" => json(r#"[{"Node":"n3"}]"#),
            _ => status(404, ""),
        });
        let mut client = TestClient::new(&[&fake.address]);
        let checks = |msg: &Msg| match msg {
            Msg::Polled { polled: Polled::CheckRows(rows), .. } => Some(format!("all: {}", rows[0].node)),
            Msg::Polled { polled: Polled::ChecksOfNodes { nodes, .. }, .. } => Some(format!("of {}", nodes[0])),
            Msg::PollFailed { source: Source::Checks, .. } => Some("a failure".to_owned()),
            _ => None,
        };
        for expected in ["all: n1", "of n2", "all: n3"] {
            assert_eq!(client.wait_for("checks", checks).await, expected);
        }
    });
}
