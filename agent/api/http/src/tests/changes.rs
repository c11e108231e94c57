//! `/v1/changes`: authors, the cursor, and blocked endpoints. `access_control.rs` has the filter of the rows.

use agent_store::command::{AssignClusterId, Command};
use shared_api::changes::{ChecksByNode, HealthChanges, RecentChanges};
use shared_api::health::HealthCheck;

use super::access_control::server;
use super::test_server::TestServer;

async fn list(server: &TestServer, after: u64, token: &str) -> RecentChanges {
    let response = server.send(&format!("GET /v1/changes?after={after}"), "", &[("x-consul-token", token)]).await;
    serde_json::from_str(&response.body).expect("changes")
}

#[tokio::test]
async fn a_busy_key_is_one_change_whose_author_needs_acl_read() {
    let mut server = server().await;
    let local = server.api.context.backend.local_server().expect("a server");
    // Assign the cluster ID as a new leader would. That raises the state's format to one that records the authors of
    // changes.
    local.write(Command::AssignClusterId(AssignClusterId(uuid::Uuid::max()))).await.expect("written");
    server.context_mut().requests.block_endpoints.push("/v1/kv/a".to_owned());
    let writer = server.create_token(1 << 100, r#"key_prefix "" { policy = "write" }"#).await;
    let auditor = server.create_token(1 << 101, r#"acl = "read" key_prefix "" { policy = "read" }"#).await;
    let before = list(&server, 0, &writer).await;
    assert_eq!(before.changes, [], "the only key is blocked");
    assert!(before.filtered);
    for value in 0..12 {
        server.send("PUT /v1/kv/busy", &value.to_string(), &[("x-consul-token", &writer)]).await;
    }
    for (token, author) in [(&auditor, Some(&writer)), (&writer, None)] {
        let [change] = list(&server, before.index, token).await.changes.try_into().expect("one change");
        assert_eq!((change.object.id.as_str(), change.count), ("busy", 12));
        assert_eq!(change.author.as_ref().map(|author| &author.accessor_id), author);
    }
    server.shut_down().await;
}

#[tokio::test]
async fn the_changes_of_health_begin_at_the_given_time() {
    let server = server().await;
    let rules = r#"node_prefix "" { policy = "write" }"#;
    let token = server.create_token(1 << 100, rules).await;
    let headers = [("x-consul-token", token.as_str())];
    for status in ["passing", "critical"] {
        let check = format!(r#"{{"CheckID": "up", "Status": "{status}"}}"#);
        let body = format!(r#"{{"Node": "far", "Address": "192.0.2.1", "Check": {check}}}"#);
        server.send("PUT /v1/catalog/register", &body, &headers).await;
    }
    let body = server.send("GET /v1/changes/health", "", &headers).await.body;
    let all: HealthChanges = serde_json::from_str(&body).expect("changes");
    let last = all.changes.last().expect("a change");
    for (from, expected) in
        [(last.time, Some(last)), (shared_time::WallTime::from_micros(last.time.micros() + 1), None)]
    {
        let body = server.send(&format!("GET /v1/changes/health?from={from}"), "", &headers).await.body;
        assert_eq!(serde_json::from_str::<HealthChanges>(&body).expect("changes").changes.last(), expected);
    }
    let refusal = server.send("GET /v1/changes/health?from=today", "", &headers).await.body;
    assert!(refusal.contains("invalid from"), "{refusal}");
    server.shut_down().await;
}

#[tokio::test]
async fn only_the_checks_of_changed_nodes_follow_an_index() {
    let mut server = server().await;
    let token = server.create_token(1 << 100, r#"node_prefix "far" { policy = "write" }"#).await;
    let headers = [("x-consul-token", token.as_str())];
    let register = async |server: &TestServer, node: &str, output: &str| {
        let check = format!(r#"{{"CheckID": "up", "Output": "{output}"}}"#);
        let body = format!(r#"{{"Node": "{node}", "Address": "192.0.2.1", "Check": {check}}}"#);
        server.send("PUT /v1/catalog/register", &body, &headers).await;
    };
    let read = async |server: &TestServer, index: u64| {
        let response = server.send(&format!("GET /v1/changes/checks-by-node?index={index}"), "", &headers).await;
        let ChecksByNode::<HealthCheck> { nodes, checks } = serde_json::from_str(&response.body).expect("checks");
        let newest = checks.iter().map(|check| check.modify_index).max().expect("a check");
        (nodes, Vec::from_iter(checks.into_iter().map(|check| check.output)), newest)
    };
    register(&server, "far-1", "one").await;
    register(&server, "far-2", "two").await;
    let (nodes, outputs, index) = read(&server, 0).await;
    assert_eq!((nodes, outputs), (None, vec!["one".to_owned(), "two".to_owned()]));
    register(&server, "far-1", "three").await;
    let (nodes, outputs, _) = read(&server, index).await;
    assert_eq!((nodes, outputs), (Some(vec!["far-1".to_owned()]), vec!["three".to_owned()]));
    server.context_mut().requests.block_endpoints.push("/v1/health/".to_owned());
    let refusal = server.send("GET /v1/changes/checks-by-node", "", &headers).await.body;
    assert!(refusal.contains("blocked"), "{refusal}");
    server.shut_down().await;
}
