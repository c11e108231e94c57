//! The definition of events. The log filters its entries as they arrive, so it implements [`List`] itself.

use std::borrow::Cow;
use std::sync::Arc;

use shared_cluster::election::{Election, Outcome};
use shared_cluster::mark::Mark;
use shared_events::Level;
use shared_i18n::t;
use shared_lists::field::Row;
use shared_lists::order::SortKey;
use shared_lists::value::Value;
use shared_time::WallTime;

use super::view;
use crate::cluster::event_log::{Entry, EntryRow, EventLog, EventView, Kind, Kinds, level_word};
use crate::messages::field::Field;
use crate::messages::object::RowId;
use crate::messages::{Effect, KindId, Motion, Screen};
use crate::model::Model;
use crate::model::kind::column::shared_column;
use crate::model::kind::column::{Column, Heading};
use crate::model::kind::detail::Detail;
use crate::model::kind::key_set::KeySet;
use crate::model::kind::lists::{FieldValues, List};
use crate::model::kind::pane::PaneSpec;
use crate::model::kind::verb::{ListVerb, PastRows};
use crate::model::kind::{ObjectKind, Open};
use crate::panes::navigation;
use crate::subjects::changes;
use crate::subjects::changes::notes::notes;
use crate::subjects::elections::kind::election_detail;
use crate::table::filter::Fields;
use crate::table::list::SelectionMode;
use crate::table::table_state::TableSettings;

/// The event log's row of an election is at most this long before or after the election itself, since it may be dated
/// by the clock of another server.
const ELECTION_ROW_US: u64 = 2_000_000;
const SECOND: i64 = 1_000_000;
const DAY: i64 = 86_400 * SECOND;

pub static EVENTS: ObjectKind = ObjectKind {
    watch: |_, watch| watch.lists.push(KindId::Changes),
    list: Some(&EVENT_ROWS),
    up: |model| model.cluster.event_log.view.leave_changes(),
    detail,
    actions: &[KeySet::EventLog],
    open: Open::With(|model| {
        let log = shown_log_mut(model);
        if log.selected().is_some() {
            log.freeze();
        }
        navigation::open_detail(model)
    }),
    row: |model| {
        let row = shown_log(model).selected()?;
        Some(vec![row.at.to_string(), row.node.to_string(), row.kind.word().to_owned(), row.text.to_string()])
    },
    verb: Some(ListVerb {
        missing_permission: |model| {
            (model.cluster.is_refused() && model.cluster.event_log.store().is_empty()).then_some("agent:read")
        },
        past: Some(PastRows::EventLog),
        ..ListVerb::new(
            "events",
            "list the latest events\nExit code: 0, 2 if a part of the past could not be read, 1 on an error.",
        )
    }),
    pane: PaneSpec {
        draw: view::draw,
        // The lines that hold no rows: the filter line, two borders, the header and the notes.
        overhead: |model, _| 4 + notes(model).len() as u16,
        opened: |model| {
            model.cluster.event_log.view.leave_changes();
        },
        has_filter_line: true,
        is_refreshed_while_hidden: true,
        ..PaneSpec::DEFAULT
    },
    ..ObjectKind::new(KindId::Events, Screen::Events, || t!("events"))
};

/// Opens Events with only the changes.
pub(crate) fn show_changes(model: &mut Model) {
    navigation::show_screen(model, Screen::Events);
    let log = &mut model.cluster.event_log.view;
    log.kinds = Kinds::Changes;
    log.invalidate();
}

/// The rows of a list that shows a log: either the event log, or the live log of one node.
pub struct LogRows {
    pub(crate) log: fn(&Model) -> &EventLog,
    pub(super) log_mut: fn(&mut Model) -> &mut EventLog,
    pub(super) columns: &'static [Column<Entry>],
}

pub static EVENT_ROWS: LogRows =
    LogRows { log: |model| &model.cluster.event_log, log_mut: |model| &mut model.cluster.event_log, columns: COLUMNS };

impl LogRows {
    fn view<'a>(&self, model: &'a Model) -> &'a EventView {
        &(self.log)(model).view
    }

    fn view_mut<'a>(&self, model: &'a mut Model) -> &'a mut EventView {
        &mut (self.log_mut)(model).view
    }
}

/// The view that key presses act on: the node's log on the Log screen, and otherwise the event log.
fn shown_log(model: &Model) -> &EventView {
    let cluster = &model.cluster;
    if model.place.screen == Screen::Log { &cluster.private.node_log.lines.view } else { &cluster.event_log.view }
}

pub(crate) fn shown_log_mut(model: &mut Model) -> &mut EventView {
    let cluster = &mut model.cluster;
    if model.place.screen == Screen::Log {
        &mut cluster.private.node_log.lines.view
    } else {
        &mut cluster.event_log.view
    }
}

