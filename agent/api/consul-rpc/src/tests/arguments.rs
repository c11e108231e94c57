//! The arguments and fields of clients from Consul 1.10 on: each is obeyed, kept or refused.

use super::internal_grpc::register;
use super::*;

#[tokio::test]
async fn the_server_filters_by_health_and_expression_and_refuses_a_peer() {
    let fixture = Fixture::new().await;
    for status in ["critical", "passing", "warning"] {
        register(&fixture, status, status).await;
    }
    for (kind, expected) in
        [(0, &["critical", "passing", "warning"][..]), (1, &["passing", "warning"]), (2, &["passing"])]
    {
        let answer = fixture
            .call("Health.ServiceNodes", json!({"ServiceName": "web", "HealthFilterType": kind}))
            .await
            .expect("instances");
        let found: Vec<_> = answer["Nodes"].as_array().expect("a list").iter().map(|it| &it["Service"]["ID"]).collect();
        assert_eq!(found, expected);
        assert_eq!(answer["Nodes"][0]["Service"]["Ports"], json!([{"Name": "http", "Port": 80, "Default": true}]));
    }
    let names = fixture.call("Catalog.ListServices", json!({"Filter": "ServiceID == warning"})).await.expect("names");
    assert_eq!(names["Services"], json!({"web": ["warning"]}));
    let of_peer = fixture.call("Health.ServiceNodes", json!({"ServiceName": "web", "PeerName": "east"})).await;
    assert_eq!(of_peer, Err("cluster peering is not supported".to_owned()));
    fixture.server.end().await;
}

#[tokio::test]
async fn fields_of_a_later_release_come_back_unless_they_are_unset() {
    let fixture = Fixture::new().await;
    let unset = json!({"TransparentProxy": {"OutboundListenerPort": 0}, "Mode": ""});
    let service = json!({"ID": "a", "Service": "web", "Later": {"A": [1]}, "Unset": {"B": false}, "Proxy": unset});
    let definition = json!({"Node": "cli1", "Address": "10.0.0.1", "Service": service});
    assert_eq!(fixture.call("Catalog.Register", definition).await, Ok(json!({})));
    let answer = fixture.call("Health.ServiceNodes", json!({"ServiceName": "web"})).await.expect("instances");
    let found = &answer["Nodes"][0]["Service"];
    assert_eq!([&found["Later"], &found["Unset"], &found["Proxy"]], [&service["Later"], &Value::Null, &json!({})]);
    let usage = fixture.call("Operator.Usage", json!({})).await.expect("numbers");
    assert_eq!(usage["Usage"]["dc1"]["ServiceInstances"], 1);
    let query = json!({"Name": "q", "Service": {"Service": "web", "Failover": {"Targets": [{"Peer": "east"}]}}});
    let refused = fixture.call("PreparedQuery.Apply", json!({"Op": "create", "Query": query})).await;
    assert_eq!(refused, Err("cluster peering is not supported".to_owned()));
    fixture.server.end().await;
}

#[test]
fn an_archive_keeps_the_unknown_fields_of_a_service() {
    let given = json!({"ID": "a", "Later": {"A": 1}, "PeerName": "", "LocallyRegisteredAsSidecar": true});
    let decoded: shared_api::catalog::NodeService = decode(&encode(&given)).expect("a service");
    let encoded: Value = decode(&encode(&decoded)).expect("a map");
    assert_eq!((decoded.options.unknown.len(), &encoded["Later"]), (1, &given["Later"]));
}

#[tokio::test]
async fn arguments_are_obeyed_or_refused() {
    let fixture = Fixture::with_root_token().await;
    for (name, address) in [("web", "10.0.0.1"), ("db", "10.0.0.2")] {
        let service = json!({"Service": name, "Address": address});
        fixture.as_root("Catalog.Register", json!({"Node": name, "Address": address, "Service": service})).await;
        let token = json!({"ServiceIdentities": [{"ServiceName": name}]});
        fixture.as_root("ACL.TokenSet", json!({"ACLToken": token, "Create": true})).await;
    }
    for (method, arguments, list, count) in [
        ("ACL.TokenList", json!({}), "Tokens", 3),
        ("ACL.TokenList", json!({"ServiceName": "WEB"}), "Tokens", 1),
        ("Internal.NodeDump", json!({"Filter": "Node == db"}), "Dump", 1),
        ("Internal.NodeDump", json!({"Filter": "Services.Service == web"}), "Dump", 1),
        ("Internal.ServiceDump", json!({"ServiceKind": "mesh-gateway"}), "Nodes", 2),
        ("Internal.ServiceDump", json!({"ServiceKind": "mesh-gateway", "UseServiceKind": true}), "Nodes", 0),
        ("Catalog.ServiceNodes", json!({"ServiceName": "web", "ServiceAddress": "10.0.0.9"}), "ServiceNodes", 0),
        ("Catalog.ListNodes", json!({"Namespace": "*", "Partition": "default"}), "Nodes", 2),
    ] {
        let answer = fixture.as_root(method, arguments.clone()).await;
        assert_eq!(answer[list].as_array().map(Vec::len), Some(count), "{method} {arguments}");
    }
    for (method, arguments, cause) in [
        ("Internal.NodeDump", json!({"Filter": "Nope == 1"}), "Nope"),
        ("Health.ServiceChecks", json!({"ServiceName": "web", "TagFilter": true}), "Tag filtering"),
        ("Health.ServiceNodes", json!({"ServiceName": "web", "SamenessGroup": "g"}), "Enterprise"),
        ("KVS.Get", json!({"Key": "a", "Namespace": "team"}), "Enterprise"),
        ("Txn.Apply", json!({"Ops": [{"Session": {"Verb": "delete"}}]}), "a session"),
        ("Intention.List", json!({"Filter": "Action == deny"}), "a filter"),
    ] {
        let error = fixture.call(method, arguments).await.expect_err(method);
        assert!(error.contains(cause), "{method}: {error}");
    }
    fixture.server.end().await;
}

#[tokio::test]
async fn a_certificate_request_for_another_datacenter_is_refused_with_both_names() {
    let fixture = Fixture::new().await;
    let refusal = fixture.call("AutoEncrypt.Sign", json!({"Datacenter": "far"})).await.expect_err("refused");
    assert!(refusal.starts_with("mismatched datacenter (client_dc='far' server_dc='dc1')"), "{refusal}");
    fixture.server.end().await;
}
