//! Pasted text: inserted into the open text field, otherwise ignored.
//!
//! With bracketed paste it arrives as one message. Without, it arrives as a burst of keys, from which actions with
//! consequences are refused.

use shared_i18n::t;
use shared_text::format;

use super::dialog;
use crate::messages::{Action, DialogKey, Effect, Msg};
use crate::model::Model;
use crate::model::pane_layout::Layout;
use crate::model::place::Overlay;
use crate::panes::status;

pub(super) fn paste(model: &mut Model, text: &str) -> Vec<Effect> {
    model.dirty = true;
    let model = model.shown_mut();
    model.place.status_message = None;
    let text = one_line(text);
    // Ignore text when there is no room to display it.
    if text.is_empty() || model.layout() == Layout::Tiny {
        return Vec::new();
    }
    if model.activity.dialog.is_some() {
        return dialog::paste(model, &text);
    }
    if model.place.overlay == Overlay::Palette {
        return if model.place.palette.insert(&text) {
            Vec::new()
        } else {
            status::reject(model, dialog::too_long(&text))
        };
    }
    let is_covered = model.place.overlay != Overlay::None;
    match model.filter_mut().filter(|filter| filter.open && !is_covered).map(|filter| filter.paste(&text)) {
        Some(true) => {
            model.place.pinned_node = None;
            Vec::new()
        }
        Some(false) => status::reject(model, dialog::too_long(&text)),
        None => status::reject(model, t!("paste ignored: no text field is open").to_owned()),
    }
}

/// Handles a key that arrived together with others.
pub(super) fn burst(model: &mut Model, action: Action) -> Vec<Effect> {
    model.dirty = true;
    match action {
        Action::Dialog(DialogKey::Char(c)) => dialog::insert_char(model.shown_mut(), c),
        action if action.is_refused_in_burst() => {
            let text = t!("key ignored, because it arrived together with others like pasted text: press it alone");
            status::reject(model.shown_mut(), text.to_owned())
        }
        action => super::update(model, Msg::Action(action)),
    }
}

/// Replaces line breaks and control characters by single spaces and removes invisible characters. Blanks within a line
/// stay, since they tell names apart.
fn one_line(text: &str) -> String {
    let is_break = |c: char| c.is_control() || (c.is_whitespace() && c != ' ');
    let visible: String = text.chars().filter(|c| c.is_control() || !format::is_unsafe(*c)).collect();
    visible.split(is_break).map(str::trim).filter(|line| !line.is_empty()).collect::<Vec<_>>().join(" ")
}

#[cfg(test)]
mod tests {
    #[test]
    fn pasted_text_becomes_one_visible_line() {
        for (text, expected) in [
            ("10.0.0.2\n", "10.0.0.2"),
            (" srv-1\r\nsrv-2\t x ", "srv-1 srv-2 x"),
            ("10.0\u{200b}.0.2\u{feff}", "10.0.0.2"),
            ("\u{a0}a\u{1b}[31mb\0", "a [31mb"),
            ("\"two  words\"\n", "\"two  words\""),
            ("\n\n", ""),
        ] {
            assert_eq!(super::one_line(text), expected, "{text:?}");
        }
    }
}
