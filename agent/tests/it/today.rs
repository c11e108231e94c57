//! Features of Consul 1.9 to 2.1 that take a server and a client: the agent cache, limits on requests, later tokens and
//! commands.

use std::path::Path;
use std::process::Command;

use rustix::process::Signal;

use crate::support::{Agent, eventually, scratch};

pub(crate) const ROOT: &str = "token=root";
pub(crate) const ACL: &str = r#"-hcl=acl { enabled = true default_policy = "deny" token_ttl = "1s" }"#;
const ACCESSOR: &str = "0b9a3c1e-44d2-4f6b-8a57-2f0e6d1c9b33";
const SECRET: &str = "5e1f0a52-7a8c-4e0e-9d3c-0c8a1f1b7c11";

pub(crate) fn server(dir: &Path, more: &[&str]) -> Agent {
    let data = format!("-data-dir={}", dir.join("data").display());
    let server = Agent::start(dir, &[&["-node=one", "-server", "-bootstrap-expect=1", &data], more].concat());
    server.wait_for_leader();
    server
}

pub(crate) fn client(dir: &Path, server: &Agent, more: &[&str]) -> Agent {
    let data = format!("-data-dir={}", dir.join("data").display());
    let join = format!("-retry-join={}", server.address);
    let client = Agent::start(dir, &[&["-node=two", &data, &join], more].concat());
    eventually("the server", || client.get("/v1/status/leader").body, |body| body.contains(&server.address));
    client
}

