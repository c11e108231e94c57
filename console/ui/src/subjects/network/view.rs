//! The Network screen: whether two agents see a split, who suspects whom, and the round trips between all nodes.
//!
//! Each row is a node. The servers have columns of their own, as far as there is room; the other nodes share one.

use ratatui::buffer::Buffer;
use ratatui::layout::Rect;
use shared_cluster::mark::Mark;
use shared_diagnosis::Culprit;
use shared_i18n::t;
use shared_text::format;

use super::kind::{ROUND_TRIPS, SUSPICIONS};
use super::layout;
use crate::cluster::network::Network;
use crate::messages::Source;
use crate::model::scene::Scene;
use crate::panes::{placeholder, short_names};
use crate::subjects::compare;
use crate::widget::panel::Panel;
use crate::widget::table::{Cell, Column, Table};
use crate::widget::theme::Part;
use crate::widget::{Piece, labels, line, piece, row};

/// A round trip is marked as far if it is this many times the median.
const FAR: u64 = 3;
/// A round trip shorter than this is never marked as far, because the estimate is not that exact.
const FAR_MIN_US: u64 = 2_000;
/// The most nodes that are compared for the median and for the shared column. More would not change the result.
const SAMPLE_MAX: usize = 200;
const NAME_WIDTH_MAX: u16 = 20;

pub(crate) fn draw(scene: Scene<'_>, area: Rect, buf: &mut Buffer) {
    let layout::Network { compare, suspicions: upper, round_trips: lower } = layout::network(scene.model);
    compare::view::draw(scene, Rect { height: compare, ..area }, buf);
    suspicions(scene, Rect { y: area.y + compare, height: upper, ..area }, buf);
    round_trips(scene, Rect { y: area.y + compare + upper, height: lower, ..area }, buf);
}

/// The columns of the suspicion table and of the round-trip table: the name of the row's node, one column for each node
/// in `single`, and a shared column for the `others`.
struct Matrix<'a> {
    columns: Vec<Column>,
    /// Nodes with a column of their own.
    single: &'a [String],
    others: &'a [String],
}

impl<'a> Matrix<'a> {
    fn new(scene: Scene<'a>, width: u16) -> Self {
        let Network { nodes, servers, .. } = &scene.model.cluster.network;
        let short = |node: &'a String| short_names::without_domain(scene.model, node, scene.ellipsis());
        let short: Vec<_> = nodes.iter().map(short).collect();
        let names = labels::column_width(short.iter().map(AsRef::as_ref), 8, NAME_WIDTH_MAX);
        let cell = labels::column_width(short.iter().map(AsRef::as_ref), 7, 9);
        // Reserve room for the pointer, the glyph, the name and the shared column. The rest is for single nodes.
        let room = usize::from(width.saturating_sub(names + 14) / (cell + 1));
        // Clients get columns only if all nodes fit.
        let single = if nodes.len() <= room { nodes.len() } else { (*servers).max(1).min(room) };
        let (single, others) = nodes.split_at(single.min(nodes.len()));
        let mut columns = vec![Column::new("", names)];
        for head in &short[..single.len()] {
            columns.push(Column { header: head.to_string().into(), ..Column::new("", cell).right() });
        }
        if !others.is_empty() {
            columns.push(Column { header: format!("{} others", others.len()).into(), ..Column::new("", 10).right() });
        }
        // An empty last column takes the remaining width, so that the values stay beside the names.
        columns.push(Column::new("", 0).grows());
        Self { columns, single, others }
    }

