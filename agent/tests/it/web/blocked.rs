//! `block_endpoints` holds for the pages.

use serde_json::json;
use tempfile::TempDir;

use super::access_control::{MASTER, start_with};
use super::proxy::{hidden_fields, send};
use crate::support::{Agent, Answer, eventually, scratch, simulate};

const BLOCKED: &str = "blocks this with http_config.block_endpoints";

fn ask(agent: &Agent, line: &str, body: &str) -> Answer {
    send(agent, line, &format!("X-Consul-Token: {MASTER}\r\n"), body)
}

fn show(agent: &Agent, page: &str) -> Answer {
    ask(agent, &format!("GET /ui/dc1/{page}"), "")
}

fn start_blocking(dir: &TempDir, paths: &[&str]) -> Agent {
    start_with(dir, &["-hcl", &format!("http_config {{ block_endpoints = {paths:?} }}")])
}

#[test]
fn no_page_shows_or_changes_a_blocked_key() {
    simulate!();
    let dir = scratch();
    let agent = start_blocking(&dir, &["/v1/kv/app/hush", "/v1/kv/hush"]);
    let session = || ask(&agent, "PUT /v1/session/create", "");
    let session = eventually("a session", session, |answer| answer.status == 200).json();
    let session = session["ID"].as_str().expect("an ID");
    // A transaction is the one way to write these keys. The list of `app/` gets two pages.
    let open = (0..100).map(|number| format!("app/open-{number:03}"));
    for key in open.chain(["app/hush-1", "app/hush/2", "hush/3"].map(str::to_owned)) {
        let verb = if key.contains("hush") || key.ends_with("000") { "lock" } else { "set" };
        let write = json!([{ "KV": { "Verb": verb, "Key": key, "Session": session } }]);
        assert_eq!(ask(&agent, "PUT /v1/txn", &write.to_string()).status, 200);
    }

    let of_session = format!("sessions/{session}");
    let end = format!("{of_session}/end");
    for page in ["kv/app/", "kv/?filter=%21x", "locks", &of_session, &end, "nodes/one/leave", "events"] {
        let page = eventually(page, || show(&agent, page).body, |body| body.contains("open-000"));
        assert!(!page.contains("hush"), "{page}");
    }
    for (filter, is_found) in [("locks%3D4", true), ("hush", false), ("key~hush", false)] {
        assert_eq!(show(&agent, &format!("sessions?filter={filter}")).body.contains(session), is_found, "{filter}");
    }
    let first = show(&agent, "kv/app/").body;
    let second = show(&agent, "kv/app/?page=2").body;
    assert!(first.contains("open-098") && !first.contains("open-099"), "{first}");
    assert!(second.contains("open-099") && !second.contains("open-098"), "{second}");

    for page in [
        "kv/hush/",
        "kv/hush/3/edit",
        "kv/app/hush-1/delete",
        "kv/hush/delete-folder",
        "history",
        "history?key=hush/3",
        "history?prefix=app/&view=deleted",
        "restore?prefix=app/&to-index=1",
    ] {
        let answer = show(&agent, page);
        assert!(answer.status == 403 && answer.body.contains(BLOCKED), "{page}: {answer:?}");
    }
    assert_eq!(show(&agent, "history?key=app/a").status, 200);

    let form = hidden_fields(&show(&agent, "kv/app/delete-folder"));
    assert!(ask(&agent, "POST /ui/dc1/kv/app/delete-folder", &format!("{form}confirm=app")).body.contains(BLOCKED));
    assert!(ask(&agent, "POST /ui/dc1/kv/create", &format!("{form}name=hush/4&value=v")).body.contains("blocked"));
    assert_eq!(ask(&agent, "GET /v1/kv/app/a", "").status, 200);
}

#[test]
fn no_dialog_removes_a_server_while_the_quorum_is_hidden() {
    simulate!();
    let dir = scratch();
    let agent = start_blocking(&dir, &["/v1/operator"]);
    let answer = eventually("the node", || show(&agent, "nodes/one/leave"), |answer| answer.status != 404);
    assert!(answer.status == 403 && answer.body.contains(BLOCKED), "{answer:?}");
}

#[test]
fn a_blocked_endpoint_closes_its_pages_and_no_others() {
    simulate!();
    let cases = [
        ("/v1/acl/auth-methods", "acls/auth-methods"),
        ("/v1/acl/policies", "acls/policies"),
        ("/v1/acl/roles", "acls/roles"),
        ("/v1/acl/tokens", "acls/tokens"),
        ("/v1/acl/token/", "acls/tokens/00000000-0000-0000-0000-000000000002"),
        ("/v1/agent/events", "events"),
        ("/v1/catalog/datacenters", "datacenters"),
        ("/v1/catalog/node/one", "nodes/one"),
        ("/v1/catalog/nodes", "nodes"),
        ("/v1/catalog/services", "services"),
        ("/v1/health/service/consul", "services/consul"),
        ("/v1/kv-history/", "history"),
        ("/v1/session/list", "sessions"),
    ];
    // For any two cases, some agent blocks just one of them.
    for (bit, value) in (0..4).flat_map(|bit| [(bit, 0), (bit, 1)]) {
        let is_blocked = |at: usize| (at >> bit) & 1 == value;
        let paths: Vec<&str> = (0..cases.len()).filter(|at| is_blocked(*at)).map(|at| cases[at].0).collect();
        let dir = scratch();
        let agent = start_blocking(&dir, &paths);
        for (at, (_, page)) in cases.iter().enumerate() {
            let expected = if is_blocked(at) { 403 } else { 200 };
            eventually(&format!("{page} with {paths:?}"), || show(&agent, page).status, |status| *status == expected);
        }
    }
}
