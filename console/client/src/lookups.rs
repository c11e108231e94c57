//! Reads what only an open overlay shows.

use console_ui::job::{DETAILS_MAX, Details, Lookup};
use console_ui::subjects::keys::state::NAMES_MAX;
use serde_json::Value;
use shared_api::acl::Policy;
use shared_api::login::BindingRule;
use shared_client::{Client, Error, Settings};
use shared_cluster::diagnosis::Datacenter;
use shared_text::{format, t};

use crate::request_error::classify;
use crate::{REQUEST_TIMEOUT, datacenters};

/// An error becomes a line. A replay has no agent.
pub(crate) async fn find(settings: Option<&Settings>, lookup: Lookup) -> Details {
    let Some(settings) = settings else { return Vec::new() };
    match ask(settings, &lookup).await {
        Ok(details) => details,
        // The palette does without them.
        Err(_) if matches!(lookup, Lookup::Keys | Lookup::Datacenters) => Vec::new(),
        Err(error) => vec![("?".to_owned(), format!("{} {}", settings.address, classify(&error).text()))],
    }
}

async fn ask(settings: &Settings, lookup: &Lookup) -> Result<Details, Error> {
    let client = Client::new(settings)?;
    let get = |path: &str| client.get(path).query("stale", "").within(REQUEST_TIMEOUT);
    let labelled = |label: &str, values: Vec<String>| -> Details {
        let values = if values.is_empty() { vec![t!("none").to_owned()] } else { values };
        values.into_iter().take(DETAILS_MAX).map(|value| (label.to_owned(), value)).collect()
    };
    Ok(match lookup {
        Lookup::Node(name) => {
            let node: Value = get(&format!("/v1/catalog/node/{name}")).json().await?;
            let services = node["Services"].as_object().into_iter().flatten();
            let services = services
                .map(|(id, it)| format!("{}  {id}  :{}", it["Service"].as_str().unwrap_or_default(), it["Port"]));
            let meta = node["Node"]["Meta"].as_object().into_iter().flatten();
            let meta =
                meta.filter_map(|(key, value)| Some(format!("{key}={}", value.as_str().filter(|it| !it.is_empty())?)));
            [labelled(t!("service"), services.collect()), labelled(t!("metadata"), meta.collect())].concat()
        }
        // Consul has no way from a session to its keys but through all of them.
        Lookup::Locks(id) => {
            let keys: Vec<HeldKey> = get("/v1/kv/").query("recurse", "").json_if_found().await?.unwrap_or_default();
            labelled(t!("holds"), keys.into_iter().filter(|it| it.session == *id).map(|it| it.key).collect())
        }
        Lookup::Rules(id) => {
            let policy: Policy = get(&format!("/v1/acl/policy/{id}")).json().await?;
            policy.rules.lines().take(DETAILS_MAX).map(|line| (String::new(), line.replace('\t', "  "))).collect()
        }
        Lookup::Bindings(method) => {
            let rules: Vec<BindingRule> = get("/v1/acl/binding-rules").query("authmethod", method).json().await?;
            labelled(t!("grants"), rules.iter().map(|rule| format!("{}  {}", rule.target(), rule.selector)).collect())
        }
        Lookup::Keys => {
            let keys: Vec<String> = get("/v1/kv/").query("keys", "").json_if_found().await?.unwrap_or_default();
            keys.into_iter().take(NAMES_MAX).map(|key| (String::new(), key)).collect()
        }
        Lookup::Datacenters => {
            let all = datacenters::read(&client, "", datacenters::REQUEST_LIMIT).await?;
            let row =
                |it: &Datacenter| (format::clean(&it.name).to_string(), format::clean(&it.summary().1).to_string());
            all.iter().map(row).collect()
        }
        Lookup::CheckHistory { .. } => Vec::new(),
    })
}

/// A key without its value.
#[derive(Default, serde::Deserialize)]
#[serde(rename_all = "PascalCase", default)]
struct HeldKey {
    key: String,
    session: String,
}
