//! Tables with a header row. Only visible rows are drawn; columns are dropped by rank in narrow terminals.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::ops::Range;

use ratatui::buffer::Buffer;
use ratatui::layout::Rect;
use ratatui::style::{Modifier, Style};
use shared_cluster::mark::Mark;
use shared_text::format;

use super::theme::{Part, Theme};
use super::{put, row};
use crate::text::text_width;

#[derive(Clone, Debug)]
pub struct Column {
    pub header: Cow<'static, str>,
    pub width: u16,
    /// The column shrinks to this width before others are dropped.
    pub least: u16,
    /// Takes the remaining width. At most one column should; without one, the first column grows.
    pub grows: bool,
    /// The column grows no further than this, so that wide terminals leave no large empty space within a row.
    pub most: u16,
    pub right: bool,
    /// Columns with a high rank are dropped first, those with rank 0 never.
    pub rank: u8,
}

impl Column {
    pub fn new(header: &'static str, width: u16) -> Self {
        Self { header: header.into(), width, least: width, grows: false, most: u16::MAX, right: false, rank: 0 }
    }

    pub fn right(self) -> Self {
        Self { right: true, ..self }
    }

    pub fn grows(self) -> Self {
        Self { grows: true, ..self }
    }

    pub fn rank(self, rank: u8) -> Self {
        Self { rank, ..self }
    }
}

#[derive(Clone)]
pub struct Cell<'a> {
    pub text: Cow<'a, str>,
    pub style: Style,
    /// Parts of the text with a style of their own, as byte ranges.
    pub parts: Vec<(Range<usize>, Style)>,
}

impl<'a> Cell<'a> {
    pub fn new(text: impl Into<Cow<'a, str>>, style: Style) -> Self {
        Self { text: text.into(), style, parts: Vec::new() }
    }
}

/// The mark before the cells of a row.
#[derive(Clone, Copy, Debug)]
pub struct Lead {
    pub mark: Option<Mark>,
    pub selected: bool,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Fit {
    /// The columns that fit, each with its index and final width.
    pub columns: Vec<(usize, u16)>,
    /// Blanks between two columns.
    gap: u16,
}

impl Fit {
    /// The final width of a column; 0 if it is dropped.
    pub fn width(&self, column: usize) -> u16 {
        self.columns.iter().find(|(at, _)| *at == column).map_or(0, |(_, width)| *width)
    }
}

/// Columns of this rank or higher are dropped before the space between columns shrinks from two blanks to one.
const MINOR_RANK: u8 = 5;

/// Width before the first cell: pointer, glyph and a blank.
const LEAD_WIDTH: u16 = 3;

pub struct Table<'t> {
    pub theme: &'t Theme,
    pub columns: &'t [Column],
    /// Rows start with a glyph.
    pub marked: bool,
    /// Whether the table has the keyboard focus.
    pub focused: bool,
}

