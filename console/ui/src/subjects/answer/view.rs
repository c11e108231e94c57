//! Draws an answer: its summary above its rows.

use ratatui::buffer::Buffer;
use ratatui::layout::Rect;
use shared_cluster::mark::Mark;
use shared_i18n::t;
use shared_text::format;

use super::kind::ANSWER;
use crate::messages::answer::Subject;
use crate::model::Model;
use crate::model::scene::Scene;
use crate::panes::{list, placeholder};
use crate::text::text_width;
use crate::widget::panel::Panel;
use crate::widget::theme::Part;
use crate::widget::{line, piece, row};

/// The columns that hold no text of the summary: borders, margins and a glyph.
const FRAME_WIDTH: u16 = 6;

/// The summary of the answer as wrapped lines, cut to half of the pane's height. One more line follows, which is blank
/// or says how many lines were cut.
pub(super) fn summary(model: &Model) -> Vec<(Option<Mark>, String)> {
    let Some((_, answer)) = &model.cluster.private.inquiry.answer else { return Vec::new() };
    let mut lines = Vec::new();
    for (mark, text) in &answer.summary {
        let marks = std::iter::once(Some(*mark)).chain(std::iter::repeat(None));
        lines.extend(marks.zip(text_width::wrap(text, model.width.saturating_sub(FRAME_WIDTH).into())));
    }
    let most = usize::from(model.body_height() / 2);
    let count = lines.len().saturating_sub(most);
    lines.truncate(most);
    lines.push((None, if count > 0 { t!("a taller terminal shows {count} more lines", count) } else { String::new() }));
    lines
}

pub(super) fn draw(scene: Scene<'_>, area: Rect, buf: &mut Buffer) {
    let Scene { model, theme, .. } = scene;
    let inquiry = &model.cluster.private.inquiry;
    let mut title = vec![piece(inquiry.text.as_str(), theme.part(Part::Strong))];
    title.extend(list::order(scene, &ANSWER));
    let time = inquiry.answer.iter().map(|(at, _)| format::clock(*at, model.setup.utc_offset_s));
    let note = time.map(|time| piece(t!("read at {time}", time), theme.part(Part::Faint))).collect();
    let is_search = inquiry.rows().first().is_some_and(|row| matches!(row.subject, Subject::Found(_)));
    let hint = if is_search { t!("m marks  * marks all  r asks again") } else { t!("r asks again  esc returns") };
    let inner = Panel { title, note, hint, focused: scene.focused(&ANSWER) }.draw(theme, area, buf);
    if inquiry.answer.is_none() {
        let text = match model.playhead {
            Some(_) => t!("not in the history: \\ returns to the present").to_owned(),
            None if model.cluster.is_live() => t!("reading ...").to_owned(),
            None => placeholder::waiting(scene),
        };
        return placeholder::draw(scene, inner, &text, buf);
    }
    let mut rest = inner;
    for (mark, text) in summary(model).into_iter().take(inner.height.into()) {
        let glyph = match mark {
            Some(mark) => piece(format!(" {} ", theme.glyph(mark)), theme.mark(mark)),
            None => piece("   ", theme.part(Part::Text)),
        };
        line(buf, row(rest, 0), &[glyph, piece(text, theme.part(Part::Text))], scene.ellipsis());
        rest = Rect { y: rest.y + 1, height: rest.height - 1, ..rest };
    }
    if !inquiry.rows().is_empty() {
        list::draw(scene, &ANSWER, rest, buf);
    }
}
