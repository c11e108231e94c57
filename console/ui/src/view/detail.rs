//! The detail popup: all data of the selected row.

use ratatui::buffer::Buffer;
use ratatui::layout::Rect;
use shared_cluster::wording;
use shared_text::{format, t};

use super::Scene;
use super::popup::{Popup, WIDTH_MAX};
use crate::kind::detail::{Detail, Field};
use crate::text_width;
use crate::theme::{Part, Theme};
use crate::widget::piece;

const LABEL_WIDTH: usize = 14;

pub(super) fn draw(scene: Scene<'_>, area: Rect, buf: &mut Buffer) {
    let model = scene.model;
    let no_row = || Detail::new(t!("Detail"), vec![Field::new("", t!("this row no longer exists"))]);
    let Detail { title, mut sections, lookup_at } = (model.focused().detail)(model).unwrap_or_else(no_row);
    if let Some((_, found)) = &model.cluster.lookup {
        let found = found.clone().unwrap_or_else(|| vec![Field::new("", t!("reading more ..."))]);
        sections.insert(lookup_at.unwrap_or(sections.len()), found);
    }
    let theme = scene.theme;
    let columns = usize::from(area.width.min(WIDTH_MAX)).saturating_sub(LABEL_WIDTH + 6);
    let mut lines = Vec::new();
    for field in sections.join(&Field::default()) {
        let value = text(theme, &field);
        for (at, part) in text_width::wrap(&value, columns).into_iter().enumerate() {
            let label = if at == 0 { field.label.as_str() } else { "" };
            let label = text_width::fit(label, LABEL_WIDTH - 1, scene.ellipsis()).into_owned();
            let pad = " ".repeat(LABEL_WIDTH.saturating_sub(text_width::of(&label)));
            lines.push(vec![
                piece(format!("{label}{pad}"), theme.part(Part::Faint)),
                piece(part, theme.part(Part::Text)),
            ]);
        }
    }
    Popup::text(vec![piece(title, theme.part(Part::Strong))], &lines).draw(scene, area, buf);
}

/// The value between the glyphs of its status and of its history.
fn text(theme: &Theme, field: &Field) -> String {
    let mut text = format::clean(&field.value).into_owned();
    if let Some(mark) = field.mark {
        text = format!("{} {text}", theme.glyph(mark));
    }
    if !field.history.is_empty() {
        let marks = field.history.iter().map(|health| health.map(wording::health_mark));
        text.push(' ');
        text.extend(marks.map(|mark| mark.map_or(theme.lines().middle_dot, |mark| theme.glyph(mark))));
    }
    text
}
