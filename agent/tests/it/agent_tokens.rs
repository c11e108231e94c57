//! The agent's tokens for DNS and for the services of its configuration files, and the permissions that it reports of a
//! token.

use std::net::UdpSocket;
use std::time::Duration;

use hickory_proto::op::Message;
use serde_json::{Value, json};

use crate::dns::questions;
use crate::support::single_server::{ACCESSOR, ACL, ROOT, SECRET, client, run, server_with_acls};
use crate::support::{Agent, eventually, http_request, run_command, scratch, simulate, within};

const MASTER: &str = "5f0c11a2-0000-0000-0000-000000000001";

fn count_records(agent: &Agent, question: &str) -> Option<usize> {
    let socket = UdpSocket::bind("127.0.0.1:0").ok()?;
    socket.set_read_timeout(Some(Duration::from_secs(5))).ok()?;
    socket.send_to(&questions(question)[0].bytes(), agent.http().replace(":8500", ":8600")).ok()?;
    let mut response = [0; 1232];
    let length = socket.recv(&mut response).ok()?;
    Some(Message::from_vec(&response[..length]).ok()?.answers.len())
}

#[test]
fn dns_and_services_of_files_need_no_default_token() {
    simulate!();
    let dir = scratch();
    let tokens =
        json!({ "master": MASTER, "agent": MASTER, "dns": MASTER, "config_file_service_registration": MASTER });
    let config = json!({
        "acl": { "enabled": true, "default_policy": "deny", "tokens": tokens },
        "bootstrap": true,
        "data_dir": dir.path().join("data"),
        "server": true,
        "service": { "name": "web", "port": 80, "check": { "ttl": "1h", "status": "passing" } },
    });
    let file = dir.path().join("config.json");
    std::fs::write(&file, config.to_string()).expect("written");
    let agent = Agent::start(dir.path(), &["-config-file", &file.to_string_lossy()]);
    eventually("the service in DNS", || count_records(&agent, "web.service.consul SRV"), |count| *count == Some(1));
    assert_eq!(agent.get("/v1/catalog/service/web").json(), json!([]), "HTTP has neither token");
}

