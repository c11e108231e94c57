//! Sessions and locks over HTTP, compared with the responses of Consul 1.8.7.

use serde_json::{Value, json};

use super::test_server::{TestServer, get, put};

/// Creates a session and returns its ID.
async fn create(server: &TestServer, body: Value) -> String {
    let (status, created) = server.ask("PUT /v1/session/create", &body).await;
    assert_eq!(status, 200, "{created}");
    created["ID"].as_str().expect("an ID").to_owned()
}

#[tokio::test]
async fn sessions_are_created_listed_renewed_and_destroyed() {
    let server = TestServer::new().await;
    let id = create(&server, Value::Null).await;
    let response = server.request(&format!("GET /v1/session/info/{id}")).await;
    let index = response.header("x-consul-index").to_owned();
    let expected = format!(
        r#"[{{"ID":"{id}","Name":"","Node":"one","LockDelay":15000000000,"Behavior":"release","TTL":"","NodeChecks":["serfHealth"],"ServiceChecks":null,"CreateIndex":{index},"ModifyIndex":{index}}}]"#
    );
    assert_eq!(response.body, expected);
    for path in ["session/list".to_owned(), "session/node/one".to_owned(), format!("session/info/{id}")] {
        server.check(&format!("GET /v1/{path}"), 200, &expected).await;
    }
    server.check(&format!("PUT /v1/session/renew/{id}"), 200, &expected).await;
    server.check("GET /v1/session/node/two", 200, "[]").await;
    server.check(&format!("PUT /v1/session/destroy/{id}"), 200, "true").await;
    server.check(&format!("PUT /v1/session/destroy/{id}"), 200, "true").await;
    server.check(&format!("PUT /v1/session/renew/{id}"), 404, &format!("Session id '{id}' not found")).await;
    server.check("GET /v1/session/list", 200, "[]").await;
    server.shut_down().await;
}

#[tokio::test]
async fn invalid_requests_get_consuls_error() {
    let server = TestServer::new().await;
    let no_uuid = "failed session lookup: index error: UUID must be 36 characters";
    for (line, status, text) in [
        ("GET /v1/session/node/", 400, "Missing node name"),
        ("GET /v1/session/info/", 400, "Missing session"),
        ("GET /v1/session/info/x", 200, "[]"),
        ("PUT /v1/session/renew/x", 404, "Session id 'x' not found"),
        ("PUT /v1/session/destroy/x", 200, "true"),
        ("PUT /v1/session/destroy/", 400, "Missing session"),
        ("PUT /v1/session/create?dc=nope", 500, "No path to datacenter"),
        ("GET /v1/session/list?dc=nope", 500, "No path to datacenter"),
        ("GET /v1/session/create", 405, "method GET not allowed"),
        ("PUT /v1/kv/a?acquire=", 500, "missing session"),
        ("PUT /v1/kv/a?acquire=x", 500, no_uuid),
        ("PUT /v1/kv/a?release=x", 200, "false"),
        (
            "PUT /v1/kv/a?acquire=e3b0c442-98fc-1c14-9afb-4c8996fb9242",
            500,
            "invalid session \"e3b0c442-98fc-1c14-9afb-4c8996fb9242\"",
        ),
    ] {
        server.check(line, status, text).await;
    }
    for (body, status, text) in [
        (
            json!({"Name": 5}),
            400,
            "Request decode failed: json: cannot unmarshal number into Go struct field .Name of type string",
        ),
        (json!({"LockDelay": "15"}), 400, "Request decode failed: time: missing unit in duration \"15\""),
        (json!({"Behavior": "keep"}), 500, "Invalid Behavior setting 'keep'"),
        (json!({"Node": "nope"}), 500, "Missing node registration"),
        (json!({"Checks": ["nope"]}), 500, "Missing check 'nope' registration"),
        (json!({"TTL": "x"}), 500, "Session TTL 'x' invalid: time: invalid duration \"x\""),
        (json!({"TTL": "1s"}), 500, "Invalid Session TTL '1000000000', must be between [10s=24h0m0s]"),
    ] {
        assert_eq!(server.ask("PUT /v1/session/create", &body).await, (status, json!(text)), "{body}");
    }
    server.shut_down().await;
}

#[tokio::test]
async fn one_session_at_a_time_holds_a_lock() {
    let server = TestServer::new().await;
    let a = create(&server, json!({"LockDelay": "0s"})).await;
    let b = create(&server, json!({"LockDelay": "0s"})).await;
    let put = async |query: String, value: &str| server.put(&format!("/v1/kv/job?{query}"), value).await;
    let entry = async || server.ask("GET /v1/kv/job", &Value::Null).await.1[0].clone();
    assert_eq!(put(format!("acquire={a}&flags=7"), "a").await, "true");
    assert_eq!(put(format!("acquire={b}"), "b").await, "false");
    let held = entry().await;
    assert_eq!((&held["Session"], &held["LockIndex"], &held["Flags"]), (&json!(a), &json!(1), &json!(7)));
    assert_eq!(put(format!("release={b}"), "b").await, "false");
    assert_eq!(put(format!("release={a}"), "done").await, "true");
    let free = entry().await;
    assert_eq!((free.get("Session"), &free["LockIndex"], &free["Value"]), (None, &json!(1), &json!("ZG9uZQ==")));
    assert_eq!(put(format!("acquire={b}"), "b").await, "true");
    assert_eq!(entry().await["LockIndex"], 2);
    server.check(&format!("PUT /v1/session/destroy/{b}"), 200, "true").await;
    assert_eq!(entry().await.get("Session"), None);
    server.shut_down().await;
}

#[tokio::test]
async fn a_session_check_passes_while_its_session_exists() {
    let server = TestServer::new().await;
    let check = |name| json!({"Name": name, "Type": "session", "Definition": {"SessionName": name}});
    put(&server, "catalog/register", json!({"Node": "n", "Address": "10.0.0.1", "Checks": [check("a"), check("b")]}))
        .await;
    let created = put(&server, "session/create", json!({"Node": "n", "Name": "a", "NodeChecks": ["a"]})).await;
    let id = created["ID"].as_str().expect("an ID");
    let checks = get(&server, "health/node/n").await;
    assert_eq!([&checks[0]["Status"], &checks[1]["Status"]], ["passing", "critical"]);
    assert_eq!(checks[0]["Output"], format!("Session '{id}' in force"));
    put(&server, &format!("session/destroy/{id}"), Value::Null).await;
    assert_eq!(get(&server, "health/state/critical").await[0]["Output"], format!("Session '{id}' is invalid"));
    server.shut_down().await;
}
