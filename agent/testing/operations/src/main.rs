//! Operators' procedures and faults on whole simulated clusters, while programs use the clients.
//!
//! `draw` makes a sequence of `steps` from a seed, `perform` takes them on a `site`, `recovery` demands that the
//! cluster serves again, and `judge` checks what the `programs` were told. `agent/testing/README.md` has the steps and
//! the verdicts.

#![expect(clippy::print_stdout, clippy::print_stderr, reason = "a program that reports its runs")]

mod cases;
mod data_loss;
mod draw;
mod judge;
mod perform;
mod programs;
mod recovery;
mod site;
mod steps;
#[cfg(test)]
mod tests;
mod trial;

use std::collections::BTreeMap;
use std::ops::Range;
use std::process::ExitCode;

use agent_simulator::{Simulator, seeds};

use self::steps::Steps;
use self::trial::{Trial, in_parallel};

const SEEDS_PER_CASE: u64 = 2;
const USAGE: &str = "\
Usage: agent-operations cases                   runs the named sequences
       agent-operations draw FIRST_SEED COUNT   runs drawn sequences, and shrinks the shortest failure
       agent-operations run SEED [STEPS]        runs the drawn or the given sequence, and prints its steps
       agent-operations shrink SEED [STEPS]     the same, after removing all that its failure does not need

With SIM_LOGS=1, the agents' logs are printed too.";

fn main() -> ExitCode {
    let simulator = trial::simulator();
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let number = |at: usize| arguments.get(at)?.parse::<u64>().ok();
    let trial = |seed| {
        let steps = arguments.get(2).map_or_else(|| draw::draw(seed), |text| Steps::parse(text));
        Trial::run(&simulator, seed, steps)
    };
    let shown = match (arguments.first().map(String::as_str), number(1), number(2)) {
        (Some("cases"), None, None) => return run_cases(&simulator),
        (Some("draw"), Some(first), Some(count)) => draw_all(&simulator, first..first.saturating_add(count)),
        (Some("run"), Some(seed), None) => Some(trial(seed)),
        (Some("shrink"), Some(seed), None) => Some(trial(seed).shrink(&simulator)),
        _ => {
            eprintln!("{USAGE}");
            return ExitCode::from(2);
        }
    };
    shown.iter().for_each(|trial| println!("{}", trial.report()));
    ExitCode::from(u8::from(shown.as_ref().is_some_and(Trial::has_failed)))
}

fn run_cases(simulator: &Simulator) -> ExitCode {
    let runs = cases::CASES.iter().flat_map(|case| seeds(SEEDS_PER_CASE).map(move |seed| (case, seed)));
    let results = in_parallel(runs, |((expected, steps), seed)| {
        let trial = Trial::run(simulator, seed, Steps::parse(steps));
        let is_expected = trial.verdict() == *expected || (trial.has_failed() && trial.kind() == *expected);
        if !is_expected {
            println!("expected `{expected}`, and got {}", trial.report());
        }
        is_expected
    });
    let unexpected = results.iter().filter(|is_expected| !**is_expected).count();
    println!("{} passed, {unexpected} failed", results.len() - unexpected);
    ExitCode::from(u8::from(unexpected > 0))
}

/// Runs the sequences of these seeds. Returns the shortest failure, shrunk.
fn draw_all(simulator: &Simulator, seeds: Range<u64>) -> Option<Trial> {
    let trials = in_parallel(seeds, |seed| {
        let trial = Trial::run(simulator, seed, draw::draw(seed));
        println!("seed {seed}: {}", trial.verdict());
        trial
    });
    let mut counts = BTreeMap::<&str, usize>::new();
    for trial in &trials {
        *counts.entry(if trial.has_failed() { trial.kind() } else { trial.verdict() }).or_default() += 1;
    }
    counts.iter().for_each(|(verdict, count)| println!("{count:6} {verdict}"));
    let failures = trials.into_iter().filter(Trial::has_failed);
    failures.min_by_key(|trial| trial.steps.0.len()).map(|shortest| shortest.shrink(simulator))
}
