//! Runs `console wait --can-lose` and `console status`, and compares their exit codes with what the writers saw.

use std::ops::Range;
use std::time::{Duration, Instant};

use console_config::options::Options;
use console_verbs::{status, wait};

use super::judge::{Claim, Truth};
use super::setups::ConsoleSetup;

#[derive(Debug)]
pub(super) struct Codes {
    pub(super) setup: &'static str,
    pub(super) wait: u8,
    pub(super) status: u8,
    waited: Range<Duration>,
    status_at: Duration,
}

impl Codes {
    /// Runs `console wait --can-lose` for as many voters as the complete cluster can spare, then `console status`, and
    /// records both exit codes.
    pub(super) fn ask(setup: &ConsoleSetup, servers: usize, timeout: Duration, run_began: Instant) -> Self {
        let options = Options { can_lose: Some(servers / 2), timeout: Some(timeout), ..Options::default() };
        setup.host.within(|| {
            let asked = run_began.elapsed();
            let wait = wait::report(&setup.target, &options).map_or(1, |report| report.code);
            let waited = asked..run_began.elapsed();
            let status = status::report(&setup.target, false).map_or(1, |report| report.code);
            Self { setup: setup.name, wait, status, waited, status_at: run_began.elapsed() }
        })
    }

    /// Whether the exit codes match the truth. The status may be as late as a verdict, but the success of a wait may
    /// not be late at all.
    pub(super) fn are_true(&self, truth: &Truth) -> bool {
        let unknown = Claim { at: self.status_at, ..Claim::default() };
        let claim = match self.status {
            0 => Claim { has_writes: Some(true), spare: Some((1, usize::MAX)), ..unknown },
            3 => Claim { has_writes: Some(false), ..unknown },
            _ => unknown,
        };
        let is_wait_true = if self.wait == 0 { truth.do_all_replicate(&self.waited) } else { self.wait == 2 };
        is_wait_true && truth.judge(&[claim]).wrong.is_empty()
    }
}

#[test]
fn success_of_a_wait_needs_evidence_after_the_question() {
    let truth = super::judge::two_leaders();
    let are_true = |second, wait, status| {
        let at = Duration::from_secs(second);
        Codes { setup: "", wait, status, waited: at..at, status_at: at }.are_true(&truth)
    };
    assert!(are_true(10, 0, 0));
    assert!(are_true(21, 2, 0));
    assert!(are_true(35, 2, 2));
    assert!(!are_true(21, 0, 2));
    assert!(!are_true(35, 2, 0));
    assert!(!are_true(10, 0, 3));
}
