//! Checks that need other parts of an agent: its configuration, its HTTPS port as their target, and its ACLs.

use axum::body::Bytes;
use serde_json::{Value, json};

use crate::external_nodes::resolve;
use crate::support::single_server::{ROOT, server, server_with_acls};
use crate::support::{Agent, eventually, scratch, simulate};
use crate::tls::{settings, succeeds};

/// Registers a service with this check.
#[track_caller]
fn register(agent: &Agent, name: &str, check: &Value, token: &str) {
    let service = json!({"Name": name, "Check": check});
    let answer = agent.put(&format!("/v1/agent/service/register?{token}"), &service.to_string());
    assert_eq!(answer.status, 200, "{answer:?}");
}

#[track_caller]
fn await_result(agent: &Agent, name: &str, status: &str, output: &str) {
    let check = || agent.get(&format!("/v1/agent/checks?{ROOT}")).json()[format!("service:{name}")].clone();
    eventually(name, check, |check| check["Status"] == status && check["Output"].to_string().contains(output));
}

#[test]
fn tls_fields_count_in_snake_case_and_take_a_wildcard_name() {
    simulate!();
    let dir = scratch();
    succeeds(dir.path(), "tls ca create", &[]);
    succeeds(dir.path(), "tls cert create -server -additional-dnsname=*.example.com", &[]);
    let hcl = settings(dir.path(), "server", "ports { https = 8501 } enable_agent_tls_for_checks = true");
    let agent = server(dir.path(), &["-hcl", &hcl]);
    let address = format!("{}:8501", agent.address);
    let cases = [
        ("*.example.com", false, "passing", "Success"),
        ("*.example.org", true, "passing", "Success"),
        ("*.example.net", false, "critical", "x509"),
        ("a:1", true, "passing", "Success"),
        ("b:1", false, "critical", "not a valid server name"),
    ];
    for (name, skips, ..) in cases {
        let check = json!({
            "tcp": address, "tcp_use_tls": true, "tls_server_name": name, "tls_skip_verify": skips, "interval": "1s",
        });
        register(&agent, name, &check, "");
    }
    register(
        &agent,
        "grpc",
        &json!({"grpc": address, "grpc_use_tls": true, "tls_skip_verify": true, "interval": "1s"}),
        "",
    );
    await_result(&agent, "grpc", "critical", "HTTP status 404");
    for (name, _, status, output) in cases {
        await_result(&agent, name, status, output);
    }
}

