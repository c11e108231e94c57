//! A reader who applies each answer of `changed_checks` has all checks, whatever answers it skips.

use std::collections::BTreeMap;

use proptest::prelude::*;

use super::*;
use crate::command::Deregistration;
use crate::query::{ChangedChecks, NodeMeta};

fn command() -> impl Strategy<Value = Command> {
    let status = prop_oneof![Just(CheckStatus::Passing), Just(CheckStatus::Critical)];
    prop_oneof![
        8 => ("[a-d]", "[xy]", status).prop_map(|(name, id, status)| {
            Registration { checks: vec![check(&id, "", status)], ..node(&name, "10.0.0.1") }.into()
        }),
        3 => ("[a-d]", "[xy]").prop_map(|(node, check_id)| Command::Deregister(Deregistration::Check { node, check_id })),
        1 => "[a-d]".prop_map(|node| Command::Deregister(Deregistration::Node { node })),
    ]
}

#[test]
fn only_the_node_of_a_changed_check_is_listed() {
    let mut replica = Replica::at(2);
    for name in ["a", "b"] {
        replica.register(Registration { checks: vec![check("x", "", CheckStatus::Passing)], ..node(name, "10.0.0.1") });
    }
    let after = replica.store.index_of(&Topic::Checks(None));
    replica.apply(Command::Deregister(Deregistration::Check { node: "b".to_owned(), check_id: "x".to_owned() }));
    let expected = ChangedChecks { nodes: Some(vec!["b".to_owned()]), checks: Vec::new() };
    assert_eq!(replica.store.changed_checks(after), expected);
    for unknown in [0, after + 2] {
        assert_eq!(replica.store.changed_checks(unknown).nodes, None);
    }
}

proptest! {
    #[test]
    fn the_answers_add_up_to_all_checks(steps in prop::collection::vec((command(), any::<bool>()), 0..40)) {
        let mut replica = Replica::at(2);
        let mut known = BTreeMap::new();
        let mut after = 0;
        for (command, is_read) in steps {
            replica.apply(command);
            if !is_read {
                continue;
            }
            let ChangedChecks { nodes, checks } = replica.store.changed_checks(after);
            after = replica.store.index_of(&Topic::Checks(None));
            known.retain(|(node, _), _| nodes.as_ref().is_some_and(|changed| !changed.contains(node)));
            known.extend(checks.into_iter().map(|check| ((check.node.clone(), check.fields.id.clone()), check)));
            prop_assert!(known.values().eq(&replica.store.checks_in_state(None, &NodeMeta::new())));
        }
    }
}
