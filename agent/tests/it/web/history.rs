//! The history of keys and restores from it, the search of keys, and the diff before a write.

use std::time::Duration;

use tempfile::TempDir;

use super::browser::Browser;
use super::cluster::page;
use crate::support::secured::{DEPLOYER, DEPLOYER_ACCESSOR, ROOT, Secured};
use crate::support::{Agent, Answer, eventually, http_request_with, scratch, simulate};

/// Turns the history on, which waits until the leader knows the versions of all servers.
pub(super) fn enable(agent: &Agent, prefix: &str) {
    eventually("the history", || agent.put(&format!("/v1/kv-history/{prefix}"), ""), |it| it.status == 200);
}

fn start(dir: &TempDir) -> Agent {
    let data = format!("-data-dir={}", dir.path().join("data").display());
    let agent = Agent::start(dir.path(), &["-ui", "-server", "-bootstrap", "-node=one", &data]);
    agent.wait_for_leader();
    enable(&agent, "app/");
    agent
}

fn send(agent: &Agent, token: &str, line: &str, body: &str) -> Answer {
    let header = format!("X-Consul-Token: {token}\r\n");
    http_request_with(&agent.http(), line, &header, body, Duration::from_secs(60)).expect("an answer")
}

/// The rest of the first attribute that follows `start`.
#[track_caller]
fn attribute(page: &Answer, start: &str) -> String {
    let (_, rest) = page.body.split_once(start).unwrap_or_else(|| panic!("no {start} in {page:?}"));
    rest.split('"').next().unwrap_or_default().replace("&amp;", "&")
}

/// Returns the named fields of the page's form, as the body of a request.
fn fields(page: &Answer, names: &[&str]) -> String {
    names.iter().map(|name| format!("{name}={}&", attribute(page, &format!("name=\"{name}\" value=\"")))).collect()
}

#[track_caller]
fn check(page: &Answer, status: u16, expected: &str) {
    assert!(page.status == status && page.body.contains(expected), "no {status} {expected:?} in {page:?}");
}

#[test]
#[ignore = "needs a browser"]
fn a_deleted_folder_is_found_and_restored_as_previewed() {
    let browser = Browser::start("en");
    let dir = scratch();
    let agent = start(&dir);
    // The page of all keys would restore this deletion from the trash, which only creates keys.
    check(&send(&agent, "", "DELETE /v1/kv-history/?trash", ""), 200, "");
    let confirm = || {
        browser.click("input[name=confirm]");
        browser.click("main button");
    };
    for (key, value) in [("db/url", "old"), ("db/url", "new"), ("port", "80")] {
        agent.put(&format!("/v1/kv/app/{key}"), value);
    }
    send(&agent, "", "DELETE /v1/kv/app/?recurse", "");
    browser.open(&page(&agent, "dc1/kv/"));
    browser.follow("Deleted keys");
    browser.wait_for("app/db/url");
    browser.follow("History");
    browser.wait_for("and 1 more");
    browser.follow("Restore folder app/");
    browser.wait_for("keys to create: 2");
    browser.click("input[name=confirm]");
    agent.put("/v1/kv/app/late", "");
    browser.click("main button");
    browser.wait_for("somebody else has changed this meanwhile");
    browser.wait_for("keys to delete: 1");
    assert_eq!(agent.get("/v1/kv/app/port").status, 404);
    confirm();
    browser.wait_for("app/: restored");
    assert_eq!(agent.get("/v1/kv/?keys").json(), serde_json::json!(["app/db/url", "app/port"]));

    browser.follow("app/db/url");
    browser.wait_for("+ old");
    browser.click("section:last-of-type a");
    browser.wait_for("keys to overwrite: 1");
    assert_eq!(browser.run("return document.querySelector('.diff').textContent"), "- new\n+ old\n");
    confirm();
    browser.wait_for("app/db/url: restored");
    assert_eq!(agent.get("/v1/kv/app/db/url?raw").body, "old");
}

