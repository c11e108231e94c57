//! The lists that the palette opens, and sidecars.

use console_fixture as fixture;
use console_ui::kind::ObjectKind;
use console_ui::msg::Screen;
use console_ui::polled::Polled;
use console_ui::subjects::catalog::config_entries::CONFIG_ENTRIES;
use console_ui::subjects::catalog::intentions::INTENTIONS;
use serde_json::json;

use crate::dev_agent::DevAgent;
use crate::links::shows;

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

#[test]
fn intentions_and_config_entries_of_later_versions_are_listed() {
    let intentions = json!([
        {"SourceName": "web", "DestinationName": "api", "Permissions": [{"Action": "allow"}], "Precedence": 9},
        {"SourceName": "web", "SourcePeer": "east", "DestinationName": "api", "Action": "deny"},
    ]);
    let entries = json!([{"Kind": "mesh"}, {"Kind": "service-defaults", "Name": "web", "Protocol": "http"}]);
    for (kind, rows, texts) in [
        (&INTENTIONS, intentions, ["Intentions 2", "L7 rules", "peer:east/web"]),
        (&CONFIG_ENTRIES, entries, ["Config entries 2", "mesh", "service-defaults"]),
    ] {
        let mut scenario = fixture::catalog();
        scenario.type_text(&format!(":{}", kind.name));
        scenario.press("enter");
        scenario.polled(600_000, fixture::listed(kind, &rows));
        shows(&mut scenario, &texts);
        assert_eq!(scenario.model.cluster.catalog_watch.lists, [kind]);
    }
}

#[test]
fn a_sidecar_is_folded_unless_it_fails_or_is_searched() {
    let mut scenario = fixture::three();
    let names = ["api", "api-sidecar-proxy", "web", "web-sidecar-proxy", "lone-sidecar-proxy"];
    scenario.polled(61_000, Polled::Services(names.map(|name| (name.to_owned(), Vec::new())).into()));
    scenario.polled(61_000, Polled::Checks(vec![fixture::check("db-1", "c", "api-sidecar-proxy", "critical", "")]));
    scenario.press("4");
    let screen = shows(&mut scenario, &["PROXY", "Services 4 of 5", "api-sidecar", "lone-sidecar"]);
    assert!(!screen.contains("web-sidecar"), "{screen}");
    scenario.type_text("/web");
    shows(&mut scenario, &["web-sidecar"]);
}
