//! The timeline of elections shows who led and followed, although no page was open at the time.

use std::thread::sleep;
use std::time::Duration;

use rustix::process::Signal;

use super::cluster::GuideCluster;
use crate::support::web::{Element, Visitor};
use crate::support::{Agent, Cluster, Lan, eventually, simulate};

/// The class and the left edge of each bar in the row with this label.
fn bars(agent: &Agent, label: &str) -> Vec<(String, u32)> {
    let page = Visitor::at(&agent.http()).open("/ui/dc1/elections");
    let shapes = page.document.all("svg").into_iter().flat_map(Element::elements);
    let row = shapes.skip_while(|shape| shape.text() != label).skip(1).take_while(|shape| shape.name == "rect");
    let bar = |rect: &Element| Some((rect.attribute("class")?.to_owned(), rect.attribute("x")?.parse().ok()?));
    row.map(|rect| bar(rect).expect("a class and an edge")).collect()
}

#[test]
fn a_leader_that_is_cut_off_does_not_draw_itself_as_leading() {
    simulate!();
    let lan = Lan::new(3);
    let cluster = Cluster::launch_on_with(&lan, &["-ui"]);
    cluster.wait_for_voters(0, 3);
    let old = cluster.leader(None);
    sleep(Duration::from_secs(60));
    lan.part(&[old], &[(old + 1) % 3, (old + 2) % 3]);
    sleep(Duration::from_secs(60));
    // The bars run from 130 to 998, and the cut is in the middle.
    let bars = bars(&cluster.servers[old], &format!("n{old}"));
    let end = bars.iter().skip_while(|(class, _)| class != "leader").nth(1);
    assert!(end.is_some_and(|(class, x)| class == "unknown" && (530..600).contains(x)), "{bars:?}");
}

#[test]
fn a_killed_leader_is_down_from_the_start_of_the_outage_and_so_is_a_server_that_has_left() {
    simulate!();
    let mut cluster = GuideCluster::started();
    cluster.servers[0].wait_for_voters(3);
    sleep(Duration::from_secs(10));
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
    sleep(Duration::from_secs(10));
    assert_eq!(cluster.servers[old].put("/v1/agent/leave", "").status, 200);
    expect(&cluster, &["good", "failed"]);
}
