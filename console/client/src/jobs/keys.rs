//! Exports keys to a file.

use std::io::Write;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use serde_json::json;
use shared_api::kv::KvPair;
use shared_client::Client;
use shared_i18n::t;

use super::{JobError, create, of_file};

/// Reads one key, or all keys of a folder.
async fn read(client: &Client, name: &str) -> Result<Vec<KvPair>, JobError> {
    let request = client.get(&format!("/v1/kv/{name}")).query_some("recurse", name.ends_with('/').then_some(""));
    Ok(request.json_if_found().await?.unwrap_or_default())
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
