//! Operators' procedures and faults on whole simulated clusters, while programs use the clients.
//!
//! `draw` makes a sequence of `steps` from a seed, `perform` takes them on a `site`, `recovery` demands that the
//! cluster serves again, and `judge` checks what the `programs` were told. `strict` adds the runs in which programs
//! must not notice a fault. `agent/testing/README.md` has the steps and the verdicts.

#![expect(clippy::print_stdout, clippy::print_stderr, reason = "a program that reports its runs")]

mod capacity;
mod cases;
mod data_loss;
mod draw;
mod impatient;
mod judge;
mod lost_servers;
mod perform;
mod programs;
mod recovery;
mod site;
mod steps;
mod strict;
#[cfg(test)]
mod tests;
mod trees;
mod trial;

use std::collections::BTreeMap;
use std::ops::Range;
use std::process::ExitCode;

use agent_simulator::{Simulator, seeds};

use self::steps::Steps;
use self::trial::{Trial, in_parallel};

/// Makes the sequence of a seed.
type Draw = fn(u64) -> Steps;

/// The kinds of drawn sequences, by their commands.
const DRAWS: [(&str, Draw); 3] =
    [("draw", draw::draw), ("hiccups", strict::draw::hiccups), ("outages", strict::draw::outage)];
const SEEDS_PER_CASE: u64 = 2;
const USAGE: &str = "\
Usage: agent-operations cases                      runs the named sequences
       agent-operations draw FIRST_SEED COUNT      runs drawn sequences, and shrinks the shortest failure
       agent-operations hiccups FIRST_SEED COUNT   the same with short faults, which no program may notice
       agent-operations outages FIRST_SEED COUNT   the same with the loss of one server
       agent-operations run SEED [STEPS]           runs the drawn or the given sequence, and prints its steps
       agent-operations shrink SEED [STEPS]        the same, after removing all that its failure does not need

STEPS may also be `hiccups` or `outages`, for the sequence that this command draws.
With SIM_LOGS=1, the agents' logs are printed too.";

fn main() -> ExitCode {
    let simulator = trial::simulator();
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let number = |at: usize| arguments.get(at)?.parse::<u64>().ok();
    let trial = |seed| {
        let text = arguments.get(2).map_or("draw", String::as_str);
        let steps = draw_named(text).map_or_else(|| Steps::parse(text), |draw| draw(seed));
        Trial::run(&simulator, seed, steps)
    };
    let command = arguments.first().map_or("", String::as_str);
    let shown = match (command, draw_named(command), number(1), number(2)) {
        ("cases", _, None, None) => return run_cases(&simulator),
        (_, Some(draw), Some(first), Some(count)) => draw_all(&simulator, draw, first..first.saturating_add(count)),
        ("run", _, Some(seed), None) => Some(trial(seed)),
        ("shrink", _, Some(seed), None) => Some(trial(seed).shrink(&simulator)),
        _ => {
            eprintln!("{USAGE}");
            return ExitCode::from(2);
        }
    };
    shown.iter().for_each(|trial| println!("{}", trial.report()));
    ExitCode::from(u8::from(shown.as_ref().is_some_and(Trial::has_failed)))
}

fn draw_named(name: &str) -> Option<Draw> {
    DRAWS.iter().find(|(known, _)| *known == name).map(|(_, draw)| *draw)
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
fn draw_all(simulator: &Simulator, draw: Draw, seeds: Range<u64>) -> Option<Trial> {
    let trials = in_parallel(seeds, |seed| {
        let trial = Trial::run(simulator, seed, draw(seed));
        println!("seed {seed}: {}", trial.verdict());
        trial
    });
    let mut counts = BTreeMap::<&str, usize>::new();
    for trial in &trials {
        *counts.entry(if trial.has_failed() { trial.kind() } else { trial.verdict() }).or_default() += 1;
    }
    counts.iter().for_each(|(verdict, count)| println!("{count:6} {verdict}"));
    let mut writes = BTreeMap::<&str, usize>::new();
    for (kind, count) in trials.iter().flat_map(Trial::writes) {
        *writes.entry(kind).or_default() += count;
    }
    writes.iter().for_each(|(kind, count)| println!("{count:6} writes {kind}"));
    let failures = trials.into_iter().filter(Trial::has_failed);
    failures.min_by_key(|trial| trial.steps.0.len()).map(|shortest| shortest.shrink(simulator))
}
