//! The ages on the Overview, as a real server gives them.

use serde_json::json;

use crate::dev_agent::DevAgent;

#[test]
fn a_real_server_dates_a_check_that_failed_before_the_console_started() {
    let agent = DevAgent::start("");
    let check = json!({"Name": "disk", "Status": "critical", "Output": "97% full"});
    agent.put("catalog/register", &json!({"Node": "far", "Address": "192.0.2.1", "Check": check}).to_string());
    let console = agent.console();
    console.wait_for_text("97% full");
    console.press("4\t\t\r");
    console.wait_until("an exact age", |screen| {
        let text = screen.contents();
        text.contains("critical for ") && !text.contains("at least")
    });
}