    fn draw(
        &self,
        scene: Scene<'a>,
        area: Rect,
        buf: &mut Buffer,
        focused: bool,
        cell: impl Fn(&str, Option<&str>) -> Cell<'a>,
    ) {
        let network = &scene.model.cluster.network;
        let table = Table { theme: scene.theme, columns: &self.columns, marked: true, focused };
        let list = &network.list;
        let node = |at: usize| network.nodes.get(at).map_or("", String::as_str);
        let mark = |at: usize| {
            let member = scene.model.cluster.members.find(shared_events::Pool::Lan, node(at))?;
            Some(Mark::from(member.state.status))
        };
        let selected = if focused { list.selected_index() } else { None };
        let rows = (list.top, network.nodes.len(), selected);
        table.draw(area, buf, rows, mark, |at, column| match column {
            0 => {
                let name = short_names::without_domain(scene.model, &network.nodes[at], scene.ellipsis());
                Cell::new(name, scene.theme.part(Part::Strong))
            }
            column if column + 1 == self.columns.len() => Cell::new("", scene.theme.part(Part::Text)),
            column => cell(node(at), self.single.get(column - 1).map(String::as_str)),
        });
    }
}

pub(crate) fn suspicions(scene: Scene<'_>, area: Rect, buf: &mut Buffer) {
    let network = &scene.model.cluster.network;
    let theme = scene.theme;
    let focused = scene.focused(&SUSPICIONS);
    let title = vec![piece(t!("Who suspects whom"), theme.part(Part::Strong))];
    let hint = if network.has_suspicions() { t!("refuted/all suspicions   ? undecided") } else { "" };
    let inner = Panel { title, note: Vec::new(), hint, focused }.draw(theme, area, buf);
    if network.nodes.is_empty() {
        return placeholder::draw(scene, inner, &placeholder::nodes(scene), buf);
    }
    let matrix = Matrix::new(scene, inner.width);
    let body = Rect { height: inner.height.saturating_sub(1), ..inner };
    matrix.draw(scene, body, buf, focused, |accuser, target| {
        let pair = match target {
            Some(target) if target == accuser => return Cell::new("", theme.part(Part::Faint)),
            Some(target) => network.between(accuser, target),
            None => network.against_others(accuser, matrix.single),
        };
        let open = if pair.open.is_some() { "?" } else { "" };
        if pair.total() == 0 {
            return Cell::new(scene.dot(), theme.part(Part::Faint));
        }
        let mark = if pair.open.is_some() {
            Mark::Suspect
        } else if pair.refuted > pair.confirmed {
            Mark::Warning
        } else {
            Mark::Failed
        };
        Cell::new(format!("{}/{}{open}", pair.refuted, pair.total()), theme.mark(mark))
    });
    line(buf, row(inner, body.height), &finding(scene), scene.ellipsis());
}

