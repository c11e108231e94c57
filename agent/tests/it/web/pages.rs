//! Every page shows the cluster, stays current, and escapes text that users supply.

use rustix::process::Signal;
use serde_json::json;

use super::browser::Browser;
use super::cluster::{GuideCluster, page};
use crate::support::{Agent, Stream, eventually, simulate};

/// Text that would run as a script or break out of an attribute.
const HOSTILE: &str = "<img src=x onerror=document.title='hacked'>\"'&amp;";

#[track_caller]
fn register(agent: &Agent, service: &serde_json::Value) {
    assert_eq!(agent.put("/v1/agent/service/register", &service.to_string()).status, 200, "{service}");
}

#[test]
#[ignore = "needs a browser"]
fn three_browsers_see_a_cluster_form_lose_its_leader_and_come_back() {
    let browsers = ["en", "en", "zh-CN"].map(Browser::start);
    let mut cluster = GuideCluster::planned();
    cluster.start_next();
    browsers[0].open(&page(&cluster.servers[0], ""));
    browsers[0].wait_for("NO LEADER");
    cluster.start_next();
    cluster.start_next();
    // The open page must update by itself, without a reload.
    browsers[0].wait_for("QUORUM OK");
    for (browser, server) in browsers.iter().zip(&cluster.servers).skip(1) {
        browser.open(&page(server, ""));
    }
    browsers[1].wait_for("QUORUM OK");
    browsers[2].wait_for("集群正常");

    let leader = cluster.leader();
    let others: Vec<usize> = (0..3).filter(|at| *at != leader).collect();
    cluster.servers[leader].signal(Signal::KILL);
    let _ = cluster.servers[leader].ended();
    eventually(
        "the banner",
        || browsers[leader].run("return document.getElementById('gone').hidden"),
        |it| *it == false,
    );
    browsers[others[0]].wait_for(&format!("srv-{}", others[0] + 1));
    eventually("another leader", || browsers[others[0]].text(), |text| text.contains("failed") && text.contains("★"));
    // Kill a second server, which leaves the last one without a quorum.
    cluster.servers[others[1]].signal(Signal::KILL);
    let _ = cluster.servers[others[1]].ended();
    // Several verdicts are right: the last server cannot rule out a leader among the other two, unless autopilot has
    // removed the server that was killed first.
    let verdict = || browsers[others[0]].run("return document.querySelector('.verdict strong').innerText").to_string();
    eventually("no leader", verdict, |it| ["LEADER ?", "NO LEADER", "NO QUORUM"].iter().any(|word| it.contains(word)));

    for at in [leader, others[1]] {
        cluster.servers[at].start_again();
    }
    for (at, browser) in browsers.iter().enumerate() {
        browser.wait_for(if at == 2 { "集群正常" } else { "QUORUM OK" });
        eventually("no banner", || browser.run("return document.getElementById('gone').hidden"), |it| *it == true);
    }
}

#[test]
#[ignore = "needs a browser"]
fn every_page_shows_text_of_anybody_as_text() {
    let browser = Browser::start("en");
    let cluster = GuideCluster::started();
    let server = &cluster.servers[0];
    let check = json!({ "Name": HOSTILE, "TTL": "600s", "Notes": HOSTILE });
    let meta = json!({ "note": HOSTILE });
    register(server, &json!({ "Name": HOSTILE, "ID": HOSTILE, "Tags": [HOSTILE], "Meta": meta, "Check": check }));
    let escaped = "%3Cb%3E/a%25b%3Fc%23d%27%22%C3%A9";
    server.put(&format!("/v1/kv/{escaped}"), HOSTILE);
    eventually("the service", || server.get("/v1/catalog/services").body, |body| body.contains("onerror"));
    let is_safe = |expected: &str| {
        browser.wait_for(expected);
        let found = browser.run("return [document.title, document.querySelectorAll('img, b').length]");
        assert!(!found[0].as_str().expect("a title").starts_with("hacked") && found[1] == 0, "{found}");
    };
    browser.open(&page(server, ""));
    is_safe("Needs attention");
    browser.follow("3 Services");
    is_safe(HOSTILE);
    browser.follow(HOSTILE);
    is_safe("critical");
    browser.follow("srv-1");
    is_safe(HOSTILE);
    browser.open(&page(server, "dc1/kv/"));
    browser.follow("<b>/");
    browser.follow("a%b?c#d'\"é");
    is_safe("<b> / a%b?c#d'\"é");
    assert_eq!(browser.run("return document.querySelector('textarea').value"), HOSTILE);
    let session = super::sessions::create(server, HOSTILE);
    server.put(&format!("/v1/kv/{escaped}?acquire={session}"), HOSTILE);
    browser.open(&page(server, "dc1/locks"));
    browser.follow(HOSTILE);
    is_safe("its keys are released");
    server.put(&format!("/v1/kv/{escaped}?release={session}"), HOSTILE);
    super::history::enable(server, "%3Cb%3E/");
    browser.open(&page(server, "dc1/kv/?filter=%23d"));
    is_safe("<b>/a%b");
    browser.click("tbody a");
    browser.fill("#value", "<b>");
    browser.click("main button");
    is_safe(&format!("- {HOSTILE}"));
    browser.follow("Delete");
    browser.click("input[name=confirm]");
    browser.click("main button.danger");
    browser.follow("Deleted keys");
    is_safe("STATE BEFORE");
    browser.follow("Restore");
    is_safe(&format!("+ {HOSTILE}"));
    browser.click("input[name=confirm]");
    browser.click("main button");
    is_safe("<b>/a%b?c#d'\"é: restored");
    browser.open(&page(server, "dc1/history"));
    browser.follow("Restore folder <b>/");
    is_safe("keys to delete: 1");
    browser.open(&page(server, "dc1/elections"));
    is_safe("CANDIDATE");
    browser.open(&page(server, "dc1/events"));
    is_safe("leads term");
    browser.open(&page(server, &format!("dc1/nodes?filter={escaped}")));
    is_safe("no nodes");
    browser.open(&page(server, &format!("dc1/nodes/{escaped}")));
    is_safe("Not found");
}

