//! Requests to a complete server, with the responses of Consul 1.8.7.

use std::time::Duration;

use agent_backend::{AccessControl, Backend, ServerPool};
use axum::http::Method;
use futures_util::FutureExt;
use serde_json::{Value, json};

use super::test_server::{NODE_ID, TestServer, get, put, refused};
use crate::endpoints::table::ENDPOINTS;

#[tokio::test]
async fn unprintable_paths_are_accepted_if_the_filter_is_disabled() {
    let mut server = TestServer::new().await;
    server.api_mut().unprintable_paths = true;
    assert_eq!(server.send("PUT /v1/kv/a%01b", "", &[]).await.status, 200);
    server.shut_down().await;
}

#[tokio::test]
async fn invalid_requests_get_consuls_error() {
    let server = TestServer::new().await;
    for (line, status, body) in [
        ("GET /v1/nope", 404, "Invalid URL path: not a recognized HTTP API endpoint\n"),
        (
            "GET /",
            200,
            "Consul Agent: UI disabled. To enable, set ui_config.enabled=true in the agent configuration and restart.",
        ),
        ("GET /v1/kv/%zz", 400, "400 Bad Request"),
        ("GET /v1/kv/%09", 400, ""),
        ("GET /v1/catalog/node/", 400, "Missing node name"),
        ("GET /v1/catalog/service/", 400, "Missing service name"),
        ("GET /v1/health/state/", 400, "Missing check state"),
        ("GET /v1/kv/", 400, "Missing key name"),
        ("PUT /v1/kv/", 400, "Missing key name"),
        ("GET /v1/catalog/node/?index=x", 400, "Invalid index"),
        ("GET /v1/catalog/nodes?index=-1", 400, "Invalid index"),
        ("GET /v1/catalog/nodes?wait=5&index=x", 400, "Invalid wait time"),
        ("GET /v1/catalog/nodes?max_stale=x&index=x", 400, "Invalid max_stale value \"x\""),
        (
            "GET /v1/status/leader?stale&consistent&index=x",
            400,
            "Cannot specify ?stale with ?consistent, conflicting semantics.",
        ),
        ("GET /v1/kv/a?cached&consistent", 400, "Cannot specify ?cached with ?consistent, conflicting semantics."),
        ("GET /v1/health/service/consul?passing=maybe", 400, "Invalid value for ?passing"),
        ("GET /v1/agent/monitor?loglevel=off", 400, "Unknown log level: off"),
        ("GET /v1/kv/a?dc=nope", 500, "No path to datacenter"),
        ("GET /v1/operator/autopilot/configuration?dc=nope", 500, "No path to datacenter"),
        ("PUT /v1/operator/autopilot/configuration", 400, "Error parsing autopilot config: EOF"),
        ("POST /v1/operator/autopilot/configuration", 405, "method POST not allowed"),
        ("GET /v1/operator/autopilot/configuration", 500, "autopilot config not initialized yet"),
        ("PUT /v1/operator/autopilot/health", 405, "method PUT not allowed"),
        (
            "DELETE /v1/operator/raft/peer",
            400,
            "Must specify either ?id with the server's ID or ?address with IP:port of peer to remove",
        ),
        ("DELETE /v1/operator/raft/peer?id=a&address=b", 400, "Must specify only one of ?id or ?address"),
        ("DELETE /v1/operator/raft/peer?id=&dc=nope", 500, "No path to datacenter"),
        ("DELETE /v1/operator/raft/peer?id=", 500, "id \"\" was not found in the Raft configuration"),
        ("GET /v1/catalog/datacenters?dc=nope", 200, "[\"dc1\"]"),
        ("GET /v1/agent/members?segment=x", 500, "Network segments are not supported in this version of Consul"),
        ("GET /v1/agent/members?segment=x&wan=1", 400, "Cannot provide a segment with wan=true"),
        ("PUT /v1/agent/force-leave/nope", 500, "agent: No node found with name 'nope'"),
        ("PUT /v1/agent/leave", 500, "this would lose the quorum"),
        ("PUT /v1/agent/leave?lose-quorum=yes", 200, ""),
        ("PUT /v1/agent/reload", 403, "Endpoint is blocked by agent configuration"),
        ("DELETE /v1/kv/?recurse&cas=1&a=%20", 400, "Conflicting flags: a=+&cas=1&recurse="),
        ("PUT /v1/kv/a?cas=1&release=y", 400, "Conflicting flags: cas=1&release=y"),
        ("PUT /v1/kv/a?flags=x", 500, "strconv.ParseUint: parsing \"x\": invalid syntax"),
        (
            "GET /v1/catalog/nodes?filter=a",
            500,
            "Failed to create boolean expression evaluator: 1:2 (1): no match found, expected: \"!=\", \".\", \"==\", \
             \"[\", [ \\t\\r\\n] or [a-zA-Z0-9_]",
        ),
    ] {
        server.check(line, status, body).await;
    }
    server.shut_down().await;
}

