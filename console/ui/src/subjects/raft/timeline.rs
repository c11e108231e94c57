//! Draws the leadership timeline: one row per server, one column per span of time.

use ratatui::buffer::Buffer;
use ratatui::layout::Rect;
use shared_cluster::mark::Mark;
use shared_cluster::timeline::{Interval, Phase, Span, Timeline, phase_at};
use shared_i18n::t;
use shared_text::format;
use shared_time::WallTime;

use crate::text::text_width;
use crate::widget::theme::{Part, Theme};
use crate::widget::{line_right, put, row};

/// The visible time span.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Window {
    pub(crate) from: WallTime,
    pub(crate) to: WallTime,
}

impl Window {
    /// The time window to draw. It covers all that is known up to now, unless the user has selected a shorter span.
    /// That span is centred on `center` if one is given, and never extends beyond now.
    pub(crate) fn of(timeline: &Timeline, now: WallTime, span: Span, center: Option<WallTime>) -> Self {
        let us = i64::try_from(span.us(timeline.span_us(now))).unwrap_or(i64::MAX);
        let to = match center {
            Some(center) if !span.is_all() => center.micros().saturating_add(us / 2).min(now.micros()),
            _ => now.micros(),
        };
        Self { from: WallTime::from_micros(to.saturating_sub(us)), to: WallTime::from_micros(to) }
    }

    pub(crate) fn span_us(self) -> u64 {
        self.to.micros_since(self.from)
    }

    /// The time at which a column starts.
    fn at(self, column: u16, columns: u16) -> WallTime {
        let span = i128::from(self.span_us());
        let offset = span * i128::from(column) / i128::from(columns.max(1));
        WallTime::from_micros(self.from.micros() + i64::try_from(offset).unwrap_or(0))
    }

    /// The column that contains a time.
    fn column(self, at: WallTime, columns: u16) -> Option<u16> {
        if at < self.from || at > self.to {
            return None;
        }
        let offset = i128::from(at.micros_since(self.from)) * i128::from(columns) / i128::from(self.span_us().max(1));
        u16::try_from(offset).ok().map(|column| column.min(columns.saturating_sub(1)))
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum ColumnContent {
    /// Nothing is drawn, because the column is before the first record.
    Blank,
    ChangesTo(Phase),
    Continues(Phase),
}

/// The most important change within a column, or else the phase that continues through it.
fn column_content(stretches: &[Interval], from: WallTime, to: WallTime) -> ColumnContent {
    let begin = stretches.partition_point(|stretch| stretch.at < from);
    let end = stretches.partition_point(|stretch| stretch.at < to);
    let starts = |phase: Phase| stretches[begin..end].iter().any(|stretch| stretch.phase == phase);
    for phase in [Phase::Candidate, Phase::Down] {
        if starts(phase) {
            return ColumnContent::ChangesTo(phase);
        }
    }
    let last = WallTime::from_micros(to.micros() - 1);
    phase_at(stretches, last).map_or(ColumnContent::Blank, ColumnContent::Continues)
}

/// Draws as many servers as fit, then the terms, then the times.
pub(super) struct TimelineView<'a> {
    pub(super) theme: &'a Theme,
    /// Returns the name of a node without the shared domain.
    pub(super) short_name: &'a dyn Fn(&str) -> String,
    pub(crate) timeline: &'a Timeline,
    pub(super) window: Window,
    /// The current time. Columns after it stay empty.
    pub(crate) now: WallTime,
    pub(super) utc_offset_s: i32,
    /// Whether the present is displayed, and not an earlier moment.
    pub(super) is_present: bool,
    /// Draws the row `leader`, which labels the times without writes.
    pub(crate) with_leader: bool,
    /// Draws the row `term`.
    pub(super) with_terms: bool,
}

impl TimelineView<'_> {
    pub(super) fn draw(&self, area: Rect, buf: &mut Buffer) {
        let label_rows = 1 + u16::from(self.with_leader) + u16::from(self.with_terms);
        let rows = area.height.saturating_sub(label_rows);
        let nodes = self.timeline.recent_nodes(self.now, usize::from(rows));
        let names: Vec<String> = nodes.iter().map(|(node, _)| (self.short_name)(node)).collect();
        let longest = names.iter().map(|name| text_width::of(name)).max().unwrap_or(0);
        let name = u16::try_from(longest.clamp(6, 24)).unwrap_or(24);
        let line = |at: u16| {
            let area = row(area, at);
            Rect { x: area.x + name + 2, width: area.width.saturating_sub(name + 3), ..area }
        };
        let label = |buf: &mut Buffer, at: u16, text: &str, part: Part| {
            let area = row(area, at);
            if area.height > 0 {
                put(buf, (area.x + 1, area.y), name, text, self.theme.part(part), self.theme.lines().ellipsis);
            }
        };
        let mut at = 0;
        for (&(node, stretches), short) in nodes.iter().zip(&names) {
            let others = names.iter().map(String::as_str);
            let short = text_width::fit_among(short, others, usize::from(name), self.theme.lines().ellipsis);
            label(buf, at, &short, Part::Text);
            self.draw_phases(line(at), buf, stretches);
            self.draw_wins(line(at), buf, node);
            at += 1;
        }
        if self.with_leader {
            label(buf, at, "leader", Part::Faint);
            self.draw_leader_row(line(at), buf);
            at += 1;
        }
        if self.with_terms {
            label(buf, at, t!("term"), Part::Faint);
            self.draw_terms(line(at), buf);
            at += 1;
        }
        self.draw_times(line(at), buf);
    }

