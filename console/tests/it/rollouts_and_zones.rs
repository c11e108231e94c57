//! `wait` on the rows of a list, and `impact` and the doctor on zones.

use agent_simulator::simulate;
use serde_json::{Value, json};

use crate::dev_agent::DevAgent;
use crate::fake_agent::{FakeAgent, json as reply};
use crate::pty::run_without_terminal;
use crate::tables::cluster;

const UPGRADED: &str = "meta.version=2 status=passing";

fn register(agent: &DevAgent, node: &str, zone: &str, service: &str, version: &str) {
    let service = json!({"Service": service, "Meta": {"version": version}});
    let body = json!({"Node": node, "Address": "127.0.0.1", "NodeMeta": {"zone": zone}, "Service": service});
    agent.put("catalog/register", &body.to_string());
}

#[track_caller]
fn expect((code, text): (Option<i32>, String), expected: i32, parts: &[&str]) -> String {
    assert!(code == Some(expected) && parts.iter().all(|part| text.contains(part)), "{code:?} {text}");
    text
}

fn waits_for_a_rollout(agent: &DevAgent) {
    register(agent, "upgraded", "a", "web", "2");
    register(agent, "lagging", "b", "web", "1");
    register(agent, "bystander", "b", "db", "1");
    let wait = |flags: &[&str]| agent.run(&[&["wait", "instances", "--timeout", "2s"], flags].concat());
    let ready = format!("service=web {UPGRADED}");
    let conditions = [
        (vec!["--filter", "service=web", "--all", UPGRADED], "1 of 2 match"),
        (vec!["--filter", &ready, "--count", "2"], "1 found, at least 2 wanted"),
        (vec!["--filter", "service=web meta.version!=2", "--count", "none"], "1 found, none wanted"),
    ];
    for (flags, progress) in &conditions {
        let text = expect(wait(flags), 2, &["timed out", progress, "in the way", "lagging"]);
        assert!(!text.contains("upgraded") && !text.contains("bystander"), "{text}");
    }
    register(agent, "lagging", "b", "web", "2");
    for (flags, _) in &conditions {
        expect(wait(flags), 0, &[]);
    }
    expect(wait(&["--filter", "service=web", "--count", "1..1"]), 2, &["2 found, exactly 1 wanted"]);
    expect(wait(&["--filter", "service=wbe", "--all", UPGRADED]), 2, &["0 of 0 match", "at least 1 wanted"]);
    expect(wait(&["--filter", "servce=web", "--count", "none"]), 1, &["unknown field \"servce\""]);
    let of_services = |all| agent.run(&["wait", "services", "--filter", "service=web", "--all", all]);
    expect(of_services("status=passing"), 0, &["1 of 1 match"]);
    expect(of_services(UPGRADED), 1, &["use console wait instances"]);

    let rules = r#"service "web" { policy = "read" } node_prefix "" { policy = "read" }
        session_prefix "" { policy = "read" }"#;
    agent.put("acl/policy", &json!({"Name": "ci", "Rules": rules}).to_string());
    let token = agent.put("acl/token", r#"{"Policies": [{"Name": "ci"}]}"#);
    let environment = [("CONSUL_HTTP_TOKEN", token["SecretID"].as_str().expect("a secret"))];
    let limited = |flags: &[&str]| {
        let common = ["wait", "instances", "--timeout", "10s", "--addr", &agent.address];
        run_without_terminal(&environment, &[&common[..], flags].concat())
    };
    expect(limited(&["--filter", &ready, "--count", "2"]), 0, &[]);
    expect(limited(&["--filter", "service=db", "--count", "none"]), 1, &["hide some instances", "--partial"]);
    expect(limited(&["--filter", "service=web", "--all", UPGRADED, "--partial"]), 0, &["2 of 2 match"]);

    // The token reads the session, but not the key that it holds.
    let session = agent.put("session/create", r#"{"Node": "lagging", "NodeChecks": [], "Checks": []}"#);
    agent.put(&format!("kv/leader?acquire={}", session["ID"].as_str().expect("an ID")), "");
    let arguments = ["wait", "sessions", "--filter", "locks=leader", "--count", "none", "--addr", &agent.address];
    expect(run_without_terminal(&environment, &arguments), 1, &["hide some sessions"]);
}

/// Zone b has more nodes and services than are read one by one.
fn tells_what_a_zone_takes_with_it(agent: &DevAgent) {
    register(agent, "a-0", "a", "web", "1");
    for number in 0..40 {
        register(agent, &format!("b-{number}"), "b", &format!("job-{number}"), "1");
    }
    register(agent, "b-0", "b", "web", "1");
    let session = agent.put("session/create", r#"{"Name": "cron", "Node": "b-7", "NodeChecks": [], "Checks": []}"#);
    agent.put(&format!("kv/leader?acquire={}", session["ID"].as_str().expect("an ID")), "");

    let lost = ["job-39 loses its last", "web keeps only 1 of 2", "the lock leader is released"];
    expect(agent.run(&["impact", "--filter", "zone=b"]), 0, &lost);
    expect(agent.run(&["impact", "--group", "zone"]), 0, &["zone a: a-0", "the quorum holds", "no zone: one"]);
    let text = expect(agent.run(&["impact", "--group", "zone", "--filter", "zone~.", "--json"]), 0, &[]);
    let groups: Vec<Value> = serde_json::from_str(&text).expect("JSON");
    let counts = |group: &Value| ["Services", "Locks"].map(|it| group["ServiceImpact"][it].as_array().map(Vec::len));
    assert_eq!(groups.iter().map(counts).collect::<Vec<_>>(), [[Some(1), Some(0)], [Some(41), Some(1)]]);
    expect(agent.run(&["impact", "--filter", "zone=b or type=server"]), 3, &["NO QUORUM"]);
    expect(agent.run(&["impact", "--filter", "zone=c"]), 1, &["matches no node"]);
    expect(agent.run(&["impact", "--group", "meta.rack"]), 1, &["no node has"]);
    let (_, findings) = agent.run(&["doctor", "--json"]);
    assert!(findings.contains("\"zone b\"") && findings.contains("all healthy instances of job-0"), "{findings}");
    assert!(!findings.contains("\"zone a\""), "{findings}");
}

#[test]
fn wait_follows_a_rollout_and_names_the_rows_in_the_way() {
    simulate!();
    waits_for_a_rollout(&DevAgent::start(""));
}

#[test]
fn impact_and_the_doctor_tell_what_a_zone_takes_with_it() {
    simulate!();
    tells_what_a_zone_takes_with_it(&DevAgent::start(""));
}

#[test]
#[ignore = "needs a real Consul"]
fn rollouts_and_zones_are_judged_alike_on_consul() {
    let agent = DevAgent::start_consul("one");
    waits_for_a_rollout(&agent);
    expect(agent.run(&["wait", "changes", "--count", "none"]), 1, &["more rows may be in the way"]);
    tells_what_a_zone_takes_with_it(&DevAgent::start_consul("one"));
}

#[test]
fn wait_takes_no_rows_from_a_stale_read() {
    simulate!();
    let fake = FakeAgent::new(|request| match request.path() {
        "/v1/catalog/nodes" if request.target.contains("consistent") => reply(r#"[{"Node": "remaining"}]"#),
        "/v1/catalog/nodes" => reply("[]"),
        _ => cluster(request),
    });
    let arguments = ["wait", "catalog-nodes", "--count", "none", "--timeout", "2s", "--addr", &fake.address];
    expect(run_without_terminal(&[], &arguments), 2, &["1 found, none wanted", "remaining"]);
}

#[test]
fn conditions_that_would_be_ignored_are_refused_before_connecting() {
    let cases: [(&[&str], &str); 7] = [
        (&["wait", "--leader", "--count", "3"], "need a list"),
        (&["wait", "instance"], "cannot wait for the list"),
        (&["wait", "instances", "members"], "takes one list"),
        (&["wait", "instances", "--count", "3..2"], "must be like 30"),
        (&["wait", "instances", "--count", "none", "--all", "web"], "leaves no row"),
        (&["wait", "instances", "--all", " "], "--all needs a text"),
        (&["impact", "one", "--filter", "zone=b"], "either names"),
    ];
    for (arguments, message) in cases {
        expect(run_without_terminal(&[], &[arguments, &["--addr", "127.0.0.1:1"]].concat()), 1, &[message]);
    }
}
