//! Reads the keys that an intent concerns, and makes its plan.

use std::path::PathBuf;
use std::sync::Arc;

use console_plan::journal::Journal;
use console_plan::object::{Content, Kind, Name, State, has_plain_path};
use console_plan::{Plan, Wanted};
use console_ui::messages::backup::{Backup, with_prefix};
use console_ui::messages::key_plan::{Intent, PlanRequest, Proposal};
use console_ui::messages::key_query::{Origin, Selection};
use shared_client::Client;
use shared_cluster::mark::Mark;
use shared_cluster::wording::names;
use shared_i18n::t;

use super::keys::{self, Found, Keys};
use super::{Store, cluster, deletion, export_file, history};
use crate::base::job_error::JobError;
use crate::history::key_history;

pub(super) type Notes = Vec<(Mark, String)>;

pub(crate) async fn make(client: &Client, request: &PlanRequest) -> Result<Proposal, JobError> {
    let mut earlier = request.earlier.as_ref().map(|record| record.journal.clone()).unwrap_or_default();
    let mut outdated = settle(client, &mut earlier).await?;
    let mut notes = Notes::new();
    let plan = match &request.intent {
        Intent::Delete(names) => delete(client, names, &mut notes).await?,
        Intent::DeleteFound(found) => {
            let (plan, reviews) = deletion::plan(client, found, &mut notes).await?;
            return Ok(Proposal::new(earlier.continued(Arc::new(plan)), notes).reviewed(reviews));
        }
        Intent::Copy { from, to, removes } => unlocked(copy(client, from, to, *removes, &mut notes).await?)?,
        Intent::Import(file) => unlocked(import(client, file).await?)?,
        Intent::Restore(Origin::Backup { backup, keys }) => unlocked(restore(client, backup, keys, &mut notes).await?)?,
        Intent::Restore(Origin::Version { key, to_index }) => {
            return history::propose(client, Selection::key(key), *to_index).await;
        }
        Intent::Restore(Origin::Folder { prefix, to_index }) => {
            return history::propose(client, Selection::prefix(prefix), *to_index).await;
        }
        Intent::Restore(Origin::Write { write, to_index }) => {
            return history::propose(client, key_history::folder_of(client, write).await?, *to_index).await;
        }
        Intent::Undo | Intent::Finish => {
            let mut plan = if request.intent == Intent::Undo {
                std::mem::take(&mut earlier).inverse()
            } else {
                Plan { steps: earlier.rest().to_vec() }
            };
            let count = plan.steps.extract_if(.., |step| step.name.kind != Kind::Key).count();
            notes.extend((count > 0).then(|| (Mark::Warning, t!("Other objects that stay deleted: {count}.", count))));
            let current = Keys::new(client).read(&plan.steps).await?;
            outdated.extend(plan.drop_outdated(&current).into_iter().map(|name| name.text));
            notes.extend(outdated_note(outdated));
            plan
        }
    };
    let history_note = match &request.intent {
        Intent::Delete(names) => key_history::note_on_deletion(client, names, &plan).await,
        _ => None,
    };
    let mut proposal = Proposal::new(earlier.continued(Arc::new(plan)), notes);
    proposal.history_note = history_note;
    Ok(proposal)
}

/// Finds out whether the transaction that got no response was applied, and notes that in the journal. If it was not
/// applied, returns those of its keys that somebody else has changed.
async fn settle(client: &Client, journal: &mut Journal) -> Result<Vec<String>, JobError> {
    let current = cluster::read(client, journal.in_doubt()).await?;
    let changed = journal.in_doubt().iter().filter(|step| step.name.kind == Kind::Key && !step.is_expected(&current));
    let changed = changed.map(|step| step.name.text.clone()).collect();
    Ok(if journal.settle(&current) { Vec::new() } else { changed })
}

pub(super) fn outdated_note(mut keys: Vec<String>) -> Option<(Mark, String)> {
    keys.sort_unstable();
    keys.dedup();
    let names = names(keys.iter().map(String::as_str));
    (!keys.is_empty()).then(|| (Mark::Warning, t!("Left out, since somebody else has changed them: {names}.", names)))
}

/// Refuses a plan that would change or remove a locked key. Only an explicit deletion, which skips this check, may take
/// a key from the holder of its lock.
fn unlocked(plan: Plan) -> Result<Plan, JobError> {
    if let Some(name) = plan.summary().locked.first() {
        return Err(JobError::Refused(t!("a session holds {key}: release it, or leave the key out", key = name.text)));
    }
    Ok(plan)
}

