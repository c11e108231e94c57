//! Reads of keys.

use agent_backend::calls::kv::{KvGet, KvKeys, KvList};
use agent_runtime::bulk;
use shared_api::kv::KvPair;

use crate::Context;
use crate::incoming::{Answered, Incoming};

/// The cost of encoding a key apart from its value, expressed in bytes.
const ROW_WEIGHT: usize = 256;

pub(crate) async fn kv_get(_: &Context, mut incoming: Incoming) -> Answered {
    let call: KvGet = incoming.take_arguments()?;
    let (meta, entry) = incoming.read(call).await?;
    Ok(meta.with("Entries", &entry.map(|entry| [<KvPair>::from(&*entry)])))
}

pub(crate) async fn kv_list(_: &Context, mut incoming: Incoming) -> Answered {
    let call: KvList = incoming.take_arguments()?;
    let (meta, entries) = incoming.read(call).await?;
    let rows_weight = entries.len() * ROW_WEIGHT;
    let weight = bulk::run(rows_weight, || entries.iter().map(|entry| ROW_WEIGHT + entry.value.len()).sum()).await;
    let encode = move || meta.with("Entries", &none_if_empty(entries.iter().map(|it| <KvPair>::from(&**it)).collect()));
    Ok(bulk::run(weight, encode).await)
}

pub(crate) async fn kv_keys(_: &Context, mut incoming: Incoming) -> Answered {
    let call: KvKeys = incoming.take_arguments()?;
    let (meta, keys) = incoming.read(call).await?;
    let weight = keys.len() * ROW_WEIGHT;
    Ok(bulk::run(weight, || meta.with("Keys", &none_if_empty(keys))).await)
}

/// Returns `None` for an empty list, because Go sends a list without rows as nil.
fn none_if_empty<T>(rows: Vec<T>) -> Option<Vec<T>> {
    (!rows.is_empty()).then_some(rows)
}
