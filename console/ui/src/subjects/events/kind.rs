//! Columns of the event log. The log filters its entries as they arrive, so it implements [`List`] itself.

use std::borrow::Cow;

use shared_cluster::mark::Mark;
use shared_events::Level;
use shared_time::WallTime;

use super::state::{Entry, Kind, level_word};
use crate::kind::column::{Column, Heading, SortKey, Value};
use crate::kind::lists::List;
use crate::model::Model;
use crate::model::list::SelectionMode;
use crate::model::table_state::TableSettings;
use crate::msg::Motion;

const SECOND: i64 = 1_000_000;
const DAY: i64 = 86_400 * SECOND;

pub struct EventRows;

const COLUMNS: &[Column<Entry>] = &[
    Column::<Entry>::new("TIME", &["time"], (8, 12), |_, row| Value::Clock(row.at)).faint(),
    Column::<Entry>::new("FROM", &["from", "node"], (6, 24), |_, row| (&*row.node).into()).strong().searched(),
    Column::<Entry>::new("KIND", &["kind"], (7, 7), |_, row| kind_word(row).into())
        .mark(|_, row| Some(row.mark))
        .rank(1),
    Column::<Entry>::new("LEVEL", &["level"], (5, 5), |_, row| level_word(row.level).into()).optional().rank(2),
    Column::<Entry>::new("WHAT", &["text", "what", "event"], (20, 20), |_, row| (&*row.text).into()).searched().grows(),
    // How often the entry was repeated.
    Column::<Entry>::new("", &["times"], (0, 6), |_, row| match row.times {
        0 | 1 => Value::Empty,
        times => format!("{times}x").into(),
    })
    .order(|_, row| u64::from(u32::MAX - row.times))
    .faint()
    .right(),
];

/// Log lines with errors and warnings show their level instead of `log`.
pub fn kind_word(entry: &Entry) -> &'static str {
    match (entry.kind, entry.level) {
        (Kind::Log, Level::Error) => "ERROR",
        (Kind::Log, Level::Warn) => "WARN",
        (kind, _) => kind.word(),
    }
}

impl List for EventRows {
    fn settings<'a>(&self, model: &'a Model) -> &'a TableSettings {
        &model.event_log.settings
    }

    fn change<'a>(&self, model: &'a mut Model) -> &'a mut TableSettings {
        model.event_log.invalidate();
        &mut model.event_log.settings
    }

    fn len(&self, model: &Model) -> usize {
        model.event_log.shown()
    }

    fn total(&self, model: &Model) -> usize {
        model.event_log.len()
    }

    fn position(&self, model: &Model) -> (usize, Option<usize>) {
        let log = &model.event_log;
        (log.list.top, (!log.follow).then_some(log.list.at))
    }

    fn headings(&self) -> Vec<&'static Heading> {
        COLUMNS.iter().map(|column| &column.heading).collect()
    }

    fn title<'a>(&self, _: &'a Model, column: usize) -> Option<Cow<'a, str>> {
        Some(COLUMNS[column].heading.title.into())
    }

    fn value<'a>(&self, model: &'a Model, at: usize, column: usize) -> Value<'a> {
        model.event_log.shown_at(at).map_or(Value::Empty, |row| (COLUMNS[column].value)(model, row))
    }

    fn cell_mark(&self, model: &Model, at: usize, column: usize) -> Option<Mark> {
        COLUMNS[column].mark?(model, model.event_log.shown_at(at)?)
    }

    fn row_mark(&self, model: &Model, at: usize) -> Option<Mark> {
        Some(model.event_log.shown_at(at)?.mark)
    }

    fn rank(&self, _: &Model, column: usize) -> u8 {
        COLUMNS[column].heading.rank
    }

    fn own_sort(&self) -> Option<usize> {
        None
    }

    fn refresh(&self, model: &mut Model, page: usize, _: SelectionMode) {
        if model.event_log.is_outdated() {
            let time = time(model);
            model.event_log.settings.filter.keeps_rows |= time.is_some();
            model.event_log.apply_filters();
            if let Some(time) = time {
                model.event_log.go_to(time);
            }
            let order = sorted(model);
            model.event_log.show_sorted(order);
        }
        model.event_log.refresh(page);
    }

    fn go(&self, model: &mut Model, motion: Motion) {
        model.event_log.go(motion);
    }

    fn matches(&self, model: &Model, at: usize) -> bool {
        model.event_log.shown_at(at).is_some_and(|entry| model.event_log.is_match(entry))
    }

    fn select(&self, model: &mut Model, at: usize) {
        model.event_log.select(at);
    }
}

