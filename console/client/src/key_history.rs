//! Reads the history of keys.

use console_ui::subjects::keys::restore::query::{BulkWrite, Selection};
use shared_api::kv_history::{HISTORY_PATH, History, View};
use shared_client::{Client, Request};
use shared_i18n::t;

use crate::jobs::JobError;
use crate::restore::path;

const ROWS_MAX: usize = 20_000;

pub(crate) async fn list(client: &Client, keys: &Selection, view: View) -> Result<History, JobError> {
    let request = select(client.get(&path(HISTORY_PATH, keys)?), keys).query("view", view).query("limit", ROWS_MAX);
    let not_offered = t!(
        "This agent has no history of keys: it is HashiCorp's, or an earlier Quorate. Upgrade it and the servers; for earlier values, open a backup with `console --snapshot FILE`."
    );
    request.json_if_found().await?.ok_or_else(|| JobError::Refused(not_offered.to_owned()))
}

/// The smallest folder that contains all keys of a bulk write. Restoring a larger folder would also undo later changes
/// of its other keys.
pub(crate) async fn folder_of(client: &Client, write: &BulkWrite) -> Result<Selection, JobError> {
    let ends = write.last_key.rmatch_indices('/').map(|(at, _)| at + 1).filter(|end| *end > write.folder.len());
    for folder in ends.map(|end| Selection::prefix(&write.last_key[..end])) {
        if path(HISTORY_PATH, &folder).is_err() {
            continue;
        }
        let writes = list(client, &folder, View::Writes).await?.versions;
        if writes.iter().any(|it| it.index == write.index && it.keys == write.keys) {
            return Ok(folder);
        }
    }
    Ok(Selection::prefix(&write.folder))
}

pub(crate) fn select<'a>(request: Request<'a>, keys: &Selection) -> Request<'a> {
    request.query_some("recurse", keys.is_prefix.then_some(""))
}
