//! The "Needs attention" list: the findings of [`diagnose`], one row for each cause, worst first.

use std::collections::{BTreeMap, HashMap, HashSet};

use shared_api::conditions::Conditions;
use shared_cluster::mark::Mark;
use shared_cluster::quorum::Verdict;
use shared_cluster::raft::ObservedRaft;
use shared_cluster::server::ServerRow;
use shared_cluster::wording::{first_names, server_mark};
use shared_i18n::t;
use shared_time::WallTime;

use super::{Facts, Finding, Rule, diagnose, merge_effects};

/// The most rows of the list. The least urgent ones are left out.
pub const ROWS_MAX: usize = 200;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Concern {
    /// The worst mark among this row and its parts.
    pub mark: Mark,
    /// Category in one word: `failed`, `suspect`, `check`, `name`, `raft`.
    pub what: String,
    pub subject: String,
    /// The number of earlier rows with the same category, subject and member. Those three and this number identify a
    /// row.
    pub ordinal: usize,
    pub text: String,
    /// The suggested fix. Empty for a problem of the front end itself.
    pub fix: String,
    pub since: Option<WallTime>,
    /// The affected LAN member, if any.
    pub member: Option<String>,
    /// The node and the ID of the check, if the row is about a single check.
    pub check: Option<(String, String)>,
    /// The problems that this one explains, worst first.
    pub parts: Vec<Self>,
}

impl Concern {
    /// A problem that only a front end can have, such as lost events.
    pub fn warning(what: &str, subject: &str, text: String, since: Option<WallTime>) -> Self {
        Self {
            mark: Mark::Warning,
            what: what.to_owned(),
            subject: subject.to_owned(),
            ordinal: 0,
            text,
            fix: String::new(),
            since,
            member: None,
            check: None,
            parts: Vec::new(),
        }
    }

    /// The checks of the row and of its parts.
    pub fn checks(&self) -> impl Iterator<Item = &(String, String)> {
        self.check.iter().chain(self.parts.iter().filter_map(|part| part.check.as_ref()))
    }

    fn of(finding: Finding) -> Option<Self> {
        let evidence = finding.row_text();
        let Finding { row, subject, fix, since, member, check, effects, .. } = finding;
        let (mark, what) = row?;
        // The category has a column of its own, so it is removed from the start of the text.
        let rest = evidence.strip_prefix(what).filter(|rest| rest.starts_with([',', ' ']));
        let text = rest.map_or(evidence.as_str(), |rest| rest.trim_start_matches([',', ' '])).to_owned();
        let mut parts: Vec<Self> = effects.into_iter().filter_map(Self::of).collect();
        // A part that says a service is down is dropped if another part shows that service's failing check.
        let checked: HashSet<String> =
            parts.iter().filter(|it| it.check.is_some()).map(|it| it.subject.clone()).collect();
        parts.retain(|part| part.check.is_some() || !checked.contains(&part.subject));
        parts.sort_by_key(|part| rank(part.mark));
        let mark = parts.first().map(|worst| worst.mark).filter(|worst| rank(*worst) < rank(mark)).unwrap_or(mark);
        let since = since.or_else(|| parts.iter().filter_map(|part| part.since).min());
        Some(Self { mark, what: what.to_owned(), subject, ordinal: 0, text, fix, since, member, check, parts })
    }

    /// One row for all advice of one rule, with the text of the first. `None` if there is none.
    fn of_advice(mut parts: Vec<Self>) -> Option<Self> {
        if parts.len() < 2 {
            return parts.pop();
        }
        let first = &parts[0];
        let subject = first_names(parts.iter().map(|part| part.subject.as_str()), 1);
        let row = Self { subject, member: None, check: None, ..first.clone() };
        Some(Self { since: parts.iter().filter_map(|part| part.since).min(), parts, ..row })
    }
}

/// Builds the rows of the list from the findings for these facts, and from `own`, the front end's own problems. Advice
/// is listed only while there is no problem; the doctor always has it.
pub fn concerns(facts: &Facts<'_>, own: Vec<Concern>) -> Vec<Concern> {
    let mut rows: Vec<Concern> = Vec::new();
    let mut advice: BTreeMap<Rule, Vec<Concern>> = BTreeMap::new();
    for cause in merge_effects(facts, diagnose(facts)) {
        let rule = cause.id;
        match Concern::of(cause) {
            Some(row) if row.mark == Mark::Quiet => advice.entry(rule).or_default().push(row),
            row => rows.extend(row),
        }
    }
    rows.extend(own);
    if rows.is_empty() {
        rows.extend(advice.into_values().filter_map(Concern::of_advice));
    }
    rows.sort_by_key(|row| rank(row.mark));
    rows.truncate(ROWS_MAX);
    let mut counts = HashMap::new();
    for row in &mut rows {
        let count = counts.entry((row.what.clone(), row.subject.clone(), row.member.clone())).or_insert(0);
        row.ordinal = *count;
        *count += 1;
    }
    rows
}

/// Whether Raft is healthy enough that the list of problems is shown before the servers.
pub fn is_calm(verdict: Verdict, raft: &ObservedRaft, servers: &[ServerRow]) -> bool {
    let is_fine = |row: &ServerRow| matches!(server_mark(row), Mark::Leader | Mark::Good | Mark::Quiet);
    // A token that may not read the votes leaves the verdict unclear.
    let has_quorum = matches!(verdict, Verdict::Ok(_) | Verdict::Unclear(_)) && raft.has_leader();
    has_quorum && servers.iter().all(is_fine)
}

/// Why the list may be incomplete. `None` if every live agent has reported its conditions.
pub fn blind_spot(conditions: Option<&Conditions>) -> Option<String> {
    let Some(conditions) = conditions else { return Some(t!("the agents' own reports are unavailable").to_owned()) };
    let unheard = conditions.pending + conditions.unsupported;
    let agents = unheard + conditions.reporting;
    if conditions.collector.is_empty() {
        Some(t!("no server has the agents' own reports").to_owned())
    } else if conditions.filtered {
        Some(t!("ACLs hide some of the agents' reports").to_owned())
    } else if unheard > 0 {
        Some(t!("no report from {unheard} of {agents} agents", unheard, agents))
    } else {
        (conditions.omitted > 0).then(|| t!("{count} more reports are omitted", count = conditions.omitted))
    }
}

/// The text of an empty list, which claims no more than is known.
pub fn nothing(conditions: Option<&Conditions>) -> String {
    match blind_spot(conditions) {
        Some(reason) => t!("nothing seen, but {reason}", reason),
        None => t!("nothing: no agent reports a problem").to_owned(),
    }
}

fn rank(mark: Mark) -> u8 {
    match mark {
        Mark::Failed => 0,
        Mark::Suspect => 1,
        Mark::Quiet => 3,
        _ => 2,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_empty_list_says_what_is_unknown() {
        let all = || Conditions { collector: "srv-1".into(), reporting: 3, ..Conditions::default() };
        for (conditions, expected) in [
            (Some(all()), "nothing: no agent reports a problem"),
            (None, "nothing seen, but the agents' own reports are unavailable"),
            (Some(Conditions::default()), "nothing seen, but no server has the agents' own reports"),
            (Some(Conditions { filtered: true, ..all() }), "nothing seen, but ACLs hide some of the agents' reports"),
            (
                Some(Conditions { pending: 1, unsupported: 1, ..all() }),
                "nothing seen, but no report from 2 of 5 agents",
            ),
        ] {
            assert_eq!(nothing(conditions.as_ref()), expected);
        }
    }
}
