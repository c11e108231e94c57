//! The Raft screen: replication, the leadership timeline, the list of elections, and one election in detail.

use ratatui::buffer::Buffer;
use ratatui::layout::Rect;
use shared_cluster::mark::Mark;
use shared_cluster::timeline::Phase;
use shared_cluster::wording;
use shared_i18n::t;
use shared_text::format;

use super::kind::{REPLICATION, heights};
use super::timeline::{TimelineView, Window};
use crate::cluster::raft::Raft;
use crate::messages::Screen;
use crate::model::pane_layout;
use crate::model::scene::Scene;
use crate::observe::public_status;
use crate::panes::{list, placeholder, short_names};
use crate::subjects::elections::kind::ELECTIONS;
use crate::text::text_width;
use crate::widget::panel::Panel;
use crate::widget::theme::Part;
use crate::widget::{labels, line, line_right, piece, put, row, sparkline};

/// Consul: the default of autopilot's `LastContactThreshold`.
const CONTACT_MS_MAX: u64 = 200;

pub(crate) fn draw(scene: Scene<'_>, area: Rect, buf: &mut Buffer) {
    let heights = heights(scene.model);
    let mut y = area.y;
    let mut band = |height: u16| {
        let band = Rect { y, height, ..area };
        y += height;
        band
    };
    replication(scene, band(heights.replication), buf);
    if heights.timeline > 0 {
        timeline(scene, band(heights.timeline), buf);
    }
    elections(scene, band(heights.elections), buf);
    if heights.detail > 0 {
        election(scene, band(heights.detail), buf);
    }
}

pub(crate) fn replication(scene: Scene<'_>, area: Rect, buf: &mut Buffer) {
    let model = scene.model;
    let theme = scene.theme;
    let focused = scene.focused(&REPLICATION);
    let mut title = vec![piece(t!("Replication"), theme.part(Part::Strong))];
    title.extend(list::order(scene, &REPLICATION));
    if let Some(causes) = model.cluster.raft.widened_timing().map(wording::timing_causes) {
        title.push(piece(t!("  timeouts widened: {causes}", causes), theme.mark(Mark::Warning)));
    }
    let inner = Panel { title, note: Vec::new(), hint: t!("? unknown"), focused }.draw(theme, area, buf);
    if model.cluster.servers.is_empty() {
        return placeholder::draw(scene, inner, &placeholder::waiting(scene), buf);
    }
    let lines = pane_layout::raft_lines(model.layout());
    let body = Rect { height: inner.height.saturating_sub(lines), ..inner };
    list::draw(scene, &REPLICATION, body, buf);
    if lines > 0 {
        commit_line(scene, row(inner, body.height), buf);
        contact_line(scene, row(inner, body.height + 1), buf);
    }
}

/// Draws the line about contact and sync times: `follower contact ▁▁▂▁ median 11ms, worst 41ms (unhealthy above 200ms)`
/// and `fsync here 0.4ms, max 4.0ms`.
fn contact_line(scene: Scene<'_>, area: Rect, buf: &mut Buffer) {
    let model = scene.model;
    let theme = scene.theme;
    let text = theme.part(Part::Text);
    let faint = theme.part(Part::Faint);
    let area = Rect { x: area.x + 1, width: area.width.saturating_sub(2), ..area };
    let Raft { contacts, sync_times, .. } = &model.cluster.raft;
    let mut pieces = vec![piece(t!("follower contact "), faint)];
    match contacts.median_and_max() {
        None => pieces.push(piece(t!("not measured"), text)),
        Some((median, max)) => {
            let limit = model.contact_limit_ms();
            // A full bar stands for autopilot's limit if that is known, and at least for its default.
            let full = limit.unwrap_or(0).max(CONTACT_MS_MAX) as f64;
            let columns = usize::from(area.width / 10);
            let bars = sparkline::sparkline_relative_to(&contacts.values(), full, columns, theme.lines());
            let of =
                limit.map_or(String::new(), |limit| t!(" (unhealthy above {limit})", limit = format::millis(limit)));
            let mark = if limit.is_some_and(|limit| max > limit) { Mark::Warning } else { Mark::Good };
            pieces.push(piece(bars, theme.mark(mark)));
            let median = format::millis(median);
            let max = format::millis(max);
            let words = t!(" median {median}, worst {max}{of}", median, max, of);
            pieces.push(piece(words, text));
        }
    }
    if let Some(sync_times) = sync_times {
        let age = sync_times.age_us(model.cluster.now).map(format::age_whole);
        let age = age.map_or(String::new(), |age| t!(", {age} ago", age));
        let mean = format::rtt(sync_times.mean_us);
        let max = format::rtt(sync_times.max_us);
        let words = t!("{mean}, max {max}{age}", mean, max, age);
        pieces.extend([piece(t!("   fsync here "), faint), piece(words, text)]);
    }
    line(buf, area, &pieces, scene.ellipsis());
}

