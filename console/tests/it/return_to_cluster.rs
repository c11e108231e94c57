//! A cluster that is opened again has its events, its actions and its undo.

use crate::dev_agent::{DevAgent, TOKEN};
use crate::pseudo_terminal::Launch;
use crate::tasks::{close_after, confirm};

#[test]
fn the_undo_stays_with_its_cluster() {
    let near = DevAgent::start("");
    let far = DevAgent::start("");
    near.put("kv/flag", "before");
    let context =
        |name, agent: &DevAgent| format!("[contexts.{name}]\naddresses = ['{}']\ntoken = '{TOKEN}'\n", agent.address);
    let directory = near.directory.path();
    std::fs::write(directory.join("console.toml"), context("near", &near) + &context("far", &far)).expect("write it");
    let arguments = &["--context", "near", "--config", "console.toml"];
    let console = Launch { arguments, environment: &[("VISUAL", "printf after >")], star_width: 1, directory }.run();
    let press_until = |keys: &str, text: &str| {
        console.press(keys);
        console.wait_for_text(text);
    };
    let open_keys = |name: &str| {
        press_until(&format!(":context {name}"), &format!("▸ context {name}"));
        press_until("\r", &format!("{name}: dc1"));
        console.wait_for_text("QUORUM OK");
        press_until("8", "[8 ");
    };
    console.wait_for_text("QUORUM OK");
    press_until("8", "before");
    console.press("e");
    confirm(&console, "[ Write  y ]", "\r");
    close_after(&console, "● write of flag: written");
    open_keys("far");
    press_until("U", "no key was changed here");
    open_keys("near");
    console.press("U");
    confirm(&console, "[ Undo  y ]", "y");
    close_after(&console, "changed: 1,");
    assert_eq!(near.value("flag").as_deref(), Some("before"));
}
