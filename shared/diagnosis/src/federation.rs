//! Rules about the datacenters of a federation.

use std::collections::BTreeSet;

use shared_cluster::change_request::quoted;
use shared_cluster::datacenter::{Acls, Datacenter};
use shared_i18n::t;

use super::Severity::{Advice, Critical, Warning};
use super::losses::Loss;
use super::{Facts, Finding, names};

pub(super) fn unreachable(facts: &Facts<'_>) -> Vec<Finding> {
    let finding = |it: &Datacenter| {
        let (evidence, fix) = match it.servers_alive {
            Some(0) => (
                t!("all of its servers have failed in the WAN pool").to_owned(),
                Loss::WanMember.after(t!(
                    "if it is gone for good, for each: `{program} force-leave -wan -prune NODE.{name}`",
                    program = facts.program(),
                    name = it.name
                )),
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

/// Finds servers that have failed in the WAN pool. Other rules report a datacenter whose servers have all failed, and a
/// server that has also failed in the LAN pool.
pub(super) fn failed_servers(facts: &Facts<'_>) -> Vec<Finding> {
    let is_explained = |member: &str| {
        let (node, datacenter) = member.rsplit_once('.').unwrap_or((member, ""));
        let is_lost = facts.survey.datacenters.iter().any(|it| it.name == datacenter && !it.error.is_empty());
        let local = facts.member(node).filter(|it| it.tags.get("dc").is_some_and(|it| it == datacenter));
        is_lost || local.is_some_and(|it| !shared_cluster::member::is_up(it.status))
    };
    let failed = facts.survey.agents.iter().flat_map(|agent| &agent.gossip.failed_in_wan).map(String::as_str);
    let failed: BTreeSet<&str> = failed.filter(|member| !is_explained(member)).collect();
    let finding = |member: &&str| {
        let reporters =
            facts.survey.agents.iter().filter(|it| it.gossip.failed_in_wan.iter().any(|failed| failed == member));
        let servers = names(reporters.map(|agent| agent.node.as_str()));
        let evidence = t!("it has failed in the WAN pool of {servers}", servers);
        let fix = Loss::WanMember.after(t!(
            "start it, or open port 8302 for TCP and UDP; if it is gone for good: `{program} force-leave -wan {name}`",
            program = facts.program(),
            name = quoted(member)
        ));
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
            "its servers need a path to the primary, and a token with acl:write as `acl.tokens.replication`, then `{program} reload`",
            program = facts.program()
        );
        Some(Finding::new(Critical, &it.name, evidence, fix))
    };
    facts.survey.datacenters.iter().filter_map(finding).collect()
}