    fn draw_phases(&self, area: Rect, buf: &mut Buffer, stretches: &[Interval]) {
        let lines = self.theme.lines();
        for column in 0..self.columns_until_now(area.width) {
            let (from, to) = self.column_span(column, area.width);
            let (symbol, style) = match column_content(stretches, from, to) {
                ColumnContent::Blank | ColumnContent::Continues(Phase::Down) => continue,
                ColumnContent::Continues(Phase::Unknown) => ("?", self.theme.part(Part::Faint)),
                ColumnContent::ChangesTo(phase) => {
                    let mark = if phase == Phase::Candidate { Mark::Candidate } else { Mark::Failed };
                    (self.theme.glyph(mark), self.theme.mark(mark))
                }
                ColumnContent::Continues(Phase::Leader) => (lines.leader, self.theme.mark(Mark::Leader)),
                ColumnContent::Continues(Phase::Follower) => (lines.follower, self.theme.mark(Mark::Good)),
                ColumnContent::Continues(Phase::Candidate) => (lines.no_leader, self.theme.mark(Mark::Candidate)),
                ColumnContent::Continues(Phase::CutOff) => (lines.no_leader, self.theme.mark(Mark::Warning)),
                ColumnContent::Continues(Phase::NoLeader) => (lines.no_leader, self.theme.mark(Mark::Quiet)),
            };
            put(buf, (area.x + column, area.y), 1, symbol, style, "");
        }
    }

    fn draw_wins(&self, area: Rect, buf: &mut Buffer, node: &str) {
        let wins = self.timeline.wins().iter().filter(|win| win.node == node);
        for column in wins.filter_map(|win| self.window.column(win.at, area.width)) {
            put(buf, (area.x + column, area.y), 1, self.theme.glyph(Mark::Leader), self.theme.mark(Mark::Leader), "");
        }
    }

    /// Columns that start before now.
    fn columns_until_now(&self, columns: u16) -> u16 {
        if self.window.to <= self.now {
            columns
        } else {
            self.window.column(self.now, columns).map_or(0, |column| column + 1)
        }
    }

    fn column_span(&self, column: u16, columns: u16) -> (WallTime, WallTime) {
        (self.window.at(column, columns), WallTime::from_micros(self.window.at(column + 1, columns).micros() + 1))
    }

    /// Shows whether any server leads, and labels the times without writes where there is room.
    fn draw_leader_row(&self, area: Rect, buf: &mut Buffer) {
        let lines = self.theme.lines();
        let style = self.theme.part(Part::Faint);
        for column in 0..self.columns_until_now(area.width) {
            let column_end = WallTime::from_micros(self.column_span(column, area.width).1.micros() - 1);
            let phases = || self.timeline.nodes().filter_map(|(_, row)| phase_at(row, column_end));
            if phases().any(|phase| phase == Phase::Leader) {
                put(buf, (area.x + column, area.y), 1, lines.leader, self.theme.mark(Mark::Leader), "");
            } else if phases().any(|phase| phase == Phase::Unknown) {
                put(buf, (area.x + column, area.y), 1, "?", style, "");
            } else if phases().any(|phase| matches!(phase, Phase::NoLeader | Phase::Candidate)) {
                put(buf, (area.x + column, area.y), 1, lines.no_leader, self.theme.mark(Mark::Failed), "");
            }
        }
        for (from, to) in self.timeline.outages() {
            let begin = self.window.column(from.max(self.window.from), area.width);
            let (Some(begin), Some(end)) = (begin, self.window.column(to, area.width)) else { continue };
            for column in begin..end {
                put(buf, (area.x + column, area.y), 1, lines.no_leader, self.theme.mark(Mark::Failed), "");
            }
            let text = t!(" no writes for {gap} ", gap = format::millis(to.micros_since(from) / 1_000));
            let width = u16::try_from(text_width::of(&text)).unwrap_or(u16::MAX);
            if end.saturating_sub(begin) > width + 1 {
                for column in begin..=end {
                    let symbol = match column {
                        c if c == begin => lines.outage[0],
                        c if c == end => lines.outage[2],
                        _ => lines.outage[1],
                    };
                    put(buf, (area.x + column, area.y), 1, symbol, style, "");
                }
                let x = area.x + begin + (end - begin - width) / 2 + 1;
                put(buf, (x, area.y), width, &text, self.theme.mark(Mark::Failed), "");
            }
        }
    }

