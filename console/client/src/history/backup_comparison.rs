//! Reads the live data of a cluster into the form that a backup has, so that the two can be compared.

use console_ui::messages::backup::{Entries, Entry, Section};
use console_ui::messages::key_query::Selection;
use serde_json::Value;
use shared_api::catalog::{NodeService, ServiceNode};
use shared_api::kv::KvPair;
use shared_client::Client;

use super::restore::path;
use crate::base::job_error::JobError;
use crate::base::json;

pub(crate) async fn live(client: &Client, section: Section, folder: &str) -> Result<Entries, JobError> {
    match section {
        Section::Keys => keys(client, folder).await,
        Section::Services => instances(client).await,
        Section::Tokens => Ok(json::tokens(client.get("/v1/acl/tokens")).await?.iter().map(Entry::of_token).collect()),
    }
}

async fn keys(client: &Client, folder: &str) -> Result<Entries, JobError> {
    let request = client.get(&path("/v1/kv/", &Selection::prefix(folder))?).query("recurse", "");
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
