//! Every change that pages offer, with its dialog, and what no other site can do.

use std::time::Duration;

use serde_json::json;

use super::browser::Browser;
use super::cluster::{GuideCluster, page};
use crate::support::{Agent, eventually, http_request_with, scratch, simulate};

#[test]
#[ignore = "needs a browser"]
fn keys_are_created_changed_and_deleted() {
    let browser = Browser::start("en");
    let dir = scratch();
    let data = dir.path().join("data");
    let agent = Agent::start(
        dir.path(),
        &["-ui", "-server", "-bootstrap", "-node=one", &format!("-data-dir={}", data.display())],
    );
    agent.wait_for_leader();
    browser.open(&page(&agent, "dc1/kv/"));
    browser.follow("New key");
    browser.fill("#name", "a/b c");
    browser.fill("#value", "one\ntwo\n");
    browser.double_click("main button");
    browser.wait_for("a/b c was written");
    let value = || agent.get("/v1/kv/a/b%20c?raw").body;
    assert_eq!(value(), "one\ntwo\n");
    browser.follow("a/");
    browser.follow("b c");
    assert_eq!(browser.value("#value").as_deref(), Some("one\ntwo\n"));

    // Somebody else writes the key while the form is open. The typed text stays.
    browser.fill("#value", "mine");
    agent.put("/v1/kv/a/b%20c", "theirs");
    browser.click("main button");
    browser.wait_for("somebody else has changed this meanwhile");
    assert!(browser.text().contains("theirs"), "{}", browser.text());
    assert_eq!(
        (value().as_str(), browser.run("return document.querySelector('textarea').value")),
        ("theirs", "mine".into())
    );
    browser.click("main button");
    browser.wait_for("a/b c was written");
    assert_eq!(value(), "mine");

    browser.follow("Delete");
    browser.click("input[name=confirm]");
    browser.click("main button");
    browser.wait_for("a/b c was deleted");
    assert_eq!(agent.get("/v1/kv/a/b%20c").status, 404);
    // Deleting a large folder requires typing its name.
    for number in 10..21 {
        agent.put(&format!("/v1/kv/x/{number}/a"), "");
    }
    browser.open(&page(&agent, "dc1/kv/x/"));
    browser.follow("Delete folder");
    browser.fill("#confirm", "y");
    browser.click("main button");
    browser.wait_for("Nothing was changed");
    // The message about the refusal must stay when a live update refreshes the page.
    let check = json!({ "Name": "disk", "TTL": "600s", "Status": "critical" });
    assert_eq!(agent.put("/v1/agent/check/register", &check.to_string()).status, 200);
    eventually("the check", || agent.get("/v1/health/state/critical").body, |body| body.contains("disk"));
    agent.put("/v1/kv/x/4", "");
    browser.wait_for("1 check");
    assert!(browser.text().contains("Nothing was changed"), "{}", browser.text());
    browser.fill("#confirm", "x");
    browser.click("main button");
    browser.wait_for("keys to delete: 12");
    assert_eq!(agent.get("/v1/kv/x/4").status, 200, "a key that came later is not deleted unseen");
    browser.fill("#confirm", "x");
    browser.click("main button");
    browser.wait_for("x/ was deleted");
    assert_eq!(agent.get("/v1/kv/?keys").json(), json!([]));
}

