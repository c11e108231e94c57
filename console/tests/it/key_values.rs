//! The Keys screen with a real editor.

use crate::dev_agent::{DevAgent, TOKEN};
use crate::pseudo_terminal::Launch;

#[test]
fn key_is_created_with_an_editor_in_the_demo() {
    let directory = tempfile::tempdir().expect("a directory");
    // This editor prints its prompt only when it has the terminal to itself. Anything typed before the prompt would be
    // lost.
    let editor = "sh -c 'printf value:; read -r line; printf \"%s\\n\" \"$line\" > \"$1\"' editor";
    let environment = [("VISUAL", editor)];
    let launch = Launch { arguments: &["demo"], environment: &environment, star_width: 1, directory: directory.path() };
    let mut console = launch.run();
    console.wait_for_text("3 of 3 voters up");
    console.press("8");
    console.wait_for_text("readme");
    console.press("E");
    console.wait_for_text("New key");
    console.press("a");
    console.press("b");
    console.wait_for_text("ab");
    console.wait_until_readable();
    console.press("\r");
    console.wait_until("the editor", |screen| !screen.alternate_screen());
    console.wait_for_text("value:");
    console.press("first value\r");
    console.wait_for_text("+ first value");
    console.wait_until_readable();
    console.press("\r");
    console.wait_for_text("written");
    console.press("\x1b");
    console.wait_for_text("11 bytes");
    console.press("q");
    assert_eq!(console.wait_for_exit(), 0);
}

#[test]
fn an_editor_that_returns_at_once_is_told_to_wait() {
    let agent = DevAgent::start("");
    agent.put("kv/motd", "hello");
    let environment = &[("CONSUL_HTTP_TOKEN", TOKEN), ("VISUAL", "/bin/true")];
    let directory = agent.directory.path();
    let console = Launch { arguments: &["--addr", &agent.address], environment, star_width: 1, directory }.run();
    console.wait_for_text("voter");
    console.press("8");
    console.wait_for_text("hello");
    console.press("e");
    console.wait_for_text("add --wait to VISUAL");
}
