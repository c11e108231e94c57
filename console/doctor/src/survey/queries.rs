//! Executes the prepared queries that have a name and are no templates.

use futures_util::{StreamExt, stream};
use serde::de::IgnoredAny;
use serde_json::Value;
use shared_client::Error;
use shared_diagnosis::EmptyQuery;
use shared_i18n::t;

use super::AgentApi;

const QUERIES_MAX: usize = 32;
const AT_ONCE: usize = 4;
const WHAT: &str = "prepared queries";

pub(super) async fn find_empty(api: &AgentApi<'_>) -> Vec<EmptyQuery> {
    let all = api.get("/v1/query").query("stale", "").json::<Vec<Value>>().await;
    let all = api.or_omit(WHAT, "query:read", all).unwrap_or_default();
    let is_template = |query: &Value| query["Template"]["Type"].as_str().is_some_and(|kind| !kind.is_empty());
    let plain = all.iter().filter(|query| !is_template(query));
    let named = plain.filter_map(|it| it["Name"].as_str().zip(it["Service"]["Service"].as_str()));
    let named: Vec<(&str, &str)> = named.filter(|(name, _)| !name.is_empty()).collect();
    for (name, _) in named.iter().skip(QUERIES_MAX) {
        api.run.omit(WHAT, t!("the sample leaves out"), name, t!("`console dns NAME.query` tries one"));
    }
    let results = stream::iter(named).take(QUERIES_MAX).map(|(name, service)| execute(api, name, service));
    results.buffered(AT_ONCE).filter_map(std::future::ready).collect().await
}

async fn execute(api: &AgentApi<'_>, name: &str, service: &str) -> Option<EmptyQuery> {
    let result = api.get(&format!("/v1/query/{name}/execute")).query("stale", "").query("limit", 1).json::<Value>();
    let error = match result.await {
        // A prepared query runs with a stored token of its own, which may have been deleted. So this error is a
        // finding, not an omission.
        Err(Error::Status { code: 403 | 500, body }) => Some(format!("{:.200}", body.trim())),
        response => {
            api.or_omit(WHAT, "", response).filter(|result| result["Nodes"][0].is_null())?;
            None
        }
    };
    let passing = api.get(&format!("/v1/health/service/{service}")).query("stale", "").query("passing", "");
    let misses_instances = !api.or_omit(WHAT, "service:read", passing.json::<Vec<IgnoredAny>>().await)?.is_empty();
    Some(EmptyQuery { name: name.to_owned(), service: service.to_owned(), error, misses_instances })
}
