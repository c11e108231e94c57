//! Rules about the datacenters of a federation.

use std::collections::BTreeSet;

use serde::Serialize;
use shared_i18n::t;
use shared_text::format;

use super::Severity::{Advice, Critical, Warning};
use super::{Facts, Finding, names};
use crate::change_request::quoted;
use crate::mark::Mark;

/// A datacenter, as the agent in use reaches it.
#[derive(Clone, Debug, Default, Serialize)]
pub struct Datacenter {
    pub name: String,
    /// The Raft address of its leader; empty without one.
    pub leader: String,
    /// Why it did not answer; empty if it did.
    pub error: String,
    /// The error of a request from its servers to the datacenter of the agent; empty after a success.
    /// Only the doctor asks them.
    #[serde(skip)]
    pub reverse_error: Option<String>,
    pub round_trip_us: Option<u64>,
    /// How many more of its servers may fail.
    pub failure_tolerance: Option<u64>,
    /// Its living servers in the WAN pool. Only servers know them.
    pub servers_alive: Option<usize>,
    pub acls: Option<Acls>,
    /// The numbers of passing and of all instances of the service that was asked for.
    pub instances: Option<(usize, usize)>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Acls {
    Primary,
    /// `lag` counts entries of the primary's log; it takes acl:read there.
    Replicated {
        primary: String,
        lag: Option<u64>,
    },
    Stalled {
        primary: String,
        cause: String,
    },
}

impl Acls {
    /// `primary` is empty in the primary itself.
    pub fn new(is_stalled: bool, primary: String, cause: String, lag: Option<u64>) -> Self {
        if primary.is_empty() {
            Self::Primary
        } else if !is_stalled {
            Self::Replicated { primary, lag }
        } else if cause.is_empty() {
            Self::Stalled { primary, cause: t!("the log of its leader has the cause").to_owned() }
        } else {
            Self::Stalled { primary, cause }
        }
    }
}

impl Datacenter {
    /// Whether requests work in exactly one direction.
    pub fn is_one_way(&self) -> bool {
        self.reverse_error.as_ref().is_some_and(|reverse| reverse.is_empty() != self.error.is_empty())
    }

    /// All that is known of it, in one line.
    pub fn summary(&self) -> (Mark, String) {
        let (mut mark, verdict) = if !self.error.is_empty() {
            (Mark::Warning, self.error.clone())
        } else if self.leader.is_empty() {
            (Mark::Warning, t!("no leader").to_owned())
        } else {
            (Mark::Good, t!("leader {address}", address = self.leader))
        };
        let acls = self.acls.as_ref().map(|acls| match acls {
            Acls::Primary => t!("primary").to_owned(),
            Acls::Replicated { primary, lag: None } => t!("replicates {primary}", primary),
            Acls::Replicated { primary, lag: Some(lag) } => t!("replicates {primary}, lag {lag}", primary, lag),
            Acls::Stalled { cause, .. } => {
                mark = Mark::Warning;
                t!("replication stalled: {cause}", cause)
            }
        });
        let instances = self.instances.map(|(passing, all)| t!("{passing} of {all} instances pass", passing, all));
        let tolerance = self.failure_tolerance.map(|count| t!("tolerates {count}", count));
        let parts = [instances, Some(verdict), self.round_trip_us.map(format::rtt), tolerance, acls];
        (mark, parts.into_iter().flatten().collect::<Vec<_>>().join(" · "))
    }
}

pub(super) fn unreachable(facts: &Facts<'_>) -> Vec<Finding> {
    let finding = |it: &Datacenter| {
        let (evidence, fix) = match it.servers_alive {
            Some(0) => (
                t!("all of its servers have failed in the WAN pool").to_owned(),
                t!(
                    "if it is gone for good, for each: `{program} force-leave -wan -prune NODE.{name}`",
                    program = facts.program(),
                    name = it.name
                ),
            ),
            _ => (
                t!("requests to it fail: {error}", error = it.error),
                t!("open port 8300 of its servers to those here; gossip on 8302 works without it").to_owned(),
            ),
        };
        Finding::new(Warning, &it.name, evidence, fix)
    };
    let is_cut_off = |it: &&Datacenter| !it.error.is_empty() && !it.is_one_way();
    facts.survey.datacenters.iter().filter(is_cut_off).map(finding).collect()
}

/// A datacenter whose servers have all failed, and a server that has failed in the LAN pool, have rules of their own.
pub(super) fn failed_servers(facts: &Facts<'_>) -> Vec<Finding> {
    let is_explained = |member: &str| {
        let (node, datacenter) = member.rsplit_once('.').unwrap_or((member, ""));
        let is_lost = facts.survey.datacenters.iter().any(|it| it.name == datacenter && !it.error.is_empty());
        let local = facts.member(node).filter(|it| it.tags.get("dc").is_some_and(|it| it == datacenter));
        is_lost || local.is_some_and(|it| !crate::member::is_up(it.status))
    };
    let failed = facts.survey.agents.iter().flat_map(|agent| &agent.failed_in_wan).map(String::as_str);
    let failed: BTreeSet<&str> = failed.filter(|member| !is_explained(member)).collect();
    let finding = |member: &&str| {
        let witnesses = facts.survey.agents.iter().filter(|it| it.failed_in_wan.iter().any(|failed| failed == member));
        let servers = names(witnesses.map(|agent| agent.node.as_str()));
        let evidence = t!("it has failed in the WAN pool of {servers}", servers);
        let fix = t!(
            "start it, or open port 8302 for TCP and UDP; if it is gone for good: `{program} force-leave -wan {name}`",
            program = facts.program(),
            name = quoted(member)
        );
        Finding::new(Advice, member, evidence, fix)
    };
    failed.iter().map(finding).collect()
}

pub(super) fn one_way(facts: &Facts<'_>) -> Vec<Finding> {
    let finding = |it: &Datacenter| {
        let evidence = match it.reverse_error.as_deref().unwrap_or_default() {
            "" => t!("its requests arrive here, but requests to it fail: {error}", error = it.error),
            error => t!("requests reach it, but its requests to this datacenter fail: {error}", error),
        };
        let fix = t!("open port 8300 between the servers of both in both directions");
        Finding::new(Warning, &it.name, evidence, fix)
    };
    facts.survey.datacenters.iter().filter(|it| it.is_one_way()).map(finding).collect()
}

pub(super) fn primaries(facts: &Facts<'_>) -> Vec<Finding> {
    let primaries = facts.survey.datacenters.iter().filter(|it| it.acls == Some(Acls::Primary));
    let names: Vec<_> = primaries.map(|it| it.name.as_str()).collect();
    let evidence = t!("each has ACLs of its own, so that the tokens of one are unknown in the others");
    let fix = t!("give all agents the same `primary_datacenter`");
    (names.len() > 1).then(|| Finding::new(Warning, &names.join(", "), evidence.to_owned(), fix)).into_iter().collect()
}

pub(super) fn stalled(facts: &Facts<'_>) -> Vec<Finding> {
    let finding = |it: &Datacenter| {
        let Some(Acls::Stalled { primary, cause }) = &it.acls else { return None };
        let evidence = t!("tokens that {primary} has revoked may stay valid there: {cause}", primary, cause);
        let fix = t!(
            "its servers need a path to the primary, and a token with acl:write: `{program} acl set-agent-token replication TOKEN`",
            program = facts.program()
        );
        Some(Finding::new(Critical, &it.name, evidence, fix))
    };
    facts.survey.datacenters.iter().filter_map(finding).collect()
}