#[test]
fn a_client_shows_and_restores_only_the_keys_of_the_token() {
    simulate!();
    let dir = scratch();
    let cluster = Secured::start(dir.path(), |_| "ui = true".to_owned());
    let root = |line: &str| send(&cluster.client, ROOT, line, "hush");
    let deployer = |line: &str, body: &str| send(&cluster.client, DEPLOYER, line, body);
    enable(&cluster.client, &format!("app/?token={ROOT}"));
    check(&root("PUT /v1/kv/app/private/hidden"), 200, "true");
    // A key may end in a slash, and is no folder then.
    deployer("PUT /v1/kv/app/shown/", "1");
    for path in ["history", "kv/?filter=app"] {
        let list = deployer(&format!("GET /ui/fra/{path}"), "");
        check(&list, 200, "app/shown/");
        assert!(!list.body.contains("private"), "{list:?}");
    }
    check(&deployer("GET /ui/fra/history?key=app/private/hidden", ""), 403, "Not allowed");
    check(&deployer("GET /ui/fra/restore?prefix=app/&to-index=1", ""), 403, "Not allowed");

    deployer("DELETE /v1/kv/app/shown/", "");
    deployer("PUT /v1/kv/app/shown/later", "2");
    let deleted = deployer("GET /ui/fra/history?view=deleted", "");
    check(&deleted, 200, DEPLOYER_ACCESSOR);
    let address = format!("/ui/fra/restore{}", attribute(&deleted, "/ui/fra/restore"));
    let dialog = deployer(&format!("GET {address}"), "");
    let post = format!("POST {address}");
    let confirmed = |names| fields(&dialog, names) + "confirm=yes";
    check(&deployer(&post, &fields(&dialog, &["token", "version", "cas"])), 200, "Nothing was changed");
    check(&deployer(&post, &confirmed(&["version", "cas"])), 200, "Nothing was changed");
    check(&deployer(&post, &confirmed(&["token", "version"])), 200, "invalid cas");
    check(&send(&cluster.client, "", &post, &confirmed(&["token", "version", "cas"])), 403, "Not signed in");
    assert_eq!(deployer("GET /v1/kv/app/shown/", "").status, 404);
    assert_eq!(deployer(&post, &confirmed(&["token", "version", "cas"])).status, 303);
    check(&deployer("GET /v1/kv/app/shown/?raw", ""), 200, "1");
    check(&deployer("GET /v1/kv/app/shown/later?raw", ""), 200, "2");
}

#[test]
fn a_deleted_folder_without_a_history_comes_back_from_the_trash() {
    simulate!();
    let dir = scratch();
    let cluster = Secured::start(dir.path(), |_| "ui = true".to_owned());
    let root = |line: &str, body: &str| send(&cluster.client, ROOT, line, body);
    root("PUT /v1/kv/app/db/url", "hush");
    root("PUT /v1/kv/app/db/user", "old");
    check(&root("GET /ui/fra/kv/app/db/delete-folder", ""), 200, "The trash keeps a deleted folder");
    check(&root("GET /ui/fra/kv/app/db/url/delete", ""), 200, "gone for good");
    send(&cluster.client, DEPLOYER, "DELETE /v1/kv/app/db/?recurse", "");
    root("PUT /v1/kv/app/db/user", "new");
    let hidden = send(&cluster.client, DEPLOYER, "GET /ui/fra/history?prefix=app/db/", "");
    check(&hidden, 200, "A token with acl:write");
    assert!(!hidden.body.contains("/ui/fra/restore"), "{hidden:?}");
    check(&root("GET /ui/fra/kv/app/db/url/edit", ""), 404, "history?key=app%2Fdb%2Furl");

    let link =
        |list: &str| format!("/ui/fra/restore{}", attribute(&root(&format!("GET {list}"), ""), "/ui/fra/restore"));
    check(&root(&format!("GET {}", link("/ui/fra/history?view=deleted")), ""), 200, "+ hush");
    let address = link("/ui/fra/history");
    assert!(address.contains("prefix=app%2Fdb%2F&"), "{address}");
    let dialog = root(&format!("GET {address}"), "");
    for text in ["From the trash", "keys to create: 1", "stay as they are: 1"] {
        check(&dialog, 200, text);
    }
    assert_eq!(
        root(&format!("POST {address}"), &(fields(&dialog, &["token", "version", "cas"]) + "confirm=yes")).status,
        303
    );
    check(&root("GET /v1/kv/app/db/url?raw", ""), 200, "hush");
    check(&root("GET /v1/kv/app/db/user?raw", ""), 200, "new");

    let deletion = "/ui/fra/kv/app/db/delete-folder";
    let confirmed = |dialog: &str, more: &[&str], word: &str| {
        let form = fields(&root(&format!("GET {dialog}"), ""), &[&["token", "version"], more].concat());
        root(&format!("POST {dialog}"), &format!("{form}confirm={word}"))
    };
    let deleted = confirmed(deletion, &[], "yes");
    let undo = link(deleted.header("location").expect("the next page"));
    assert_eq!(confirmed(&undo, &["cas"], "yes").status, 303);
    check(&root("GET /v1/kv/app/db/user?raw", ""), 200, "new");

    root("DELETE /v1/kv-history/?trash", "");
    check(&root("GET /ui/fra/kv/app/db/delete-folder", ""), 200, "gone for good");
}

