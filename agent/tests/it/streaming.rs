//! `use_streaming_backend`: a client answers health queries from its views as the servers would.

use rustix::process::Signal;
use serde_json::{Value, json};

use crate::request_forwarding::{client, servers};
use crate::support::secured::{DEPLOYER, DEPLOYER_ACCESSOR, ROOT, Secured, command};
use crate::support::{Agent, Answer, eventually, scratch, simulate};

const WEB: &str = "/v1/health/service/web";

#[track_caller]
fn put(agent: &Agent, path: &str, body: &Value) {
    eventually(path, || agent.put(&format!("/v1/{path}?token={ROOT}"), &body.to_string()), |it| it.status == 200);
}

fn register(agent: &Agent, node: &str, status: &str, mut service: Value) {
    service["ID"] = json!("id");
    let check =
        json!({"Name": "up", "ServiceID": "id", "Status": status, "Definition": {"TCP": "a:1", "Interval": "1s"}});
    let body =
        json!({"Node": node, "Address": "10.0.0.1", "NodeMeta": {"rack": node}, "Service": service, "Check": check});
    put(agent, "catalog/register", &body);
}

/// Gives the deployer only these rules.
fn permit(server: &Agent, policy: &str, rules: &str) {
    put(server, "acl/policy", &json!({"Name": policy, "Rules": rules}));
    put(server, &format!("acl/token/{DEPLOYER_ACCESSOR}"), &json!({"Policies": [{"Name": policy}]}));
}

pub(crate) fn is_streamed(answer: &Answer) -> bool {
    answer.header("x-consul-query-backend") == Some("streaming")
}

pub(crate) fn index(answer: &Answer) -> u64 {
    answer.header("x-consul-index").unwrap().parse().unwrap()
}

pub(crate) fn gauge(agent: &Agent, name: &str) -> f64 {
    gauge_with_token(agent, ROOT, name)
}

pub(crate) fn gauge_with_token(agent: &Agent, token: &str, name: &str) -> f64 {
    let metrics = agent.get(&format!("/v1/agent/metrics?token={token}")).json();
    let gauges = metrics["Gauges"].as_array().unwrap().iter();
    gauges.filter(|it| it["Name"].as_str().unwrap().ends_with(name)).filter_map(|it| it["Value"].as_f64()).sum()
}

/// Waits until the client's view gives the server's answer.
#[track_caller]
fn check(server: &Agent, client: &Agent, path: &str) {
    let essence = |answer: &Answer| {
        let names = ["index", "knownleader", "lastcontact", "results-filtered-by-acls", "effective-consistency"];
        (answer.body.clone(), names.map(|name| answer.header(&format!("x-consul-{name}")).map(str::to_owned)))
    };
    for mode in ["cached", "index=1&wait=20ms"] {
        let both = || (client.get(&format!("{path}&{mode}")), server.get(path));
        eventually(path, both, |(viewed, read)| is_streamed(viewed) && essence(viewed) == essence(read));
    }
}

