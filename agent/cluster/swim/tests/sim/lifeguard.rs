//! The experiment of the Lifeguard paper (arXiv 1707.00788): the effect of slow members on the others, with and without
//! each part of Lifeguard.
//!
//! The test runs one small configuration. `SLOW_TESTS=1` runs all and prints the tables of the package's README.

use std::collections::BTreeSet;
use std::time::Duration;

use agent_swim::timing::Timing;
use rand::seq::SliceRandom;
use shared_time::Moment;

use super::chaos::number;
use super::network::NodeId;
use super::world::{World, name};

const SECOND: Duration = Duration::from_secs(1);
/// From the paper: members of the pool, length of a run, and the lengths of slow and normal periods.
const MEMBERS: usize = 128;
const SPAN: Duration = Duration::from_secs(120);
const SLOW: [usize; 4] = [1, 4, 8, 16];
const SLOW_FOR_MS: [u64; 3] = [2_048, 8_192, 32_768];
const NORMAL_FOR_MS: [u64; 2] = [64, 1_024];

const PARTS: [&str; 5] = ["SWIM", "LHA-Probe", "LHA-Suspicion", "Buddy System", "Lifeguard"];

/// From the paper: multiplier 5, and 6 for the maximum timeout of a suspicion.
fn timing(parts: &str) -> Timing {
    let all = parts == "Lifeguard";
    Timing {
        suspicion_multiplier: 5,
        suspicion_multiplier_max: if all || parts == "LHA-Suspicion" { 6 } else { 1 },
        awareness_multiplier_max: if all || parts == "LHA-Probe" { 8 } else { 1 },
        buddy_system: all || parts == "Buddy System",
        ..Timing::lan()
    }
}

