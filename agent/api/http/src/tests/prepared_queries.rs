//! Prepared queries over HTTP, compared with the responses of Consul 1.8.7.

use serde_json::{Value, json};

use super::test_server::{TestServer, get, refused};

async fn create(server: &TestServer, body: Value) -> String {
    let (status, created) = server.ask("POST /v1/query", &body).await;
    assert_eq!(status, 200, "{created}");
    created["ID"].as_str().expect("an ID").to_owned()
}

fn names(result: &Value) -> Vec<&str> {
    let nodes = result["Nodes"].as_array().expect("nodes");
    nodes.iter().filter_map(|row| row["Node"]["Node"].as_str()).collect()
}

#[tokio::test]
async fn queries_are_created_changed_and_deleted() {
    let server = TestServer::new().await;
    server.check("GET /v1/query", 200, "[]").await;
    let id = create(&server, json!({"Name": "web", "Service": {"Service": "web", "Tags": []}})).await;
    let response = server.request(&format!("GET /v1/query/{id}")).await;
    let index = response.header("x-consul-index").to_owned();
    let expected = format!(
        r#"[{{"ID":"{id}","Name":"web","Session":"","Token":"","Template":{{"Type":"","Regexp":"","RemoveEmptyTags":false}},"Service":{{"Service":"web","Failover":{{"NearestN":0,"Datacenters":null}},"OnlyPassing":false,"IgnoreCheckIDs":null,"Near":"","Tags":[],"NodeMeta":null,"ServiceMeta":null,"Connect":false}},"DNS":{{"TTL":""}},"CreateIndex":{index},"ModifyIndex":{index}}}]"#
    );
    assert_eq!(response.body, expected);
    server.check("GET /v1/query", 200, &expected).await;
    let update = json!({"ID": "ignored", "Name": "api", "Service": {"Service": "api"}, "DNS": {"TTL": "10s"}});
    assert_eq!(server.ask(&format!("PUT /v1/query/{id}"), &update).await, (200, json!("")));
    let changed = server.ask(&format!("GET /v1/query/{id}"), &Value::Null).await.1;
    assert_eq!((&changed[0]["Name"], &changed[0]["DNS"]["TTL"]), (&json!("api"), &json!("10s")));
    server.check(&format!("DELETE /v1/query/{id}"), 200, "").await;
    server.check(&format!("GET /v1/query/{id}"), 404, "Query not found").await;
    let missing = format!("Cannot modify non-existent prepared query: '{id}'");
    server.check(&format!("DELETE /v1/query/{id}"), 500, &missing).await;
    server.shut_down().await;
}

#[tokio::test]
async fn queries_and_templates_are_executed() {
    let server = TestServer::new().await;
    let register = async |node: &str, status: &str| {
        let body = json!({"Node": node, "Address": "10.0.0.1", "Service": {"Service": "web", "Port": 80},
            "Check": {"Name": "up", "ServiceID": "web", "Status": status}});
        assert_eq!(server.ask("PUT /v1/catalog/register", &body).await, (200, json!(true)));
    };
    register("w1", "passing").await;
    register("w2", "warning").await;
    register("w3", "critical").await;
    let id = create(&server, json!({"Name": "web", "Service": {"Service": "web"}, "DNS": {"TTL": "5s"}})).await;
    for name in ["web", "WEB", &id] {
        let (_, mut result) = server.ask(&format!("GET /v1/query/{name}/execute?near=w2"), &Value::Null).await;
        assert_eq!(names(&result), ["w2", "w1"], "{name}");
        result["Nodes"] = json!([]);
        let expected = r#"{"Service":"web","Nodes":[],"DNS":{"TTL":"5s"},"Datacenter":"dc1","Failovers":0,"Index":0,"LastContact":0,"KnownLeader":true,"ConsistencyLevel":"leader"}"#;
        assert_eq!(result.to_string(), expected);
    }
    let limited = server.ask("GET /v1/query/web/execute?limit=1&near=w1", &Value::Null).await.1;
    assert_eq!(names(&limited), ["w1"]);
    assert_eq!(server.ask("GET /v1/query/web/execute?connect=true", &Value::Null).await.1["Nodes"], json!([]));
    create(
        &server,
        json!({"Name": "", "Template": {"Type": "name_prefix_match", "Regexp": "^([^.]+)"},
            "Service": {"Service": "${match(1)}", "OnlyPassing": true}}),
    )
    .await;
    let (_, explained) = server.ask("GET /v1/query/web.x/explain", &Value::Null).await;
    assert_eq!(explained["Query"]["Service"]["Service"], "web");
    assert_eq!(names(&server.ask("GET /v1/query/web.x/execute", &Value::Null).await.1), ["w1"]);
    server.shut_down().await;
}

