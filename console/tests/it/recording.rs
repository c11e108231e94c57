//! `console record` at a real agent.

#[path = "../../recording/tests/it/segments.rs"]
mod segments;

use self::segments::content;
use crate::dev_agent::{DevAgent, TOKEN};
use crate::pseudo_terminal::{Launch, eventually};

#[test]
fn the_recorder_keeps_the_fields_of_checks_that_no_screen_shows() {
    let agent = DevAgent::start("");
    let directory = tempfile::tempdir().expect("a directory");
    agent.put("catalog/register", r#"{"Node":"db","Address":"10.0.0.9","Check":{"Name":"disk","Notes":"ask Ada"}}"#);
    let arguments = &["record", "--addr", &agent.address, "--recording", "."];
    let environment = &[("CONSUL_HTTP_TOKEN", TOKEN)];
    let _recorder = Launch { arguments, environment, star_width: 0, directory: directory.path() }.run();
    let has_notes = |line: &str| line.contains(r#""polled":{"Checks":["#) && line.contains(r#""Notes":"ask Ada""#);
    eventually("the check is recorded", || content(directory.path()).lines().any(has_notes));
}
