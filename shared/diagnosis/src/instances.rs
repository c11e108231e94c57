//! Rules about the instances of a service: those that differ from the others, and those whose failure no check shows.

use std::collections::{BTreeMap, BTreeSet};

use shared_i18n::t;

use super::Severity::Advice;
use super::shape::masked_line;
use super::{Facts, Finding, OUTPUT_CHARS_MAX, joined, names};

/// Words that indicate a failure in the output of a check: the verdicts of health endpoints and monitoring plugins, and
/// the errors of failed scripts.
const FAILURE_WORDS: [&str; 9] = [
    "DOWN",
    "OUT_OF_SERVICE",
    "CRITICAL",
    "FAILED",
    "Unhealthy",
    "\"unhealthy\"",
    "Connection refused",
    ": not found",
    "Traceback",
];

/// Whether the output of a check reports a failure.
pub fn tells_of_failure(output: &str) -> bool {
    let is_joined = |c: char| c.is_alphanumeric() || c == '_';
    let is_whole = |(at, word): (usize, &str)| {
        let begins_inside = word.starts_with(is_joined) && output[..at].ends_with(is_joined);
        !begins_inside && !output[at + word.len()..].starts_with(is_joined)
    };
    FAILURE_WORDS.iter().any(|word| output.match_indices(word).any(is_whole))
}

/// A check that passes, although its output [tells of a failure](tells_of_failure).
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DoubtfulCheck {
    pub node: String,
    pub id: String,
    pub output: String,
}

/// The instances of one service, by the properties that they usually share.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Instances {
    /// The node of each instance.
    pub nodes: Vec<String>,
    /// The node of each instance that is not critical. Only the doctor knows them.
    pub healthy_nodes: Vec<String>,
    /// Each instance has a critical check, or is on a node with one.
    pub is_down: bool,
    /// The nodes of the instances that have each peculiarity, once for each instance.
    pub peculiar: BTreeMap<Peculiarity, Vec<String>>,
    /// The first passing check whose output reports a failure.
    pub doubtful: Option<DoubtfulCheck>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Peculiarity {
    /// The instance has no check of its own.
    Unchecked,
    NoPort,
    /// The instance's address is a host name.
    HostName,
    Ipv6,
}

impl Peculiarity {
    fn text(self) -> &'static str {
        match self {
            Self::Unchecked => t!("no check"),
            Self::NoPort => t!("no port"),
            Self::HostName => t!("a host name as address"),
            Self::Ipv6 => t!("an IPv6 address"),
        }
    }
}

pub(super) fn differing(facts: &Facts<'_>) -> Vec<Finding> {
    let fix = t!("if that is not meant, register all instances with one definition");
    let of_service = |(service, Instances { nodes, peculiar, .. }): (&String, &Instances)| {
        let count = nodes.len();
        let describe = |(peculiarity, nodes): (&Peculiarity, &Vec<String>)| {
            let some = nodes.len();
            let nodes = names(nodes.iter().map(String::as_str).collect::<BTreeSet<_>>());
            let what = peculiarity.text();
            (some < count).then(|| t!("{some} of {count} instances have {what}, on {nodes}", some, count, what, nodes))
        };
        let evidence = joined(peculiar.iter().map(describe));
        (!evidence.is_empty()).then(|| Finding::new(Advice, service, evidence, fix))
    };
    let mut spellings: BTreeMap<String, Vec<&str>> = BTreeMap::new();
    facts.services().for_each(|(name, _)| spellings.entry(name.to_lowercase()).or_default().push(name));
    let evidence = t!("these names differ only in case, so DNS and the catalog take them for one service");
    let of_spellings = spellings.into_values().filter(|all| all.len() > 1);
    let of_spellings = of_spellings.map(|all| Finding::new(Advice, &names(all), evidence, fix));
    of_spellings.chain(facts.services().filter_map(of_service)).collect()
}

/// Finds passing checks whose output reports a failure. This is only advice, since an endpoint may report a failed part
/// that the service can do without.
pub(super) fn doubtful_checks(facts: &Facts<'_>) -> Vec<Finding> {
    let finding = |(service, instances): (&String, &Instances)| {
        let DoubtfulCheck { node, id, output } = instances.doubtful.as_ref()?;
        let output = masked_line(output, OUTPUT_CHARS_MAX);
        let evidence = t!("the check {id} on {node} passes with this output: {output}", id, node, output);
        let fix =
            t!("only the HTTP status or the exit code counts: let the endpoint answer 503, or the script exit with 2");
        Some(Finding::new(Advice, service, evidence, fix))
    };
    facts.services().filter_map(finding).collect()
}

/// Finds services whose instances have no checks. This is only advice, since the health of its node may be all that a
/// service needs.
pub(super) fn unchecked(facts: &Facts<'_>) -> Vec<Finding> {
    let has_no_check = |it: &Instances| it.peculiar.get(&Peculiarity::Unchecked).map(Vec::len) == Some(it.nodes.len());
    let unchecked = names(facts.services().filter(|(_, it)| has_no_check(it)).map(|(name, _)| name.as_str()));
    let evidence = t!("no instance has a check of its own, so a dead one stays in DNS and passes");
    let fix =
        t!("add a check to the definition of the service; a check that is registered separately needs `ServiceID`");
    (!unchecked.is_empty()).then(|| Finding::new(Advice, &unchecked, evidence, fix)).into_iter().collect()
}
