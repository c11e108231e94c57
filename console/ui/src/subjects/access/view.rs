//! The Access screen: its first two lists have the whole width, and the others share the last row.

use ratatui::buffer::Buffer;
use ratatui::layout::Rect;

use crate::messages::Screen;
use crate::model::Model;
use crate::model::kind::ObjectKind;
use crate::model::pane_heights::{self, Content};
use crate::model::scene::Scene;
use crate::widget::theme::Part;
use crate::widget::{line_right, piece, row};

const WIDE_LISTS: usize = 2;
/// The width that each list of the last row needs. The row shows as many lists as fit, and scrolls to the focused one.
const COLUMNS_PER_LIST: u16 = 40;

pub(super) fn height(model: &Model, kind: &ObjectKind) -> u16 {
    let body = model.body_height();
    let middle = body * 3 / 8;
    let last = body * 3 / 10;
    let counts = || ObjectKind::on(Screen::Access).map(|kind| kind.list.map_or(0, |list| list.total(model)));
    let rows = |count: Option<usize>| Content::Rows(count.unwrap_or(0));
    let heights = pane_heights::fit([
        (body - middle - last, rows(counts().next())),
        (middle, rows(counts().nth(1))),
        (last, rows(counts().skip(WIDE_LISTS).max())),
    ]);
    let at = ObjectKind::on(Screen::Access).position(|it| it == kind);
    heights[at.map_or(WIDE_LISTS, |at| at.min(WIDE_LISTS))]
}

pub(crate) fn draw(scene: Scene<'_>, mut area: Rect, buf: &mut Buffer) {
    let kinds: Vec<_> = ObjectKind::on(Screen::Access).collect();
    let (wide, others) = kinds.split_at(WIDE_LISTS);
    for kind in wide {
        let height = height(scene.model, kind).min(area.height);
        (kind.pane.draw)(scene, Rect { height, ..area }, buf);
        area = Rect { y: area.y + height, height: area.height - height, ..area };
    }
    side_by_side(scene, others, area, buf);
}

fn side_by_side(scene: Scene<'_>, kinds: &[&ObjectKind], area: Rect, buf: &mut Buffer) {
    let count = usize::from(area.width / COLUMNS_PER_LIST).clamp(1, kinds.len());
    let focused = kinds.iter().position(|kind| *kind == scene.model.focused()).unwrap_or(0);
    // Scroll so that the list after the focused one is visible too.
    let first = (focused + 2).min(kinds.len()).saturating_sub(count).min(focused);
    // The first list gets three shares of the width, each other one two.
    let edge = |at: usize| (usize::from(area.width) * (2 * at + 3) / (2 * count + 1)) as u16;
    let mut left = 0;
    for (at, kind) in kinds[first..first + count].iter().enumerate() {
        (kind.pane.draw)(scene, Rect { x: area.x + left, width: edge(at) - left, ..area }, buf);
        left = edge(at);
    }
    if let Some(hidden) = kinds.get(first + count) {
        let hint = piece(format!(" tab {} ", (hidden.words)()), scene.theme.part(Part::Faint));
        let border =
            Rect { x: area.x + 2, width: area.width.saturating_sub(4), ..row(area, area.height.saturating_sub(1)) };
        line_right(buf, border, &[hint]);
    }
}
