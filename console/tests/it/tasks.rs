//! The tasks of the screen on a real agent, in a pseudo-terminal.

use std::os::unix::fs::PermissionsExt;

use serde_json::{Value, json};

use crate::dev_agent::{DevAgent, GOSSIP_KEY};
use crate::pseudo_terminal::Console;

/// Confirms the open dialog once it shows this button.
pub(crate) fn confirm(console: &Console, button: &str, keys: &str) {
    console.wait_for_text(button);
    console.wait_until_readable();
    console.press(keys);
}

/// Presses esc after a result, whether or not its dialog has closed itself.
pub(crate) fn close_after(console: &Console, result: &str) {
    let is_open = |contents: &str| contents.contains("esc cancel");
    console.wait_until(result, |screen| {
        let contents = screen.contents();
        contents.contains(result) && (contents.contains("[ Close  esc ]") || !is_open(&contents))
    });
    let was_open = is_open(&console.contents());
    console.press("\x1b");
    // Wait until the escape has taken effect, because a letter right after it would be read as Alt and that letter.
    if was_open { console.wait_until_gone("[ Close  esc ]") } else { console.wait_for_text("finished: ") }
}

/// Runs a line of the palette.
fn command(console: &Console, text: &str, row: &str) {
    console.press(&format!(":{text}"));
    console.wait_for_text(&format!("▸ {row}"));
    console.press("\r");
    console.wait_until_gone("tab complete");
    console.wait_until_readable();
}

/// Opens the dialog of a key, and replaces the text of its field.
fn fill(console: &Console, key: &str, text: &str) {
    console.press(key);
    console.wait_for_text("[ Cancel  esc ]");
    console.wait_until_readable();
    console.press(&format!("\x15\x1b[200~{text}\x1b[201~"));
    console.wait_for_text(&format!("{text}▏"));
}

#[test]
fn keys_are_found_copied_moved_exported_and_restored() {
    let agent = DevAgent::start("");
    for (key, value) in [("app/db/host?flags=7", "10.0.0.5"), ("app/name", "shop"), ("taken/name", "theirs")] {
        agent.put(&format!("kv/{key}"), value);
    }
    let console = agent.console();
    console.press("8");
    console.wait_for_text("▸app/");
    fill(&console, "C", "taken");
    console.wait_for_text("taken/name exists already");
    console.press("\x1b");
    console.wait_until_gone("[ Cancel  esc ]");
    assert_eq!([agent.value("taken/name"), agent.value("taken/db/host")], [Some("theirs".into()), None]);
    fill(&console, "O", "app.json");
    confirm(&console, "[ Save  enter ]", "\r");
    close_after(&console, "keys saved in app.json: 2");
    let saved: Value =
        serde_json::from_slice(&std::fs::read(agent.directory.path().join("app.json")).expect("the file"))
            .expect("JSON");
    assert_eq!(saved[0], json!({"key": "app/db/host", "flags": 7, "value": "MTAuMC4wLjU="}));
    fill(&console, "V", "web");
    console.wait_for_text("+ web/name");
    console.press("\t\t");
    confirm(&console, "[ Move  y ]", "y");
    close_after(&console, "keys created: 2, changed: 0, deleted: 2");
    assert_eq!([agent.value("app/name"), agent.value("web/name")], [None, Some("shop".into())]);

    console.press("/host\r");
    console.wait_for_text("▸web/db/host");
    command(&console, "db/ho", "goto /web/db/host");
    console.wait_for_text("10.0.0.5");
    console.press("X");
    confirm(&console, "[ Delete  y ]", "y");
    close_after(&console, "changed: 0, deleted: 1");
    assert_eq!(agent.value("web/db/host"), None);
    console.press("U");
    confirm(&console, "[ Undo  y ]", "y");
    close_after(&console, "keys created: 1");
    assert_eq!(agent.value("web/db/host").as_deref(), Some("10.0.0.5"));
    assert_eq!(agent.get("kv/web/db/host").expect("the key")[0]["Flags"], 7);
}

#[test]
fn marked_instances_are_deregistered_each_at_its_place() {
    let agent = DevAgent::start("");
    agent.put("agent/service/register", r#"{"Name": "api", "ID": "here"}"#);
    agent.put(
        "catalog/register",
        r#"{"Node": "far", "Address": "127.0.0.1", "Service": {"Service": "api", "ID": "there"}}"#,
    );
    let console = agent.console();
    console.press("4");
    console.wait_for_text("Instances of api  2");
    for key in ["\t", "m", "m", "X"] {
        console.wait_until_readable();
        console.press(key);
    }
    console.wait_for_text("there on far: in the catalog");
    confirm(&console, "type  2  to confirm", "2");
    confirm(&console, "[ Deregister  enter ]", "\r");
    close_after(&console, "one/here: deregistered at its agent");
    assert_eq!(agent.get("agent/services"), Some(json!({})));
    assert_eq!(agent.get("catalog/node/far").expect("the node")["Services"], json!({}));
}

#[test]
fn a_snapshot_is_verified_and_the_gossip_key_replaced() {
    let agent = DevAgent::start("");
    let console = agent.console();
    command(&console, "snapshot", "snapshot");
    confirm(&console, "[ Save  enter ]", "\r");
    close_after(&console, "saved and verified snapshot-");
    let file =
        std::fs::read_dir(agent.directory.path()).expect("the directory").next().expect("a file").expect("its entry");
    assert_eq!(file.metadata().expect("its mode").permissions().mode() & 0o777, 0o600);

    command(&console, "rotate-key", "rotate-key");
    for prompt in ["[ Begin  y ]", "Next: all members encrypt", "Last: remove the other keys"] {
        confirm(&console, prompt, "y");
    }
    close_after(&console, "the new key is the only one");
    let pools = agent.get("operator/keyring").expect("the keyring");
    let keys = pools[0]["Keys"].as_object().expect("keys");
    assert!(keys.len() == 1 && !keys.contains_key(GOSSIP_KEY), "{pools}");
}

#[test]
fn a_session_shows_its_locks_and_is_ended() {
    let agent = DevAgent::start("");
    let session = agent.put("session/create", r#"{"Name": "cron"}"#);
    agent.put(&format!("kv/jobs/leader?acquire={}", session["ID"].as_str().expect("an ID")), "");
    let console = agent.console();
    console.press("0");
    console.wait_for_text("▸cron");
    console.wait_for_text("global-management");
    console.press("\r");
    console.wait_for_text("holds         jobs/leader");
    console.press("\x1b");
    console.wait_until_gone("holds ");
    console.press("X");
    console.wait_for_text("jobs/leader");
    confirm(&console, "type  cron  to confirm", "\x1b[200~cron\x1b[201~");
    confirm(&console, "[ End  enter ]", "\r");
    close_after(&console, "the session has ended");
    assert_eq!(agent.get("session/list"), Some(json!([])));
}
