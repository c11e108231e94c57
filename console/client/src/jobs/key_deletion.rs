//! Counts and deletes folders or several keys, and writes them again for an undo.

use std::collections::{BTreeMap, BTreeSet};

use console_ui::job::{KeyDeletion, Outcome};
use console_ui::subjects::keys::restore::query::{CasWrite, Selection};
use shared_api::kv::KvPair;
use shared_api::query::FILTERED_BY_ACLS;
use shared_client::{Answer, Client};
use shared_cluster::mark::Mark;
use shared_i18n::t;

use super::{CHANGE_TIMEOUT, JobError, one_by_one};
use crate::backup_restore::{Interruption, Verb, apply_all};
use crate::request_error::decode_error;
use crate::restore;

/// The limits of an undo, which is kept in memory. The bytes are those of the responses.
const KEYS_MAX: usize = 10_000;
const BYTES_MAX: usize = 32 << 20;

fn path(name: &str) -> Result<String, JobError> {
    restore::path("/v1/kv/", &Selection::key(name))
}

fn is_folder(name: &str) -> bool {
    name.ends_with('/')
}

/// Status 404 stands for no keys.
async fn get(client: &Client, name: &str, flag: Option<&str>) -> Result<Answer, JobError> {
    let request = client.get(&path(name)?).query("consistent", "").within(CHANGE_TIMEOUT);
    let answer = flag.into_iter().fold(request, |request, flag| request.query(flag, "")).send_any().await?;
    if matches!(answer.status(), 200 | 404) { Ok(answer) } else { Err(answer.into_error().await.into()) }
}

/// The keys that exist, and whether ACLs hide others in the folders.
async fn list(client: &Client, names: &[String]) -> Result<(BTreeSet<String>, bool), JobError> {
    let mut keys = BTreeSet::new();
    let mut is_filtered = false;
    for name in names {
        let answer = get(client, name, is_folder(name).then_some("keys")).await?;
        is_filtered |= answer.header(FILTERED_BY_ACLS).is_some();
        if answer.status() == 200 {
            keys.extend(if is_folder(name) { answer.json().await? } else { vec![name.clone()] });
        }
    }
    Ok((keys, is_filtered))
}

/// The keys with their values, unless they exceed [`BYTES_MAX`].
async fn read(client: &Client, names: &[String]) -> Result<Option<Vec<KvPair>>, JobError> {
    // A marked key can be inside a marked folder.
    let mut pairs = BTreeMap::new();
    let mut bytes = 0;
    for name in names {
        let mut answer = get(client, name, is_folder(name).then_some("recurse")).await?;
        if answer.status() == 404 {
            continue;
        }
        let mut body = Vec::new();
        while let Some(chunk) = answer.chunk().await? {
            bytes += chunk.len();
            if bytes > BYTES_MAX {
                return Ok(None);
            }
            body.extend_from_slice(&chunk);
        }
        let found: Vec<KvPair> = serde_json::from_slice(&body).map_err(|error| decode_error("/v1/kv/", &error))?;
        pairs.extend(found.into_iter().map(|pair| (pair.key.clone(), pair)));
    }
    Ok(Some(pairs.into_values().collect()))
}

pub(super) async fn find(client: &Client, names: &[String]) -> Result<KeyDeletion, JobError> {
    let (keys, is_filtered) = list(client, names).await?;
    let mut deletion = KeyDeletion { names: names.to_vec(), count: keys.len(), is_filtered, ..KeyDeletion::default() };
    // JSON replaces the bytes of a name that is not UTF-8, so that no transaction can name that key.
    let has_lossy_name = keys.iter().any(|key| key.contains(char::REPLACEMENT_CHARACTER));
    if has_lossy_name {
        return Err(JobError::Refused(t!("the name of a key here is not UTF-8: use the command below").to_owned()));
    }
    if keys.len() <= KEYS_MAX
        && let Some(pairs) = read(client, names).await?
    {
        let write = |it: KvPair| CasWrite { key: it.key, value: it.value, flags: it.flags, index: it.modify_index };
        deletion.count = pairs.len();
        deletion.locked = pairs.iter().filter(|pair| pair.session.is_some()).map(|pair| pair.key.clone()).collect();
        deletion.keys = Some(pairs.into_iter().map(write).collect());
    }
    Ok(deletion)
}

/// Deletes exactly the versions that the undo holds.
pub(super) async fn run(client: &Client, deletion: &KeyDeletion) -> Result<Outcome, JobError> {
    let count = deletion.count;
    let Some(keys) = &deletion.keys else { return run_without_undo(client, deletion).await };
    let Err(Interruption { done, maybe, error }) = apply_all(client, Verb::Delete, keys).await else {
        return Ok(vec![(Mark::Good, t!("keys deleted: {count}; U restores them", count))]);
    };
    if done == 0 && maybe.is_empty() {
        return Err(JobError::Refused(t!("nothing was deleted: {error}", error)));
    }
    let partly = t!("{done} of {count} keys were deleted{maybe}; U restores them", done, count, maybe);
    Ok(vec![(Mark::Failed, error.to_string()), (Mark::Warning, partly)])
}

/// Deletes whole folders, if they still have the number of keys that was confirmed.
async fn run_without_undo(client: &Client, deletion: &KeyDeletion) -> Result<Outcome, JobError> {
    let count = list(client, &deletion.names).await?.0.len();
    if count != deletion.count {
        return Err(JobError::Refused(t!("nothing was deleted: there are {count} keys now", count)));
    }
    Ok(one_by_one(deletion.names.iter().map(|name| (name.clone(), delete_whole(client, name))).collect()).await)
}

async fn delete_whole(client: &Client, name: &str) -> Result<&'static str, JobError> {
    let request = client.delete(&path(name)?).query_some("recurse", is_folder(name).then_some(""));
    request.within(CHANGE_TIMEOUT).send().await?;
    Ok(t!("deleted"))
}

pub(super) async fn undo(client: &Client, deletion: &KeyDeletion) -> Result<String, JobError> {
    let (existing, _) = list(client, &deletion.names).await?;
    let missing = deletion.keys.iter().flatten().filter(|it| !existing.contains(&it.key));
    let writes: Vec<CasWrite> = missing.map(|it| CasWrite { index: 0, ..it.clone() }).collect();
    let count = writes.len();
    if let Err(Interruption { done, maybe, error }) = apply_all(client, Verb::Set, &writes).await {
        let text =
            t!("{done} of {count} keys were restored{maybe}; U tries the rest. {error}", done, count, maybe, error);
        return Err(JobError::Refused(text));
    }
    Ok(match deletion.count - count {
        0 => t!("keys restored: {count}", count),
        kept => t!("keys restored: {count}; left as they are now: {kept}", count, kept),
    })
}
