//! The first line of the list screens: the filter, and a summary at the right.

use ratatui::buffer::Buffer;
use ratatui::layout::Rect;
use shared_cluster::mark::Mark;
use shared_i18n::t;
use shared_text::format;

use crate::model::kind::ObjectKind;
use crate::model::kind::lists::List;
use crate::model::scene::Scene;
use crate::widget::theme::Part;
use crate::widget::{Piece, line, line_right, piece, text_field};

/// Draws `/ text▏` and `summary`.
pub(crate) fn draw(scene: Scene<'_>, area: Rect, buf: &mut Buffer, kind: &'static ObjectKind, summary: &[Piece<'_>]) {
    let model = scene.model;
    let theme = scene.theme;
    let Some(list) = kind.list else { return };
    let filter = &list.settings(model).filter;
    let area = Rect { x: area.x + 1, width: area.width.saturating_sub(2), ..area };
    let mut pieces = Vec::new();
    if filter.open || !filter.text.is_empty() {
        pieces.push(piece("/ ", theme.part(Part::Key)));
        let room = usize::from(area.width).saturating_sub(2);
        pieces.extend(text_field::pieces(theme, Part::Text, &filter.text, filter.open.then_some(filter.cursor), room));
        if filter.text.is_empty() {
            let time = if list.is_chronological() { t!("; 02:25 or 5m goes to that time") } else { "" };
            let fields = fields(list);
            let text = t!("text, !text, field=value, field~regex, or{time}; fields: {fields}", time, fields);
            pieces.push(piece(format!("  {text}"), theme.part(Part::Faint)));
        }
        if let Some(time) = list.sought_time(model) {
            let text = t!("goes to {time}", time = format::clock(time, model.setup.utc_offset_s));
            pieces.push(piece(format!("   {text}"), theme.part(Part::Faint)));
        }
        let unknown = filter.fields().flatten().find(|field| !list.has_field(model, field));
        if let Some(error) = &filter.error {
            pieces.push(piece(format!("   {}", t!("regex: {error}", error)), theme.mark(Mark::Warning)));
        } else if let Some(field) = unknown {
            let text = t!("unknown field {field}; fields: {fields}", field, fields = fields(list));
            pieces.push(piece(format!("   {text}"), theme.mark(Mark::Warning)));
        }
    }
    let taken = line(buf, area, &pieces, scene.ellipsis());
    let rest = Rect { x: area.x + taken, width: area.width.saturating_sub(taken), ..area };
    line_right(buf, rest, summary);
}

fn fields(list: &dyn List) -> String {
    let mut fields = list.fields();
    fields.dedup();
    fields.join(" ")
}
