//! `/v1/coordinate/…` and `?near=` on a complete server, compared with the responses of Consul 1.8.7.

use agent_store::command::{Command, Deregistration, NodeFields, Registration};

use super::test_server::TestServer;

const ORIGIN: &str = r#"{"Vec":[0,0,0,0,0,0,0,0],"Error":1.5,"Adjustment":0,"Height":0.00001}"#;

fn update(node: &str, first: f64) -> String {
    format!(
        r#"{{"node":"{node}","Segment":"","Coord":{{"Vec":[{first},0,0,0,0,0,0,0],"Error":0.5,"Adjustment":0,"Height":0}}}}"#
    )
}

async fn register(server: &TestServer, name: &str) {
    let node = NodeFields { name: name.to_owned(), address: "10.0.0.9".to_owned(), ..NodeFields::default() };
    let registration = Registration { node, ..Registration::default() };
    server.api.context.backend.write(registration.into()).await.expect("registered");
}

async fn names(server: &TestServer, path: &str) -> Vec<String> {
    let response = server.request(&format!("GET {path}")).await;
    assert_eq!(response.status, 200, "{path}: {}", response.body);
    let rows: Vec<serde_json::Value> = serde_json::from_str(&response.body).expect("a list");
    rows.iter().map(|row| row["Node"].as_str().expect("a name").to_owned()).collect()
}

#[tokio::test]
async fn responses_are_consuls() {
    let mut server = TestServer::new().await;
    let own_entry = format!(r#"[{{"Node":"one","Segment":"","Coord":{ORIGIN}}}]"#);
    server.check("GET /v1/coordinate/nodes", 200, &own_entry).await;
    server.check("GET /v1/coordinate/node/one", 200, &own_entry).await;
    server.check("GET /v1/coordinate/nodes?segment=x", 200, "[]").await;
    server.check("GET /v1/coordinate/node/one?segment=x", 404, "").await;
    server.check("GET /v1/coordinate/node/two", 404, "").await;
    server.check("GET /v1/coordinate/nodes?dc=dc9", 500, "No path to datacenter").await;
    server.check("GET /v1/coordinate/update", 405, "method GET not allowed").await;
    let datacenters = format!(r#"[{{"Datacenter":"dc1","AreaID":"wan","Coordinates":{own_entry}}}]"#);
    server.check("GET /v1/coordinate/datacenters", 200, &datacenters).await;
    let response = server.request("GET /v1/coordinate/nodes").await;
    let headers = ["x-consul-index", "x-consul-knownleader", "x-consul-lastcontact", "x-consul-effective-consistency"];
    assert_eq!(headers.map(|name| response.header(name)), ["1", "true", "0", "-"]);
    server.context_mut().wan = None;
    server.check("GET /v1/coordinate/datacenters", 200, &datacenters).await;
    server.shut_down().await;
}

#[tokio::test]
async fn invalid_updates_get_consuls_error() {
    let server = TestServer::new().await;
    for (body, status, text) in [
        ("", 400, "Request decode failed: EOF"),
        (r#"{"Node":"x","Bogus":1}"#, 400, r#"Request decode failed: json: unknown field "Bogus""#),
        (r#"{"Node":"x","Coord":{"Vec":[0,0],"Error":1,"Adjustment":0,"Height":0}}"#, 500, "incompatible coordinate"),
        (r#"{"Node":"x","Coord":{"Vec":[0,0,0,0,0,0,0,1e9]}}"#, 500, "invalid coordinate"),
        (r#"{"Node":"x"}"#, 500, "invalid coordinate"),
    ] {
        let response = server.send("PUT /v1/coordinate/update", body, &[]).await;
        assert_eq!((response.status, response.body.as_str()), (status, text), "{body}");
    }
    let response = server.send("PUT /v1/coordinate/update", "nope", &[]).await;
    assert!(response.status == 400 && response.body.starts_with("Request decode failed: "), "{response:?}");
    server.shut_down().await;
}

#[tokio::test]
async fn node_outside_the_pool_has_a_coordinate_while_it_is_registered() {
    let server = TestServer::new().await;
    assert_eq!(server.put("/v1/coordinate/update", &update("ext", 0.5)).await, "");
    assert_eq!(names(&server, "/v1/coordinate/nodes").await, ["one"], "not in the catalog yet");
    register(&server, "Ext").await;
    server.put("/v1/coordinate/update", &update("ext", 0.5)).await;
    assert_eq!(names(&server, "/v1/coordinate/nodes").await, ["ext", "one"]);
    assert!(server.request("GET /v1/coordinate/node/ext").await.body.contains("[0.5,0,0,0,0,0,0,0]"));
    let gone = Command::Deregister(Deregistration::Node { node: "ext".to_owned() });
    server.api.context.backend.write(gone).await.expect("deregistered");
    assert_eq!(names(&server, "/v1/coordinate/nodes").await, ["one"]);
    server.shut_down().await;
}

#[tokio::test]
async fn near_sorts_by_distance_and_puts_unknown_nodes_last() {
    let server = TestServer::new().await;
    for (node, place) in [("far", Some(0.9)), ("middle", Some(0.5)), ("nowhere", None), ("close", Some(0.1))] {
        register(&server, node).await;
        if let Some(place) = place {
            server.put("/v1/coordinate/update", &update(node, place)).await;
        }
    }
    let path = "/v1/catalog/nodes";
    assert_eq!(names(&server, path).await, ["close", "far", "middle", "nowhere", "one"]);
    let nearest = ["one", "close", "middle", "far", "nowhere"];
    assert_eq!(names(&server, &format!("{path}?near=_agent")).await, nearest);
    assert_eq!(names(&server, &format!("{path}?near=ONE")).await, nearest);
    assert_eq!(names(&server, &format!("{path}?near=far")).await, ["far", "middle", "close", "one", "nowhere"]);
    assert_eq!(names(&server, &format!("{path}?near=nowhere")).await, ["close", "far", "middle", "nowhere", "one"]);
    server.shut_down().await;
}

#[tokio::test]
async fn blocking_query_returns_on_an_update() {
    let server = TestServer::new().await;
    let blocking_query = server.request("GET /v1/coordinate/nodes?index=1&wait=60s");
    let update = update("one", 0.5);
    let (response, _) = tokio::join!(blocking_query, server.put("/v1/coordinate/update", &update));
    assert!(response.status == 200 && response.header("x-consul-index") == "2", "{response:?}");
    server.shut_down().await;
}

#[tokio::test]
async fn blocking_query_returns_on_an_update_of_an_external_node() {
    let server = TestServer::new().await;
    register(&server, "ext").await;
    let blocking_query = server.request("GET /v1/coordinate/nodes?index=1&wait=10m");
    let update = update("ext", 0.5);
    let (response, _) = tokio::join!(blocking_query, server.put("/v1/coordinate/update", &update));
    assert!(response.body.contains("ext") && response.header("x-consul-index") != "1", "{response:?}");
    server.shut_down().await;
}

#[tokio::test]
async fn endpoints_return_401_if_coordinates_are_disabled() {
    let mut server = TestServer::new().await;
    server.context_mut().discovery.coordinates = false;
    for line in ["nodes", "node/one", "datacenters"] {
        server.check(&format!("GET /v1/coordinate/{line}"), 401, "Coordinate support disabled").await;
    }
    let response = server.send("PUT /v1/coordinate/update", &update("one", 0.5), &[]).await;
    assert_eq!((response.status, response.body.as_str()), (401, "Coordinate support disabled"));
    server.shut_down().await;
}
