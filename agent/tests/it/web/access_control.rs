//! Signing in with a token, pages of access control, and what a token may not read.

use std::time::Duration;

use serde_json::json;
use tempfile::TempDir;

use super::browser::Browser;
use super::cluster::page;
use super::proxy::{hidden_fields, send};
use crate::support::{Agent, eventually, http_request_with, scratch, simulate};

pub(super) const MASTER: &str = "5f0c11a2-0000-0000-0000-000000000001";

/// A server that refuses everything without a token. It has the keys `app/a` and `secret/b`.
pub(super) fn start(dir: &TempDir) -> Agent {
    start_with(dir, &[])
}

pub(super) fn start_with(dir: &TempDir, flags: &[&str]) -> Agent {
    let config = json!({
        "acl": { "enabled": true, "default_policy": "deny", "tokens": { "master": MASTER, "agent": MASTER } },
        "bootstrap": true,
        "data_dir": dir.path().join("data"),
        "node_name": "one",
        "server": true,
        "ui": true,
    });
    let file = dir.path().join("config.json");
    std::fs::write(&file, config.to_string()).expect("written");
    let agent = Agent::start(dir.path(), &[&["-config-file", &*file.to_string_lossy()], flags].concat());
    let token = format!("X-Consul-Token: {MASTER}\r\n");
    for key in ["app/a", "secret/b"] {
        let line = format!("PUT /v1/kv/{key}");
        let put = || http_request_with(&agent.http(), &line, &token, "1", Duration::from_secs(60));
        eventually("the master token", || put().map(|answer| answer.status).ok(), |status| *status == Some(200));
    }
    agent
}

/// Signs in as a script would, and returns the `Cookie` header.
pub(super) fn cookie(agent: &Agent, secret: &str) -> String {
    let form = hidden_fields(&send(agent, "GET /ui/dc1/sign-in", "", ""));
    let answer = send(agent, "POST /ui/dc1/sign-in", "", &format!("{form}secret={secret}"));
    let (pair, _) = answer.header("set-cookie").and_then(|cookie| cookie.split_once(';')).expect("a cookie");
    format!("Cookie: {pair}\r\n")
}

#[test]
fn the_list_of_tokens_has_no_secret() {
    simulate!();
    let dir = scratch();
    let agent = start(&dir);
    let list = send(&agent, "GET /ui/dc1/acls/tokens", &cookie(&agent, MASTER), "").body;
    assert!(list.contains("Anonymous Token") && !list.contains(MASTER), "{list}");
}

pub(super) fn sign_in(browser: &Browser, secret: &str) {
    browser.fill("#secret", secret);
    browser.click("form:has(#secret) button");
}

#[test]
#[ignore = "needs a browser"]
fn a_token_decides_what_the_pages_show() {
    let browser = Browser::start("en");
    let dir = scratch();
    let agent = start(&dir);
    // Without a token the pages show no data, and do not present hidden data as empty.
    browser.open(&page(&agent, ""));
    browser.wait_for("This cluster uses ACLs, so this page needs a token.");
    browser.follow("4 Keys");
    browser.wait_for("New key");
    assert_eq!(browser.run("return document.querySelector('.empty').innerText"), "sign in to see what ACLs hide");
    browser.follow("Sign in");
    sign_in(&browser, "00000000-0000-0000-0000-00000000000f");
    browser.wait_for("Nobody knows this token");
    sign_in(&browser, MASTER);
    browser.wait_for("QUORUM OK");
    assert_eq!(browser.run("return document.cookie"), "", "scripts cannot read the token");
    browser.follow("4 Keys");
    browser.wait_for("secret/");

    let secret = create_token(&browser, &agent);
    browser.open(&page(&agent, "dc1/sign-in"));
    browser.click("button[name=sign-out]");
    browser.wait_for("Sign in");
    sign_in(&browser, &secret);
    browser.wait_for("your token may not read the state of the servers");
    browser.follow("4 Keys");
    browser.wait_for("app/");
    browser.wait_for("only what your token may read");
    assert!(!browser.text().contains("secret/"), "{}", browser.text());
    browser.open(&page(&agent, "dc1/kv/secret/b/edit"));
    browser.wait_for("Your token may not read this");
    browser.open(&page(&agent, "dc1/kv/app/a/edit"));
    browser.fill("#value", "changed");
    browser.click("main button");
    browser.wait_for("+ changed");
    browser.click("main button");
    browser.wait_for("Permission denied");
    browser.open(&page(&agent, "dc1/acls/tokens"));
    browser.wait_for("Your token may not read tokens, policies and roles");
}

/// Creates a policy and a token that has it, and returns the secret.
fn create_token(browser: &Browser, agent: &Agent) -> String {
    browser.follow("8 Access");
    browser.follow("Policies");
    browser.follow("Create");
    browser.fill("#name", "reader");
    browser.fill("#rules", "key_prefix \"app/\" { policy = \"maybe\" }");
    browser.click("main button");
    browser.wait_for("refused");
    browser.fill("#rules", "key_prefix \"app/\" { policy = \"read\" }");
    browser.click("main button");
    browser.wait_for("saved");
    browser.open(&page(agent, "dc1/acls/tokens/create"));
    browser.fill("#description", "for readers");
    browser.fill("#policies", "reader");
    browser.click("main button");
    browser.wait_for("saved");
    browser.click("main summary");
    let secret = browser.run("return document.querySelector('main details code').innerText");
    secret.as_str().expect("a secret").to_owned()
}
