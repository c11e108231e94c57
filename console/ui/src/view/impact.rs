//! The impact popup: the quorum after a crash of each server, after the fewest crashes that end it, and after a leave
//! of the selected server; and the quorum, services and locks that depend on the selected node, the marked nodes or
//! the selected group.

use ratatui::buffer::Buffer;
use ratatui::layout::Rect;
use shared_cluster::impact::{self, Crash};
use shared_cluster::mark::Mark;
use shared_cluster::wording::{self, names};
use shared_i18n::t;

use crate::messages::forecast::Change;
use crate::model::actions::dialog_view::{DialogView, Line};
use crate::model::actions::forecast;
use crate::model::scene::Scene;
use crate::panes::popup::Popup;
use crate::panes::short_names;
use crate::subjects::target;
use crate::text::text_width;
use crate::widget::theme::Part;
use crate::widget::{Piece, piece};

/// The most services or locks that get a line each.
const NAMED_MAX: usize = 12;

pub(super) fn draw(scene: Scene<'_>, area: Rect, buf: &mut Buffer) {
    let nodes = target::lost_nodes(scene.model);
    let nodes: Vec<&str> = nodes.iter().map(String::as_str).collect();
    let subject = match nodes.len() {
        0 | 1 => t!("   if a server fails").to_owned(),
        count => t!("   if these {count} nodes fail", count),
    };
    let title = vec![piece(t!("Impact"), scene.theme.part(Part::Strong)), piece(subject, scene.theme.part(Part::Text))];
    let mut sections = vec![lines(scene, &nodes), loss_of_nodes(&DialogView::new(scene, area), &nodes)];
    // The table of the quorum is the answer only for one server.
    if !scene.model.cluster.servers.iter().any(|row| nodes == [row.node.as_str()]) {
        sections.reverse();
    }
    sections.retain(|section| !section.is_empty());
    let lines = sections.join(&Line::new());
    Popup::text(title, &lines).draw(scene, area, buf);
}

fn loss_of_nodes(view: &DialogView<'_>, nodes: &[&str]) -> Vec<Line> {
    let model = view.model();
    // Services and locks are shown only in the present, because they must be read from an agent.
    if nodes.is_empty() || model.playhead.is_some() {
        return Vec::new();
    }
    let mut effects = forecast::lines(model, &Change::loss_of(nodes.iter().copied()), NAMED_MAX);
    if nodes.len() > 1 {
        effects.insert(0, Crash::of(&model.cluster.servers, nodes).describe());
    }
    let heading = vec![view.faint(t!("after a crash of {nodes}:", nodes = names(nodes.iter().copied())))];
    std::iter::once(heading).chain(effects.iter().flat_map(|(mark, text)| view.marked(*mark, text))).collect()
}

fn lines(scene: Scene<'_>, nodes: &[&str]) -> Vec<Vec<Piece<'static>>> {
    let model = scene.model;
    let theme = scene.theme;
    let text = theme.part(Part::Text);
    let faint = theme.part(Part::Faint);
    if model.cluster.impacts.is_empty() {
        return vec![vec![piece(t!("the voters are unknown"), faint)]];
    }
    let selected = if let [node] = nodes { Some(*node) } else { None };
    let names = model.cluster.impacts.iter().map(|impact| wording::lost(&impact.lost));
    let widths = names.map(|name| text_width::of(&short_names::without_domain(model, name, scene.ellipsis())));
    let name_width = widths.max().unwrap_or(0).clamp(8, 24);
    let mut lines = vec![vec![piece(format!("  {:name_width$}   LEFT  NEED  THEN", "CRASH OF"), faint)]];
    for impact in &model.cluster.impacts {
        let (mark, words) = wording::consequence(impact);
        let is_selected = selected.is_some_and(|node| impact.is_of(node));
        let star = if impact.leader { theme.glyph(Mark::Leader) } else { " " };
        let name =
            short_names::fit_name(model, &wording::lost(&impact.lost), name_width, scene.ellipsis()).into_owned();
        let gap = " ".repeat(name_width + 1 - text_width::of(&name));
        let lead = if is_selected { theme.lines().pointer } else { " " };
        let part = if is_selected { theme.part(Part::Strong) } else { text };
        lines.push(vec![
            piece(format!("{lead} {name}{gap}"), part),
            piece(star, theme.mark(Mark::Leader)),
            piece(format!("{:>5} {:>5}  ", impact.left, impact.need), text),
            piece(format!("{} {words}", theme.glyph(mark)), theme.mark(mark)),
        ]);
    }
    let cost = selected.and_then(|node| impact::leaving(&model.cluster.servers, node, false));
    if let (Some(node), Some(cost)) = (selected, cost) {
        let after = cost.after;
        let (mark, words) = if cost.is_lost {
            (Mark::Failed, t!("NO QUORUM").to_owned())
        } else if after.is_at_risk() {
            (Mark::Warning, t!("ok, {spare} spare", spare = 0))
        } else {
            (Mark::Good, t!("ok, {spare} spare", spare = after.spare()))
        };
        lines.push(Vec::new());
        let voters = wording::voters(after.voters);
        let up = after.up;
        let need = after.need();
        let counts = t!("if {node} leaves instead: {voters}, {up} up, {need} needed  ", node, voters, up, need);
        lines.push(vec![piece(counts, text), piece(format!("{} {words}", theme.glyph(mark)), theme.mark(mark))]);
    }
    lines
}
