//! A box over the screen, with lines that scroll: help, details and dialogs.

use ratatui::buffer::Buffer;
use ratatui::layout::Rect;
use shared_i18n::t;

use crate::model::scene::Scene;
use crate::text::text_width;
use crate::widget::panel::Panel;
use crate::widget::{Piece, line, row};

pub(crate) const WIDTH_MAX: u16 = 96;
/// The corners and blanks around the hint in the lower border.
const HINT_MARGINS: usize = 6;

/// The lines that fit between the borders, in a terminal of this height.
pub(crate) fn lines_max(height: u16) -> usize {
    usize::from(height.saturating_sub(4).max(1))
}

pub(crate) struct Popup<'a> {
    pub(crate) title: Vec<Piece<'a>>,
    pub(crate) lines: &'a [Vec<Piece<'a>>],
    /// Fixed lines below the scrolling ones.
    pub(crate) footer: &'a [Vec<Piece<'a>>],
    pub(crate) hint: &'a str,
}

impl<'a> Popup<'a> {
    /// A popup that only shows lines.
    pub(crate) fn text(title: Vec<Piece<'a>>, lines: &'a [Vec<Piece<'a>>]) -> Self {
        Self { title, lines, footer: &[], hint: t!("esc closes") }
    }

    /// Draws the box in the centre, as high as its lines need and `area` allows.
    pub(crate) fn draw(&self, scene: Scene<'_>, area: Rect, buf: &mut Buffer) {
        self.draw_wide(scene, area, buf, WIDTH_MAX);
    }

    /// Draws the popup like [`Self::draw`], but with the given width.
    pub(crate) fn draw_wide(&self, scene: Scene<'_>, area: Rect, buf: &mut Buffer, width: u16) {
        let Self { title, lines, footer, hint } = self;
        let width = area.width.min(width);
        let height = (lines.len() + footer.len()).clamp(1, lines_max(area.height)) as u16 + 2;
        let popup = Rect {
            x: area.x + (area.width - width) / 2,
            y: area.y + (area.height.saturating_sub(height)) / 2,
            width,
            height,
        };
        for y in popup.y..popup.bottom() {
            for x in popup.x..popup.right() {
                buf[(x, y)].reset();
            }
        }
        let page = usize::from(height - 2).saturating_sub(footer.len());
        let hidden = lines.len().saturating_sub(page);
        scene.hidden_lines.set(hidden);
        let top = scene.model.place.overlay_top.min(hidden);
        let keys = if footer.is_empty() { t!("j k scroll") } else { t!("PgDn PgUp scroll") };
        let hint = match hidden {
            0 => (*hint).to_owned(),
            _ => {
                let first = top + 1;
                let last = top + page;
                let all = lines.len();
                let with = |hint: &str| t!("{first}-{last} of {all}   {keys}   {hint}", first, last, all, keys, hint);
                let fits = text_width::of(&with(hint)) + HINT_MARGINS <= usize::from(width);
                if fits { with(hint) } else { with("").trim_end().to_owned() }
            }
        };
        let panel = Panel { title: title.clone(), note: Vec::new(), hint: &hint, focused: true };
        let inner = panel.draw(scene.theme, popup, buf);
        let visible = lines.iter().skip(top).take(page).chain(footer.iter());
        for (at, pieces) in (0..).zip(visible) {
            let row = row(inner, at);
            line(buf, Rect { x: row.x + 1, width: row.width.saturating_sub(2), ..row }, pieces, scene.ellipsis());
        }
    }
}
