//! Random schedules of faults, thousands of them, each from its own seed.
//!
//! Each build runs the same seeds; `SIM_RUNS` runs that many random ones, `SIM_SEED` replays one. A schedule that fails
//! is shrunk and printed with its seed and commit. The invariant checker is tested as well: it has to find each of the
//! injected bugs.

use rand::RngExt;
use rand::rngs::SmallRng;

use super::injected_bug::InjectedBug;
use super::schedule::Schedule;

/// The number of runs in each build. They take about 12 s of CPU time.
const RUNS: u64 = 2_000;
/// An injected bug has to be found within this many seeds.
const SEEDS: u64 = 400;

pub(super) fn number(key: &str) -> Option<u64> {
    std::env::var(key).ok().and_then(|text| text.parse().ok())
}

/// Returns the seed in `SIM_SEED`, as many random ones as `SIM_RUNS` says, or else the same ones each time.
#[expect(clippy::print_stdout, reason = "a random seed is printed")]
pub(super) fn seeds(runs: u64) -> std::ops::Range<u64> {
    match (number("SIM_SEED"), number("SIM_RUNS")) {
        (Some(seed), _) => seed..seed + 1,
        (None, Some(runs)) => {
            let first = rand::make_rng::<SmallRng>().random_range(0..u64::MAX / 2);
            println!("{runs} seeds from SIM_SEED={first}");
            first..first + runs
        }
        (None, None) => 0..runs,
    }
}

fn commit() -> String {
    let git = std::process::Command::new("git").args(["describe", "--always", "--dirty"]).output();
    let text = git.map(|output| String::from_utf8_lossy(&output.stdout).trim().to_owned()).unwrap_or_default();
    if text.is_empty() { "unknown".to_owned() } else { text }
}

fn report(schedule: Schedule, bug: Option<InjectedBug>) -> String {
    let seed = schedule.seed;
    let shortest = schedule.shrink(bug);
    let (outcome, world) = shortest.run(bug, true);
    let log: Vec<String> = world.log().map(|line| format!("    {line}\n")).collect();
    format!(
        "{}\n  at commit {}, seed {seed}; the shortest schedule that still fails:\n{shortest}  the last of it:\n{}  \
         again: SIM_SEED={seed} cargo test -p agent-swim --test sim chaos",
        outcome.err().unwrap_or_else(|| "only the whole schedule fails".to_owned()),
        commit(),
        log.concat()
    )
}

#[test]
fn random_faults_violate_no_invariant_and_end_in_agreement() {
    let mut steps = 0;
    let mut checks = 0;
    for seed in seeds(RUNS) {
        let schedule = Schedule::random(seed);
        // The panic itself has printed its message.
        let lived = std::panic::catch_unwind(|| {
            let (outcome, world) = schedule.run(None, false);
            (outcome, world.steps, world.checker.checks)
        });
        let Ok((outcome, taken, checked)) = lived else {
            panic!("swim panicked at commit {}, seed {seed}:\n{schedule}", commit());
        };
        assert!(outcome.is_ok(), "{}", report(schedule, None));
        steps += taken;
        checks += checked;
    }
    assert!(steps > 0 && checks > steps, "{steps} steps, {checks} checks");
}

#[test]
fn same_seed_gives_the_same_run() {
    for seed in seeds(5) {
        let once = || {
            let (_, world) = Schedule::random(seed).run(None, true);
            (world.steps, world.packets_sent, world.bytes_sent, world.log().map(str::to_owned).collect::<Vec<_>>())
        };
        assert_eq!(once(), once());
    }
}

#[test]
fn failure_report_has_a_shrunk_schedule() {
    let fails = |seed: &u64| Schedule::random(*seed).run(Some(InjectedBug::TakesOlderClaims), false).0.is_err();
    let seed = (0..SEEDS).find(fails).expect("one seed shows the bug");
    let whole = Schedule::random(seed);
    let report = report(whole.clone(), Some(InjectedBug::TakesOlderClaims));
    println!("{report}");
    let actions =
        report.lines().filter(|line| whole.actions.iter().any(|(_, action)| line.ends_with(&action.to_string())));
    assert!(actions.count() < 2 * whole.actions.len(), "something was left out:\n{report}");
    for words in ["an incarnation decreased", "at commit", "members, each joining", "reports", "again: SIM_SEED="] {
        assert!(report.contains(words), "no {words:?} in:\n{report}");
    }
}

/// Checks that a member with this bug is found, with this text.
#[track_caller]
fn check(bug: InjectedBug, expected: &str) {
    let caught = (0..SEEDS).find_map(|seed| {
        let schedule = Schedule::random(seed);
        let violation = schedule.run(Some(bug), false).0.err()?;
        violation.contains(expected).then_some(schedule)
    });
    let shortest = caught.unwrap_or_else(|| panic!("{bug:?}: not caught in {SEEDS} runs")).shrink(Some(bug));
    assert!(shortest.run(Some(bug), false).0.is_err(), "what was shortened still fails");
}

#[test]
fn checker_finds_ignored_refutations() {
    check(InjectedBug::IgnoresRefutations, "a refuted suspicion killed");
}

#[test]
fn checker_finds_accepted_older_incarnations() {
    check(InjectedBug::TakesOlderClaims, "an incarnation decreased");
}

#[test]
fn checker_finds_revived_left_members() {
    check(InjectedBug::RevivesTheLeft, "without having joined");
}

#[test]
fn checker_finds_refutations_for_others() {
    check(InjectedBug::RefutesForOthers, "never claimed more than");
}

#[test]
fn checker_finds_endless_transmissions() {
    check(InjectedBug::TellsForEver, "a broadcast was sent");
}

#[test]
fn checker_finds_packets_above_the_size_limit() {
    check(InjectedBug::FillsTooFull, "bytes were sent, the limit is");
}

#[test]
fn checker_finds_a_member_that_never_learns_of_others() {
    check(InjectedBug::LearnsNobody, "no agreement within");
}

#[test]
fn checker_finds_a_member_that_wakes_without_pause() {
    check(InjectedBug::WakesForNothing, "woken");
}
