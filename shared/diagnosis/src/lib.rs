//! The rules that find problems in a cluster, for `console doctor` and the "Needs attention" lists.
//!
//! A rule is a pure function of [`Facts`], and a [`Rule`]. A front end fills in the facts that it has; a rule
//! finds nothing in facts that are missing. Each rule has a row in `findings.md`.
//!
//! Each condition of an agent becomes a finding in `conditions`. `log` derives conditions for agents that keep none.

pub mod attention;
mod backups;
mod catalog;
mod causes;
mod checks;
mod conditions;
mod deletions;
mod facts;
mod federation;
mod gossip;
mod harmless;
mod hosts;
mod instances;
mod interruptions;
mod locks;
mod log;
mod losses;
mod name_claims;
mod passed_checks;
mod paths;
mod proportions;
mod quorum;
mod remedies;
mod repetitions;
mod replicas;
mod requests;
mod rules;
mod security;
mod servers;
mod settings;
mod shape;
mod symptoms;
#[cfg(test)]
mod tests;
mod zones;

pub use causes::merge_effects;
pub use facts::{
    AgentFacts, Audit, Backups, CatalogNode, CheckReport, Culprit, Disk, Dns, DnsToken, ExpiringToken, Facts,
    GossipView, Keyring, Logins, MemberReport, Process, RaftView, Registrations, Survey, Tokenless, ValueSize,
};
pub use instances::{DoubtfulCheck, Instances, Peculiarity, tells_of_failure};
pub use interruptions::{Interruption, interruptions};
pub use log::{Log, LogEntry};
pub use name_claims::is_settled;
pub use passed_checks::passed_checks;
pub use paths::{AddressFault, BadAddress, DnsMismatch, DnsTrial, EmptyQuery, ROUND_TRIP_MS_MAX, is_dns_label};
pub use proportions::{Census, GroupedBy, Record, RecordGroup, rate_text};
pub use requests::MissedRequest;
pub use rules::Rule;
use serde::Serialize;
pub use shape::{masked, name_shape};
use shared_api::conditions::Kind;
use shared_api::conditions::Severity;
use shared_cluster::mark::Mark;
use shared_cluster::wording::{NAMES_MAX, names};
use shared_time::WallTime;

/// The most findings of one rule. The search stops there.
pub const FINDINGS_MAX: usize = 200;
/// The most characters of a check's output in one finding.
const OUTPUT_CHARS_MAX: usize = 300;
const SECOND_US: u64 = 1_000_000;
/// Older events and lines of logs are ignored.
const REMEMBERED_US: u64 = 900 * SECOND_US;

/// One problem. The serialized fields are those of `console doctor --json`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct Finding {
    pub id: Rule,
    pub severity: Severity,
    pub subject: String,
    pub evidence: String,
    pub fix: String,
    /// The findings that this one explains, or that it stands for. They have no effects of their own.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub effects: Vec<Self>,
    /// The mark and the category of the finding's row in "Needs attention". `None` if the verdict line or another row
    /// already shows the problem.
    #[serde(skip)]
    pub row: Option<(Mark, &'static str)>,
    #[serde(skip)]
    pub since: Option<WallTime>,
    /// The affected LAN member, if any.
    #[serde(skip)]
    pub member: Option<String>,
    /// The node and the ID of its check, if it is about a single one.
    #[serde(skip)]
    pub check: Option<(String, String)>,
    /// The ID of the check's instance, if an agent has it; or the refused caller.
    #[serde(skip)]
    pub object: Option<String>,
    /// The kind of the conditions that the finding reports.
    #[serde(skip)]
    pub condition: Option<Kind>,
    /// The agent's own words in the evidence, which follow a general phrase and a colon.
    #[serde(skip)]
    pub quote: String,
    /// The first and the last time of what the finding reports. It is used to tell whether a restart explains another
    /// finding.
    #[serde(skip)]
    pub period: Option<(WallTime, WallTime)>,
    #[serde(skip)]
    pub is_restart: bool,
}

impl Finding {
    /// A finding without the ID of its rule, which [`diagnose`] adds.
    pub fn new(severity: Severity, subject: &str, evidence: impl Into<String>, fix: impl Into<String>) -> Self {
        Self { severity, subject: subject.to_owned(), evidence: evidence.into(), fix: fix.into(), ..Self::default() }
    }

    /// The evidence for a row, whose end may be cut off: the agent's own words come before the general phrase.
    pub fn row_text(&self) -> String {
        match self.evidence.split_once(&format!(": {}", self.quote)) {
            Some((phrase, rest)) if !self.quote.is_empty() => format!("{}; {phrase}{rest}", self.quote),
            _ => self.evidence.clone(),
        }
    }

    /// Whether the finding reports harm that exists now, as opposed to advice or a forecast. Only such a finding can be
    /// the cause of others.
    fn is_present_harm(&self) -> bool {
        self.severity == Severity::Critical || self.severity == Severity::Warning && !self.id.is_forecast()
    }

    /// Gives the finding a row in "Needs attention", with the mark of its severity.
    fn listed(self, word: &'static str) -> Self {
        let mark = Mark::from(self.severity);
        self.marked(mark, word)
    }

    /// Gives the finding a row in "Needs attention" with another mark than that of its severity, such as the mark of a
    /// failed member.
    fn marked(self, mark: Mark, word: &'static str) -> Self {
        Self { row: Some((mark, word)), ..self }
    }

    fn since(self, since: Option<WallTime>) -> Self {
        Self { since, ..self }
    }

    fn about(self, member: &str) -> Self {
        Self { member: Some(member.to_owned()).filter(|name| !name.is_empty()), ..self }
    }
}

/// Runs all rules, and returns their findings, worst first. A finding from an agent's condition replaces that of the
/// same rule and subject, unless the latter is more severe.
pub fn diagnose(facts: &Facts<'_>) -> Vec<Finding> {
    let of_rule = |id: Rule| id.find(facts).into_iter().take(FINDINGS_MAX).map(move |it| Finding { id, ..it });
    let mut findings: Vec<Finding> = Rule::ALL.iter().copied().flat_map(of_rule).collect();
    for new in conditions::findings(facts) {
        match findings.iter_mut().find(|it| it.id == new.id && it.subject == new.subject && it.condition.is_none()) {
            Some(known) if known.severity < new.severity => {}
            Some(known) => *known = new,
            None => findings.push(new),
        }
    }
    sort(&mut findings);
    findings
}

fn sort(findings: &mut [Finding]) {
    findings.sort_by_key(|finding| {
        // A failed probe is a single observation, so it is sorted after the problems that have lasted.
        let is_probe = finding.id == Rule::PathFailed && finding.condition.is_none();
        let rank = if is_probe { Rule::PathSlow } else { finding.id };
        (finding.severity, finding.id.is_forecast() && !finding.is_present_harm(), rank, finding.id)
    });
}

/// Splits subjects into the groups that each get a finding: one group for each subject, or a single group if there are
/// many.
fn per_finding<T>(subjects: &[T]) -> impl Iterator<Item = &[T]> {
    subjects.chunks(if subjects.len() > NAMES_MAX { subjects.len() } else { 1 })
}

/// Joins the parts of the evidence that are known.
fn joined(parts: impl IntoIterator<Item = Option<String>>) -> String {
    parts.into_iter().flatten().collect::<Vec<_>>().join("; ")
}
