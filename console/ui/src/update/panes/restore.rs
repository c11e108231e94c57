//! Key handling of the history of keys, of a backup, and of the diff below each.

use shared_api::kv_history::View;

use super::PaneHandler;
use super::key_values::scrolled;
use crate::model::panes;
use crate::msg::Screen;

const LIST: PaneHandler = PaneHandler {
    height: |model| panes::keys_height(model.body_height()),
    // Borders and header.
    overhead: |_, _| 3,
    ..PaneHandler::EMPTY
};

pub(super) static VERSIONS: PaneHandler = PaneHandler {
    open: |model| {
        if model.keys.history.keys.is_prefix {
            model.keys.history.open_key();
        } else {
            model.focus.insert(Screen::KeyHistory, 1);
        }
        false
    },
    row: |model| {
        let version = model.keys.history.selected()?.clone();
        let author = version.author.unwrap_or_default();
        let operation = version.operation.to_string();
        Some(vec![version.index.to_string(), operation, version.key, author.accessor_id, author.description])
    },
    command: |model| {
        let history = &model.keys.history;
        let deleted = if history.view == View::Deleted { " -deleted" } else { "" };
        Some(("kv history", format!("{deleted}{}", history.keys.arguments())))
    },
    ..LIST
};

pub(super) static BACKUP: PaneHandler = PaneHandler {
    open: |model| {
        match model.keys.browser.selected().map(|row| row.keys.clone()) {
            Some(folder) if folder.is_prefix => model.keys.browser.open(folder.name),
            Some(_) => drop(model.focus.insert(Screen::Backup, 1)),
            None => {}
        }
        false
    },
    row: |model| Some(vec![model.keys.browser.selected()?.keys.name.clone()]),
    ..LIST
};

pub(super) static DIFF: PaneHandler = PaneHandler {
    select: |model, motion| model.keys.diff.top = scrolled(model.keys.diff.top, motion, usize::from(model.height / 4)),
    refreshed: |model, page, _| {
        let keys = &mut model.keys;
        let comparison =
            if model.screen == Screen::Backup { keys.browser.comparison() } else { keys.history.comparison() };
        keys.diff.show(comparison.unwrap_or_default(), panes::value_width(model.width, true).into(), page);
    },
    height: |model| model.body_height().saturating_sub(panes::keys_height(model.body_height())),
    row: |model| Some(vec![String::from_utf8_lossy(&model.keys.diff.comparison.after.as_ref()?.value).into_owned()]),
    ..PaneHandler::EMPTY
};
