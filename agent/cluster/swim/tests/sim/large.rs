//! Pools of thousands of members; `SIM_MEMBERS` sets the size. One pool starts converged and shares the members'
//! records, since separate copies would number a hundred million. In another pool, no member knows any other at first.

use std::time::Duration;

use agent_swim::timing::Timing;
use rand::RngExt;
use shared_events::MemberStatus;

use super::chaos::{number, seeds};
use super::network::NodeId;
use super::world::World;

const SECOND: Duration = Duration::from_secs(1);
const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// `SIM_MEMBERS` or the default.
fn size(members: usize) -> usize {
    number("SIM_MEMBERS").map_or(members, |members| members as usize)
}

fn all_see(world: &World, of: NodeId, status: MemberStatus) -> bool {
    let mut others = (0..world.size()).filter(|id| *id != of && world.is_running(*id));
    others.all(|id| world.status(id, of) == Some(status))
}

/// Runs until all nodes list the status, and returns the time it took. Fails after `limit`.
#[track_caller]
fn seen_by_all(world: &mut World, of: NodeId, status: MemberStatus, limit: Duration) -> Duration {
    let began = world.now;
    let view = world.run_while_not(limit, POLL_INTERVAL, |world| all_see(world, of, status));
    assert_eq!(world.checker.violation, None);
    let missing = world.running().into_iter().filter(|id| world.status(*id, of) != Some(status)).count();
    assert!(view, "node-{of} is not {status:?} to {missing} of {} after {limit:?}", world.size());
    world.now.since(began)
}

/// Prints the cost of an idle pool. The time includes that of the simulation and its checks.
#[expect(clippy::disallowed_methods, clippy::print_stdout, reason = "the figure is real time, and is printed")]
fn print_cost_at_rest(world: &mut World) {
    const SECONDS: u32 = 5;
    let began = std::time::Instant::now();
    let bytes = world.bytes_sent;
    world.run(SECONDS * SECOND);
    let shares = SECONDS * world.size() as u32;
    let time = began.elapsed() / shares;
    let sent = (world.bytes_sent - bytes) / u64::from(shares);
    println!("at rest, for each member and second: {sent} bytes sent, {time:?} of CPU time");
}

#[test]
#[ignore = "slow"]
fn ten_thousand_members_converge() {
    let members = size(10_000);
    for seed in seeds(1) {
        let mut world = World::converged(members, members - 1, Timing::lan(), seed);
        world.run(SECOND);
        world.network.conditions.loss = 0.01;
        print_cost_at_rest(&mut world);
        world.kill(1);
        let failed = seen_by_all(&mut world, 1, MemberStatus::Failed, 60 * SECOND);
        world.leave(2);
        let left = seen_by_all(&mut world, 2, MemberStatus::Left, 60 * SECOND);
        let newcomer = members - 1;
        world.start(newcomer);
        world.join(newcomer, 0);
        let joined = seen_by_all(&mut world, newcomer, MemberStatus::Alive, 60 * SECOND);
        println!(
            "seed {seed}, {members} members: all saw a kill after {failed:?}, a leave after {left:?}, a join after \
             {joined:?}; {} steps, {} packets, {} bytes, {} checks; {} living members were suspected",
            world.steps,
            world.packets_sent,
            world.bytes_sent,
            world.checker.checks,
            world.checker.suspected.iter().filter(|name| !["node-1", "node-2"].contains(&name.as_str())).count()
        );
        assert!(world.has_converged(), "everybody lists exactly who runs");
        let wrong: Vec<_> = world.checker.failures.iter().filter(|(_, _, of)| of != "node-1").collect();
        assert!(wrong.is_empty(), "{wrong:?}");
    }
}

#[test]
fn simultaneous_joins_converge() {
    let members = size(100);
    for seed in seeds(1) {
        let mut world = World::new(members, Timing::lan(), seed);
        world.checker.reads_packets = false;
        let began = world.now;
        for id in 1..members {
            let to = world.rng().random_range(0..id);
            world.join(id, to);
            world.run(Duration::from_millis(5));
        }
        let agreed = world.run_while_not(120 * SECOND, POLL_INTERVAL, World::has_converged);
        assert_eq!(world.checker.violation, None);
        assert!(agreed, "{members} members do not agree after {:?}", world.now.since(began));
        assert_eq!(world.checker.failures, []);
        let took = world.now.since(began);
        println!("seed {seed}, {members} members from nothing: all agreed after {took:?}, {} steps", world.steps);
    }
}
