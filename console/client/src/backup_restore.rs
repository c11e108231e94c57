//! Writes or deletes many keys in any cluster, by check-and-set in transactions.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use console_ui::subjects::keys::restore::query::{CasWrite, Selection};
use serde_json::{Value, json};
use shared_client::{Client, Error};
use shared_i18n::t;

use crate::jobs::JobError;
use crate::restore::{is_refusal, path};

/// Consul: the limit of version 1.8; later ones accept more.
const OPERATIONS_MAX: usize = 64;
/// Of keys and values. In base64, that stays below the default of `txn_max_req_len`, 512 KiB.
const BATCH_BYTES_MAX: usize = 256 << 10;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Verb {
    Set,
    Delete,
}

/// A batch has failed.
pub(crate) struct Interruption {
    /// The keys of the batches before it.
    pub(crate) done: usize,
    /// The words for its own keys if their fate is unknown, otherwise empty.
    pub(crate) maybe: String,
    pub(crate) error: JobError,
}

/// Restores the keys of a backup, and returns their number.
pub(crate) async fn write_all(client: &Client, writes: &[CasWrite]) -> Result<usize, JobError> {
    let count = writes.len();
    let Err(Interruption { done, maybe, error }) = apply_all(client, Verb::Set, writes).await else { return Ok(count) };
    let text =
        t!("{done} of {count} keys were restored{maybe}; R previews the rest. {error}", done, count, maybe, error);
    Err(JobError::Refused(text))
}

/// Stops at the first batch that fails.
pub(crate) async fn apply_all(client: &Client, verb: Verb, writes: &[CasWrite]) -> Result<(), Interruption> {
    let mut operations_max = OPERATIONS_MAX;
    let mut done = 0;
    while done < writes.len() {
        let batch = next_batch(&writes[done..], operations_max);
        match write(client, verb, batch).await {
            Ok(()) => done += batch.len(),
            // The agent has a lower limit.
            Err(JobError::Request(Error::Status { code: 413, .. })) if batch.len() > 1 => {
                operations_max = batch.len() / 2;
            }
            Err(error) => {
                let is_unknown = matches!(&error, JobError::Request(error) if !is_refusal(error));
                let maybe =
                    if is_unknown { t!(", and maybe {count} more", count = batch.len()) } else { String::new() };
                return Err(Interruption { done, maybe, error });
            }
        }
    }
    Ok(())
}

/// At least the first write.
fn next_batch(writes: &[CasWrite], operations_max: usize) -> &[CasWrite] {
    let mut bytes = 0;
    let fitting = writes.iter().take(operations_max).take_while(|write| {
        bytes += write.key.len() + write.value.len();
        bytes <= BATCH_BYTES_MAX
    });
    &writes[..fitting.count().max(1)]
}

async fn write(client: &Client, verb: Verb, batch: &[CasWrite]) -> Result<(), JobError> {
    // The largest values fit into no transaction.
    if let [write] = batch
        && verb == Verb::Set
        && !write.key.contains(char::is_control)
        && let Ok(path) = path("/v1/kv/", &Selection::key(&write.key))
    {
        let request = client.put(&path).query("flags", write.flags).body(write.value.clone());
        return crate::jobs::keys::check_and_set(request, &write.key, write.index).await;
    }
    let operations: Vec<Value> = batch.iter().map(|write| operation(verb, write)).collect();
    let answer = client.put("/v1/txn").json_body(&operations).send_any().await?;
    match answer.status() {
        200 => Ok(()),
        409 => {
            let response: Value = answer.json().await?;
            let error = &response["Errors"][0];
            let failed = error["OpIndex"].as_u64().and_then(|at| batch.get(usize::try_from(at).ok()?));
            let key = failed.map_or("?", |write| &write.key);
            Err(JobError::Refused(format!("{key}: {}", error["What"].as_str().unwrap_or_default())))
        }
        _ => Err(answer.into_error().await.into()),
    }
}

fn operation(verb: Verb, CasWrite { key, value, flags, index }: &CasWrite) -> Value {
    if verb == Verb::Delete {
        return json!({ "KV": { "Verb": "delete-cas", "Key": key, "Index": index } });
    }
    json!({ "KV": { "Verb": "cas", "Key": key, "Value": STANDARD.encode(value), "Flags": flags, "Index": index } })
}
