//! Runs random schedules, each from a seed.
//!
//! Each build runs the same seeds; `SIM_RUNS` runs that many random ones, `SIM_SEED` repeats one. A failure prints the
//! seed, a shortened schedule and the command to repeat it. The judge is tested too: it must detect each intentional
//! bug.

use std::fmt::Write as _;

use rand::rngs::SmallRng;
use rand::{Rng, SeedableRng};

use super::schedule::{Bug, Fault, Schedule};
use super::world::{Counts, RunResult, live};

/// Random schedules in each build. They take less than half a minute of one core, unoptimised.
const RUNS: u64 = 6;
/// Number of seeds within which a bug must be detected.
const SEEDS: u64 = 20;

fn number(key: &str) -> Option<u64> {
    std::env::var(key).ok().and_then(|text| text.parse().ok())
}

/// Returns the seed in `SIM_SEED`, as many random ones as `SIM_RUNS` says, or else the same ones each time.
pub(super) fn seeds(runs: u64) -> std::ops::Range<u64> {
    match (number("SIM_SEED"), number("SIM_RUNS")) {
        (Some(seed), _) => seed..seed + 1,
        (None, Some(runs)) => {
            let first = SmallRng::from_os_rng().random_range(0..u64::MAX / 2);
            first..first + runs
        }
        (None, None) => 0..runs,
    }
}

/// Maximum number of runs to shorten a schedule: a failing run may take long.
const SHORTER_MAX: usize = 24;

/// Removes faults from a failing schedule as long as it still fails.
fn shorten(schedule: &Schedule, bug: Option<Bug>) -> (Schedule, RunResult) {
    let mut shortest = schedule.clone();
    let mut run_result = live(schedule, bug);
    for at in (0..schedule.faults.len()).rev().take(SHORTER_MAX) {
        let mut shorter = shortest.clone();
        shorter.faults.remove(at);
        let again = live(&shorter, bug);
        if !again.violations.is_empty() {
            (shortest, run_result) = (shorter, again);
        }
    }
    (shortest, run_result)
}

pub(super) fn report(schedule: &Schedule, bug: Option<Bug>) -> String {
    let seed = schedule.seed;
    let (schedule, run_result) = shorten(schedule, bug);
    let mut text = format!("seed {seed}; the shortest schedule that still fails:\n{schedule}");
    let _ = writeln!(text, "  what happened:");
    run_result.log.iter().for_each(|line| writeln!(text, "    {line}").expect("memory"));
    run_result
        .violations
        .iter()
        .take(10)
        .for_each(|violation| writeln!(text, "  violation: {violation}").expect("memory"));
    let _ = writeln!(text, "  again: SIM_SEED={seed} cargo test -p agent-raft sim");
    text
}

#[test]
fn whatever_fails_nothing_is_lost_and_all_agree_in_the_end() {
    let mut sum = Counts::default();
    for seed in seeds(RUNS) {
        let schedule = Schedule::random(seed);
        let run_result = live(&schedule, None);
        if !run_result.violations.is_empty() {
            // The failure is printed before the schedule is shortened, which takes time.
            println!("seed {seed}: {:#?}\n{}", run_result.violations, run_result.log.join("\n"));
            panic!("{}", report(&schedule, None));
        }
        sum.add(&run_result.counts);
    }
    println!("{sum:?}");
    assert!(sum.comparisons > 0, "{sum:?}");
    assert!(sum.writes > 0 && sum.reads > 0 && sum.locks > 0 && sum.applies > 2 * sum.writes as u64, "{sum:?}");
}

#[test]
fn a_seed_runs_the_same_way_each_time() {
    for seed in seeds(1) {
        let schedule = Schedule::random(seed);
        let once = live(&schedule, None);
        let again = live(&schedule, None);
        assert_eq!(once.log, again.log, "seed {seed}");
        assert_eq!(once, again, "seed {seed}");
    }
}

/// Checks that the judge reports a bug, and nothing without it.
#[track_caller]
fn check(bug: Bug, faults: Vec<(u64, Fault)>, expected: &str) {
    let violations_of = |seed| live(&Schedule::of(seed, faults.clone()), Some(bug)).violations;
    let caught = (0..SEEDS).find(|seed| violations_of(*seed).iter().any(|violation| violation.contains(expected)));
    let seed = caught.unwrap_or_else(|| panic!("{bug:?}: not caught in {SEEDS} runs"));
    assert_eq!(live(&Schedule::of(seed, faults), None).violations, [""; 0]);
}

#[test]
fn disks_that_lie_about_their_syncs_are_caught() {
    let everywhere = vec![(2_000, Fault::Power(vec![0, 1, 2], 0))];
    check(Bug::SyncsLie, everywhere, "does not start, although its disk has no fault");
}

#[test]
fn a_read_that_is_served_as_consistent_and_is_not_is_caught() {
    let cut_off = vec![(1_500, Fault::Split(vec![0])), (3_500, Fault::Heal)];
    check(Bug::ReadsWithoutBarrier, cut_off, "a consistent read of");
}

#[test]
fn servers_that_forget_are_caught() {
    let power = |at| (at, Fault::Power(vec![0, 1, 2], 0));
    check(Bug::OldDisk, vec![power(1_500), power(4_000)], "it went back");
}
