//! The questions and the effects of actions, against a whole agent.

use agent_simulator::simulate;
use console_client::base::settings::Contexts;
use console_client::inquiry::{self, dependents, service_impact};
use serde_json::{Value, json};
use shared_client::{Client, Settings};
use shared_cluster::dependents::AclObject;
use shared_cluster::inquiry::Question;
use shared_cluster::service_impact::{Disruption, Visibility};

use crate::dev_agent::{DevAgent, TOKEN};
use crate::fake_agent::{self, FakeAgent};
use crate::pseudo_terminal::eventually;

/// Runs a verb and compares its exit code. The parts must be in its output, with runs of blanks as one.
#[track_caller]
fn check(agent: &DevAgent, line: &str, code: i32, parts: &[&str]) -> String {
    let (status, output) = agent.run(&line.split(' ').collect::<Vec<_>>());
    let words = output.split_whitespace().collect::<Vec<_>>().join(" ");
    assert_eq!(status, Some(code), "{output}");
    for part in parts {
        assert!(words.contains(part), "no {part:?} in\n{output}");
    }
    output
}

fn with_client<T>(address: &str, token: &str, read: impl AsyncFnOnce(&Client) -> T) -> T {
    let settings = Settings { address: address.into(), token: Some(token.into()), ..Settings::default() };
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().expect("a runtime");
    runtime.block_on(async { read(&Client::new(&settings).expect("valid settings")).await })
}

fn create(agent: &DevAgent, path: &str, body: Value, field: &str) -> String {
    agent.put(path, &body.to_string())[field].as_str().expect("the field of the new object").to_owned()
}

fn policy(agent: &DevAgent, name: &str, rules: &str) -> String {
    create(agent, "acl/policy", json!({"Name": name, "Rules": rules}), "ID")
}

/// Returns the secret of a token with these rules.
fn token(agent: &DevAgent, name: &str, rules: &str) -> String {
    create(
        agent,
        "acl/token",
        json!({"Description": name, "Policies": [{"ID": policy(agent, name, rules)}]}),
        "SecretID",
    )
}

/// Registers `web` on the node `nNUMBER`, with the tag `vNUMBER`.
fn register(agent: &DevAgent, number: u8, check: &str, status: &str) {
    let body = json!({
        "Node": format!("n{number}"),
        "Address": format!("10.0.0.{number}"),
        "Service": {"Service": "web", "Port": 80, "Tags": [format!("v{number}")]},
        "Check": {"Name": check, "ServiceID": "web", "Status": status, "Notes": "new disk"},
    });
    agent.put("catalog/register", &body.to_string());
}

