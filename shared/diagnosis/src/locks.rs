//! The rule about locks that keep changing hands.

use std::collections::BTreeSet;

use shared_cluster::handovers::{LockHistory, loss_reason};
use shared_i18n::t;

use super::Severity::{Advice, Warning};
use super::{FINDINGS_MAX, Facts, Finding, joined, names};

pub(super) fn flapping(facts: &Facts<'_>) -> Vec<Finding> {
    let mut findings: Vec<_> = facts.survey.locks.iter().filter_map(|(key, it)| finding(facts, key, it)).collect();
    findings.sort_by_key(|finding| finding.severity);
    findings.truncate(FINDINGS_MAX);
    findings
}

fn finding(facts: &Facts<'_>, key: &str, history: &LockHistory) -> Option<Finding> {
    let handovers = history.recent(facts.now);
    let (severity, fix) = if handovers.is_flapping() {
        (
            Warning,
            t!("let its holders renew their sessions earlier, or raise the TTL; bind the sessions to fewer checks"),
        )
    } else if handovers.is_busy() {
        (Advice, t!("nothing, if the lock guards short jobs; if it elects a leader, find why its holders release it"))
    } else {
        return None;
    };
    let locks = || history.steps().iter().rev().map(|step| &step.lock);
    let nodes: BTreeSet<&str> = locks().map(|lock| lock.node.as_str()).filter(|node| !node.is_empty()).collect();
    let evidence = joined([
        Some(t!("changed hands {count}x in 10m", count = handovers.count)),
        locks().find_map(|lock| loss_reason(lock.action)).map(|reason| t!("last loss: {reason}", reason)),
        (!nodes.is_empty()).then(|| t!("on {nodes}", nodes = names(nodes))),
    ]);
    Some(Finding::new(severity, key, evidence, fix).listed("lock"))
}
