//! PURE: selects the service instances that a prepared query returns.

use std::collections::BTreeMap;

use agent_store::command::CheckStatus;
use agent_store::query::InstanceHealth;
use shared_api::prepared_query::ServiceQuery;

/// Consul: only this many instances at the front are searched for the one on the caller's own node.
const FRONT_SEARCH_MAX: usize = 10;

/// Removes the instances that the query does not want.
pub fn select(query: &ServiceQuery, instances: &mut Vec<InstanceHealth>) {
    let tags: Vec<_> = query.tags.iter().flatten().map(|tag| tag.to_lowercase()).collect();
    instances.retain(|instance| {
        is_healthy(query, instance)
            && has_all(query.node_meta.as_ref(), &instance.node.fields.meta)
            && has_all(query.service_meta.as_ref(), &instance.service.fields.meta)
            && has_tags(&tags, &instance.service.fields.tags)
    });
}

fn is_healthy(query: &ServiceQuery, instance: &InstanceHealth) -> bool {
    let is_ignored = |id: &String| query.ignore_check_ids.iter().flatten().any(|ignored| ignored == id);
    instance.checks.iter().filter(|check| !is_ignored(&check.fields.id)).all(|check| match check.fields.status {
        CheckStatus::Passing => true,
        CheckStatus::Warning => !query.only_passing,
        CheckStatus::Critical => false,
    })
}

fn has_all(wanted: Option<&BTreeMap<String, String>>, has: &BTreeMap<String, String>) -> bool {
    wanted.into_iter().flatten().all(|(key, value)| has.get(key) == Some(value))
}

/// Whether an instance has each of the `wanted` tags, and none of those that are marked with a leading `!`. Case is
/// ignored; `wanted` must be in lower case.
fn has_tags(wanted: &[String], has: &[String]) -> bool {
    wanted.iter().all(|wanted| {
        let (tag, is_wanted) = wanted.strip_prefix('!').map_or((wanted.as_str(), true), |tag| (tag, false));
        has.iter().any(|has| has.to_lowercase() == tag) == is_wanted
    })
}

/// Swaps the instance on `node` to the front, if it is among the first `FRONT_SEARCH_MAX` instances.
pub fn move_to_front(instances: &mut [InstanceHealth], node: &str) {
    let is_there = |instance: &InstanceHealth| instance.node.fields.name.eq_ignore_ascii_case(node);
    if let Some(at) = instances.iter().take(FRONT_SEARCH_MAX).position(is_there) {
        instances.swap(0, at);
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use agent_store::command::{CheckFields, NodeFields, ServiceFields};
    use agent_store::query::{Check, Node, Service};

    use super::*;

    fn instance(node: &str, status: CheckStatus, tags: &[&str], zone: &str) -> InstanceHealth {
        let text = str::to_owned;
        let meta: BTreeMap<_, _> = [(text("zone"), text(zone))].into();
        let create_index = 1;
        let modify_index = 1;
        let fields = NodeFields { name: text(node), meta: meta.clone(), ..NodeFields::default() };
        let node = Node { fields, create_index, modify_index };
        let tags = tags.iter().map(|tag| text(tag)).collect();
        let fields = ServiceFields { name: text("web"), tags, meta, ..ServiceFields::default() };
        let service = Service { node: node.fields.name.clone(), fields, create_index, modify_index };
        let fields = CheckFields { id: text("web"), status, ..CheckFields::default() };
        let check = Check {
            node: node.fields.name.clone(),
            fields,
            service_name: text("web"),
            service_tags: Vec::new(),
            create_index,
            modify_index,
        };
        InstanceHealth { node: Arc::new(node), service: Arc::new(service), checks: vec![Arc::new(check)] }
    }

    fn instances() -> Vec<InstanceHealth> {
        vec![
            instance("w1", CheckStatus::Passing, &["v1", "Main"], "a"),
            instance("w2", CheckStatus::Passing, &["v2"], "a"),
            instance("w3", CheckStatus::Warning, &["v2", "main"], "b"),
            instance("w4", CheckStatus::Critical, &["v1"], "b"),
        ]
    }

    fn nodes(instances: &[InstanceHealth]) -> Vec<&str> {
        instances.iter().map(|instance| &*instance.node.fields.name).collect()
    }

    #[test]
    fn instances_are_selected_by_health_tags_and_metadata() {
        let check = |query: ServiceQuery, expected: &[&str]| {
            let mut instances = instances();
            select(&query, &mut instances);
            assert_eq!(nodes(&instances), expected, "{query:?}");
        };
        let default = ServiceQuery::default;
        let list = |texts: &[&str]| Some(texts.iter().map(|text| (*text).to_owned()).collect::<Vec<_>>());
        let zone = |zone: &str| Some([("zone".to_owned(), zone.to_owned())].into());
        check(default(), &["w1", "w2", "w3"]);
        check(ServiceQuery { only_passing: true, ..default() }, &["w1", "w2"]);
        check(
            ServiceQuery { only_passing: true, ignore_check_ids: list(&["web"]), ..default() },
            &["w1", "w2", "w3", "w4"],
        );
        check(ServiceQuery { tags: list(&["V2"]), ..default() }, &["w2", "w3"]);
        check(ServiceQuery { tags: list(&["v2", "main"]), ..default() }, &["w3"]);
        check(ServiceQuery { tags: list(&["main", "!V1"]), ..default() }, &["w3"]);
        check(ServiceQuery { tags: list(&["!v1"]), ..default() }, &["w2", "w3"]);
        check(ServiceQuery { tags: list(&[""]), ..default() }, &[]);
        check(ServiceQuery { node_meta: zone("a"), ..default() }, &["w1", "w2"]);
        check(ServiceQuery { service_meta: zone("b"), ..default() }, &["w3"]);
        check(ServiceQuery { service_meta: zone("c"), ..default() }, &[]);
    }

    #[test]
    fn instance_on_the_node_moves_to_the_front() {
        let check = |node: &str, expected: &[&str]| {
            let mut instances = instances();
            move_to_front(&mut instances, node);
            assert_eq!(nodes(&instances), expected, "{node}");
        };
        check("W3", &["w3", "w2", "w1", "w4"]);
        check("w9", &["w1", "w2", "w3", "w4"]);
    }
}
