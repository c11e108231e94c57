//! The comparison on the Network screen: the cluster as two agents see it, side by side, and whether it is split
//! between them.

use std::borrow::Cow;
use std::collections::BTreeSet;

use ratatui::buffer::Buffer;
use ratatui::layout::Rect;
use shared_cluster::mark::Mark;
use shared_i18n::t;
use shared_text::format;

use super::kind::COMPARE;
use crate::cluster::compare::{Finding, View};
use crate::model::scene::Scene;
use crate::panes::placeholder;
use crate::widget::panel::Panel;
use crate::widget::theme::Part;
use crate::widget::{Piece, line, piece, put, row};

/// The width of the labels at the start of a line. `MARK_WIDTH` is that of the mark at its end.
const LABEL_WIDTH: u16 = 15;
const MARK_WIDTH: u16 = 3;

/// A label, the values of both agents, and the mark of a difference.
type Line<'a> = (Cow<'a, str>, [Cow<'a, str>; 2], Option<Mark>);

pub(crate) fn draw(scene: Scene<'_>, area: Rect, buf: &mut Buffer) {
    let model = scene.model;
    let theme = scene.theme;
    let title = vec![piece(t!("Compare"), theme.part(Part::Strong)), piece(t!("  two agents"), theme.part(Part::Text))];
    let focused = scene.focused(&COMPARE);
    let hint = if focused { t!("v next agent") } else { t!("| opens") };
    let panel = Panel { title, note: Vec::new(), hint, focused };
    let inner = panel.draw(theme, area, buf);
    let Some(other) = model.cluster.compare.other else {
        let text = t!("needs a second agent: d connects to the other servers, v on a node to its agent");
        return placeholder::draw(scene, inner, text, buf);
    };
    let views = [model.cluster.active, other].map(|agent| {
        let reported = model.cluster.compare.views.get(&agent);
        (model.cluster.agents.get(usize::from(agent.0)), reported.and_then(|reported| reported.view.as_ref().ok()))
    });
    let verdict =
        verdict(scene, &model.cluster.compare.finding(model.cluster.active, other), views.map(|(_, view)| view));
    if let (..=1, Some(first)) = (inner.height, verdict.first()) {
        let names = [model.cluster.active, other].map(|agent| model.cluster.node_of(agent)).join(", ");
        line(
            buf,
            inner,
            &[first.clone(), vec![piece(format!("  {names}"), theme.part(Part::Faint))]].concat(),
            scene.ellipsis(),
        );
        return;
    }
    let column = inner.width.saturating_sub(LABEL_WIDTH + MARK_WIDTH + 1) / 2;
    let at = |side: u16| inner.x + 1 + LABEL_WIDTH + side * column;
    for (side, (agent, view)) in (0..).zip(views) {
        let name = view.map_or("?", |view| view.node.as_str());
        let address = agent.map_or("", |agent| agent.address.as_str());
        let head = format!("{} {name}  {address}", ["A", "B"][usize::from(side)]);
        put(buf, (at(side), inner.y), column - 1, &head, theme.part(Part::Strong), scene.ellipsis());
    }
    let foot = u16::try_from(verdict.len()).unwrap_or(0).min(inner.height.saturating_sub(1));
    let body = Rect { y: inner.y + 1, height: inner.height.saturating_sub(foot + 1), ..inner };
    let lines = match views {
        [(_, Some(a)), (_, Some(b))] => differences(a, b),
        _ => Vec::new(),
    };
    let top = model.cluster.compare.top.min(lines.len().saturating_sub(usize::from(body.height)));
    for (line_at, (label, values, mark)) in (0..).zip(lines.iter().skip(top)) {
        let place = row(body, line_at);
        if place.height == 0 {
            break;
        }
        put(buf, (place.x + 1, place.y), LABEL_WIDTH - 1, label, theme.part(Part::Faint), scene.ellipsis());
        for (side, value) in (0..).zip(values) {
            let style = mark.map_or(theme.part(Part::Text), |mark| theme.mark(mark));
            put(buf, (at(side), place.y), column - 1, value, style, scene.ellipsis());
        }
        if let Some(mark) = mark {
            put(buf, (place.right() - 2, place.y), 1, theme.glyph(*mark), theme.mark(*mark), "");
        }
    }
    for (line_at, pieces) in (0..foot).zip(&verdict) {
        line(buf, row(inner, inner.height - foot + line_at), pieces, scene.ellipsis());
    }
}

/// The state of both agents, then the members that they see differently.
fn differences<'a>(a: &'a View, b: &'a View) -> Vec<Line<'a>> {
    let number = |value: Option<u64>| value.map_or(Cow::from("?"), |value| format::count(value).into());
    let unlike = |is_unlike: bool, mark: Mark| is_unlike.then_some(mark);
    let both = |of: fn(&'a View) -> Cow<'a, str>| [of(a), of(b)];
    let voters = both(|view| match view.voters_up() {
        Some((up, all)) => t!("{up} of {all}: {names}", up = up.len(), all, names = up.join(" ")).into(),
        None => "?".into(),
    });
    let elects = both(|view| match view.can_elect() {
        Some(true) => "yes".into(),
        Some(false) => "no".into(),
        None => "?".into(),
    });
    let mut lines: Vec<Line<'a>> = vec![
        (
            t!("role").into(),
            both(|view| if view.role.is_empty() { "client".into() } else { view.role.to_lowercase().into() }),
            None,
        ),
        (
            "leader".into(),
            both(|view| view.leader.as_deref().unwrap_or(t!("none")).into()),
            unlike(a.leader != b.leader, Mark::Failed),
        ),
        (
            t!("term").into(),
            [number(a.term), number(b.term)],
            unlike(a.term != b.term && a.term.is_some() && b.term.is_some(), Mark::Warning),
        ),
        (t!("voters alive").into(), voters, unlike(a.voters_up() != b.voters_up(), Mark::Failed)),
        (t!("majority").into(), elects, unlike(a.can_elect() != b.can_elect(), Mark::Failed)),
        (t!("commit index").into(), [number(a.commit), number(b.commit)], None),
        (t!("last log").into(), [number(a.last_log), number(b.last_log)], None),
        (t!("catalog index").into(), [number(a.catalog_index), number(b.catalog_index)], None),
        (
            t!("members").into(),
            both(|view| {
                if view.hides_members() {
                    "?".into()
                } else {
                    t!("{all}: {alive} alive", all = view.members.len(), alive = view.alive()).into()
                }
            }),
            unlike(a.members != b.members, Mark::Failed),
        ),
    ];
    let names: BTreeSet<&String> = a.members.keys().chain(b.members.keys()).collect();
    for name in names {
        let one = a.members.get(name);
        let other = b.members.get(name);
        if one != other {
            let status = |status: Option<&'a String>| status.map_or(t!("not listed"), String::as_str).into();
            lines.push((format!("  {name}").into(), [status(one), status(other)], Some(Mark::Warning)));
        }
    }
    lines
}

/// The lines with the result of the comparison. For a split, they also list the members on each side.
fn verdict(scene: Scene<'_>, finding: &Finding, views: [Option<&View>; 2]) -> Vec<Vec<Piece<'static>>> {
    let (mark, text) = match finding {
        Finding::Waiting => (Mark::Unknown, t!("waiting for both agents").to_owned()),
        Finding::Silent { node, error } => (Mark::Failed, format!("{node} {}", error.text())),
        Finding::OtherDatacenter => (Mark::Warning, t!("two datacenters: their members and leaders differ").to_owned()),
        Finding::Hidden => (Mark::Unknown, t!("the token needs node:read to compare the members").to_owned()),
        Finding::Split => (Mark::Failed, t!("SPLIT: each side considers the other one failed").to_owned()),
        Finding::Partial { common } => {
            let common = common.join(" ");
            let text =
                t!("the agents cannot reach each other, but both see {common}: a partial or new partition", common);
            (Mark::Failed, text)
        }
        Finding::OneWay { blind, missed } => {
            let text =
                t!("{blind} considers {missed} failed, but not the reverse: a split begins or ends", blind, missed);
            (Mark::Warning, text)
        }
        Finding::Leaders => {
            (Mark::Warning, t!("same members, but not the same leader: an election, or a slow agent").to_owned())
        }
        Finding::Behind { node, entries } => {
            (Mark::Warning, t!("{node} is {entries} Raft entries behind", node, entries = format::count(*entries)))
        }
        Finding::Members => (Mark::Warning, t!("both agree on the leader, but not on all members").to_owned()),
        Finding::Same if views[0].is_some_and(|view| view.leader.is_none()) => {
            (Mark::Failed, t!("both agents see the same cluster, without a leader").to_owned())
        }
        Finding::Same => (Mark::Good, t!("both agents see the same cluster").to_owned()),
    };
    let theme = scene.theme;
    let head = |mark: Mark, text: String| {
        vec![piece(format!(" {} ", theme.glyph(mark)), theme.mark(mark)), piece(text, theme.part(Part::Strong))]
    };
    let mut lines = vec![head(mark, text)];
    if let (Finding::Split, [Some(a), Some(b)]) = (finding, views) {
        lines.extend([("A", a), ("B", b)].map(|(side, view)| {
            let alive: Vec<&str> =
                view.members.iter().filter(|(_, status)| *status == "alive").map(|(name, _)| name.as_str()).collect();
            let alive = alive.join(" ");
            let (mark, text) = match view.can_elect() {
                Some(true) => (Mark::Good, t!("{side}'s side can elect a leader and write: {alive}", side, alive)),
                Some(false) => (
                    Mark::Failed,
                    t!("{side}'s side cannot elect: no writes, reads may be stale: {alive}", side, alive),
                ),
                None => (Mark::Unknown, t!("the voters on {side}'s side are unknown: {alive}", side, alive)),
            };
            vec![piece(format!("   {} ", theme.glyph(mark)), theme.mark(mark)), piece(text, theme.part(Part::Text))]
        }));
    }
    lines
}
