//! The Overview screen: servers, leadership, problems and events; while a server is missing, the impact of a crash.

use ratatui::buffer::Buffer;
use ratatui::layout::Rect;
use shared_cluster::impact::CrashResult;
use shared_cluster::mark::Mark;
use shared_cluster::wording;
use shared_text::t;

use super::{Scene, events, list, placeholder, raft};
use crate::model::panes::{self, Layout, Pane};
use crate::theme::Part;
use crate::widget::panel::Panel;
use crate::widget::table::{Cell, Column, Table};
use crate::widget::{piece, row};

/// Width of the impact pane.
const IMPACT_WIDTH: u16 = 46;

pub(super) fn draw(scene: Scene<'_>, area: Rect, buf: &mut Buffer) {
    let room = scene.model.layout();
    let heights = panes::overview(area.height, room, scene.model.row_counts());
    let mut y = area.y;
    let mut band = |height: u16| {
        let band = Rect { y, height, ..area };
        y += height;
        band
    };
    let (top, middle, bottom) = (band(heights.servers), band(heights.timeline), band(heights.attention));
    let rest = band(heights.events);
    if room == Layout::Wide && scene.model.shows_impacts() {
        servers(scene, Rect { width: area.width - IMPACT_WIDTH, ..top }, buf);
        impact(scene, Rect { x: area.right() - IMPACT_WIDTH, width: IMPACT_WIDTH, ..top }, buf);
    } else {
        servers(scene, top, buf);
    }
    if middle.height > 0 {
        raft::timeline(scene, middle, buf);
    }
    attention(scene, bottom, buf);
    events::recent(scene, rest, buf);
}

pub(super) fn servers(scene: Scene<'_>, area: Rect, buf: &mut Buffer) {
    let (model, theme) = (scene.model, scene.theme);
    let (focused, wide) = (scene.focused(Pane::Servers), model.layout() == Layout::Wide);
    let mut title = vec![piece(t!("Servers"), theme.part(Part::Strong))];
    title.extend(list::order(scene, Pane::Servers));
    let inner = Panel { title, note: Vec::new(), hint: "", focused }.draw(theme, area, buf);
    if model.servers.is_empty() {
        return placeholder::draw(scene, inner, &placeholder::waiting(scene), buf);
    }
    let body = Rect { height: inner.height.saturating_sub(u16::from(wide)), ..inner };
    list::draw(scene, Pane::Servers, body, buf);
    if wide {
        raft::commit_line(scene, row(inner, inner.height - 1), buf);
    }
}

/// The quorum after a crash of each server.
fn impact(scene: Scene<'_>, area: Rect, buf: &mut Buffer) {
    let (model, theme) = (scene.model, scene.theme);
    let title = vec![piece(t!("If this node fails"), theme.part(Part::Strong))];
    let inner = Panel { title, note: Vec::new(), hint: t!("i details"), focused: false }.draw(theme, area, buf);
    let columns = [
        Column::new("LOSE", 12).grows(),
        Column::new("LEFT", 4).right(),
        Column::new("NEED", 4).right(),
        Column::new("THEN", 19),
    ];
    let table = Table { theme, columns: &columns, marked: false, focused: false };
    let has_hidden_votes = model.servers.iter().any(|server| server.in_raft && server.vote.is_none());
    let text = theme.part(Part::Text);
    table.draw(
        inner,
        buf,
        (0, model.impacts.len(), None),
        |_| None,
        |at, column| {
            let impact = &model.impacts[at];
            match column {
                0 if impact.leader => {
                    Cell::new(format!("{} {}", wording::lost(&impact.lost), theme.glyph(Mark::Leader)), text)
                }
                0 => Cell::new(wording::lost(&impact.lost), text),
                1 if impact.result == CrashResult::Unknown => Cell::new("?", text),
                1 => Cell::new(impact.left.to_string(), text),
                2 if impact.result == CrashResult::Unknown && has_hidden_votes => Cell::new("?", text),
                2 => Cell::new(impact.need.to_string(), text),
                _ => {
                    let (mark, words) = wording::consequence(impact);
                    Cell::new(format!("{} {words}", theme.glyph(mark)), theme.mark(mark))
                }
            }
        },
    );
}

pub(super) fn attention(scene: Scene<'_>, area: Rect, buf: &mut Buffer) {
    let (model, theme) = (scene.model, scene.theme);
    let focused = scene.focused(Pane::Attention);
    let rows = &model.attention.rows;
    let mut title = vec![piece(t!("Needs attention"), theme.part(Part::Strong))];
    if !rows.is_empty() {
        title.push(piece(format!(" {}", rows.len()), theme.part(Part::Text)));
        title.extend(list::order(scene, Pane::Attention));
    }
    let inner = Panel { title, note: Vec::new(), hint: "", focused }.draw(theme, area, buf);
    if rows.is_empty() {
        let text = if model.has_data() { t!("nothing") } else { t!("no data yet") };
        return placeholder::draw(scene, inner, text, buf);
    }
    list::draw(scene, Pane::Attention, inner, buf);
}
