//! Tokens, policies and roles over HTTP: the order of the checks, the texts of refusals, and secrets.

use std::time::Duration;

use serde_json::{Value, json};

use super::access_control::server;
use super::test_server::TestServer;

const ABSENT: &str = "11111111-2222-3333-4444-555555555555";

struct Client<'a> {
    server: &'a TestServer,
    token: String,
}

impl<'a> Client<'a> {
    /// Creates the first token.
    async fn bootstrap(server: &'a TestServer) -> Self {
        let first = server.send("PUT /v1/acl/bootstrap", "", &[("x-consul-token", "forgotten")]).await;
        let first: Value = serde_json::from_str(&first.body).unwrap_or_else(|_| panic!("{first:?}"));
        assert_eq!(first["ID"], first["SecretID"]);
        Self { server, token: text(&first["SecretID"]) }
    }

    async fn ask(&self, line: &str, body: impl Into<Value>) -> (u16, Value) {
        let body = match body.into() {
            Value::Null => String::new(),
            Value::String(text) => text,
            body => body.to_string(),
        };
        let response = self.server.send(line, &body, &[("x-consul-token", &self.token)]).await;
        let body = serde_json::from_str(&response.body).unwrap_or(Value::String(response.body));
        (response.status, body)
    }

    #[track_caller]
    fn refused(&self, line: &str, body: impl Into<Value>, status: u16, text: &str) -> impl Future<Output = ()> {
        let caller = std::panic::Location::caller();
        let body = body.into();
        async move {
            assert_eq!(self.ask(line, body).await, (status, json!(text)), "{line} at {caller}");
        }
    }
}

fn text(value: &Value) -> String {
    value.as_str().unwrap_or_else(|| panic!("{value} is no text")).to_owned()
}

#[tokio::test]
async fn the_first_token_may_do_everything_and_is_the_only_one() {
    let server = server().await;
    let first = Client::bootstrap(&server).await;
    let (status, body) = first.ask("PUT /v1/acl/bootstrap", Value::Null).await;
    let body = text(&body);
    assert_eq!(status, 403);
    assert!(body.starts_with("Permission denied: ACL bootstrap no longer allowed (reset index: "), "{body}");
    assert_eq!(first.ask("GET /v1/kv/a?raw", Value::Null).await.0, 200);
    let (_, own) = first.ask("GET /v1/acl/token/self", Value::Null).await;
    assert_eq!(own["Description"], "Bootstrap Token (Global Management)");
    let path = format!("DELETE /v1/acl/token/{}", text(&own["AccessorID"]));
    let reason = "Deletion of the request's authorization token is not permitted";
    first.refused(&path, Value::Null, 500, reason).await;
    for token in ["", "forgotten"] {
        let response = server.send("GET /v1/acl/token/self", "", &[("x-consul-token", token)]).await;
        assert_eq!((response.status, &*response.body), (403, "token does not exist: ACL not found"));
    }
    server.shut_down().await;
}

