//! Every page against the rules of axe-core, in both colour schemes. `QUORATE_AXE` is the path of its `axe.min.js`.

use serde_json::{Value, json};

use super::browser::Browser;
use super::cluster::{Cluster, page};

/// Every kind of page and dialog.
const PAGES: &[&str] = &[
    "",
    "dc1/nodes",
    "dc1/nodes/srv-2",
    "dc1/nodes/srv-2/leave",
    "dc1/nodes/srv-2/transfer",
    "dc1/nodes/srv-1/maintenance",
    "dc1/services",
    "dc1/services/web",
    "dc1/kv/",
    "dc1/kv/create",
    "dc1/kv/a/b/edit",
    "dc1/kv/a/b/delete",
    "dc1/sessions",
    "dc1/datacenters?service=web",
    "dc1/locks",
    "dc1/elections",
    "dc1/events",
    "dc1/join",
    "dc1/nowhere",
];

#[test]
#[ignore = "needs a browser and axe-core"]
fn pages_pass_the_rules_of_accessibility() {
    let axe = std::env::var_os("QUORATE_AXE").and_then(|path| std::fs::read_to_string(path).ok());
    let axe = axe.expect("QUORATE_AXE is the path of axe.min.js");
    let browser = Browser::start("en");
    let cluster = Cluster::started();
    let server = &cluster.servers[0];
    let check = json!({ "Name": "up", "TTL": "600s", "Status": "critical" });
    let service = json!({ "Name": "web", "Tags": ["v1"], "Check": check });
    assert_eq!(server.put("/v1/agent/service/register", &service.to_string()).status, 200);
    let session = super::sessions::create(server, "job");
    server.put(&format!("/v1/kv/a/b?acquire={session}"), "1");
    let of_session = [format!("dc1/sessions/{session}"), format!("dc1/sessions/{session}/end")];
    let paths: Vec<&str> = PAGES.iter().copied().chain(of_session.iter().map(String::as_str)).collect();
    let mut found = Vec::new();
    for scheme in ["light", "dark"] {
        browser.emulate(1280, 900, scheme);
        for path in &paths {
            browser.open(&page(server, path));
            browser.wait_for("QUORUM OK");
            browser.run(&axe);
            let result = browser.run_async("axe.run().then((result) => done(result.violations))");
            for violation in result.as_array().expect("a list") {
                let nodes: Vec<&Value> = violation["nodes"].as_array().into_iter().flatten().take(3).collect();
                let html = nodes.iter().map(|node| format!("  {}: {}", node["html"], node["failureSummary"]));
                found.push(format!("{scheme} /{path}: {}\n{}", violation["help"], html.collect::<Vec<_>>().join("\n")));
            }
        }
    }
    assert!(found.is_empty(), "{}", found.join("\n"));
}
