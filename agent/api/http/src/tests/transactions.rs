//! Transactions over HTTP, compared with the responses of Consul 1.8.7.

use serde_json::{Value, json};

use super::test_server::{TestServer, get, put};

const META: &str = r#","Index":0,"LastContact":0,"KnownLeader":true,"ConsistencyLevel":"""#;

fn kv(verb: &str, key: &str, value: &str) -> Value {
    json!({"KV": {"Verb": verb, "Key": key, "Value": value}})
}

async fn txn(server: &TestServer, body: &Value) -> (u16, String) {
    let response = server.send("PUT /v1/txn", &body.to_string(), &[]).await;
    (response.status, response.body)
}

#[tokio::test]
async fn operations_take_effect_together() {
    let server = TestServer::new().await;
    let (status, body) =
        txn(&server, &json!([kv("set", "t/a", "YQ=="), kv("get", "t/a", ""), kv("check-not-exists", "t/z", "")])).await;
    let index = serde_json::from_str::<Value>(&body).expect("JSON")["Results"][0]["KV"]["ModifyIndex"].clone();
    let row = |value: &str| {
        format!(
            r#"{{"KV":{{"LockIndex":0,"Key":"t/a","Flags":0,"Value":{value},"CreateIndex":{index},"ModifyIndex":{index}}}}}"#
        )
    };
    let expected = format!(r#"{{"Results":[{},{}],"Errors":null}}"#, row("null"), row(r#""YQ==""#));
    assert_eq!((status, body), (200, expected));
    let expected = format!(r#"{{"Results":[{}],"Errors":null{META}}}"#, row(r#""YQ==""#));
    assert_eq!(txn(&server, &json!([kv("get", "t/a", "")])).await, (200, expected));
    let failed = txn(&server, &json!([kv("set", "t/b", "Yg=="), kv("get", "t/none", "")])).await;
    let expected = r#"{"Results":null,"Errors":[{"OpIndex":1,"What":"key \"t/none\" doesn't exist"}]}"#;
    assert_eq!(failed, (409, expected.to_owned()));
    server.check("GET /v1/kv/t/b", 404, "").await;
    server.shut_down().await;
}

#[tokio::test]
async fn an_empty_prefix_deletes_all_keys() {
    let server = TestServer::new().await;
    let (status, _) = txn(&server, &json!([kv("set", "a", ""), kv("delete-tree", "", "")])).await;
    assert_eq!(status, 200);
    server.check("GET /v1/kv/a", 404, "").await;
    server.shut_down().await;
}

#[tokio::test]
async fn services_are_shown_as_they_were_registered() {
    let server = TestServer::new().await;
    let set = |service: Value| json!([{"Service": {"Verb": "set", "Node": "one", "Service": service}}]);
    for (given, tags, meta) in [
        (json!({"Service": "s"}), json!(null), json!(null)),
        (json!({"Service": "s", "Tags": [], "Meta": {}}), json!([]), json!({})),
        (json!({"Service": "s", "Tags": ["a"], "Meta": {"k": "v"}}), json!(["a"]), json!({"k": "v"})),
    ] {
        let (status, body) = server.ask("PUT /v1/txn", &set(given.clone())).await;
        let service = &body["Results"][0]["Service"];
        assert_eq!((status, &service["Tags"], &service["Meta"]), (200, &tags, &meta), "{given}");
        let catalog = server.ask("GET /v1/catalog/node/one", &Value::Null).await.1;
        let service = &catalog["Services"]["s"];
        // Consul: the catalog shows absent tags as an empty list.
        let tags = if tags.is_null() { json!([]) } else { tags };
        assert_eq!((&service["Tags"], &service["Meta"]), (&tags, &meta), "{given}");
    }
    server.shut_down().await;
}

#[tokio::test]
async fn invalid_metadata_of_a_service_is_refused() {
    let server = TestServer::new().await;
    let service = json!({"Service": "s", "Meta": {"a.b": "c"}});
    let reason = "Invalid Service Meta for node one and serviceID s: Couldn't load metadata pair ('a.b', 'c'): Key \
                  contains invalid characters";
    let set = json!([{"Service": {"Verb": "set", "Node": "one", "Service": service}}]);
    let (status, body) = server.ask("PUT /v1/txn", &set).await;
    assert_eq!((status, &body["Errors"][0]["What"]), (409, &json!(reason)));
    let registration = json!({"Node": "one", "SkipNodeUpdate": true, "Service": service});
    let response = server.send("PUT /v1/catalog/register", &registration.to_string(), &[]).await;
    assert_eq!((response.status, response.body), (500, format!("failed inserting service: {reason}")));
    server.shut_down().await;
}

#[tokio::test]
async fn invalid_transactions_get_consuls_error() {
    let server = TestServer::new().await;
    let check = async |body: &str, status: u16, expected: &str| {
        let response = server.send("PUT /v1/txn", body, &[]).await;
        assert_eq!((response.status, response.body.as_str()), (status, expected), "{body}");
    };
    let list = |operation: Value, count: usize| Value::from(vec![operation; count]).to_string();
    check("", 400, "Failed to parse body: EOF").await;
    check("{}", 400, "Failed to parse body: json: cannot unmarshal object into Go value of type api.TxnOps").await;
    check(r#"[{"Bogus":1}]"#, 400, r#"Failed to parse body: json: unknown field "Bogus""#).await;
    check(&list(kv("set", "a", "!!"), 1), 400, "Failed to parse body: illegal base64 data at input byte 0").await;
    check(&list(json!({}), 129), 413, "Transaction contains too many operations (129 > 128)").await;
    let large = "Request body(1025 bytes) too large, max size: 1024 bytes. See \
                 https://www.consul.io/docs/agent/options.html#txn_max_req_len.";
    let body = " ".repeat(1025);
    let response = server.send("PUT /v1/txn", &body, &[("content-length", "1025")]).await;
    assert_eq!((response.status, response.body.as_str()), (413, large));
    let empty = format!(r#"{{"Results":[],"Errors":null{META}}}"#);
    for body in ["null", "[]", "[{}]", "[null]", r#"[{"KV":null}]"#] {
        check(body, 200, &empty).await;
    }
    let errors = async |body: Value, expected: Value| {
        let (status, answer) = server.ask("PUT /v1/txn", &body).await;
        assert_eq!((status, &answer["Errors"]), (409, &expected), "{body}");
    };
    // Errors that Consul finds before it tries any operation hide the others.
    errors(
        json!([kv("get", "none", ""), {"Node": {"Verb": "set"}}, kv("get", "", "")]),
        json!([{"OpIndex": 1, "What": "Must provide node"}, {"OpIndex": 2, "What": "Must provide key"}]),
    )
    .await;
    errors(
        json!([kv("SET", "a", ""), {"Node": {"Verb": "lock", "Node": {"Node": "a"}}}, {"Service": {}}, {"Check": {}}]),
        json!([
            {"OpIndex": 0, "What": "unknown KV operation: SET"},
            {"OpIndex": 1, "What": "unknown node operation: lock"},
            {"OpIndex": 2, "What": "unknown service operation: "},
            {"OpIndex": 3, "What": "unknown check operation: "},
        ]),
    )
    .await;
    errors(json!([kv("lock", "a", "")]), json!([{"OpIndex": 0, "What": "missing session"}])).await;
    server.check("GET /v1/txn", 405, "method GET not allowed").await;
    server.shut_down().await;
}

#[tokio::test]
async fn value_may_be_a_list_of_bytes() {
    let server = TestServer::new().await;
    let set = |value: Value| json!([{"KV": {"Verb": "set", "Key": "a", "Value": value}}]);
    assert_eq!(txn(&server, &set(json!([104, 105]))).await.0, 200);
    server.check("GET /v1/kv/a?raw", 200, "hi").await;
    let (status, body) = txn(&server, &set(json!([300]))).await;
    assert!(status == 400 && body.contains("cannot unmarshal number 300") && body.ends_with("type uint8"), "{body}");
    server.shut_down().await;
}

#[tokio::test]
async fn a_transaction_has_128_operations_and_may_get_a_missing_key() {
    let server = TestServer::new().await;
    let set = std::iter::repeat_n(json!({}), 125).chain([json!({"KV": {"Verb": "set", "Key": "k0", "Value": "YQ=="}})]);
    let read = ["k0", "none"].map(|key| json!({"KV": {"Verb": "get-or-empty", "Key": key}}));
    let (status, body) = server.ask("PUT /v1/txn", &set.chain(read).collect()).await;
    let found = &body["Results"][1]["KV"];
    let missing = &body["Results"][2]["KV"];
    assert_eq!(
        (status, &found["Value"], &missing["Key"], &missing["Value"]),
        (200, &json!("YQ=="), &json!("none"), &Value::Null)
    );
    server.shut_down().await;
}

#[tokio::test]
async fn a_transaction_may_be_as_large_as_a_value_and_takes_the_service_of_an_agent() {
    let mut server = TestServer::new().await;
    server.context_mut().kv.max_value_size = 4_096;
    put(&server, "txn", json!([{"KV": {"Verb": "set", "Key": "a", "Value": "A".repeat(2_000)}}])).await;
    let service = get(&server, "agent/service/w1").await;
    put(&server, "txn", json!([{"Service": {"Verb": "set", "Node": "one", "Service": service}}])).await;
    server.shut_down().await;
}