#[tokio::test]
async fn invalid_requests_get_consuls_error() {
    let server = TestServer::new().await;
    let no_uuid = "failed prepared query lookup: index error: UUID must be 36 characters";
    let not_to_change = format!("Prepared Query lookup failed: {no_uuid}");
    let template = json!({"Name": "t-", "Template": {"Type": "name_prefix_match"}, "Service": {"Service": "web"}});
    let template = create(&server, template).await;
    for (line, status, text) in [
        ("GET /v1/query/x", 500, no_uuid),
        ("DELETE /v1/query/x", 500, &*not_to_change),
        ("GET /v1/query/x/execute", 404, "Query not found"),
        ("GET /v1/query/x/explain", 404, "Query not found"),
        ("GET /v1/query/x/execute?limit=x", 500, "Bad limit: strconv.Atoi: parsing \"x\": invalid syntax"),
        ("GET /v1/query/x/execute?dc=nope", 500, "No path to datacenter"),
        (
            &format!("GET /v1/query/{template}/execute"),
            500,
            "prepared query templates can only be resolved up by name, not by ID",
        ),
        ("POST /v1/query", 400, "Request decode failed: EOF"),
    ] {
        server.check(line, status, text).await;
    }
    for (line, allowed) in [
        ("PUT /v1/query", "OPTIONS,GET,POST"),
        ("POST /v1/query/x", "GET,PUT,DELETE"),
        ("PUT /v1/query/x/execute", "GET"),
    ] {
        let response = server.request(line).await;
        assert_eq!((response.status, response.header("allow")), (405, allowed), "{line}");
    }
    let service = json!({"Service": "web"});
    let unknown = "e3b0c442-98fc-1c14-9afb-4c8996fb9242";
    for (body, text) in [
        (json!({}), "Invalid prepared query: Must be bound to a session"),
        (
            json!({"ID": unknown, "Name": "a", "Service": service}),
            "ID must be empty when creating a new prepared query",
        ),
        (json!({"Name": "T-", "Service": service}), "name 'T-' aliases an existing query name"),
        (json!({"Session": "x", "Service": service}), "invalid session: index error: UUID must be 36 characters"),
        (json!({"Session": unknown, "Service": service}), &*format!("invalid session \"{unknown}\"")),
    ] {
        assert_eq!(server.ask("POST /v1/query", &body).await, (500, json!(text)), "{body}");
    }
    server.shut_down().await;
}

#[tokio::test]
async fn query_filters_by_reserved_metadata_and_absent_checks_are_null() {
    let server = TestServer::new().await;
    let meta = json!({"consul-network-segment": ""});
    let node = json!({"Node": "x", "Address": "10.0.0.1", "NodeMeta": meta, "Service": {"Service": "w"}});
    assert_eq!(server.ask("PUT /v1/catalog/register", &node).await.0, 200);
    let service = json!({"Service": "w", "NodeMeta": {"consul-network-segment": "${agent.segment}"}});
    let query = json!({"Name": "q", "Template": {"Type": "name_prefix_match"}, "Service": service});
    assert_eq!(server.ask("POST /v1/query", &query).await.0, 200);
    let result = server.ask("GET /v1/query/q/execute", &Value::Null).await.1;
    assert_eq!(result["Nodes"][0].get("Checks"), Some(&Value::Null), "{result}");
    server.shut_down().await;
}

#[tokio::test]
async fn failover_targets_are_interpolated_and_exclude_the_other_lists() {
    let server = TestServer::new().await;
    let service = json!({"Service": "web", "Failover": {"Targets": [{"Datacenter": "${name.suffix}"}]}});
    let mut query = json!({"Name": "to-", "Template": {"Type": "name_prefix_match"}, "Service": service});
    assert_eq!(server.ask("POST /v1/query", &query).await.0, 200);
    let explained = get(&server, "query/to-west/explain").await;
    assert_eq!(explained["Query"]["Service"]["Failover"]["Targets"], json!([{"Peer": "", "Datacenter": "west"}]));
    query["Service"]["Failover"]["NearestN"] = 1.into();
    refused(&server, "POST /v1/query", query, "Targets cannot be populated").await;
    server.shut_down().await;
}
