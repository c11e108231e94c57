//! Plans a restore from the history of keys. The servers have its values, and apply it in one write.

use std::sync::Arc;

use console_plan::journal::Journal;
use console_plan::object::{Content, Name, State};
use console_plan::transaction::Size;
use console_plan::{Plan, Step, Wanted};
use console_ui::messages::key_plan::{Counts, HistoryRestore, Proposal};
use console_ui::messages::key_query::Selection;
use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use shared_api::kv_history::{Action, RESTORE_PATH, RestorePlan, View};
use shared_client::Client;
use shared_cluster::mark::Mark;
use shared_i18n::t;

use super::keys::{self, Keys};
use super::{Store, WriteError};
use crate::base::job_error::JobError;
use crate::history::key_history::{self, select};
use crate::history::restore::path;

pub(super) struct History<'a> {
    pub(super) client: &'a Client,
    pub(super) restore: &'a HistoryRestore,
}

impl Store for History<'_> {
    fn read<'a>(&'a self, steps: &'a [Step]) -> BoxFuture<'a, Result<State, JobError>> {
        async move { Keys::new(self.client).read(steps).await }.boxed()
    }

    fn write<'a>(&'a self, steps: &'a [Step]) -> BoxFuture<'a, Result<State, WriteError>> {
        async move {
            let HistoryRestore { keys, to_index, preview_index } = self.restore;
            let request = select(self.client.put(&path(RESTORE_PATH, keys).map_err(WriteError::Refused)?), keys);
            let sent = request.query("to-index", to_index).query("cas", preview_index).send().await;
            // A restore is one write that cannot be split, so "too large" is a final refusal.
            sent.map_err(|error| match error.into() {
                WriteError::TooLarge(_, error) => WriteError::Refused(error),
                other => other,
            })?;
            self.read(steps).await.map_err(WriteError::Unknown)
        }
        .boxed()
    }

    fn limit(&self) -> Size {
        Size { operations: usize::MAX, bytes: usize::MAX }
    }
}

/// Plans the restore of keys to an earlier index, from a preview by the servers. The values for the diff are read after
/// the preview. That is safe, because the servers refuse the restore if a key has changed since their preview.
pub(super) async fn propose(client: &Client, keys: Selection, to_index: u64) -> Result<Proposal, JobError> {
    let request = select(client.get(&path(RESTORE_PATH, &keys)?), &keys).query("to-index", to_index);
    let preview: RestorePlan = request.query("consistent", "").json().await?;
    let content = |action| (action != Action::Delete).then_some(Content::Recorded);
    let mut wanted: Wanted = preview.changes.iter().map(|it| (Name::key(&it.key), content(it.action))).collect();
    for change in preview.changes.iter().filter(|it| it.action == Action::Update).take(Proposal::DIFFS_MAX) {
        if let Some(value) = value_at(client, &change.key, to_index).await {
            wanted.insert(Name::key(&change.key), Some(value));
        }
    }
    let existing = preview.changes.iter().filter(|it| it.action != Action::Create);
    let current = keys::named(client, &existing.map(|it| it.key.as_str()).collect::<Vec<_>>()).await?;
    let journal = Journal::new(Arc::new(Plan::between(&current, wanted)));
    let mut proposal = Proposal::new(journal, notes(&preview, to_index));
    proposal.counts = Counts { created: preview.created, changed: preview.updated, deleted: preview.deleted };
    proposal.restore = Some(HistoryRestore { keys, to_index, preview_index: preview.preview_index });
    Ok(proposal)
}

fn notes(preview: &RestorePlan, to_index: u64) -> Vec<(Mark, String)> {
    let text = if preview.from_trash {
        t!("From the trash: only keys that recursive deletes have removed come back.").to_owned()
    } else {
        t!(
            "Undoes all changes here after index {to_index} in one write, unless a key changes before you confirm.",
            to_index
        )
    };
    let mut notes = vec![(Mark::Good, text)];
    if preview.existing > 0 {
        notes.push((
            Mark::Warning,
            t!("Keys that exist again, and stay as they are: {count}.", count = preview.existing),
        ));
    }
    if let Some(missing) = preview.missing() {
        notes.push((Mark::Failed, t!("The restore is not whole: {missing}", missing)));
    }
    notes
}

/// The value that a key had at an index. It is used only for the diff; the restore does not depend on it.
async fn value_at(client: &Client, key: &str, index: u64) -> Option<Content> {
    let history = key_history::list(client, &Selection::key(key), View::Versions).await.ok()?;
    let version = history.versions.into_iter().find(|version| version.index <= index)?;
    Some(Content::Value { bytes: version.value, flags: version.flags })
}
