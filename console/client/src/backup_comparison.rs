//! Reads a cluster in the form of a backup, and plans the writes that restore keys from one.

use console_ui::subjects::keys::backup::contents::{Backup, Entries, Entry, Section, with_prefix};
use console_ui::subjects::keys::restore::query::{CasWrite, Method, Preview, Selection};
use serde_json::Value;
use shared_api::catalog::{NodeService, ServiceNode};
use shared_api::kv::KvPair;
use shared_api::kv_history::{Action, PlannedChange, RestorePlan};
use shared_client::Client;
use shared_i18n::t;

use crate::jobs::JobError;
use crate::json;
use crate::restore::path;

pub(crate) async fn live(client: &Client, section: Section, folder: &str) -> Result<Entries, JobError> {
    match section {
        Section::Keys => keys(client, &Selection::prefix(folder)).await,
        Section::Services => instances(client).await,
        Section::Tokens => Ok(json::tokens(client.get("/v1/acl/tokens")).await?.iter().map(Entry::of_token).collect()),
    }
}

pub(crate) async fn preview(client: &Client, backup: &Backup, selection: &Selection) -> Result<Preview, JobError> {
    let live = keys(client, selection).await?;
    let mut plan = RestorePlan::default();
    let mut writes = Vec::new();
    for (key, saved) in with_prefix(&backup.keys, &selection.name).filter(|(key, _)| selection.contains(key)) {
        let (action, count, index) = match live.get(key) {
            Some(live) if live.has_content_of(saved) => continue,
            // A later lock changes the index.
            Some(live) if live.is_locked => {
                return Err(JobError::Refused(t!(
                    "a session holds {key}: release it, or restore the keys around it",
                    key
                )));
            }
            Some(live) => (Action::Update, &mut plan.updated, live.modify_index),
            None => (Action::Create, &mut plan.created, 0),
        };
        *count += 1;
        plan.changes.push(PlannedChange { key: key.clone(), action });
        writes.push(CasWrite { key: key.clone(), value: saved.value.clone(), flags: saved.flags, index });
    }
    let kept = live.keys().filter(|key| !backup.keys.contains_key(*key)).count();
    Ok(Preview { keys: selection.clone(), plan, method: Method::Writes { writes, kept } })
}

async fn keys(client: &Client, keys: &Selection) -> Result<Entries, JobError> {
    let request = client.get(&path("/v1/kv/", keys)?).query_some("recurse", keys.is_prefix.then_some(""));
    let pairs: Vec<KvPair> = request.query("consistent", "").json_if_found().await?.unwrap_or_default();
    Ok(pairs.into_iter().map(Entry::of_key).collect())
}

async fn instances(client: &Client) -> Result<Entries, JobError> {
    let services: Value = client.get("/v1/catalog/services").json().await?;
    let names: Vec<&String> = services.as_object().map(|all| all.keys().collect()).unwrap_or_default();
    let mut entries = Entries::new();
    for name in names {
        let rows: Vec<ServiceNode> = client.get(&format!("/v1/catalog/service/{name}")).json().await?;
        entries.extend(rows.into_iter().map(instance));
    }
    Ok(entries)
}

fn instance(row: ServiceNode) -> (String, Entry) {
    let service = NodeService {
        id: row.service_id,
        service: row.service_name,
        tags: row.service_tags,
        address: row.service_address,
        meta: row.service_meta,
        port: row.service_port,
        ..NodeService::default()
    };
    Entry::of_instance(&row.node, &row.address, &service)
}
