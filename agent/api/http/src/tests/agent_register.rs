//! Registrations over HTTP on a complete agent, compared with the responses of Consul 1.8.7.

use serde_json::Value;

use super::test_server::TestServer;

#[track_caller]
fn json(text: &str) -> Value {
    serde_json::from_str(text).unwrap_or_else(|error| panic!("{error}: {text}"))
}

async fn put(server: &TestServer, path: &str, body: &str) -> (u16, String) {
    let response = server.send(&format!("PUT {path}"), body, &[]).await;
    (response.status, response.body)
}

async fn checks(server: &TestServer) -> Value {
    json(&server.request("GET /v1/agent/checks").await.body)
}

#[tokio::test]
async fn invalid_services_get_consuls_error() {
    let server = TestServer::new().await;
    let rejected = async |fields: &str, status: u16, text: &str| {
        let body = format!(r#"{{"ID":"s1","Name":"s",{fields}}}"#);
        assert_eq!(put(&server, "/v1/agent/service/register", &body).await, (status, text.to_owned()), "{fields}");
    };
    rejected(r#""Name":"""#, 400, "Missing service name").await;
    rejected(r#""Bogus":1"#, 400, r#"Request decode failed: json: unknown field "Bogus""#).await;
    rejected(r#""Port":"x","Check":{"Bogus":1}"#, 400, r#"Request decode failed: json: unknown field "Bogus""#).await;
    let deep = format!(r#""Tags":{}"#, "[".repeat(100_000));
    rejected(&deep, 400, "Request decode failed: invalid character '[' exceeded max depth").await;
    rejected(r#""Port":1,"Proxy":{"Bogus":1}"#, 400, r#"Request decode failed: json: unknown field "Bogus""#).await;
    let port = "Request decode failed: json: cannot unmarshal string into Go struct field .Port of type int";
    rejected(r#""Port":"80""#, 400, port).await;
    rejected(r#""Address":"0.0.0.0""#, 400, "Invalid service address").await;
    rejected(r#""Weights":{}"#, 400, "Invalid Weights: Passing must be greater than 0").await;
    let negative = "Invalid Weights: Warning must be greater or equal than 0";
    rejected(r#""Weights":{"Passing":1,"Warning":-1}"#, 400, negative).await;
    let meta = "Invalid Service Meta: Couldn't load metadata pair ('bad key', 'v'): Key contains invalid characters";
    rejected(r#""Meta":{"bad key":"v"}"#, 400, meta).await;
    rejected(r#""Check":{"Interval":"1s"}"#, 400, "Invalid check: TTL must be > 0 for TTL checks").await;
    let status = "Status for checks must 'passing', 'warning', 'critical'";
    rejected(r#""Check":{"TTL":"1s","Status":"bad"}"#, 400, status).await;
    let scripts =
        "Scripts are disabled on this agent from remote calls; to enable, configure 'enable_script_checks' to true";
    rejected(r#""Check":{"Args":["true"],"Interval":"1s"}"#, 500, scripts).await;
    let mesh = "Connect.SidecarService is not supported: this agent has no service mesh";
    rejected(r#""Connect":{"SidecarService":{"Port":1}}"#, 400, mesh).await;
    assert_eq!(put(&server, "/v1/agent/service/register", "").await, (400, "Request decode failed: EOF".to_owned()));
    let large = format!(r#"{{"Name":"s","Tags":["{}"]}}"#, "x".repeat(1_100_000));
    let answer = put(&server, "/v1/agent/service/register", &large).await;
    assert_eq!(answer, (413, "Request body too large, max size: 1048576 bytes".to_owned()));
    let services = json(&server.request("GET /v1/agent/services").await.body);
    assert_eq!(
        services.as_object().map(|all| all.keys().collect::<Vec<_>>()),
        Some(vec![&"w1".to_owned()]),
        "a rejected registration has no effect"
    );
    server.shut_down().await;
}

#[tokio::test]
async fn invalid_checks_get_consuls_error() {
    let server = TestServer::new().await;
    let rejected = async |body: &str, status: u16, text: &str| {
        assert_eq!(put(&server, "/v1/agent/check/register", body).await, (status, text.to_owned()), "{body}");
    };
    rejected(r#"{"ID":"x","TTL":"30s"}"#, 400, "Missing check name").await;
    rejected(r#"{"Name":"x"}"#, 400, "Invalid check: TTL must be > 0 for TTL checks").await;
    rejected(r#"{"Name":"x","TTL":"soon"}"#, 400, r#"Request decode failed: time: invalid duration "soon""#).await;
    rejected(r#"{"Name":"x","TTL":"30s","Status":"great"}"#, 400, "Bad check status").await;
    let interval = "Invalid check: Interval must be > 0 for Script, HTTP, H2PING, TCP, UDP or OSService checks";
    rejected(r#"{"Name":"x","HTTP":"http://127.0.0.1:1/"}"#, 400, interval).await;
    rejected(r#"{"Name":"x","HTTP":"http://127.0.0.1:1/","Interval":"0s"}"#, 400, interval).await;
    rejected(r#"{"Name":"x","ServiceID":"nope","TTL":"30s"}"#, 404, r#"ServiceID "nope" does not exist"#).await;
    rejected(
        r#"{"Name":"x","TTL":"1s","CheckID":"x"}"#,
        400,
        r#"Request decode failed: json: unknown field "CheckID""#,
    )
    .await;
    assert!(checks(&server).await.get("x").is_none(), "a rejected registration has no effect");
    server.check("GET /v1/agent/check/register", 405, "method GET not allowed").await;
    server.check("GET /v1/agent/check/pass/x", 405, "method GET not allowed").await;
    server.check("GET /v1/agent/service/register", 405, "method GET not allowed").await;
    server.check("GET /v1/agent/maintenance?enable=true", 405, "method GET not allowed").await;
    let unknown =
        |kind, id| format!("Unknown {kind} ID {id:?}. Ensure that the {kind} ID is passed, not the {kind} name.");
    for path in ["pass/x", "warn/x", "fail/x"] {
        let no_ttl = (404, format!(r#"{} CheckID "x" does not have associated TTL"#, unknown("check", "x")));
        assert_eq!(put(&server, &format!("/v1/agent/check/{path}"), "").await, no_ttl);
    }
    assert_eq!(put(&server, "/v1/agent/check/deregister/", "").await, (500, "CheckID missing".to_owned()));
    assert_eq!(put(&server, "/v1/agent/check/deregister/nope", "").await, (404, unknown("check", "nope")));
    assert_eq!(put(&server, "/v1/agent/service/deregister/", "").await, (500, "ServiceID missing".to_owned()));
    assert_eq!(put(&server, "/v1/agent/service/deregister/nope", "").await, (404, unknown("service", "nope")));
    server.shut_down().await;
}

#[tokio::test]
async fn ttl_updates_change_the_check_and_the_health_of_its_service() {
    let server = TestServer::new().await;
    let register = r#"{"id":"a/b ü","name":"api","Check":{"TTL":"600s","Notes":"a note"}}"#;
    assert_eq!(put(&server, "/v1/agent/service/register", register).await, (200, String::new()));
    let report = async |path: &str, body: &str, status: &str, output: &str, code: u16| {
        assert_eq!(put(&server, path, body).await, (200, String::new()), "{path}");
        let check = checks(&server).await["service:a/b ü"].clone();
        assert_eq!((check["Status"].as_str(), check["Output"].as_str()), (Some(status), Some(output)), "{path}");
        server.check("GET /v1/agent/health/service/name/api?format=text", code, status).await;
        let answer = server.request("GET /v1/agent/health/service/id/a/b%20%C3%BC").await;
        assert_eq!((answer.status, answer.header("x-consul-reason")), (code, status));
    };
    let id = "service:a/b%20%C3%BC";
    report(&format!("/v1/agent/check/pass/{id}?note=all%20good"), "", "passing", "all good", 200).await;
    report(&format!("/v1/agent/check/warn/{id}?note=hm"), "", "warning", "hm", 429).await;
    report(&format!("/v1/agent/check/fail/{id}"), "", "critical", "", 503).await;
    let update = format!("/v1/agent/check/update/{id}");
    report(&update, r#"{"Status":"passing","Output":"said"}"#, "passing", "said", 200).await;
    let wrong = (400, "Invalid check status: 'great'".to_owned());
    assert_eq!(put(&server, &update, r#"{"Status":"great"}"#).await, wrong);
    let type_of =
        "Request decode failed: json: cannot unmarshal number into Go struct field checkUpdate.Output of type string";
    assert_eq!(put(&server, &update, r#"{"Status":"passing","Output":5}"#).await, (400, type_of.to_owned()));
    let long = "y".repeat(5_000);
    assert_eq!(put(&server, &format!("/v1/agent/check/pass/{id}?note={long}"), "").await.0, 200);
    let output = checks(&server).await["service:a/b ü"]["Output"].as_str().unwrap_or_default().to_owned();
    assert!(output.ends_with("y ... (captured 4096 of 5000 bytes)"), "{output}");
    server.check("GET /v1/agent/health/service/name/nope", 404, "[]").await;
    server.check("GET /v1/agent/health/service/name/nope?format=text", 404, "ServiceName nope Not Found").await;
    let as_text = server.request("GET /v1/agent/health/service/name/nope?format=text").await;
    assert_eq!(as_text.header("content-type"), "text/plain; charset=utf-8");
    let unknown = r#"{"AggregatedStatus":"critical","Service":null,"Checks":null}"#;
    server.check("GET /v1/agent/health/service/id/nope", 404, unknown).await;
    let unknown = "ServiceId nope not found";
    server.check("GET /v1/agent/health/service/id/nope?format=text", 404, unknown).await;
    server.check("GET /v1/agent/health/service/id/", 500, "Missing serviceID").await;
    server.shut_down().await;
}

#[tokio::test]
async fn registering_a_service_again_keeps_the_state_of_its_checks() {
    let server = TestServer::new().await;
    let register = async |query: &str, body: &str| {
        let path = format!("/v1/agent/service/register{query}");
        assert_eq!(put(&server, &path, body).await, (200, String::new()), "{body}");
        let all = checks(&server).await;
        let rows = all.as_object().expect("checks").iter().filter(|(_, check)| check["ServiceID"] == "w");
        rows.map(|(id, check)| format!("{id} {}", check["Status"].as_str().unwrap_or("-"))).collect::<Vec<_>>()
    };
    let two = r#"{"ID":"w","Name":"web","Checks":[{"TTL":"10m"},{"CheckID":"b","TTL":"10m","Status":"passing"}]}"#;
    assert_eq!(register("", two).await, ["b passing", "service:w:1 critical"]);
    assert_eq!(put(&server, "/v1/agent/check/pass/service:w:1", "").await.0, 200);
    assert_eq!(register("", two).await, ["b passing", "service:w:1 passing"]);
    let one = r#"{"ID":"w","Name":"web","Check":{"TTL":"10m"}}"#;
    assert_eq!(register("?replace-existing-checks=1", one).await.len(), 3);
    assert_eq!(register("?replace-existing-checks=true", one).await, ["service:w critical"]);
    let three = r#"{"ID":"w","Name":"web","Check":{"TTL":"10m"},"Checks":[{"TTL":"10m"}]}"#;
    let numbered = register("?replace-existing-checks", three).await;
    assert_eq!(numbered, ["service:w:1 critical", "service:w:2 critical"]);
    server.shut_down().await;
}

#[tokio::test]
async fn the_durations_that_a_check_is_listed_with_can_be_registered_again() {
    let server = TestServer::new().await;
    let mut check = json(r#"{"Name":"a","TTL":"10m"}"#);
    for _ in 0..2 {
        assert_eq!(put(&server, "/v1/agent/check/register", &check.to_string()).await, (200, String::new()));
        let listed = checks(&server).await;
        for name in ["Interval", "Timeout"] {
            assert_eq!(listed["a"][name], "");
            check[name] = listed["a"][name].clone();
        }
    }
    server.shut_down().await;
}

#[tokio::test]
async fn maintenance_mode_is_a_critical_check_with_a_reason() {
    let server = TestServer::new().await;
    let switch = async |path: &str, status: u16, text: &str| {
        assert_eq!(put(&server, path, "").await, (status, text.to_owned()), "{path}");
    };
    let service = "/v1/agent/service/maintenance/w1";
    switch(service, 400, "Missing value for enable").await;
    switch(&format!("{service}?enable=maybe"), 400, "Invalid value for enable: \"maybe\"").await;
    switch("/v1/agent/service/maintenance/?enable=true", 400, "Missing service ID").await;
    switch("/v1/agent/service/maintenance/nope?enable=true", 404, "No service registered with ID \"nope\"").await;
    switch(&format!("{service}?enable=true&reason=broken"), 200, "").await;
    switch(&format!("{service}?enable=1&reason=again"), 200, "").await;
    let check = checks(&server).await["_service_maintenance:w1"].clone();
    let fields = ["Name", "Status", "Notes", "ServiceID", "Type"].map(|key| check[key].as_str().unwrap_or("-"));
    assert_eq!(fields, ["Service Maintenance Mode", "critical", "broken", "w1", "maintenance"]);
    server.check("GET /v1/agent/health/service/id/w1?format=text", 503, "maintenance").await;
    switch(&format!("{service}?enable=false"), 200, "").await;
    switch("/v1/agent/maintenance", 400, "Missing value for enable").await;
    switch("/v1/agent/maintenance?enable=true", 200, "").await;
    let notes = checks(&server).await["_node_maintenance"]["Notes"].clone();
    assert!(notes.as_str().is_some_and(|notes| notes.ends_with("This is a default message.")), "{notes}");
    switch("/v1/agent/maintenance?enable=false", 200, "").await;
    assert_eq!(checks(&server).await.as_object().map(serde_json::Map::len), Some(1));
    server.shut_down().await;
}
