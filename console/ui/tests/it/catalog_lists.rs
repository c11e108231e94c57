//! The lists that the palette opens, and sidecars.

use console_fixture as fixture;
use console_ui::messages::polled::Polled;
use console_ui::subjects::catalog::config_entries::CONFIG_ENTRIES;
use console_ui::subjects::catalog::intentions::INTENTIONS;
use serde_json::json;

use crate::links::shows;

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
        scenario.type_text(&format!(":{}", kind.name()));
        scenario.press("enter");
        scenario.polled(600_000, fixture::listed(kind, &rows));
        shows(&mut scenario, &texts);
        assert_eq!(scenario.model.cluster.catalog_watch.lists, [kind.id]);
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
