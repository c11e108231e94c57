//! Alias checks: their status is the worst of the aliased service's checks and of those of its node.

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
    pub services: Vec<String>,
    pub checks: Vec<CheckFields>,
}

/// Returns the status and output of the alias check `alias_id`, which follows `service` on `node`. An empty `node`
/// means this node. With an empty `service`, only the checks of the node itself count.
pub(crate) fn status(alias_id: &str, node: &str, service: &str, checks: &NodeChecks) -> (CheckStatus, String) {
    if service.is_empty() && checks.services.is_empty() && checks.checks.is_empty() {
        return (CheckStatus::Critical, format!("Node {node} could not be found, or has no services and no checks"));
    }
    if !service.is_empty() && !checks.services.iter().any(|id| id == service) {
        let output = format!("Service {service} could not be found on node {node}");
        return (CheckStatus::Critical, output);
    }
    let is_aliased = |check: &&CheckFields| {
        let is_of_service_or_node = check.service_id.is_empty() || check.service_id == service;
        // Aliases that depend on each other would never recover. One that is a check of this node fails all of its
        // services anyway.
        let may_depend_on_this = check.id == alias_id || (check.service_id.is_empty() && check.kind == "alias");
        is_of_service_or_node && !(node.is_empty() && may_depend_on_this)
    };
    match checks.checks.iter().filter(is_aliased).max_by_key(|check| check.status) {
        None => (CheckStatus::Passing, "No checks found.".to_owned()),
        Some(worst) if worst.status == CheckStatus::Passing => (CheckStatus::Passing, "All checks passing.".to_owned()),
        Some(worst) => (worst.status, format!("Aliased check {:?} failing: {}", worst.name, worst.output)),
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
    };
    Ok((reply.index, checks))
}

#[cfg(test)]
mod tests {
    use super::CheckStatus::{Critical, Passing, Warning};
    use super::*;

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
        let checks = NodeChecks { services: vec!["w".to_owned()], checks: given.iter().map(made).collect() };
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
        let (status, output) = status("own", "two", "w", &NodeChecks::default());
        assert_eq!((status, output.as_str()), (Critical, "Service w could not be found on node two"));
    }

    #[test]
    fn two_aliases_of_a_node_do_not_keep_each_other_critical() {
        let other =
            CheckFields { id: "cache".to_owned(), kind: "alias".to_owned(), status: Critical, ..Default::default() };
        let checks = NodeChecks { services: vec!["db".to_owned()], checks: vec![other] };
        assert_eq!(status("own", "", "db", &checks).0, Passing);
        assert_eq!(status("own", "two", "db", &checks).0, Critical);
    }

    #[test]
    fn an_alias_without_a_service_has_the_status_of_the_node() {
        let made = |service: &str, status| CheckFields { service_id: service.to_owned(), status, ..Default::default() };
        let of = |checks| status("own", "two", "", &NodeChecks { services: Vec::new(), checks }).0;
        assert_eq!(of(vec![made("", Passing), made("w", Critical)]), Passing);
        assert_eq!(of(vec![made("", Passing), made("", Critical)]), Critical);
        assert_eq!(of(Vec::new()), Critical);
    }
}