impl Table<'_> {
    /// Chooses the columns for a width: drops those with the highest rank, and gives the remaining width to the one
    /// that grows.
    pub fn fit(&self, width: u16) -> Fit {
        let tight = self.fit_with_gap(width, 1);
        let spaced = self.fit_with_gap(width, 2);
        let survives = |(at, _): &(usize, u16)| {
            let column = &self.columns[*at];
            column.rank >= MINOR_RANK || spaced.columns.iter().any(|(kept, width)| kept == at && *width >= column.least)
        };
        let taken: u16 = spaced.columns.iter().map(|(_, width)| width + spaced.gap).sum();
        let is_within = self.lead() + taken <= width.saturating_add(spaced.gap);
        if is_within && tight.columns.iter().all(survives) { spaced } else { tight }
    }

    fn fit_with_gap(&self, width: u16, gap: u16) -> Fit {
        let width = width.saturating_sub(self.lead() + 1);
        let mut kept: Vec<usize> = (0..self.columns.len()).collect();
        let total_width = |kept: &[usize]| -> u16 {
            let columns: u16 = kept.iter().map(|at| self.columns[*at].least).sum();
            columns + gap * u16::try_from(kept.len().saturating_sub(1)).unwrap_or(0)
        };
        while total_width(&kept) > width {
            let Some(dropped) = kept.iter().copied().max_by_key(|at| self.columns[*at].rank) else { break };
            if self.columns[dropped].rank == 0 {
                break;
            }
            kept.retain(|at| *at != dropped);
        }
        let mut remaining = width.saturating_sub(total_width(&kept));
        let mut widths: Vec<u16> = kept.iter().map(|at| self.columns[*at].least).collect();
        // If even the columns that are never dropped lack room, the widest gives way.
        for _ in width..total_width(&kept) {
            if let Some(widest) = widths.iter_mut().max().filter(|widest| **widest > 1) {
                *widest -= 1;
            }
        }
        for (at, width) in kept.iter().zip(&mut widths) {
            let more = self.columns[*at].width.saturating_sub(*width).min(remaining);
            (*width, remaining) = (*width + more, remaining - more);
        }
        let growing = kept.iter().copied().find(|at| self.columns[*at].grows).or(kept.first().copied());
        let final_width = |(at, width): (usize, u16)| {
            let most = self.columns[at].most.max(width);
            let grown = if growing == Some(at) { (width + remaining).min(most).max(1) } else { width };
            (at, grown)
        };
        Fit { columns: kept.into_iter().zip(widths).map(final_width).collect(), gap }
    }

    /// Whether all columns fit.
    pub fn fits(&self, width: u16) -> bool {
        self.fit_with_gap(width, 2).columns.len() == self.columns.len()
    }

    fn lead(&self) -> u16 {
        if self.marked { LEAD_WIDTH } else { 1 }
    }

    pub fn header(&self, fit: &Fit, area: Rect, buf: &mut Buffer) {
        let mut style = self.theme.part(Part::Faint);
        if fit.gap == 1 {
            // Underline the headers if only one blank separates them: a header can contain a blank itself, so the line
            // shows where each one ends.
            style = style.add_modifier(Modifier::UNDERLINED);
        }
        let mut x = area.x + self.lead();
        for (at, width) in &fit.columns {
            let column = &self.columns[*at];
            // A header may be the name of a node.
            let others = self.columns.iter().map(|other| other.header.trim());
            let ellipsis = self.theme.lines().ellipsis;
            let header = text_width::fit_among(column.header.trim(), others, usize::from(*width), ellipsis);
            self.draw_text(buf, (x, area.y), *width, &header, style, column.right, area.right());
            x += width + fit.gap;
        }
    }

    /// Shows that the user has marked this row.
    pub fn star(&self, area: Rect, buf: &mut Buffer) {
        if area.height > 0 {
            put(buf, (area.x + LEAD_WIDTH - 1, area.y), 1, "*", self.theme.part(Part::Key), "");
        }
    }

    /// Draws one row. `cell` is called for visible columns only.
    pub fn row<'a>(&self, fit: &Fit, area: Rect, buf: &mut Buffer, lead: Lead, cell: impl Fn(usize) -> Cell<'a>) {
        if area.height == 0 {
            return;
        }
        let theme = self.theme;
        if lead.selected {
            put(buf, (area.x, area.y), 1, theme.lines().pointer, theme.part(Part::Text), "");
        }
        if let Some(mark) = lead.mark {
            put(buf, (area.x + 1, area.y), 1, theme.glyph(mark), theme.mark(mark), "");
        }
        let mut x = area.x + self.lead();
        for (at, width) in &fit.columns {
            let Cell { text, style, parts } = cell(*at);
            self.draw_text(buf, (x, area.y), *width, &text, style, self.columns[*at].right, area.right());
            for (part, style) in parts {
                let column = |to: usize| u16::try_from(text_width::of(&format::clean(&text[..to]))).unwrap_or(u16::MAX);
                let start = column(part.start).min(*width);
                let end = column(part.end).min(*width);
                buf.set_style(Rect { x: x + start, width: end - start, ..area }.intersection(area), style);
            }
            x += width + fit.gap;
        }
        if lead.selected && self.focused {
            for x in area.x..area.right() {
                if let Some(cell) = buf.cell_mut((x, area.y)) {
                    cell.set_style(theme.selected_row(cell.fg));
                }
            }
        }
    }

    /// Draws the header and as many rows as fit. `window` has the first row, the number of all rows, and the selected
    /// one. Returns the number of drawn rows.
    pub fn draw<'a>(
        &self,
        area: Rect,
        buf: &mut Buffer,
        window: (usize, usize, Option<usize>),
        mark: impl Fn(usize) -> Option<Mark>,
        cell: impl Fn(usize, usize) -> Cell<'a>,
    ) -> usize {
        self.header(&self.fit(area.width), row(area, 0), buf);
        self.rows(Rect { y: area.y + 1, height: area.height.saturating_sub(1), ..area }, buf, window, mark, cell)
    }

    /// Like [`Self::draw`], without the header.
    pub fn rows<'a>(
        &self,
        area: Rect,
        buf: &mut Buffer,
        (top, len, selected): (usize, usize, Option<usize>),
        mark: impl Fn(usize) -> Option<Mark>,
        cell: impl Fn(usize, usize) -> Cell<'a>,
    ) -> usize {
        let fit = self.fit(area.width);
        let rows = usize::from(area.height).min(len.saturating_sub(top));
        let texts = |column: usize| (top..top + rows).map(|at| cell(at, column).text).collect::<Vec<_>>();
        let texts: BTreeMap<usize, _> = fit.columns.iter().map(|(column, _)| (*column, texts(*column))).collect();
        let fitted = |at: usize, column: usize| {
            let Cell { text, style, parts } = cell(at, column);
            let others = texts[&column].iter().map(AsRef::as_ref);
            let columns = if parts.is_empty() { usize::from(fit.width(column)) } else { usize::MAX };
            Cell { text: text_width::fit_among(text, others, columns, self.theme.lines().ellipsis), style, parts }
        };
        for line in 0..rows {
            let at = top + line;
            let lead = Lead { mark: mark(at), selected: selected == Some(at) };
            let place = row(area, u16::try_from(line).unwrap_or(u16::MAX));
            self.row(&fit, place, buf, lead, |column| fitted(at, column));
        }
        rows
    }

    #[expect(clippy::too_many_arguments, reason = "one cell's place, size and look, used in two lines above")]
    fn draw_text(&self, buf: &mut Buffer, at: (u16, u16), width: u16, text: &str, style: Style, right: bool, end: u16) {
        let width = width.min(end.saturating_sub(at.0));
        let text = format::clean(text);
        let taken = u16::try_from(text_width::of(&text)).unwrap_or(u16::MAX);
        let x = if right && taken < width { at.0 + width - taken } else { at.0 };
        put(buf, (x, at.1), width, &text, style, self.theme.lines().ellipsis);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::widget::capabilities::TerminalCapabilities;

    #[track_caller]
    fn check(width: u16, expected: &[(usize, u16)]) {
        let theme = Theme::new(TerminalCapabilities::default());
        let columns = [Column::new("NODE", 8).grows(), Column::new("ID", 8).rank(2), Column::new("TERM", 4).rank(1)];
        let table = Table { theme: &theme, columns: &columns, marked: true, focused: false };
        assert_eq!(table.fit(width).columns, expected, "{width}");
    }

    #[test]
    fn columns_are_dropped_by_rank_and_the_name_stays() {
        check(40, &[(0, 20), (1, 8), (2, 4)]);
        check(26, &[(0, 8), (1, 8), (2, 4)]);
        check(25, &[(0, 15), (2, 4)]);
        check(12, &[(0, 8)]);
        check(8, &[(0, 4)]);
    }

    #[test]
    fn columns_shrink_before_others_are_dropped() {
        let theme = Theme::new(TerminalCapabilities::default());
        let tags = Column { least: 4, ..Column::new("TAGS", 12) };
        let columns = [Column::new("NODE", 8).grows(), tags, Column::new("TERM", 4).rank(1)];
        let table = Table { theme: &theme, columns: &columns, marked: true, focused: false };
        assert_eq!(table.fit(32).columns, [(0, 8), (1, 12), (2, 4)]);
        assert_eq!(table.fit(28).columns, [(0, 8), (1, 8), (2, 4)]);
    }
}
