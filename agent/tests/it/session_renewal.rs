//! The renewal of a session at a leader that may have been deposed.

use rustix::process::Signal;
use serde_json::Value;

use crate::request_forwarding::servers_with;
use crate::support::{eventually, leader_among, scratch, simulate};

#[test]
fn a_leader_renews_no_session_on_its_lease_alone() {
    simulate!();
    let dir = scratch();
    // With this multiplier the leader's lease of 6 s outlasts the request.
    let servers = servers_with(dir.path(), &[r#"-hcl=performance { raft_multiplier = 10, rpc_hold_timeout = "1s" }"#]);
    let leader = &servers[leader_among(&servers, &servers[0])];
    let created =
        eventually("a session", || leader.put("/v1/session/create", r#"{"TTL": "1h"}"#), |it| it.status == 200);
    let session: Value = serde_json::from_str(&created.body).unwrap();
    let renew = || leader.put(&format!("/v1/session/renew/{}", session["ID"].as_str().unwrap()), "").status;
    eventually("a renewal", renew, |status| *status == 200);
    let followers = || servers.iter().filter(|server| server.address != leader.address);
    followers().for_each(|follower| follower.signal(Signal::STOP));
    // Wait until the followers are really paused, since a signal takes effect a moment later.
    eventually("silent followers", || leader.get("/v1/kv/none?consistent").status, |status| *status == 500);
    assert_eq!(renew(), 500);
    followers().for_each(|follower| follower.signal(Signal::CONT));
    eventually("a renewal", renew, |status| *status == 200);
}
