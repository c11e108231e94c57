//! Every page against the rules of axe-core, in both colour schemes. `QUORATE_AXE` is the path of its `axe.min.js`.

use serde_json::Value;

use super::browser::Browser;
use super::shop::{KEY, Shop};

#[test]
#[ignore = "needs a browser and axe-core"]
fn pages_pass_the_rules_of_accessibility() {
    let axe = std::env::var_os("QUORATE_AXE").and_then(|path| std::fs::read_to_string(path).ok());
    let axe = axe.expect("QUORATE_AXE is the path of axe.min.js");
    let browser = Browser::start("en");
    let shop = Shop::start();
    let paths = shop.pages();
    shop.sign_in(&browser);
    // This page is checked while it shows the diff of an edit.
    let review = format!("dc1/kv/{KEY}/edit");
    let mut found = Vec::new();
    for scheme in ["light", "dark"] {
        browser.emulate(1280, 900, scheme);
        for path in &paths {
            shop.open(&browser, path);
            browser.wait_for("QUORUM OK");
            if *path == review {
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
