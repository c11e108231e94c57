//! The timeline of elections shows who led and followed, although no page was open at the time.

use rustix::process::Signal;

use super::cluster::GuideCluster;
use super::markup::{all_between, between};
use crate::support::{Agent, eventually, simulate};

/// The class and the left edge of each bar in the row with this label.
fn bars(agent: &Agent, label: &str) -> Vec<(String, String)> {
    let page = agent.get("/ui/dc1/elections").body;
    let row = between(&page, &format!(">{label}</text>"), "<text");
    let bar = |rect| (between(rect, "class=\"", "\"").to_owned(), between(rect, " x=\"", "\"").to_owned());
    all_between(row, "<rect", ">").into_iter().map(bar).collect()
}

#[test]
fn a_killed_leader_is_down_from_the_start_of_the_outage_and_so_is_a_server_that_has_left() {
    simulate!();
    let mut cluster = GuideCluster::started();
    cluster.servers[0].wait_for_voters(3);
    std::thread::sleep(std::time::Duration::from_secs(10));
    let old = cluster.leader();
    let name = format!("srv-{}", old + 1);
    let witness = (old + 1) % 3;
    let expect = |cluster: &GuideCluster, end: &[&str]| {
        let classes = || bars(&cluster.servers[witness], &name).into_iter().map(|bar| bar.0).collect::<Vec<_>>();
        eventually(&format!("{end:?}"), classes, |classes| classes.join(" ").ends_with(&end.join(" ")));
    };

    cluster.servers[old].stop(Signal::KILL);
    let outages = || bars(&cluster.servers[witness], "no writes");
    let outage = eventually("the outage", outages, |bars| !bars.is_empty()).pop();
    assert_eq!(bars(&cluster.servers[witness], &name).pop(), outage);
    expect(&cluster, &["leader", "failed"]);

    cluster.servers[old].start_again();
    expect(&cluster, &["leader", "failed", "good"]);
    cluster.servers[witness].wait_for_voters(3);
    assert_eq!(cluster.servers[old].put("/v1/agent/leave", "").status, 200);
    expect(&cluster, &["good", "failed"]);
}
