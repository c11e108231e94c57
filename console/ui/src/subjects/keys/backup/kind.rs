//! The definition of the entries of a backup.

use shared_cluster::mark::Mark;
use shared_i18n::t;
use shared_lists::value::Value;

use crate::cluster::keys::backup_browser::BackupRow;
use crate::messages::backup::Section;
use crate::messages::{KindId, Screen};
use crate::model::Model;
use crate::model::kind::column::Column;
use crate::model::kind::key_set::KeySet;
use crate::model::kind::lists::Rows;
use crate::model::kind::pane::PaneSpec;
use crate::model::kind::{ObjectKind, Open};
use crate::panes::navigation;
use crate::subjects::keys::restore::kind::BACKUP_DIFF;
use crate::subjects::keys::{layout, restore};
use crate::table::table_state::TableState;

pub static BACKUP: ObjectKind = ObjectKind {
    is_confidential: true,
    list: Some(&BackupRows),
    actions: &[KeySet::Restore, KeySet::Backup],
    open: Open::With(|model| {
        match model.cluster.private.keys.browser.selected().map(|row| row.keys.clone()) {
            Some(folder) if folder.is_prefix => model.cluster.private.keys.browser.open(folder.name),
            Some(_) => navigation::focus(model, &BACKUP_DIFF),
            None => {}
        }
        Vec::new()
    }),
    up: |model| model.cluster.private.keys.browser.up(),
    row: |model| Some(vec![model.cluster.private.keys.browser.selected()?.keys.name.clone()]),
    pane: PaneSpec {
        draw: restore::view::backup,
        height: |model| layout::keys_height(model.body_height()),
        overhead: |_, _| 3,
        ..PaneSpec::DEFAULT
    },
    ..ObjectKind::new(KindId::Backup, Screen::Backup, || t!("keys"))
};

struct BackupRows;

impl Rows for BackupRows {
    type Row = BackupRow;
    type Key = String;

    const COLUMNS: &'static [Column<BackupRow>] = &[
        Column::<BackupRow>::new("NAME", &["name", "key"], (16, 16), |model, row| {
            // Show the name without the open folder, unless nothing would be left: a key can have the name of its
            // folder.
            let short = row
                .keys
                .name
                .strip_prefix(&model.cluster.private.keys.browser.folder)
                .filter(|short| !short.is_empty());
            short.unwrap_or(".").into()
        })
        .grows(),
        Column::<BackupRow>::new("DESCRIPTION", &["description"], (11, 40), |_, row| row.description.as_str().into())
            .title(|model| {
                (model.cluster.private.keys.browser.section == Section::Tokens).then(|| "DESCRIPTION".into())
            })
            .shrinks(),
        Column::<BackupRow>::new("IN BACKUP", &["count"], (9, 11), |_, row| Value::Count(row.count)).number().rank(1),
        Column::<BackupRow>::new("IN CLUSTER", &["cluster"], (10, 44), |model, row| {
            Value::known(model.cluster.private.keys.browser.live.as_ref(), |_| row.state().into())
        })
        .title(|model| (!model.cluster.agents.is_empty()).then(|| "IN CLUSTER".into()))
        .mark(|_, row| (row.missing + row.changed > 0).then_some(Mark::Warning))
        .shrinks(),
    ];
    const SORT: Option<usize> = None;

    fn table(model: &Model) -> &TableState<String> {
        &model.cluster.private.keys.browser.table
    }

    fn table_mut(model: &mut Model) -> &mut TableState<String> {
        &mut model.cluster.private.keys.browser.table
    }

    fn count(model: &Model) -> usize {
        model.cluster.private.keys.browser.rows.len()
    }

    fn row(model: &Model, at: usize) -> Option<&BackupRow> {
        model.cluster.private.keys.browser.rows.get(at)
    }

    fn key(row: &BackupRow) -> String {
        row.keys.name.clone()
    }

    fn is(row: &BackupRow, key: &String) -> bool {
        row.keys.name == *key
    }

    fn prepare(model: &mut Model) {
        model.cluster.private.keys.browser.refresh_rows();
    }
}