#[tokio::test]
async fn method_is_checked_first() {
    let server = TestServer::new().await;
    let check = async |line: &str, status: u16, allow: &str, body: &str| {
        let response = server.request(line).await;
        assert_eq!(
            (response.status, response.header("allow"), response.body.as_str()),
            (status, allow, body),
            "{line}"
        );
        assert_eq!(response.header("vary"), "Accept-Encoding");
    };
    check("PUT /v1/agent/self", 405, "OPTIONS,GET", "method PUT not allowed").await;
    check("HEAD /v1/agent/self", 405, "OPTIONS,GET", "").await;
    check("BREW /v1/kv/a", 405, "OPTIONS,GET,PUT,DELETE", "method BREW not allowed").await;
    check("GET /v1/agent/leave", 405, "OPTIONS,PUT", "method GET not allowed").await;
    check("OPTIONS /v1/kv/a", 200, "OPTIONS,GET,PUT,DELETE", "").await;
    let unknown = server.request("OPTIONS /v1/nope").await;
    assert_eq!((unknown.status, unknown.header("allow"), unknown.header("vary")), (404, "-", "-"));
    server.shut_down().await;
}

#[tokio::test]
async fn unclean_paths_are_redirected() {
    let server = TestServer::new().await;
    let response = server.request("GET /v1/kv?a='&b").await;
    assert_eq!((response.status, response.header("location")), (301, "/v1/kv/?a='&b"));
    assert_eq!(response.body, "<a href=\"/v1/kv/?a=&#39;&amp;b\">Moved Permanently</a>.\n\n");
    let response = server.request("PUT //v1/kv/%C3%A9%20x").await;
    assert_eq!((response.status, response.header("location"), response.body.as_str()), (301, "/v1/kv/%C3%A9%20x", ""));
    server.shut_down().await;
}