#[tokio::test]
async fn requests_are_refused_for_their_form_first() {
    let server = server().await;
    let client = Client::bootstrap(&server).await;
    let policy = format!("PUT /v1/acl/policy/{ABSENT}");
    let token = format!("PUT /v1/acl/token/{ABSENT}");
    for (line, body, status, text) in [
        ("PUT /v1/acl/policy", "", 400, "Policy decoding failed: EOF"),
        ("PUT /v1/acl/policy", "{", 400, "Policy decoding failed: unexpected EOF"),
        ("PUT /v1/acl/role", r#"{"Bogus":1}"#, 400, r#"Role decoding failed: json: unknown field "Bogus""#),
        ("PUT /v1/acl/policy", r#"{"ID":"x"}"#, 400, "Cannot specify the ID when creating a new policy"),
        (&policy, r#"{"ID":"x"}"#, 400, "Policy ID in URL and payload do not match"),
        (&token, r#"{"AccessorID":"x"}"#, 400, "Token Accessor ID in URL and payload do not match"),
        (&token, "{}", 500, &format!("Cannot find token {ABSENT:?}")),
        (&policy, r#"{"Name":"x"}"#, 500, &format!("cannot find policy {ABSENT}")),
        ("GET /v1/acl/token/x", "", 500, "failed acl token lookup: index error: UUID must be 36 characters"),
        ("PUT /v1/acl/token", r#"{"Rules":"x"}"#, 500, "Rules cannot be specified for this token"),
        (
            "PUT /v1/acl/token",
            r#"{"ExpirationTTL":"10s"}"#,
            500,
            "ExpirationTime cannot be less than 1m0s in the future (was 10s)",
        ),
        ("GET /v1/acl/policy/name/none", "", 404, "Requested policy does not exist: ACL not found"),
        ("GET /v1/acl/policy/", "", 400, "Missing policy ID"),
    ] {
        client.refused(line, body, status, text).await;
    }
    let rules = r#"{"Name":"x","Rules":"key \"a\" { policy = \"maybe\" }"}"#;
    let (status, body) = client.ask("PUT /v1/acl/policy", rules).await;
    assert_eq!((status, text(&body).starts_with("Invalid key policy: ")), (500, true), "{body}");
    server.shut_down().await;
}

#[tokio::test]
async fn a_token_that_may_only_read_sees_no_secrets() {
    let server = server().await;
    let client = Client::bootstrap(&server).await;
    let policy = json!({"Name": "auditor", "Rules": "acl = \"read\""});
    assert_eq!(client.ask("PUT /v1/acl/policy", policy).await.0, 200);
    let body = json!({"Policies": [{"Name": "auditor"}], "ServiceIdentities": [{"ServiceName": "db"}]});
    let (_, created) = client.ask("PUT /v1/acl/token", body).await;
    let auditor = Client { server: &server, token: text(&created["SecretID"]) };
    let path = format!("GET /v1/acl/token/{}", text(&created["AccessorID"]));
    assert_eq!(client.ask(&path, Value::Null).await.1, created);
    assert_eq!(auditor.ask(&path, Value::Null).await.1["SecretID"], "<hidden>");
    assert_eq!(auditor.ask("GET /v1/acl/token/self", Value::Null).await.1, created);
    let (_, list) = auditor.ask("GET /v1/acl/tokens", Value::Null).await;
    assert!(
        list.as_array().is_some_and(|list| list.len() == 3 && list.iter().all(|one| one["SecretID"] == "<hidden>"))
    );
    assert_eq!(client.ask("GET /v1/acl/tokens?servicename=db", Value::Null).await.1, json!([created]));
    let clone = path.replace("GET", "PUT") + "/clone";
    let denial = format!(
        "Permission denied: token with AccessorID '{}' lacks permission 'acl:write'",
        text(&created["AccessorID"])
    );
    auditor.refused(&clone, json!({}), 403, &denial).await;
    let (_, copy) = client.ask(&clone, json!({"Description": "copy"})).await;
    assert_eq!((&copy["Policies"], &copy["Description"]), (&created["Policies"], &json!("copy")));
    assert_ne!(copy["SecretID"], created["SecretID"]);
    server.shut_down().await;
}

#[tokio::test]
async fn lifetimes_and_names_have_the_limits_of_todays_consul() {
    let server = server().await;
    let client = Client::bootstrap(&server).await;
    for (line, body, status) in [
        ("PUT /v1/acl/token", json!({"ExpirationTTL": "25h"}), 200),
        ("PUT /v1/acl/token", json!({"ExpirationTime": "2200-01-01T00:00:00Z"}), 200),
        ("PUT /v1/acl/policy", json!({"Name": "team/read"}), 200),
        ("GET /v1/acl/policy/name/team/read", Value::Null, 200),
        ("GET /v1/acl/policy/name/team%252Fread", Value::Null, 200),
        ("PUT /v1/acl/policy", json!({"Name": "a/b/c"}), 500),
        ("PUT /v1/acl/policy", json!({"Name": "/a"}), 500),
        ("PUT /v1/acl/policy", json!({"Name": "builtin/a"}), 500),
        ("PUT /v1/acl/policy", json!({"Name": "p".repeat(129)}), 500),
        ("PUT /v1/acl/role", json!({"Name": "r".repeat(256)}), 200),
        ("PUT /v1/acl/role", json!({"Name": "r".repeat(257)}), 500),
        ("PUT /v1/acl/role", json!({"Name": "a/b"}), 500),
        ("POST /v1/internal/acl/authorize", json!([{"Resource": "mesh", "Access": "read"}]), 200),
    ] {
        assert_eq!(client.ask(line, body.clone()).await.0, status, "{line} {body}");
    }
    server.shut_down().await;
}

#[tokio::test]
async fn a_refusal_names_what_is_missing_or_too_large() {
    let server = server().await;
    let stranger = Client { server: &server, token: "unknown".to_owned() };
    let early = "ACL system must be bootstrapped before making any requests that require authorization: ACL not found";
    stranger.refused("GET /v1/acl/tokens", "", 403, early).await;
    let client = Client::bootstrap(&server).await;
    stranger.refused("GET /v1/acl/tokens", "", 403, "ACL not found").await;
    for kind in ["role", "auth method", "binding rule"] {
        let line = format!("GET /v1/acl/{}/{ABSENT}", kind.replace(' ', "-"));
        client.refused(&line, "", 404, &format!("Requested {kind} does not exist: ACL not found")).await;
    }
    let anonymous = Client { server: &server, token: String::new() };
    anonymous.refused("POST /v1/acl/logout", "", 401, "Supplied token does not exist").await;
    let too_large = "Request body too large, max size: 1048576 bytes";
    anonymous.refused("POST /v1/acl/login", " ".repeat((1 << 20) + 1), 413, too_large).await;
    server.shut_down().await;
}

#[tokio::test]
async fn a_token_learns_what_it_lacks_and_that_rows_were_left_out() {
    let server = server().await;
    let node = server.create_token(1 << 100, r#"node "one" { policy = "read" }"#).await;
    let writer =
        r#"service "hidden" { policy = "write" } event "e" { policy = "write" } query "q" { policy = "write" }"#;
    let writer = server.create_token(1 << 101, writer).await;
    let check = json!({"Name": "down", "ServiceID": "hidden"});
    let hidden = json!({"Node": "one", "SkipNodeUpdate": true, "Service": {"Service": "hidden"}, "Check": check});
    assert_eq!(server.answer("PUT /v1/catalog/register", &hidden.to_string(), &writer).await, "true");
    server.answer("PUT /v1/event/fire/e", "", &writer).await;
    server.answer("GET /v1/event/list?index=1&wait=10s", "", &writer).await;
    let denial = format!("Permission denied: token with AccessorID '{node}' lacks permission 'key:write' on \"a\"");
    assert_eq!(server.answer("PUT /v1/kv/a", "", &node).await, denial);
    let delegating = json!({"Name": "q", "Token": node, "Service": {"Service": "hidden"}});
    assert!(server.answer("POST /v1/query", &delegating.to_string(), &writer).await.contains("\"ID\""));
    for (path, token, expected) in [
        ("catalog/services", &*node, "true"),
        ("query/q/execute", &writer, "true"),
        ("query/q/execute", "", "-"),
        ("agent/services", &node, "true"),
        ("kv/?recurse", &node, "true"),
        ("health/service/hidden?passing", &node, "true"),
        ("event/list", &node, "true"),
        ("query/my-web/execute", &node, "true"),
        ("coordinate/nodes", &writer, "true"),
        ("coordinate/nodes", &node, "-"),
        ("query/my-web/execute", "", "-"),
        ("catalog/nodes", &node, "-"),
        ("catalog/services", "", "-"),
    ] {
        let response = server.send(&format!("GET /v1/{path}"), "", &[("x-consul-token", token)]).await;
        assert_eq!(response.header(shared_api::query::FILTERED_BY_ACLS), expected, "{path} {token}");
    }
    server.shut_down().await;
}

#[tokio::test]
async fn a_blocking_query_for_an_absent_policy_waits_until_it_exists() {
    let server = server().await;
    let rules = r#"acl = "read""#;
    let token = server.create_token(1 << 100, rules).await;
    let headers = [("x-consul-token", token.as_str())];
    let list = server.send("GET /v1/acl/policies", "", &headers).await;
    let line = format!("GET /v1/acl/policy/name/p{}?index={}&wait=60s", 1_u128 << 102, list.header("x-consul-index"));
    let others = server.watches.counts().waiting;
    let create = async {
        while server.watches.counts().waiting <= others {
            tokio::task::yield_now().await;
        }
        server.create_token(1 << 101, rules).await;
        server.create_token(1 << 102, rules).await;
    };
    let both = async { tokio::join!(server.send(&line, "", &headers), create) };
    let (response, ()) = tokio::time::timeout(Duration::from_secs(30), both).await.expect("the query returns");
    assert_eq!(response.status, 200, "{}", response.body);
    server.shut_down().await;
}
