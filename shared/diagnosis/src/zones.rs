//! The rule about zones: the quorum and the services that the failure of one would take with it.

use std::collections::BTreeMap;

use shared_cluster::server::ServerRow;
use shared_i18n::t;
use shared_lists::shown;

use super::Severity::Advice;
use super::{Facts, Finding, joined, names};

/// Finds the zones that the quorum depends on, or that have all healthy instances of a service. This is only advice,
/// since it may be meant. A node without a zone counts as being in another one.
pub(super) fn single_zone(facts: &Facts<'_>) -> Vec<Finding> {
    let zoned = facts.survey.catalog.iter().flatten().filter(|node| !node.zone.is_empty());
    let zones: BTreeMap<&str, &str> = zoned.map(|node| (node.name.as_str(), node.zone.as_str())).collect();
    let zone_of = |node: &str| zones.get(node).copied();
    let mut by_zone: BTreeMap<&str, Contents<'_>> = BTreeMap::new();
    let voters: Vec<&ServerRow> = facts.servers.iter().filter(|row| row.vote == Some(true)).collect();
    for zone in voters.iter().filter_map(|row| zone_of(&row.node)) {
        by_zone.entry(zone).or_default().voters += 1;
    }
    for (service, instances) in facts.services() {
        let mut of_instances = instances.healthy_nodes.iter().map(|node| zone_of(node));
        if let Some(Some(zone)) = of_instances.next()
            && of_instances.all(|other| other == Some(zone))
        {
            by_zone.entry(zone).or_default().services.push(service);
        }
    }
    by_zone.into_iter().filter_map(|(zone, contents)| contents.finding(zone, voters.len())).collect()
}

#[derive(Default)]
struct Contents<'a> {
    voters: usize,
    /// The services that have no healthy instance elsewhere.
    services: Vec<&'a str>,
}

impl Contents<'_> {
    fn finding(self, zone: &str, all: usize) -> Option<Finding> {
        let Self { voters, services } = self;
        // A single voter cannot be spread, and has a finding of its own.
        let has_quorum = all > 1 && voters * 2 >= all;
        let of_quorum =
            has_quorum.then(|| t!("the quorum depends on it: it has {voters} of {all} voters", voters, all));
        let of_services = (!services.is_empty())
            .then(|| t!("it has all healthy instances of {services}", services = names(services)));
        let evidence = joined([of_quorum, of_services]);
        let subject = t!("zone {zone}", zone = shown::name(zone));
        let fix = t!("spread them over more zones; `console impact --group zone` shows what each takes with it");
        (!evidence.is_empty()).then(|| Finding::new(Advice, &subject, evidence, fix))
    }
}
