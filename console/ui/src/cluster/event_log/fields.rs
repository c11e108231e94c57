//! The fields of an entry of the event log. The log filters entries as they arrive, without a model.

use shared_api::changes::Change;
use shared_events::Level;
use shared_lists::field::{self, Field, Row, RowField};
use shared_lists::value::Value;

use super::change_entry;
use super::entry::Entry;
use super::kind::{Kind, level_word};

#[derive(Clone, Copy)]
pub(crate) struct EntryRow<'a>(pub(crate) &'a Entry);

impl<'a> EntryRow<'a> {
    pub(crate) const TIME: RowField<'a, Self> =
        RowField::new(Field::new(field::Kind::Time, &["time"]), |row| Value::Clock(row.0.at));
    pub(crate) const FROM: RowField<'a, Self> =
        RowField::new(Field::text(&["from", "node"]), |row| (&*row.0.node).into());
    pub(crate) const KIND: RowField<'a, Self> = RowField::new(Field::text(&["kind"]), |row| kind_word(row.0).into());
    pub(crate) const LEVEL: RowField<'a, Self> =
        RowField::new(Field::text(&["level"]).unsearched(), |row| level_word(row.0.level).into());
    pub(crate) const TEXT: RowField<'a, Self> =
        RowField::new(Field::text(&["text", "what", "event"]), |row| Value::prose(&*row.0.text));
    pub(crate) const AUTHOR: RowField<'a, Self> = RowField::new(Field::text(&["author"]), |row| {
        row.of_change(|it| change_entry::authors(it).unwrap_or_default().into())
    });
    pub(crate) const ACTION: RowField<'a, Self> = RowField::new(Field::text(&["action", "what"]).unsearched(), |row| {
        row.of_change(|change| change_entry::action_word(change).into())
    });
    pub(crate) const NAME: RowField<'a, Self> = RowField::new(Field::text(&["name", "object"]).unsearched(), |row| {
        row.of_change(|change| change_entry::label(&change.object).into())
    });

    fn of_change(&self, value: fn(&'a Change) -> Value<'a>) -> Value<'a> {
        self.0.change.as_deref().map_or(Value::Empty, value)
    }
}

impl<'a> Row<'a> for EntryRow<'a> {
    const FIELDS: &'a [RowField<'a, Self>] = &[
        Self::TIME,
        Self::FROM,
        Self::KIND,
        Self::LEVEL,
        Self::TEXT,
        RowField::new(Field::text(&["times", "count"]), |row| match row.0.times {
            0 | 1 => Value::Empty,
            times => format!("{times}x").into(),
        }),
        Self::AUTHOR,
        Self::ACTION,
        Self::NAME,
        RowField::new(Field::number(&["times", "count"]).unsearched(), |row| Value::Count(row.0.times)),
        // A warning shows its level, and is of the kind `log`.
        RowField::new(Field::text(&["kind"]), |row| row.0.kind.word().into()),
        RowField::new(Field::text(&["author"]), |row| row.of_change(|it| Value::Names(change_entry::author_names(it)))),
        RowField::new(Field::text(&["name", "object"]).unsearched(), |row| {
            row.of_change(|change| change.object.name.as_str().into())
        }),
        RowField::new(Field::text(&["id", "name", "object"]).unsearched(), |row| {
            row.of_change(|change| change.object.id.as_str().into())
        }),
    ];
    const ORDER: &'static str = "time";
}

/// Log lines with errors and warnings show their level instead of `log`.
pub(crate) fn kind_word(entry: &Entry) -> &'static str {
    match (entry.kind, entry.level) {
        (Kind::Log, Level::Error) => "ERROR",
        (Kind::Log, Level::Warn) => "WARN",
        (kind, _) => kind.word(),
    }
}
