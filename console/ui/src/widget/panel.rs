//! A box with a title at the top and a hint at the bottom. A double top line marks the focus.

use ratatui::buffer::Buffer;
use ratatui::layout::Rect;

use super::theme::{Part, Theme};
use super::{Piece, line, line_right};

pub struct Panel<'a> {
    pub title: Vec<Piece<'a>>,
    /// A note that is drawn to the right of the title.
    pub note: Vec<Piece<'a>>,
    pub hint: &'a str,
    pub focused: bool,
}

impl Panel<'_> {
    /// Draws the box and returns the area inside.
    pub fn draw(&self, theme: &Theme, area: Rect, buf: &mut Buffer) -> Rect {
        if area.width < 4 || area.height < 2 {
            return Rect { width: 0, height: 0, ..area };
        }
        let lines = theme.lines();
        let border = theme.part(if self.focused { Part::Text } else { Part::Faint });
        let (top_line, corners) =
            if self.focused { (lines.focused, lines.corners_focused) } else { (lines.horizontal, lines.corners) };
        let right = area.right() - 1;
        let bottom = area.bottom() - 1;
        for x in area.x + 1..right {
            buf[(x, area.y)].set_symbol(top_line).set_style(border);
            buf[(x, bottom)].set_symbol(lines.horizontal).set_style(border);
        }
        for y in area.y + 1..bottom {
            buf[(area.x, y)].set_symbol(lines.vertical).set_style(border);
            buf[(right, y)].set_symbol(lines.vertical).set_style(border);
        }
        let positions = [(area.x, area.y), (right, area.y), (area.x, bottom), (right, bottom)];
        for (place, corner) in positions.into_iter().zip(corners) {
            buf[place].set_symbol(corner).set_style(border);
        }
        self.draw_texts(theme, area, buf);
        Rect { x: area.x + 1, y: area.y + 1, width: area.width - 2, height: area.height - 2 }
    }

    fn draw_texts(&self, theme: &Theme, area: Rect, buf: &mut Buffer) {
        let ellipsis = theme.lines().ellipsis;
        let top_line = Rect { x: area.x + 2, y: area.y, width: area.width.saturating_sub(4), height: 1 };
        let mut taken = 0;
        if !self.title.is_empty() {
            let mut title = vec![(" ".into(), theme.part(Part::Text))];
            title.extend(self.title.iter().cloned());
            title.push((" ".into(), theme.part(Part::Text)));
            taken = line(buf, top_line, &title, ellipsis);
        }
        if !self.note.is_empty() {
            let mut note = vec![(" ".into(), theme.part(Part::Text))];
            note.extend(self.note.iter().cloned());
            note.push((" ".into(), theme.part(Part::Text)));
            line_right(buf, Rect { x: top_line.x + taken, width: top_line.width - taken, ..top_line }, &note);
        }
        if !self.hint.is_empty() {
            let bottom_line = Rect { y: area.bottom() - 1, ..top_line };
            line_right(buf, bottom_line, &[(format!(" {} ", self.hint).into(), theme.part(Part::Faint))]);
        }
    }
}
