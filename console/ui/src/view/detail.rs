//! The popups about the selected row: its details with their links, and its JSON.

use ratatui::buffer::Buffer;
use ratatui::layout::Rect;
use shared_cluster::mark::Mark;
use shared_cluster::wording;
use shared_i18n::t;
use shared_text::format;

use super::trail;
use crate::model::kind::json;
use crate::model::scene::Scene;
use crate::panes::detail_page::{DetailLine, DetailPage, LABEL_WIDTH};
use crate::panes::popup::{Popup, WIDTH_MAX};
use crate::text::text_width;
use crate::widget::theme::Part;
use crate::widget::{Piece, piece};

pub(super) fn draw(scene: Scene<'_>, area: Rect, buf: &mut Buffer) {
    let theme = scene.theme;
    let page = DetailPage::of(scene.model);
    let selected = page.selected.map(|at| page.links[at].line);
    let mut lines: Vec<_> =
        page.lines.iter().enumerate().map(|(at, it)| line(scene, it, selected == Some(at))).collect();
    for link in &page.links {
        lines[link.line].push(piece(format!(" {}", theme.lines().arrow), theme.part(Part::Key)));
    }
    let title = trail::pieces(scene, &page.title, area.width.min(WIDTH_MAX));
    let hint = if page.links.is_empty() { t!("esc closes") } else { t!("enter follows  esc returns") };
    Popup { hint, ..Popup::text(title, &lines) }.draw(scene, area, buf);
}

fn line<'a>(scene: Scene<'_>, line: &'a DetailLine, is_selected: bool) -> Vec<Piece<'a>> {
    let theme = scene.theme;
    let label = text_width::fit(&line.label, LABEL_WIDTH - 1, scene.ellipsis());
    let pad = " ".repeat((LABEL_WIDTH - 1).saturating_sub(text_width::of(&label)));
    let pointer = if is_selected { theme.lines().pointer } else { " " };
    let mut pieces =
        vec![piece(format!("{label}{pad}"), theme.part(Part::Faint)), piece(pointer, theme.part(Part::Text))];
    pieces.extend(line.mark.map(|mark| piece(format!("{} ", theme.glyph(mark)), theme.mark(mark))));
    let style = match line.mark {
        _ if is_selected => theme.part(Part::Selected),
        Some(mark @ (Mark::Failed | Mark::Warning | Mark::Suspect)) => theme.mark(mark),
        _ => theme.part(Part::Text),
    };
    pieces.push(piece(line.text.as_str(), style));
    if !line.history.is_empty() {
        pieces.push(piece(" ", theme.part(Part::Text)));
    }
    pieces.extend(line.history.iter().map(|health| match health.map(wording::health_mark) {
        Some(mark) => piece(theme.glyph(mark), theme.mark(mark)),
        None => piece(scene.dot(), theme.part(Part::Faint)),
    }));
    pieces
}

pub(super) fn json(scene: Scene<'_>, area: Rect, buf: &mut Buffer) {
    let theme = scene.theme;
    let model = scene.model;
    let title =
        json::request(model).map_or(t!("The row as JSON").to_owned(), |request| format!("GET {}", request.path));
    let text = json::text(model).unwrap_or_else(|| match json::request(model) {
        Some(_) => t!("reading ...").to_owned(),
        None => t!("no row is selected").to_owned(),
    });
    let columns = usize::from(area.width.min(WIDTH_MAX)).saturating_sub(4);
    let parts = text.lines().flat_map(|line| text_width::wrap(&format::clean(line), columns));
    let lines: Vec<_> = parts.map(|part| vec![piece(part, theme.part(Part::Text))]).collect();
    let title = vec![piece(title, theme.part(Part::Strong))];
    Popup { hint: t!("y copies  esc closes"), ..Popup::text(title, &lines) }.draw(scene, area, buf);
}
