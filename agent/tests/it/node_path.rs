//! `/v1/node/NAME/…`: requests for one node, served there, relayed to it, or refused.

use std::path::Path;

use rustix::process::Signal;
use serde_json::json;

use crate::support::real_consul::{self, RealConsul};
use crate::support::{Agent, Answer, Stream, eventually, scratch, simulate};
use crate::tls::{STRICT, make_certificates, settings, start_client, start_servers};

const MASTER: &str = "5f0c11a2-0000-0000-0000-000000000001";
const RELAY_ERROR: &str = "x-quorate-relay-error";

/// Starts the server `one` and the client `c`, each with its own configuration.
fn pair(dir: &Path, of_server: &str, of_client: &str) -> (Agent, Agent) {
    let data = format!("-data-dir={}", dir.join("data").display());
    let server = Agent::start(dir, &["-server", "-bootstrap", "-node=one", &data, &format!("-hcl={of_server}")]);
    server.wait_for_leader();
    let client = start_client(dir, "c", &server, &format!("-hcl={of_client}"));
    eventually("a relay", || client.get("/v1/node/one/status/leader"), |it| it.status == 200);
    (server, client)
}

fn acl(tokens: &str) -> String {
    format!(r#"acl {{ enabled = true default_policy = "deny" tokens {{ agent = "{MASTER}" {tokens} }} }}"#)
}

#[track_caller]
fn check_failure(answer: &Answer, expected: &str) {
    assert_eq!((answer.status, answer.header(RELAY_ERROR)), (502, Some(expected)), "{answer:?}");
}

#[test]
fn the_named_agent_serves_any_request_and_no_other_does() {
    simulate!();
    let dir = scratch();
    let agent = Agent::start(dir.path(), &["-dev", "-node=a b"]);
    agent.wait_for_leader();
    assert_eq!(agent.put("/v1/node/a%20b/kv/x%2525?flags=7", "v").status, 200);
    assert_eq!(agent.get("/v1/kv/x%2525").json()[0]["Flags"], 7);
    for (path, status, location) in [
        ("other/agent/maintenance", 421, None),
        ("other/../a%20b/agent/maintenance", 404, None),
        ("other//agent/maintenance", 301, Some("/v1/node/other/agent/maintenance?enable=true")),
        ("other/../v1/agent/maintenance", 301, Some("/v1/node/other/agent/maintenance?enable=true")),
        ("a%20b%2Fagent/maintenance", 421, None),
        ("a%20b/node/a%20b/agent/maintenance", 404, None),
        ("a%20b/../ui/", 404, None),
        ("a%20b/%2e%2e/ui/", 400, None),
        ("%zz/agent/maintenance", 404, None),
        ("/agent/maintenance", 404, None),
        ("a%20b", 404, None),
    ] {
        let answer = agent.put(&format!("/v1/node/{path}?enable=true"), "");
        assert_eq!((answer.status, answer.header("location")), (status, location), "{path}");
    }
    assert_eq!(agent.get("/v1/node/a%20b/agent/checks").json(), json!({}));
}

#[test]
fn the_restrictions_of_both_agents_apply() {
    simulate!();
    let dir = scratch();
    let of_server = r#"http_config {
        block_endpoints = ["/v1/agent/host", "/v1/node/one/agent/checks"] allow_write_http_from = ["10.0.0.0/8"] }"#;
    let of_client =
        r#"http_config { block_endpoints = ["/v1/agent/metrics"] } limits { rpc_rate = 0.01 rpc_max_burst = 60 }"#;
    let (server, client) = pair(dir.path(), of_server, of_client);
    for (agent, path, status) in [
        (&server, "one/agent/host", 403),
        (&server, "one/agent/metrics", 200),
        (&server, "c/agent/self", 421),
        (&client, "one/agent/%68ost", 403),
        (&client, "one/agent/checks", 403),
        (&client, "one/agent/metrics", 403),
        (&client, "one/agent/members?filter=%28", 500),
        (&client, "one/catalog/services?index=9", 421),
        (&client, "one/snapshot", 421),
        (&client, "one/node/one/agent/self", 421),
        (&client, "nobody/agent/self", 421),
    ] {
        assert_eq!(agent.get(&format!("/v1/node/{path}")).status, status, "{path}");
    }
    assert_eq!(server.put("/v1/node/one/agent/leave", "").status, 403);
    assert_eq!(client.put("/v1/node/one/operator/autopilot/configuration", "{}").status, 421);
    assert!((0..70).any(|_| client.get("/v1/node/one/status/leader").status == 429));
}

