//! The catalog over HTTP: filters, ports, localities and the instances for Connect.

use serde_json::{Value, json};

use super::test_server::{TestServer, get, put, refused};

#[tokio::test]
async fn filters_select_service_names_and_members() {
    let server = TestServer::new().await;
    for (id, name, tag) in [("a", "web", "v1"), ("b", "web", "v2"), ("c", "db", "v1")] {
        let body = json!({"Node": id, "Address": "10.0.0.1", "Service": {"ID": id, "Service": name, "Tags": [tag]}});
        assert_eq!(server.ask("PUT /v1/catalog/register", &body).await.0, 200);
    }
    assert_eq!(get(&server, "catalog/services?filter=v2+in+ServiceTags").await, json!({"web": ["v2"]}));
    assert_eq!(get(&server, "catalog/services?filter=Node+==+c").await, json!({"db": ["v1"]}));
    assert_eq!(get(&server, "catalog/services?filter=Node+==+c&node-meta=a:b").await, json!({}));
    assert_eq!(get(&server, "agent/members?filter=Status+==+1").await.as_array().map(Vec::len), Some(1));
    assert_eq!(get(&server, "agent/members?filter=Name+==+nobody").await, json!([]));
    for path in ["catalog/services", "agent/members"] {
        refused(&server, &format!("GET /v1/{path}?filter=Bogus+==+1"), Value::Null, "Bogus").await;
    }
    server.shut_down().await;
}

#[tokio::test]
async fn filters_know_the_later_fields_also_where_the_json_omits_them() {
    let server = TestServer::new().await;
    let proxy = json!({"DestinationServiceName": "a", "Mode": "direct", "TransparentProxy": {"DialedDirectly": true}});
    let service = json!({"Service": "side", "Kind": "connect-proxy", "Port": 1, "Proxy": proxy});
    let check = json!({"Name": "c", "Interval": "5s"});
    put(&server, "catalog/register", json!({"Node": "n", "Address": "10.0.0.1", "Service": service, "Check": check}))
        .await;
    for (selector, value) in [
        ("Checks.Interval", "5s"),
        ("Checks.Timeout", ""),
        ("Checks.ExposedPort", "0"),
        ("Node.PeerName", ""),
        ("Node.Partition", ""),
        ("Service.PeerName", ""),
        ("Service.Proxy.Mode", "direct"),
        ("Service.Proxy.TransparentProxy.DialedDirectly", "true"),
        ("Service.Proxy.AccessLogs.Enabled", "false"),
    ] {
        for (operator, count) in [("==", 1), ("!=", 0)] {
            let found = get(&server, &format!("health/service/side?filter={selector}{operator}%22{value}%22")).await;
            assert_eq!(found.as_array().map(Vec::len), Some(count), "{selector} {operator}");
        }
    }
    server.shut_down().await;
}

#[tokio::test]
async fn ports_socket_and_locality_come_back() {
    let server = TestServer::new().await;
    let port = |name, port, default| json!({"Name": name, "Port": port, "Default": default});
    let ports = json!([port("http", 80, true), port("admin", 81, false)]);
    let locality = json!({"Region": "eu", "Zone": "a"});
    let service = json!({"Service": "web", "Tags": [], "Ports": ports, "SocketPath": "/run/web", "Locality": locality});
    let body = json!({"Node": "n", "Address": "10.0.0.1", "Service": service});
    assert_eq!(server.ask("PUT /v1/catalog/register", &body).await.0, 200);
    let found = get(&server, "health/service/web?filter=Service.Locality.Zone+==+a").await;
    assert!(
        ["Ports", "SocketPath", "Locality"].iter().all(|name| found[0]["Service"][name] == service[name]),
        "{found}"
    );
    assert_eq!(get(&server, "catalog/service/web?filter=ServicePorts.Name+==+admin").await[0]["ServicePorts"], ports);
    assert_eq!(found[0]["Service"]["Port"], 80);
    assert_eq!(get(&server, "catalog/service/web").await[0]["ServicePort"], 80);
    put(&server, "catalog/register", json!({"Node": "n", "SkipNodeUpdate": true, "Service": found[0]["Service"]}))
        .await;
    assert_eq!(get(&server, "health/service/web").await, found);
    for (ports, reason) in [
        (json!([port("a", 80, false)]), "must be marked as Default"),
        (json!([port("a", 80, true), port("b", 81, true)]), "Only one port"),
        (json!([port("a", 80, true), port("A", 81, false)]), "has to be unique"),
        (json!([port("", 80, true)]), "cannot be empty"),
        (json!([port("a", 80, true), null]), "cannot be empty"),
        (json!([port("a", 0, true)]), "greater than zero"),
        (json!([port("a", 70_000, true)]), "70000"),
    ] {
        refused(&server, "PUT /v1/agent/service/register", json!({"Name": "web", "Ports": ports}), reason).await;
    }
    refused(&server, "PUT /v1/agent/service/register", json!({"Name": "web", "Port": 1, "Ports": ports}), "both").await;
    server.shut_down().await;
}

#[tokio::test]
async fn a_node_has_the_locality_of_its_last_registration() {
    let server = TestServer::new().await;
    let node = |zone| json!({"Node": "n", "Address": "10.0.0.1", "Locality": {"Region": "eu", "Zone": zone}});
    put(&server, "catalog/register", node("a")).await;
    assert_eq!(get(&server, "catalog/nodes").await[0]["Locality"], node("a")["Locality"]);
    put(&server, "txn", json!([{"Node": {"Verb": "set", "Node": node("b")}}])).await;
    assert_eq!(get(&server, "catalog/node/n").await["Node"]["Locality"], node("b")["Locality"]);
    server.shut_down().await;
}

