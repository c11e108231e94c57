//! Rules about nodes, registrations and keys.

use std::collections::HashMap;

use shared_api::conditions::Kind;
use shared_cluster::change_request::quoted;
use shared_events::MemberStatus;
use shared_events::consul_server::is_quorate;
use shared_i18n::t;
use shared_lists::health::SERVER_SERVICE;
use shared_text::format;

use super::Severity::{Advice, Warning};
use super::losses::Loss;
use super::{AgentFacts, CatalogNode, FINDINGS_MAX, Facts, Finding, names, per_finding};

/// The default of `kv_max_value_size`.
pub(super) const VALUE_BYTES_MAX: usize = 512 << 10;

/// Why an agent does not write its registrations, and the fix.
fn sync_obstacle(facts: &Facts<'_>, agent: &AgentFacts) -> (&'static str, String) {
    let program = facts.program();
    if agent.named_leader().is_none() || agent.is_forwarding_stuck() {
        (t!("the agent does not reach the leader"), t!("restore its contact with the servers, at port 8300").to_owned())
    } else if agent.config.has_acls() {
        let fix = t!(
            "register with a token that has service:write (`token` in the definition), and set `acl.tokens.agent` to one with node:write, then `{program} reload`",
            program
        );
        (t!("ACLs block the registration"), fix)
    } else {
        (t!("the servers refuse it"), t!("the agent's log has the reason: `{program} monitor`", program))
    }
}

pub(super) fn service_not_synced(facts: &Facts<'_>) -> Vec<Finding> {
    let mut found = Vec::new();
    for agent in &facts.survey.agents {
        let Some(services) = &agent.registrations else { continue };
        let node = &agent.node;
        let (cause, fix) = sync_obstacle(facts, agent);
        for id in services.at_agent.difference(&services.in_catalog).take(FINDINGS_MAX) {
            let evidence =
                t!("registered at the agent of {node}, missing in the catalog; likely cause: {cause}", node, cause);
            found.push(Finding::new(Warning, &format!("{node}/{id}"), evidence, &fix).about(node));
        }
        for id in services.outdated_checks.iter().take(FINDINGS_MAX) {
            let evidence =
                t!("the catalog lacks the status that this check has at {node}; likely cause: {cause}", node, cause);
            found.push(Finding::new(Warning, &format!("{node}/{id}"), evidence, &fix).about(node));
        }
    }
    found
}

pub(super) fn node_not_synced(facts: &Facts<'_>) -> Vec<Finding> {
    let unregistered = facts.unregistered;
    // The survey's catalog may be newer than the list of unregistered clients, so a client that has registered
    // meanwhile is left out.
    let has_registered =
        |name: &&String| facts.survey.catalog.iter().flatten().any(|it| it.is_of_agent && it.name == **name);
    if unregistered.names.iter().take_while(has_registered).count() == unregistered.count {
        return Vec::new();
    }
    let program = facts.program();
    let has_acls = facts.members.iter().any(|it| it.state.tags.get("acls").is_some_and(|mode| mode != "0"));
    let is_collected = facts.survey.conditions.as_ref().is_some_and(|all| !all.collector.is_empty() && !all.filtered);
    let has_good_token = |name: &String| {
        facts.member(name).is_some_and(|it| is_quorate(&it.tags)) && !facts.reports(name, &[Kind::AgentToken])
    };
    let fix = if is_collected && unregistered.names.iter().all(has_good_token) {
        t!("they report no refused token; if an application overwrites their nodes by `/v1/catalog/register`, let it use `/v1/agent/service` there").to_owned()
    } else if has_acls {
        t!(
            "ACLs probably block them and their services; on each, set `acl.tokens.agent` to a token with node:write, then `{program} reload`",
            program
        )
    } else {
        t!("open port 8300 from them to the servers, and compare their TLS settings").to_owned()
    };
    let only = if unregistered.count == 1 { unregistered.names.first() } else { None };
    let finding =
        Finding::new(Warning, only.map_or("clients", String::as_str), unregistered.sentence(), fix).listed("catalog");
    vec![finding.about(only.map_or("", String::as_str))]
}

