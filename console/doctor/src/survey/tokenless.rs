//! Asks an agent what a caller without a token may do. None of these operations is actually tried.

use std::collections::{BTreeMap, BTreeSet};

use serde::de::IgnoredAny;
use serde_json::{Value, json};
use shared_api::query::TOKEN;
use shared_client::Error;
use shared_diagnosis::Tokenless;

use super::{AgentApi, REQUEST_LIMIT};

/// The most services, and the most folders, whose permissions are asked about. Consul: one request has 64 questions at
/// most.
const NAMES_MAX: usize = 26;
/// The secret of the anonymous token.
const ANONYMOUS: &str = "anonymous";
/// The permissions that change the cluster or reveal secrets.
const DANGEROUS: [(&str, &str); 12] = [
    ("acl", "read"),
    ("acl", "write"),
    ("agent", "write"),
    ("event", "write"),
    ("key", "read"),
    ("key", "write"),
    ("keyring", "read"),
    ("node", "write"),
    ("operator", "write"),
    ("query", "write"),
    ("service", "write"),
    ("session", "write"),
];

pub(super) async fn examine(api: &AgentApi<'_>) -> Option<Tokenless> {
    let services = api.get("/v1/catalog/services").query("stale", "").json::<BTreeMap<String, IgnoredAny>>();
    let folders = api.get("/v1/kv/").query("stale", "").query("keys", "").query("separator", "/").json::<Vec<String>>();
    let (services, folders) = tokio::join!(services, folders);
    let question = |resource, name: &str, access| json!({ "Resource": resource, "Segment": name, "Access": access });
    let name = |resource| if ["agent", "node", "session"].contains(&resource) { api.node.as_str() } else { "" };
    let general = DANGEROUS.into_iter().map(|(resource, access)| question(resource, name(resource), access));
    let services = services.iter().flatten().take(NAMES_MAX).map(|(name, _)| question("service", name, "write"));
    let folders = folders.iter().flatten().take(NAMES_MAX).map(|name| question("key", name, "write"));
    let questions: Vec<Value> = general.chain(services).chain(folders).collect();
    let (of_anonymous, of_default) = tokio::join!(granted(api, ANONYMOUS, &questions), granted(api, "", &questions));
    let what = "permissions of callers without a token";
    // A denial here comes from `allow_write_http_from`, which refuses every POST from other addresses.
    let permission = "access by `allow_write_http_from`";
    let of_anonymous = api.or_omit(what, permission, of_anonymous)?;
    let is_default_unknown = matches!(&of_default, Err(Error::Status { body, .. }) if body.contains("ACL not found"));
    let of_default = if is_default_unknown { BTreeSet::new() } else { api.or_omit(what, permission, of_default)? };
    Some(Tokenless { of_anonymous, of_default, is_default_unknown })
}

async fn granted(api: &AgentApi<'_>, token: &str, questions: &[Value]) -> Result<BTreeSet<String>, Error> {
    let request = api.client.post("/v1/internal/acl/authorize").header(TOKEN, token).json_body(&questions);
    let decisions: Vec<Value> = request.within(REQUEST_LIMIT).json().await?;
    let permission = |it: &Value| Some(format!("{}:{}", it["Resource"].as_str()?, it["Access"].as_str()?));
    Ok(decisions.iter().filter(|decision| decision["Allow"] == true).filter_map(permission).collect())
}
