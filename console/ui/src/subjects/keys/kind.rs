//! Columns of a folder of the key-value store.

use shared_cluster::mark::Mark;

use crate::kind::column::Column;
use crate::kind::lists::Rows;
use crate::model::Model;
use crate::model::table_state::TableState;

pub struct KeyRows;

impl Rows for KeyRows {
    type Row = String;
    type Key = String;

    const COLUMNS: &'static [Column<String>] =
        &[Column::<String>::new("NAME", &["name", "key"], (10, 10), |model, row| model.keys.short_name(row).into())
            .searched()
            .grows()];
    const SORT: Option<usize> = None;

    fn table(model: &Model) -> &TableState<String> {
        &model.keys.table
    }

    fn table_mut(model: &mut Model) -> &mut TableState<String> {
        &mut model.keys.table
    }

    fn count(model: &Model) -> usize {
        model.keys.names().len()
    }

    fn row(model: &Model, at: usize) -> Option<&String> {
        model.keys.names().get(at)
    }

    fn key(row: &String) -> String {
        row.clone()
    }

    fn is(row: &String, key: &String) -> bool {
        row == key
    }

    fn mark(_: &Model, _: &String) -> Option<Mark> {
        None
    }
}
