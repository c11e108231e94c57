//! Key handling and refreshing of the panes: one [`PaneHandler`] per pane, one file per screen.

mod access;
mod compare;
mod doctor;
mod events;
mod key_values;
mod members;
mod network;
mod overview;
mod raft;
mod restore;
mod services;

use crate::kind::lists;
use crate::model::list::SelectionMode;
use crate::model::panes::Pane;
use crate::model::{Model, Overlay};
use crate::msg::Motion;

/// The functions of one pane beside those of its list. All state is in the model.
pub(super) struct PaneHandler {
    /// Enter: acts on the selected row. Returns whether to show its details.
    pub(super) open: fn(&mut Model) -> bool,
    /// Moves or scrolls in a pane without a list.
    pub(super) select: fn(&mut Model, Motion),
    /// Updates what depends on the selection, after the rows were refreshed. So many rows are visible.
    pub(super) refreshed: fn(&mut Model, usize, SelectionMode),
    /// Height of the pane beside others. Alone, it fills the body.
    pub(super) height: fn(&Model) -> u16,
    /// Lines of the pane that are no rows: borders, header, details. Depends on the height.
    pub(super) overhead: fn(&Model, u16) -> u16,
    /// `y`: the values of the selected row.
    pub(super) row: fn(&Model) -> Option<Vec<String>>,
    /// `Y`: the subcommand and the flags of a shell command that shows the same.
    pub(super) command: fn(&Model) -> Option<(&'static str, String)>,
}

impl PaneHandler {
    /// A pane without rows, which fills the body.
    const EMPTY: Self = Self {
        open: |_| false,
        select: |_, _| {},
        refreshed: |_, _, _| {},
        height: Model::body_height,
        overhead: |_, _| 2,
        row: |_| None,
        command: |_| None,
    };
}

pub(super) fn handler(pane: Pane) -> &'static PaneHandler {
    match pane {
        Pane::Servers => &overview::SERVERS,
        Pane::Attention => &overview::ATTENTION,
        Pane::Checks => &services::CHECKS,
        Pane::RecentEvents => &overview::RECENT_EVENTS,
        Pane::Members => &members::MEMBERS,
        Pane::Replication => &raft::REPLICATION,
        Pane::Elections => &raft::ELECTIONS,
        Pane::Compare => &compare::COMPARE,
        Pane::Suspicions | Pane::RoundTrips => &network::NETWORK,
        Pane::Services => &services::SERVICES,
        Pane::Instances => &services::INSTANCES,
        Pane::Events => &events::EVENTS,
        Pane::Keys => &key_values::KEYS,
        Pane::Value => &key_values::VALUE,
        Pane::Versions => &restore::VERSIONS,
        Pane::Backup => &restore::BACKUP,
        Pane::Diff => &restore::DIFF,
        Pane::Findings => &doctor::FINDINGS,
        Pane::Metrics => &PaneHandler::EMPTY,
        Pane::Sessions => &access::SESSIONS,
        Pane::Tokens => &access::TOKENS,
        Pane::Policies => &access::POLICIES,
        Pane::AuthMethods => &access::AUTH_METHODS,
    }
}

/// Keeps this node selected on all screens, because an operation was started on it.
pub(super) fn pin(model: &mut Model, node: &str) {
    if model.overlay == Overlay::None {
        select(model, Motion::Stay);
    }
    model.members.table.list.selected = Some(node.to_owned());
    if let Some(row) = model.servers.iter().find(|row| row.node == node) {
        model.raft.table.list.selected = Some(row.id.clone());
    }
    model.pinned_node = Some(node.to_owned());
}

/// Moves the selection of the focused pane.
pub(super) fn select(model: &mut Model, motion: Motion) {
    if motion != Motion::Stay {
        model.pinned_node = None;
    }
    match lists::of(model.pane()) {
        Some(list) => list.go(model, motion),
        None => (handler(model.pane()).select)(model, motion),
    }
}

/// Rebuilds the visible rows of a pane, of which this many fit, and adapts the selection.
pub(super) fn refresh(model: &mut Model, pane: Pane, page: usize, mode: SelectionMode) {
    if let Some(list) = lists::of(pane) {
        list.refresh(model, page, mode);
    }
    (handler(pane).refreshed)(model, page, mode);
}
