//! Key handling of the Members screen's pane.

use shared_cluster::member::status_word;

use super::PaneHandler;

pub(super) static MEMBERS: PaneHandler = PaneHandler {
    open: |model| model.members.selected().is_some(),
    // Filter line, borders and header.
    overhead: |_, _| 4,
    row: |model| {
        let row = model.members.selected()?;
        let status = status_word(row.state.status).to_owned();
        Some(vec![row.state.name.clone(), row.state.address.clone(), status, row.kind().to_owned()])
    },
    command: |_| Some(("members", " -detailed".to_owned())),
    ..PaneHandler::EMPTY
};
