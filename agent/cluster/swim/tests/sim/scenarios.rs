//! Planned scenarios, each run from many seeds. `SIM_SEED` replays one, `SIM_RUNS` sets the number.

use std::time::Duration;

use agent_swim::timing::Timing;
use rand::RngExt;
use rand::seq::SliceRandom;
use shared_events::MemberStatus;

use super::chaos::seeds;
use super::network::{NetworkConditions, NodeId};
use super::schedule::views;
use super::world::World;

const SECOND: Duration = Duration::from_secs(1);
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// Runs the scenario from several seeds, and prints the one that fails.
#[track_caller]
fn run_seeds(name: &str, runs: u64, scenario: impl Fn(u64) + std::panic::RefUnwindSafe) {
    for seed in seeds(runs) {
        // The panic itself has printed its message.
        let outcome = std::panic::catch_unwind(|| scenario(seed));
        assert!(outcome.is_ok(), "story '{name}' failed: run it again with SIM_SEED={seed}");
    }
}

/// A pool in which each member joined a random earlier one.
fn converged_pool(members: usize, seed: u64) -> World {
    let mut world = World::new(members, Timing::lan(), seed);
    for id in 1..members {
        let to = world.rng().random_range(0..id);
        world.join(id, to);
        world.run(Duration::from_millis(50));
    }
    ensure_agreement(&mut world, 100 * SECOND);
    world
}

/// Liveness: after the faults have stopped, all running nodes agree.
#[track_caller]
fn ensure_agreement(world: &mut World, limit: Duration) {
    let agreed = world.run_while_not(limit, POLL_INTERVAL, World::has_converged);
    assert_eq!(world.checker.violation, None);
    assert!(agreed, "no agreement within {limit:?}: {}", views(world));
}

fn everyone_sees(world: &World, of: NodeId, status: MemberStatus) -> bool {
    world.running().into_iter().filter(|id| *id != of).all(|id| world.status(id, of) == Some(status))
}

#[test]
fn pool_of_one_has_no_deadline() {
    let world = World::new(1, Timing::lan(), 1);
    assert_eq!(world.swim(0).expect("it runs").next_deadline(), None);
}

#[test]
fn join_with_one_address_reaches_all_members() {
    run_seeds("join", 20, |seed| {
        let mut world = converged_pool(24, seed);
        world.start(0);
        world.join(0, 1);
        ensure_agreement(&mut world, 100 * SECOND);
    });
}

#[test]
fn without_faults_no_member_fails() {
    run_seeds("quiet", 10, |seed| {
        let mut world = converged_pool(16, seed);
        world.run(120 * SECOND);
        assert_eq!(world.checker.failures, []);
    });
}

#[test]
fn killed_member_fails_for_all_and_no_sooner_than_in_memberlist() {
    run_seeds("kill", 20, |seed| {
        let mut world = converged_pool(if seed % 2 == 0 { 3 } else { 16 }, seed);
        world.run(3 * SECOND);
        world.kill(2);
        // One probe interval and the shortest suspicion, less the time of a ping that is on its way.
        world.run(5 * SECOND - POLL_INTERVAL);
        assert_eq!(world.checker.failures, []);
        let view =
            world.run_while_not(10 * SECOND, POLL_INTERVAL, |world| everyone_sees(world, 2, MemberStatus::Failed));
        assert!(view, "{}", views(&world));
        world.start(2);
        world.join(2, 0);
        ensure_agreement(&mut world, 100 * SECOND);
    });
}

#[test]
fn faults_of_three_seconds_fail_no_member() {
    run_seeds("short faults", 60, |seed| {
        let size = 3 + (seed % 4) as usize;
        let mut world = converged_pool(size, seed);
        let others: Vec<NodeId> = (1..size).collect();
        for fault in ["restart", "pause", "silence", "no sending", "no receiving"] {
            let calm = world.rng().random_range(10_000..11_000);
            world.run(Duration::from_millis(calm));
            match fault {
                "restart" => world.kill(0),
                "pause" => world.pause(0),
                "no receiving" => world.network.cut(&others, &[0], false),
                _ => world.network.cut(&[0], &others, fault == "silence"),
            }
            world.run(3 * SECOND);
            world.network.heal();
            world.resume(0);
            if fault == "restart" {
                world.start(0);
                world.join(0, 1);
            }
            world.run(30 * SECOND);
            assert_eq!(world.checker.failures, [], "{fault}");
            ensure_agreement(&mut world, SECOND);
        }
    });
}

/// Pauses node 3 for 2 s, several times.
#[track_caller]
fn check_pauses_cause_no_failure(world: &mut World) {
    for _ in 0..5 {
        world.pause(3);
        world.run(2 * SECOND);
        world.resume(3);
        world.run(5 * SECOND);
    }
    assert_eq!(world.checker.failures, []);
    ensure_agreement(world, 60 * SECOND);
}

#[test]
fn member_whose_firewall_refuses_streams_survives_a_pause_and_fails_when_killed() {
    run_seeds("firewall", 10, |seed| {
        let mut world = World::new(4, Timing::lan(), seed);
        world.network.firewalled.insert(3);
        (1..4).for_each(|id| world.join(id, 0));
        ensure_agreement(&mut world, 100 * SECOND);
        check_pauses_cause_no_failure(&mut world);
        world.kill(3);
        let has_failed = |world: &World| everyone_sees(world, 3, MemberStatus::Failed);
        assert!(world.run_while_not(40 * SECOND, POLL_INTERVAL, has_failed), "{}", views(&world));
    });
}

