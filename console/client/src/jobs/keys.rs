//! Exports keys to a file.

use std::io::Write;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use serde_json::json;
use shared_acl::Resource;
use shared_api::kv::KvPair;
use shared_api::query::FILTERED_BY_ACLS;
use shared_client::Client;
use shared_cluster::service_impact::Visibility;
use shared_i18n::t;

use super::create;
use crate::base::job_error::{JobError, of_file};
use crate::inquiry::token_access;

/// Reads one key, or all keys of a folder. Also returns whether ACLs have hidden some.
async fn read(client: &Client, name: &str) -> Result<(Vec<KvPair>, bool), JobError> {
    let request = client.get(&format!("/v1/kv/{name}")).query_some("recurse", name.ends_with('/').then_some(""));
    let answer = request.send_any().await?;
    let is_filtered = answer.header(FILTERED_BY_ACLS).is_some();
    let pairs = match answer.status() {
        200 => answer.json().await?,
        404 => Vec::new(),
        _ => return Err(answer.into_error().await.into()),
    };
    let visibility =
        if is_filtered { Visibility::Filtered } else { token_access::visibility(client, Resource::Key).await? };
    Ok((pairs, token_access::are_keys_cut(client, &visibility, &[name.to_owned()]).await?))
}

pub(super) async fn export(client: &Client, from: &str, file: &str) -> Result<String, JobError> {
    let (pairs, is_cut) = read(client, from).await?;
    if is_cut && pairs.is_empty() {
        return Err(JobError::Refused(t!("ACLs hide rows from this token").to_owned()));
    }
    let entries =
        pairs.iter().map(|it| json!({ "key": it.key, "flags": it.flags, "value": STANDARD.encode(&it.value) }));
    let text = format!("{:#}\n", serde_json::Value::from_iter(entries));
    let mut out = create(file)?;
    out.write_all(text.as_bytes()).and_then(|()| out.sync_all()).map_err(of_file(file))?;
    let saved = t!("keys saved in {file}: {count}", file, count = pairs.len());
    if is_cut {
        return Err(JobError::Refused(format!("{}; {saved}", t!("ACLs hide rows from this token"))));
    }
    Ok(saved)
}
