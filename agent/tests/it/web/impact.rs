//! The forms name what a change would break, and then require the user to type a confirmation.

use serde_json::json;

use super::access_control::{MASTER, start};
use super::proxy::{hidden_fields, send};
use crate::support::{Agent, Answer, eventually, scratch, simulate};

fn ask(agent: &Agent, line: &str, body: &str) -> Answer {
    send(agent, line, &format!("X-Consul-Token: {MASTER}\r\n"), body)
}

/// Opens a form, which must mention `effect`. The form must refuse a plain `yes` as its confirmation, and accept
/// `words`.
#[track_caller]
fn check(agent: &Agent, page: &str, fields: &str, effect: &str, words: &str) {
    let form = ask(agent, &format!("GET /ui/dc1/{page}"), "");
    assert!(form.body.contains(effect), "{}", form.body);
    let submit = |words| {
        ask(agent, &format!("POST /ui/dc1/{page}"), &format!("{}{fields}&confirm={words}", hidden_fields(&form)))
    };
    assert!(submit("yes").body.contains("Nothing was changed"));
    assert_eq!(submit(words).status, 303);
}

#[test]
fn draining_the_last_instance_and_releasing_a_lock_ask_for_a_name() {
    simulate!();
    let dir = scratch();
    let agent = start(&dir);
    let wait_for = |line: &str, text: &str| eventually(text, || ask(&agent, line, "").body, |body| body.contains(text));
    ask(&agent, "PUT /v1/agent/service/register", r#"{"Name": "web"}"#);
    wait_for("GET /v1/health/service/web", "serfHealth");
    let session = ask(&agent, "PUT /v1/session/create", r#"{"Name": "job"}"#).json();
    let id = session["ID"].as_str().expect("an ID");
    ask(&agent, &format!("PUT /v1/kv/app/a?acquire={id}"), "");
    let released = "the lock app/a is released (held by job on one)";
    wait_for("GET /ui/dc1/nodes/one/leave", released);
    check(&agent, &format!("sessions/{id}/end"), "", released, "job");
    check(&agent, "nodes/one/maintenance", "reason=new+disk", "web loses its last healthy instance", "one");
    wait_for("GET /ui/dc1/nodes", "in maintenance: new disk");
}

#[test]
fn changing_a_policy_names_its_tokens() {
    simulate!();
    let dir = scratch();
    let agent = start(&dir);
    let policy = ask(&agent, "PUT /v1/acl/policy", r#"{"Name": "app"}"#).json();
    let id = policy["ID"].as_str().expect("an ID");
    ask(&agent, "PUT /v1/acl/token", &json!({"Description": "deploy", "Policies": [{"ID": id}]}).to_string());
    for action in ["edit", "delete"] {
        check(&agent, &format!("acls/policies/{id}/{action}"), "name=app", "affected tokens (1): deploy", "app");
    }
}
