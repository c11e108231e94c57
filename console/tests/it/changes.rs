//! The changes of the last hour and the log of a node, as agents give them.

use std::sync::atomic::{AtomicBool, Ordering};

use console_ui::msg::{CatalogWatch, Effect};
use console_ui::polled::Polled;
use console_ui::subjects::changes::kind::CHANGES;
use console_ui::subjects::changes::state::{Origin, Subject};
use serde_json::Value;

use crate::dev_agent::DevAgent;
use crate::fake_agent::{FakeAgent, Reply, TestClient, hashicorp, json, status};
use crate::pseudo_terminal::eventually;

#[tokio::test]
async fn the_changes_of_hashicorps_servers_are_derived_from_their_lists() {
    static IS_WRITTEN: AtomicBool = AtomicBool::new(false);
    const ROUNDS_MAX: usize = 60;
    let fake = FakeAgent::new(|request| {
        let later = |body: &str| Reply::Full(200, "x-consul-index: 9\r\n", body.to_owned());
        match request.path() {
            "/v1/kv/" if !IS_WRITTEN.load(Ordering::Relaxed) => json(r#"["gone", "updated"]"#),
            "/v1/kv/" if request.target.contains("recurse") => later(r#"[{"Key": "updated", "ModifyIndex": 8}]"#),
            "/v1/kv/" => later(r#"["updated"]"#),
            "/v1/acl/tokens" => status(403, "Permission denied"),
            "/v1/acl/policies" | "/v1/acl/roles" | "/v1/internal/ui/nodes" => json("[]"),
            _ => hashicorp(request),
        }
    });
    let mut client = TestClient::new(&[&fake.address]);
    client.client.perform(Effect::Watch(CatalogWatch { lists: vec![&CHANGES], ..CatalogWatch::default() }));
    let mut found = Vec::new();
    for _ in 0..ROUNDS_MAX {
        let pick = |polled: &Polled| if let Polled::Changes(report) = polled { Some(report.clone()) } else { None };
        let report = client.wait_for_polled("a report", pick).await;
        assert_eq!(report.origin, Origin::Comparison { unobserved: vec![Subject::Tokens] });
        IS_WRITTEN.store(true, Ordering::Relaxed);
        found.extend(report.recent.changes.iter().map(|change| format!("{:?} {}", change.action, change.object.id)));
        if !found.is_empty() {
            break;
        }
    }
    assert_eq!(found, ["Deleted gone", "Written updated"]);
    assert_eq!(fake.request_count("/v1/acl/tokens"), 1, "a refused list is not read in each round");
}

#[test]
fn a_new_console_gets_the_past_changes_and_the_log_of_a_real_agent() {
    let agent = DevAgent::start("");
    agent.put("kv/app/password", "hunter2");
    let token = agent.put("acl/token", r#"{"Description": "intern"}"#);
    let (code, text) = agent.run(&["changes", "--json"]);
    assert_eq!(code, Some(0), "{text}");
    let rows: Value = serde_json::from_str(&text).expect("JSON");
    assert!(rows.as_array().expect("rows").iter().any(|row| row["id"] == token["AccessorID"]), "{text}");
    assert!(!text.contains("hunter2") && !text.contains(token["SecretID"].as_str().expect("a secret")));

    let (code, text) = agent.run(&["changes", "--filter", "kind=key name~^app/"]);
    assert!(code == Some(0) && text.contains("app/password") && !text.contains("intern"), "{text}");
    for (verb, filter) in [("changes", "sort=key"), ("changes", "name~("), ("changes", "kind="), ("status", "one")] {
        assert_eq!(agent.run(&[verb, "--filter", filter]).0, Some(1), "{verb} {filter}");
    }

    let console = agent.console();
    for (key, text) in [("5", "following"), ("H", "app/password"), ("2", "alive"), ("f", "Log of one")] {
        console.press(key);
        console.wait_for_text(text);
    }
    console.wait_for_text("following");
    // The stream may open after a first line, so the line is caused until it is seen.
    eventually("a live line is shown", || {
        agent.put("agent/maintenance?enable=true", "");
        agent.put("agent/maintenance?enable=false", "");
        console.contents().contains("maintenance mode")
    });
}