#[test]
fn unreachable_host_fails_for_all() {
    run_seeds("vanish", 10, |seed| {
        let mut world = converged_pool(16, seed);
        let others: Vec<NodeId> = (0..16).filter(|id| *id != 5).collect();
        world.network.cut(&[5], &others, true);
        world.kill(5);
        let view =
            world.run_while_not(40 * SECOND, POLL_INTERVAL, |world| everyone_sees(world, 5, MemberStatus::Failed));
        assert!(view, "{}", views(&world));
    });
}

#[test]
fn leaving_member_is_left_and_never_failed_for_all() {
    run_seeds("leave", 20, |seed| {
        let mut world = converged_pool(16, seed);
        world.leave(5);
        let view = world.run_while_not(5 * SECOND, POLL_INTERVAL, |world| everyone_sees(world, 5, MemberStatus::Left));
        assert!(view, "{}", views(&world));
        world.run(30 * SECOND);
        assert_eq!(world.checker.failures, []);
        assert!(everyone_sees(&world, 5, MemberStatus::Left));
    });
}

#[test]
fn pool_reunites_after_a_partition() {
    run_seeds("partition", 10, |seed| {
        let mut world = converged_pool(12, seed);
        let mut ids: Vec<NodeId> = (0..12).collect();
        ids.shuffle(world.rng());
        let side = world.rng().random_range(1..=6);
        let both = world.rng().random_bool(0.7);
        let (some, others) = ids.split_at(side);
        world.network.cut(some, others, both);
        let span = world.rng().random_range(5..90);
        world.run(span * SECOND);
        world.network.heal();
        ensure_agreement(&mut world, 300 * SECOND);
    });
}

#[test]
fn lost_and_late_packets_cause_no_failure() {
    run_seeds("loss", 5, |seed| {
        let mut world = converged_pool(16, seed);
        world.network.conditions = NetworkConditions {
            loss: 0.05,
            repeated: 0.02,
            delay_min: Duration::from_millis(40),
            delay_max: Duration::from_millis(60),
            broken: 0.0,
        };
        world.run(300 * SECOND);
        assert_eq!(world.checker.failures, []);
        ensure_agreement(&mut world, 60 * SECOND);
    });
}

#[test]
fn all_agree_after_a_pause_and_resume() {
    run_seeds("pause", 10, |seed| {
        let mut world = converged_pool(12, seed);
        world.pause(3);
        let span = world.rng().random_range(1..60);
        world.run(span * SECOND);
        world.resume(3);
        ensure_agreement(&mut world, 120 * SECOND);
    });
}

#[test]
fn force_leave_of_a_failed_member_reaches_all() {
    run_seeds("force-leave", 10, |seed| {
        let mut world = converged_pool(8, seed);
        world.kill(3);
        world.run_while_not(30 * SECOND, POLL_INTERVAL, |world| everyone_sees(world, 3, MemberStatus::Failed));
        world.force_leave(0, "node-3", false);
        let view = world.run_while_not(40 * SECOND, POLL_INTERVAL, |world| everyone_sees(world, 3, MemberStatus::Left));
        assert!(view, "{}", views(&world));
        world.force_leave(1, "node-3", true);
        let is_pruned = |world: &World| world.running().into_iter().all(|id| world.status(id, 3).is_none());
        assert!(world.run_while_not(40 * SECOND, POLL_INTERVAL, is_pruned), "{}", views(&world));
    });
}

#[test]
fn member_that_is_pruned_right_after_its_crash_never_returns_as_failed() {
    run_seeds("prune at once", 100, |seed| {
        let mut world = World::converged(4, 4, Timing::wan(), seed);
        world.kill(3);
        world.prune_unresponsive(0, "node-3");
        let pause_ms = 1 << world.rng().random_range(0..15);
        world.run(Duration::from_millis(pause_ms));
        // A join is a push/pull, in which the peer may still report the member as alive.
        world.join(0, 1);
        world.run(300 * SECOND);
        assert_eq!(world.checker.violation, None);
        let is_gone = |id| matches!(world.status(id, 3), None | Some(MemberStatus::Left));
        assert!(world.running().into_iter().all(is_gone), "{}", views(&world));
    });
}

#[test]
fn pruned_member_can_join_again_at_once() {
    run_seeds("return after a prune", 40, |seed| {
        let mut world = converged_pool(4, seed);
        world.kill(3);
        world.prune_unresponsive(0, "node-3");
        let pause_ms = 1 << world.rng().random_range(0..15);
        world.run(Duration::from_millis(pause_ms));
        world.start(3);
        world.join(3, 1);
        ensure_agreement(&mut world, 10 * SECOND);
    });
}

#[test]
fn all_agree_after_a_restart_at_a_new_address() {
    run_seeds("move", 10, |seed| {
        let mut world = converged_pool(8, seed);
        world.kill(3);
        let span = world.rng().random_range(0..40);
        world.run(span * SECOND);
        world.move_host(3);
        world.start(3);
        world.join(3, 0);
        ensure_agreement(&mut world, 120 * SECOND);
    });
}

#[test]
fn broken_streams_only_delay_a_join() {
    run_seeds("broken streams", 10, |seed| {
        let mut world = converged_pool(8, seed);
        world.network.conditions.broken = 0.5;
        world.kill(3);
        world.start(3);
        for to in [0, 1, 2, 4, 5] {
            world.join(3, to);
            world.run(SECOND);
        }
        world.network.conditions.broken = 0.0;
        world.join(3, 0);
        ensure_agreement(&mut world, 120 * SECOND);
    });
}
