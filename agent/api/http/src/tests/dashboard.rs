//! The summaries under `/v1/internal/ui`.

use serde_json::{Value, json};

use super::test_server::TestServer;

#[tokio::test]
async fn instances_are_summed_up_and_the_check_of_their_node_counts_once() {
    let server = TestServer::new().await;
    for (id, status) in [("b", "passing"), ("a", "critical")] {
        let service = json!({"ID": id, "Service": "api", "Tags": [id], "Meta": {"external-source": "nomad"}});
        let checks = json!([{"Name": id, "ServiceID": id, "Status": status}, {"Name": "disk", "Status": "warning"}]);
        let body = json!({"Node": "far", "Address": "10.0.0.1", "Service": service, "Checks": checks});
        assert_eq!(server.ask("PUT /v1/catalog/register", &body).await.0, 200);
    }
    let read = async |path: &str| server.ask(&format!("GET /v1/internal/ui/{path}"), &Value::Null).await.1;
    let summary = json!({
        "Name": "api", "Datacenter": "dc1", "Tags": ["a", "b"], "Nodes": ["far"], "ExternalSources": ["nomad"],
        "InstanceCount": 2, "ChecksPassing": 1, "ChecksWarning": 1, "ChecksCritical": 1, "GatewayConfig": {},
        "ConnectNative": false, "ConnectedWithProxy": false, "ConnectedWithGateway": false, "TransparentProxy": false,
    });
    assert_eq!(read("services?filter=Node.Node==far").await, json!([summary]));
    let counts = json!({"Name": "api", "Total": 2, "Passing": 1, "Warning": 0, "Critical": 1});
    assert_eq!(read("catalog-overview").await["Services"][0], counts);
    let node = read("node/far").await;
    assert_eq!(node["Checks"].as_array().map(Vec::len), Some(3));
    assert_eq!(read("nodes?filter=Node==far").await, json!([node]));
    server.check("GET /v1/internal/ui/node/nope", 404, "").await;
    server.shut_down().await;
}
