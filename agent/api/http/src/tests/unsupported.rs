//! Unimplemented features: their parameters and fields are refused, and their endpoints answer like a Consul 1.8.7
//! without any data.

use serde_json::{Value, json};

use super::test_server::{TestServer, get, refused};

#[tokio::test]
async fn reads_return_what_an_empty_consul_returns() {
    let server = TestServer::new().await;
    let no_uuid = "index error: UUID must be 36 characters";
    let no_namespace = "Invalid query parameter: \"ns\" - Namespaces are a Consul Enterprise feature";
    let no_mesh = "Quorate does not support the service mesh: connect.enabled only switches its CA on";
    let no_intention = format!("failed intention lookup: {no_uuid}");
    for (line, status, body) in [
        ("GET /v1/config/", 200, "[]"),
        ("GET /v1/config/service-defaults", 200, "[]"),
        ("GET /v1/config/proxy-defaults/global", 404, "Config entry not found for \"proxy-defaults\" / \"global\""),
        ("GET /v1/config/nope", 500, "invalid config entry kind: nope"),
        ("GET /v1/connect/intentions", 200, "[]"),
        ("GET /v1/connect/intentions/match?by=source&name=x", 200, "{\"x\":null}"),
        ("GET /v1/connect/intentions/match", 500, "required query parameter 'by' not set"),
        ("GET /v1/connect/intentions/check?source=a&destination=b", 200, "{\"Allowed\":true}"),
        ("GET /v1/connect/intentions/x", 400, no_intention.as_str()),
        ("GET /v1/discovery-chain/web", 500, no_mesh),
        ("GET /v1/discovery-chain/", 400, "Missing chain name"),
        ("GET /v1/catalog/gateway-services/x", 200, "null"),
        ("GET /v1/health/ingress/web", 200, "[]"),
        ("GET /v1/acl/tokens", 401, "ACL support disabled"),
        ("PUT /v1/acl/bootstrap", 401, "ACL support disabled"),
        ("GET /v1/connect/ca/roots?dc=nope", 500, "No path to datacenter"),
        ("GET /v1/kv/a?ns=x", 400, no_namespace),
        ("GET /v1/config/service-defaults?ns=x", 400, no_namespace),
        ("GET /v1/agent/health/service/name/x?ns=x", 400, no_namespace),
        ("GET /v1/query?ns=x", 200, "[]"),
    ] {
        server.check(line, status, body).await;
    }
    server.shut_down().await;
}

#[tokio::test]
async fn writes_fail_with_the_name_of_the_feature() {
    let server = TestServer::new().await;
    for (line, what) in [
        ("PUT /v1/config", "config entries"),
        ("DELETE /v1/config/proxy-defaults/global", "config entries"),
        ("POST /v1/connect/intentions", "intentions"),
    ] {
        server.check(line, 501, &format!("{what} are not supported by this agent")).await;
    }
    server.shut_down().await;
}

#[tokio::test]
async fn blocking_query_of_an_empty_table_waits_until_its_timeout() {
    let server = TestServer::new().await;
    let response = server.request("GET /v1/connect/intentions?index=1&wait=10ms").await;
    assert_eq!((response.status, response.header("x-consul-index"), response.body.as_str()), (200, "1", "[]"));
    assert_eq!(response.header("x-consul-knownleader"), "true");
    server.shut_down().await;
}

#[tokio::test]
async fn only_the_default_namespace_and_partition_exist() {
    let server = TestServer::new().await;
    assert_eq!(get(&server, "health/service/web?ns=default&partition=default&peer=").await, json!([]));
    for (query, reason) in [
        ("peer=east", "peering"),
        ("partition=a", "Enterprise"),
        ("ns=a", "Enterprise"),
        ("sameness-group=a", "Enterprise"),
    ] {
        refused(&server, &format!("GET /v1/health/service/web?{query}"), Value::Null, reason).await;
    }
    let service = |namespace| json!({"Name": "web", "Namespace": namespace, "Partition": "default"});
    assert_eq!(server.ask("PUT /v1/agent/service/register", &service("default")).await.0, 200);
    refused(
        &server,
        "PUT /v1/agent/service/register",
        service("a"),
        r#""Namespace": it is a feature of Consul Enterprise"#,
    )
    .await;
    server.shut_down().await;
}

#[tokio::test]
async fn fields_that_libraries_always_send_are_taken_while_they_are_empty() {
    let server = TestServer::new().await;
    let check = |port| json!({"Node": "n", "Address": "10.0.0.1", "Check": {"Name": "c", "ExposedPort": port, "Definition": {"TLSServerName": "a"}}});
    assert_eq!(server.ask("PUT /v1/catalog/register", &check(0)).await.0, 200);
    assert_eq!(get(&server, "health/node/n").await[0]["Definition"], json!({"TLSServerName": "a"}));
    refused(&server, "PUT /v1/catalog/register", check(80), "service mesh").await;
    let query = |targets| json!({"Name": "q", "Service": {"Service": "web", "Failover": {"Targets": targets}}});
    assert_eq!(server.ask("POST /v1/query", &query(Value::Null)).await.0, 200);
    refused(&server, "POST /v1/query", query(json!([{"Peer": "east"}])), "peering").await;
    for (check, reason) in [
        (json!({"OSService": "a", "Interval": "1s"}), r#""OSService": checks of Windows services"#),
        (json!({"TTL": "1m", "FailuresBeforeWarning": 2}), "can't be higher"),
    ] {
        refused(&server, "PUT /v1/agent/service/register", json!({"Name": "web", "Check": check}), reason).await;
    }
    server.shut_down().await;
}
