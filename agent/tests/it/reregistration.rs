//! Registrations that meet an earlier one. `assets/conformance/sequences` finds such cases.

use std::time::Duration;

use serde_json::{Value, json};

use crate::support::{Agent, scratch, simulate};

#[track_caller]
fn put(agent: &Agent, path: &str, body: &Value) {
    let answer = agent.put(&format!("/v1/{path}"), &body.to_string());
    assert_eq!(answer.status, 200, "{answer:?}");
}

#[test]
fn a_check_that_is_registered_again_keeps_its_status_and_its_sessions() {
    simulate!();
    let dir = scratch();
    let agent = Agent::server(dir.path());
    let check = json!({"Name": "c", "TTL": "10m"});
    put(&agent, "agent/check/register", &check);
    put(&agent, "agent/check/update/c", &json!({"Status": "passing", "Output": "fine"}));
    put(&agent, "session/create", &json!({"NodeChecks": ["c"]}));
    put(&agent, "agent/check/register", &check);
    let kept = &agent.get("/v1/agent/checks").json()["c"];
    assert_eq!([&kept["Status"], &kept["Output"]], ["passing", "fine"]);
    assert_eq!(agent.get("/v1/session/list").json()[0]["NodeChecks"], json!(["c"]));
}

#[test]
fn all_checks_of_a_service_get_its_new_tags_at_once() {
    simulate!();
    let dir = scratch();
    let agent = Agent::server(dir.path());
    let register =
        |tag| put(&agent, "agent/service/register", &json!({"Name": "web", "Tags": [tag], "Check": {"TTL": "1h"}}));
    register("blue");
    put(&agent, "agent/check/register", &json!({"Name": "c", "TTL": "1h", "ServiceID": "web"}));
    for tag in ["green", "blue"] {
        register(tag);
        let checks = agent.get("/v1/health/checks/web").json();
        assert_eq!([&checks[0]["ServiceTags"][0], &checks[1]["ServiceTags"][0]], [tag; 2]);
    }
}

#[test]
fn another_port_wakes_the_lists_of_checks_and_of_services() {
    simulate!();
    let dir = scratch();
    let agent = Agent::server(dir.path());
    let check = json!({"TTL": "1h", "Status": "passing"});
    let register = |port| put(&agent, "agent/service/register", &json!({"Name": "web", "Port": port, "Check": check}));
    register(80);
    let paths =
        ["health/state/any", "health/state/passing", "health/checks/web", "health/node/one", "catalog/services"];
    for (port, path) in (81..).zip(paths) {
        let index = agent.get(&format!("/v1/{path}")).index().unwrap();
        std::thread::scope(|scope| {
            let watch = scope.spawn(|| agent.get(&format!("/v1/{path}?index={index}&wait=10m")).index());
            std::thread::sleep(Duration::from_secs(1));
            register(port);
            assert!(watch.join().unwrap() > Some(index), "{path}");
        });
    }
}
