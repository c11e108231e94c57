//! Reads the history of keys, and restores from it.

use console_ui::subjects::keys::restore::query::{BulkWrite, Method, Preview, Selection};
use shared_api::kv_history::{HISTORY_PATH, History, RESTORE_PATH, RestorePlan, View};
use shared_client::{Client, Error, Request};
use shared_i18n::t;

use crate::jobs::JobError;
use crate::restore::{is_refusal, path};

const ROWS_MAX: usize = 20_000;

pub(crate) async fn list(client: &Client, keys: &Selection, view: View) -> Result<History, JobError> {
    let request = select(client.get(&path(HISTORY_PATH, keys)?), keys).query("view", view).query("limit", ROWS_MAX);
    let not_offered = t!(
        "This agent has no history of keys: it is HashiCorp's, or an earlier Quorate. Upgrade it and the servers; for earlier values, open a backup with `console --snapshot FILE`."
    );
    request.json_if_found().await?.ok_or_else(|| JobError::Refused(not_offered.to_owned()))
}

/// The smallest folder with all keys of a write. A larger one would also undo the later changes of its other keys.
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

pub(crate) async fn preview(client: &Client, keys: Selection, to_index: u64) -> Result<Preview, JobError> {
    let request = select(client.get(&path(RESTORE_PATH, &keys)?), &keys).query("to-index", to_index);
    let plan = request.query("consistent", "").json().await?;
    Ok(Preview { keys, plan, method: Method::History { to_index } })
}

/// Returns the number of changed keys.
pub(crate) async fn restore(client: &Client, preview: &Preview, to_index: u64) -> Result<usize, JobError> {
    let request = select(client.put(&path(RESTORE_PATH, &preview.keys)?), &preview.keys).query("to-index", to_index);
    let done: RestorePlan = request.query("cas", preview.plan.preview_index).json().await.map_err(failure)?;
    Ok(done.total())
}

fn failure(error: Error) -> JobError {
    if is_refusal(&error) {
        return error.into();
    }
    JobError::Refused(t!("{error}; the latest writes show whether it was restored", error = JobError::from(error)))
}

fn select<'a>(request: Request<'a>, keys: &Selection) -> Request<'a> {
    request.query_some("recurse", keys.is_prefix.then_some(""))
}
