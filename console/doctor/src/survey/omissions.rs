//! What a survey could not check, and why.

use std::collections::{BTreeMap, BTreeSet, HashSet};

use console_ui::messages::connection::ConnectionError;
use shared_api::conditions::Severity;
use shared_cluster::wording::names;
use shared_diagnosis::Finding;
use shared_i18n::{t, translate};

pub(super) const OTHER_AGENTS: &str = "other agents";

#[derive(Debug, Default)]
pub struct Omissions {
    /// Each omission with the nodes that it concerns. In the report, their names follow its reason.
    all: BTreeMap<Omission, BTreeSet<String>>,
    /// Whether ACLs have refused a request of the doctor, or hidden rows from it.
    pub(crate) is_token_weak: bool,
}

#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Omission {
    severity: Severity,
    /// The thing that was not checked, in untranslated English.
    what: &'static str,
    why: String,
    fix: &'static str,
}

impl Omissions {
    /// Notes that `what` was not checked at `node`, which may be empty. Nodes with the same omission share a line of
    /// the report.
    pub fn add(&mut self, what: &'static str, why: impl Into<String>, node: &str, fix: &'static str) {
        let nodes = self.all.entry(Omission { severity: Severity::Advice, what, why: why.into(), fix }).or_default();
        nodes.extend((!node.is_empty()).then(|| node.to_owned()));
    }

    /// Adds the omissions of the second pass. They matter because a finding of the first pass may be unconfirmed only
    /// for lack of data.
    pub fn merge(&mut self, other: Self) {
        other.all.into_iter().for_each(|(omission, nodes)| self.all.entry(omission).or_default().extend(nodes));
    }

    /// Removes the omissions about unreachable agents that report their conditions to the servers, since those stand in
    /// for their HTTP API.
    pub(crate) fn remove_agents(&mut self, reporting: &HashSet<&str>) {
        self.all.retain(|omission, nodes| {
            nodes.retain(|node| omission.what != OTHER_AGENTS || !reporting.contains(node.as_str()));
            omission.what != OTHER_AGENTS || !nodes.is_empty()
        });
    }

    /// Notes an omission so large that the other findings say little. It is reported as a warning.
    pub fn add_serious(&mut self, what: &'static str, why: impl Into<String>, fix: &'static str) {
        self.all.insert(Omission { severity: Severity::Warning, what, why: why.into(), fix }, BTreeSet::new());
    }

    pub(super) fn add_unreachable(&mut self, node: &str, error: &ConnectionError) {
        let why = t!("the HTTP API {error} at", error);
        self.add(OTHER_AGENTS, why, node, t!("add `--addr` for each, or run the doctor on their hosts"));
    }

    pub(crate) fn add_unread_events(&mut self, what: &'static str, node: &str) {
        let fix = t!("they need agent:read, and an agent that answers in time");
        self.add(what, t!("the events could not be read at"), node, fix);
    }

    pub fn into_findings(self) -> impl Iterator<Item = Finding> {
        self.all.into_iter().map(|(Omission { severity, what, why, fix }, nodes)| {
            let evidence = format!("{why} {}", names(nodes.iter().map(String::as_str)));
            Finding::new(severity, translate(what), evidence.trim_end(), fix)
        })
    }
}