pub(super) const TIME: Column<Entry> = shared_column!("TIME", EntryRow::TIME, (8, 12), listed).faint();
pub(super) const LEVEL: Column<Entry> = shared_column!("LEVEL", EntryRow::LEVEL, (5, 5), listed);
pub(super) const TEXT: Column<Entry> = shared_column!("WHAT", EntryRow::TEXT, (48, 48), listed).grows();
pub(super) const REPETITIONS: Column<Entry> =
    Column::<Entry>::new("", &["times", "count"], (0, 6), |_, row| match row.times {
        0 | 1 => Value::Empty,
        times => format!("{times}x").into(),
    })
    .order(|_, row| u64::MAX - row.times)
    .faint()
    .right();

const COLUMNS: &[Column<Entry>] = &[
    TIME,
    shared_column!("FROM", EntryRow::FROM, (13, 24), listed).shrinks().strong(),
    shared_column!("KIND", EntryRow::KIND, (7, 7), listed).mark(|_, row| Some(row.mark)).rank(1),
    LEVEL.optional().rank(2),
    TEXT,
    REPETITIONS,
    shared_column!("AUTHOR", EntryRow::AUTHOR, (6, 28), listed).optional(),
    shared_column!("ACTION", EntryRow::ACTION, (7, 12), listed).optional(),
    shared_column!("NAME", EntryRow::NAME, (8, 36), listed).optional(),
];

fn listed<'a>(_: &Model, entry: &'a Entry) -> EntryRow<'a> {
    EntryRow(entry)
}

impl List for LogRows {
    fn settings<'a>(&self, model: &'a Model) -> &'a TableSettings {
        &self.view(model).settings
    }

    fn change<'a>(&self, model: &'a mut Model) -> &'a mut TableSettings {
        self.view_mut(model).invalidate();
        &mut self.view_mut(model).settings
    }

    fn len(&self, model: &Model) -> usize {
        self.view(model).shown()
    }

    fn total(&self, model: &Model) -> usize {
        (self.log)(model).store().len()
    }

    fn position(&self, model: &Model) -> (usize, Option<usize>) {
        let log = self.view(model);
        (log.list.top, (!log.is_following()).then_some(log.list.at))
    }

    fn headings(&self) -> Vec<&'static Heading> {
        self.columns.iter().map(|column| &column.heading).collect()
    }

    fn title<'a>(&self, _: &'a Model, column: usize) -> Option<Cow<'a, str>> {
        Some(self.columns[column].heading.title.into())
    }

    fn value<'a>(&self, model: &'a Model, at: usize, column: usize) -> Value<'a> {
        self.view(model).shown_at(at).map_or(Value::Empty, |row| (self.columns[column].value)(model, row))
    }

    fn cell_mark(&self, model: &Model, at: usize, column: usize) -> Option<Mark> {
        self.columns[column].mark?(model, self.view(model).shown_at(at)?)
    }

    fn row_mark(&self, model: &Model, at: usize) -> Option<Mark> {
        Some(self.view(model).shown_at(at)?.mark)
    }

    fn rank(&self, _: &Model, column: usize) -> u8 {
        self.columns[column].heading.rank
    }

    fn own_sort(&self) -> Option<usize> {
        None
    }

    fn refresh(&self, model: &mut Model, page: usize, _: SelectionMode) {
        if self.view_mut(model).is_outdated() {
            let fields = self.fields(model);
            self.view_mut(model).settings.filter.set_fields(fields);
            let time = self.sought_time(model);
            self.view_mut(model).settings.filter.keeps_rows |= time.is_some();
            (self.log_mut)(model).apply_filters();
            if let Some(time) = time {
                self.view_mut(model).go_to(time);
            }
            let order = sorted(model, self);
            self.view_mut(model).show_sorted(order);
        }
        (self.log_mut)(model).refresh(page);
    }

    fn go(&self, model: &mut Model, motion: Motion) {
        self.view_mut(model).go(motion);
    }

    fn matches(&self, model: &Model, at: usize) -> bool {
        self.view(model).shown_at(at).is_some_and(|entry| self.view(model).is_match(entry))
    }

    fn select(&self, model: &mut Model, at: usize) {
        self.view_mut(model).select(at);
    }

    fn selected_id(&self, model: &Model) -> Option<RowId> {
        self.view(model).list.selected.map(RowId::new)
    }

    fn select_id(&self, model: &mut Model, id: &RowId) {
        self.view_mut(model).freeze();
        self.view_mut(model).list.selected = id.key();
    }

    /// Copies nothing, because each moment of the history shows the end of its own log.
    fn copy_view(&self, _: &mut Model, _: &Model) {}

    fn field_of(&self, column: usize) -> usize {
        let names = self.columns[column].heading.field.names;
        EntryRow::FIELDS.iter().position(|it| it.field.names == names).unwrap_or(usize::MAX)
    }

    fn fields(&self, _: &Model) -> Fields {
        Fields { all: EntryRow::fields(), titles: Vec::new() }
    }

    fn field_values<'a>(&self, model: &'a Model) -> FieldValues<'a> {
        let view = self.view(model);
        Box::new(move |at, field| view.shown_at(at).map_or(Value::Empty, |entry| EntryRow(entry).value(field)))
    }

    fn is_chronological(&self) -> bool {
        true
    }

    fn sought_time(&self, model: &Model) -> Option<WallTime> {
        parse_time(&self.settings(model).filter.text, model.cluster.now, model.setup.utc_offset_s)
    }
}

