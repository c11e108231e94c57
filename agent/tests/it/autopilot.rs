//! Tests of the servers' health as agents other than the leader report it.

use rustix::process::Signal;

use crate::support::single_server::{ACL, ROOT, client, server_with_acls};
use crate::support::{eventually, scratch, simulate};

#[test]
fn a_follower_reports_the_health_with_and_without_a_leader() {
    simulate!();
    let dir = scratch();
    let other = scratch();
    let leader = server_with_acls(dir.path());
    let follower = client(other.path(), &leader, &["-server", ACL]);
    let metrics = || follower.get(&format!("/v1/agent/metrics?format=prometheus&{ROOT}")).body;
    eventually("a healthy cluster", metrics, |text| text.contains("autopilot_healthy 1\n"));
    leader.signal(Signal::KILL);
    eventually("an unhealthy cluster", metrics, |text| text.contains("autopilot_healthy 0\n"));
    let health = follower.get(&format!("/v1/operator/autopilot/health?stale&{ROOT}"));
    assert_eq!((health.status, health.json()["Servers"].as_array().map(Vec::len)), (429, Some(2)));
    assert_eq!(follower.get("/v1/operator/autopilot/state?stale").status, 403);
}
