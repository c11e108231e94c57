//! Key handling of the Raft screen's panes.

use super::PaneHandler;
use crate::model::{Model, panes};

pub(super) static REPLICATION: PaneHandler = PaneHandler {
    height: |model| heights(model).replication,
    overhead: |model, _| 3 + panes::raft_lines(model.layout()),
    ..SERVER_LIST
};

pub(super) static ELECTIONS: PaneHandler = PaneHandler {
    open: |model| model.raft.elections.selected().is_some(),
    height: |model| heights(model).elections,
    overhead: |_, _| 3,
    refreshed: |model, _, _| model.raft.elections.preselect(model.raft.observed.has_leader()),
    ..PaneHandler::EMPTY
};

/// The list of servers, which several panes show.
pub(super) const SERVER_LIST: PaneHandler = PaneHandler {
    open: |model| !model.servers.is_empty(),
    row: |model| {
        let row = model.servers.get(model.raft.table.selected()?)?;
        Some(vec![row.name().to_owned(), row.address.clone(), row.id.clone()])
    },
    command: |_| Some(("operator raft list-peers", String::new())),
    ..PaneHandler::EMPTY
};

fn heights(model: &Model) -> panes::Raft {
    panes::raft(model.body_height(), model.layout(), model.row_counts())
}