pub(super) fn deregister_node(node: &str) -> String {
    Loss::Node.after(deregister(&serde_json::json!({ "Node": node })))
}

fn deregister(body: &serde_json::Value) -> String {
    format!("`curl -X PUT -d {} http://127.0.0.1:8500/v1/catalog/deregister`", quoted(&body.to_string()))
}

pub(super) fn orphans(facts: &Facts<'_>) -> Vec<Finding> {
    if !facts.is_view_current() {
        return Vec::new();
    }
    let Some(catalog) = &facts.survey.catalog else { return Vec::new() };
    let status: HashMap<&str, MemberStatus> =
        facts.members.iter().map(|it| (it.state.name.as_str(), it.state.status)).collect();
    // A node that is no gossip member is orphaned only if no agent registered it: such an agent may still run, without
    // contact to the servers.
    let is_agentless = |node: &CatalogNode| match status.get(node.name.as_str()) {
        Some(status) => *status == MemberStatus::Left,
        None => !node.has_agent(),
    };
    let nodes = catalog.iter().filter(|node| !status.is_empty() && !node.is_external && is_agentless(node));
    let (deserted, mut unattended): (Vec<&CatalogNode>, _) = nodes.partition(|node| node.serf_health.is_some());
    // A session needs a node, so programs without an agent, such as LiteFS, register one for their lock.
    unattended.retain(|node| !node.has_session);
    let remove = |node: &CatalogNode| deregister_node(&node.name);
    let of_deserted = |node: &&CatalogNode| {
        Finding::new(Warning, &node.name, t!("its agent is gone, and the catalog still has the node"), remove(node))
    };
    // Nodes without agents are grouped, since a program that registers its instances directly in the catalog may have
    // hundreds.
    let of_unattended = |group: &[&CatalogNode]| {
        let remove = remove(group.first()?);
        let evidence = t!("no agent runs there, so nothing checks or removes the services in the catalog");
        let fix = t!("if that is intended, give it the metadata `external-node=true`; else {remove}", remove);
        Some(Finding::new(Advice, &names(group.iter().map(|node| node.name.as_str())), evidence, fix))
    };
    let mut found: Vec<Finding> = deserted.iter().map(of_deserted).take(FINDINGS_MAX).collect();
    found.extend(per_finding(&unattended).filter_map(of_unattended));
    // Only agents that know a leader are examined: an agent without servers has had no chance to remove a service from
    // the catalog.
    for (AgentFacts { node, registrations, .. }, _) in facts.followers() {
        let ids = registrations.iter().flat_map(|services| services.in_catalog.difference(&services.at_agent));
        found.extend(ids.filter(|id| *id != SERVER_SERVICE).take(FINDINGS_MAX).map(|id| {
            let remove = deregister(&serde_json::json!({ "Node": node, "ServiceID": id }));
            let evidence = t!("in the catalog, and unknown to the agent of {node}", node);
            let fix = Loss::Instance.after(t!(
                "register it at that agent, which otherwise removes it if its token may; or {remove}",
                remove
            ));
            Finding::new(Warning, &format!("{node}/{id}"), evidence, fix).about(node)
        }));
    }
    found
}

pub(super) fn large_values(facts: &Facts<'_>) -> Vec<Finding> {
    let mut large: Vec<_> = facts.survey.values.iter().filter(|value| value.bytes >= VALUE_BYTES_MAX / 2).collect();
    large.sort_by_key(|value| std::cmp::Reverse(value.bytes));
    let Some(largest) = large.first() else { return Vec::new() };
    let severity = if largest.bytes >= VALUE_BYTES_MAX * 9 / 10 { Warning } else { Advice };
    let key = &largest.key;
    let size = format::count(largest.bytes as u64 >> 10);
    let evidence = t!(
        "{key} has {size} KiB; writes above 512 KiB are refused by default, and large ones delay heartbeats",
        key,
        size
    );
    let fix = t!("split or compress such values, or keep them elsewhere");
    vec![Finding::new(severity, &names(large.iter().map(|value| value.key.as_str())), evidence, fix)]
}
