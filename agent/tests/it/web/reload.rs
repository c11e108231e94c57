//! In a real browser, each open page has the document of a reloaded one after each step of a drawn history.

use rand::SeedableRng;
use rand::rngs::SmallRng;
use rand::seq::SliceRandom;
use serde_json::json;

use super::access_control::{MASTER, sign_in, start};
use super::browser::Browser;
use super::cluster::page;
use super::proxy::send;
use crate::support::web::{Element, Visitor, difference};
use crate::support::{eventually, scratch};

const SESSION: &str = "{session}";
const PAGES: [&str; 15] = [
    "",
    "nodes",
    "nodes/box",
    "nodes/one/maintenance",
    "services",
    "services/web",
    "kv/app/",
    "kv/app/a/edit",
    "history",
    "sessions",
    "locks",
    "elections",
    "events",
    "acls/policies",
    "datacenters?service=web",
];
/// The requests of one step.
const BATCH: usize = 4;

#[test]
#[ignore = "needs a browser"]
fn open_pages_have_the_document_of_a_reload() {
    let browser = Browser::start("en");
    let dir = scratch();
    let agent = start(&dir);
    let manage = |line: &str, body: &str| {
        let answer = send(&agent, line, &format!("X-Consul-Token: {MASTER}\r\n"), body);
        assert_eq!(answer.status, 200, "{line}: {answer:?}");
        answer
    };
    for (line, body) in [register("box", "web", "passing"), register("box", "db", "critical")] {
        manage(&line, &body);
    }
    manage("PUT /v1/kv-history/app/", "{}");
    let session =
        manage("PUT /v1/session/create", r#"{"Name": "cron", "Node": "box", "Checks": [], "NodeChecks": []}"#).json();
    let session = session["ID"].as_str().expect("an ID");
    browser.open(&page(&agent, "dc1/sign-in"));
    sign_in(&browser, MASTER);
    browser.wait_for("QUORUM OK");
    let tabs = PAGES.map(|path| {
        let tab = browser.new_tab();
        browser.switch_to(&tab);
        browser.open(&page(&agent, &format!("dc1/{path}")));
        tab
    });

    let reloader = Visitor::at(&agent.http()).with_token(MASTER);
    for seed in agent_simulator::seeds(1) {
        for step in history(seed).chunks(BATCH) {
            step.iter().for_each(|(line, body)| drop(manage(&line.replace(SESSION, session), body)));
            for (tab, path) in tabs.iter().zip(PAGES) {
                browser.switch_to(tab);
                let compare = || {
                    let reloaded = reloader.open(&format!("/ui/dc1/{path}"));
                    let open = browser.run("return document.documentElement.outerHTML");
                    difference(&Element::parse(open.as_str().expect("a text")), &reloaded.document)
                };
                eventually(&format!("SIM_SEED={seed}: {path:?} after {step:?}"), compare, Option::is_none);
            }
        }
    }
}

/// Requests that add, change, reorder and remove rows. Each works in any order.
fn history(seed: u64) -> Vec<(String, String)> {
    let request = |line: &str, body: &str| (line.to_owned(), body.to_owned());
    let mut requests = vec![
        register("box", "web", "critical"),
        register("box", "db", "passing"),
        register("another box", "web", "warning"),
        register("another box", "cache", "critical"),
        request("PUT /v1/catalog/deregister", r#"{"Node": "box", "ServiceID": "db"}"#),
        request("PUT /v1/agent/maintenance?enable=true&reason=kernel", ""),
        request("PUT /v1/kv/app/a", "longer"),
        request("PUT /v1/kv/app/0/new", "1"),
        request("DELETE /v1/kv/app/a", ""),
        request(&format!("PUT /v1/kv/app/a?acquire={SESSION}"), "held"),
        request("PUT /v1/session/create", r#"{"Name": "backup", "Node": "box", "Checks": [], "NodeChecks": []}"#),
        request("PUT /v1/acl/policy", &json!({ "Name": format!("drawn-{seed}") }).to_string()),
    ];
    requests.shuffle(&mut SmallRng::seed_from_u64(seed));
    requests
}

/// The output has several lines, which a page folds away while the check passes.
fn register(node: &str, service: &str, status: &str) -> (String, String) {
    let output = format!("{status}\nsecond line");
    let check = json!({ "CheckID": service, "Name": "up", "ServiceID": service, "Status": status, "Output": output });
    let body = json!({ "Node": node, "Address": "127.9.0.1", "Service": { "Service": service }, "Check": check });
    ("PUT /v1/catalog/register".to_owned(), body.to_string())
}