#[tokio::test]
async fn keys_are_written_read_and_deleted() {
    let server = TestServer::new().await;
    server.check("GET /v1/kv/a", 404, "").await;
    server.check("GET /v1/kv/?keys", 200, "[]").await;
    server.check("GET /v1/kv/x?keys", 404, "").await;
    assert_eq!(server.put("/v1/kv/a?flags=42", "<b>").await, "true");
    let response = server.request("GET /v1/kv/a").await;
    let index = response.header("x-consul-index").to_owned();
    let expected = format!(
        r#"[{{"LockIndex":0,"Key":"a","Flags":42,"Value":"PGI+","CreateIndex":{index},"ModifyIndex":{index}}}]"#
    );
    assert_eq!(response.body, expected);
    assert_eq!(response.header("x-consul-effective-consistency"), "-");
    let raw = server.request("GET /v1/kv/a?raw").await;
    assert_eq!((raw.body.as_str(), raw.header("content-type")), ("<b>", "text/plain; charset=utf-8"));
    assert_eq!((raw.header("content-security-policy"), raw.header("x-content-type-options")), ("sandbox", "nosniff"));
    assert_eq!(server.put(&format!("/v1/kv/a?cas={index}"), "2").await, "true");
    assert_eq!(server.put(&format!("/v1/kv/a?cas={index}"), "3").await, "false");
    assert_eq!(server.put("/v1/kv/d/%3Cx%3E", "").await, "true");
    server.check("GET /v1/kv/?keys", 200, r#"["a","d/\u003cx\u003e"]"#).await;
    server.check("GET /v1/kv/?keys&separator=/", 200, r#"["a","d/"]"#).await;
    server.check("GET /v1/kv/?keys&pretty", 200, "[\n    \"a\",\n    \"d/\\u003cx\\u003e\"\n]\n").await;
    assert!(server.request("GET /v1/kv/d?recurse").await.body.contains("\"Value\":null"));
    server.check("DELETE /v1/kv/a?cas=1", 200, "false").await;
    server.check("DELETE /v1/kv/?recurse", 200, "true").await;
    server.check("GET /v1/kv/?recurse", 404, "").await;
    server.shut_down().await;
}

#[tokio::test]
async fn too_large_value_is_rejected_with_and_without_content_length() {
    let server = TestServer::new().await;
    let told = server.send("PUT /v1/kv/a", &"x".repeat(17), &[("content-length", "17")]).await;
    let text = "max size: 16 bytes. See https://www.consul.io/docs/agent/options.html#kv_max_value_size.";
    assert_eq!((told.status, told.body), (413, format!("Request body(17 bytes) too large, {text}")));
    let untold = server.send("PUT /v1/kv/a", &"x".repeat(17), &[]).await;
    assert_eq!((untold.status, untold.body), (413, format!("Request body too large, {text}")));
    assert_eq!(server.put("/v1/kv/a", &"x".repeat(16)).await, "true");
    server.shut_down().await;
}

#[tokio::test]
async fn catalog_and_health_responses_are_consuls() {
    let server = TestServer::new().await;
    let response = server.request("GET /v1/catalog/nodes").await;
    let index = response.header("x-consul-index").to_owned();
    let node = format!(
        r#"{{"ID":"{NODE_ID}","Node":"one","Address":"127.0.0.1","Datacenter":"dc1","TaggedAddresses":{{"lan":"127.0.0.1","wan":"127.0.0.1"}},"Meta":{{"consul-network-segment":""}},"CreateIndex":{index},"ModifyIndex":{index}}}"#
    );
    assert_eq!(response.body, format!("[{node}]"));
    assert_eq!(response.header("x-consul-effective-consistency"), "leader");
    assert_eq!((response.header("x-consul-knownleader"), response.header("x-consul-lastcontact")), ("true", "0"));
    let service = format!(
        r#"{{"ID":"consul","Service":"consul","Tags":["Main","two"],"Address":"","Meta":null,"Port":8300,"Weights":{{"Passing":1,"Warning":1}},"EnableTagOverride":false,"Proxy":{{"Mode":"","MeshGateway":{{}},"Expose":{{}}}},"Connect":{{}},"PeerName":"","CreateIndex":{index},"ModifyIndex":{index}}}"#
    );
    let check = format!(
        r#"{{"Node":"one","CheckID":"serfHealth","Name":"Serf Health Status","Status":"passing","Notes":"","Output":"Agent alive and reachable","ServiceID":"","ServiceName":"","ServiceTags":[],"Type":"","Interval":"","Timeout":"","ExposedPort":0,"Definition":{{}},"CreateIndex":{index},"ModifyIndex":{index}}}"#
    );
    let entry = format!(r#"[{{"Node":{node},"Service":{service},"Checks":[{check}]}}]"#);
    for (line, body) in [
        ("GET /v1/catalog/services", r#"{"consul":["Main","two"]}"#.to_owned()),
        ("GET /v1/catalog/node/one", format!(r#"{{"Node":{node},"Services":{{"consul":{service}}}}}"#)),
        ("GET /v1/catalog/node/nope", "null".to_owned()),
        ("GET /v1/catalog/node-services/one", format!(r#"{{"Node":{node},"Services":[{service}]}}"#)),
        ("GET /v1/catalog/node-services/nope", r#"{"Node":null,"Services":null}"#.to_owned()),
        ("GET /v1/event/list?stale&consistent", "[]".to_owned()),
        ("GET /v1/catalog/service/nope", "[]".to_owned()),
        ("GET /v1/catalog/service/consul?tag=x", "[]".to_owned()),
        ("GET /v1/health/service/consul?passing&tag=main&tag=TWO", entry.clone()),
        ("GET /v1/health/service/consul?tag=two&tag=x", "[]".to_owned()),
        ("GET /v1/health/service/consul?cached", entry),
        ("GET /v1/health/node/one", format!("[{check}]")),
        ("GET /v1/health/node/nope", "[]".to_owned()),
        ("GET /v1/health/checks/consul", "[]".to_owned()),
        ("GET /v1/health/state/any", format!("[{check}]")),
        ("GET /v1/health/state/critical", "[]".to_owned()),
        ("GET /v1/health/state/nope", "[]".to_owned()),
        ("GET /v1/catalog/datacenters", r#"["dc1"]"#.to_owned()),
        ("GET /v1/status/leader", r#""127.0.0.1:8300""#.to_owned()),
        ("GET /v1/status/peers", r#"["127.0.0.1:8300"]"#.to_owned()),
        (
            "GET /v1/operator/raft/configuration",
            format!(
                r#"{{"Servers":[{{"ID":"{NODE_ID}","Node":"one","Address":"127.0.0.1:8300","Leader":true,"ProtocolVersion":"3","Voter":true,"LastIndex":0}}],"Index":0}}"#
            ),
        ),
    ] {
        server.check(line, 200, &body).await;
    }
    let row = server.request("GET /v1/catalog/service/consul?tag=MAIN").await.body;
    assert!(row.contains(r#""ServiceKind":"","ServiceID":"consul","ServiceName":"consul""#), "{row}");
    assert!(row.contains(r#""ServiceMeta":{},"ServicePort":8300"#), "{row}");
    server.shut_down().await;
}

#[tokio::test]
async fn failed_catalog_query_has_the_headers_of_an_empty_state() {
    let server = TestServer::new().await;
    let response = server.request("GET /v1/health/state/any?dc=nope").await;
    assert_eq!((response.status, response.body.as_str()), (500, "No path to datacenter"));
    assert_eq!((response.header("x-consul-index"), response.header("x-consul-knownleader")), ("1", "false"));
    assert_eq!(response.header("x-consul-effective-consistency"), "-");
    assert_eq!(server.request("GET /v1/kv/a?dc=nope").await.header("x-consul-index"), "-");
    server.shut_down().await;
}

#[tokio::test]
async fn blocking_query_returns_on_a_change_and_at_shutdown() {
    let server = TestServer::new().await;
    assert_eq!(server.put("/v1/kv/k", "0").await, "true");
    let index = server.request("GET /v1/kv/k").await.header("x-consul-index").to_owned();
    let line = format!("GET /v1/kv/k?raw&index={index}&wait=60s");
    let waiting = server.request(&line);
    let change = async {
        tokio::task::yield_now().await;
        server.put("/v1/kv/k", "1").await
    };
    let (response, _) = tokio::join!(waiting, change);
    assert_eq!(response.body, "1");
    let line = format!("GET /v1/kv/k?raw&index={}&wait=60s", response.header("x-consul-index"));
    let end = async {
        tokio::task::yield_now().await;
        server.tasks.token().cancel();
    };
    let response =
        tokio::time::timeout(Duration::from_secs(5), async { tokio::join!(server.request(&line), end).0 }).await;
    // Raft stops on the same cancellation token, so the response is either the unchanged state or an error.
    assert!(response.is_ok_and(|response| response.body == "1" || response.status >= 500));
    server.shut_down().await;
}

#[tokio::test]
async fn only_large_values_for_this_datacenter_wait_for_other_large_values() {
    let mut server = TestServer::new().await;
    server.context_mut().kv.max_value_size = 1 << 20;
    let large = "v".repeat(100_000);
    let mut others = server.api.context.memory.writing.pace(usize::MAX, std::future::pending::<()>().boxed()).boxed();
    assert!(others.as_mut().now_or_never().is_none());
    let passing = async {
        assert_eq!(server.put("/v1/kv/small", &large[..20_000]).await, "true");
        assert!(server.put("/v1/kv/large?dc=unknown", &large).await.contains("No path to datacenter"));
        assert_eq!(server.request("GET /v1/kv/large").await.status, 404);
        drop(others);
    };
    let (written, ()) = tokio::join!(server.put("/v1/kv/large", &large), passing);
    assert_eq!(written, "true");
    server.shut_down().await;
}

#[tokio::test]
async fn responses_that_nobody_reads_do_not_cost_others_their_gzip() {
    let mut server = TestServer::new().await;
    server.context_mut().kv.max_value_size = 1 << 20;
    assert_eq!(server.put("/v1/kv/large", &"v".repeat(300_000)).await, "true");
    let _unread = server.api.context.memory.try_reserve_response(32 << 20, false).expect("the whole budget");
    let response = server.send("GET /v1/kv/?recurse", "", &[("accept-encoding", "gzip")]).await;
    assert_eq!((response.status, response.header("content-encoding")), (200, "gzip"));
    server.shut_down().await;
}

#[tokio::test]
async fn gzip_is_used_on_request_and_for_non_empty_bodies() {
    let server = TestServer::new().await;
    let check = async |path: &str, asks: &str, expected: &str| {
        let response = server.send(&format!("GET {path}"), "", &[("accept-encoding", asks)]).await;
        assert_eq!(response.header("content-encoding"), expected, "{path} {asks}");
    };
    check("/v1/status/leader", "deflate, gzip", "gzip").await;
    check("/v1/status/leader", "gzip;q=0", "-").await;
    check("/v1/status/leader", "*", "-").await;
    check("/v1/catalog/node/", "gzip", "gzip").await;
    check("/v1/kv/nope", "gzip", "-").await;
    check("/v1/nope", "gzip", "-").await;
    server.shut_down().await;
}

#[tokio::test]
async fn agent_self_and_members_have_consuls_fields() {
    let server = TestServer::new().await;
    let body = server.request("GET /v1/agent/self").await.body;
    let info: serde_json::Value = serde_json::from_str(&body).expect("JSON");
    let keys: Vec<_> = info.as_object().expect("an object").keys().collect();
    assert_eq!(keys, ["Config", "DebugConfig", "Coord", "Member", "Stats", "Meta"]);
    assert_eq!(info["Member"]["Name"], "one");
    assert_eq!(info["Member"]["Status"], 1);
    assert_eq!(info["Stats"]["raft"]["state"], "Leader");
    assert_eq!(info["Stats"]["raft"]["num_peers"], "0");
    assert_eq!(info["Stats"]["consul"]["leader_addr"], "127.0.0.1:8300");
    assert_eq!(info["Stats"]["serf_wan"]["members"], "1");
    assert!(body.contains(r#""Coord":{"Vec":[0,0,0,0,0,0,0,0],"Error":1.5,"Adjustment":0,"Height":0.00001}"#));
    let members = server.request("GET /v1/agent/members?wan=1").await.body;
    assert!(members.starts_with(r#"[{"Name":"one.dc1","Addr":"127.0.0.1","Port":"#), "{members}");
    assert!(
        members.ends_with(
            r#""Status":1,"ProtocolMin":1,"ProtocolMax":5,"ProtocolCur":2,"DelegateMin":2,"DelegateMax":5,"DelegateCur":4}]"#
        ),
        "{members}"
    );
    server.shut_down().await;
}

#[tokio::test]
async fn metrics_are_json_or_prometheus_text() {
    let server = TestServer::new().await;
    let report: serde_json::Value =
        serde_json::from_str(&server.request("GET /v1/agent/metrics").await.body).expect("JSON");
    let keys: Vec<_> = report.as_object().expect("an object").keys().collect();
    assert_eq!(keys, ["Timestamp", "Gauges", "Points", "Counters", "Samples"]);
    let text = server.request("GET /v1/agent/metrics?format=prometheus").await;
    assert!(text.header("content-type").starts_with("text/plain; version=0.0.4"));
    assert!(text.body.contains("\nconsul_server_isLeader 1\n"), "{}", text.body);
    server.shut_down().await;
}

#[tokio::test]
async fn failed_join_returns_the_reason() {
    let server = TestServer::new().await;
    let response = server.request("PUT /v1/agent/join/127.0.0.1:1").await;
    let text = "1 error occurred:\n\t* Failed to join 127.0.0.1: dial tcp 127.0.0.1:1: connect: connection refused\n\n";
    assert_eq!((response.status, response.body.as_str()), (500, text));
    server.shut_down().await;
}

#[tokio::test]
async fn client_agent_without_servers_returns_an_error() {
    let mut server = TestServer::new().await;
    let backend = Backend::client(
        ServerPool::empty(&server.tasks),
        agent_backend::Options::default(),
        AccessControl::off(&server.tasks),
    );
    let context = server.context_mut();
    context.backend = backend;
    context.wan = None;
    context.node.is_server = false;
    for path in [
        "/v1/catalog/nodes?stale",
        "/v1/catalog/datacenters",
        "/v1/health/node/one",
        "/v1/kv/a",
        "/v1/operator/raft/configuration",
        "/v1/status/leader",
        "/v1/status/peers",
    ] {
        server.check(&format!("GET {path}"), 500, "No known Consul servers").await;
    }
    assert_eq!(server.put("/v1/kv/a", "x").await, "No known Consul servers");
    server.check("GET /v1/agent/members?wan=1", 200, "null").await;
    server.check("GET /v1/operator/keyring", 500, "No known Consul servers").await;
    server.check("PUT /v1/agent/join/127.0.0.1:1?wan=1", 500, "Must be a server to join WAN cluster").await;
    let info: serde_json::Value = serde_json::from_str(&server.request("GET /v1/agent/self").await.body).expect("JSON");
    assert_eq!(info["Stats"]["consul"]["server"], "false");
    assert_eq!(info["Stats"]["raft"], serde_json::Value::Null);
    server.shut_down().await;
}

#[tokio::test]
async fn local_services_and_checks_have_consuls_fields() {
    let server = TestServer::new().await;
    let service = r#""ID":"w1","Service":"web","Tags":["t"],"Meta":{},"Port":80,"Address":"","Weights":{"Passing":1,"Warning":1},"EnableTagOverride":false"#;
    server.check("GET /v1/agent/services", 200, &format!(r#"{{"w1":{{{service},"Datacenter":"dc1"}}}}"#)).await;
    let one = server.request("GET /v1/agent/service/w1").await;
    let hash = one.header("x-consul-contenthash").to_owned();
    assert_eq!(one.body, format!(r#"{{{service},"ContentHash":"{hash}","Datacenter":"dc1"}}"#));
    server.check("GET /v1/agent/service/nope", 404, "unknown service ID: nope").await;
    let check = r#""Node":"one","CheckID":"service:w1","Name":"up","Status":"warning","Notes":"","Output":"hm","ServiceID":"w1","ServiceName":"web","ServiceTags":["t"],"Type":"script","Interval":"1s","Timeout":"","ExposedPort":0,"Definition":{},"CreateIndex":0,"ModifyIndex":0"#;
    server.check("GET /v1/agent/checks", 200, &format!(r#"{{"service:w1":{{{check}}}}}"#)).await;
    server.shut_down().await;
}

#[tokio::test]
async fn writes_from_other_networks_are_refused_at_every_endpoint() {
    let mut server = TestServer::new().await;
    server.api_mut().allow_write_from.push("10.0.0.0/8".parse().expect("a network"));
    server.context_mut().requests.block_endpoints.clear();
    for endpoint in ENDPOINTS {
        for method in endpoint.methods.iter().filter(|method| *method != Method::GET) {
            let name = if endpoint.path.ends_with('/') { "x" } else { "" };
            server.check(&format!("{method} {}{name}", endpoint.path), 403, "Access is restricted").await;
        }
    }
    assert_eq!(server.request("GET /v1/catalog/nodes").await.status, 200);
    server.shut_down().await;
}

#[tokio::test]
async fn accept_header_of_prometheus_selects_its_format() {
    let server = TestServer::new().await;
    for (accept, is_json) in [
        ("application/openmetrics-text;version=1.0.0,text/plain;version=0.0.4;q=0.5,*/*;q=0.1", false),
        ("text/plain; version=0.0.4", false),
        ("application/json, text/plain, */*", true),
    ] {
        let body = server.send("GET /v1/agent/metrics", "", &[("accept", accept)]).await.body;
        assert_eq!((body.starts_with('{'), body.contains("# TYPE ")), (is_json, !is_json), "{accept}");
    }
    server.shut_down().await;
}

#[tokio::test]
async fn id_of_36_digits_names_no_session() {
    let server = TestServer::new().await;
    let id = "1".repeat(36);
    server.check(&format!("GET /v1/session/info/{id}"), 200, "[]").await;
    server.check(&format!("PUT /v1/session/destroy/{id}"), 200, "true").await;
    server.check(&format!("PUT /v1/session/renew/{id}"), 404, &format!("Session id '{id}' not found")).await;
    server.shut_down().await;
}

#[tokio::test]
async fn a_node_is_found_and_watched_by_its_id() {
    let server = TestServer::new().await;
    let id = "db000000-0000-0000-0000-000000000001";
    let register = async |service: &str| {
        let body = serde_json::json!({"ID": id, "Node": "n", "Address": "10.0.0.1", "Service": {"Service": service}});
        assert_eq!(server.ask("PUT /v1/catalog/register", &body).await.0, 200);
    };
    register("first").await;
    let found = server.request(&format!("GET /v1/catalog/node/{id}")).await;
    assert!(found.body.contains("first"), "{}", found.body);
    let watch = format!("GET /v1/catalog/node/{id}?index={}", found.header("x-consul-index"));
    let both = async { tokio::join!(server.request(&watch), register("second")) };
    let (changed, ()) = tokio::time::timeout(std::time::Duration::from_secs(60), both).await.unwrap();
    assert!(changed.body.contains("second"), "{}", changed.body);
    assert_eq!(server.request("GET /v1/catalog/node/db").await.body.trim(), "null");
    server.shut_down().await;
}

#[tokio::test]
async fn an_escaped_name_is_not_redirected_to_another_endpoint() {
    let server = TestServer::new().await;
    for path in ["kv/..%2Facl%2Ftokens", "kv/%2e%2E/agent/self", "catalog/service/a%2F..%2F..%2Fnodes"] {
        refused(&server, &format!("GET /v1/{path}"), Value::Null, "path traversal").await;
    }
    server.check("PUT /v1/kv/a..b%2Fc", 200, "true").await;
    server.shut_down().await;
}

#[tokio::test]
async fn development_mode_indents_without_a_final_newline() {
    let mut server = TestServer::new().await;
    server.context_mut().requests.always_pretty = true;
    server.check("PUT /v1/kv/a", 200, "true").await;
    for path in ["kv/?recurse", "health/service/consul?", "catalog/nodes?"] {
        let indented = server.request(&format!("GET /v1/{path}")).await.body;
        server.check(&format!("GET /v1/{path}&pretty"), 200, &format!("{indented}\n")).await;
    }
    server.shut_down().await;
}

#[tokio::test]
async fn other_spellings_of_names_are_found() {
    let server = TestServer::new().await;
    put(&server, "kv/a/b", Value::Null).await;
    assert_eq!(get(&server, "kv/?keys&seperator=/").await, json!(["a/"]));
    assert_eq!(get(&server, "coordinate/node/ONE").await[0]["Node"], "one");
    put(&server, "agent/force-leave/one.dc1", Value::Null).await;
    server.shut_down().await;
}