#[test]
fn views_equal_the_answers_of_the_server_through_changes_of_catalog_and_token_and_a_restore() {
    simulate!();
    let dir = scratch();
    let Secured { server, client } = Secured::start(dir.path(), |_| String::new());
    let check_all = || {
        for token in [ROOT, DEPLOYER, ""] {
            let queries =
                ["", "passing", "stale", "tag=A", "tag=a&tag=b", "node-meta=rack:a", "filter=Service.Port==80"];
            for query in queries {
                check(&server, &client, &format!("{WEB}?token={token}&{query}"));
            }
            check(&server, &client, &format!("/v1/health/connect/web?token={token}"));
        }
    };
    permit(&server, "web", r#"service "web" { policy = "read" } node_prefix "" { policy = "read" }"#);
    check_all();
    register(&server, "a", "passing", json!({"Service": "web", "Tags": ["a", "b"], "Meta": {}}));
    register(&server, "B", "warning", json!({"Service": "web", "Tags": ["a"], "Port": 80}));
    let proxy = json!({"DestinationServiceName": "web", "Config": {"a": 1}});
    register(&server, "p", "passing", json!({"Service": "proxy", "Kind": "connect-proxy", "Port": 1, "Proxy": proxy}));
    check_all();
    let backup = dir.path().join("backup.snap");
    command(&server.http(), ROOT, &format!("snapshot save {}", backup.display())).unwrap();
    // The ACL rule for `web` does not cover the service `WEB`, since ACLs are case-sensitive.
    register(&server, "c", "critical", json!({"Service": "WEB"}));
    check_all();
    permit(&server, "one-node", r#"service_prefix "" { policy = "read" } node "a" { policy = "read" }"#);
    check_all();
    put(&server, "catalog/deregister", &json!({"Node": "a"}));
    check_all();
    command(&server.http(), ROOT, &format!("snapshot restore {}", backup.display())).unwrap();
    check_all();
    assert_eq!(gauge(&client, "views.open"), 12.0, "only tag, node-meta and token need views of their own");

    let path = format!("{WEB}?token={DEPLOYER}");
    for query in
        ["", "index=1&consistent", "index=1&near=_agent", "index=1&merge-central-config", "index=9999&wait=9ms"]
    {
        let answer = client.get(&format!("{path}&{query}"));
        assert!(answer.status == 200 && !is_streamed(&answer), "{query}: {answer:?}");
    }
    let blocking = format!("{path}&index={}", index(&server.get(&path)));
    std::thread::scope(|scope| {
        let waiting = scope.spawn(|| client.get(&blocking));
        command(&server.http(), ROOT, &format!("acl token delete -id {DEPLOYER_ACCESSOR}")).unwrap();
        register(&server, "secret", "passing", json!({"Service": "web"}));
        assert_eq!(waiting.join().unwrap().status, 403);
    });
    eventually("the refusal", || client.get(&format!("{path}&cached")), |it| it.status == 403);
}

#[test]
fn either_key_turns_streaming_off() {
    simulate!();
    for setting in ["use_streaming_backend = false", "rpc { enable_streaming = false }"] {
        let dir = scratch();
        let Secured { server, client } = Secured::start(dir.path(), |_| setting.to_owned());
        for (node, mode) in [("one", "index=1"), ("two", "cached"), ("three", "cached")] {
            register(&server, node, "passing", json!({"Service": "web"}));
            let answer =
                eventually(node, || client.get(&format!("{WEB}?{mode}&token={ROOT}")), |it| it.body.contains(node));
            assert!(!is_streamed(&answer), "{setting}");
        }
    }
}

#[test]
fn a_view_leaves_a_paused_server_and_ends_without_a_leader() {
    simulate!();
    let dir = scratch();
    let mut servers = servers(dir.path());
    let client = client(dir.path(), &servers[0], &[]);
    let take_streaming = |servers: &mut Vec<Agent>| {
        let find = || servers.iter().position(|it| gauge(it, "grpc.server.streams") > 0.0);
        let position = eventually("a stream", find, Option::is_some);
        servers.remove(position.unwrap())
    };
    register(&client, "first", "passing", json!({"Service": "web"}));
    check(&servers[0], &client, &format!("{WEB}?"));
    let before = index(&client.get(WEB));
    let paused = take_streaming(&mut servers);
    paused.signal(Signal::STOP);
    register(&servers[0], "second", "passing", json!({"Service": "web"}));
    let woken = client.get(&format!("{WEB}?index={before}"));
    assert!(is_streamed(&woken) && woken.body.contains("second"), "{woken:?}");

    let _alone = take_streaming(&mut servers);
    drop((paused, servers));
    eventually("the end of the view", || gauge(&client, "views.open"), |open| *open == 0.0);
    for mode in ["cached", "stale&index=1"] {
        let admits_it = |it: &Answer| it.header("x-consul-knownleader") == Some("false") && it.body.contains("second");
        eventually(mode, || client.get(&format!("{WEB}?{mode}")), admits_it);
    }
}