#[test]
fn the_server_judges_the_token_of_the_caller() {
    simulate!();
    let dir = scratch();
    let (server, client) = pair(dir.path(), &acl(&format!(r#"master = "{MASTER}" default = "{MASTER}""#)), &acl(""));
    eventually("the first token", || server.get("/v1/agent/self").status, |status| *status == 200);
    for path in ["one/agent/self", "one/agent/events", "one/agent/host", "one/agent/self?token=x", "c/agent/self"] {
        assert_eq!(client.get(&format!("/v1/node/{path}")).status, 403, "{path}");
    }
    assert_eq!(client.get("/v1/node/one/agent/members").json(), json!([]));
    let policy = json!({ "Name": "one", "Rules": r#"agent "one" { policy = "read" }"# });
    server.put("/v1/acl/policy", &policy.to_string());
    let token = server.put("/v1/acl/token", r#"{"Policies": [{"Name": "one"}]}"#).json();
    let secret = token["SecretID"].as_str().expect("a secret");
    assert_eq!(client.get(&format!("/v1/node/one/agent/self?token={secret}")).json()["Config"]["NodeName"], "one");
    assert_eq!(client.get(&format!("/v1/node/one/agent/host?token={secret}")).status, 403);
    assert!(!server.log().contains(secret) && !client.log().contains(secret));
    client.put(&format!("/v1/agent/token/default?token={MASTER}"), &json!({ "Token": secret }).to_string());
    assert_eq!(client.get("/v1/node/one/agent/self").status, 200, "the caller has its own agent's default token");
}

#[test]
fn a_relayed_stream_resumes_and_ends_with_its_server() {
    simulate!();
    let dir = scratch();
    let (mut server, client) = pair(dir.path(), "", "");
    let open = |since| Stream::open(&client.http(), "/v1/node/one/agent/events?kind=service", since).expect("a stream");
    let (head, mut stream) = open(None);
    assert_eq!(head.header("content-type"), Some("text/event-stream"));
    let (id, ..) = stream.until(|event, _| event == "snapshot-end").pop().expect("a frame");
    server.put("/v1/agent/service/register", r#"{"Name": "web"}"#);
    let registered = stream.next().expect("an event");
    assert_eq!(registered.2["Type"], "registered");
    assert_eq!(open(Some(&id)).1.next(), Some(registered));

    server.stop(Signal::KILL);
    assert!(stream.is_closed());
    check_failure(&client.get("/v1/node/one/agent/self"), "refused");
    server.restart();
    assert_eq!(open(Some(&id)).1.next().expect("a frame").1, "reset", "another boot");
}

#[test]
fn relayed_streams_are_limited_and_released() {
    simulate!();
    let dir = scratch();
    let (_server, client) = pair(dir.path(), "", "limits { http_max_conns_per_client = 500 }");
    let open = || Stream::open(&client.http(), "/v1/node/one/agent/events?kind=user", None).expect("a response");
    let streams: Vec<_> = (0..128).map(|_| open()).collect();
    assert!(streams.iter().all(|(head, _)| head.status == 200));
    check_failure(&open().0, "other");
    drop(streams);
    eventually("room at both ends", || open().0.status, |status| *status == 200);
}

#[test]
fn reads_are_relayed_over_tls_without_a_leader() {
    simulate!();
    let dir = scratch();
    make_certificates(dir.path());
    let config = dir.path().join("server.hcl");
    std::fs::write(&config, settings(dir.path(), "server", STRICT)).expect("written");
    let mut servers = start_servers(dir.path(), &config);
    let client =
        start_client(dir.path(), "c", &servers[0], &format!("-hcl={}", settings(dir.path(), "client", STRICT)));
    assert_eq!(servers[1].get("/v1/node/s2/agent/self").json()["Config"]["NodeName"], "s2");
    eventually("a relay", || client.get("/v1/node/s2/agent/self").status, |status| *status == 200);
    servers[1].stop(Signal::KILL);
    servers[2].signal(Signal::STOP);
    let catalog = || client.get("/v1/node/s0/catalog/services?stale");
    eventually("no leader", catalog, |it| it.status == 200 && it.header("x-consul-knownleader") == Some("false"));
    check_failure(&servers[0].get("/v1/node/s2/agent/self"), "timeout");
    let failed = || client.get("/v1/agent/members?filter=Name==s1").json()[0]["Status"].clone();
    eventually("a failed member", failed, |status| *status != 1);
    check_failure(&client.get("/v1/node/s1/agent/self"), "refused");
}

#[test]
#[ignore = "needs a real Consul"]
fn a_server_of_hashicorp_is_reported_as_unsupported() {
    let dir = scratch();
    let consul = RealConsul::start(&real_consul::program());
    let data = format!("-data-dir={}", dir.path().join("data").display());
    let client = Agent::start(dir.path(), &["-node=c", &data, &format!("-retry-join={}", consul.ip)]);
    let answer = eventually("a join", || client.get("/v1/node/one/agent/self"), |it| it.status != 421);
    check_failure(&answer, "unsupported");
}
