//! Parameters and fields of Consul 1.9 to 2.1: each is obeyed or refused.

use std::time::Duration;

use serde_json::{Value, json};

use super::test_server::TestServer;

async fn get(server: &TestServer, path: &str) -> Value {
    let (status, body) = server.ask(&format!("GET /v1/{path}"), &Value::Null).await;
    assert_eq!(status, 200, "{path}: {body}");
    body
}

async fn refused(server: &TestServer, line: &str, body: Value, reason: &str) {
    let (status, text) = server.ask(line, &body).await;
    assert!(status >= 400 && text.as_str().is_some_and(|text| text.contains(reason)), "{line} {body}: {status} {text}");
}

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
async fn only_the_default_namespace_and_partition_exist() {
    let server = TestServer::new().await;
    assert_eq!(get(&server, "health/service/web?ns=default&partition=default&peer=").await, json!([]));
    for (query, reason) in [
        ("peer=east", "peering"),
        ("partition=a", "Enterprise"),
        ("ns=a", "Enterprise"),
        ("sameness-group=a", "Enterprise"),
    ] {
        refused(&server, &format!("GET /v1/health/service/web?{query}"), Value::Null, reason).await;
    }
    let service = |namespace| json!({"Name": "web", "Namespace": namespace, "Partition": "default"});
    assert_eq!(server.ask("PUT /v1/agent/service/register", &service("default")).await.0, 200);
    refused(
        &server,
        "PUT /v1/agent/service/register",
        service("a"),
        r#""Namespace": it is a feature of Consul Enterprise"#,
    )
    .await;
    server.shut_down().await;
}

#[tokio::test]
async fn fields_that_libraries_always_send_are_taken_while_they_are_empty() {
    let server = TestServer::new().await;
    let check = |port| json!({"Node": "n", "Address": "10.0.0.1", "Check": {"Name": "c", "ExposedPort": port, "Definition": {"TLSServerName": "a"}}});
    assert_eq!(server.ask("PUT /v1/catalog/register", &check(0)).await.0, 200);
    assert_eq!(get(&server, "health/node/n").await[0]["Definition"], json!({"TLSServerName": "a"}));
    refused(&server, "PUT /v1/catalog/register", check(80), "service mesh").await;
    let query = |targets| json!({"Name": "q", "Service": {"Service": "web", "Failover": {"Targets": targets}}});
    assert_eq!(server.ask("POST /v1/query", &query(Value::Null)).await.0, 200);
    refused(&server, "POST /v1/query", query(json!([{"Peer": "east"}])), "peering").await;
    for (check, reason) in [
        (json!({"OSService": "a", "Interval": "1s"}), r#""OSService": checks of Windows services"#),
        (json!({"TTL": "1m", "FailuresBeforeWarning": 2}), "can't be higher"),
    ] {
        refused(&server, "PUT /v1/agent/service/register", json!({"Name": "web", "Check": check}), reason).await;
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
async fn a_token_learns_what_it_lacks_and_that_rows_were_left_out() {
    let server = super::access_control::server().await;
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
    let server = super::access_control::server().await;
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

async fn put(server: &TestServer, path: &str, body: Value) -> Value {
    let (status, answer) = server.ask(&format!("PUT /v1/{path}"), &body).await;
    assert_eq!(status, 200, "{path} {body}: {answer}");
    answer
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

#[tokio::test]
async fn failover_targets_are_interpolated_and_exclude_the_other_lists() {
    let server = TestServer::new().await;
    let service = json!({"Service": "web", "Failover": {"Targets": [{"Datacenter": "${name.suffix}"}]}});
    let mut query = json!({"Name": "to-", "Template": {"Type": "name_prefix_match"}, "Service": service});
    assert_eq!(server.ask("POST /v1/query", &query).await.0, 200);
    let explained = get(&server, "query/to-west/explain").await;
    assert_eq!(explained["Query"]["Service"]["Failover"]["Targets"], json!([{"Peer": "", "Datacenter": "west"}]));
    query["Service"]["Failover"]["NearestN"] = 1.into();
    refused(&server, "POST /v1/query", query, "Targets cannot be populated").await;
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
async fn a_transaction_may_be_as_large_as_a_value_and_takes_the_service_of_an_agent() {
    let mut server = TestServer::new().await;
    server.context_mut().kv.max_value_size = 4_096;
    put(&server, "txn", json!([{"KV": {"Verb": "set", "Key": "a", "Value": "A".repeat(2_000)}}])).await;
    let service = get(&server, "agent/service/w1").await;
    put(&server, "txn", json!([{"Service": {"Verb": "set", "Node": "one", "Service": service}}])).await;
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
