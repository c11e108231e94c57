//! The judge of the console. It draws a cluster and a history, plays them on agents, and keeps the truth in a model of
//! its own. Verbs, screens and pages must agree with that truth, or say that they do not know.
//!
//! `draw` makes a `scenario`; `play` performs it on the agents of a `site`, and applies it to the `model`; at each look,
//! `observe` reads the product, and `compare` collects all disagreements. `open_pages` compares open pages with
//! reloaded ones after each step. `agent/testing/README.md` has the rules.

mod compare;
mod console;
mod control;
mod details;
mod draw;
mod groups;
mod lists;
mod model;
mod observe;
mod open_pages;
mod play;
mod scenario;
mod site;
mod tunnel;

use agent_launcher::reserve_core;
use agent_simulator::{Outcome, Simulator, seeds};
use rand::SeedableRng;
use rand::rngs::SmallRng;

use self::compare::findings::{Findings, Kind};
use self::console::Console;
use self::observe::{Effort, Observer, screen};
use self::open_pages::OpenPages;
use self::play::Player;
use self::scenario::{Reader, Step};
use self::site::{Program, token_of_reader};

#[derive(Clone, Copy)]
struct Form {
    program: Program,
    services: usize,
    server_counts: &'static [usize],
    effort: Effort,
    has_control: bool,
}

const QUICK: Form = Form {
    program: Program::Quorate,
    services: 60,
    server_counts: &[1],
    effort: Effort { trials: 10, verbs: 0.12, details: 12, links: 2, open_pages: 4 },
    has_control: true,
};
const LONG: Form = Form {
    services: 2_000,
    server_counts: &[1, 3],
    effort: Effort { trials: 60, verbs: 0.4, details: 30, links: 10, open_pages: 12 },
    has_control: false,
    ..QUICK
};

#[test]
fn the_console_tells_the_truth_about_a_drawn_cluster() {
    judge_simulated(QUICK);
}

#[test]
#[ignore = "slow"]
fn the_console_tells_the_truth_about_2000_services() {
    judge_simulated(LONG);
}

#[test]
#[ignore = "slow, needs a real Consul"]
fn the_console_tells_the_truth_about_2000_services_of_consul() {
    reserve_core();
    conclude(seeds(1).map(|seed| judge(Form { program: Program::Consul, ..LONG }, seed)));
}

fn judge_simulated(form: Form) {
    let simulator = Simulator::new(|seed| {
        serde_json::to_string(&judge(form, seed.parse().expect("a seed"))).expect("the verdict is JSON")
    });
    conclude(seeds(1).map(|seed| {
        let Outcome { result, printed, .. } = simulator.run(seed, &seed.to_string());
        let failure = || Err(format!("SIM_SEED={seed}: the simulation has failed\n{printed}\n"));

        result.map_or_else(failure, |verdict| serde_json::from_str(&verdict).expect("a verdict"))
    }));
}

#[expect(clippy::print_stderr, reason = "the test harness shows the reports after a failure, and with --nocapture")]
fn conclude(verdicts: impl Iterator<Item = Result<String, String>>) {
    let printed = verdicts.inspect(|(Ok(report) | Err(report))| eprint!("{report}"));
    assert_eq!(printed.filter(Result::is_err).count(), 0, "runs have failed");
}

/// Returns the report of one run, as an error if the console or the control has failed.
fn judge(form: Form, seed: u64) -> Result<String, String> {
    let scenario = draw::draw(seed, form.services, form.server_counts);
    let mut rng = SmallRng::seed_from_u64(seed);
    let mut player = Player::start(form.program, &scenario);
    let mut found = Findings::default();
    let mut overlooked = Vec::new();
    let open_pages = form.program.is_ours().then(|| OpenPages::open(&player.site, &mut rng, form.effort.open_pages));
    for (at, step) in scenario.history.iter().enumerate() {
        let Step::Look(reader) = *step else {
            player.play(step);
            // A pause belongs to the step before it.
            if let Some(open_pages) = &open_pages
                && !matches!(scenario.history[at + 1], Step::Pause { .. })
            {
                let cause = scenario.history[..=at].iter().rfind(|it| !matches!(it, Step::Pause { .. }));
                open_pages.compare(&mut found, player.console.as_mut().expect("a console"), cause.unwrap_or(step));
            }
            continue;
        };
        let site = &player.site;
        let truth = &player.truth.seen_by(reader);
        let is_witness = reader == Reader::Full;
        let mut latecomer = (!is_witness).then(|| Console::open(&site.http(&site.asked), token_of_reader(reader)));
        let console = latecomer.as_mut().or(player.console.as_mut()).expect("a console");
        screen::wait_until_live(console);

        let seen = Observer { site, reader, console, truth, rng: &mut rng, effort: form.effort }.observe();
        compare::compare(&mut found, truth, &seen);
        if form.has_control && is_witness {
            overlooked = control::overlooked(truth, &seen);
        }
    }
    overlooked.extend(open_pages.filter(|pages| !pages.finds_the_frozen_page()).map(|_| Kind::StalePage));
    let servers = scenario.servers.len();
    let mut report =
        format!("SIM_SEED={seed}: {:?}, servers: {servers}, through {}: {found}", form.program, scenario.asked);
    if !overlooked.is_empty() {
        report += &format!("  the control: the judge overlooks {overlooked:?}\n");
    }
    // A console that knows nothing would never be wrong.
    let is_informative = found.unknown * 10 < found.agreed;
    if found.is_empty() && overlooked.is_empty() && is_informative { Ok(report) } else { Err(report) }
}