/// The rows in the chosen order, if that is not the order of time.
fn sorted(model: &Model, rows: &LogRows) -> Option<Vec<Arc<Entry>>> {
    let TableSettings { sort, reversed, .. } = rows.settings(model);
    let entries = rows.view(model).by_time();
    let Some(column) = sort.and_then(|column| rows.columns.get(column)) else {
        return reversed.then(|| entries.rev().cloned().collect());
    };
    let mut keyed: Vec<(SortKey<'_>, _)> = entries.map(|entry| (column.sort_key(model, entry), entry)).collect();
    keyed.sort_by(|(a, _), (b, _)| a.compare(b, *reversed));
    Some(keyed.into_iter().map(|(_, entry)| Arc::clone(entry)).collect())
}

/// The time that the text of the filter names: `02:25`, `02:25:10`, or `5m` for five minutes ago.
fn parse_time(text: &str, now: WallTime, utc_offset_s: i32) -> Option<WallTime> {
    let now = now.micros();
    let offset = i64::from(utc_offset_s) * SECOND;
    if !text.contains(':') {
        let has_unit = text.len() > 1 && text.ends_with(['s', 'm', 'h']);
        if !has_unit {
            return None;
        }
        let ago = shared_go::duration::parse(text).ok()?;
        return Some(WallTime::from_micros(now - i64::try_from(ago.as_micros()).ok()?));
    }
    let parts: Vec<i64> =
        text.split(':').map(|part| part.parse().ok().filter(|n| (0..60).contains(n))).collect::<Option<_>>()?;
    let (hours, rest) = parts.split_first().filter(|(hours, rest)| **hours < 24 && rest.len() <= 2)?;
    let seconds = hours * 3_600 + rest[0] * 60 + rest.get(1).unwrap_or(&0);
    let midnight = (now + offset).div_euclid(DAY) * DAY - offset;
    let at = midnight + seconds * SECOND;
    // A time of day that is later than now means that time yesterday.
    Some(WallTime::from_micros(if at > now { at - DAY } else { at }))
}

fn detail(model: &Model) -> Option<Detail> {
    let entry = shown_log(model).selected()?;
    if let Some(change) = &entry.change {
        return Some(changes::entry::detail(model, change));
    }
    let is_row_of = |election: &&Election| {
        let mark = if election.outcome == Outcome::Won { Mark::Leader } else { Mark::Candidate };
        let distance_us = election.at.micros_since(entry.at).max(entry.at.micros_since(election.until));
        (entry.kind, entry.mark) == (Kind::Raft, mark) && entry.level >= Level::Info && distance_us < ELECTION_ROW_US
    };
    let elections = model.cluster.raft.elections.newest().filter(is_row_of);
    if let Some(found) = elections.min_by_key(|election| election.at.micros().abs_diff(entry.at.micros())) {
        return Some(election_detail(model, found));
    }
    let time = Field::new(if entry.not_before.is_some() { t!("first seen") } else { t!("time") }, entry.at.to_string());
    let mut detail = Detail::new(t!("Event"), vec![time]);
    detail.extend(entry.not_before.map(|at| Field::new(t!("not before"), at.to_string())));
    detail.push(Field::new(t!("from"), &*entry.node));
    detail.push(Field::new(t!("kind"), entry.kind.word()));
    detail.push(Field::new(t!("level"), level_word(entry.level)));
    if entry.times > 1 {
        detail.push(Field::new(t!("repeated"), t!("{times} times", times = entry.times)));
    }
    detail.begin_section();
    detail.push(Field::new(t!("text"), &*entry.text));
    Some(detail)
}

/// Cycles from info to more detailed levels, then to less detailed ones.
pub(crate) fn next_level(model: &mut Model) -> Vec<Effect> {
    let log = shown_log_mut(model);
    let level = match log.level {
        Level::Info => Level::Debug,
        Level::Debug => Level::Trace,
        Level::Trace => Level::Error,
        Level::Error => Level::Warn,
        Level::Warn => Level::Info,
    };
    log.set_level(level);
    // The log of a node needs no effect, because its level is part of its watch.
    if model.place.screen == Screen::Log { Vec::new() } else { vec![Effect::LogLevel(level)] }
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
