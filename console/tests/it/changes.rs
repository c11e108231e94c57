//! The changes of the last hour and the log of a node, as agents give them.

use std::sync::atomic::{AtomicBool, Ordering};

use agent_simulator::simulate;
use console_platform::executor::Executor;
use console_ui::messages::changes::{Origin, Subject};
use console_ui::messages::polled::Polled;
use console_ui::messages::{CatalogWatch, Effect};
use console_ui::subjects::changes::kind::CHANGES;
use serde_json::Value;

use crate::dev_agent::DevAgent;
use crate::fake_agent::{FakeAgent, Reply, TestClient, hashicorp, json, status};
use crate::pseudo_terminal::eventually;
use crate::tasks::confirm;

#[test]
fn the_changes_of_hashicorps_servers_are_derived_from_their_lists() {
    simulate!();
    Executor::new().expect("a runtime").block_on(async {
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
        client.client.perform(Effect::Watch(CatalogWatch { lists: vec![CHANGES.id], ..CatalogWatch::default() }));
        let mut found = Vec::new();
        for _ in 0..ROUNDS_MAX {
            let pick = |polled: &Polled| if let Polled::Changes(report) = polled { Some(report.clone()) } else { None };
            let report = client.wait_for_polled("a report", pick).await;
            assert_eq!(report.origin, Origin::Comparison { unobserved: vec![Subject::Tokens] });
            IS_WRITTEN.store(true, Ordering::Relaxed);
            found
                .extend(report.recent.changes.iter().map(|change| format!("{:?} {}", change.action, change.object.id)));
            if !found.is_empty() {
                break;
            }
        }
        assert_eq!(found, ["Deleted gone", "Written updated"]);
        assert_eq!(fake.request_count("/v1/acl/tokens"), 1, "a refused list is not read in each round");
    });
}

#[test]
fn events_begin_with_the_last_hour_and_denied_names_the_token_and_the_key() {
    let agent = DevAgent::start("");
    assert_eq!(agent.run(&["denied"]).0, Some(0));
    for status in ["passing", "critical"] {
        let check = format!(r#"{{"CheckID": "up", "ServiceID": "shop", "Status": "{status}", "Output": "503"}}"#);
        let service = r#""Node": "far", "Address": "192.0.2.1", "Service": {"Service": "shop"}"#;
        agent.put("catalog/register", &format!(r#"{{{service}, "Check": {check}}}"#));
    }
    agent.put("catalog/deregister", r#"{"Node": "far"}"#);
    let (_, text) = agent.run(&["events"]);
    let rows = ["service registered: shop, by ", "shop: passing to critical: 503 (up)", "node deregistered: far"];
    let positions = rows.map(|row| text.find(row).unwrap_or_else(|| panic!("{row}: {text}")));
    assert!(positions.is_sorted(), "{text}");

    let token = agent.put("acl/token", r#"{"Description": "intern"}"#);
    let secret = token["SecretID"].as_str().expect("a secret");
    assert_eq!(agent.get(&format!("kv/app/db?token={secret}")), None);
    let (code, text) = agent.run(&["denied"]);
    let is_row = |row: &str| row.contains("intern") && row.contains(r#"key:read "app/db""#);
    assert!(code == Some(2) && text.lines().any(is_row) && !text.contains(secret), "{text}");
    let console = agent.console();
    console.press(":denied");
    console.wait_for_text("list the requests that ACLs have refused");
    console.press("\r");
    console.wait_for_text(r#"key:read "app/db""#);
}

#[test]
fn each_change_of_status_and_each_write_has_a_row_in_events_and_the_report() {
    let agent = DevAgent::start("");
    let statuses = ["passing", "critical", "passing", "critical"];
    for (status, id) in statuses.into_iter().flat_map(|status| [(status, "web-1"), (status, "web-2")]) {
        let check = format!(r#"{{"CheckID": "service:{id}", "ServiceID": "{id}", "Status": "{status}"}}"#);
        let service = format!(r#"{{"ID": "{id}", "Service": "web"}}"#);
        agent.put(
            "catalog/register",
            &format!(r#"{{"Node": "far", "Address": "192.0.2.1", "Service": {service}, "Check": {check}}}"#),
        );
    }
    for value in ["good", "broken", "good"] {
        agent.put("kv/app/db", value);
    }
    for verb in [&["events"][..], &["report", "-"]] {
        let (_, text) = agent.run(verb);
        for id in ["web-1", "web-2"] {
            let suffix = format!(" ({id})");
            let rows = text.split("web: ").skip(1).filter_map(|rest| rest.split_at_checked(19));
            let changes: Vec<_> = rows.filter(|(_, rest)| rest.starts_with(&suffix)).map(|row| row.0).collect();
            assert_eq!(changes, ["passing to critical", "critical to passing", "passing to critical"], "{text}");
        }
    }
    for verb in [&["events"][..], &["changes"], &["report", "-"]] {
        let (_, text) = agent.run(verb);
        let rows = text.split("<tr>").flat_map(str::lines);
        assert_eq!(rows.filter(|row| row.contains("app/db")).count(), 3, "{text}");
    }
}

#[test]
fn a_deletion_says_whether_the_history_is_on() {
    let agent = DevAgent::start("");
    for key in ["a/x", "b/x"] {
        agent.put(&format!("kv/{key}"), "v");
    }
    agent.put("kv-history/b/", "");
    let console = agent.console();
    console.press("8");
    console.wait_for_text("b/");
    console.press("X");
    console.wait_for_text("The history is off: ctrl-t turns it on.");
    confirm(&console, "Delete  y", "y");
    console.wait_for_text("deleted: 1");
    console.wait_for_text("The history is off: ctrl-t turns it on.");
    eventually("the folder is gone", || !console.contents().contains("a/"));
    console.press("jX");
    console.wait_for_text("The history is on");
}

#[test]
fn one_key_turns_the_history_on_in_a_deletion_and_in_the_history() {
    let agent = DevAgent::start("");
    for key in ["a/x", "b/x"] {
        agent.put(&format!("kv/{key}"), "v");
    }
    let console = agent.console();
    console.press("8");
    console.wait_for_text("b/");
    for (keys, prefix) in [("X", "a/"), ("jv", "b/")] {
        console.press(keys);
        console.wait_for_text("ctrl-t turns it on");
        console.press("\x14");
        confirm(&console, "Enable history  y", "y");
        console.wait_for_text(&format!("history of /{prefix}: on from now"));
        let history = agent.get(&format!("kv-history/{prefix}x")).expect("the history");
        assert_eq!(history["Prefixes"][0]["Prefix"], prefix);
    }
    console.wait_for_text("/b/ is recorded since");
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
