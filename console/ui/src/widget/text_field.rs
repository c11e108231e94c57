//! Draws a text field. A long text scrolls with its cursor.

use ratatui::style::Modifier;
use shared_text::format;

use super::theme::{Part, Theme};
use super::{Piece, piece};
use crate::text::text_field::Cursor;
use crate::text::text_width;

/// The text in at most `columns`. The cursor is a bar at the end of the text, and a reversed character within it.
pub fn pieces(theme: &Theme, part: Part, text: &str, cursor: Option<Cursor>, columns: usize) -> Vec<Piece<'static>> {
    let style = theme.part(part);
    let ellipsis = theme.lines().ellipsis;
    let [before, under, after] = cursor.unwrap_or_default().split(text).map(format::clean);
    let room = columns.saturating_sub(text_width::of(&under).max(1));
    let lookahead = text_width::of(&after).min(room / 3);
    let before = text_width::tail(&before, room - lookahead, ellipsis);
    let after = text_width::fit(&after, room.saturating_sub(text_width::of(&before)), ellipsis);
    let under = if cursor.is_some_and(Cursor::is_at_end) {
        piece(theme.lines().cursor, theme.part(Part::Text))
    } else {
        piece(under.into_owned(), style.add_modifier(Modifier::REVERSED))
    };
    vec![piece(before.into_owned(), style), under, piece(after.into_owned(), style)]
}
