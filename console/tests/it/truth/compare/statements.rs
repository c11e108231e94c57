//! Compares the sentences of the doctor and of "Needs attention" with the truth.

use super::findings::{Findings, Kind};
use super::rows::number_in;
use crate::truth::model::Truth;
use crate::truth::observe::{Observations, Statement};
use crate::truth::scenario::{Instance, Reader, Status};

/// Each returns whether a statement is true; `None` if it makes no such claim.
const CLAIMS: [fn(&Truth, &Statement) -> Option<bool>; 4] = [absence, no_result, passing_share, further_parts];

pub(super) fn compare(found: &mut Findings, truth: &Truth, seen: &Observations) {
    for statement @ Statement { place, subject, text, .. } in &seen.statements {
        for is_true in CLAIMS.iter().filter_map(|claim| claim(truth, statement)) {
            found.expect(is_true, Kind::FalseStatement, place, || format!("{subject}: {text}"));
        }
    }
    // The doctor lists what it could not check: Consul keeps no past and no conditions, and ACLs may hide them.
    if !seen.program.is_ours() || seen.reader == Reader::Limited {
        return;
    }
    let findings = || seen.statements.iter().filter(|it| it.place == "doctor");
    for (name, member) in &truth.members {
        let Some(status) = member.returned_from else { continue };
        let is_told = findings().any(|it| absences(truth, it, name).any(|told| told == status));
        found.expect(is_told, Kind::MissingStatement, &"doctor", || format!("{name} had {status}"));
    }
    if let Some(Instance { id, node, .. }) = &truth.misdirected {
        let is_told = findings().any(|it| it.is_warning && it.text.contains("deregister") && it.text.contains(node));
        let example = || format!("no warning says that {id}, which is deregistered in vain, is on {node}");
        found.expect(is_told, Kind::MissingStatement, &"doctor", example);
    }
}

fn absence(truth: &Truth, statement: &Statement) -> Option<bool> {
    let claims = truth
        .members
        .iter()
        .flat_map(|(name, member)| absences(truth, statement, name).map(|status| member.returned_from == Some(status)));
    claims.reduce(|one, other| one && other)
}

/// The statuses that a statement gives a member, as in `it had failed` or `app-2: it had left; app-3: it had failed`.
fn absences<'a>(truth: &'a Truth, statement: &'a Statement, member: &'a str) -> impl Iterator<Item = &'static str> {
    let names_any = |clause: &str| truth.members.keys().any(|name| clause.contains(name));
    let is_about =
        move |clause: &&str| if names_any(clause) { clause } else { statement.subject.as_str() }.contains(member);
    let status = |clause: &str| ["failed", "left"].into_iter().find(|status| clause.contains(&format!("had {status}")));
    statement.text.split("; ").filter(is_about).filter_map(status)
}

fn no_result(truth: &Truth, Statement { subject, text, .. }: &Statement) -> Option<bool> {
    let mut checks = truth.checks().filter(|check| truth.subject(check) == subject).peekable();
    checks.peek()?;
    ["no result yet", "has not passed yet"]
        .iter()
        .any(|phrase| text.contains(phrase))
        .then(|| checks.any(|check| !truth.has_result(check)))
}

/// `0 of 4 instances pass`
fn passing_share(truth: &Truth, Statement { subject, text, .. }: &Statement) -> Option<bool> {
    let total = number_in(text, "of # instances pass")?;
    let instances: Vec<_> = truth.instances().filter(|it| it.service == *subject).collect();
    let passing = instances.iter().filter(|it| truth.status(it) == Status::Passing).count();
    let share = format!("{passing} of {} instances pass", instances.len());
    (!instances.is_empty() && total != "?").then(|| text.contains(&share))
}

/// `+3` says that a row stands for three more than the one that it quotes, as it does in the timeline.
fn further_parts(truth: &Truth, Statement { subject, text, .. }: &Statement) -> Option<bool> {
    let more: usize = text.split("  ").find_map(|cell| cell.trim().strip_prefix('+')?.parse().ok())?;
    let instances = truth.instances().filter(|it| it.service == *subject);
    let failing = instances.flat_map(|it| truth.checks_of(it)).filter(|check| check.status != Status::Passing).count();
    (failing > 0).then_some(failing == more + 1)
}