#[test]
fn dns_at_a_client_follows_deregistrations_and_the_policy_of_its_token() {
    simulate!();
    let dir = scratch();
    let other = scratch();
    let server = server_with_acls(dir.path());
    let put = |path: &str, body: Value| {
        let answer = server.put(&format!("{path}?{ROOT}"), &body.to_string());
        assert_eq!(answer.status, 200, "{path}: {}", answer.body);
        answer.json()
    };
    let policy = |nodes: &str| {
        let rules = format!(r#"service "web" {{ policy = "read" }} node_prefix "{nodes}" {{ policy = "read" }}"#);
        json!({ "Name": "dns", "Rules": rules })
    };
    let created = put("/v1/acl/policy", policy("a"));
    let policy_path = format!("/v1/acl/policy/{}", created["ID"].as_str().expect("an ID"));
    put("/v1/acl/token", json!({ "SecretID": SECRET, "Policies": [{ "Name": "dns" }] }));
    for node in ["a1", "a2", "b1", "b2"] {
        put("/v1/catalog/register", json!({ "Node": node, "Address": "192.0.2.1", "Service": { "Service": "web" } }));
    }
    let tokens = format!(r#"-hcl=acl {{ tokens {{ agent = "root" dns = "{SECRET}" }} }}"#);
    let client = client(other.path(), &server, &[ACL, &tokens]);
    // Query twice, because the client answers the second query from its cache after the server has confirmed the ETag.
    let twice = || [(); 2].map(|()| count_records(&client, "web.service.consul SRV"));
    eventually("the instances on a1 and a2", twice, |counts| *counts == [Some(2); 2]);
    put("/v1/catalog/deregister", json!({ "Node": "a2" }));
    assert_eq!(twice(), [Some(1); 2], "after a deregistration");
    for (nodes, count) in [("", 3), ("b", 2), ("none", 0)] {
        put(&policy_path, policy(nodes));
        assert_eq!(twice(), [Some(count); 2], "with the node prefix {nodes:?}");
    }
}

#[test]
fn a_secondary_datacenter_refuses_to_bootstrap_acls() {
    simulate!();
    let dir = scratch();
    let agent = Agent::start(dir.path(), &["-dev", r#"-hcl=primary_datacenter = "other" acl { enabled = true }"#]);
    agent.wait_for_leader();
    let answer = agent.put("/v1/acl/bootstrap", "");
    assert_eq!((answer.status, answer.body.trim()), (500, "ACL support disabled"));
}

#[test]
fn permissions_are_reported_as_by_consul() {
    simulate!();
    let dir = scratch();
    let agent = Agent::start(dir.path(), &["-dev", "-hcl=acl { enabled = true }"]);
    agent.wait_for_leader();
    let ask = |query: &str, resource: &str, access: &str| {
        let line = format!("POST /v1/internal/acl/authorize{query}");
        let body = json!([{ "Resource": resource, "Access": access }]).to_string();
        http_request(&agent.http(), &line, &body, Duration::from_secs(60)).expect("an answer").body
    };
    // The leader creates the anonymous token after its election.
    eventually("the anonymous token", || agent.log(), |log| log.contains("Created ACL anonymous token"));
    for (query, resource, access, expected) in [
        ("", "operator", "WRITE", "true"),
        ("", "acl", "write", "false"),
        ("", "key", "list", "true"),
        ("", "node", "list", "Invalid access level for node resource: list"),
        ("", "x", "deny", "Invalid ACL resource requested"),
        ("?dc=other", "operator", "read", "No path to datacenter"),
    ] {
        let answer = ask(query, resource, access);
        assert!(answer.contains(expected), "{resource} {access}: {answer}");
    }
}

#[test]
fn services_of_files_are_registered_with_the_token_for_them() {
    simulate!();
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
fn a_blocked_write_is_tried_again_after_a_reload_a_registration_or_a_new_status() {
    simulate!();
    let dir = scratch();
    let other = scratch();
    let server = server_with_acls(dir.path());
    let put = |agent: &Agent, path: &str, token: &str, body: Value| {
        let answer = agent.put(&format!("/v1/{path}?token={token}"), &body.to_string());
        assert_eq!(answer.status, 200, "{path}: {}", answer.body);
        answer.body
    };
    let policy: Value = serde_json::from_str(&put(&server, "acl/policy", "root", json!({ "Name": "p" }))).unwrap();
    let allow = |service: &str| {
        let body = json!({ "Name": "p", "Rules": format!(r#"service "{service}" {{ policy = "write" }}"#) });
        put(&server, &format!("acl/policy/{}", policy["ID"].as_str().unwrap()), "root", body);
    };
    put(&server, "acl/token", "root", json!({ "SecretID": SECRET, "Policies": [{ "Name": "p" }] }));
    let service = format!(r#"-hcl=service {{ name = "web" token = "{SECRET}" check {{ ttl = "1h" }} }}"#);
    // The client keeps the rules that it has seen first, and so accepts what the servers then refuse.
    let acl = r#"-hcl=acl { enabled = true default_policy = "deny" token_ttl = "1h" tokens { agent = "root" } }"#;
    allow("db");
    let client = client(other.path(), &server, &[acl, &service]);
    let blocked = |text: &str| eventually(text, || client.log(), |log| log.contains(text));
    let expect = |service: &str, expected: Value| {
        let status = || server.get(&format!("/v1/health/checks/{service}?{ROOT}")).json()[0]["Status"].clone();
        within(Duration::from_secs(2), service, status, |status| *status == expected);
    };

    blocked("Service registration blocked by ACLs: service=web");
    allow("web");
    run(&client, "reload");
    expect("web", json!("critical"));

    let db = json!({ "Name": "db", "Check": { "TTL": "1h" } });
    put(&client, "agent/service/register", SECRET, db.clone());
    blocked("Service registration blocked by ACLs: service=db");
    allow("db");
    put(&client, "agent/service/register", SECRET, db);
    expect("db", json!("critical"));

    put(&client, "agent/check/pass/service:web", "root", json!({}));
    blocked("Check registration blocked by ACLs: check=service:web");
    allow("web");
    put(&client, "agent/check/warn/service:web", "root", json!({}));
    expect("web", json!("warning"));

    put(&client, "agent/check/pass/service:db", "root", json!({}));
    blocked("Check registration blocked by ACLs: check=service:db");
    put(&client, "agent/check/deregister/service:db", "root", json!({}));
    expect("db", Value::Null);
}

#[test]
fn an_export_that_acls_have_cut_fails() {
    simulate!();
    let dir = scratch();
    let other = scratch();
    let server = server_with_acls(dir.path());
    let put = |path: &str, body: Value| {
        assert_eq!(server.put(&format!("/v1/{path}?{ROOT}"), &body.to_string()).status, 200, "{path}");
    };
    for name in ["app", "public"] {
        put(&format!("kv/{name}/key"), json!(1));
        put("acl/policy", json!({ "Name": name, "Rules": format!(r#"key_prefix "{name}/" {{ policy = "read" }}"#) }));
    }
    put("acl/token", json!({ "SecretID": SECRET, "Policies": [{ "Name": "app" }] }));
    put("acl/token/00000000-0000-0000-0000-000000000002", json!({ "Policies": [{ "Name": "public" }] }));
    let client = client(other.path(), &server, &[ACL]);
    let none = (1, None, "Nothing was exported");
    let some = (1, Some(1), "incomplete");
    for (token, arguments, (code, keys, error)) in [
        ("root", "", (0, Some(2), "")),
        ("root", "empty/", (0, Some(0), "")),
        (SECRET, "app", (0, Some(1), "")),
        (SECRET, "empty/", (0, Some(0), "")),
        (SECRET, "public/", none),
        (SECRET, "-partial public/", none),
        (SECRET, "", some),
        (SECRET, "-partial", (0, Some(1), "")),
        ("", "public", (0, Some(1), "")),
        ("", "public/empty/", (0, Some(0), "")),
        ("", "app/", none),
        ("", "", some),
    ] {
        let environment = [("CONSUL_HTTP_ADDR", &*client.http()), ("CONSUL_HTTP_TOKEN", token)];
        let output = run_command(dir.path(), format!("kv export {arguments}").split_whitespace(), &environment);
        let exported = serde_json::from_slice::<Vec<Value>>(&output.stdout).ok().map(|entries| entries.len());
        assert_eq!((output.status.code(), exported), (Some(code), keys), "{token} {arguments}: {output:?}");
        assert!(String::from_utf8_lossy(&output.stderr).contains(error), "{token} {arguments}: {output:?}");
    }
}
