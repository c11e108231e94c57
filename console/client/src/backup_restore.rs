//! Writes keys of a backup into any cluster, by check-and-set in transactions.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use console_ui::subjects::keys::restore::query::{CasWrite, Selection};
use serde_json::{Value, json};
use shared_client::{Client, Error};
use shared_text::t;

use crate::jobs::JobError;
use crate::restore::{is_refusal, path};

/// Consul: the limit of version 1.8; later ones accept more.
const OPERATIONS_MAX: usize = 64;
/// Of keys and values. In base64, that stays below the default of `txn_max_req_len`, 512 KiB.
const BATCH_BYTES_MAX: usize = 256 << 10;

/// Returns the number of keys. Stops at the first batch that fails.
pub(crate) async fn write_all(client: &Client, writes: &[CasWrite]) -> Result<usize, JobError> {
    let mut operations_max = OPERATIONS_MAX;
    let mut done = 0;
    while done < writes.len() {
        let batch = next_batch(&writes[done..], operations_max);
        match write(client, batch).await {
            Ok(()) => done += batch.len(),
            // The agent has a lower limit.
            Err(JobError::Request(Error::Status { code: 413, .. })) if batch.len() > 1 => {
                operations_max = batch.len() / 2;
            }
            Err(error) => {
                let is_unknown = matches!(&error, JobError::Request(error) if !is_refusal(error));
                let maybe =
                    if is_unknown { t!(", and maybe {count} more", count = batch.len()) } else { String::new() };
                let count = writes.len();
                let text = t!(
                    "{done} of {count} keys were restored{maybe}; R previews the rest. {error}",
                    done,
                    count,
                    maybe,
                    error
                );
                return Err(JobError::Refused(text));
            }
        }
    }
    Ok(done)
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

async fn write(client: &Client, batch: &[CasWrite]) -> Result<(), JobError> {
    // The largest values fit into no transaction.
    if let [write] = batch
        && !write.key.contains(char::is_control)
        && let Ok(path) = path("/v1/kv/", &Selection::key(&write.key))
    {
        let request = client.put(&path).query("flags", write.flags).body(write.value.clone());
        return crate::jobs::keys::check_and_set(request, &write.key, write.index).await;
    }
    let operations: Vec<Value> = batch.iter().map(operation).collect();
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

fn operation(CasWrite { key, value, flags, index }: &CasWrite) -> Value {
    json!({ "KV": { "Verb": "cas", "Key": key, "Value": STANDARD.encode(value), "Flags": flags, "Index": index } })
}
