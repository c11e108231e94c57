//! The lists that the palette opens, filled by a real agent.

use console_ui::messages::Screen;
use console_ui::model::kind::ObjectKind;
use serde_json::json;

use crate::dev_agent::DevAgent;

#[test]
fn a_real_agent_fills_the_lists_and_returns_the_json_of_a_row() {
    let agent = DevAgent::start("");
    for (node, version) in [("ghost-1", "1"), ("ghost-2", "2")] {
        let service = json!({"Service": "web", "Tags": ["blue"], "Meta": {"version": version}});
        agent.put("catalog/register", &json!({"Node": node, "Address": "192.0.2.1", "Service": service}).to_string());
    }
    for verb in ObjectKind::all().filter(|kind| matches!(kind.screen, Screen::List(_))).filter_map(|kind| kind.verb) {
        let (code, text) = agent.run(&[verb.name, "--json"]);
        assert!(code == Some(0) && text.contains('['), "{}: {text}", verb.name);
    }
    let console = agent.console();
    console.press(":all-instances");
    console.wait_for_text("▸ all-instances");
    console.press("\r");
    console.wait_for_text("All instances 3");
    console.press("/tag=blue meta=version=2");
    console.wait_for_text("1 of 3");
    console.press("\r");
    console.wait_until_gone("enter apply");
    console.press("I");
    console.wait_for_text("\"Node\": \"ghost-2\"");
}
