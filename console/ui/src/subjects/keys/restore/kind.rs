//! The diff below the versions of a key, and below a backup.

use shared_i18n::t;

use super::view;
use crate::cluster::keys::diff::Comparison;
use crate::messages::{KindId, Screen};
use crate::model::Model;
use crate::model::kind::ObjectKind;
use crate::model::kind::pane::PaneSpec;
use crate::panes::navigation;
use crate::subjects::keys::kind::value_sheet;
use crate::subjects::keys::layout;
use crate::table::list::scrolled;

pub static DIFF: ObjectKind = ObjectKind {
    is_confidential: true,
    sheet: |model| {
        let shown = &model.cluster.private.keys.diff.comparison;
        Some(value_sheet(&shown.name, &shown.after.as_ref()?.value))
    },
    up: navigation::focus_first,
    row: |model| {
        Some(vec![
            String::from_utf8_lossy(&model.cluster.private.keys.diff.comparison.after.as_ref()?.value).into_owned(),
        ])
    },
    pane: PaneSpec {
        draw: view::diff,
        height: |model| model.body_height().saturating_sub(layout::keys_height(model.body_height())),
        select: |model, motion| {
            model.cluster.private.keys.diff.top =
                scrolled(model.cluster.private.keys.diff.top, motion, usize::from(model.height / 4))
        },
        refreshed: |model, page, _| show(model, model.cluster.private.keys.history.comparison(), page),
        ..PaneSpec::DEFAULT
    },
    ..ObjectKind::new(KindId::Diff, Screen::KeyHistory, || t!("value"))
};

pub static BACKUP_DIFF: ObjectKind = ObjectKind {
    id: KindId::BackupDiff,
    words: || t!("value"),
    screen: Screen::Backup,
    mirrors: Some(&DIFF),
    pane: PaneSpec {
        refreshed: |model, page, _| show(model, model.cluster.private.keys.browser.comparison(), page),
        ..DIFF.pane
    },
    ..DIFF
};

fn show(model: &mut Model, comparison: Option<Comparison>, page: usize) {
    let comparison = comparison.unwrap_or_default();
    let keys = &mut model.cluster.private.keys;
    let is_revealed = keys.is_revealed(&comparison.name);
    keys.diff.show(comparison, is_revealed, layout::value_width(model.width, true).into(), page);
}