/// Positions of the entries in the chosen order, if that is not the order of time.
fn sorted(model: &Model) -> Option<Vec<u64>> {
    let TableSettings { sort, reversed, .. } = &model.event_log.settings;
    let entries = model.event_log.admitted();
    let Some(column) = sort.and_then(|column| COLUMNS.get(column)) else {
        let mut order: Vec<u64> = entries.map(|entry| entry.seq).collect();
        order.reverse();
        return reversed.then_some(order);
    };
    let mut keyed: Vec<(SortKey<'_>, u64)> = entries.map(|entry| (column.sort_key(model, entry), entry.seq)).collect();
    keyed.sort_by(|(a, _), (b, _)| a.compare(b, *reversed));
    Some(keyed.into_iter().map(|(_, seq)| seq).collect())
}

/// The time that the text of the filter names: `02:25`, `02:25:10`, or `5m` for five minutes ago.
pub fn time(model: &Model) -> Option<WallTime> {
    parse_time(&model.event_log.settings.filter.text, model.now, model.setup.utc_offset_s)
}

fn parse_time(text: &str, now: WallTime, utc_offset_s: i32) -> Option<WallTime> {
    let now = now.micros();
    let offset = i64::from(utc_offset_s) * SECOND;
    if !text.contains(':') {
        let unit = text.chars().next_back().filter(|unit| "smh".contains(*unit) && text.len() > 1)?;
        let ago = shared_go::duration::parse(text).ok().filter(|_| unit.is_ascii())?;
        return Some(WallTime::from_micros(now - i64::try_from(ago.as_micros()).ok()?));
    }
    let parts: Vec<i64> =
        text.split(':').map(|part| part.parse().ok().filter(|n| (0..60).contains(n))).collect::<Option<_>>()?;
    let (hours, rest) = parts.split_first().filter(|(hours, rest)| **hours < 24 && rest.len() <= 2)?;
    let seconds = hours * 3_600 + rest[0] * 60 + rest.get(1).unwrap_or(&0);
    let midnight = (now + offset).div_euclid(DAY) * DAY - offset;
    let at = midnight + seconds * SECOND;
    // A later time of the day was yesterday.
    Some(WallTime::from_micros(if at > now { at - DAY } else { at }))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn times_of_the_day_and_ages_are_parsed() {
        let at = |seconds: i64| WallTime::from_micros((20_000 * 86_400 + seconds) * SECOND);
        let now = at(10 * 3_600);
        for (text, offset, expected) in [
            ("02:25", 0, Some(at(2 * 3_600 + 25 * 60))),
            ("2:25:10", 0, Some(at(2 * 3_600 + 25 * 60 + 10))),
            ("02:25", 3_600, Some(at(3_600 + 25 * 60))),
            ("23:00", 0, Some(at(-3_600))),
            ("5m", 0, Some(at(10 * 3_600 - 300))),
            ("1h30m", 0, Some(at(8 * 3_600 + 1_800))),
            ("25:00", 0, None),
            ("02:", 0, None),
            ("m", 0, None),
            ("10.0.0.1:8500", 0, None),
            ("term", 0, None),
        ] {
            assert_eq!(parse_time(text, now, offset), expected, "{text}");
        }
    }
}