    fn draw_terms(&self, area: Rect, buf: &mut Buffer) {
        let mut free = 0;
        for (term, at) in &self.timeline.terms {
            let text = term.to_string();
            // A number at the right edge moves left instead of being cut.
            let last = area.width.saturating_sub(u16::try_from(text.len()).unwrap_or(0));
            let column = self.window.column(*at, area.width).map(|column| column.min(last));
            let Some(column) = column.filter(|column| *column >= free) else { continue };
            let taken =
                put(buf, (area.x + column, area.y), area.width - column, &text, self.theme.part(Part::Text), "");
            free = column + taken + 1;
        }
    }

    fn draw_times(&self, area: Rect, buf: &mut Buffer) {
        let style = self.theme.part(Part::Faint);
        // A time every 20 columns, and at the end the time of the last column.
        let is_now = self.is_present && self.window.to == self.now;
        let end = if is_now { t!("now").to_owned() } else { self.format_time(self.window.to) };
        let step = 20;
        let reserved = step.max(14 + u16::try_from(text_width::of(&end)).unwrap_or(0));
        let mut column = 0;
        while column + reserved < area.width {
            put(buf, (area.x + column, area.y), 13, &self.format_time(self.window.at(column, area.width)), style, "");
            column += step;
        }
        line_right(buf, area, &[(end.into(), style)]);
    }

    /// Formats a time for the axis, less precisely if the visible span is long.
    fn format_time(&self, at: WallTime) -> String {
        let span = self.window.span_us();
        let offset = self.utc_offset_s;
        match span {
            ..=20_000_000 => format::clock_millis(at, offset),
            20_000_001..=3_600_000_000 => format::clock(at, offset),
            _ => format::clock(at, offset)[..5].to_owned(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn t(s: i64) -> WallTime {
        WallTime::from_micros(s * 1_000_000)
    }

    #[test]
    fn column_shows_the_most_important_change_in_its_span() {
        let row = [
            Interval { at: t(10), phase: Phase::Candidate },
            Interval { at: t(12), phase: Phase::Leader },
            Interval { at: t(50), phase: Phase::Down },
        ];
        assert_eq!(column_content(&row, t(0), t(10)), ColumnContent::Blank);
        assert_eq!(column_content(&row, t(11), t(20)), ColumnContent::Continues(Phase::Leader));
        assert_eq!(column_content(&row, t(10), t(11)), ColumnContent::ChangesTo(Phase::Candidate));
        assert_eq!(column_content(&row, t(20), t(30)), ColumnContent::Continues(Phase::Leader));
        assert_eq!(column_content(&row, t(45), t(55)), ColumnContent::ChangesTo(Phase::Down));
        assert_eq!(column_content(&row, t(60), t(70)), ColumnContent::Continues(Phase::Down));
    }

    #[test]
    fn window_spans_between_a_minute_and_a_day() {
        let mut timeline = Timeline::default();
        timeline.record("one", t(100_000), Phase::Follower);
        let all = |now| Window::of(&timeline, t(now), Span::default(), Some(t(100_005)));
        assert_eq!(all(100_010).span_us(), 60_000_000);
        assert_eq!(all(100_300).span_us(), 300_000_000);
        assert_eq!(all(900_000).span_us(), 24 * 3_600_000_000);
        let mut span = Span::default();
        span.zoom(true, timeline.span_us(t(100_300)));
        assert_eq!(
            Window::of(&timeline, t(100_300), span, Some(t(100_100))),
            Window { from: t(100_070), to: t(100_130) }
        );
        assert_eq!(Window::of(&timeline, t(100_300), span, None), Window { from: t(100_240), to: t(100_300) });
    }
}
