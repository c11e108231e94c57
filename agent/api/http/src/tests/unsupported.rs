//! Endpoints of unimplemented features, compared with a Consul 1.8.7 without any data.

use super::test_server::TestServer;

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