/// Names the node whose suspicions are usually wrong, or the one that is suspected wrongly.
fn finding(scene: Scene<'_>) -> Vec<Piece<'static>> {
    let network = &scene.model.cluster.network;
    let theme = scene.theme;
    let text = match network.culprit() {
        None if network.has_suspicions() => {
            return vec![piece(t!(" no node stands out for false suspicions"), theme.part(Part::Faint))];
        }
        None => return vec![piece(t!(" no suspicions since this console started"), theme.part(Part::Faint))],
        Some(Culprit::Accuser { node, refuted, total, targets: 1 }) => t!(
            "{node} suspects falsely: {refuted} of {total} refuted, about one node; check its CPU",
            node,
            refuted,
            total
        ),
        Some(Culprit::Accuser { node, refuted, total, targets }) => t!(
            "{node} suspects falsely: {refuted} of {total} refuted, about {targets} nodes; check its CPU",
            node,
            refuted,
            total,
            targets
        ),
        Some(Culprit::Target { node, refuted, accusers }) => t!(
            "{node} answers late: {accusers} nodes suspected it, it refuted {refuted}; check its CPU",
            node,
            accusers,
            refuted
        ),
    };
    vec![
        piece(format!(" {} ", theme.glyph(Mark::Warning)), theme.mark(Mark::Warning)),
        piece(text, theme.part(Part::Text)),
    ]
}

pub(crate) fn round_trips(scene: Scene<'_>, area: Rect, buf: &mut Buffer) {
    let network = &scene.model.cluster.network;
    let theme = scene.theme;
    let focused = scene.focused(&ROUND_TRIPS);
    let title =
        vec![piece(t!("Round trips"), theme.part(Part::Strong)), piece(t!("  estimated"), theme.part(Part::Text))];
    let matrix = Matrix::new(scene, area.width.saturating_sub(2));
    let hint = if network.has_coordinates() && !matrix.others.is_empty() { t!("others: median") } else { "" };
    let inner = Panel { title, note: Vec::new(), hint, focused }.draw(theme, area, buf);
    if scene.model.cluster.sees_no_members() {
        return placeholder::draw(scene, inner, &placeholder::nodes(scene), buf);
    }
    if !network.has_coordinates() {
        let none = t!("measuring: the nodes exchange their first coordinates");
        let text = placeholder::reason(scene, Source::Coordinates, network.is_measured, false, none);
        return placeholder::draw(scene, inner, &text, buf);
    }
    let farthest = Farthest::of(network);
    let body = Rect { height: inner.height.saturating_sub(1), ..inner };
    matrix.draw(scene, body, buf, focused, |from, to| {
        let rtt = match to {
            Some(to) if to == from => return Cell::new("", theme.part(Part::Faint)),
            Some(to) => network.rtt_us(from, to),
            None => network.median_rtt_us(from, matrix.others.iter().take(SAMPLE_MAX)),
        };
        match rtt {
            None => Cell::new("?", theme.part(Part::Faint)),
            Some(us) if farthest.is_far(us) => {
                Cell::new(format!("{}{}", format::rtt(us), theme.glyph(Mark::Warning)), theme.mark(Mark::Warning))
            }
            Some(us) => Cell::new(format::rtt(us), theme.part(Part::Text)),
        }
    });
    line(buf, row(inner, body.height), &farthest.describe(scene), scene.ellipsis());
}

/// The longest round trip, and the median of all.
struct Farthest<'a> {
    median_us: u64,
    pair: Option<(&'a str, &'a str, u64)>,
}

impl<'a> Farthest<'a> {
    /// Finds the longest round trip. Every node is compared only with the servers, so that the work grows linearly with
    /// the number of nodes.
    fn of(network: &'a Network) -> Self {
        let anchors = &network.nodes[..network.servers.max(1).min(network.nodes.len())];
        let mut pairs = Vec::new();
        for (at, one) in anchors.iter().take(9).enumerate() {
            let others = network.nodes.iter().skip(at + 1);
            pairs.extend(others.filter_map(|other| Some((one.as_str(), other.as_str(), network.rtt_us(one, other)?))));
        }
        let pair = pairs.iter().copied().max_by_key(|(.., us)| *us);
        let mut rtts: Vec<u64> = pairs.iter().map(|(.., us)| *us).collect();
        let middle = rtts.len() / 2;
        let median_us = if rtts.is_empty() { 0 } else { *rtts.select_nth_unstable(middle).1 };
        Self { median_us, pair }
    }

    fn is_far(&self, us: u64) -> bool {
        us > self.median_us * FAR && us >= FAR_MIN_US
    }

    fn describe(&self, scene: Scene<'_>) -> Vec<Piece<'static>> {
        let theme = scene.theme;
        let Some((one, other, us)) = self.pair else { return Vec::new() };
        let median = format::rtt(self.median_us);
        if !self.is_far(us) {
            let text = t!(" median {median}, longest {longest}", median, longest = format::rtt(us));
            return vec![piece(text, theme.part(Part::Faint))];
        }
        let factor = us / self.median_us.max(1);
        let text = t!(
            "{other} is far from {one}: {rtt}, {factor} times the median of {median}",
            other,
            one,
            rtt = format::rtt(us),
            factor,
            median
        );
        vec![
            piece(format!(" {} ", theme.glyph(Mark::Warning)), theme.mark(Mark::Warning)),
            piece(text, theme.part(Part::Text)),
        ]
    }
}