/// Commits per second, the last snapshot, and the last time without writes.
fn commit_line(scene: Scene<'_>, area: Rect, buf: &mut Buffer) {
    let raft = &scene.model.cluster.raft;
    let theme = scene.theme;
    let text = theme.part(Part::Text);
    let faint = theme.part(Part::Faint);
    let area = Rect { x: area.x + 1, width: area.width.saturating_sub(2), ..area };
    let rates = raft.commit_rates();
    let bars = sparkline::sparkline(&rates, usize::from(area.width / 10), theme.lines());
    let words = match (raft.commit().map(format::count), rates.last()) {
        (Some(index), Some(rate)) => t!(" {rate}/s, up to index {index}", rate = format::rate(*rate), index),
        (Some(index), None) => t!("up to index {index}", index),
        (None, _) => t!("not reported by this agent").to_owned(),
    };
    let mut pieces = vec![piece(t!("commits "), faint), piece(bars, theme.mark(Mark::Good)), piece(words, text)];
    let snapshot = raft.local.snapshot.filter(|snapshot| *snapshot > 0);
    let snapshot = snapshot.map(|snapshot| (t!("   snapshot "), t!("at {index}", index = format::count(snapshot))));
    let outage = raft.election_outage().map(|outage| wording::outage(Some(outage)));
    let outage = outage.map(|gap| (t!("   last election "), t!("no writes for {gap}", gap)));
    let width = |text: &str| u16::try_from(text_width::of(text)).unwrap_or(u16::MAX);
    let mut room = area.width.saturating_sub(pieces.iter().map(|(text, _)| width(text)).sum());
    for (label, words) in [snapshot, outage].into_iter().flatten() {
        let width_needed = width(label) + width(&words);
        // Leave out a part that does not fit, so that no number is cut.
        if width_needed <= room {
            room -= width_needed;
            pieces.extend([piece(label, faint), piece(words, text)]);
        }
    }
    line(buf, area, &pieces, scene.ellipsis());
}

pub(crate) fn timeline(scene: Scene<'_>, area: Rect, buf: &mut Buffer) {
    let model = scene.model;
    let theme = scene.theme;
    let timeline = &model.cluster.raft.timeline;
    // Centred on the selected election, if the list of elections has the focus.
    let selected = if model.focused() == &ELECTIONS { model.cluster.raft.elections.selected() } else { None };
    let window = Window::of(timeline, model.cluster.now, model.place.span, selected.map(|election| election.at));
    let faint = theme.part(Part::Faint);
    let mut title = vec![piece(t!("Leadership"), theme.part(Part::Strong))];
    let span = match window.span_us() {
        us @ ..1_000_000 => format::millis(us / 1_000),
        us => format::age_whole(us),
    };
    let words = match selected {
        Some(election) if !model.place.span.is_all() => {
            t!("  {span} around election {term}", span, term = election.term)
        }
        _ if model.playhead.is_some() => {
            t!("  {span} until {time}", span, time = format::clock(model.cluster.now, model.setup.utc_offset_s))
        }
        _ => t!("  last {span}", span),
    };
    title.push(piece(words, theme.part(Part::Text)));
    let lines = theme.lines();
    let legend = [
        (format!("{}{}", theme.glyph(Mark::Leader), lines.leader), Mark::Leader, t!(" leads  ")),
        (lines.follower.repeat(2), Mark::Good, t!(" follows  ")),
        (theme.glyph(Mark::Candidate).to_owned(), Mark::Candidate, " candidate  "),
        (lines.no_leader.repeat(2), Mark::Quiet, t!(" no leader  ")),
        (theme.glyph(Mark::Failed).to_owned(), Mark::Failed, t!(" down")),
    ];
    // The legend has the mark of a failure only if the timeline has one, so that a healthy cluster shows no colour of
    // failure.
    let has_failure = timeline
        .recent_nodes(model.cluster.now, usize::MAX)
        .into_iter()
        .flat_map(|(_, row)| row)
        .any(|it| it.phase == Phase::Down);
    let style = |mark| if mark == Mark::Failed && !has_failure { faint } else { theme.mark(mark) };
    let note = legend.into_iter().flat_map(|(glyph, mark, word)| [piece(glyph, style(mark)), piece(word, faint)]);
    let inner = Panel {
        title,
        note: note.collect(),
        hint: if model.place.screen == Screen::Raft { t!("+ - zoom") } else { "" },
        focused: false,
    }
    .draw(theme, area, buf);
    if timeline.is_empty() {
        return placeholder::draw(scene, inner, &placeholder::waiting(scene), buf);
    }
    let servers = timeline.recent_count(model.cluster.now);
    let room = inner.height.saturating_sub(u16::try_from(servers).unwrap_or(u16::MAX));
    TimelineView {
        theme,
        short_name: &|node| short_names::without_domain(model, node, scene.ellipsis()).into_owned(),
        timeline,
        window,
        now: model.cluster.now,
        utc_offset_s: model.setup.utc_offset_s,
        is_present: model.playhead.is_none(),
        with_leader: room >= 3 && servers > 1,
        with_terms: room >= 2,
    }
    .draw(inner, buf);
}

