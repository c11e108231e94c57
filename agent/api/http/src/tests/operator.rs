//! Autopilot's configuration and health, and the path of the web UI.

use axum::body::Body;
use axum::extract::Request;
use axum::http::Uri;
use axum::response::Response;
use axum::routing::get;
use axum::{Extension, Router};
use shared_api::operator::OperatorHealth;

use super::test_server::TestServer;
use crate::{Caller, Routes, Ui};

const OUTSIDE_API: &str = "Invalid URL path: if attempting to use the HTTP API, ensure the path starts with '/v1/'\n";

#[tokio::test]
async fn autopilot_configuration_is_replaced_and_supports_cas() {
    let server = TestServer::new().await;
    let path = "/v1/operator/autopilot/configuration";
    let put = async |query: &str, body: &str| server.send(&format!("PUT {path}{query}"), body, &[]).await;
    let response = put("", r#"{"MinQuorum":3,"LastContactThreshold":"70.5s","MaxTrailingLogs":7}"#).await;
    assert_eq!((response.status, &*response.body, response.header("x-consul-index")), (200, "true", "-"));
    let response = server.request(&format!("GET {path}")).await;
    let index =
        response.body.rsplit("Index\":").next().and_then(|rest| rest.strip_suffix('}')).expect("an index").to_owned();
    assert_eq!(
        (response.body.replace(&index, "N"), response.header("x-consul-index")),
        (
            r#"{"CleanupDeadServers":true,"LastContactThreshold":"1m10.5s","MaxTrailingLogs":7,"MinQuorum":3,"ServerStabilizationTime":"10s","RedundancyZoneTag":"","DisableUpgradeMigration":false,"UpgradeVersionTag":"","CreateIndex":N,"ModifyIndex":N}"#.to_owned(),
            "-"
        )
    );
    for (query, status, body) in [
        ("?cas=1".to_owned(), 200, "false"),
        (format!("?cas={index}"), 200, "true"),
        (format!("?cas={index}"), 200, "false"),
        ("?cas=x".to_owned(), 400, r#"Error parsing cas value: strconv.ParseUint: parsing "x": invalid syntax"#),
    ] {
        let response = put(&query, "{}").await;
        assert_eq!((response.status, &*response.body), (status, body), "{query}");
    }
    server.shut_down().await;
}

#[tokio::test]
async fn unhealthy_cluster_returns_429_with_the_same_body() {
    let server = TestServer::new().await;
    for (healthy, status, kind) in [(true, 200, "application/json"), (false, 429, "text/plain; charset=utf-8")] {
        let health = OperatorHealth { healthy, failure_tolerance: 0, servers: Vec::new() };
        server.api.context.backend.publish_health(u64::MAX, health);
        let response = server.request("GET /v1/operator/autopilot/health").await;
        let body = format!(r#"{{"Healthy":{healthy},"FailureTolerance":0,"Servers":[]}}"#);
        assert_eq!((response.status, response.header("content-type"), &*response.body), (status, kind, &*body));
    }
    server.shut_down().await;
}

#[tokio::test]
async fn requests_below_its_path_go_to_the_web_ui() {
    let mut server = TestServer::new().await;
    let page = async |Extension(caller): Extension<Caller>, uri: Uri| {
        let call = Request::builder().uri("/v1/status/leader").body(Body::empty()).expect("a request");
        let leader = axum::body::to_bytes(caller.call(call).await.into_body(), 100).await.expect("a body");
        Response::new(Body::from(format!("{} {}", uri.path(), String::from_utf8_lossy(&leader))))
    };
    let ui = Ui { path: "/ui/".to_owned(), routes: Router::new().route("/ui/{*page}", get(page)) };
    server.api_mut().routes = Routes::new(Some(ui));
    for path in ["/", "/?x=1", "/ui"] {
        let response = server.request(&format!("GET {path}")).await;
        let to = "<a href=\"/ui/\">Moved Permanently</a>.\n\n";
        assert_eq!((response.status, response.header("location"), &*response.body), (301, "/ui/", to), "{path}");
    }
    server.check("GET /ui/dc1//a%2Fb", 200, "/ui/dc1//a%2Fb \"127.0.0.1:8300\"").await;
    server.check("GET /nope", 404, OUTSIDE_API).await;
    server.shut_down().await;
}

#[tokio::test]
async fn paths_are_routed_after_they_are_decoded() {
    let server = TestServer::new().await;
    server.check("GET /debug/pprof/heap", 404, "").await;
    server.check("GET /v1", 404, OUTSIDE_API).await;
    for path in ["/v1/", "/v1/agent/self/", "/v1/catalog/nodesx", "/v1/acl/nothing"] {
        server.check(&format!("GET {path}"), 404, "Invalid URL path: not a recognized HTTP API endpoint\n").await;
    }
    server.check("GET /v1/%73tatus%2Fleader", 200, "\"127.0.0.1:8300\"").await;
    server.check("PUT /v1/%6bv/a%3F%7Bb%7D/", 200, "true").await;
    server.check("GET /v1/kv/?keys", 200, r#"["a?{b}/"]"#).await;
    server.shut_down().await;
}
