//! Reads the history of keys.

use console_plan::Plan;
use console_ui::messages::key_plan::HistoryNote;
use console_ui::messages::key_query::{BulkWrite, Selection};
use shared_api::kv_history::{HISTORY_PATH, History, Prefix, View};
use shared_client::{Client, Request};
use shared_cluster::mark::Mark;
use shared_i18n::t;

use super::restore::path;
use crate::base::job_error::JobError;

const ROWS_MAX: usize = 20_000;

pub(crate) async fn list(client: &Client, keys: &Selection, view: View) -> Result<History, JobError> {
    let request = select(client.get(&path(HISTORY_PATH, keys)?), keys).query("view", view).query("limit", ROWS_MAX);
    let not_offered = t!(
        "This agent has no history of keys: it is HashiCorp's. For earlier values, open a backup with `console --snapshot FILE`."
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

/// Tells whether the history can undo the plan that deletes `names`, and how to turn it on. The names are of one folder.
pub(crate) async fn note_on_deletion(client: &Client, names: &[String], plan: &Plan) -> Option<HistoryNote> {
    let first = names.first().filter(|_| !plan.steps.is_empty())?;
    let folder = match names {
        [only] if only.ends_with('/') => Selection::prefix(only),
        _ => Selection::key(first).parent(),
    };
    // A single key is asked for by its name, since the token may have no access to the rest of its folder.
    let asked = if names.len() == 1 && *first != folder.name { Selection::key(first) } else { folder.clone() };
    let keys: Vec<&str> = plan.steps.iter().map(|step| step.name.text.as_str()).collect();
    Some(match status(client, &asked).await {
        Ok(Some(status)) => with_trash(coverage(&status.prefixes, &keys, &folder), &status),
        Ok(None) => {
            note(Mark::Quiet, t!("No history of keys here: only U undoes a deletion, until you quit.").to_owned())
        }
        Err(cause) => note(Mark::Unknown, t!("Whether the history is on is unknown: {cause}", cause)),
    })
}

/// The prefixes that record any of these keys, and the trash. `None` if the agent or its servers keep no history.
async fn status(client: &Client, keys: &Selection) -> Result<Option<History>, JobError> {
    let request = select(client.get(&path(HISTORY_PATH, keys)?), keys).query("view", View::Writes).query("limit", 1);
    match request.json_if_found::<History>().await {
        Err(error) if error.status() == Some(409) => Ok(None),
        history => Ok(history?),
    }
}

/// The trash keeps what a plan deletes, so a missing history is no danger then.
fn with_trash(note: HistoryNote, status: &History) -> HistoryNote {
    if !status.trash.is_some_and(|trash| trash.keeps_plans) || note.mark == Mark::Good {
        return note;
    }
    let text = format!("{} {}", t!("The trash keeps them for a day."), note.text);
    HistoryNote { mark: Mark::Quiet, text, ..note }
}

fn note(mark: Mark, text: String) -> HistoryNote {
    HistoryNote { mark, text, unrecorded_folder: None }
}

fn coverage(prefixes: &[Prefix], keys: &[&str], folder: &Selection) -> HistoryNote {
    let off = |text| HistoryNote { unrecorded_folder: Some(folder.name.clone()), ..note(Mark::Warning, text) };
    let count_in = |prefix: &Prefix| keys.iter().filter(|key| key.starts_with(&prefix.prefix)).count() as u64;
    let with_room: Vec<&Prefix> = prefixes.iter().filter(|prefix| count_in(prefix) <= prefix.limits.versions).collect();
    let is_recorded = |key: &&&str| prefixes.iter().any(|prefix| key.starts_with(&prefix.prefix));
    let count = keys.len() - keys.iter().filter(is_recorded).count();
    let all_fit = keys.iter().all(|key| with_room.iter().any(|prefix| key.starts_with(&prefix.prefix)));
    match count {
        0 if all_fit => note(Mark::Good, t!("The history is on: H on Keys restores deleted keys.").to_owned()),
        0 => note(Mark::Warning, t!("The history is on, but its -max-versions is too low for these keys.").to_owned()),
        _ if count == keys.len() => off(t!("The history is off: ctrl-t turns it on.").to_owned()),
        _ => off(t!("The history is off for {count} of the keys: ctrl-t turns it on.", count)),
    }
}

pub(crate) fn select<'a>(request: Request<'a>, keys: &Selection) -> Request<'a> {
    request.query_some("recurse", keys.is_prefix.then_some(""))
}

#[cfg(test)]
mod tests {
    use shared_api::kv_history::Limits;

    use super::*;

    #[test]
    fn the_note_says_which_deleted_keys_the_history_keeps() {
        let prefix = |prefix: &str, versions| {
            let limits = Limits { versions, ..Limits::DEFAULT };
            Prefix { prefix: prefix.to_owned(), limits, ..Prefix::default() }
        };
        for (prefixes, expected) in [
            (vec![], "is off: ctrl-t turns"),
            (vec![prefix("app/db/", 9)], "is off for 1 of the keys: ctrl-t"),
            (vec![prefix("", 9)], "is on: H"),
            (vec![prefix("app/", 2)], "-max-versions is too low"),
            (vec![prefix("app/", 2), prefix("", 3)], "is on: H"),
        ] {
            let HistoryNote { text, unrecorded_folder, .. } =
                coverage(&prefixes, &["app/a", "app/db/b", "app/db/c"], &Selection::prefix("app/"));
            assert!(text.contains(expected), "{text}");
            assert_eq!(unrecorded_folder.as_deref(), text.contains("is off").then_some("app/"));
        }
    }
}
