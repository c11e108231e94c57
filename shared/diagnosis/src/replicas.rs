//! The rule about servers whose replicated states differ.

use std::collections::{BTreeMap, BTreeSet};

use shared_events::StateDifference;
use shared_i18n::t;

use super::Severity::Critical;
use super::losses::Loss;
use super::{Facts, Finding, names};

pub(super) fn state_differs(facts: &Facts<'_>) -> Vec<Finding> {
    let reported = || facts.raft.reports.iter().flat_map(|report| &report.differences);
    let outvoted: BTreeMap<_, _> = reported().filter(|it| it.is_outvoted).map(|it| (&it.node, it)).collect();
    if !outvoted.is_empty() {
        // If some servers differ from a majority, only they are reported. They also explain the reports of servers that
        // see no majority.
        return outvoted.into_values().map(against_majority).collect();
    }
    let servers: BTreeSet<&str> = reported().map(|it| it.node.as_str()).collect();
    if servers.is_empty() {
        return Vec::new();
    }
    let tables = names(reported().flat_map(|it| &it.tables).map(String::as_str).collect::<BTreeSet<_>>());
    let evidence = t!("state differs from another server's in {tables}; no majority says which is right", tables);
    let fix = Loss::Restore.after(t!(
        "delete nothing; start the missing servers, or run `agent snapshot save -stale` on each and restore the right one"
    ));
    vec![Finding::new(Critical, &names(servers), evidence, fix).listed("differs")]
}

fn against_majority(difference: &StateDifference) -> Finding {
    let node = &difference.node;
    let tables = names(difference.tables.iter().map(String::as_str));
    let evidence = t!("state differs from the majority's in {tables}; it serves no reads of its own", tables);
    let fix = Loss::DataDirectory.after(t!(
        "while the other servers are healthy, run `agent leave` on {node}, move the contents of its data directory aside, and start it again",
        node
    ));
    Finding::new(Critical, node, evidence, Loss::Node.after(fix)).listed("differs").about(node)
}