#[test]
#[ignore = "needs a browser"]
fn members_join_are_forced_out_and_leave() {
    let browser = Browser::start("en");
    let cluster = GuideCluster::started();
    let server = &cluster.servers[0];
    let dir = scratch();
    let data = format!("-data-dir={}", dir.path().join("data").display());
    let alone = Agent::start(dir.path(), &["-ui", "-node=web-1", &data]);
    browser.open(&page(&alone, "dc1/nodes"));
    browser.press("J");
    // Nothing listens on port 1.
    browser.fill("#address", &format!("127.0.0.1:1 {}", server.address));
    browser.click("main button");
    browser.wait_for(&format!("joined through {}; 127.0.0.1:1: ", server.address));
    browser.wait_for("srv-3");

    // Leave and maintenance act on the node's own agent, so the pages of others link to it.
    browser.open(&page(server, "dc1/nodes/web-1"));
    browser.follow("Maintenance");
    browser.wait_for("Only web-1's own agent can do this");
    browser.follow(&alone.http());
    browser.fill("#reason", "a <new> disk");
    browser.click("main button");
    browser.wait_for("Maintenance: done");
    browser.wait_for("a <new> disk");

    let (mut failed, _dir) = cluster.client("web-2");
    failed.signal(rustix::process::Signal::KILL);
    let _ = failed.ended();
    browser.open(&page(server, "dc1/nodes/web-2"));
    browser.wait_for("failed");
    browser.follow("Force-leave");
    browser.click("input[name=confirm]");
    browser.click("main button");
    browser.wait_for("Force-leave: done");
    browser.wait_for("left");

    browser.open(&page(&alone, "dc1/nodes/web-1/leave"));
    browser.click("input[name=confirm]");
    browser.click("main button");
    browser.wait_for("web-1 has left the cluster");
    let status = || server.get("/v1/agent/members").json().to_string();
    eventually("the leave", status, |members| {
        members.contains(r#""Name":"web-1""#) && members.contains(r#""Status":3"#)
    });
}

#[test]
#[ignore = "needs a browser"]
fn the_leadership_is_transferred_and_a_fatal_leave_asks_for_words() {
    let browser = Browser::start("en");
    let mut cluster = GuideCluster::started();
    let leader = cluster.leader();
    let next = (cluster.leader() + 1) % 3;
    browser.open(&page(&cluster.servers[leader], &format!("dc1/nodes/srv-{}", next + 1)));
    browser.follow("Transfer leadership");
    browser.wait_for("has all log entries");
    browser.click("main button");
    browser.wait_for("Transfer leadership: done");
    eventually("the new leader", || cluster.leader(), |leader| *leader == next);

    // Turn off the cleanup, or autopilot would soon remove the server that fails.
    let autopilot = json!({ "CleanupDeadServers": false }).to_string();
    assert_eq!(cluster.servers[next].put("/v1/operator/autopilot/configuration", &autopilot).status, 200);
    let other = (next + 1) % 3;
    cluster.servers[other].signal(rustix::process::Signal::KILL);
    let _ = cluster.servers[other].ended();
    browser.open(&page(&cluster.servers[next], &format!("dc1/nodes/srv-{}/leave", next + 1)));
    browser.wait_for("dc1 WOULD LOSE ITS QUORUM");
    browser.wait_for(&format!("safer first start srv-{} again", other + 1));
    browser.wait_for("it keeps its vote however long it is down");
    browser.fill("#confirm", &format!("srv-{}", next + 1));
    browser.click("main button");
    browser.wait_for("Nothing was changed");
    assert_eq!(cluster.leader(), next);
}

#[test]
fn only_forms_of_our_pages_change_something() {
    simulate!();
    let dir = scratch();
    let data = format!("-data-dir={}", dir.path().join("data").display());
    let agent = Agent::start(dir.path(), &["-ui", "-server", "-bootstrap", "-node=one", &data]);
    agent.wait_for_leader();
    let send = |headers: &str, body: &str| {
        let line = "POST /ui/dc1/kv/create";
        let limit = Duration::from_secs(60);
        http_request_with(&agent.http(), line, headers, body, limit).expect("an answer")
    };
    let form = agent.get("/ui/dc1/kv/create").body;
    let token = form.split("name=\"token\" value=\"").nth(1).and_then(|rest| rest.split('"').next()).expect("a token");
    let body = format!("token={token}&name=k&value=v");
    let foreign = send("Origin: http://evil.example\r\n", &body);
    assert_eq!(foreign.status, 403, "{foreign:?}");
    let foreign = send("Sec-Fetch-Site: cross-site\r\n", &body);
    assert_eq!(foreign.status, 403, "{foreign:?}");
    // A form from before a restart comes back with its text.
    let stale = send("", "token=00&name=k&value=typed");
    assert!(
        stale.status == 200 && stale.body.contains("Nothing was changed") && stale.body.contains("typed"),
        "{stale:?}"
    );
    assert_eq!(agent.get("/v1/kv/k").status, 404);
    assert_eq!(send("", &body).status, 303);
    assert_eq!(agent.get("/v1/kv/k?raw").body, "v");
}

#[test]
#[ignore = "needs a browser"]
fn pages_and_forms_work_without_the_script() {
    let browser = Browser::start("en");
    let cluster = GuideCluster::started();
    let server = &cluster.servers[2];
    browser.disable_scripts();
    browser.open(&page(server, ""));
    browser.follow("4 Keys");
    browser.follow("New key");
    browser.fill("#name", "k");
    browser.fill("#value", "v");
    browser.click("main button");
    eventually("the key", || server.get("/v1/kv/k?raw").body, |value| value == "v");
}
