//! Menus: the columns of the focused list, and the formats of its export.

use ratatui::buffer::Buffer;
use ratatui::layout::Rect;
use shared_i18n::t;

use crate::model::export::{Format, file_name};
use crate::model::scene::Scene;
use crate::panes::popup::Popup;
use crate::text::text_width;
use crate::widget::theme::Part;
use crate::widget::{Piece, piece};

const WIDTH: u16 = 52;

pub(super) fn columns(scene: Scene<'_>, area: Rect, buf: &mut Buffer) {
    let model = scene.model;
    let theme = scene.theme;
    let Some(list) = model.focused().list else { return };
    let line = |column: usize| {
        let mark = if list.is_visible(model, column) { "[x]" } else { "[ ]" };
        vec![piece(format!("{mark} {}", list.name(model, column)), theme.part(Part::Text))]
    };
    let lines = list.choices(model).into_iter().map(line).collect();
    draw(scene, t!("Columns"), t!("enter shows or hides   esc closes"), lines, area, buf);
}

/// The formats in which the focused list can be saved.
pub(super) fn export(scene: Scene<'_>, area: Rect, buf: &mut Buffer) {
    let model = scene.model;
    let theme = scene.theme;
    let line = |format: Format| {
        vec![
            piece(format!("{:6}", format.word()), theme.part(Part::Text)),
            piece(file_name(model, format), theme.part(Part::Faint)),
        ]
    };
    let lines = Format::ALL.into_iter().map(line).collect();
    draw(scene, t!("Export"), t!("enter writes the file   esc closes"), lines, area, buf);
}

/// Draws a menu. The selected line is always visible.
fn draw(scene: Scene<'_>, title: &str, hint: &str, mut lines: Vec<Vec<Piece<'_>>>, area: Rect, buf: &mut Buffer) {
    let theme = scene.theme;
    let page = usize::from(area.height.saturating_sub(4)).max(1);
    let at = scene.model.place.choice.min(lines.len().saturating_sub(1));
    if let Some(line) = lines.get_mut(at) {
        let width = line.iter().map(|(text, _)| text_width::of(text)).sum::<usize>();
        line.push(piece(" ".repeat(usize::from(WIDTH).saturating_sub(width + 4)), theme.part(Part::Text)));
        line.iter_mut().for_each(|(_, style)| *style = style.patch(theme.selected_row(style.fg.unwrap_or_default())));
    }
    let top = (at + 1).saturating_sub(page);
    let lines: Vec<_> = lines.into_iter().skip(top).take(page).collect();
    let title = vec![piece(title.to_owned(), theme.part(Part::Strong))];
    Popup { title, lines: &lines, footer: &[], hint }.draw_wide(scene, area, buf, WIDTH);
}
