//! The Events screen, and the newest events on the Overview.

use ratatui::buffer::Buffer;
use ratatui::layout::Rect;
use shared_cluster::mark::Mark;
use shared_events::Level;
use shared_i18n::t;
use shared_text::format;

use super::kind::EVENTS;
use crate::cluster::event_log::{ENTRIES_MAX, Entry, EventView, Kind, Kinds, kind_word, level_word};
use crate::messages::connection::AgentKind;
use crate::model::pane_layout::Layout;
use crate::model::scene::Scene;
use crate::panes::{filter_line, list, placeholder, short_names};
use crate::subjects::changes::notes::notes;
use crate::subjects::overview::kind::RECENT_EVENTS;
use crate::widget::panel::Panel;
use crate::widget::table::{Cell, Column, Table};
use crate::widget::theme::Part;
use crate::widget::{Piece, labels, line, piece, row};

pub(crate) fn draw(scene: Scene<'_>, area: Rect, buf: &mut Buffer) {
    let model = scene.model;
    let theme = scene.theme;
    let store = model.cluster.event_log.store();
    let view = &model.cluster.event_log.view;
    filter_line::draw(scene, row(area, 0), buf, &EVENTS, &follow_state(scene, view));
    let area = draw_notes(scene, notes(model), area, buf);
    let focused = scene.focused(&EVENTS);
    let text = theme.part(Part::Text);
    let counts = t!("{count} kept, limit {most}", count = count(store.len()), most = count(ENTRIES_MAX));
    let mut title = vec![
        piece(t!("Events"), theme.part(Part::Strong)),
        piece(format!("   {counts}"), text),
        piece(format!("   {}", t!("level {level}+", level = level_word(view.level))), text),
        piece(kinds_words(view.kinds), text),
    ];
    if let Some(since) = model.cluster.private.changes.since().filter(|_| view.kinds == Kinds::Changes) {
        let time = format::clock(since, model.setup.utc_offset_s);
        title.push(piece(format!(" {}", t!("since {time}", time)), text));
    }
    title.extend(list::order(scene, &EVENTS));
    let inner = Panel { title, note: Vec::new(), hint: "", focused }.draw(theme, area, buf);
    if view.shown() == 0 {
        let is_unfiltered = view.level <= Level::Info && view.kinds == Kinds::All && !view.settings.filter.is_active();
        let words = if store.is_empty() || is_unfiltered {
            nothing_yet(scene)
        } else {
            let count = count(store.len());
            t!("none of the {count} events matches the level, kinds and filter", count)
        };
        return placeholder::draw(scene, inner, &words, buf);
    }
    list::draw(scene, &EVENTS, inner, buf);
}

/// Draws warnings below the filter line, and returns the rest of the area.
pub(crate) fn draw_notes(scene: Scene<'_>, notes: Vec<String>, area: Rect, buf: &mut Buffer) -> Rect {
    let taken = area.height.min(1 + notes.len() as u16);
    for (at, note) in (1..taken).zip(notes) {
        line(buf, row(area, at), &[piece(format!(" {note}"), scene.theme.mark(Mark::Warning))], scene.ellipsis());
    }
    Rect { y: area.y + taken, height: area.height - taken, ..area }
}

fn cell<'a>(scene: Scene<'a>, entry: &'a Entry, column: usize, wide: bool) -> Cell<'a> {
    let model = scene.model;
    let theme = scene.theme;
    let offset = model.setup.utc_offset_s;
    match column {
        0 if wide => Cell::new(format::clock_millis(entry.at, offset), theme.part(Part::Faint)),
        0 => Cell::new(format::clock(entry.at, offset), theme.part(Part::Faint)),
        1 => {
            let name = short_names::without_domain(model, &*entry.node, scene.ellipsis());
            Cell::new(name, theme.part(Part::Strong))
        }
        2 => Cell::new(kind_word(entry), theme.mark(entry.mark)),
        _ => Cell::new(short_names::without_domain(model, &*entry.text, scene.ellipsis()), theme.part(Part::Text)),
    }
}

