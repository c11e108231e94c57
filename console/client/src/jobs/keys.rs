//! Copies, moves and exports keys, and undoes a change. Every write is a check-and-set.

use std::io::Write;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use console_ui::job::KeyChange;
use serde_json::json;
use shared_api::kv::KvPair;
use shared_client::{Client, Request};
use shared_i18n::t;

use super::{JobError, create, of_file};

/// Each key is a write of its own.
const COPIES_MAX: usize = 10_000;

fn path(key: &str) -> String {
    format!("/v1/kv/{key}")
}

/// A transaction can write other names.
fn is_addressable(key: &str) -> bool {
    key.strip_suffix('/').unwrap_or(key).split('/').all(|part| !matches!(part, "" | "." | ".."))
        && !key.contains(char::is_control)
}

/// One key, or all of a folder.
async fn read(client: &Client, name: &str) -> Result<Vec<KvPair>, JobError> {
    let request = client.get(&path(name)).query_some("recurse", name.ends_with('/').then_some(""));
    Ok(request.json_if_found().await?.unwrap_or_default())
}

/// Fails if the key no longer has this index, which is 0 for no key.
pub(crate) async fn check_and_set(request: Request<'_>, key: &str, index: u64) -> Result<(), JobError> {
    let is_applied: bool = request.query("cas", index).json().await?;
    if is_applied { Ok(()) } else { Err(JobError::Refused(t!("somebody else has changed {key} meanwhile", key))) }
}

pub(super) async fn copy(client: &Client, from: &str, to: &str, removes: bool) -> Result<String, JobError> {
    let pairs = read(client, from).await?;
    let existing = read(client, to).await?;
    let target = |pair: &KvPair| format!("{to}{}", pair.key.strip_prefix(from).unwrap_or_default());
    let existing: std::collections::HashSet<String> = existing.into_iter().map(|pair| pair.key).collect();
    let refusal = match (
        pairs.iter().map(target).find(|key| existing.contains(key)),
        pairs.iter().find(|it| it.session.is_some()),
    ) {
        _ if pairs.is_empty() => Some(t!("{from} no longer exists", from)),
        _ if let Some(pair) =
            pairs.iter().find(|pair| !is_addressable(&pair.key) || !is_addressable(&target(pair))) =>
        {
            Some(t!("Consul's API cannot address {key} or its copy; nothing was written", key = pair.key))
        }
        _ if pairs.len() > COPIES_MAX => {
            Some(t!("more than {count} keys: use `kv export` and `kv import`", count = COPIES_MAX))
        }
        (Some(key), _) => Some(t!("{key} exists already; nothing was written", key)),
        (None, Some(pair)) if removes => Some(t!("{key} is locked; nothing was written", key = pair.key)),
        _ => None,
    };
    refusal.map_or(Ok(()), |why| Err(JobError::Refused(why)))?;
    let count = pairs.len();
    for (done, pair) in pairs.iter().enumerate() {
        let key = target(pair);
        let request = client.put(&path(&key)).query("flags", pair.flags).body(pair.value.clone());
        let partly = |error| {
            JobError::Refused(t!("{error}; {done} of {count} keys were copied, none deleted", error, done, count))
        };
        check_and_set(request, &key, 0).await.map_err(partly)?;
    }
    for (done, pair) in pairs.iter().enumerate().filter(|_| removes) {
        let partly = |error| {
            JobError::Refused(t!("{error}; all keys were copied, {done} of {count} deleted", error, done, count))
        };
        check_and_set(client.delete(&path(&pair.key)), &pair.key, pair.modify_index).await.map_err(partly)?;
    }
    Ok(if removes {
        t!("keys moved to {to}: {count}", to, count)
    } else {
        t!("keys copied to {to}: {count}", to, count)
    })
}

pub(super) async fn export(client: &Client, from: &str, file: &str) -> Result<String, JobError> {
    let pairs = read(client, from).await?;
    let entries =
        pairs.iter().map(|it| json!({ "key": it.key, "flags": it.flags, "value": STANDARD.encode(&it.value) }));
    let text = format!("{:#}\n", serde_json::Value::from_iter(entries));
    let mut out = create(file)?;
    out.write_all(text.as_bytes()).and_then(|()| out.sync_all()).map_err(of_file(file))?;
    Ok(t!("keys saved in {file}: {count}", file, count = pairs.len()))
}

pub(super) async fn undo(
    client: &Client,
    KeyChange { key, flags, before, after }: KeyChange,
) -> Result<String, JobError> {
    let now = read(client, &key).await?.into_iter().find(|pair| pair.key == key);
    if now.as_ref().map(|pair| (&pair.value[..], pair.flags)) != after.as_deref().map(|value| (value, flags)) {
        return Err(JobError::Refused(t!("somebody else has changed {key} meanwhile", key)));
    }
    let request = match before {
        Some(value) => client.put(&path(&key)).query("flags", flags).body(value),
        None => client.delete(&path(&key)),
    };
    check_and_set(request, &key, now.map_or(0, |pair| pair.modify_index)).await?;
    Ok(t!("{key} is as it was before", key))
}