#[test]
fn the_restore_of_a_key_that_no_path_can_name_points_to_its_folder() {
    simulate!();
    let dir = scratch();
    let agent = start(&dir);
    let before = agent.put("/v1/txn", r#"[{"KV":{"Verb":"set","Key":"app/b"}}]"#).json();
    let index = &before["Results"][0]["KV"]["ModifyIndex"];
    for key in ["app/a/../b", "app//b", "app/\u{1}"] {
        agent.put("/v1/txn", &serde_json::json!([{"KV": {"Verb": "set", "Key": key}}]).to_string());
        let address = format!("/ui/dc1/restore?key={}&to-index={index}", shared_go::url::query(key));
        let form = fields(&agent.get(&address), &["token", "version", "cas"]) + "confirm=yes";
        check(&send(&agent, "", &format!("POST {address}"), &form), 200, "choose a folder above");
    }
}

#[test]
fn pages_of_versions_skip_none_and_say_what_the_history_lacks() {
    simulate!();
    let dir = scratch();
    let agent = start(&dir);
    let get = |path: &str| agent.get(&format!("/ui/dc1/{path}"));
    for number in 0..25 {
        agent.put("/v1/kv/app/k", &format!("v{number}"));
    }
    let newest = get("history?key=app/k");
    let both = agent.get(&attribute(&newest, "rel=\"next\" href=\"")).body + &newest.body;
    for line in (0..24).flat_map(|number| [format!("- v{number}\n"), format!("+ v{number}\n")]) {
        assert_eq!(both.matches(&line).count(), 1, "{line}");
    }
    agent.put("/v1/kv-purge/app/k", "");
    agent.put("/v1/kv/other/k", "");
    check(&get("history?key=app/k"), 200, "this value was purged");
    check(&get("history?key=other/k"), 200, "agent kv history -enable other/");
    check(&get("kv/other/k/delete"), 200, "gone for good");
    check(&get("kv/app/delete-folder"), 200, "The history keeps");
    check(&get("kv/app/gone/edit"), 404, "history?key=app%2Fgone");
    check(&get("restore?prefix=app/&to-index=1"), 409, "reaches back only");
    check(&get("restore?key=&to-index=1"), 400, "parameter key");
    check(&get("history?view=x"), 400, "parameter view");
}

#[test]
fn the_filter_searches_all_levels_below_a_folder() {
    simulate!();
    let dir = scratch();
    let agent = start(&dir);
    let get = |query: &str| agent.get(&format!("/ui/dc1/kv/app/?{query}"));
    agent.put("/v1/kv/app/url?flags=7", "");
    agent.put("/v1/kv/app/db/port?flags=7", "");
    for number in 0..101 {
        agent.put(&format!("/v1/kv/app/db/url{number:03}"), "");
    }
    let rows = |query| get(query).body.matches("<tr data-key").count();
    assert_eq!(["", "filter=URL", "filter=url&page=2", "filter=app", "filter=flags!%3D7"].map(rows), [2, 100, 2, 0, 1]);
    check(&get("filter=url"), 200, "102 of 104");
    check(&get("filter=url&page=2"), 200, "/ui/dc1/kv/app/db/url099/edit");
}

#[test]
fn the_button_writes_only_a_reviewed_text_and_a_script_writes_at_once() {
    simulate!();
    let dir = scratch();
    let agent = start(&dir);
    let value = || agent.get("/v1/kv/k?raw").body;
    let post = |body: String| send(&agent, "", "POST /ui/dc1/kv/k/edit", &body);
    let press = |form: &Answer, text: &str| post(fields(form, &["token", "version", "reviewed"]) + "value=" + text);
    agent.put("/v1/kv/k", "[1]");
    let review = press(&agent.get("/ui/dc1/kv/k/edit"), "[2");
    check(&review, 200, "it was valid JSON");
    let review = press(&review, "[3");
    check(&review, 200, "+ [3");
    assert_eq!(value(), "[1]");
    agent.put("/v1/kv/k", "theirs");
    let conflict = press(&review, "[3");
    check(&conflict, 200, "- theirs");
    assert_eq!(press(&conflict, "[3").status, 303);
    assert_eq!(value(), "[3");

    assert_eq!(post(fields(&agent.get("/ui/dc1/kv/k/edit"), &["token", "version"]) + "value=4").status, 303);
    assert_eq!(value(), "4");
}
