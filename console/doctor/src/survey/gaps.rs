//! What a survey could not check, and why.

use std::collections::HashSet;

use console_ui::connection::ConnectionError;
use shared_cluster::diagnosis::{Finding, Severity, names};
use shared_i18n::{t, translate};

pub(super) const OTHER_AGENTS: &str = "other agents";

#[derive(Debug, Default)]
pub struct Gaps {
    all: Vec<Gap>,
    /// ACLs have refused or hidden something.
    pub(crate) is_token_weak: bool,
}

#[derive(Debug)]
struct Gap {
    severity: Severity,
    /// In English.
    what: &'static str,
    /// The names of `nodes` continue it.
    why: String,
    nodes: Vec<String>,
    fix: &'static str,
}

impl Gaps {
    /// Nodes with the same gap share a line. `node` may be empty.
    pub fn add(&mut self, what: &'static str, why: impl Into<String>, node: &str, fix: &'static str) {
        let why = why.into();
        let node = Some(node.to_owned()).filter(|node| !node.is_empty());
        match self.all.iter_mut().find(|gap| gap.what == what && gap.why == why) {
            Some(gap) => gap.nodes.extend(node),
            None => {
                self.all.push(Gap { severity: Severity::Advice, what, why, nodes: node.into_iter().collect(), fix })
            }
        }
    }

    /// Adds the gaps of a second look, which may have hidden a finding of the first.
    pub fn merge(&mut self, other: Self) {
        for Gap { what, why, nodes, fix, .. } in other.all {
            self.add(what, &why, "", fix);
            nodes.iter().for_each(|node| self.add(what, &why, node, fix));
        }
    }

    /// Removes the gaps about agents whose conditions stand in for their HTTP API.
    pub(crate) fn remove_agents(&mut self, nodes: &HashSet<&str>) {
        self.all.retain_mut(|gap| {
            gap.nodes.retain(|node| gap.what != OTHER_AGENTS || !nodes.contains(node.as_str()));
            gap.what != OTHER_AGENTS || !gap.nodes.is_empty()
        });
    }

    /// A gap so large that the other findings say little.
    pub fn add_serious(&mut self, what: &'static str, why: impl Into<String>, fix: &'static str) {
        self.all.push(Gap { severity: Severity::Warning, what, why: why.into(), nodes: Vec::new(), fix });
    }

    pub(super) fn add_unreachable(&mut self, node: &str, error: &ConnectionError) {
        let why = t!("the HTTP API {error} at", error);
        self.add(OTHER_AGENTS, why, node, t!("add `--addr` for each, or run the doctor on their hosts"));
    }

    pub(crate) fn add_unread_events(&mut self, what: &'static str, node: &str) {
        self.add(
            what,
            t!("the events could not be read at"),
            node,
            t!("they need agent:read, and an agent that answers in time"),
        );
    }

    pub fn into_findings(self) -> impl Iterator<Item = Finding> {
        self.all.into_iter().map(|Gap { severity, what, why, mut nodes, fix }| {
            nodes.sort_unstable();
            nodes.dedup();
            let evidence = format!("{why} {}", names(nodes.iter().map(String::as_str)));
            Finding::new(severity, translate(what), evidence.trim_end(), fix)
        })
    }
}
