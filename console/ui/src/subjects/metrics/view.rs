//! The Metrics screen: a chart for each figure, over one time axis with the elections.

use ratatui::buffer::Buffer;
use ratatui::layout::Rect;
use shared_cluster::election::Outcome;
use shared_cluster::mark::Mark;
use shared_events::Pool;
use shared_i18n::t;
use shared_text::format;
use shared_time::WallTime;

use crate::cluster::member::Member;
use crate::cluster::metrics::{CHARTS, Chart, Measurer};
use crate::messages::Source;
use crate::model::Model;
use crate::model::scene::Scene;
use crate::panes::placeholder;
use crate::widget::panel::Panel;
use crate::widget::theme::Part;
use crate::widget::{chart, line, piece, put, row};

/// Below this height of the body, the charts are arranged in three columns instead of two, so that each chart gets more
/// lines.
const LOW: u16 = 15;
/// The factor by which the scale of a chart exceeds its highest value, so that this stays below the top.
const HEADROOM: f64 = 1.1;

pub(crate) fn draw(scene: Scene<'_>, area: Rect, buf: &mut Buffer) {
    let model = scene.model;
    let nodes: Vec<&str> = model.cluster.metrics.latest().map(|(node, ..)| node).collect();
    if nodes.is_empty() {
        return placeholder::draw(scene, area, &placeholder::reason(scene, Source::Metrics, false, false, ""), buf);
    }
    let span = format::age_whole(model.cluster.metrics.span_us(model.cluster.now));
    let head = match nodes.as_slice() {
        [node] => t!("last {span} of {node}", span, node),
        nodes => {
            t!("last {span} of {nodes}: requests and queries are sums, the rest maxima", span, nodes = nodes.join(" "))
        }
    };
    line(buf, row(area, 0), &[piece(format!(" {head}"), scene.theme.part(Part::Faint))], scene.ellipsis());
    let mut area = Rect { y: area.y + 1, height: area.height.saturating_sub(1), ..area };
    let (charts, missing): (Vec<_>, Vec<_>) = (0..).zip(&CHARTS).partition(|(_, chart)| is_measured(model, chart));
    if !missing.is_empty() {
        let titles = missing.iter().map(|(_, chart)| (chart.title)()).collect::<Vec<_>>().join(t!(", "));
        let text = if missing.iter().all(|(_, chart)| chart.measurer == Measurer::Leader) {
            t!("{titles}: measured only by the leader, whose metrics are not read", titles)
        } else {
            t!("{titles}: measured only by servers", titles)
        };
        line(buf, row(area, 0), &[piece(format!(" {text}"), scene.theme.part(Part::Faint))], scene.ellipsis());
        area = Rect { y: area.y + 1, height: area.height.saturating_sub(1), ..area };
    }
    let count = u16::try_from(charts.len()).unwrap_or(u16::MAX);
    let across = if area.height < LOW { 3 } else { 2 };
    let rows = count.div_ceil(across);
    for (at, (number, chart)) in (0..).zip(charts) {
        // The charts of the last row share its whole width.
        let columns = (count - at / across * across).min(across);
        let edge = |length: u16, part: u16, parts: u16| length / parts * part + (length % parts).min(part);
        let x = edge(area.width, at % across, columns);
        let y = edge(area.height, at / across, rows);
        let right = edge(area.width, at % across + 1, columns);
        let bottom = edge(area.height, at / across + 1, rows);
        panel(scene, chart, number / 2, Rect::new(area.x + x, area.y + y, right - x, bottom - y), buf);
    }
}

/// Whether the console reads an agent that measures this chart's metric, or has done so within the time that the charts
/// cover.
fn is_measured(model: &Model, chart: &Chart) -> bool {
    let cluster = &model.cluster;
    let mut nodes = cluster.metrics.latest().map(|(node, ..)| node);
    match chart.measurer {
        Measurer::AnyAgent => true,
        Measurer::Server => nodes.any(|node| cluster.members.find(Pool::Lan, node).is_none_or(Member::is_server)),
        Measurer::Leader => {
            let has_values = cluster.metrics.value(chart, WallTime::from_micros(0), model.cluster.now).is_some();
            has_values || nodes.any(|node| cluster.raft.leader_name() == Some(node))
        }
    }
}

fn panel(scene: Scene<'_>, chart: &Chart, hue: usize, area: Rect, buf: &mut Buffer) {
    let model = scene.model;
    let theme = scene.theme;
    let span_us = model.cluster.metrics.span_us(model.cluster.now).cast_signed();
    let points = i64::from(area.width.saturating_sub(2)) * 2;
    let time =
        |point: i64| WallTime::from_micros(model.cluster.now.micros() - span_us + span_us * point / points.max(1));
    let values: Vec<Option<f64>> =
        (0..points).map(|at| model.cluster.metrics.value(chart, time(at), time(at + 1))).collect();
    let highest = values.iter().flatten().copied().reduce(f64::max);
    let now = values.last().copied().flatten().map_or("-".to_owned(), chart.text);
    let title =
        vec![piece((chart.title)(), theme.part(Part::Strong)), piece(format!("  {now}"), theme.part(Part::Text))];
    let note = highest.map(|value| piece(t!("max {value}", value = (chart.text)(value)), theme.part(Part::Faint)));
    let inner = Panel { title, note: note.into_iter().collect(), hint: "", focused: false }.draw(theme, area, buf);
    let Some(highest) = highest else {
        return placeholder::draw(scene, inner, t!("nothing was measured"), buf);
    };
    chart::draw(theme, inner, buf, &values, highest.max(f64::MIN_POSITIVE) * HEADROOM, hue);
    // The lower border is the time axis.
    let y = area.bottom().saturating_sub(1);
    let start = format!(" {} ", format::clock(time(0), model.setup.utc_offset_s));
    let mut end = inner.right();
    let free =
        inner.x + 1 + put(buf, (inner.x + 1, y), inner.width.saturating_sub(1), &start, theme.part(Part::Faint), "");
    for election in model.cluster.raft.elections.newest().filter(|it| it.outcome == Outcome::Won && it.at >= time(0)) {
        let column = election.at.micros_since(time(0)).cast_signed() * i64::from(inner.width) / span_us;
        let x = inner.x + u16::try_from(column).unwrap_or(u16::MAX).min(inner.width.saturating_sub(1));
        let style = theme.mark(Mark::Candidate);
        let label = format!("{} {} ", theme.glyph(Mark::Candidate), t!("term {term}", term = election.term));
        // If the label would overlap the time or a newer label, draw only its glyph, so that the term is never cut.
        let room = end.saturating_sub(x);
        let label = if crate::text::text_width::of(&label) <= usize::from(room) {
            &label
        } else {
            theme.glyph(Mark::Candidate)
        };
        if x >= free {
            put(buf, (x, y), room, label, style, "");
            end = x;
        }
        for y in inner.y..inner.bottom() {
            if buf[(x, y)].symbol() == " " {
                buf[(x, y)].set_symbol(theme.lines().middle_dot).set_style(style);
            }
        }
    }
}
