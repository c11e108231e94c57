//! The pages of a federation, on a server and on a client.

use std::collections::BTreeSet;

use rustix::process::Signal;
use serde_json::json;

use super::live::write;
use super::markup::{all_between, between};
use crate::support::single_server::{client, server};
use crate::support::{Agent, eventually, scratch, simulate, throughout};

/// The class of the mark of `dc2`, and its text.
fn second(agent: &Agent, query: &str) -> (String, String) {
    let page = agent.get(&format!("/ui/dc1/datacenters{query}")).body;
    let row = between(&page, "<dt>dc2</dt>", "</dd>");
    (between(row, "class=\"mark ", "\"").to_owned(), row.to_owned())
}

#[test]
fn a_datacenter_has_the_colour_of_its_worst_part_and_no_event_links_to_nowhere() {
    simulate!();
    let dirs = [scratch(), scratch(), scratch()];
    let here = server(dirs[0].path(), &["-ui"]);
    let client = client(dirs[1].path(), &here, &["-ui"]);
    let mut there = server(dirs[2].path(), &["-datacenter=dc2", &format!("-retry-join-wan={}", here.address)]);
    let expect = |query: &str, mark: &str, text: &str| {
        for agent in [&here, &client] {
            eventually(text, || second(agent, query), |seen| seen.0 == mark && seen.1.contains(text));
        }
    };
    expect("?service=web", "quiet", "0 of 0 instances pass");
    for (status, mark, text) in
        [("critical", "failed", "0 of 1"), ("warning", "warning", "0 of 1"), ("passing", "good", "1 of 1")]
    {
        let check = json!({ "Name": "up", "ServiceID": "web", "Status": status });
        let instance = json!({ "Node": "n", "Address": "10.9.0.1", "Service": { "Service": "web" }, "Check": check });
        write(&there, "", "catalog/register", &instance);
        expect("?service=web", mark, text);
    }

    let pages =
        ["", "dc1/events", "dc1/events?kind=member", "dc1/elections"].map(|it| here.get(&format!("/ui/{it}")).body);
    assert!(pages[1].contains("one.dc2"), "{}", pages[1]);
    let links: BTreeSet<&str> = pages.iter().flat_map(|page| all_between(page, "href=\"/ui/", "\"")).collect();
    for link in links.into_iter().filter(|link| link.starts_with("dc1/")) {
        assert_eq!(here.get(&format!("/ui/{link}")).status, 200, "{link}");
    }

    there.stop(Signal::KILL);
    // The errors differ before and after gossip has noticed the failure.
    for agent in [&client, &here] {
        let is_dead = |seen: &(String, String)| seen.0 == "warning" && !seen.1.contains("leader");
        throughout(std::time::Duration::from_secs(60), "a dead datacenter", || second(agent, ""), is_dead);
    }
}
