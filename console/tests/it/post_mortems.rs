//! The handovers of locks and the differences of updates, on real agents.

use serde_json::{Value, json};

use crate::dev_agent::DevAgent;
use crate::pseudo_terminal::eventually;

const HANDOVERS: usize = 19;

/// Makes a session that locks the key, and returns its ID.
fn acquire(agent: &DevAgent, name: &str) -> String {
    let session = agent.put("session/create", &json!({"Name": name, "LockDelay": "0s"}).to_string());
    let id = session["ID"].as_str().expect("an ID");
    assert_eq!(agent.put(&format!("kv/db/leader?acquire={id}"), "v"), true);
    id.to_owned()
}

fn hand_over(agent: &DevAgent, mut holder: String) {
    for number in 1..=HANDOVERS {
        agent.put(&format!("session/destroy/{holder}"), "");
        holder = acquire(agent, &format!("worker-{number}"));
    }
}

/// Writes a service, a policy and a role, or updates those that exist.
fn define(agent: &DevAgent, version: &str, access: &str) {
    let service = json!({"Service": "web", "Meta": {"version": version, "password": format!("hunter{version}")}});
    agent.put("catalog/register", &json!({"Node": "far", "Address": "192.0.2.1", "Service": service}).to_string());
    let policy = json!({"Name": "ops", "Rules": format!("operator = \"{access}\"")});
    let role = json!({"Name": "oncall", "ServiceIdentities": [{"ServiceName": "web"}], "Description": access});
    for (kind, list, body) in [("policy", "policies", policy), ("role", "roles", role)] {
        let all = agent.get(&format!("acl/{list}")).unwrap_or_default();
        let known = all.as_array().into_iter().flatten().find(|it| it["Name"] == body["Name"]);
        let path =
            known.and_then(|it| it["ID"].as_str()).map_or(format!("acl/{kind}"), |id| format!("acl/{kind}/{id}"));
        agent.put(&path, &body.to_string());
    }
}

/// The changes that a token with these rules gets.
fn changes_for(agent: &DevAgent, name: &str, rules: &str) -> String {
    agent.put("acl/policy", &json!({"Name": name, "Rules": rules}).to_string());
    let token = agent.put("acl/token", &json!({"Policies": [{"Name": name}]}).to_string());
    let secret = token["SecretID"].as_str().expect("a secret");
    agent.get(&format!("changes?token={secret}")).expect("the changes").to_string()
}

#[test]
fn handovers_from_before_the_console_are_counted_and_are_a_warning() {
    let agent = DevAgent::start("");
    let first = acquire(&agent, "worker-0");
    hand_over(&agent, first.clone());
    let (code, text) = agent.run(&["locks", "--json"]);
    let rows: Value = serde_json::from_str(&text).unwrap_or_else(|_| panic!("{code:?} {text}"));
    let cells = ["key", "name", "node", "handovers"].map(|field| rows[0][field].clone());
    assert_eq!(cells, [json!("db/leader"), json!("worker-19"), json!("one"), json!(HANDOVERS)], "{text}");

    let (code, text) = agent.run(&["doctor"]);
    assert!(code == Some(2) && text.contains("lock-flapping"), "{text}");
    agent.console().wait_for_text("changed hands 19x in 10m");
    let (_, text) = agent.run(&["events"]);
    assert_eq!(text.matches("db/leader").count(), 2 * HANDOVERS + 1, "{text}");

    let changes = changes_for(&agent, "keys", r#"key_prefix "" { policy = "read" }"#);
    assert!(changes.contains("session-destroyed") && !changes.contains("worker") && !changes.contains(&first));
}

#[test]
fn events_and_the_report_have_the_differences_that_the_token_may_read() {
    let agent = DevAgent::start("");
    define(&agent, "1", "read");
    define(&agent, "2", "write");
    for verb in [&["events"][..], &["report", "-"]] {
        let (_, text) = agent.run(verb);
        let rows = ["Meta.version 1 to 2", "ops: Rules operator = ", "oncall: Description read to write"];
        assert!(rows.iter().all(|row| text.contains(row)) && !text.contains("hunter"), "{text}");
    }
    let (_, text) = agent.run(&["report", "-", "--filter", "kind=role"]);
    assert!(text.contains("Description read to write") && !text.contains("Meta.version"), "{text}");
    let changes = changes_for(&agent, "nodes", r#"node_prefix "" { policy = "read" }"#);
    assert!(changes.contains("far") && !changes.contains("Difference"), "{changes}");

    let renamed = json!({"Node": "far", "Address": "192.0.2.1", "Service": {"ID": "web", "Service": "shop"}});
    agent.put("catalog/register", &renamed.to_string());
    let changes = changes_for(&agent, "shop", r#"node "far" { policy = "read" } service "shop" { policy = "read" }"#);
    assert!(changes.contains("shop") && !changes.contains("Difference"), "{changes}");
}

#[test]
#[ignore = "slow, needs a real Consul"]
fn with_consul_the_console_finds_handovers_and_differences_while_it_is_open() {
    let agent = DevAgent::start_consul("one");
    define(&agent, "1", "read");
    let first = acquire(&agent, "worker-0");
    let console = agent.console();
    console.press(":locks");
    console.wait_for_text("locks and their handovers");
    console.press("\r");
    console.wait_for_text("handovers since");
    hand_over(&agent, first);
    let is_counted = |row: &str| row.contains("worker-19") && row.contains(" 19 ");
    eventually("the row has all handovers", || console.contents().lines().any(is_counted));
    define(&agent, "2", "write");
    console.press("5H");
    for row in ["web: Meta.password", "ops: Rules operator", "oncall: Description read"] {
        console.wait_for_text(row);
    }
}
