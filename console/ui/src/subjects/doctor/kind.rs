//! The list of the doctor's findings.

use shared_cluster::diagnosis::Finding;
use shared_cluster::mark::Mark;

use crate::kind::column::Column;
use crate::kind::lists::Rows;
use crate::model::Model;
use crate::model::table_state::TableState;

pub struct FindingRows;

impl Rows for FindingRows {
    type Row = Finding;
    type Key = (&'static str, String);

    const COLUMNS: &'static [Column<Finding>] = &[
        Column::<Finding>::new("SEVERITY", &["severity"], (8, 8), |_, row| row.severity.word().into())
            .mark(|_, row| Some(row.severity.mark()))
            .searched(),
        Column::<Finding>::new("RULE", &["id", "rule"], (12, 28), |_, row| row.id.into()).searched(),
        Column::<Finding>::new("SUBJECT", &["subject"], (12, 32), |_, row| row.subject.as_str().into())
            .strong()
            .searched(),
        Column::<Finding>::new("EVIDENCE", &["evidence"], (10, 10), |_, row| row.evidence.as_str().into())
            .searched()
            .grows(),
        Column::<Finding>::new("FIX", &["fix"], (10, 60), |_, row| row.fix.as_str().into()).optional(),
    ];
    const SORT: Option<usize> = None;

    fn table(model: &Model) -> &TableState<Self::Key> {
        &model.doctor.table
    }

    fn table_mut(model: &mut Model) -> &mut TableState<Self::Key> {
        &mut model.doctor.table
    }

    fn count(model: &Model) -> usize {
        model.doctor.findings().len()
    }

    fn row(model: &Model, at: usize) -> Option<&Finding> {
        model.doctor.findings().get(at)
    }

    fn key(row: &Finding) -> Self::Key {
        // One rule can have several findings about a subject.
        (row.id, format!("{} {}", row.subject, row.evidence))
    }

    fn mark(_: &Model, row: &Finding) -> Option<Mark> {
        Some(row.severity.mark())
    }
}