#[test]
#[ignore = "needs a browser"]
fn tabs_of_one_browser_share_a_stream_and_stay_current() {
    let browser = Browser::start("en");
    let cluster = GuideCluster::started();
    let server = &cluster.servers[0];
    let mut tabs = Vec::new();
    // A browser opens at most six connections to a host, so the seventh tab would not load if each held a stream.
    for _ in 0..10 {
        let tab = browser.new_tab();
        browser.switch_to(&tab);
        browser.open(&page(server, "dc1/services"));
        browser.wait_for("consul");
        tabs.push(tab);
    }
    register(server, &json!({ "Name": "late" }));
    for tab in &tabs {
        browser.switch_to(tab);
        browser.wait_for("late");
    }
}

#[test]
#[ignore = "needs a browser"]
fn links_filters_and_the_back_button_work() {
    let browser = Browser::start("en");
    let cluster = GuideCluster::started();
    let server = &cluster.servers[1];
    for (at, agent) in cluster.servers.iter().enumerate() {
        let status = if at == 2 { "critical" } else { "passing" };
        register(agent, &json!({ "Name": "web", "Check": { "Name": "up", "TTL": "600s", "Status": status } }));
    }
    let health = || server.get("/v1/health/state/critical").body;
    eventually("the check", health, |body| body.contains("service:web"));
    browser.open(&page(server, "dc1/services?filter=status%3Dcritical+meta.rack%3D3"));
    browser.wait_for("web");
    assert!(!browser.run("return document.querySelector('tbody').innerText").to_string().contains("consul"));
    browser.open(&page(server, "dc1/services?filter=status%3Dcritical+meta.rack%3D1"));
    browser.wait_for("no services");
    browser.open(&page(server, "dc1/nodes"));
    // Typing filters at once, and the address keeps the filter.
    browser.press("/");
    browser.press("srv-3");
    eventually(
        "the filter",
        || browser.run("return document.querySelector('tbody').innerText"),
        |rows| {
            let rows = rows.to_string();
            rows.contains("srv-3") && !rows.contains("srv-1")
        },
    );
    assert!(browser.address().ends_with("?filter=srv-3"), "{}", browser.address());
    browser.follow("srv-3");
    browser.wait_for("meta.rack");
    browser.back();
    browser.wait_for("Filter");
    assert!(browser.address().ends_with("?filter=srv-3"), "{}", browser.address());
    browser.press("3");
    browser.wait_for("TAGS");
}

#[test]
fn a_healthy_overview_raises_no_alarm() {
    simulate!();
    let cluster = GuideCluster::started();
    let overview = || cluster.servers[0].get("/ui/").body;
    let page = eventually("three healthy voters", overview, |page| page.contains("any 2 voters"));
    let panel = page.split("<section").find(|part| part.contains("If this node fails")).expect("the panel");
    assert!(["NO QUORUM", "mark failed", "mark warning"].iter().all(|part| !panel.contains(part)), "{panel}");
}

#[test]
fn a_deposed_leader_forgets_its_reports_of_replication() {
    simulate!();
    let cluster = GuideCluster::started();
    let old = cluster.leader();
    let server = &cluster.servers[old];
    eventually("a transfer", || server.post("/v1/operator/raft/transfer-leader").status, |status| *status == 200);
    // A request with `past` does not count as a reader of the stream, which would make the server import newer reports.
    let past = || server.get("/v1/agent/events?past=100&kind=raft").body;
    let own = format!(r#""Origin":{{"Node":"srv-{}""#, old + 1);
    let own_state = || past().lines().rfind(|line| line.contains(&own) && line.contains("Role")).map(str::to_owned);
    eventually("a follower", own_state, |state| state.as_ref().is_some_and(|it| it.contains("follower")));
    let (_, mut stream) = Stream::open(&server.http(), "/v1/agent/events?kind=replication", None).expect("a stream");
    let snapshot = stream.until(|event, _| event == "snapshot-end");
    assert!(snapshot.iter().all(|(.., data)| data["Origin"]["Node"] != format!("srv-{}", old + 1)), "{snapshot:?}");
}
