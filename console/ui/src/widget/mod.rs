//! Draws text, panels, tables and sparklines. Widgets know the theme, but no members or Raft.
//!
//! All text goes through [`put`], which escapes control characters and never draws beyond the given width.

pub mod capabilities;
pub mod chart;
pub(crate) mod labels;
pub mod panel;
pub mod sparkline;
pub mod table;
pub mod text_field;
pub mod theme;

use std::borrow::Cow;

use ratatui::buffer::Buffer;
use ratatui::layout::Rect;
use ratatui::style::Style;
use shared_text::format;

use crate::text::text_width;

/// A styled part of a line.
pub type Piece<'a> = (Cow<'a, str>, Style);

pub fn piece<'a>(text: impl Into<Cow<'a, str>>, style: Style) -> Piece<'a> {
    (text.into(), style)
}

/// Draws text in at most `columns`, and `ellipsis` at the end if it is cut. Returns the columns used.
pub fn put(buf: &mut Buffer, (x, y): (u16, u16), columns: u16, text: &str, style: Style, ellipsis: &str) -> u16 {
    if columns == 0 || !buf.area.contains((x, y).into()) {
        return 0;
    }
    let text = format::clean(text);
    let text = text_width::fit(&text, usize::from(columns), ellipsis);
    let (end, _) = buf.set_stringn(x, y, text, usize::from(columns), style);
    end.saturating_sub(x)
}

/// Draws pieces on the first row of `area`. Returns the columns used.
pub fn line(buf: &mut Buffer, area: Rect, pieces: &[Piece<'_>], ellipsis: &str) -> u16 {
    let mut x = area.x;
    if area.height == 0 {
        return 0;
    }
    for (text, style) in pieces {
        x += put(buf, (x, area.y), area.right().saturating_sub(x), text, *style, ellipsis);
    }
    x - area.x
}

/// As [`line()`], but right-aligned. Draws nothing if the pieces do not fit.
pub fn line_right(buf: &mut Buffer, area: Rect, pieces: &[Piece<'_>]) -> u16 {
    let width: usize = pieces.iter().map(|(text, _)| text_width::of(&format::clean(text))).sum();
    let Ok(width) = u16::try_from(width) else { return 0 };
    if width > area.width {
        return 0;
    }
    line(buf, Rect { x: area.right() - width, width, ..area }, pieces, "")
}

/// Row `at` of an area, or an empty area if there is no such row.
pub fn row(area: Rect, at: u16) -> Rect {
    if at >= area.height { Rect { height: 0, ..area } } else { Rect { y: area.y + at, height: 1, ..area } }
}
