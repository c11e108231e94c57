//! `console doctor`: prints the findings.

use std::fmt::Write;
use std::io::{self, IsTerminal, Write as _};
use std::path::PathBuf;
use std::sync::mpsc::{self, RecvTimeoutError};
use std::thread;
use std::time::Duration;

use color_eyre::eyre::Result;
use console_client::session::headless::Target;
use console_doctor::{Examination, examine};
use console_platform::clock;
use shared_api::conditions::Severity;
use shared_diagnosis::{Finding, Rule};
use shared_text::format::{self, clean};

use crate::status::Report;

/// The most findings of one rule that are printed. `--json` has all.
const PRINTED_MAX: usize = 10;

/// Runs the doctor. Exit codes: 0 with advice at most, 2 with a warning, 3 with a critical finding. Fails if no agent
/// answers.
pub fn report(target: &Target, recordings: &[PathBuf], is_json: bool) -> Result<Report> {
    let Examination { findings, well, agents, is_token_weak, .. } = with_progress(|| examine(target, recordings))?;
    let code = match findings.first().map(|finding| finding.severity) {
        Some(Severity::Critical) => 3,
        Some(Severity::Warning) => 2,
        Some(Severity::Advice) | None => 0,
    };
    let text = if is_json {
        format!("{}\n", serde_json::to_string_pretty(&findings)?)
    } else {
        to_text(&findings, &well, agents, is_token_weak)
    };
    Ok(Report { text, code })
}

/// Counts the seconds on standard error, if that is a terminal, and erases the line at the end.
fn with_progress<T>(work: impl FnOnce() -> T) -> T {
    if !io::stderr().is_terminal() {
        return work();
    }
    let (running, ended) = mpsc::sync_channel::<()>(0);
    thread::scope(|scope| {
        scope.spawn(move || {
            for seconds in 0_u32.. {
                let _ = write!(io::stderr(), "\rexamining the cluster: {seconds} s, usually less than 15");
                if ended.recv_timeout(Duration::from_secs(1)) != Err(RecvTimeoutError::Timeout) {
                    break;
                }
            }
            let _ = write!(io::stderr(), "\r\x1b[K");
        });
        let _running = running;
        work()
    })
}

/// The doctor's report as text. `agents` is the number of agents that have answered. What was not checked comes first
/// if the findings say little without it.
fn to_text(findings: &[Finding], well: &[String], agents: usize, is_token_weak: bool) -> String {
    let (mut omissions, found): (Vec<&Finding>, Vec<&Finding>) =
        findings.iter().partition(|it| it.id == Rule::NotChecked);
    let mut text = String::new();
    for of_rule in found.chunk_by(|a, b| (a.severity, a.id) == (b.severity, b.id)) {
        for finding in of_rule.iter().take(PRINTED_MAX) {
            let Finding { severity, id, subject, evidence, fix, since, .. } = finding;
            let age = since.map(|at| format!(" (for {})", format::age_whole(clock::now().micros_since(at))));
            let _ = writeln!(text, "{:8}  {id}: {}", severity.word(), clean(subject));
            let _ = writeln!(text, "          {}{}", clean(evidence), age.unwrap_or_default());
            let _ = writeln!(text, "          fix: {}\n", clean(fix));
        }
        if let Some(count) = of_rule.len().checked_sub(PRINTED_MAX).filter(|count| *count > 0) {
            let _ = writeln!(text, "          {count} more of this kind: --json lists them\n");
        }
    }
    let omissions_lead = is_token_weak || omissions.iter().any(|omission| omission.severity != Severity::Advice);
    text.insert_str(if omissions_lead { 0 } else { text.len() }, &omissions_text(&mut omissions));
    if !well.is_empty() {
        let _ = writeln!(text, "checked and well");
        for line in well {
            let _ = writeln!(text, "  {}", clean(line));
        }
        text.push('\n');
    }
    // A serious omission decides the exit code, so it is counted like a finding.
    let counted = || found.iter().chain(omissions.iter().filter(|omission| omission.severity != Severity::Advice));
    let count = |severity| counted().filter(|finding| finding.severity == severity).count();
    let critical = count(Severity::Critical);
    let warning = count(Severity::Warning);
    let advice = count(Severity::Advice);
    let summary = format!(
        "critical {critical}, warning {warning}, advice {advice}, not checked {}; agents that answered: {agents}",
        omissions.len()
    );
    text + &summary + "\n"
}

fn omissions_text(omissions: &mut [&Finding]) -> String {
    if omissions.is_empty() {
        return String::new();
    }
    let mut text = "not checked\n".to_owned();
    // Omissions with the same reason and fix are printed together, so that these texts appear once.
    omissions.sort_by_key(|omission| (omission.severity, &omission.evidence, &omission.fix));
    for alike in omissions.chunk_by(|a, b| (&a.evidence, &a.fix) == (&b.evidence, &b.fix)) {
        let Finding { severity, evidence, fix, .. } = alike[0];
        let subject = alike.iter().map(|omission| omission.subject.as_str()).collect::<Vec<_>>().join("; ");
        let note = if *severity == Severity::Advice { String::new() } else { format!(" ({})", severity.word()) };
        let _ = writeln!(text, "  {subject}{note}: {}\n    {fix}", clean(evidence));
    }
    text + "\n"
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn long_lists_are_cut_and_control_characters_escaped() {
        let finding = |id, subject: &str| Finding { id, ..Finding::new(Severity::Warning, subject, "why", "how") };
        let mut findings = vec![finding(Rule::MemberFailed, "web\x1b[2J"); 12];
        findings.push(finding(Rule::NotChecked, "tokens"));
        let text = to_text(&findings, &["gossip".to_owned()], 3, false);
        assert_eq!((text.matches("member-failed").count(), text.contains('\x1b')), (PRINTED_MAX, false));
        let end = "2 more of this kind: --json lists them\n\n\
                   checked and well\n  gossip\n\ncritical 0, warning 13, advice 0, not checked 1; agents that answered: 3\n";
        assert!(text.starts_with("not checked\n  tokens (warning): why\n    how\n\n") && text.ends_with(end), "{text}");
    }
}
