//! Tests of plans, their transactions and their journals.

use std::sync::Arc;

use crate::journal::Journal;
use crate::object::{Content, Kind, Name, State, Stored};
use crate::transaction::{self, Size};
use crate::{Plan, Step};

fn value(text: &str) -> Content {
    Content::Value { bytes: text.to_owned().into(), flags: 0 }
}

fn state(keys: &[(&str, &str, u64)]) -> State {
    keys.iter().map(|(key, text, index)| (Name::key(*key), Stored::new(value(text), *index))).collect()
}

fn rows(steps: &[Step]) -> String {
    let row = |step: &Step| format!("{}{}@{}", step.action().sign(), step.name.text, step.expected_index());
    steps.iter().map(row).collect::<Vec<_>>().join(" ")
}

/// Moves `a` to `x`, and `b` to `y`.
fn two_moves() -> Plan {
    let pair = |from, to| [(Name::key(to), Some(value(from))), (Name::key(from), None)];
    Plan::of_groups(&state(&[("a", "a", 1), ("b", "b", 2)]), [pair("a", "x"), pair("b", "y")])
}

#[test]
fn only_differences_become_steps() {
    let current = state(&[("gone", "1", 1), ("other", "1", 2), ("same", "1", 3), ("unnamed", "1", 4)]);
    let wanted = [("absent", None), ("gone", None), ("new", Some("1")), ("other", Some("2")), ("same", Some("1"))];
    let plan = Plan::between(&current, wanted.map(|(key, text)| (Name::key(key), text.map(value))).into());
    assert_eq!(rows(&plan.steps), "+new@0 ~other@2 -gone@1");
    let summary = plan.summary();
    assert_eq!((summary.created, summary.changed, summary.deleted), (1, 1, 1));
}

#[test]
fn policies_are_written_before_roles_and_deleted_after_them() {
    let name = |kind, text: &str| Name { kind, text: text.to_owned() };
    let old = [name(Kind::Policy, "p"), name(Kind::Role, "r")];
    let current = old.clone().map(|name| (name, Stored::new(value(""), 1))).into();
    let new = [name(Kind::Role, "R"), name(Kind::Policy, "P")].map(|name| (name, Some(value(""))));
    let plan = Plan::between(&current, old.map(|name| (name, None)).into_iter().chain(new).collect());
    assert_eq!(rows(&plan.steps), "+P@0 +R@0 -r@1 -p@1");
    assert_eq!(transaction::first(&plan.steps, Size { operations: 64, bytes: 9_999 }).len(), 1);
}

#[test]
fn a_group_is_split_only_if_it_fits_into_no_transaction() {
    let plan = two_moves();
    for (operations, bytes, steps) in [(6, 9_999, 4), (5, 9_999, 2), (6, 400, 2), (2, 9_999, 1), (6, 0, 1)] {
        assert_eq!(transaction::first(&plan.steps, Size { operations, bytes }).len(), steps, "{operations} {bytes}");
    }
}

#[test]
fn an_outdated_step_takes_its_group_along() {
    let mut plan = two_moves();
    assert_eq!(plan.drop_outdated(&state(&[("a", "a", 7), ("b", "b", 2)])), [Name::key("a")]);
    assert_eq!(rows(&plan.steps), "+y@0 -b@2");
}

#[test]
fn a_move_relies_on_a_target_that_has_the_value_already() {
    let changes = [(Name::key("b"), Some(value("1"))), (Name::key("a"), None)];
    let mut plan = Plan::of_groups(&state(&[("a", "1", 1), ("b", "1", 2)]), [changes]);
    assert_eq!(rows(&plan.steps), "-a@1");
    assert_eq!(plan.drop_outdated(&state(&[("a", "1", 1)])), [Name::key("a")]);
}

#[test]
fn a_transaction_in_doubt_is_settled_by_what_it_left() {
    let check = |current: &[(&str, &str, u64)], inverse: &str| {
        let mut journal = Journal::new(Arc::new(two_moves()));
        journal.doubt(4);
        assert_eq!(journal.settle(&state(current)), !inverse.is_empty());
        assert_eq!(rows(&journal.inverse().steps), inverse);
    };
    check(&[("a", "a", 1), ("b", "b", 2)], "");
    check(&[("b", "b", 2), ("x", "a", 5)], "");
    check(&[("x", "a", 5), ("y", "b", 5)], "+b@0 -y@5 +a@0 -x@5");
    check(&[("x", "a", 5), ("y", "theirs", 6)], &format!("+b@0 -y@{} +a@0 -x@5", u64::MAX));
}
