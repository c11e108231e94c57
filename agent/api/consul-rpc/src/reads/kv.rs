//! Reads of keys.

use agent_backend::calls::kv::{KvGet, KvKeys, KvList};
use shared_api::kv::KvPair;

use crate::Context;
use crate::incoming::{Answered, Incoming};

pub(crate) async fn kv_get(_: &Context, mut incoming: Incoming) -> Answered {
    let call: KvGet = incoming.take_arguments()?;
    let (meta, entry) = incoming.read(call).await?;
    Ok(meta.with("Entries", &entry.map(|entry| [<KvPair>::from(&*entry)])))
}

pub(crate) async fn kv_list(_: &Context, mut incoming: Incoming) -> Answered {
    let call: KvList = incoming.take_arguments()?;
    let (meta, entries) = incoming.read(call).await?;
    Ok(meta.with("Entries", &none_if_empty(entries.iter().map(|entry| <KvPair>::from(&**entry)).collect())))
}

pub(crate) async fn kv_keys(_: &Context, mut incoming: Incoming) -> Answered {
    let call: KvKeys = incoming.take_arguments()?;
    let (meta, keys) = incoming.read(call).await?;
    Ok(meta.with("Keys", &none_if_empty(keys)))
}

/// Go sends a list without rows as nil.
fn none_if_empty<T>(rows: Vec<T>) -> Option<Vec<T>> {
    (!rows.is_empty()).then_some(rows)
}
