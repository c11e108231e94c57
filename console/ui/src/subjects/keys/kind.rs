//! The definitions of the keys of a folder, and of the selected value.

use shared_cluster::change_request::quoted;
use shared_i18n::t;
use shared_lists::rows::key::KeyRow;
use shared_values::secret::Hidden;

use super::{detail, layout, secret, view};
use crate::messages::connection::Listing;
use crate::messages::json_request::JsonRequest;
use crate::messages::object::ObjectRef;
use crate::messages::{KindId, Screen, Source};
use crate::model::Model;
use crate::model::export::Sheet;
use crate::model::kind::column::{Column, shared_column};
use crate::model::kind::key_set::KeySet;
use crate::model::kind::lists::Rows;
use crate::model::kind::object::Scope;
use crate::model::kind::pane::PaneSpec;
use crate::model::kind::{ObjectKind, Open};
use crate::model::pane_layout::Layout;
use crate::panes::navigation;
use crate::table::list::scrolled;
use crate::table::table_state::TableState;

pub static KEYS: ObjectKind = ObjectKind {
    sources: &[Source::Keys],
    watch: |model, watch| watch.keys = Some(model.cluster.private.keys.watch()),
    is_confidential: true,
    depends_on: |_, listing| *listing == Listing::Keys,
    list: Some(&KeyRows),
    scope: Scope {
        is_watched: |model| model.cluster.catalog_watch.keys.is_some(),
        ..Scope::new(
            |model| &model.cluster.private.keys.folder,
            |model, folder| model.cluster.private.keys.open(folder, None),
        )
    },
    actions: &[KeySet::KeyValues, KeySet::Undo, KeySet::FolderHistory],
    open: Open::With(|model| {
        if let Some(folder) = model.cluster.private.keys.selected_folder().map(str::to_owned) {
            model.cluster.private.keys.open(&folder, None);
        } else if model.cluster.private.keys.selected_key().is_some() {
            navigation::focus(model, &VALUE);
        }
        Vec::new()
    }),
    up: |model| model.cluster.private.keys.up(),
    row: |model| Some(vec![model.cluster.private.keys.selected()?.to_owned()]),
    command,
    json,
    pane: PaneSpec {
        draw: view::list_alone,
        height: |model| {
            if model.layout() == Layout::Wide {
                model.body_height()
            } else {
                layout::keys_height(model.body_height()) + 1
            }
        },
        // The lines that hold no rows: the filter line, two borders and the header.
        overhead: |_, _| 4,
        has_filter_line: true,
        refreshed: |model, _, _| model.cluster.private.keys.follow_selection(),
        ..PaneSpec::DEFAULT
    },
    ..ObjectKind::new(KindId::Keys, Screen::Keys, || t!("keys"))
};

pub static VALUE: ObjectKind = ObjectKind {
    sources: &[Source::KeyValue, Source::Session],
    is_confidential: true,
    sheet: |model| model.cluster.private.keys.value.as_ref().map(|it| value_sheet(&it.key, &it.value)),
    actions: &[KeySet::KeyValues, KeySet::Undo, KeySet::FolderHistory],
    scope: Scope::new(
        |model| model.cluster.private.keys.selected_key().unwrap_or_default(),
        |model, key| model.cluster.private.keys.open(&key_ref(key).scope, Some(key.to_owned())),
    ),
    detail: detail::of_selected,
    up: navigation::focus_first,
    row: |model| Some(vec![String::from_utf8_lossy(&model.cluster.private.keys.value.as_ref()?.value).into_owned()]),
    command,
    json,
    pane: PaneSpec {
        draw: view::value_alone,
        height: |model| match model.layout() {
            Layout::Wide => model.body_height(),
            _ => model.body_height().saturating_sub(layout::keys_height(model.body_height())),
        },
        // The lines that hold no text of the value: filter line, borders, the line with the index, and that of the
        // lock.
        overhead: |model, _| {
            let lock = u16::from(model.cluster.private.keys.lock(model.cluster.now, 0).is_some());
            lock + if model.layout() == Layout::Wide || model.is_single() { 4 } else { 3 }
        },
        has_filter_line: true,
        select: |model, motion| {
            model.cluster.private.keys.value_top =
                scrolled(model.cluster.private.keys.value_top, motion, usize::from(model.height / 2))
        },
        refreshed: |model, page, _| {
            let columns = layout::value_width(model.width, model.is_single() || model.layout() != Layout::Wide);
            model.cluster.private.keys.wrap_value(columns, page);
        },
        ..PaneSpec::DEFAULT
    },
    ..ObjectKind::new(KindId::Value, Screen::Keys, || t!("value"))
};

struct KeyRows;

impl KeyRows {
    const NAME: Column<String> = shared_column!("NAME", KeyRow::NAME, (10, 10), listed);
}

impl Rows for KeyRows {
    type Row = String;
    type Key = String;

    const COLUMNS: &'static [Column<String>] = &[Self::NAME.grows()];
    const SORT: Option<usize> = None;

    fn table(model: &Model) -> &TableState<String> {
        &model.cluster.private.keys.table
    }

    fn table_mut(model: &mut Model) -> &mut TableState<String> {
        &mut model.cluster.private.keys.table
    }

    fn count(model: &Model) -> usize {
        model.cluster.private.keys.names().len()
    }

    fn row(model: &Model, at: usize) -> Option<&String> {
        model.cluster.private.keys.names().get(at)
    }

    fn key(row: &String) -> String {
        row.clone()
    }

    fn is(row: &String, key: &String) -> bool {
        row == key
    }
}

/// Only the names of the keys are known.
fn listed<'a>(model: &'a Model, key: &'a str) -> KeyRow<'a> {
    KeyRow { folder: &model.cluster.private.keys.folder, key, entry: None }
}

/// The link to a key or folder, which is listed in the folder above it.
pub(crate) fn key_ref(key: &str) -> ObjectRef {
    let folder = key.trim_end_matches('/').rfind('/').map_or("", |at| &key[..=at]);
    ObjectRef { scope: folder.to_owned(), ..KEYS.object(key) }
}

pub(super) fn value_sheet(key: &str, value: &[u8]) -> Sheet {
    (&["key", "value"], vec![vec![key.to_owned(), String::from_utf8_lossy(value).into_owned()]])
}

fn json(model: &Model) -> Option<JsonRequest> {
    let key = model.cluster.private.keys.selected_key()?;
    let request = JsonRequest::new(format!("/v1/kv/{key}")).with("Key", key);
    Some(if secret::hidden(model) == Hidden::Nothing { request } else { request.hiding("Value") })
}

fn command(model: &Model) -> Option<(&'static str, String)> {
    Some(match (model.cluster.private.keys.selected_key(), model.cluster.private.keys.selected_folder()) {
        (Some(key), _) => ("kv get", format!(" {}", quoted(key))),
        (_, Some(folder)) => ("kv get", format!(" -keys -separator=/ {}", quoted(folder))),
        _ => return None,
    })
}