#[test]
fn the_secrets_of_urls_reach_only_the_program_that_runs_an_external_check() {
    simulate!();
    const URL: &str = "http://me:hush@127.0.0.1:1/up?token=hush";
    const MASKED: &str = "http://***@127.0.0.1:1/up?token=***";
    let dir = scratch();
    let watch =
        format!(r#"watches = [{{ type = "nodes" handler_type = "http" http_handler_config {{ path = "{URL}" }} }}]"#);
    let agent = server(dir.path(), &["-log-level=trace", "-ui", "-hcl", &watch]);
    register(&agent, "web", &json!({"HTTP": URL, "Interval": "1s"}), "");
    eventually("the output", || agent.get("/v1/health/checks/web").body, |checks| checks.contains(MASKED));
    eventually("the handler", || agent.log(), |log| log.contains("Failed to invoke http watch handler"));
    for path in ["agent/self", "agent/checks", "agent/health/service/name/web", "health/state/any"] {
        let answer = agent.get(&format!("/v1/{path}"));
        assert!(answer.body.contains(MASKED) && !answer.body.contains("hush"), "{path}: {answer:?}");
    }
    assert!(!agent.log().contains("hush"), "{}", agent.log());

    // consul-esm reads the definition, and writes it back with an output of its own.
    let check = json!({"Name": "up", "Definition": {"HTTP": URL}, "Output": format!("HTTP GET {URL}: 503 Busy")});
    let node = json!({"Node": "db", "Address": "192.0.2.1", "Check": check});
    assert_eq!(agent.put("/v1/catalog/register", &node.to_string()).status, 200);
    assert_eq!(agent.get("/v1/health/node/db").json()[0]["Definition"]["HTTP"], URL);
    let page = agent.get("/ui/dc1/nodes/db").body;
    assert!(page.contains(&format!("{MASKED}: 503")) && !page.contains("hush"), "{page}");
}

#[test]
fn an_alias_turns_critical_when_its_node_cannot_be_read() {
    simulate!();
    let dir = scratch();
    let agent = server_with_acls(dir.path());
    let token = agent.put(&format!("/v1/acl/token?{ROOT}"), r#"{"ServiceIdentities":[{"ServiceName":"web"}]}"#).json();
    let text = |field: &str| token[field].as_str().expect("a text");
    register(&agent, "web", &json!({"AliasNode": "one"}), &format!("token={}", text("SecretID")));
    await_result(&agent, "web", "passing", "");
    crate::support::single_server::run(&agent, &format!("acl token delete -id={}", text("AccessorID")));
    // Registering another service wakes the alias check's blocking query.
    register(&agent, "other", &json!({"TTL": "1m"}), ROOT);
    await_result(&agent, "web", "critical", "Failure checking aliased node or service: ");
}

#[test]
fn aliases_that_share_a_node_each_follow_their_own_service() {
    simulate!();
    let dir = scratch();
    let agent = server_with_acls(dir.path());
    for node in ["", "one"] {
        let service = |name: &str| format!("{name}{node}");
        let alias = |name: &str| format!("alias-{name}{node}");
        for name in ["a", "b"] {
            register(&agent, &service(name), &json!({"TTL": "1h", "Status": "passing"}), ROOT);
            register(&agent, &alias(name), &json!({"AliasNode": node, "AliasService": service(name)}), ROOT);
            await_result(&agent, &alias(name), "passing", "All checks passing.");
        }
        agent.put(&format!("/v1/agent/service/deregister/{}?{ROOT}", alias("a")), "");
        agent.put(&format!("/v1/agent/check/warn/service:{}?note=slow&{ROOT}", service("b")), "");
        await_result(&agent, &alias("b"), "warning", "failing: slow");
    }
}

#[test]
fn aliases_that_name_their_own_node_recover() {
    simulate!();
    let dir = scratch();
    let agent = server(dir.path(), &[]);
    let put = |path: &str, body: Value| assert_eq!(agent.put(path, &body.to_string()).status, 200, "{path}");
    register(&agent, "db", &json!({"TTL": "1h"}), "");
    for (name, node) in [("first", "one"), ("second", "ONE")] {
        put("/v1/agent/check/register", json!({"Name": name, "AliasNode": node, "AliasService": "db"}));
    }
    for status in ["passing", "critical", "passing"] {
        put("/v1/agent/check/update/service:db", json!({"Status": status}));
        let checks = || agent.get("/v1/agent/checks").json();
        eventually(status, checks, |checks| {
            checks["first"]["Status"] == status && checks["second"]["Status"] == status
        });
    }
}

#[test]
fn any_status_in_a_file_is_kept_until_the_first_result() {
    simulate!();
    let dir = scratch();
    let agent = server(dir.path(), &[r#"-hcl=service { name = "web" check { ttl = "1h" status = "unknown" } }"#]);
    let await_status = |status: &str| {
        eventually(status, || agent.get("/v1/health/checks/web").json(), |checks| checks[0]["Status"] == status);
        await_result(&agent, "web", status, "");
    };
    await_status("unknown");
    assert_eq!(agent.get("/v1/health/service/web?passing").json(), json!([]));
    let answer = resolve(&agent, "web.service.consul A");
    assert!(answer.contains(&agent.address), "{answer}");
    let health = agent.get("/v1/agent/health/service/id/web");
    assert_eq!((health.status, &health.json()["AggregatedStatus"]), (503, &json!("")));
    assert_eq!(health.json()["Checks"][0]["Status"], "unknown");

    // The store has another status as a warning with a text beside it, so this result differs only in that text.
    assert_eq!(agent.put("/v1/agent/check/warn/service:web", "").status, 200);
    await_status("warning");
}

/// Ends every call with the status `NotFound`, and with a message that is percent-encoded as gRPC demands.
async fn refuse_grpc_calls(listener: tokio::net::TcpListener) {
    while let Ok((stream, _)) = listener.accept().await {
        let Ok(mut connection) = h2::server::Builder::new().handshake::<_, Bytes>(stream).await else { continue };
        let mut requests = Vec::new();
        while let Some(Ok((request, mut responder))) = connection.accept().await {
            let response = hyper::Response::builder()
                .header("content-type", "application/grpc")
                .header("grpc-status", "5")
                .header("grpc-message", "no%20such%20gr%C3%BCn");
            let _ = responder.send_response(response.body(()).unwrap(), true);
            // Dropping the request would reset its stream.
            requests.push(request);
        }
    }
}

#[test]
fn the_output_of_a_grpc_check_is_decoded() {
    simulate!();
    let runtime = tokio::runtime::Runtime::new().unwrap();
    let listener = runtime.block_on(tokio::net::TcpListener::bind("127.0.0.1:0")).unwrap();
    let target = format!("{}/web", listener.local_addr().unwrap());
    runtime.spawn(refuse_grpc_calls(listener));
    let dir = scratch();
    let agent = server(dir.path(), &[]);
    register(&agent, "web", &json!({"GRPC": target, "Interval": "1s"}), "");
    await_result(&agent, "web", "critical", "rpc error: code = NotFound desc = no such grün");
}
