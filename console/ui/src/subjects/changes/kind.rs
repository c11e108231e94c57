//! The definition of changes: their source, and their table for `console get changes`. The screen shows them in Events.

use shared_api::changes::{Change, ChangeKey};
use shared_i18n::t;
use shared_lists::value::Value;

use crate::cluster::event_log::change_entry::{action_word, author_names, authors, label};
use crate::cluster::event_log::{difference, object_word};
use crate::messages::{KindId, Screen, Source};
use crate::model::Model;
use crate::model::kind::ObjectKind;
use crate::model::kind::column::{Column, Heading};
use crate::model::kind::lists::Rows;
use crate::model::kind::verb::ListVerb;
use crate::subjects::events::kind::EVENTS;
use crate::table::table_state::TableState;

pub static CHANGES: ObjectKind = ObjectKind {
    sources: &[Source::List(KindId::Changes)],
    watch: |_, watch| watch.lists.push(KindId::Changes),
    is_confidential: true,
    list: Some(&ChangeRows),
    verb: Some(ListVerb {
        exit_code: |model, _| {
            if model.cluster.private.changes.coverage.is_none() || model.cluster.private.changes.is_compared() {
                2
            } else {
                0
            }
        },
        remark,
        extra_columns: &["id", "node", "index", "difference"],
        ..ListVerb::new("changes", "list the registrations, keys and ACLs that changed in the last hour")
    }),
    ..ObjectKind::new(KindId::Changes, Screen::Changes, || t!("Changes"))
};

/// The change on the selected row of Events, if that has the focus.
pub(crate) fn selected(model: &Model) -> Option<&Change> {
    model.cluster.event_log.view.selected().filter(|_| model.focused() == &EVENTS)?.change.as_deref()
}

/// The cells of a change in the table of changes.
pub(crate) fn cells<'a>(model: &'a Model, change: &'a Change) -> Vec<(&'static Heading, Value<'a>)> {
    ChangeRows::COLUMNS.iter().map(|column| (&column.heading, (column.value)(model, change))).collect()
}

struct ChangeRows;

impl Rows for ChangeRows {
    type Row = Change;
    type Key = ChangeKey;

    const COLUMNS: &'static [Column<Change>] = &[
        Column::<Change>::new("TIME", &["time"], (8, 12), |_, row| Value::Clock(row.time)).time().faint(),
        Column::<Change>::new("KIND", &["kind"], (4, 7), |_, row| object_word(row.object.kind).into()),
        Column::<Change>::new("NAME", &["name", "object"], (22, 22), |_, row| label(&row.object).into())
            .more(|row| Value::Names(vec![&row.object.name, &row.object.id]))
            .strong()
            .grows(),
        Column::<Change>::new("ACTION", &["what", "action"], (7, 12), |_, row| action_word(row).into()),
        Column::<Change>::new("COUNT", &["times", "count"], (5, 11), |_, row| Value::Count(row.count)).number(),
        Column::<Change>::new("AUTHOR", &["author"], (6, 28), |_, row| Value::known(authors(row), Value::from))
            .more(|row| Value::Names(author_names(row)))
            .title(|model| (!model.cluster.private.changes.is_compared()).then_some("AUTHOR".into()))
            .shrinks()
            .rank(1),
        Column::<Change>::new("NODE", &["node"], (4, 32), |_, row| row.object.node.as_str().into()).optional(),
        Column::<Change>::new("ID", &["id"], (8, 36), |_, row| row.object.id.as_str().into()).optional(),
        Column::<Change>::new("INDEX", &["index"], (5, 14), |_, row| Value::Count(row.index)).number().optional(),
        Column::<Change>::new("DIFFERENCE", &["difference"], (10, 48), |_, row| {
            Value::prose(difference::texts(row).join("; "))
        })
        .optional(),
    ];
    const SORT: Option<usize> = None;

    fn table(model: &Model) -> &TableState<ChangeKey> {
        &model.cluster.private.changes.table
    }

    fn table_mut(model: &mut Model) -> &mut TableState<ChangeKey> {
        &mut model.cluster.private.changes.table
    }

    fn count(model: &Model) -> usize {
        model.cluster.private.changes.rows.len()
    }

    fn row(model: &Model, at: usize) -> Option<&Change> {
        model.cluster.private.changes.rows.get(at)
    }

    fn key(row: &Change) -> ChangeKey {
        row.key()
    }
}

fn remark(model: &Model) -> Option<&'static str> {
    let Some(report) = &model.cluster.private.changes.coverage else { return Some("the changes could not be read") };
    if model.cluster.private.changes.is_compared() {
        Some("these servers keep no past changes: the screen collects them while it is open")
    } else if report.recent.dropped_until.is_some() {
        Some("the list is incomplete: the server had no room for all changes")
    } else {
        report.recent.filtered.then_some("the list has only the changes that the token may read")
    }
}
