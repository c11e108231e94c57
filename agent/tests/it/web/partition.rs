//! The pages on both sides of a partition.

use std::sync::Arc;
use std::time::Duration;

use crate::support::web::{Page, Tabs, Visitor};
use crate::support::{Cluster, Lan, eventually, simulate, throughout, within};

const OVERVIEW: &str = "/ui/";
const NODES: &str = "/ui/dc1/nodes";
const KEYS: &str = "/ui/dc1/kv/";
const URLS: [&str; 4] = [OVERVIEW, NODES, KEYS, "/ui/dc1/elections"];
/// The most time from the cut until the pages of both sides show it.
const DETECTION: Duration = Duration::from_secs(20);

#[test]
fn the_pages_of_a_leader_that_is_cut_off_say_what_it_can_know() {
    simulate!();
    cut_off(|leader| leader);
}

#[test]
fn the_pages_of_a_follower_that_is_cut_off_say_what_it_can_know() {
    simulate!();
    cut_off(|leader| (leader + 1) % 3);
}

fn cut_off(choose: fn(usize) -> usize) {
    let lan = Lan::new(3);
    let cluster = Cluster::launch_on_with(&lan, &["-ui"]);
    cluster.wait_for_voters(0, 3);
    let alone = choose(cluster.leader(None));
    let others = [(alone + 1) % 3, (alone + 2) % 3];
    let name = format!("n{alone}");
    let far = &cluster.servers[others[0]];
    assert_eq!(far.put("/v1/kv/limit", "100").status, 200);
    let user = Visitor::at(&cluster.servers[alone].http());
    let minority = Tabs::open(&user, &URLS);
    let majority = Tabs::open(&Visitor::at(&far.http()), &URLS);
    let is_whole = |page: &Page| page.verdict().contains("QUORUM OK 3 of 3") && !page.verdict().contains("member");
    for tabs in [&minority, &majority] {
        eventually("three voters", || tabs.page(KEYS), |page| is_whole(page) && page.row("limit").is_some());
    }
    let review = user.submit(&user.open("/ui/dc1/kv/limit/edit"), &[("value", "typed alone")], "Review the change");

    lan.part(&[alone], &others);
    let leader = format!("★ n{} leads", cluster.leader(Some(alone)));
    // One server cannot tell whether the others have failed or have a leader.
    let is_modest = |page: &Page| {
        let verdict = page.verdict();
        verdict.contains("LEADER ?") && !verdict.contains('★') && !verdict.contains("2 members")
    };
    let is_informed = |page: &Page| {
        let verdict = page.verdict();
        verdict.contains("QUORUM OK") && verdict.contains(&leader) && !verdict.contains("3 of 3")
    };
    let pages = || URLS.map(|url| (minority.page(url), majority.page(url)));
    let is_true =
        |pages: &[(Arc<Page>, Arc<Page>); 4]| pages.iter().all(|(one, other)| is_modest(one) && is_informed(other));
    within(DETECTION, "the partition on all pages", pages, is_true);
    assert_eq!(far.put("/v1/kv/news", "1").status, 200);
    eventually("the majority's key", || majority.page(KEYS), |page| page.row("news").is_some());

    let answer = user.submit(&review, &[], "Write");
    assert!(!answer.text().contains("limit was written"), "{answer:?}");
    assert_eq!(answer.field("value").as_deref(), Some("typed alone"), "{answer:?}");
    let is_called_unwritten = answer.text().contains("Nothing was");
    drain_without_a_quorum(&user, &name);
    throughout(DETECTION, "the partition on all pages", pages, is_true);
    assert!(minority.page(KEYS).row("limit").is_some(), "{:?}", minority.page(KEYS));

    lan.heal();
    for tabs in [&minority, &majority] {
        within(DETECTION * 6, "three voters", || tabs.page(KEYS), |page| is_whole(page) && page.row("news").is_some());
        let row = || tabs.page(NODES).row(&name).unwrap_or_default();
        eventually("the maintenance", row, |row| row.contains("new disk"));
        let differences = || URLS.map(|url| tabs.difference(url));
        eventually("pages as after a reload", differences, |found| found.iter().all(Option::is_none));
    }
    if is_called_unwritten {
        assert_eq!(far.get("/v1/kv/limit?raw").body, "100");
    }
}

/// The agent accepts maintenance, but the servers keep giving out its node.
fn drain_without_a_quorum(user: &Visitor, node: &str) {
    let url = format!("/ui/dc1/nodes/{node}");
    let dialog = user.follow(&user.open(&url), "Maintenance");
    let mut typed = vec![("reason", "new disk")];
    typed.extend(dialog.text().contains("To confirm, type").then_some(("confirm", node)));
    let answer = user.submit(&dialog, &typed, "Enable");
    assert!(!answer.text().contains("done") && answer.document.first(".notice .good").is_none(), "{answer:?}");
    let page = user.open(&url);
    assert!(page.text().contains("new disk"), "{page:?}");
    let dialog = user.follow(&page, "Maintenance");
    assert!(dialog.has_button("Disable"), "{dialog:?}");
}
