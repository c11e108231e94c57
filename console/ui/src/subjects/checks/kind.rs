//! Columns of the health checks, and of the problems that need attention.

use shared_cluster::attention::Concern;
use shared_cluster::mark::Mark;
use shared_cluster::wording;

use super::state::{Check, CheckKey};
use crate::kind::column::{Column, Value};
use crate::kind::lists::Rows;
use crate::model::Model;
use crate::model::table_state::TableState;

pub struct CheckRows;

impl Rows for CheckRows {
    type Row = Check;
    type Key = CheckKey;

    const COLUMNS: &'static [Column<Check>] = &[
        Column::<Check>::new("SERVICE", &["service"], (6, 36), |_, row| row.subject().into()).strong().searched(),
        Column::<Check>::new("NODE", &["node"], (5, 24), |_, row| row.node.as_str().into()).searched(),
        Column::<Check>::new("CHECK", &["check"], (6, 24), |_, row| row.name.as_str().into())
            .more(|row, test| test(&row.id))
            .searched()
            .optional(),
        Column::<Check>::new("STATUS", &["status"], (8, 8), |_, row| row.status.as_str().into())
            .mark(|_, row| Some(wording::check_mark(&row.id, row.health)))
            .order(|_, row| row.health as u64)
            .searched()
            .optional(),
        // The status word comes first: the glyph alone may be unclear.
        Column::<Check>::new("OUTPUT", &["output"], (10, 10), |model, row| {
            let flaps = row.flaps(model.now).map_or(String::new(), |count| format!(", flapped {count}x in 10m"));
            format!("{}{flaps}{}", row.status, row.words()).into()
        })
        .searched()
        .grows(),
        Column::<Check>::new("SINCE", &["since"], (0, 6), |_, row| row.since.map_or(Value::Empty, Value::Age))
            .right()
            .faint(),
    ];
    const SORT: Option<usize> = None;

    fn table(model: &Model) -> &TableState<CheckKey> {
        &model.checks.table
    }

    fn table_mut(model: &mut Model) -> &mut TableState<CheckKey> {
        &mut model.checks.table
    }

    fn count(model: &Model) -> usize {
        model.checks.rows().len()
    }

    fn row(model: &Model, at: usize) -> Option<&Check> {
        model.checks.rows().get(at).map(AsRef::as_ref)
    }

    fn key(row: &Check) -> CheckKey {
        (row.node.clone(), row.id.clone())
    }

    fn is(row: &Check, (node, id): &CheckKey) -> bool {
        row.node == *node && row.id == *id
    }

    fn mark(_: &Model, row: &Check) -> Option<Mark> {
        Some(wording::check_mark(&row.id, row.health))
    }
}

pub struct AttentionRows;

impl Rows for AttentionRows {
    type Row = Concern;
    type Key = (String, String);

    const COLUMNS: &'static [Column<Concern>] = &[
        Column::<Concern>::new("KIND", &["kind"], (8, 8), |_, row| row.what.as_str().into())
            .mark(|_, row| Some(row.mark))
            .searched(),
        Column::<Concern>::new("SUBJECT", &["subject"], (6, 36), |_, row| row.subject.as_str().into())
            .strong()
            .searched(),
        Column::<Concern>::new("PROBLEM", &["problem"], (10, 10), |_, row| row.text.as_str().into()).searched().grows(),
        Column::<Concern>::new("SINCE", &["since"], (0, 6), |_, row| row.since.map_or(Value::Empty, Value::Age))
            .right()
            .faint(),
    ];
    const SORT: Option<usize> = None;
    const CHANGES_OFTEN: bool = true;

    fn table(model: &Model) -> &TableState<(String, String)> {
        &model.attention.table
    }

    fn table_mut(model: &mut Model) -> &mut TableState<(String, String)> {
        &mut model.attention.table
    }

    fn count(model: &Model) -> usize {
        model.attention.rows.len()
    }

    fn row(model: &Model, at: usize) -> Option<&Concern> {
        model.attention.rows.get(at)
    }

    fn key(row: &Concern) -> (String, String) {
        (row.what.clone(), row.subject.clone())
    }

    fn mark(_: &Model, row: &Concern) -> Option<Mark> {
        Some(row.mark)
    }
}