pub(crate) fn server_with_acls(dir: &Path) -> Agent {
    let server = server(dir, &[ACL, r#"-hcl=acl { tokens { initial_management = "root" } }"#]);
    eventually("the first token", || server.get(&format!("/v1/acl/tokens?{ROOT}")).status, |status| *status == 200);
    server
}

/// Runs a command with the first token, and returns its output.
pub(crate) fn run(agent: &Agent, line: &str) -> String {
    let mut command = Command::new(env!("CARGO_BIN_EXE_agent"));
    command.args(line.split(' ')).env("CONSUL_HTTP_ADDR", agent.http()).env("CONSUL_HTTP_TOKEN", "root");
    let output = command.output().expect("the command runs");
    assert!(output.status.success(), "{line}: {output:?}");
    String::from_utf8_lossy(&output.stdout).into_owned()
}

#[test]
fn a_client_answers_from_its_cache_while_the_token_exists_and_without_servers() {
    let dir = scratch();
    let other = scratch();
    let mut server = server_with_acls(dir.path());
    let client = client(other.path(), &server, &[ACL, r#"-hcl=performance { rpc_hold_timeout = "100ms" }"#]);
    run(&server, &format!("acl token create -accessor={ACCESSOR} -secret={SECRET} -service-identity=web"));
    let token = format!("token={SECRET}");
    let cached = |token: &str| client.get(&format!("/v1/health/service/web?cached&{token}"));
    let sources = [&token, &token, ROOT].map(|token| cached(token).header("x-cache").map(str::to_owned));
    assert_eq!(sources.map(Option::unwrap_or_default), ["MISS", "HIT", "MISS"]);
    run(&server, "services register -name=web");
    let current = eventually("the instance", || cached(&token), |answer| answer.body.contains("\"web\""));
    assert_eq!((current.header("x-cache"), current.header("age")), (Some("HIT"), Some("0")));
    assert_eq!(cached("").body.trim(), "[]");
    run(&server, &format!("acl token delete -accessor-id={ACCESSOR}"));
    eventually("the refusal", || cached(&token).status, |status| *status == 403);
    server.stop(Signal::KILL);
    let old = eventually("an age", || cached(ROOT), |answer| answer.header("age").is_some_and(|age| age != "0"));
    assert!(old.body.contains("\"web\""), "{}", old.body);
}

#[test]
fn a_server_refuses_requests_beyond_its_limits() {
    let dir = scratch();
    let other = scratch();
    let limits = r#"-hcl=limits { request_limits { mode = "enforcing" read_rate = 0.001 write_rate = 0.001 } }"#;
    let server = server(dir.path(), &[limits]);
    let client = client(other.path(), &server, &[]);
    let read = eventually("the limit of reads", || client.get("/v1/kv/a"), |answer| answer.status == 429);
    assert!(read.body.ends_with("rate limit exceeded, try again later or against a different server"), "{}", read.body);
    eventually("the limit of writes", || client.put("/v1/kv/a", "b").status, |status| *status == 503);
    assert_eq!(client.get("/v1/operator/raft/configuration").status, 200);
    assert!(server.get("/v1/agent/metrics?format=prometheus").body.contains("consul_rpc_rate_limit_exceeded{"));
}

#[test]
fn services_of_files_are_registered_with_the_token_for_them() {
    let dir = scratch();
    let other = scratch();
    let server = server_with_acls(dir.path());
    let service = r#"-hcl=service { name = "web" check { tcp = "127.0.0.1:1" interval = "1m" } }"#;
    let client = client(other.path(), &server, &[ACL, service, r#"-hcl=acl { tokens { agent = "root" } }"#]);
    eventually("the refusal", || client.log(), |log| log.contains("Service registration blocked by ACLs"));
    run(&client, "acl set-agent-token config_file_service_registration root");
    let checks = || client.get(&format!("/v1/health/checks/web?{ROOT}")).json();
    eventually("the check with its interval", checks, |checks| checks[0]["Interval"] == "1m0s");
    run(&client, &format!("acl token create -accessor={ACCESSOR} -secret={SECRET} -node-identity=two:dc1"));
    let nodes = client.get(&format!("/v1/catalog/nodes?token={SECRET}"));
    assert_eq!(nodes.header("x-consul-results-filtered-by-acls"), Some("true"));
    assert_eq!(nodes.header("x-consul-default-acl-policy"), Some("deny"));
    let denied = client.get(&format!("/v1/kv/a?token={SECRET}")).body;
    assert!(denied.ends_with(r#"lacks permission 'key:read' on "a""#), "{denied}");
    for flag in ["-description=kept", "-append-service-identity=db"] {
        assert!(
            run(&client, &format!("acl token update -accessor-id={ACCESSOR} {flag}")).contains("two (Datacenter: dc1)")
        );
    }
}

#[test]
fn later_commands_and_flags_work() {
    let dir = scratch();
    let server = server(dir.path(), &[]);
    let file = |name: &str| dir.path().join(name).display().to_string();
    run(&server, r#"kv import -prefix=app/ [{"key":"db/host","value":"YQ=="}]"#);
    run(&server, &format!("snapshot save -append-filename=status,dc {}", file("a.snap")));
    let saved = file("a-dc1-leader.snap");
    for (line, expected) in [
        (&*format!("snapshot inspect {saved}"), "\nKVS "),
        (&format!("snapshot inspect -kvdetails -kvfilter=app {saved}"), "\napp/db "),
        (&format!("snapshot inspect -format=json {saved}"), r#""Name": "KVS""#),
        (&format!("snapshot decode {saved}"), r#""Key":"app/db/host""#),
        ("members -filter=Name==one", "one "),
        ("members", "dc1  default    <all>"),
        (&format!("snapshot decode {saved}"), r#"{"Type":"SnapshotHeader","Data":{"Version":1,"#),
        ("operator autopilot state", "Optimistic Failure Tolerance: "),
        ("operator usage instances -all-datacenters", "Nodes\nDatacenter  Count\ndc1 "),
        ("troubleshoot ports -ports=8500,1", "is open.\nTCP: Port 1 on "),
        ("catalog datacenters -stale", "dc1"),
        ("watch -type=nodes -filter=Node==nobody", "[]"),
        ("info -format=json", r#""server": "true""#),
        ("operator autopilot state", "Status:          leader"),
        ("operator raft list-peers", "Trails Leader By"),
        ("operator usage instances", "Billable Service Instances Total: 0"),
    ] {
        let output = run(&server, line);
        assert!(output.contains(expected), "{line}: {output}");
    }
    let metrics = server.get("/v1/agent/metrics?format=prometheus").body;
    for series in
        [r#"consul_state_kv_entries{datacenter="dc1"} 1"#, r#"consul_api_http_count{method="PUT",path="v1_kv_"} 1"#]
    {
        assert!(metrics.contains(series), "{series}: {metrics}");
    }
}