#[test]
fn the_impact_names_services_and_locks_and_admits_hidden_rows() {
    simulate!();
    let agent = DevAgent::start("");
    register(&agent, 1, "up", "passing");
    register(&agent, 2, "up", "critical");
    let session = json!({"Node": "n1", "Name": "cron", "NodeChecks": ["up"], "Checks": ["up"]});
    let session = create(&agent, "session/create", session, "ID");
    agent.put(&format!("kv/jobs/lock?acquire={session}"), "");
    let lines = |token: &str, disruption| {
        let impact =
            with_client(&agent.address, token, async |client| service_impact::read(client, &[disruption]).await);
        impact.lines(9).into_iter().map(|(_, text)| text).collect::<Vec<_>>()
    };
    let down = "web loses its last healthy instance";
    let released = "the lock jobs/lock is released (held by cron on n1)";
    assert_eq!(lines(TOKEN, Disruption::NodeLoss("n1".into())), [down, released]);
    assert_eq!(lines(TOKEN, Disruption::Deregistration { node: "n1".into(), id: "web".into() }), [down, released]);
    assert_eq!(lines(TOKEN, Disruption::NodeMaintenance("n1".into())), [down]);
    assert_eq!(lines(TOKEN, Disruption::SessionEnd(session)), [released]);
    for node in ["n2", "unregistered"] {
        assert!(lines(TOKEN, Disruption::NodeLoss(node.into()))[0].starts_with("no service loses"));
    }
    let narrow = token(&agent, "nodes", r#"node_prefix "" { policy = "read" }"#);
    assert!(lines(&narrow, Disruption::NodeLoss("n1".into()))[0].starts_with("ACLs hide rows"));
    assert!(lines("", Disruption::NodeLoss("n1".into()))[0].starts_with("ACLs may hide rows"));
}

#[test]
fn the_impact_is_unknown_if_a_proxy_lacks_a_path() {
    simulate!();
    let fake = FakeAgent::new(|request| match request.path() {
        "/v1/status/leader" => fake_agent::json(r#""10.0.0.1:8300""#),
        _ => fake_agent::status(404, ""),
    });
    let loss = [Disruption::NodeLoss("n1".into())];
    let impact = with_client(&fake.address, "", async |client| service_impact::read(client, &loss).await);
    assert!(matches!(impact.visibility, Visibility::Unreadable(_)), "{impact:?}");
}

#[test]
fn the_verb_impact_adds_services_and_the_doctor_the_reason_of_maintenance() {
    simulate!();
    let agent = DevAgent::start(&format!(r#"acl {{ tokens {{ agent = "{TOKEN}" }} }}"#));
    agent.put("agent/service/register", r#"{"Name": "web"}"#);
    eventually("web is in the catalog", || agent.get("catalog/services").is_some_and(|all| all["web"].is_array()));
    check(&agent, "impact one", 3, &["NO QUORUM", "✖ web loses its last healthy instance"]);
    check(&agent, "impact one --json", 3, &[r#""Severe": true"#, r#""HealthyAfter": 0"#, r#""FilteredByACLs": false"#]);
    register(&agent, 1, "_service_maintenance:web", "critical");
    eventually("the doctor has the reason", || agent.run(&["doctor", "--json"]).1.contains("in maintenance: new disk"));
}

#[test]
fn holders_of_a_permission_are_listed_with_the_deciding_rule() {
    simulate!();
    let agent = DevAgent::start("");
    let rules = r#"key_prefix "app/" { policy = "write" }"#;
    let wide = policy(&agent, "wide", rules);
    policy(&agent, "narrow", r#"key "app/db" { policy = "deny" }"#);
    create(&agent, "acl/policy", json!({"Name": "remote", "Rules": rules, "Datacenters": ["dc2"]}), "ID");
    agent.put("acl/role", r#"{"Name": "ops", "Policies": [{"Name": "wide"}]}"#);
    let secrets = [
        json!({"Roles": [{"Name": "ops"}]}),
        json!({"Policies": [{"Name": "wide"}, {"Name": "narrow"}]}),
        json!({"Policies": [{"Name": "remote"}]}),
        json!({"ServiceIdentities": [{"ServiceName": "web"}]}),
        json!({"TemplatedPolicies": [{"TemplateName": "builtin/nomad-client"}]}),
    ]
    .map(|body| create(&agent, "acl/token", body, "SecretID"));
    let parts = [
        r#"2 of 7 tokens have key:write "app/db" in dc1"#,
        &format!("the policy wide of the role ops {rules}"),
        r#"the policy narrow no: key "app/db" { policy = "deny" }"#,
        "the policy remote no: only in other datacenters",
    ];
    check(&agent, "who-may key:write app/db", 0, &parts);
    let parts = ["3 of 7", "the service identity web", "builtin/nomad-client"];
    let output = check(&agent, "who-may service:write web --json", 0, &parts);
    assert!(!secrets.iter().any(|secret| output.contains(secret)) && !output.contains(TOKEN));
    check(&agent, "who-may mesh:write", 1, &["does not evaluate permissions for mesh"]);
    check(&agent, "who-may write", 1, &["type a permission"]);

    let found =
        with_client(&agent.address, TOKEN, async |client| dependents::read(client, &[AclObject::Policy(wide)]).await);
    assert_eq!((found.tokens.len(), found.roles, found.has_own_token), (2, vec!["ops".to_owned()], false));
}

#[test]
fn a_pasted_denial_is_about_the_refused_name() {
    simulate!();
    let agent = DevAgent::start("");
    let rules = r#"key_prefix "app/" { policy = "read" } key "app/c\\d" { policy = "deny" }"#;
    let secret = token(&agent, "app", rules);
    let refused = with_client(&agent.address, &secret, async |client| client.get(r"/v1/kv/app/c\d").send().await.err());
    let Some(shared_client::Error::Status { body: of_quorate, .. }) = refused else { panic!("{refused:?}") };
    let verdict = r#"1 of 3 tokens have key:read "app/c\\d""#;
    let note = r#"if Consul wrote this error, ask for key:read "app/c\\\\d""#;
    check(&agent, &format!("who-may {of_quorate}"), 0, &[verdict, note]);
    let of_consul = of_quorate.replace(r"\\", r"\");
    assert!(!check(&agent, &format!("who-may {of_consul}"), 0, &[verdict]).contains("wrote this error"));
}

#[test]
fn a_denial_that_is_pasted_at_consul_has_no_escapes() {
    simulate!();
    let fake = FakeAgent::new(|request| match request.path() {
        "/v1/agent/events" => fake_agent::status(404, ""),
        _ => fake_agent::status(401, "ACL support disabled"),
    });
    let error = r#"Permission denied: provided token lacks permission 'key:read' on "c\new""#;
    let contexts = Contexts::new();
    let answer =
        with_client(&fake.address, "", async |client| inquiry::ask(client, Question::WhoMay, error, &contexts).await);
    assert_eq!(answer.expect("an answer").summary[0].1, r#"ACLs are off: everybody has key:read "c\\new""#);
}

/// The arguments are so long that quadratic work, for each line or colon, would exceed the time limit of a question.
#[test]
fn a_long_argument_is_answered() {
    let agent = DevAgent::start("");
    agent.put("kv/lines", &"a\n".repeat(200_000));
    check(&agent, &format!("search / {}", "a".repeat(100_000)), 2, &["found in 0 of 1"]);
    check(&agent, &format!("who-may {} key:read a", ":".repeat(100_000)), 0, &["1 of 2 tokens"]);
}

#[test]
fn the_list_of_tokens_has_name_and_age_and_marks_the_one_in_use() {
    simulate!();
    let agent = DevAgent::start("");
    let body = json!({"Name": "ci-7", "Policies": [{"Name": "global-management"}]});
    let [_, second] = [(); 2].map(|()| agent.put("acl/token", &body.to_string()));
    let secret = second["SecretID"].as_str().expect("a secret");
    let rows: Vec<Value> =
        serde_json::from_str(&check(&agent, &format!("tokens --json --token {secret}"), 0, &[])).expect("a list");
    let [used] = rows.iter().filter(|row| row["in_use"] == "here").collect::<Vec<_>>()[..] else { panic!("{rows:?}") };
    assert_eq!([&used["accessor"], &used["name"]], [&second["AccessorID"], &second["Name"]]);
    assert!(used["created"].as_str().is_some_and(|time| time.starts_with("20")), "{used}");
}

#[test]
fn dns_is_asked_and_each_missing_instance_has_its_reason() {
    simulate!();
    let agent = DevAgent::start("dns_config { only_passing = true }");
    register(&agent, 1, "up", "passing");
    register(&agent, 2, "up", "critical");
    register(&agent, 3, "up", "warning");
    register(&agent, 4, "_service_maintenance:web", "critical");
    check(&agent, "dns web", 2, &["NXDOMAIN", "10.0.0.1:80 no: the token for DNS lacks"]);
    agent.put("agent/token/dns", &json!({"Token": TOKEN}).to_string());
    let rows = [
        "10.0.0.1:80 yes",
        "10.0.0.2:80 no: check up is critical",
        "10.0.0.3:80 no: only_passing",
        "10.0.0.4:80 no: in maintenance: new disk",
    ];
    check(&agent, "dns web SRV", 0, &rows);
    check(&agent, "dns web", 0, &rows);
    check(&agent, "dns web AAAA", 2, &["no records", "10.0.0.1:80 no: it has no address"]);
    check(&agent, "dns v2.web.service.consul", 2, &["10.0.0.1:80 no: it lacks the tag v2"]);
    check(&agent, "dns n2.node", 0, &["n2 10.0.0.2 yes"]);
    let query = json!({"Name": "third", "Service": {"Service": "web", "Tags": ["v3"]}});
    with_client(&agent.address, TOKEN, async |client| {
        client.post("/v1/query").json_body(&query).send().await.expect("the query is created");
    });
    check(&agent, "dns third.query", 0, &["10.0.0.3:80 yes", "10.0.0.1:80 no: the prepared query"]);
    check(&agent, "dns other", 2, &["NXDOMAIN", "nothing with this name"]);
}

#[test]
fn a_limit_and_a_closed_dns_port_are_named() {
    simulate!();
    for (hcl, code, parts) in [
        ("dns_config { a_record_limit = 1 }", 0, ["in the answer: 1 of 2", "a_record_limit is reached"]),
        ("ports { dns = -1 }", 2, ["derived from the catalog", "expected in the answer: 2 of 2"]),
    ] {
        let agent = DevAgent::start(&format!(r#"{hcl} acl {{ tokens {{ default = "{TOKEN}" }} }}"#));
        register(&agent, 1, "up", "passing");
        register(&agent, 2, "up", "passing");
        check(&agent, "dns web", code, &parts);
    }
}

#[test]
fn a_search_finds_values_and_shows_no_secret() {
    simulate!();
    let agent = DevAgent::start("");
    agent.put("kv/app/settings", "port = 1\nhost = DB.internal\u{1b}[2J");
    agent.put("kv/app/db_password", "db.internal-hunter2");
    agent.put("kv/apple", "db.internal");
    let parts = ["2 of 2 values", r"app/settings 2 host = DB.internal\u{1b}", "app/db_password 1 (hidden"];
    check(&agent, "search app/ db.internal", 0, &parts);
    assert!(!check(&agent, "search / db.internal --json", 0, &["3 of 3"]).contains("hunter2"));
    check(&agent, "search / DB.internal", 0, &["1 of 3"]);
    check(&agent, "search none/ db", 2, &["0 of 0"]);
    let narrow = token(&agent, "apple", r#"key "apple" { policy = "read" }"#);
    check(&agent, &format!("search app/ db --token {narrow}"), 2, &["ACLs hide rows"]);
    assert!(!check(&agent, "search db.internal --json", 0, &["found 3: keys 3"]).contains("hunter2"));
}

#[test]
fn a_search_names_the_kinds_that_its_token_may_not_read() {
    simulate!();
    let agent = DevAgent::start("");
    agent.put("kv/apple", "");
    agent.put("kv/other/apple", "");
    let narrow = token(&agent, "apple", r#"key "apple" { policy = "read" }"#);
    let all = check(&agent, "search apple", 0, &["found 4: keys 2, policies 1, tokens 1"]);
    assert!(!all.contains("searched"), "{all}");
    let denied = "not searched, since this token may not read them: tokens, roles, policies, binding rules, auth";
    check(&agent, &format!("search apple --token {narrow}"), 0, &["found 1: keys 1", denied, "ACLs hide rows: keys"]);
    check(&agent, &format!("search {narrow}"), 2, &["nothing found"]);
    check(&agent, "search apple --token unknown", 1, &[]);
}

#[test]
fn a_folder_is_compared_with_a_context_and_a_backup() {
    simulate!();
    let here = DevAgent::start("");
    let there = DevAgent::start("");
    for (agent, side) in [(&here, "a"), (&there, "b")] {
        agent.put("kv/app/same", "1");
        agent.put("kv/app/url", &format!("first\nhost-{side}"));
        agent.put("kv/app/password", &format!("hunter-{side}"));
        agent.put(&format!("kv/app/{side}"), "x");
        agent.put("kv/apple", side);
    }
    let write = |name: &str, content: &[u8]| {
        let path = here.directory.path().join(name);
        std::fs::write(&path, content).expect("a file");
        path.display().to_string()
    };
    let backup = write("saved.snap", &there.request("snapshot", None).expect("a snapshot"));
    let token_file = write("token", token(&there, "app", r#"key_prefix "app/" { policy = "read" }"#).as_bytes());
    let context = format!("[contexts.stage]\naddresses = [{:?}]\ntoken_file = {token_file:?}", there.address);
    let config = write("console.toml", context.as_bytes());
    for other in [backup, format!("stage --config {config}")] {
        let parts = ["4 of 5 keys", "app/url host-a host-b", "app/a x (missing)", "app/b (missing) x"];
        check(&here, &format!("diff app {other}"), 2, &parts);
        assert!(!check(&here, &format!("diff app/ {other} --json"), 2, &["app/password"]).contains("hunter"));
    }
    check(&here, "diff / dc1", 0, &["all 5 keys"]);
    check(&here, "diff app dc9", 1, &["known are: dc:dc1"]);
    check(&here, &format!("diff app {config}"), 1, &["no snapshot archive"]);
}
