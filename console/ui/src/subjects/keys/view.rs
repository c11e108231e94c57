//! The Keys screen: one folder of the key-value store, and the value of the selected key.

use ratatui::buffer::Buffer;
use ratatui::layout::Rect;
use shared_i18n::t;
use shared_lists::shown;
use shared_text::format;

use super::kind::{KEYS, VALUE};
use super::layout;
use crate::cluster::keys::NAMES_MAX;
use crate::messages::Source;
use crate::messages::key_plan::HistoryNote;
use crate::model::pane_layout::Layout;
use crate::model::scene::Scene;
use crate::panes::{filter_line, list, placeholder};
use crate::widget::panel::Panel;
use crate::widget::theme::Part;
use crate::widget::{line, piece, row};

pub(crate) fn draw(scene: Scene<'_>, area: Rect, buf: &mut Buffer) {
    let rest = filter(scene, area, buf);
    if scene.model.layout() == Layout::Wide {
        let width = layout::keys_width(area.width);
        list(scene, Rect { width, ..rest }, buf);
        value(scene, Rect { x: rest.x + width, width: rest.width - width, ..rest }, buf);
    } else {
        let height = layout::keys_height(area.height).min(rest.height);
        list(scene, Rect { height, ..rest }, buf);
        value(scene, Rect { y: rest.y + height, height: rest.height - height, ..rest }, buf);
    }
}

/// Draws the filter line, and returns the remaining area. Without a filter, the line tells whether the history can undo
/// the last deletion.
fn filter(scene: Scene<'_>, area: Rect, buf: &mut Buffer) -> Rect {
    let keys = &scene.model.cluster.private.keys;
    let filter = &keys.table.settings.filter;
    match keys.undo.as_ref().and_then(|record| record.history_note.as_ref()) {
        Some(HistoryNote { mark, text, .. }) if !filter.open && filter.text.is_empty() => {
            line(buf, row(area, 0), &[piece(format!(" {text}"), scene.theme.mark(*mark))], scene.ellipsis());
        }
        _ => filter_line::draw(scene, row(area, 0), buf, &KEYS, &[]),
    }
    Rect { y: area.y + 1, height: area.height.saturating_sub(1), ..area }
}

fn list(scene: Scene<'_>, area: Rect, buf: &mut Buffer) {
    let model = scene.model;
    let theme = scene.theme;
    let keys = &scene.model.cluster.private.keys;
    let focused = scene.focused(&KEYS);
    let count = match (keys.known, keys.table.len() == keys.total) {
        (false, _) => String::new(),
        // An empty folder has an unknown count if ACLs may hide all its keys.
        _ if keys.total == 0 && model.cluster.may_hide_catalog() => "   ?".to_owned(),
        (true, true) => format!("   {}", format::count(keys.total as u64)),
        (true, false) => {
            let shown = format::count(keys.table.len() as u64);
            let count = format::count(keys.total as u64);
            format!("   {}", t!("{shown} of {count}", shown, count))
        }
    };
    let mut title = vec![
        piece(format!("/{}", shown::name(&keys.folder)), theme.part(Part::Strong)),
        piece(count, theme.part(Part::Text)),
    ];
    title.extend(list::order(scene, &KEYS));
    let hint = match (focused, keys.total > NAMES_MAX) {
        (_, true) => t!("only the first names are listed"),
        (true, _) => list::hint(scene, &KEYS, t!("enter opens  esc up  H v history")),
        _ => "",
    };
    let inner = Panel { title, note: Vec::new(), hint, focused }.draw(theme, area, buf);
    if model.playhead.is_some() && !keys.known {
        return placeholder::draw(
            scene,
            inner,
            t!("the history contains no keys and values: \\ returns to the present"),
            buf,
        );
    }
    if keys.table.is_empty() {
        let none = if keys.folder.is_empty() { t!("no keys: E creates one") } else { t!("no keys in this folder") };
        let text = placeholder::reason(scene, Source::Keys, keys.known, keys.table.settings.filter.is_active(), none);
        return placeholder::draw(scene, inner, &text, buf);
    }
    list::draw(scene, &KEYS, inner, buf);
}

fn value(scene: Scene<'_>, area: Rect, buf: &mut Buffer) {
    let model = scene.model;
    let theme = scene.theme;
    let keys = &scene.model.cluster.private.keys;
    let focused = scene.focused(&VALUE);
    let mut title = vec![piece(t!("Value"), theme.part(Part::Strong))];
    if let Some(value) = &keys.value {
        let format = keys.format.resolve(&value.value).word();
        let size = format::count(value.value.len() as u64);
        let size = if value.value.len() == 1 { t!("{size} byte", size) } else { t!("{size} bytes", size) };
        title.push(piece(format!("   {size}   {}", t!("as {format}", format)), theme.part(Part::Text)));
    }
    let lines = keys.lines();
    let lock = keys.lock(model.cluster.now, model.setup.utc_offset_s);
    let inner_height = usize::from(area.height.saturating_sub(3 + u16::from(lock.is_some())));
    let hint = match (lines.len() > inner_height, focused) {
        (true, _) => {
            let last = (keys.value_top + inner_height).min(lines.len());
            let count = format::count(lines.len() as u64);
            t!("{first}-{last} of {count}", first = keys.value_top + 1, last, count)
        }
        (false, true) => t!("enter links  t format  e edit").to_owned(),
        _ => String::new(),
    };
    let inner = Panel { title, note: Vec::new(), hint: &hint, focused }.draw(theme, area, buf);
    if model.playhead.is_some() && !keys.known {
        return;
    }
    let Some(value) = &keys.value else {
        let text = match (keys.selected(), keys.is_deleted) {
            (Some(name), _) if name.ends_with('/') => t!("a folder: enter opens it").to_owned(),
            (Some(_), true) => t!("this key was deleted").to_owned(),
            (Some(_), false) => placeholder::reason(scene, Source::KeyValue, false, false, ""),
            (None, _) => return,
        };
        return placeholder::draw(scene, inner, &text, buf);
    };
    let changed = value.modify_index;
    let created = value.create_index;
    let mut head = t!("changed at index {changed}, created at {created}", changed, created);
    if value.flags != 0 {
        head.push_str(&format!(", flags {}", value.flags));
    }
    line(buf, row(inner, 0), &[piece(format!(" {head}"), theme.part(Part::Faint))], scene.ellipsis());
    if let Some((mark, text)) = &lock {
        let pieces =
            [piece(format!(" {} ", theme.glyph(*mark)), theme.mark(*mark)), piece(text.as_str(), theme.mark(*mark))];
        line(buf, row(inner, 1), &pieces, scene.ellipsis());
    }
    let first = 1 + u16::from(lock.is_some());
    for (at, text) in (first..inner.height).zip(lines.iter().skip(keys.value_top)) {
        let area = row(inner, at);
        line(
            buf,
            Rect { x: area.x + 1, width: area.width.saturating_sub(1), ..area },
            &[piece(text.as_str(), theme.part(Part::Text))],
            "",
        );
    }
}

/// Draws the keys on the whole body.
pub(super) fn list_alone(scene: Scene<'_>, area: Rect, buf: &mut Buffer) {
    let rest = filter(scene, area, buf);
    list(scene, rest, buf);
}

/// Draws the value on the whole body.
pub(super) fn value_alone(scene: Scene<'_>, area: Rect, buf: &mut Buffer) {
    let rest = filter(scene, area, buf);
    value(scene, rest, buf);
}
