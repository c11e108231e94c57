//! The trail: the objects to which `esc` returns, before the name of the present one.

use ratatui::buffer::Buffer;
use ratatui::layout::Rect;

use crate::model::scene::Scene;
use crate::text::text_width;
use crate::widget::theme::Part;
use crate::widget::{Piece, line, piece, row};

/// The columns of the border that hold no hop: corners, margins, and the ellipsis for the hops that do not fit.
const FRAME_WIDTH: usize = 10;

/// The newest hops that fit in the border of a box of this width.
pub(super) fn pieces(scene: Scene<'_>, here: &str, width: u16) -> Vec<Piece<'static>> {
    let theme = scene.theme;
    let arrow = theme.lines().arrow;
    let room = usize::from(width).saturating_sub(FRAME_WIDTH + text_width::of(here));
    let mut before = String::new();
    for hop in scene.model.place.trail.iter().rev() {
        let longer = format!("{} {arrow} {before}", hop.label);
        if text_width::of(&longer) > room {
            before = format!("{} {arrow} {before}", scene.ellipsis());
            break;
        }
        before = longer;
    }
    vec![piece(before, theme.part(Part::Faint)), piece(here.to_owned(), theme.part(Part::Strong))]
}

/// Draws the trail in the left half of the lowest border; the right half has the hint of the pane.
pub(super) fn draw(scene: Scene<'_>, body: Rect, buf: &mut Buffer) {
    if scene.model.place.trail.is_empty() {
        return;
    }
    let area = Rect { x: body.x + 2, width: body.width / 2, ..row(body, body.height.saturating_sub(1)) };
    let blank = || vec![piece(" ", scene.theme.part(Part::Text))];
    let trail = pieces(scene, (scene.model.focused().words)(), area.width);
    line(buf, area, &[blank(), trail, blank()].concat(), scene.ellipsis());
}
