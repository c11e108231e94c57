//! Whole jobs with the keyboard alone, while live refreshes come between the keys.

use std::cell::Cell;

use serde_json::{Value, json};

use super::access_control::{MASTER, start};
use super::browser::Browser;
use super::cluster::page;
use super::proxy::send;
use crate::support::{Agent, eventually, scratch};

// WebDriver's codes of keys.
const TAB: &str = "\u{e004}";
const ENTER: &str = "\u{e007}";
const ESCAPE: &str = "\u{e00c}";
const END: &str = "\u{e010}";
/// More than any of these pages has links and fields.
const TABS_MAX: usize = 40;

/// Returns the label or the text of the focused element, and whether the user sees that it has the focus.
const FOCUS: &str = "
    const it = document.activeElement;
    const box = it.getBoundingClientRect();
    const isInView = box.right > 0 && box.bottom > 0 && box.top < innerHeight;
    const name = it === document.body ? '' : (it.labels?.[0] ?? it).innerText.trim();
    return { name, isShown: isInView && getComputedStyle(it).outlineStyle !== 'none' };";

struct User {
    browser: Browser,
    agent: Agent,
    warnings: Cell<usize>,
}

#[test]
#[ignore = "needs a browser"]
fn a_key_is_edited_and_a_node_drained_with_the_keyboard_alone() {
    let dir = scratch();
    let user = User { browser: Browser::start("en"), agent: start(&dir), warnings: Cell::new(0) };
    let browser = &user.browser;
    user.manage("PUT /v1/kv/app/limit", "10");
    browser.open(&page(&user.agent, "dc1/nodes"));
    user.tab_to("Sign in");
    user.press_for(ENTER, "SecretID");
    user.tab_to("Token");
    browser.press(MASTER);
    user.press_for(ENTER, "QUORUM OK");

    user.press_for("4", "New key");
    browser.press("/lim");
    user.keeps_the_focus_on("Filter");
    browser.press("it");
    eventually("one row", || browser.text(), |text| text.contains("app/limit") && !text.contains("secret/"));
    browser.press(ESCAPE);
    browser.press("j");
    // A new row comes above the one that has the focus.
    user.manage("PUT /v1/kv/a-limit", "1");
    browser.wait_for("a-limit");
    user.keeps_the_focus_on("app/limit");

    user.press_for(ENTER, "Review the change");
    user.tab_to("Value");
    browser.press(&format!("{END}2"));
    user.keeps_the_focus_on("Value");
    // These are shortcuts outside a field.
    browser.press("4jD");
    user.tab_to("Review the change");
    user.press_for(ENTER, "+ 1024jD");
    user.tab_to("Write");
    user.keeps_the_focus_on("Write");
    user.press_for(ENTER, "app/limit was written");
    assert_eq!(user.manage("GET /v1/kv/app/limit?raw", ""), "1024jD");

    user.press_for("2", "ADDRESS");
    browser.press("G");
    user.keeps_the_focus_on("one");
    user.press_for(ENTER, "Checks of the node");
    user.press_for("M", "Reason");
    user.tab_to("Reason");
    browser.press("new ");
    user.keeps_the_focus_on("Reason");
    browser.press("disk");
    browser.press(TAB);
    match user.focus()["name"].as_str() {
        Some(name) if name.starts_with("To confirm") => browser.press("one"),
        Some(name) if name.starts_with("Yes") => browser.press(" "),
        _ => {}
    }
    user.tab_to("Enable");
    user.press_for(ENTER, "in maintenance: new disk");
    assert!(user.manage("GET /v1/agent/checks", "").contains("new disk"));
}

impl User {
    /// Sends a request as somebody else.
    #[track_caller]
    fn manage(&self, line: &str, body: &str) -> String {
        let answer = send(&self.agent, line, &format!("X-Consul-Token: {MASTER}\r\n"), body);
        assert_eq!(answer.status, 200, "{line}: {answer:?}");
        answer.body
    }

    fn focus(&self) -> Value {
        self.browser.run(FOCUS)
    }

    /// Presses a key, and waits until a page with this text has loaded.
    #[track_caller]
    fn press_for(&self, key: &str, text: &str) {
        self.browser.press(key);
        self.browser.wait_for(text);
        eventually("the page's script", || self.browser.run("return document.readyState"), |it| it == "complete");
    }

    /// Each stop on the way must be visible.
    #[track_caller]
    fn tab_to(&self, name: &str) {
        let mut stops = vec![self.focus()["name"].take()];
        while stops.last().is_some_and(|last| last != name) {
            self.browser.press(TAB);
            let mut focus = self.focus();
            assert!(focus["isShown"] == true && stops.len() < TABS_MAX, "no way to {name}: {focus} after {stops:?}");
            stops.push(focus["name"].take());
        }
    }

    /// Causes a refresh, by one more warning in the header.
    #[track_caller]
    fn keeps_the_focus_on(&self, name: &str) {
        self.warnings.update(|count| count + 1);
        let count = self.warnings.get();
        let check = json!({ "Name": format!("disk-{count}"), "TTL": "1h", "Status": "warning" });
        self.manage("PUT /v1/agent/check/register", &check.to_string());
        self.browser.wait_for(&format!("▲ {count} check"));
        assert_eq!(self.focus(), json!({ "name": name, "isShown": true }));
    }
}
