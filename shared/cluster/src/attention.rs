//! The "Needs attention" list: the findings of [`diagnosis`](super::diagnosis) as rows, worst first.

use serde::{Deserialize, Serialize};
use shared_time::WallTime;

use super::diagnosis::{Facts, Finding, diagnose};
use super::mark::Mark;

const ROWS_MAX: usize = 200;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Concern {
    pub mark: Mark,
    /// Category in one word: `failed`, `suspect`, `check`, `name`, `raft`.
    pub what: String,
    pub subject: String,
    pub text: String,
    /// Empty for a problem of the front end itself.
    #[serde(default)]
    pub fix: String,
    pub since: Option<WallTime>,
    /// The affected LAN member, if any.
    pub member: Option<String>,
}

impl Concern {
    /// A problem that only a front end can have, such as lost events.
    pub fn warning(what: &str, subject: &str, text: String, since: Option<WallTime>) -> Self {
        let what = what.to_owned();
        let subject = subject.to_owned();
        Self { mark: Mark::Warning, what, subject, text, fix: String::new(), since, member: None }
    }

    fn of(finding: Finding) -> Option<Self> {
        let Finding { row, subject, evidence, fix, since, member, .. } = finding;
        let (mark, what) = row?;
        // The word has a column of its own.
        let rest = evidence.strip_prefix(what).filter(|rest| rest.starts_with([',', ' ']));
        let text = rest.map_or(evidence.as_str(), |rest| rest.trim_start_matches([',', ' '])).to_owned();
        Some(Self { mark, what: what.to_owned(), subject, text, fix, since, member })
    }
}

/// The rows for these facts, and those of the front end.
pub fn concerns(facts: &Facts<'_>, own: Vec<Concern>) -> Vec<Concern> {
    let mut rows: Vec<Concern> = diagnose(facts).into_iter().filter_map(Concern::of).chain(own).collect();
    rows.sort_by_key(|row| match row.mark {
        Mark::Failed => 0,
        Mark::Suspect => 1,
        Mark::Quiet => 3,
        _ => 2,
    });
    rows.truncate(ROWS_MAX);
    rows
}
