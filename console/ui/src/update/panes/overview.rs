//! Key handling of the Overview's panes.

use super::{PaneHandler, raft};
use crate::model::Model;
use crate::model::panes;
use crate::msg::Screen;

/// The same list as [`raft::REPLICATION`], in another place.
pub(super) static SERVERS: PaneHandler = PaneHandler {
    height: |model| heights(model).servers,
    // Borders and header.
    overhead: |_, _| 3,
    refreshed: |model, _, _| {
        if model.screen == Screen::Overview {
            model.services.count_instances(&model.checks);
        }
    },
    ..raft::SERVER_LIST
};

pub(super) static ATTENTION: PaneHandler = PaneHandler {
    open: |model| model.attention.selected().is_some(),
    height: |model| heights(model).attention,
    row: |model| {
        let row = model.attention.selected()?;
        Some(vec![row.what.clone(), row.subject.clone(), row.text.clone()])
    },
    ..PaneHandler::EMPTY
};

pub(super) static RECENT_EVENTS: PaneHandler = PaneHandler {
    open: |model| {
        model.screen = Screen::Events;
        model.opened_from = Some(Screen::Overview);
        false
    },
    height: |model| heights(model).events,
    ..PaneHandler::EMPTY
};

fn heights(model: &Model) -> panes::Overview {
    panes::overview(model.body_height(), model.layout(), model.row_counts())
}
