//! Rules about checks that do not pass, and the services that they take out of DNS.

use std::collections::{BTreeMap, BTreeSet};

use shared_api::changes::{self, Action};
use shared_api::conditions::Kind;
use shared_cluster::change_request::quoted;
use shared_cluster::mark::Mark;
use shared_cluster::wording;
use shared_events::MemberStatus;
use shared_events::consul_server::is_quorate;
use shared_i18n::t;
use shared_lists::health::{Health, SERF_HEALTH, is_maintenance};

use super::Severity::{Advice, Warning};
use super::losses::Loss;
use super::{CheckReport, FINDINGS_MAX, Facts, Finding, Instances, Rule, SECOND_US, Severity, joined, names, remedies};

/// A check that has been critical for this long is a failure, and not just its instance starting or stopping.
pub(super) const LONG_CRITICAL_US: u64 = 60 * SECOND_US;
/// The failures of this many services on one node are one finding.
const SERVICES_OF_NODE_MIN: usize = 3;
const INSTANCES_NAMED_MAX: usize = 16;
/// The most checks that are grouped into findings. The worst ones are taken.
const CHECKS_MAX: usize = 10 * FINDINGS_MAX;

impl CheckReport<'_> {
    /// Whether the check may not have run yet: a new check is critical and has no output until it changes.
    fn awaits_result(&self) -> bool {
        self.health == Health::Critical && self.output.is_empty() && !self.has_changed && !is_maintenance(self.id)
    }

    /// Whether the check's agent may have an output that the catalog lacks.
    ///
    /// Consul: an agent defers an output that comes without a change of status, also the first one.
    fn may_have_deferred_output(&self, facts: &Facts<'_>) -> bool {
        self.awaits_result() && facts.member(self.node).is_some_and(|state| !is_quorate(&state.tags))
    }

    /// Whether this is the check of an instance that has not been healthy yet, of a service that is new and that no
    /// program asks for.
    fn is_of_new_service(&self, facts: &Facts<'_>) -> bool {
        let recent = facts.survey.recent.iter().flat_map(|recent| &recent.changes);
        let mut of_service =
            recent.filter(|it| it.object.kind == changes::Kind::Service && it.object.name == self.service);
        let has_predecessor = of_service.clone().any(|change| change.action == Action::Deleted);
        let is_starting = of_service.any(|change| {
            let is_own = change.object.node == self.node && change.object.id == self.service_id;
            let is_young = facts.now.micros_since(change.time) < LONG_CRITICAL_US;
            let changed_at = self.since.filter(|_| !self.is_dated_by_sight);
            let has_changed = changed_at.is_some_and(|at| at.micros_since(change.time) > SECOND_US);
            is_own && change.action == Action::Created && is_young && !has_changed
        });
        is_starting && !has_predecessor && !super::conditions::is_looked_for(facts, self.service)
    }

    fn concerns(&self, service: &str, instances: &Instances) -> bool {
        (self.service.is_empty() || self.service == service) && instances.nodes.iter().any(|node| node == self.node)
    }

    fn reason(&self, facts: &Facts<'_>) -> String {
        match self.output {
            reason if is_maintenance(self.id) => wording::maintenance(reason),
            _ if self.may_have_deferred_output(facts) => t!("critical, reason only at its agent").to_owned(),
            _ if self.awaits_result() => t!("has not passed yet").to_owned(),
            "" => t!("{status}, without output", status = self.health.word()),
            output => shared_lists::check_output::reason(output),
        }
    }

    fn fix(&self, facts: &Facts<'_>) -> String {
        let id = self.id;
        if self.may_have_deferred_output(facts) {
            t!(
                "on {node}, `/v1/agent/checks` has the output of {id}; Consul sends it to the catalog within `check_update_interval`",
                node = self.node,
                id
            )
        } else if self.awaits_result() {
            t!(
                "the check {id} is critical until it first passes; the result of a TTL check must come from its application",
                id
            )
        } else if self.service.is_empty() {
            t!("repair what the node's check {id} checks, or give that check only to the services that need it", id)
        } else {
            Loss::Instance
                .after(t!("repair the instance, or correct its check; deregister an instance that is retired"))
        }
    }

    fn finding(&self, facts: &Facts<'_>, id: Rule, severity: Severity, remark: &str, fix: String) -> Finding {
        let subject = match self.service {
            "" if is_maintenance(self.id) => self.node,
            "" => self.id,
            service => service,
        };
        let evidence = t!("{reason}, on {node}", reason = self.reason(facts), node = self.node) + remark;
        let finding = Finding::new(severity, subject, evidence, fix).since(self.since);
        let finding = match wording::check_mark(self.id, self.health) {
            mark if is_maintenance(self.id) => finding.marked(mark, "maint"),
            Mark::Good => finding.listed("check"),
            mark => finding.marked(mark, "check"),
        };
        let check = Some((self.node.to_owned(), self.id.to_owned()));
        let is_retirable = self.member.is_some() && !self.service_id.is_empty() && !is_maintenance(self.id);
        let object =
            (is_retirable && id == Rule::CheckFailing && !self.awaits_result()).then(|| self.service_id.to_owned());
        Finding { id, check, object, ..finding.about(if self.member.is_some() { self.node } else { "" }) }
    }
}

