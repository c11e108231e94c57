//! Decides whether servers or problems come first on the Overview, and which has the focus until the operator chooses.

use shared_cluster::mark::Mark;
use shared_diagnosis::attention::is_calm;

use crate::cluster::attention::Lead;
use crate::messages::{Action, Screen};
use crate::model::Model;
use crate::model::pane_layout::are_servers_chosen;

pub(crate) fn lead(model: &Model) -> Lead {
    let cluster = &model.cluster;
    let is_toured = model.setup.demo && model.demo.tour.target(model).is_some();
    if is_toured || !is_calm(cluster.verdict(), &cluster.raft, &cluster.servers) {
        Lead::Raft
    } else if cluster.attention.rows.iter().any(|row| row.mark != Mark::Quiet) {
        Lead::Problems
    } else {
        Lead::Nothing
    }
}

/// Pins the focus of the Overview. It runs before each key: once a key has referred to a pane, no change of the cluster
/// moves the focus away from it.
pub(crate) fn keep(model: &mut Model, action: Action) {
    let refers_to_no_pane = matches!(
        action,
        Action::Show(_)
            | Action::ShowCompare
            | Action::Help
            | Action::PollNow
            | Action::OtherAgent
            | Action::Discover { .. }
            | Action::Token
            | Action::DismissNotice
            | Action::Redraw
            | Action::Suspend
    );
    if model.place.screen == Screen::Overview && !refers_to_no_pane {
        let kind = model.focused();
        model.place.focus.insert(Screen::Overview, kind);
    }
}

/// Folds the servers again when the operator opens the Overview.
pub(super) fn release(model: &mut Model) {
    if are_servers_chosen(model) {
        model.place.focus.remove(&Screen::Overview);
    }
}
