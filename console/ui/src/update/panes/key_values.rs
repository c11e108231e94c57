//! Key handling of the Keys screen's panes.

use shared_cluster::change_request::quoted;

use super::PaneHandler;
use crate::model::Model;
use crate::model::panes::{self, Layout};
use crate::msg::{Motion, Screen};

pub(super) static KEYS: PaneHandler = PaneHandler {
    open: |model| {
        if let Some(folder) = model.keys.selected_folder().map(str::to_owned) {
            model.keys.open(&folder, None);
        } else if model.keys.selected_key().is_some() {
            model.focus.insert(Screen::Keys, 1);
        }
        false
    },
    refreshed: |model, _, _| model.keys.follow_selection(),
    height: |model| {
        if model.layout() == Layout::Wide { model.body_height() } else { panes::keys_height(model.body_height()) + 1 }
    },
    // Filter line, borders and header.
    overhead: |_, _| 4,
    row: |model| Some(vec![model.keys.selected()?.to_owned()]),
    command,
    ..PaneHandler::EMPTY
};

pub(super) static VALUE: PaneHandler = PaneHandler {
    select: |model, motion| {
        model.keys.value_top = scrolled(model.keys.value_top, motion, usize::from(model.height / 2))
    },
    refreshed: |model, page, _| {
        let columns = panes::value_width(model.width, model.is_single() || model.layout() != Layout::Wide);
        model.keys.wrap_value(columns, page);
    },
    height: |model| match model.layout() {
        Layout::Wide => model.body_height(),
        _ => model.body_height().saturating_sub(panes::keys_height(model.body_height())),
    },
    // Filter line, borders, the line with the index, and that of the lock.
    overhead: |model, _| {
        let lock = u16::from(model.keys.lock(model.now, 0).is_some());
        lock + if model.layout() == Layout::Wide || model.is_single() { 4 } else { 3 }
    },
    row: |model| Some(vec![String::from_utf8_lossy(&model.keys.value.as_ref()?.value).into_owned()]),
    command,
    ..PaneHandler::EMPTY
};

/// The first visible line of a text after a motion.
pub(super) fn scrolled(top: usize, motion: Motion, page: usize) -> usize {
    match motion {
        Motion::Stay => top,
        Motion::Up => top.saturating_sub(1),
        Motion::Down => top + 1,
        Motion::HalfUp | Motion::PageUp => top.saturating_sub(page),
        Motion::HalfDown | Motion::PageDown => top + page,
        Motion::Top => 0,
        // Limited when the value is wrapped.
        Motion::End => usize::MAX / 2,
    }
}

fn command(model: &Model) -> Option<(&'static str, String)> {
    Some(match (model.keys.selected_key(), model.keys.selected_folder()) {
        (Some(key), _) => ("kv get", format!(" {}", quoted(key))),
        (_, Some(folder)) => ("kv get", format!(" -keys -separator=/ {}", quoted(folder))),
        _ => return None,
    })
}
