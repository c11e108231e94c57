//! The first line of the list screens: the filter, and a summary at the right.

use ratatui::buffer::Buffer;
use ratatui::layout::Rect;
use shared_cluster::mark::Mark;
use shared_i18n::t;
use shared_lists::field::usual_names;
use shared_lists::filter::Error;
use shared_text::format;

use crate::model::Model;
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
            let time = if list.is_chronological() {
                t!("; 16:15-16:20 is a range, 02:25 or 5m goes to that time")
            } else {
                ""
            };
            let fields = fields(model, list);
            let text = t!("text, !text, field=value, field~regex, or{time}; fields: {fields}", time, fields);
            pieces.push(piece(format!("  {text}"), theme.part(Part::Faint)));
        }
        if let Some(time) = list.sought_time(model) {
            let text = t!("goes to {time}", time = format::clock(time, model.setup.utc_offset_s));
            pieces.push(piece(format!("   {text}"), theme.part(Part::Faint)));
        }
        if let Some(problem) = problem(model, list) {
            pieces.push(piece(format!("   {problem}"), theme.mark(Mark::Warning)));
        }
    }
    let taken = line(buf, area, &pieces, scene.ellipsis());
    let rest = Rect { x: area.x + taken, width: area.width.saturating_sub(taken), ..area };
    line_right(buf, rest, summary);
}

/// Why a term of the filter does not apply, or the fields if no row matches what looks like a condition.
pub(super) fn problem(model: &Model, list: &dyn List) -> Option<String> {
    let filter = &list.settings(model).filter;
    match &filter.error {
        Some(error) if filter.open && error.is_unfinished() => None,
        Some(error @ Error::OpenQuote { .. }) => Some(error.to_string()),
        Some(error) => Some(t!("ignored: {error}", error)),
        None => {
            let field = filter.unknown_field.as_ref().filter(|_| list.len(model) == 0)?;
            Some(t!("unknown field {field}; fields: {fields}", field, fields = fields(model, list)))
        }
    }
}

fn fields(model: &Model, list: &dyn List) -> String {
    usual_names(&list.fields(model).all).join(" ")
}
