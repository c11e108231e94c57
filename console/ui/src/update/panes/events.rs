//! Key handling of the Events screen's pane.

use super::PaneHandler;

pub(super) static EVENTS: PaneHandler = PaneHandler {
    open: |model| {
        let has_selection = model.event_log.selected().is_some();
        if model.event_log.follow && has_selection {
            model.event_log.freeze();
        }
        has_selection
    },
    // Filter line, borders and header.
    overhead: |_, _| 4,
    row: |model| {
        let row = model.event_log.selected()?;
        Some(vec![row.at.to_string(), row.node.to_string(), row.kind.word().to_owned(), row.text.to_string()])
    },
    ..PaneHandler::EMPTY
};
