//! Finds out whether an agent's DNS may read the catalog. The agent's tokens are hidden, but an HTTP request without a
//! token gets the default token, as a DNS query does.

use std::collections::BTreeMap;

use serde::de::IgnoredAny;
use serde_json::Value;
use shared_api::query::TOKEN;
use shared_diagnosis::DnsToken;

use super::agent::Contact;
use super::resources::gauge;

/// Finds out what the token of the agent's DNS may read. `None` if DNS or ACLs are off, or the agent does not answer.
pub(super) async fn examine(contact: &Contact<'_>, prometheus: &str) -> Option<DnsToken> {
    let config = contact.config();
    if !config.has_acls() || !contact.serves_dns() {
        return None;
    }
    let get = |path| contact.api.get(path).query("stale", "").header(TOKEN, "");
    let is_denied = async {
        if !get("/v1/catalog/service/consul").json::<Vec<IgnoredAny>>().await?.is_empty() {
            return Ok(false);
        }
        // Check services and nodes too: a token may be meant for only a few services, and that of a node identity reads
        // all services, but only on its own node.
        let services: BTreeMap<String, IgnoredAny> = get("/v1/catalog/services").json().await?;
        Ok::<_, shared_client::Error>(
            services.is_empty() || get("/v1/catalog/nodes").json::<Vec<IgnoredAny>>().await?.len() <= 1,
        )
    };
    let is_default_denied = match is_denied.await {
        Err(error) if error.status() == Some(403) => true,
        response => contact.api.or_omit("DNS", "", response)?,
    };
    let can_have_token = prometheus.contains("\nquorate_") || config.acls.knows_dns_token;
    let reported = gauge(prometheus, "_dns_has_token").map(|value| value > 0.0);
    Some(DnsToken { is_default_denied, has_own_token: if can_have_token { reported } else { Some(false) } })
}

pub(super) fn has_queries(metrics: &Value, prometheus: &str) -> bool {
    let is_query = |it: &Value| {
        it["Name"].as_str().is_some_and(|name| name.contains(".dns.domain_query")) && it["Count"].as_u64() > Some(0)
    };
    metrics["Samples"].as_array().is_some_and(|samples| samples.iter().any(is_query))
        || gauge(prometheus, "_dns_domain_query_count").is_some_and(|count| count > 0.0)
}
