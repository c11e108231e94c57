//! A fix that destroys something names the loss. `check` holds the findings of all tests to this.

use super::*;
use crate::losses::Loss::{self, *};

/// The words of a destructive step, and the losses of which its fix must name one.
const STEPS: [(&str, &[Loss]); 15] = [
    ("catalog/deregister", &[Node, Instance]),
    ("services deregister", &[Instance]),
    ("deregister an instance", &[Instance]),
    ("force-leave", &[Node, WanMember]),
    ("`agent leave`", &[Node]),
    ("remove-peer", &[Vote]),
    ("binding-rule delete", &[Loss::BindingRule]),
    ("keyring -remove", &[GossipKey]),
    (" aside", &[DataDirectory, Loss::Cluster]),
    ("the recovery", &[Recovery]),
    ("restore the right", &[Restore]),
    ("enable_local_script_checks", &[ScriptChecks]),
    ("delete the", &[Node, Instance, Tag, Key, Session, Token, Grant, Query]),
    ("delete it", &[Query]),
    ("delete `", &[SavedKeyring]),
];

#[track_caller]
pub(super) fn assert_named(fix: &str) {
    for (step, losses) in STEPS.into_iter().filter(|(step, _)| fix.contains(step)) {
        assert!(losses.iter().any(|loss| fix.contains(loss.text())), "{step:?} lacks its loss: {fix}");
    }
}

#[test]
fn the_fix_of_each_condition_names_its_loss() {
    let cluster = healthy();
    Kind::ALL.iter().for_each(|kind| assert_named(&remedies::fix(&cluster.facts(), *kind)));
}