/// Reads the keys with these names. A name that is a folder stands for all keys in it.
async fn read(client: &Client, names: &[&str], notes: &mut Notes) -> Result<State, JobError> {
    let (folders, single): (Vec<&str>, Vec<&str>) = names.iter().partition(|name| name.ends_with('/'));
    let mut state = keys::named(client, &single).await?;
    let mut has_hidden_keys = false;
    for folder in folders {
        let Found { state: inner, is_filtered } = keys::under(client, folder).await?;
        state.extend(inner);
        has_hidden_keys |= is_filtered;
    }
    if has_hidden_keys {
        notes.push((Mark::Unknown, t!("ACLs hide other keys here, which stay as they are.").to_owned()));
    }
    Ok(state)
}

async fn delete(client: &Client, names: &[String], notes: &mut Notes) -> Result<Plan, JobError> {
    let names: Vec<&str> = names.iter().map(String::as_str).collect();
    let current = read(client, &names, notes).await?;
    Ok(Plan::between(&current, current.keys().map(|name| (name.clone(), None)).collect()))
}

/// Plans to copy keys, or to move them if `removes` is set. A target that exists with the same content is skipped; any
/// other existing key is never overwritten.
async fn copy(client: &Client, from: &str, to: &str, removes: bool, notes: &mut Notes) -> Result<Plan, JobError> {
    if !has_plain_path(to) {
        return Err(JobError::Refused(t!("Consul's API cannot address {name}: choose another name", name = to)));
    }
    let originals = read(client, &[from], notes).await?;
    if originals.is_empty() {
        return Err(JobError::Refused(t!("{from} no longer exists", from)));
    }
    let target = |name: &Name| format!("{to}{}", name.text.strip_prefix(from).unwrap_or_default());
    let targets: Vec<String> = originals.keys().map(target).collect();
    let mut current = keys::named(client, &targets.iter().map(String::as_str).collect::<Vec<_>>()).await?;
    let mut groups = Vec::new();
    for ((name, original), target) in originals.iter().zip(targets) {
        let target = Name::key(target);
        let differs = current.get(&target).is_some_and(|stored| stored.content != original.content);
        // Also refuse a target that is itself one of the originals, which can happen when a folder moves up.
        if differs || originals.contains_key(&target) {
            return Err(JobError::Refused(t!("{key} exists already: choose another name", key = target.text)));
        }
        let deletion = removes.then(|| (name.clone(), None));
        groups.push([(target, Some(original.content.clone()))].into_iter().chain(deletion));
    }
    if !current.is_empty() {
        notes.push((Mark::Good, t!("Copies that exist already: {count}.", count = current.len())));
    }
    current.extend(originals);
    Ok(Plan::of_groups(&current, groups))
}

async fn import(client: &Client, file: &str) -> Result<Plan, JobError> {
    let path = PathBuf::from(file);
    let read = move || {
        // Refuse anything but a regular file: a half-typed name can be a pipe or a device, whose read would never end.
        if path.metadata().is_ok_and(|metadata| !metadata.is_file()) {
            return Err(JobError::Refused(t!("{path} is not a regular file", path = path.display())));
        }
        export_file::read(&path)
    };
    let failed = |error: tokio::task::JoinError| JobError::File { path: file.to_owned(), cause: error.into() };
    let wanted = tokio::task::spawn_blocking(read).await.map_err(failed)??;
    let names: Vec<&str> = wanted.keys().map(|name| name.text.as_str()).collect();
    let current = keys::named(client, &names).await?;
    Ok(Plan::between(&current, wanted))
}

async fn restore(client: &Client, backup: &Backup, selection: &Selection, notes: &mut Notes) -> Result<Plan, JobError> {
    let current = if selection.is_prefix {
        keys::under(client, &selection.name).await?.state
    } else {
        keys::named(client, &[&selection.name]).await?
    };
    let saved = with_prefix(&backup.keys, &selection.name).filter(|(key, _)| selection.contains(key));
    let wanted: Wanted = saved
        .map(|(key, entry)| (Name::key(key), Some(Content::Value { bytes: entry.value.clone(), flags: entry.flags })))
        .collect();
    let kept = current.keys().filter(|name| !wanted.contains_key(name)).count();
    if kept > 0 {
        notes.push((Mark::Quiet, t!("Keys that the backup lacks are kept: {kept}.", kept)));
    }
    Ok(Plan::between(&current, wanted))
}
