//! The verbs `doctor`, `wait`, `why` and `report`: their output and their exit codes.

use agent_simulator::simulate;
use serde_json::{Value, json};

use crate::dev_agent::{DevAgent, TOKEN};
use crate::fake_agent::FakeAgent;
use crate::pty::run_without_terminal;
use crate::tables::cluster;

fn findings((code, text): (Option<i32>, String)) -> (Option<i32>, Vec<Value>) {
    (code, serde_json::from_str(&text).unwrap_or_else(|error| panic!("{error}: {text}")))
}

#[track_caller]
fn find<'a>(findings: &'a [Value], id: &str) -> &'a Value {
    findings.iter().find(|it| it["id"] == id).unwrap_or_else(|| panic!("no {id} in {findings:#?}"))
}

#[test]
fn a_healthy_agent_gets_advice_at_most() {
    simulate!();
    let agent = DevAgent::start(&format!(r#"acl {{ tokens {{ agent = "{TOKEN}" }} }}"#));
    let (code, findings) = findings(agent.run(&["doctor", "--json"]));
    let problems: Vec<&Value> = findings.iter().filter(|it| it["severity"] != "advice").collect();
    // A nearly full disk is tolerated, because the agent reports the disk of the machine that runs this test.
    assert!(problems.iter().all(|it| it["id"] == "disk-nearly-full"), "{problems:#?}");
    assert_eq!(code == Some(0), problems.is_empty(), "{code:?}");
    let fields: Vec<&str> =
        find(&findings, "no-failure-tolerance").as_object().expect("an object").keys().map(String::as_str).collect();
    assert!(fields.len() == 5 && ["id", "severity", "subject", "evidence", "fix"].iter().all(|it| fields.contains(it)));
}

#[test]
fn a_registration_that_acls_block_is_a_warning() {
    simulate!();
    let agent = DevAgent::start(r#"services { name = "web" }"#);
    let (code, findings) = findings(agent.run(&["doctor", "--json"]));
    let finding = find(&findings, "service-not-synced");
    assert_eq!((code, &finding["severity"]), (Some(2), &json!("warning")));
    assert!(finding["evidence"].as_str().is_some_and(|text| text.contains("ACLs block")), "{finding}");
}

#[test]
fn a_service_that_has_lost_its_last_passing_instance_is_one_warning() {
    simulate!();
    let agent = DevAgent::start("");
    let register = |instance: Value| agent.put("agent/service/register", &instance.to_string());
    for id in ["web-1", "web-2"] {
        register(json!({"Name": "web", "ID": id, "Check": {"TTL": "1h"}}));
    }
    let about_web = || {
        let (_, findings) = findings(agent.run(&["doctor", "--json"]));
        findings
            .iter()
            .filter(|it| it["subject"] == "web")
            .map(|it| json!([it["id"], it["severity"]]))
            .collect::<Vec<_>>()
    };
    register(json!({"Name": "web", "ID": "former"}));
    agent.put("agent/service/deregister/former", "");
    assert_eq!(about_web(), [json!(["service-down", "warning"])]);
    register(json!({"Name": "web", "ID": "without-checks"}));
    assert_eq!(about_web(), ["check-failing", "check-failing", "instances-differ"].map(|id| json!([id, "advice"])));
}

#[test]
fn a_lost_lock_and_a_deregistered_service_are_named_afterwards() {
    simulate!();
    let agent = DevAgent::start(&format!(r#"acl {{ tokens {{ agent = "{TOKEN}" }} }}"#));
    agent.put("agent/service/register", r#"{"Name": "db", "Check": {"TTL": "1h", "Status": "passing"}}"#);
    let session = agent.put("session/create", r#"{"Name": "pg", "Checks": ["service:db"]}"#);
    agent.put(&format!("kv/db/leader?acquire={}", session["ID"].as_str().expect("an ID")), "");
    agent.put("agent/service/deregister/db", "");
    let (_, findings) = findings(agent.run(&["doctor", "--json"]));
    let subjects = ["recent-interruption", "recent-deletion"].map(|id| &find(&findings, id)["subject"]);
    assert_eq!(subjects, ["db/leader", "db"], "{findings:#?}");
}

#[test]
fn conditions_without_a_rule_of_their_own_are_named() {
    simulate!();
    let agent = DevAgent::start(&format!(r#"acl {{ tokens {{ agent = "{TOKEN}", dns = "{TOKEN}" }} }}"#));
    agent.put("agent/service/register", r#"{"Name": "go.micro.auth"}"#);
    agent.put("agent/service/register", r#"{"Name": "slow", "Check": {"TTL": "1h", "Status": "warning"}}"#);
    for number in 0..310 {
        agent.put("session/create", &json!({"Name": format!("job-{number}"), "NodeChecks": []}).to_string());
    }
    agent.put("acl/policy", r#"{"Name": "open", "Rules": "operator = \"write\""}"#);
    agent.put("acl/token/00000000-0000-0000-0000-000000000002", r#"{"Policies": [{"Name": "open"}]}"#);
    let (code, findings) = findings(agent.run(&["doctor", "--json"]));
    assert_eq!(code, Some(2));
    assert_eq!(find(&findings, "dns-mismatch")["subject"], "go.micro.auth");
    assert_eq!(find(&findings, "too-many-records")["subject"], "job-*");
    assert_eq!(find(&findings, "access-without-token")["subject"], "anonymous");
    assert!(findings.iter().all(|it| it["id"] != "service-down"), "{findings:#?}");
}

#[test]
fn top_names_the_key_of_a_writer_and_no_secret() {
    simulate!();
    let agent = DevAgent::start("");
    for _ in 0..200 {
        agent.put("kv/app/state", "1");
    }
    let (code, text) = agent.run(&["top"]);
    assert!(code == Some(0) && text.contains("app/state") && !text.contains(TOKEN), "{code:?} {text}");
}

#[test]
fn an_agent_that_refuses_the_doctor_at_its_connection_limit_is_a_finding() {
    simulate!();
    let agent = DevAgent::start("limits { http_max_conns_per_client = 20 }");
    let _held: Vec<_> = (0..40).map(|_| std::net::TcpStream::connect(&agent.address).expect("connected")).collect();
    let (code, findings) = findings(agent.run(&["doctor", "--json"]));
    assert_eq!((code, &find(&findings, "connection-limit")["severity"]), (Some(2), &json!("warning")));
}

#[test]
fn what_the_token_hides_is_listed_as_not_checked() {
    simulate!();
    let agent = DevAgent::start("");
    let (_, findings) = findings(run_without_terminal(&[], &["doctor", "--json", "--addr", &agent.address]));
    assert!(findings.iter().any(|it| it["evidence"] == "ACLs hide them"), "{findings:#?}");
    assert!(find(&findings, "not-checked")["fix"].as_str().is_some_and(|text| text.contains("token")), "{findings:#?}");
}

#[test]
fn a_weak_token_leads_the_report_and_leaves_no_finding_behind() {
    simulate!();
    let agent = DevAgent::start(&format!(r#"acl {{ tokens {{ agent = "{TOKEN}" }} }}"#));
    agent.put("acl/policy", r#"{"Name": "nodes", "Rules": "node_prefix \"\" { policy = \"read\" }"}"#);
    agent.put("acl/token/00000000-0000-0000-0000-000000000002", r#"{"Policies": [{"Name": "nodes"}]}"#);
    let (code, text) = run_without_terminal(&[], &["doctor", "--addr", &agent.address]);
    assert!(code == Some(2) && text.starts_with("not checked\n  quorum and replication (warning)"), "{code:?} {text}");
    let (_, findings) = findings(agent.run(&["doctor", "--json"]));
    assert!(findings.iter().all(|it| it["id"] != "caller-refused" && it["id"] != "log-error"), "{findings:#?}");
}

#[test]
fn a_failed_server_is_named_and_an_absent_agent_is_an_error() {
    simulate!();
    let fake = FakeAgent::new(cluster);
    let (code, findings) = findings(run_without_terminal(&[], &["doctor", "--json", "--addr", &fake.address]));
    assert_eq!((code, &find(&findings, "server-unreachable")["subject"]), (Some(2), &json!("srv-3")));
    let (code, text) = run_without_terminal(&[], &["doctor", "--addr", "127.0.0.1:1"]);
    assert!(code == Some(1) && text.contains("127.0.0.1:1 refused the connection"), "{code:?} {text}");
}

#[test]
fn wait_ends_when_its_condition_holds_or_at_its_timeout() {
    simulate!();
    let agent = DevAgent::start("");
    agent.put("agent/service/register", r#"{"Name": "web"}"#);
    assert_eq!(agent.run(&["wait", "--leader", "--service", "web"]).0, Some(0));
    for condition in [&["--can-lose", "1"][..], &["--service", "web", "--instances", "2"]] {
        let (code, text) = agent.run(&[&["wait", "--timeout", "1s"], condition].concat());
        assert!(code == Some(2) && text.contains("timed out"), "{code:?} {text}");
    }
    let (code, text) = agent.run(&["restart", "--exec", "true"]);
    assert!(code == Some(1) && text.contains("fewer than three voters"), "{code:?} {text}");
}

#[test]
fn why_agrees_with_the_agent_and_lists_have_no_secret() {
    simulate!();
    let agent = DevAgent::start("");
    agent.put("acl/policy", r#"{"Name": "app", "Rules": "key_prefix \"app/\" { policy = \"read\" }"}"#);
    agent.put("acl/role", r#"{"Name": "reader", "Policies": [{"Name": "app"}]}"#);
    let token = agent.put("acl/token", r#"{"Description": "deploy", "Roles": [{"Name": "reader"}]}"#);
    let accessor = token["AccessorID"].as_str().expect("an accessor");
    for (permission, code, reason) in [
        ("key:read app/db", 0, "the policy app grants it"),
        ("key:write app/db", 2, r#"key "app/db" { policy = "write" }"#),
        ("operator:read", 2, "the default policy decides"),
        ("nonsense", 1, "type a permission"),
    ] {
        let (actual, text) = agent.run(&["why", accessor, permission]);
        assert!(actual == Some(code) && text.contains(reason), "{permission}: {actual:?} {text}");
    }
    let (_, text) = agent.run(&["tokens", "--json"]);
    assert!(text.contains(accessor) && text.contains("role:reader") && !text.contains(TOKEN), "{text}");
    let secret = token["SecretID"].as_str().expect("a secret");
    for arguments in [["tokens", "--json"], ["doctor", "--json"], ["report", "-"]] {
        let (code, text) = agent.run(&arguments);
        assert!(code.is_some() && !text.contains(secret), "{arguments:?}: {text}");
    }
}

#[test]
fn a_report_is_one_file_in_which_texts_stay_text() {
    simulate!();
    let agent = DevAgent::start("");
    let check = json!({"Node": "db", "Address": "127.0.0.1", "Check": {"Name": "disk", "Status": "critical", "Output": format!("<script src=x> {TOKEN}")}});
    agent.put("catalog/register", &check.to_string());
    let file = agent.directory.path().join("report.html");
    let arguments = ["report", file.to_str().expect("a path"), "--since", "30m"];
    assert_eq!(agent.run(&arguments).0, Some(0));
    let page = std::fs::read_to_string(&file).expect("the report");
    assert!(["<svg", "check-failing", "&lt;script"].iter().all(|part| page.contains(part)), "{page}");
    assert!(["<script", "<link", "href=", TOKEN].iter().all(|part| !page.contains(part)), "{page}");
    let (code, text) = agent.run(&arguments);
    assert!(code == Some(1) && text.contains("exists"), "{code:?} {text}");
}

#[test]
fn the_screen_of_the_doctor_leads_to_the_subject_of_a_finding() {
    let agent = DevAgent::start("");
    agent.put("agent/service/register", r#"{"Name": "payments", "ID": "payments-7", "Check": {"TTL": "1h"}}"#);
    let console = agent.console();
    console.press("7");
    console.wait_for_text("Checks passed");
    console.wait_for_text("service-down");
    console.press("/service-down");
    console.wait_for_text("service-down: payments");
    console.press("\r");
    console.press("\r");
    console.wait_for_text("[4 Services]");
    console.wait_for_text("payments-7");
}

#[test]
fn a_node_without_an_agent_is_no_orphan_while_it_has_a_session() {
    simulate!();
    let agent = DevAgent::start("");
    for node in ["litefs", "ghost"] {
        agent.put("catalog/register", &json!({ "Node": node, "Address": "127.0.0.1" }).to_string());
    }
    agent.put("session/create", r#"{"Node": "LiteFS", "NodeChecks": [], "TTL": "600s"}"#);
    let (_, findings) = findings(agent.run(&["doctor", "--json"]));
    let orphans: Vec<&Value> = findings.iter().filter(|it| it["id"] == "orphaned-catalog-entry").collect();
    assert!(orphans.len() == 1 && orphans[0]["subject"] == "ghost", "{orphans:#?}");
    assert!(orphans[0]["fix"].as_str().is_some_and(|fix| fix.ends_with("sessions with their locks")), "{orphans:#?}");
}
