//! The pages of a server and a client in one of two datacenters.

use std::collections::BTreeSet;
use std::time::Duration;

use rustix::process::Signal;
use serde_json::json;

use crate::support::single_server::{client, server};
use crate::support::web::{Tabs, Visitor};
use crate::support::{Agent, eventually, scratch, simulate, within};

const DATACENTERS: &str = "/ui/dc1/datacenters?service=web";
const SERVICES: &str = "/ui/dc1/services";

#[test]
fn pages_follow_another_datacenter_and_never_take_it_for_their_own() {
    simulate!();
    let dirs = [scratch(), scratch(), scratch()];
    let near = server(dirs[0].path(), &["-ui"]);
    let near_client = client(dirs[1].path(), &near, &["-ui"]);
    let join = format!("-retry-join-wan={}", near.address);
    let mut far = server(dirs[2].path(), &["-ui", "-datacenter=dc2", "-node=far", &join]);
    register(&near, "web", "passing");
    register(&far, "web", "passing");
    register(&far, "abroad", "passing");
    let users = [&near, &near_client].map(|agent| Visitor::at(&agent.http()));
    let browsers = users.each_ref().map(|user| Tabs::open(user, &[DATACENTERS, SERVICES]));
    let await_line = |datacenter: &str, is_expected: &dyn Fn(&str) -> bool| {
        for tabs in &browsers {
            let line = || tabs.page(DATACENTERS).fact(datacenter).map(|it| it.text()).unwrap_or_default();
            eventually(datacenter, line, |line| is_expected(line));
        }
    };
    let is_well = |line: &str| line.starts_with('●') && line.contains("1 of 1 instances pass");
    await_line("dc2", &is_well);

    register(&far, "web", "critical");
    await_line("dc2", &|line| line.starts_with('✖') && line.contains("0 of 1 instances pass"));
    register(&far, "web", "warning");
    await_line("dc2", &|line| line.starts_with('▲') && line.contains("0 of 1 instances pass"));
    await_line("dc1", &is_well);
    for (user, tabs) in users.iter().zip(&browsers) {
        let services = tabs.page(SERVICES);
        assert!(services.row("web").is_some_and(|row| row.contains("● passing")), "{services:?}");
        assert!(services.row("abroad").is_none() && !services.verdict().contains("check"), "{services:?}");
        let foreign = user.open("/ui/dc2/services");
        assert!(foreign.status == 404 && foreign.text().contains("belongs to dc1"), "{foreign:?}");
    }
    let user = Visitor::at(&far.http());
    user.submit(&user.follow(&user.open("/ui/dc2/kv/"), "New key"), &[("name", "k"), ("value", "v")], "Write");
    assert_eq!([&near, &far].map(|agent| agent.get("/v1/kv/k").status), [404, 200]);

    register(&far, "web", "passing");
    await_line("dc2", &is_well);
    far.stop(Signal::KILL);
    await_line("dc2", &|line| !line.is_empty() && !line.starts_with('●') && !line.contains("instances pass"));
    await_line("dc1", &is_well);
    let events = || users[0].open("/ui/dc1/events?filter=far");
    within(Duration::from_secs(300), "the failure in the WAN pool", events, |page| page.text().contains("failed"));
    for (user, tabs) in users.iter().zip(&browsers) {
        let verdict = tabs.page(SERVICES).verdict();
        assert!(verdict.contains("QUORUM OK") && !verdict.contains("member"), "{verdict}");
        let pages = ["/ui/", "/ui/dc1/events", DATACENTERS].map(|url| user.open(url));
        let links: BTreeSet<String> = pages.iter().flat_map(|page| page.links()).collect();
        links.iter().for_each(|link| assert_eq!(user.open(link).status, 200, "{link}"));
    }

    far.restart();
    register(&far, "web", "passing");
    await_line("dc2", &is_well);
}

fn register(agent: &Agent, name: &str, status: &str) {
    let check = json!({ "Name": "up", "ServiceID": name, "Status": status });
    let body = json!({ "Node": "box", "Address": "127.9.0.1", "Service": { "Service": name }, "Check": check });
    eventually("a registration", || agent.put("/v1/catalog/register", &body.to_string()), |it| it.status == 200);
}
