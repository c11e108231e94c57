//! Gossip pools of real processes on loopback addresses. No special permissions are needed.

use rustix::process::Signal;

use crate::support::pool::{PoolOf, SOON};
use crate::support::{own_address, simulate, within};

#[test]
fn one_address_is_enough_to_know_everybody() {
    simulate!();
    let pool = PoolOf::strangers(4, &[], &[]);
    for place in 0..4 {
        assert_eq!(pool.seen_by(place).len(), 1, "strangers know themselves");
    }
    // Each agent joins one other, and no two join the same one.
    for place in 1..4 {
        pool.join(place, place - 1);
    }
    pool.all_see(&[]);
}

#[test]
fn a_killed_agent_has_failed_and_comes_back() {
    simulate!();
    let mut pool = PoolOf::joined(4, &[], &[]);
    pool.at(3).stop(Signal::KILL);
    pool.all_see(&[(3, "failed")]);
    pool.at(3).start_again();
    pool.join(3, 0);
    pool.all_see(&[]);
    pool.at(3).stop(Signal::KILL);
    pool.all_see(&[(3, "failed")]);
    // As in Consul, a member's name stays reserved for its old address until the member has been dead for a while.
    pool.at(3).start_again_at(own_address());
    pool.join(3, 0);
    let there = pool.at(3).address.clone();
    for place in 0..3 {
        let what = format!("n{} sees n4 at {there}", place + 1);
        within(SOON * 2, &what, || pool.seen_by(place), |seen| seen["n4"] == ("alive", there.clone()));
    }
}

#[test]
fn a_paused_agent_has_failed_and_is_alive_when_it_goes_on() {
    simulate!();
    let mut pool = PoolOf::joined(4, &[], &[]);
    pool.at(1).signal(Signal::STOP);
    pool.all_see(&[(1, "failed")]);
    pool.at(1).signal(Signal::CONT);
    pool.all_see(&[]);
}

#[test]
fn one_that_leaves_has_left_and_may_come_back_from_anywhere() {
    simulate!();
    let mut pool = PoolOf::joined(4, &[], &[]);
    assert_eq!(pool.at(2).stop(Signal::INT).code, Some(0));
    pool.all_see(&[(2, "left")]);
    pool.at(2).start_again_at(own_address());
    pool.join(2, 1);
    pool.all_see(&[]);
    assert_eq!(pool.at(2).put("/v1/agent/leave", "").status, 200);
    assert_eq!(pool.at(2).ended().code, Some(0));
    pool.all_see(&[(2, "left")]);
    // SIGTERM stops a server without a leave, so it fails.
    assert_eq!(pool.at(0).stop(Signal::TERM).code, Some(1));
    pool.all_see(&[(0, "failed"), (2, "left")]);
}

/// The pool has 50 agents with `SLOW_TESTS=1`, and otherwise 20, since two cores cannot start more beside other tests.
#[test]
fn many_agents_are_one_pool() {
    simulate!();
    let count = if std::env::var_os("SLOW_TESTS").is_some() { 50 } else { 20 };
    let mut pool = PoolOf::strangers(count, &[], &["-log-level=warn"]);
    for place in 1..count {
        pool.join(place, 0);
    }
    pool.all_see(&[]);
    pool.at(count - 1).stop(Signal::KILL);
    pool.at(count - 2).stop(Signal::INT);
    pool.all_see(&[(count - 1, "failed"), (count - 2, "left")]);
}
