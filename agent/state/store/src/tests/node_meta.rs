//! Queries restricted to nodes with certain metadata.

use super::*;

fn replica() -> Replica {
    let mut replica = Replica::default();
    for (name, zone, service_id, tag) in [("a", "x", "web1", "one"), ("b", "y", "web2", "two")] {
        let mut registration = node(name, "1");
        registration.node.meta = [("zone".to_owned(), zone.to_owned())].into();
        registration.service = Some(service(service_id, "web", &[tag]));
        registration.checks = vec![check("c", service_id, CheckStatus::Passing)];
        replica.register(registration);
    }
    replica
}

#[test]
fn only_matching_nodes_are_included() {
    let replica = replica();
    let store = &replica.store;
    for (zone, node, tag) in [("x", "a", "one"), ("y", "b", "two"), ("z", "", "")] {
        let meta = &[("zone".to_owned(), zone.to_owned())].into();
        let seen: [String; 5] = [
            store.nodes(meta).iter().map(|node| &*node.fields.name).collect(),
            store.service_nodes("web", None, meta).iter().map(|(node, _)| &*node.fields.name).collect(),
            store.service_health("web", None, meta).iter().map(|row| &*row.node.fields.name).collect(),
            store.service_checks("web", meta).iter().map(|check| &*check.node).collect(),
            store.checks_in_state(None, meta).iter().map(|check| &*check.node).collect(),
        ];
        assert_eq!(seen, [node; 5], "{zone}");
        assert_eq!(store.service_names(meta).into_values().flatten().collect::<String>(), tag, "{zone}");
    }
}
