//! The history of keys at real agents, and restores from it.

use agent_simulator::simulate;
use console_ui::messages::key_plan::Intent;
use console_ui::messages::key_query::Origin;

use crate::dev_agent::DevAgent;
use crate::fake_agent::{FakeAgent, hashicorp};
use crate::plans::{propose, run};
use crate::pseudo_terminal::console;
use crate::tasks::{close_after, confirm};

#[test]
fn agent_without_a_history_is_named() {
    let fake = FakeAgent::new(hashicorp);
    let console = console(&["--addr", &fake.address, "--no-discover"]);
    console.wait_for_text("srv-1");
    console.press("8H");
    console.wait_for_text("This agent has no history of keys");
}

#[test]
fn deleted_folder_is_put_back_without_undoing_its_neighbours() {
    let agent = DevAgent::start("");
    let console = agent.console();
    console.press("8H");
    console.wait_for_text("The history is off for these keys: ctrl-t turns it on.");
    agent.put("kv-history/app/", "");
    for key in ["app/users/a", "app/users/z/z", "app/other"] {
        agent.put(&format!("kv/{key}"), "old");
    }
    agent.put("txn", r#"[{"KV": {"Verb": "delete-tree", "Key": "app/users/"}}]"#);
    agent.put("kv/app/other", "new");
    console.press("r");
    console.wait_for_text("delete-tree");
    console.press("jU");
    console.wait_for_text("Keys to create: 2, to overwrite: 0");
    agent.put("kv/app/users/a", "raced");
    confirm(&console, "Restore  y", "y");
    close_after(&console, "has changed since the preview");
    assert_eq!(agent.value("app/users/z/z"), None);
    console.press("U");
    confirm(&console, "Restore  y", "y");
    close_after(&console, "keys created: 1, changed: 1");
    let values = ["app/users/a", "app/users/z/z", "app/other"].map(|key| agent.value(key).expect("a value"));
    assert_eq!(values, ["old", "old", "new"]);
}

#[test]
fn recursive_delete_is_undone_without_a_history() {
    let agent = DevAgent::start("");
    for key in ["app/a", "app/b", "other"] {
        agent.put(&format!("kv/{key}"), "old");
    }
    agent.put("txn", r#"[{"KV": {"Verb": "delete-tree", "Key": ""}}]"#);
    agent.put("kv/app/b", "new");
    let console = agent.console();
    console.press("8H");
    console.wait_for_text("delete-tree");
    console.press("U");
    console.wait_for_text("From the trash");
    console.wait_for_text("stay as they are: 1");
    confirm(&console, "Restore  y", "y");
    close_after(&console, "keys created: 2");
    assert_eq!(["app/a", "app/b", "other"].map(|key| agent.value(key).expect("a value")), ["old", "new", "old"]);
}

#[test]
fn restore_from_the_history_is_one_write_and_is_undone_like_any_plan() {
    simulate!();
    let agent = DevAgent::start("");
    agent.put("kv/app/changed", "old");
    agent.put("kv/app/deleted", "old");
    agent.put("kv-history/app/", "");
    agent.put("kv/app/same", "old");
    let to_index = agent.get("kv/app/same").expect("the key")[0]["ModifyIndex"].as_u64().expect("an index");
    agent.put("kv/app/changed", "new");
    agent.put("kv/app/created", "new");
    agent.put("txn", r#"[{"KV": {"Verb": "delete", "Key": "app/deleted"}}]"#);
    let values = || ["changed", "created", "deleted"].map(|key| agent.value(&format!("app/{key}")).unwrap_or_default());
    let intent = Intent::Restore(Origin::Folder { prefix: "app/".into(), to_index });
    let (journal, text) = run(&agent.address, &propose(&agent.address, intent, None).expect("a plan"), 9);
    assert_eq!(text, "keys created: 1, changed: 1, deleted: 1; transactions: 1");
    assert_eq!(values(), ["old", "", "old"]);
    run(&agent.address, &propose(&agent.address, Intent::Undo, Some(journal)).expect("a plan"), 9);
    assert_eq!(values(), ["new", "new", ""]);
}

#[test]
fn demo_has_a_deleted_folder() {
    let console = console(&["demo"]);
    console.wait_for_text("3 of 3 voters up");
    console.press("8");
    console.wait_for_text("readme");
    console.press("Ht");
    console.wait_for_text("Deleted keys");
    console.wait_for_text("shop/features/coupons");
}