/// Finds services without a healthy instance. The catalog may be older than the checks, so each node must still have a
/// critical check.
pub(super) fn services_down(facts: &Facts<'_>) -> Vec<Finding> {
    let finding = |(service, instances): (&String, &Instances)| {
        let critical =
            facts.checks.iter().filter(|it| it.health == Health::Critical && it.concerns(service, instances));
        let (planned, failures): (Vec<_>, Vec<&CheckReport<'_>>) = critical.partition(|it| is_maintenance(it.id));
        let nodes: BTreeSet<&str> = planned.iter().chain(&failures).map(|check| check.node).collect();
        let unplanned = failures.iter().filter(|check| planned.iter().all(|it| it.node != check.node));
        let check = unplanned.min_by_key(|check| check.awaits_result())?;
        let evidence = t!(
            "{reason}, on {node}; 0 of {count} instances pass, so DNS omits it",
            reason = check.reason(facts),
            node = check.node,
            count = instances.nodes.len()
        );
        let severity = if failures.iter().all(|check| check.is_of_new_service(facts)) { Advice } else { Warning };
        let finding = Finding::new(severity, service, evidence, check.fix(facts)).marked(Mark::Failed, "service");
        let is_still_down = instances.nodes.iter().all(|node| nodes.contains(node.as_str()));
        is_still_down.then(|| finding.since(check.since).about(if nodes.len() == 1 { check.node } else { "" }))
    };
    facts.services().filter(|(_, instances)| instances.is_down).take(FINDINGS_MAX).filter_map(finding).collect()
}

/// The checks that need a finding of their own. That excludes the `serfHealth` check of a failed member.
fn own_checks<'a>(facts: &'a Facts<'_>) -> impl Iterator<Item = &'a CheckReport<'a>> {
    let is_implied = |check: &CheckReport<'_>| check.id == SERF_HEALTH && check.member == Some(MemberStatus::Failed);
    facts.checks.iter().filter(move |check| !is_implied(check))
}

/// Finds the checks that were seen to flap, or whose agents report it.
pub(super) fn flapping(facts: &Facts<'_>) -> Vec<Finding> {
    let reported = facts.survey.flapping_checks();
    let finding = |check: &CheckReport<'_>| {
        let flaps = match check.flaps {
            Some(count) => t!("flapped {count}x in 10m", count),
            None if reported.contains(&(check.node, check.id)) => t!("{id} is flapping", id = check.id),
            None => return None,
        };
        let found = check.finding(facts, Rule::CheckFlapping, Warning, "", remedies::fix(facts, Kind::CheckFlapping));
        Some(Finding { evidence: format!("{flaps}; {}", found.evidence), ..found })
    };
    own_checks(facts).filter_map(finding).take(FINDINGS_MAX).collect()
}

