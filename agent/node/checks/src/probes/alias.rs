//! Alias checks: their status is the worst of the aliased service's checks and of those of its node.

use std::collections::{BTreeSet, HashMap};
use std::time::Duration;

use agent_backend::calls::catalog::NodeInfo;
use agent_backend::{Backend, Error, ReadOptions};
use agent_store::command::{CheckFields, CheckStatus};

/// How long a blocking query waits for a change.
const WAIT: Duration = Duration::from_secs(300);

/// The services and checks of a node.
#[derive(Clone, Debug, Default)]
pub struct NodeChecks {
    /// The IDs of the services.
    pub services: BTreeSet<String>,
    pub checks: Vec<CheckFields>,
    /// The IDs of the services whose health is unknown because a probe has yet to run. An empty ID stands for the node.
    pub unprobed: BTreeSet<String>,
}

/// A node's checks, arranged so that no alias has to visit them all.
pub(crate) struct Ranking {
    /// The node's name; empty if the alias names none.
    name: String,
    /// Whether the aliases themselves are among the checks.
    is_this_node: bool,
    /// The checks are sorted by status, with the worst last.
    node: NodeChecks,
    /// The positions of each service's checks, in ascending order. Those of the node have the empty ID.
    positions: HashMap<String, Vec<usize>>,
}

impl Ranking {
    pub(crate) fn new(name: &str, is_this_node: bool, mut node: NodeChecks) -> Self {
        // Consul: only `warning` and `critical` fail an alias.
        for check in node.checks.iter_mut().filter(|check| check.other_status.is_some()) {
            check.status = CheckStatus::Passing;
        }
        node.checks.sort_by_key(|check| check.status);
        let mut positions: HashMap<String, Vec<usize>> = HashMap::new();
        for (position, check) in node.checks.iter().enumerate() {
            // Aliases that depend on each other would never recover. One that is a check of this node fails all of its
            // services anyway.
            let is_alias_of_this_node = is_this_node && check.service_id.is_empty() && check.kind == "alias";
            if !is_alias_of_this_node {
                positions.entry(check.service_id.clone()).or_default().push(position);
            }
        }
        Self { name: name.to_owned(), is_this_node, node, positions }
    }

    /// Whether the health of the service and of its node is known.
    pub(crate) fn is_probed(&self, service: &str) -> bool {
        !self.node.unprobed.contains(service) && !self.node.unprobed.contains("")
    }

    /// Returns the status and output of the alias check `alias_id`, which follows `service`. With an empty `service`,
    /// only the checks of the node itself count.
    pub(crate) fn status(&self, alias_id: &str, service: &str) -> (CheckStatus, String) {
        let Self { name, is_this_node, node: NodeChecks { services, checks, .. }, positions } = self;
        if service.is_empty() && services.is_empty() && checks.is_empty() {
            return (
                CheckStatus::Critical,
                format!("Node {name} could not be found, or has no services and no checks"),
            );
        }
        if !service.is_empty() && !services.contains(service) {
            return (CheckStatus::Critical, format!("Service {service} could not be found on node {name}"));
        }
        let is_this_alias = |position: usize| *is_this_node && checks[position].id == alias_id;
        let worst_of = |owner: &str| positions.get(owner)?.iter().copied().rfind(|position| !is_this_alias(*position));
        match worst_of(service).max(worst_of("")).map(|position| &checks[position]) {
            None => (CheckStatus::Passing, "No checks found.".to_owned()),
            Some(worst) if worst.status == CheckStatus::Passing => {
                (CheckStatus::Passing, "All checks passing.".to_owned())
            }
            Some(worst) => (worst.status, format!("Aliased check {:?} failing: {}", worst.name, worst.output)),
        }
    }
}

/// Reads a node from the catalog with a blocking query. Returns the index for the next one.
pub(crate) async fn read_node(backend: &Backend, node: &str, index: u64) -> Result<(u64, NodeChecks), Error> {
    let options = ReadOptions { min_index: index, wait: WAIT, ..ReadOptions::STALE };
    let reply = backend.call(NodeInfo { node: node.to_owned() }, options).await?;
    let Some(found) = reply.answer else { return Ok((reply.index, NodeChecks::default())) };
    let checks = NodeChecks {
        services: found.services.iter().map(|service| service.fields.id.clone()).collect(),
        checks: found.checks.iter().map(|check| check.fields.clone()).collect(),
        unprobed: BTreeSet::new(),
    };
    Ok((reply.index, checks))
}

#[cfg(test)]
mod tests {
    use super::CheckStatus::{Critical, Passing, Warning};
    use super::*;

    fn node(services: &[&str], checks: Vec<CheckFields>) -> NodeChecks {
        NodeChecks { services: services.iter().map(|id| (*id).to_owned()).collect(), checks, ..NodeChecks::default() }
    }

    fn status(alias_id: &str, name: &str, service: &str, node: &NodeChecks) -> (CheckStatus, String) {
        Ranking::new(name, name.is_empty(), node.clone()).status(alias_id, service)
    }

    #[track_caller]
    fn check(given: &[(&str, &str, CheckStatus)], expected: (CheckStatus, &str)) {
        let made = |(id, service, status): &(&str, &str, CheckStatus)| CheckFields {
            id: (*id).to_owned(),
            name: format!("n-{id}"),
            status: *status,
            output: "why".to_owned(),
            service_id: (*service).to_owned(),
            ..CheckFields::default()
        };
        let checks = node(&["w"], given.iter().map(made).collect());
        let (status, output) = status("own", "", "w", &checks);
        assert_eq!((status, output.as_str()), expected, "{given:?}");
    }

    #[test]
    fn an_alias_has_the_worst_status_of_its_service_and_node() {
        check(&[], (Passing, "No checks found."));
        check(&[("a", "w", Passing), ("b", "", Passing)], (Passing, "All checks passing."));
        check(&[("a", "w", Warning), ("b", "w", Passing)], (Warning, "Aliased check \"n-a\" failing: why"));
        check(&[("a", "w", Warning), ("b", "", Critical)], (Critical, "Aliased check \"n-b\" failing: why"));
        check(&[("a", "other", Critical), ("own", "", Critical)], (Passing, "No checks found."));
        check(&[("a", "w", Warning), ("own", "w", Critical)], (Warning, "Aliased check \"n-a\" failing: why"));
        let (status, output) = status("own", "two", "w", &NodeChecks::default());
        assert_eq!((status, output.as_str()), (Critical, "Service w could not be found on node two"));
    }

    #[test]
    fn two_aliases_of_a_node_do_not_keep_each_other_critical() {
        let other =
            CheckFields { id: "cache".to_owned(), kind: "alias".to_owned(), status: Critical, ..Default::default() };
        let checks = node(&["db"], vec![other]);
        assert_eq!(status("own", "", "db", &checks).0, Passing);
        assert_eq!(status("own", "two", "db", &checks).0, Critical);
    }

    #[test]
    fn an_alias_without_a_service_has_the_status_of_the_node() {
        let made = |service: &str, status| CheckFields { service_id: service.to_owned(), status, ..Default::default() };
        let of = |checks| status("own", "two", "", &node(&[], checks)).0;
        assert_eq!(of(vec![made("", Passing), made("w", Critical)]), Passing);
        assert_eq!(of(vec![made("", Passing), made("", Critical)]), Critical);
        assert_eq!(of(Vec::new()), Critical);
    }
}