fn node_width_max(wide: bool) -> u16 {
    if wide { 24 } else { 13 }
}

fn nothing_yet(scene: Scene<'_>) -> String {
    let is_hashicorp = scene.model.cluster.agent().and_then(|agent| agent.kind) == Some(AgentKind::HashiCorp);
    if !scene.model.cluster.has_data() {
        placeholder::waiting(scene)
    } else if is_hashicorp {
        t!("no events yet; HashiCorp's agents keep no past events").to_owned()
    } else {
        t!("no events yet").to_owned()
    }
}

pub(super) fn kinds_words(kinds: Kinds) -> String {
    match kinds {
        Kinds::All => String::new(),
        Kinds::Only(_) | Kinds::Changes => format!("   {}", t!("{kind} only", kind = kinds.word())),
    }
}

fn count(n: usize) -> String {
    format::count(u64::try_from(n).unwrap_or(u64::MAX))
}

/// The state of the log for its title: `following`, or `frozen, 12 newer  f follows`.
pub(super) fn follow_state(scene: Scene<'_>, view: &EventView) -> Vec<Piece<'static>> {
    let theme = scene.theme;
    if view.is_following() {
        return vec![
            piece(theme.glyph(Mark::Good), theme.mark(Mark::Good)),
            piece(format!(" {}", t!("following")), theme.part(Part::Text)),
        ];
    }
    let frozen = t!("frozen, {newer} newer", newer = count(view.newer()));
    let mut pieces = vec![
        piece(theme.glyph(Mark::Warning), theme.mark(Mark::Warning)),
        piece(format!(" {frozen}  "), theme.part(Part::Text)),
    ];
    pieces.push(piece("f", theme.part(Part::Key)));
    pieces.push(piece(format!(" {}", t!("follows")), theme.part(Part::Faint)));
    pieces
}

/// The newest events. Sessions and locks are frequent, so only their warnings appear.
pub(crate) fn recent(scene: Scene<'_>, area: Rect, buf: &mut Buffer) {
    let model = scene.model;
    let theme = scene.theme;
    let focused = scene.focused(&RECENT_EVENTS);
    let order = format!("   {}", t!("newest last"));
    let title = vec![piece(t!("Events"), theme.part(Part::Strong)), piece(order, theme.part(Part::Text))];
    let hint = if area.height > 3 { t!("5 shows all") } else { "" };
    let inner = Panel { title, note: Vec::new(), hint, focused }.draw(theme, area, buf);
    let mut visible: Vec<&Entry> = model
        .cluster
        .event_log
        .newest()
        .filter(|entry| {
            let is_frequent = matches!(entry.kind, Kind::Session | Kind::Lock);
            !entry.is_detail && entry.level >= if is_frequent { Level::Warn } else { Level::Info }
        })
        .take(usize::from(inner.height))
        .collect();
    if visible.is_empty() {
        return placeholder::draw(scene, inner, &nothing_yet(scene), buf);
    }
    visible.reverse();
    let wide = model.layout() == Layout::Wide;
    let nodes: Vec<_> =
        visible.iter().map(|it| short_names::without_domain(model, &*it.node, scene.ellipsis())).collect();
    let columns = [
        Column::new("", if wide { 12 } else { 8 }),
        Column::new("", labels::column_width(nodes.iter().map(AsRef::as_ref), 6, node_width_max(wide))),
        Column::new("", 7).rank(if wide { 1 } else { 9 }),
        Column::new("", 20).grows(),
    ];
    let columns = if wide { columns.to_vec() } else { [&columns[..2], &columns[3..]].concat() };
    let table = Table { theme, columns: &columns, marked: true, focused };
    let mark = |at: usize| Some(visible[at].mark);
    table.rows(inner, buf, (0, visible.len(), None), mark, |at, column| {
        cell(scene, visible[at], if wide || column < 2 { column } else { column + 1 }, wide)
    });
}
