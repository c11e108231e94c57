//! Every page against the rules of axe-core, in both colour schemes. `QUORATE_AXE` is the path of its `axe.min.js`.

use serde_json::{Value, json};

use super::browser::Browser;
use super::cluster::{GuideCluster, page};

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
    "dc1/kv/?filter=b",
    "dc1/history",
    "dc1/history?view=deleted",
    "dc1/history?key=h/k",
    "dc1/history?key=a/b",
    "dc1/sessions",
    "dc1/datacenters?service=web",
    "dc1/locks",
    "dc1/elections",
    "dc1/events",
    "dc1/join",
    "dc1/nowhere",
];
/// The page that is checked while it shows the diff of an edit.
const REVIEW: &str = "dc1/kv/h/k/edit";

#[test]
#[ignore = "needs a browser and axe-core"]
fn pages_pass_the_rules_of_accessibility() {
    let axe = std::env::var_os("QUORATE_AXE").and_then(|path| std::fs::read_to_string(path).ok());
    let axe = axe.expect("QUORATE_AXE is the path of axe.min.js");
    let browser = Browser::start("en");
    let cluster = GuideCluster::started();
    let server = &cluster.servers[0];
    let check = json!({ "Name": "up", "TTL": "600s", "Status": "critical" });
    let service = json!({ "Name": "web", "Tags": ["v1"], "Check": check });
    assert_eq!(server.put("/v1/agent/service/register", &service.to_string()).status, 200);
    let session = super::sessions::create(server, "job");
    server.put(&format!("/v1/kv/a/b?acquire={session}"), "1");
    super::history::enable(server, "h/");
    server.put("/v1/kv/h/k", "[1]");
    let index = server.get("/v1/kv/h/k").json()[0]["ModifyIndex"].take();
    let writes = json!([{ "KV": { "Verb": "set", "Key": "h/gone" } }, { "KV": { "Verb": "delete", "Key": "h/gone" } }]);
    assert_eq!(server.put("/v1/txn", &writes.to_string()).status, 200);
    server.put("/v1/kv/h/k", "[2]");
    let more = [
        format!("dc1/sessions/{session}"),
        format!("dc1/sessions/{session}/end"),
        format!("dc1/restore?key=h/k&to-index={index}"),
        format!("dc1/restore?prefix=h/&to-index={index}"),
        REVIEW.to_owned(),
    ];
    let paths: Vec<&str> = PAGES.iter().copied().chain(more.iter().map(String::as_str)).collect();
    let mut found = Vec::new();
    for scheme in ["light", "dark"] {
        browser.emulate(1280, 900, scheme);
        for path in &paths {
            browser.open(&page(server, path));
            browser.wait_for("QUORUM OK");
            if *path == REVIEW {
                browser.fill("#value", "[");
                browser.click("main button");
                browser.wait_for("it was valid JSON");
            }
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