pub(crate) fn elections(scene: Scene<'_>, area: Rect, buf: &mut Buffer) {
    let model = scene.model;
    let theme = scene.theme;
    let focused = scene.focused(&ELECTIONS);
    let elections = &model.cluster.raft.elections;
    let wins = model.cluster.raft.timeline.wins();
    // Without a token, the servers name a new leader but neither its term nor its votes.
    let misses_newest =
        public_status::is_only_source(&model.cluster) && wins.last().is_some_and(|win| win.term.is_none());
    let shows_wins = misses_newest || elections.is_empty() && !wins.is_empty();
    let count = if shows_wins { wins.len() } else { elections.len() };
    let mut title =
        vec![piece(t!("Elections"), theme.part(Part::Strong)), piece(format!(" {count}"), theme.part(Part::Text))];
    title.extend(list::order(scene, &ELECTIONS));
    let hint = t!("- no answer   ? unknown");
    let inner = Panel { title, note: Vec::new(), hint, focused }.draw(theme, area, buf);
    if shows_wins {
        return leader_changes(scene, inner, buf);
    }
    if elections.is_empty() {
        let text = if model.cluster.has_data() { t!("none observed").to_owned() } else { placeholder::waiting(scene) };
        return placeholder::draw(scene, inner, &text, buf);
    }
    list::draw(scene, &ELECTIONS, inner, buf);
}

/// The elections of which only the winner is known, as at a HashiCorp client.
fn leader_changes(scene: Scene<'_>, area: Rect, buf: &mut Buffer) {
    let Scene { model, theme, .. } = scene;
    for (at, win) in (0..area.height).zip(model.cluster.raft.timeline.wins().iter().rev()) {
        let pieces = [
            piece(format!(" {} ", theme.glyph(Mark::Leader)), theme.mark(Mark::Leader)),
            piece(format::when(win.at, model.cluster.now, model.setup.utc_offset_s), theme.part(Part::Faint)),
            piece(t!("  {name} became leader", name = win.node), theme.part(Part::Text)),
            piece(t!("; only the servers know the votes"), theme.part(Part::Faint)),
        ];
        line(buf, row(area, at), &pieces, scene.ellipsis());
    }
}

/// The steps of the selected election.
fn election(scene: Scene<'_>, area: Rect, buf: &mut Buffer) {
    let model = scene.model;
    let theme = scene.theme;
    let Some(election) = model.cluster.raft.elections.selected() else {
        let title = vec![piece(t!("Election"), theme.part(Part::Strong))];
        let inner = Panel { title, note: Vec::new(), hint: "", focused: false }.draw(theme, area, buf);
        return placeholder::draw(scene, inner, t!("none selected"), buf);
    };
    let title = vec![piece(t!("Election {term}", term = election.term), theme.part(Part::Strong))];
    let inner = Panel { title, note: Vec::new(), hint: "", focused: false }.draw(theme, area, buf);
    if election.steps.is_empty() {
        return placeholder::draw(scene, inner, t!("no steps were observed"), buf);
    }
    let short = |text| short_names::without_domain(model, text, scene.ellipsis());
    let nodes: Vec<_> = election.steps.iter().map(|step| short(&step.node)).collect();
    let node = labels::column_width(nodes.iter().map(AsRef::as_ref), 5, 24);
    let shown = usize::from(inner.height);
    // If not all steps fit, skip the first ones, since the last steps matter most.
    let skipped = election.steps.len().saturating_sub(shown);
    for (line_at, step) in (0..).zip(election.steps.iter().skip(skipped)) {
        let place = row(inner, line_at);
        let at = format::clock_millis(step.at, model.setup.utc_offset_s);
        put(buf, (place.x + 1, place.y), 12, &at, theme.part(Part::Faint), "");
        let name = short_names::fit_name(model, &step.node, usize::from(node), scene.ellipsis());
        put(buf, (place.x + 14, place.y), node, &name, theme.part(Part::Strong), scene.ellipsis());
        let x = place.x + 15 + node;
        let columns = place.right().saturating_sub(x + 1);
        put(buf, (x, place.y), columns, &short(&step.text), theme.part(Part::Text), scene.ellipsis());
    }
    if skipped > 0 {
        let hint = [piece(t!(" {skipped} earlier: enter ", skipped), theme.part(Part::Faint))];
        let foot = Rect { y: area.bottom() - 1, height: 1, width: area.width.saturating_sub(2), ..area };
        line_right(buf, foot, &hint);
    }
}
