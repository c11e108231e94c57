//! A registration needs the permissions for what it replaces, over every route.

use serde_json::{Value, json};

use super::access_control::server;
use super::test_server::NODE_ID;

const ALL: &str = r#"node_prefix "" { policy = "write" } service_prefix "" { policy = "write" }"#;

/// Asserts that each request is refused for a token with only `rules`, and succeeds for a token with all permissions.
async fn check(rules: &str, requests: Vec<(&str, Value)>) {
    for (line, body) in requests {
        let server = server().await;
        let few = server.create_token(10 << 64, rules).await;
        let all = server.create_token(11 << 64, ALL).await;
        for (path, own) in [
            ("PUT /v1/agent/service/register", json!({"Name": "db"})),
            ("PUT /v1/catalog/register", json!({"Node": "one", "SkipNodeUpdate": true, "Service": {"Service": "db"}})),
        ] {
            assert!(matches!(server.answer(path, &own.to_string(), &all).await.trim(), "" | "true"));
        }
        let answer = server.answer(line, &body.to_string(), &few).await;
        assert!(answer.contains("Permission denied"), "{line} {body}: {answer}");
        let answer = server.answer(line, &body.to_string(), &all).await;
        assert!(matches!(answer.trim(), "" | "true") || answer.contains(r#""Errors":null"#), "{line} {body}: {answer}");
        server.shut_down().await;
    }
}

#[tokio::test]
async fn a_service_takes_no_check_of_another_service_or_of_the_node() {
    let mut requests = Vec::new();
    for id in ["web-up", "WEB-UP", "serfHealth", "serfhealth"] {
        let check = json!({"Node": "one", "CheckID": id, "ServiceID": "db", "Status": "passing"});
        requests.push(("PUT /v1/catalog/register", json!({"Node": "one", "SkipNodeUpdate": true, "Check": check})));
        requests.push(("PUT /v1/txn", json!([{"Check": {"Verb": "set", "Check": check}}])));
    }
    for id in ["service:w1", "SERVICE:W1", "serfHealth", "_node_maintenance", "_service_maintenance:w1"] {
        requests.push(("PUT /v1/agent/service/register", json!({"Name": "db", "Check": {"CheckID": id, "TTL": "1h"}})));
        requests.push(("PUT /v1/agent/check/register", json!({"Name": id, "ServiceID": "db", "TTL": "1h"})));
    }
    for id in ["W1", "consul"] {
        requests.push(("PUT /v1/agent/service/register", json!({"Name": "db", "ID": id})));
    }
    check(r#"service "db" { policy = "write" }"#, requests).await;
}

#[tokio::test]
async fn a_service_replaces_no_other_by_its_id() {
    let mut requests = Vec::new();
    for id in ["web", "WEB"] {
        let service = json!({"ID": id, "Service": "db"});
        requests.push(("PUT /v1/catalog/register", json!({"Node": "one", "SkipNodeUpdate": true, "Service": service})));
        requests.push(("PUT /v1/txn", json!([{"Service": {"Verb": "set", "Node": "one", "Service": service}}])));
    }
    check(r#"service "db" { policy = "write" }"#, requests).await;
}

#[tokio::test]
async fn a_node_replaces_no_other_by_its_id_or_by_the_case_of_its_name() {
    let nodes = [json!({"Node": "new", "ID": NODE_ID, "Address": "a"}), json!({"Node": "ONE", "Address": "a"})];
    let mut requests = vec![("PUT /v1/catalog/deregister", json!({"Node": "ONE"}))];
    for node in nodes {
        requests.push(("PUT /v1/txn", json!([{"Node": {"Verb": "set", "Node": node}}])));
        requests.push(("PUT /v1/catalog/register", node));
    }
    check(r#"node "new" { policy = "write" } node "ONE" { policy = "write" }"#, requests).await;
}