fn choose_nodes(world: &mut World, count: usize) -> Vec<NodeId> {
    let mut ids: Vec<NodeId> = (0..world.size()).collect();
    ids.shuffle(world.rng());
    ids.truncate(count);
    ids
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct FalsePositives {
    /// Healthy members that any member declared failed.
    all: usize,
    /// The number of healthy members that a healthy member declared failed.
    at_healthy: usize,
}

/// Alternates slow and normal periods of `slow` members, and counts healthy ones that were declared failed.
fn count_false_positives(
    parts: &str,
    members: usize,
    slow: usize,
    slow_ms: u64,
    normal_ms: u64,
    seed: u64,
) -> FalsePositives {
    let mut world = World::converged(members, members, timing(parts), seed);
    world.run(5 * SECOND);
    let ids = choose_nodes(&mut world, slow);
    let end = world.now + SPAN;
    while world.now < end {
        ids.iter().for_each(|id| world.block_messages(*id));
        world.run(Duration::from_millis(slow_ms));
        ids.iter().for_each(|id| world.resume(*id));
        world.run(Duration::from_millis(normal_ms));
    }
    let names: BTreeSet<String> = ids.iter().map(|id| name(*id)).collect();
    let wrong: Vec<_> = world.checker.failures.iter().filter(|(_, _, of)| !names.contains(of)).collect();
    let at_healthy = wrong.iter().filter(|(_, by, _)| !ids.contains(by)).count();
    FalsePositives { all: wrong.len(), at_healthy }
}

/// Times until the first healthy member, and until all of them, declared each silent member failed.
fn detection_times(parts: &str, members: usize, slow: usize, seed: u64) -> (Vec<Duration>, Vec<Duration>) {
    let mut world = World::converged(members, members, timing(parts), seed);
    world.run(5 * SECOND);
    let ids = choose_nodes(&mut world, slow);
    let names: Vec<String> = ids.iter().map(|id| name(*id)).collect();
    let began = world.now;
    ids.iter().for_each(|id| world.block_messages(*id));
    let known = |world: &World| {
        let expected = ids.len() * (members - slow);
        let failures = &world.checker.failures;
        failures.iter().filter(|(_, by, of)| !ids.contains(by) && names.contains(of)).count() >= expected
    };
    world.run_while_not(90 * SECOND, SECOND, known);
    let mut first = Vec::new();
    let mut all = Vec::new();
    for name in &names {
        let failures = world.checker.failures.iter().filter(|(_, by, of)| of == name && !ids.contains(by));
        let times: Vec<Moment> = failures.map(|(at, _, _)| *at).collect();
        if let (Some(earliest), Some(latest)) = (times.iter().min(), times.iter().max()) {
            first.push(earliest.since(began));
            if times.len() >= members - slow {
                all.push(latest.since(began));
            }
        }
    }
    (first, all)
}

fn percentile(sorted: &[Duration], share: f64) -> f64 {
    let id = ((sorted.len() as f64 * share).ceil() as usize).clamp(1, sorted.len().max(1)) - 1;
    sorted.get(id).map_or(f64::NAN, Duration::as_secs_f64)
}

fn percentiles(mut times: Vec<Duration>) -> String {
    times.sort();
    format!("{:.2} | {:.2} | {:.2}", percentile(&times, 0.5), percentile(&times, 0.99), percentile(&times, 0.999))
}

fn false_positives(runs: u64) -> String {
    let mut text = "| configuration | FP | FP- | FP % of SWIM | FP- % of SWIM |\n|---|---|---|---|---|\n".to_owned();
    let mut swim = FalsePositives::default();
    for parts in PARTS {
        let mut sum = FalsePositives::default();
        for (slow, slow_ms, normal_ms, run) in SLOW.iter().flat_map(|slow| {
            let of_slow = SLOW_FOR_MS.iter().flat_map(|ms| NORMAL_FOR_MS.iter().map(move |normal| (ms, normal)));
            of_slow.flat_map(move |(ms, normal)| (0..runs).map(move |run| (*slow, *ms, *normal, run)))
        }) {
            let found = count_false_positives(parts, MEMBERS, slow, slow_ms, normal_ms, run);
            sum.all += found.all;
            sum.at_healthy += found.at_healthy;
        }
        if parts == "SWIM" {
            swim = sum;
        }
        let share = |part: usize, whole: usize| part as f64 * 100.0 / whole.max(1) as f64;
        let of_all = share(sum.all, swim.all);
        let of_healthy = share(sum.at_healthy, swim.at_healthy);
        text += &format!("| {parts} | {} | {} | {of_all:.2} | {of_healthy:.2} |\n", sum.all, sum.at_healthy);
    }
    text
}

fn latencies(runs: u64) -> String {
    let mut text = "| configuration | first: median | 99 | 99.9 | all: median | 99 | 99.9 | not seen by all |\n\
                    |---|---|---|---|---|---|---|---|\n"
        .to_owned();
    for parts in PARTS {
        let mut first = Vec::new();
        let mut all = Vec::new();
        let mut expected = 0;
        for (slow, run) in SLOW.iter().flat_map(|slow| (0..runs * 8).map(move |run| (*slow, run))) {
            let (some, every) = detection_times(parts, MEMBERS, slow, run);
            expected += slow;
            first.extend(some);
            all.extend(every);
        }
        let missing = expected - all.len();
        text += &format!("| {parts} | {} | {} | {missing} of {expected} |\n", percentiles(first), percentiles(all));
    }
    text
}

#[test]
#[ignore = "slow"]
fn lifeguard_has_fewer_false_positives_than_swim() {
    if std::env::var_os("SLOW_TESTS").is_some() {
        let runs = number("SIM_RUNS").unwrap_or(1);
        println!("{}\n{}", false_positives(runs), latencies(runs));
    }
    let mut swim = 0;
    let mut lifeguard = 0;
    for seed in 0..2 {
        swim += count_false_positives("SWIM", 48, 8, 16_384, 64, seed).all;
        lifeguard += count_false_positives("Lifeguard", 48, 8, 16_384, 64, seed).all;
    }
    assert!(lifeguard < swim, "{lifeguard} false positives with Lifeguard, {swim} without");
}

#[test]
fn lifeguard_detects_every_failure() {
    for seed in 0..2 {
        let (first, all) = detection_times("Lifeguard", 48, 4, seed);
        assert_eq!((first.len(), all.len()), (4, 4), "every silent member is known as failed to all");
    }
}