#[tokio::test]
async fn the_maps_of_a_node_come_back_empty_or_null_as_they_were_given() {
    let server = TestServer::new().await;
    for (tagged, meta) in [(json!({}), json!(null)), (json!(null), json!({})), (json!(null), json!(null))] {
        let node =
            |name, field: &str| json!({"Node": name, "Address": "10.0.0.1", "TaggedAddresses": tagged, field: meta});
        put(&server, "catalog/register", node("a", "NodeMeta")).await;
        put(&server, "txn", json!([{"Node": {"Verb": "set", "Node": node("b", "Meta")}}])).await;
        for name in ["a", "b"] {
            let found = &get(&server, &format!("catalog/node/{name}")).await["Node"];
            assert_eq!((&found["TaggedAddresses"], &found["Meta"]), (&tagged, &meta), "{name}");
        }
    }
    server.shut_down().await;
}

#[tokio::test]
async fn connect_lists_the_proxies_and_native_instances_of_a_service() {
    let server = TestServer::new().await;
    let upstream = json!({"DestinationName": "db", "DestinationPeer": "east", "LocalBindSocketPath": "/run/db"});
    let proxy = json!({"DestinationServiceName": "api", "Mode": "transparent", "Upstreams": [upstream]});
    for (id, status, mut service) in [
        ("native", "passing", json!({"Service": "api", "Connect": {"Native": true}})),
        ("plain", "passing", json!({"Service": "api"})),
        ("proxy", "critical", json!({"Service": "side", "Kind": "connect-proxy", "Port": 1, "Proxy": proxy})),
    ] {
        service["ID"] = id.into();
        let check = json!({"CheckID": id, "ServiceID": id, "Status": status, "Interval": "5s"});
        let body = json!({"Node": "n", "Address": "10.0.0.1", "Service": service, "Check": check});
        assert_eq!(server.ask("PUT /v1/catalog/register", &body).await, (200, json!(true)));
    }
    let found = get(&server, "catalog/connect/API").await;
    assert_eq!(
        [&found[0]["ServiceID"], &found[1]["ServiceID"], &found[2]],
        [&json!("native"), &json!("proxy"), &Value::Null]
    );
    let stored = &found[1]["ServiceProxy"];
    assert_eq!([&stored["Mode"], &stored["Upstreams"][0]["DestinationPeer"]], ["transparent", "east"]);
    let passing = get(&server, "health/connect/api?passing").await;
    assert_eq!((&passing[0]["Checks"][0]["Interval"], &passing[1]), (&json!("5s"), &Value::Null));
    let usage = &get(&server, "operator/usage").await["Usage"]["dc1"];
    let of_mesh = &usage["ConnectServiceInstances"];
    assert_eq!(
        [&usage["Nodes"], &usage["BillableServiceInstances"], &of_mesh["connect-proxy"], &of_mesh["connect-native"]],
        [2, 2, 1, 1]
    );
    assert_eq!(of_mesh["api-gateway"], 0);
    assert_eq!(get(&server, "peerings").await, json!([]));
    server.shut_down().await;
}

#[tokio::test]
async fn a_port_outside_16_bits_is_returned_as_it_was_registered() {
    let server = TestServer::new().await;
    let tagged = json!({"wan": {"Address": "a", "Port": 70_000}});
    let service = json!({"Service": "web", "Port": -1, "TaggedAddresses": tagged});
    put(&server, "catalog/register", json!({"Node": "n", "Address": "10.0.0.1", "Service": service})).await;
    let row = &get(&server, "catalog/service/web").await[0];
    assert_eq!((&row["ServicePort"], &row["ServiceTaggedAddresses"]), (&json!(-1), &tagged));

    let local = json!({"Name": "db", "Port": -1, "TaggedAddresses": tagged});
    assert_eq!(server.ask("PUT /v1/agent/service/register", &local).await.0, 200);
    let local = get(&server, "agent/service/db").await;
    assert_eq!((&local["Port"], &local["TaggedAddresses"]), (&json!(-1), &tagged));
    server.shut_down().await;
}

#[tokio::test]
async fn a_row_of_the_catalog_has_the_empty_fields_that_consul_sends() {
    let server = TestServer::new().await;
    put(&server, "catalog/register", json!({"Node": "n", "Address": "10.0.0.1", "Service": {"Service": "web"}})).await;
    let row = &get(&server, "catalog/service/web").await[0];
    assert_eq!([row.get("ServiceLocality"), row.get("ServicePorts")], [Some(&Value::Null); 2]);
    assert_eq!([&row["ServiceSocketPath"], &row["ServiceProxy"]["Mode"]], ["", ""]);
    server.shut_down().await;
}

#[tokio::test]
async fn a_state_lists_its_checks_in_any_case_except_any() {
    let server = TestServer::new().await;
    let statuses = ["CRITICAL", "Passing", "Unknown", "critical", "passing", "unknown", "warning"];
    for (number, status) in statuses.into_iter().enumerate() {
        let check = json!({"CheckID": number.to_string(), "Name": "c", "Status": status});
        put(&server, "catalog/register", json!({"Node": "n", "Address": "10.0.0.1", "Check": check})).await;
    }
    for state in statuses.into_iter().chain(["WARNING", "UNKNOWN", "any", "ANY"]) {
        let checks = get(&server, &format!("health/state/{state}?filter=Node+==+n")).await;
        let found: Vec<_> = checks.as_array().expect("a list").iter().map(|check| &check["Status"]).collect();
        let expected: Vec<_> =
            statuses.into_iter().filter(|it| state == "any" || it.eq_ignore_ascii_case(state)).collect();
        assert_eq!(json!(found), json!(expected), "{state}");
    }
    server.shut_down().await;
}
