//! The timeline as SVG, for the report and the web UI.
//!
//! Colours come from the page: each shape has the class of its phase, and the current colour.

use maud::{Html, html};
use shared_i18n::t;
use shared_text::format;
use shared_time::WallTime;

use crate::timeline::{Phase, Timeline};
use crate::wording::short_name::{self, Room};

const WIDTH: f64 = 1_000.0;
const LABELS: f64 = 130.0;
const ROW: f64 = 24.0;
/// The least distance between two labels of terms. A term that is closer to the one before gets no label.
const TERM_SPACING: f64 = 34.0;
const NAME_CHARS_MAX: usize = 16;
const PHASES: [Phase; 6] =
    [Phase::Leader, Phase::Follower, Phase::Candidate, Phase::NoLeader, Phase::CutOff, Phase::Down];

/// The CSS class, the line thickness and the label of a phase. The thickness lets a reader tell phases apart without
/// colour.
fn style(phase: Phase) -> (&'static str, f64, &'static str) {
    match phase {
        Phase::Leader => ("leader", 14.0, t!("leads")),
        Phase::Follower => ("good", 4.0, t!("follows")),
        Phase::Candidate => ("candidate", 18.0, t!("candidate")),
        Phase::NoLeader => ("unknown", 2.0, t!("no leader")),
        Phase::CutOff => ("cut-off", 7.0, t!("cut off")),
        Phase::Down => ("failed", 10.0, t!("down")),
        Phase::Unknown => ("unknown", 0.0, "?"),
    }
}

fn bar(class: &str, (left, right): (f64, f64), middle: f64, thickness: f64, title: &str) -> Html {
    html! {
        rect class=(class) fill="currentColor" x=(left) y=(middle - thickness / 2.0) width=((right - left).max(2.0)) height=(thickness) {
            title { (title) }
        }
    }
}

fn label(class: &str, x: f64, middle: f64, anchor: &str, text: &str) -> Html {
    html! { text class=(class) fill="currentColor" font-size="12" x=(x) y=(middle + 4.0) text-anchor=(anchor) { (text) } }
}

/// Draws the time from `start` to `end`. Times are in UTC.
pub fn svg(timeline: &Timeline, start: WallTime, end: WallTime) -> Html {
    let span = end.micros_since(start).max(1) as f64;
    let x = |at: WallTime| (LABELS + (WIDTH - LABELS - 2.0) * at.min(end).micros_since(start) as f64 / span).round();
    let middle = |row: usize| ROW * (row as f64 + 0.5);
    let outages = timeline.nodes_since(start).count();
    let terms = outages + 1;
    let axis = outages + 2;
    let legend = outages + 3;
    let mut labelled = f64::MIN;
    let mut has_room = |at: f64| (at - labelled >= TERM_SPACING).then(|| labelled = at).is_some();
    let tick = |part: i64| WallTime::from_micros(start.micros() + end.micros_since(start).cast_signed() / 4 * part);
    let nodes = || timeline.nodes_since(start).map(|(node, _)| node);
    let domain = short_name::shared_domain(nodes());
    let host = |node: &str| match node.strip_suffix(domain).filter(|_| !domain.is_empty()) {
        Some(host) => format!("{}…", format::clean(host)),
        None => format::clean(node).into_owned(),
    };
    let hosts: Vec<String> = nodes().map(host).collect();
    let room = Room { columns: NAME_CHARS_MAX, ellipsis: "…", char_width: |_| 1 };
    let name_of = |node: &str| short_name::fit(&host(node), hosts.iter().map(String::as_str), room);
    html! {
        svg .timeline role="img" aria-label=(t!("the role of each server over time")) viewBox=(format!("0 0 {WIDTH} {}", middle(legend) + ROW / 2.0)) {
            @for (row, (node, intervals)) in timeline.nodes_since(start).enumerate() {
                (label("", 0.0, middle(row), "start", &name_of(node)))
                @for (at, interval) in intervals.iter().enumerate().filter(|(_, it)| it.phase != Phase::Unknown) {
                    @let until = intervals.get(at + 1).map_or(end, |next| next.at);
                    @let (class, thickness, word) = style(interval.phase);
                    // A phase that begins at the end is one whose start was not observed.
                    @let title = if interval.at < end { format!("{word}, {}", interval.at) } else { word.to_owned() };
                    @if until >= start { (bar(class, (x(interval.at), x(until)), middle(row), thickness, &title)) }
                }
            }
            (label("faint", 0.0, middle(outages), "start", t!("no writes")))
            @for (from, to) in timeline.outages().filter(|(_, to)| *to >= start) {
                (bar("failed", (x(from), x(to)), middle(outages), 14.0, &format::millis(to.micros_since(from) / 1_000)))
            }
            (label("faint", 0.0, middle(terms), "start", t!("term")))
            @for (term, at) in timeline.terms.iter().filter(|(_, at)| **at >= start && has_room(x(**at))) {
                (label("", x(*at).min(WIDTH - TERM_SPACING / 2.0), middle(terms), "middle", &term.to_string()))
            }
            (label("faint", 0.0, middle(axis), "start", "UTC"))
            @for (part, anchor) in (0..).zip(["start", "middle", "middle", "middle", "end"]) {
                (label("faint", x(tick(part)), middle(axis), anchor, &format::clock(tick(part), 0)))
            }
            @for (at, (class, thickness, word)) in (0..).zip(PHASES.map(style)) {
                @let left = LABELS + 130.0 * f64::from(at);
                (bar(class, (left, left + 20.0), middle(legend), thickness, word))
                (label("faint", left + 26.0, middle(legend), "start", word))
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn phases_are_cut_to_the_span_and_names_stay_text() {
        let mut timeline = Timeline::default();
        let at = WallTime::from_micros;
        timeline.record("<b>", at(0), Phase::Down);
        timeline.record("<b>", at(50), Phase::Follower);
        timeline.record_leader("<b>", 7, at(150), false);
        let drawn = svg(&timeline, at(100), at(200)).into_string();
        let bars: Vec<&str> =
            drawn.split("<rect ").skip(1).filter_map(|it| it.split(" height").next()).take(2).collect();
        let expected = [
            r#"class="good" fill="currentColor" x="130" y="10" width="434""#,
            r#"class="leader" fill="currentColor" x="564" y="5" width="434""#,
        ];
        assert_eq!(bars, expected);
        assert!(drawn.contains(">&lt;b&gt;<") && drawn.contains(">7<"), "{drawn}");
    }
}
