//! Sessions and locks: who holds a key, why a lock was lost, and the end of a session.

use serde_json::json;

use super::browser::Browser;
use super::cluster::page;
use crate::support::{Agent, eventually, scratch};

/// Creates a session and returns its ID.
#[track_caller]
pub(super) fn create(agent: &Agent, name: &str) -> String {
    let create = || agent.put("/v1/session/create", &json!({ "Name": name, "TTL": "600s" }).to_string());
    // The leader registers its own node a moment after its election.
    let created = eventually("a session", create, |created| created.status == 200);
    created.json()["ID"].as_str().expect("an ID").to_owned()
}

#[test]
#[ignore = "needs a browser"]
fn the_holder_of_a_lock_is_shown_until_its_session_is_ended() {
    let browser = Browser::start("en");
    let dir = scratch();
    let data = format!("-data-dir={}", dir.path().join("data").display());
    let agent = Agent::start(dir.path(), &["-ui", "-server", "-bootstrap", "-node=one", &data]);
    agent.wait_for_leader();
    let job = create(&agent, "job");
    let _ = create(&agent, "idle");
    agent.put(&format!("/v1/kv/app/leader?acquire={job}"), "one");

    browser.open(&page(&agent, "dc1/sessions?filter=locks%3D1"));
    browser.wait_for("1 of 2");
    browser.follow("job");
    browser.wait_for("600s");
    browser.follow("app/leader");
    browser.wait_for("Locked by");
    browser.follow("one");
    browser.wait_for("idle");
    browser.open(&page(&agent, "dc1/locks"));
    browser.wait_for("app/leader");

    browser.follow("job");
    browser.press("X");
    browser.wait_for("its keys are released");
    browser.click("main button");
    // Without the typed confirmation, the form comes back and the session stays.
    assert!(agent.get(&format!("/v1/session/info/{job}")).body.contains("job"));
    browser.wait_for("the lock app/leader is released (held by job on one)");
    browser.fill("#confirm", "job");
    browser.click("main button");
    browser.wait_for("session ended: job");
    assert_eq!(agent.get(&format!("/v1/session/info/{job}")).json(), json!([]));
    browser.open(&page(&agent, "dc1/kv/app/leader/edit"));
    browser.wait_for("lost by job on one: ended by request; locked again after 15s at the earliest");
    browser.open(&page(&agent, &format!("dc1/sessions/{job}")));
    browser.wait_for("session ended: job");
    browser.open(&page(&agent, "dc1/events?kind=lock"));
    browser.wait_for("lock lost: app/leader by job");
}
