//! The definition of the versions of keys.

use shared_api::kv_history::View;
use shared_cluster::mark::Mark;
use shared_i18n::t;
use shared_lists::value::Value;

use crate::cluster::keys::versions::{VersionId, VersionRow};
use crate::messages::{KindId, Screen};
use crate::model::Model;
use crate::model::kind::column::Column;
use crate::model::kind::key_set::KeySet;
use crate::model::kind::lists::Rows;
use crate::model::kind::object::Scope;
use crate::model::kind::pane::PaneSpec;
use crate::model::kind::{ObjectKind, Open};
use crate::panes::navigation;
use crate::subjects::keys::restore::kind::DIFF;
use crate::subjects::keys::{layout, restore};
use crate::table::table_state::TableState;

pub static VERSIONS: ObjectKind = ObjectKind {
    is_confidential: true,
    list: Some(&VersionRows),
    // The versions of a key are a level below the history from which they were opened.
    scope: Scope {
        name: |model| {
            if model.cluster.private.keys.history.opened_from.is_some() {
                &model.cluster.private.keys.history.keys.name
            } else {
                ""
            }
        },
        ..Scope::WHOLE
    },
    actions: &[KeySet::FolderHistory, KeySet::Versions, KeySet::Restore],
    open: Open::With(|model| {
        if model.cluster.private.keys.history.keys.is_prefix {
            model.cluster.private.keys.history.open_key();
        } else {
            navigation::focus(model, &DIFF);
        }
        Vec::new()
    }),
    up: |model| model.cluster.private.keys.history.close_key(),
    row: |model| {
        let version = model.cluster.private.keys.history.selected()?.clone();
        let author = version.author.unwrap_or_default();
        let operation = version.operation.to_string();
        Some(vec![version.index.to_string(), operation, version.key, author.accessor_id, author.description])
    },
    command: |model| {
        let history = &model.cluster.private.keys.history;
        let deleted = if history.view == View::Deleted { " -deleted" } else { "" };
        Some(("kv history", format!("{deleted}{}", history.keys.arguments())))
    },
    pane: PaneSpec {
        draw: restore::view::versions,
        height: |model| layout::keys_height(model.body_height()),
        overhead: |_, _| 3,
        ..PaneSpec::DEFAULT
    },
    ..ObjectKind::new(KindId::Versions, Screen::KeyHistory, || t!("keys"))
};

struct VersionRows;

impl Rows for VersionRows {
    type Row = VersionRow;
    type Key = VersionId;

    const COLUMNS: &'static [Column<VersionRow>] = &[
        Column::<VersionRow>::new("INDEX", &["index"], (5, 14), |_, row| Value::Count(row.version.index))
            .number()
            .rank(2),
        Column::<VersionRow>::new("TIME", &["time"], (8, 12), |_, row| Value::known(row.version.time, Value::DateTime))
            .time()
            .rank(1),
        Column::<VersionRow>::new("OPERATION", &["operation"], (9, 11), |_, row| {
            row.version.operation.to_string().into()
        })
        .mark(|_, row| row.version.deleted.then_some(Mark::Warning)),
        Column::<VersionRow>::new("KEYS", &["keys"], (4, 9), |_, row| Value::Count(row.version.keys as u64)).number(),
        Column::<VersionRow>::new("AUTHOR", &["author"], (8, 36), |_, row| match &row.version.author {
            Some(author) if author.description.is_empty() => author.accessor_id.as_str().into(),
            Some(author) => author.description.as_str().into(),
            None => Value::Inapplicable,
        })
        .more(|row| row.version.author.as_ref().map_or(Value::Empty, |author| author.accessor_id.as_str().into()))
        .shrinks(),
        Column::<VersionRow>::new("KEY", &["key"], (16, 16), |_, row| row.version.key.as_str().into()).grows(),
    ];
    const SORT: Option<usize> = None;

    fn table(model: &Model) -> &TableState<VersionId> {
        &model.cluster.private.keys.history.table
    }

    fn table_mut(model: &mut Model) -> &mut TableState<VersionId> {
        &mut model.cluster.private.keys.history.table
    }

    fn count(model: &Model) -> usize {
        model.cluster.private.keys.history.rows.len()
    }

    fn row(model: &Model, at: usize) -> Option<&VersionRow> {
        model.cluster.private.keys.history.rows.get(at)
    }

    fn key(row: &VersionRow) -> VersionId {
        (row.version.index, row.version.key.clone(), row.repetition)
    }

    fn is(row: &VersionRow, (index, key, repetition): &VersionId) -> bool {
        row.version.index == *index && row.version.key == *key && row.repetition == *repetition
    }
}
