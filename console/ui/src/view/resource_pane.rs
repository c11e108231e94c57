//! The pane of a kind whose rows are the response of one endpoint.

use ratatui::buffer::Buffer;
use ratatui::layout::Rect;
use shared_i18n::t;

use super::{Scene, list, placeholder};
use crate::kind::ObjectKind;
use crate::msg::Source;
use crate::theme::Part;
use crate::widget::panel::Panel;
use crate::widget::piece;

pub(crate) fn draw(
    scene: Scene<'_>,
    kind: &'static ObjectKind,
    (name, hint): (&str, &str),
    area: Rect,
    buf: &mut Buffer,
) {
    let Scene { model, theme, .. } = scene;
    let count = kind.list.map_or(0, |list| list.total(model));
    let focused = scene.focused(kind);
    let mut title = vec![piece(name, theme.part(Part::Strong))];
    if count > 0 {
        title.push(piece(format!(" {count}"), theme.part(Part::Text)));
        title.extend(list::order(scene, kind));
    }
    let hint = if focused && count > 0 { hint } else { "" };
    let inner = Panel { title, note: Vec::new(), hint, focused }.draw(theme, area, buf);
    if count > 0 {
        return list::draw(scene, kind, inner, buf);
    }
    let text = if model.playhead.is_some() {
        t!("not in the history: \\ returns to the present").to_owned()
    } else if kind.lacks_mesh(model) {
        t!("none: Quorate has no service mesh").to_owned()
    } else if model.cluster.has_data() && !kind.can_be_requested(model) {
        t!("ACLs are off").to_owned()
    } else {
        placeholder::reason(scene, Source::List(kind.id), model.cluster.resources.is_known(kind.id), false, t!("none"))
    };
    placeholder::draw(scene, inner, &text, buf);
}