pub(super) fn failing(facts: &Facts<'_>) -> Vec<Finding> {
    let reported = facts.survey.flapping_checks();
    let flaps = |check: &CheckReport<'_>| check.flaps.is_some() || reported.contains(&(check.node, check.id));
    let failing = own_checks(facts).filter(|check| check.health <= Health::Warning && !flaps(check));
    let (planned, mut failures): (Vec<_>, Vec<&CheckReport<'_>>) =
        failing.take(CHECKS_MAX).partition(|check| is_maintenance(check.id));
    let down: BTreeSet<&str> = facts.services().filter(|(_, it)| it.is_down).map(|(name, _)| name.as_str()).collect();
    failures.sort_by_key(|check| (check.health, check.awaits_result(), !down.contains(check.service)));
    let mut by_node: BTreeMap<&str, Vec<&CheckReport<'_>>> = BTreeMap::new();
    failures.into_iter().for_each(|check| by_node.entry(check.node).or_default().push(check));
    let mut found: Vec<Finding> = by_node.values().flat_map(|checks| of_node(facts, checks)).collect();
    found.extend(planned.into_iter().take(FINDINGS_MAX).map(|check| of_maintenance(facts, check)));
    found.sort_by_key(|finding| (finding.severity, finding.row.map(|(mark, _)| mark != Mark::Failed)));
    found
}

/// The findings for the checks of one node, which come gravest first.
fn of_node(facts: &Facts<'_>, checks: &[&CheckReport<'_>]) -> Vec<Finding> {
    let single = |check: &&CheckReport<'_>| {
        let is_long = check.since.is_some_and(|since| facts.now.micros_since(since) >= LONG_CRITICAL_US);
        let is_missed = !check.awaits_result() && super::conditions::is_looked_for(facts, check.service);
        let severity = if is_missed || is_long && check.health == Health::Critical { Warning } else { Advice };
        check.finding(facts, Rule::CheckFailing, severity, "", check.fix(facts))
    };
    let effects: Vec<Finding> = checks.iter().map(single).collect();
    let own = checks.iter().find(|check| check.service.is_empty());
    let Some(check) = own.or(checks.first()) else { return effects };
    let hosted = own.map(|own| facts.services().filter(|(service, instances)| own.concerns(service, instances)));
    let hosted = names(hosted.into_iter().flatten().map(|(service, _)| service.as_str()));
    let services: BTreeSet<&str> = checks.iter().map(|check| check.service).filter(|name| !name.is_empty()).collect();
    let (is_harmful, evidence) = if !hosted.is_empty() {
        let reason = check.reason(facts);
        let id = check.id;
        let status = check.health.word();
        let evidence = t!("{reason}; the node's check {id} makes {hosted} {status} there", reason, id, hosted, status);
        (!check.awaits_result(), evidence)
    } else if services.len() >= SERVICES_OF_NODE_MIN {
        let reason = check.reason(facts);
        let has_failed = |name: &str| checks.iter().any(|it| it.service == name && !it.is_of_new_service(facts));
        let is_down = facts.services().any(|(name, instances)| instances.is_down && has_failed(name));
        let count = checks.len();
        (is_down, t!("{reason}; {count} checks do not pass, of {services}", reason, count, services = names(services)))
    } else {
        return effects;
    };
    let severity = if is_harmful || effects.iter().any(|it| it.severity == Warning) { Warning } else { Advice };
    let finding = Finding::new(severity, check.node, evidence, check.fix(facts)).since(check.since);
    let mark = wording::check_mark(check.id, check.health);
    vec![Finding {
        effects,
        ..finding.marked(mark, "check").about(if check.member.is_some() { check.node } else { "" })
    }]
}

/// The command that removes the failing instances of a finding and of its effects.
pub(super) fn retirement(facts: &Facts<'_>, finding: &Finding) -> Option<String> {
    let failing = [finding].into_iter().chain(&finding.effects).filter(|it| it.id == Rule::CheckFailing);
    let instances: BTreeSet<_> = failing.filter_map(|it| Some((&it.check.as_ref()?.0, it.object.as_ref()?))).collect();
    let (node, id) = instances.first()?;
    let program = facts.program();
    if instances.len() == 1 {
        return Some(t!("on {node}: `{program} services deregister -id={id}`", node, program, id = quoted(id)));
    }
    let listed: Vec<_> = instances.iter().map(|(node, id)| format!("{id} ({node})")).collect();
    let instances = wording::first_names(listed.iter().map(String::as_str), INSTANCES_NAMED_MAX);
    Some(t!("on its node, `{program} services deregister -id=ID` for each of {instances}", program, instances))
}

fn of_maintenance(facts: &Facts<'_>, check: &CheckReport<'_>) -> Finding {
    let down = facts.services().filter(|(service, instances)| instances.is_down && check.concerns(service, instances));
    let down = names(down.map(|(service, _)| service.as_str()));
    let remark = joined([Some(String::new()), (!down.is_empty()).then(|| t!("DNS omits {down}", down))]);
    let service = check.id.split_once(':').map_or(String::new(), |(_, id)| format!(" -service={}", quoted(id)));
    let fix =
        t!("on {node}: `{program} maint -disable{service}`", node = check.node, program = facts.program(), service);
    check.finding(facts, Rule::CheckFailing, if down.is_empty() { Advice } else { Warning }, &remark, fix)
}
